//! Stores that get no leaders: those that users name, those that are slow or about to stop, and those with
//! certain labels. Also stores that get more leaders than others, because users grant them.

use crate::simulated::SimCluster;
use scheduler::{
    Cause, Config, Effect, Input, KeyRange, OperatorChange, OperatorKind, OperatorRequest, Peer, PeerId,
    PeerRole, ProblemKinds, Rate, Refusal, RefusalKind, RegionId, SchedulerName, SchedulerSettings,
    SlowTrend, StoreEvent, StoreId, StoreLabel, StoreLimit,
};

fn unlimited() -> Config {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    Config { default_store_limit, ..Config::default() }
}

fn evicting(stores: &[(u64, KeyRange)]) -> Config {
    let mut schedulers = unlimited().schedulers;
    schedulers.insert(SchedulerName::EvictLeader);
    let evict_leaders = stores.iter().map(|(store, range)| (StoreId(*store), vec![range.clone()])).collect();
    Config { schedulers, evict_leaders, ..unlimited() }
}

/// One more scheduler, with its settings.
fn with(scheduler: SchedulerName, scheduler_settings: SchedulerSettings) -> Config {
    let mut config = Config { scheduler_settings: Box::new(scheduler_settings), ..unlimited() };
    config.schedulers.insert(scheduler);
    config
}

/// Four stores with the same number of leaders.
fn even(regions: u64) -> SimCluster {
    let mut cluster = SimCluster::new(unlimited(), 7, 4);
    let placements: Vec<_> =
        (0..regions).map(|n| (vec![n % 4 + 1, (n + 1) % 4 + 1, (n + 2) % 4 + 1], 20)).collect();
    cluster.add_regions(&placements);
    cluster.run(5_000);
    cluster
}

fn led_by(cluster: &SimCluster, store: u64) -> u64 {
    cluster.leaders().get(&StoreId(store)).copied().unwrap_or_default()
}

fn transfers_to(cluster: &SimCluster, store: u64) -> usize {
    let leads = |step: &scheduler::Step| matches!(step, scheduler::Step::TransferLeader { to, .. } if to.store == StoreId(store));
    let created = cluster.operator_log().filter_map(|event| match &event.what {
        OperatorChange::Created(view) => Some(view),
        _ => None,
    });
    created.filter(|view| view.steps.iter().any(leads)).count()
}

#[test]
fn leaders_leave_the_stores_that_are_named_and_stay_away() {
    let mut cluster = even(80);
    cluster.send(Input::Config(evicting(&[(1, KeyRange::default()), (3, KeyRange::default())])));
    cluster.run_until(30_000, "stores 1 and 3 lead nothing", |c| led_by(c, 1) + led_by(c, 3) == 0);
    assert!(led_by(&cluster, 2).abs_diff(led_by(&cluster, 4)) <= 1, "{:?}", cluster.leaders());
    assert_eq!(transfers_to(&cluster, 1) + transfers_to(&cluster, 3), 0);
    // An election brings one leader back. The store may still get replicas.
    let region = cluster.regions.get_mut(&RegionId(1)).unwrap();
    region.report.leader = *region.report.meta.peer_on(StoreId(1)).unwrap();
    (region.report.term, region.heartbeat_at) = (region.report.term + 1, cluster.now);
    cluster.run(200);
    cluster.run_until(10_000, "it leaves again", |c| led_by(c, 1) == 0);
    let why = cluster.planner.explain_store(cluster.now, StoreId(1)).unwrap();
    assert_eq!(why.refuses_leaders, [Refusal::LeadersEvicted(StoreId(1))]);
    assert!(why.refuses_peers.is_empty() && why.target_size_bytes.is_some(), "{why:?}");
    // A new planner continues the eviction. When the store is no longer named, leaders come back.
    cluster.fail_over(3);
    cluster.run(40_000);
    assert_eq!(led_by(&cluster, 1) + led_by(&cluster, 3), 0);
    cluster.send(Input::Config(unlimited()));
    cluster.run_until(60_000, "leaders within one", SimCluster::leaders_within_one);
}

