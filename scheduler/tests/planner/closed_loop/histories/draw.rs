//! Draws a cluster and its history from a seed. Nothing here depends on what the planner does, so the same
//! history can be played with and without the balancing of load.

use std::ops::Range;

use scheduler::{
    ConstraintOp, Input, KeyRange, LabelRule, PlacementRule, RegionLabel, RegionLabels, StoreWeights,
    TargetRole,
};

use super::super::layout::{FIRST_TABLE, Layout, table_key};
use super::super::{set_rules, zone_rule};
use crate::simulated::SimCpu;

/// The workload changes between these seconds, and is steady afterwards.
pub const CHANGES_S: Range<u64> = 120..900;
pub const TABLES: usize = 8;

/// Load that a Region gets for a while, in queries per second.
pub struct Surge {
    /// The index of the Region in the layout.
    pub region: usize,
    pub seconds: Range<u64>,
    pub reads: f64,
    pub writes: f64,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// All load is multiplied by this factor from now on.
    Tide(f64),
    Cpu(u64, SimCpu),
    Join(usize),
    Kill(u64),
    Revive(u64),
    Failover,
    Drain(u64),
    Weigh(u64, StoreWeights),
    /// Other files take this many bytes of the store's disk from now on.
    OtherFiles(u64, u64),
    /// The Regions with these indexes grow by this many bytes per second while the workload changes.
    Grow(Range<usize>, u64),
    /// They lose their data and their load.
    Drop(Range<usize>),
    /// Two TiFlash stores join, and this rule asks for replicas on them.
    TiFlash(PlacementRule),
}

pub struct History {
    pub layout: Layout,
    /// Names the ingredients, for the message of a failure.
    pub about: Vec<String>,
    pub surges: Vec<Surge>,
    pub events: Vec<(u64, Event)>,
    /// The CPU of a usual store.
    pub cpu: SimCpu,
    /// The stores split Regions with more reads per second.
    pub split_reads: f64,
    /// The Regions that a label keeps in place.
    pub pinned: Range<usize>,
    /// A rule keeps all leaders in the first zone.
    pub has_leading_zone: bool,
    /// The stores are so far from their capacity that nothing is worth a copy.
    pub is_idle: bool,
    /// A store cannot serve its share.
    pub is_saturated: bool,
    /// The store that dies for good, and the second in which it does.
    pub death: Option<(u64, u64)>,
    pub rules: Vec<PlacementRule>,
    pub stores: Vec<u64>,
    /// The queries per second of the mean store at the start.
    reads: f64,
    writes: f64,
}

type Ingredient = fn(&mut History);

/// Each ingredient with its probability.
const INGREDIENTS: [(f64, &str, Ingredient); 25] = [
    (0.3, "tide", History::tide),
    (0.3, "bursts", History::bursts),
    (0.3, "sweep", History::sweep),
    (0.4, "shift", History::shift),
    (0.15, "hot row", History::hot_row),
    (0.1, "pinned", History::pin),
    (0.2, "saturated", History::saturate),
    (0.2, "older CPUs", History::older_cpus),
    (0.15, "other work", History::other_work),
    (0.1, "missing CPU time", History::missing_cpu),
    (0.5, "hibernation", |it| it.layout.cluster.hibernates = true),
    (0.2, "splits", |it| it.split_reads = it.reads * it.between(0.05, 0.3)),
    (0.15, "join", History::join),
    (0.2, "restart", History::restart),
    (0.2, "failover", |it| it.at_some_time(Event::Failover)),
    (0.25, "death", History::die),
    (0.3, "drain", History::drain),
    (0.15, "growth", History::grow),
    (0.15, "dropped table", History::drop_table),
    (0.1, "filling disk", History::fill_disk),
    (0.1, "compactions", History::compact),
    (0.3, "policy", History::add_policy),
    (0.1, "weight", History::weigh),
    (0.1, "TiFlash", History::add_tiflash),
    (0.15, "recurring job", History::recur),
];

impl History {
    pub fn draw(seed: u64) -> History {
        let mut history = History::steady(seed);
        if !history.is_idle && history.has(0.1, "all clients wait for a throttled store") {
            history.throttle();
            return history;
        }
        for (probability, name, add) in INGREDIENTS {
            if history.has(probability, name) {
                add(&mut history);
            }
        }
        history
    }

