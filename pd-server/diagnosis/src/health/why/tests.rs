//! Tests of the responses that people read.

use scheduler::{
    Config, LabelConstraint, NodeState, Peer, PlacementRule, PlacementRules, RegionEpoch, RegionMeta,
    RegionReport, SchedulerName, StoreLabel, StoreMeta, StoreStats, StoreTraffic, TargetRole, Traffic,
};

use super::*;
use crate::health::constructors::bare;

const DOWN_MS: u64 = 30 * 60 * 1_000;

/// Three stores, and one Region with a replica on each.
fn planner() -> Planner {
    let mut planner = Planner::new(Config::default(), 7, Time(0));
    for id in 1..=3 {
        put(&mut planner, id, NodeState::Serving);
        beat(&mut planner, id, Time(0), 1 << 39);
    }
    planner.handle_region_heartbeat(Time(0), &report()).unwrap();
    planner
}

fn report() -> RegionReport {
    let peers: Vec<Peer> = (1..=3).map(|n| Peer::voter(scheduler::PeerId(10 + n), StoreId(n))).collect();
    RegionReport {
        leader: peers[0],
        meta: RegionMeta {
            id: RegionId(7),
            peers,
            epoch: RegionEpoch { conf_ver: 3, version: 1 },
            ..RegionMeta::default()
        },
        term: 5,
        size_bytes: 10 << 20,
        ..RegionReport::default()
    }
}

fn put(planner: &mut Planner, id: u64, node_state: NodeState) {
    let meta = StoreMeta { id: StoreId(id), node_state, ..StoreMeta::default() };
    planner.handle_store_meta(Time(0), meta).unwrap();
}

fn beat(planner: &mut Planner, id: u64, now: Time, available_bytes: u64) {
    let stats = StoreStats {
        store: StoreId(id),
        capacity_bytes: 1 << 40,
        available_bytes,
        region_count: 1,
        ..StoreStats::default()
    };
    planner.handle_store_heartbeat(now, stats).unwrap();
}

/// Sends a heartbeat of each of these stores, and one of the Region.
fn beat_all(planner: &mut Planner, stores: &[u64], now: Time) {
    for store in stores {
        beat(planner, *store, now, 1 << 39);
    }
    planner.handle_region_heartbeat(now, &report()).unwrap();
}

fn region_why(planner: &Planner, now: Time) -> Why {
    let view = planner.reader().get_by_id(RegionId(7)).unwrap();
    region(RegionFacts::ask(planner, now, &view).unwrap(), &view, 1_000_000 + now.0)
}

fn store_why(planner: &Planner, now: Time, id: u64) -> Why {
    store(StoreFacts::ask(planner, now, StoreId(id)).unwrap(), None, &[], 1_000_000 + now.0)
}

/// True if a line has this text, and the summary does not repeat it.
fn has_line(why: &Why, text: &str) -> bool {
    why.lines.iter().any(|line| line.text.contains(text)) && !why.summary.contains(text)
}

#[test]
fn the_load_of_a_store_is_compared_with_its_share() {
    let mut planner = planner();
    let mut report_reads = |now| {
        beat_all(&mut planner, &[1, 2, 3], now);
        for store in (1..=3).map(StoreId) {
            let read = Traffic { bytes: if store.0 == 1 { 300 << 20 } else { 0 }, ..Traffic::default() };
            let regions = vec![(RegionId(7), read)];
            let traffic = StoreTraffic { store, interval_s: 10, read, regions, ..StoreTraffic::default() };
            planner.handle_store_traffic(now, &traffic).unwrap();
        }
        planner.tick(now);
    };
    [10_000, 20_000, 30_000].map(Time).into_iter().for_each(&mut report_reads);
    let has = "store 1 has 300 % of its share of the reads";
    let why = store_why(&planner, Time(30_000), 1);
    assert_eq!(
        why.lines[0].text,
        format!("{has}; no region that PD may move would make two stores more even")
    );
    assert!(why.healthy && !why.summary.contains("reads"), "{why:?}");
    planner.pause_scheduler(Time(30_000), SchedulerName::BalanceHotRegion, 60_000);
    let why = store_why(&planner, Time(30_000), 1);
    let paused = "PD cannot even that out: balance-hot-region-scheduler is paused for 1 m more";
    assert_eq!(why.lines.last().unwrap().text, format!("{has}; {paused}"));
    assert!(why.next.contains(&"pd-ctl scheduler resume balance-hot-region-scheduler".to_owned()), "{why:?}");
}

