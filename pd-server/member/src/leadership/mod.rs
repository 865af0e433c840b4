//! Decides whether this member can serve clients as leader. Three conditions must hold:
//!
//! - Raft has elected this member.
//! - It holds a lease, so no other member leads now (rule 1).
//! - A timestamp bound of its term is applied, so it may allocate timestamps.

mod confirmed;

use std::cmp::Reverse;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use pd_kv::PD_GROUP;
use pd_kv::state::Announced;
use pd_kv::term::Term;
use proto::memberpb::TransferMotive;
use raft_core::{BootTime, GroupStatus, Lease, ProposeError, Role, Timing};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info, warn};

pub use self::confirmed::Confirmed;
pub(crate) use self::confirmed::lease_holds;
use crate::{Member, MemberId, Members};

/// Longest time for which a call that needs a leader waits while this member leads and is not ready (rule
/// 10). Stock clients have few retries, and a new leader is ready within one round trip.
pub const HOLD_MAX: Duration = Duration::from_secs(1);

/// A member names its leader without waiting if it has received a heartbeat within this time.
pub(crate) const HEARTBEAT_FRESH: Duration = Duration::from_millis(150);
/// A leader that is silent for this time counts as lost. It is as long as ten heartbeats and an election.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(1);

/// Longest time for which a member waits for a leader that it can name.
pub(crate) const NAME_LEADER_WAIT: Duration = Duration::from_millis(800);

/// Interval at which waiting calls check the lease and the age of the last heartbeat. Nothing wakes them when
/// these change.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// Longest time for which a stopping leader tries to transfer leadership. After that, an election is faster.
const RESIGN_MAX: Duration = Duration::from_millis(600);

/// Longest time for which a transfer is tried that an administrator has requested. raft-core pauses for one
/// election timeout after each transfer.
const TRANSFER_MAX: Duration = Duration::from_secs(2);

/// Longest wait after a transfer until the new leader can serve. So clients that ask this member learn of the
/// new leader.
const TRANSFEREE_READY_MAX: Duration = Duration::from_millis(200);

/// This member's current view of leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeadershipState {
    pub term: Term,
    /// The leader of `term` in Raft, ready or not.
    pub leader: Option<Member>,
    pub leading: bool,
    /// This member leads, and its first timestamp bound of this term is applied. Its lease must still be
    /// checked.
    pub ready: bool,
    /// This member gives out no more timestamps after a hand-back. It follows a moment after
    /// [`pd_kv::state::Phase::HandedBack`].
    pub has_retired: bool,
}

/// Rejects a request that only the leader can serve. Clients look for this text, so it is part of the
/// protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not leader")]
pub struct NotLeader;

impl From<NotLeader> for tonic::Status {
    fn from(refusal: NotLeader) -> Self {
        Self::unavailable(refusal.to_string())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    #[error("no other member votes")]
    NoTransferee,
    /// No member took over. The text is the last refusal of raft-core, or what speaks against the requested
    /// member.
    #[error("{0}")]
    NotTaken(String),
}

/// Knows the current leader. It is cheap to clone, and works from any thread.
#[derive(Clone)]
pub struct Leadership {
    state: Arc<watch::Sender<LeadershipState>>,
    status: watch::Receiver<GroupStatus>,
    announced: watch::Receiver<Announced>,
    lease: Arc<Lease>,
    raft: raft_core::Handle,
    members: Members,
    /// The last leader that has lost its office, and when this member last heard it.
    predecessor: Arc<Mutex<Option<(MemberId, BootTime)>>>,
    /// Why and when this member last began a transfer by itself.
    motive: Arc<Mutex<Option<(TransferMotive, Instant)>>>,
}

impl Leadership {
    /// Knows no leader until one is published.
    pub fn new(
        raft: raft_core::Handle,
        status: watch::Receiver<GroupStatus>,
        lease: Arc<Lease>,
        announced: watch::Receiver<Announced>,
        members: Members,
    ) -> Self {
        let (state, predecessor, motive) = Default::default();
        Self { state, status, announced, lease, raft, members, predecessor, motive }
    }

    pub(crate) fn status(&self) -> &watch::Receiver<GroupStatus> {
        &self.status
    }

    pub(crate) fn raft(&self) -> &raft_core::Handle {
        &self.raft
    }

    pub(crate) fn timing(&self) -> Timing {
        self.raft.timing(PD_GROUP)
    }

    pub(crate) fn predecessor(&self) -> Option<(MemberId, BootTime)> {
        *self.predecessor.lock()
    }

