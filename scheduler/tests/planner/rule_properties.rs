//! Properties of random clusters with random placement rules:
//!
//! 1. A quiet cluster yields no operator.
//! 2. A plan on a plan's result yields nothing.
//! 3. No step lowers the healthy replicas below what the rules ask for, lowers isolation, or breaks a rule
//!    that held. `step_check/mod.rs` defines these terms.
//! 4. Each Region that does not fit its rules has an operator or a reason.

use crate::simulated::SimCluster;
use crate::step_check::{check_step, fits_exactly, votes};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use scheduler::{
    Config, ConstraintOp, LabelConstraint, NodeState, OperatorChange, PlacementRule, PlacementRules, Rate,
    Refusal, RegionId, RuleGroup, StoreLimit, TargetRole,
};

/// The number of cases. With `PROPTEST_CASES=25600`, a hundred times as many run.
fn seeded(cases: u32) -> ProptestConfig {
    let usual = ProptestConfig::default();
    let (cases, rng_seed) = (cases * usual.cases / 256, RngSeed::Fixed(20_261_221));
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..usual }
}

/// Zone, disk and engine of a store. The host follows from its ID.
type LabelValues = (usize, usize, usize);

#[derive(Clone, Debug)]
struct RuleCase {
    stores: Vec<LabelValues>,
    regions: Vec<(Vec<u64>, u64)>,
    turns: Vec<RuleEvent>,
    seed: u64,
    uses_witnesses: bool,
    /// With little bandwidth, events meet running operators.
    bandwidth_mib: Option<u64>,
    /// If this is set, all rules and the configuration keep replicas in different zones, with this isolation
    /// level.
    isolation_level: Option<&'static str>,
}

/// An event while the cluster runs.
#[derive(Clone, Debug)]
enum RuleEvent {
    Rules(Vec<PlacementRule>),
    Label(usize, LabelValues),
    Join(LabelValues),
    Drain(usize),
    Kill(usize),
    FailOver(u64),
    Wait(u64),
    /// A store ignores leader transfers to itself until the last turn.
    Refuse(usize),
    /// The replicas of every third Region on a store are damaged.
    Damage(usize),
    ReconnectTwice(usize),
}

fn labels() -> impl Strategy<Value = LabelValues> {
    (0..3usize, 0..2usize, prop_oneof![4 => Just(0usize), 1 => Just(1usize)])
}

fn constraint() -> impl Strategy<Value = Option<LabelConstraint>> {
    let values = prop::sample::subsequence(vec!["z0", "z1", "z2", "d0", "d1"], 1..=3);
    let op = prop::sample::select(ConstraintOp::ALL.to_vec());
    let constraint =
        (prop::sample::select(vec!["zone", "disk"]), op, values).prop_map(|(key, op, values)| {
            let values = values.into_iter().map(str::to_owned).collect();
            LabelConstraint { key: key.to_owned(), op, values }
        });
    prop::option::of(constraint)
}

fn rule() -> impl Strategy<Value = PlacementRule> {
    use TargetRole::{Follower, Leader, Learner, Voter};
    let role = prop::sample::select(vec![
        (Voter, 3),
        (Voter, 2),
        (Voter, 1),
        (Leader, 1),
        (Follower, 2),
        (Learner, 1),
    ]);
    let range =
        prop::sample::select(vec![("", ""), ("", "k000010"), ("k000005", ""), ("k000003", "k0000055")]);
    let locations = prop::sample::subsequence(vec!["zone", "host"], 0..=2);
    let place = (prop::sample::select(vec!["", "", "zone"]), any::<bool>(), 0..3usize);
    (role, range, constraint(), locations, place).prop_map(
        |((role, count), range, constraint, locations, place)| {
            let (isolation_level, is_override, group) = place;
            let tiflash = LabelConstraint::is("engine", "tiflash");
            let engine = (role == Learner).then_some(tiflash);
            PlacementRule {
                start_key: Bytes::from_static(range.0.as_bytes()),
                end_key: Bytes::from_static(range.1.as_bytes()),
                is_override,
                label_constraints: constraint
                    .filter(|_| engine.is_none())
                    .into_iter()
                    .chain(engine)
                    .collect(),
                location_labels: locations.into_iter().map(str::to_owned).collect(),
                isolation_level: isolation_level.to_owned(),
                ..PlacementRule::new(&format!("g{group}"), "", role, count)
            }
        },
    )
}