#[test]
fn a_region_with_much_of_its_store_s_share_is_hot_among_busy_neighbours() {
    let (mut planner, now) = (planner(), Time(1_000));
    let mut halves = [report(), report()];
    (halves[0].meta.end_key, halves[1].meta.start_key) = ("m".into(), "m".into());
    halves[1].meta.id = RegionId(8);
    halves[1].meta.peers.iter_mut().for_each(|peer| peer.id.0 += 10);
    halves[1].leader = halves[1].meta.peers[0];
    for half in &mut halves {
        (half.meta.epoch.version, half.flow.bytes_read, half.interval_s) = (2, 320 << 20, 10);
        planner.handle_region_heartbeat(now, half).unwrap();
    }
    let view = planner.reader().get_by_id(RegionId(7)).unwrap();
    let with_share = |percent| {
        let mut facts = RegionFacts::ask(&planner, now, &view).unwrap();
        let kind = scheduler::WorkKind::Reads;
        let level = scheduler::LoadLevel { store: StoreId(1), kind, percent, is_limited: false };
        (facts.explanation.is_hot, facts.explanation.levels) = (true, vec![level]);
        let load = load::LoadFacts::ask(&planner, now, &view, Some(&facts));
        let mut why = region(facts, &view, 1_001_000);
        load.add_to(&mut why, &view, false);
        why
    };
    assert!(with_share(10).summary.ends_with("nothing to do"));
    let why = with_share(307);
    assert_eq!(why.summary, "region 7 is healthy: 3 of 3 replicas, but it is hot");
    assert!(has_line(&why, "it reads 32 MiB/s, and its neighbours are busy too"), "{why:?}");
}

#[test]
fn a_store_without_the_location_label_is_told_which_one_it_lacks() {
    let mut planner = planner();
    planner.handle_config(Time(0), Config { location_labels: vec!["zone".to_owned()], ..Config::default() });
    for id in 1..=4 {
        let zone = (id < 4).then(|| StoreLabel { key: "zone".to_owned(), value: format!("z{id}") });
        let meta =
            StoreMeta { id: StoreId(id), node_state: NodeState::Serving, labels: zone.into_iter().collect() };
        planner.handle_store_meta(Time(0), meta).unwrap();
        beat(&mut planner, id, Time(0), 1 << 39);
    }
    planner.tick(Time(0));
    let why = store_why(&planner, Time(0), 4);
    assert!(why.summary.ends_with("balancing gives it none"), "{why:?}");
    assert!(has_line(&why, "store 4 has no zone label"), "{why:?}");
    assert_eq!(why.next[0], "pd-ctl store label 4 zone=VALUE");
}

#[test]
fn a_healthy_region_says_so() {
    let why = region_why(&planner(), Time(1_000));
    assert_eq!(why.summary, "region 7 is healthy: 3 of 3 replicas, nothing to do");
    assert!(why.healthy && why.lines.is_empty());
    assert_eq!(why.region.unwrap().heard_ms, 1_000_000);
}