    /// The throttled store has fewer reads than the others, and its reports are noisy.
    fn throttle(&mut self) {
        let part = self.between(0.5, 0.85);
        let mut reads = 0;
        for region in self.layout.regions.iter_mut().filter(|region| region.on[0] == 1) {
            region.reads = (region.reads as f64 * part) as u64;
            reads += region.reads;
        }
        let cores = self.cores() * reads as f64 / self.reads * self.between(0.6, 0.9);
        self.layout.cluster.store(1).cpu.cores = cores;
        self.layout.cluster.noise_percent = self.between(1.0, 6.0) as u64;
        (self.layout.cluster.clients_wait, self.is_saturated) = (true, true);
    }

    fn steady(seed: u64) -> History {
        let mut history = History {
            layout: Layout::new(seed, 1),
            about: Vec::new(),
            surges: Vec::new(),
            events: Vec::new(),
            cpu: SimCpu::default(),
            split_reads: f64::INFINITY,
            pinned: 0..0,
            has_leading_zone: false,
            is_idle: false,
            is_saturated: false,
            death: None,
            rules: Vec::new(),
            stores: Vec::new(),
            reads: 0.0,
            writes: 0.0,
        };
        history.draw_cluster();
        history.draw_load();
        history
    }

    fn draw_cluster(&mut self) {
        let count = if self.has(0.7, "zones") {
            let more = if self.has(0.2, "of unequal size") { self.between(1.0, 3.0) as usize } else { 0 };
            let count = 3 * self.between(2.0, 7.0) as usize + more;
            self.stores = self.layout.stores_in_zones(count);
            self.has_leading_zone = self.has(0.15, "leaders in one zone");
            count
        } else {
            let count = self.between(4.0, 16.0) as usize;
            self.stores = self.layout.stores(count);
            count
        };
        let regions = (count as f64 * self.between(20.0, 50.0)) as usize;
        self.layout.tables(TABLES, regions / TABLES);
        let size_mib = self.between(64.0, 300.0) as u64;
        let spread = if self.has(0.3, "sizes vary") { 1.25 } else { 1.0 };
        for at in 0..self.layout.regions.len() {
            self.layout.regions[at].size_mib = (size_mib as f64 * self.between(1.0 / spread, spread)) as u64;
        }
        self.layout.cluster.wander = self.between(0.05, 0.3);
        self.about.push(format!("{count} stores, {regions} Regions of {size_mib} MiB"));
    }

    /// The steady load, and the first placement.
    fn draw_load(&mut self) {
        self.is_idle = self.has(0.08, "idle");
        self.reads = if self.is_idle { self.between(10.0, 60.0) } else { self.between(8_000.0, 60_000.0) };
        self.writes = self.reads * self.between(0.03, 0.3);
        let leaders: Vec<u64> =
            self.stores.iter().copied().step_by(if self.has_leading_zone { 3 } else { 1 }).collect();
        let (reads, writes) = (self.reads * leaders.len() as f64, self.writes * self.stores.len() as f64);

        let count = self.layout.regions.len();
        if self.has(0.5, "Zipf") {
            self.layout.zipf(reads as u64, self.reads as u64 / 5, |region| &mut region.reads);
            self.layout.zipf(writes as u64, self.writes as u64 / 2, |region| &mut region.writes);
        } else {
            let warm = (count as f64 * self.between(0.2, 1.0)) as usize;
            let regions = self.layout.chance.draw(0..count, warm);
            // Loads are whole queries, and even an idle cluster has some.
            self.layout.warm(regions, (reads as u64 / warm as u64).max(2), writes as u64 / warm as u64);
        }
        let by_load = self.has(0.6, "even at first");
        self.layout.deal_with(0..count, &self.stores, &leaders, by_load);
        self.layout.has_follower_reads = !self.has_leading_zone && self.has(0.15, "follower reads");
        if self.layout.has_follower_reads && self.has_zones() && self.has(0.6, "by zone") {
            self.layout.first_zone_clients = self.between(2.0, 8.0);
        }
        if self.has_leading_zone {
            let leader = zone_rule("default", TargetRole::Leader, 1, ConstraintOp::In, "z0");
            let others = zone_rule("others", TargetRole::Follower, 2, ConstraintOp::NotIn, "z0");
            self.rules = vec![leader, others];
            set_rules(&mut self.layout.cluster, &self.rules);
        }

        let busiest_zone = 3.0 * self.layout.first_zone_clients / (self.layout.first_zone_clients + 2.0);
        self.cpu = SimCpu {
            cores: if self.is_idle { 8.0 } else { self.cores() * busiest_zone * self.between(1.4, 4.0) },
            is_reported_by_region: !self.has(0.3, "no CPU time of Regions"),
            cold_ms: if self.has(0.3, "cold caches") { self.between(5_000.0, 60_000.0) as u64 } else { 0 },
            ..SimCpu::default()
        };
        self.stores.iter().for_each(|store| self.layout.cluster.store(*store).cpu = self.cpu);
    }

