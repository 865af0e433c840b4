//! Writes changes of stores one at a time and in order, so that each is checked against durable data.
//!
//! The owner never waits for a write. A background task proposes the change, and its result comes back as a
//! request.

use std::collections::VecDeque;

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, Kv, KvError, Op, Txn, Writer};
use pd_records::author::Author;
use pd_records::config::StoreLimit;
use pd_records::config::version;
use prost::Message;
use proto::metapb;
use scheduler::{Shortage, StoreId, StoreWeights};
use semver::Version;
use serde_json::{Map, Value, json};

use crate::Cluster;
use crate::owner::requests::{CallError, ReplySender, Request};
use crate::stores::StoreRecords;
use crate::stores::labels::{self, LabelChange};
use crate::stores::log;
use crate::stores::min_resolved::MinResolvedView;
use crate::stores::refusal::StoreRefusal;
use crate::stores::weights::WeightChange;

#[cfg(test)]
mod tests;

/// Most changes that wait. A cluster has at most some thousands of stores, and each registers once per start.
/// When the queue is full, callers are asked to try again.
const WAITING_MAX: usize = 4_096;
/// Key of the cluster version in the replicated configuration.
const CLUSTER_VERSION: &str = "cluster-version";
/// Path of the limits of single stores in the replicated configuration.
const STORE_LIMITS: [&str; 2] = ["schedule", "store-limit"];
/// The store limit of a new TiFlash store, in replicas per minute. As in tikv/pd, it is twice the default of
/// TiKV.
const TIFLASH_STORE_LIMIT: f64 = 30.0;

/// Asks the planner whether a store can be removed. Returns the rule for voters that would have too few
/// stores, if any.
type TooFewWithout<'a> = &'a dyn Fn(u64) -> Option<Shortage>;

pub struct Requester {
    /// For the log.
    pub author: Author,
    pub reply: ReplySender<()>,
}

pub enum StoreChange {
    /// Register a store.
    Put {
        /// The record that the store sent.
        store: metapb::Store,
        /// With `strictly-match-label`, the labels that the store must have. It may have no others.
        strict: Option<Vec<String>>,
        /// A store that has left its address.
        moved: Option<u64>,
        by: Requester,
    },
    Remove {
        id: u64,
        /// True if its data is lost permanently.
        destroyed: bool,
        by: Requester,
    },
    /// Remove a store immediately and permanently, although Regions have replicas on it.
    GiveUp(u64, Requester),
    /// Cancel the removal of a store.
    BackUp(u64, Requester),
    Relabel {
        id: u64,
        change: LabelChange,
        /// With `strictly-match-label`, the labels that the store must have. It may have no others.
        strict: Option<Vec<String>>,
        by: Requester,
    },
    /// Change the weights of a store: its share of leaders and Regions compared with other stores.
    Weigh { id: u64, wanted: WeightChange, by: Requester },
    /// Delete the record of a removed store.
    Purge(u64, Requester),
    /// Write the tombstone of a leaving store that is empty.
    SetTombstone(u64),
    /// Put a prepared store into service.
    Serve(u64),
    /// Store the time of the last heartbeat.
    Heartbeat(u64),
}

/// The write that a request leads to.
enum RecordChange {
    Record(metapb::Store),
    /// Delete this record.
    Gone(metapb::Store),
    Weights(u64, WeightChange),
}

impl RecordChange {
    /// The record to write or delete.
    fn meta(&self) -> Option<&metapb::Store> {
        match self {
            RecordChange::Record(meta) | RecordChange::Gone(meta) => Some(meta),
            RecordChange::Weights(..) => None,
        }
    }

    fn removed_store(&self) -> Option<u64> {
        let meta = self.meta()?;
        (meta.node_state() == metapb::NodeState::Removed).then_some(meta.id)
    }

    /// The operations that write or delete the record. The weights of a removed store are deleted, too.
    fn ops(&self, keys: &Keys) -> Vec<Op> {
        let record = match self {
            Self::Record(meta) => Op::put(keys.store(meta.id), Bytes::from(meta.encode_to_vec())),
            Self::Gone(meta) => Op::delete(keys.store(meta.id)),
            Self::Weights(id, wanted) => return wanted.puts(keys, *id),
        };
        let weights = self
            .removed_store()
            .map(|id| [keys.store_leader_weight(id), keys.store_region_weight(id)].map(Op::delete));
        [record].into_iter().chain(weights.into_iter().flatten()).collect()
    }
}

