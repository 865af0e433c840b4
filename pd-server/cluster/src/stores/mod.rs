//! All stores with the data that they reported, and the rules for changes of their state. This file does no
//! I/O: a decision returns the record to write, and [`StoreRecords::install`] takes the record once it is
//! durable.

pub(crate) mod changes;
pub(crate) mod growth;
pub(crate) mod holds;
pub(crate) mod labels;
pub(crate) mod log;
mod loss;
pub(crate) mod min_resolved;
pub(crate) mod node_states;
pub(crate) mod published;
pub(crate) mod reachability;
pub(crate) mod refusal;
pub(crate) mod rejections;
pub(crate) mod scores;
pub(crate) mod selector;
pub(crate) mod stop_check;
pub(crate) mod stop_members;
pub mod text;
pub(crate) mod weights;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pd_records::address;
use pd_records::config::version;
use prost::Message;
use proto::metapb::{self, NodeState, StoreState};
use proto::pdpb;
use scheduler::Shortage;
use semver::Version;

use self::labels::LabelChange;
use self::refusal::StoreRefusal;

/// How often the time of the last heartbeat is written while a store sends heartbeats. Each write is a disk
/// sync on every member. The time is written once more when the store becomes silent.
pub const HEARTBEAT_PERSIST_INTERVAL: Duration = Duration::from_millis(scheduler::RECORD_MS_MAX);
/// Least time between the stored heartbeat and the next one that is stored. A stream that breaks again and
/// again must not cause as many writes.
const RECORD_MIN: Duration = Duration::from_secs(5);
/// Most bytes in the stored record of one store. It holds labels (`store_labels`), and addresses and versions
/// of some hundred bytes. The whole record is written with each change, and must fit into one transaction
/// with the configuration.
pub const RECORD_BYTES_MAX: usize = 64 << 10;

/// A store heartbeat, as it was received. PD keeps the last one of each store as a whole, because `GetStore`
/// returns all its fields. A type of our own would repeat them.
pub type StoreHeartbeat = pdpb::StoreStats;

/// Queries by kind, in the heartbeats of stores and Regions.
pub type QueryStats = pdpb::QueryStats;

#[derive(Clone, Debug)]
pub struct StoreRecord {
    /// As in the replicated state, except `last_heartbeat`, which is the newest one that this member knows.
    pub meta: metapb::Store,
    /// The last heartbeat since this member became leader.
    pub stats: Option<StoreHeartbeat>,
    /// Set if the store is empty, but its tombstone could not be written.
    pub without_tombstone: Option<TombstoneFailure>,
    /// `last_heartbeat` as in the replicated state.
    persisted_heartbeat_ns: i64,
}

/// A failure to write the tombstone of a store. The write is repeated until it succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TombstoneFailure {
    /// Time of the first failure, in nanoseconds since 1970.
    pub since_ns: i64,
    /// Number of failures.
    pub times: u64,
    pub error: String,
}

/// All stores by ID. A reader holds one version, which never changes.
pub type StoreTable = BTreeMap<u64, Arc<StoreRecord>>;

impl StoreRecord {
    fn new(meta: metapb::Store) -> Self {
        Self { persisted_heartbeat_ns: meta.last_heartbeat, meta, stats: None, without_tombstone: None }
    }

    /// The record for gRPC clients, from a member that has led for `leading_for`.
    ///
    /// The stored time of a live store's last heartbeat can be minutes old, and BR would skip the store as
    /// dead. So a new leader omits such a time until the store has had the chance to send a heartbeat. BR
    /// accepts a store without one.
    pub(crate) fn meta_for_clients(&self, leading_for: Duration, now_ns: i64) -> metapb::Store {
        let silence_max = Duration::from_millis(scheduler::DISCONNECTED_MS);
        let age = Duration::from_nanos(now_ns.abs_diff(self.meta.last_heartbeat));
        let may_be_outdated = (silence_max..HEARTBEAT_PERSIST_INTERVAL + 2 * silence_max).contains(&age);
        let mut meta = self.meta.clone();
        if leading_for < silence_max && self.stats.is_none() && may_be_outdated {
            meta.last_heartbeat = 0;
        }
        meta
    }
}

#[derive(Debug)]
pub struct StoreRecords {
    table: Arc<StoreTable>,
    cluster_version: Version,
}

impl StoreRecords {
    pub fn new(stores: Vec<metapb::Store>, cluster_version: Version) -> Self {
        let table = stores.into_iter().map(|meta| (meta.id, Arc::new(StoreRecord::new(meta)))).collect();
        Self { table: Arc::new(table), cluster_version }
    }

    pub fn table(&self) -> &Arc<StoreTable> {
        &self.table
    }

