//! Runs the DR Auto-Sync replication mode while this member leads. The state transitions are in
//! [`DrOrder::next`].
//!
//! The state is a key of the group. Stores learn a state once it is written. Each state has an ID of its own,
//! with which stores and Regions confirm it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KvError, Op, Relation, Target, Txn, Writer};
use pd_records::config::Settings;
use pd_records::ids::Ids;
use proto::metapb::StoreLabel;
use proto::replication_modepb::{RegionReplicationState, RegionReplicationStatus};
use scheduler::{DrOrder, DrState, DrView, NamedRegions, RegionRef, Serving, SiteCensus, Sites, StoreId};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::Cluster;
use crate::owner::requests::CallError;

/// Pause between two decisions.
const PAUSE: Duration = Duration::from_millis(500);
/// A decision reads all Regions, so the pause is at least this many times as long, up to [`RETRY`].
const REST: u32 = 20;
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(5);
/// Confirmations that are kept besides two for each known Region. Merged Regions leave theirs behind.
const CONFIRMATIONS_SPARE: usize = 1_000;

/// The current state, as stores and people learn it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrStatus {
    pub label_key: String,
    pub state: DrState,
    pub state_id: u64,
    pub available_stores: Vec<u64>,
    /// True if no Region may be split.
    pub pauses_splits: bool,
    /// DR may have only parts of transactions, even in the Regions that have a voter there.
    pub is_partial: bool,
    /// Number of Regions of which DR has no copy that votes.
    pub regions_outside_dr: u64,
    /// Number of Regions that need not catch up any more. 0 except in `sync_recover`.
    pub recovered_regions: usize,
    /// Number of all Regions. 0 except in `sync_recover`.
    pub all_regions: usize,
    pub census: SiteCensus,
    pub wait_store_timeout: Duration,
    /// The stores with voters that have not confirmed this state. Silent ones are left out.
    pub uninformed: Vec<u64>,
    /// `primary` and `dr` have the same value, as they do in the middle of a swap.
    pub has_one_name: bool,
    /// The time at which DR last had all writes, if that is known and past.
    pub last_sync: Option<String>,
}

/// The state in the form of tikv/pd, which ignores our fields from `last_sync` on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct StoredState {
    state: String,
    state_id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    async_start: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    recover_start: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    available_stores: Vec<u64>,
    /// DR has all writes that were acknowledged before this time. Unlike `async_start`, it stays the same if
    /// DR fails again before it has caught up.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_sync: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    outside_dr: Option<StoredRegions>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct StoredRegions {
    count: u64,
    first_regions: Vec<u64>,
}

/// The current DR Auto-Sync state on this leader, with its confirmations.
#[derive(Default)]
pub(crate) struct DrAutoSync {
    status: ArcSwapOption<DrStatus>,
    confirmations: Mutex<Confirmations>,
}

/// The stores and Regions that have confirmed a state.
#[derive(Default)]
struct Confirmations {
    state_id: u64,
    stores: BTreeSet<StoreId>,
    regions: HashMap<u64, RegionVerdict>,
    /// All Regions before this key have confirmed at some time, and those that split from them need not.
    /// Otherwise a cluster that keeps splitting would never finish.
    passed: Bytes,
    /// All Regions have confirmed at some time, and `stores` has only those that have confirmed since.
    is_renewed: bool,
}

/// What the newest leader of a Region has found.
struct RegionVerdict {
    term: u64,
    version: u64,
    is_in_both: bool,
}

/// Decides and writes the states of one leader term.
pub(crate) struct DrLeader {
    pub cluster: Arc<Cluster>,
    pub writer: Writer,
    pub ids: Ids,
    pub keys: Keys,
}

impl Cluster {
    pub fn is_dr_auto_sync(&self) -> bool {
        self.replicated_config.now().replication_mode.is_dr_auto_sync()
    }

