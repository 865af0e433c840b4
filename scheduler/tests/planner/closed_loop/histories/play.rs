//! Plays a history, and measures what happens.

use std::collections::BTreeSet;

use scheduler::{
    Config, Input, LoadKind, NodeState, PeerRole, PlacementRule, RegionId, RegionReport, SchedulerName,
    StoreId,
};

use super::super::layout::add_stores;
use super::super::set_rules;
use super::draw::{CHANGES_S, Event, History};
use super::life::DOWN_S;
use super::workload::Workload;
use crate::simulated::{SimCluster, SimCpu, SimGrowth, SimRegion};

/// The workload has been steady for ten minutes when an imbalance must be cured, and for fifteen when the
/// planner must rest.
const CURED_S: u64 = CHANGES_S.end + 600;
const RESTING_S: u64 = CHANGES_S.end + 900;
const END_S: u64 = RESTING_S + 300;
const SAMPLE_S: u64 = 10;
/// A brief peak is the mean of this many samples.
const BRIEF_SAMPLES: usize = 18;
const KINDS: [LoadKind; 2] = [LoadKind::Read, LoadKind::Write];

#[derive(Clone, Copy, Debug, Default)]
pub struct Moves {
    pub copies: f64,
    pub transfers: f64,
}

/// How even one kind of load was. Loads are multiples of a store's share.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evenness {
    /// The load of the busiest store, on average and in the worst three minutes.
    pub mean_peak: f64,
    pub brief_peak: f64,
    /// The load that stores had above their shares, times the minutes for which they had it.
    pub excess_minutes: f64,
    /// The load of the busiest store when an imbalance must be cured.
    pub cured_peak: f64,
    /// See [`Workload::largest_lump`].
    pub lump: f64,
}

#[derive(Debug, Default)]
pub struct Played {
    pub stores: f64,
    pub moves: Moves,
    /// The moves of the last five minutes, and of five more that begin with a PD failover.
    pub late: Moves,
    pub after_failover: Moves,
    pub unserved_percent: f64,
    /// Of reads, and of writes.
    pub evenness: [Evenness; 2],
    /// The time from a store's counting as down until all its replicas are replaced.
    pub repair_s: Option<u64>,
}

/// A history while it is played.
struct Player {
    cluster: SimCluster,
    workload: Workload,
    events: Vec<(u64, Event)>,
    rules: Vec<PlacementRule>,
    cpu: SimCpu,
    split_reads: f64,
    death: Option<(u64, u64)>,
    repair_s: Option<u64>,
    second: u64,
}

pub fn play(history: History, balances_load: bool) -> Played {
    let mut player = Player::new(history);
    player.configure(|config| {
        config.schedulers.retain(|name| balances_load || *name != SchedulerName::BalanceHotRegion);
    });

    let (mut evenness, mut peaks) = ([Evenness::default(); 2], [Vec::new(), Vec::new()]);
    let mut resting = Moves::default();
    for second in (SAMPLE_S..=END_S).step_by(SAMPLE_S as usize) {
        player.until(second);
        let Player { cluster, workload, .. } = &player;
        for ((kind, evenness), peaks) in KINDS.into_iter().zip(&mut evenness).zip(&mut peaks) {
            let levels = workload.levels(cluster, kind);
            let peak = levels.iter().copied().fold(1.0, f64::max);
            peaks.push(peak);
            let excess: f64 = levels.iter().map(|level| (level - 1.0).max(0.0)).sum();
            evenness.excess_minutes += excess * SAMPLE_S as f64 / 60.0;
            if second == CURED_S {
                (evenness.cured_peak, evenness.lump) = (peak, workload.largest_lump(cluster, kind));
            }
        }
        if second == RESTING_S {
            resting = player.moves_since(resting);
        }
    }
    let mean = |peaks: &[f64]| peaks.iter().sum::<f64>() / peaks.len() as f64;
    for (evenness, peaks) in evenness.iter_mut().zip(&peaks) {
        evenness.mean_peak = mean(peaks);
        evenness.brief_peak = peaks.windows(BRIEF_SAMPLES).map(mean).fold(1.0, f64::max);
    }

    let (moves, late, reads) =
        (player.moves_since(Moves::default()), player.moves_since(resting), player.cluster.reads);
    if balances_load {
        player.cluster.fail_over_to_follower(END_S);
        player.until(END_S + (END_S - RESTING_S));
    }
    Played {
        stores: player.cluster.stores.len() as f64,
        moves,
        late,
        after_failover: player.moves_since(moves),
        unserved_percent: 100.0 * reads.unserved_s / reads.wanted_s,
        evenness,
        repair_s: player.repair_s,
    }
}

/// [`Played::repair_s`] if all other work stops when the store counts as down. None without a death.
pub fn repair_alone_s(history: History) -> Option<u64> {
    let (_, died) = history.death?;
    let mut player = Player::new(history);
    player.until(died + DOWN_S - SAMPLE_S);
    player.configure(|config| {
        config.schedulers.clear();
        (config.enable_replace_offline_replica, config.max_merge_region_kib) = (false, 0);
    });
    player.events.retain(|(_, event)| !matches!(event, Event::TiFlash(_)));
    if player.rules.pop_if(|rule| rule.group_id == "tiflash").is_some() {
        set_rules(&mut player.cluster, &player.rules);
    }
    while player.repair_s.is_none() && player.second < END_S {
        player.until(player.second + 1);
    }
    player.repair_s
}

