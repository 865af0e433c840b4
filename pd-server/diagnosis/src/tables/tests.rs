use api::{RuleList, TableRow, WhyTable};
use scheduler::{
    Config, NodeState, Peer, PeerId, PlacementRule, Planner, RegionEpoch, RegionId, RegionMeta, RegionReport,
    StoreId, StoreMeta, TargetRole, Time,
};

use super::list::TableSums;
use super::why::TableFacts;
use super::*;

const NOW: Time = Time(1_000);
const MIB: u64 = 1 << 20;

fn table(id: i64) -> Table {
    Table { keyspace: None, id }
}

/// Regions of 10 MiB on three stores, each with its first key and its written MiB/s. Store 1 leads them.
fn planner(regions: &[(Vec<u8>, u64)]) -> Planner {
    let mut planner = Planner::new(Config::default(), 7, Time(0));
    for id in (1..=3).map(StoreId) {
        let meta = StoreMeta { id, node_state: NodeState::Serving, ..StoreMeta::default() };
        planner.handle_store_meta(Time(0), meta).unwrap();
    }
    for (at, (start, written)) in regions.iter().enumerate() {
        let id = at as u64 + 1;
        let peers: Vec<Peer> =
            (1..=3).map(|n| Peer::voter(PeerId(100_000 + 10 * id + n), StoreId(n))).collect();
        let leader = peers[0];
        let meta = RegionMeta {
            id: RegionId(id),
            start_key: start.clone().into(),
            end_key: regions.get(at + 1).map(|next| next.0.clone()).unwrap_or_default().into(),
            peers,
            epoch: RegionEpoch { conf_ver: 3, version: 1 },
        };
        let mut report =
            RegionReport { leader, meta, term: 5, size_bytes: 10 * MIB, ..RegionReport::default() };
        (report.flow.bytes_written, report.interval_s) = (8 * written * MIB, 8);
        planner.handle_region_heartbeat(NOW, &report).unwrap();
    }
    planner
}

/// What TiDB says about `shop.orders`, which has the index `by_date`.
fn orders(id: i64, partitions: impl IntoIterator<Item = i64>) -> Arc<TableInfo> {
    Arc::new(TableInfo {
        table: table(id),
        name: Some("shop.orders".to_owned()),
        partitions: partitions.into_iter().collect(),
        indexes: BTreeMap::from([(2, "by_date".to_owned())]),
    })
}

/// The names after a lookup of these IDs.
fn names(info: &Arc<TableInfo>, asked: &BTreeSet<Table>) -> Names {
    let named = Arc::new(Named { table: "shop.orders".to_owned(), info: Arc::clone(info) });
    Names(info.ids().filter(|it| asked.contains(it)).map(|it| (it, Arc::clone(&named))).collect())
}

fn rows(sums: &TableSums) -> Vec<TableRow> {
    sums.rows(&sums.leading()).iter().map(|summed| summed.row(&Names::default())).collect()
}

fn explained(planner: &Planner, info: Arc<TableInfo>) -> WhyTable {
    let facts = TableFacts::read(info, &planner.reader(), planner.rules(), NOW, || true);
    assert_eq!(facts.rules, [PlacementRule::new("pd", "default", TargetRole::Voter, 3).name()]);
    facts.explain(&Names::default(), RuleList::default(), 0)
}

#[test]
fn the_last_region_of_a_table_is_named_after_it_unless_it_holds_another() {
    let (start, unnamed) = (table(110).rows_key(), Names::default());
    for end in [table(111).start_key(), table(112).start_key(), table(150).start_key(), Vec::new()] {
        assert_eq!(unnamed.of_region(&start, &end).unwrap(), "table 110");
    }
    assert_eq!(unnamed.of_region(&start, &table(112).rows_key()).unwrap(), "table 110 or later tables");
    let named = names(&orders(112, []), &BTreeSet::from([table(112)]));
    assert_eq!(named.of_region(&start, &table(112).start_key()).unwrap(), "table 110");
    assert_eq!(named.of_region(&start, &table(150).start_key()).unwrap(), "table 110 or later tables");
}

