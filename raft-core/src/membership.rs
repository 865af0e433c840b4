//! Computes the next membership with the code of raft-rs itself, on a temporary Raft. So the apply thread and
//! the Raft thread can never disagree about it.

use proto::eraftpb::{ConfChangeTransition, ConfChangeV2, ConfState};
use raft::storage::MemStorage;
use raft::{Config, Raft};

use crate::convert;

/// The membership that `change` makes of `current`, or the reason why the change is not possible.
pub(crate) fn next(current: &ConfState, change: &ConfChangeV2) -> Result<ConfState, String> {
    let change = convert::conf_change_in(change).map_err(|e| e.to_string())?;
    let mut raft = model(current)?;
    raft.apply_conf_change(&change).map(|next| convert::conf_state_out(&next)).map_err(|e| e.to_string())
}

/// A temporary Raft with this membership.
pub(crate) fn model(conf: &ConfState) -> Result<Raft<MemStorage>, String> {
    let storage = MemStorage::new_with_conf_state(convert::conf_state_in(conf));
    // Any ID works here, and the timeouts never run.
    let config = Config { id: u64::MAX, election_tick: 10, heartbeat_tick: 1, ..Config::default() };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    Raft::new(&config, storage, &logger).map_err(|e| e.to_string())
}

/// Prepares a change for the log. If it needs a joint membership, it enters it explicitly, so that it must
/// also be left explicitly (rule 13).
pub(crate) fn explicit(mut change: ConfChangeV2) -> ConfChangeV2 {
    let joint = change.changes.len() > 1 || change.transition != ConfChangeTransition::Auto as i32;
    if joint {
        change.transition = ConfChangeTransition::Explicit as i32;
    }
    change
}

pub(crate) fn is_joint(conf: &ConfState) -> bool {
    !conf.voters_outgoing.is_empty()
}

pub(crate) fn is_sole_voter(conf: &ConfState, id: u64) -> bool {
    conf.voters == [id] && conf.voters_outgoing.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::eraftpb::{ConfChangeSingle, ConfChangeType};

    fn change(changes: &[(ConfChangeType, u64)]) -> ConfChangeV2 {
        let changes =
            changes.iter().map(|(t, id)| ConfChangeSingle { change_type: *t as i32, node_id: *id }).collect();
        explicit(ConfChangeV2 { changes, ..ConfChangeV2::default() })
    }

    #[test]
    fn one_to_three_by_learners_and_one_joint_change() {
        use ConfChangeType::{AddLearnerNode, AddNode};
        let one = ConfState { voters: vec![1], ..ConfState::default() };
        let two = next(&one, &change(&[(AddLearnerNode, 2)])).unwrap();
        let three = next(&two, &change(&[(AddLearnerNode, 3)])).unwrap();
        assert_eq!(three, ConfState { voters: vec![1], learners: vec![2, 3], ..ConfState::default() });
        let joint = next(&three, &change(&[(AddNode, 2), (AddNode, 3)])).unwrap();
        let expected = ConfState { voters: vec![1, 2, 3], voters_outgoing: vec![1], ..ConfState::default() };
        assert_eq!(joint, expected);
        assert!(is_joint(&joint) && !is_sole_voter(&joint, 1));
        // The entry that leaves a joint membership is an empty change.
        let left = next(&joint, &ConfChangeV2::default()).unwrap();
        assert_eq!(left, ConfState { voters: vec![1, 2, 3], ..ConfState::default() });
    }

    #[test]
    fn the_impossible_is_refused_with_a_reason() {
        let one = ConfState { voters: vec![1], ..ConfState::default() };
        assert!(
            next(&one, &change(&[(ConfChangeType::RemoveNode, 1)]))
                .unwrap_err()
                .contains("removed all voters")
        );
        assert!(next(&one, &ConfChangeV2::default()).is_err());
    }
}
