//! Saves the consumption of resource groups, so that the next leader continues from it. TiDB computes the
//! daily consumption of a group as the difference between two totals.

use std::time::Duration;

use pd_kv::state::{KvError, Op, TXN_OPERATIONS_MAX, Txn};
use tokio::time::sleep;
use tracing::warn;

use super::{GroupId, ResourceGroups};

/// Shortest interval between two saves. A change of the leader loses at most the consumption of this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

impl ResourceGroups {
    /// Runs until it is dropped, at the end of the leader term.
    pub fn save_consumption(&self) -> impl Future<Output = ()> + use<> {
        let groups = self.clone();
        async move {
            loop {
                groups.unsaved.notified().await;
                if let Err(error) = groups.save_unsaved().await {
                    warn!(%error, "the consumption of resource groups could not be saved; trying again");
                    groups.unsaved.notify_one();
                }
                sleep(SAVE_INTERVAL).await;
            }
        }
    }

    async fn save_unsaved(&self) -> Result<(), KvError> {
        let unsaved: Vec<GroupId> = self
            .groups
            .lock()
            .iter()
            .filter(|(_, group)| group.is_unsaved)
            .map(|(id, _)| id.clone())
            .collect();
        for ids in unsaved.chunks(TXN_OPERATIONS_MAX) {
            // Otherwise the record of a group that is being deleted could be written again.
            let _alone = self.alone().await;
            let put = |id: &GroupId| {
                let mut groups = self.groups.lock();
                let group = groups.get_mut(id)?;
                group.is_unsaved = false;
                Some(Op::put(id.state_key(), group.consumed.record()))
            };
            let ops = ids.iter().filter_map(put).collect();
            if let Err(error) = self.etcd.plain_txn(Txn::of(ops)).await {
                let mut groups = self.groups.lock();
                for id in ids {
                    if let Some(group) = groups.get_mut(id) {
                        group.is_unsaved = true;
                    }
                }
                return Err(error);
            }
        }
        Ok(())
    }
}
