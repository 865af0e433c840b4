//! Explains one table: its rows and indexes, its spread over the stores, and its hottest Regions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::{RuleList, Step, TablePart, TableRow, TableStore, WhyTable};
use bytes::Bytes;
use input::key_text::Table;
use input::number_text::{bytes, count, grouped};
use scheduler::{
    KeyRange, PlacementRules, RegionCursor, RegionId, RegionReader, RegionRef, RuleName, StoreId, Time,
};

use super::sum::{Sum, Summed};
use super::{Names, Part, TableInfo};

pub const RULES_MAX: usize = 20;
/// TiDB allows 64 indexes by default, but dropped ones can leave Regions behind.
const PARTS_MAX: usize = 100;

/// The Regions of a table at one moment.
pub struct TableFacts {
    info: Arc<TableInfo>,
    summed: Summed,
    counts: Counts,
    /// The keys of the table or its partitions, in key order.
    pub ranges: Vec<KeyRange>,
    /// The rules that apply to these keys.
    pub rules: Vec<RuleName>,
    /// A Region that has the first keys of the table or a partition but starts outside, and its first key.
    foreign: Option<(RegionId, Bytes)>,
}

#[derive(Default)]
struct Counts {
    all: Sum,
    parts: BTreeMap<Part, Sum>,
    stores: BTreeMap<StoreId, OnStore>,
    /// For each kind of load, the highest rate and its Region.
    hottest: [(f64, RegionId); 3],
}

#[derive(Default)]
struct OnStore {
    replicas: Sum,
    leaders: Sum,
}

impl Counts {
    fn add(&mut self, region: &RegionRef<'_>, part: Part, now: Time) {
        let sum = Sum::of(region, now);
        self.all.add(&sum);
        self.parts.entry(part).or_default().add(&sum);
        let leader = region.leader().store;
        for peer in region.peers() {
            let store = self.stores.entry(peer.store).or_default();
            store.replicas.add(&sum);
            if peer.store == leader {
                store.leaders.add(&sum);
            }
        }
        for (hottest, rate) in self.hottest.iter_mut().zip(sum.rates) {
            if rate > hottest.0 {
                *hottest = (rate, region.id());
            }
        }
    }

    /// Such as `it is on 6 stores, with 18 to 22 replicas and 0 to 9 leaders on each`. `None` without Regions.
    fn spread(&self) -> Option<String> {
        let range = |number: fn(&OnStore) -> u64, noun: &str| {
            let (least, most) =
                (self.stores.values().map(number).min()?, self.stores.values().map(number).max()?);
            Some(if least == most {
                count(most, noun)
            } else {
                format!("{} to {} {noun}s", grouped(least), grouped(most))
            })
        };
        let replicas = range(|store| store.replicas.regions, "replica")?;
        let leaders = range(|store| store.leaders.regions, "leader")?;
        Some(format!(
            "it is on {}, with {replicas} and {leaders} on each",
            count(self.stores.len() as u64, "store")
        ))
    }
}

impl TableFacts {
    /// Reads all Regions of the table, until `should_continue` returns false.
    pub fn read(
        info: Arc<TableInfo>,
        reader: &RegionReader,
        rules: &PlacementRules,
        now: Time,
        mut should_continue: impl FnMut() -> bool,
    ) -> TableFacts {
        let (mut counts, mut ranges, mut applied) = (Counts::default(), Vec::new(), Vec::new());
        let mut foreign: Option<(RegionId, Bytes)> = None;
        let (mut start, mut end) = (Vec::<u8>::new(), Vec::<u8>::new());
        let ids: BTreeSet<Table> = info.ids().collect();
        for &table in &ids {
            let (first, after) = (table.start_key(), table.end_key());
            let batches = RegionCursor::new(&first, &after).without_overlaps(&first).batches(reader);
            for batch in batches.take_while(|_| should_continue()) {
                for region in batch.regions() {
                    region.copy_start_key(&mut start);
                    region.copy_end_key(&mut end);
                    counts.add(&region, info.part(table, &start, &end), now);
                }
            }

            // Under its own ID, a partitioned table usually has no data.
            if table != info.table || info.partitions.is_empty() {
                applied.extend(rules.names_within(&first, &after));
                let head = reader.region_ref(&first, |region| (region.id(), region.start_key()));
                foreign =
                    foreign.or(head.filter(|(_, key)| Table::of(key).is_none_or(|it| !ids.contains(&it))));
                ranges.push(KeyRange { start_key: first.into(), end_key: after.into() });
            }
        }
        let mut seen = BTreeSet::new();
        applied.retain(|name| seen.insert(*name));
        let name = |(group, id): (&str, &str)| RuleName { group_id: group.to_owned(), id: id.to_owned() };
        let rules = applied.into_iter().map(name).collect();
        TableFacts { summed: Summed::new(&info, &counts.all, reader), info, counts, ranges, rules, foreign }
    }

