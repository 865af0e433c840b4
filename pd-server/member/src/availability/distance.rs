//! Moves leadership away from a member with a sick link, to which the others would otherwise adapt.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pd_kv::term::Term;
use proto::memberpb::TransferMotive;
use tokio::time::sleep;

use super::Availability;
use super::cause::{Finding, millis};
use super::probation;
use crate::MemberId;
use crate::membership::policy;

/// Healthy links between continents are faster, so a leader that the operator has placed far away stays.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// The successor must be this many times closer to a majority.
const CLOSER: u64 = 4;
/// The link must be slow at two looks in a row.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);

impl Availability {
    /// A duty of the leader. Runs until it is dropped.
    pub(crate) async fn leave_slow_link(self: &Arc<Self>, term: Term) {
        // The central members may be those that clients have just been unable to reach.
        if self.cause_of_election(term).await.and_then(|cause| cause.probation) == Some(probation::LONGEST) {
            sleep(probation::LONGEST).await;
        }

        let mut was_slow = false;
        loop {
            sleep(LOOK_INTERVAL).await;
            let own = self.leadership.timing().majority_round_trip;
            let is_slow = own > ROUND_TRIP_MAX;
            if std::mem::replace(&mut was_slow, is_slow)
                && is_slow
                && let Some((round_trip_ms, to)) = self.most_central_voter().await
                && round_trip_ms.saturating_mul(CLOSER) <= millis(own)
            {
                let cause = format!("this leader needs {} ms to reach a majority", millis(own));
                self.transfer_for(TransferMotive::SlowLink, Some(to), &cause).await;
            }
        }
    }

    /// Leaves out those with a lower priority, which would give leadership back.
    async fn most_central_voter(&self) -> Option<(u64, MemberId)> {
        let records = self.members.directory().member_records();
        let own = records.members.get(&self.members.own().id)?.leader_priority;
        let (status, unfit) = (self.members.reached(self.status()), self.leadership.unfit_members());
        let ask = async |id: u64| {
            let known = records.members.get(&MemberId(id)).filter(|it| it.leader_priority >= own)?;
            let Finding::Report(report) = self.ask_member(&known.member, Duration::ZERO).await else {
                return None;
            };
            Some((report.majority_round_trip_ms?, MemberId(id)))
        };
        let able = Vec::from_iter(policy::able_to_lead(&status, &unfit));
        join_all(able.into_iter().map(ask)).await.into_iter().flatten().min()
    }
}