    pub fn cluster_version(&self) -> &Version {
        &self.cluster_version
    }

    /// Call it after a store's registration has changed the version, or a person has set it.
    pub fn set_cluster_version(&mut self, version: Version) {
        self.cluster_version = version;
    }

    pub fn get(&self, id: u64) -> Result<&Arc<StoreRecord>, StoreRefusal> {
        self.table.get(&id).ok_or(StoreRefusal::NotFound(id))
    }

    /// Returns a store that is not removed.
    pub fn present(&self, id: u64) -> Result<&Arc<StoreRecord>, StoreRefusal> {
        match self.get(id)? {
            removed if removed.meta.node_state() == NodeState::Removed => Err(StoreRefusal::Removed(id)),
            record => Ok(record),
        }
    }

    /// Checks the registration of a store, and returns the record to write. With `strict`, the store must
    /// have exactly these location labels. It may take the address of the store `moved`.
    pub fn register(
        &self,
        asked: &metapb::Store,
        strict: Option<&[String]>,
        moved: Option<u64>,
    ) -> Result<metapb::Store, StoreRefusal> {
        let record = self.registered(asked, moved)?;
        if let Some(wanted) = strict {
            labels::check_strict(&record.labels, wanted)?;
        }
        let bytes = record.encoded_len();
        if bytes > RECORD_BYTES_MAX {
            return Err(StoreRefusal::TooLarge { id: record.id, bytes });
        }
        Ok(record)
    }

    fn registered(&self, asked: &metapb::Store, moved: Option<u64>) -> Result<metapb::Store, StoreRefusal> {
        let known = self.table.get(&asked.id);
        if known.is_some_and(|known| known.meta.node_state() == NodeState::Removed) {
            return Err(StoreRefusal::Tombstone(asked.id));
        }
        let printed = || text::StoreText(asked).to_string();
        if asked.id == 0 {
            return Err(StoreRefusal::NoId(printed()));
        }
        let version = version::parse(&asked.version)
            .map_err(|source| StoreRefusal::Version { store: printed(), source })?;
        if !version::compatible(&self.cluster_version, &version) {
            return Err(StoreRefusal::Incompatible { cluster: self.cluster_version.clone(), store: version });
        }
        self.refuse_duplicate(asked, moved)?;
        let Some(known) = known else {
            labels::check_given(asked.id, &asked.labels)?;
            let mut fresh = asked.clone();
            fresh.set_state(StoreState::Up);
            fresh.set_node_state(NodeState::Preparing);
            fresh.last_heartbeat = 0;
            fresh.physically_destroyed = false;
            return Ok(fresh);
        };
        let mut merged = known.meta.clone();
        merged.address.clone_from(&asked.address);
        merged.peer_address.clone_from(&asked.peer_address);
        merged.status_address.clone_from(&asked.status_address);
        merged.version.clone_from(&asked.version);
        merged.git_hash.clone_from(&asked.git_hash);
        merged.deploy_path.clone_from(&asked.deploy_path);
        merged.start_timestamp = asked.start_timestamp;
        merged.labels = labels::merged(asked.id, &known.meta.labels, &asked.labels)?;
        Ok(merged)
    }

    /// Starts the removal of a store. Returns the record to write, or `None` if the removal has already
    /// started.
    ///
    /// `too_few` is the placement rule for voters that would have too few stores, if there is one.
    pub fn remove(
        &self,
        id: u64,
        destroyed: bool,
        too_few: Option<Shortage>,
    ) -> Result<Option<metapb::Store>, StoreRefusal> {
        let meta = &self.get(id)?.meta;
        match meta.node_state() {
            NodeState::Removed => return Err(StoreRefusal::Tombstone(id)),
            NodeState::Removing if meta.physically_destroyed == destroyed => return Ok(None),
            NodeState::Removing if meta.physically_destroyed => return Err(StoreRefusal::Destroyed(id)),
            NodeState::Removing => {}
            NodeState::Preparing | NodeState::Serving => {
                if let Some(shortage) = too_few.filter(|_| !destroyed) {
                    return Err(StoreRefusal::NotEnough { id, shortage: Box::new(shortage) });
                }
            }
        }
        let mut leaving = meta.clone();
        leaving.set_state(StoreState::Offline);
        leaving.set_node_state(NodeState::Removing);
        leaving.physically_destroyed = destroyed;
        Ok(Some(leaving))
    }

    /// Removes a store whose data is lost permanently, although Regions still name it. Returns the record to
    /// write, or `None` if the store is removed already.
    pub fn give_up(&self, id: u64) -> Result<Option<metapb::Store>, StoreRefusal> {
        let mut meta = self.get(id)?.meta.clone();
        if meta.node_state() == NodeState::Removed {
            return Ok(None);
        }
        meta.set_state(StoreState::Tombstone);
        meta.set_node_state(NodeState::Removed);
        meta.physically_destroyed = true;
        Ok(Some(meta))
    }

