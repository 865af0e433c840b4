//! Keeps the DR Auto-Sync state that this member has applied in the file `DR_STATE` of its data directory. If
//! the primary data centre is lost together with a majority of the members, this file tells an operator
//! whether the other data centre has all acknowledged writes.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// The name is tikv/pd's.
const FILE: &str = "DR_STATE";
/// Interval at which the file is compared with the state.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(10);

/// Keeps the file up to date until `stop` is cancelled.
pub async fn keep_dr_state_file(kv: Kv, data_dir: PathBuf, stop: CancellationToken) {
    stop.run_until_cancelled(keep(kv, data_dir.join(FILE))).await;
}

async fn keep(kv: Kv, path: PathBuf) {
    loop {
        let file = path.clone();
        let pause = match kv.off_thread(move |kv| write(kv, &file)).await {
            Ok(()) => PAUSE,
            Err(error) => {
                warn!(%error, "cannot update the DR_STATE file; trying again");
                RETRY
            }
        };
        sleep(pause).await;
    }
}

fn write(kv: &Kv, path: &Path) -> Result<(), KvError> {
    let Some(cluster_id) = kv.cluster_id() else { return Ok(()) };
    let state = kv.get(&Keys::new(cluster_id).dr_auto_sync())?.map(|found| found.value);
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