    /// The state of DR Auto-Sync. `None` in the mode `majority`, and until this leader has read or written a
    /// state.
    pub fn dr_status(&self) -> Option<Arc<DrStatus>> {
        self.dr_auto_sync.status.load_full()
    }

    /// Waits a moment for a new leader's first decision, because a TiKV that registers without learning the
    /// state commits by majority until its next heartbeat.
    pub async fn wait_for_dr_status(&self) {
        let began = Instant::now();
        while self.is_dr_auto_sync() && self.dr_status().is_none() && began.elapsed() < RETRY {
            sleep(PAUSE / 20).await;
        }
    }

    /// What decides whether Regions serve without some stores, including the replication mode.
    pub async fn serving(&self) -> Result<Serving, CallError> {
        Ok(self.plan(|planner, now| planner.serving(now)).await?.with_sites(self.sites()))
    }

    /// Whether some stores may still follow an earlier state.
    pub(crate) fn is_dr_state_changing(&self) -> bool {
        self.is_dr_auto_sync() && self.dr_status().is_none_or(|status| !status.uninformed.is_empty())
    }

    pub(crate) fn sites(&self) -> Option<Sites> {
        let (settings, stores, status) = (self.replicated_config.now(), self.stores(), self.dr_status());
        let config = &Some(&settings.replication_mode).filter(|mode| mode.is_dr_auto_sync())?.dr_auto_sync;
        let mut sites = Sites {
            available: status.iter().flat_map(|it| &it.available_stores).copied().map(StoreId).collect(),
            is_async: status.is_some_and(|it| it.state == DrState::Async),
            ..Sites::default()
        };
        let mut numbers = BTreeMap::new();
        for meta in stores.table.values().map(|record| &record.meta) {
            let Some(site) = label(&meta.labels, &config.label_key) else { continue };
            let next = numbers.len();
            sites.of_stores.insert(StoreId(meta.id), *numbers.entry(site).or_insert(next));
            sites.dr.extend((site == config.dr).then_some(StoreId(meta.id)));
        }
        Some(sites)
    }

    /// A store reports that it knows a state.
    pub fn confirm_dr_state(&self, store: u64, state_id: u64) {
        let mut confirmations = self.dr_auto_sync.confirmations.lock();
        if confirmations.state_id == state_id {
            confirmations.stores.insert(StoreId(store));
        }
    }

    /// The leader of a Region reports whether the Region's data is in both data centres.
    pub fn note_dr_region(&self, region: u64, term: u64, version: u64, report: &RegionReplicationStatus) {
        if self.dr_auto_sync.status.load().as_ref().is_some_and(|it| awaits_regions(it.state, it.is_partial))
        {
            self.dr_auto_sync.confirmations.lock().note(region, term, version, report);
        }
    }
}

impl Confirmations {
    fn note(&mut self, region: u64, term: u64, version: u64, report: &RegionReplicationStatus) {
        let is_in_both = match report.state() {
            _ if report.state_id != self.state_id => false,
            RegionReplicationState::IntegrityOverLabel => true,
            RegionReplicationState::SimpleMajority => false,
            // Every new leader says this at first. Waiting for all of them could take for ever.
            RegionReplicationState::Unknown => return,
        };
        if self.regions.get(&region).is_none_or(|known| known.term <= term) {
            self.regions.insert(region, RegionVerdict { term, version, is_in_both });
        }
    }

    fn has(&self, region: &RegionRef<'_>) -> bool {
        match self.regions.get(&region.id().0) {
            Some(verdict) if !verdict.is_in_both => false,
            Some(verdict) if verdict.version == region.epoch().version => true,
            _ => self.is_renewed || !region.end_key().is_empty() && region.end_key() <= self.passed,
        }
    }
}

impl DrStatus {
    /// Whether DR has all data as it was at one moment, which may be in the past.
    pub fn is_acid_consistent(&self) -> bool {
        !self.is_partial && self.regions_outside_dr == 0
    }

