//! Keeps the DR Auto-Sync state that this member has applied in the file `DR_STATE` of its data directory. If
//! the primary data centre is lost together with a majority of the members, this file tells an operator
//! whether the other data centre has all acknowledged writes. A member that is down or cut off misses later
//! states, so the file also says until when this one is known to have held.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use pd_kv::keys::{self, Keys};
use pd_kv::state::{BOUND_AHEAD_NS, Kv, KvError};
use pd_kv::wall_clock::now_ms;
use pd_member::pd::Pd;
use serde_json::{Map, Value};
use tokio::time::sleep;
use tracing::warn;

/// The name is tikv/pd's.
const FILE: &str = "DR_STATE";
/// Interval at which the file is compared with the state.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(10);
/// The time in the file is rounded down to this many seconds, because each change costs two syncs.
const AS_OF_STEP_S: u64 = 5;

/// Keeps the file up to date until it is dropped.
pub async fn keep_dr_state_file(pd: Arc<Pd>) {
    // After a crash, the state can be older than the file.
    pd.caught_up.wait().await;
    let mut written = None;
    loop {
        let (file, revision) = (pd.config.named_data_dir.join(FILE), Some(pd.kv.revision()));
        if revision != written {
            match pd.kv.off_thread(move |kv| write(kv, &file)).await {
                Ok(()) => written = revision,
                Err(error) => {
                    warn!(%error, "cannot update the DR_STATE file; trying again");
                    sleep(RETRY).await;
                }
            }
        }
        sleep(PAUSE).await;
    }
}

/// The leader raises the bound of timestamps every second, which tells how new this member's state is.
fn content(kv: &Kv, keys: &Keys) -> Result<Option<Vec<u8>>, KvError> {
    let bound_ns = kv.get(&keys.timestamp())?.and_then(|it| keys::decode_be(&it.value).ok()).unwrap_or(0);
    let Some(record) = kv.get(&keys.dr_auto_sync())? else { return Ok(None) };
    let seconds = (bound_ns.saturating_sub(BOUND_AHEAD_NS) / 1_000_000).min(now_ms()) / 1_000;
    let as_of = UNIX_EPOCH + Duration::from_secs(seconds - seconds % AS_OF_STEP_S);
    let mut state: Map<String, Value> = serde_json::from_slice(&record.value).unwrap_or_default();
    state.insert("as_of".to_owned(), humantime::format_rfc3339_seconds(as_of).to_string().into());
    Ok(Some(Value::Object(state).to_string().into_bytes()))
}

fn write(kv: &Kv, path: &Path) -> Result<(), KvError> {
    let Some(cluster_id) = kv.cluster_id() else { return Ok(()) };
    let state = content(kv, &Keys::new(cluster_id))?;
    let failed = |error: io::Error| KvError::Storage(format!("{}: {error}", path.display()));
    let written = match fs::read(path) {
        Ok(written) => Some(written),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(failed(error)),
    };
    match state {
        state if state.as_deref() == written.as_deref() => Ok(()),
        Some(state) => disk::replace(path, &state).map_err(failed),
        None => fs::remove_file(path).map_err(failed),
    }
}