#[test]
fn only_the_leaders_of_the_named_keys_leave() {
    let mut cluster = even(40);
    // The range covers Regions 11 to 20. Only Regions that lie wholly inside are affected.
    let range = KeyRange { start_key: "k000010".into(), end_key: "k000020".into() };
    cluster.send(Input::Config(evicting(&[(1, range)])));
    cluster.run(30_000);
    let led = cluster.regions.values().filter(|r| r.report.leader.store == StoreId(1));
    let led: Vec<u64> = led.map(|r| r.report.meta.id.0).collect();
    assert!(led.len() >= 7 && led.iter().all(|id| !(11..=20).contains(id)), "{led:?}");
}

#[test]
fn a_paused_eviction_moves_nothing() {
    let mut cluster = even(40);
    cluster.send(Input::PauseScheduler { scheduler: SchedulerName::EvictLeader, for_ms: 60_000 });
    cluster.send(Input::Config(evicting(&[(1, KeyRange::default())])));
    cluster.run(30_000);
    assert_eq!(led_by(&cluster, 1), 10);
    cluster.run_until(60_000, "the pause is over", |c| led_by(c, 1) == 0);
}

#[test]
fn leaders_leave_a_store_that_is_about_to_stop() {
    let mut cluster = even(80);
    let store = cluster.stores.get_mut(&StoreId(2)).unwrap();
    (store.is_stopping, store.heartbeat_at) = (true, cluster.now);
    cluster.run_until(10_000, "store 2 leads nothing", |c| led_by(c, 2) == 0);
    let causes = |cause| {
        let is =
            |change: &OperatorChange| matches!(change, OperatorChange::Created(view) if view.cause == cause);
        cluster.operator_log().filter(|event| is(&event.what)).count()
    };
    assert!((20..=21).contains(&causes(Cause::EvictStoppingStore)));
    let store = cluster.stores.get_mut(&StoreId(2)).unwrap();
    (store.is_stopping, store.heartbeat_at) = (false, cluster.now);
    cluster.run_until(60_000, "leaders within one", SimCluster::leaders_within_one);
}

/// Changes how slow a store is. It reports this at once.
fn set_slow(cluster: &mut SimCluster, store: u64, slow_score: u64, slow_trend: Option<SlowTrend>) {
    let now = cluster.now;
    let store = cluster.stores.get_mut(&StoreId(store)).unwrap();
    (store.slow_score, store.slow_trend, store.heartbeat_at) = (slow_score, slow_trend, now);
}

#[test]
fn slow_stores_lose_their_leaders_up_to_the_ratio_and_get_them_back() {
    let mut cluster = even(80);
    let settings = SchedulerSettings { slow_store_recovery_ms: 60_000, ..SchedulerSettings::default() };
    cluster.send(Input::Config(with(SchedulerName::EvictSlowStore, settings.clone())));
    set_slow(&mut cluster, 1, 100, None);
    cluster.run_until(20_000, "store 1 leads nothing", |c| led_by(c, 1) == 0);
    let (store, scheduler) = (StoreId(1), SchedulerName::EvictSlowStore);
    let why = cluster.planner.explain_store(cluster.now, store).unwrap();
    assert_eq!(why.refuses_leaders, [Refusal::StoreSlow { store, scheduler }]);
    assert_eq!(cluster.planner.evicted_stores().collect::<Vec<_>>(), [(scheduler, store)]);
    // Three tenths of four stores are one store.
    set_slow(&mut cluster, 3, 100, None);
    cluster.run(20_000);
    assert!(led_by(&cluster, 3) >= 20, "{:?}", cluster.leaders());
    cluster
        .send(Input::Config(with(scheduler, SchedulerSettings { slow_stores_per_mille: 500, ..settings })));
    cluster.run_until(20_000, "store 3 leads nothing", |c| led_by(c, 3) == 0);
    set_slow(&mut cluster, 1, 1, None);
    set_slow(&mut cluster, 3, 1, None);
    cluster.run(40_000);
    assert_eq!(led_by(&cluster, 1) + led_by(&cluster, 3), 0, "they may become slow again");
    cluster.run_until(120_000, "leaders within one", SimCluster::leaders_within_one);
    let logged = cluster.effects.iter().filter_map(|effect| match effect {
        Effect::Store(StoreEvent::Slow(id, _)) if *id == store => Some("slow"),
        Effect::Store(StoreEvent::NoLongerSlow(id)) if *id == store => Some("no longer slow"),
        _ => None,
    });
    assert_eq!(logged.collect::<Vec<_>>(), ["slow", "no longer slow"]);
}