    /// Cancels the removal of a store. Returns the record to write, or `None` if the store is in service.
    pub fn back_up(&self, id: u64) -> Result<Option<metapb::Store>, StoreRefusal> {
        let meta = &self.get(id)?.meta;
        match meta.node_state() {
            NodeState::Removed => Err(StoreRefusal::Removed(id)),
            NodeState::Removing if meta.physically_destroyed => Err(StoreRefusal::Destroyed(id)),
            NodeState::Removing => {
                let mut back = meta.clone();
                back.set_state(StoreState::Up);
                back.set_node_state(NodeState::Serving);
                Ok(Some(back))
            }
            NodeState::Preparing | NodeState::Serving => Ok(None),
        }
    }

    pub fn relabel(
        &self,
        id: u64,
        change: &LabelChange,
        strict: Option<&[String]>,
    ) -> Result<metapb::Store, StoreRefusal> {
        let known = self.table.get(&id).ok_or(StoreRefusal::InvalidId(id))?;
        if known.meta.node_state() == NodeState::Removed {
            return Err(StoreRefusal::Removed(id));
        }
        let mut meta = known.meta.clone();
        meta.labels = labels::changed(id, &meta.labels, change)?;
        if let Some(wanted) = strict {
            labels::check_strict(&meta.labels, wanted)?;
        }
        Ok(meta)
    }

    /// Returns the record of a removed store, which may be deleted.
    pub fn purge(&self, id: u64) -> Result<metapb::Store, StoreRefusal> {
        let meta = &self.get(id)?.meta;
        match meta.node_state() {
            NodeState::Removed => Ok(meta.clone()),
            NodeState::Preparing | NodeState::Serving | NodeState::Removing => {
                Err(StoreRefusal::NotRemoved(id))
            }
        }
    }

    /// Call it once the record is deleted.
    pub fn forget(&mut self, id: u64) {
        Arc::make_mut(&mut self.table).remove(&id);
    }

    /// Returns the tombstone of a leaving store. Call it once the store is empty.
    pub fn set_tombstone(&self, id: u64) -> Option<metapb::Store> {
        let mut meta =
            self.table.get(&id).filter(|r| r.meta.node_state() == NodeState::Removing)?.meta.clone();
        meta.set_state(StoreState::Tombstone);
        meta.set_node_state(NodeState::Removed);
        Some(meta)
    }

    /// Notes that the tombstone of a store could not be written at `now_ns`.
    pub fn tombstone_failed(&mut self, id: u64, now_ns: i64, error: String) {
        let Some(record) = Arc::make_mut(&mut self.table).get_mut(&id) else { return };
        let without_tombstone = &mut Arc::make_mut(record).without_tombstone;
        *without_tombstone = Some(match without_tombstone.take() {
            Some(before) => TombstoneFailure { times: before.times + 1, error, ..before },
            None => TombstoneFailure { since_ns: now_ns, times: 1, error },
        });
    }

    /// Returns the record that puts a prepared store into service.
    pub fn serve(&self, id: u64) -> Option<metapb::Store> {
        let mut meta =
            self.table.get(&id).filter(|r| r.meta.node_state() == NodeState::Preparing)?.meta.clone();
        meta.set_node_state(NodeState::Serving);
        Some(meta)
    }

    /// The cluster version after the change `changed`: the lowest version of all stores that are not removed,
    /// but never of an older minor release than now. Records with an unreadable version do not count.
    pub fn version_with(&self, changed: &metapb::Store) -> Version {
        let others = self.table.values().map(|record| &record.meta).filter(|meta| meta.id != changed.id);
        others
            .chain([changed])
            .filter(|meta| meta.node_state() != NodeState::Removed)
            .filter_map(|meta| version::parse(&meta.version).ok())
            .min()
            .filter(|least| version::compatible(&self.cluster_version, least))
            .unwrap_or_else(|| self.cluster_version.clone())
    }

    /// Takes a record that is durable now. This does not change the cluster version, which is read from the
    /// configuration.
    pub fn install(&mut self, meta: metapb::Store) {
        let mut record = StoreRecord::new(meta);
        if let Some(known) = self.table.get(&record.meta.id) {
            record.stats.clone_from(&known.stats);
            // The write was another one, such as a label or the time of a heartbeat. The tombstone still has
            // to be written.
            if record.meta.node_state() == NodeState::Removing {
                record.without_tombstone.clone_from(&known.without_tombstone);
            }
            record.meta.last_heartbeat = record.meta.last_heartbeat.max(known.meta.last_heartbeat);
        }
        Arc::make_mut(&mut self.table).insert(record.meta.id, Arc::new(record));
    }

