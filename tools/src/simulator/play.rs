//! Plays a scenario: the planner of `pd-server` with simulated stores on simulated time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, ensure};
use scheduler::{
    ClusterChange, Config, Forecast, Input, LoadKind, NodeState, OperatorChange, OperatorRequest, Rate,
    RegionId, Step, StoreId,
};
use simulated_stores::{SimCluster, SimGrowth, SimLoad};

use super::dump;
use super::scenario::{
    ClusterPlan, Conditions, GrowthPlan, LoadPlan, Scenario, ScenarioConfig, ScenarioEvent, StoreScenario,
    both, compiled,
};

/// Slow score of a store whose disk hardly works.
const SLOW_SCORE: u64 = 100;
const MIB: u64 = 1 << 20;

/// How a scenario ended.
#[derive(Clone, Debug, Default)]
pub struct Played {
    /// Time from the last event to the last change.
    pub seconds: u64,
    /// Replicas that were created.
    pub replicas: u64,
    /// Replicas among them whose Region had left the store before.
    pub returned: u64,
    pub moved_bytes: u64,
    /// Growth of all stores together. At least this many bytes had to move.
    pub least_bytes: u64,
    pub transfers: u64,
    pub operators: u64,
    /// Conditions that do not hold. Empty: the scenario has passed.
    pub problems: Vec<String>,
    pub samples: Vec<Sample>,
}

/// The stores at one moment.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Seconds since the start.
    pub at_s: u64,
    pub stores: Vec<StoreSample>,
}

#[derive(Clone, Copy, Debug)]
pub struct StoreSample {
    pub store: u64,
    pub bytes: u64,
    pub leaders: u64,
}

struct Simulation<'a> {
    scenario: &'a Scenario,
    cluster: SimCluster,
    samples: Vec<Sample>,
}

/// Plays a scenario to its end. With `dump`, it begins with a copy of a live cluster.
///
/// # Errors
///
/// The scenario or the dump is wrong. A condition that does not hold is no error.
pub fn play(scenario: &Scenario, seed: u64, dump: Option<&Path>) -> Result<Played> {
    let mut config = Config { default_store_limit: both(Rate::UNLIMITED), ..Config::default() };
    scenario.config.apply(&mut config)?;
    let mut cluster = SimCluster::new(config, seed, 0);
    cluster.bandwidth_mib = scenario.cluster.bandwidth_mib.map(u64::from);
    match dump {
        Some(directory) => {
            dump::load(&mut cluster, directory)?;
            configure(&mut cluster, &scenario.config)?;
        }
        None => fill(&mut cluster, &scenario.cluster),
    }
    let before = sizes(&mut cluster);
    let mut simulation = Simulation { scenario, cluster, samples: Vec::new() };
    for event in &scenario.event {
        simulation.run_to(event.at_s);
        simulation.happen(event)?;
    }
    let (cluster, moved_before) = (&simulation.cluster, simulation.cluster.moved_bytes);
    let forecast =
        |_| cluster.planner.forecast_input(cluster.now).forecast(&ClusterChange::default(), || true);
    let forecast = scenario.pass.forecast_percent.map(forecast).transpose()?;
    let mut played = simulation.finish();
    if let Some((forecast, percent)) = forecast.zip(scenario.pass.forecast_percent) {
        check_forecast(&mut played, &forecast, simulation.cluster.moved_bytes - moved_before, percent);
    }
    let grown = sizes(&mut simulation.cluster).into_iter();
    let grown = grown.map(|(store, bytes)| bytes.saturating_sub(before.get(&store).copied().unwrap_or(0)));
    played.least_bytes = grown.sum();
    simulation.count(&mut played);
    check_counts(&mut played, &scenario.pass);
    played.samples = simulation.samples;
    Ok(played)
}

/// Changes the items of the configuration that the scenario names.
fn configure(cluster: &mut SimCluster, changes: &ScenarioConfig) -> Result<()> {
    let mut config = cluster.planner.config().clone();
    changes.apply(&mut config)?;
    cluster.send(Input::Config(config));
    Ok(())
}

