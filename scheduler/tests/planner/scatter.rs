//! Scattering: the Regions of a group are spread evenly over the stores, within the placement rules and the
//! disks.

use std::collections::BTreeMap;

use crate::simulated::{SimCluster, SimLoad};
use scheduler::{
    Cause, ClusterChange, Config, Input, KeyRange, OperatorChange, OperatorKind, OperatorRequest, RangeJob,
    Rate, Refusal, RegionId, RegionReport, SchedulerName, Spread, StoreId, StoreLimit,
};

const REGIONS: u64 = 60;

/// The Regions of a table that was just split: all on the stores 1 to 3, and led by store 1.
fn table(config: Config, stores: u64) -> SimCluster {
    let mut cluster = SimCluster::new(config, 3, stores);
    cluster.add_regions(&vec![(vec![1, 2, 3], 1); REGIONS as usize]);
    cluster.run(1_000);
    cluster
}

/// Without the schedulers that balance, only the scatter moves Regions.
fn quiet() -> Config {
    let mut config = Config::default();
    config.schedulers.retain(|name| !SchedulerName::BALANCE.contains(name));
    config
}

/// Scatters a Region. Returns whether something moves.
fn scatter(cluster: &mut SimCluster, region: u64, group: &str) -> Result<bool, Refusal> {
    let request =
        OperatorRequest::Scatter { region: RegionId(region), group: group.to_owned(), skips_limits: false };
    let started = match cluster.planner.add_operator(cluster.now, request) {
        Ok(_) => Ok(true),
        Err(Refusal::NothingToDo(_)) => Ok(false),
        Err(refusal) => Err(refusal),
    };
    cluster.drain();
    started
}

fn scatter_all(cluster: &mut SimCluster, pause_ms: u64) {
    for region in 1..=REGIONS {
        let started = scatter(cluster, region, "table 1");
        assert!(matches!(started, Ok(_) | Err(Refusal::ScatterQueued(_))), "{started:?}");
        cluster.run(pause_ms);
    }
    cluster.run_until(600_000, "all operators ended", |c| {
        c.planner.operators().next().is_none()
            && !(1..=REGIONS).any(|id| c.planner.is_scatter_awaited(c.now, RegionId(id)))
    });
    assert!(cluster.all_replicated());
}

fn replicas(cluster: &SimCluster) -> BTreeMap<u64, u64> {
    let mut counts: BTreeMap<u64, u64> = cluster.stores.keys().map(|store| (store.0, 0)).collect();
    for peer in cluster.regions.values().flat_map(|region| &region.report.meta.peers) {
        *counts.entry(peer.store.0).or_default() += 1;
    }
    counts
}

fn leaders(cluster: &SimCluster) -> Vec<u64> {
    cluster.leaders().into_values().collect()
}

#[test]
fn a_table_is_scattered_region_by_region() {
    for (config, pause_ms) in [(quiet(), 0), (quiet(), 700), (Config::default(), 0)] {
        let mut cluster = table(config, 6);
        scatter_all(&mut cluster, pause_ms);
        for _ in 0..2 {
            assert_eq!(replicas(&cluster).into_values().collect::<Vec<_>>(), [30; 6]);
            assert_eq!(leaders(&cluster), [10; 6]);
            // The balance leaves it so.
            cluster.run(120_000);
        }
    }
}

/// The balance moves Regions before it is their turn, so the last ones have less choice.
#[test]
fn a_slow_scatter_is_even_beside_the_balance() {
    let mut cluster = table(Config::default(), 6);
    scatter_all(&mut cluster, 700);
    assert_eq!(replicas(&cluster).into_values().collect::<Vec<_>>(), [30; 6]);
    assert!(leaders(&cluster).iter().all(|count| (9..=11).contains(count)), "{:?}", cluster.leaders());
}

/// The causes of the Region's operators after the first `skipped` effects.
fn causes(cluster: &SimCluster, skipped: usize, region: RegionId) -> Vec<Cause> {
    let cause = |effect: &scheduler::Effect| match effect {
        scheduler::Effect::Operator(event) if event.region == region => match &event.what {
            OperatorChange::Created(view) => Some(view.cause),
            OperatorChange::Ended(reason) => panic!("region {region}: {reason}"),
            OperatorChange::StepDone { .. } | OperatorChange::Finished => None,
        },
        _ => None,
    };
    cluster.effects[skipped..].iter().filter_map(cause).collect()
}

