//! Longest times without responses of a group while a new member gets its state of 1 GB.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{PutRequest, StatusRequest};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use testkit::cluster::eventually;
use testkit::etcd::EtcdClient;
use tokio::time::sleep;

use crate::bench::BenchPlan;
use crate::bench::report::{Figure, FigureTarget as Goal};

const TSO_GAP: &str = "etcd_join_1gb_tso_gap_ms";
const PUT_GAP: &str = "etcd_join_1gb_put_gap_ms";
/// The state has this many values of 1 MB.
const VALUES: usize = 1_000;
const VALUE_BYTES: usize = 1_000_000;
/// Pause between two requests, so that the client itself causes hardly any load.
const PAUSE: Duration = Duration::from_millis(1);
/// A slow disk needs minutes for 1 GB.
const JOIN_MAX: Duration = Duration::from_secs(600);

pub fn is_wanted(plan: &BenchPlan) -> bool {
    plan.wants(TSO_GAP) || plan.wants(PUT_GAP)
}

pub async fn figures(plan: &BenchPlan) -> Result<[Figure; 2]> {
    println!("{TSO_GAP}: a fourth member gets 1 GB, while clients go on");
    let (mut cluster, _) = crate::bench::group(plan, super::MEMBERS).await?;
    let client = EtcdClient::connect(&cluster.endpoints()[0]).await?;
    let revision = fill(&client).await?;
    let urls = cluster.endpoints();
    let joining = cluster.prepare_joining_member("pd-new", &urls)?;
    let url = cluster.members()[joining].client_url();
    let timestamps = cluster.client().await?;
    cluster.member(joining).start()?;
    let begun = Instant::now();
    let has_joined = AtomicBool::new(false);
    let join = async {
        let joined =
            eventually("the state at the new member", JOIN_MAX, async || has(&url, revision).await).await;
        has_joined.store(true, Ordering::Relaxed);
        joined
    };
    let ask = async || timestamps.get_timestamp().await.is_ok();
    let put = async || client.put("small", "").await.is_ok();
    let (joined, tso_ms, put_ms) =
        tokio::join!(join, longest_gap_ms(&has_joined, ask), longest_gap_ms(&has_joined, put));
    joined?;
    println!("  it has its state after {:.1} s", begun.elapsed().as_secs_f64());
    let unit = "ms, longest time without a response";
    Ok([
        Figure { name: TSO_GAP, value: tso_ms, unit, target: Goal::AtMost(100.0) },
        Figure { name: PUT_GAP, value: put_ms, unit, target: Goal::AtMost(1_000.0) },
    ])
}

/// Writes 1 GB that cannot be compressed, and returns the last revision.
async fn fill(client: &EtcdClient) -> Result<i64> {
    let mut value = vec![0u8; VALUE_BYTES];
    StdRng::seed_from_u64(1).fill(&mut value[..]);
    let value = Bytes::from(value);
    let mut revision = 0;
    for number in 0..VALUES {
        let key = Bytes::from(format!("large/{number}"));
        let asked = PutRequest { key, value: value.clone(), ..Default::default() };
        let response = client.kv().put(asked).await?.into_inner();
        revision = response.header.context("a header")?.revision;
    }
    Ok(revision)
}

/// Fails unless the member has applied this revision. A read would not show it, because the member would
/// forward it.
async fn has(url: &str, revision: i64) -> Result<()> {
    let mut maintenance = MaintenanceClient::new(EtcdClient::connect(url).await?.channel);
    let status = maintenance.status(StatusRequest {}).await?.into_inner();
    ensure!(status.header.context("a header")?.revision >= revision, "the member has no keys yet");
    Ok(())
}

/// Repeats a request until the new member has joined. Returns the longest time between two responses.
async fn longest_gap_ms(has_joined: &AtomicBool, ask: impl AsyncFn() -> bool) -> f64 {
    let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
    while !has_joined.load(Ordering::Relaxed) {
        if ask().await {
            longest = longest.max(last.elapsed());
            last = Instant::now();
        }
        sleep(PAUSE).await;
    }
    longest.max(last.elapsed()).as_secs_f64() * 1e3
}
