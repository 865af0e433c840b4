//! The leader's records of the other members, in addition to their progress in raft-rs: when they last
//! responded, whether they still accept entries, and whether their disk is full or their state machine is
//! stalled.

use std::time::Duration;

use raft::eraftpb::Message;
use raft::{ProgressState, ProgressTracker};

use super::listening::RecentStarts;
use super::loss::{Acknowledgements, rejects_matched};
use super::snapshot_delivery::SnapshotDelivery;
use crate::stall::Stall;
use crate::{BootTime, Progress};

/// The log is not held for a member that has been silent for this long. A restart takes less.
const HELD_IN_SILENCE: Duration = Duration::from_secs(60);

/// One record for each member of the group, kept since this leader's term began.
#[derive(Debug, Default)]
pub(super) struct Followers(Vec<Follower>);

#[derive(Debug)]
pub(super) struct Follower {
    id: u64,
    received_at: BootTime,
    answered: BootTime,
    matched: u64,
    progressed_at: BootTime,
    pub disk_full: bool,
    pub stall: Option<Stall>,
    /// When it last reported a stall.
    stalled_at: Option<BootTime>,
    pub acknowledgements: Acknowledgements,
    pub snapshot: SnapshotDelivery,
    /// Index of the snapshot that is made for it or was sent to it, until it has all committed entries.
    pub catches_up_from: Option<u64>,
    pub installs_snapshot: bool,
    pub is_loading: bool,
}

impl Followers {
    /// This member became leader of a group with these members.
    pub fn begin_term(&mut self, members: impl Iterator<Item = u64>, now: BootTime) {
        self.0.clear();
        self.set_members(members, now);
    }

    /// Keeps records for these members only. The silence of a new member counts from now on, not from the
    /// boot of the machine. Otherwise, a peer that was just added would be reported as down.
    pub fn set_members(&mut self, members: impl Iterator<Item = u64>, now: BootTime) {
        let mut before = std::mem::take(&mut self.0);
        self.0 = members
            .map(|id| match before.iter().position(|follower| follower.id == id) {
                Some(at) => before.swap_remove(at),
                None => Follower::new(id, now),
            })
            .collect();
    }

    pub fn get(&self, id: u64) -> Option<&Follower> {
        self.0.iter().find(|follower| follower.id == id)
    }

    pub fn get_mut(&mut self, id: u64) -> Option<&mut Follower> {
        self.0.iter_mut().find(|follower| follower.id == id)
    }

    /// Time since the last message from a member.
    pub fn silence(&self, id: u64, now: BootTime) -> Duration {
        self.get(id).map_or(Duration::from_nanos(now.0), |follower| follower.silence(now))
    }

    /// Notes which entries each member has. `committed` and `last` are the indexes of this leader.
    pub fn note_progress(&mut self, members: &ProgressTracker, committed: u64, last: u64, now: BootTime) {
        for follower in &mut self.0 {
            let matched = members.get(follower.id).map_or(0, |p| p.matched);
            follower.progress(matched, last, now);
            follower.catches_up_from.take_if(|_| matched >= committed);
        }
    }

    /// The index after which members need the log to catch up from their snapshots. The log begins after
    /// `start`, so it is of no use to a member that needs earlier entries.
    pub fn held(&self, start: u64, now: BootTime) -> Option<u64> {
        let responding = self.0.iter().filter(|follower| follower.silence(now) < HELD_IN_SILENCE);
        let needs = responding.filter_map(|follower| Some(follower.catches_up_from?.max(follower.matched)));
        needs.filter(|index| *index >= start).min()
    }

    pub fn loading(&self) -> Vec<u64> {
        self.0.iter().filter(|follower| follower.is_loading).map(|follower| follower.id).collect()
    }

    /// See [`crate::Handle::members_in_snapshot`].
    pub fn in_snapshot(&self) -> Vec<u64> {
        let waits =
            |follower: &Follower| follower.catches_up_from.is_some_and(|index| follower.matched < index);
        self.0
            .iter()
            .filter(|follower| follower.installs_snapshot || waits(follower))
            .map(|it| it.id)
            .collect()
    }

