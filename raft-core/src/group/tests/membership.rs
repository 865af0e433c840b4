//! Tests which membership is in force.

use proto::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};

use super::{GROUP, Rig};
use crate::inbox::{AppliedReport, ChangeOutcome};
use crate::{GroupConfig, convert};

/// The apply thread reports that it has applied entries 2 to 4. Entry 3 removes a member.
pub(super) fn removal(node_id: u64) -> AppliedReport {
    let removal = ConfChangeSingle { change_type: ConfChangeType::RemoveNode as i32, node_id };
    let accepted = Some(ConfChangeV2 { changes: vec![removal], ..ConfChangeV2::default() });
    let change = ChangeOutcome { index: 3, term: 5, accepted, output: bytes::Bytes::new() };
    AppliedReport { group: GROUP, index: 4, term: 5, bytes: 0, changes: vec![change] }
}

#[test]
fn the_membership_of_a_snapshot_wins_over_an_older_change_that_is_applied_later() {
    for stored_first in [false, true] {
        let mut rig = Rig::busy_follower(&[1, 2, 3], GroupConfig::region(1));
        rig.receive_snapshot(9, &[1, 2, 3, 4]);
        if stored_first {
            rig.round();
        }
        rig.group.applied(removal(3), &mut rig.env);
        rig.round();
        let in_raft = convert::conf_state_out(&rig.group.raw.raft.prs().conf().to_conf_state());
        assert_eq!((&in_raft.voters[..], rig.group.membership.conf()), (&[1, 2, 3, 4][..], &in_raft));
    }
}
