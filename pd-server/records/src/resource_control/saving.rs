//! Saves the consumption of resource groups, so that the next leader continues from it. TiDB computes the
//! daily consumption of a group as the difference between two totals.

use std::time::Duration;

use pd_kv::state::{KvError, Op, TXN_OPERATIONS_MAX, Txn};
use raft_core::BootTime;
use tokio::time::sleep;
use tracing::warn;

use super::groups::SAVE_INTERVAL;
use super::{ResourceGroups, consumption};
use crate::keyspaces::NO_KEYSPACE_ID;

/// Longest pause between two rounds, each of which writes at most one transaction.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Keyspaces that a round checks for idleness. That covers the most keyspaces before their next check is due.
const IDLE_CHECKS_PER_ROUND: usize = 256;

impl ResourceGroups {
    /// Saves consumption, and then forgets idle keyspaces. Runs until it is dropped, at the end of the leader
    /// term.
    pub fn save_consumption(&self) -> impl Future<Output = ()> + use<> {
        let this = self.clone();
        async move {
            // The metrics show these groups even without a request. If this read fails, a request repeats it.
            let _ = this.begin_keyspace(NO_KEYSPACE_ID).await;
            loop {
                if let Err(error) = this.save_due().await {
                    warn!(%error, "the consumption of resource groups could not be saved; trying again");
                }
                this.groups.lock().forget_idle(IDLE_CHECKS_PER_ROUND, BootTime::now());
                let unsaved = this.groups.lock().unsaved();
                sleep(pause(unsaved)).await;
            }
        }
    }

    async fn save_due(&self) -> Result<(), KvError> {
        // Otherwise the record of a group that is being deleted could be written again.
        let _alone = self.alone().await;
        let saves = self.groups.lock().take_saves(TXN_OPERATIONS_MAX, BootTime::now());
        if saves.is_empty() {
            return Ok(());
        }
        let ops = saves.iter().map(|(id, total)| Op::put(id.state_key(), consumption::record(*total)));
        self.etcd.plain_txn(Txn::of(ops.collect())).await.map(drop).inspect_err(|_| {
            let mut groups = self.groups.lock();
            saves.iter().for_each(|(id, _)| groups.mark_unsaved(id, BootTime::now()));
        })
    }
}

/// All active groups are due together after a failover. This pause spreads them over half of the interval,
/// which leaves the other half for the writes themselves.
fn pause(unsaved: usize) -> Duration {
    let rounds = u32::try_from(unsaved.div_ceil(TXN_OPERATIONS_MAX)).unwrap_or(u32::MAX);
    (SAVE_INTERVAL / 2 / rounds.max(1)).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource_control::testing::{at, spend, with_keyspaces};

    #[test]
    fn active_groups_are_saved_once_a_minute_in_turn_and_idle_ones_never() {
        for active in [1, 300, 5_000, 12_000] {
            let mut groups = with_keyspaces(0..active + 10);
            let mut saves = vec![Vec::new(); active as usize + 10];
            let (mut now, mut reports) = (at(0), at(0));
            while now < at(200) {
                if now >= reports {
                    (0..active).for_each(|keyspace_id| spend(&mut groups, keyspace_id, now));
                    reports = reports + Duration::from_secs(5);
                }
                for (id, _) in groups.take_saves(TXN_OPERATIONS_MAX, now) {
                    saves[id.keyspace_id as usize].push(now);
                }
                now = now + pause(groups.unsaved());
            }

            let (of_active, of_idle) = saves.split_at(active as usize);
            assert!(of_idle.iter().all(Vec::is_empty));
            for times in of_active {
                assert!(times.len() >= 3 && times[0] <= at(45), "{active} groups: {times:?}");
                let mut gaps = times.windows(2).map(|pair| pair[1].since(pair[0]).as_secs());
                assert!(gaps.all(|gap| (60..63).contains(&gap)), "{active} groups: {times:?}");
            }
            let in_first_seconds = of_active.iter().filter(|times| times[0] < at(5)).count();
            assert!(in_first_seconds <= (active as usize / 4).max(5 * TXN_OPERATIONS_MAX), "{active} groups");
        }
    }

    #[test]
    fn the_last_consumption_is_saved_once() {
        let mut groups = with_keyspaces([1]);
        let mut saved = Vec::new();
        for second in 0..300 {
            if second < 10 {
                spend(&mut groups, 1, at(second));
            }
            saved.extend(groups.take_saves(9, at(second)).iter().map(|(_, total)| (second, total.r_r_u)));
        }
        assert_eq!(saved, [(0, 1.0), (60, 10.0)]);
    }
}