    /// The keys whose names [`Self::explain`] needs.
    pub fn keys_to_name(&self) -> Vec<Vec<u8>> {
        let mut keys = self.summed.keys_to_name();
        keys.extend(self.foreign.as_ref().map(|(_, key)| key.to_vec()));
        keys
    }

    pub fn explain(&self, names: &Names, rules: RuleList, as_of_ms: u64) -> WhyTable {
        let table = self.summed.row(names);
        let (mut lines, mut regions) = (Vec::from_iter(self.counts.spread()), Vec::new());
        for (at, kind) in ["writes", "reads", "queries"].into_iter().enumerate() {
            let (rate, region) = self.counts.hottest[at];
            if rate >= 1.0 {
                let percent = (100.0 * rate / self.counts.all.rates[at]).round();
                lines.push(format!(
                    "its hottest region for {kind} is region {region}, with {percent} % of them"
                ));
                regions.push(region.0);
            }
        }

        if let Some((region, key)) = &self.foreign {
            let owner = names.table(key).unwrap_or_else(|| "no table".to_owned());
            lines.push(format!("it begins inside region {region}, whose size and load count for {owner}"));
            regions.push(region.0);
        }
        if table.shared {
            lines.push("its last region also holds later tables, whose size and load count here".to_owned());
        }
        if self.info.name.is_none() {
            lines.push("no TiDB has named it, so it may be dropped, or one partition of a table".to_owned());
        }
        if self.rules.len() > RULES_MAX {
            lines.push(format!(
                "{} apply to it, of which {RULES_MAX} are listed",
                count(self.rules.len() as u64, "rule")
            ));
        }

        let mut seen = BTreeSet::new();
        regions.retain(|region| seen.insert(*region));
        let steps: Vec<Step> = regions.iter().map(Step::why_region).collect();
        let (summary, parts, stores) = (summary(&table), self.parts(), self.stores());
        WhyTable { as_of_ms, table, summary, lines, parts, stores, rules, next: Step::actions(&steps), steps }
    }

    fn parts(&self) -> Vec<TablePart> {
        let mut parts: Vec<(&Part, &Sum)> = self.counts.parts.iter().collect();
        parts.sort_by_key(|(_, sum)| Reverse(sum.bytes));
        let named = |(part, sum): (&Part, &Sum)| {
            let name = match part {
                Part::Rows => "rows".to_owned(),
                Part::Index(id) => format!("index {}", self.info.index_name(*id)),
                Part::Mixed => "mixed".to_owned(),
            };
            TablePart { name, totals: sum.totals() }
        };
        parts.into_iter().take(PARTS_MAX).map(named).collect()
    }

    fn stores(&self) -> Vec<TableStore> {
        let row = |(id, store): (&StoreId, &OnStore)| TableStore {
            id: id.0,
            replicas: store.replicas.regions,
            leaders: store.leaders.regions,
            bytes: store.replicas.bytes,
            load: store.leaders.load(),
        };
        let mut stores: Vec<TableStore> = self.counts.stores.iter().map(row).collect();
        stores.sort_by_key(|it| {
            Reverse((it.load.written_bytes.saturating_add(it.load.read_bytes), it.replicas))
        });
        stores
    }
}

fn summary(table: &TableRow) -> String {
    let TableRow { name, totals, .. } = table;
    if totals.regions == 0 {
        return format!("{name} has no region of its own");
    }
    let partitions = match table.partitions {
        0 => String::new(),
        some => format!(" and {}", count(some, "partition")),
    };
    format!("{name} has {} in {}{partitions}", bytes(totals.bytes), count(totals.regions, "region"))
}
