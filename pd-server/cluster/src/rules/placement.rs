//! Changes placement rules. The planner checks a change before the group stores it, and applies it afterwards.

use std::sync::Arc;

use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, Kv, KvError, Relation, Target, compute_in_place, run_to_completion};
use pd_kv::wall_clock::now_ms;
use pd_records::author::Author;
use pd_records::config::{ReplicatedConfig, Settings};
use pd_records::placement_rules::{BadRule, RuleRecord, RuleSet, StoredRules, error_text};
use pd_records::region_labels::AffinityError;
use scheduler::{LabelsOverlap, PlacementRule, PlacementRules, Planner, Refusal, RuleError, Time};
use tokio::sync::{Mutex, mpsc};
use tracing::{error, info, warn};

use crate::Cluster;
use crate::owner::requests::{self, CallError, Request};
use crate::rules::writer::RuleWriter;

/// Attempts to write when others change the same records.
pub(crate) const ATTEMPTS_MAX: usize = 16;

/// Why placement rules, label rules or affinity groups were not changed. Nothing has changed, unless the error of the
/// write says that its result is unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RuleChangeError {
    #[error(transparent)]
    Rule(#[from] BadRule),
    /// The rules together leave keys that no Region can satisfy.
    #[error("[PD:placement:ErrBuildRuleList]build rule list failed, {}", error_text(.0))]
    Build(#[from] RuleError),
    #[error("[PD:placement:ErrBuildRuleList]build rule list failed, no rule left")]
    NoRule,
    #[error("{0}")]
    TooLarge(String),
    #[error("[PD:region:ErrRegionRuleNotFound]region label rule not found for id {0}")]
    NoLabelRule(String),
    #[error(transparent)]
    Labels(#[from] LabelsOverlap),
    #[error(transparent)]
    Affinity(#[from] AffinityError),
    #[error("cannot write the rules: {0}")]
    Write(#[from] KvError),
    #[error("the rules were changed concurrently; try again")]
    Contended,
    #[error(transparent)]
    Call(#[from] CallError),
}

pub(crate) struct PlacementRuleOwner {
    kv: Kv,
    keys: Keys,
    writer: RuleWriter,
    replicated_config: ReplicatedConfig,
    requests: mpsc::Sender<Request>,
    /// The rules that are stored and that the planner follows.
    current: ArcSwap<RuleSet>,
    /// Locked from the check of a change until the planner follows it.
    changing: Mutex<RuleChanges>,
}

/// The new and changed rules of a change, each as its record and in the form of the planner.
type ChangedRules = Vec<(Arc<RuleRecord>, PlacementRule)>;

struct RuleChanges {
    stored: StoredRules,
    /// The value of `enable-placement-rules` that the planner follows.
    is_enabled: bool,
    /// Whether the planner uses the stored rules. False from a write or read of the rules until the planner has them.
    /// It stays false if the caller gives up before that.
    is_followed: bool,
}

impl PlacementRuleOwner {
    /// Reads the rules for a new leader term. Also returns them for the planner. Blocks on the disk.
    pub fn load(
        kv: Kv,
        keys: Keys,
        writer: RuleWriter,
        replicated_config: ReplicatedConfig,
        requests: mpsc::Sender<Request>,
    ) -> Result<(PlacementRuleOwner, PlacementRules), KvError> {
        let stored = StoredRules::read(&kv, &keys)?;
        let settings = replicated_config.now();
        let is_enabled = is_enabled(&settings);
        if is_enabled {
            warn_of_other_default(stored.set(), &settings);
        }
        let compiled = compile_stored(stored.set(), &settings).unwrap_or_else(|error| {
            // Only a client that writes the records itself can cause this. The member must be able to lead anyway.
            let error = error_text(&error);
            error!(%error, "the stored placement rules contradict each other; the default rule applies to all keys");
            PlacementRules::default()
        });
        let current = ArcSwap::new(Arc::clone(stored.set()));
        let changing = Mutex::new(RuleChanges { stored, is_enabled, is_followed: true });
        Ok((
            PlacementRuleOwner { kv, keys, writer, replicated_config, requests, current, changing },
            compiled,
        ))
    }

    /// Lets the planner follow `enable-placement-rules`, and the default rule if a change of the configuration has edited
    /// it.
    pub async fn follow_configuration(&self) {
        if let Err(error) = self.try_to_follow().await {
            warn!(%error, "the changed placement rules have not reached the planner yet");
        }
    }

    async fn try_to_follow(&self) -> Result<(), RuleChangeError> {
        let mut changing = self.changing.lock().await;
        let settings = self.replicated_config.now();
        let is_enabled = is_enabled(&settings);
        let key = self.keys.default_placement_rule();
        let known = changing.stored.revision(&key);
        let found = self.kv.off_thread(move |kv| kv.get(&key)).await?.map(|found| found.mod_revision);
        if changing.is_followed && found == known && is_enabled == changing.is_enabled {
            return Ok(());
        }
        changing.is_followed = false;
        changing.stored = self.read().await?;
        let set = Arc::clone(changing.stored.set());
        let read = Arc::clone(&set);
        let rules = self.kv.off_thread(move |_| Ok(compile_stored(&read, &settings))).await??;
        self.current.store(set);
        self.apply(rules).await?;
        changing.is_enabled = is_enabled;
        changing.is_followed = true;
        Ok(())
    }

    /// Changes the rules. `edit` runs again if another change came first.
    async fn change(
        &self,
        author: &Author,
        edit: impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync,
    ) -> Result<(), RuleChangeError> {
        let mut changing = self.changing.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let settings = self.replicated_config.now();
            let edited = self.edited(changing.stored.set(), &settings, &edit).await?;
            let Some((after, rules)) = edited else { return Ok(()) };
            let mut txn = compute_in_place(|| changing.stored.txn(&self.keys, &after))?;
            if !changing.stored.set().has_rules() {
                // This stores the default rule for the first time, as it follows from the configuration. So the
                // configuration must not have changed.
                txn = txn.when(Compare {
                    key: self.keys.config(),
                    relation: Relation::Less,
                    target: Target::Mod(settings.revision.next()),
                });
            }
            changing.is_followed = false;
            // A change of the configuration edits the default rule, too.
            let shared = [self.keys.config(), self.keys.default_placement_rule()];
            if let Some(written) = self.writer.write(txn, &shared, &author.audit).await? {
                compute_in_place(|| {
                    log_change(author, changing.stored.set(), &after);
                    for (txn, revision) in written {
                        changing.stored.written(Arc::clone(&after), &txn, revision);
                    }
                    self.current.store(after);
                });
                self.apply(rules).await?;
                changing.is_enabled = is_enabled(&settings);
                changing.is_followed = true;
                return Ok(());
            }
            self.replicated_config.refreshed().await;
            changing.stored = self.read().await?;
        }
        Err(RuleChangeError::Contended)
    }

    /// Edits, checks and compiles the rules. Returns `None` if nothing has changed.
    async fn edited(
        &self,
        stored: &RuleSet,
        settings: &Settings,
        edit: &(impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync),
    ) -> Result<Option<(Arc<RuleSet>, PlacementRules)>, RuleChangeError> {
        let Some((after, changed)) = compute_in_place(|| edit_set(stored, settings, edit))? else {
            return Ok(None);
        };
        self.check(changed).await?;
        let after = Arc::new(after);
        let rules = self.compile(Arc::clone(&after), is_enabled(settings)).await?;
        Ok(Some((after, rules)))
    }

    /// Checks the new and changed rules against the stores, as tikv/pd does when a user sets them.
    async fn check(&self, changed: ChangedRules) -> Result<(), RuleChangeError> {
        let check = move |planner: &mut Planner, _: Time| {
            changed.iter().try_for_each(|(record, rule)| {
                planner.check_rule(rule).map_err(|error| record.refused(error))
            })
        };
        requests::plan(&self.requests, check).await??;
        Ok(())
    }

    async fn read(&self) -> Result<StoredRules, KvError> {
        self.writer.finish().await?;
        let keys = self.keys.clone();
        self.kv.off_thread(move |kv| StoredRules::read(kv, &keys)).await
    }

    /// Compiles on another thread, because 100,000 rules take longer than a timestamp may wait.
    async fn compile(&self, set: Arc<RuleSet>, is_enabled: bool) -> Result<PlacementRules, RuleChangeError> {
        Ok(self.kv.off_thread(move |_| Ok(compile(&set, is_enabled))).await??)
    }

    async fn apply(&self, rules: PlacementRules) -> Result<(), RuleChangeError> {
        let follow = move |planner: &mut Planner, now: Time| {
            planner.handle_rules(now, rules);
            planner.short_rules(now)
        };
        let short: Vec<Refusal> = requests::plan(&self.requests, follow).await?;
        for refusal in short {
            warn!(%refusal, "the stores in service cannot satisfy a placement rule");
        }
        Ok(())
    }
}

impl Cluster {
    /// The placement rules. Until a user sets one, there is only the default rule, which follows from the configuration.
    pub fn placement_rules(&self) -> Arc<RuleSet> {
        let rules = self.rules.current.load_full();
        if rules.has_rules() { rules } else { Arc::new(rules.with_default(&self.replicated_config.now())) }
    }

    /// The compiled rules after a change that is only tried out. `None` if it changes nothing.
    pub async fn try_placement_rules(
        &self,
        edit: impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync,
    ) -> Result<Option<PlacementRules>, RuleChangeError> {
        let (stored, settings) = (self.rules.current.load_full(), self.replicated_config.now());
        Ok(self.rules.edited(&stored, &settings, &edit).await?.map(|(_, rules)| rules))
    }

    /// The compiled rules with another configuration, which the default rule follows.
    pub async fn placement_rules_with(&self, settings: &Settings) -> Result<PlacementRules, RuleChangeError> {
        let mut set = RuleSet::clone(&self.rules.current.load());
        set.follow_config(&self.replicated_config.now(), settings);
        self.rules.compile(Arc::new(set), is_enabled(settings)).await
    }

    /// Changes placement rules, all or none. Returns once the change is durable and the planner follows it. `edit` may run
    /// more than once.
    pub async fn change_placement_rules(
        &self,
        author: Author,
        edit: impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync + 'static,
    ) -> Result<(), RuleChangeError> {
        let rules = Arc::clone(&self.rules);
        // Runs to completion even if the client gives up. Otherwise the planner could miss a rule that was stored.
        run_to_completion(async move { rules.change(&author, edit).await }).await?
    }
}

/// Edits a copy of the rules, and makes the checks that do not depend on the stores. Returns `None` if nothing has changed.
fn edit_set(
    stored: &RuleSet,
    settings: &Settings,
    edit: &impl Fn(&mut RuleSet) -> Result<(), BadRule>,
) -> Result<Option<(RuleSet, ChangedRules)>, RuleChangeError> {
    let before = stored.with_default(settings);
    let mut after = before.clone();
    edit(&mut after)?;
    after.count_versions(&before, now_ms() / 1_000);
    if after == before {
        return Ok(None);
    }
    if !after.has_rules() {
        return Err(RuleChangeError::NoRule);
    }
    if !stored.has_rules() && after.has_same_rules(&before) {
        // Only groups have changed, so the default rule still follows from the configuration.
        after.forget_rules();
    }
    if let Some(text) = after.exceeded_limit(&before) {
        return Err(RuleChangeError::TooLarge(text));
    }
    let has_encoded_keys = matches!(settings.pd_server.key_type.as_str(), "table" | "txn");
    let mut changed = Vec::new();
    for record in after.changed_since(&before) {
        let rule = record.to_rule()?;
        if has_encoded_keys {
            record.check_encoding()?;
        }
        changed.push((Arc::clone(record), rule));
    }
    Ok(Some((after, changed)))
}

fn is_enabled(settings: &Settings) -> bool {
    settings.replication.enable_placement_rules.0
}

fn compile(set: &RuleSet, is_enabled: bool) -> Result<PlacementRules, RuleError> {
    if is_enabled { set.compile() } else { Ok(PlacementRules::default()) }
}

/// Like [`compile`], for rules that were read. Unlike a change by a user, they cannot be rejected.
fn compile_stored(set: &RuleSet, settings: &Settings) -> Result<PlacementRules, RuleError> {
    if is_enabled(settings) { set.compile_stored(settings) } else { Ok(PlacementRules::default()) }
}

/// Earlier versions copied the default rule when they took over a cluster, and then followed only the configuration. So
/// the rule can be older than the configuration.
fn warn_of_other_default(set: &RuleSet, settings: &Settings) {
    let configured = RuleRecord::of_config(settings);
    let Some(rule) = set.rule(&configured.name()) else { return };
    let is_same = rule.count == configured.count
        && rule.location_labels == configured.location_labels
        && rule.isolation_level == configured.isolation_level;
    if !is_same {
        let (count, max_replicas) = (rule.count, configured.count);
        warn!(
            count,
            max_replicas, "the default placement rule differs from the configuration and takes precedence"
        );
    }
}

/// Logs the number of rules that were set and deleted, and the name of the first one. It has none if only groups have
/// changed.
fn log_change(author: &Author, before: &RuleSet, after: &RuleSet) {
    let (from, caller) = (&author.address, &author.caller);
    let (set, deleted) = (after.changed_since(before).count(), before.missing_in(after).count());
    let first_set = after.changed_since(before).next().map(|rule| rule.name().to_string());
    let first_deleted = || before.missing_in(after).next().map(ToString::to_string);
    let first = first_set.or_else(first_deleted).unwrap_or_default();
    info!(from, caller, set, deleted, first, "placement rules changed");
}