    /// The part of the Regions that have recovered, from 0 to 1. `None` except in `sync_recover`.
    pub fn recover_progress(&self) -> Option<f64> {
        (self.all_regions > 0).then(|| self.recovered_regions as f64 / self.all_regions as f64)
    }
}

impl DrAutoSync {
    /// Starts to count the confirmations of a state.
    fn begin(&self, state_id: u64) {
        *self.confirmations.lock() = Confirmations { state_id, ..Confirmations::default() };
    }

    /// Counts the Regions that have yet to confirm the current state. If none is in both sites, all count.
    fn count_awaited(&self, serving: &Serving, census: &SiteCensus) -> usize {
        let (mut awaited, mut first, mut is_any_in_both) = (0, None, false);
        serving.visit_in_both_sites(|region| {
            is_any_in_both = true;
            if !self.confirmations.lock().has(region) {
                awaited += 1;
                first.get_or_insert_with(|| region.start_key());
            }
        });
        // `sync` would protect nothing, and would hide a mistyped data centre from those who read only the state.
        if !is_any_in_both {
            return usize::MAX;
        }

        let mut confirmations = self.confirmations.lock();
        match first {
            _ if census.holes > 0 => {}
            Some(key) => confirmations.passed = key.max(confirmations.passed.clone()),
            None if confirmations.is_renewed => {}
            // A store may have died between its confirmation and those of its Regions, without their last
            // entries.
            None => (confirmations.is_renewed, confirmations.stores) = (true, BTreeSet::new()),
        }
        awaited
    }

    /// Whether this leader has all confirmations of a stored state. Stores repeat theirs with each heartbeat,
    /// but an idle Region sends its own only once, perhaps to an earlier leader.
    fn has_confirmations(&self, state: DrState, stored: &StoredState, regions: usize) -> bool {
        let state_id = stored.state_id;
        let (known_id, confirmed) = {
            let confirmations = self.confirmations.lock();
            (confirmations.state_id, confirmations.regions.len())
        };
        if awaits_regions(state, stored.partial) {
            return known_id == state_id && confirmed <= 2 * regions + CONFIRMATIONS_SPARE;
        }
        if known_id != state_id {
            self.begin(state_id);
        }
        true
    }
}

impl StoredState {
    /// Reads a state. `None` if it is of a version that has other states.
    fn read(text: &[u8]) -> Option<(DrState, Self)> {
        let mut stored: Self = serde_json::from_slice(text).ok()?;
        let state = DrState::ALL.into_iter().find(|state| state.name() == stored.state)?;
        // tikv/pd and version 1.1 do not write `partial`, and tikv/pd also freezes a DR that is behind.
        let is_frozen = !stored.available_stores.is_empty() && stored.last_sync.is_some();
        stored.partial |= state == DrState::SyncRecover || state == DrState::Async && !is_frozen;
        Some((state, stored))
    }

    fn order(&self, state: DrState) -> DrOrder {
        DrOrder { state, available: self.available_stores.iter().copied().map(StoreId).collect() }
    }

    /// The record of a new order, which the stores will follow.
    fn ordering(self, order: &DrOrder, state_id: u64, now: &str) -> Self {
        Self {
            state: order.state.name().to_owned(),
            state_id,
            async_start: (order.state == DrState::Async)
                .then(|| self.async_start.unwrap_or_else(|| now.to_owned())),
            recover_start: (order.state == DrState::SyncRecover).then(|| now.to_owned()),
            available_stores: order.available.iter().map(|store| store.0).collect(),
            ..self
        }
    }

    /// Updates the list of Regions outside DR. It does not shrink while some Regions are unknown.
    fn count_outside_dr(&mut self, census: &SiteCensus) {
        let NamedRegions { count, first } = &census.outside_dr;
        if census.holes == 0 || self.outside_dr.as_ref().is_none_or(|known| known.count < *count) {
            let first_regions = first.iter().map(|region| region.0).collect();
            self.outside_dr = (*count > 0).then_some(StoredRegions { count: *count, first_regions });
        }
    }
}