/// Adds the stores and Regions of the scenario.
fn fill(cluster: &mut SimCluster, plan: &ClusterPlan) {
    cluster.compression = plan.compression;
    cluster.noise_percent = plan.noise_percent;
    for id in 1..=plan.stores {
        match plan.store.iter().find(|store| store.id == id) {
            Some(store) => join(cluster, store),
            None => cluster.add_store(id),
        }
        let has_labels = plan.store.iter().any(|store| store.id == id && !store.labels.is_empty());
        if plan.zones > 0 && !has_labels {
            let zone = format!("z{}", (id - 1) % plan.zones + 1);
            cluster.label(id, &[("zone", zone.as_str())]);
        }
    }
    let placements: Vec<(Vec<u64>, u64)> =
        (0..plan.regions).map(|nth| (stores_of(plan, nth), size_mib(plan, nth))).collect();
    cluster.add_regions(&placements);
}

/// The stores of a Region, its leader's first. The followers of a leader's Regions are on different stores,
/// except that neighbours hold each Region if there are zones.
fn stores_of(plan: &ClusterPlan, nth: u64) -> Vec<u64> {
    if !plan.on.is_empty() {
        return plan.on.clone();
    }
    let width = if plan.zones > 0 { 1 } else { (plan.stores / plan.replicas.max(1)).max(1) };
    let place = |replica: u64| {
        let shift = if replica == 0 { 0 } else { (nth / plan.stores + replica) % width };
        (nth + replica * width + shift) % plan.stores + 1
    };
    (0..plan.replicas).map(place).collect()
}

fn size_mib(plan: &ClusterPlan, nth: u64) -> u64 {
    let [least, most] = plan.size_mib;
    least + nth * 31 % (most.saturating_sub(least) + 1)
}

fn join(cluster: &mut SimCluster, plan: &StoreScenario) {
    cluster.add_store(plan.id);
    if let Some(store) = cluster.stores.get_mut(&StoreId(plan.id)) {
        store.capacity_bytes = plan.capacity_gib << 30;
        store.other_bytes = plan.other_gib << 30;
    }
    let labels: Vec<(&str, &str)> =
        plan.labels.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    if !labels.is_empty() {
        cluster.label(plan.id, &labels);
    }
}

fn sizes(cluster: &mut SimCluster) -> BTreeMap<StoreId, u64> {
    let stores: Vec<StoreId> = cluster.stores.keys().copied().collect();
    stores.into_iter().map(|store| (store, cluster.regions.held(store).bytes)).collect()
}