/// No command may leave a Region with its living voters in fewer zones.
fn check_zones(cluster: &SimCluster, before: &SimRegion) {
    let zones = |report: &RegionReport| {
        let voters = report
            .meta
            .peers
            .iter()
            .filter(|it| matches!(it.role, PeerRole::Voter | PeerRole::IncomingVoter));
        let stores = voters.map(|peer| &cluster.stores[&peer.store]).filter(|store| store.alive);
        stores.filter_map(|store| Some(&store.labels.first()?.value)).collect::<BTreeSet<_>>().len()
    };
    if let Some(SimRegion { report: after, .. }) = cluster.regions.get(&before.report.meta.id) {
        assert!(
            zones(after) >= zones(&before.report),
            "{:?} has lost a zone: {:?}",
            before.report.meta,
            after.meta.peers
        );
    }
}

impl Player {
    fn new(history: History) -> Player {
        let History {
            layout, surges, events, rules, cpu, split_reads, pinned, has_leading_zone, death, ..
        } = history;
        let (steady, has_follower_reads) = (layout.regions.clone(), layout.has_follower_reads);
        let parts = (0..steady.len()).map(|at| (region_id(at), (at, 1.0))).collect();
        let workload =
            Workload { steady, surges, tide: 1.0, has_follower_reads, parts, pinned, has_leading_zone };
        let mut cluster = layout.boot().cluster;
        cluster.check_step = Some(check_zones);
        Player { cluster, workload, events, rules, cpu, split_reads, death, repair_s: None, second: 0 }
    }

    fn configure(&mut self, change: impl FnOnce(&mut Config)) {
        let mut config = self.cluster.planner.config().clone();
        change(&mut config);
        self.cluster.send(Input::Config(config));
    }

    fn moves_since(&self, earlier: Moves) -> Moves {
        let (copies, transfers) = (self.cluster.copies as f64, self.cluster.transfers as f64);
        Moves { copies: copies - earlier.copies, transfers: transfers - earlier.transfers }
    }

    fn until(&mut self, end_s: u64) {
        for second in std::mem::replace(&mut self.second, end_s)..end_s {
            let due: Vec<_> = self.events.extract_if(.., |(at, _)| *at == second).collect();
            due.into_iter().for_each(|(_, event)| self.apply(event, second));
            if second.is_multiple_of(SAMPLE_S) {
                self.workload.split(&mut self.cluster, self.split_reads);
            }
            if second <= CHANGES_S.end {
                self.workload.apply(&mut self.cluster, second);
            }
            self.cluster.run(1_000);
            self.cluster.effects.clear();

            if let Some((store, died)) = self.death
                && self.repair_s.is_none()
                && self.cluster.regions.held(StoreId(store)).replicas == 0
            {
                self.repair_s = Some(second.saturating_sub(died + DOWN_S));
            }
        }
    }

    fn apply(&mut self, event: Event, second: u64) {
        let cluster = &mut self.cluster;
        match event {
            Event::Tide(tide) => self.workload.tide = tide,
            Event::Cpu(store, cpu) => cluster.store(store).cpu = cpu,
            Event::Join(count) => {
                for id in add_stores(cluster, count) {
                    let neighbour = cluster.store((id - 1) % 3 + 1).nearby_clients;
                    (cluster.store(id).cpu, cluster.store(id).nearby_clients) = (self.cpu, neighbour);
                }
            }
            Event::Kill(store) => cluster.kill(store),
            Event::Revive(store) => cluster.revive(store),
            Event::Failover => cluster.fail_over_to_follower(second),
            Event::Drain(store) => cluster.set_state(store, NodeState::Removing),
            Event::Weigh(store, weights) => cluster.weigh(store, weights),
            Event::OtherFiles(store, bytes) => cluster.store(store).other_bytes = bytes,
            Event::Grow(regions, bytes_per_s) => {
                let until = cluster.now.after_ms((CHANGES_S.end - second) * 1_000);
                let growth = SimGrowth { bytes_per_s, until, at_end: false };
                cluster.growth.extend(regions.map(|at| (region_id(at), growth)));
            }
            Event::Drop(regions) => {
                for (id, _) in self.workload.parts.extract_if(.., |_, (at, _)| regions.contains(at)) {
                    cluster
                        .regions
                        .get_mut(&id)
                        .into_iter()
                        .for_each(|region| region.report.size_bytes = 1 << 20);
                }
            }
            Event::TiFlash(rule) => {
                add_stores(cluster, 2).into_iter().for_each(|id| cluster.label(id, &[("engine", "tiflash")]));
                self.rules.push(rule);
                set_rules(cluster, &self.rules);
            }
        }
    }
}

/// The ID of the Region with this index in the layout.
fn region_id(at: usize) -> RegionId {
    RegionId(at as u64 + 1)
}