#[test]
fn a_scatter_follows_a_move_of_the_balance_at_any_of_its_steps() {
    // The Region has no learner yet, has one, is in a joint state, and has its old replica left.
    for step in ["AddLearner", "EnterJoint", "LeaveJoint", "RemovePeer"] {
        let mut cluster = SimCluster::new(Config::default(), 3, 6);
        cluster.add_regions(&vec![(vec![1, 2, 3], 96); REGIONS as usize]);
        let at_step = |c: &SimCluster| {
            c.planner.operators().find(|it| format!("{:?}", it.steps[it.current]).starts_with(step))
        };
        cluster.run_until(120_000, step, |c| at_step(c).is_some());
        let (moving, skipped) = (at_step(&cluster).unwrap(), cluster.effects.len());
        let region = moving.region;
        assert_eq!(moving.cause, Cause::BalanceSize);
        // No limit has room, and the group already has a Region on the stores 1 to 3.
        let rate = Rate::per_minute(0.001);
        let default_store_limit = StoreLimit { add_peer: rate, remove_peer: rate };
        cluster.send(Input::Config(Config { default_store_limit, ..Config::default() }));
        let idle = (1..=REGIONS).find(|id| causes(&cluster, 0, RegionId(*id)).is_empty()).unwrap();
        assert_eq!(scatter(&mut cluster, idle, "t"), Ok(false));
        for _ in 0..2 {
            let request = OperatorRequest::Scatter { region, group: "t".to_owned(), skips_limits: true };
            assert_eq!(
                cluster.planner.add_operator(cluster.now, request),
                Err(Refusal::ScatterQueued(region))
            );
        }
        assert_eq!(cluster.planner.operator(region).unwrap().id, moving.id);
        cluster.run_until(60_000, "the Region is scattered", |c| {
            !c.planner.is_scatter_awaited(c.now, region) && c.planner.operator(region).is_none()
        });
        assert_eq!(causes(&cluster, skipped, region), [Cause::ScatterRegion], "{step}");
        let stores = cluster.region(region.0).meta.peers.iter().map(|peer| peer.store.0);
        assert_eq!(stores.collect::<std::collections::BTreeSet<_>>(), [4, 5, 6].into(), "{step}");
    }
}

#[test]
fn an_older_plan_of_the_balance_does_not_undo_a_scatter() {
    let mut cluster = SimCluster::new(Config::default(), 3, 6);
    cluster.add_regions(&vec![(vec![1, 2, 3], 96); REGIONS as usize]);
    cluster
        .run_until(120_000, "the balance has a plan", |c| c.planner.operator_count(OperatorKind::Region) > 0);
    let skipped = cluster.effects.len();
    // As the only Region of its group, each one stays where it is.
    for region in 1..=REGIONS {
        let started = scatter(&mut cluster, region, &region.to_string());
        assert!(matches!(started, Ok(false) | Err(Refusal::ScatterQueued(_))), "{started:?}");
    }
    cluster.run(120_000);
    assert!((1..=REGIONS).all(|id| causes(&cluster, skipped, RegionId(id)).is_empty()));
}

