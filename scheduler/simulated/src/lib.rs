//! A small cluster that carries out the planner's commands as stores would, and reports the results. It also
//! checks rules that must hold for every command and every step.

#![allow(clippy::unwrap_used, clippy::panic, reason = "it fails like a test, also in benchmarks")]

mod chance;
mod faults;
mod growth;
pub mod load;
mod raft_group;
mod regions;
mod state;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use scheduler::{
    Command, Config, DownPeer, Effect, EndReason, IdRange, Input, NodeState, OperatorChange, OperatorEvent,
    Peer, PeerId, PeerRole, Planner, RegionEpoch, RegionId, RegionIndex, RegionMeta, RegionReport, SlowTrend,
    StoreEvent, StoreId, StoreLabel, StoreMeta, StoreStats, StoreWeights, Time,
};

pub use chance::Chance;
pub use growth::SimGrowth;
pub use load::{SimCpu, SimLoad, SimReads};
pub use regions::{SimRegion, SimRegions};

/// A leader reports a silent peer as down after this time in ms.
const DOWN_AFTER_MS: u64 = 20_000;
/// A new leader reports all other peers as pending for this time in ms, because it does not know their
/// progress yet.
const UNSURE_MS: u64 = 300;
/// The down time that a new leader wrongly reports meanwhile, in seconds.
const STALE_DOWN_S: u64 = 7_200;
/// After a merge, the leader reports the old size of the target for this time in ms, as TiKV does.
const STALE_SIZE_MS: u64 = 70_000;

/// What a leader reports about a merged Region until it has measured it again.
struct StaleSize {
    size_bytes: u64,
    keys: u64,
    until: Time,
}

pub struct SimStore {
    pub state: NodeState,
    pub alive: bool,
    pub died: Time,
    /// When the process started, in seconds. 0: the store does not report it.
    pub started_s: u64,
    pub heartbeat_at: Time,
    pub heard: Time,
    /// The disk has no free space.
    pub is_full: bool,
    pub capacity_bytes: u64,
    /// The space that other programs take on the disk.
    pub other_bytes: u64,
    pub labels: Vec<StoreLabel>,
    /// The store waits until its leaders have moved away.
    pub is_stopping: bool,
    pub slow_score: u64,
    pub slow_trend: Option<SlowTrend>,
    /// The store ignores leader transfers to itself, like a TiKV that is behind in applying its log.
    pub refuses_leaders: bool,
    /// Replicas with damaged data. The store names their Regions until they are removed.
    pub damaged: BTreeSet<PeerId>,
    /// Removed replicas that have not heard of their removal. The store still counts them.
    pub stale_replicas: u64,
    /// With limited bandwidth, the store needs this many times as long as others to receive a snapshot.
    pub slowness: u64,
    pub cpu: SimCpu,
    pub weights: StoreWeights,
    /// Its part of the reads of a Region whose voters share them, relative to the other stores.
    pub nearby_clients: f64,
    /// When the store will have received all its snapshots, if the bandwidth is limited.
    receives_until: Time,
    /// The same for the snapshots that it sends.
    sends_until: Time,
}

pub struct SimCluster {
    pub now: Time,
    pub planner: Planner,
    pub stores: BTreeMap<StoreId, SimStore>,
    pub regions: SimRegions,
    pub next_id: u64,
    pub effects: Vec<Effect>,
    /// The snapshots that were sent, and their size.
    pub copies: u64,
    pub moved_bytes: u64,
    /// The part of `moved_bytes` that was sent to a store in another zone.
    pub cross_zone_bytes: u64,
    pub transfers: u64,
    /// Leaders that were elected because a store died.
    pub elections: u64,
    pub tombstones: BTreeSet<StoreId>,
    outbox: VecDeque<Command>,
    /// Time between two Region heartbeats in ms.
    pub region_interval_ms: u64,
    /// The same for store heartbeats.
    pub store_interval_ms: u64,
    /// Time until an election after the store of a leader died, in ms.
    pub election_ms: u64,
    /// A store splits a growing Region from this size on. Both parts then have half of its data.
    pub split_bytes: u64,
    /// While true, commands are lost.
    pub deaf: bool,
    /// Stores split Regions when the planner commands it.
    pub splits: bool,
    /// Like TiKV, a new leader first reports a healthy peer as down since it saw this peer being added.
    pub reports_stale_down_times: bool,
    /// The size estimates of Regions divided by the space that their data takes on disk.
    pub compression: u64,
    /// Regions that take their full size on disk.
    pub incompressible: BTreeSet<RegionId>,
    /// MiB per second that each store can send, and also receive. None: snapshots do not delay each other.
    pub bandwidth_mib: Option<u64>,
    /// The load of Regions. Without any, stores report no traffic.
    pub loads: BTreeMap<RegionId, SimLoad>,
    /// The real load of each Region wanders around its mean with this relative standard deviation.
    pub wander: f64,
    /// Regions without load hibernate, and then report seldom.
    pub hibernates: bool,
    /// Each client reads from all stores in turn, so the slowest store sets the pace of all reads.
    pub clients_wait: bool,
    pub reads: SimReads,
    meters: load::Meters,
    stale_sizes: BTreeMap<RegionId, StaleSize>,
    /// The Regions that grow. All others keep their size.
    pub growth: BTreeMap<RegionId, SimGrowth>,
    /// Reported loads vary by up to this many percent.
    pub noise_percent: u64,
    /// The cluster calls this after each command for a Region, with the state of the Region before the
    /// command.
    pub check_step: Option<fn(&SimCluster, &SimRegion)>,
}

