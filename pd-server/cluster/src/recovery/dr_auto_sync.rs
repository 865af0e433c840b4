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
use scheduler::{DrOrder, DrState, DrView, RegionRef, Serving, SiteCensus, Sites, StoreId};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::Cluster;
use crate::owner::requests::CallError;
use crate::regions::scan::RegionScan;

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
    /// Number of Regions that have reported that their data is in both data centres. 0 except in
    /// `sync_recover`.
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

/// The state in the form of tikv/pd.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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
    /// Regions whose data is in both data centres, with the version of their epoch.
    regions: HashMap<u64, u64>,
    /// `stores` has only those that have confirmed since all Regions did.
    is_renewed: bool,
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

    /// The leader of a Region reports that the Region's data is in both data centres.
    pub fn confirm_dr_region(&self, region: u64, version: u64, state_id: u64) {
        let is_awaited =
            |status: &Arc<DrStatus>| status.state == DrState::SyncRecover && status.state_id == state_id;
        if !self.dr_auto_sync.status.load().as_ref().is_some_and(is_awaited) {
            return;
        }
        let mut confirmations = self.dr_auto_sync.confirmations.lock();
        if confirmations.state_id == state_id {
            confirmations.regions.insert(region, version);
        }
    }
}

impl DrStatus {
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

    /// A store may have died between its confirmation and those of its Regions, without their last entries.
    /// This acts once per state, so that splits cannot put `sync` off for ever.
    fn ask_stores_again(&self) {
        let mut confirmations = self.confirmations.lock();
        if !std::mem::replace(&mut confirmations.is_renewed, true) {
            confirmations.stores.clear();
        }
    }

    /// Whether this leader has all confirmations of a stored state. Stores repeat theirs with each heartbeat,
    /// but an idle Region sends its own only once, perhaps to an earlier leader.
    fn has_confirmations(&self, state: DrState, state_id: u64, regions: usize) -> bool {
        let (known_id, confirmed) = {
            let confirmations = self.confirmations.lock();
            (confirmations.state_id, confirmations.regions.len())
        };
        if state == DrState::SyncRecover {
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
        let stored: Self = serde_json::from_slice(text).ok()?;
        let state = DrState::ALL.into_iter().find(|state| state.name() == stored.state)?;
        Some((state, stored))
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
        let view = self.view(serving, &settings, stored.as_ref()).await?;
        let took = began.elapsed();
        let next = match &stored {
            Some((state, stored)) => {
                let available = stored.available_stores.iter().copied().map(StoreId).collect();
                let order = DrOrder { state: *state, available };
                // Under a new ID, all Regions report again.
                let is_counted = dr.has_confirmations(*state, stored.state_id, regions);
                Some(order.next(&view)).filter(|next| *next != order || !is_counted)
            }
            None => Some(DrOrder::open(DrState::SyncRecover).next(&view)),
        };
        let current = match next {
            Some(next) => self.change(next, &settings, text, stored).await?,
            None => stored,
        };
        // Without a state, the configuration has changed meanwhile. The next decision uses the new one.
        let Some((state, stored)) = current else { return Ok(took) };
        let is_recovering = state == DrState::SyncRecover;
        let confirmed = dr.confirmations.lock().regions.len().min(regions);
        let config = &settings.replication_mode.dr_auto_sync;
        let uninformed = &(&connected & &view.census.voting) - &self.confirmed_stores(stored.state_id);
        dr.status.store(Some(Arc::new(DrStatus {
            label_key: config.label_key.clone(),
            state,
            state_id: stored.state_id,
            available_stores: stored.available_stores,
            // A Region in one data centre can keep `sync_recover` from ever ending.
            pauses_splits: config.pause_region_split.0
                && state != DrState::Sync
                && !(is_recovering && view.census.in_one_site > 0),
            recovered_regions: if is_recovering { confirmed } else { 0 },
            all_regions: if is_recovering { regions } else { 0 },
            census: view.census,
            wait_store_timeout: config.wait_store_timeout.0,
            uninformed: uninformed.iter().map(|store| store.0).collect(),
            has_one_name: config.primary == config.dr,
            last_sync: stored.last_sync,
        })));
        Ok(took)
    }

    async fn view(
        &self,
        serving: Serving,
        settings: &Settings,
        stored: Option<&(DrState, StoredState)>,
    ) -> Result<DrView, CallError> {
        let config = &settings.replication_mode.dr_auto_sync;
        let timeout_ms = u64::try_from(config.wait_store_timeout.0.as_millis()).unwrap_or(u64::MAX);
        let census = tokio::task::spawn_blocking(move || serving.census(timeout_ms)).await;
        let is_recovering = stored.is_some_and(|(state, _)| *state == DrState::SyncRecover);
        let is_recovered = is_recovering && self.is_recovered().await;
        if is_recovered {
            self.cluster.dr_auto_sync.ask_stores_again();
        }

        let stored = stored.map(|(_, stored)| stored);
        let async_start = stored.and_then(|stored| stored.async_start.as_deref());
        let async_start = async_start.and_then(|text| humantime::parse_rfc3339(text).ok());
        let async_for = async_start.map(|start| self.now().duration_since(start).unwrap_or_default());
        Ok(DrView {
            census: census.map_err(|_| CallError::Over)?,
            confirmed: self.confirmed_stores(stored.map_or(0, |stored| stored.state_id)),
            may_recover: async_for.is_none_or(|passed| passed >= config.wait_recover_timeout.0),
            is_recovered,
        })
    }

    fn confirmed_stores(&self, state_id: u64) -> BTreeSet<StoreId> {
        let confirmations = self.cluster.dr_auto_sync.confirmations.lock();
        if confirmations.state_id == state_id { confirmations.stores.clone() } else { BTreeSet::new() }
    }

    /// Whether each key is in a Region whose present version has its data in both data centres.
    async fn is_recovered(&self) -> bool {
        let (regions, dr) = (self.cluster.regions().reported(), &self.cluster.dr_auto_sync);
        if dr.confirmations.lock().regions.len() < regions.len() {
            return false;
        }
        // The end of the Regions that were visited. `None` after the last one.
        let mut end = Some(Bytes::new());
        let visit = |region: &RegionRef<'_>| {
            let version = dr.confirmations.lock().regions.get(&region.id().0).copied();
            let is_next = end.as_ref().is_some_and(|end| *end == region.start_key());
            let should_continue = is_next && version == Some(region.epoch().version);
            if should_continue {
                end = Some(region.end_key()).filter(|end| !end.is_empty());
            }
            should_continue
        };
        RegionScan::new(b"", b"").visit_remaining(regions, &self.cluster.region_passes, visit).await;
        end.is_none()
    }

