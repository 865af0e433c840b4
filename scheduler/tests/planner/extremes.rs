//! Numbers and IDs that a store may send, up to the largest. None of them may crash the planner. Debug builds
//! panic on an overflow, so each test checks for this.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use scheduler::{
    By, Config, DownPeer, Flow, IdRange, MapRequest, NodeState, Peer, PeerId, PeerRole, Planner, Queries,
    RegionEpoch, RegionId, RegionMeta, RegionReport, StoreId, StoreMeta, StoreStats, StoreTraffic, Survey,
    Time, Traffic,
};

const STORES: [u64; 5] = [1, 2, 3, u64::MAX - 1, u64::MAX];

fn seeded(cases: u32) -> ProptestConfig {
    let rng_seed = RngSeed::Fixed(20_261_124);
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() }
}

/// Mostly values at the ends of the range.
fn number() -> impl Strategy<Value = u64> {
    let ends = [0, 1, u64::from(u32::MAX), 1 << 51, i64::MAX as u64, 1 << 63, u64::MAX - 1, u64::MAX];
    prop_oneof![4 => prop::sample::select(ends.to_vec()), 1 => any::<u64>(), 1 => 1..100u64]
}

fn role() -> impl Strategy<Value = PeerRole> {
    prop_oneof![
        5 => Just(PeerRole::Voter),
        1 => Just(PeerRole::Learner),
        1 => Just(PeerRole::IncomingVoter),
        1 => Just(PeerRole::DemotingVoter),
    ]
}

/// A report that is valid unless its range, epoch or term is stale: peer IDs differ, and the leader is one of
/// the peers.
fn report() -> impl Strategy<Value = RegionReport> {
    let stores = prop::sample::subsequence(&STORES[..], 1..=STORES.len());
    let peers = (stores, prop::collection::vec((number(), role()), STORES.len()));
    let peers = peers.prop_map(|(stores, ids)| {
        let mut peers: Vec<Peer> = Vec::new();
        for (store, (id, role)) in stores.into_iter().zip(ids) {
            let id = (0..)
                .map(|n| PeerId(id.wrapping_sub(n)))
                .find(|id| id.0 > 0 && peers.iter().all(|peer| peer.id != *id));
            peers.push(Peer { id: id.unwrap(), store: StoreId(store), role, is_witness: false });
        }
        peers
    });
    let meta =
        (number(), peers, number(), number(), 0..6u8).prop_map(|(id, peers, version, conf_ver, at)| {
            let key = |at: u8| if (1..6).contains(&at) { Bytes::from(vec![b'a' + at]) } else { Bytes::new() };
            RegionMeta {
                id: RegionId(id.max(1)),
                epoch: RegionEpoch { version, conf_ver },
                start_key: key(at),
                end_key: key(at + 1),
                peers,
            }
        });
    let numbers = prop::collection::vec(number(), 9);
    (meta, numbers, any::<[bool; 5]>(), any::<[bool; 5]>()).prop_map(|(meta, n, down, pending)| {
        let unhealthy_peers =
            |flags: [bool; 5]| meta.peers.clone().into_iter().zip(flags).filter(|(_, is)| *is);
        RegionReport {
            leader: meta.peers[0],
            down: unhealthy_peers(down)
                .skip(1)
                .map(|(p, _)| DownPeer { peer: p.id, seconds: n[0] })
                .collect(),
            pending: unhealthy_peers(pending).map(|(p, _)| p.id).collect(),
            term: n[1],
            size_bytes: n[2],
            keys: n[3],
            interval_s: n[4],
            cpu_percent: n[5],
            flow: Flow { bytes_written: n[6], keys_written: n[7], bytes_read: n[8], keys_read: n[6] },
            queries: Queries { read: n[7], written: n[8] },
            meta,
        }
    })
}

fn stats() -> impl Strategy<Value = StoreStats> {
    let numbers = prop::collection::vec(number(), 3);
    // These fields have 32 bits in the protocol.
    let counts = prop::collection::vec(prop_oneof![Just(0), Just(u64::from(u32::MAX)), 0..9u64], 5);
    (prop::sample::select(&STORES[..]), numbers, counts, any::<(bool, bool)>()).prop_map(
        |(store, n, counts, (is_busy, is_stopping))| StoreStats {
            store: StoreId(store),
            capacity_bytes: n[0],
            available_bytes: n[1],
            used_bytes: n[2],
            region_count: counts[0],
            sending_snapshots: counts[1],
            receiving_snapshots: counts[2],
            applying_snapshots: counts[3],
            is_busy,
            started_s: counts[4],
            is_stopping,
            slow_score: n[2],
            ..StoreStats::default()
        },
    )
}

/// Traffic with the numbers of the heartbeat.
fn traffic(stats: &StoreStats, region: RegionId) -> StoreTraffic {
    let read = Traffic {
        bytes: stats.capacity_bytes,
        keys: stats.available_bytes,
        queries: stats.used_bytes,
        cpu_percent: stats.capacity_bytes,
    };
    let (store, interval_s) = (stats.store, stats.available_bytes);
    StoreTraffic { store, interval_s, read, written: read, regions: vec![(region, read)] }
}

#[derive(Clone, Debug)]
enum Word {
    Region(RegionReport),
    Store(StoreStats),
    State(u64, NodeState),
    Pass(u64),
}

