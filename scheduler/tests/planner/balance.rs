//! The balance of sizes and leaders. Once a cluster is balanced, no more operators start.

use std::cell::RefCell;

use crate::simulated::SimCluster;
use scheduler::{
    CheckerName, Config, Input, Measure, OperatorChange, OperatorKind, Rate, RegionId, SchedulerName,
    StoreId, StoreLimit, Survey,
};

/// A configuration without store limits, so that they do not slow down the balance.
fn unlimited() -> Config {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    Config { default_store_limit, ..Config::default() }
}

fn balanced(cluster: &SimCluster) -> bool {
    cluster.all_replicated()
        && cluster.leaders_within_one()
        && cluster.sizes_even()
        && cluster.planner.operators().next().is_none()
}

/// Checks that a balanced cluster gets no more operators, even from a new planner that learns the state from
/// heartbeats.
fn stays_quiet(cluster: &mut SimCluster) {
    let before = cluster.operators_created();
    cluster.run(60_000);
    assert_eq!(cluster.operators_created(), before, "{:?}", cluster.operator_log().last());
}

fn raises_no_alarm(cluster: &SimCluster, survey: &mut Survey) {
    survey.refresh(cluster.planner.survey_input(cluster.now));
    let (findings, unmet) = (
        survey.health().findings,
        survey.unmet_rules(&[scheduler::KeyRange::default()], 1, |_, _| true, || true).first,
    );
    assert!(findings.is_empty() && unmet.is_empty(), "at {:?}: {findings:?} {unmet:?}", cluster.now);
}

/// Checks the expected gain of each operator. Returns how many operators moved replicas, and how many only
/// leaders.
fn gains(cluster: &SimCluster) -> (usize, usize) {
    let (mut moves, mut transfers) = (0, 0);
    for event in cluster.operator_log() {
        let OperatorChange::Created(view) = &event.what else { continue };
        let gain = view.gain.unwrap();
        let ((from, from_after), (to, to_after)) = (gain.from_score, gain.to_score);
        let one = match gain.measure {
            Measure::Bytes => {
                moves += 1;
                20 << 20
            }
            Measure::Leaders => {
                transfers += 1;
                assert_eq!(view.carried_bytes(), 0);
                1
            }
            Measure::Load => unreachable!("a cluster without load has {view:?}"),
        };
        assert_eq!((from - from_after, to_after - to), (one, one));
        assert!(from_after >= to_after, "it comes nearer: {gain:?}");
    }
    (moves, transfers)
}

#[test]
fn a_new_store_gets_its_share() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    let placements: Vec<_> = (0..60)
        .map(|n| {
            let mut stores = vec![1, 2, 3];
            stores.rotate_left(n % 3);
            (stores, 20)
        })
        .collect();
    cluster.add_regions(&placements);
    cluster.run(5_000);
    cluster.add_store(4);
    let survey = RefCell::new(Survey::new(cluster.planner.reader()));
    cluster.run_until(120_000, "balanced", |cluster| {
        if cluster.planner.operators().next().is_some() {
            raises_no_alarm(cluster, &mut survey.borrow_mut());
        }
        balanced(cluster)
    });
    assert!(cluster.sizes_mib()[&StoreId(4)] >= 880, "{:?}", cluster.sizes_mib());
    // 60 Regions of 20 MiB are on 3 stores. At most a quarter of the 180 replicas moves, which is 45.
    assert!(cluster.moved_bytes <= 46 * (20 << 20), "{} bytes moved", cluster.moved_bytes);
    let (moves, transfers) = gains(&cluster);
    assert!(moves > 40 && transfers >= 14, "{moves} moves, {transfers} transfers");
    // Only followers move, and then a quarter of the leaders.
    assert!(cluster.transfers <= 16, "{} leaders were transferred", cluster.transfers);
    stays_quiet(&mut cluster);
}