impl Proposal {
    /// Writes the change. Returns `false` if the configuration changed meanwhile.
    pub async fn write(self, writer: &Writer, keys: Keys) -> Result<bool, KvError> {
        let Self { ops, version, gone, new_tiflash } = self;
        let mut txn = Txn::of(ops);
        if version.is_some() || gone.is_some() || new_tiflash.is_some() {
            let change =
                move |kv: &Kv| with_configuration(txn, version.as_ref(), gone, new_tiflash, kv, &keys);
            txn = writer.off_thread(change).await?;
        }
        Ok(writer.txn(txn).await?.succeeded)
    }
}

pub enum Durable {
    /// The record that was written or deleted.
    Store(Box<metapb::Store>),
    Weights(StoreId, StoreWeights),
}

/// A durable change and the caller that waits for it.
pub struct WrittenChange {
    pub durable: Durable,
    by: Option<Requester>,
}

impl WrittenChange {
    /// Responds to the caller. Call it once everybody can see the change.
    pub fn reply_to_requester(self) {
        respond(self.by, Ok(()));
    }

    pub fn author(&self) -> Author {
        author(self.by.as_ref())
    }
}

/// A change and the caller that waits for it.
struct DecidedChange {
    change: RecordChange,
    by: Option<Requester>,
    /// The time of a heartbeat is written every few minutes, which must not undo a cluster version that a
    /// person has lowered for a downgrade.
    keeps_version: bool,
}

pub struct Proposal {
    ops: Vec<Op>,
    /// The new cluster version, if this change leads to another one.
    version: Option<Version>,
    /// The removed store whose store limit is deleted in the same transaction.
    gone: Option<u64>,
    /// The TiFlash store that registers for the first time, and gets its store limit in the same transaction.
    new_tiflash: Option<u64>,
}

#[derive(Default)]
pub struct StoreChanges {
    waiting: VecDeque<StoreChange>,
    in_flight: Option<DecidedChange>,
    /// To be written again, because the configuration changed during the write.
    again: Option<DecidedChange>,
}

