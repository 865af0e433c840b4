//! Rule 11: to which members leadership is transferred, and when.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;

use disk::Space;
use proto::eraftpb::MessageType;

use super::Rig;
use crate::group::timing::SILENCES_EVERY;
use crate::{Busy, ProposeError};

/// Requests a transfer to member 2. Returns the response if there is one already.
fn transfer(rig: &mut Rig) -> Option<Result<(), ProposeError>> {
    let (done, mut response) = tokio::sync::oneshot::channel();
    rig.group.transfer(2, done, &rig.env);
    response.try_recv().ok()
}

/// Advances the transfer. Returns whether the leader has sent MsgTimeoutNow.
fn is_ordered(rig: &mut Rig) -> bool {
    rig.group.drive_transfer(&rig.env);
    rig.settle();
    rig.on_disk_at(MessageType::MsgTimeoutNow).is_some()
}

#[test]
fn rule_11_leadership_is_not_transferred_to_a_member_that_only_listens_after_its_start() {
    let mut rig = Rig::leader();
    assert_eq!(transfer(&mut rig), None, "the leader waits for a response");
    rig.announce_start(7);
    assert!(!is_ordered(&mut rig), "the member would drop MsgTimeoutNow");
    assert!(rig.group.transfer.transferee().is_none(), "the caller does not have to wait");
    let listens =
        |rig: &Rig| rig.group.status(&rig.env).progress.iter().map(|p| (p.id, p.listens)).collect::<Vec<_>>();
    assert_eq!(listens(&rig), [(2, true), (3, false)]);
    for _ in 0..50 {
        rig.tick();
        // Announcing the same start again does not prolong the time.
        rig.announce_start(7);
        rig.respond(MessageType::MsgHeartbeatResponse, 0);
        assert_eq!(transfer(&mut rig), Some(Err(ProposeError::Busy(Busy::Listening))));
    }
    rig.tick();
    assert_eq!(listens(&rig), [(2, false), (3, false)]);
    rig.respond(MessageType::MsgHeartbeatResponse, 0);
    assert_eq!(transfer(&mut rig), None);
    rig.respond_now(false);
    assert!(is_ordered(&mut rig));
}

#[test]
fn rule_11_a_member_gets_leadership_only_after_a_response_to_a_message_sent_since_the_request() {
    let mut rig = Rig::leader();
    rig.respond_now(false);
    rig.tick();
    assert_eq!(transfer(&mut rig), None);
    // This response was sent before the request. The member may have ended since.
    rig.respond(MessageType::MsgHeartbeatResponse, 0);
    assert!(!is_ordered(&mut rig));
    rig.respond_now(false);
    assert!(is_ordered(&mut rig));
}

/// The space of a full disk. A write waits there for room until the space is closed.
fn full_disk(directory: &Path) -> Arc<Space> {
    let space = Space::watch(directory).unwrap();
    let ((tried, tries), waiting) = (channel(), space.clone());
    std::thread::spawn(move || {
        waiting.write(Path::new("file"), || {
            let _ = tried.send(());
            Err::<(), _>(std::io::ErrorKind::StorageFull.into())
        })
    });
    // The second try follows once the reserve is released.
    tries.recv().unwrap();
    tries.recv().unwrap();
    space
}

/// The state machine of such a leader may already wait for room. Its heartbeats still keep the others from an
/// election.
#[test]
fn a_leader_with_a_full_disk_transfers_leadership_to_a_voter_with_room() {
    let mut rig = Rig::leader();
    let dir = tempfile::tempdir().unwrap();
    rig.env.space = full_disk(dir.path());
    for _ in 0..SILENCES_EVERY {
        rig.tick();
    }
    rig.respond_now(false);
    assert!(is_ordered(&mut rig));
    rig.env.space.close();
}

#[test]
fn leadership_is_not_transferred_to_a_voter_with_a_full_disk() {
    let mut rig = Rig::leader();
    rig.respond_now(true);
    let refusal = ProposeError::Refused("the disk of 2 is full".into());
    assert_eq!(transfer(&mut rig), Some(Err(refusal)));
    let dir = tempfile::tempdir().unwrap();
    rig.env.space = full_disk(dir.path());
    for _ in 0..SILENCES_EVERY {
        rig.tick();
    }
    assert!(rig.group.transfer.transferee().is_none(), "both disks are full");
    rig.env.space.close();
}