impl Simulation<'_> {
    /// Seconds since the start.
    fn seconds(&self) -> u64 {
        // The simulated clock starts at 1 s.
        self.cluster.now.0 / 1_000 - 1
    }

    fn run_to(&mut self, second: u64) {
        while self.seconds() < second {
            self.run_second();
        }
    }

    fn run_second(&mut self) {
        self.cluster.run(1_000);
        let leaders = self.cluster.leaders();
        let stores = sizes(&mut self.cluster).into_iter().map(|(store, bytes)| StoreSample {
            store: store.0,
            bytes,
            leaders: leaders.get(&store).copied().unwrap_or(0),
        });
        let sample = Sample { at_s: self.seconds(), stores: stores.collect() };
        self.samples.push(sample);
    }

    fn happen(&mut self, event: &ScenarioEvent) -> Result<()> {
        let cluster = &mut self.cluster;
        if let Some(changes) = &event.config {
            configure(cluster, changes)?;
        }
        if !event.rules.is_empty() {
            let rules = compiled(&event.rules, self.scenario.cluster.regions)?;
            cluster.send(Input::Rules(rules));
        }
        event.join.iter().for_each(|store| join(cluster, store));
        let named = [&event.remove, &event.kill, &event.revive, &event.slow, &event.stopping];
        for store in named.into_iter().flatten() {
            let known = || cluster.stores.keys().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ");
            ensure!(
                cluster.stores.contains_key(&StoreId(*store)),
                "there is no store {store}, only {}",
                known()
            );
        }
        event.remove.iter().for_each(|store| cluster.set_state(*store, NodeState::Removing));
        event.kill.iter().for_each(|store| cluster.kill(*store));
        event.revive.iter().for_each(|store| cluster.revive(*store));
        for (id, store) in &mut cluster.stores {
            if event.slow.contains(&id.0) {
                store.slow_score = SLOW_SCORE;
            }
            store.is_stopping |= event.stopping.contains(&id.0);
        }
        cluster.deaf = event.commands_lost.unwrap_or(cluster.deaf);
        event.load.iter().for_each(|load| put_load(cluster, load));
        event.growth.iter().for_each(|growth| put_growth(cluster, growth));
        if let Some([first, last]) = event.scatter {
            for region in (first..=last).map(RegionId) {
                let request =
                    OperatorRequest::Scatter { region, group: "scenario".to_owned(), skips_limits: true };
                cluster.send(Input::AddOperator(request));
            }
        }
        if event.new_pd_leader {
            cluster.fail_over(self.samples.len() as u64);
        }
        Ok(())
    }

    /// Runs until all conditions hold and nothing has changed for a while, or the time is over.
    fn finish(&mut self) -> Played {
        let scenario = self.scenario;
        let conditions = &scenario.pass;
        let began = self.seconds();
        let (mut changed, mut effects) = (began, self.cluster.effects.len());
        loop {
            self.run_second();
            let now = self.seconds();
            let is_growing = !self.cluster.growth.is_empty();
            let is_planning = self.cluster.planner.operators().next().is_some();
            if is_growing || is_planning || self.cluster.effects.len() != effects {
                (changed, effects) = (now, self.cluster.effects.len());
            }
            let is_quiet = now - changed >= conditions.quiet_s;
            let is_over = now - began >= conditions.within_s + conditions.quiet_s;
            if !is_quiet && !is_over {
                continue;
            }
            let mut problems = self.problems(conditions);
            if problems.is_empty() && is_quiet || is_over {
                if !is_quiet {
                    problems.push(format!("operators still start after {} s", now - began));
                }
                problems.extend(self.late_drain(began));
                return Played { seconds: changed - began, problems, ..Played::default() };
            }
        }
    }

    /// The problem if the stores in `empty` had data for too long after the second `began`.
    fn late_drain(&self, began: u64) -> Option<String> {
        let conditions = &self.scenario.pass;
        let limit_s = conditions.empty_within_s?;
        let has_data = |store: &StoreSample| store.bytes > 0 && conditions.empty.contains(&store.store);
        let last = self.samples.iter().rfind(|sample| sample.stores.iter().any(has_data))?;
        let seconds = (last.at_s + 1).saturating_sub(began);
        (seconds > limit_s).then(|| format!("the drain took {seconds} s instead of at most {limit_s} s"))
    }

    /// The conditions for the present state that do not hold.
    fn problems(&mut self, conditions: &Conditions) -> Vec<String> {
        let mut problems = Vec::new();
        let mut check = |holds: bool, problem: &dyn Fn() -> String| {
            if !holds {
                problems.push(problem());
            }
        };
        let sizes = sizes(&mut self.cluster);
        let cluster = &self.cluster;
        if conditions.healthy {
            let is_healthy = |id: &RegionId| {
                cluster.planner.explain_region(cluster.now, *id).is_some_and(|why| why.is_healthy)
            };
            let unhealthy = cluster.regions.keys().filter(|id| !is_healthy(id)).count();
            check(unhealthy == 0, &|| format!("{unhealthy} Regions do not satisfy their rules"));
        }
        if let Some(text) = &conditions.why {
            let all =
                cluster.regions.keys().filter_map(|id| cluster.planner.explain_region(cluster.now, *id));
            let unhealthy: Vec<_> = all.filter(|why| !why.is_healthy).collect();
            let other =
                unhealthy.iter().find(|why| !why.now.iter().any(|reason| reason.to_string().contains(text)));
            check(!unhealthy.is_empty() && other.is_none(), &|| {
                format!("the reason is not {text:?}, but {:?}", other.map(|why| &why.now))
            });
        }
        if let Some(wanted) = conditions.short_rules {
            let short = cluster.planner.short_rules(cluster.now).len();
            check(short == wanted, &|| format!("{short} rules lack stores instead of {wanted}"));
        }
        if conditions.even_sizes {
            let up: Vec<u64> = cluster.up_stores().filter_map(|store| sizes.get(&store).copied()).collect();
            let mean = up.iter().sum::<u64>() / (up.len() as u64).max(1);
            let largest = cluster.regions.values().map(|region| region.report.size_bytes).max().unwrap_or(0);
            let off = up.iter().map(|bytes| bytes.abs_diff(mean)).max().unwrap_or(0);
            check(off <= largest.max(mean / 100), &|| {
                format!("a store is {} MiB off the mean of {} MiB", off / MIB, mean / MIB)
            });
        }
        if conditions.even_leaders {
            check(cluster.leaders_best(), &|| format!("uneven leaders: {:?}", cluster.leaders()));
        }
        if let Some(label) = &conditions.apart {
            let shared = regions_that_share(cluster, label);
            check(shared == 0, &|| format!("{shared} Regions have replicas that share a {label}"));
        }
        if let Some(wanted) = conditions.witnesses {
            let peers = cluster.regions.values().map(|region| &region.report.meta.peers);
            let wrong =
                peers.filter(|peers| peers.iter().filter(|peer| peer.is_witness).count() != wanted).count();
            check(wrong == 0, &|| format!("{wrong} Regions do not have {wanted} witnesses"));
        }
        for store in &conditions.empty {
            check(!cluster.holds_any(*store), &|| format!("store {store} has replicas"));
        }
        for store in &conditions.no_leaders {
            let led = cluster.leaders().get(&StoreId(*store)).copied().unwrap_or(0);
            check(led == 0, &|| format!("store {store} leads {led} Regions"));
        }
        for placed in &conditions.placed {
            let [first, last] = placed.regions;
            let regions = cluster.regions.range(RegionId(first)..=RegionId(last));
            let is_elsewhere = |store: StoreId| !placed.stores.contains(&store.0);
            let wrong = regions
                .filter(|(_, region)| region.report.meta.peers.iter().any(|peer| is_elsewhere(peer.store)))
                .count();
            check(wrong == 0, &|| {
                format!(
                    "{wrong} of the Regions {first} to {last} are not only on the stores {:?}",
                    placed.stores
                )
            });
        }
        if let Some([fewest, most]) = conditions.regions {
            let count = cluster.regions.len() as u64;
            check((fewest..=most).contains(&count), &|| {
                format!("{count} Regions instead of {fewest} to {most}")
            });
        }
        let loads = [(LoadKind::Read, conditions.read_percent), (LoadKind::Write, conditions.write_percent)];
        for (kind, limit) in loads {
            let Some(limit) = limit else { continue };
            let is_meant =
                |store: &StoreId| conditions.loads_of.as_ref().is_none_or(|ids| ids.contains(&store.0));
            let loads = cluster.stores.keys().zip(cluster.store_loads(kind));
            let loads: Vec<u64> = loads.filter(|(store, _)| is_meant(store)).map(|(_, load)| load).collect();
            let (highest, sum) = (loads.iter().max().copied().unwrap_or(0), loads.iter().sum::<u64>());
            let percent = highest * 100 * loads.len() as u64 / sum.max(1);
            check(percent <= limit, &|| format!("{kind:?}: a store has {percent} % of the mean load"));
        }
        if let Some(limit) = conditions.disk_percent {
            let used = |(id, bytes): (&StoreId, &u64)| {
                let store = cluster.stores.get(id);
                let (capacity, other) =
                    store.map_or((0, 0), |store| (store.capacity_bytes, store.other_bytes));
                ((bytes / cluster.compression + other) / MIB) * 100 / (capacity / MIB).max(1)
            };
            let fullest = sizes.iter().map(used).max().unwrap_or(0);
            check(fullest <= limit, &|| format!("a disk is {fullest} % full"));
        }
        problems
    }

    fn count(&self, played: &mut Played) {
        let mut left: BTreeSet<(RegionId, StoreId)> = BTreeSet::new();
        for event in self.cluster.operator_log() {
            let OperatorChange::Created(view) = &event.what else { continue };
            played.operators += 1;
            for step in &view.steps {
                match step {
                    Step::AddLearner(peer) => {
                        played.replicas += 1;
                        played.returned += u64::from(left.contains(&(event.region, peer.store)));
                    }
                    Step::RemovePeer(peer) => {
                        left.insert((event.region, peer.store));
                    }
                    _ => {}
                }
            }
        }
        (played.moved_bytes, played.transfers) = (self.cluster.moved_bytes, self.cluster.transfers);
    }
}

