//! The leader's automatic membership tasks. The leader leaves a joint membership, ends a swap, and promotes
//! learners that have caught up. It also gives up leadership if its own URL is wrong, and runs the duties of
//! `availability`.

use std::time::Duration;

use pd_kv::term::Term;
use proto::eraftpb::ConfChangeType;
use proto::memberpb::TransferMotive;
use tokio::time::sleep;
use tracing::{debug, info};

use super::change_error::MemberChangeError;
use super::changes::{Membership, is_joint};
use super::policy;

/// How often a leader checks whether learners have caught up.
const DUTIES_PAUSE: Duration = Duration::from_millis(200);

impl Membership {
    /// Runs until it is dropped, which happens when leadership is lost.
    pub(crate) async fn run_duties(&self, term: Term) {
        if !self.members.directory().is_shadow {
            let (explained, clients) = (self.explain_election(term), self.follow_clients());
            tokio::join!(
                explained,
                clients,
                self.follow_priorities(term),
                self.leave_slow_link(term),
                self.check_urls(),
                self.search_second_group(),
                self.look_after(term)
            );
        }
    }

    async fn look_after(&self, term: Term) {
        loop {
            sleep(DUTIES_PAUSE).await;
            self.leave_wrong_url().await;
            if let Err(error) = self.promote(term).await {
                debug!(term = term.0, %error, "members not promoted yet");
            }
        }
    }

    /// Transfers leadership if clients cannot reach this member but can reach another one that is able to
    /// lead.
    async fn leave_wrong_url(&self) {
        let Some(url) = self.members.wrong_url(self.members.own().id) else { return };
        let (status, unfit) = (self.members.reached(self.status()), self.leadership.unfit_members());
        if policy::able_to_lead(&status, &unfit).next().is_some() {
            self.transfer_for(TransferMotive::WrongUrl, None, &format!("this member {url}")).await;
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
}