fn turn() -> impl Strategy<Value = RuleEvent> {
    prop_oneof![
        4 => prop::collection::vec(rule(), 0..4).prop_map(RuleEvent::Rules),
        1 => (0..9usize, labels()).prop_map(|(store, labels)| RuleEvent::Label(store, labels)),
        1 => labels().prop_map(RuleEvent::Join),
        1 => (0..9usize).prop_map(RuleEvent::Drain),
        1 => (0..9usize).prop_map(RuleEvent::Kill),
        1 => any::<u64>().prop_map(RuleEvent::FailOver),
        3 => (0..80u64).prop_map(|s| RuleEvent::Wait(s * 500)),
        1 => (0..9usize).prop_map(RuleEvent::Refuse),
        1 => (0..9usize).prop_map(RuleEvent::Damage),
        1 => (0..9usize).prop_map(RuleEvent::ReconnectTwice),
    ]
}

fn start() -> impl Strategy<Value = RuleCase> {
    (prop::collection::vec(labels(), 4..9), any::<u64>()).prop_flat_map(|(stores, seed)| {
        let all: Vec<u64> = (1..=stores.len() as u64).collect();
        let placement = (prop::sample::subsequence(all, 3).prop_shuffle(), 1..40u64);
        let regions = prop::collection::vec(placement, 1..20);
        (regions, prop::collection::vec(turn(), 1..8)).prop_map(move |(regions, turns)| RuleCase {
            stores: stores.clone(),
            regions,
            turns,
            seed,
            uses_witnesses: false,
            bandwidth_mib: (seed % 3 > 0).then_some(4),
            isolation_level: None,
        })
    })
}

/// The rules with a default one before them. None if tikv/pd would refuse them.
fn compiled(rules: &[PlacementRule], isolation_level: Option<&str>) -> Option<PlacementRules> {
    let named = (0..).zip(rules).map(|(n, rule)| PlacementRule { id: format!("r{n}"), ..rule.clone() });
    let default = PlacementRule::new("a", "default", TargetRole::Voter, 3);
    let group = RuleGroup { id: "g2".to_owned(), index: 5, is_override: true };
    let mut rules: Vec<PlacementRule> = named.chain([default]).collect();
    if let Some(level) = isolation_level {
        for rule in &mut rules {
            (rule.location_labels, rule.isolation_level) = (vec!["zone".to_owned()], level.to_owned());
        }
    }
    PlacementRules::new(rules, vec![group]).ok()
}

fn label(cluster: &mut SimCluster, store: u64, (zone, disk, engine): LabelValues) {
    let (zone, disk, host) = (format!("z{zone}"), format!("d{disk}"), format!("h{store}"));
    let mut labels = vec![("zone", &zone[..]), ("disk", &disk[..]), ("host", &host[..])];
    labels.extend((engine == 1).then_some(("engine", "tiflash")));
    cluster.label(store, &labels);
}

/// The same case, in which all rules keep replicas in different zones. Half of these cases have an isolation
/// level.
fn with_zones(case: RuleCase) -> RuleCase {
    RuleCase { isolation_level: Some(if case.seed.is_multiple_of(2) { "zone" } else { "" }), ..case }
}