#[test]
fn a_table_has_the_same_sums_in_the_list_and_in_its_explanation() {
    let planner = planner(&[
        (Vec::new(), 9),
        (table(110).start_key(), 1),
        (table(110).rows_key(), 3),
        (table(112).start_key(), 2),
        (table(114).start_key(), 0),
    ]);
    let rows = rows(&TableSums::read(planner.reader(), NOW, || true));
    let written: Vec<_> = rows.iter().map(|row| (row.id, row.totals.load.written_bytes)).collect();
    assert_eq!(written, [(110, 4 * MIB), (112, 2 * MIB), (114, 0)]);
    assert_eq!(explained(&planner, Arc::new(TableInfo::unknown(table(110)))).table, rows[0]);

    let why = explained(&planner, orders(110, []));
    assert_eq!(why.summary, "shop.orders has 20 MiB in 2 regions");
    let parts: Vec<_> = why.parts.iter().map(|it| (it.name.as_str(), it.totals.load.written_bytes)).collect();
    assert_eq!(parts, [("rows", 3 * MIB), ("index by_date", MIB)]);
    let spread = "it is on 3 stores, with 2 replicas and 0 to 2 leaders on each";
    assert_eq!(why.lines, [spread, "its hottest region for writes is region 3, with 75 % of them"]);
    assert_eq!((why.stores[0].id, why.stores[0].load), (1, why.table.totals.load));
    assert_eq!(why.next, ["pd-ctl why region 3"]);

    let inside = explained(&planner, orders(113, []));
    assert_eq!(inside.summary, "shop.orders has no region of its own");
    assert_eq!(inside.lines, ["it begins inside region 4, whose size and load count for table 112"]);
}

#[test]
fn many_small_partitions_are_found_and_count_as_one_table() {
    // Each of the 100 other tables is busier than any partition.
    let regions: Vec<_> =
        (1..=300).map(|id| (table(id).start_key(), if id <= 100 { 2 } else { 1 })).collect();
    let (planner, info) = (planner(&regions), orders(500, 101..=300));
    let mut sums = TableSums::read(planner.reader(), NOW, || true);
    assert_eq!(rows(&sums).len(), 25);
    let named = names(&info, &sums.samples());
    // A cached definition lacks the newest partitions.
    sums.join(&names(&orders(500, 101..=290), &BTreeSet::from([table(500)])));
    sums.join(&named);
    let row = rows(&sums).pop().unwrap();
    assert_eq!(
        (row.name.as_str(), row.partitions, row.totals.load.written_bytes),
        ("shop.orders", 200, 200 * MIB)
    );
    assert_eq!(explained(&planner, info).table, row);

    let known: BTreeMap<Table, Known> =
        named.0.into_iter().map(|(table, named)| (table, (Some(named), Instant::now()))).collect();
    let asked = owners(BTreeSet::from([7, 101, 300].map(table)), &known);
    assert_eq!(asked, BTreeSet::from([7, 500].map(table)));
}

#[test]
fn a_region_counts_for_an_index_only_if_it_holds_nothing_else() {
    let (id, known, unknown) = (table(110), orders(110, []), TableInfo::unknown(table(110)));
    assert_eq!(known.part(id, &id.index_key(2), &id.rows_key()), Part::Index(2));
    assert_eq!(known.part(id, &id.index_key(2), &id.end_key()), Part::Mixed);
    assert_eq!(unknown.part(id, &id.index_key(2), &id.index_key(3)), Part::Index(2));
    assert_eq!(unknown.part(id, &id.index_key(2), &id.rows_key()), Part::Mixed);
    assert_eq!(unknown.part(id, &id.rows_key(), b""), Part::Rows);
}
