//! Figures of the planner alone: memory, CPU time, and how good its plans are. The simulated cluster of the
//! planner's own tests plays the stores, so no server runs. Two runs make the same plans, which the printed
//! checksums show.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use scheduler::{
    ClusterChange, Config, Forecast, IdRange, Input, KeyRange, LabelConstraint, LoadKind, PlacementRule,
    PlacementRules, Planner, Rate, RegionId, RegionLoader, RegionReport, StoreLabel, StoreLimit, TargetRole,
    Time,
};
use simulated_stores::{SimCluster, SimLoad, first_report, key};
use testkit::usage::{cpu_s, resident_bytes};

use super::BenchPlan;
use super::report::{Figure, FigureTarget as Goal};

/// The keys have six digits.
const REGIONS_MAX: u64 = 1_000_000;
/// Each store needs enough Regions for the hot ones among them.
const REGIONS_MIN: u64 = 20_000;
/// Each class of stores holds a part of the key space, so there are as many rule lists.
const CLASSES: u64 = 5;
const STORES_PER_CLASS: u64 = 200;
const STORES: u64 = CLASSES * STORES_PER_CLASS;
const JOINING_STORES: u64 = 100;
/// Each store leads this many Regions with reads. One store in `STORES_PER_HOT` leads twice as many.
const READ_REGIONS: u64 = 10;
const STORES_PER_HOT: u64 = 50;

const HOUR_MS: u64 = 60 * 60 * 1_000;
/// In this time, the planner gets to know all stores and Regions.
const START_MS: u64 = 20_000;
/// Calls of `tick` in which the planner checks each Region once.
const QUIET_TICKS: usize = 1_200;
/// Time between two calls of `tick`, and number of calls after which the stores send heartbeats.
const TICK_MS: u64 = 500;
const TICKS_PER_HEARTBEAT: usize = 10;

const CHANGED_REGIONS: u64 = 5_000;

const MEMORY: &str = "planner_bytes_per_region";
const OF_CLUSTER: [&str; 11] = [
    "planner_hour_s",
    "planner_hot_ratio",
    "planner_quiet_tick_ms",
    "planner_quiet_operators",
    "planner_forecast_s",
    "planner_join_s",
    "planner_moved_ratio",
    "planner_off_target",
    "planner_check_all_s",
    "planner_check_one_us",
    "planner_decision_us",
];

#[derive(Clone, Copy)]
struct SimulatedRegions {
    count: u64,
    /// Number of Regions in each class. The last one may have fewer.
    per_class: u64,
}

/// The place of a Region in its class. The leaders of `STORES_PER_CLASS` neighbours are on different stores.
struct RegionPlace {
    class: u64,
    leader: u64,
    /// Number of earlier Regions with their leader on the same store.
    round: u64,
}

pub fn figures(plan: &BenchPlan) -> Result<Vec<Figure>> {
    let count = plan.regions().clamp(REGIONS_MIN, REGIONS_MAX);
    let regions = SimulatedRegions { count, per_class: count.div_ceil(CLASSES) };
    let mut figures = Vec::new();
    if plan.wants(MEMORY) {
        println!("planner: memory of {count} Regions");
        let value = regions.bytes_per_region()?;
        figures.push(Figure { name: MEMORY, value, unit: "bytes", target: Goal::AtMost(250.0) });
    }
    if OF_CLUSTER.into_iter().any(|name| plan.wants(name)) {
        println!("planner: {count} Regions on {STORES} simulated stores");
        let mut cluster = regions.cluster()?;
        figures.extend(hour(&mut cluster));
        figures.extend(quiet(&mut cluster));
        figures.extend(join(&cluster)?);
        figures.push(check_all(&mut cluster));
        figures.push(check_one(&mut cluster, count)?);
        figures.push(decision(&mut cluster, count)?);
    }
    Ok(figures)
}

impl SimulatedRegions {
    fn place(self, nth: u64) -> RegionPlace {
        let (class, in_class) = (nth / self.per_class, nth % self.per_class);
        RegionPlace { class, leader: in_class % STORES_PER_CLASS, round: in_class / STORES_PER_CLASS }
    }

