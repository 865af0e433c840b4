//! Changes label rules and affinity groups, and expires labels that have a TTL.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{KvError, Txn, compute_in_place, run_to_completion};
use pd_records::author::Author;
use pd_records::config::ReplicatedConfig;
use pd_records::keyspaces::KeyMode;
use pd_records::region_labels::{LabelSet, PresentLabels, StoredLabels};
use pd_records::tso::WallClock;
use scheduler::{LabelsOverlap, Planner, StoreId, Time};
use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard, mpsc};
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use crate::Cluster;
use crate::owner::clock;
use crate::owner::requests::{self, Request};
use crate::rules::placement::{ATTEMPTS_MAX, RuleChangeError};
use crate::rules::standby::{RuleRecords, RuleStandby};
use crate::rules::writer::RuleWriter;

/// Interval in which the leader looks for labels whose time is over, and records the stores that the planner
/// has chosen.
const LOOK: Duration = Duration::from_secs(1);

/// The label rules of one leader term.
pub(crate) struct RegionLabelOwner {
    standby: Arc<RuleStandby>,
    keys: Keys,
    writer: RuleWriter,
    replicated_config: ReplicatedConfig,
    /// For the time limits, because the next leader reads them.
    wall: Arc<WallClock>,
    requests: mpsc::Sender<Request>,
    /// The rules that the planner has.
    present: ArcSwap<PresentLabels>,
    /// Lets one update run at a time, from the check of a change until the planner has the new rules.
    update_lock: Arc<Mutex<LastUpdate>>,
    /// The stores that the planner has chosen for affinity groups and that are not recorded yet, by the ID of
    /// the group.
    choices: parking_lot::Mutex<BTreeMap<String, StoreChoice>>,
}

/// What the holder of the update lock leaves to the next one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastUpdate {
    /// The planner has the stored rules.
    Finished,
    /// A write may be incomplete, or its rules may not have reached the planner.
    Unfinished,
}

/// A change that has been checked, but not written yet.
struct PreparedChange {
    txn: Txn,
    summary: ChangeSummary,
}

/// What the log says about a change.
struct ChangeSummary {
    /// The number of rules that were set.
    set: usize,
    /// The number of rules that were deleted.
    deleted: usize,
    /// The ID of the first of these rules.
    first: String,
    /// The number of affinity groups that have changed.
    groups: usize,
}

/// The stores of an affinity group before and after a choice of the planner.
struct StoreChoice {
    old: Vec<StoreId>,
    new: Vec<StoreId>,
}

impl RegionLabelOwner {
    /// Compiles the rules for a new leader term, which may take long.
    pub fn load(
        standby: Arc<RuleStandby>,
        records: &RuleRecords,
        keys: Keys,
        writer: RuleWriter,
        replicated_config: ReplicatedConfig,
        wall: Arc<WallClock>,
        requests: mpsc::Sender<Request>,
    ) -> RegionLabelOwner {
        let stored = &records.labels;
        let key_mode = key_mode(&replicated_config);
        let present =
            standby.compiled_labels.load().updated(stored.set(), stored.keyspaces(), key_mode, now_ms(&wall));
        let present = present.unwrap_or_else(|error| {
            // Only a client that writes the records itself can cause this. The member must be able to lead
            // anyway.
            error!(%error, "the stored label rules are invalid, so no Region has labels");
            let mut none = PresentLabels::default();
            none.key_mode = key_mode;
            none
        });
        let present = Arc::new(present);
        standby.compiled_labels.store(Arc::clone(&present));

        RegionLabelOwner {
            standby,
            keys,
            writer,
            replicated_config,
            wall,
            requests,
            present: ArcSwap::new(present),
            update_lock: Arc::new(Mutex::new(LastUpdate::Finished)),
            choices: parking_lot::Mutex::default(),
        }
    }

    /// The label rules that hold now.
    pub fn present(&self) -> Arc<PresentLabels> {
        self.present.load_full()
    }

    /// Notes the stores that the planner has chosen for an affinity group. They are recorded within a second.
    pub fn note_choice(&self, group: String, old: Vec<StoreId>, new: Vec<StoreId>) {
        self.choices.lock().insert(group, StoreChoice { old, new });
    }

