//! Leadership transfers that a user requests, including those to a learner. The second or fourth member of a
//! group is a learner, but tiup and TiDB Operator expect that any healthy member can lead. So the learner
//! swaps places with the leader:
//!
//! 1. The leader promotes the learner. The same log entry records the swap.
//! 2. It transfers its leadership.
//! 3. The member that leads then demotes one of the two, and deletes the record.
//!
//! Each step is safe on its own, because it changes at most one voter. The record lets any later leader do
//! the last step.

use std::time::Duration;

use proto::eraftpb::ConfChangeType;
use tokio::time::{Instant, sleep};
use tracing::info;

use super::change_error::MemberChangeError;
use super::changes::{AGAIN, Membership};
use super::policy;
use crate::MemberId;
use crate::directory::member_records;
use crate::leadership::TransferError;

/// How long a transfer waits for a learner that has just started or missed a heartbeat.
const LEARNER_WAIT: Duration = Duration::from_secs(1);

/// How long the former leader waits for its demotion. A new leader of an earlier version never demotes it.
const DEMOTION_WAIT: Duration = Duration::from_secs(2);

impl Membership {
    /// Transfers leadership to a member, or to the most suitable one if none is given. Returns the new
    /// leader.
    ///
    /// # Errors
    /// This member does not lead, no other member can take over, or none did.
    pub async fn transfer(&self, to: Option<MemberId>) -> Result<MemberId, TransferError> {
        let Some(learner) = self.learner_for_transfer(to).await else {
            return self.leadership.transfer(to).await;
        };
        // A separate task finishes the swap even if the client disconnects.
        let membership = self.clone();
        let swap = tokio::spawn(async move { membership.swap_with(learner).await });
        swap.await.unwrap_or_else(|error| Err(TransferError::NotTaken(error.to_string())))
    }

    /// The learner that a transfer needs, if it needs one and the learner can take over.
    pub(super) async fn learner_for_transfer(&self, to: Option<MemberId>) -> Option<MemberId> {
        let deadline = Instant::now() + LEARNER_WAIT;
        loop {
            let status = self.members.reached(self.status());
            let mut learners = policy::learners_for_transfer(&status, to).peekable();
            learners.peek()?;
            let unfit = [self.leadership.unfit_members(), self.leadership.loading_members()].concat();
            let fit = learners.find(|learner| policy::is_fit_to_lead(learner, &status, &unfit));
            if fit.is_some() || Instant::now() >= deadline {
                return fit.map(|learner| MemberId(learner.id));
            }
            sleep(AGAIN).await;
        }
    }

    async fn swap_with(&self, learner: MemberId) -> Result<MemberId, TransferError> {
        // While this lock is held, this leader does not end the swap.
        let one = self.one.lock().await;
        self.begin_swap(learner).await.map_err(|error| match error {
            MemberChangeError::NotLeader(lost) => TransferError::NotLeader(lost),
            error => TransferError::NotTaken(error.to_string()),
        })?;
        let leader = self.leadership.transfer(Some(learner)).await?;
        drop(one);
        // The caller usually stops this member next. As one of two voters, it would stop the group with it.
        let (own, deadline) = (self.members.own().id.0, Instant::now() + DEMOTION_WAIT);
        while self.status().conf_state.voters.contains(&own) && Instant::now() < deadline {
            sleep(AGAIN).await;
        }
        Ok(leader)
    }

    async fn begin_swap(&self, learner: MemberId) -> Result<(), MemberChangeError> {
        // A transfer that has just failed may have left its swap behind.
        self.end_swap().await?;
        let (term, keys) = self.lead().await?;
        let name = self.members.get(learner).ok_or(MemberChangeError::NotFound)?.name;
        if !self.status().conf_state.learners.contains(&learner.0) {
            return Ok(());
        }
        if !self.check_promotion(&[learner]).await {
            return Err(MemberChangeError::Unwanted(format!(
                "{name} is a learner and cannot be promoted, because it or a majority of the voters does not respond"
            )));
        }
        let record = member_records::begin_swap(&keys, learner, self.members.own().id);
        self.change(term, &[(ConfChangeType::AddNode, learner)], Some(record)).await?;
        self.members.directory().reload_off_thread().await;
        info!(name, "learner promoted so that it can take over leadership");
        // A member campaigns only once it has applied its promotion, so this waits until it has heard of the
        // commit.
        self.check_promotion(&[learner]).await;
        Ok(())
    }

    /// Ends a swap, if the member records have one. The caller must hold the lock of membership changes.
    pub(super) async fn end_swap(&self) -> Result<(), MemberChangeError> {
        let records = self.members.directory().member_records();
        let swap = records.members.iter().find_map(|(id, known)| Some((*id, known.replaces?)));
        let Some((promoted, replaced)) = swap else { return Ok(()) };
        let (term, keys) = self.lead().await?;
        let record = member_records::end_swap(&keys, promoted);
        match policy::demotion(&self.status(), promoted, replaced) {
            // If the remaining voters have no majority that responds, the group needs this voter for now.
            Some(demoted) if self.check_removal(demoted).await.is_err() => return Ok(()),
            Some(demoted) => {
                self.change(term, &[(ConfChangeType::AddLearnerNode, demoted)], Some(record)).await?;
                let name = self.members.get(demoted).map(|member| member.name).unwrap_or_default();
                info!(name, "member demoted to a learner so that the number of voters stays odd");
            }
            None => {
                self.kv().writer(term).txn(record).await?;
            }
        }
        self.members.directory().reload_off_thread().await;
        Ok(())
    }
}