/// The same case, in which about half of the rules ask for witnesses. All turns with rules get one for a
/// witness in addition.
fn with_witnesses(mut case: RuleCase) -> RuleCase {
    let mut bits = case.seed;
    for turn in &mut case.turns {
        let RuleEvent::Rules(rules) = turn else { continue };
        for rule in rules.iter_mut().filter(|rule| votes(rule.role)) {
            (rule.is_witness, bits) = (bits & 1 == 1, bits.rotate_right(1));
        }
        rules.push(PlacementRule { is_witness: true, ..PlacementRule::new("g1", "", TargetRole::Voter, 1) });
    }
    RuleCase { uses_witnesses: true, ..case }
}

/// True when the Region has as many witnesses as its rules ask for, and none of them leads.
fn has_its_witnesses(cluster: &SimCluster, region: RegionId) -> bool {
    let report = cluster.region(region.0);
    let rules = cluster.planner.rules().applied_to(&report.meta.start_key, &report.meta.end_key);
    let rules = rules.unwrap_or_default();
    let is_witness = |rule: &PlacementRule| rule.is_witness && rule.role != TargetRole::Leader;
    let has_data = rules.iter().any(|rule| votes(rule.role) && !is_witness(rule));
    let wanted: i64 = rules.iter().filter(|rule| has_data && is_witness(rule)).map(|rule| rule.count).sum();
    let witnesses = report.meta.peers.iter().filter(|peer| peer.is_witness).count();
    i64::try_from(witnesses) == Ok(wanted) && !report.leader.is_witness
}

fn play(start: &RuleCase) -> SimCluster {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    let config = Config {
        default_store_limit,
        max_store_down_time_ms: 40_000,
        enable_witness: start.uses_witnesses,
        switch_witness_interval_ms: 30_000,
        location_labels: start.isolation_level.iter().map(|_| "zone".to_owned()).collect(),
        isolation_levels: usize::from(start.isolation_level == Some("zone")),
        ..Config::default()
    };
    let mut cluster = SimCluster::new(config, start.seed, start.stores.len() as u64);
    cluster.splits = true;
    cluster.reports_stale_down_times = true;
    cluster.bandwidth_mib = start.bandwidth_mib;
    cluster.check_step = Some(check_step);
    for (store, labels) in (1..).zip(&start.stores) {
        label(&mut cluster, store, *labels);
    }
    cluster.add_regions(&start.regions);
    cluster.run(5_000);
    let mut next = start.stores.len() as u64;
    for turn in &start.turns {
        let up: Vec<u64> = cluster.up_stores().map(|s| s.0).collect();
        let enough = up.len() > 4;
        match turn {
            RuleEvent::Rules(rules) => {
                if let Some(rules) = compiled(rules, start.isolation_level) {
                    cluster.planner.handle_rules(cluster.now, rules);
                }
            }
            RuleEvent::Label(n, labels) => label(&mut cluster, up[n % up.len()], *labels),
            RuleEvent::Join(labels) => {
                next += 1;
                cluster.add_store(next);
                label(&mut cluster, next, *labels);
            }
            RuleEvent::Drain(n) if enough => cluster.set_state(up[n % up.len()], NodeState::Removing),
            RuleEvent::Kill(n) if enough && !cluster.has_damage() && cluster.may_lose(up[n % up.len()]) => {
                cluster.kill(up[n % up.len()]);
            }
            RuleEvent::Damage(n) if !cluster.has_damage() && cluster.may_lose(up[n % up.len()]) => {
                let regions: Vec<u64> = cluster.regions.keys().step_by(3).map(|id| id.0).collect();
                regions.into_iter().for_each(|region| cluster.damage(up[n % up.len()], region));
            }
            RuleEvent::Drain(_) | RuleEvent::Kill(_) | RuleEvent::Damage(_) => {}
            RuleEvent::Refuse(n) => cluster.store(up[n % up.len()]).refuses_leaders = true,
            RuleEvent::ReconnectTwice(n) => cluster.reconnect_twice(up[n % up.len()]),
            RuleEvent::FailOver(seed) => cluster.fail_over(*seed),
            RuleEvent::Wait(ms) => cluster.run(*ms),
        }
        cluster.drain();
        // The check takes time. After each event, it would keep events from following each other at once.
        if matches!(turn, RuleEvent::Wait(_)) {
            cluster.check_explained();
        }
    }
    cluster.check_explained();
    cluster.stores.values_mut().for_each(|store| store.refuses_leaders = false);
    cluster
}

