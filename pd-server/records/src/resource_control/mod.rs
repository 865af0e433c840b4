//! Resource control: how many request units the clients of a resource group may spend.
//!
//! The settings of the groups are in the replicated state, where clients and stores watch them. The leader
//! keeps the groups in memory, with their tokens and their consumption. It saves the consumption, because
//! people bill by it. Tokens are not saved, so a new leader starts with full buckets.

mod consumption;
mod group;
mod groups;
mod peak;
mod saving;
mod service_limit;
mod token_bucket;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use consumption::{Consumed, Work};
pub use group::{DEFAULT_GROUP, default_group, keyspace_id, limits};
use groups::Groups;
use parking_lot::Mutex;
use pd_kv::audit_record::AuditRecord;
use pd_kv::etcd::Etcd;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyRange, Kv, KvError, Op, Txn, run_to_completion};
use peak::RecentSeconds;
pub use peak::RequestUnits;
use prost::Message;
use proto::resource_manager::{Consumption, ResourceGroup};
use raft_core::BootTime;
use serde_json::{Map, Number, Value};
use service_limit::ServiceLimits;
use token_bucket::TokenRequest;
pub use token_bucket::{Grant, TokenBucket, TokenLimits};
use tokio::sync::{Notify, OwnedMutexGuard};
use tracing::{info, warn};

use crate::config;
use crate::keyspaces::{self, KeyspaceError, NO_KEYSPACE_ID};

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
}

/// The groups of one leader term. Cheap to clone.
#[derive(Clone)]
pub struct ResourceGroups {
    kv: Kv,
    keys: Keys,
    /// Clients may write the same keys.
    etcd: Etcd,
    groups: Arc<Mutex<Groups>>,
    /// Lock order: first the groups, then these limits.
    service_limits: Arc<Mutex<ServiceLimits>>,
    /// Locked from the check to the end of a change.
    changing: Arc<tokio::sync::Mutex<()>>,
    /// Notified when a group has consumption that is not saved yet.
    unsaved: Arc<Notify>,
}

/// The groups and the limits of keyspaces as a new leader finds them.
pub struct StoredGroups {
    groups: Groups,
    service_limits: ServiceLimits,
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

impl StoredGroups {
    /// Reads the groups for a new leader term. Blocks on the disk. A broken record is left out, because it
    /// must not keep this member from leading.
    pub fn load(kv: &Kv) -> Result<Self, KvError> {
        let mut groups = Groups::default();
        for prefix in [keys::RESOURCE_GROUP_SETTINGS, keys::RESOURCE_GROUP_KEYSPACE_SETTINGS] {
            for record in kv.range(&KeyRange::prefix(prefix), 0, None)?.kvs {
                let settings = ResourceGroup::decode(record.value.clone());
                match (keys::resource_group_of(&record.key), settings) {
                    (Some((keyspace_id, name)), Ok(settings)) => {
                        let keyspace_id = keyspace_id.unwrap_or(NO_KEYSPACE_ID);
                        let id = GroupId { keyspace_id, name };
                        let group = Group::load(kv, &id, settings)?;
                        groups.insert(id, group);
                    }
                    (_, Ok(_) | Err(_)) => {
                        warn!(key = %String::from_utf8_lossy(&record.key), "the record of a resource group is corrupt");
                    }
                }
            }
        }
        Ok(Self { groups, service_limits: ServiceLimits::load(kv)? })
    }
}

impl ResourceGroups {
    pub fn new(kv: Kv, keys: Keys, etcd: Etcd, stored: StoredGroups) -> Self {
        Self {
            kv,
            keys,
            etcd,
            groups: Arc::new(Mutex::new(stored.groups)),
            service_limits: Arc::new(Mutex::new(stored.service_limits)),
            changing: Arc::default(),
            unsaved: Arc::default(),
        }
    }

    /// A handle for the same groups that notes its changes in `audit`.
    #[must_use]
    pub fn audited(&self, audit: &AuditRecord) -> Self {
        Self { etcd: self.etcd.audited(audit), ..self.clone() }
    }

    /// The groups of a keyspace, by name.
    pub async fn list(&self, keyspace_id: u32) -> Result<Vec<GroupView>, GroupError> {
        self.begin_keyspace(keyspace_id).await?;
        Ok(self.groups.lock().of_keyspace(keyspace_id).map(Group::view).collect())
    }

    pub fn all(&self) -> Vec<(GroupId, GroupView)> {
        self.groups.lock().iter().map(|(id, group)| (id.clone(), group.view())).collect()
    }