impl DrLeader {
    /// Runs as long as it is polled.
    pub async fn run(self) {
        loop {
            let pause = match self.decide().await {
                Ok(took) => (took * REST).clamp(PAUSE, RETRY),
                Err(error) => {
                    warn!(%error, "cannot update the DR Auto-Sync state; trying again");
                    RETRY
                }
            };
            sleep(pause).await;
        }
    }

    /// Looks at the cluster and changes the state if necessary. Returns the time for reading the Regions.
    async fn decide(&self) -> Result<Duration, CallError> {
        let (dr, settings) = (&self.cluster.dr_auto_sync, self.cluster.replicated_config.now());
        if !settings.replication_mode.is_dr_auto_sync() {
            if dr.status.swap(None).is_some() {
                dr.begin(0);
            }
            return Ok(Duration::ZERO);
        }
        self.cluster.metrics.dr_ticks.inc();
        let key = self.keys.dr_auto_sync();
        let text = self.writer.off_thread(move |kv| kv.get(&key)).await?.map(|found| found.value);
        let stored = text.as_deref().and_then(StoredState::read);
        let regions = self.cluster.regions().reported().len();

        // A hold that is granted in `async` must not be overtaken by a decision that has not seen it.
        let _no_new_hold = self.cluster.holds.changing.lock().await;
        let (serving, began) = (self.cluster.serving().await?, Instant::now());
        let connected: BTreeSet<StoreId> = serving.working_stores().collect();
        let (view, awaited) = self.view(serving, &settings, stored.as_ref()).await?;
        let took = began.elapsed();
        let (state, next) = self.next(stored.clone(), &view, regions).await?;
        // If the configuration has changed meanwhile, the next decision uses the new one.
        if stored.is_none_or(|(_, stored)| stored != next) && !self.write(&next, &settings, text).await? {
            return Ok(took);
        }
        let stored = next;
        if dr.confirmations.lock().state_id != stored.state_id {
            dr.begin(stored.state_id);
            let (state_id, available) = (stored.state_id, &stored.available_stores);
            info!(state = state.name(), state_id, ?available, "DR Auto-Sync has changed its state");
        }
        let is_recovering = state == DrState::SyncRecover;
        let config = &settings.replication_mode.dr_auto_sync;
        let uninformed = &(&connected & &view.census.voting) - &self.confirmed_stores(stored.state_id);
        dr.status.store(Some(Arc::new(DrStatus {
            label_key: config.label_key.clone(),
            state,
            state_id: stored.state_id,
            available_stores: stored.available_stores,
            pauses_splits: config.pause_region_split.0 && state != DrState::Sync,
            is_partial: stored.partial,
            regions_outside_dr: stored.outside_dr.map_or(0, |it| it.count),
            recovered_regions: awaited.filter(|_| is_recovering).map_or(0, |it| regions.saturating_sub(it)),
            all_regions: if is_recovering { regions } else { 0 },
            census: view.census,
            wait_store_timeout: config.wait_store_timeout.0,
            uninformed: uninformed.iter().map(|store| store.0).collect(),
            has_one_name: config.primary == config.dr,
            last_sync: stored.last_sync,
        })));
        Ok(took)
    }