    /// All load rises or falls alike, in ramps and steps.
    fn tide(&mut self) {
        let (mut at, mut level) = (self.second(), 1.0);
        while at < CHANGES_S.end {
            let (next, steps) = (self.between(0.3, 2.5), self.between(1.0, 30.0) as u64);
            let ramp =
                (1..=steps).map(|nth| (at + 10 * nth, level + (next - level) * nth as f64 / steps as f64));
            self.events
                .extend(ramp.filter(|(at, _)| *at < CHANGES_S.end).map(|(at, it)| (at, Event::Tide(it))));
            (at, level) = (at + 10 * steps + self.between(20.0, 300.0) as u64, next);
        }
    }

    /// Again and again, a few other Regions get much load for a while.
    fn bursts(&mut self) {
        let (length, count) = (self.between(10.0, 400.0), self.between(1.0, 12.0) as usize);
        let (reads, writes) = self.job();
        self.about.push(format!("of {length:.0} s"));
        let mut at = self.second();
        while at < CHANGES_S.end {
            let seconds = at..CHANGES_S.end.min(at + (length * self.between(0.7, 1.4)) as u64);
            for region in self.layout.chance.draw(0..self.layout.regions.len(), count) {
                self.surges.push(Surge { region, seconds: seconds.clone(), reads, writes });
            }
            at += (length * self.between(1.0, 3.0)) as u64;
        }
    }

    /// A report reads the same Regions of one store again and again.
    fn recur(&mut self) {
        let led = (0..self.layout.regions.len()).filter(|at| self.layout.regions[*at].on[0] == 3);
        let (regions, length) = (led.take(30).collect::<Vec<_>>(), self.between(20.0, 90.0) as u64);
        let reads = self.reads * self.between(0.5, 2.0) / regions.len() as f64;
        for at in (self.second()..CHANGES_S.end - length).step_by(3 * length as usize) {
            let surge =
                |region: &usize| Surge { region: *region, seconds: at..at + length, reads, writes: 0.0 };
            self.surges.extend(regions.iter().map(surge));
        }
    }

    /// Workers go through some tables Region by Region, and then start again.
    fn sweep(&mut self) {
        let (length, workers) = (self.between(1.0, 200.0), self.between(1.0, 9.0) as usize);
        let (reads, writes) = self.job();
        self.about.push(format!("of {length:.0} s for each Region"));
        let regions = self.layout.regions.len() / TABLES * self.between(1.0, 4.0) as usize;
        let start = self.second() as f64;
        for nth in 0.. {
            let at = (start + length * nth as f64 / workers as f64) as u64;
            if at >= CHANGES_S.end {
                break;
            }
            let seconds = at..CHANGES_S.end.min(at + length.ceil() as u64);
            self.surges.push(Surge { region: nth % regions, seconds, reads, writes });
        }
    }

    /// Some Regions of one or two stores get more load for good.
    fn shift(&mut self) {
        let leaders = self.layout.chance.draw(0..self.layout.regions.len(), 2);
        let stores = leaders.iter().take(self.between(1.0, 3.0) as usize);
        let stores: Vec<u64> = stores.map(|at| self.layout.regions[*at].on[0]).collect();
        let led =
            (0..self.layout.regions.len()).filter(|at| stores.contains(&self.layout.regions[*at].on[0]));
        let (led, count) = (led.collect::<Vec<_>>(), self.between(4.0, 30.0) as usize);
        let regions = self.layout.chance.draw(led, count);

        let (reads, writes) = self.job();
        let part = self.between(2.0, 8.0) * stores.len() as f64 / regions.len() as f64;
        let (reads, writes, seconds) = (reads * part, writes * part, self.second()..u64::MAX);
        let surge = |region| Surge { region, seconds: seconds.clone(), reads, writes };
        self.surges.extend(regions.into_iter().map(surge));
    }