    /// The status of each other member as the leader `me` sees it, ordered by ID.
    pub fn status(
        &self,
        me: u64,
        members: &ProgressTracker,
        starts: &RecentStarts,
        now: BootTime,
    ) -> Vec<Progress> {
        let others = members.iter().filter(|(id, _)| **id != me);
        let mut status: Vec<Progress> = others
            .map(|(id, p)| {
                let follower = self.get(*id);
                Progress {
                    id: *id,
                    matched: p.matched,
                    heard_ms: self.silence(*id, now).as_millis().try_into().unwrap_or(u64::MAX),
                    answered: follower.map(Follower::answered).unwrap_or_default(),
                    snapshot: p.state == ProgressState::Snapshot,
                    stuck_ms: follower.map_or(0, |f| f.stuck_ms(now)),
                    listens: starts.listens(*id, now),
                    lost_entries: self.has_lost_entries(*id),
                }
            })
            .collect();
        status.sort_unstable_by_key(|p| p.id);
        status
    }

    /// The members that have reported a full disk.
    pub fn full_disks(&self) -> Vec<u64> {
        self.0.iter().filter(|follower| follower.disk_full).map(|follower| follower.id).collect()
    }

    /// The members that have reported a stall.
    pub fn stalled(&self) -> Vec<u64> {
        self.0.iter().filter(|follower| follower.stall.is_some()).map(|follower| follower.id).collect()
    }

    /// Whether this leader has found that a member lost entries. The member's responses do not count any
    /// more.
    pub fn has_lost_entries(&self, id: u64) -> bool {
        self.get(id).is_some_and(|follower| follower.acknowledgements.lost().is_some())
    }

    /// Index of the last entry that a member has acknowledged in this term. The member may have lost it
    /// since.
    pub fn counts_on(&self, id: u64, members: &ProgressTracker) -> u64 {
        let lost = self.get(id).and_then(|follower| follower.acknowledgements.lost());
        members.get(id).map_or(0, |p| p.matched).max(lost.unwrap_or(0))
    }

    /// A member has accepted or rejected entries. Returns whether this is the first proof that it has lost
    /// entries. The leader then counts no entry as stored there, so that it cannot commit an entry that only
    /// a minority has.
    pub fn proves_loss(&mut self, response: &Message, echo_ns: u64, members: &mut ProgressTracker) -> bool {
        let from = response.from;
        let (Some(follower), Some(progress)) = (self.get_mut(from), members.get_mut(from)) else {
            return false;
        };
        if !response.reject {
            follower.acknowledgements.accepted(echo_ns);
            return false;
        }
        let is_lost = rejects_matched(response, progress.matched)
            && follower.acknowledgements.rejected(progress.matched, echo_ns);
        if is_lost {
            progress.matched = 0;
        }
        is_lost
    }

    /// Returns the members that have accepted their snapshot, or have had enough time for it. raft-rs itself
    /// goes on with a member when it acknowledges the snapshot, but that response may be lost. The responses
    /// to heartbeats also show the member's commit.
    pub fn end_deliveries(&mut self, members: &ProgressTracker, tick: u64) -> Vec<u64> {
        let has_taken = |id| members.get(id).is_none_or(|p| p.committed_index >= p.pending_snapshot);
        let mut ended = Vec::new();
        for Follower { id, snapshot, .. } in &mut self.0 {
            if snapshot.ends(tick, || has_taken(*id)) {
                ended.push(*id);
            }
        }
        ended
    }
}

impl Follower {
    fn new(id: u64, now: BootTime) -> Self {
        Self {
            id,
            received_at: now,
            answered: BootTime(0),
            matched: 0,
            progressed_at: now,
            disk_full: false,
            stall: None,
            stalled_at: None,
            acknowledgements: Acknowledgements::default(),
            snapshot: SnapshotDelivery::default(),
            catches_up_from: None,
            installs_snapshot: false,
            is_loading: false,
        }
    }

    /// A message from the member has arrived.
    pub fn received(&mut self, disk_full: bool, now: BootTime) {
        self.received_at = now;
        self.disk_full = disk_full;
    }

    /// The member has responded to a message that this leader sent at `sent_at`, by the leader's clock.
    pub fn responded(&mut self, sent_at: BootTime, now: BootTime) {
        if sent_at <= now {
            self.answered = self.answered.max(sent_at);
        }
    }

    pub fn reported(&mut self, stall: Option<Stall>, now: BootTime) {
        self.stall = stall;
        self.stalled_at = stall.map(|_| now).or(self.stalled_at);
    }

    pub fn was_stalled_within(&self, time: Duration, now: BootTime) -> bool {
        self.stalled_at.is_some_and(|at| now < at + time)
    }

    /// Time since the last message from the member.
    fn silence(&self, now: BootTime) -> Duration {
        Duration::from_nanos(now.0.saturating_sub(self.received_at.0))
    }

    /// When this leader sent the latest message that the member has responded to. The member was alive after
    /// that.
    pub fn answered(&self) -> BootTime {
        self.answered
    }

