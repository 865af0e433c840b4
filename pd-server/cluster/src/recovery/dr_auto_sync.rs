//! Runs the DR Auto-Sync replication mode while this member leads. The state transitions are in
//! [`DrState::next`].
//!
//! The state is a key of the group. Stores learn a state once it is written. Each state has an ID of its own,
//! with which stores and Regions confirm it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KvError, Op, Relation, Target, Txn, Writer};
use pd_records::config::Settings;
use pd_records::ids::Ids;
use proto::metapb::StoreLabel;
use scheduler::{DataCentre, DrState, DrView, PlacementRule, RegionRef, StoreId, TargetRole};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::Cluster;
use crate::owner::requests::CallError;
use crate::regions::scan::RegionScan;

/// Pause between two decisions.
const PAUSE: Duration = Duration::from_millis(500);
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
                Ok(()) => PAUSE,
                Err(error) => {
                    warn!(%error, "cannot update the DR Auto-Sync state; trying again");
                    RETRY
                }
            };
            sleep(pause).await;
        }
    }

    /// Looks at the cluster and changes the state if necessary.
    async fn decide(&self) -> Result<(), CallError> {
        let (dr, settings) = (&self.cluster.dr_auto_sync, self.cluster.replicated_config.now());
        if !settings.replication_mode.is_dr_auto_sync() {
            if dr.status.swap(None).is_some() {
                dr.begin(0);
            }
            return Ok(());
        }
        self.cluster.metrics.dr_ticks.inc();
        let key = self.keys.dr_auto_sync();
        let text = self.writer.off_thread(move |kv| kv.get(&key)).await?.map(|found| found.value);
        let stored = text.as_deref().and_then(StoredState::read);
        let regions = self.cluster.regions().reported().len();
        let view = self.view(&settings, stored.as_ref()).await?;
        let next = match &stored {
            Some((state, stored)) if dr.has_confirmations(*state, stored.state_id, regions) => {
                state.next(&view)
            }
            // There is no stored state, or its confirmations are missing. So all Regions must report again.
            Some(_) | None => Some(DrState::SyncRecover),
        };
        let current = match next {
            Some(next) => self.change(next, &view, &settings, text, stored).await?,
            None => stored,
        };
        // Without a state, the configuration has changed meanwhile. The next decision uses the new one.
        let Some((state, stored)) = current else { return Ok(()) };
        let is_recovering = state == DrState::SyncRecover;
        let confirmed = dr.confirmations.lock().regions.len().min(regions);
        let config = &settings.replication_mode.dr_auto_sync;
        dr.status.store(Some(Arc::new(DrStatus {
            label_key: config.label_key.clone(),
            state,
            state_id: stored.state_id,
            available_stores: stored.available_stores,
            pauses_splits: config.pause_region_split.0 && state != DrState::Sync,
            recovered_regions: if is_recovering { confirmed } else { 0 },
            all_regions: if is_recovering { regions } else { 0 },
        })));
        Ok(())
    }

    async fn view(
        &self,
        settings: &Settings,
        stored: Option<&(DrState, StoredState)>,
    ) -> Result<DrView, CallError> {
        let config = &settings.replication_mode.dr_auto_sync;
        let (summaries, stores) = (self.cluster.summaries().await?, self.cluster.stores());
        let centre = |name: &str, configured: i64, derived: usize| {
            let replicas = usize::try_from(configured).ok().filter(|count| *count > 0).unwrap_or(derived);
            let mut centre = DataCentre { replicas, ..DataCentre::default() };
            for summary in &summaries {
                let id = summary.store.0;
                let Some(record) = stores.table.get(&id).filter(|_| stores.has(id)) else { continue };
                if label(&record.meta.labels, &config.label_key) != Some(name) {
                    continue;
                }
                // Each store gets the full timeout after a change of the leader.
                let is_up = Duration::from_millis(summary.awaited_ms) < config.wait_store_timeout.0;
                let has_voters = summary.region_count > summary.learner_count;
                if is_up && has_voters {
                    centre.up.insert(summary.store);
                } else if is_up {
                    centre.up_without_voters.insert(summary.store);
                } else if has_voters {
                    centre.down += 1;
                }
            }
            centre
        };
        let is_configured = config.primary_replicas > 0 && config.dr_replicas > 0;
        let (in_primary, in_dr) = if is_configured { (0, 0) } else { self.voters_by_rules(settings) };
        let primary = centre(&config.primary, config.primary_replicas, in_primary);
        let dr = centre(&config.dr, config.dr_replicas, in_dr);
        let is_recovering = stored.is_some_and(|(state, _)| *state == DrState::SyncRecover);
        let stored = stored.map(|(_, stored)| stored);
        let async_start = stored.and_then(|stored| stored.async_start.as_deref());
        let async_start = async_start.and_then(|text| humantime::parse_rfc3339(text).ok());
        let async_for = async_start.map(|start| self.now().duration_since(start).unwrap_or_default());
        Ok(DrView {
            primary,
            dr,
            available: stored.iter().flat_map(|s| &s.available_stores).copied().map(StoreId).collect(),
            confirmed: self.confirmed_stores(stored.map_or(0, |stored| stored.state_id)),
            may_recover: async_for.is_none_or(|passed| passed >= config.wait_recover_timeout.0),
            is_recovered: is_recovering && self.is_recovered().await,
        })
    }

    /// The voters that the placement rules put into primary and into DR. As in tikv/pd, only rules for all
    /// keys count.
    fn voters_by_rules(&self, settings: &Settings) -> (usize, usize) {
        let config = &settings.replication_mode.dr_auto_sync;
        let (rule_set, stores) = (self.cluster.placement_rules(), self.cluster.stores());
        let allowed_stores = |rule: &PlacementRule, centre: &str| {
            let convert = |label: &StoreLabel| scheduler::StoreLabel {
                key: label.key.clone(),
                value: label.value.clone(),
            };
            let present = stores.table.values().map(|record| &record.meta).filter(|meta| stores.has(meta.id));
            present
                .filter(|meta| label(&meta.labels, &config.label_key) == Some(centre))
                .filter(|meta| rule.matches(&meta.labels.iter().map(convert).collect::<Vec<_>>()))
                .count()
        };
        let (mut primary, mut dr) = (0, 0);
        for record in rule_set.for_all_keys() {
            let Some(rule) = record.to_rule().ok().filter(|rule| rule.role != TargetRole::Learner) else {
                continue;
            };
            let voters = usize::try_from(rule.count).unwrap_or(0);
            let (in_primary, in_dr) = divide_voters(
                voters,
                allowed_stores(&rule, &config.primary),
                allowed_stores(&rule, &config.dr),
            );
            primary = in_primary.saturating_add(primary);
            dr = in_dr.saturating_add(dr);
        }
        (primary, dr)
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
        state: DrState,
        view: &DrView,
        settings: &Settings,
        text: Option<Bytes>,
        before: Option<(DrState, StoredState)>,
    ) -> Result<Option<(DrState, StoredState)>, CallError> {
        let state_id = self.ids.alloc(self.writer.term(), 1).await?;
        let now = humantime::format_rfc3339_millis(self.now()).to_string();
        let async_start = before.and_then(|(_, before)| before.async_start).unwrap_or_else(|| now.clone());
        let goes_alone = matches!(state, DrState::AsyncWait | DrState::Async);
        let available = view.primary.live().into_iter().filter(|_| goes_alone);
        let stored = StoredState {
            state: state.name().to_owned(),
            state_id,
            async_start: (state == DrState::Async).then_some(async_start),
            recover_start: (state == DrState::SyncRecover).then_some(now),
            available_stores: available.map(|store| store.0).collect(),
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

/// Divides the voters of a rule between primary and DR, in proportion to the stores that the rule allows in
/// each. If it allows any in DR, at least one voter counts there, because rounding must not make replication
/// asynchronous.
fn divide_voters(voters: usize, primary_stores: usize, dr_stores: usize) -> (usize, usize) {
    if dr_stores == 0 {
        return (if primary_stores == 0 { 0 } else { voters }, 0);
    }
    let in_dr = (voters.saturating_mul(dr_stores) / (primary_stores + dr_stores)).max(1);
    (voters.saturating_sub(in_dr), in_dr)
}

/// The value of a label. Keys are the same in any letter case.
fn label<'a>(labels: &'a [StoreLabel], key: &str) -> Option<&'a str> {
    labels.iter().find(|label| label.key.eq_ignore_ascii_case(key)).map(|label| label.value.as_str())
}

#[cfg(test)]
mod tests {
    use super::divide_voters;

    #[test]
    fn the_voters_of_a_rule_count_where_it_allows_stores() {
        assert_eq!(divide_voters(2, 4, 0), (2, 0));
        assert_eq!(divide_voters(2, 0, 4), (0, 2));
        assert_eq!(divide_voters(2, 0, 0), (0, 0));
        assert_eq!(divide_voters(5, 3, 2), (3, 2));
        assert_eq!(divide_voters(3, 3, 3), (2, 1));
        assert_eq!(divide_voters(3, 9, 1), (2, 1));
    }
}