    /// One Region gets about as much load as a whole store, for good.
    fn hot_row(&mut self) {
        let region = self.layout.chance.below(self.layout.regions.len() as u64) as usize;
        let (size, seconds) = (self.between(0.5, 3.0), self.second()..u64::MAX);
        let (reads, writes) =
            if self.has(0.7, "read") { (self.reads * size, 0.0) } else { (0.0, self.writes * 3.0 * size) };
        self.surges.push(Surge { region, seconds, reads, writes });
    }

    /// A label keeps the second table in place, and a few of its Regions are busy.
    fn pin(&mut self) {
        self.pinned = self.table(1);
        let (reads, writes) = self.job();
        for region in self.layout.chance.draw(self.pinned.clone(), 5) {
            self.surges.push(Surge { region, seconds: 0..u64::MAX, reads, writes });
        }
        let [start_key, end_key] = [1, 2].map(|nth| table_key(FIRST_TABLE + nth, None));
        let labels = vec![RegionLabel { key: "schedule".to_owned(), value: "deny".to_owned() }];
        let ranges = vec![KeyRange { start_key, end_key }];
        let rule = LabelRule { id: "pinned".to_owned(), labels, ranges, ..LabelRule::default() };
        self.layout.cluster.send(Input::Labels(RegionLabels::new(vec![rule]).unwrap()));
    }

    /// The first store can no longer serve its share.
    fn saturate(&mut self) {
        let cores = if self.is_idle { self.cpu.cores } else { self.cores() * self.between(0.4, 0.95) };
        self.at_some_time(Event::Cpu(1, SimCpu { cores, ..self.cpu }));
        self.is_saturated = true;
    }

    /// Some stores need more time for each query, and have as many more cores.
    fn older_cpus(&mut self) {
        let slowness = self.between(1.2, 1.8);
        for store in self.stores.iter().skip(1).step_by(4) {
            self.layout.cluster.store(*store).cpu =
                SimCpu { slowness, cores: self.cpu.cores * slowness, ..self.cpu };
        }
    }

    /// The third store uses CPU time for no Region, for a while or for good.
    fn other_work(&mut self) {
        let (at, other_cores) = (self.second(), self.cores() * self.between(0.1, 0.8));
        self.events.push((at, Event::Cpu(3, SimCpu { other_cores, ..self.cpu })));
        let end = at + self.between(20.0, 2_000.0) as u64;
        self.events.extend(CHANGES_S.contains(&end).then_some((end, Event::Cpu(3, self.cpu))));
    }

    fn missing_cpu(&mut self) {
        self.layout.cluster.store(4).cpu.is_reported = false;
    }

    fn join(&mut self) {
        let count = self.between(1.0, 4.0) as usize;
        self.at_some_time(Event::Join(if self.has_zones() { 3 } else { count }));
    }

    fn restart(&mut self) {
        let (store, at) = (1 + self.layout.chance.below(self.stores.len() as u64), self.second());
        let back = CHANGES_S.end.min(at + self.between(15.0, 200.0) as u64);
        self.events.extend([(at, Event::Kill(store)), (back, Event::Revive(store))]);
    }

    /// The reads and writes with which a job loads one Region: either or both.
    fn job(&mut self) -> (f64, f64) {
        let reads = self.reads * self.between(0.05, 0.4);
        let writes = self.writes * 3.0 * self.between(0.05, 0.4);
        [(reads, 0.0), (0.0, writes), (reads, writes)][self.layout.chance.below(3) as usize]
    }

    /// The cores that the mean store needs at the start.
    fn cores(&self) -> f64 {
        self.reads * self.layout.regions[0].query_cpu_us as f64 / 1e6
    }

    pub fn has_zones(&self) -> bool {
        !self.layout.cluster.planner.config().location_labels.is_empty()
    }

    /// The indexes of the Regions of the nth table.
    pub fn table(&self, nth: usize) -> Range<usize> {
        let count = self.layout.regions.len() / TABLES;
        nth * count..(nth + 1) * count
    }

    pub fn at_some_time(&mut self, event: Event) {
        let at = self.second();
        self.events.push((at, event));
    }

    pub fn second(&mut self) -> u64 {
        CHANGES_S.start + self.layout.chance.below(CHANGES_S.end - CHANGES_S.start - 60)
    }

    /// A number in this range. Each order of magnitude is equally likely.
    pub fn between(&mut self, least: f64, most: f64) -> f64 {
        least * (most / least).powf(self.layout.chance.part())
    }

    fn has(&mut self, probability: f64, name: &str) -> bool {
        let has = self.layout.chance.part() < probability;
        self.about.extend(has.then(|| name.to_owned()));
        has
    }
}
