//! A map of the key space with a limited number of columns, whatever the number of Regions. Healthy Regions
//! share columns. A Region with a problem gets its own column if there is room, so that it can be found.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::sums::{PageSum, Totals};
use super::{Survey, rule_names};
use crate::index::{PageNo, RegionBatch, RegionCursor, StoreSlot};
use crate::model::{RegionId, StoreId, Time};
use crate::placement::ProblemKinds;

/// The requested map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MapRequest {
    pub start: Bytes,
    /// First key after the range. Empty at the end of the key space.
    pub end: Bytes,
    /// Maximum number of columns. 0 counts as 1.
    pub cells: usize,
    pub by: By,
}

/// The quantity that is about the same in each column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum By {
    Regions,
    Bytes,
    Keys,
}

/// Number of Regions by problem. A Region can count in several fields. An ordinary move is no problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CellTrouble {
    /// Regions that lost the majority of their voters. They can be neither read nor written.
    pub unavailable: u64,
    /// Regions with fewer voters than the rule requires.
    pub missing: u64,
    /// Regions with a lost replica.
    pub down: u64,
    /// Regions with a replica that is far behind.
    pub pending: u64,
    /// Regions with a replica on a store that is being removed.
    pub offline: u64,
    /// Regions with a learner, a surplus voter or an unfinished change of membership.
    pub unplaced: u64,
    /// Key ranges without a Region.
    pub holes: u64,
    /// Regions with at least one of these problems.
    pub regions: u64,
    /// The first unavailable Region. If there is none, the first Region with a problem.
    pub example: Option<RegionId>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cell {
    /// First key. The column ends where the next one starts.
    pub start: Bytes,
    /// Regions that start in the column.
    pub regions: u64,
    /// Total size of these Regions.
    pub bytes: u64,
    /// Total number of their keys.
    pub keys: u64,
    /// Bytes written per second.
    pub written: f64,
    /// Bytes read per second.
    pub read: f64,
    /// The store that leads most Regions in the column. 0 when it is unknown.
    pub leader: StoreId,
    /// Share of the Regions that this store leads, 0 to 1000.
    pub leader_permille: u16,
    /// None when there are no problems.
    pub trouble: Option<CellTrouble>,
    /// Number of running operators.
    pub operators: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyMap {
    /// In key order.
    pub cells: Vec<Cell>,
    /// End of the last column. Empty at the end of the key space.
    pub end: Bytes,
    /// The placement rules of each column, as an index into `rules`.
    pub rule: Vec<u32>,
    /// Names of placement rules. A column with several rules has one text for all of them.
    pub rules: Vec<String>,
}

/// A page or a single entry that will be added to a column.
#[derive(Debug, Default)]
struct Item {
    start: Bytes,
    regions: u64,
    totals: Totals,
    leaders: Vec<(StoreSlot, u16)>,
    trouble: CellTrouble,
    operators: u64,
}

impl Item {
    fn is_unhealthy(&self) -> bool {
        self.trouble.regions > 0 || self.trouble.holes > 0
    }

    fn weight(&self, by: By) -> u64 {
        match by {
            By::Regions => self.regions,
            By::Bytes => self.totals.kib,
            By::Keys => self.totals.keys,
        }
    }
}

impl Survey {
    /// The map of a key range, based on the last refresh. Pages that changed since then are read again.
    #[must_use]
    pub fn key_map(&self, request: &MapRequest) -> KeyMap {
        let cells = request.cells.max(1);
        let batches: Vec<_> = RegionCursor::new(&request.start, &request.end).batches(&self.reader).collect();
        let operators = self.operators_by_page();
        // With few pages, each Region becomes an item. With many, only pages with problems are split into
        // Regions, if there is room.
        let all_open = batches.len() * 4 <= cells;
        let unhealthy =
            batches.iter().filter(|batch| self.known(batch).is_some_and(PageSum::has_problems)).count();
        let open_unhealthy = unhealthy * 4 <= cells;
        let mut items = Vec::with_capacity(batches.len());
        for (n, batch) in batches.iter().enumerate() {
            let is_edge = n == 0 && !request.start.is_empty();
            let is_last = !request.end.is_empty()
                && (batch.page_end().is_empty() || batch.page_end() >= &request.end[..]);
            let sum = self.known(batch);
            let ops = operators.get(&batch.page_no()).map_or(&[][..], Vec::as_slice);
            let opened =
                all_open || is_edge || is_last || (open_unhealthy && sum.is_none_or(PageSum::has_problems));
            match sum {
                Some(sum) if !opened => items.push(whole(batch, sum, ops, self.input.at)),
                sum => push_entries(batch, sum, ops, self.input.at, &mut items),
            }
        }
        let end = match items.last() {
            None => request.start.clone(),
            Some(_) => batches.last().map(|it| Bytes::copy_from_slice(it.page_end())).unwrap_or_default(),
        };
        let end = if request.end.is_empty() || (!end.is_empty() && end < request.end) {
            end
        } else {
            request.end.clone()
        };
        let cells = cut(&items, cells, request.by, &self.reader.store_ids());
        let (rule, rules) = rule_names::of_cells(&cells, &end, self.input.placement.written_rules());
        KeyMap { cells, end, rule, rules }
    }

    fn operators_by_page(&self) -> BTreeMap<PageNo, Vec<RegionId>> {
        let mut by_page: BTreeMap<PageNo, Vec<RegionId>> = BTreeMap::new();
        for region in &self.input.operators {
            if let Some(no) = self.reader.page_of_region(*region) {
                by_page.entry(no).or_default().push(*region);
            }
        }
        by_page
    }
}

impl CellTrouble {
    /// Adds `count` Regions with these problems. `example` is one of them.
    fn add(&mut self, kinds: ProblemKinds, count: u64, example: Option<RegionId>) {
        let counted = |kind| if kinds.has(kind) { count } else { 0 };
        self.unavailable += counted(ProblemKinds::UNAVAILABLE);
        self.missing += counted(ProblemKinds::MISSING);
        self.down += counted(ProblemKinds::DOWN);
        self.pending += counted(ProblemKinds::PENDING);
        self.offline += counted(ProblemKinds::OFFLINE);
        self.unplaced += counted(ProblemKinds::UNPLACED);
        self.regions += count;
        self.example = self.example.or(example);
    }

    fn join(&mut self, other: &CellTrouble) {
        if self.unavailable == 0 && other.unavailable > 0 {
            self.example = other.example;
        }
        self.unavailable += other.unavailable;
        self.missing += other.missing;
        self.down += other.down;
        self.pending += other.pending;
        self.offline += other.offline;
        self.unplaced += other.unplaced;
        self.holes += other.holes;
        self.regions += other.regions;
        self.example = self.example.or(other.example);
    }
}

/// Adds an item for each Region and each hole.
fn push_entries(
    batch: &RegionBatch<'_>,
    sum: Option<&PageSum>,
    operators: &[RegionId],
    now: Time,
    items: &mut Vec<Item>,
) {
    for (start, entry) in batch.start_keys().zip(batch.entries()) {
        let mut item = Item { start, ..Item::default() };
        if let Some(region) = entry {
            item.regions = 1;
            item.totals = region.counters(Totals::of);
            item.leaders.extend(region.leader_slot().map(|slot| (slot, 1)));
            item.operators = u64::from(operators.contains(&region.id()));
            if let Some((_, problem)) = sum.and_then(|sum| sum.problems.at(region.position()))
                && !problem.may_be_move(now)
            {
                item.trouble.add(problem.kinds, 1, Some(region.id()));
            }
        } else {
            item.trouble.holes = 1;
        }
        items.push(item);
    }
}

/// One item for the whole page.
fn whole(batch: &RegionBatch<'_>, sum: &PageSum, operators: &[RegionId], now: Time) -> Item {
    let mut trouble = CellTrouble { holes: u64::from(sum.holes), ..CellTrouble::default() };
    for group in sum.problems.groups().filter(|group| !group.problem.may_be_move(now)) {
        trouble.add(group.problem.kinds, group.count, None);
    }
    // `min_by_key` returns the first of several equal items.
    let troubled = sum.problems.regions().filter(|(_, problem)| !problem.may_be_move(now));
    let worst = troubled.min_by_key(|(_, problem)| !problem.kinds.has(ProblemKinds::UNAVAILABLE));
    trouble.example = worst.map(|(region, _)| region.region);
    Item {
        start: batch.page_start(),
        regions: u64::from(sum.regions),
        totals: sum.totals,
        leaders: sum.leaders.to_vec(),
        trouble,
        operators: operators.len() as u64,
    }
}

/// A column that is still being filled.
#[derive(Default)]
struct Open {
    cell: Cell,
    totals: Totals,
    weight: u64,
    leaders: BTreeMap<StoreSlot, u64>,
    trouble: CellTrouble,
    items: usize,
}

/// Groups adjacent items into columns of about the same weight. All problems together weigh as much as
/// everything else, so they get half of the columns. An item that is heavy enough gets its own column.
fn cut(items: &[Item], cells: usize, by: By, store_ids: &[StoreId]) -> Vec<Cell> {
    // Stores report the number of keys, so it can have any value. Even the sum could overflow.
    let total = items.iter().fold(0, |total: u64, item| total.saturating_add(item.weight(by).max(1)));
    let unhealthy = items.iter().filter(|item| item.is_unhealthy()).count() as u64;
    // A column is closed when it is full, or earlier when the next item needs its own column. With problems,
    // half of the columns are reserved for the second case, so that the limit is never exceeded.
    let (bonus, budget) = match total.checked_div(unhealthy) {
        Some(bonus) => (bonus, total.saturating_mul(4).div_ceil(cells as u64)),
        None => (0, total.div_ceil(cells as u64)),
    };
    let budget = budget.max(1);
    let mut closed = Vec::with_capacity(cells.min(items.len()));
    let mut open = Open::default();
    for item in items {
        let weight = item.weight(by).max(1).saturating_add(if item.is_unhealthy() { bonus } else { 0 });
        let stands_alone = item.is_unhealthy() && weight >= budget;
        if stands_alone && open.items > 0 && closed.len() + 2 < cells {
            closed.push(std::mem::take(&mut open).close(store_ids));
        }
        open.take(item, weight);
        if open.weight >= budget && closed.len() + 1 < cells {
            closed.push(std::mem::take(&mut open).close(store_ids));
        }
    }
    if open.items > 0 {
        closed.push(open.close(store_ids));
    }
    closed
}

impl Open {
    fn take(&mut self, item: &Item, weight: u64) {
        if self.items == 0 {
            self.cell.start = item.start.clone();
        }
        self.items += 1;
        self.weight = self.weight.saturating_add(weight);
        self.cell.regions += item.regions;
        self.cell.operators += item.operators;
        self.totals.add(&item.totals);
        self.trouble.join(&item.trouble);
        for (slot, count) in &item.leaders {
            *self.leaders.entry(*slot).or_default() += u64::from(*count);
        }
    }

    fn close(self, store_ids: &[StoreId]) -> Cell {
        let most = self.leaders.iter().max_by_key(|(slot, count)| (**count, std::cmp::Reverse(**slot)));
        let (leader, count) = most.map_or((StoreId(0), 0), |(slot, count)| {
            (store_ids.get(slot.0 as usize).copied().unwrap_or_default(), *count)
        });
        let permille = (count * 1000).checked_div(self.cell.regions).unwrap_or(0);
        let has_trouble = self.trouble.regions > 0 || self.trouble.holes > 0;
        Cell {
            bytes: self.totals.kib << 10,
            keys: self.totals.keys,
            written: self.totals.written,
            read: self.totals.read,
            leader,
            leader_permille: u16::try_from(permille).unwrap_or(1000),
            trouble: has_trouble.then_some(self.trouble),
            ..self.cell
        }
    }
}
