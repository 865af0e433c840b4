//! The leader's automatic membership tasks. The leader leaves a joint membership, ends a swap, and promotes learners that
//! have caught up. It also transfers leadership to a member with a higher priority, or away from itself if clients cannot reach it.

use std::collections::BTreeMap;
use std::time::Duration;

use pd_kv::term::Term;
use proto::eraftpb::ConfChangeType;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::change_error::MemberChangeError;
use super::changes::{Membership, is_joint};
use super::{MemberId, policy};

/// How often a leader checks whether learners have caught up.
const DUTIES_PAUSE: Duration = Duration::from_millis(200);

/// How long a leader serves before it considers priorities. A member that is stopping transfers its leadership first,
/// and must not get it back while it shuts down.
const PRIORITY_AFTER: Duration = Duration::from_secs(3);

/// How often a leader looks for a member with a higher priority.
const PRIORITY_LOOK: Duration = Duration::from_secs(1);

/// Pause after a failed leadership transfer.
const PRIORITY_PAUSE: Duration = Duration::from_secs(5);

impl Membership {
    /// Runs until it is dropped, which happens when leadership is lost.
    pub(crate) async fn run_duties(&self, term: Term) {
        if !self.members.directory().is_shadow {
            tokio::join!(self.check_urls(), self.look_after(term));
        }
    }

    async fn look_after(&self, term: Term) {
        let mut priority_from = Instant::now() + PRIORITY_AFTER;
        loop {
            sleep(DUTIES_PAUSE).await;
            self.leave_wrong_url().await;
            if let Err(error) = self.promote(term).await {
                debug!(term = term.0, %error, "members not promoted yet");
            }
            if Instant::now() >= priority_from {
                let pause = if self.follow_priorities().await { PRIORITY_LOOK } else { PRIORITY_PAUSE };
                priority_from = Instant::now() + pause;
            }
        }
    }

    /// Transfers leadership if clients cannot reach this member but can reach another one that is able to lead.
    async fn leave_wrong_url(&self) {
        let Some(url) = self.members.wrong_url(self.members.own().id) else { return };
        let (status, unfit) = (self.members.reached(self.status()), self.leadership.unfit_members());
        if policy::able_to_lead(&status, &unfit).next().is_none() {
            return;
        }
        if let Err(error) = self.leadership.transfer(None).await {
            warn!(%error, "this member {url}, and no other member has taken leadership yet");
        }
    }

    async fn promote(&self, term: Term) -> Result<(), MemberChangeError> {
        let _one = self.one.lock().await;
        if is_joint(&self.status()) {
            return self.leave_joint(term).await;
        }
        self.end_swap().await?;
        let promoted = policy::promotions(&self.status());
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

    /// Returns false if leadership should have moved but did not.
    async fn follow_priorities(&self) -> bool {
        let member_records = self.members.directory().member_records();
        let priorities: BTreeMap<MemberId, i32> =
            member_records.members.iter().map(|(id, known)| (*id, known.leader_priority)).collect();
        let status = self.members.reached(self.status());
        let unfit = self.leadership.unfit_members();
        let Some(to) = policy::wanted_leader(&status, &unfit, &priorities) else { return true };
        let name = member_records.members.get(&to).map_or("", |known| known.member.name.as_str());
        info!(to = name, "transferring leadership to a member with a higher priority");
        match self.leadership.transfer(Some(to)).await {
            Ok(_) => true,
            Err(error) => {
                warn!(to = name, %error, "leadership was not transferred; trying again later");
                false
            }
        }
    }
}