#[test]
fn a_region_without_a_leader_is_not_healthy() {
    let mut planner = planner();
    let now = Time(scheduler::REGION_SILENT_MS);
    // The store that led the Region has restarted.
    for (started_s, at) in [(1, Time(0)), (2, Time(0)), (2, now)] {
        for store in 1..=3 {
            let stats =
                StoreStats { store: StoreId(store), started_s, region_count: 1, ..StoreStats::default() };
            planner.handle_store_heartbeat(at, stats).unwrap();
        }
    }
    assert!(region_why(&planner, Time(now.0 - 1)).healthy);
    let why = region_why(&planner, now);
    assert!(!why.healthy);
    assert!(
        why.summary.starts_with("region 7 has not been reported by a leader for 15 m"),
        "{}",
        why.summary
    );
    assert!(why.summary.ends_with("see the logs of its stores (1, 2, 3)"), "{}", why.summary);
    assert_eq!((why.lines[0].number, why.lines[0].limit), (Some(900), Some(900)));
}

#[test]
fn a_replica_on_a_silent_store_is_reported_with_time_and_limit() {
    let mut planner = planner();
    let now = Time(60_000);
    beat_all(&mut planner, &[1, 2], now);
    let why = region_why(&planner, now);
    assert!(!why.healthy);
    assert_eq!((why.lines[0].number, why.lines[0].limit), (Some(60), Some(DOWN_MS / 1_000)));
    assert_eq!(why.lines[0].subject, Some(Subject::Store(3)));
    assert!(why.summary.starts_with("region 7 has an unhealthy replica, but a repair is not due yet"));
    assert_eq!(why.next[0], "pd-ctl why store 3");
    let why = store_why(&planner, now, 3);
    assert_eq!(why.summary, "store 3 is disconnected and holds 1 replica");
    assert_eq!((why.lines[0].number, &why.lines[0].subject), (Some(60_000), &None), "no link to itself");
}

#[test]
fn a_store_whose_stream_has_closed_is_disconnected_once_it_misses_a_heartbeat() {
    let mut planner = planner();
    beat_all(&mut planner, &[1, 2, 3], Time(58_000));
    planner.handle_stream_closed(Time(59_000), StoreId(3));
    let why = store_why(&planner, Time(60_000), 3);
    assert_eq!(why.store.unwrap().liveness, "Connected");
    assert!(why.lines[0].text.starts_with("store 3 has closed its heartbeat stream"), "{:?}", why.lines);
    let why = store_why(&planner, Time(74_000), 3);
    assert_eq!(why.store.unwrap().liveness, "Disconnected");
    assert!(why.lines[0].text.starts_with("store 3 has sent no heartbeat for 16 s"), "{:?}", why.lines);
}

#[test]
fn a_replica_is_lost_for_as_long_as_its_store_is_silent() {
    let mut planner = planner();
    beat_all(&mut planner, &[1, 2], Time(60_000));
    let mut report = report();
    report.down = vec![scheduler::DownPeer { peer: report.meta.peers[2].id, seconds: 15 }];
    planner.handle_region_heartbeat(Time(60_000), &report).unwrap();
    let why = region_why(&planner, Time(60_000));
    let peer = &why.region.unwrap().peers[2];
    assert_eq!((peer.state.as_str(), peer.down_s), ("disconnected", Some(60)));
    assert!(why.lines[0].text.contains("its store has sent no heartbeat for 1 m"), "{:?}", why.lines);
}