/// The operators that started last, the newest first.
fn last_operators(cluster: &SimCluster) -> Vec<String> {
    let created = cluster.operator_log().filter_map(|event| match &event.what {
        OperatorChange::Created(view) => {
            let steps: Vec<String> = view.steps.iter().map(ToString::to_string).collect();
            Some(format!("{:?}, Region {}, {}: {}", event.at, event.region, view.cause, steps.join(", ")))
        }
        _ => None,
    });
    created.collect::<Vec<_>>().into_iter().rev().take(6).collect()
}

/// True if the refusal says that the stores do not allow more.
fn is_final(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NoTarget { .. }
            | Refusal::BreaksRules { .. }
            | Refusal::NoLeaderTarget(_)
            | Refusal::TooFewHealthy { .. }
    )
}

fn follows_its_rules_and_then_stays_quiet(start: &RuleCase) -> Result<(), TestCaseError> {
    let mut cluster = play(start);
    let mut before = usize::MAX;
    // A pass that looks for crowded replicas starts every 60 s.
    for _ in 0..15 {
        cluster.run(90_000);
        if cluster.operators_created() == before {
            break;
        }
        before = cluster.operators_created();
    }
    cluster.run(120_000);
    prop_assert_eq!(cluster.operators_created(), before, "a quiet cluster: {:?}", last_operators(&cluster));
    for region in cluster.regions.keys() {
        let why = cluster.planner.explain_region(cluster.now, *region).unwrap();
        let refusals = || why.now.iter().chain(why.kept.last().map(|noted| &noted.refusal));
        prop_assert!(why.is_healthy || refusals().any(is_final), "{:?}", why);
        prop_assert!(!why.is_healthy || fits_exactly(&cluster, *region), "{:?}", cluster.region(region.0));
        prop_assert!(
            !why.is_healthy || has_its_witnesses(&cluster, *region),
            "{:?}",
            cluster.region(region.0)
        );
    }
    // A plan on a plan's result yields nothing, also with another seed and a new index.
    cluster.fail_over(start.seed ^ 0x5555);
    cluster.run(90_000);
    prop_assert_eq!(cluster.operators_created(), before, "a second plan: {:?}", last_operators(&cluster));
    Ok(())
}

proptest! {
    #![proptest_config(seeded(25))]

    #[test]
    fn every_cluster_follows_its_rules_and_then_stays_quiet(start in start()) {
        follows_its_rules_and_then_stays_quiet(&start)?;
    }

    #[test]
    fn so_does_every_cluster_with_witnesses(start in start().prop_map(with_witnesses)) {
        follows_its_rules_and_then_stays_quiet(&start)?;
    }

    #[test]
    fn so_does_every_cluster_with_zones(start in start().prop_map(with_zones)) {
        follows_its_rules_and_then_stays_quiet(&start)?;
    }

    #[test]
    fn so_does_every_cluster_with_zones_and_witnesses(start in start().prop_map(with_zones).prop_map(with_witnesses)) {
        follows_its_rules_and_then_stays_quiet(&start)?;
    }
}