#[test]
fn an_eviction_moves_as_many_leaders_as_its_batch_or_the_limit_says() {
    use SchedulerName::{EvictLeader, EvictSlowStore, EvictStoppingStore};
    for scheduler in [EvictLeader, EvictSlowStore, EvictStoppingStore] {
        for (leader_schedule_limit, batch, expected) in [(4, 9, 9), (4, 3, 4), (12, 1, 12), (0, 9, 0)] {
            let mut cluster = even(80);
            // No transfer ends.
            cluster.deaf = true;
            let mut config =
                Config { leader_schedule_limit, ..with(scheduler, SchedulerSettings::default()) };
            let settings = &mut config.scheduler_settings;
            match scheduler {
                EvictLeader => {
                    settings.evict_leader_batch = batch;
                    config.evict_leaders.insert(StoreId(1), vec![KeyRange::default()]);
                }
                EvictSlowStore => settings.evict_slow_store_batch = batch,
                _ => settings.evict_stopping_store_batch = batch,
            }
            cluster.send(Input::Config(config));
            cluster.stores.get_mut(&StoreId(1)).unwrap().is_stopping = scheduler == EvictStoppingStore;
            set_slow(&mut cluster, 1, if scheduler == EvictSlowStore { 100 } else { 1 }, None);
            cluster.run(2_000);
            let running = cluster.planner.operator_count(OperatorKind::Leader);
            assert_eq!(running, expected, "{scheduler}: limit {leader_schedule_limit}, batch {batch}");
        }
    }
}

/// Only one of four stores may lose its leaders because it is slow.
#[test]
fn a_slow_store_that_goes_down_makes_room_for_the_next_one() {
    let mut cluster = even(80);
    let config = with(SchedulerName::EvictSlowStore, SchedulerSettings::default());
    cluster.send(Input::Config(Config { max_store_down_time_ms: 60_000, ..config }));
    set_slow(&mut cluster, 1, 100, None);
    cluster.run_until(20_000, "store 1 leads nothing", |c| led_by(c, 1) == 0);
    cluster.kill(1);
    set_slow(&mut cluster, 3, 100, None);
    cluster.run(20_000);
    assert!(led_by(&cluster, 3) >= 20, "{:?}", cluster.leaders());
    cluster.run_until(120_000, "store 3 leads nothing", |c| led_by(c, 3) == 0);
    assert!(cluster.planner.evicted_stores().eq([(SchedulerName::EvictSlowStore, StoreId(3))]));
}

#[test]
fn when_all_stores_are_slow_they_keep_their_leaders() {
    let mut cluster = even(40);
    let settings = SchedulerSettings { slow_stores_per_mille: 1_000, ..SchedulerSettings::default() };
    cluster.send(Input::Config(with(SchedulerName::EvictSlowStore, settings)));
    for store in 1..=4 {
        set_slow(&mut cluster, store, 100, None);
    }
    cluster.run(60_000);
    assert_eq!(cluster.leaders().values().sum::<u64>(), 40);
    assert!(cluster.planner.operators().next().is_none() && cluster.all_replicated());
}

#[test]
fn a_store_whose_latency_rises_alone_loses_its_leaders() {
    let mut cluster = even(80);
    let settings = SchedulerSettings { slow_trend_recovery_ms: 30_000, ..SchedulerSettings::default() };
    cluster.send(Input::Config(with(SchedulerName::EvictSlowTrend, settings)));
    let trend = |latency, latency_rises, throughput_falls| {
        Some(SlowTrend { latency, latency_rises, throughput_falls })
    };
    for store in 2..=4 {
        // The others lack work, because clients wait for the slow store.
        set_slow(&mut cluster, store, 1, trend(100, false, true));
    }
    set_slow(&mut cluster, 1, 1, trend(900, true, true));
    cluster.run_until(30_000, "store 1 leads nothing", |c| led_by(c, 1) == 0);
    assert!(cluster.planner.evicted_stores().eq([(SchedulerName::EvictSlowTrend, StoreId(1))]));
    set_slow(&mut cluster, 1, 1, trend(105, false, false));
    cluster.run_until(120_000, "leaders within one", SimCluster::leaders_within_one);
}