impl StoreChanges {
    /// Adds a request to the queue. If the queue is full, a request of a person or a store is rejected. The
    /// leader's own requests are dropped, because they come again.
    pub fn push(&mut self, store_change: StoreChange) {
        let own = |known: &StoreChange| match (known, &store_change) {
            (StoreChange::SetTombstone(a), StoreChange::SetTombstone(b))
            | (StoreChange::Serve(a), StoreChange::Serve(b))
            | (StoreChange::Heartbeat(a), StoreChange::Heartbeat(b)) => a == b,
            _ => false,
        };
        if self.waiting.iter().any(own) {
            return;
        }
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back(store_change);
            return;
        }
        match store_change {
            StoreChange::Put { by, .. }
            | StoreChange::Remove { by, .. }
            | StoreChange::GiveUp(_, by)
            | StoreChange::BackUp(_, by)
            | StoreChange::Relabel { by, .. }
            | StoreChange::Weigh { by, .. }
            | StoreChange::Purge(_, by) => respond(Some(by), Err(CallError::Busy(WAITING_MAX))),
            StoreChange::SetTombstone(_) | StoreChange::Serve(_) | StoreChange::Heartbeat(_) => {}
        }
    }

    /// The next proposal, if none is in progress. Also serves requests that are rejected or change nothing.
    pub fn next(
        &mut self,
        records: &StoreRecords,
        keys: &Keys,
        too_few_without: TooFewWithout<'_>,
    ) -> Option<Proposal> {
        if self.in_flight.is_some() {
            return None;
        }
        // No other change came in between, so the decision is still valid.
        let decided = self.again.take().or_else(|| self.take_decided(records, too_few_without))?;
        let version =
            decided.change.meta().filter(|_| !decided.keeps_version).map(|meta| records.version_with(meta));
        let new_store = decided.change.meta().filter(|meta| records.get(meta.id).is_err());
        let proposal = Proposal {
            ops: decided.change.ops(keys),
            version: version.filter(|version| version != records.cluster_version()),
            gone: decided.change.removed_store(),
            new_tiflash: new_store.filter(|meta| labels::is_tiflash(&meta.labels)).map(|meta| meta.id),
        };
        self.in_flight = Some(decided);
        Some(proposal)
    }

    /// Takes the next request that leads to a change. Responds to the others on the way.
    fn take_decided(
        &mut self,
        records: &StoreRecords,
        too_few_without: TooFewWithout<'_>,
    ) -> Option<DecidedChange> {
        while let Some(store_change) = self.waiting.pop_front() {
            let keeps_version = matches!(store_change, StoreChange::Heartbeat(_));
            let (decided, by) = decide(store_change, records, too_few_without);
            match decided {
                Ok(Some(change)) => return Some(DecidedChange { change, by, keeps_version }),
                Ok(None) => respond(by, Ok(())),
                Err(refusal) => respond(by, Err(refusal.into())),
            }
        }
        None
    }

    /// Handles the result of the current proposal, and returns a durable change. The caller publishes it and
    /// responds to the waiting requests. `false` means that the configuration changed meanwhile, and the
    /// change is proposed again.
    ///
    /// If a tombstone could not be written, `records` notes the failure with the time `now_ns`, so that
    /// people learn why a removal does not end. The write is repeated later.
    pub fn written(
        &mut self,
        result: Result<bool, KvError>,
        records: &mut StoreRecords,
        now_ns: i64,
    ) -> Option<WrittenChange> {
        let decided = self.in_flight.take()?;
        match result {
            Ok(true) => {
                let author = author(decided.by.as_ref());
                let durable = match decided.change {
                    RecordChange::Record(meta) => {
                        log::record(records.get(meta.id).ok().map(|known| &known.meta), Some(&meta), &author);
                        records.install(meta.clone());
                        Durable::Store(Box::new(meta))
                    }
                    RecordChange::Gone(meta) => {
                        log::record(Some(&meta), None, &author);
                        records.forget(meta.id);
                        Durable::Store(Box::new(meta))
                    }
                    RecordChange::Weights(id, wanted) => Durable::Weights(StoreId(id), wanted.into()),
                };
                Some(WrittenChange { durable, by: decided.by })
            }
            Ok(false) => {
                self.again = Some(decided);
                None
            }
            Err(error) => {
                if let (RecordChange::Record(_), Some(id)) = (&decided.change, decided.change.removed_store())
                {
                    records.tombstone_failed(id, now_ns, error.to_string());
                }
                respond(decided.by, Err(error.into()));
                None
            }
        }
    }
}

impl Cluster {
    /// Registers a store. Returns once the record is durable.
    pub async fn put_store(&self, store: metapb::Store, author: Author) -> Result<(), CallError> {
        let mut result = self.register(&store, None, author.clone()).await;
        // Stores that have swapped their addresses would otherwise lock each other out.
        if let Err(CallError::Store(StoreRefusal::Duplicate { id, is_new: false, .. })) = result
            && self.has_moved(id)
        {
            result = self.register(&store, Some(id), author).await;
        }
        match &result {
            Ok(()) => self.note_registration(&store, None),
            Err(CallError::Store(refusal)) => self.note_registration(&store, Some(refusal)),
            Err(_) => {}
        }
        result?;

        self.reach().announced(&store);
        self.notify(self.reach().report([store.id].into())).await;
        Ok(())
    }

    async fn register(
        &self,
        store: &metapb::Store,
        moved: Option<u64>,
        author: Author,
    ) -> Result<(), CallError> {
        let has_rules = self.replicated_config.now().replication.enable_placement_rules.0;
        if !has_rules && labels::is_tiflash(&store.labels) {
            return Err(StoreRefusal::RulesDisabled(store.id).into());
        }
        let (store, strict) = (store.clone(), self.strict_labels());
        self.submit_change(author, |by| StoreChange::Put { store, strict, moved, by }).await
    }

