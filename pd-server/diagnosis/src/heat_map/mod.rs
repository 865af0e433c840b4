//! The load of the key space in the last 24 hours. Once a minute, the leader stores it as one replicated
//! record, a *column*.

mod column;
mod map;

use std::time::Duration;

use bytes::Bytes;
use pd_cluster::LeaderSession;
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, Op};
use pd_member::pd::Pd;
use scheduler::heat_bands;
use tracing::debug;

pub use self::map::{HeatQuery, MEASURES, map};

const MINUTE_MS: u64 = 60_000;
pub const KEPT_MS: u64 = 24 * 60 * MINUTE_MS;

/// The key of the column of a time.
fn key(keys: &Keys, at_ms: u64) -> Bytes {
    keys.health(&format!("heat/{:020}", at_ms / MINUTE_MS))
}

/// Stores a column in each minute in which there is any load, and deletes old ones.
pub async fn record(pd: &Pd, session: &LeaderSession) {
    // An idle cluster needs no write, unless its last columns are about to expire.
    let mut cleaned_ms = session.now_ms();
    loop {
        tokio::time::sleep(Duration::from_millis(MINUTE_MS - session.now_ms() % MINUTE_MS + 1)).await;
        let Ok(cluster) = session.cluster() else { continue };
        let Ok((reader, now)) = cluster.plan(|planner, now| (planner.reader(), now)).await else { return };
        let at_ms = session.now_ms();
        let bands = pd.limits.low_priority().spawn_blocking(move || heat_bands(&reader, now));
        let Ok(bands) = bands.await else { continue };
        if bands.is_empty() && at_ms.saturating_sub(cleaned_ms) < KEPT_MS / 24 {
            continue;
        }
        let range =
            KeyRange::between(key(&session.keys, 0), key(&session.keys, at_ms.saturating_sub(KEPT_MS)));
        let mut ops = vec![Op::Delete { range, prev_kv: false }];
        ops.extend(
            (!bands.is_empty()).then(|| Op::put(key(&session.keys, at_ms), column::encode(at_ms, &bands))),
        );
        cleaned_ms = at_ms;
        if let Err(error) = session.writer.run(ops).await {
            debug!(%error, "the load of this minute was not recorded");
        }
    }
}
