//! One group's member on the Raft thread. [`Group`] has raft-rs's `RawNode` and the steps that the driver
//! calls. All further state is in one struct for each duty. They get the state of raft-rs as an argument, so
//! that each of them can be tested without a group.
//!
//! | duty | struct |
//! |---|---|
//! | the lease of a leader | [`LeaderLease`] |
//! | the leader's clock, which a follower echoes | [`LeaderClock`] |
//! | the time after a restart in which a member does not vote (rule 1, item 8) | [`Listening`], [`RecentStarts`] |
//! | the election timeout, and the promise to the leader | [`ElectionTimeout`], [`RoundTrips`], [`Candidacy`] |
//! | transfers of leadership | [`LeadershipTransfer`] |
//! | what a leader knows about its followers | [`Followers`] |
//! | proposals and reads that are not served yet | [`PendingProposals`], [`PendingReads`] |
//! | the time at which proposals are appended | [`GroupCommit`] |
//! | committed entries on their way to the state machine | [`ApplyQueue`] |
//! | log compaction | [`Compaction`] |
//! | the membership in force | [`ActiveMembership`] |
//! | the snapshot for other members | [`OutgoingSnapshot`] |
//!
//! The steps of [`Group`] are in `stepping` (messages in), `ready` (the seven steps), `proposals` (proposals
//! and reads), `applied` (reports of the apply thread), `leadership` (campaigns and transfers),
//! `lost_majority` (a leader without a majority), `timing` (ticks), `pings` (round trips) and `waiting`
//! (heartbeats during a write). `message_filter`, `elections` and `loss` have the conditions under which
//! raft-rs gets a message or campaigns.

mod active_membership;
mod applied;
mod apply_queue;
mod candidacy;
mod compaction;
mod election_timeout;
mod elections;
mod followers;
mod group_commit;
mod leader_clock;
mod leader_lease;
mod leadership;
mod listening;
mod loss;
mod lost_majority;
mod message_filter;
mod outgoing_snapshot;
mod pending_proposals;
mod pings;
mod proposals;
mod reads;
mod ready;
mod round_trips;
mod snapshot_delivery;
mod stepping;
mod timing;
mod transfer;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use raft::{RawNode, ReadOnlyOption, StateRole};
use tokio::sync::watch;

use crate::env::Env;
use crate::log::GroupLog;
use crate::snapshots::ReceivedFile;
use crate::start::{Plan, Redo};
use crate::status::Progress;
use crate::{
    BootTime, DelayKind, Error, GroupConfig, GroupStatus, Lease, ProposeError, Result, Role, Timing, logger,
};

use active_membership::ActiveMembership;
use apply_queue::ApplyQueue;
use candidacy::Candidacy;
use compaction::Compaction;
use election_timeout::ElectionTimeout;
use followers::Followers;
pub(crate) use group_commit::Collecting;
use group_commit::GroupCommit;
use leader_clock::LeaderClock;
use leader_lease::LeaderLease;
use listening::{Listening, RecentStarts};
use outgoing_snapshot::OutgoingSnapshot;
use pending_proposals::PendingProposals;
use reads::PendingReads;
pub(crate) use ready::Written;
use round_trips::RoundTrips;
pub(crate) use stepping::Stepped;
use transfer::LeadershipTransfer;
pub(crate) use waiting::is_sign_of_life;

/// Limit for entries that a leader has appended and that are not committed yet, in bytes. Beyond it,
/// proposals are refused as busy.
const MAX_UNCOMMITTED_BYTES: u64 = 64 << 20;
/// Limit for the committed entries in one Ready, in bytes.
const MAX_COMMITTED_BYTES_PER_READY: u64 = 16 << 20;