    /// Records the stores that the planner has chosen. If this fails, the planner chooses again.
    async fn record_choices(&self) {
        let choices = std::mem::take(&mut *self.choices.lock());
        if choices.is_empty() {
            return;
        }

        let edit = |set: &mut LabelSet, _| {
            choices.iter().for_each(|(group, choice)| set.accept_stores(group, &choice.old, &choice.new));
            Ok(())
        };
        let last_update = Arc::clone(&self.update_lock).lock_owned().await;
        if let Err(error) = self.change(last_update, &Author::leader(), edit).await {
            warn!(%error, groups = choices.len(), "the stores of affinity groups were not recorded");
        }
    }

    /// Ends labels when their time is over, and records choices of the planner. Runs as long as the leader
    /// term.
    pub async fn maintain(self: Arc<Self>) {
        let mut look = tokio::time::interval(LOOK);
        loop {
            look.tick().await;
            self.record_choices().await;

            let last_update = self.update_lock.lock().await;
            let is_over = self.present().set.next_end_ms().is_some_and(|end| end <= now_ms(&self.wall));
            if is_over || *last_update == LastUpdate::Unfinished {
                self.update_planner(last_update).await;
            }
        }
    }

    /// Updates the planner if `key-type` has changed, because the rules of keyspaces depend on it.
    pub async fn follow_configuration(&self) {
        let last_update = self.update_lock.lock().await;
        if self.present().key_mode != key_mode(&self.replicated_config) {
            self.update_planner(last_update).await;
        }
    }

    /// Gives the planner the stored rules with the labels that hold now. If this fails, `maintain` tries
    /// again.
    async fn update_planner(&self, mut last_update: MutexGuard<'_, LastUpdate>) {
        let previous = std::mem::replace(&mut *last_update, LastUpdate::Unfinished);
        match self.send_to_planner(previous).await {
            Ok(()) => *last_update = LastUpdate::Finished,
            Err(error) => warn!(%error, "the label rules have not reached the planner yet"),
        }
    }

    /// Changes the rules. `edit` gets the time at which new TTLs start. It runs again if another change came
    /// first.
    async fn change(
        &self,
        mut last_update: OwnedMutexGuard<LastUpdate>,
        author: &Author,
        edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync,
    ) -> Result<(), RuleChangeError> {
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.read(*last_update).await?;
            // All of this is one computation, because each takes the other tasks of this thread to another
            // one.
            let prepared = compute_in_place(|| self.prepare(&stored, &edit))?;
            let Some(PreparedChange { txn, summary }) = prepared else { return Ok(()) };

            *last_update = LastUpdate::Unfinished;
            if self.writer.write(txn, &[], &author.audit).await? {
                summary.log(author);
                self.send_to_planner(LastUpdate::Finished).await?;
                *last_update = LastUpdate::Finished;
                return Ok(());
            }
        }
        Err(RuleChangeError::Contended)
    }

    /// Returns `None` if `edit` changes nothing.
    fn prepare(
        &self,
        stored: &StoredLabels,
        edit: &impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError>,
    ) -> Result<Option<PreparedChange>, RuleChangeError> {
        let Some(after) = self.edited(stored.set(), edit)? else { return Ok(None) };
        self.compile(&after, stored)?;
        Ok(Some(PreparedChange {
            txn: stored.txn(&self.keys, &after)?,
            summary: ChangeSummary::of(stored.set(), &after),
        }))
    }

    /// Edits a copy of the rules and checks it. Returns `None` if nothing has changed.
    fn edited(
        &self,
        before: &LabelSet,
        edit: &impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError>,
    ) -> Result<Option<LabelSet>, RuleChangeError> {
        // The records of ended labels go with this change.
        let mut after = before.at(now_ms(&self.wall));
        edit(&mut after, self.wall.ttl_start_ms())?;
        if after == *before {
            return Ok(None);
        }

        let has_encoded_keys =
            matches!(self.replicated_config.now().pd_server.key_type.as_str(), "table" | "txn");
        if has_encoded_keys {
            after.changed_since(before).try_for_each(|rule| rule.check_encoding())?;
        }
        if let Some(text) = after.exceeded_limit(before) {
            return Err(RuleChangeError::TooLarge(text));
        }
        Ok(Some(after))
    }

    /// Reads the stored rules. An unfinished update may have left a part of a large change, which is
    /// completed first.
    async fn read(&self, last_update: LastUpdate) -> Result<StoredLabels, KvError> {
        if last_update == LastUpdate::Unfinished {
            self.writer.finish().await?;
        }
        self.standby.labels.read(&self.keys).await
    }

    fn compile(&self, set: &LabelSet, stored: &StoredLabels) -> Result<PresentLabels, LabelsOverlap> {
        let key_mode = key_mode(&self.replicated_config);
        let now_ms = now_ms(&self.wall);
        self.present().updated(set, stored.keyspaces(), key_mode, now_ms)
    }

    /// The planner gets the rules as they are read back, so that it shares them with the records.
    async fn send_to_planner(&self, last_update: LastUpdate) -> Result<(), RuleChangeError> {
        let stored = self.read(last_update).await?;
        let present = compute_in_place(|| self.compile(stored.set(), &stored))?;
        let labels = Arc::clone(&present.compiled);
        let replace = move |planner: &mut Planner, now: Time| planner.handle_labels(now, labels);
        requests::plan(&self.requests, replace).await?;

        let present = Arc::new(present);
        self.standby.compiled_labels.store(Arc::clone(&present));
        let replaced = self.present.swap(present);
        // After a large change, freeing the old rules takes longer than a timestamp may wait.
        spawn_blocking(move || drop(replaced));
        Ok(())
    }
}

