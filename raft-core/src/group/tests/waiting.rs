//! Rule 2: what a member sends while its log is being written.

use std::time::Duration;

use proto::eraftpb::{Entry, Message, MessageType};
use proto::raftcore::Envelope;

use super::{GROUP, Rig};
use crate::{GroupConfig, Role};

/// Member 1 is writing an entry of member 2, which leads in term 5.
fn writing_follower(knew_the_term: bool) -> Rig {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    if knew_the_term {
        rig.receive(MessageType::MsgHeartbeat, 2, 5, Message::default());
    }
    rig.settle();
    let entries = vec![Entry { term: 5, index: 2, ..Entry::default() }];
    rig.receive(
        MessageType::MsgAppend,
        2,
        5,
        Message { log_term: 1, index: 1, entries, ..Message::default() },
    );
    assert!(rig.group.begin_ready(&mut rig.env).is_some());
    rig.recorder.sent.lock().clear();
    rig
}

fn envelope(kind: MessageType, from: u64, term: u64) -> Envelope {
    let message = Message { msg_type: kind as i32, from, to: 1, term, commit: 2, ..Message::default() };
    Envelope { group_id: GROUP, message: Some(message), sent_at_ns: 77, ..Envelope::default() }
}

#[test]
fn rule_2_a_follower_echoes_its_leader_and_acknowledges_nothing() {
    let mut rig = writing_follower(true);
    let heartbeats =
        [(3, 5), (2, 4), (3, 6), (2, 5)].map(|(from, term)| envelope(MessageType::MsgHeartbeat, from, term));
    rig.group.wait_for_disk(Duration::from_secs(3), &heartbeats, &rig.env);
    assert_eq!(rig.sent_kinds(), [MessageType::MsgHeartbeatResponse]);
    let Envelope { message, echo_ns, promise_ms, .. } = rig.recorder.last.lock().clone();
    let Message { to, term, index, commit, .. } = message.unwrap();
    assert_eq!((to, term, index, commit, echo_ns, promise_ms), (2, 5, 0, 0, 77, 300));
}

#[test]
fn rule_2_a_follower_is_silent_while_it_writes_a_new_term_or_is_stuck() {
    for (knew_the_term, waited_ms) in [(false, 10), (true, 4_000)] {
        let mut rig = writing_follower(knew_the_term);
        let heartbeat = envelope(MessageType::MsgHeartbeat, 2, 5);
        rig.group.wait_for_disk(Duration::from_millis(waited_ms), &[heartbeat], &rig.env);
        assert_eq!(rig.sent_kinds(), []);
    }
}

fn writing_leader() -> Rig {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    while rig.group.role() == Role::Follower {
        rig.tick();
    }
    rig.respond(MessageType::MsgRequestPreVoteResponse, 0);
    rig.respond(MessageType::MsgRequestVoteResponse, 0);
    rig.respond(MessageType::MsgAppendResponse, 2);
    rig.propose("a");
    rig.group.append_proposals(&rig.env);
    assert!(rig.group.begin_ready(&mut rig.env).is_some());
    rig.recorder.sent.lock().clear();
    rig
}

#[test]
fn rule_2_a_leader_keeps_its_lease_until_the_stall_limit() {
    let mut rig = writing_leader();
    let lease = rig.group.published().lease.clone().unwrap();
    for tick in 1..500 {
        let response =
            Envelope { echo_ns: rig.env.now.0, ..envelope(MessageType::MsgHeartbeatResponse, 2, 2) };
        rig.env.now = rig.env.now + rig.env.tick;
        rig.group.wait_for_disk(tick * rig.env.tick, &[response], &rig.env);
        assert_eq!(lease.check(rig.env.now).is_some(), tick < 400, "at tick {tick}");
    }
    assert_eq!(rig.sent_kinds(), vec![MessageType::MsgHeartbeat; 2 * 400 / 5]);
}

#[test]
fn rule_2_a_leader_falls_silent_when_slow_writes_end_its_lease_if_others_can_replace_it() {
    for (age_ms, running, is_stalled, heartbeats) in [
        (3_900, 2..4, false, 2),
        (4_000, 2..4, false, 0),
        (6_000, 2..4, false, 0),
        (4_000, 2..4, true, 2),
        (4_000, 2..3, false, 2),
    ] {
        let mut rig = writing_leader();
        for id in running {
            let follower = rig.group.followers.get_mut(id).unwrap();
            follower.received(false, rig.env.now + Duration::from_millis(3_900));
            follower.stall = is_stalled.then_some(crate::stall::Stall::Log);
        }
        rig.env.now = rig.env.now + Duration::from_millis(age_ms);
        rig.group.wait_for_disk(Duration::from_secs(1), &[], &rig.env);
        assert_eq!(rig.sent_kinds(), vec![MessageType::MsgHeartbeat; heartbeats], "after {age_ms} ms");
    }
}
