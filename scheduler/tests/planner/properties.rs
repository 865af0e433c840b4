//! Properties of every cluster: it converges and then stays quiet, and a new planner that learns its state
//! changes nothing.

use crate::simulated::SimCluster;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use scheduler::{
    CheckerName, Config, Input, NodeState, OperatorRequest, Rate, RegionId, SchedulerName, StoreId,
    StoreWeights, TargetRole, Weight,
};

/// The number of cases. With `PROPTEST_CASES=25600`, a hundred times as many run.
fn seeded(cases: u32) -> ProptestConfig {
    let usual = ProptestConfig::default();
    let (cases, rng_seed) = (cases * usual.cases / 256, RngSeed::Fixed(20_261_124));
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..usual }
}

/// An event while the cluster runs.
#[derive(Clone, Copy, Debug)]
enum Turn {
    Join,
    Drain(usize),
    Kill(usize),
    ReviveAll,
    /// A disk has no more free space.
    Fill(usize),
    /// The replicas on a store fall behind for this time in ms.
    Delay(usize, u64),
    Weigh(usize, u64, u64),
    /// Sets the store limits of all stores, in replicas per minute.
    Limit(f64),
    /// A new planner takes over.
    FailOver(u64),
    Wait(u64),
    Ask(Asked),
    CancelAll,
    Pause(u64),
    /// A store ignores leader transfers to itself.
    Refuse(usize),
    /// The replicas of every third Region on a store are damaged.
    Damage(usize),
    ReconnectTwice(usize),
}

/// An operator that a user requests. The numbers are indices in the lists of Regions and stores.
#[derive(Clone, Copy, Debug)]
struct Asked {
    kind: usize,
    region: usize,
    one: usize,
    other: usize,
}

#[derive(Clone, Debug)]
struct Start {
    stores: u64,
    replicas: usize,
    regions: Vec<(Vec<u64>, u64)>,
    seed: u64,
    turns: Vec<Turn>,
}

fn turn() -> impl Strategy<Value = Turn> {
    prop_oneof![
        Just(Turn::Join),
        (0..8usize).prop_map(Turn::Drain),
        (0..8usize).prop_map(Turn::Kill),
        Just(Turn::ReviveAll),
        (0..8usize).prop_map(Turn::Fill),
        (0..8usize, 0..200u64).prop_map(|(store, s)| Turn::Delay(store, s * 500)),
        (0..8usize, 0..4u64, 0..4u64).prop_map(|(store, one, other)| Turn::Weigh(store, one, other)),
        (1..200u64).prop_map(|rate| Turn::Limit(rate as f64)),
        any::<u64>().prop_map(Turn::FailOver),
        (0..60u64).prop_map(|s| Turn::Wait(s * 500)),
        (0..6usize, 0..80usize, 0..9usize, 0..9usize)
            .prop_map(|(kind, region, one, other)| Turn::Ask(Asked { kind, region, one, other })),
        Just(Turn::CancelAll),
        (0..20_000u64).prop_map(Turn::Pause),
        (0..8usize).prop_map(Turn::Refuse),
        (0..8usize).prop_map(Turn::Damage),
        (0..8usize).prop_map(Turn::ReconnectTwice),
    ]
}

fn start() -> impl Strategy<Value = Start> {
    (3..8u64, 1..=5usize, any::<u64>()).prop_flat_map(|(stores, replicas, seed)| {
        let replicas = replicas.min(stores as usize);
        let all: Vec<u64> = (1..=stores).collect();
        let placement = (prop::sample::subsequence(all, 1..=replicas).prop_shuffle(), 1..40u64);
        let regions = prop::collection::vec(placement, 1..80);
        (regions, prop::collection::vec(turn(), 0..12)).prop_map(move |(regions, turns)| Start {
            stores,
            replicas,
            regions,
            seed,
            turns,
        })
    })
}

fn request(cluster: &SimCluster, up: &[u64], asked: Asked) -> OperatorRequest {
    let regions: Vec<RegionId> = cluster.regions.keys().copied().collect();
    let region = regions[asked.region % regions.len()];
    let store = |n: usize| StoreId(up[n % up.len()]);
    let (store, to) = (store(asked.one), store(asked.other));
    match asked.kind {
        0 => OperatorRequest::AddPeer { region, store },
        1 => OperatorRequest::AddLearner { region, store },
        2 => OperatorRequest::RemovePeer { region, store },
        3 => OperatorRequest::TransferPeer { region, from: store, to },
        4 => OperatorRequest::TransferLeader { region, to },
        _ => {
            let replicas = cluster.planner.config().max_replicas + asked.other % 2;
            let stores = up.iter().cycle().skip(asked.one).take(replicas.min(up.len()));
            let targets = stores.map(|s| (StoreId(*s), TargetRole::Voter)).collect();
            OperatorRequest::TransferRegion { region, targets }
        }
    }
}

