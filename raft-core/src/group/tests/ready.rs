//! The order of the seven steps: what is on disk when a message is sent.

use proto::eraftpb::{ConfChangeType, Entry, Message, MessageType};
use proto::raftcore::Envelope;

use super::Rig;
use crate::apply::Job;
use crate::inbox::Payload;
use crate::{GroupConfig, Role};

#[test]
fn a_vote_is_on_disk_before_it_is_sent() {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    let request = Message { log_term: 1, index: 1, ..Message::default() };
    rig.receive(MessageType::MsgRequestVote, 2, 5, request);
    rig.settle();
    let found = rig.on_disk_at(MessageType::MsgRequestVoteResponse).unwrap();
    assert_eq!((found.hard_state.term, found.hard_state.vote), (5, 2));
}

#[test]
fn a_followers_entries_are_on_disk_before_it_acknowledges_them() {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    let entries = (2..5).map(|index| Entry { term: 5, index, ..Entry::default() }).collect();
    let append = Message { log_term: 1, index: 1, commit: 3, entries, ..Message::default() };
    rig.receive(MessageType::MsgAppend, 2, 5, append);
    rig.settle();
    let found = rig.on_disk_at(MessageType::MsgAppendResponse).unwrap();
    assert_eq!((found.last, found.hard_state.term, found.hard_state.commit), (4, 5, 3));
}

#[test]
fn a_follower_acknowledges_a_commit_only_if_the_leader_lacks_its_last_response() {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    let entries = vec![Entry { term: 5, index: 2, ..Entry::default() }];
    rig.receive(
        MessageType::MsgAppend,
        2,
        5,
        Message { log_term: 1, index: 1, entries, ..Message::default() },
    );
    rig.settle();
    for (counts_on, responses) in [(2, 0), (1, 1)] {
        let before = rig.sent_kinds().len();
        let msg_type = MessageType::MsgAppend.into();
        let commit = Message {
            msg_type,
            from: 2,
            to: 1,
            term: 5,
            log_term: 5,
            index: 2,
            commit: 2,
            ..Message::default()
        };
        rig.receive_envelope(commit, Envelope { counts_on, ..Envelope::default() }, None);
        rig.settle();
        assert_eq!((rig.applied(), rig.sent_kinds().len() - before), (2, responses));
    }
}

#[test]
fn a_leaders_messages_leave_before_its_own_disk_has_the_entries() {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::region(1));
    rig.group.campaign();
    rig.settle();
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        rig.respond(kind, 0);
    }
    assert_eq!(rig.group.role(), Role::Leader);
    let at_request = rig.on_disk_at(MessageType::MsgRequestVote).unwrap();
    let vote = (at_request.hard_state.term, at_request.hard_state.vote);
    assert_eq!(vote, (2, 1), "a candidate stores its own vote before it asks for others");
    let at_append = rig.on_disk_at(MessageType::MsgAppend).unwrap();
    assert_eq!(at_append.last, 1, "the first entry was sent before it was written");
    assert_eq!(rig.on_disk().last, 2);
}

#[test]
fn a_commit_that_follows_from_the_write_itself_is_stored_with_the_next() {
    let mut rig = Rig::new(&[1], GroupConfig::pd(1));
    rig.settle();
    rig.propose("a");
    rig.settle();
    rig.propose("b");
    rig.settle();
    let found = rig.on_disk();
    assert_eq!((found.last, found.hard_state.commit), (4, 3));
}

/// The commits that were on disk when the leader sent each message after the first `count`.
fn commits_on_disk(rig: &Rig, count: usize) -> Vec<u64> {
    rig.recorder.sent.lock()[count..].iter().map(|(_, found)| found.hard_state.commit).collect()
}

/// Without the sync, a power cut could bring the leader back under the old membership. It would then need the
/// vote of a member that was removed.
#[test]
fn the_commit_of_a_membership_change_is_synced_before_it_is_announced() {
    let mut rig = Rig::leader_of(&[1, 2]);
    let before = rig.syncs();
    rig.propose("a");
    rig.settle();
    assert_eq!(rig.syncs(), before + 1, "the entry");
    rig.respond(MessageType::MsgAppendResponse, 3);
    assert_eq!(rig.applied(), 3);
    assert_eq!(rig.syncs(), before + 1, "its commit waits for the next write");

    rig.propose_change(ConfChangeType::RemoveNode, 2);
    rig.settle();
    let (before, sent) = (rig.syncs(), rig.sent_kinds().len());
    rig.respond(MessageType::MsgAppendResponse, 4);
    assert_eq!((rig.applied(), rig.syncs()), (4, before + 1));
    let commits = commits_on_disk(&rig, sent);
    assert!(!commits.is_empty() && commits.iter().all(|commit| *commit == 4), "announced early: {commits:?}");
}