/// Each store gets 77 or 78 Regions. The last moves overshoot the targets of the stores that give them.
#[test]
fn a_new_store_ends_within_a_region_of_its_target() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    let placements: Vec<_> =
        (0..180u64).map(|n| (vec![n % 6 + 1, (n + 1) % 6 + 1, (n + 3) % 6 + 1], 96)).collect();
    cluster.add_regions(&placements);
    cluster.run(5_000);
    cluster.add_store(7);
    cluster.run_until(120_000, "balanced", balanced);
    cluster.run(30_000);
    let sizes = cluster.sizes_mib();
    assert!(sizes.values().all(|size| size.abs_diff(180 * 3 * 96 / 7) <= 96), "{sizes:?}");
    assert!(cluster.moved_bytes <= 78 * (96 << 20), "{} bytes moved", cluster.moved_bytes);
}

/// At most 2 % more bytes move than the stores below their target need.
#[test]
fn a_join_moves_little_more_than_the_lower_bound() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    let size = |n: u64| if n.is_multiple_of(17) { 400 } else { 5 + n * 31 % 90 };
    let placements: Vec<_> =
        (0..600u64).map(|n| (vec![n % 6 + 1, (n + 1) % 6 + 1, (n + 3) % 6 + 1], size(n))).collect();
    cluster.add_regions(&placements);
    cluster.run_until(400_000, "balanced", balanced);
    let moved_before = cluster.moved_bytes;
    cluster.add_store(7);
    cluster.add_store(8);
    let sizes = cluster.sizes_mib();
    let target = sizes.values().sum::<u64>() / 8;
    let lacking: u64 = sizes.values().map(|size| target.saturating_sub(*size)).sum();
    cluster.run_until(900_000, "balanced", balanced);
    let moved = (cluster.moved_bytes - moved_before) >> 20;
    assert!(moved * 100 <= lacking * 102, "{moved} MiB moved, {lacking} lacked");
    stays_quiet(&mut cluster);
}

#[test]
fn few_large_moves_are_under_way_to_a_store_at_a_time() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    cluster.add_regions(&(0..60).map(|_| (vec![1, 2, 3], 100)).collect::<Vec<_>>());
    cluster.run(5_000);
    cluster.add_store(4);
    let mut most = 0;
    for _ in 0..300 {
        cluster.step();
        let coming =
            cluster.planner.operators().filter(|o| o.kind == OperatorKind::Region && o.current == 0).count();
        most = most.max(coming);
    }
    assert_eq!(most, 4, "moves of 100 MiB on their way to store 4");
}

/// A store gets its share although the balance already plans for another one when it sends its first
/// heartbeat.
#[test]
fn a_store_that_joins_a_little_later_gets_its_share_at_once() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    let placements: Vec<_> =
        (0..300u64).map(|n| (vec![n % 6 + 1, (n + 1) % 6 + 1, (n + 3) % 6 + 1], 100)).collect();
    cluster.add_regions(&placements);
    cluster.run(5_000);
    cluster.add_store(7);
    cluster.run(1_000);
    cluster.add_store(8);
    let late = cluster.now.after_ms(1_000);
    cluster.stores.get_mut(&StoreId(8)).unwrap().heartbeat_at = late;
    cluster.run_until(600_000, "balanced", balanced);
    // Each of the two stores gets an eighth of 900 replicas.
    let moved = (cluster.moved_bytes >> 20) / 100;
    assert!(moved <= 2 * 900 / 8 * 102 / 100, "{moved} replicas moved");
}

/// Among equally empty stores, the neediest gets the next replica, so that all of them are busy at the same
/// time.
#[test]
fn stores_that_join_together_fill_up_together() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    let placements: Vec<_> =
        (0..600u64).map(|n| (vec![n % 6 + 1, (n + 1) % 6 + 1, (n + 3) % 6 + 1], 90 + n * 7 % 11)).collect();
    cluster.add_regions(&placements);
    cluster.run(5_000);
    (7..=10).for_each(|store| cluster.add_store(store));
    let joined = |c: &SimCluster| (7..=10).map(|store| c.sizes_mib()[&StoreId(store)]).collect::<Vec<_>>();
    let target = cluster.sizes_mib().values().sum::<u64>() / 10;
    cluster.run_until(300_000, "one is half full", |c| joined(c).iter().any(|size| size * 2 >= target));
    let sizes = joined(&cluster);
    assert!(sizes.iter().all(|size| size * 3 >= target), "{sizes:?} of {target} MiB");
    cluster.run_until(900_000, "balanced", balanced);
    stays_quiet(&mut cluster);
}