    /// The stores of a Region, its leader's first, and its size in MiB. Each store of a class has the same
    /// number of replicas and leaders.
    fn placement(self, nth: u64) -> (Vec<u64>, u64) {
        let RegionPlace { class, leader, round } = self.place(nth);
        // The followers are 1 to 99 and 100 to 196 stores further.
        let places = [leader, leader + 1 + round % 99, leader + 100 + round % 97];
        let stores = places.map(|place| place % STORES_PER_CLASS * CLASSES + class + 1);
        // Sizes between 64 and 128 MiB in an order without a pattern.
        let size_mib = 64 + (nth.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40) % 65;
        (stores.to_vec(), size_mib)
    }

    /// Reads of the Region. No Region has more than 0.16 times the mean load of a store.
    fn load(self, nth: u64) -> Option<SimLoad> {
        let RegionPlace { leader, round, .. } = self.place(nth);
        let read_regions =
            if leader.is_multiple_of(STORES_PER_HOT) { 2 * READ_REGIONS } else { READ_REGIONS };
        (round < read_regions).then_some(SimLoad::reads((1 + round % 3) << 19))
    }

    /// One rule for each class.
    fn rules(self) -> Result<PlacementRules> {
        let border = |class: u64| key((class * self.per_class).min(self.count) as usize, self.count as usize);
        let rule = |class: u64| PlacementRule {
            start_key: border(class),
            end_key: border(class + 1),
            label_constraints: vec![LabelConstraint::is("class", &class.to_string())],
            ..PlacementRule::new("pd", &format!("class-{class}"), TargetRole::Voter, 3)
        };
        Ok(PlacementRules::new((0..CLASSES).map(rule).collect(), Vec::new())?)
    }

    /// Memory of a planner that knows the Regions, with all its indexes.
    fn bytes_per_region(self) -> Result<f64> {
        let before = resident_bytes(std::process::id());
        let mut loader = RegionLoader::new(Time(0), self.count as usize);
        for nth in 0..self.count {
            let (stores, size_mib) = self.placement(nth);
            let first_peer = REGIONS_MAX + 1 + nth * stores.len() as u64;
            loader.push(&first_report(nth as usize, self.count as usize, &stores, size_mib, first_peer))?;
        }
        let planner = Planner::with_regions(Config::default(), 0, Time(0), loader.finish());
        let grown = resident_bytes(std::process::id()).saturating_sub(before);
        ensure!(planner.knows_all_keys(), "the planner lacks Regions");
        Ok(grown as f64 / self.count as f64)
    }

    /// A cluster whose planner knows all stores and Regions.
    fn cluster(self) -> Result<SimCluster> {
        let mut cluster = SimCluster::new(Config::default(), 0, STORES);
        // Only Regions that change send heartbeats.
        cluster.region_interval_ms = u64::MAX;
        for id in 1..=STORES {
            let class = class_of(id).to_string();
            cluster.label(id, &[("class", class.as_str())]);
        }
        cluster.send(Input::Rules(self.rules()?));
        cluster.add_regions(&(0..self.count).map(|nth| self.placement(nth)).collect::<Vec<_>>());
        let loads = (0..self.count).filter_map(|nth| Some((RegionId(nth + 1), self.load(nth)?)));
        cluster.loads = loads.collect();
        cluster.run(START_MS);
        ensure!(cluster.planner.knows_all_keys(), "the planner lacks Regions");
        Ok(cluster)
    }
}

fn class_of(store: u64) -> u64 {
    (store - 1) % CLASSES
}

