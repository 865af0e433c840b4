//! Resource control: how many request units the clients of a resource group may spend.
//!
//! The settings of the groups are in the replicated state, where clients and stores watch them. The leader
//! reads the groups of a keyspace at its first request, and keeps them in memory with their tokens and their
//! consumption until the keyspace is idle. It saves the consumption, because people bill by it. Tokens are not
//! saved, so a new leader starts with full buckets.

mod consumption;
mod group;
mod groups;
mod peak;
mod saving;
mod service_limit;
mod stored;
mod token_bucket;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use consumption::{Consumed, Work};
pub use group::{DEFAULT_GROUP, default_group, keyspace_id, limits};
use groups::Groups;
use parking_lot::{Mutex, MutexGuard};
use pd_kv::audit_record::AuditRecord;
use pd_kv::etcd::Etcd;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Kv, KvError, Op, Txn, run_to_completion};
use peak::RecentSeconds;
pub use peak::RequestUnits;
use prost::Message;
use proto::resource_manager::{Consumption, ResourceGroup};
use raft_core::BootTime;
use serde_json::{Map, Number, Value};
use stored::StoredKeyspace;
use token_bucket::TokenRequest;
pub use token_bucket::{Grant, TokenBucket, TokenLimits};
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tracing::info;

use crate::config;
use crate::keyspaces::{KeyspaceError, NO_KEYSPACE_ID};

/// A group without consumption for this long is idle, and so is a keyspace without requests. tikv/pd drops the
/// metrics of a group after the same time.
const IDLE_AFTER: Duration = Duration::from_secs(20 * 60);
/// Concurrent reads of keyspaces. Each blocks a thread, and all clients return together after a failover.
const READS_MAX: usize = 8;
/// Groups that a pass visits before it lets token requests and timestamps run.
const GROUPS_PER_TURN: usize = 256;

/// Identifies a group. [`NO_KEYSPACE_ID`] stands for clients without a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId {
    pub keyspace_id: u32,
    pub name: String,
}

/// A group with what the leader knows about it.
#[derive(Clone, Debug)]
pub struct GroupView {
    /// The settings, without consumption.
    pub settings: ResourceGroup,
    /// The tokens. `None` until a client has asked for some.
    pub tokens: Option<f64>,
    pub consumed: Consumed,
    /// The busiest of the last 20 seconds.
    pub peak: RequestUnits,
    /// Its clients have spent something in the last 20 minutes of this leader term.
    pub is_active: bool,
}

/// The groups of one leader term. Cheap to clone.
#[derive(Clone)]
pub struct ResourceGroups {
    kv: Kv,
    keys: Keys,
    /// Clients may write the same keys.
    etcd: Etcd,
    groups: Arc<Mutex<Groups>>,
    reads: Arc<Semaphore>,
    /// Locked from the check to the end of a change.
    changing: Arc<tokio::sync::Mutex<()>>,
}

struct Group {
    settings: ResourceGroup,
    /// `None` without limits in the settings.
    bucket: Option<TokenBucket>,
    /// A client has asked for tokens.
    is_used: bool,
    consumed: Consumed,
    recent: RecentSeconds,
    /// The consumption has grown since it was last saved.
    is_unsaved: bool,
    /// When it last grew, and when it was last saved, in this leader term.
    spent_at: Option<BootTime>,
    saved_at: Option<BootTime>,
}

/// Why a group was not read or changed. tikv/pd's errors have its texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    #[error("[PD:resourcemanager:ErrGroupNotExists]the {0} resource group does not exist")]
    NotFound(String),
    #[error("[PD:resourcemanager:ErrDeleteReservedGroup]cannot delete reserved group")]
    Reserved,
    /// The request is wrong. The text says why.
    #[error("{0}")]
    Refused(String),
    /// The replicated state cannot be read or written.
    #[error(transparent)]
    State(#[from] KvError),
    #[error(transparent)]
    Keyspace(KeyspaceError),
}

impl GroupId {
    /// `None` for clients without a keyspace.
    pub fn keyspace(&self) -> Option<u32> {
        (self.keyspace_id != NO_KEYSPACE_ID).then_some(self.keyspace_id)
    }

    /// The key of the group's saved consumption.
    fn state_key(&self) -> Bytes {
        keys::resource_group_states(self.keyspace(), &self.name)
    }
}

impl ResourceGroups {
    pub fn new(kv: Kv, keys: Keys, etcd: Etcd) -> Self {
        let reads = Arc::new(Semaphore::new(READS_MAX));
        Self { kv, keys, etcd, groups: Arc::default(), reads, changing: Arc::default() }
    }