    /// Call it before a transfer that no user has asked for. The next leader asks for the motive.
    pub(crate) fn set_motive(&self, motive: TransferMotive) {
        *self.motive.lock() = Some((motive, Instant::now()));
    }

    pub(crate) fn motive_within(&self, age: Duration) -> TransferMotive {
        self.motive.lock().filter(|(_, at)| at.elapsed() <= age).map(|(motive, _)| motive).unwrap_or_default()
    }

    pub fn state(&self) -> LeadershipState {
        self.state.borrow().clone()
    }

    /// Whether Raft has elected this member, ready or not.
    pub fn is_leading(&self) -> bool {
        self.state.borrow().leading
    }

    /// Whether another member leads and has sent a message recently. A learner never campaigns, so Raft keeps
    /// naming its dead leader.
    pub fn hears_leader(&self) -> bool {
        let is_recent = |at: BootTime| at + LEADER_SILENCE_MAX >= BootTime::now();
        self.state.borrow().leader.is_some() && self.raft.leader_heard(PD_GROUP).is_some_and(is_recent)
    }

    /// Whether this member hears a leader, or may respond as one.
    pub fn has_leader(&self) -> bool {
        if self.is_leading() { self.check().is_ok() } else { self.hears_leader() }
    }

    /// The newest term that this member knows.
    pub fn term(&self) -> Term {
        self.state.borrow().term
    }

    /// Reports each change. A loss of leadership is reported immediately, so that receivers drop what belongs
    /// to the term.
    pub fn subscribe(&self) -> watch::Receiver<LeadershipState> {
        self.state.subscribe()
    }

    /// The term in which this member may respond now, because it is ready and holds its lease. This reads the
    /// clock. The caller must take its requests first, then call this, and then respond. It must not admit
    /// requests after the check (rule 1, item 10).
    pub fn check(&self) -> Result<Term, NotLeader> {
        let (term, ready) = {
            let state = self.state.borrow();
            (state.term, state.ready)
        };
        if ready && lease_holds(&self.lease, term, BootTime::now()) { Ok(term) } else { Err(NotLeader) }
    }

    /// Like [`Leadership::check`], but waits up to [`HOLD_MAX`] while this member leads and is not ready.
    pub async fn serve(&self) -> Result<Term, NotLeader> {
        if let Ok(term) = self.check() {
            return Ok(term);
        }
        // Boxed, because the compiler looks into this future again for each of the hundreds of handlers that
        // wait for it.
        self.wait_until_ready().boxed().await
    }

    async fn wait_until_ready(&self) -> Result<Term, NotLeader> {
        let deadline = Instant::now() + HOLD_MAX;
        let mut changes = self.subscribe();
        loop {
            if let Ok(term) = self.check() {
                return Ok(term);
            }
            if !changes.borrow_and_update().leading || Instant::now() >= deadline {
                return Err(NotLeader);
            }
            // Wait for a change, or until the lease must be checked again.
            let _ = timeout_at(deadline.min(Instant::now() + LOOK_AGAIN), changes.changed()).await;
        }
    }

    /// Resolves when this member no longer leads in `term`. Client streams then end immediately, with "not
    /// leader".
    pub fn lost(&self, term: Term) -> impl Future<Output = ()> + Send + 'static {
        let mut changes = self.subscribe();
        async move {
            // An error means that the process stops.
            let _ = changes.wait_for(|state| !state.leading || state.term != term).await;
        }
    }

    /// Resolves when this member knows a leader of a later term than the present one.
    pub fn superseded(&self) -> impl Future<Output = ()> + Send + use<> {
        let (mut changes, term) = (self.subscribe(), self.term());
        async move {
            // An error means that the process stops.
            let _ = changes.wait_for(|state| state.term > term && state.leader.is_some()).await;
        }
    }

