//! The membership in force on this member, the members that were removed for good, and the voters that do not
//! count.

use proto::eraftpb::{ConfChangeV2, ConfState};
use raft::{Raft, Storage};

use crate::{ProposeError, convert, membership};

#[derive(Debug)]
pub(super) struct ActiveMembership {
    me: u64,
    conf: ConfState,
    /// `conf` came with a snapshot of this index. So it includes all changes up to this index.
    restored_at: u64,
    /// Removed members. Their messages do not reach raft-rs.
    removed: Vec<u64>,
    /// Voters that are lost for good and do not count, although the membership still has them.
    lost: Vec<u64>,
    /// This leader has not yet checked whether the membership that it took over is joint.
    is_taking_over: bool,
}

impl ActiveMembership {
    /// The membership of member `me` after all entries up to `index`.
    pub fn new(me: u64, conf: ConfState, index: u64) -> Self {
        Self { me, conf, restored_at: index, removed: Vec::new(), lost: Vec::new(), is_taking_over: false }
    }

    pub fn conf(&self) -> &ConfState {
        &self.conf
    }

    pub fn is_sole_voter(&self) -> bool {
        membership::is_sole_voter(&self.conf, self.me)
    }

    /// All voters but this member. In a joint membership, the voters of both halves.
    pub fn other_voters(&self) -> impl Iterator<Item = u64> {
        let voters = self.conf.voters.iter().chain(&self.conf.voters_outgoing);
        voters.copied().filter(|id| *id != self.me)
    }

    /// raft-rs has accepted a snapshot of `index`, which brings this membership.
    pub fn restore(&mut self, conf: ConfState, index: u64) {
        (self.conf, self.restored_at) = (conf, index);
        self.lost.clear();
    }

    /// Whether a change at this index is new. The apply thread may still report changes from before the
    /// latest snapshot.
    pub fn is_new(&self, index: u64) -> bool {
        index > self.restored_at
    }

    /// Checks a change before raft-rs gets it, because raft-rs silently turns a change that it refuses into
    /// an empty entry.
    pub fn check(&self, change: &ConfChangeV2) -> Result<(), ProposeError> {
        let refused = |reason: &str| Err(ProposeError::Refused(reason.into()));
        match (membership::is_joint(&self.conf), change.changes.is_empty()) {
            (true, false) => return refused("the joint membership must be left first"),
            (false, true) => return refused("the membership is not joint: there is nothing to leave"),
            (true, true) | (false, false) => {}
        }
        let change = membership::explicit(change.clone());
        membership::next(&self.conf, &change).map(|_| ()).map_err(ProposeError::Refused)
    }

    /// Puts the membership into force that a committed change makes.
    pub fn enter<T: Storage>(&mut self, change: &ConfChangeV2, raft: &mut Raft<T>) -> Result<(), String> {
        let change = convert::conf_change_in(change).map_err(|e| e.to_string())?;
        // raft-rs changes the whole membership, so all voters count again for a moment.
        let lost = self.count_all(raft);
        let next = raft.apply_conf_change(&change).map_err(|e| e.to_string())?;
        self.conf = convert::conf_state_out(&next);
        self.ignore(lost, raft);
        Ok(())
    }

    /// See [`crate::Handle::set_removed`].
    pub fn set_removed(&mut self, ids: Vec<u64>) {
        self.removed = ids;
    }

    pub fn is_removed(&self, id: u64) -> bool {
        self.removed.contains(&id)
    }

    /// From now on, these voters are lost and do not count. Members that are no voters are left out.
    pub fn ignore<T: Storage>(&mut self, mut lost: Vec<u64>, raft: &mut Raft<T>) {
        if !lost.is_empty() {
            lost.retain(|id| self.other_voters().any(|voter| voter == *id));
            self.lost = lost;
            self.set_counted(raft);
        }
    }

    /// All voters count again. Returns those that did not count until now.
    pub fn count_all<T: Storage>(&mut self, raft: &mut Raft<T>) -> Vec<u64> {
        let lost = std::mem::take(&mut self.lost);
        if !lost.is_empty() {
            self.set_counted(raft);
        }
        lost
    }