/// Four stores whose networks are judged. A store recovers after a minute.
fn judging_networks() -> SimCluster {
    let mut cluster = even(80);
    let settings = SchedulerSettings {
        enable_network_slow_store: true,
        slow_store_recovery_ms: 60_000,
        ..SchedulerSettings::default()
    };
    cluster.send(Input::Config(with(SchedulerName::EvictSlowStore, settings)));
    cluster
}

fn report_network(cluster: &mut SimCluster, store: u64, scores: &[(u64, u64)]) {
    let scores = scores.iter().map(|(other, score)| (StoreId(*other), *score)).collect();
    cluster.send(Input::NetworkScores { store: StoreId(store), scores });
}

/// Store 1 reports these scores several times, with 10 s after each report.
fn keep_reporting(cluster: &mut SimCluster, times: usize, scores: &[(u64, u64)]) {
    for _ in 0..times {
        report_network(cluster, 1, scores);
        cluster.run(10_000);
    }
}

fn network_slow_store(cluster: &SimCluster) -> Option<u64> {
    cluster.planner.network_slow_store().map(|slow| slow.store.0)
}

const CUT_OFF: [(u64, u64); 3] = [(2, 100), (3, 100), (4, 100)];

#[test]
fn a_store_with_a_slow_network_gets_no_leaders_then_loses_them_and_recovers() {
    let mut cluster = judging_networks();
    keep_reporting(&mut cluster, 5, &CUT_OFF);
    let why = cluster.planner.explain_store(cluster.now, StoreId(1)).unwrap();
    assert_eq!(why.refuses_leaders, [Refusal::NetworkSlow(StoreId(1))]);
    keep_reporting(&mut cluster, 1, &[]);
    keep_reporting(&mut cluster, 5, &CUT_OFF);
    keep_reporting(&mut cluster, 3, &[(2, 100), (3, 100), (4, 90)]);
    assert_eq!(led_by(&cluster, 1), 20, "five of the worst reports since the last good one move no leader");
    keep_reporting(&mut cluster, 1, &CUT_OFF);
    assert_eq!((led_by(&cluster, 1), cluster.planner.evicted_stores().count()), (0, 0));

    keep_reporting(&mut cluster, 5, &[]);
    keep_reporting(&mut cluster, 1, &[(2, 5), (3, 5)]);
    // One slow connection does not count, because the other store may cause it.
    keep_reporting(&mut cluster, 6, &[(2, 100), (3, 1)]);
    assert_eq!(led_by(&cluster, 1), 0, "the time of the recovery began again");
    keep_reporting(&mut cluster, 1, &[]);
    cluster.run_until(60_000, "leaders within one", SimCluster::leaders_within_one);
}

#[test]
fn a_slow_connection_is_blamed_on_the_end_with_more_delays() {
    let blamed = |of_second: &[(u64, u64)], of_first: &[(u64, u64)]| {
        let mut cluster = judging_networks();
        report_network(&mut cluster, 2, of_second);
        report_network(&mut cluster, 1, of_first);
        network_slow_store(&cluster)
    };
    assert_eq!(blamed(&[(1, 100)], &[(2, 100)]), None, "either end may be slow");
    assert_eq!(blamed(&[(1, 100)], &[(2, 100), (3, 10), (4, 9)]), None);
    assert_eq!(blamed(&[(1, 100)], &[(2, 100), (3, 10), (4, 10)]), Some(1));
    assert_eq!(blamed(&[(1, 95)], &[(2, 50), (3, 10), (4, 10)]), Some(1), "one end is enough");
    assert_eq!(blamed(&[(1, 94)], &[(2, 94), (3, 94), (4, 94)]), None, "no connection is slow");
    assert_eq!(blamed(&[(1, 100), (3, 100), (4, 100)], &CUT_OFF), Some(2), "only one store");
    assert_eq!(blamed(&[], &[(1, 100), (2, u64::MAX), (3, 100), (77, 100)]), None, "two other stores");
    assert_eq!(blamed(&[], &[(2, u64::MAX), (3, u64::MAX), (4, u64::MAX)]), Some(1));
}

#[test]
fn a_connection_to_a_stopped_store_does_not_count() {
    let mut cluster = judging_networks();
    cluster.kill(2);
    cluster.run(30_000);
    report_network(&mut cluster, 1, &[(2, 100), (3, 10), (4, 10)]);
    assert_eq!(network_slow_store(&cluster), None);
}

