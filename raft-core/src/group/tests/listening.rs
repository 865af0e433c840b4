//! Rule 1, item 8: the time after a start in which a member only listens.

use proto::eraftpb::{Message, MessageType};

use super::Rig;
use crate::{GroupConfig, Role};

/// Member 1 of three after a restart. It announces its start to both others at once, and again every 5 ticks.
fn listener() -> Rig {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    rig.settle();
    rig.group.listen(&rig.env);
    rig
}

#[test]
fn rule_1_a_member_that_listens_does_not_vote_or_campaign_until_its_time_is_over() {
    let mut rig = listener();
    let ask = |rig: &mut Rig| {
        for kind in [MessageType::MsgRequestPreVote, MessageType::MsgTimeoutNow] {
            rig.receive(kind, 2, 5, Message { log_term: 9, index: 9, ..Message::default() });
            rig.settle();
        }
    };
    // 4 election timeouts of 30 ticks, and 1 % for the error of the clock.
    for tick in 0..121 {
        rig.tick();
        if tick % 10 == 0 {
            ask(&mut rig);
        }
    }
    assert_eq!(rig.sent_kinds(), vec![MessageType::MsgHup; 2 * (1 + 121 / 5)], "it only announces its start");
    assert_eq!(rig.group.role(), Role::Follower);
    rig.tick();
    ask(&mut rig);
    assert!(rig.on_disk_at(MessageType::MsgRequestPreVoteResponse).is_some(), "its time is over");
    assert_eq!(rig.group.role(), Role::Candidate, "it obeys MsgTimeoutNow");
}

#[test]
fn rule_1_a_member_with_a_leader_listens_for_one_election_timeout_only() {
    let mut rig = listener();
    rig.receive(MessageType::MsgHeartbeat, 2, 5, Message::default());
    rig.settle();
    assert_eq!(
        rig.sent_kinds(),
        [MessageType::MsgHup, MessageType::MsgHup, MessageType::MsgHeartbeatResponse],
        "a leader that has its response knows that it only listens"
    );
    for _ in 0..30 {
        rig.tick();
        assert!(rig.group.listens(&rig.env));
    }
    rig.tick();
    assert!(!rig.group.listens(&rig.env));
    let announcements = rig.sent_kinds().iter().filter(|kind| **kind == MessageType::MsgHup).count();
    assert_eq!(announcements, 2 * (1 + 30 / 5), "for as long as it would drop MsgTimeoutNow");
}
