//! Changes placement rules. The planner checks a change before the group stores it, and applies it
//! afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KvError, Relation, Target, compute_in_place, run_to_completion};
use pd_kv::wall_clock::now_ms;
use pd_records::author::Author;
use pd_records::config::{ReplicatedConfig, Settings};
use pd_records::placement_rules::{BadRule, CompiledRules, RuleRecord, RuleSet, error_text};
use pd_records::region_labels::AffinityError;
use scheduler::{LabelsOverlap, PlacementRule, PlacementRules, Planner, Refusal, RuleError, Time};
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc};
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use crate::Cluster;
use crate::owner::requests::{self, CallError, Request};
use crate::rules::standby::{RuleRecords, RuleStandby};
use crate::rules::writer::RuleWriter;

/// Attempts to write when others change the same records.
pub(crate) const ATTEMPTS_MAX: usize = 16;

/// Why placement rules, label rules or affinity groups were not changed. Nothing has changed, unless the
/// error of the write says that its result is unknown.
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
    Affinity(AffinityError),
    #[error("cannot write the rules: {0}")]
    Write(#[from] KvError),
    #[error("the rules were changed concurrently; try again")]
    Contended,
    #[error(transparent)]
    Call(#[from] CallError),
}

impl From<AffinityError> for RuleChangeError {
    fn from(error: AffinityError) -> Self {
        if let AffinityError::Rule(bad) = error { Self::Rule(bad) } else { Self::Affinity(error) }
    }
}

pub(crate) struct PlacementRuleOwner {
    standby: Arc<RuleStandby>,
    keys: Keys,
    writer: RuleWriter,
    replicated_config: ReplicatedConfig,
    requests: mpsc::Sender<Request>,
    /// The rules that are stored and that the planner follows.
    current: ArcSwap<RuleSet>,
    /// The value of `enable-placement-rules` with which the planner has got `current`. `None` from the start
    /// of a write until the planner has the rules, and also afterwards if the write fails. It is locked from
    /// the check of a change until the planner follows it.
    followed: Arc<Mutex<Option<bool>>>,
}

/// A change whose rules are each valid by themselves.
struct Edited {
    after: RuleSet,
    to_check: ChangedRules,
    /// An error of the planner's check is reported before this one, as in tikv/pd.
    compiled: Result<CompiledRules, RuleError>,
}

/// The new and changed rules that the planner must check, each as its record and in the form of the planner.
type ChangedRules = Vec<(RuleRecord, PlacementRule)>;

impl PlacementRuleOwner {
    /// Compiles the rules for a new leader term, which may take long. Also returns them for the planner.
    pub fn load(
        standby: Arc<RuleStandby>,
        records: &RuleRecords,
        keys: Keys,
        writer: RuleWriter,
        replicated_config: ReplicatedConfig,
        requests: mpsc::Sender<Request>,
    ) -> (PlacementRuleOwner, PlacementRules) {
        let (set, settings) = (records.rules.set(), replicated_config.now());
        if is_enabled(&settings) {
            warn_of_other_default(set, &settings);
        }
        let compiled = compile_stored(&standby.compiled_rules.load(), set, &settings).unwrap_or_else(|error| {
            // Only a client that writes the records itself can cause this. The member must be able to lead
            // anyway.
            let error = error_text(&error);
            error!(%error, "the stored placement rules contradict each other; the default rule applies to all keys");
            CompiledRules::default()
        });
        let rules = compiled.rules().clone();
        standby.compiled_rules.store(Arc::new(compiled));
        let current = ArcSwap::from_pointee(set.clone());
        let followed = Arc::new(Mutex::new(Some(is_enabled(&settings))));
        (PlacementRuleOwner { standby, keys, writer, replicated_config, requests, current, followed }, rules)
    }

    /// Lets the planner follow `enable-placement-rules`, and the default rule if a change of the
    /// configuration has edited it.
    pub async fn follow_configuration(&self) {
        if let Err(error) = self.follow(&mut *self.followed.lock().await).await {
            warn!(%error, "the changed placement rules have not reached the planner yet");
        }
    }

    /// Lets the planner follow the stored rules, unless it does already.
    async fn follow(&self, followed: &mut Option<bool>) -> Result<(), RuleChangeError> {
        if followed.is_none() {
            self.writer.finish().await?;
        }
        self.follow_finished(followed).await.map(drop)
    }

    /// The same when no write is unfinished. Returns the rules that newly lack stores.
    async fn follow_finished(&self, followed: &mut Option<bool>) -> Result<Vec<Refusal>, RuleChangeError> {
        let settings = self.replicated_config.now();
        let stored = self.standby.rules.read(&self.keys).await?;
        if *followed == Some(is_enabled(&settings))
            && compute_in_place(|| *stored.set() == **self.current.load())
        {
            return Ok(Vec::new());
        }
        *followed = None;
        let compiled = compute_in_place(|| {
            compile_stored(&self.standby.compiled_rules.load(), stored.set(), &settings)
        })?;
        let newly_short = self.apply(stored.set().clone(), compiled).await?;
        *followed = Some(is_enabled(&settings));
        Ok(newly_short)
    }

    /// Changes the rules. `edit` runs again if another change came first. Returns the rules that newly lack
    /// stores.
    async fn change(
        &self,
        mut followed: OwnedMutexGuard<Option<bool>>,
        author: &Author,
        edit: impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync,
    ) -> Result<Vec<Refusal>, RuleChangeError> {
        for _ in 0..ATTEMPTS_MAX {
            if followed.is_none() {
                self.writer.finish().await?;
            }
            let settings = self.replicated_config.now();
            let stored = self.standby.rules.read(&self.keys).await?;
            // All of this is one computation, because each takes the other tasks of this thread to another
            // one.
            let prepared = compute_in_place(|| {
                let Some(edited) = self.edited(stored.set(), &settings, &edit)? else { return Ok(None) };
                let Edited { after, to_check, compiled } = edited;
                let (txn, summary) = (stored.txn(&self.keys, &after)?, summary(stored.set(), &after));
                Ok::<_, RuleChangeError>(Some((to_check, compiled.map(drop), txn, summary)))
            })?;
            let Some((to_check, compiled, mut txn, (set, deleted, first))) = prepared else {
                // An earlier attempt whose result was unknown may have stored the change.
                return self.follow(&mut followed).await.map(|()| Vec::new());
            };
            self.check(to_check).await?;
            compiled?;
            if !stored.set().has_rules() {
                // This stores the default rule for the first time, as it follows from the configuration. So
                // the configuration must not have changed.
                txn = txn.when(Compare {
                    key: self.keys.config(),
                    relation: Relation::Less,
                    target: Target::Mod(settings.revision.next()),
                });
            }
            *followed = None;
            // A change of the configuration edits the default rule, too.
            let shared = [self.keys.config(), self.keys.default_placement_rule()];
            if self.writer.write(txn, &shared, &author.audit).await? {
                info!(
                    from = author.address,
                    caller = author.caller,
                    set,
                    deleted,
                    first,
                    "placement rules changed"
                );
                // The planner gets the rules as they are read back, so that it shares them with the records.
                return self.follow_finished(&mut followed).await;
            }
            self.replicated_config.refreshed().await;
        }
        Err(RuleChangeError::Contended)
    }

    /// Edits and compiles the rules, which may take long. Returns `None` if nothing has changed.
    fn edited(
        &self,
        stored: &RuleSet,
        settings: &Settings,
        edit: &impl Fn(&mut RuleSet) -> Result<(), BadRule>,
    ) -> Result<Option<Edited>, RuleChangeError> {
        let Some((after, to_check)) = edit_set(stored, settings, edit)? else { return Ok(None) };
        Ok(Some(Edited { compiled: self.compile(&after, settings), after, to_check }))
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

    fn compile(&self, set: &RuleSet, settings: &Settings) -> Result<CompiledRules, RuleError> {
        if !is_enabled(settings) {
            return Ok(CompiledRules::default());
        }
        self.standby.compiled_rules.load().updated(set)
    }

    /// Gives the rules to the planner. Returns those that too few stores match, unless that was so before.
    async fn apply(&self, set: RuleSet, compiled: CompiledRules) -> Result<Vec<Refusal>, RuleChangeError> {
        let rules = compiled.rules().clone();
        let replaced =
            (self.current.swap(Arc::new(set)), self.standby.compiled_rules.swap(Arc::new(compiled)));
        let follow = move |planner: &mut Planner, now: Time| {
            // Checking every policy against every store is too much for one more table with a known policy.
            let before = (!rules.has_same_lists(planner.rules())).then(|| planner.short_rules(now));
            planner.handle_rules(now, rules);
            before.map(|before| (before, planner.short_rules(now))).unwrap_or_default()
        };
        let (short_before, mut short) = requests::plan(&self.requests, follow).await?;
        // After a large change, freeing the old rules takes longer than a heartbeat or a timestamp may wait.
        spawn_blocking(move || drop(replaced));
        for refusal in &short {
            warn!(%refusal, "the stores in service cannot satisfy a placement rule");
        }
        short.retain(|rule| !short_before.contains(rule));
        Ok(short)
    }
}

impl Cluster {
    /// The placement rules. Until a user sets one, there is only the default rule, which follows from the
    /// configuration.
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
        let Some(edited) = compute_in_place(|| self.rules.edited(&stored, &settings, &edit))? else {
            return Ok(None);
        };
        self.rules.check(edited.to_check).await?;
        Ok(Some(edited.compiled?.rules().clone()))
    }

    /// The compiled rules with another configuration, which the default rule follows.
    pub fn placement_rules_with(&self, settings: &Settings) -> Result<PlacementRules, RuleChangeError> {
        let mut set = RuleSet::clone(&self.rules.current.load());
        set.follow_config(&self.replicated_config.now(), settings);
        Ok(compute_in_place(|| self.rules.compile(&set, settings))?.rules().clone())
    }

    /// Changes placement rules, all or none. Once the change is durable and the planner follows it, this
    /// returns the rules that newly lack stores, the worst first. `edit` may run more than once. `then` runs
    /// after a successful change, even if the client has given up meanwhile.
    pub async fn change_placement_rules(
        &self,
        author: Author,
        edit: impl Fn(&mut RuleSet) -> Result<(), BadRule> + Send + Sync + 'static,
        then: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Vec<Refusal>, RuleChangeError> {
        let rules = Arc::clone(&self.rules);
        let followed = Arc::clone(&rules.followed).lock_owned().await;
        // Runs to completion even if the client gives up. Otherwise the planner could miss a rule that was
        // stored.
        run_to_completion(async move {
            let newly_short = rules.change(followed, &author, edit).await?;
            then.await;
            Ok(newly_short)
        })
        .await?
    }
}

/// Edits a copy of the rules, and makes the checks that do not depend on the stores. Returns `None` if
/// nothing has changed.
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
    let (mut changed, mut demands) = (Vec::new(), BTreeSet::new());
    for record in after.changed_since(&before) {
        let rule = record.to_rule()?;
        if has_encoded_keys {
            record.check_encoding()?;
        }
        // The planner's check depends only on these fields, and heartbeats wait while it runs.
        if demands.insert((rule.label_constraints.clone(), rule.is_witness, rule.count)) {
            changed.push((record, rule));
        }
    }
    Ok(Some((after, changed)))
}

fn is_enabled(settings: &Settings) -> bool {
    settings.replication.enable_placement_rules.0
}

/// Compiles rules that were read. Unlike a change by a user, they cannot be rejected.
fn compile_stored(
    earlier: &CompiledRules,
    set: &RuleSet,
    settings: &Settings,
) -> Result<CompiledRules, RuleError> {
    if is_enabled(settings) {
        earlier.updated_or_repaired(set, settings)
    } else {
        Ok(CompiledRules::default())
    }
}

/// Earlier versions copied the default rule when they took over a cluster, and then followed only the
/// configuration. So the rule can be older than the configuration.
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

/// The numbers of rules that were set and deleted, and the name of the first one. It is empty if only groups
/// have changed.
fn summary(before: &RuleSet, after: &RuleSet) -> (usize, usize, String) {
    let (set, deleted) = (after.changed_since(before).count(), before.missing_in(after).count());
    let first_set = after.changed_since(before).next().map(|rule| rule.name().to_string());
    let first_deleted = || before.missing_in(after).next().map(ToString::to_string);
    (set, deleted, first_set.or_else(first_deleted).unwrap_or_default())
}