    /// Starts the removal of a store: its replicas move to other stores, then it becomes a tombstone. Returns
    /// once the start is durable.
    pub async fn remove_store(&self, id: u64, destroyed: bool, author: Author) -> Result<(), CallError> {
        self.submit_change(author, |by| StoreChange::Remove { id, destroyed, by }).await
    }

    /// Removes a store permanently, although Regions have replicas on it. Returns once that is durable.
    pub async fn give_up_store(&self, id: u64, author: Author) -> Result<(), CallError> {
        self.submit_change(author, |by| StoreChange::GiveUp(id, by)).await
    }

    /// Cancels the removal of a store. Returns once that is durable.
    pub async fn back_up_store(&self, id: u64, author: Author) -> Result<(), CallError> {
        self.submit_change(author, |by| StoreChange::BackUp(id, by)).await
    }

    /// Changes a store's labels. Returns once that is durable.
    pub async fn relabel_store(&self, id: u64, change: LabelChange, author: Author) -> Result<(), CallError> {
        let strict = self.strict_labels();
        self.submit_change(author, |by| StoreChange::Relabel { id, change, strict, by }).await
    }

    /// Changes the weights of a store. Returns once they are durable and the planner uses them.
    pub async fn weigh_store(&self, id: u64, wanted: WeightChange, author: Author) -> Result<(), CallError> {
        self.submit_change(author, |by| StoreChange::Weigh { id, wanted, by }).await
    }

    /// Deletes the record of a removed store. Returns once that is durable.
    pub async fn purge_store(&self, id: u64, author: Author) -> Result<(), CallError> {
        self.submit_change(author, |by| StoreChange::Purge(id, by)).await
    }

    /// The smallest resolved timestamps of the cluster and of these stores.
    pub async fn min_resolved(&self, stores: Vec<u64>) -> Result<MinResolvedView, CallError> {
        self.ask(|reply| Request::MinResolved { stores, reply }).await
    }

    /// The location labels, if `strictly-match-label` is on.
    fn strict_labels(&self) -> Option<Vec<String>> {
        let settings = self.replicated_config.now();
        let replication = &settings.replication;
        replication.strictly_match_label.0.then(|| replication.location_labels.0.clone())
    }

    async fn submit_change(
        &self,
        author: Author,
        store_change: impl FnOnce(Requester) -> StoreChange,
    ) -> Result<(), CallError> {
        self.call(|reply| Request::Store(Box::new(store_change(Requester { author, reply })))).await
    }
}

/// Responds to the caller. It is no error if nobody waits any longer.
fn respond(caller: Option<Requester>, response: Result<(), CallError>) {
    if let Some(caller) = caller {
        let _ = caller.reply.send(response);
    }
}

/// Changes without a caller come from the leader itself.
fn author(caller: Option<&Requester>) -> Author {
    caller.map_or_else(Author::leader, |caller| caller.author.clone())
}

/// Checks a request against the durable data. The result is a change, nothing, or a refusal. The second value
/// is the caller that waits for the response.
fn decide(
    store_change: StoreChange,
    records: &StoreRecords,
    too_few_without: TooFewWithout<'_>,
) -> (Result<Option<RecordChange>, StoreRefusal>, Option<Requester>) {
    let record = |meta: Option<metapb::Store>| meta.map(RecordChange::Record);
    match store_change {
        StoreChange::Put { store, strict, moved, by } => {
            (records.register(&store, strict.as_deref(), moved).map(Some).map(record), Some(by))
        }
        StoreChange::Remove { id, destroyed, by } => {
            (records.remove(id, destroyed, too_few_without(id)).map(record), Some(by))
        }
        StoreChange::GiveUp(id, by) => (records.give_up(id).map(record), Some(by)),
        StoreChange::BackUp(id, by) => (records.back_up(id).map(record), Some(by)),
        StoreChange::Relabel { id, change, strict, by } => {
            (records.relabel(id, &change, strict.as_deref()).map(Some).map(record), Some(by))
        }
        StoreChange::Weigh { id, wanted, by } => {
            (records.present(id).map(|_| Some(RecordChange::Weights(id, wanted))), Some(by))
        }
        StoreChange::Purge(id, by) => {
            (records.purge(id).map(|meta| Some(RecordChange::Gone(meta))), Some(by))
        }
        StoreChange::SetTombstone(id) => (Ok(record(records.set_tombstone(id))), None),
        StoreChange::Serve(id) => (Ok(record(records.serve(id))), None),
        StoreChange::Heartbeat(id) => (Ok(record(records.heartbeat_to_keep(id))), None),
    }
}

