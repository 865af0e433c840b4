//! Rule 3: a member whose log lacks entries that it has acknowledged.

use proto::eraftpb::{Message, MessageType};
use proto::raftcore::Envelope;

use super::Rig;
use crate::{GroupConfig, Role};

#[test]
fn rule_3_a_member_that_rejects_what_it_has_acknowledged_counts_for_nothing() {
    let mut rig = Rig::new(&[1, 2, 3, 4, 5], GroupConfig::region(1));
    rig.group.campaign();
    rig.settle();
    let receive = |rig: &mut Rig, from, message: Message, echo_ns| {
        let envelope = Envelope { echo_ns, ..Envelope::default() };
        rig.receive_envelope(Message { from, term: 2, ..message }, envelope, None);
        rig.settle();
    };
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        for id in [2, 3] {
            receive(&mut rig, id, Message { msg_type: kind as i32, ..Message::default() }, 0);
        }
    }
    assert_eq!(rig.group.role(), Role::Leader);
    let response = Message { msg_type: MessageType::MsgAppendResponse as i32, ..Message::default() };
    let acknowledgement = || Message { index: 2, ..response.clone() };
    receive(&mut rig, 2, acknowledgement(), 1);
    let rejection = Message { index: 2, reject: true, reject_hint: 1, log_term: 1, ..response.clone() };
    receive(&mut rig, 2, rejection, 2);
    assert_eq!(rig.group.followers.get(2).unwrap().acknowledgements.lost(), Some(2));
    // The member's later responses do not count either.
    receive(&mut rig, 2, acknowledgement(), 3);
    receive(&mut rig, 3, acknowledgement(), 1);
    assert_eq!(rig.group.raw.raft.raft_log.committed, 1, "only members 1 and 3 have the entry");
    let counts_on = rig.group.followers.counts_on(2, rig.group.raw.raft.prs());
    assert_eq!(counts_on, 2, "the leader's messages say what the member has lost");
    receive(&mut rig, 4, acknowledgement(), 1);
    assert_eq!(rig.group.raw.raft.raft_log.committed, 2);
}

/// Member 1 of three has lost entries, and the log has recorded that. It never had more than the start of the
/// log.
fn silent_member() -> Rig {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::region(1));
    rig.receive(MessageType::MsgHeartbeat, 2, 5, Message { commit: 9, ..Message::default() });
    rig.settle();
    assert!(rig.group.lost_entries && rig.on_disk().lost);
    rig
}

#[test]
fn a_member_that_has_lost_entries_leads_only_without_the_lost_majority() {
    let mut rig = silent_member();
    rig.group.campaign();
    rig.group.lead_without(Vec::new(), &mut rig.env);
    rig.settle();
    assert_eq!(rig.group.role(), Role::Follower);
    rig.group.lead_without(vec![2, 3], &mut rig.env);
    rig.settle();
    assert_eq!(rig.group.role(), Role::Leader);
    assert!(rig.group.raw.raft.term > 5, "its term is later than that of the last leader");
    assert!(!rig.on_disk().lost, "it also leads after a restart");
}

#[test]
fn a_member_that_has_lost_entries_votes_only_without_the_lost_majority() {
    let mut rig = silent_member();
    for without_majority in [false, true] {
        assert!(rig.sent_kinds().is_empty());
        let msg_type = MessageType::MsgRequestPreVote as i32;
        let request = Message { msg_type, from: 2, term: 6, index: 1, log_term: 1, ..Message::default() };
        rig.receive_envelope(request, Envelope { without_majority, ..Envelope::default() }, None);
        rig.settle();
    }
    assert!(!rig.on_disk().lost);
    let response = rig.on_disk_at(MessageType::MsgRequestPreVoteResponse).unwrap();
    assert!(!response.lost, "the record is withdrawn before the member responds");
}

/// Unsafe recovery names the member itself then, because an empty list has another meaning.
#[test]
fn a_sole_voter_that_has_lost_entries_leads_again_on_request() {
    let mut rig = Rig::new(&[1], GroupConfig::region(1));
    rig.settle();
    rig.receive(MessageType::MsgHeartbeat, 2, 5, Message { commit: 9, ..Message::default() });
    rig.settle();
    assert!(rig.group.lost_entries && rig.group.role() == Role::Follower);
    rig.group.lead_without(vec![1], &mut rig.env);
    rig.settle();
    assert_eq!(rig.group.role(), Role::Leader);
    assert!(!rig.group.survivor_state().leads_without_majority && !rig.on_disk().lost);
}