fn word() -> impl Strategy<Value = Word> {
    let states = [NodeState::Preparing, NodeState::Serving, NodeState::Removing];
    prop_oneof![
        6 => report().prop_map(Word::Region),
        4 => stats().prop_map(Word::Store),
        1 => (prop::sample::select(&STORES[..]), prop::sample::select(states.to_vec()))
            .prop_map(|(store, state)| Word::State(store, state)),
        2 => (0..40_000_u64).prop_map(Word::Pass),
    ]
}

fn planner(ids: IdRange) -> Planner {
    let mut planner = Planner::new(Config::default(), 7, Time(0));
    for store in STORES {
        let meta = StoreMeta { id: StoreId(store), node_state: NodeState::Serving, labels: Vec::new() };
        planner.handle_store_meta(Time(0), meta).unwrap();
        planner.handle_stream_opened(Time(0), StoreId(store));
    }
    planner.handle_ids(Time(0), ids);
    planner
}

/// Calls everything that users can request from a planner.
fn ask(planner: &Planner, survey: &mut Survey, now: Time, region: RegionId) {
    survey.refresh(planner.survey_input(now));
    let _ = survey.health();
    let _ = planner.explain_region(now, region);
    for store in STORES.map(StoreId) {
        let _ = (planner.explain_store(now, store), planner.store_summary(now, store));
        let _ = (planner.survey_store(now, store), planner.store_limits(now, store));
    }
    for by in [By::Regions, By::Bytes, By::Keys] {
        let _ = survey.key_map(&MapRequest { start: Bytes::new(), end: Bytes::new(), cells: 4, by });
    }
}

proptest! {
    #![proptest_config(seeded(400))]

    #[test]
    fn no_number_of_a_store_ends_the_planner(words in prop::collection::vec(word(), 1..60)) {
        let mut planner = planner(IdRange { first: u64::MAX - 99, count: 100 });
        let mut survey = Survey::new(planner.reader());
        let mut now = Time(0);
        let mut region = RegionId(1);
        for word in words {
            match word {
                Word::Region(report) => {
                    region = report.meta.id;
                    let _ = planner.handle_region_heartbeat(now, &report);
                }
                Word::Store(stats) => {
                    planner.handle_store_heartbeat(now, stats).unwrap();
                    planner.handle_store_traffic(now, &traffic(&stats, region)).unwrap();
                }
                Word::State(store, node_state) => {
                    let meta = StoreMeta { id: StoreId(store), node_state, labels: Vec::new() };
                    planner.handle_store_meta(now, meta).unwrap();
                }
                Word::Pass(ms) => now = now.after_ms(ms),
            }
            planner.tick(now);
            while planner.poll_effect().is_some() {}
            ask(&planner, &mut survey, now, region);
        }
    }
}

#[test]
fn the_region_of_the_greatest_id_waits_for_its_repair_as_any_other() {
    let mut planner = planner(IdRange { first: 100, count: 100 });
    let peers = vec![Peer::voter(PeerId(u64::MAX), StoreId(1))];
    let meta = RegionMeta { id: RegionId(u64::MAX), peers, ..RegionMeta::default() };
    let report = RegionReport { leader: meta.peers[0], meta, ..RegionReport::default() };
    planner.handle_region_heartbeat(Time(0), &report).unwrap();
    for second in 1..60 {
        planner.tick(Time(second * 1_000));
    }
    assert_eq!(planner.operators().count(), 0, "no other store sends heartbeats");
    for second in 60..120 {
        let now = Time(second * 1_000);
        for store in [1, 2, 3] {
            let stats = StoreStats { store: StoreId(store), ..StoreStats::default() };
            planner.handle_store_heartbeat(now, stats).unwrap();
        }
        planner.tick(now);
    }
    assert_eq!(planner.operators().map(|o| o.region).collect::<Vec<_>>(), [RegionId(u64::MAX)]);
}

#[test]
fn keys_without_number_are_counted_as_many() {
    let mut planner = planner(IdRange { first: 100, count: 100 });
    let key = |n: u64| if n == 0 { Bytes::new() } else { Bytes::from(n.to_be_bytes().to_vec()) };
    // Each Region counts as at most 2^51 keys. The sum of these does not fit in 64 bits.
    for n in 0..10_000 {
        let meta = RegionMeta {
            id: RegionId(n + 1),
            start_key: key(n),
            end_key: key(if n == 9_999 { 0 } else { n + 1 }),
            peers: vec![Peer::voter(PeerId(n + 1), StoreId(1))],
            ..RegionMeta::default()
        };
        let report = RegionReport { leader: meta.peers[0], meta, keys: u64::MAX, ..RegionReport::default() };
        planner.handle_region_heartbeat(Time(0), &report).unwrap();
    }
    let mut survey = Survey::new(planner.reader());
    survey.refresh(planner.survey_input(Time(0)));
    for cells in [1, 4, 100] {
        let request = MapRequest { start: Bytes::new(), end: Bytes::new(), cells, by: By::Keys };
        let map = survey.key_map(&request);
        assert_eq!(map.cells.iter().map(|cell| cell.regions).sum::<u64>(), 10_000);
        assert!(cells > 1 || map.cells[0].keys == u64::MAX, "{:?}", map.cells);
    }
}
