use super::*;
use proptest::prelude::*;

const MS: u64 = 1_000_000;
const TICK: Duration = Duration::from_millis(10);
const UNSTATED: Duration = Duration::ZERO;

fn at(ms: u64) -> BootTime {
    BootTime(ms * MS)
}

fn conf(voters: &[u64], outgoing: &[u64]) -> ConfState {
    ConfState { voters: voters.to_vec(), voters_outgoing: outgoing.to_vec(), ..ConfState::default() }
}

/// Member 1 has led in term 7 since 1,000 ms. Its first entry is applied.
fn leading() -> LeaseCalculator {
    let mut calculator = LeaseCalculator::new(30 * TICK, TICK);
    calculator.begin_term(7, 100, at(1_000));
    calculator.applied(100, true);
    calculator
}

/// 290 ms * 0.99 / 1.01.
const LENGTH_NS: u64 = 284_257_425;

#[test]
fn the_lease_is_counted_from_when_the_message_was_sent_not_from_the_response() {
    let mut calculator = leading();
    calculator.echoed(2, at(1_100), UNSTATED, at(1_180));
    let lease = calculator.lease(1, &conf(&[1, 2, 3], &[]), at(1_180));
    assert_eq!(lease, Some((7, BootTime(1_100 * MS + LENGTH_NS))));
    assert_eq!(calculator.lease(1, &conf(&[1, 2, 3], &[]), at(1_385)), None);
}

#[test]
fn a_quorum_must_have_echoed() {
    let mut calculator = leading();
    let five = conf(&[1, 2, 3, 4, 5], &[]);
    calculator.echoed(2, at(1_100), UNSTATED, at(1_180));
    assert_eq!(calculator.lease(1, &five, at(1_180)), None);
    calculator.echoed(3, at(1_050), UNSTATED, at(1_180));
    assert_eq!(calculator.lease(1, &five, at(1_180)).unwrap().1, BootTime(1_050 * MS + LENGTH_NS));
    // A learner's echo does not count.
    calculator.echoed(9, at(1_170), UNSTATED, at(1_180));
    assert_eq!(calculator.lease(1, &five, at(1_180)).unwrap().1, BootTime(1_050 * MS + LENGTH_NS));
}

#[test]
fn each_echo_lasts_as_long_as_its_sender_promises() {
    let mut calculator = leading();
    let lease_ms = |calculator: &LeaseCalculator, voters| {
        calculator.lease(1, &conf(voters, &[]), at(1_180)).unwrap().1.0 / MS
    };
    calculator.echoed(2, at(1_100), Duration::from_millis(1_200), at(1_180));
    calculator.echoed(3, at(1_150), UNSTATED, at(1_180));
    assert_eq!(lease_ms(&calculator, &[1, 2, 3]), 1_100 + 1_166);
    assert_eq!(lease_ms(&calculator, &[1, 2, 3, 4, 5]), 1_150 + 284);
    calculator.echoed(2, at(1_170), Duration::from_millis(300), at(1_180));
    assert_eq!(
        lease_ms(&calculator, &[1, 2, 3]),
        1_100 + 1_166,
        "a shorter promise does not end an earlier one"
    );
}

#[test]
fn a_joint_membership_needs_both_halves() {
    let mut calculator = leading();
    let joint = conf(&[1, 2, 3], &[1, 4, 5]);
    calculator.echoed(2, at(1_100), UNSTATED, at(1_180));
    assert_eq!(calculator.lease(1, &joint, at(1_180)), None);
    calculator.echoed(4, at(1_020), UNSTATED, at(1_180));
    assert_eq!(calculator.lease(1, &joint, at(1_180)).unwrap().1, BootTime(1_020 * MS + LENGTH_NS));
}

#[test]
fn the_newest_echo_of_a_member_counts_and_none_from_the_future() {
    let mut calculator = leading();
    let three = conf(&[1, 2, 3], &[]);
    calculator.echoed(2, at(1_100), UNSTATED, at(1_180));
    calculator.echoed(2, at(1_050), UNSTATED, at(1_180));
    calculator.echoed(2, at(9_000), UNSTATED, at(1_180));
    assert_eq!(calculator.lease(1, &three, at(1_180)).unwrap().1, BootTime(1_100 * MS + LENGTH_NS));
}