    /// The member's log matches the leader's up to `matched`. `last` is the last index of the leader.
    fn progress(&mut self, matched: u64, last: u64, now: BootTime) {
        if matched > self.matched || matched >= last {
            (self.matched, self.progressed_at) = (matched, now);
        }
    }

    /// For how long the member has lacked entries without accepting any. 0 while it has all entries.
    fn stuck_ms(&self, now: BootTime) -> u64 {
        now.0.saturating_sub(self.progressed_at.0) / 1_000_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership;
    use proto::eraftpb::ConfState;
    use raft::Raft;
    use raft::storage::MemStorage;

    fn at(ms: u64) -> BootTime {
        BootTime(ms * 1_000_000)
    }

    #[test]
    fn the_silence_of_a_new_member_counts_from_when_it_was_added() {
        let mut followers = Followers::default();
        followers.begin_term([2, 3].into_iter(), at(1_000));
        followers.set_members([3, 4].into_iter(), at(5_000));
        assert!(followers.get(2).is_none());
        assert_eq!([3, 4].map(|id| followers.silence(id, at(6_000)).as_millis()), [5_000, 1_000]);
    }

    /// A leader of members 2 and 3. Member 2 has acknowledged the entries up to 7.
    fn leader() -> (Followers, Raft<MemStorage>) {
        let mut followers = Followers::default();
        followers.begin_term([2, 3].into_iter(), at(1_000));
        let mut raft =
            membership::model(&ConfState { voters: vec![1, 2, 3], ..ConfState::default() }).unwrap();
        raft.mut_prs().get_mut(2).unwrap().matched = 7;
        (followers, raft)
    }

    #[test]
    fn nothing_counts_as_stored_on_a_member_that_rejects_what_it_had_acknowledged() {
        let (mut followers, mut raft) = leader();
        let response = |reject_hint| Message { from: 2, reject: true, reject_hint, ..Message::default() };
        assert!(!followers.proves_loss(&response(7), 20, raft.mut_prs()), "it has entry 7");
        assert!(followers.proves_loss(&response(6), 20, raft.mut_prs()));
        assert_eq!(raft.prs().get(2).unwrap().matched, 0);
        assert_eq!([2, 3].map(|id| followers.counts_on(id, raft.prs())), [7, 0]);
        let lost = followers.status(1, raft.prs(), &RecentStarts::default(), at(1_000));
        assert_eq!(lost.iter().map(|p| (p.id, p.lost_entries)).collect::<Vec<_>>(), [(2, true), (3, false)]);
    }

    #[test]
    fn the_leader_goes_on_with_a_member_whose_commit_has_reached_the_snapshot() {
        let (mut followers, mut raft) = leader();
        let delivery = &mut followers.get_mut(2).unwrap().snapshot;
        delivery.begin(100);
        assert!(delivery.arrived(110, 50));
        let progress = raft.mut_prs().get_mut(2).unwrap();
        (progress.pending_snapshot, progress.committed_index) = (9, 8);
        assert!(followers.end_deliveries(raft.prs(), 111).is_empty());
        raft.mut_prs().get_mut(2).unwrap().committed_index = 9;
        assert_eq!(followers.end_deliveries(raft.prs(), 111), [2]);
    }

    #[test]
    fn a_new_term_begins_with_new_records() {
        let mut followers = Followers::default();
        followers.begin_term([2].into_iter(), at(1_000));
        followers.get_mut(2).unwrap().disk_full = true;
        followers.begin_term([2].into_iter(), at(2_000));
        assert!(!followers.get(2).unwrap().disk_full);
    }

    #[test]
    fn the_latest_acknowledged_message_counts_and_none_from_the_future() {
        let mut follower = Follower::new(2, at(1_000));
        for sent_at in [1_100, 1_050, 9_000] {
            follower.responded(at(sent_at), at(1_200));
        }
        assert_eq!(follower.answered(), at(1_100));
    }

    #[test]
    fn a_member_is_stuck_while_it_lacks_entries_and_takes_none() {
        let mut follower = Follower::new(2, at(0));
        follower.progress(5, 9, at(1_000));
        follower.progress(5, 9, at(3_000));
        assert_eq!(follower.stuck_ms(at(3_000)), 2_000);
        follower.progress(6, 9, at(4_000));
        assert_eq!(follower.stuck_ms(at(4_000)), 0);
        for now in [5_000, 6_000] {
            follower.progress(9, 9, at(now));
            assert_eq!(follower.stuck_ms(at(now)), 0, "it has all entries");
        }
    }
}