/// Reads the cluster version from the replicated configuration. It is 0.0.0 before the first store has
/// registered.
pub fn read_cluster_version(kv: &Kv, keys: &Keys) -> Result<Version, KvError> {
    let none = Version::new(0, 0, 0);
    let Some(found) = kv.get(&keys.config())? else { return Ok(none) };
    let config: Map<String, Value> = serde_json::from_slice(&found.value)
        .map_err(|error| KvError::Storage(format!("replicated configuration: {error}")))?;
    match config.get(CLUSTER_VERSION) {
        None => Ok(none),
        Some(value) => value.as_str().and_then(|text| Version::parse(text).ok()).ok_or_else(|| {
            KvError::Storage(format!("replicated configuration: cluster-version {value} is not a version"))
        }),
    }
}

/// Adds changes of the configuration to `txn`: a new cluster version, the removal of a removed store's
/// limit, and the limit of a new TiFlash store. The configuration is written only if one of them changes it.
fn with_configuration(
    txn: Txn,
    version: Option<&Version>,
    gone: Option<u64>,
    new_tiflash: Option<u64>,
    kv: &Kv,
    keys: &Keys,
) -> Result<Txn, KvError> {
    let found = kv.get(&keys.config())?.map(|found| found.value);
    let mut config: Map<String, Value> = match &found {
        Some(value) => serde_json::from_slice(value)
            .map_err(|error| KvError::Storage(format!("replicated configuration: {error}")))?,
        None => Map::new(),
    };
    let followed = version.is_some_and(|version| follow_version(&mut config, version));
    let forgotten = gone.is_some_and(|store| forget_limit(&mut config, store));
    let limited = new_tiflash.is_some_and(|store| add_tiflash_limit(&mut config, store).is_some());
    let txn = txn.when(Compare::unchanged(keys.config(), found));
    if followed || forgotten || limited {
        return Ok(txn.then(Op::put(keys.config(), Value::Object(config).to_string())));
    }
    Ok(txn)
}

/// Does not go back to an older minor release, because a person may have set a newer one meanwhile.
fn follow_version(config: &mut Map<String, Value>, version: &Version) -> bool {
    let known =
        config.get(CLUSTER_VERSION).and_then(Value::as_str).and_then(|text| Version::parse(text).ok());
    let changes = known.is_none_or(|known| known != *version && version::compatible(&known, version));
    if changes {
        config.insert(CLUSTER_VERSION.to_owned(), Value::String(version.to_string()));
    }
    changes
}

/// Gives a TiFlash store its own limit. Returns `None` without a change if the user has set another default
/// for all stores.
fn add_tiflash_limit(config: &mut Map<String, Value>, store: u64) -> Option<()> {
    let [section, limits] = STORE_LIMITS;
    let section = config.entry(section).or_insert_with(|| json!({})).as_object_mut()?;
    if let Some(default) = section.get("default-store-limit")
        && serde_json::from_value::<StoreLimit>(default.clone()).ok()? != StoreLimit::default()
    {
        return None;
    }
    let limit = StoreLimit { add_peer: TIFLASH_STORE_LIMIT, remove_peer: TIFLASH_STORE_LIMIT };
    let limits = section.entry(limits).or_insert_with(|| json!({})).as_object_mut()?;
    limits.insert(store.to_string(), json!(limit));
    Some(())
}

fn forget_limit(config: &mut Map<String, Value>, store: u64) -> bool {
    let [section, limits] = STORE_LIMITS;
    let limits = config.get_mut(section).and_then(|section| section.get_mut(limits));
    limits.and_then(Value::as_object_mut).is_some_and(|limits| limits.remove(&store.to_string()).is_some())
}