#[test]
fn a_scatter_does_not_queue_behind_the_operator_of_a_user() {
    let mut cluster = table(quiet(), 6);
    let request = OperatorRequest::AddPeer { region: RegionId(1), store: StoreId(4) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    assert_eq!(scatter(&mut cluster, 1, "t"), Err(Refusal::OperatorRuns(RegionId(1))));
    assert!(!cluster.planner.is_scatter_awaited(cluster.now, RegionId(1)));
}

#[test]
fn the_operator_has_the_name_that_tidb_waits_for() {
    let mut cluster = table(quiet(), 6);
    assert!(!scatter(&mut cluster, 1, "").unwrap(), "the first one may stay");
    assert!(scatter(&mut cluster, 2, "").unwrap());
    let running = cluster.planner.operator(RegionId(2)).unwrap();
    assert_eq!((running.cause, running.cause.to_string().as_str()), (Cause::ScatterRegion, "scatter-region"));
    assert!(!scatter(&mut cluster, 2, "").unwrap(), "a repeated request is in progress");
    assert_eq!(scatter(&mut cluster, 99, ""), Err(Refusal::UnknownRegion(RegionId(99))));
    assert!(matches!(scatter(&mut cluster, 3, &"x".repeat(1_025)), Err(Refusal::BadRequest(_))));
}

#[test]
fn stores_get_the_floor_or_the_ceiling_of_the_mean() {
    for stores in [4, 5, 7] {
        let mut cluster = table(quiet(), stores);
        scatter_all(&mut cluster, 0);
        let spread = |counts: Vec<u64>| counts.iter().max().unwrap() - counts.iter().min().unwrap();
        assert!(spread(replicas(&cluster).into_values().collect()) <= 1, "{:?}", replicas(&cluster));
        assert!(spread(leaders(&cluster)) <= 1, "{:?}", cluster.leaders());
    }
}

/// Leaders are spread without any snapshot.
#[test]
fn three_stores_only_exchange_leaders() {
    let mut cluster = table(quiet(), 3);
    scatter_all(&mut cluster, 0);
    assert_eq!((leaders(&cluster), cluster.moved_bytes), (vec![20; 3], 0));
}

#[test]
fn each_zone_keeps_one_replica() {
    let mut cluster = SimCluster::new(Config { location_labels: vec!["zone".into()], ..quiet() }, 3, 6);
    for (store, zone) in [(1, "a"), (2, "b"), (3, "c"), (4, "a"), (5, "b"), (6, "c")] {
        cluster.label(store, &[("zone", zone)]);
    }
    cluster.add_regions(&vec![(vec![1, 2, 3], 1); REGIONS as usize]);
    cluster.run(1_000);
    scatter_all(&mut cluster, 0);
    assert_eq!(replicas(&cluster).into_values().collect::<Vec<_>>(), [30; 6]);
    for region in cluster.regions.values() {
        let mut zones: Vec<u64> = region.report.meta.peers.iter().map(|peer| peer.store.0 % 3).collect();
        zones.sort_unstable();
        assert_eq!(zones, [0, 1, 2], "{:?}", region.report.meta);
    }
}

#[test]
fn full_disks_and_stores_without_heartbeats_get_nothing() {
    let mut cluster = SimCluster::new(quiet(), 3, 7);
    cluster.stores.get_mut(&StoreId(6)).unwrap().is_full = true;
    cluster.add_regions(&vec![(vec![1, 2, 3], 1); REGIONS as usize]);
    cluster.run(6_000);
    cluster.kill(7);
    cluster.run(25_000);
    scatter_all(&mut cluster, 0);
    let replicas = replicas(&cluster);
    assert_eq!((replicas[&6], replicas[&7]), (0, 0));
    assert!((1..=5).all(|store| replicas[&store] == 36), "{replicas:?}");
}

/// Stores that may not lead keep the leaders that they have.
#[test]
fn without_another_leader_a_region_stays() {
    let evict_leaders = (1..=3).map(|store| (StoreId(store), vec![KeyRange::default()])).collect();
    let mut cluster = table(Config { evict_leaders, ..quiet() }, 3);
    assert_eq!(scatter(&mut cluster, 1, ""), Ok(false));
}

/// A Region that lacks a replica is repaired first.
#[test]
fn an_unhealthy_region_is_not_scattered() {
    let mut cluster = SimCluster::new(Config { replica_schedule_limit: 0, ..quiet() }, 3, 4);
    cluster.add_regions(&[(vec![1, 2], 1)]);
    cluster.run(1_000);
    let refusal = scatter(&mut cluster, 1, "").unwrap_err();
    assert!(
        refusal.to_string().contains("is not fully replicated"),
        "BR retries after these words: {refusal}"
    );
}

#[test]
fn store_limits_apply_to_regions_with_data_unless_the_client_skips_them() {
    let mut cluster = SimCluster::new(quiet(), 3, 6);
    cluster.add_regions(&vec![(vec![1, 2, 3], 100); 20]);
    cluster.run(1_000);
    let (refused, refusal) =
        (1..=20).find_map(|region| Some((region, scatter(&mut cluster, region, "t").err()?))).unwrap();
    assert!(matches!(refusal, Refusal::ScatterQueued(_)), "{refusal}");
    let request =
        OperatorRequest::Scatter { region: RegionId(refused), group: "t".to_owned(), skips_limits: true };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    assert!(!cluster.planner.is_scatter_awaited(cluster.now, RegionId(refused)));
}

/// A table of 50 Regions with data on the stores 1 to 3, whose scatter was requested once. Other Regions make
/// all stores equal.
fn queued(config: Config) -> SimCluster {
    let mut cluster = SimCluster::new(config, 3, 6);
    let others = (0..50).map(|n| (vec![4 + n % 3, 4 + (n + 1) % 3, 4 + (n + 2) % 3], 96));
    cluster.add_regions(&vec![(vec![1, 2, 3], 96); 50].into_iter().chain(others).collect::<Vec<_>>());
    cluster.run(15_000);
    for region in 1..=50 {
        let started = scatter(&mut cluster, region, "t");
        assert!(matches!(started, Ok(_) | Err(Refusal::ScatterQueued(_))), "{started:?}");
    }
    cluster
}

fn is_over(cluster: &SimCluster) -> bool {
    let planner = &cluster.planner;
    (1..=50)
        .map(RegionId)
        .all(|id| !planner.is_scatter_awaited(cluster.now, id) && planner.operator(id).is_none())
}

#[test]
fn regions_with_data_are_scattered_at_the_pace_of_the_store_limits() {
    for (per_minute, at_least_ms) in [(15.0, 90_000), (2_000.0, 0)] {
        let rate = Rate::per_minute(per_minute);
        let default_store_limit = StoreLimit { add_peer: rate, remove_peer: rate };
        let mut cluster = queued(Config { default_store_limit, ..Config::default() });
        let began = cluster.now;
        let why = cluster.planner.explain_region(cluster.now, RegionId(50)).unwrap().now;
        assert_eq!(why, [Refusal::ScatterQueued(RegionId(50))]);
        cluster.run_until(300_000, "all Regions are scattered", is_over);
        assert!(cluster.now.ms_since(began) >= at_least_ms);
        let count = |is_on: fn(&RegionReport, StoreId) -> bool| -> Vec<u64> {
            let on = |store| (1..=50).filter(|id| is_on(cluster.region(*id), StoreId(store))).count() as u64;
            (1..=6).map(on).collect()
        };
        let replicas = count(|region, store| region.meta.peer_on(store).is_some());
        let leaders = count(|region, store| region.leader.store == store);
        assert!(is_even(&replicas) && is_even(&leaders), "{replicas:?} {leaders:?}");
    }
}

#[test]
fn a_throttled_store_does_not_hold_up_the_queue() {
    let throttled = StoreLimit { add_peer: Rate::per_minute(0.001), ..StoreLimit::default() };
    let mut cluster = queued(Config { store_limits: [(StoreId(6), throttled)].into(), ..quiet() });
    cluster.run_until(300_000, "all Regions are scattered", is_over);
}

#[test]
fn queued_scatters_wait_during_a_halt_and_can_be_cancelled() {
    let mut cluster = queued(Config { halt_scheduling: true, ..quiet() });
    let created = cluster.operators_created();
    cluster.run(60_000);
    assert_eq!(cluster.operators_created(), created);
    cluster.planner.cancel_operator(cluster.now, RegionId(50)).unwrap();
    assert!(!cluster.planner.is_scatter_awaited(cluster.now, RegionId(50)) && !is_over(&cluster));
    cluster.send(Input::CancelAllOperators);
    assert!(is_over(&cluster));
}

#[test]
fn the_hold_on_scattered_regions_is_explained_and_ends_when_a_store_joins() {
    let mut cluster = table(Config::default(), 3);
    scatter_all(&mut cluster, 0);
    let why = |c: &SimCluster| c.planner.explain_region(c.now, RegionId(1)).unwrap().now;
    let held = |c: &SimCluster| {
        let forecast = c.planner.forecast_input(c.now).forecast(&ClusterChange::default(), || true);
        forecast.unwrap().recently_scattered
    };
    assert!(matches!(why(&cluster)[..], [Refusal::RecentlyScattered { .. }]), "{:?}", why(&cluster));
    assert_eq!(held(&cluster), REGIONS);
    cluster.add_store(4);
    cluster.run(1_000);
    assert_eq!((why(&cluster), held(&cluster)), (Vec::new(), 0));
    cluster.run_until(120_000, "the new store has scattered Regions", |c| c.holds_any(4));
}

#[test]
fn a_scattered_region_that_becomes_hot_is_moved() {
    let mut cluster = table(Config::default(), 3);
    scatter_all(&mut cluster, 0);
    let led: Vec<u64> = (1..=REGIONS).filter(|id| cluster.region(*id).leader.store == StoreId(1)).collect();
    for id in led {
        cluster.loads.insert(RegionId(id), SimLoad::reads(1 << 20));
    }
    cluster.run_until(90_000, "the hot store is relieved", |c| {
        c.operator_log().any(|event| event.kind == OperatorKind::HotRegion)
    });
}

/// True when the numbers differ by at most one.
fn is_even(numbers: &[u64]) -> bool {
    let (least, most) = (numbers.iter().min(), numbers.iter().max());
    least.zip(most).is_some_and(|(least, most)| most - least <= 1)
}

#[test]
fn a_range_is_kept_spread_and_the_balance_leaves_it_so() {
    let mut cluster = table(Config::default(), 6);
    let mut config = Config::default();
    config.schedulers.insert(SchedulerName::ScatterRange);
    config.scheduler_settings.scatter_ranges.insert("table".to_owned(), KeyRange::default());
    cluster.send(Input::Config(config));
    let is_spread = |cluster: &SimCluster| {
        is_even(&replicas(cluster).into_values().collect::<Vec<_>>()) && is_even(&leaders(cluster))
    };
    cluster.run_until(600_000, "it is spread", |c| is_spread(c) && c.planner.operators().next().is_none());
    cluster.run(60_000);
    let before = cluster.operators_created();
    cluster.run(120_000);
    assert!(is_spread(&cluster) && cluster.all_replicated());
    assert_eq!(cluster.operators_created(), before, "an even range needs no operator");
}

#[test]
fn a_paused_range_stays_while_another_one_is_spread() {
    let mut cluster = table(quiet(), 6);
    let middle = cluster.region(REGIONS / 2).meta.end_key.clone();
    let mut config = quiet();
    config.schedulers.insert(SchedulerName::ScatterRange);
    config.scheduler_settings.scatter_ranges = BTreeMap::from([
        ("a".to_owned(), KeyRange { end_key: middle.clone(), ..KeyRange::default() }),
        ("b".to_owned(), KeyRange { start_key: middle.clone(), ..KeyRange::default() }),
    ]);
    cluster.send(Input::Config(config));
    cluster.send(Input::PauseScatterRange { range: "a".to_owned(), for_ms: 3_600_000 });
    let has_moved = |c: &SimCluster, is_in_a: bool| {
        let mut metas = c.regions.values().map(|region| &region.report.meta);
        metas.any(|meta| (meta.start_key < middle) == is_in_a && meta.peer_on(StoreId(4)).is_some())
    };
    cluster.run_until(600_000, "a Region of range b has moved", |c| has_moved(c, false));
    cluster.run(60_000);
    assert!(!has_moved(&cluster, true));
    cluster.send(Input::PauseScheduler { scheduler: SchedulerName::ScatterRange, for_ms: 0 });
    cluster.run_until(600_000, "a Region of range a has moved", |c| has_moved(c, true));
}

#[test]
fn a_job_spreads_leaders_and_ends() {
    let mut cluster = table(quiet(), 6);
    let mut config = quiet();
    config.schedulers.insert(SchedulerName::BalanceRange);
    let job = |id| RangeJob {
        id,
        ranges: vec![KeyRange::default()],
        spread: Spread::Leaders,
        timeout_ms: 1_200_000,
    };
    config.scheduler_settings.range_jobs = vec![job(1), job(2)];
    cluster.send(Input::Config(config));
    let jobs_left = |c: &SimCluster| c.planner.config().scheduler_settings.range_jobs.len();
    cluster.run_until(600_000, "both jobs are over", |c| jobs_left(c) == 0);
    assert!(is_even(&leaders(&cluster)), "{:?}", leaders(&cluster));
    let ended =
        cluster.effects.iter().filter(|e| matches!(e, scheduler::Effect::RangeJob { is_over: true, .. }));
    assert_eq!(ended.count(), 2);
}

#[test]
fn the_timeout_of_a_job_counts_from_its_start_under_an_earlier_leader() {
    // Without operators, only the timeout ends the job.
    let mut config = Config { region_schedule_limit: 0, ..quiet() };
    let mut cluster = table(config.clone(), 6);
    let began = cluster.now;
    cluster.run(100_000);
    config.schedulers.insert(SchedulerName::BalanceRange);
    let ranges = vec![KeyRange::default()];
    config.scheduler_settings.range_jobs =
        vec![RangeJob { id: 1, ranges, spread: Spread::Leaders, timeout_ms: 120_000 }];
    cluster.send(Input::Config(config));
    cluster.send(Input::RecordedJob { job: 1, began });
    let is_over = |c: &SimCluster| c.planner.config().scheduler_settings.range_jobs.is_empty();
    cluster.run(10_000);
    assert!(!is_over(&cluster));
    cluster.run_until(30_000, "the job has timed out", is_over);
}

#[test]
fn a_job_runs_although_an_earlier_one_had_its_id() {
    let mut cluster = table(quiet(), 6);
    for spread in [Spread::Learners { on_tiflash: true }, Spread::Replicas { on_tiflash: false }] {
        let mut config = quiet();
        config.schedulers.insert(SchedulerName::BalanceRange);
        let ranges = vec![KeyRange::default()];
        config.scheduler_settings.range_jobs =
            vec![RangeJob { id: 1, ranges, spread, timeout_ms: 1_200_000 }];
        cluster.send(Input::Config(config));
        let is_over = |c: &SimCluster| c.planner.config().scheduler_settings.range_jobs.is_empty();
        cluster.run_until(600_000, "the job is over", is_over);
        cluster.run(2_000);
    }
    assert!(replicas(&cluster).into_values().all(|count| count > 0), "{:?}", replicas(&cluster));
}

/// Scatters all Regions, and lets the stores carry out no command for this time, as a busy TiKV does.
fn scatter_while_busy(cluster: &mut SimCluster, busy_ms: u64) {
    cluster.deaf = true;
    (1..=REGIONS).for_each(|region| _ = scatter(cluster, region, "table 1").unwrap());
    cluster.run(busy_ms);
    cluster.deaf = false;
}

fn no_client_waits(cluster: &SimCluster) -> bool {
    let planner = &cluster.planner;
    !(1..=REGIONS)
        .map(RegionId)
        .any(|id| planner.operator(id).is_some() || planner.is_scatter_awaited(cluster.now, id))
}

#[test]
fn a_scatter_outlasts_a_busy_store() {
    let mut cluster = table(quiet(), 3);
    scatter_while_busy(&mut cluster, 30_000);
    cluster.run_until(20_000, "no client waits", no_client_waits);
    assert_eq!(leaders(&cluster), [20; 3]);
}

#[test]
fn a_scatter_that_fails_is_planned_again_while_its_client_waits() {
    let mut cluster = table(quiet(), 3);
    cluster.store(3).refuses_leaders = true;
    scatter_while_busy(&mut cluster, 0);
    cluster.run_until(120_000, "no client waits", no_client_waits);
    assert_eq!(leaders(&cluster), [30, 30, 0]);
}

#[test]
fn a_scatter_that_keeps_failing_is_left_to_the_balance() {
    let mut cluster = table(quiet(), 4);
    scatter_while_busy(&mut cluster, 900_000);
    assert!(no_client_waits(&cluster));
    cluster.send(Input::Config(Config::default()));
    cluster.run_until(120_000, "all is even", |c| c.leaders_within_one() && c.sizes_even());
}