#[test]
fn a_new_leader_reports_the_silence_on_record() {
    let now = Time(1_000_000);
    let mut planner = Planner::new(Config::default(), 7, now);
    for id in 1..=4 {
        let meta = StoreMeta { id: StoreId(id), node_state: NodeState::Serving, ..StoreMeta::default() };
        planner.handle_store_meta(now, meta).unwrap();
    }
    planner.handle_recorded_heartbeat(now, StoreId(3), Time(880_000)).unwrap();
    let before = store_why(&planner, now, 3);
    let store = before.store.unwrap();
    assert_eq!((store.liveness.as_str(), store.last_heartbeat_ms), ("Unknown", Some(1_880_000)));
    beat_all(&mut planner, &[1, 2], now);
    let mut report = report();
    report.down = vec![scheduler::DownPeer { peer: report.meta.peers[2].id, seconds: 15 }];
    planner.handle_region_heartbeat(now, &report).unwrap();
    let why = region_why(&planner, now);
    let peer = &why.region.unwrap().peers[2];
    assert_eq!((peer.state.as_str(), peer.down_s), ("disconnected", Some(120)));
    assert!(why.lines[0].text.contains("its store has sent no heartbeat for 2 m"), "{:?}", why.lines);
    // The fourth store has no stored heartbeat.
    let later = Time(1_070_000);
    assert!(store_why(&planner, later, 3).lines[0].text.contains("has sent no heartbeat for 3 m"));
    let why = store_why(&planner, later, 4);
    assert!(why.lines[0].text.contains("has sent no heartbeat for at least"), "{:?}", why.lines);
    assert_eq!(why.store.unwrap().last_heartbeat_ms, None);
}

#[test]
fn without_a_majority_why_says_what_helps() {
    let mut planner = planner();
    let now = Time(60_000);
    beat_all(&mut planner, &[1], now);
    let why = region_why(&planner, now);
    assert_eq!(
        why.summary,
        "region 7 has lost quorum: 1 of 3 voters is alive, so PD cannot repair it; bring store 2 or 3 back, and do not remove it"
    );
    assert!(!format!("{why:?}").contains("replaced after"), "{why:?}");
    assert_eq!(why.next[..2], ["pd-ctl why store 2", "pd-ctl why store 3"]);
    let why = store_why(&planner, now, 2);
    assert_eq!(
        why.lines[0].text, "store 2 has sent no heartbeat for 1 m",
        "only the status promises a repair"
    );
    assert_eq!(why.lines.len(), 1, "reported once: {:?}", why.lines);
}

/// Regression test: `why` said that a drain goes on, although the Regions of the store had lost their
/// majority.
#[test]
fn a_drain_shows_what_the_health_status_says_of_its_store() {
    let mut planner = planner();
    let now = Time(60_000);
    beat_all(&mut planner, &[1], now);
    for id in [2, 3] {
        put(&mut planner, id, NodeState::Removing);
    }
    let summary = "1 region has lost quorum because store 2 is disconnected; store 3 is missing as well";
    let steps = vec![Step::why_store(2), Step::why_store(3), Step::why_region(7)];
    let lost = Check { steps, stores: vec![2, 3], ..bare(Code::RegionNoQuorum, summary.to_owned()) };
    let member = crate::health::parts::MemberPart::default();
    let mut health = crate::health::status::health_status(None, &member);
    health.checks = vec![lost, bare(Code::RegionShort, "another store's".to_owned())];
    for id in [2, 3] {
        let caused = caused_by(health.clone(), id);
        let why = store(StoreFacts::ask(&planner, now, StoreId(id)).unwrap(), None, &caused, 1_060_000);
        assert!(why.lines.iter().any(|line| line.text == summary), "{:?}", why.lines);
        assert!(
            !why.lines.iter().any(|line| line.text.contains("nothing is blocking it")),
            "{:?}",
            why.lines
        );
        assert!(why.summary.starts_with(&format!("the drain of store {id} is stuck")), "{}", why.summary);
        assert!(why.next.contains(&"pd-ctl why region 7".to_owned()) && !why.healthy, "{:?}", why.next);
    }
    assert!(caused_by(health, 1).is_empty());
}

#[test]
fn as_many_stores_are_asked_back_as_are_lacking() {
    let stores = |ids: &[u64]| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
    let back = |ids, lacking| bring_back(&stores(ids), lacking);
    assert_eq!(back(&[2], 1), "bring store 2 back, and do not remove it");
    assert_eq!(back(&[2, 3], 2), "bring stores 2 and 3 back, and remove none of them");
    assert_eq!(back(&[2], 2), "only store 2 can come back, which is not enough");
    let reported = region_why(&planner(), Time(60_000)).summary;
    assert_eq!(
        reported,
        "region 7 has lost quorum: 0 of 3 voters are alive, so PD cannot repair it; bring 2 of the stores 1, 2, 3 back, and remove none of them"
    );
}

