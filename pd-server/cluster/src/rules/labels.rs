//! Changes label rules and affinity groups, and expires labels that have a TTL.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, compute_in_place, run_to_completion};
use pd_records::author::Author;
use pd_records::config::ReplicatedConfig;
use pd_records::keyspaces::{self, KEYSPACES_MAX, KeyMode, KeyspaceError};
use pd_records::region_labels::{LabelSet, StoredLabels};
use pd_records::tso::WallClock;
use scheduler::{LabelsOverlap, Planner, RegionLabels, StoreId, Time};
use tokio::sync::{Mutex, mpsc};
use tracing::{error, info, warn};

use crate::Cluster;
use crate::owner::clock;
use crate::owner::requests::{self, Request};
use crate::rules::placement::{ATTEMPTS_MAX, RuleChangeError};
use crate::rules::writer::RuleWriter;

/// Interval in which the leader looks for labels whose time is over, and records the stores that the planner has chosen.
const LOOK: Duration = Duration::from_secs(1);

/// The label rules that hold now.
#[derive(Debug)]
pub struct PresentLabels {
    /// Also has the rules of keyspaces.
    pub set: LabelSet,
    pub compiled: Arc<RegionLabels>,
    /// Where the keys of keyspaces are.
    key_mode: KeyMode,
    /// When the next label ends, in ms since 1970.
    next_end_ms: Option<u64>,
}

impl PresentLabels {
    /// The labels of `stored` that hold now, with those of keyspaces.
    fn new(
        stored: &LabelSet,
        keyspaces: &[u32],
        key_mode: KeyMode,
        now_ms: u64,
    ) -> Result<PresentLabels, LabelsOverlap> {
        let mut set = stored.at(now_ms);
        set.add_keyspaces(keyspaces, key_mode);
        let compiled = Arc::new(set.compile()?);
        Ok(PresentLabels { next_end_ms: set.next_end_ms(), set, compiled, key_mode })
    }

    fn none(key_mode: KeyMode) -> PresentLabels {
        PresentLabels { set: LabelSet::default(), compiled: Arc::default(), key_mode, next_end_ms: None }
    }
}

/// The label rules of one leader term.
pub(crate) struct RegionLabelOwner {
    kv: Kv,
    keys: Keys,
    writer: RuleWriter,
    replicated_config: ReplicatedConfig,
    /// For the time limits, because the next leader reads them.
    wall: Arc<WallClock>,
    requests: mpsc::Sender<Request>,
    /// The rules that the planner follows.
    present: ArcSwap<PresentLabels>,
    /// Locked from the check of a change until the planner follows it.
    changing: Mutex<LabelChanges>,
    /// The stores that the planner has chosen for affinity groups and that are not recorded yet, by the ID of the group.
    choices: parking_lot::Mutex<BTreeMap<String, StoreChoice>>,
}

/// The stores of an affinity group before and after a choice of the planner.
struct StoreChoice {
    old: Vec<StoreId>,
    new: Vec<StoreId>,
}

struct LabelChanges {
    stored: StoredLabels,
    keyspaces: Arc<[u32]>,
    /// Whether the planner uses the stored rules. False from a write or read of the rules until the planner has them.
    is_followed: bool,
}

impl RegionLabelOwner {
    /// Reads the rules for a new leader term. Blocks on the disk.
    pub fn load(
        kv: Kv,
        keys: Keys,
        writer: RuleWriter,
        replicated_config: ReplicatedConfig,
        wall: Arc<WallClock>,
        requests: mpsc::Sender<Request>,
    ) -> Result<RegionLabelOwner, KvError> {
        let changing = LabelChanges { is_followed: true, ..read(&kv, &keys)? };
        let key_mode = key_mode(&replicated_config);
        let present = PresentLabels::new(changing.stored.set(), &changing.keyspaces, key_mode, now_ms(&wall));
        let present = present.unwrap_or_else(|error| {
            // Only a client that writes the records itself can cause this. The member must be able to lead anyway.
            error!(%error, "the stored label rules are invalid, so no Region has labels");
            PresentLabels::none(key_mode)
        });
        let (present, changing) = (ArcSwap::from_pointee(present), Mutex::new(changing));
        let choices = parking_lot::Mutex::default();
        Ok(RegionLabelOwner {
            kv,
            keys,
            writer,
            replicated_config,
            wall,
            requests,
            present,
            changing,
            choices,
        })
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

    /// Ends labels when their time is over, and records choices of the planner. Runs as long as the leader term.
    pub async fn maintain(self: Arc<Self>) {
        let mut look = tokio::time::interval(LOOK);
        loop {
            look.tick().await;
            self.record_choices().await;
            let mut changing = self.changing.lock().await;
            let is_over = self.present().next_end_ms.is_some_and(|end| end <= now_ms(&self.wall));
            if (is_over || !changing.is_followed)
                && let Err(error) = self.follow(&mut changing).await
            {
                warn!(%error, "the label rules have not reached the planner yet");
            }
        }
    }

    /// Lets the planner follow the rules of keyspaces that were created or removed.
    pub async fn follow_keyspaces(&self) {
        let mut changing = self.changing.lock().await;
        changing.is_followed = false;
        if let Err(error) = self.follow(&mut changing).await {
            warn!(%error, "the label rules of keyspaces have not reached the planner yet");
        }
    }

    /// Lets the planner follow `key-type`, because the rules of keyspaces depend on it.
    pub async fn follow_configuration(&self) {
        let mut changing = self.changing.lock().await;
        if self.present().key_mode == key_mode(&self.replicated_config) {
            return;
        }
        // If this fails, `maintain` tries again.
        changing.is_followed = false;
        if let Err(error) = self.follow(&mut changing).await {
            warn!(%error, "the label rules of keyspaces do not reflect the new key-type yet");
        }
    }

    /// Lets the planner follow the stored rules with the labels that hold now.
    async fn follow(&self, changing: &mut LabelChanges) -> Result<(), RuleChangeError> {
        if !changing.is_followed {
            *changing = self.read().await?;
        }
        let present = self.compile(changing.stored.set(), changing).await?;
        self.send_to_planner(present).await?;
        changing.is_followed = true;
        Ok(())
    }

    /// Changes the rules. `edit` gets the time at which new TTLs start. It runs again if another change came first.
    async fn change(
        &self,
        author: &Author,
        edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync,
    ) -> Result<(), RuleChangeError> {
        let mut changing = self.changing.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let before = Arc::clone(changing.stored.set());
            let Some(after) = compute_in_place(|| self.edited(&before, &edit))? else { return Ok(()) };
            let present = self.compile(&after, &changing).await?;
            let txn = compute_in_place(|| changing.stored.txn(&self.keys, &after))?;
            changing.is_followed = false;
            if let Some(written) = self.writer.write(txn, &[], &author.audit).await? {
                compute_in_place(|| {
                    log_change(author, &before, &after);
                    for (txn, revision) in written {
                        changing.stored.written(Arc::clone(&after), &txn, revision);
                    }
                });
                self.send_to_planner(present).await?;
                changing.is_followed = true;
                return Ok(());
            }
            *changing = self.read().await?;
        }
        Err(RuleChangeError::Contended)
    }