/// The first key of Region number `nth` of `count`. Empty for the first one, and for the end of the last one.
pub fn key(nth: usize, count: usize) -> Bytes {
    if nth == 0 || nth == count { Bytes::new() } else { format!("k{nth:06}").into() }
}

/// The first heartbeat of Region number `nth` of `count`. The first store has the leader. `first_peer` is the
/// ID of its peer, and the next ones follow.
pub fn first_report(
    nth: usize,
    count: usize,
    stores: &[u64],
    size_mib: u64,
    first_peer: u64,
) -> RegionReport {
    let peers: Vec<Peer> =
        (first_peer..).zip(stores).map(|(id, store)| Peer::voter(PeerId(id), StoreId(*store))).collect();
    RegionReport {
        leader: peers[0],
        meta: RegionMeta {
            id: RegionId(nth as u64 + 1),
            start_key: key(nth, count),
            end_key: key(nth + 1, count),
            epoch: RegionEpoch { conf_ver: 1, version: 1 },
            peers,
        },
        term: 6,
        size_bytes: size_mib << 20,
        keys: 1000,
        interval_s: 10,
        ..RegionReport::default()
    }
}

impl SimCluster {
    pub fn new(config: Config, seed: u64, stores: u64) -> SimCluster {
        let mut cluster = SimCluster {
            now: Time(1_000),
            planner: Planner::new(config, seed, Time(1_000)),
            stores: BTreeMap::new(),
            regions: SimRegions::default(),
            next_id: 1_000_000,
            effects: Vec::new(),
            copies: 0,
            moved_bytes: 0,
            cross_zone_bytes: 0,
            transfers: 0,
            elections: 0,
            tombstones: BTreeSet::new(),
            outbox: VecDeque::new(),
            region_interval_ms: 10_000,
            store_interval_ms: 5_000,
            election_ms: 5_000,
            split_bytes: 144 << 20,
            deaf: false,
            splits: false,
            reports_stale_down_times: false,
            compression: 1,
            incompressible: BTreeSet::new(),
            bandwidth_mib: None,
            loads: BTreeMap::new(),
            wander: 0.0,
            hibernates: false,
            clients_wait: false,
            reads: SimReads::default(),
            meters: load::Meters::new(seed),
            stale_sizes: BTreeMap::new(),
            growth: BTreeMap::new(),
            noise_percent: 0,
            check_step: None,
        };
        for id in 1..=stores {
            cluster.add_store(id);
        }
        cluster
    }

    pub fn add_store(&mut self, id: u64) {
        let store = SimStore {
            state: NodeState::Serving,
            alive: true,
            died: Time(0),
            started_s: 0,
            heartbeat_at: self.now,
            heard: Time(0),
            is_full: false,
            capacity_bytes: 1 << 40,
            other_bytes: 0,
            labels: Vec::new(),
            is_stopping: false,
            slow_score: 1,
            slow_trend: None,
            refuses_leaders: false,
            damaged: BTreeSet::new(),
            stale_replicas: 0,
            slowness: 1,
            cpu: SimCpu::default(),
            weights: StoreWeights::default(),
            nearby_clients: 1.0,
            receives_until: Time(0),
            sends_until: Time(0),
        };
        self.stores.insert(StoreId(id), store);
        self.send_store_meta(id);
    }

    pub fn set_state(&mut self, id: u64, state: NodeState) {
        self.stores.get_mut(&StoreId(id)).unwrap().state = state;
        self.send_store_meta(id);
    }