#[test]
fn a_paused_scheduler_has_its_way_out() {
    let mut planner = planner();
    beat_all(&mut planner, &[1, 2, 3], Time(1));
    planner.pause_scheduler(Time(1), scheduler::SchedulerName::BalanceRegion, 300_000);
    let why = store_why(&planner, Time(10_001), 1);
    let reported = "balance-region-scheduler is paused for 4 m more";
    assert!(why.lines.iter().any(|line| line.text == reported), "{:?}", why.lines);
    let command = "pd-ctl scheduler resume balance-region-scheduler".to_owned();
    assert!(why.next.contains(&command), "{:?}", why.next);
}

#[test]
fn one_reason_for_all_schedulers_is_reported_once() {
    let mut planner = planner();
    planner.handle_config(Time(0), Config { halt_scheduling: true, ..Config::default() });
    let why = store_why(&planner, Time(1), 1);
    let halted = why.lines.iter().filter(|line| line.text.contains("halted")).count();
    assert_eq!(halted, 1, "{:?}", why.lines);
}

#[test]
fn a_store_that_was_removed_is_not_connected() {
    let mut planner = planner();
    put(&mut planner, 4, NodeState::Removed);
    let why = store_why(&planner, Time(14_000), 4);
    assert_eq!(why.lines[0].text, "store 4 was removed");
    assert_eq!(why.store.unwrap().liveness, "Unknown");
}

#[test]
fn a_repair_without_a_place_gives_the_planner_s_chain() {
    let mut planner = planner();
    let now = Time(DOWN_MS);
    beat_all(&mut planner, &[1, 2], now);
    planner.tick(now);
    let why = region_why(&planner, now);
    let kinds: Vec<&str> = why.lines.iter().filter_map(|line| line.kind.as_deref()).collect();
    assert_eq!(kinds.last(), Some(&"NoTarget"), "{why:?}");
    assert!(kinds.contains(&"HoldsReplica"));
    assert_eq!(why.summary, "region 7 needs a repair, but it cannot start");
    assert!(has_line(&why, "no store can take a replica"), "{why:?}");
    assert!(why.kept.iter().any(|kept| kept.kind.as_deref() == Some("NoTarget") && kept.at_ms.is_some()));
}

#[test]
fn an_operator_under_way_is_shown_with_its_step() {
    let mut planner = planner();
    put(&mut planner, 4, NodeState::Serving);
    let now = Time(DOWN_MS);
    beat_all(&mut planner, &[1, 2, 4], now);
    planner.handle_ids(now, scheduler::IdRange { first: 100, count: 100 });
    planner.tick(now);
    let why = region_why(&planner, now);
    let operator = why.operator.unwrap();
    assert_eq!(operator.step, 0);
    assert!(operator.cause.contains("down-peer"), "{operator:?}");
    let begin = format!("region 7: {} is under way, step 1 of", operator.cause);
    assert!(why.summary.starts_with(&begin), "{}", why.summary);
}

#[test]
fn a_full_store_gets_no_more_by_number_and_limit() {
    let mut planner = planner();
    beat(&mut planner, 2, Time(1), 1 << 30);
    let why = store_why(&planner, Time(1), 2);
    assert_eq!(why.lines[0].kind.as_deref(), Some("LowSpace"));
    assert_eq!((why.lines[0].number, why.lines[0].limit), (Some(1_000), Some(800)));
    assert_eq!(why.summary, "store 2 holds 1 replica and cannot accept more");
    assert!(has_line(&why, "store 2 uses"), "{why:?}");
}