/// The state of a group that any thread can read without asking the Raft thread.
pub(crate) struct Published {
    pub status: watch::Sender<GroupStatus>,
    pub full_disks: watch::Sender<Vec<u64>>,
    /// The followers that report a stalled state machine.
    pub stalled: Mutex<Vec<u64>>,
    pub stalled_transferees: Mutex<Vec<u64>>,
    pub in_snapshot: Mutex<Vec<u64>>,
    pub loading: Mutex<Vec<u64>>,
    pub lease: Option<Arc<Lease>>,
    /// When this member last received a message from its leader (CLOCK_BOOTTIME in ns). 0 if never.
    pub leader_message_ns: AtomicU64,
    pub timing: Mutex<Timing>,
    /// The last term in which this member campaigned because its leader told it to.
    pub transferred_term: AtomicU64,
}

impl Published {
    fn new(lease: Option<Arc<Lease>>) -> Self {
        Self {
            status: watch::Sender::new(GroupStatus::default()),
            full_disks: watch::Sender::default(),
            stalled: Mutex::default(),
            stalled_transferees: Mutex::default(),
            in_snapshot: Mutex::default(),
            loading: Mutex::default(),
            lease,
            leader_message_ns: AtomicU64::new(0),
            timing: Mutex::default(),
            transferred_term: AtomicU64::new(0),
        }
    }
}

pub(crate) struct Group {
    pub(crate) id: u64,
    raw: RawNode<GroupLog>,
    config: GroupConfig,
    published: Arc<Published>,
    /// Role and term that [`Group::notice_role`] last saw.
    noticed_role: (Role, u64),
    /// The term in the log. It is behind that of raft-rs while a new one is being written.
    stored_term: u64,
    /// Ticks since this group was started in this process.
    ticks: u64,
    /// The value of `ticks` when the status got indexes that its watchers have not been woken for.
    unannounced_since: Option<u64>,
    /// This member has lost entries (rule 3). It accepts nothing, sends nothing and never campaigns, until
    /// [`Group::end_silence`].
    lost_entries: bool,
    /// The last term in which this member has left a pre-vote to a rival.
    yielded_term: Option<u64>,
    /// File of the snapshot that raft-rs has accepted. The next Ready stores it.
    incoming_snapshot: Option<ReceivedFile>,
    /// The driver visits this group in the next round.
    pub(crate) is_due: bool,

    membership: ActiveMembership,
    /// None in a group without a lease.
    lease: Option<LeaderLease>,
    leader_clock: LeaderClock,
    timeout: ElectionTimeout,
    round_trips: RoundTrips,
    candidacy: Candidacy,
    next_ping: BootTime,
    /// When a leader that waits for its disk may send heartbeats again.
    next_spare_heartbeat: BootTime,
    /// Set while this member only listens after a restart.
    listening: Option<Listening>,
    /// Restarts of other members. Those members do not accept leadership yet.
    recent_starts: RecentStarts,
    transfer: LeadershipTransfer,
    followers: Followers,
    proposals: PendingProposals,
    group_commit: GroupCommit,
    reads: PendingReads,
    apply_queue: ApplyQueue,
    compaction: Compaction,
    outgoing_snapshot: OutgoingSnapshot,
}

