//! Compares kept summaries with new ones, and searches and counts with a pass over all Regions.

use proptest::prelude::*;

use super::*;
use crate::index::tests::{put, seeded};
use crate::index::{Index, Loading, RegionCursor, ReplicaRules, report};
use crate::model::{PeerRole, RegionReport, RegionView, StoreId, Time};
use crate::operator::TargetRole;
use crate::rules::{ConfiguredRule, PlacementRule, PlacementRules};

/// Enough for three parts of the fence table.
const REGIONS: u64 = 26_000;

/// Region `n` starts at `key(4 * n)`, which leaves room for splits.
fn key(n: u64) -> String {
    if n == 0 || n >= 4 * REGIONS { String::new() } else { format!("k{n:06}") }
}

fn loaded() -> Index {
    let mut loading = Loading::new(Time(0), 0);
    for n in 0..REGIONS {
        loading.push(&report(n + 1, &key(4 * n), &key(4 * n + 4), (2, 2), &[1, 2, 3]));
    }
    loading.finish()
}

/// Three voters, and this many learners in each of the ranges.
fn rules(max_replicas: usize, learners: &[(u64, u64, i64)]) -> ReplicaRules {
    let rule = |(n, (start, end, count)): (usize, &(u64, u64, i64))| PlacementRule {
        start_key: key(*start).into(),
        end_key: key(*end).into(),
        ..PlacementRule::new("learners", &n.to_string(), TargetRole::Learner, *count)
    };
    let voters = learners.first().map(|_| PlacementRule::new("pd", "default", TargetRole::Voter, 3));
    let all: Vec<_> = voters.into_iter().chain(learners.iter().enumerate().map(rule)).collect();
    let written =
        if all.is_empty() { Arc::default() } else { Arc::new(PlacementRules::new(all, Vec::new()).unwrap()) };
    let configured = ConfiguredRule { max_replicas, ..ConfiguredRule::default() };
    ReplicaRules(Arc::new(ResolvedRules::new(written, configured, false, &[])))
}

fn all_matching(summaries: &mut RegionSummaries, filter: &RangeFilter) -> Vec<KeyRange> {
    let (mut all, mut next) = (Vec::new(), Some(Bytes::new()));
    while let Some(from) = next {
        let (ranges, rest) = summaries.matching_ranges(filter, &from);
        all.extend(ranges);
        next = rest;
    }
    all
}

fn counted(summaries: &mut RegionSummaries, start: &str, end: &str) -> u64 {
    let (mut sum, mut next) = (0, Some(Bytes::from(start.to_owned())));
    while let Some(from) = next {
        let (count, rest) = summaries.count(&from, end.as_bytes());
        sum += count;
        next = rest;
    }
    sum
}

#[derive(Clone, Debug)]
enum Change {
    /// New Regions side by side, which cut or replace the known ones.
    Ranges {
        start: u64,
        width: u64,
        count: u64,
    },
    Peers {
        at: u64,
        stores: Vec<u64>,
        has_learner: bool,
    },
    Counters {
        at: u64,
        mib: u64,
        keys: u64,
    },
    Pending {
        at: u64,
        is_pending: bool,
    },
    ForgetPending,
    AddRule {
        start: u64,
        width: u64,
        learners: i64,
    },
    RemoveRule,
    MaxReplicas(usize),
}

fn change() -> impl Strategy<Value = Change> {
    // Changes meet in a few places, of which two are borders between parts.
    let at =
        || (prop::sample::select(vec![0, 49_000, 98_150, 103_700]), 0..3_u64).prop_map(|(a, b)| a + 99 * b);
    let stores = prop::sample::subsequence(vec![1, 2, 3, 4, 5_u64], 2..=4);
    prop_oneof![
        2 => (at(), 1..3_u64, 1..200_u64).prop_map(|(start, width, count)| Change::Ranges { start, width, count }),
        1 => (at(), 1..3_000_u64).prop_map(|(start, width)| Change::Ranges { start, width, count: 1 }),
        2 => (at(), stores, any::<bool>()).prop_map(|(at, stores, has_learner)| Change::Peers { at, stores, has_learner }),
        3 => (at(), 0..200_u64, 0..4_000_u64).prop_map(|(at, mib, keys)| Change::Counters { at, mib, keys }),
        3 => (at(), any::<bool>()).prop_map(|(at, is_pending)| Change::Pending { at, is_pending }),
        1 => Just(Change::ForgetPending),
        2 => (at(), 1..900_u64, 1..3_i64).prop_map(|(start, width, learners)| Change::AddRule { start, width, learners }),
        1 => Just(Change::RemoveRule),
        1 => (2..5_usize).prop_map(Change::MaxReplicas),
    ]
}