    /// A handle for the same groups that notes its changes in `audit`.
    #[must_use]
    pub fn audited(&self, audit: &AuditRecord) -> Self {
        Self { etcd: self.etcd.audited(audit), ..self.clone() }
    }

    /// The groups of a keyspace, by name.
    pub async fn list(&self, keyspace_id: u32) -> Result<Vec<GroupView>, GroupError> {
        self.begin_keyspace(keyspace_id).await?;
        let now = BootTime::now();
        Ok(self.groups.lock().of_keyspace(keyspace_id).map(|group| group.view(now)).collect())
    }

    /// The groups in memory, except for the idle default groups of keyspaces. It does not wait for the disk.
    pub async fn in_use(&self) -> Vec<(GroupId, GroupView)> {
        let (mut found, mut last) = (Vec::new(), None);
        loop {
            let now = BootTime::now();
            last = {
                let groups = self.groups.lock();
                let turn = groups.after(last.as_ref()).take(GROUPS_PER_TURN).inspect(|(id, group)| {
                    if group.is_active(now) || id.name != DEFAULT_GROUP || id.keyspace().is_none() {
                        found.push(((*id).clone(), group.view(now)));
                    }
                });
                let last = turn.last().map(|(id, _)| id.clone());
                // Otherwise this pass would lock again before a waiting request has woken up.
                MutexGuard::unlock_fair(groups);
                last
            };
            if last.is_none() {
                return found;
            }
            tokio::task::yield_now().await;
        }
    }

    pub async fn get(&self, id: &GroupId) -> Result<GroupView, GroupError> {
        self.begin_keyspace(id.keyspace_id).await?;
        let found = self.groups.lock().get(id).map(|group| group.view(BootTime::now()));
        found.ok_or_else(|| GroupError::NotFound(id.name.clone()))
    }

    /// Adds a group. One with the same name is replaced, as in tikv/pd.
    pub async fn add(&self, asked: ResourceGroup) -> Result<(), GroupError> {
        let (id, settings) = group::check(asked)?;
        self.begin_keyspace(id.keyspace_id).await?;
        let alone = self.alone().await;
        self.check_room(&id, &settings).await?;
        let ops = vec![put(&id, &settings), Op::delete(id.state_key())];
        self.commit(alone, ops, move |groups| {
            info!(keyspace = id.keyspace_id, group = id.name, "resource group added");
            groups.insert(id, Group::new(settings));
        })
        .await
    }

    /// Replaces the settings of a group. Its clients keep their tokens, and it keeps its limits if the
    /// request has none.
    pub async fn modify(&self, asked: ResourceGroup) -> Result<(), GroupError> {
        let id = GroupId { keyspace_id: keyspace_id(asked.keyspace_id), name: asked.name.clone() };
        self.begin_keyspace(id.keyspace_id).await?;
        let alone = self.alone().await;
        let before = self.groups.lock().get(&id).map(|group| group.settings.r_u_settings);
        let Some(limits_before) = before else { return Err(GroupError::NotFound(id.name)) };
        let (id, mut settings) = group::check(asked)?;
        if settings.r_u_settings.is_none() {
            let text = "invalid resource group settings, RU mode should set RU settings";
            return Err(GroupError::Refused(text.to_owned()));
        }
        if group::limits(&settings).is_none() && limits_before.is_some() {
            settings.r_u_settings = limits_before;
        }
        self.check_room(&id, &settings).await?;
        let put = vec![put(&id, &settings)];
        self.commit(alone, put, move |groups| {
            info!(keyspace = id.keyspace_id, group = id.name, "resource group changed");
            let mut group = groups.remove(&id).unwrap_or_else(|| Group::new(settings.clone()));
            group.replace_settings(settings);
            groups.insert(id, group);
        })
        .await
    }

    /// Succeeds for a group that does not exist, because TiDB repeats the call when it retries `DROP RESOURCE
    /// GROUP`, and could otherwise never finish that statement.
    pub async fn delete(&self, id: &GroupId) -> Result<(), GroupError> {
        if id.name == DEFAULT_GROUP {
            return Err(GroupError::Reserved);
        }
        match self.begin_keyspace(id.keyspace_id).await {
            Ok(()) | Err(GroupError::Keyspace(KeyspaceError::NotFound)) => {}
            Err(error) => return Err(error),
        }
        let alone = self.alone().await;
        if self.groups.lock().get(id).is_none() {
            return Ok(());
        }
        let delete = vec![
            Op::delete(keys::resource_group_settings(id.keyspace(), &id.name)),
            Op::delete(id.state_key()),
        ];
        let id = id.clone();
        self.commit(alone, delete, move |groups| {
            info!(keyspace = id.keyspace_id, group = id.name, "resource group deleted");
            groups.remove(&id);
        })
        .await
    }