fn put_load(cluster: &mut SimCluster, plan: &LoadPlan) {
    let [first, last] = plan.regions;
    let regions = cluster.regions.range(RegionId(first)..=RegionId(last));
    let is_meant = |leader: StoreId| plan.led_by.is_none_or(|store| leader == StoreId(store));
    let regions = regions.filter(|(_, region)| is_meant(region.report.leader.store));
    let load = SimLoad { written: plan.written_mib * MIB, ..SimLoad::reads(plan.read_mib * MIB) };
    let loads: Vec<(RegionId, SimLoad)> = regions.map(|(id, _)| (*id, load)).collect();
    cluster.loads.extend(loads);
}

fn put_growth(cluster: &mut SimCluster, plan: &GrowthPlan) {
    let [first, last] = plan.regions;
    let until = cluster.now.after_ms(plan.for_s * 1_000);
    let growth = SimGrowth { bytes_per_s: plan.mib_per_s * MIB, until, at_end: plan.at_end };
    let regions = cluster.regions.range(RegionId(first)..=RegionId(last));
    cluster.growth.extend(regions.map(|(id, _)| (*id, growth)));
}

/// Number of Regions with two replicas on stores with the same value of a label.
fn regions_that_share(cluster: &SimCluster, label: &str) -> usize {
    let value = |store: &StoreId| {
        let labels = &cluster.stores.get(store)?.labels;
        labels.iter().find(|known| known.key == label).map(|known| known.value.as_str())
    };
    let shares = |stores: Vec<StoreId>| {
        let values: Vec<&str> = stores.iter().filter_map(value).collect();
        values.iter().collect::<BTreeSet<_>>().len() < values.len()
    };
    let regions = cluster.regions.values();
    regions.filter(|region| shares(region.report.meta.peers.iter().map(|peer| peer.store).collect())).count()
}

