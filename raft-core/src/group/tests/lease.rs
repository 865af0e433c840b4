//! Rule 1: what a follower does not do while its leader may trust the lease that it has granted. Rule 2: what
//! a leader does that gets no lease.

use proto::eraftpb::{ConfState, Message, MessageType};
use proto::raftcore::Envelope;

use super::Rig;
use super::membership::removal;
use crate::{GroupConfig, Mark, Role};

/// Member 2 leads in term 5 and holds a lease that member 1 has granted. Member 1 then receives a response of
/// a higher term, left over from an election. If it forgot its leader, it would vote for the next candidate.
#[test]
fn rule_1_a_follower_keeps_its_leader_when_a_response_has_a_higher_term() {
    for kind in [
        MessageType::MsgRequestPreVoteResponse,
        MessageType::MsgRequestVoteResponse,
        MessageType::MsgAppendResponse,
        MessageType::MsgHeartbeatResponse,
    ] {
        let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
        rig.receive(MessageType::MsgHeartbeat, 2, 5, Message::default());
        rig.settle();
        let request = || Message { log_term: 5, index: 9, ..Message::default() };
        for _ in 0..29 {
            rig.tick();
            rig.receive(kind, 3, 6, Message { reject: true, ..Message::default() });
            rig.receive(MessageType::MsgRequestPreVote, 3, 7, request());
            rig.receive(MessageType::MsgRequestVote, 3, 7, request());
            rig.settle();
            assert_eq!(rig.sent_kinds(), [MessageType::MsgHeartbeatResponse], "a vote after a {kind:?}");
        }
        rig.tick();
        rig.receive(MessageType::MsgRequestVote, 3, 7, request());
        rig.settle();
        assert!(rig.on_disk_at(MessageType::MsgRequestVoteResponse).is_some(), "the lease is over");
    }
}

/// The former leader may not have applied its own removal yet, and then still trusts its lease.
#[test]
fn rule_1_the_only_voter_left_waits_until_the_lease_that_it_has_granted_is_over() {
    let mut rig = Rig::busy_follower(&[1, 2], GroupConfig::pd(1));
    rig.group.applied(removal(2), &mut rig.env);
    assert_eq!(rig.group.membership.conf().voters, [1]);
    for _ in 0..29 {
        rig.tick();
        assert_eq!(rig.group.role(), Role::Follower);
    }
    rig.tick();
    assert_eq!(rig.group.role(), Role::Leader);
}

#[test]
fn rule_1_the_only_voter_left_waits_after_a_restart_too_unless_it_voted_for_itself() {
    let mut rig = Rig::busy_follower(&[1, 2], GroupConfig::pd(1));
    let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
    rig.restart(&Mark { index: 4, term: 5, conf_state: conf_state.clone() }, GroupConfig::pd(1));
    for _ in 0..30 {
        rig.tick();
        assert_eq!(rig.group.role(), Role::Follower);
    }
    for _ in 0..2 {
        rig.tick();
    }
    assert_eq!(rig.group.role(), Role::Leader);
    rig.restart(&Mark { index: 4, term: 5, conf_state }, GroupConfig::pd(1));
    assert_eq!(rig.group.role(), Role::Leader, "it led before the restart, so it has granted nothing");
}

/// Member 1 leads a group with a lease. At each tick, member 2 responds to a message that is `age_ms(tick)`
/// old. Returns the tick at which the leader steps down.
fn leads_until(voters: &[u64], age_ms: impl Fn(u64) -> u64) -> Option<u64> {
    let mut rig = Rig::new(voters, GroupConfig::pd(1));
    while rig.group.role() == Role::Follower {
        rig.tick();
    }
    rig.respond(MessageType::MsgRequestPreVoteResponse, 0);
    rig.respond(MessageType::MsgRequestVoteResponse, 0);
    (1..1_000).find(|tick| {
        let msg_type = MessageType::MsgHeartbeatResponse as i32;
        let message = Message { msg_type, from: 2, term: 2, ..Message::default() };
        let echo_ns = rig.env.now.0 - age_ms(*tick) * 1_000_000;
        rig.receive_envelope(message, Envelope { echo_ns, ..Envelope::default() }, None);
        rig.tick();
        rig.group.role() != Role::Leader
    })
}

#[test]
fn rule_2_a_leader_steps_down_if_its_round_trips_outlast_its_lease() {
    assert_eq!(leads_until(&[1, 2, 3], |_| 250), None);
    assert_eq!(leads_until(&[1, 2, 3], |_| 400), Some(150));
    assert_eq!(
        leads_until(&[1, 2, 3], |tick| if tick % 100 == 0 { 0 } else { 400 }),
        None,
        "it still serves"
    );
    assert_eq!(leads_until(&[1, 2], |_| 400), None, "member 2 alone is no majority");
}