impl Cluster {
    /// The label rules that hold now. Ended labels disappear within a second.
    pub fn region_labels(&self) -> Arc<PresentLabels> {
        self.labels.present()
    }

    /// Gives the keys of a stored keyspace their label rule. One update covers all keyspaces that wait for
    /// it, so that changes of label rules do not queue behind an update for each.
    pub(crate) async fn label_keyspace(&self, id: u32) {
        let last_update = self.labels.update_lock.lock().await;
        if *last_update == LastUpdate::Unfinished || !self.labels.present().keyspaces.contains(&id) {
            self.labels.update_planner(last_update).await;
        }
    }

    /// Updates the label rules of all keyspaces. Call it after a keyspace was removed.
    pub(crate) async fn follow_keyspaces(&self) {
        self.labels.update_planner(self.labels.update_lock.lock().await).await;
    }

    /// Changes label rules and affinity groups, all or none. Returns once the change is durable and the
    /// planner has it. `edit` gets the time at which new TTLs start, in ms since 1970, and may run more
    /// than once.
    pub async fn change_region_labels(
        &self,
        author: Author,
        edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync + 'static,
    ) -> Result<(), RuleChangeError> {
        let labels = Arc::clone(&self.labels);
        let last_update = Arc::clone(&labels.update_lock).lock_owned().await;
        // Runs to completion even if the client gives up. Otherwise the planner could miss a rule that was
        // stored.
        run_to_completion(async move { labels.change(last_update, &author, edit).await }).await?
    }
}

pub(super) fn now_ms(wall: &WallClock) -> u64 {
    u64::try_from(clock::guarded_ns(wall) / 1_000_000).unwrap_or(0)
}

/// Where the keys of keyspaces are, by the configuration.
pub(super) fn key_mode(replicated_config: &ReplicatedConfig) -> KeyMode {
    KeyMode::of_key_type(&replicated_config.now().pd_server.key_type)
}

impl ChangeSummary {
    fn of(before: &LabelSet, after: &LabelSet) -> Self {
        let set: Vec<_> = after.changed_since(before).map(|rule| rule.id).collect();
        let deleted: Vec<_> = before.missing_in(after).collect();
        let first = set.first().map(String::as_str).or(deleted.first().copied()).unwrap_or_default();
        Self {
            set: set.len(),
            deleted: deleted.len(),
            first: first.to_owned(),
            groups: after.groups_changed_since(before).count(),
        }
    }

    fn log(self, author: &Author) {
        let Self { set, deleted, first, groups } = self;
        let from = &author.address;
        let caller = &author.caller;
        info!(from, caller, set, deleted, first, groups, "label rules changed");
    }
}
