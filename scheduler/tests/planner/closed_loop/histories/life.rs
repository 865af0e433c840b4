//! The ingredients that change the stores, the data and the rules instead of the load.

use scheduler::{Config, Input, LabelConstraint, PlacementRule, StoreWeights, TargetRole, Weight};

use super::super::layout::{FIRST_TABLE, table_key};
use super::super::set_rules;
use super::draw::{CHANGES_S, Event, History, TABLES};

/// A store counts as down after this many seconds, which is longer than any restart.
pub const DOWN_S: u64 = 240;

impl History {
    /// The second store dies for good.
    pub fn die(&mut self) {
        self.configure(|config| config.max_store_down_time_ms = DOWN_S * 1_000);
        let at = self.between(CHANGES_S.start as f64, (CHANGES_S.end - DOWN_S) as f64) as u64;
        self.events.retain(|(_, event)| !matches!(event, Event::Kill(_) | Event::Revive(_)));
        self.events.push((at, Event::Kill(2)));
        self.death = Some((2, at));
    }

    /// Up to a third of the stores are removed, often while another one is being repaired. Enough stay in
    /// each zone for the loss of one more.
    pub fn drain(&mut self) {
        let count = self.stores.len().saturating_sub(if self.has_zones() { 6 } else { 4 });
        let count = count.min(self.stores.len() / 3);
        let at = self.second();
        let at = self.death.map_or(at, |(_, died)| at.min(died + DOWN_S));
        self.events.extend(self.stores.iter().rev().take(count).map(|store| (at, Event::Drain(*store))));
    }

    pub fn grow(&mut self) {
        let bytes_per_s = self.between(100_000.0, 600_000.0) as u64;
        self.at_some_time(Event::Grow(self.table(5), bytes_per_s));
    }

    /// The last table is dropped, and its Regions soon merge.
    pub fn drop_table(&mut self) {
        self.configure(|config| config.split_merge_interval_ms = 120_000);
        self.at_some_time(Event::Drop(self.table(TABLES - 1)));
    }

    /// A log grows on the third store until it leaves room for only a part of the replicas.
    pub fn fill_disk(&mut self) {
        let (held, at) = (self.held_bytes(3), self.second());
        let capacity = self.layout.cluster.store(3).capacity_bytes as f64;
        let most = capacity * 0.8 - held * self.between(0.7, 0.95);
        let step = |nth: u64| (at + nth * 6, Event::OtherFiles(3, (most * nth as f64 / 10.0) as u64));
        self.events.extend((1..=10).map(step));
    }

    /// The first store is nearly at `low-space-ratio`, and beyond it for up to a minute at a time.
    pub fn compact(&mut self) {
        let capacity = self.held_bytes(1) * 2.0;
        self.layout.cluster.store(1).capacity_bytes = (capacity * 10.0) as u64;
        let (usual, mut at) = (capacity * 7.2, self.second());
        self.layout.cluster.store(1).other_bytes = usual as u64;
        while at < CHANGES_S.end {
            let (more, end) = (capacity * self.between(0.1, 0.6), at + self.between(20.0, 60.0) as u64);
            let used = |bytes: f64| Event::OtherFiles(1, bytes as u64);
            self.events.extend([(at, used(usual + more)), (end, used(usual))]);
            at = end + self.between(15.0, 90.0) as u64;
        }
    }

    /// Half of the tables have a placement policy without location labels, as TiDB writes it by default.
    pub fn add_policy(&mut self) {
        if !self.has_leading_zone {
            self.write_default_rule();
            let rule = PlacementRule::new("pd", "policy", TargetRole::Voter, 3);
            self.rules.push(PlacementRule { index: 1, is_override: true, ..for_tables(rule, 2, 6) });
            set_rules(&mut self.layout.cluster, &self.rules);
        }
    }

    pub fn weigh(&mut self) {
        let [leader, region] = [0.4, 0.6].map(|least| Weight::from_f64(self.between(least, 1.5)));
        self.at_some_time(Event::Weigh(4, StoreWeights { leader, region }));
    }

    pub fn add_tiflash(&mut self) {
        self.write_default_rule();
        let rule = PlacementRule {
            label_constraints: vec![LabelConstraint::is("engine", "tiflash")],
            ..PlacementRule::new("tiflash", "replicas", TargetRole::Learner, 1)
        };
        self.at_some_time(Event::TiFlash(for_tables(rule, 3, 5)));
    }

    fn write_default_rule(&mut self) {
        if self.rules.is_empty() {
            let location_labels = self.layout.cluster.planner.config().location_labels.clone();
            let rule = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
            self.rules.push(PlacementRule { location_labels, ..rule });
        }
    }

    /// The space that the store's first replicas take on its disk.
    fn held_bytes(&self, store: u64) -> f64 {
        let held = self.layout.regions.iter().filter(|region| region.on.contains(&store));
        (held.map(|region| region.size_mib << 20).sum::<u64>() / self.layout.cluster.compression) as f64
    }

    fn configure(&mut self, change: impl FnOnce(&mut Config)) {
        let mut config = self.layout.cluster.planner.config().clone();
        change(&mut config);
        self.layout.cluster.send(Input::Config(config));
    }
}

/// Limits a rule to the tables from the nth `first` up to the nth `end`.
fn for_tables(rule: PlacementRule, first: u64, end: u64) -> PlacementRule {
    let [start_key, end_key] = [first, end].map(|nth| table_key(FIRST_TABLE + nth, None));
    PlacementRule { start_key, end_key, ..rule }
}
