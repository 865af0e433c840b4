//! Adding and removing members. The leader receives the request, `policy` decides, and a Raft membership
//! change carries it out together with the change of the member records. Every step can be repeated: one that
//! is already done succeeds again.

use std::sync::Arc;
use std::time::Duration;

use pd_kv::audit_record::AuditRecord;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, Txn};
use pd_kv::term::Term;
use proto::eraftpb::{ConfChangeSingle, ConfChangeType};
use raft_core::{BootTime, GroupStatus, ProposeError};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info};

use super::change_error::{MemberChangeError, not_removable};
use super::newcomer::{check_newcomer, has_forgotten};
use super::policy::{self, NotRemovable};
use crate::directory::discovery::notify_removed;
use crate::directory::identity::{HandshakeRefusal, MemberIdentity};
use crate::directory::{calls, member_records};
use crate::leadership::{Leadership, NotLeader, TransferError};
use crate::{Member, MemberId, Members};

/// Timeout for the group's agreement on a change. A healthy group needs one round trip, and a group without a
/// quorum never agrees.
pub(super) const CHANGE_MAX: Duration = Duration::from_secs(5);

/// Pause before a change is tried again that met another change or a leadership transfer.
pub(super) const AGAIN: Duration = Duration::from_millis(20);

/// How long to wait for new responses from members. Before a removal, the remaining voters must respond, and
/// before a promotion, the new voters. This is the time of many heartbeats.
const SIGN_OF_LIFE_MAX: Duration = Duration::from_secs(1);

/// Changes the membership of the group. Cheap to clone.
#[derive(Clone)]
pub struct Membership {
    kv: Kv,
    pub(crate) leadership: Leadership,
    pub(crate) members: Members,
    /// Held during a change, because each decision depends on the result of the previous change.
    pub(crate) one: Arc<Mutex<()>>,
}

impl Membership {
    pub fn new(kv: Kv, leadership: Leadership, members: Members) -> Self {
        Self { kv, leadership, members, one: Arc::default() }
    }

    pub fn members(&self) -> &Members {
        &self.members
    }

    pub fn kv(&self) -> &Kv {
        &self.kv
    }

    pub fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    /// Adds the member that sent this handshake, as a learner. It becomes a voter after it has caught up.
    /// Adding an existing member again succeeds.
    ///
    /// # Errors
    /// This member is not the leader, or the group rejects the new member.
    pub async fn add(&self, handshake: &[u8]) -> Result<Member, MemberChangeError> {
        // A separate task finishes the change even if the new member disconnects.
        let (membership, handshake) = (self.clone(), handshake.to_vec());
        let addition = tokio::spawn(async move { membership.add_now(&handshake).await });
        addition.await.unwrap_or(Err(MemberChangeError::Slow))
    }

    async fn add_now(&self, handshake: &[u8]) -> Result<Member, MemberChangeError> {
        let unwanted = |refusal: HandshakeRefusal| MemberChangeError::Unwanted(refusal.to_string());
        let newcomer = MemberIdentity::parse(handshake).map_err(unwanted)?;
        let _one = self.one.lock().await;
        let (term, keys) = self.lead().await?;
        let member_records = self.members.directory().member_records();
        self.members.directory().note_if_emptied(&member_records, &newcomer);
        if let Some(known) = check_newcomer(&self.members.directory().identity(), &member_records, &newcomer)?
        {
            // The member has lost its votes or its log. It could vote twice in one term, or lack entries that
            // it has acknowledged (rule 3).
            let forgot = policy::has_part(&self.status(), known.id);
            return if forgot { Err(has_forgotten(&known)) } else { Ok(known) };
        }
        let member = newcomer.member();
        let records = member_records::add(&keys, &member, newcomer.incarnation.clone());
        self.change(term, &[(ConfChangeType::AddLearnerNode, member.id)], Some(records)).await?;
        self.members.directory().reload_off_thread().await;
        info!(name = member.name, member_id = member.id.0, peer_urls = ?member.peer_urls, "member added as a learner");
        Ok(member)
    }

    /// Removes a member permanently. A leader that is to be removed first transfers its leadership, and the
    /// new leader removes it. Returns the name of the removed member. Removing a member again succeeds.
    ///
    /// # Errors
    /// This member is not the leader, no member has this ID, or the group cannot do without the member.
    pub async fn remove(&self, id: MemberId) -> Result<String, MemberChangeError> {
        // A separate task, because a client that disconnects must not leave the removal of a leader half
        // done.
        let membership = self.clone();
        let removal = tokio::spawn(async move { membership.remove_now(id).await });
        removal.await.unwrap_or(Err(MemberChangeError::Slow))
    }

    async fn remove_now(&self, id: MemberId) -> Result<String, MemberChangeError> {
        let one = self.one.lock().await;
        let (term, keys) = self.lead().await?;
        let member_records = self.members.directory().member_records();
        let Some(known) = member_records.members.get(&id) else {
            return member_records.removed.get(&id).cloned().ok_or(MemberChangeError::NotFound);
        };
        let member = known.member.clone();
        match self.check_removal(id).await {
            // The transfer of leadership promotes this learner.
            Err(NotRemovable::LastVoter) if self.learner_for_transfer(None).await.is_some() => {}
            checked => checked.map_err(|why| not_removable(why, &member, &member_records))?,
        }
        if id == self.members.own().id {
            drop(one);
            return self.remove_own(member).await;
        }
        let records = member_records::remove(&keys, &member);
        self.change(term, &[(ConfChangeType::RemoveNode, id)], Some(records)).await?;
        self.members.directory().reload_off_thread().await;
        info!(name = member.name, member_id = id.0, "member removed");
        let (directory, leaver) = (Arc::clone(self.members.directory()), member.clone());
        tokio::spawn(async move { notify_removed(&directory, &leaver).await });
        Ok(member.name)
    }

