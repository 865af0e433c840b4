//! Rule 2: what a member does while its state machine is stalled.

use proto::eraftpb::{Message, MessageType};
use proto::raftcore::Envelope;

use super::Rig;
use crate::group::timing::SILENCES_EVERY;
use crate::stall::{STALLED_PRIORITY, Stall};
use crate::{GroupConfig, ProposeError, Role, STALL_LIMIT};

/// The apply thread has hung for so long that a leader must resign.
fn stall(rig: &mut Rig) {
    rig.env.stalls.job_queued();
    while rig.env.stalls.lasting_stall() != Some(Stall::Apply) {
        rig.env.stalls.tick();
    }
}

fn report_stall(rig: &mut Rig) {
    report(rig, Stall::Apply);
}

/// Member 2 reports a stall in its response to a heartbeat that was sent now.
fn report(rig: &mut Rig, stall: Stall) {
    let msg_type = MessageType::MsgHeartbeatResponse as i32;
    let message = Message { msg_type, from: 2, term: 2, priority: STALLED_PRIORITY, ..Message::default() };
    let (echo_ns, only_log_is_slow) = (rig.env.now.0, stall == Stall::Log);
    rig.receive_envelope(message, Envelope { echo_ns, only_log_is_slow, ..Envelope::default() }, None);
    rig.settle();
}

#[test]
fn a_stalled_leader_stays_until_another_voter_can_apply_entries() {
    let mut rig = Rig::leader();
    stall(&mut rig);
    for _ in 0..20 * SILENCES_EVERY {
        report_stall(&mut rig);
        rig.tick();
        assert_eq!((rig.group.role(), rig.group.transfer.transferee()), (Role::Leader, None));
    }
    // A member with a full disk still works in its reserve.
    rig.respond_now(true);
    (0..SILENCES_EVERY).for_each(|_| rig.tick());
    assert_eq!(rig.group.transfer.transferee(), Some(2));
}

#[test]
fn a_member_with_a_slow_log_relieves_a_leader_that_hangs_but_not_one_that_is_as_slow() {
    let mut rig = Rig::leader();
    let transferee = |rig: &mut Rig| {
        for _ in 0..SILENCES_EVERY {
            report(rig, Stall::Log);
            rig.tick();
        }
        (rig.group.stalled_transferees(&rig.env), rig.group.transfer.transferee())
    };
    assert_eq!(transferee(&mut rig), (vec![2], None));
    while rig.env.stalls.lasting_stall().is_none() {
        rig.env.stalls.writing(STALL_LIMIT / 4);
        rig.env.stalls.written();
    }
    assert_eq!(transferee(&mut rig), (vec![], None), "only a request would move leadership");
    stall(&mut rig);
    assert_eq!(transferee(&mut rig), (vec![], Some(2)));
}

#[test]
fn a_slow_leader_gets_time_to_recover_too_before_it_resigns() {
    let mut rig = Rig::leader();
    while rig.env.stalls.lasting_stall().is_none() {
        rig.env.stalls.writing(STALL_LIMIT / 4);
        rig.env.stalls.written();
    }
    report(&mut rig, Stall::Log);
    let recovered_at = rig.env.now;
    while rig.group.transfer.transferee().is_none() {
        assert!(rig.env.now < recovered_at + STALL_LIMIT, "the leader never resigns");
        rig.respond_now(false);
        rig.tick();
    }
    assert!(rig.env.now >= recovered_at + STALL_LIMIT / 2);
}

#[test]
fn a_stalled_sole_voter_becomes_leader_and_stays() {
    let mut rig = Rig::busy_follower(&[1, 2, 3], GroupConfig::region(1));
    stall(&mut rig);
    rig.receive_snapshot(9, &[1]);
    rig.round();
    for _ in 0..20 * SILENCES_EVERY {
        rig.tick();
        assert_eq!(rig.group.role(), Role::Leader);
    }
}

#[test]
fn a_transfer_ends_when_the_transferee_reports_a_stall() {
    let mut rig = Rig::leader();
    let (done, mut response) = tokio::sync::oneshot::channel();
    rig.group.transfer(2, done, &rig.env);
    report_stall(&mut rig);
    rig.group.drive_transfer(&rig.env);
    let refusal = ProposeError::Refused("the state machine of 2 is stalled".into());
    assert_eq!(response.try_recv(), Ok(Err(refusal)));
}

/// A leader of an earlier version does not understand the report of the stall, and sends MsgTimeoutNow.
#[test]
fn a_stalled_follower_forgets_a_silent_leader_and_campaigns_only_as_a_last_resort() {
    let config = GroupConfig::pd(1);
    let election_tick = config.election_tick;
    let mut rig = Rig::busy_follower(&[1, 2, 3], config);
    stall(&mut rig);
    rig.receive(MessageType::MsgTimeoutNow, 2, 5, Message::default());
    (1..election_tick).for_each(|_| rig.tick());
    assert_eq!(rig.group.raw.raft.leader_id, 2, "the leader may still trust its lease");
    (0..3 * election_tick).for_each(|_| rig.tick());
    assert_eq!((rig.group.role(), rig.group.raw.raft.leader_id), (Role::Follower, 0));
    (0..2 * election_tick).for_each(|_| rig.tick());
    assert_eq!(rig.group.role(), Role::PreCandidate);
}

#[test]
fn a_loading_follower_campaigns_only_as_a_last_resort() {
    let config = GroupConfig::pd(1);
    let election_tick = config.election_tick;
    let mut rig = Rig::busy_follower(&[1, 2, 3], config);
    rig.env.stalls.progress.is_loading.store(true, std::sync::atomic::Ordering::Relaxed);
    rig.receive(MessageType::MsgHeartbeat, 2, 5, Message::default());
    (1..4 * election_tick).for_each(|_| rig.tick());
    assert_eq!(rig.group.role(), Role::Follower);
    (0..2 * election_tick).for_each(|_| rig.tick());
    assert_eq!(rig.group.role(), Role::PreCandidate);
}
