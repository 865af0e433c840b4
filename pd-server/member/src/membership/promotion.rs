//! The leader promotes learners that have caught up, ends a swap, and leaves a joint membership.

use std::time::Duration;

use pd_kv::PD_GROUP;
use pd_kv::term::Term;
use proto::eraftpb::ConfChangeType;
use tokio::time::sleep;
use tracing::{debug, info};

use super::change_error::MemberChangeError;
use super::changes::{Membership, is_joint};
use super::policy;

/// How often a leader checks whether learners have caught up.
const DUTIES_PAUSE: Duration = Duration::from_millis(200);

impl Membership {
    /// Runs until it is dropped, which happens when leadership is lost.
    pub(crate) async fn keep_promoting(&self, term: Term) {
        loop {
            sleep(DUTIES_PAUSE).await;
            if let Err(error) = self.promote(term).await {
                debug!(term = term.0, %error, "members not promoted yet");
            }
        }
    }

    async fn promote(&self, term: Term) -> Result<(), MemberChangeError> {
        let _one = self.one.lock().await;
        if is_joint(&self.status()) {
            return self.leave_joint(term).await;
        }
        self.end_swap().await?;
        let in_snapshot = self.leadership.raft().members_in_snapshot(PD_GROUP);
        let promoted = policy::promotions(&self.status(), &in_snapshot);
        if promoted.is_empty() || !self.check_promotion(&promoted).await {
            return Ok(());
        }
        let changes: Vec<_> = promoted.iter().map(|id| (ConfChangeType::AddNode, *id)).collect();
        self.change(term, &changes, None).await?;
        let names: Vec<String> =
            promoted.iter().filter_map(|id| self.members.get(*id)).map(|member| member.name).collect();
        info!(members = names.join(", "), "members have caught up and vote from now on");
        if is_joint(&self.status()) { self.leave_joint(term).await } else { Ok(()) }
    }
}
