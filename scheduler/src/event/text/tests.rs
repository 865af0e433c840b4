use bytes::Bytes;

use crate::cluster::{CheckerName, SchedulerName};
use crate::config::{Config, HotBalance, KeyRange, RangeJob, SchedulerSettings, Spread};
use crate::effect::SplitPolicy;
use crate::event::{Event, Input};
use crate::model::{
    DownPeer, Flow, LoadKind, LoadMeasure, NodeState, Peer, PeerId, PeerRole, Queries, Rate, RegionEpoch,
    RegionId, RegionMeta, RegionReport, SlowTrend, StoreId, StoreLabel, StoreLimit, StoreMeta, StoreStats,
    StoreTraffic, StoreWeights, Time, Traffic, Weight,
};
use crate::operator::IdRange;
use crate::operator::{OperatorRequest, TargetRole};
use crate::rules::{
    AffinityGroup, ConstraintOp, LabelConstraint, LabelRule, PlacementRule, PlacementRules, RegionLabel,
    RegionLabels, RuleGroup,
};

fn comes_back(input: Input) {
    let event = Event { at: Time(12), input };
    assert_eq!(event.to_string().parse::<Event>(), Ok(event));
}

#[test]
fn every_input_comes_back_as_it_was_written() {
    let peers = vec![
        Peer::voter(PeerId(5), StoreId(1)),
        Peer { is_witness: true, ..Peer::learner(PeerId(6), StoreId(2)) },
        Peer { role: PeerRole::IncomingVoter, ..Peer::voter(PeerId(7), StoreId(3)) },
        Peer { role: PeerRole::DemotingVoter, ..Peer::voter(PeerId(8), StoreId(4)) },
    ];
    comes_back(Input::RegionHeartbeat(RegionReport {
        leader: peers[0],
        meta: RegionMeta {
            id: RegionId(4),
            start_key: Bytes::from_static(b"a\x00\xff"),
            end_key: Bytes::new(),
            epoch: RegionEpoch { conf_ver: 3, version: 9 },
            peers,
        },
        term: 6,
        down: vec![DownPeer { peer: PeerId(8), seconds: 70 }],
        pending: vec![PeerId(6), PeerId(8)],
        flow: Flow { bytes_written: 1, keys_written: 2, bytes_read: 3, keys_read: 4 },
        queries: Queries { read: 8, written: 9 },
        size_bytes: 5,
        keys: 6,
        interval_s: 7,
        cpu_percent: 12,
    }));
    let labels = vec![StoreLabel { key: "zone".into(), value: "z=1, x".into() }];
    comes_back(Input::StoreMeta(StoreMeta { id: StoreId(3), node_state: NodeState::Removing, labels }));
    comes_back(Input::StoreHeartbeat(StoreStats {
        store: StoreId(3),
        capacity_bytes: 1,
        available_bytes: 2,
        used_bytes: 3,
        region_count: 4,
        sending_snapshots: 5,
        receiving_snapshots: 6,
        applying_snapshots: 7,
        is_busy: true,
        started_s: 8,
        is_stopping: true,
        slow_score: 9,
        slow_trend: Some(SlowTrend { latency: 10, latency_rises: true, throughput_falls: false }),
    }));
    let read = Traffic { bytes: 1, keys: 2, queries: 3, cpu_percent: 4 };
    comes_back(Input::StoreTraffic(StoreTraffic {
        store: StoreId(3),
        interval_s: 10,
        read,
        written: Traffic::default(),
        regions: vec![(RegionId(4), read), (RegionId(5), Traffic::default())],
    }));
    comes_back(Input::NetworkScores { store: StoreId(3), scores: vec![(StoreId(4), 100), (StoreId(5), 0)] });
    comes_back(Input::DamagedRegions { store: StoreId(3), regions: vec![RegionId(4), RegionId(5)] });
    comes_back(Input::SplitKey { region: RegionId(4), key: Bytes::from_static(b"k") });
    let last = KeyRange { start_key: Bytes::from_static(b"k/,"), end_key: Bytes::new() };
    for bucket in [None, Some((KeyRange::default(), 0)), Some((last, 3))] {
        comes_back(Input::HotBucket { region: RegionId(4), bucket });
    }
    comes_back(Input::RecordedJob { job: 3, began: Time(1_000) });
    comes_back(Input::RecordedHeartbeat { store: StoreId(3), heard: Time(1_000) });
    comes_back(Input::StoreReach { store: StoreId(3), is_reached: false });
    comes_back(Input::StreamOpened(StoreId(1)));
    comes_back(Input::StreamClosed(StoreId(1)));
    comes_back(Input::Config(Config { halt_scheduling: true, ..Config::default() }));
    comes_back(Input::Ids(IdRange { first: 9, count: 10 }));
    let epoch = RegionEpoch { conf_ver: 3, version: 9 };
    comes_back(Input::SplitRequest { region: RegionId(4), epoch, count: 2 });
    let (region, store) = (RegionId(4), StoreId(2));
    comes_back(Input::AddOperator(OperatorRequest::AddPeer { region, store }));
    comes_back(Input::AddOperator(OperatorRequest::AddLearner { region, store }));
    comes_back(Input::AddOperator(OperatorRequest::RemovePeer { region, store }));
    comes_back(Input::AddOperator(OperatorRequest::ForceRemovePeer { region, store }));
    comes_back(Input::AddOperator(OperatorRequest::TransferPeer { region, from: store, to: StoreId(3) }));
    comes_back(Input::AddOperator(OperatorRequest::TransferLeader { region, to: store }));
    let keys = vec![Bytes::from_static(b"k"), Bytes::from_static(b"l")];
    comes_back(Input::AddOperator(OperatorRequest::Split { region, policy: SplitPolicy::UseKey, keys }));
    comes_back(Input::AddOperator(OperatorRequest::Merge { region, target: RegionId(9) }));
    comes_back(Input::AddOperator(OperatorRequest::Scatter {
        region,
        group: "a b".to_owned(),
        skips_limits: false,
    }));
    comes_back(Input::CancelOperator(region));
    let targets = vec![(StoreId(1), TargetRole::Leader), (StoreId(2), TargetRole::Learner)];
    comes_back(Input::AddOperator(OperatorRequest::TransferRegion { region, targets }));
    comes_back(Input::CancelAllOperators);
    let weights = StoreWeights { leader: Weight(0), region: Weight(500) };
    comes_back(Input::StoreWeights { store, weights });
    let scheduler = SchedulerName::BalanceLeader;
    comes_back(Input::PauseScheduler { scheduler, for_ms: 30_000 });
    comes_back(Input::PauseScatterRange { range: "a b".to_owned(), for_ms: 30_000 });
    comes_back(Input::PauseChecker { checker: CheckerName::Rule, for_ms: 0 });
    let range = KeyRange { start_key: Bytes::from_static(b"a:,\xff"), end_key: Bytes::from_static(b"b") };
    let limit = StoreLimit { add_peer: Rate(7), remove_peer: Rate::UNLIMITED };
    comes_back(Input::Config(Config {
        default_store_limit: limit,
        store_limits: [(StoreId(3), StoreLimit::default())].into(),
        schedulers: [SchedulerName::BalanceRegion].into(),
        location_labels: vec!["zone".into(), "$host=x".into()],
        isolation_levels: 1,
        max_affinity_merge_region_kib: 5,
        affinity_schedule_limit: 6,
        witness_schedule_limit: 0,
        enable_witness: true,
        switch_witness_interval_ms: 9,
        hot_region_schedule_limit: 7,
        max_movable_hot_peer_mib: 8,
        evict_leaders: [
            (StoreId(3), vec![KeyRange::default(), range.clone()]),
            (StoreId(9), vec![KeyRange::default()]),
        ]
        .into(),
        split_merge_interval_ms: 0,
        enable_two_way_merge: false,
        scheduler_settings: Box::new(SchedulerSettings {
            grant_leaders: [(StoreId(4), vec![range.clone(), KeyRange::default()])].into(),
            reject_leaders: vec![StoreLabel { key: "zone".into(), value: "z=1, x".into() }],
            evict_leader_batch: 5,
            evict_slow_store_batch: 6,
            evict_stopping_store_batch: 7,
            slow_stores_per_mille: 0,
            enable_network_slow_store: true,
            shuffled_roles: [TargetRole::Learner].into(),
            scatter_ranges: [("a b".to_owned(), range.clone())].into(),
            range_jobs: vec![RangeJob {
                id: 7,
                ranges: vec![range, KeyRange::default()],
                spread: Spread::Learners { on_tiflash: true },
                timeout_ms: 9,
            }],
            hot_rates_min: read,
            split_hot_per_mille: 7,
            hot_balance: HotBalance {
                source_tolerance_per_mille: 1_200,
                regions_max: 0,
                includes_tiflash: false,
                left_out: Some(LoadKind::Write),
                read_priorities: vec![LoadMeasure::Queries, LoadMeasure::Cpu],
                write_leader_priorities: vec![LoadMeasure::Keys],
                ..HotBalance::default()
            },
            hot_region_stores: vec![StoreId(9), StoreId(2)],
            shuffled_hot_regions: 0,
            split_bucket_degree: 8,
            split_bucket_limit: 9,
            ..SchedulerSettings::default()
        }),
        enable_location_replacement: false,
        enable_make_up_replica: false,
        enable_tikv_split_region: false,
        ..Config::default()
    }));
    comes_back(Input::Tick);
}