    /// Writes the next state. Returns `None` if the configuration or the state has changed since they were
    /// read.
    async fn change(
        &self,
        DrOrder { state, available }: DrOrder,
        settings: &Settings,
        text: Option<Bytes>,
        before: Option<(DrState, StoredState)>,
    ) -> Result<Option<(DrState, StoredState)>, CallError> {
        let state_id = self.ids.alloc(self.writer.term(), 1).await?;
        let now = humantime::format_rfc3339_millis(self.now()).to_string();
        let last_sync = match &before {
            Some((DrState::Sync | DrState::AsyncWait, _)) => (state == DrState::Async).then(|| now.clone()),
            Some((_, before)) => before.last_sync.clone().filter(|_| state != DrState::Sync),
            None => None,
        };
        let async_start = before.and_then(|(_, before)| before.async_start).unwrap_or_else(|| now.clone());
        let stored = StoredState {
            state: state.name().to_owned(),
            state_id,
            async_start: (state == DrState::Async).then_some(async_start),
            recover_start: (state == DrState::SyncRecover).then_some(now),
            available_stores: available.iter().map(|store| store.0).collect(),
            last_sync,
        };
        let value = serde_json::to_vec(&stored)
            .map_err(|error| KvError::Storage(format!("state of DR Auto-Sync: {error}")))?;
        let key = self.keys.dr_auto_sync();
        let same_config = Compare {
            key: self.keys.config(),
            relation: Relation::Equal,
            target: Target::Mod(settings.revision),
        };
        let txn =
            Txn::of(vec![Op::put(key.clone(), value)]).when(same_config).when(Compare::unchanged(key, text));
        if !self.writer.txn(txn).await?.succeeded {
            return Ok(None);
        }
        self.cluster.dr_auto_sync.begin(state_id);
        let available = &stored.available_stores;
        info!(state = state.name(), state_id, ?available, "DR Auto-Sync has changed its state");
        Ok(Some((state, stored)))
    }

    fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(u64::try_from(self.cluster.now_ns()).unwrap_or(0))
    }
}

/// The value of a label. Keys are the same in any letter case.
fn label<'a>(labels: &'a [StoreLabel], key: &str) -> Option<&'a str> {
    labels.iter().find(|label| label.key.eq_ignore_ascii_case(key)).map(|label| label.value.as_str())
}