#[test]
fn networks_are_judged_only_while_the_setting_and_the_scheduler_are_on() {
    let mut cluster = judging_networks();
    let scheduler = SchedulerName::EvictSlowStore;
    cluster.send(Input::PauseScheduler { scheduler, for_ms: 10_000 });
    keep_reporting(&mut cluster, 1, &CUT_OFF);
    assert_eq!(network_slow_store(&cluster), None);
    let on = cluster.planner.config().clone();
    for off in [unlimited(), Config { schedulers: [].into(), ..on.clone() }] {
        cluster.send(Input::Config(on.clone()));
        keep_reporting(&mut cluster, 1, &CUT_OFF);
        assert_eq!(network_slow_store(&cluster), Some(1));
        cluster.send(Input::Config(off));
        keep_reporting(&mut cluster, 2, &CUT_OFF);
        assert_eq!(network_slow_store(&cluster), None);
    }
}

#[test]
fn a_label_rejects_leaders_and_its_scheduler_moves_the_present_ones_away() {
    let mut cluster = even(80);
    cluster.label(1, &[("zone", "z1")]);
    let label = StoreLabel { key: "zone".into(), value: "z1".into() };
    let settings = SchedulerSettings { reject_leaders: vec![label], ..SchedulerSettings::default() };
    cluster.send(Input::Config(Config { scheduler_settings: Box::new(settings.clone()), ..unlimited() }));
    cluster.run(30_000);
    assert_eq!(led_by(&cluster, 1), 20);
    let why = cluster.planner.explain_store(cluster.now, StoreId(1)).unwrap();
    let label = "zone=z1".to_owned();
    assert_eq!(why.refuses_leaders, [Refusal::LeadersRejected { store: StoreId(1), label }]);
    cluster.send(Input::Config(with(SchedulerName::Label, settings)));
    cluster.run_until(30_000, "store 1 leads nothing", |c| led_by(c, 1) == 0);
}

#[test]
fn granted_leaders_gather_on_their_store_and_stay() {
    let mut cluster = even(80);
    let grant_leaders = [(StoreId(2), vec![KeyRange::default()])].into();
    let settings = SchedulerSettings { grant_leaders, ..SchedulerSettings::default() };
    cluster.send(Input::Config(with(SchedulerName::GrantLeader, settings)));
    // The store has a replica of three quarters of the Regions.
    cluster.run_until(60_000, "store 2 leads all that it can", |c| led_by(c, 2) == 60);
    cluster.run(60_000);
    assert_eq!(led_by(&cluster, 2), 60);
    let why = cluster.planner.explain_store(cluster.now, StoreId(2)).unwrap();
    assert_eq!(why.keeps_leaders, [Refusal::LeadersGranted(StoreId(2))]);
    cluster.send(Input::Config(unlimited()));
    cluster.run_until(60_000, "leaders within one", SimCluster::leaders_within_one);
}

#[test]
fn a_store_with_an_exclusive_label_takes_nothing_unless_somebody_asks() {
    for label in ["engine", "exclusive", "$mode"] {
        let mut cluster = even(40);
        cluster.add_store(5);
        cluster.label(5, &[("zone", "z1"), (label, "x")]);
        // A repair that could only use store 5, and the balance.
        cluster.add_store(6);
        cluster.kill(6);
        cluster.run(30_000);
        assert!(!cluster.holds_any(5), "{label}");
        let why = cluster.planner.explain_store(cluster.now, StoreId(5)).unwrap();
        let reported = Refusal::Exclusive { store: StoreId(5), label: format!("{label}=x") };
        assert_eq!((&why.refuses_peers[..], why.target_size_bytes), (&[reported.clone()][..], None));
        assert_eq!(why.refuses_leaders, [reported]);
        let region = RegionId(1);
        cluster.send(Input::AddOperator(OperatorRequest::AddLearner { region, store: StoreId(5) }));
        cluster.run(60_000);
        let peer = cluster.region(1).meta.peer_on(StoreId(5)).copied();
        assert_eq!(peer.map(|peer| peer.role), Some(PeerRole::Learner), "it stays");
    }
}

