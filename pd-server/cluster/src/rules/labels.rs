//! Changes label rules and affinity groups, and expires labels that have a TTL.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{KvError, compute_in_place, run_to_completion};
use pd_records::author::Author;
use pd_records::config::ReplicatedConfig;
use pd_records::keyspaces::KeyMode;
use pd_records::region_labels::{LabelSet, PresentLabels, StoredLabels};
use pd_records::tso::WallClock;
use scheduler::{LabelsOverlap, Planner, StoreId, Time};
use tokio::sync::{Mutex, MutexGuard, mpsc};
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
    /// The rules that the planner follows.
    present: ArcSwap<PresentLabels>,
    /// False from the start of a write until the planner has the rules, and also afterwards if the write
    /// fails. It is locked from the check of a change until the planner follows it.
    is_followed: Mutex<bool>,
    /// The stores that the planner has chosen for affinity groups and that are not recorded yet, by the ID of
    /// the group.
    choices: parking_lot::Mutex<BTreeMap<String, StoreChoice>>,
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
        let (stored, key_mode) = (&records.labels, key_mode(&replicated_config));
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
            is_followed: Mutex::new(true),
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
        if let Err(error) = self.change(&Author::leader(), edit).await {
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
            let is_followed = self.is_followed.lock().await;
            let is_over = self.present().set.next_end_ms().is_some_and(|end| end <= now_ms(&self.wall));
            if is_over || !*is_followed {
                self.follow(is_followed).await;
            }
        }
    }

    /// Lets the planner follow `key-type`, because the rules of keyspaces depend on it.
    pub async fn follow_configuration(&self) {
        let is_followed = self.is_followed.lock().await;
        if self.present().key_mode != key_mode(&self.replicated_config) {
            self.follow(is_followed).await;
        }
    }

    /// Lets the planner follow the stored rules with the labels that hold now. If this fails, `maintain`
    /// tries again.
    async fn follow(&self, mut is_followed: MutexGuard<'_, bool>) {
        let was_followed = std::mem::take(&mut *is_followed);
        let followed = async {
            let stored = self.read(was_followed).await?;
            self.send_to_planner(compute_in_place(|| self.compile(stored.set(), &stored))?).await
        };
        match followed.await {
            Ok(()) => *is_followed = true,
            Err(error) => warn!(%error, "the label rules have not reached the planner yet"),
        }
    }

    /// Changes the rules. `edit` gets the time at which new TTLs start. It runs again if another change came
    /// first.
    async fn change(
        &self,
        author: &Author,
        edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync,
    ) -> Result<(), RuleChangeError> {
        let mut is_followed = self.is_followed.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.read(*is_followed).await?;
            // All of this is one computation, because each takes the other tasks of this thread to another
            // one.
            let prepared = compute_in_place(|| {
                let Some(after) = self.edited(stored.set(), &edit)? else { return Ok(None) };
                let (present, txn) = (self.compile(&after, &stored)?, stored.txn(&self.keys, &after)?);
                Ok::<_, RuleChangeError>(Some((present, txn, summary(stored.set(), &after))))
            })?;
            let Some((present, txn, (set, deleted, first, groups))) = prepared else { return Ok(()) };
            *is_followed = false;
            if self.writer.write(txn, &[], &author.audit).await? {
                let (from, caller) = (&author.address, &author.caller);
                info!(from, caller, set, deleted, first, groups, "label rules changed");
                self.send_to_planner(present).await?;
                *is_followed = true;
                return Ok(());
            }
        }
        Err(RuleChangeError::Contended)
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
        for rule in after.changed_since(before) {
            rule.to_rule()?;
            if has_encoded_keys {
                rule.check_encoding()?;
            }
        }
        if let Some(text) = after.exceeded_limit(before) {
            return Err(RuleChangeError::TooLarge(text));
        }
        Ok(Some(after))
    }

    /// Unless the planner follows the rules, a large change may have been interrupted, which is finished
    /// first.
    async fn read(&self, is_followed: bool) -> Result<StoredLabels, KvError> {
        if !is_followed {
            self.writer.finish().await?;
        }
        self.standby.labels.read(&self.keys).await
    }

    fn compile(&self, set: &LabelSet, stored: &StoredLabels) -> Result<PresentLabels, LabelsOverlap> {
        let (key_mode, now_ms) = (key_mode(&self.replicated_config), now_ms(&self.wall));
        self.present().updated(set, stored.keyspaces(), key_mode, now_ms)
    }

    async fn send_to_planner(&self, present: PresentLabels) -> Result<(), RuleChangeError> {
        let labels = Arc::clone(&present.compiled);
        let follow = move |planner: &mut Planner, now: Time| planner.handle_labels(now, labels);
        requests::plan(&self.requests, follow).await?;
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
        let is_followed = self.labels.is_followed.lock().await;
        if !*is_followed || !self.labels.present().keyspaces.contains(&id) {
            self.labels.follow(is_followed).await;
        }
    }

    /// Updates the label rules of all keyspaces. Call it after a keyspace was removed.
    pub(crate) async fn follow_keyspaces(&self) {
        self.labels.follow(self.labels.is_followed.lock().await).await;
    }

    /// Changes label rules and affinity groups, all or none. Returns once the change is durable and the
    /// planner follows it. `edit` gets the time at which new TTLs start, in ms since 1970, and may run more
    /// than once.
    pub async fn change_region_labels(
        &self,
        author: Author,
        edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync + 'static,
    ) -> Result<(), RuleChangeError> {
        let labels = Arc::clone(&self.labels);
        // Runs to completion even if the client gives up. Otherwise the planner could miss a rule that was
        // stored.
        run_to_completion(async move { labels.change(&author, edit).await }).await?
    }
}

pub(super) fn now_ms(wall: &WallClock) -> u64 {
    u64::try_from(clock::guarded_ns(wall) / 1_000_000).unwrap_or(0)
}

/// Where the keys of keyspaces are, by the configuration.
pub(super) fn key_mode(replicated_config: &ReplicatedConfig) -> KeyMode {
    KeyMode::of_key_type(&replicated_config.now().pd_server.key_type)
}

/// The numbers of rules that were set and deleted, the ID of the first one, and the number of changed
/// affinity groups.
fn summary(before: &LabelSet, after: &LabelSet) -> (usize, usize, String, usize) {
    let set: Vec<_> = after.changed_since(before).map(|rule| &rule.id).collect();
    let deleted: Vec<_> = before.missing_in(after).collect();
    let first = set.first().or(deleted.first()).map_or("", |id| id.as_str());
    (set.len(), deleted.len(), first.to_owned(), after.groups_changed_since(before).count())
}