impl Group {
    /// Creates the member. The driver writes the start of its log in the same round.
    pub fn new(id: u64, config: GroupConfig, plan: &Plan, env: &mut Env) -> Result<Self> {
        let wrong = |reason: String| Error::Inconsistent { group: id, reason };
        let conf = plan.mark.conf_state.clone();
        let log = env.log.group(id, &plan.log, crate::convert::conf_state_in(&conf));
        let raft_config = raft_config(&config, plan.mark.index);
        raft_config.validate().map_err(|e| wrong(e.to_string()))?;
        let raw =
            RawNode::new(&raft_config, log, &logger::for_group(id)).map_err(|e| wrong(e.to_string()))?;

        // While a snapshot is still to be installed, its state cannot be read.
        let applied = match plan.redo {
            Redo::Nothing | Redo::Bootstrap => (plan.mark.index, plan.mark.term),
            Redo::Install(_) => (0, 0),
        };
        let lease: Option<Arc<Lease>> = config.lease.then(Arc::default);
        let promise = env.log.promise(id).filter(|_| config.lease);

        let mut group = Self {
            id,
            noticed_role: (Role::Follower, raw.raft.term),
            published: Arc::new(Published::new(lease.clone())),
            stored_term: 0,
            ticks: 0,
            unannounced_since: None,
            yielded_term: None,
            lost_entries: plan.log.lost,
            incoming_snapshot: None,
            is_due: false,
            membership: ActiveMembership::new(config.id, conf, plan.mark.index),
            lease: lease.map(|lease| LeaderLease::new(config.election_tick, env.tick, lease)),
            leader_clock: LeaderClock::default(),
            timeout: ElectionTimeout::new(config.election_timeout(env.tick), env.tick, promise, env.now),
            round_trips: RoundTrips::default(),
            candidacy: Candidacy::default(),
            next_ping: BootTime(0),
            next_spare_heartbeat: BootTime(0),
            listening: None,
            recent_starts: RecentStarts::default(),
            transfer: LeadershipTransfer::new(env.tick, config.election_tick, config.heartbeat_tick),
            followers: Followers::default(),
            proposals: PendingProposals::default(),
            group_commit: GroupCommit::default(),
            reads: PendingReads::new(),
            apply_queue: ApplyQueue::new(id, applied, plan.mark.index),
            compaction: Compaction::new(id, config.log_keep),
            outgoing_snapshot: OutgoingSnapshot::default(),
            raw,
            config,
        };

        if group.config.lease && !plan.fresh && !group.lost_entries {
            group.listen(env);
        }
        // A group of one has no other voters to wait for.
        if group.membership.is_sole_voter() {
            group.campaign();
        }
        group.publish(env);
        Ok(group)
    }

    pub fn published(&self) -> &Arc<Published> {
        &self.published
    }

    /// See [`crate::Handle::set_removed`].
    pub fn set_removed(&mut self, ids: Vec<u64>) {
        self.membership.set_removed(ids);
    }

    /// Ends the group. All callers that wait get a response.
    pub fn end(&mut self) {
        self.proposals.end();
        self.reads.fail(&ProposeError::NoGroup);
        self.transfer.cancel();
        if let Some(lease) = &mut self.lease {
            lease.end_term();
        }
        OutgoingSnapshot::remove(self.raw.mut_store());
        self.incoming_snapshot = None;
    }

    /// Whether the group already has work for another round.
    pub fn has_more(&self) -> bool {
        self.raw.has_ready()
    }

    fn role(&self) -> Role {
        match self.raw.raft.state {
            StateRole::Follower => Role::Follower,
            StateRole::PreCandidate => Role::PreCandidate,
            StateRole::Candidate => Role::Candidate,
            StateRole::Leader => Role::Leader,
        }
    }

    fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn not_leader(&self) -> ProposeError {
        ProposeError::NotLeader { leader: self.raw.raft.leader_id }
    }

    /// Ends the round: lets other threads see the lease and the status, and responds to reads.
    pub fn end_round(&mut self, env: &Env) {
        self.notice_role(env);
        self.timeout.written();
        self.raw.mut_store().end_round();
        self.renew_lease(env);
        // The status comes first. When a read returns, it already includes what the read has seen.
        self.publish(env);
        self.reads.applied(self.apply_queue.applied().0);
    }

    fn renew_lease(&mut self, env: &Env) {
        let leads = self.leads();
        let Some(lease) = &mut self.lease else { return };
        if let Some(ended) = lease.renew(leads, self.config.id, self.membership.conf(), env.now) {
            env.delays.note(DelayKind::Lease, ended, env.now.since(ended));
        }
    }