#[test]
fn the_commit_of_a_membership_change_is_synced_too_if_one_ready_cannot_bring_all_entries_before_it() {
    let mut rig = Rig::leader_of(&[1, 2]);
    for _ in 0..3 {
        rig.propose_payload(Payload::Data(vec![0; 8 << 20].into()));
    }
    rig.propose_change(ConfChangeType::RemoveNode, 2);
    rig.settle();
    let sent = rig.sent_kinds().len();
    rig.respond(MessageType::MsgAppendResponse, 6);
    assert_eq!(rig.applied(), 6);
    let commits = commits_on_disk(&rig, sent);
    assert!(!commits.is_empty() && commits.iter().all(|commit| *commit == 6), "announced early: {commits:?}");
}

#[test]
fn a_sole_member_syncs_the_commit_of_a_membership_change_before_it_is_applied() {
    let mut rig = Rig::new(&[1], GroupConfig::pd(1));
    rig.settle();
    let before = rig.syncs();
    rig.propose("a");
    rig.settle();
    assert_eq!(rig.syncs(), before + 1, "the entry");
    rig.propose_change(ConfChangeType::AddLearnerNode, 2);
    rig.group.append_proposals(&rig.env);
    let written = rig.group.begin_ready(&mut rig.env).unwrap();
    rig.env.log.write(&mut rig.env.batch);
    // This call hands the change to the apply thread.
    rig.group.finish_ready(written, &mut rig.env);
    let last = |job| if let Job::Entries { entries, .. } = job { Some(entries.last()?.index) } else { None };
    assert_eq!(rig.jobs.try_iter().find_map(last), Some(4));
    assert_eq!(rig.on_disk().hard_state.commit, 4);
    assert_eq!(rig.syncs(), before + 3, "the entry, and its commit");
}

#[test]
fn proposals_during_a_commit_share_the_next_sync_and_wait_one_tick_at_most() {
    let mut rig = Rig::new(&[1, 2, 3], GroupConfig::pd(1));
    rig.group.raw.campaign().unwrap();
    rig.settle();
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        rig.respond(kind, 0);
    }
    rig.respond(MessageType::MsgAppendResponse, 2);
    let syncs = rig.syncs();
    for data in ["a", "b", "c"] {
        rig.propose(data);
        rig.settle();
    }
    assert_eq!((rig.on_disk().last, rig.syncs()), (3, syncs + 1), "the first one does not wait");
    rig.env.now = rig.env.now + rig.env.tick / 10;
    rig.respond(MessageType::MsgAppendResponse, 3);
    assert_eq!(rig.on_disk().last, 3, "the first writer may come back");
    rig.propose("d");
    rig.settle();
    assert_eq!((rig.on_disk().last, rig.syncs()), (6, syncs + 2));
    rig.propose("e");
    rig.settle();
    assert_eq!(rig.on_disk().last, 6);
    rig.tick();
    assert_eq!(rig.on_disk().last, 7);
}

#[test]
fn new_indexes_of_a_group_with_a_lease_wake_watchers_at_the_next_tick() {
    let mut rig = Rig::busy_follower(&[1, 2, 3], GroupConfig::pd(1));
    let mut status = rig.group.published().status.subscribe();
    let mut publish = |rig: &mut Rig| {
        rig.group.end_round(&rig.env);
        (status.has_changed().unwrap(), status.borrow_and_update().last)
    };
    assert!(rig.group.awaits_apply(), "no entry of this term is applied");
    rig.settle();
    assert!(!rig.group.awaits_apply());
    assert_eq!(publish(&mut rig), (true, 4), "it has a new leader");
    let entries = vec![Entry { term: 5, index: 5, ..Default::default() }];
    let append = Message { log_term: 5, index: 4, commit: 4, entries, ..Default::default() };
    rig.receive(MessageType::MsgAppend, 2, 5, append);
    rig.settle();
    assert_eq!(publish(&mut rig), (false, 5));
    assert!(rig.group.tick(&mut rig.env), "the driver must visit it");
    assert_eq!([publish(&mut rig), publish(&mut rig)], [(true, 5), (false, 5)]);
}