#[test]
fn a_drain_that_waits_for_its_turn_says_what_for() {
    let mut planner = planner();
    planner.handle_config(Time(0), Config { replica_schedule_limit: 0, ..Config::default() });
    put(&mut planner, 4, NodeState::Serving);
    put(&mut planner, 3, NodeState::Removing);
    beat_all(&mut planner, &[1, 2, 3, 4], Time(1));
    let why = store_why(&planner, Time(1), 3);
    assert_eq!(why.summary, "the drain of store 3 is stuck: 1 replica (10 MiB) left");
    assert!(why.lines[0].text.contains("the limit is 0"), "{:?}", why.lines);
    planner.handle_config(Time(1), Config::default());
    let why = store_why(&planner, Time(1), 3);
    assert_eq!(why.summary, "the drain of store 3 is in progress: 1 replica (10 MiB) left");
    assert_eq!(why.lines[0].text, "region 7 is waiting: 1 IDs are needed, 0 are available");
    assert_eq!(why.lines.len(), 1, "what is left and that it leaves is said by the summary: {:?}", why.lines);
    assert!(why.next.contains(&"pd-ctl why region 7".to_owned()), "{:?}", why.next);
}

#[test]
fn a_drain_that_goes_on_says_that_nothing_holds_it_back() {
    let mut planner = planner();
    put(&mut planner, 4, NodeState::Serving);
    put(&mut planner, 3, NodeState::Removing);
    beat_all(&mut planner, &[1, 2, 3, 4], Time(1));
    planner.handle_ids(Time(1), scheduler::IdRange { first: 100, count: 100 });
    planner.tick(Time(1));
    let why = store_why(&planner, Time(1), 3);
    assert_eq!(why.summary, "the drain of store 3 is in progress: 1 replica (10 MiB) left");
    assert_eq!(why.lines.len(), 1, "{:?}", why.lines);
    assert!(why.lines[0].text.starts_with("nothing is blocking it"), "{:?}", why.lines);
}

#[test]
fn an_empty_store_waits_for_its_tombstone_and_says_why_it_cannot_be_written() {
    let mut planner = planner();
    put(&mut planner, 4, NodeState::Removing);
    beat_all(&mut planner, &[1, 2, 3, 4], Time(1));
    let why = store_why(&planner, Time(1), 4);
    assert!(why.lines[0].text.starts_with("the store itself still reports 1 replica"), "{why:?}");
    beat_all(&mut planner, &[1, 2, 3, 4], Time(90_000));
    let why = store_why(&planner, Time(90_000), 4);
    assert!(why.summary.starts_with("the drain of store 4 is done: no replica is left"), "{why:?}");
    assert!(why.lines[0].text.starts_with("it is empty and becomes a tombstone"), "{why:?}");
    let without_tombstone = FailedTombstone {
        store: 4,
        since_ms: 940_001,
        times: 6,
        error: "state on disk: no space left".to_owned(),
    };
    let facts = StoreFacts::ask(&planner, Time(90_000), StoreId(4)).unwrap();
    let why = store(facts, Some(&without_tombstone), &[], 1_000_001);
    let reported = "the change to tombstone failed 6 times, most recently with: state on disk: no space left";
    assert_eq!(why.summary, "the drain of store 4 is stuck although no replica is left");
    assert_eq!(
        (why.lines[1].text.as_str(), why.healthy),
        (&*format!("{reported}; the first failure was 1 m ago"), false)
    );
}

#[test]
fn a_stuck_drain_names_its_reason() {
    let mut planner = planner();
    put(&mut planner, 3, NodeState::Removing);
    planner.tick(Time(1));
    let why = store_why(&planner, Time(1), 3);
    assert_eq!(why.summary, "the drain of store 3 is stuck: 1 replica (10 MiB) left");
    assert!(why.lines[0].text.contains("no store can take a replica of region 7"), "{:?}", why.lines);
    assert!(why.next.contains(&"pd-ctl why region 7".to_owned()));
}

