//! Counts leader changes. Raft's term alone does not, because an election can take several terms.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use proto::etcdserverpb::StatusRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::etcd::EtcdClient;
use tokio::task::JoinSet;
use tokio::time::sleep;

const POLL: Duration = Duration::from_millis(100);

pub struct Elections {
    /// The terms in which a member has called itself the leader.
    terms: Arc<Mutex<BTreeSet<u64>>>,
    _polls: JoinSet<()>,
}

impl Elections {
    pub async fn watch(endpoints: &[String]) -> Result<Elections> {
        let (terms, mut polls) = (Arc::<Mutex<BTreeSet<u64>>>::default(), JoinSet::new());
        for url in endpoints {
            let (mut member, terms) =
                (MaintenanceClient::new(EtcdClient::connect(url).await?.channel), terms.clone());
            polls.spawn(async move {
                loop {
                    if let Ok(status) = member.status(StatusRequest {}).await.map(tonic::Response::into_inner)
                        && status.header.is_some_and(|header| header.member_id == status.leader)
                    {
                        terms.lock().insert(status.raft_term);
                    }
                    sleep(POLL).await;
                }
            });
        }
        Ok(Elections { terms, _polls: polls })
    }

    pub fn leader_changes(&self) -> usize {
        self.terms.lock().len().saturating_sub(1)
    }
}