    /// Sets the leader priority of a member. Returns when the priority is saved. Leadership may move later.
    ///
    /// # Errors
    /// This member is not the leader, or no member has this ID.
    pub async fn set_priority(
        &self,
        id: MemberId,
        priority: i32,
        audit: &AuditRecord,
    ) -> Result<(), MemberChangeError> {
        let (term, keys) = self.lead().await?;
        let member_records = self.members.directory().member_records();
        let known = member_records.members.get(&id).ok_or(MemberChangeError::NotFound)?;
        let done = self
            .kv
            .writer(term)
            .audited(audit)
            .txn(member_records::set_priority(&keys, id, priority))
            .await?;
        if !done.succeeded {
            return Err(MemberChangeError::NotFound);
        }
        self.members.directory().reload_off_thread().await;
        info!(name = known.member.name, priority, "leader priority set");
        Ok(())
    }

    /// Whether these learners, and a majority of all voters including them, respond to messages sent from now
    /// on.
    pub(super) async fn check_promotion(&self, promoted: &[MemberId]) -> bool {
        let (begun, since) = (Instant::now(), BootTime::now());
        while !policy::may_promote(&self.status(), promoted, since) {
            if begun.elapsed() >= SIGN_OF_LIFE_MAX {
                return false;
            }
            sleep(AGAIN).await;
        }
        true
    }

    /// Counts only members that respond to messages sent from now on, because one that has just died still
    /// looks alive.
    pub(super) async fn check_removal(&self, id: MemberId) -> Result<(), NotRemovable> {
        let (begun, since) = (Instant::now(), BootTime::now());
        loop {
            let judged = policy::may_remove(&self.status(), id, since);
            match judged {
                Err(NotRemovable::NoQuorum { .. }) if begun.elapsed() < SIGN_OF_LIFE_MAX => {
                    sleep(AGAIN).await;
                }
                Ok(()) | Err(NotRemovable::LastVoter | NotRemovable::NoQuorum { .. }) => return judged,
            }
        }
    }

    /// The new leader removes this member. If a leader removed itself, the group would be left without one.
    async fn remove_own(&self, own: Member) -> Result<String, MemberChangeError> {
        let not_transferred = |error: TransferError| MemberChangeError::NotTransferred {
            name: own.name.clone(),
            reason: error.to_string(),
        };
        info!(name = own.name, "this leader is being removed, so it transfers its leadership first");
        self.transfer(None).await.map_err(not_transferred)?;
        let deadline = Instant::now() + CHANGE_MAX;
        let asked = async {
            loop {
                match self.leadership.wait_for_leader().await {
                    Some(leader) if leader.id == own.id => {
                        // This member became leader again, perhaps because of its priority.
                        self.transfer(None).await.map_err(not_transferred)?;
                    }
                    Some(leader) => {
                        match calls::ask_to_remove(self.members.directory().tls(), &leader, own.id).await {
                            Ok(()) => return Ok(own.name.clone()),
                            Err(calls::MemberCallError::Refused(reason)) => {
                                return Err(MemberChangeError::Unwanted(reason));
                            }
                            Err(calls::MemberCallError::Outstanding(reason)) => {
                                debug!(leader = leader.name, reason, "removal not done yet");
                            }
                        }
                    }
                    None => {}
                }
                sleep(AGAIN).await;
            }
        };
        timeout_at(deadline, asked).await.unwrap_or(Err(MemberChangeError::Slow))
    }

    pub(super) async fn leave_joint(&self, term: Term) -> Result<(), MemberChangeError> {
        self.propose(term, Vec::new(), None).await?;
        info!("joint membership ended");
        Ok(())
    }

    /// Proposes a change. Leaves a joint membership first, because that would block the change.
    pub(crate) async fn change(
        &self,
        term: Term,
        changes: &[(ConfChangeType, MemberId)],
        records: Option<Txn>,
    ) -> Result<(), MemberChangeError> {
        let changes: Vec<ConfChangeSingle> = changes
            .iter()
            .map(|(kind, id)| ConfChangeSingle { change_type: (*kind).into(), node_id: id.0 })
            .collect();
        if is_joint(&self.status()) {
            self.leave_joint(term).await?;
        }
        self.propose(term, changes, records).await
    }

    async fn propose(
        &self,
        term: Term,
        changes: Vec<ConfChangeSingle>,
        records: Option<Txn>,
    ) -> Result<(), MemberChangeError> {
        let proposed = async {
            loop {
                match self.kv.writer(term).change_members(changes.clone(), records.clone()).await {
                    Err(KvError::Propose(ProposeError::Busy(busy))) => {
                        debug!(%busy, "the membership change has to wait");
                    }
                    done => return done,
                }
                sleep(AGAIN).await;
            }
        };
        match timeout_at(Instant::now() + CHANGE_MAX, proposed).await {
            Ok(done) => Ok(done?),
            Err(_) => Err(MemberChangeError::Slow),
        }
    }

    pub(crate) async fn lead(&self) -> Result<(Term, Keys), MemberChangeError> {
        let term = self.leadership.serve().await?;
        let cluster_id = self.kv.cluster_id().ok_or(NotLeader)?;
        // A leader that is ready has applied all changes from before its term, but may not have read the
        // records yet.
        self.members.directory().reload_off_thread().await;
        Ok((term, Keys::new(cluster_id)))
    }

    pub(crate) fn status(&self) -> GroupStatus {
        self.members.directory().status().map(|status| status.borrow().clone()).unwrap_or_default()
    }
}

pub(super) fn is_joint(status: &GroupStatus) -> bool {
    !status.conf_state.voters_outgoing.is_empty()
}
