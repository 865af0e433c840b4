//! Carries out the leader's part in the choice of the next leader, which [`pd_decisions::leader`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pd_decisions::leader::{Candidate, FailedTransfers, Group, Motive, Now, Predecessor, Step, Transfer};
use pd_kv::PD_GROUP;
use pd_kv::keys::Keys;
use pd_kv::term::Term;
use pd_kv::wall_clock::now_ms;
use proto::memberpb::TransferMotive;
use raft_core::{BootTime, Timing};
use tokio::time::sleep;
use tracing::{info, warn};

use super::Availability;
use super::cause::Finding;
use crate::leadership::TransferError;
use crate::membership::policy;
use crate::{Member, MemberId};

/// The name of the record with the probations.
const RECORD: &str = "probations";

/// How often a leader looks at the other members.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// A longer silence breaks the contact that a member on probation must show. It is longer than the hiccups of
/// a busy machine.
const CONTACT_GAP_MS_MAX: u64 = 500;

impl Availability {
    /// A duty of the leader. Runs until it is dropped.
    pub(super) async fn choose_leader(self: &Arc<Self>, term: Term) {
        let key = Keys::new(self.kv().cluster_id().unwrap_or(0)).health(RECORD);
        let read = key.clone();
        let found = self.kv().off_thread(move |kv| kv.get(&read)).await.ok().flatten();
        let saved = found.and_then(|found| serde_json::from_slice(&found.value).ok()).unwrap_or_default();
        let has_transferred = self.leadership.raft().was_transferred(PD_GROUP, term.0);
        let former = self.leadership.predecessor().map(|(id, _)| Predecessor { id: id.0, has_transferred });
        self.choice.lock().handle_election(self.members.own().id.0, former, saved, self.now());

        let mut round_trips = BTreeMap::new();
        loop {
            let group = self.observe(&std::mem::take(&mut round_trips));
            let step = self.choice.lock().next(&group, self.now());
            match step {
                Step::Wait => sleep(LOOK_INTERVAL).await,
                Step::Measure => round_trips = self.round_trips().await,
                Step::Save(probations) => {
                    let record = serde_json::to_vec(&probations).unwrap_or_default();
                    match self.kv().writer(term).put(key.clone(), record).await {
                        Ok(_) => self.choice.lock().handle_saved(probations),
                        Err(_) => sleep(LOOK_INTERVAL).await,
                    }
                }
                // This task is dropped when the member steps down, which it may also do in a transfer that fails.
                Step::Transfer(transfer) => drop(tokio::spawn(Arc::clone(self).transfer(transfer))),
            }
        }
    }

    /// The failures of a transfer that this leader still wants.
    pub fn failed_transfers(&self) -> Option<FailedTransfers> {
        // An unfit leader resigns in raft-core, which repeats the first attempt without a pause.
        let Timing { failed_resignations: count, resignation_pause: pause, .. } = self.leadership.timing();
        if !pause.is_zero() {
            let reason = "its disk is full or stalled, and no fitter member has taken over".to_owned();
            return Some(FailedTransfers { count, reason, pause });
        }
        self.choice.lock().failed_transfers(self.now().steady).cloned()
    }

    fn now(&self) -> Now {
        Now { steady: self.started.elapsed(), wall_ms: now_ms() }
    }

    fn observe(&self, round_trips: &BTreeMap<MemberId, Duration>) -> Group {
        let (status, unfit) = (self.membership.status(), self.leadership.unfit_members());
        let (records, better) = (self.members.directory().member_records(), self.better_leaders());
        let candidate = |id: u64| Candidate {
            id,
            priority: records.members.get(&MemberId(id)).map_or(0, |known| known.leader_priority),
            votes: status.conf_state.voters.contains(&id),
            is_unfit: unfit.contains(&id),
            has_wrong_url: self.members.wrong_url(MemberId(id)).is_some(),
            gained_hosts: better.iter().find(|(other, _)| other.0 == id).map_or(0, |(_, hosts)| hosts.len()),
            ..Candidate::default()
        };

        let loading = self.leadership.loading_members();
        let others = status.progress.iter().filter(|other| other.id != status.id).map(|other| Candidate {
            is_heard: other.heard_ms <= CONTACT_GAP_MS_MAX,
            is_ready: policy::is_fit_to_lead(other, &status, &unfit) && !loading.contains(&other.id),
            round_trip: round_trips.get(&MemberId(other.id)).copied(),
            ..candidate(other.id)
        });
        let round_trip = Some(self.leadership.timing().majority_round_trip);
        Group {
            leader: Candidate { is_heard: true, round_trip, ..candidate(status.id) },
            others: others.collect(),
            served_hosts: self.callers.active(BootTime::now()).len(),
        }
    }

    async fn round_trips(&self) -> BTreeMap<MemberId, Duration> {
        let ask = async |member: Member| {
            let Finding::Report(report) = self.ask_member(&member, Duration::ZERO).await else { return None };
            Some((member.id, Duration::from_millis(report.majority_round_trip_ms?)))
        };
        let others = self.members.directory().others().into_values();
        let heard = others.filter(|other| self.members.healthy(other.id) == Some(true));
        join_all(Vec::from_iter(heard).into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    async fn transfer(self: Arc<Self>, Transfer { to, motive }: Transfer) {
        let (reported, cause) = match motive {
            Motive::Priority => (TransferMotive::Priority, "that member has a higher priority"),
            Motive::SlowLink => (TransferMotive::SlowLink, "this leader is much farther from a majority"),
            Motive::CutOff => (TransferMotive::CutOff, "clients reach that member but not this leader"),
            Motive::WrongUrl => (TransferMotive::WrongUrl, "this leader announces a wrong URL"),
        };
        let name = self.members.get(MemberId(to)).map(|member| member.name);
        info!(to = name, "transferring leadership, because {cause}");
        self.leadership.set_motive(reported);

        let failure = match self.membership.transfer(Some(MemberId(to))).await {
            Ok(_) | Err(TransferError::NotLeader(_)) => None,
            Err(error @ (TransferError::NoTransferee | TransferError::NotTaken(_))) => {
                warn!(to = name, reason = %error, "leadership was not transferred; trying again later");
                Some(error.to_string())
            }
        };
        self.choice.lock().handle_transfer(motive, failure, self.now().steady);
    }
}