    /// Also returns the number of Regions that have yet to confirm the state, if it waits for them.
    async fn view(
        &self,
        serving: Serving,
        settings: &Settings,
        stored: Option<&(DrState, StoredState)>,
    ) -> Result<(DrView, Option<usize>), CallError> {
        let config = &settings.replication_mode.dr_auto_sync;
        let timeout_ms = u64::try_from(config.wait_store_timeout.0.as_millis()).unwrap_or(u64::MAX);
        let is_waiting = stored.is_some_and(|(state, stored)| awaits_regions(*state, stored.partial));
        let cluster = Arc::clone(&self.cluster);
        let counted = tokio::task::spawn_blocking(move || {
            let census = serving.census(timeout_ms);
            let awaited = is_waiting.then(|| cluster.dr_auto_sync.count_awaited(&serving, &census));
            (census, awaited)
        });
        let (census, awaited) = counted.await.map_err(|_| CallError::Over)?;

        let stored = stored.map(|(_, stored)| stored);
        let async_start = stored.and_then(|stored| stored.async_start.as_deref());
        let async_start = async_start.and_then(|text| humantime::parse_rfc3339(text).ok());
        let async_for = async_start.map(|start| self.now().duration_since(start).unwrap_or_default());
        let view = DrView {
            census,
            confirmed: self.confirmed_stores(stored.map_or(0, |stored| stored.state_id)),
            may_recover: async_for.is_none_or(|passed| passed >= config.wait_recover_timeout.0),
            is_recovered: awaited == Some(0),
        };
        Ok((view, awaited))
    }

    fn confirmed_stores(&self, state_id: u64) -> BTreeSet<StoreId> {
        let confirmations = self.cluster.dr_auto_sync.confirmations.lock();
        if confirmations.state_id == state_id { confirmations.stores.clone() } else { BTreeSet::new() }
    }

    /// The record that follows. It keeps its ID if only the guarantee changes, which stores need not learn.
    async fn next(
        &self,
        before: Option<(DrState, StoredState)>,
        view: &DrView,
        regions: usize,
    ) -> Result<(DrState, StoredState), CallError> {
        let dr = &self.cluster.dr_auto_sync;
        let is_counted = before.as_ref().is_some_and(|(state, it)| dr.has_confirmations(*state, it, regions));
        let (state, mut stored) =
            before.unwrap_or((DrState::SyncRecover, StoredState { partial: true, ..StoredState::default() }));
        let now = humantime::format_rfc3339_millis(self.now()).to_string();
        let order = stored.order(state);
        let next = order.next(view);

        let has_all =
            |state, is_partial: bool| matches!(state, DrState::Sync | DrState::AsyncWait) && !is_partial;
        let had_all = has_all(state, stored.partial);
        stored.partial = order.leaves_dr_partial(&next, stored.partial, view);
        if has_all(next.state, stored.partial) {
            stored.last_sync = None;
        } else if had_all {
            stored.last_sync = Some(now.clone());
        }
        stored.count_outside_dr(&view.census);
        // Under a new ID, all Regions report again.
        if next != order || !is_counted {
            stored = stored.ordering(&next, self.ids.alloc(self.writer.term(), 1).await?, &now);
        }
        Ok((next.state, stored))
    }

    /// Returns false if the configuration or the record has changed since they were read.
    async fn write(
        &self,
        stored: &StoredState,
        settings: &Settings,
        text: Option<Bytes>,
    ) -> Result<bool, CallError> {
        let value = serde_json::to_vec(stored)
            .map_err(|error| KvError::Storage(format!("state of DR Auto-Sync: {error}")))?;
        let key = self.keys.dr_auto_sync();
        let same_config = Compare {
            key: self.keys.config(),
            relation: Relation::Equal,
            target: Target::Mod(settings.revision),
        };
        let txn =
            Txn::of(vec![Op::put(key.clone(), value)]).when(same_config).when(Compare::unchanged(key, text));
        Ok(self.writer.txn(txn).await?.succeeded)
    }

    fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(u64::try_from(self.cluster.now_ns()).unwrap_or(0))
    }
}

/// Whether the Regions' reports decide what comes next.
fn awaits_regions(state: DrState, is_partial: bool) -> bool {
    is_partial && matches!(state, DrState::Sync | DrState::SyncRecover)
}

/// The value of a label. Keys are the same in any letter case.
fn label<'a>(labels: &'a [StoreLabel], key: &str) -> Option<&'a str> {
    labels.iter().find(|label| label.key.eq_ignore_ascii_case(key)).map(|label| label.value.as_str())
}