    /// Edits a copy of the rules and checks it. Returns `None` if nothing has changed.
    fn edited(
        &self,
        before: &LabelSet,
        edit: &impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError>,
    ) -> Result<Option<Arc<LabelSet>>, RuleChangeError> {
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
        Ok(Some(Arc::new(after)))
    }

    async fn read(&self) -> Result<LabelChanges, KvError> {
        self.writer.finish().await?;
        let keys = self.keys.clone();
        self.kv.off_thread(move |kv| read(kv, &keys)).await
    }

    /// Compiles on another thread, because 100,000 rules take longer than a timestamp may wait.
    async fn compile(
        &self,
        set: &Arc<LabelSet>,
        changing: &LabelChanges,
    ) -> Result<PresentLabels, RuleChangeError> {
        let (set, keyspaces) = (Arc::clone(set), Arc::clone(&changing.keyspaces));
        let (key_mode, now_ms) = (key_mode(&self.replicated_config), now_ms(&self.wall));
        let compile = move |_: &Kv| Ok(PresentLabels::new(&set, &keyspaces, key_mode, now_ms));
        Ok(self.kv.off_thread(compile).await??)
    }

    async fn send_to_planner(&self, present: PresentLabels) -> Result<(), RuleChangeError> {
        let labels = Arc::clone(&present.compiled);
        let follow = move |planner: &mut Planner, now: Time| planner.handle_labels(now, labels);
        requests::plan(&self.requests, follow).await?;
        self.present.store(Arc::new(present));
        Ok(())
    }
}

impl Cluster {
    /// The label rules that hold now. Ended labels disappear within a second.
    pub fn region_labels(&self) -> Arc<PresentLabels> {
        self.labels.present()
    }

    /// Gives the keys of each keyspace their label rule. Call it after a keyspace was created or removed.
    pub(crate) async fn follow_keyspaces(&self) {
        self.labels.follow_keyspaces().await;
    }

    /// Changes label rules and affinity groups, all or none. Returns once the change is durable and the planner follows it.
    /// `edit` gets the time at which new TTLs start, in ms since 1970, and may run more than once.
    pub async fn change_region_labels(
        &self,
        author: Author,
        edit: impl Fn(&mut LabelSet, u64) -> Result<(), RuleChangeError> + Send + Sync + 'static,
    ) -> Result<(), RuleChangeError> {
        let labels = Arc::clone(&self.labels);
        // Runs to completion even if the client gives up. Otherwise the planner could miss a rule that was stored.
        run_to_completion(async move { labels.change(&author, edit).await }).await?
    }
}

fn now_ms(wall: &WallClock) -> u64 {
    u64::try_from(clock::guarded_ns(wall) / 1_000_000).unwrap_or(0)
}

fn read(kv: &Kv, keys: &Keys) -> Result<LabelChanges, KvError> {
    let keyspaces: Arc<[u32]> = match keyspaces::list(kv, keys, 0, KEYSPACES_MAX) {
        Ok(found) => found.iter().map(|keyspace| keyspace.id).collect(),
        Err(KeyspaceError::Kv(error)) => return Err(error),
        Err(error) => {
            warn!(%error, "the keyspaces have no labels");
            Arc::default()
        }
    };
    Ok(LabelChanges { stored: StoredLabels::read(kv, keys)?, keyspaces, is_followed: false })
}

/// Where the keys of keyspaces are, by the configuration.
fn key_mode(replicated_config: &ReplicatedConfig) -> KeyMode {
    KeyMode::of_key_type(&replicated_config.now().pd_server.key_type)
}

/// Logs the number of rules that were set and deleted, the ID of the first one, and the number of changed affinity groups.
fn log_change(author: &Author, before: &LabelSet, after: &LabelSet) {
    let (from, caller) = (&author.address, &author.caller);
    let set: Vec<_> = after.changed_since(before).collect();
    let deleted: Vec<_> = before.rules().filter(|rule| after.rule(&rule.id).is_none()).collect();
    let first = set.first().or(deleted.first()).map_or("", |rule| rule.id.as_str());
    let groups = after.groups().filter(|group| before.group(&group.id) != Some(*group)).count();
    info!(from, caller, set = set.len(), deleted = deleted.len(), first, groups, "label rules changed");
}