/// The next transfer starts when one ends, not at the next periodic check.
#[test]
fn leaders_move_as_fast_as_the_stores_carry_it_out() {
    let config = Config { region_schedule_limit: 0, ..unlimited() };
    let mut cluster = SimCluster::new(config, 7, 3);
    cluster.add_regions(&vec![(vec![1, 2, 3], 10); 150]);
    cluster.run_until(60_000, "the balance may begin", |c| c.planner.is_prepared());
    let began = cluster.now;
    cluster.run_until(60_000, "leaders within one", SimCluster::leaders_within_one);
    // Four transfers run at a time. Each takes a command and a heartbeat of 100 ms.
    let took = cluster.now.ms_since(began);
    assert!(took <= 25 * 2 * 100 * 2, "100 leaders took {took} ms");
    assert_eq!(gains(&cluster), (0, 100));
}

#[test]
fn leaders_on_one_store_are_spread() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    let placements: Vec<_> = (0..60u64).map(|n| (vec![1, n % 5 + 2, (n + 2) % 5 + 2], 10)).collect();
    cluster.add_regions(&placements);
    cluster.run_until(240_000, "balanced", balanced);
    stays_quiet(&mut cluster);
}

#[test]
fn a_store_that_may_be_restarting_keeps_its_share_of_the_leaders() {
    let mut cluster = SimCluster::new(Config { region_schedule_limit: 0, ..unlimited() }, 7, 4);
    // Store 4 has no replica of the Regions that store 1 leads, so it wins no election.
    cluster.add_regions(
        &(0..40u64).map(|n| ((0..3).map(|k| (n + k) % 4 + 1).collect(), 10)).collect::<Vec<_>>(),
    );
    cluster.run(30_000);
    cluster.kill(1);
    cluster.run(45_000);
    assert_eq!(cluster.transfers, 0);
    cluster.run_until(60_000, "the others share its leaders", |cluster| cluster.transfers > 0);
}

/// The leader balance counts the leaderships that move together with replicas, also if these moves take long.
#[test]
fn each_leader_moves_once_while_replicas_leave_its_store() {
    let mut cluster = SimCluster::new(unlimited(), 7, 6);
    let placements: Vec<_> = (0..300u64).map(|n| (vec![1, n % 5 + 2, (n + 2) % 5 + 2], 600)).collect();
    cluster.add_regions(&placements);
    cluster.run_until(300_000, "balanced", balanced);
    // Store 1 keeps 50 of its 300 leaders. A few transfers more make up for uneven choices at the end.
    assert!(cluster.transfers <= 260, "{} leaders were transferred", cluster.transfers);
}

#[test]
fn regions_with_witnesses_do_not_stop_the_leader_balance() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    cluster.add_regions(&(0..9).map(|_| (vec![1, 2, 3], 20)).collect::<Vec<_>>());
    // Otherwise, the rule checker would turn the witnesses into full replicas.
    cluster.send(Input::PauseChecker { checker: CheckerName::Rule, for_ms: 600_000 });
    // No other peer can lead these three Regions.
    for id in (1..=3).map(RegionId) {
        let region = cluster.regions.get_mut(&id).unwrap();
        region.report.meta.peers[1..].iter_mut().for_each(|peer| peer.is_witness = true);
    }
    cluster.run_until(60_000, "leaders within one", SimCluster::leaders_within_one);
}