    /// Grants tokens to a client of a group for its next `period`, given what it has `spent` since its last
    /// request. `None` for a group that does not exist or has no limits in its settings.
    pub fn request(
        &self,
        id: &GroupId,
        client: u64,
        needed: f64,
        spent: f64,
        period: Duration,
    ) -> Option<Grant> {
        let mut groups = self.groups.lock();
        let (group, limit) = groups.with_limit(id)?;
        let bucket = group.bucket.as_mut()?;
        group.is_used = true;
        let request = TokenRequest {
            client,
            group: &id.name,
            priority: group.settings.priority,
            needed,
            spent,
            period,
        };
        Some(token_bucket::grant(bucket, limit, request, BootTime::now()))
    }

    /// The total rate of all groups of a keyspace, in tokens per second. 0 means no limit.
    pub async fn service_limit(&self, keyspace_id: u32) -> Result<Number, GroupError> {
        self.begin_keyspace(keyspace_id).await?;
        Ok(self.groups.lock().service_limits.rate(keyspace_id))
    }

    pub async fn set_service_limit(&self, keyspace_id: u32, rate: Number) -> Result<(), GroupError> {
        if rate.as_f64().is_none_or(|rate| rate < 0.0) {
            return Err(GroupError::Refused(format!(
                "service_limit: {rate} is negative; use 0 for no limit"
            )));
        }
        self.begin_keyspace(keyspace_id).await?;
        let alone = self.alone().await;
        let put = vec![Op::put(keys::service_limit(keyspace_id), rate.to_string())];
        self.commit(alone, put, move |groups| {
            info!(keyspace = keyspace_id, %rate, "service limit set");
            groups.service_limits.set(keyspace_id, rate);
        })
        .await
    }

    /// Counts what a client has spent. Returns false if the group does not exist.
    pub fn consume(&self, id: &GroupId, work: Work, spent: Option<&Consumption>) -> bool {
        self.groups.lock().consume(id, work, spent, BootTime::now())
    }

    /// Counts what a client has spent if it asks for no tokens. TiFlash reports so while its grant trickles.
    pub fn note_spending(&self, id: &GroupId, client: u64, spent: f64) {
        let mut groups = self.groups.lock();
        if let Some((Group { bucket: Some(bucket), .. }, limit)) = groups.with_limit(id) {
            for bucket in [bucket].into_iter().chain(limit) {
                bucket.note_spending(client, &id.name, spent);
            }
        }
    }

    async fn begin_keyspace(&self, keyspace_id: u32) -> Result<(), GroupError> {
        self.begin_keyspaces([keyspace_id]).await
    }

    /// Notes a request of these keyspaces, and reads the groups of those that are not in memory. Call it before
    /// [`Self::consume`] and [`Self::request`].
    ///
    /// # Errors
    /// A keyspace does not exist or cannot be read. The others are ready nevertheless.
    pub async fn begin_keyspaces(&self, ids: impl IntoIterator<Item = u32>) -> Result<(), GroupError> {
        let now = BootTime::now();
        let missing: BTreeSet<u32> =
            ids.into_iter().filter(|id| !self.groups.lock().use_keyspace(*id, now)).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let (permit, this) = (Arc::clone(&self.reads).acquire_owned().await, self.clone());
        let read = move |kv: &Kv| {
            // Held until the disk has responded, even if the caller no longer waits.
            let _permit = permit;
            Ok(missing.into_iter().map(|id| this.read_keyspace(kv, id)).fold(Ok(()), Result::and))
        };
        self.kv.off_thread(read).await?
    }

    fn read_keyspace(&self, kv: &Kv, keyspace_id: u32) -> Result<(), GroupError> {
        // Another request may have read it while this one was waiting.
        if !self.groups.lock().use_keyspace(keyspace_id, BootTime::now()) {
            let stored = StoredKeyspace::read(kv, &self.keys, keyspace_id)?;
            self.groups.lock().add_keyspace(keyspace_id, stored, BootTime::now());
        }
        Ok(())
    }

    /// Call it while other changes are excluded. The first call of a leader term counts the stored groups.
    async fn check_room(&self, id: &GroupId, settings: &ResourceGroup) -> Result<(), GroupError> {
        if self.groups.lock().bytes.is_none() {
            let count = |kv: &Kv| {
                let mut bytes = 0;
                stored::visit_all(kv, |id, settings| bytes += groups::bytes(&id, &settings)).map(|()| bytes)
            };
            let bytes = self.kv.off_thread(count).await?;
            self.groups.lock().bytes = Some(bytes);
        }
        self.groups.lock().check_room(id, settings)
    }

