//! Moves leadership to the healthy member with the highest priority.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pd_kv::keys::Keys;
use pd_kv::term::Term;
use pd_kv::wall_clock::now_ms;
use proto::memberpb::TransferMotive;
use tokio::time::{Instant, sleep};

use super::Availability;
use super::probation::Probations;
use crate::MemberId;
use crate::membership::policy;

/// The name of the record with the [`Probations`].
const RECORD: &str = "probations";

/// How long a leader serves before it considers priorities. A member that is stopping transfers its
/// leadership first, and must not get it back while it shuts down.
const PRIORITY_AFTER: Duration = Duration::from_secs(3);

/// How often a leader looks at the other members.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// A longer silence breaks the contact that a member on probation must show. It is longer than the hiccups of
/// a busy machine.
const CONTACT_GAP_MS_MAX: u64 = 500;

impl Availability {
    /// A duty of the leader. Runs until it is dropped.
    pub(crate) async fn follow_priorities(self: &Arc<Self>, term: Term) {
        let yields_from = Instant::now() + PRIORITY_AFTER;
        let cause = self.cause_of_election(term).await;
        let key = Keys::new(self.kv().cluster_id().unwrap_or(0)).health(RECORD);
        let read = key.clone();
        let found = self.kv().off_thread(move |kv| kv.get(&read)).await.ok().flatten();
        let mut probations: Probations =
            found.and_then(|found| serde_json::from_slice(&found.value).ok()).unwrap_or_default();
        let encode = |probations: &Probations| serde_json::to_vec(probations).unwrap_or_default();
        let mut stored = encode(&probations);
        let former = self.leadership.predecessor().filter(|(former, _)| *former != self.members.own().id);
        if let Some(((former, _), length)) = former.zip(cause.and_then(|cause| cause.probation)) {
            probations.begin(former, length, now_ms());
        }
        loop {
            let members = &self.members.directory().member_records().members;
            let priorities: BTreeMap<MemberId, i32> =
                members.iter().map(|(id, known)| (*id, known.leader_priority)).collect();
            probations.retain(|member| priorities.get(&member) > priorities.values().min());
            let wanted = self.wanted_leader(&priorities, &mut probations);
            let record = encode(&probations);
            if record != stored && self.kv().writer(term).put(key.clone(), record.clone()).await.is_ok() {
                stored = record;
            }
            if let Some(to) = wanted.filter(|_| Instant::now() >= yields_from) {
                self.transfer_for(TransferMotive::Priority, Some(to), "that member has a higher priority")
                    .await;
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    fn wanted_leader(
        &self,
        priorities: &BTreeMap<MemberId, i32>,
        probations: &mut Probations,
    ) -> Option<MemberId> {
        let (status, unfit) = (self.status(), self.leadership.unfit_members());
        let is_heard = |id: u64| {
            id == status.id || status.progress.iter().any(|p| p.id == id && p.heard_ms <= CONTACT_GAP_MS_MAX)
        };
        let waiting = probations.observe(|id| is_heard(id.0) && !unfit.contains(&id.0), Instant::now());
        policy::wanted_leader(&self.members.reached(status), &[unfit, waiting].concat(), priorities)
    }
}