    pub async fn get(&self, id: &GroupId) -> Result<GroupView, GroupError> {
        self.begin_keyspace(id.keyspace_id).await?;
        let found = self.groups.lock().get(id).map(Group::view);
        found.ok_or_else(|| GroupError::NotFound(id.name.clone()))
    }

    /// Adds a group. One with the same name is replaced, as in tikv/pd.
    pub async fn add(&self, asked: ResourceGroup) -> Result<(), GroupError> {
        let (id, settings) = group::check(asked)?;
        self.begin_keyspace(id.keyspace_id).await?;
        let alone = self.alone().await;
        self.groups.lock().check_room(&id, &settings)?;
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
        self.groups.lock().check_room(&id, &settings)?;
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
        let group = groups.get_mut(id)?;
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
        let mut limits = self.service_limits.lock();
        Some(token_bucket::grant(bucket, limits.bucket(id.keyspace_id), request, BootTime::now()))
    }

    /// The total rate of all groups of a keyspace, in tokens per second. 0 means no limit.
    pub fn service_limit(&self, keyspace_id: u32) -> Number {
        self.service_limits.lock().rate(keyspace_id)
    }

    pub async fn set_service_limit(&self, keyspace_id: u32, rate: Number) -> Result<(), GroupError> {
        if rate.as_f64().is_none_or(|rate| rate < 0.0) {
            return Err(GroupError::Refused(format!(
                "service_limit: {rate} is negative; use 0 for no limit"
            )));
        }
        let alone = self.alone().await;
        let put = vec![Op::put(keys::service_limit(keyspace_id), rate.to_string())];
        let limits = Arc::clone(&self.service_limits);
        self.commit(alone, put, move |_| {
            info!(keyspace = keyspace_id, %rate, "service limit set");
            limits.lock().set(keyspace_id, rate);
        })
        .await
    }

    /// Counts what a client has spent. Returns false if the group does not exist.
    pub fn consume(&self, id: &GroupId, work: Work, spent: Option<&Consumption>) -> bool {
        let mut groups = self.groups.lock();
        let Some(group) = groups.get_mut(id) else { return false };
        if let Some(spent) = spent.filter(|spent| **spent != Consumption::default()) {
            group.consumed.add(work, spent);
            group.recent.add(spent, BootTime::now());
            if !std::mem::replace(&mut group.is_unsaved, true) {
                self.unsaved.notify_one();
            }
        }
        true
    }

    /// Counts what a client has spent if it asks for no tokens. TiFlash reports so while its grant trickles.
    pub fn note_spending(&self, id: &GroupId, client: u64, spent: f64) {
        let mut groups = self.groups.lock();
        let Some(bucket) = groups.get_mut(id).and_then(|group| group.bucket.as_mut()) else { return };
        bucket.note_spending(client, &id.name, spent);
        if let Some(bucket) = self.service_limits.lock().bucket(id.keyspace_id) {
            bucket.note_spending(client, &id.name, spent);
        }
    }

    /// The default group exists in each keyspace from the first request on. Its record is written once it is
    /// changed.
    pub async fn begin_keyspace(&self, keyspace_id: u32) -> Result<(), GroupError> {
        let id = GroupId { keyspace_id, name: DEFAULT_GROUP.to_owned() };
        if self.groups.lock().get(&id).is_some() {
            return Ok(());
        }
        if keyspace_id != NO_KEYSPACE_ID {
            let keys = self.keys.clone();
            self.kv.off_thread(move |kv| Ok(keyspaces::by_id(kv, &keys, keyspace_id))).await??;
        }
        let loaded = id.clone();
        let group =
            self.kv.off_thread(move |kv| Group::load(kv, &loaded, default_group(keyspace_id))).await?;
        let mut groups = self.groups.lock();
        if groups.get(&id).is_none() {
            groups.insert(id, group);
        }
        Ok(())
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
        let settings = ResourceGroup { ru_stats: None, ..settings };
        Self {
            settings,
            bucket,
            is_used: false,
            consumed: Consumed::default(),
            recent: RecentSeconds::default(),
            is_unsaved: false,
        }
    }

    /// A group with the consumption that earlier leaders have saved. Blocks on the disk.
    fn load(kv: &Kv, id: &GroupId, settings: ResourceGroup) -> Result<Self, KvError> {
        let consumed = kv.get(&id.state_key())?.map(|record| Consumed::from_record(&record.value));
        Ok(Self { consumed: consumed.unwrap_or_default(), ..Self::new(settings) })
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

    fn view(&self) -> GroupView {
        GroupView {
            settings: self.settings.clone(),
            tokens: self.bucket.as_ref().filter(|_| self.is_used).map(TokenBucket::tokens),
            consumed: self.consumed,
            peak: self.recent.peak(BootTime::now()),
        }
    }
}