/// Compares a forecast with the time and the bytes that the moves after it took.
fn check_forecast(played: &mut Played, forecast: &Forecast, moved_bytes: u64, percent: u64) {
    let seconds = forecast.duration.map_or(0, |duration| duration.ms / 1_000);
    for (unit, expected, real) in
        [("s", seconds, played.seconds), ("MiB", forecast.moved_bytes / MIB, moved_bytes / MIB)]
    {
        if expected.abs_diff(real) * 100 > real * percent {
            played.problems.push(format!("the forecast was {expected} {unit}, the moves took {real} {unit}"));
        }
    }
}

/// Checks what was counted during the whole scenario.
fn check_counts(played: &mut Played, conditions: &Conditions) {
    let counts = [
        ("leaders were transferred", played.transfers, conditions.transfers),
        ("operators started", played.operators, conditions.operators),
        ("replicas came back to a store", played.returned, conditions.returned.map(|most| [0, most])),
    ];
    for (what, count, limits) in counts {
        if let Some([fewest, most]) = limits
            && !(fewest..=most).contains(&count)
        {
            played.problems.push(format!("{count} {what}, {fewest} to {most} were expected"));
        }
    }
    if conditions.moved_percent.is_some_and(|limit| played.moved_bytes * 100 > played.least_bytes * limit) {
        let (moved, least) = (played.moved_bytes / MIB, played.least_bytes / MIB);
        played.problems.push(format!("{moved} MiB moved, {least} MiB are enough"));
    }
}
