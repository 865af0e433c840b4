//! The GC safe point, and the services and transactions that hold it back.

use std::time::Duration;

use api::SafePoint;
use pd_app::AppState;
use pd_kv::keys::Keys;
use pd_kv::state::Kv;
use pd_records::gc::{GcScope, GcState};
use pd_records::tso::LOGICAL_BITS;

use super::now_ms;

/// Longest wait for the disk. The data is only for display.
const DISK_TIMEOUT: Duration = Duration::from_millis(500);
/// Most services and transactions in the list. Newer ones are left out.
const NEEDS_MAX: usize = 20;

/// Reads what this member has applied, without keyspaces that collect their own garbage. The list is empty if
/// the disk does not respond in time, or if a record is broken, which the health status reports.
pub async fn read(app: &AppState) -> Vec<SafePoint> {
    let read = |kv: &Kv| Ok(kv.cluster_id().and_then(|id| GcScope::Unified.read(kv, &Keys::new(id)).ok()));
    let state = app.pd.kv.read_for_display(DISK_TIMEOUT, read).await.ok().flatten();
    state.map(|state| list(&state, now_ms())).unwrap_or_default()
}

/// The GC safe point under the name `gc`, then the oldest needs.
fn list(state: &GcState, now_ms: u64) -> Vec<SafePoint> {
    let now_s = i64::try_from(now_ms / 1_000).unwrap_or(i64::MAX);
    let barriers = state.barriers.iter().chain(&state.global_barriers).filter(|it| !it.has_expired(now_s));
    // A TiDB server without transactions writes 0.
    let transactions = state.min_start_ts.iter().filter(|(_, ts)| *ts > 0);
    let mut needs: Vec<_> = barriers
        .map(|barrier| (barrier.ts, barrier.id.clone()))
        .chain(transactions.map(|(server, ts)| (*ts, format!("TiDB server {server}"))))
        .collect();
    needs.sort_unstable();
    needs.truncate(NEEDS_MAX);
    let own = (state.gc_safe_point > 0).then(|| (state.gc_safe_point, "gc".to_owned()));
    let row = |(ts, service): (u64, String)| SafePoint {
        service,
        value: ts.to_string(),
        age_ms: now_ms.saturating_sub(ts >> LOGICAL_BITS),
    };
    own.into_iter().chain(needs).map(row).collect()
}

#[cfg(test)]
mod tests {
    use pd_records::gc::GcBarrier;

    use super::*;

    #[test]
    fn services_that_hold_back_garbage_collection_are_listed_oldest_first() {
        let barrier = |id: &str, ms: u64, expires_at_s| GcBarrier {
            id: id.into(),
            ts: ms << LOGICAL_BITS,
            expires_at_s,
        };
        let mut state = GcState::default();
        state.gc_safe_point = 1_000 << LOGICAL_BITS;
        state.barriers = vec![barrier("br", 5_000, None), barrier("expired", 2_000, Some(3))];
        state.global_barriers = vec![barrier("ticdc", 3_000, Some(60))];
        state.min_start_ts = vec![("a".into(), 0), ("b".into(), 4_000 << LOGICAL_BITS)];
        let rows = list(&state, 9_000);
        let rows: Vec<_> = rows.iter().map(|row| (row.service.as_str(), row.age_ms)).collect();
        assert_eq!(rows, [("gc", 8_000), ("ticdc", 6_000), ("TiDB server b", 5_000), ("br", 4_000)]);
    }
}