/// An hour in which the planner relieves the stores with too many reads.
fn hour(cluster: &mut SimCluster) -> [Figure; 2] {
    let ratio = |cluster: &SimCluster| {
        let loads = cluster.store_loads(LoadKind::Read);
        let (highest, sum) = (loads.iter().max().copied().unwrap_or(0), loads.iter().sum::<u64>());
        highest as f64 * loads.len() as f64 / sum.max(1) as f64
    };
    println!("planner: an hour, the highest load is {:.2} times the mean", ratio(cluster));
    let before = cpu_s(std::process::id());
    cluster.run(HOUR_MS);
    let value = cpu_s(std::process::id()) - before;
    let mut checksum = DefaultHasher::new();
    cluster.operator_log().for_each(|event| format!("{event:?}").hash(&mut checksum));
    let (operators, checksum) = (cluster.operators_created(), checksum.finish());
    println!("planner: {operators} operators in this hour, checksum {checksum:016x}");
    let unit = "s of CPU, with the stores";
    [
        Figure { name: "planner_hour_s", value, unit, target: Goal::AtMost(10.0) },
        Figure {
            name: "planner_hot_ratio",
            value: ratio(cluster),
            unit: "highest load of a store / mean",
            target: Goal::AtMost(1.1),
        },
    ]
}

/// The periodic work of the planner while nothing changes.
fn quiet(cluster: &mut SimCluster) -> [Figure; 2] {
    println!("planner: {QUIET_TICKS} ticks without a change");
    let operators = cluster.operators_created();
    let mut took_ms = Vec::new();
    while took_ms.len() < QUIET_TICKS {
        took_ms.push(tick_s(cluster, took_ms.len()) * 1e3);
    }
    let started = cluster.operators_created() - operators;
    [
        Figure {
            name: "planner_quiet_tick_ms",
            value: p99(took_ms),
            unit: "ms, p99",
            target: Goal::AtMost(10.0),
        },
        Figure {
            name: "planner_quiet_operators",
            value: started as f64,
            unit: "operators without need",
            target: Goal::AtMost(0.0),
        },
    ]
}

/// Calls `tick` for the `nth` time, and returns how many seconds it took. Now and then, the stores send
/// heartbeats after it.
fn tick_s(cluster: &mut SimCluster, nth: usize) -> f64 {
    cluster.now = cluster.now.after_ms(TICK_MS);
    let began = Instant::now();
    cluster.planner.tick(cluster.now);
    let took_s = began.elapsed().as_secs_f64();
    if (nth + 1).is_multiple_of(TICKS_PER_HEARTBEAT) {
        cluster.step();
    }
    took_s
}

fn p99(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() * 99 / 100]
}

/// The time of all calls of `tick` until each Region is checked, as after a change of all rules.
fn check_all(cluster: &mut SimCluster) -> Figure {
    println!("planner: all Regions are checked");
    cluster.planner.check_soon(cluster.now, vec![KeyRange::default()]);
    let (mut value, mut ticks) = (0.0, 0);
    while cluster.planner.is_checking_regions() {
        value += tick_s(cluster, ticks);
        ticks += 1;
    }
    Figure { name: "planner_check_all_s", value, unit: "s", target: Goal::AtMost(1.0) }
}

/// The last heartbeats of Regions from all over the key space.
fn some_reports(cluster: &SimCluster, count: u64) -> Vec<RegionReport> {
    let ids = (0..CHANGED_REGIONS).map(|nth| nth * (count / CHANGED_REGIONS) + 1);
    ids.map(|id| cluster.region(id).clone()).collect()
}

/// Sends a heartbeat, and returns how many microseconds the planner took.
fn heartbeat_us(cluster: &mut SimCluster, report: &RegionReport) -> Result<f64> {
    let began = Instant::now();
    cluster.planner.handle_region_heartbeat(cluster.now, report)?;
    Ok(began.elapsed().as_secs_f64() * 1e6)
}

/// Heartbeats with a new epoch. The planner changes its index, and finds that each Region still satisfies its
/// rules.
fn check_one(cluster: &mut SimCluster, count: u64) -> Result<Figure> {
    println!("planner: {CHANGED_REGIONS} Regions change");
    let mut took_us = 0.0;
    for mut report in some_reports(cluster, count) {
        report.meta.epoch.conf_ver += 1;
        took_us += heartbeat_us(cluster, &report)?;
    }
    let value = took_us / CHANGED_REGIONS as f64;
    Ok(Figure { name: "planner_check_one_us", value, unit: "us, mean", target: Goal::AtMost(10.0) })
}

