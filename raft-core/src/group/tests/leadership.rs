//! Campaigns and changes of the term.

use proto::eraftpb::{Message, MessageType};

use super::Rig;
use crate::{GroupConfig, Role};

#[test]
fn a_member_of_a_group_with_a_lease_does_not_campaign_on_demand() {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    rig.group.campaign();
    assert_eq!(rig.group.role(), Role::Follower);
}

#[test]
fn a_follower_whose_leader_is_silent_learns_a_higher_term_from_a_response() {
    for config in [GroupConfig::pd(1), GroupConfig::region(1)] {
        let election_tick = config.election_tick;
        let mut rig = Rig::new(&[1, 2, 3], config);
        rig.receive(MessageType::MsgHeartbeat, 2, 5, Message::default());
        for _ in 0..election_tick {
            rig.tick();
        }
        let rejection = Message { reject: true, ..Message::default() };
        rig.receive(MessageType::MsgRequestPreVoteResponse, 3, 6, rejection);
        rig.settle();
        assert_eq!(rig.on_disk().hard_state.term, 6);
    }
}

#[test]
fn rule_17_of_two_members_that_campaign_together_only_one_becomes_candidate() {
    // This member is 1, and its log ends at entry 4 of term 5.
    for (term, index, role) in
        [(6, 5, Role::Follower), (6, 4, Role::Follower), (6, 3, Role::Candidate), (5, 4, Role::Candidate)]
    {
        let mut rig = Rig::busy_follower(&[1, 2, 3], GroupConfig::region(1));
        assert_eq!(
            campaign_against(&mut rig, term, index),
            role,
            "a rival for term {term} with entry {index}"
        );
    }
}

#[test]
fn rule_17_a_rival_that_cannot_win_costs_only_one_attempt() {
    let mut rig = Rig::busy_follower(&[1, 2, 3], GroupConfig::region(1));
    assert_eq!(campaign_against(&mut rig, 6, 4), Role::Follower);
    assert_eq!(campaign_against(&mut rig, 6, 4), Role::Candidate);
}

/// Member 3 asks for a pre-vote with this term and last entry, before member 2 grants that of this member.
fn campaign_against(rig: &mut Rig, term: u64, index: u64) -> Role {
    while rig.group.role() != Role::PreCandidate {
        rig.tick();
    }
    rig.receive(
        MessageType::MsgRequestPreVote,
        3,
        term,
        Message { log_term: 5, index, ..Message::default() },
    );
    rig.receive(MessageType::MsgRequestPreVoteResponse, 2, 6, Message::default());
    rig.settle();
    rig.group.role()
}

#[test]
fn a_leader_steps_down_when_a_response_has_a_higher_term() {
    let mut rig = Rig::leader();
    rig.receive(MessageType::MsgAppendResponse, 3, 6, Message::default());
    rig.settle();
    assert_eq!((rig.group.role(), rig.on_disk().hard_state.term), (Role::Follower, 6));
}

#[test]
fn a_member_does_not_campaign_before_its_snapshot_is_stored() {
    let mut rig = Rig::busy_follower(&[1, 2, 3], GroupConfig::region(1));
    rig.receive_snapshot(9, &[1]);
    rig.group.tick(&mut rig.env);
    assert_eq!(rig.group.role(), Role::Follower);
    rig.round();
    rig.tick();
    assert_eq!(rig.group.role(), Role::Leader);
}
