//! A CPU profile of this member, as TiDB Dashboard, ng-monitoring and `go tool pprof` request it from a Go
//! program.

use std::io::Write;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderValue, StatusCode};
use pd_front::Need::Operate;
use pd_front::Responder::Local;
use pd_limits::PROFILE_MAX;
use pprof::protos::Message;
use pprof::{Frames, ProfilerGuardBuilder, Symbol};
use tokio::sync::Mutex;

use crate::HttpResult;
use crate::codec::json;
use crate::codec::query::Query;
use crate::routing::Route;

/// The same as in Go.
const DEFAULT_SECONDS: i64 = 30;
/// Not a round number, so that samples do not fall into step with timers.
const SAMPLES_PER_SECOND: i32 = 99;
/// Samples in these libraries are dropped, because unwinding from there can deadlock.
const NOT_SAMPLED: [&str; 5] = ["libc.so", "libc-", "libgcc", "libpthread", "vdso"];

/// The profiler's timer and signal belong to the whole process.
static PROFILER: Mutex<()> = Mutex::const_new(());

pub fn routes() -> Vec<Route> {
    vec![Route::get("/debug/pprof/profile", Operate, Local, profile)]
}

async fn profile(query: Query) -> HttpResult {
    // `NOT_SAMPLED` finds only shared libraries.
    if cfg!(target_feature = "crt-static") {
        return Err(json::error(
            StatusCode::NOT_IMPLEMENTED,
            "a static program cannot profile itself safely; use perf",
        ));
    }
    let seconds = query.integer("seconds", DEFAULT_SECONDS).ok().and_then(|it| u64::try_from(it).ok());
    let max = PROFILE_MAX.as_secs();
    let Some(seconds) = seconds.filter(|seconds| (1..=max).contains(seconds)) else {
        return Err(json::bad_request(format!("seconds must be a whole number from 1 to {max}")));
    };
    let busy =
        |_| json::error(StatusCode::CONFLICT, "another CPU profile is being recorded; try again later");
    let turn = PROFILER.try_lock().map_err(busy)?;
    let (_waits, client) = mpsc::channel();
    let recorded = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        record(Duration::from_secs(seconds), &client)
    });
    let bytes = recorded.await.map_err(json::failed)?.map_err(|error| {
        json::failed(format!(
            "cannot record a CPU profile: {error}; restart the member with a writable TMPDIR"
        ))
    })?;
    Ok(json::with_type(StatusCode::OK, HeaderValue::from_static("application/octet-stream"), bytes.into()))
}

/// Stops early and returns nothing if `client` disconnects.
fn record(length: Duration, client: &Receiver<()>) -> pprof::Result<Vec<u8>> {
    let profiler =
        ProfilerGuardBuilder::default().frequency(SAMPLES_PER_SECOND).blocklist(&NOT_SAMPLED).build()?;
    if client.recv_timeout(length) != Err(RecvTimeoutError::Timeout) {
        return Ok(Vec::new());
    }
    let report = profiler.report().frames_post_processor(without_profiler).build()?;
    drop(profiler);
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(&report.pprof()?.encode_to_vec())?;
    Ok(compressed.finish()?)
}

/// The profiler's own functions are at the top of each sample, so all time would seem to be spent there.
fn without_profiler(sample: &mut Frames) {
    let is_own = |symbol: &Symbol| symbol.name().contains("backtrace::");
    let own = sample.frames.iter().take_while(|inlined| inlined.iter().any(is_own)).count();
    sample.frames.drain(..own);
}