#[test]
fn a_new_planner_does_not_count_on_a_store_that_is_down_on_record() {
    let rules = |count, label: &str| {
        let (end_key, location_labels) = ("k000010".into(), vec![label.to_owned()]);
        let rule = PlacementRule::new("g2", "", TargetRole::Voter, count);
        RuleEvent::Rules(vec![PlacementRule { end_key, location_labels, ..rule }])
    };
    let mut cluster = play(&RuleCase {
        stores: vec![(0, 0, 0), (2, 0, 0), (2, 1, 0), (2, 0, 0), (2, 1, 0), (1, 1, 1)],
        regions: vec![
            (vec![5, 3, 4], 3),
            (vec![1, 2, 6], 1),
            (vec![2, 6, 1], 37),
            (vec![1, 3, 2], 31),
            (vec![1, 2, 4], 21),
        ],
        turns: vec![rules(3, "host"), RuleEvent::Kill(2), RuleEvent::Wait(39_000), rules(2, "zone")],
        seed: 1,
        uses_witnesses: false,
        bandwidth_mib: None,
        isolation_level: None,
    });
    cluster.run(300_000);
    let before = cluster.operators_created();
    cluster.fail_over(2);
    cluster.run(90_000);
    assert_eq!(cluster.operators_created(), before, "{:?}", cluster.operator_log().last());
}

#[test]
fn no_witness_replaces_a_needed_copy_while_a_new_leader_reports_all_peers_as_pending() {
    let mut cluster = play(&with_witnesses(RuleCase {
        stores: vec![(2, 1, 0), (1, 1, 1), (2, 1, 0), (1, 1, 0), (2, 1, 0), (1, 1, 0), (0, 1, 0)],
        regions: vec![(vec![2, 3, 6], 5), (vec![1, 2, 5], 13), (vec![1, 4, 5], 19), (vec![2, 3, 4], 1)],
        turns: vec![
            RuleEvent::Drain(5),
            RuleEvent::Kill(4),
            RuleEvent::FailOver(0),
            RuleEvent::Rules(Vec::new()),
        ],
        seed: 1_889_062_311_181_252_771,
        uses_witnesses: true,
        bandwidth_mib: None,
        isolation_level: None,
    }));
    // Such an operator could only wait, and would delay the repair of the lost replica by minutes.
    cluster.run(90_000);
    assert!(!cluster.holds_any(5));
}

/// Two voters of the first Regions stand in for a rule that no store matches. The balance planned to move
/// them, and moved a small Region back and forth to make room.
#[test]
fn the_balance_ends_although_some_replicas_cannot_move() {
    let no_zone = LabelConstraint { key: "zone".to_owned(), op: ConstraintOp::NotExists, values: Vec::new() };
    let voters = |count| PlacementRule::new("g2", "", TargetRole::Voter, count);
    let unmatched =
        PlacementRule { end_key: "k000010".into(), label_constraints: vec![no_zone], ..voters(2) };
    let regions = [
        ([2, 1, 5], 6),
        ([8, 4, 2], 35),
        ([8, 4, 1], 38),
        ([6, 8, 7], 2),
        ([3, 8, 4], 37),
        ([6, 7, 5], 23),
        ([4, 7, 3], 36),
        ([7, 5, 1], 16),
        ([5, 3, 2], 34),
        ([5, 3, 4], 8),
        ([1, 5, 6], 20),
        ([7, 1, 4], 9),
        ([5, 8, 2], 6),
    ];
    let case = RuleCase {
        stores: vec![(0, 1, 0), (1, 0, 0), (0, 0, 0), (2, 1, 0), (0, 1, 0), (0, 1, 0), (2, 1, 0), (2, 0, 0)],
        regions: regions.map(|(stores, mib)| (stores.to_vec(), mib)).into(),
        turns: vec![
            RuleEvent::FailOver(8_523_656_448_900_978_492),
            RuleEvent::Rules(vec![unmatched, voters(1)]),
            RuleEvent::Wait(31_500),
            RuleEvent::Wait(37_500),
            RuleEvent::Join((1, 1, 0)),
            RuleEvent::Wait(33_500),
        ],
        seed: 5_298_533_641_520_615_183,
        uses_witnesses: false,
        bandwidth_mib: Some(4),
        isolation_level: Some(""),
    };
    follows_its_rules_and_then_stays_quiet(&case).unwrap();
}