    fn send_store_meta(&mut self, id: u64) {
        let store = &self.stores[&StoreId(id)];
        let meta = StoreMeta { id: StoreId(id), node_state: store.state, labels: store.labels.clone() };
        self.planner.handle_store_meta(self.now, meta).unwrap();
    }

    pub fn label(&mut self, id: u64, labels: &[(&str, &str)]) {
        let label = |(key, value): &(&str, &str)| StoreLabel { key: (*key).into(), value: (*value).into() };
        self.stores.get_mut(&StoreId(id)).unwrap().labels = labels.iter().map(label).collect();
        self.send_store_meta(id);
    }

    pub fn weigh(&mut self, id: u64, weights: StoreWeights) {
        self.store(id).weights = weights;
        self.send(Input::StoreWeights { store: StoreId(id), weights });
    }

    pub fn kill(&mut self, id: u64) {
        let store = self.stores.get_mut(&StoreId(id)).unwrap();
        store.alive = false;
        store.died = self.now;
        self.planner.handle_stream_closed(self.now, StoreId(id));
    }

    pub fn revive(&mut self, id: u64) {
        let store = self.stores.get_mut(&StoreId(id)).unwrap();
        store.alive = true;
        if store.started_s > 0 {
            store.started_s = self.now.0 / 1_000;
        }
        store.heartbeat_at = self.now;
    }

    /// Adds one Region per placement. Together they cover the key space. A placement has the stores of the
    /// voters, the leader's first, and the size in MiB.
    pub fn add_regions(&mut self, placements: &[(Vec<u64>, u64)]) {
        for (nth, (stores, size_mib)) in placements.iter().enumerate() {
            let report = first_report(nth, placements.len(), stores, *size_mib, self.next_id + 1);
            self.next_id += stores.len() as u64;
            let id = report.meta.id;
            let region =
                SimRegion { report, catching_up: BTreeMap::new(), sure_at: None, heartbeat_at: self.now };
            self.regions.insert(id, region);
        }
    }

    pub fn region(&self, id: u64) -> &RegionReport {
        &self.regions[&RegionId(id)].report
    }

    /// Sends an input to the planner and handles the effects.
    pub fn send(&mut self, input: Input) {
        // Some tests send inputs that the planner must refuse.
        let _ = self.planner.handle(self.now, input);
        let effects: Vec<Effect> = std::iter::from_fn(|| self.planner.poll_effect()).collect();
        for effect in effects {
            self.take_effect(effect);
        }
    }

    /// Starts a new planner. Like a new leader of PD, it gets the configuration, the stores, the placement
    /// rules and the label rules from the records. It learns the Regions from heartbeats.
    pub fn new_planner(&mut self, seed: u64) {
        self.replace_planner(Planner::new(self.planner.config().clone(), seed, self.now));
        for store in self.stores.values_mut() {
            store.heartbeat_at = self.now;
        }
        for region in self.regions.values_mut() {
            region.heartbeat_at = self.now;
        }
    }

    /// Like `new_planner`, but for a change of the leader in a running cluster. The new planner has the
    /// recorded times of the last heartbeats, and the stores report one after another.
    pub fn fail_over(&mut self, seed: u64) {
        self.new_planner(seed);
        self.send_recorded_heartbeats();
        for (id, store) in &mut self.stores {
            store.heartbeat_at = self.now.after_ms((seed ^ id.0).wrapping_mul(7_919) % 5_000);
        }
    }

    /// Like `fail_over`, but to a follower that knows the Regions, and not their load. As with TiKV, stores
    /// and Regions report within their usual intervals.
    pub fn fail_over_to_follower(&mut self, seed: u64) {
        let (mut known, mut chance) = (RegionIndex::default(), Chance(seed));
        for region in self.regions.values_mut() {
            known.put(Time(0), &region.report).unwrap();
            if region.heartbeat_at > self.now.after_ms(self.region_interval_ms) {
                region.heartbeat_at = self.now.after_ms(chance.below(self.region_interval_ms));
            }
        }
        self.replace_planner(Planner::with_regions(self.planner.config().clone(), seed, self.now, known));
        self.send_recorded_heartbeats();
    }

    fn replace_planner(&mut self, planner: Planner) {
        let old = std::mem::replace(&mut self.planner, planner);
        let stores: Vec<_> = self.stores.iter().map(|(id, store)| (id.0, store.weights)).collect();
        for (id, weights) in stores {
            self.send_store_meta(id);
            self.weigh(id, weights);
        }
        self.send(Input::Rules(old.rules().as_ref().clone()));
        self.send(Input::Labels(old.labels().as_ref().clone()));
    }