    pub fn heartbeat(
        &mut self,
        now_ns: i64,
        stats: StoreHeartbeat,
    ) -> Result<&Arc<StoreRecord>, StoreRefusal> {
        let id = stats.store_id;
        let record = Arc::make_mut(&mut self.table).get_mut(&id).ok_or(StoreRefusal::NotFound(id))?;
        if record.meta.node_state() == NodeState::Removed {
            return Err(StoreRefusal::Tombstone(id));
        }
        let changed = Arc::make_mut(record);
        changed.meta.last_heartbeat = now_ns;
        changed.stats = Some(stats);
        Ok(record)
    }

    /// True if the time of the last heartbeat must be written, although more heartbeats will follow.
    pub fn heartbeat_is_due(&self, id: u64) -> bool {
        self.unrecorded(id).is_some_and(|since| since >= HEARTBEAT_PERSIST_INTERVAL)
    }

    /// Returns the record with the time of the last heartbeat, if that time is not stored yet. Each record is
    /// a separate proposal: if the streams of 1,000 stores break together, 1,000 proposals follow one
    /// another.
    pub fn heartbeat_to_keep(&self, id: u64) -> Option<metapb::Store> {
        self.unrecorded(id).filter(|since| *since >= RECORD_MIN)?;
        Some(self.table.get(&id)?.meta.clone())
    }

    /// Returns silent stores whose last heartbeat is not stored yet. The planner knows which stores are
    /// silent. A leader with a wrong clock may have stored a heartbeat time in the future. Such a time is
    /// replaced by the current time, because each later leader would think that the store had just sent a
    /// heartbeat.
    pub fn newly_silent(&mut self, now_ns: i64, is_silent: impl Fn(u64) -> bool) -> Vec<u64> {
        self.forget_the_future(now_ns);
        let to_keep = self.table.keys().copied().filter(|id| self.heartbeat_to_keep(*id).is_some());
        to_keep.filter(|id| is_silent(*id)).collect()
    }

    /// Difference between the last heartbeat and the stored one. It has no sign, because a leader with a
    /// wrong clock may have stored a time in the future.
    fn unrecorded(&self, id: u64) -> Option<Duration> {
        let record = self.table.get(&id)?;
        Some(Duration::from_nanos(record.meta.last_heartbeat.abs_diff(record.persisted_heartbeat_ns)))
    }

    fn forget_the_future(&mut self, now_ns: i64) {
        let is_future = |record: &StoreRecord| record.meta.last_heartbeat > now_ns;
        let ids: Vec<u64> =
            self.table.iter().filter(|(_, record)| is_future(record)).map(|(id, _)| *id).collect();
        for id in ids {
            if let Some(record) = Arc::make_mut(&mut self.table).get_mut(&id) {
                Arc::make_mut(record).meta.last_heartbeat = now_ns;
            }
        }
    }

    /// Stores that are not being removed.
    pub fn up(&self) -> impl Iterator<Item = &Arc<StoreRecord>> {
        self.table
            .values()
            .filter(|r| matches!(r.meta.node_state(), NodeState::Preparing | NodeState::Serving))
    }

    fn refuse_duplicate(&self, asked: &metapb::Store, moved: Option<u64>) -> Result<(), StoreRefusal> {
        for record in self.table.values() {
            let holder = &record.meta;
            if holder.id == asked.id
                || Some(holder.id) == moved
                || holder.node_state() == NodeState::Removed
                || holder.physically_destroyed
            {
                continue;
            }
            let Some(kind) = taken(asked, holder) else { continue };
            return Err(StoreRefusal::Duplicate {
                kind,
                asked: text::StoreText(asked).to_string(),
                holder: text::StoreText(holder).to_string(),
                id: holder.id,
                is_new: !self.table.contains_key(&asked.id),
            });
        }
        Ok(())
    }
}

/// Returns which address of `asked` is also one of the two addresses of `holder`. TiFlash announces two
/// different addresses. TiKV omits the second one or repeats the first.
fn taken(asked: &metapb::Store, holder: &metapb::Store) -> Option<&'static str> {
    let is_taken = |own: &str| {
        address::is_same(own, &holder.address)
            || !holder.peer_address.is_empty() && address::is_same(own, &holder.peer_address)
    };
    if is_taken(&asked.address) {
        Some("address")
    } else if !asked.peer_address.is_empty() && is_taken(&asked.peer_address) {
        Some("peer address")
    } else {
        None
    }
}

#[cfg(test)]
mod tests;