    /// Whether there are lost voters, which do not count.
    pub fn ignores_voters(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Makes raft-rs count only the voters that are not lost.
    fn set_counted<T: Storage>(&self, raft: &mut Raft<T>) {
        match membership::model(&self.without_lost()) {
            Ok(model) => {
                // Both memberships have the same members, so raft-rs keeps what it knows about each of them.
                raft.mut_prs().apply_conf(model.prs().conf().clone(), Vec::new(), 0);
                raft.post_conf_change();
            }
            Err(error) => tracing::error!(id = self.me, error, "the voters that count stay as they were"),
        }
    }

    /// The membership in which the lost voters do not count: they only learn. This member counts in any case,
    /// because it may be a learner that is the only one left.
    fn without_lost(&self) -> ConfState {
        if self.lost.is_empty() {
            return self.conf.clone();
        }
        let mut voters: Vec<u64> = self.other_voters().filter(|id| !self.lost.contains(id)).collect();
        voters.push(self.me);
        let others = self.conf.learners.iter().chain(&self.lost).copied();
        let mut learners: Vec<u64> = others.filter(|id| !voters.contains(id)).collect();
        for ids in [&mut voters, &mut learners] {
            ids.sort_unstable();
            ids.dedup();
        }
        ConfState { voters, learners, ..ConfState::default() }
    }

    /// This member became leader.
    pub fn begin_term(&mut self) {
        self.is_taking_over = true;
    }

    /// This leader has applied an entry of its own term. Returns whether it must leave a joint membership
    /// that it took over (rule 13). The leader that entered it may be gone. Returns true at most once per
    /// term.
    pub fn end_takeover(&mut self) -> bool {
        std::mem::take(&mut self.is_taking_over) && membership::is_joint(&self.conf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::eraftpb::{ConfChangeSingle, ConfChangeType};
    use raft::storage::MemStorage;

    /// Member 1 of a group with these voters and learners, and its raft-rs.
    fn member(voters: &[u64], learners: &[u64]) -> (ActiveMembership, Raft<MemStorage>) {
        let (voters, learners) = (voters.to_vec(), learners.to_vec());
        with_raft(ConfState { voters, learners, ..ConfState::default() })
    }

    fn joint() -> (ActiveMembership, Raft<MemStorage>) {
        with_raft(ConfState { voters: vec![1, 2], voters_outgoing: vec![1, 3], ..ConfState::default() })
    }

    fn with_raft(conf: ConfState) -> (ActiveMembership, Raft<MemStorage>) {
        let raft = membership::model(&conf).unwrap();
        (ActiveMembership::new(1, conf, 9), raft)
    }

    fn removal(node_id: u64) -> ConfChangeV2 {
        let change = ConfChangeSingle { change_type: ConfChangeType::RemoveNode as i32, node_id };
        ConfChangeV2 { changes: vec![change], ..ConfChangeV2::default() }
    }

    /// The voters and the learners with which raft-rs works.
    fn counted(raft: &Raft<MemStorage>) -> (Vec<u64>, Vec<u64>) {
        let conf = convert::conf_state_out(&raft.prs().conf().to_conf_state());
        (conf.voters, conf.learners)
    }

    #[test]
    fn a_change_from_before_the_snapshot_is_not_new() {
        let (mut membership, _) = joint();
        assert!(!membership.is_new(9) && membership.is_new(10));
        membership.restore(ConfState { voters: vec![1], ..ConfState::default() }, 20);
        assert!(!membership.is_new(20) && membership.is_new(21));
        assert!(membership.is_sole_voter());
    }

    #[test]
    fn a_joint_membership_has_the_voters_of_both_halves() {
        assert_eq!(joint().0.other_voters().collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn a_change_is_refused_if_raft_would_make_an_empty_entry_of_it() {
        let leave = ConfChangeV2::default();
        for (membership, possible, impossible) in
            [(joint().0, leave.clone(), removal(2)), (member(&[1, 2], &[]).0, removal(2), leave)]
        {
            assert_eq!(membership.check(&possible), Ok(()));
            assert!(matches!(membership.check(&impossible), Err(ProposeError::Refused(_))));
        }
        assert!(member(&[1], &[]).0.check(&removal(1)).is_err(), "no voter would be left");
    }

    #[test]
    fn lost_voters_only_learn_until_all_voters_count_again() {
        let (mut membership, mut raft) = joint();
        membership.ignore(vec![3, 9], &mut raft);
        assert_eq!(counted(&raft), (vec![1, 2], vec![3]));
        assert_eq!(membership.count_all(&mut raft), [3], "9 is no voter");
        assert_eq!(&convert::conf_state_out(&raft.prs().conf().to_conf_state()), membership.conf());
        let (mut membership, mut raft) = member(&[2, 3], &[1, 4]);
        membership.ignore(vec![2, 3], &mut raft);
        assert_eq!(counted(&raft), (vec![1], vec![2, 3, 4]), "a learner is the only one left");
    }

    #[test]
    fn a_change_is_made_to_the_whole_membership_while_voters_are_lost() {
        let (mut membership, mut raft) = member(&[1, 2, 3], &[]);
        membership.ignore(vec![2, 3], &mut raft);
        membership.enter(&removal(3), &mut raft).unwrap();
        assert_eq!(membership.conf().voters, [1, 2]);
        assert_eq!(counted(&raft), (vec![1], vec![2]), "member 2 is still lost");
        assert!(membership.enter(&ConfChangeV2::default(), &mut raft).is_err(), "there is nothing to leave");
    }

    #[test]
    fn a_new_leader_leaves_a_joint_membership_that_it_took_over_once() {
        let (mut membership, mut raft) = joint();
        assert!(!membership.end_takeover(), "it does not lead");
        membership.begin_term();
        assert!(membership.end_takeover());
        assert!(!membership.end_takeover());
        membership.enter(&ConfChangeV2::default(), &mut raft).unwrap();
        membership.begin_term();
        assert!(!membership.end_takeover());
    }
}
