//! Finds a member of the old etcd that has a quorum.

use std::time::Duration;

use futures::FutureExt;
use futures::future::select_ok;
use pd_client::old_group::OldGroup;
use pd_decisions::switch::OldEtcd;
use pd_kv::state::Phase;
use proto::pdpb::Member;
use tokio::time::{Instant, sleep, timeout};

use super::Migration;

/// Longest wait for a linearizable read. Without a quorum, etcd would take several seconds to fail it.
const READ_MAX: Duration = Duration::from_secs(1);
/// After this time without a response from the member that responded last, the others are asked too.
const FAVOURITE_MAX: Duration = Duration::from_millis(100);
/// Longest time for which a client's call waits while no etcd serves. It covers the restart of a member.
const HOLD_MAX: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Migration {
    /// The member of tikv/pd to which a call for the keys of other programs must go. `None` if this group
    /// owns them. The member has just served a read, so a write is rarely sent to an etcd that has lost its
    /// quorum and would leave the result open.
    ///
    /// # Errors
    /// No etcd has served for some time.
    pub async fn old_etcd(&self) -> Result<Option<OldGroup>, tokio::time::error::Elapsed> {
        if !self.old_etcd_serves() {
            return Ok(None);
        }
        let find = async {
            loop {
                if let Ok(switch) = self.switch().await
                    && let (_, Some(old)) = self.reach(switch.cluster_id, &switch.old.members).await
                {
                    return old;
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        let either = async {
            tokio::select! {
                old = find => Some(old),
                () = self.keys_moved() => None,
            }
        };
        timeout(HOLD_MAX, either.boxed()).await
    }

    /// Resolves once this group owns the keys of other programs.
    pub fn keys_moved(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut phases = self.kv.phases();
        async move {
            // An error means that the process stops.
            let _ = phases.wait_for(|phase| *phase == Phase::Serving).await;
        }
    }

    /// Asks these members once for a linearizable read of the fence. Also returns the one that has responded.
    pub(super) async fn reach(&self, cluster_id: u64, members: &[Member]) -> (OldEtcd, Option<OldGroup>) {
        let (favourite, tls) = (self.reached.lock().clone(), self.members.directory().tls());
        let others_from = Instant::now() + if favourite.is_some() { FAVOURITE_MAX } else { Duration::ZERO };
        let read = async |old: Option<OldGroup>| {
            let old = old.ok_or(())?;
            old.fence_revision()
                .await
                .map(|fence| (fence.map_or(OldEtcd::Unfenced, OldEtcd::Fenced), old))
                .map_err(drop)
        };
        let others = members.iter().map(|member| {
            let later = async move {
                tokio::time::sleep_until(others_from).await;
                read(OldGroup::at(member, cluster_id, tls)).await
            };
            later.boxed()
        });
        let first = timeout(READ_MAX, select_ok(others.chain([read(favourite).boxed()]))).await;
        let (fence, old) = first.ok().and_then(Result::ok).map(|(response, _)| response).unzip();
        self.reached.lock().clone_from(&old);
        (fence.unwrap_or(OldEtcd::Silent), old)
    }
}