#[test]
fn there_is_no_lease_before_an_own_entry_is_applied() {
    let mut calculator = LeaseCalculator::new(30 * TICK, TICK);
    calculator.begin_term(7, 100, at(1_000));
    calculator.echoed(2, at(1_010), UNSTATED, at(1_020));
    calculator.applied(99, false);
    assert_eq!(calculator.lease(1, &conf(&[1, 2, 3], &[]), at(1_020)), None);
    calculator.applied(100, true);
    assert!(calculator.lease(1, &conf(&[1, 2, 3], &[]), at(1_020)).is_some());
}

#[test]
fn an_own_write_that_is_unfinished_for_four_seconds_ends_the_lease_until_it_is_applied() {
    let mut calculator = leading();
    let three = conf(&[1, 2, 3], &[]);
    calculator.wrote(101, at(2_000));
    calculator.wrote(102, at(2_005));
    calculator.echoed(2, at(5_990), UNSTATED, at(5_995));
    assert_eq!(calculator.lease(1, &three, at(5_995)).unwrap().1, at(6_000));
    assert_eq!(calculator.lease(1, &three, at(6_000)), None);
    // Entry 102 began within the same grain as 101 and is watched with it.
    calculator.applied(101, true);
    assert_eq!(calculator.lease(1, &three, at(6_000)), None);
    calculator.applied(102, true);
    assert!(calculator.lease(1, &three, at(6_000)).is_some());
}

#[test]
fn an_idle_leader_probes_and_one_that_waits_for_a_write_does_not() {
    let mut calculator = leading();
    assert!(!calculator.is_probe_due(at(1_249)));
    assert!(calculator.is_probe_due(at(1_250)));
    calculator.wrote(101, at(1_250));
    assert!(!calculator.is_probe_due(at(1_600)));
    calculator.applied(101, true);
    assert!(calculator.is_probe_due(at(1_600)));
}

#[test]
fn a_change_of_term_role_or_membership_ends_the_lease_and_so_does_timeout_now() {
    let three = conf(&[1, 2, 3], &[]);
    let granted = || {
        let mut calculator = leading();
        calculator.echoed(2, at(1_100), UNSTATED, at(1_110));
        assert!(calculator.lease(1, &three, at(1_110)).is_some());
        calculator
    };
    let mut calculator = granted();
    calculator.membership_changed();
    assert_eq!(calculator.lease(1, &three, at(1_110)), None);
    let mut calculator = granted();
    calculator.end_term();
    assert_eq!(calculator.lease(1, &three, at(1_110)), None);
    let mut calculator = granted();
    calculator.begin_term(8, 200, at(1_110));
    calculator.applied(200, true);
    assert_eq!(calculator.lease(1, &three, at(1_111)), None);
    let mut calculator = granted();
    calculator.revoke();
    calculator.echoed(2, at(1_150), UNSTATED, at(1_160));
    calculator.echoed(3, at(1_150), UNSTATED, at(1_160));
    assert_eq!(calculator.lease(1, &three, at(1_160)), None);
    assert!(!calculator.is_probe_due(at(3_000)));
}

#[test]
fn a_sole_member_needs_only_its_own_clock_and_writes() {
    let mut calculator = leading();
    let one = conf(&[1], &[]);
    assert_eq!(calculator.lease(1, &one, at(5_000)).unwrap().1, BootTime(5_000 * MS + LENGTH_NS));
    calculator.wrote(101, at(5_000));
    assert_eq!(calculator.lease(1, &one, at(9_000)), None);
}

proptest! {
    /// The result must be the same as that of raft-rs's own quorum test.
    #[test]
    fn the_quorum_test_agrees_with_raft_rs(
        voters in proptest::collection::btree_set(1..8u64, 1..6),
        outgoing in proptest::collection::btree_set(1..8u64, 0..6),
        has in proptest::collection::btree_set(1..8u64, 0..8),
    ) {
        let (voters, outgoing): (Vec<u64>, Vec<u64>) = (voters.into_iter().collect(), outgoing.into_iter().collect());
        let state = conf(&voters, &outgoing);
        let storage = raft::storage::MemStorage::new_with_conf_state(crate::convert::conf_state_in(&state));
        let config = raft::Config { id: 1, election_tick: 10, heartbeat_tick: 2, ..Default::default() };
        let raft = raft::Raft::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap();
        let mut set = std::collections::HashSet::default();
        set.extend(has.iter().copied());
        prop_assert_eq!(is_quorum(&state, |id| has.contains(&id)), raft.prs().has_quorum(&set));
    }
}
