//! Logs when the leader's lease runs out, because timestamps pause during that time and operators look for the cause in
//! the log.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use pd_kv::PD_GROUP;
use raft_core::Counters;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// Interval of the checks, and so the least time between two log lines. With a slow disk, the lease can run out several
/// times per second.
const PAUSE: Duration = Duration::from_secs(60);

/// Counters of lapses, and of log syncs, which are their most frequent cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counted {
    lapses: u64,
    syncs: u64,
    sync_ns: u64,
}

impl Counted {
    fn now(lapses: u64, counters: &Counters) -> Self {
        Self { lapses, syncs: counters.log_syncs.load(Relaxed), sync_ns: counters.log_sync_ns.load(Relaxed) }
    }

    /// Number of lapses since `then`, and the mean time of a sync in ms. `None` without a lapse.
    fn since(self, then: Self) -> Option<(u64, u64)> {
        let lapses = self.lapses.checked_sub(then.lapses).filter(|lapses| *lapses > 0)?;
        let syncs = self.syncs.saturating_sub(then.syncs).max(1);
        Some((lapses, self.sync_ns.saturating_sub(then.sync_ns) / syncs / 1_000_000))
    }
}

/// Checks once a minute until `stop` is cancelled.
pub async fn follow(raft: raft_core::Handle, stop: CancellationToken) {
    let mut before = Counted::default();
    let mut look = tokio::time::interval(PAUSE);
    look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = look.tick() => {}
        }
        let Some(lease) = raft.lease(PD_GROUP) else { continue };
        let now = Counted::now(lease.lapses(), raft.counters());
        if let Some((lapses, mean_sync_ms)) = now.since(before) {
            let heard_ms = silence_of_the_quickest(&raft);
            warn!(
                lapses,
                mean_sync_ms,
                heard_ms,
                "the leader's lease ran out and timestamps paused, because its CPU, disk or network to the other \
                 members is too slow"
            );
        }
        before = now;
    }
}

/// Time since the last message of any other member, in ms. 0 in a group of one, and after this member has lost
/// leadership.
fn silence_of_the_quickest(raft: &raft_core::Handle) -> u64 {
    let Some(status) = raft.status(PD_GROUP) else { return 0 };
    let status = status.borrow();
    let others = status.progress.iter().filter(|progress| progress.id != status.id);
    others.map(|progress| progress.heard_ms).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_lapses_are_reported_with_the_syncs_meanwhile() {
        let before = Counted { lapses: 3, syncs: 10, sync_ns: 1_000_000_000 };
        assert_eq!(before.since(before), None);
        let slow = Counted { lapses: 5, syncs: 14, sync_ns: 2_000_000_000 };
        assert_eq!(slow.since(before), Some((2, 250)));
        let stuck = Counted { lapses: 4, ..before };
        assert_eq!(stuck.since(before), Some((1, 0)), "no sync ended at all");
    }
}