#[test]
fn a_drain_whose_operators_time_out_says_so_while_the_next_one_runs() {
    let mut planner = planner();
    put(&mut planner, 4, NodeState::Serving);
    put(&mut planner, 3, NodeState::Removing);
    planner.handle_ids(Time(1), scheduler::IdRange { first: 100, count: 100 });
    let mut now = Time(1);
    while planner.drain_of(now, StoreId(3)).unwrap().stopped.is_none() {
        assert!(now < Time(3_600_000), "nothing is reported within an hour");
        now = now.after_ms(10_000);
        beat_all(&mut planner, &[1, 2, 3, 4], now);
        planner.tick(now);
    }
    planner.tick(now.after_ms(100));
    assert_eq!(planner.operators().count(), 1);
    let why = store_why(&planner, now.after_ms(100), 3);
    assert_eq!(why.summary, "the drain of store 3 is stuck: 1 replica (10 MiB) left");
    let line = &why.lines[0];
    assert_eq!((line.kind.as_deref(), line.number), (Some("TimesOut"), Some(2)), "{line:?}");
    assert!(line.text.contains("2 operators timed out in the last 10 m"), "{line:?}");
    assert!(line.text.ends_with("showed no effect within 10 m"), "{line:?}");
    assert!(why.next.contains(&"pd-ctl why region 7".to_owned()), "{:?}", why.next);
}

fn why_not(planner: &Planner, now: Time, store: u64) -> Why {
    let view = planner.reader().get_by_id(RegionId(7)).unwrap();
    let fit = planner.why_not_store(now, &view, StoreId(store)).unwrap().unwrap();
    not_store::explain(region_why(planner, now), &view, &fit)
}

#[test]
fn each_replica_tells_what_it_is_to_the_rule() {
    let mut planner = planner();
    let now = Time(DOWN_MS + 1_000);
    beat_all(&mut planner, &[1, 2], now);
    let region = region_why(&planner, now).region.unwrap();
    assert_eq!((region.wanted, region.open), (3, 0));
    assert_eq!((region.peers[0].place.as_str(), region.peers[2].place.as_str()), ("voter", "to-replace"));
    assert_eq!(
        region.peers[2].fit,
        "is one of the 3 required voters, but will be replaced because it is down"
    );
}

#[test]
fn the_reason_why_a_store_gets_no_replica_is_reported() {
    let mut planner = planner();
    let now = Time(1_000);
    let held = why_not(&planner, now, 1);
    assert_eq!(
        (held.summary.as_str(), held.may_take),
        ("store 1 holds a replica of region 7 already", Some(false))
    );
    put(&mut planner, 4, NodeState::Serving);
    beat(&mut planner, 4, now, 1 << 39);
    let free = why_not(&planner, now, 4);
    assert_eq!(free.summary, "store 4 can accept a replica of region 7, but the rule requires no new one");
    assert_eq!(free.may_take, Some(true));
    let stats = StoreStats {
        store: StoreId(4),
        capacity_bytes: 1 << 40,
        available_bytes: 1 << 30,
        region_count: 500,
        is_busy: true,
        ..StoreStats::default()
    };
    planner.handle_store_heartbeat(now, stats).unwrap();
    let full = why_not(&planner, now, 4);
    assert_eq!(full.summary, "store 4 gets no replica of region 7");
    assert!(has_line(&full, "store 4 is busy"), "{full:?}");
    assert_eq!(full.lines[1].kind.as_deref(), Some("LowSpace"), "{:?}", full.lines);
    assert_eq!(full.next[0], "pd-ctl why store 4");
    assert!(region_why(&planner, now).may_take.is_none());
}

#[test]
fn another_store_is_chosen_first() {
    let mut planner = planner();
    let now = Time(DOWN_MS + 1_000);
    planner.handle_config(now, Config { replica_schedule_limit: 0, ..Config::default() });
    for id in [4, 5] {
        put(&mut planner, id, NodeState::Serving);
    }
    beat_all(&mut planner, &[1, 2, 4, 5], now);
    let waits = why_not(&planner, now, 5);
    assert_eq!(waits.summary, "store 5 can accept a replica of region 7, but none can be added now");
    assert!(has_line(&waits, "0 operators"), "{waits:?}");
    let chosen = waits.lines.last().unwrap();
    assert!(
        chosen.text.starts_with("store 4 is chosen first, because it holds less for its weight"),
        "{chosen:?}"
    );
}