struct Cluster {
    index: Index,
    version: u64,
    max_replicas: usize,
    learners: Vec<(u64, u64, i64)>,
}

impl Cluster {
    fn apply(&mut self, change: Change) {
        let index = &mut self.index;
        let known = |index: &Index, at: u64| {
            let view = index.reader().scan(key(at).as_bytes(), b"", 1).pop()?;
            let slot = index.find(view.meta.id)?;
            Some((slot, RegionReport { meta: view.meta, leader: view.leader, ..RegionReport::default() }))
        };
        match change {
            Change::Ranges { start, width, count } => {
                for start in (0..count).map(|n| start + n * width).filter(|start| *start < 4 * REGIONS) {
                    self.version += 1;
                    let (id, epoch) = (REGIONS + self.version, (2, self.version));
                    put(index, &report(id, &key(start), &key(start + width), epoch, &[1, 2, 3]), Time(1))
                        .unwrap();
                }
            }
            Change::Peers { at, stores, has_learner } => {
                let Some((_, mut region)) = known(index, at) else { return };
                region.meta.peers = report(region.meta.id.0, "", "", (1, 1), &stores).meta.peers;
                region.leader = region.meta.peers[0];
                if has_learner {
                    region.meta.peers[1].role = PeerRole::Learner;
                }
                put(index, &region, Time(1)).unwrap();
            }
            Change::Counters { at, mib, keys } => {
                let Some((slot, region)) = known(index, at) else { return };
                index.put_counters(slot, &RegionReport { size_bytes: mib << 20, keys, ..region }, Time(1));
            }
            Change::Pending { at, is_pending } => {
                let Some((slot, mut region)) = known(index, at) else { return };
                region.pending.extend(is_pending.then_some(region.meta.peers[1].id));
                index.put_unhealthy_peers(slot, &region);
            }
            Change::ForgetPending => index.forget_unhealthy_peers(),
            Change::AddRule { start, width, learners } => {
                self.learners.push((start, start + width, learners));
            }
            Change::RemoveRule => drop(self.learners.pop()),
            Change::MaxReplicas(count) => self.max_replicas = count,
        }
    }
}

type IsWanted<'a> = &'a dyn Fn(&RegionView) -> bool;