#[test]
fn witnesses_are_evened_out_and_stay_witnesses() {
    let schedulers = [SchedulerName::BalanceWitness].into();
    let mut cluster = SimCluster::new(Config { schedulers, ..unlimited() }, 7, 4);
    // Otherwise, the rule checker would turn the witnesses into full replicas.
    cluster.send(Input::PauseChecker { checker: CheckerName::Rule, for_ms: 600_000 });
    cluster.add_regions(&(0..12).map(|_| (vec![1, 2, 3], 20)).collect::<Vec<_>>());
    for region in cluster.regions.values_mut() {
        let peers = region.report.meta.peers.iter_mut();
        peers.filter(|peer| peer.store == StoreId(3)).for_each(|peer| peer.is_witness = true);
    }
    let witnesses = |cluster: &SimCluster, store: u64| {
        let metas = cluster.regions.values().map(|region| &region.report.meta);
        metas.filter(|meta| meta.peer_on(StoreId(store)).is_some_and(|peer| peer.is_witness)).count()
    };
    let are_even = |cluster: &SimCluster| (witnesses(cluster, 3), witnesses(cluster, 4)) == (6, 6);
    cluster.run_until(300_000, "half of the witnesses are on store 4", are_even);
    assert!(cluster.all_replicated());
    let created = cluster.operators_created();
    cluster.run(120_000);
    assert_eq!(cluster.operators_created(), created);
}

#[test]
fn leaders_reach_a_store_over_others_in_between() {
    // Store 1 has three leaders and shares no Region with store 3, so store 2 must pass one leadership on.
    let config = Config { max_replicas: 2, region_schedule_limit: 0, ..Config::default() };
    let mut cluster = SimCluster::new(config, 7, 3);
    cluster.add_regions(&[
        (vec![1, 2], 10),
        (vec![1, 2], 10),
        (vec![1, 2], 10),
        (vec![2, 3], 10),
        (vec![2, 3], 10),
        (vec![3, 2], 10),
    ]);
    cluster.run_until(30_000, "leaders within one", SimCluster::leaders_within_one);
    assert_eq!(cluster.leaders().into_values().collect::<Vec<_>>(), [2, 2, 2]);
}

#[test]
fn leaders_are_balanced_where_they_can_be() {
    // Stores 1 and 2 have the most leaders, but share no Region with the others. Store 3 has three leaders,
    // and store 4 has none.
    let config = Config { max_replicas: 2, region_schedule_limit: 0, ..Config::default() };
    let mut cluster = SimCluster::new(config, 7, 4);
    let mut placements: Vec<_> = (0..10).map(|n| (vec![n % 2 + 1, 2 - n % 2], 10)).collect();
    placements.extend((0..3).map(|_| (vec![3, 4], 10)));
    cluster.add_regions(&placements);
    cluster.run_until(30_000, "leaders as good as can be", SimCluster::leaders_best);
    assert_eq!(cluster.leaders().into_values().collect::<Vec<_>>(), [5, 5, 2, 1]);
}

/// If every move overshoots, the planner takes the one that brings both stores closest to their targets, not
/// the largest.
#[test]
fn the_polish_halves_the_gap() {
    let config = Config { max_replicas: 1, leader_schedule_limit: 0, ..Config::default() };
    let mut cluster = SimCluster::new(config, 7, 3);
    cluster.add_regions(&[(vec![1], 12), (vec![1], 25), (vec![1], 79), (vec![2], 90), (vec![3], 94)]);
    cluster.run(60_000);
    assert_eq!(cluster.sizes_mib().into_values().collect::<Vec<_>>(), [104, 102, 94]);
}

#[test]
fn a_quiet_cluster_yields_no_operator() {
    let mut cluster = SimCluster::new(unlimited(), 7, 4);
    let placements: Vec<_> =
        (0..40u64).map(|n| (vec![n % 4 + 1, (n + 1) % 4 + 1, (n + 2) % 4 + 1], 50)).collect();
    cluster.add_regions(&placements);
    cluster.run(120_000);
    assert_eq!(cluster.operators_created(), 0, "{:?}", cluster.operator_log().next());
}

#[test]
fn small_noise_in_sizes_moves_nothing() {
    let mut cluster = SimCluster::new(unlimited(), 7, 4);
    let placements: Vec<_> =
        (0..400u64).map(|n| (vec![n % 4 + 1, (n + 1) % 4 + 1, (n + 2) % 4 + 1], 98 + n * 7 % 5)).collect();
    cluster.add_regions(&placements);
    cluster.run(60_000);
    assert_eq!(cluster.operators_created(), 0, "{:?}", cluster.operator_log().next());
}