    /// Publishes the status. Watchers do not wake up if only times have changed. In a group with a lease, new
    /// indexes wake them only after the next tick, because each write moves the indexes several times.
    fn publish(&mut self, env: &Env) {
        if self.leads() {
            let raft = &self.raw.raft;
            self.followers.note_progress(
                raft.prs(),
                raft.raft_log.committed,
                raft.raft_log.last_index(),
                env.now,
            );
        }
        let full_disks = if self.leads() { self.followers.full_disks() } else { Vec::new() };
        if *self.published.full_disks.borrow() != full_disks {
            self.published.full_disks.send_replace(full_disks);
        }
        *self.published.in_snapshot.lock() =
            if self.leads() { self.followers.in_snapshot() } else { Vec::new() };
        *self.published.loading.lock() = if self.leads() { self.followers.loading() } else { Vec::new() };
        *self.published.stalled.lock() = if self.leads() { self.followers.stalled() } else { Vec::new() };
        *self.published.stalled_transferees.lock() =
            if self.leads() { self.stalled_transferees(env) } else { Vec::new() };
        *self.published.timing.lock() = self.timing(env);
        let status = self.status(env);
        self.published.status.send_if_modified(|old| {
            if !has_same_indexes(old, &status) {
                self.unannounced_since.get_or_insert(self.ticks);
            }
            let has_news = !has_same_roles(old, &status)
                || self.unannounced_since.is_some_and(|since| self.lease.is_none() || since < self.ticks);
            if has_news {
                self.unannounced_since = None;
            }
            *old = status;
            has_news
        });
    }

    fn status(&self, env: &Env) -> GroupStatus {
        let raft = &self.raw.raft;
        let (applied, applied_term) = self.apply_queue.applied();
        let progress = if self.leads() {
            self.followers.status(self.config.id, raft.prs(), &self.recent_starts, env.now)
        } else {
            Vec::new()
        };
        GroupStatus {
            id: self.config.id,
            role: self.role(),
            term: raft.term,
            leader: raft.leader_id,
            committed: raft.raft_log.committed,
            applied,
            applied_term,
            last: raft.raft_log.last_index(),
            first: raft.raft_log.first_index(),
            conf_state: self.membership.conf().clone(),
            lost_entries: self.lost_entries,
            progress,
        }
    }
}

fn raft_config(config: &GroupConfig, applied: u64) -> raft::Config {
    raft::Config {
        id: config.id,
        election_tick: config.election_tick,
        heartbeat_tick: config.heartbeat_tick,
        applied,
        max_size_per_msg: config.max_size_per_msg,
        max_inflight_msgs: config.max_inflight_msgs,
        check_quorum: true,
        pre_vote: true,
        // Elections ignore priorities, because an unfit voter with a high priority would block every
        // election. An unfit leader transfers leadership instead (rule 2).
        priority: 0,
        // The lease reads of raft-rs are not safe, because raft-rs has no clock (rule 1).
        read_only_option: ReadOnlyOption::Safe,
        max_uncommitted_size: MAX_UNCOMMITTED_BYTES.max(config.max_size_per_msg),
        max_committed_size_per_ready: MAX_COMMITTED_BYTES_PER_READY,
        ..raft::Config::default()
    }
}

fn has_same_indexes(a: &GroupStatus, b: &GroupStatus) -> bool {
    let of = |s: &GroupStatus| (s.committed, s.applied, s.last, s.first);
    let matched = |s: &Progress| s.matched;
    of(a) == of(b) && a.progress.iter().map(matched).eq(b.progress.iter().map(matched))
}

/// Compares everything but indexes and times.
fn has_same_roles(a: &GroupStatus, b: &GroupStatus) -> bool {
    let of = |s: &GroupStatus| (s.id, s.role, s.term, s.leader, s.applied_term, s.lost_entries);
    let seen = |s: &Progress| (s.id, s.snapshot, s.listens, s.lost_entries);
    of(a) == of(b)
        && a.conf_state == b.conf_state
        && a.progress.iter().map(seen).eq(b.progress.iter().map(seen))
}

#[cfg(test)]
mod tests;