    /// The configuration of the clients' resource control, as they read it.
    pub async fn controller(&self) -> Result<Map<String, Value>, GroupError> {
        let found = self.kv.off_thread(|kv| kv.get(keys::RESOURCE_GROUP_CONTROLLER)).await?;
        let record = found.map(|found| found.value).unwrap_or_default();
        serde_json::from_slice(&record)
            .map_err(|error| GroupError::Refused(format!("the record of the controller is broken: {error}")))
    }

    /// Changes items of that configuration, all or none. The names may be short.
    pub async fn change_controller(&self, changes: &Map<String, Value>) -> Result<(), GroupError> {
        let alone = self.alone().await;
        let mut document = self.controller().await?;
        config::change_controller(&mut document, changes).map_err(GroupError::Refused)?;
        let put = Op::put(keys::RESOURCE_GROUP_CONTROLLER, Value::Object(document).to_string());
        self.commit(alone, vec![put], |_| {}).await
    }

    /// Excludes other changes.
    async fn alone(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.changing).lock_owned().await
    }

    /// Writes a change, and then makes it in memory. Both happen, even if the client gives up.
    async fn commit(
        &self,
        alone: OwnedMutexGuard<()>,
        ops: Vec<Op>,
        change: impl FnOnce(&mut Groups) + Send + 'static,
    ) -> Result<(), GroupError> {
        let (etcd, groups) = (self.etcd.clone(), Arc::clone(&self.groups));
        let written = run_to_completion(async move {
            etcd.plain_txn(Txn::of(ops)).await?;
            change(&mut groups.lock());
            drop(alone);
            Ok::<_, KvError>(())
        });
        Ok(written.await??)
    }
}

fn put(id: &GroupId, settings: &ResourceGroup) -> Op {
    // As in tikv/pd, the record has an empty consumption.
    let record = ResourceGroup { ru_stats: Some(Consumption::default()), ..settings.clone() };
    Op::put(keys::resource_group_settings(id.keyspace(), &id.name), record.encode_to_vec())
}

impl From<KeyspaceError> for GroupError {
    fn from(error: KeyspaceError) -> Self {
        match error {
            KeyspaceError::Kv(error) => Self::State(error),
            error => Self::Keyspace(error),
        }
    }
}

impl Group {
    fn new(settings: ResourceGroup) -> Self {
        let bucket = group::limits(&settings).map(|limits| TokenBucket::new(limits, BootTime::now()));
        Self {
            settings,
            bucket,
            is_used: false,
            consumed: Consumed::default(),
            recent: RecentSeconds::default(),
            is_unsaved: false,
            spent_at: None,
            saved_at: None,
        }
    }

    fn is_active(&self, now: BootTime) -> bool {
        self.spent_at.is_some_and(|spent_at| now.since(spent_at) < IDLE_AFTER)
    }

    fn replace_settings(&mut self, settings: ResourceGroup) {
        let now = BootTime::now();
        self.bucket = match (self.bucket.take(), group::limits(&settings)) {
            (Some(mut bucket), Some(limits)) => {
                bucket.set_limits(limits, now);
                Some(bucket)
            }
            (_, limits) => limits.map(|limits| TokenBucket::new(limits, now)),
        };
        self.settings = settings;
    }

    fn view(&self, now: BootTime) -> GroupView {
        GroupView {
            settings: self.settings.clone(),
            tokens: self.bucket.as_ref().filter(|_| self.is_used).map(TokenBucket::tokens),
            consumed: self.consumed,
            peak: self.recent.peak(now),
            is_active: self.is_active(now),
        }
    }
}

#[cfg(test)]
mod testing {
    use super::*;

    pub fn at(second: u64) -> BootTime {
        BootTime(0) + Duration::from_secs(second)
    }

    pub fn default_of(keyspace_id: u32) -> GroupId {
        GroupId { keyspace_id, name: DEFAULT_GROUP.into() }
    }

    pub fn with_keyspaces(ids: impl IntoIterator<Item = u32>) -> Groups {
        let mut groups = Groups::default();
        for id in ids {
            let default = [(default_of(id), Box::new(Group::new(default_group(id))))];
            groups.add_keyspace(id, StoredKeyspace { groups: default.into(), service_limit: None }, at(0));
        }
        groups
    }

    /// Spends one request unit in the default group.
    pub fn spend(groups: &mut Groups, keyspace_id: u32, now: BootTime) {
        let spent = Consumption { r_r_u: 1.0, ..Consumption::default() };
        assert!(groups.consume(&default_of(keyspace_id), Work::Transactions, Some(&spent), now));
    }
}