/// Stores 1 to 3 are in the zones a, b and c, and each rule asks for one replica in a zone.
fn with_zone_rules(rules: &[(&str, TargetRole, &str)]) -> Planner {
    let mut planner = planner();
    for (id, zone) in [(1, "a"), (2, "b"), (3, "c")] {
        let labels = vec![StoreLabel { key: "zone".to_owned(), value: zone.to_owned() }];
        let meta = StoreMeta { id: StoreId(id), node_state: NodeState::Serving, labels };
        planner.handle_store_meta(Time(0), meta).unwrap();
    }
    let rule = |(id, role, zone): &(&str, TargetRole, &str)| PlacementRule {
        label_constraints: vec![LabelConstraint::is("zone", zone)],
        ..PlacementRule::new("pd", id, *role, 1)
    };
    planner.handle_rules(Time(0), PlacementRules::new(rules.iter().map(rule).collect(), Vec::new()).unwrap());
    planner
}

#[test]
fn a_replica_that_no_rule_allows_is_not_said_to_be_on_a_store_that_is_being_removed() {
    let (leader, follower) = (TargetRole::Leader, TargetRole::Follower);
    let mut planner =
        with_zone_rules(&[("lead", leader, "a"), ("follow-a", follower, "a"), ("follow-c", follower, "c")]);
    let why = region_why(&planner, Time(1));
    assert!(!format!("{why:?}").contains("being removed"), "{why:?}");
    assert!(has_line(&why, "rule pd/follow-a needs another store with zone=a"), "{why:?}");
    let misplaced = &why.region.unwrap().peers[1];
    assert!(
        misplaced.fit.ends_with("its store fits no placement rule that needs a replica"),
        "{misplaced:?}"
    );

    // Another rule allows a store in zone c, but the repair needs one in zone a.
    let labels = vec![StoreLabel { key: "zone".to_owned(), value: "c".to_owned() }];
    let meta = StoreMeta { id: StoreId(4), node_state: NodeState::Serving, labels };
    planner.handle_store_meta(Time(1), meta).unwrap();
    beat(&mut planner, 4, Time(1), 1 << 39);
    let why = why_not(&planner, Time(1), 4);
    assert!(has_line(&why, "placement rule pd/follow-a does not allow store 4"), "{why:?}");
}

#[test]
fn a_voter_that_becomes_a_learner_is_not_said_to_be_in_a_joint_change() {
    let (voter, learner) = (TargetRole::Voter, TargetRole::Learner);
    let planner = with_zone_rules(&[("a", voter, "a"), ("b", voter, "b"), ("c", learner, "c")]);
    let region = region_why(&planner, Time(1)).region.unwrap();
    assert!(region.peers[2].fit.ends_with("requires a learner on its store"), "{region:?}");
}

#[test]
fn a_small_region_says_why_it_does_not_merge() {
    let mut planner = planner();
    let (mut left, mut right) = (report(), report());
    (left.meta.end_key, left.meta.epoch.version) = ("m".into(), 2);
    (right.meta.id, right.meta.start_key, right.meta.epoch.version) = (RegionId(8), "m".into(), 2);
    for peer in &mut right.meta.peers {
        peer.id.0 += 10;
    }
    right.leader = right.meta.peers[0];
    for half in [left, right] {
        planner.handle_region_heartbeat(Time(1), &half).unwrap();
    }
    let why = region_why(&planner, Time(1));
    assert!(why.healthy && why.lines.len() == 1, "{why:?}");
    let text = &why.lines[0].text;
    assert!(text.contains("does not merge") && text.contains("split-merge-interval"), "{text}");
}