#[test]
fn the_balance_waits_for_the_routes_and_repairs_do_not() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    cluster.add_regions(&[(vec![1], 10), (vec![1, 2, 3], 10), (vec![1, 2, 3], 10), (vec![1, 2, 3], 10)]);
    // The first heartbeat of Region 4 is late, although its store already reports the replica.
    let late = cluster.now.after_ms(20_000);
    cluster.regions.get_mut(&scheduler::RegionId(4)).unwrap().heartbeat_at = late;
    cluster.run(15_000);
    assert!(!cluster.planner.is_prepared());
    let kinds: Vec<_> = cluster
        .operator_log()
        .filter(|e| matches!(e.what, OperatorChange::Created(_)))
        .map(|e| e.kind)
        .collect();
    assert_eq!(kinds, [OperatorKind::Replica, OperatorKind::Replica]);
    let why = cluster.planner.explain_store(cluster.now, StoreId(1)).unwrap();
    assert!(matches!(why.kept[0].refusal, scheduler::Refusal::NotPrepared { .. }), "{why:?}");
    cluster.run(6_000);
    assert!(cluster.planner.is_prepared());
    cluster.run_until(30_000, "leaders within one", SimCluster::leaders_within_one);
}

/// A new store is filled with the largest Regions first.
#[test]
fn a_new_store_gets_leaders_from_stores_with_many_small_regions() {
    let mut cluster = SimCluster::new(unlimited(), 7, 4);
    let placement = |n: u64| match n {
        0..900 => (vec![n % 3 + 1, (n + 1) % 3 + 1, (n + 2) % 3 + 1], 64),
        _ => (vec![n % 3 + 1, (n + 1) % 3 + 1, 4], 128),
    };
    cluster.send(Input::Config(Config { region_schedule_limit: 0, ..unlimited() }));
    cluster.add_regions(&(0..1_260).map(placement).collect::<Vec<_>>());
    cluster.run_until(120_000, "leaders within one", SimCluster::leaders_within_one);
}

#[test]
fn leaders_move_to_a_new_store_without_detours() {
    let mut cluster = SimCluster::new(Config { region_schedule_limit: 0, ..unlimited() }, 7, 4);
    let placement = |n: u64| {
        (vec![n % 3 + 1, (n + 1) % 3 + 1, if n.is_multiple_of(2) { 4 } else { (n + 2) % 3 + 1 }], 64)
    };
    cluster.add_regions(&(0..4_800).map(placement).collect::<Vec<_>>());
    cluster.run_until(600_000, "leaders within one", SimCluster::leaders_within_one);
    assert_eq!(cluster.operators_created(), 1_200);
}

#[test]
fn a_move_survives_the_stale_down_time_that_its_new_leader_reports() {
    let config = Config { max_replicas: 2, schedulers: [SchedulerName::BalanceRegion].into(), ..unlimited() };
    let mut cluster = SimCluster::new(config, 7, 3);
    cluster.reports_stale_down_times = true;
    // Store 1 has only leaders, so each move from it begins with a transfer.
    cluster.add_regions(&vec![(vec![1, 2], 64); 12]);
    cluster.run_until(120_000, "sizes even", |c| c.sizes_even() && c.planner.operators().next().is_none());
    let ended = cluster.operator_log().find(|event| matches!(event.what, OperatorChange::Ended(_)));
    assert!(ended.is_none(), "{ended:?}");
}

#[test]
fn many_tiny_regions_are_spread_although_the_sizes_are_even() {
    let mut cluster = SimCluster::new(Config::default(), 7, 9);
    let large = (0..810).map(|n| ((0..3).map(|nth| (n + nth) % 9 + 1).collect(), 256));
    cluster.add_regions(&large.chain(vec![(vec![1, 2, 3], 0); 1_500]).collect::<Vec<_>>());
    cluster.run(300_000);
    let counts = (1..=9).map(|store| cluster.regions.held(StoreId(store)).replicas);
    assert!(counts.max() <= Some(770 * 3 / 2));
    assert_eq!(cluster.moved_bytes, 0, "no data is copied");
    let before = cluster.operators_created();
    cluster.run(60_000);
    assert_eq!(cluster.operators_created(), before, "a quiet cluster stays quiet");
}