#[test]
fn placement_rules_come_back_as_they_were_written() {
    let constraint = |key: &str, op, values: &[&str]| {
        let values = values.iter().map(|value| (*value).to_owned()).collect();
        LabelConstraint { key: key.to_owned(), op, values }
    };
    let rule = PlacementRule {
        index: -3,
        is_override: true,
        start_key: Bytes::from_static(b"a:,+"),
        end_key: Bytes::from_static(b"b"),
        is_witness: true,
        label_constraints: vec![
            constraint("zone", ConstraintOp::NotIn, &["z:1", ""]),
            constraint("$x/y", ConstraintOp::Exists, &[]),
        ],
        location_labels: vec!["zone".to_owned(), "host".to_owned()],
        isolation_level: "zone".to_owned(),
        ..PlacementRule::new("a group", "1", TargetRole::Voter, 2)
    };
    let default = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
    let group = RuleGroup { id: "a group".to_owned(), index: 7, is_override: true };
    comes_back(Input::Rules(PlacementRules::new(vec![default, rule], vec![group]).unwrap()));
    comes_back(Input::Rules(PlacementRules::default()));
    let refused = |line: &str| line.parse::<Event>().unwrap_err().to_string();
    assert!(refused("1 rules rules=a:b").contains("is no placement rule"));
    assert!(refused("1 rules rules=61:62:0:0:::voter:0:0:::").contains("count is 0"));
}

