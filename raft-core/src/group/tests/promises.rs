//! Rule 1, items 3 and 8: promises that are longer than the shortest election timeout.

use std::time::Duration;

use proto::eraftpb::{ConfState, Message, MessageType};
use proto::raftcore::Envelope;

use super::Rig;
use crate::{GroupConfig, Mark};

/// Member 1 has promised 2 s to member 2, which leads in term 5.
fn follower() -> Rig {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    rig.group.set_election_timeout(Duration::from_secs(2));
    rig.tick();
    rig.group.end_round(&rig.env);
    assert_eq!(heartbeat(&mut rig), 2_000);
    rig
}

/// Returns the promise in the response.
fn heartbeat(rig: &mut Rig) -> u32 {
    let message =
        Message { msg_type: MessageType::MsgHeartbeat as i32, from: 2, term: 5, ..Message::default() };
    rig.receive_envelope(message, Envelope { sent_at_ns: rig.env.now.0, ..Envelope::default() }, None);
    rig.settle();
    rig.recorder.last.lock().promise_ms
}

/// Member 3 asks for a vote at every tick.
fn ticks_until_it_votes(rig: &mut Rig) -> usize {
    let has_voted = |_: &usize| {
        rig.tick();
        rig.receive(
            MessageType::MsgRequestVote,
            3,
            7,
            Message { log_term: 5, index: 99, ..Message::default() },
        );
        rig.settle();
        rig.on_disk_at(MessageType::MsgRequestVoteResponse).is_some()
    };
    (1..1_000).find(has_voted).unwrap()
}

#[test]
fn rule_1_a_promise_is_kept_although_the_timeout_has_shrunk() {
    let mut rig = follower();
    rig.group.set_election_timeout(Duration::ZERO);
    assert_eq!(ticks_until_it_votes(&mut rig), 199);
}

#[test]
fn rule_1_a_promise_is_kept_across_a_snapshot_and_a_restart_without_the_setting() {
    let mut rig = follower();
    rig.receive_snapshot(9, &[1, 2, 3]);
    rig.settle();
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    rig.restart(&Mark { index: 9, term: 5, conf_state }, GroupConfig::pd(1));
    rig.group.listening.as_mut().unwrap().leader_found();
    assert_eq!(ticks_until_it_votes(&mut rig), 202);
    assert_eq!(rig.env.log.groups(), [super::GROUP], "the promise is no group");
}