fn play(start: &Start) -> SimCluster {
    let config = Config { max_replicas: start.replicas, max_store_down_time_ms: 40_000, ..Config::default() };
    let mut cluster = SimCluster::new(config.clone(), start.seed, start.stores);
    cluster.reports_stale_down_times = true;
    cluster.add_regions(&start.regions);
    // All replicas must exist before a store may fail.
    cluster.run_until(300_000, "all replicated at first", SimCluster::all_replicated);
    let mut next = start.stores;
    for turn in &start.turns {
        let up: Vec<u64> = cluster.up_stores().map(|s| s.0).collect();
        let enough = up.len() > start.replicas + 1;
        match *turn {
            Turn::Join => {
                next += 1;
                cluster.add_store(next);
            }
            Turn::Drain(n) if enough => cluster.set_state(up[n % up.len()], NodeState::Removing),
            // A store may fail only if each Region keeps a majority.
            Turn::Kill(n) if enough && !cluster.has_damage() && cluster.may_lose(up[n % up.len()]) => {
                cluster.kill(up[n % up.len()]);
            }
            Turn::Drain(_) | Turn::Kill(_) => {}
            Turn::ReviveAll => cluster.revive_all(),
            Turn::Fill(n) => cluster.set_full(up[n % up.len()], true),
            Turn::Delay(n, ms) => cluster.delay(up[n % up.len()], ms),
            Turn::Weigh(n, leader, region) => {
                let weights = StoreWeights { leader: Weight(leader * 1_000), region: Weight(region * 1_000) };
                cluster.send(Input::StoreWeights { store: StoreId(up[n % up.len()]), weights });
            }
            Turn::Limit(rate) => cluster.limit(Rate::per_minute(rate)),
            Turn::FailOver(seed) => cluster.fail_over(seed),
            Turn::Wait(ms) => cluster.run(ms),
            // The request may be refused. In any case, no step may make a Region unsafe.
            Turn::Ask(asked) => cluster.send(Input::AddOperator(request(&cluster, &up, asked))),
            Turn::Refuse(n) => cluster.store(up[n % up.len()]).refuses_leaders = true,
            // The only replica of a Region cannot be repaired.
            Turn::Damage(n) if start.replicas > 1 && cluster.all_replicated() && !cluster.has_damage() => {
                let regions: Vec<u64> = cluster.regions.keys().step_by(3).map(|id| id.0).collect();
                regions.into_iter().for_each(|region| cluster.damage(up[n % up.len()], region));
            }
            Turn::Damage(_) => {}
            Turn::ReconnectTwice(n) => cluster.reconnect_twice(up[n % up.len()]),
            Turn::CancelAll => cluster.send(Input::CancelAllOperators),
            Turn::Pause(for_ms) => {
                cluster.send(Input::PauseScheduler { scheduler: SchedulerName::BalanceRegion, for_ms });
                cluster.send(Input::PauseChecker { checker: CheckerName::Rule, for_ms });
            }
        }
        cluster.check_explained();
    }
    // All faults end, and user settings are restored. Dead stores stay dead.
    let all: Vec<u64> = cluster.stores.keys().map(|s| s.0).collect();
    for store in all {
        cluster.set_full(store, false);
        cluster.store(store).refuses_leaders = false;
        let weights = StoreWeights::default();
        cluster.send(Input::StoreWeights { store: StoreId(store), weights });
    }
    cluster.send(Input::Config(config));
    cluster
}

fn is_calm(cluster: &SimCluster) -> bool {
    cluster.planner.operators().next().is_none()
        && cluster.all_replicated()
        && cluster.leaders_best()
        && !cluster.has_damage()
}

proptest! {
    #![proptest_config(seeded(150))]

    #[test]
    fn every_cluster_converges_and_stays_quiet(start in start()) {
        let mut cluster = play(&start);
        cluster.run_until(900_000, "all replicated, leaders even", is_calm);
        // The plan for sizes may still be running.
        cluster.run_until(900_000, "sizes even", |c| is_calm(c) && c.sizes_even());
        let mut before = cluster.operators_created();
        // A last move may exceed the tolerance. Then the cluster must still become quiet.
        for _ in 0..20 {
            cluster.run(30_000);
            if cluster.operators_created() == before {
                break;
            }
            before = cluster.operators_created();
        }
        prop_assert!(is_calm(&cluster) && cluster.sizes_even());
        cluster.run(60_000);
        prop_assert_eq!(cluster.operators_created(), before, "a quiet cluster yields no operator");
        // A new planner with another seed and a new index starts no more operators.
        cluster.new_planner(start.seed ^ 0x5555);
        cluster.run(90_000);
        prop_assert_eq!(cluster.operators_created(), before, "planning on a plan's result yields nothing");
    }
}