/// Heartbeats that lack a follower. The planner chooses a store for a new one, and starts the operator. The
/// simulated stores learn nothing of this, so they cannot run afterwards.
fn decision(cluster: &mut SimCluster, count: u64) -> Result<Figure> {
    println!("planner: {CHANGED_REGIONS} Regions lose a replica");
    // No time passes, so store limits would soon refuse each store.
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    cluster.send(Input::Config(Config { default_store_limit, ..cluster.planner.config().clone() }));
    cluster.send(Input::Ids(IdRange { first: cluster.next_id + 1, count: 2 * CHANGED_REGIONS }));
    let mut took_us = Vec::new();
    for mut whole in some_reports(cluster, count) {
        let mut short = whole.clone();
        let follower = short.meta.peers.iter().position(|peer| peer.id != short.leader.id);
        short.meta.peers.remove(follower.context("a Region has no follower")?);
        short.meta.epoch.conf_ver += 2;
        took_us.push(heartbeat_us(cluster, &short)?);
        let started = cluster.planner.cancel_operator(cluster.now, short.meta.id);
        started.context("the planner has started no repair")?;
        whole.meta.epoch.conf_ver += 3;
        heartbeat_us(cluster, &whole)?;
        while cluster.planner.poll_effect().is_some() {}
    }
    let value = p99(took_us);
    Ok(Figure { name: "planner_decision_us", value, unit: "us, p99", target: Goal::AtMost(100.0) })
}

/// Plans to the end after new stores have joined.
fn join(cluster: &SimCluster) -> Result<[Figure; 4]> {
    println!("planner: {JOINING_STORES} new stores join");
    let labels = |nth: u64| {
        let value = class_of(STORES + 1 + nth).to_string();
        vec![StoreLabel { key: "class".to_owned(), value }]
    };
    let joined = (0..JOINING_STORES).map(labels).collect();
    // A forecast first copies the planner. Without a change, it does little else.
    let (_, copied_s) = forecast(cluster, &ClusterChange::default())?;
    let (plan, forecast_s) = forecast(cluster, &ClusterChange { joined, ..ClusterChange::default() })?;
    let mut checksum = DefaultHasher::new();
    format!("{plan:?}").hash(&mut checksum);
    let (moves, transfers, checksum) = (plan.moves, plan.leader_transfers, checksum.finish());
    println!("planner: {moves} replicas and {transfers} leaders move, checksum {checksum:016x}");
    let received = plan.stores.iter().map(|store| store.after.bytes.saturating_sub(store.before.bytes));
    let least_bytes = received.sum::<u64>().max(1);
    let off_target = (0..CLASSES).map(|class| off_target(&plan, class)).fold(0.0, f64::max);
    let unit = "s of CPU";
    Ok([
        Figure { name: "planner_forecast_s", value: forecast_s, unit, target: Goal::AtMost(5.0) },
        Figure { name: "planner_join_s", value: forecast_s - copied_s, unit, target: Goal::AtMost(3.0) },
        Figure {
            name: "planner_moved_ratio",
            value: plan.moved_bytes as f64 / least_bytes as f64,
            unit: "bytes moved / least possible",
            target: Goal::AtMost(1.02),
        },
        Figure {
            name: "planner_off_target",
            value: off_target,
            unit: "% of a store's target",
            target: Goal::AtMost(1.0),
        },
    ])
}

/// The forecast, and the CPU time that it took in seconds.
fn forecast(cluster: &SimCluster, change: &ClusterChange) -> Result<(Forecast, f64)> {
    let before = cpu_s(std::process::id());
    let forecast = cluster.planner.forecast_input(cluster.now).forecast(change, || true)?;
    Ok((forecast, cpu_s(std::process::id()) - before))
}

/// How far a store of this class is from the mean size of the class in the end, in percent.
fn off_target(plan: &Forecast, class: u64) -> f64 {
    let stores = plan.stores.iter().filter(|store| class_of(store.store.0) == class);
    let bytes: Vec<f64> = stores.map(|store| store.after.bytes as f64).collect();
    let mean = bytes.iter().sum::<f64>() / bytes.len().max(1) as f64;
    bytes.iter().map(|bytes| (bytes - mean).abs() * 100.0 / mean.max(1.0)).fold(0.0, f64::max)
}
