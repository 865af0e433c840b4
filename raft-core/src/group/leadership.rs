//! Campaigns, role changes and their effect on the lease, and leadership transfers.

use std::time::Duration;

use super::Group;
use super::elections::{is_campaign_cheap, may_have_granted_lease};
use super::followers::Follower;
use super::transfer::{Fitness, Position, Transferee};
use crate::Role;
use crate::env::Env;
use crate::inbox::Done;

/// Disks that were slow together tend to recover together, and each member notices that with its next write. So
/// a leader with a slow log waits this long before it resigns in favour of a member that has just recovered.
const RECOVERED_AFTER: Duration = Duration::from_secs(2);

impl Group {
    /// See [`crate::Handle::campaign`].
    pub fn campaign(&mut self) {
        if self.lease.is_some() && !self.membership.is_sole_voter() {
            // The leader may still trust the lease that this member has granted (rule 1).
            tracing::warn!(group = self.id, "a member of a group with a lease does not campaign on demand");
            return;
        }
        let raft = &self.raw.raft;
        // raft-rs panics when a sole voter wins before its log is stored.
        let is_ready = raft.promotable() && is_campaign_cheap(raft) && raft.snap().is_none();
        // A sole voter needs no other vote. So only this check keeps it from leading beside a leader that has
        // not applied its own removal yet.
        let must_wait = self.lease.is_some() && may_have_granted_lease(raft, self.listening.is_some());
        if is_ready && !must_wait && !self.lost_entries && !self.leads() {
            // This fails only if the log cannot be read, and raft-rs panics in that case.
            let _ = self.raw.campaign();
        }
    }

    /// Acts on a changed role or term. Called after input and ticks, before the Ready.
    pub fn notice_role(&mut self, env: &Env) {
        let role = (self.role(), self.raw.raft.term);
        if role == self.noticed_role {
            return;
        }
        let (was, is) = (self.noticed_role.0, role.0);
        self.noticed_role = role;
        self.transfer.term_changed();
        if was == Role::Leader {
            self.end_leadership();
        }
        match is {
            Role::Leader => self.begin_leadership(env),
            Role::Follower | Role::PreCandidate | Role::Candidate => {
                let (id, term) = (self.config.id, role.1);
                tracing::debug!(group = self.id, id, term, role = ?is, "the role changed");
            }
        }
    }

    fn begin_leadership(&mut self, env: &Env) {
        let (group, id, term) = (self.id, self.config.id, self.noticed_role.1);
        tracing::info!(group, id, term, "this member became leader");
        self.membership.begin_term();
        self.followers.begin_term(self.raw.raft.prs().iter().map(|(id, _)| *id), env.now);
        let first = self.raw.raft.raft_log.last_index();
        if let Some(lease) = &mut self.lease {
            lease.begin_term(term, first, env.now);
        }
    }

    fn end_leadership(&mut self) {
        let (group, id, term) = (self.id, self.config.id, self.noticed_role.1);
        tracing::info!(group, id, term, "this member is not leader any more");
        if let Some(lease) = &mut self.lease {
            lease.end_term();
        }
        self.membership.count_all(&mut self.raw.raft);
        self.proposals.leadership_lost();
        self.reads.fail(&self.not_leader());
    }

    pub(super) fn step_down(&mut self) {
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, raft::INVALID_ID);
    }

    /// Called on each tick of a leader. raft-rs keeps a leader as long as responses arrive, however old they
    /// are, but one without a lease serves nothing. A transfer would need the same slow links, so the others
    /// elect a leader.
    pub(super) fn step_down_if_out_of_reach(&mut self, env: &Env) {
        let slack = self.timing(env).slack();
        if self
            .lease
            .as_mut()
            .is_some_and(|lease| lease.tick(self.config.id, self.membership.conf(), slack, env.now))
        {
            tracing::warn!(
                group = self.id,
                "the other members respond too late for a lease, so this leader steps down. Check the network and \
                 their disks"
            );
            self.step_down();
        }
    }

    /// Begins a transfer of leadership, or refuses it with a reason.
    pub fn transfer(&mut self, to: u64, done: Done, env: &Env) {
        if self.leads() && to == self.config.id {
            let _ = done.send(Ok(()));
            return;
        }
        let check = if self.leads() {
            self.transfer.check(&self.transferee(to, env), own_fitness(env), env.now)
        } else {
            Err(self.not_leader())
        };
        if let Err(refusal) = check {
            let _ = done.send(Err(refusal));
            return;
        }
        self.raw.ping();
        self.transfer.begin(to, Some(done), env.now);
    }

    /// Advances the transfer. The driver calls it in each round, so after each message and on each tick.
    pub fn drive_transfer(&mut self, env: &Env) {
        let Some(to) = self.transfer.transferee() else { return };
        let position = Position {
            me: self.config.id,
            leads: self.leads(),
            leader: self.raw.raft.leader_id,
            last_index: self.raw.raft.raft_log.last_index(),
        };
        let transferee = self.transferee(to, env);
        if self.transfer.advance(&transferee, position, env.now) {
            self.raw.transfer_leader(to);
        }
    }

    /// If this leader's disk is full or its state machine is stalled, transfers leadership to a voter that is
    /// fitter. Without such a voter the leader stays, because equally unfit members would only pass
    /// leadership back and forth.
    pub(super) fn resign_if_unfit(&mut self, env: &Env) {
        let own = own_fitness(env);
        let message = match own {
            _ if !self.leads() => return,
            Fitness::Fit => return self.transfer.forget_failures(),
            Fitness::DiskFull => "the disk is full: leadership is transferred to a member with free space",
            Fitness::Stalled | Fitness::Slow => {
                "this member is stalled: leadership is transferred to another member"
            }
        };
        let raft = &self.raw.raft;
        let others = raft.prs().iter().map(|(id, _)| *id).filter(|id| *id != self.config.id);
        let was_stalled =
            |id| self.followers.get(id).is_some_and(|it| it.was_stalled_within(RECOVERED_AFTER, env.now));
        let others = others.filter(|id| own != Fitness::Slow || !was_stalled(*id));
        let others = others.map(|id| self.transferee(id, env));
        let Some(to) = self.transfer.choose(others, own, raft.raft_log.last_index(), env.now) else { return };
        tracing::info!(group = self.id, to, "{message}");
        // If the transfer fails, a later check begins another one.
        self.raw.ping();
        self.transfer.begin(to, None, env.now);
    }

    /// See [`crate::Handle::stalled_transferees`].
    pub(super) fn stalled_transferees(&self, env: &Env) -> Vec<u64> {
        let mut stalled = self.followers.stalled();
        stalled.retain(|id| self.transferee(*id, env).fitness < own_fitness(env).max(Fitness::Slow));
        stalled
    }

    fn transferee(&self, id: u64, env: &Env) -> Transferee {
        let follower = self.followers.get(id);
        Transferee {
            id,
            is_voter: self.membership.conf().voters.contains(&id),
            listens: self.recent_starts.listens(id, env.now),
            fitness: follower.map_or(Fitness::Fit, |f| Fitness::of(f.stall, f.disk_full)),
            matched: self.raw.raft.prs().get(id).map_or(0, |p| p.matched),
            silence: self.followers.silence(id, env.now),
            answered: follower.map(Follower::answered).unwrap_or_default(),
        }
    }
}

/// The fitness of this member to stay leader.
fn own_fitness(env: &Env) -> Fitness {
    Fitness::of(env.stalls.lasting_stall(), env.space.is_full())
}