#[test]
fn region_labels_come_back_as_they_were_written() {
    let label = RegionLabel { key: "schedule".to_owned(), value: "a:+/,b".to_owned() };
    let range = KeyRange { start_key: Bytes::from_static(b"a:,+"), end_key: Bytes::new() };
    let ranges = vec![KeyRange::default(), range];
    let group = |id: &str, stores: &[u64]| {
        Some(AffinityGroup { id: id.to_owned(), stores: stores.iter().copied().map(StoreId).collect() })
    };
    let rule = LabelRule {
        id: "schema/a b".to_owned(),
        index: -3,
        labels: vec![label],
        ranges,
        splits: true,
        affinity: group("t1", &[5, 2, 9]),
    };
    let other = LabelRule { id: "keyspaces/0".to_owned(), ..LabelRule::default() };
    let new = LabelRule { id: "new".to_owned(), affinity: group("t2", &[]), ..LabelRule::default() };
    comes_back(Input::Labels(RegionLabels::new(vec![rule, other, new]).unwrap()));
    comes_back(Input::Labels(RegionLabels::default()));
    let refused = |rule: &str| format!("1 labels rules={rule}").parse::<Event>().unwrap_err().to_string();
    assert!(refused("61:0:1:+62::").contains("`62` is no pair"));
    assert!(refused("61:0:1:::+62/x").contains("`x` is no number"));
}

#[test]
fn a_line_that_is_no_event_is_refused_by_name() {
    let refused = |line: &str| line.parse::<Event>().unwrap_err().to_string();
    assert_eq!(refused(""), "not an event: an empty line");
    assert_eq!(refused("x tick"), "not an event: `x` is no number");
    assert_eq!(refused("1 tock"), "not an event: `tock` is no input");
    assert_eq!(refused("1 tick store=1"), "not an event: `tick` has no field `store`");
    assert_eq!(refused("1 stream-opened store"), "not an event: `store` is no field=value");
    assert_eq!(refused("1 store-meta state=up"), "not an event: `up` is no state of a store");
    assert!(refused("1 region-heartbeat leader=1@1x").contains("is no peer"));
    assert!(refused("1 store-traffic store=1 read=1:2:3").contains("is no traffic"));
    let config =
        |hot: &str| refused(&format!("1 config store-limit=0:0 hot-rates=0:0:0:0 hot-balance={hot}"));
    assert!(config("1:2:3").contains("nine fields"));
    assert!(config("1:1:1:1:1::size::").contains("`size` is no measure"));
    assert!(refused("1 region-heartbeat leader=1@1v epoch=1/1 start=0g").contains("is not hex"));
    assert!(refused("1 region-heartbeat leader=1@1v epoch=1/1 start=é").contains("is not hex"));
}