    /// The leader to name to clients. It can serve timestamps, and this member has received its heartbeat
    /// within `HEARTBEAT_FRESH`. Waits up to `NAME_LEADER_WAIT` for such a leader, and then returns
    /// `None`.
    pub async fn wait_for_leader(&self) -> Option<Member> {
        let deadline = Instant::now() + NAME_LEADER_WAIT;
        loop {
            if let Some(leader) = self.serving_leader() {
                return Some(leader);
            }
            if Instant::now() >= deadline {
                return None;
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    /// Whether this follower has received a message from its leader recently.
    pub fn has_fresh_heartbeat(&self) -> bool {
        self.raft.leader_heard(PD_GROUP).is_some_and(|at| at + HEARTBEAT_FRESH >= BootTime::now())
    }

    /// The leader, if it can serve and has sent a heartbeat recently.
    fn serving_leader(&self) -> Option<Member> {
        let (term, leader, own) = {
            let status = self.status.borrow();
            (status.term, status.leader, status.id)
        };
        let serves = if leader == own {
            self.check() == Ok(Term(term))
        } else {
            // The leader's bound of this term is applied here. So it is applied there, or will be in a
            // moment.
            let ready = self.announced.borrow().bound_term == term;
            ready && self.has_fresh_heartbeat()
        };
        if leader == 0 || !serves || self.state.borrow().has_retired {
            None
        } else {
            self.members.get(MemberId(leader))
        }
    }

    /// Transfers leadership to the most suitable voter, and waits for a limited time until that member can
    /// serve. Does nothing on a follower or a single member.
    pub fn resign(&self) -> BoxFuture<'_, ()> {
        let log = |transferred: Result<MemberId, TransferError>| match transferred {
            Ok(transferee) => info!(to = transferee.0, "leadership transferred"),
            Err(TransferError::NotLeader(_) | TransferError::NoTransferee) => {}
            Err(TransferError::NotTaken(reason)) => {
                warn!(reason, "leadership was not transferred: no member took over in time");
            }
        };
        self.set_motive(TransferMotive::Stop);
        self.transfer_within(None, RESIGN_MAX).map(log).boxed()
    }

    /// Transfers leadership to a member, or to the most suitable voter if none is given. Waits for a limited
    /// time until that member can serve. Returns the new leader.
    ///
    /// # Errors
    /// This member does not lead (then nothing was done), there is no other voter, or no member took over.
    pub async fn transfer(&self, to: Option<MemberId>) -> Result<MemberId, TransferError> {
        if let Some((member, url)) = to.and_then(|to| self.members.get(to).zip(self.members.wrong_url(to))) {
            return Err(TransferError::NotTaken(format!("member {} {url}", member.name)));
        }
        let transferee = self.transfer_within(to, TRANSFER_MAX).await?;
        info!(to = transferee.0, "leadership transferred");
        Ok(transferee)
    }

    async fn transfer_within(
        &self,
        to: Option<MemberId>,
        limit: Duration,
    ) -> Result<MemberId, TransferError> {
        let mut last = "no response".to_owned();
        let mut tried = false;
        // Both the preparation and the election wait for slow links and disks.
        let handed = timeout_at(Instant::now() + limit + 2 * self.timing().slack(), async {
            loop {
                let next = next_step(&self.status.borrow(), to, tried);
                let next = next.map_err(|error| self.in_names(error))?;
                match next {
                    TransferStep::Taken(transferee) => return Ok(transferee),
                    TransferStep::Wait => {}
                    TransferStep::Ask if to.is_some_and(|to| self.loading_members().contains(&to.0)) => {
                        last = format!(
                            "member {} is still catching up or loading its rules",
                            to.map_or(0, |to| to.0)
                        );
                    }
                    TransferStep::Ask => {
                        let transferee = to.map(|to| to.0).or_else(|| self.transferee());
                        let transferee = transferee.ok_or(TransferError::NoTransferee)?;
                        match self.raft.transfer_leader(PD_GROUP, transferee).await {
                            Ok(()) => return Ok(MemberId(transferee)),
                            // Leadership was lost before this call has done anything.
                            Err(ProposeError::NotLeader { .. } | ProposeError::NoGroup) if !tried => {
                                return Err(NotLeader.into());
                            }
                            // The refusal may be temporary. A voter that lacks one entry gets it in a moment,
                            // and a slow voter may still be elected.
                            Err(reason) => {
                                debug!(to = transferee, %reason, "leadership is not transferred yet");
                                last = reason.to_string();
                                tried = true;
                            }
                        }
                    }
                }
                sleep(LOOK_AGAIN).await;
            }
        });
        let transferee =
            handed.await.unwrap_or_else(|_| Err(self.in_names(TransferError::NotTaken(last))))?;
        // If the new leader is not ready by then, clients find it by themselves a moment later.
        let _ = timeout_at(Instant::now() + TRANSFEREE_READY_MAX, self.wait_for_leader()).await;
        Ok(transferee)
    }

    /// While this member loads its rules, the group chooses another leader if it can.
    pub fn set_loading(&self, is_loading: bool) {
        self.raft.set_loading(is_loading);
    }

    /// How long the oldest change has been waiting for this member's disk (rule 2).
    pub fn backlog(&self) -> Duration {
        self.raft.backlog()
    }

    /// See [`raft_core::Handle::installs_snapshot`].
    pub fn installs_snapshot(&self) -> bool {
        self.raft.installs_snapshot()
    }

    /// The other members that should not lead, because their disk is full or stalled. One that is only as
    /// slow as this leader may lead.
    pub(crate) fn unfit_members(&self) -> Vec<u64> {
        [self.members.directory().full_disks(), self.raft.stalled_transferees(PD_GROUP)].concat()
    }

    /// The other members that would serve no lookups as leader before they have loaded their rules.
    pub(crate) fn loading_members(&self) -> Vec<u64> {
        self.raft.loading_members(PD_GROUP)
    }

    /// The member to which leadership is transferred. A member that clients cannot reach is chosen only if
    /// there is no other.
    fn transferee(&self) -> Option<u64> {
        let status = self.status.borrow().clone();
        let full_disks = self.members.directory().full_disks();
        let stalled = self.raft.stalled_members(PD_GROUP);
        let loading = self.loading_members();
        transferee(&self.members.reached(status.clone()), &full_disks, &stalled, &loading)
            .filter(|id| !stalled.contains(id))
            .or_else(|| transferee(&status, &full_disks, &stalled, &loading))
    }

    fn in_names(&self, error: TransferError) -> TransferError {
        match error {
            TransferError::NotTaken(reason) => TransferError::NotTaken(self.members.named(&reason)),
            TransferError::NotLeader(_) | TransferError::NoTransferee => error,
        }
    }

    pub(crate) fn set_retired(&self, retires: bool) {
        self.state.send_if_modified(|state| std::mem::replace(&mut state.has_retired, retires) != retires);
    }

    pub(crate) fn publish(&self, term: Term, leader: u64, leading: bool, should_continue: bool) {
        self.state.send_if_modified(|state| {
            let known = state.leader.as_ref().map_or(0, |member| member.id.0);
            let ready = state.ready && should_continue;
            if (state.term, state.leading, state.ready, known) == (term, leading, ready, leader) {
                return false;
            }
            if known != 0 && (known != leader || state.term != term) {
                let heard = self.raft.leader_heard(PD_GROUP).filter(|_| !state.leading);
                *self.predecessor.lock() = Some((MemberId(known), heard.unwrap_or_else(BootTime::now)));
            }
            if known != leader {
                state.leader = self.members.get(MemberId(leader));
            }
            (state.term, state.leading, state.ready) = (term, leading, ready);
            true
        });
    }

    /// The task of this leader term has made the member ready.
    pub(crate) fn set_ready(&self, term: Term) {
        self.state.send_if_modified(|state| {
            let now = state.leading && state.term == term;
            now && !std::mem::replace(&mut state.ready, true)
        });
    }

    /// The task of this leader term must prepare again. Calls wait until then.
    pub(crate) fn set_preparing(&self, term: Term) {
        self.state.send_if_modified(|state| state.term == term && std::mem::replace(&mut state.ready, false));
    }
}

#[derive(Debug, PartialEq, Eq)]
enum TransferStep {
    /// Ask raft-core to transfer leadership.
    Ask,
    /// MsgTimeoutNow may have been sent. Wait for the result of the election.
    Wait,
    Taken(MemberId),
}

/// The next step in the present state of the group. `tried` says whether raft-core was asked before.
///
/// After a failed attempt, the transferee may still be elected, because a busy machine can need more than one
/// election timeout for that. So a member that has given up leadership waits while it knows no new leader.
/// With "not leader", its client would find no leader anywhere.
fn next_step(status: &GroupStatus, to: Option<MemberId>, tried: bool) -> Result<TransferStep, TransferError> {
    if status.role == Role::Leader {
        return Ok(TransferStep::Ask);
    }
    if !tried {
        return Err(NotLeader.into());
    }
    let leader = MemberId(status.leader);
    match to {
        _ if status.leader == 0 || status.leader == status.id => Ok(TransferStep::Wait),
        Some(to) if to != leader => {
            Err(TransferError::NotTaken(format!("member {} was elected instead of {}", leader.0, to.0)))
        }
        Some(_) | None => Ok(TransferStep::Taken(leader)),
    }
}

/// Chooses the member to which leadership is transferred. The criteria are, in this order: its state machine
/// is not stalled, its disk is not full, it has loaded its rules, it is not listening after a start, it has the most
/// entries, and its last message is the latest.
fn transferee(status: &GroupStatus, full_disks: &[u64], stalled: &[u64], loading: &[u64]) -> Option<u64> {
    if status.role != Role::Leader {
        return None;
    }
    let voters = &status.conf_state.voters;
    let others = status.progress.iter().filter(|other| other.id != status.id && voters.contains(&other.id));
    // A member that has lost entries must not lead.
    let others = others.filter(|other| !other.lost_entries);
    others
        .max_by_key(|other| {
            (
                !stalled.contains(&other.id),
                !full_disks.contains(&other.id),
                !loading.contains(&other.id),
                !other.listens,
                other.matched,
                Reverse(other.heard_ms),
                other.id,
            )
        })
        .map(|transferee| transferee.id)
}

#[cfg(test)]
mod tests {
    use proto::eraftpb::ConfState;
    use raft_core::Progress;

    use super::*;

    #[test]
    fn the_transferee_can_lead_has_the_most_entries_and_responded_last() {
        let of = |id, matched, heard_ms| Progress { id, matched, heard_ms, ..Progress::default() };
        let with_loading = |progress: Vec<Progress>, full_disks: &[u64], stalled: &[u64], loading: &[u64]| {
            let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
            transferee(
                &GroupStatus { id: 1, role: Role::Leader, conf_state, progress, ..GroupStatus::default() },
                full_disks,
                stalled,
                loading,
            )
        };
        let among =
            |progress, full_disks: &[u64], stalled: &[u64]| with_loading(progress, full_disks, stalled, &[]);
        assert_eq!(with_loading(vec![of(2, 9, 0), of(3, 8, 50)], &[], &[], &[2]), Some(3));
        assert_eq!(
            with_loading(vec![of(2, 9, 0)], &[], &[], &[2]),
            Some(2),
            "a stopping leader has no other"
        );
        let transferee = |progress| among(progress, &[], &[]);
        assert_eq!(transferee(vec![of(2, 9, 10), of(3, 8, 0)]), Some(2));
        assert_eq!(transferee(vec![of(2, 9, 10), of(3, 9, 0)]), Some(3));
        let listens = Progress { listens: true, ..of(2, 9, 0) };
        assert_eq!(transferee(vec![listens, of(3, 8, 50)]), Some(3), "the other one would drop the order");
        assert_eq!(transferee(vec![listens]), Some(2), "soon");
        assert_eq!(among(vec![of(2, 9, 0), of(3, 8, 50)], &[2], &[]), Some(3), "the other one has no room");
        assert_eq!(among(vec![of(2, 9, 0), of(3, 8, 50)], &[3], &[2]), Some(3), "the other one cannot serve");
        let lost = Progress { lost_entries: true, ..of(2, 9, 0) };
        assert_eq!(transferee(vec![lost, of(4, 9, 0)]), None, "no entries, no vote");
    }

    #[test]
    fn a_former_leader_waits_for_the_transferee() {
        let status = |role, leader| GroupStatus { id: 1, role, leader, ..GroupStatus::default() };
        let two = Some(MemberId(2));
        let step = |role, leader, to, tried| next_step(&status(role, leader), to, tried);
        assert_eq!(step(Role::Leader, 1, two, false), Ok(TransferStep::Ask));
        assert_eq!(step(Role::Leader, 1, two, true), Ok(TransferStep::Ask), "it was elected again");
        assert_eq!(step(Role::Follower, 0, two, false), Err(NotLeader.into()), "nothing was done");
        assert_eq!(step(Role::Follower, 2, None, false), Err(NotLeader.into()));
        for role in [Role::Follower, Role::PreCandidate, Role::Candidate] {
            assert_eq!(step(role, 0, two, true), Ok(TransferStep::Wait), "the transferee is being elected");
        }
        assert_eq!(
            step(Role::Follower, 1, None, true),
            Ok(TransferStep::Wait),
            "it has stepped down this moment"
        );
        assert_eq!(step(Role::Follower, 2, two, true), Ok(TransferStep::Taken(MemberId(2))));
        assert_eq!(step(Role::Follower, 3, None, true), Ok(TransferStep::Taken(MemberId(3))), "whoever");
        let other = step(Role::Follower, 3, two, true).unwrap_err().to_string();
        assert!(other.contains("member 3 was elected instead of 2"), "{other}");
    }
}