#[test]
fn learners_on_an_exclusive_store_are_left_alone_and_fill_no_voters_place() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash")]);
    cluster.add_regions(&[(vec![1, 2, 3], 10), (vec![1, 2], 10)]);
    for region in cluster.regions.values_mut() {
        region.report.meta.peers.push(Peer::learner(PeerId(900 + region.report.meta.id.0), StoreId(9)));
    }
    cluster.run(30_000);
    for id in 1..=2 {
        let peers = &cluster.region(id).meta.peers;
        let learners = peers.iter().filter(|peer| peer.role == PeerRole::Learner);
        assert_eq!(learners.map(|peer| peer.store).collect::<Vec<_>>(), [StoreId(9)]);
        assert_eq!(peers.len(), 4, "{peers:?}");
        let view = cluster.planner.reader().get_by_id(RegionId(id)).unwrap();
        let fit = cluster.planner.region_fit(cluster.now, &view);
        assert!(!fit.kinds().has(ProblemKinds::UNPLACED), "{fit:?}");
    }
    // Its drain ends.
    cluster.set_state(9, scheduler::NodeState::Removing);
    cluster.run_until(60_000, "store 9 is a tombstone", |c| c.tombstones.contains(&StoreId(9)));
}

#[test]
fn a_cluster_without_a_common_store_left_says_so() {
    let mut cluster = SimCluster::new(unlimited(), 7, 2);
    cluster.add_store(3);
    cluster.label(3, &[("exclusive", "reporting")]);
    cluster.add_regions(&[(vec![1, 2], 10)]);
    cluster.run(10_000);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    let Some(Refusal::NoTarget { because, .. }) = why.now.last() else { panic!("{why:?}") };
    assert!(because.contains(&(RefusalKind::Exclusive, 1)), "{because:?}");
}

#[test]
fn a_witness_passes_the_leadership_on_to_a_full_replica() {
    let mut cluster = even(8);
    // Otherwise, the rule checker would transfer the leadership first.
    cluster.send(Input::PauseChecker { checker: scheduler::CheckerName::Rule, for_ms: 600_000 });
    let region = cluster.regions.get_mut(&RegionId(1)).unwrap();
    let leader = region.report.leader.id;
    for peer in region.report.meta.peers.iter_mut().filter(|peer| peer.id == leader) {
        peer.is_witness = true;
    }
    region.report.leader.is_witness = true;
    region.report.meta.epoch.conf_ver += 1;
    region.heartbeat_at = cluster.now;
    cluster.run(20_000);
    assert!(cluster.region(1).leader.is_witness, "without the scheduler, it keeps leading");
    let scheduler = SchedulerName::TransferWitnessLeader;
    cluster.send(Input::Config(with(scheduler, SchedulerSettings::default())));
    cluster.run_until(10_000, "a full replica leads", |c| !c.region(1).leader.is_witness);
    assert_eq!(cluster.region(1).meta.peers.iter().filter(|peer| peer.is_witness).count(), 1);
}

#[test]
fn large_regions_are_evicted_although_many_small_ones_stay() {
    let mut config = evicting(&[(1, KeyRange { start_key: "k000300".into(), end_key: "".into() })]);
    config.schedulers.remove(&SchedulerName::BalanceLeader);
    let mut cluster = SimCluster::new(config, 7, 3);
    let placements: Vec<_> = (0..310).map(|n| (vec![1, 2, 3], if n < 300 { 64 } else { 128 })).collect();
    cluster.add_regions(&placements);
    cluster.run_until(60_000, "the large Regions have left", |c| led_by(c, 1) == 300);
}

#[test]
fn small_ranges_are_found_among_thousands_of_regions() {
    let range = |first: u64| KeyRange {
        start_key: format!("k{first:06}").into(),
        end_key: format!("k{:06}", first + 5).into(),
    };
    let ranges = vec![range(500), range(1_500)];
    let evicts = Config { evict_leaders: [(StoreId(1), ranges.clone())].into(), ..evicting(&[]) };
    let grant_leaders = [(StoreId(2), ranges)].into();
    let grants =
        with(SchedulerName::GrantLeader, SchedulerSettings { grant_leaders, ..SchedulerSettings::default() });
    for mut config in [evicts, grants] {
        config.schedulers.remove(&SchedulerName::BalanceLeader);
        let mut cluster = SimCluster::new(config, 7, 3);
        cluster.add_regions(&vec![(vec![1, 2, 3], 64); 2_000]);
        cluster.run_until(60_000, "both ranges have left", |c| led_by(c, 1) == 1_990);
    }
}
