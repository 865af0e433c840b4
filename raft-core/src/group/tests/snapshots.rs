//! Snapshots for other members, and the files of received ones.

use std::time::Duration;

use proto::eraftpb::{ConfState, Message, MessageType, SnapshotMetadata};
use proto::raftcore::SnapshotDescriptor;

use super::Rig;
use crate::apply::Job;
use crate::log::MadeSnapshot;
use crate::{GroupConfig, convert};

#[test]
fn a_group_that_ends_removes_a_received_file_that_its_log_does_not_name() {
    let mut rig = Rig::busy_follower(&[1, 2, 3], GroupConfig::region(1));
    let file = rig.receive_snapshot(9, &[1, 2, 3]);
    assert!(file.exists());
    rig.group.end();
    assert!(!file.exists());
}

/// A snapshot of entry 2 that the leader of [`Rig::leader`] has made.
fn made(rig: &Rig) -> MadeSnapshot {
    let file = rig.env.snapshot_dir.join("3.made");
    std::fs::write(&file, "state").unwrap();
    let conf_state = Some(ConfState { voters: vec![1, 2, 3], ..ConfState::default() });
    let metadata = convert::metadata_in(&SnapshotMetadata { conf_state, index: 2, term: 2 });
    MadeSnapshot { metadata, descriptor: SnapshotDescriptor::default(), file, made_at: rig.env.now }
}

/// Such a snapshot may come from a destroyed group with the same ID. Its writer may have continued while the
/// data was removed.
#[test]
fn a_group_refuses_a_snapshot_that_it_has_not_requested() {
    let mut rig = Rig::leader();
    let made = made(&rig);
    let file = made.file.clone();
    rig.group.snapshot_made(1, Some(made), &rig.env);
    assert!(!file.exists());
}

/// The leader knows that the log of member 3 is empty.
fn leader_of_an_empty_member() -> Rig {
    let mut rig = Rig::leader();
    let rejection = Message { index: 1, reject: true, ..Message::default() };
    rig.receive(MessageType::MsgAppendResponse, 3, 2, rejection);
    rig.propose("a");
    rig
}

/// The number of the snapshot request that the group makes in its next round.
fn snapshot_request(rig: &mut Rig) -> Option<u64> {
    rig.round();
    let request = |job| if let Job::Snapshot { request, .. } = job { Some(request) } else { None };
    rig.jobs.try_iter().find_map(request)
}

/// Otherwise, a full disk would keep the file threads busy with new attempts.
#[test]
fn a_snapshot_that_could_not_be_made_is_not_requested_again_at_once() {
    let mut rig = leader_of_an_empty_member();
    let request = snapshot_request(&mut rig).unwrap();
    rig.group.snapshot_made(request, None, &rig.env);
    rig.propose("b");
    assert_eq!(snapshot_request(&mut rig), None);
    rig.env.now = rig.env.now + Duration::from_secs(5);
    rig.propose("c");
    assert!(snapshot_request(&mut rig).is_some());
}

/// The leader has sent a snapshot to member 3, whose log is empty. The whole file has arrived there.
fn sender() -> Rig {
    let mut rig = leader_of_an_empty_member();
    let request = snapshot_request(&mut rig).unwrap();
    let made = made(&rig);
    rig.group.snapshot_made(request, Some(made), &rig.env);
    rig.round();
    assert!(rig.on_disk_at(MessageType::MsgSnapshot).is_some());
    rig.group.snapshot_sent(3, true);
    rig
}

/// Whether the leader still waits for member 3 after a heartbeat response with this commit.
fn waits(rig: &mut Rig, commit: u64) -> bool {
    rig.receive(MessageType::MsgHeartbeatResponse, 3, 2, Message { commit, ..Message::default() });
    rig.tick();
    rig.group.status(&rig.env).progress.iter().any(|p| p.id == 3 && p.snapshot)
}

/// Otherwise, it would send the snapshot again, and cut the entries that the member needs next.
#[test]
fn a_leader_waits_while_a_member_checks_a_snapshot_that_has_arrived() {
    let mut rig = sender();
    for _ in 0..49 {
        assert!(waits(&mut rig, 0));
    }
    assert!(!waits(&mut rig, 0), "the member may have refused the file");
    let mut rig = sender();
    assert!(!waits(&mut rig, 2), "the member has installed it, and its response was lost");
    let mut rig = sender();
    rig.receive(MessageType::MsgAppendResponse, 3, 2, Message { index: 2, ..Message::default() });
    assert!(!waits(&mut rig, 0), "the member has responded");
}

/// Commits 3,000 entries, for which the log is cut, and returns the index after which it begins.
fn start_after_writes(rig: &mut Rig) -> u64 {
    (0..3_000).for_each(|_| rig.propose("x"));
    while rig.group.raw.raft.raft_log.last_index() < rig.applied() + 3_000 {
        rig.round();
    }
    rig.respond(MessageType::MsgAppendResponse, rig.group.raw.raft.raft_log.last_index());
    rig.group.end_round(&rig.env);
    rig.group.flushed(rig.applied(), &mut rig.env);
    rig.group.raw.store().start().index
}

#[test]
fn the_log_is_held_from_the_request_of_a_snapshot_until_the_member_has_caught_up() {
    let mut rig = leader_of_an_empty_member();
    let request = snapshot_request(&mut rig).unwrap();
    assert_eq!(start_after_writes(&mut rig), 2, "the snapshot is being written");

    let made = made(&rig);
    rig.group.snapshot_made(request, Some(made), &rig.env);
    rig.receive(MessageType::MsgHeartbeatResponse, 3, 2, Message::default());
    assert_eq!(start_after_writes(&mut rig), 2, "it is on its way");
    assert!(rig.on_disk_at(MessageType::MsgSnapshot).is_some());
    assert_eq!(rig.group.followers.in_snapshot(), [3]);

    for index in [2, 500] {
        rig.receive(MessageType::MsgAppendResponse, 3, 2, Message { index, ..Message::default() });
        assert_eq!(start_after_writes(&mut rig), index, "the member continues from the log");
    }
    assert!(rig.group.followers.in_snapshot().is_empty());

    let index = rig.applied();
    rig.receive(MessageType::MsgAppendResponse, 3, 2, Message { index, ..Message::default() });
    rig.group.end_round(&rig.env);
    assert_eq!(start_after_writes(&mut rig), rig.applied() - 1_000);
}

#[test]
fn the_log_is_not_held_for_a_member_that_has_died() {
    let mut rig = sender();
    assert_eq!(start_after_writes(&mut rig), 2);
    rig.env.now = rig.env.now + Duration::from_secs(60);
    assert_eq!(start_after_writes(&mut rig), rig.applied() - 1_000);
}