/// Checks that each filter leads to the Regions that a pass over all of them finds.
fn check_searches(summaries: &mut RegionSummaries, all: &[RegionView], rules: &ReplicaRules) {
    let reader = summaries.reader.clone();
    let replicas = |view: &RegionView| rules.0.list_at(&view.meta.start_key).replicas;
    let is_on = |view: &RegionView, store| view.meta.peers.iter().any(|peer| peer.store == StoreId(store));
    let on_stores = |stores: &[u64]| RangeFilter::on_stores(&reader, stores.iter().copied().map(StoreId));
    let searches: [(RangeFilter, IsWanted<'_>); 9] = [
        (RangeFilter::UNHEALTHY_PEERS, &|view| !view.pending.is_empty()),
        (RangeFilter::LEARNERS, &|view| view.meta.peers.iter().any(|peer| peer.role == PeerRole::Learner)),
        (RangeFilter::too_few_peers(rules.clone()), &|view| view.meta.peers.len() < replicas(view)),
        (RangeFilter::too_many_peers(rules.clone()), &|view| view.meta.peers.len() > replicas(view)),
        (on_stores(&[3]), &|view| is_on(view, 3)),
        (on_stores(&[4]), &|view| is_on(view, 4)),
        (on_stores(&[4, 5, 9]), &|view| is_on(view, 4) || is_on(view, 5)),
        (RangeFilter::at_most(9), &|view| view.size_mib() <= 9),
        (RangeFilter::at_least(150, 3_000), &|view| view.size_mib() >= 150 || view.keys >= 3_000),
    ];
    for (filter, is_wanted) in searches {
        let mut found = Vec::new();
        for range in all_matching(summaries, &filter) {
            for batch in RegionCursor::new(range.start_key, range.end_key).batches(&reader) {
                batch.visit_candidates(Some(&filter), |it| found.extend(Some(it.view()).filter(is_wanted)));
            }
        }
        assert!(found.iter().eq(all.iter().filter(|view| is_wanted(view))), "{filter:?}");
    }
    let holes =
        |ranges: &[KeyRange]| ranges.iter().flat_map(|range| reader.holes_within(range)).collect::<Vec<_>>();
    assert_eq!(holes(&all_matching(summaries, &RangeFilter::HOLES)), holes(&[KeyRange::default()]));
}

proptest! {
    #![proptest_config(seeded(16))]

    #[test]
    fn kept_summaries_equal_those_computed_from_scratch(
        rounds in prop::collection::vec(prop::collection::vec(change(), 1..4), 12),
        ranges in prop::collection::vec((0..4 * REGIONS, prop_oneof![1..900_u64, 1..4 * REGIONS]), 12),
    ) {
        let mut cluster = Cluster { index: loaded(), version: 2, max_replicas: 3, learners: Vec::new() };
        let reader = cluster.index.reader();
        let mut kept = RegionSummaries::new(reader.clone());
        for (round, (changes, (start, width))) in rounds.into_iter().zip(ranges).enumerate() {
            changes.into_iter().for_each(|change| cluster.apply(change));
            let rules = rules(cluster.max_replicas, &cluster.learners);
            let all = reader.scan(b"", b"", usize::MAX);
            for (start, end) in [(key(start), key(start + width)), (key(0), key(width))] {
                let is_inside = |key: &Bytes| *key >= start && (end.is_empty() || *key < end);
                let inside = all.iter().filter(|view| is_inside(&view.meta.start_key));
                prop_assert_eq!(counted(&mut kept, &start, &end), inside.count() as u64);
            }
            let mut new = RegionSummaries::new(reader.clone());
            let filter = RangeFilter::too_few_peers(rules.clone());
            prop_assert_eq!(all_matching(&mut kept, &filter), all_matching(&mut new, &filter));
            prop_assert_eq!(&kept.parts, &new.parts);
            for (part, at) in (0..new.parts.len()).flat_map(|part| (0..256).map(move |at| (part, at))) {
                if at < new.fences.pages_in(part) {
                    prop_assert_eq!(kept.of_page(part, at), new.of_page(part, at));
                }
            }
            if round % 4 == 3 {
                check_searches(&mut kept, &all, &rules);
            }
        }
    }
}

#[test]
fn a_small_change_outdates_only_the_summary_of_its_page() {
    let learners = vec![(8, 12, 1)];
    let mut cluster = Cluster { index: loaded(), version: 2, max_replicas: 3, learners };
    let mut kept = RegionSummaries::new(cluster.index.reader());
    let mut outdated_by = |change: Change| {
        all_matching(&mut kept, &RangeFilter::too_few_peers(rules(3, &cluster.learners)));
        cluster.apply(change);
        kept.follow_index();
        kept.follow_rules(&rules(3, &cluster.learners).0);
        kept.pages.iter().filter(|page| page.is_none()).count()
    };
    assert_eq!(outdated_by(Change::Counters { at: 5_000, mib: 10, keys: 1_001 }), 0);
    assert_eq!(outdated_by(Change::Counters { at: 5_000, mib: 20, keys: 1_001 }), 1);
    assert_eq!(outdated_by(Change::Pending { at: 5_000, is_pending: true }), 1);
    assert_eq!(outdated_by(Change::AddRule { start: 5_000, width: 4, learners: 1 }), 1);
    assert_eq!(all_matching(&mut kept, &RangeFilter::UNHEALTHY_PEERS).len(), 1);
    assert_eq!(kept.matching_ranges(&RangeFilter::LEARNERS, &Bytes::new()), (Vec::new(), None));
}

#[test]
fn summaries_that_were_computed_during_splits_and_merges_end_up_right() {
    let mut cluster = Cluster { index: loaded(), version: 2, max_replicas: 3, learners: Vec::new() };
    let reader = cluster.index.reader();
    let mut kept = RegionSummaries::new(reader.clone());
    #[expect(clippy::disallowed_methods, reason = "the reader's thread is the subject of this test")]
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for start in (0..40).map(|round| 48_000 + round * 53) {
                cluster.apply(Change::Ranges { start, width: 700, count: 1 });
                cluster.apply(Change::Ranges { start, width: 1, count: 300 });
                cluster.apply(Change::Pending { at: start, is_pending: true });
            }
        });
        while !writer.is_finished() {
            all_matching(&mut kept, &RangeFilter::HOLES);
        }
    });
    let mut new = RegionSummaries::new(reader);
    assert_eq!(all_matching(&mut kept, &RangeFilter::HOLES), all_matching(&mut new, &RangeFilter::HOLES));
    assert_eq!(kept.parts, new.parts);
}