    fn send_recorded_heartbeats(&mut self) {
        let heard: Vec<(StoreId, Time)> = self.stores.iter().map(|(id, s)| (*id, s.heard)).collect();
        for (store, heard) in heard {
            self.send(Input::RecordedHeartbeat { store, heard });
        }
    }

    /// Runs for this time, in steps of 100 ms.
    pub fn run(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.step();
        }
    }

    /// Runs until `holds` returns true. Panics if this takes longer than `ms`.
    pub fn run_until(&mut self, ms: u64, what: &str, holds: impl Fn(&SimCluster) -> bool) {
        for _ in 0..ms / 100 {
            if holds(self) {
                return;
            }
            self.step();
        }
        assert!(holds(self), "not within {ms} ms: {what}");
    }

    pub fn step(&mut self) {
        self.now = self.now.after_ms(100);
        if self.now.0.is_multiple_of(1_000) {
            self.grow();
            self.serve();
            self.follow_loads();
        }
        self.store_heartbeats();
        self.elections();
        self.region_heartbeats();
        if self.planner.next_wakeup() <= self.now {
            self.planner.tick(self.now);
        }
        self.drain();
        while let Some(command) = self.outbox.pop_front() {
            // An earlier command may have merged the Region into another one.
            if !self.deaf && self.stores[&command.store].alive && self.regions.contains_key(&command.region) {
                let check = self.check_step.map(|check| (check, self.regions[&command.region].clone()));
                self.carry_out(&command);
                if let Some((check, before)) = check {
                    check(self, &before);
                }
            }
        }
    }

    fn store_heartbeats(&mut self) {
        let due: Vec<StoreId> = self
            .stores
            .iter()
            .filter(|(_, s)| s.alive && s.heartbeat_at <= self.now && s.state != NodeState::Removed)
            .map(|(id, _)| *id)
            .collect();
        for id in due {
            let (held, used_bytes) = (self.regions.held(id), self.used_bytes(id));
            let store = self.stores.get_mut(&id).unwrap();
            (store.heard, store.heartbeat_at) = (self.now, self.now.after_ms(self.store_interval_ms));
            let stats = StoreStats {
                store: id,
                capacity_bytes: store.capacity_bytes,
                available_bytes: if store.is_full {
                    1 << 30
                } else {
                    store.capacity_bytes.saturating_sub(used_bytes + store.other_bytes)
                },
                used_bytes,
                region_count: held.replicas + store.stale_replicas,
                started_s: store.started_s,
                is_stopping: store.is_stopping,
                slow_score: store.slow_score,
                slow_trend: store.slow_trend,
                ..StoreStats::default()
            };
            self.planner.handle_store_heartbeat(self.now, stats).unwrap();
            self.report_damage(id);
            if !self.loads.is_empty() {
                let traffic = self.traffic(id);
                self.planner.handle_store_traffic(self.now, &traffic).unwrap();
            }
        }
    }

    /// The space that the replicas of a store take on its disk.
    pub fn used_bytes(&mut self, store: StoreId) -> u64 {
        let reports = self.incompressible.iter().filter_map(|id| Some(&self.regions.get(id)?.report));
        let whole: u64 = reports.filter(|r| r.meta.peer_on(store).is_some()).map(|r| r.size_bytes).sum();
        whole + (self.regions.held(store).bytes - whole) / self.compression
    }

    fn alive(&self, store: StoreId) -> bool {
        self.stores[&store].alive
    }

    fn elections(&mut self) {
        let now = self.now;
        let dead: BTreeMap<StoreId, Time> =
            self.stores.iter().filter(|(_, s)| !s.alive).map(|(id, s)| (*id, s.died)).collect();
        if dead.is_empty() {
            return;
        }
        let lacks_leader = |region: &SimRegion| {
            dead.get(&region.report.leader.store).is_some_and(|died| now.ms_since(*died) >= self.election_ms)
        };
        let leaderless = self.regions.iter().filter(|(_, region)| lacks_leader(region));
        let leaderless: Vec<RegionId> = leaderless.map(|(id, _)| *id).collect();
        for id in leaderless {
            let region = self.regions.get_mut(&id).unwrap();
            let report = &mut region.report;
            let voters: Vec<Peer> =
                report.meta.peers.iter().filter(|p| p.role != PeerRole::Learner).copied().collect();
            let alive: Vec<Peer> = voters.iter().filter(|p| !dead.contains_key(&p.store)).copied().collect();
            // A peer without all entries cannot win an election.
            let mut may_lead = alive.iter().filter(|p| !region.catching_up.contains_key(&p.id));
            if let Some(first) = may_lead.clone().next()
                && alive.len() * 2 > voters.len()
            {
                report.leader = *may_lead.find(|p| p.role != PeerRole::DemotingVoter).unwrap_or(first);
                report.term += 1;
                self.elections += 1;
                region.heartbeat_at = now;
                region.sure_at = Some(now.after_ms(UNSURE_MS));
            }
        }
    }

    fn region_heartbeats(&mut self) {
        let now = self.now;
        let mut reports = Vec::new();
        self.stale_sizes.retain(|_, stale| now < stale.until);
        self.regions.visit_due(now, |region| {
            if region.catching_up.values().any(|at| *at <= now) {
                region.catching_up.retain(|_, at| *at > now);
                region.heartbeat_at = now;
            }
            if region.sure_at.take_if(|at| *at <= now).is_some() {
                region.heartbeat_at = now;
            }
            if region.heartbeat_at > now || !self.stores[&region.report.leader.store].alive {
                return;
            }
            region.heartbeat_at = now.after_ms(self.region_interval_ms);
            let mut report = region.report.clone();
            if let Some(stale) = self.stale_sizes.get(&report.meta.id) {
                (report.size_bytes, report.keys) = (stale.size_bytes, stale.keys);
            }
            let percent = load::noise(self.noise_percent, now, report.meta.id.0);
            self.meters.report(&mut report, percent, now);
            if self.hibernates && !self.loads.contains_key(&report.meta.id) {
                region.heartbeat_at = now.after_ms(self.meters.hibernate(&report, now));
            }
            let is_behind = |p: &&Peer| {
                region.catching_up.contains_key(&p.id) || region.sure_at.is_some() && p.id != report.leader.id
            };
            report.pending = report.meta.peers.iter().filter(is_behind).map(|p| p.id).collect();
            report.down = report
                .meta
                .peers
                .iter()
                .filter(|p| !self.stores[&p.store].alive)
                .map(|p| (p.id, now.ms_since(self.stores[&p.store].died)))
                .filter(|(_, ms)| *ms >= DOWN_AFTER_MS)
                .map(|(peer, ms)| DownPeer { peer, seconds: ms / 1000 })
                .collect();
            if self.reports_stale_down_times && region.sure_at.is_some() && report.down.is_empty() {
                let newest = report.meta.peers.iter().rfind(|peer| peer.id != report.leader.id);
                report.down.extend(newest.map(|peer| DownPeer { peer: peer.id, seconds: STALE_DOWN_S }));
            }
            reports.push(report);
        });
        let refused = self.planner.handle_region_heartbeats(now, &reports);
        assert_eq!(refused, [], "the stores only tell the truth");
    }

    /// Handles all effects of the planner.
    pub fn drain(&mut self) {
        while let Some(effect) = self.planner.poll_effect() {
            self.take_effect(effect);
        }
    }

    fn take_effect(&mut self, effect: Effect) {
        match &effect {
            Effect::Command(command) => self.outbox.push_back(command.clone()),
            Effect::NeedIds(count) => {
                let ids = IdRange { first: self.next_id + 1, count: *count };
                self.next_id += count;
                self.planner.handle_ids(self.now, ids);
            }
            Effect::Store(StoreEvent::TombstoneDue(store)) => {
                assert!(self.regions.values().all(|r| r.report.meta.peer_on(*store).is_none()));
                self.tombstones.insert(*store);
                self.set_state(store.0, NodeState::Removed);
            }
            Effect::RangeJob { job, is_over } => {
                if *is_over {
                    let mut config = self.planner.config().clone();
                    config.scheduler_settings.range_jobs.retain(|known| known.id != *job);
                    self.planner.handle_config(self.now, config);
                }
            }
            Effect::Operator(OperatorEvent { operator, what: OperatorChange::Ended(reason), .. }) => {
                let is_new = matches!(self.effects.last(), Some(Effect::Operator(last))
                    if last.operator == *operator && last.at == self.now && matches!(last.what, OperatorChange::Created(_)));
                let is_impossible = matches!(reason, EndReason::StepImpossible { .. });
                assert!(
                    !(is_new && is_impossible),
                    "an operator was created in vain: {:?} {reason}",
                    self.effects.last()
                );
            }
            // A test that has affinity groups records their stores itself.
            Effect::Operator(_) | Effect::AffinityStores { .. } | Effect::Store(_) => {}
        }
        self.effects.push(effect);
    }
}
