//! Every member keeps the rules read and compiled. With a million tables, that takes about a minute, which lookups
//! would otherwise have to wait for after a failover.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, compute_in_place};
use pd_member::pd::Pd;
use pd_records::mirror::Mirror;
use pd_records::placement_rules::{CompiledRules, StoredRules};
use pd_records::region_labels::{PresentLabels, StoredLabels};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{debug, info};

use super::labels;

/// How often a member applies the changes of rules.
const LOOK: Duration = Duration::from_secs(1);

pub(crate) struct RuleStandby {
    pub rules: Mirror<StoredRules>,
    pub labels: Mirror<StoredLabels>,
    /// What this member has compiled last, from which the next version is quick to compute. While it leads,
    /// these are the versions that it gives to the planner.
    pub compiled_rules: ArcSwap<CompiledRules>,
    pub compiled_labels: ArcSwap<PresentLabels>,
    /// True until this member has caught up with its group and compiled the rules, and whenever it has to read
    /// all of them again.
    is_loading: watch::Sender<bool>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct RuleRecords {
    pub rules: StoredRules,
    pub labels: StoredLabels,
}

impl RuleStandby {
    pub fn new(kv: &Kv) -> Self {
        RuleStandby {
            rules: Mirror::new(kv.clone()),
            labels: Mirror::new(kv.clone()),
            compiled_rules: ArcSwap::default(),
            compiled_labels: ArcSwap::default(),
            is_loading: watch::Sender::new(true),
        }
    }

    pub async fn loaded(&self) {
        // This cannot fail, because `self` has the sender.
        let _ = self.is_loading.subscribe().wait_for(|is_loading| !is_loading).await;
    }

    fn set_loading(&self, pd: &Pd, is_loading: bool) {
        pd.leadership.set_loading(is_loading);
        if self.is_loading.send_replace(is_loading) && !is_loading {
            let (label_rules, _) = self.compiled_labels.load().set.counts();
            info!(placement_rules = self.compiled_rules.load().rules().len(), label_rules, "rules loaded");
        }
    }

    /// The records for a new leader term. It waits for a load in progress instead of starting a second one.
    pub async fn read(&self, keys: &Keys) -> Result<RuleRecords, KvError> {
        self.loaded().await;
        self.read_records(keys).await
    }

    async fn read_records(&self, keys: &Keys) -> Result<RuleRecords, KvError> {
        let (rules, labels) = tokio::try_join!(self.rules.read(keys), self.labels.read(keys))?;
        Ok(RuleRecords { rules, labels })
    }

    /// Runs until it is dropped.
    pub async fn follow(self: Arc<Self>, pd: Arc<Pd>) {
        self.set_loading(&pd, true);
        let (mut tried, mut leadership) = (RuleRecords::default(), pd.leadership.subscribe());
        loop {
            // Until then, the log may still bring any number of rules.
            let is_current = pd.caught_up.initialized() || leadership.borrow_and_update().ready;
            let updated = match pd.kv.cluster_id() {
                Some(cluster_id) => self.update(&pd, &Keys::new(cluster_id), &mut tried).await,
                None => Ok(()),
            };
            match updated {
                Ok(()) if is_current => self.set_loading(&pd, false),
                Ok(()) => {}
                Err(error) => debug!(%error, "the rules cannot be read in advance"),
            }

            tokio::select! {
                () = sleep(LOOK) => {}
                _ = pd.caught_up.wait(), if !is_current => {}
                Ok(()) = leadership.changed(), if !is_current => {}
            }
        }
    }

    /// `tried` has the records of the previous call.
    async fn update(&self, pd: &Pd, keys: &Keys, tried: &mut RuleRecords) -> Result<(), KvError> {
        let (rules, labels) =
            tokio::try_join!(self.rules.read_changes(keys), self.labels.read_changes(keys))?;
        // A leader compiles each change itself.
        let compiles = *self.is_loading.borrow() || !pd.leadership.is_leading();
        let read = match rules.zip(labels) {
            Some((rules, labels)) => RuleRecords { rules, labels },
            None if compiles => {
                self.set_loading(pd, true);
                // What was compiled shares nothing with records that are read again, so it would stay beside them.
                let (rules, labels) = (&self.compiled_rules, &self.compiled_labels);
                let old = (std::mem::take(tried), rules.swap(Arc::default()), labels.swap(Arc::default()));
                compute_in_place(|| drop(old));
                self.read_records(keys).await?
            }
            None => self.read_records(keys).await?,
        };
        compute_in_place(|| {
            if compiles && read != *tried {
                self.compile(pd, &read);
            }
            *tried = read;
        });
        Ok(())
    }

    /// Keeps the earlier version if the rules contradict each other, as they can in the middle of a large
    /// change.
    fn compile(&self, pd: &Pd, RuleRecords { rules, labels }: &RuleRecords) {
        if let Ok(compiled) = self.compiled_rules.load_full().updated(rules.set()) {
            self.compiled_rules.store(Arc::new(compiled));
        }
        let (key_mode, now_ms) = (labels::key_mode(&pd.replicated_config), labels::now_ms(&pd.clock));
        if let Ok(compiled) =
            self.compiled_labels.load().updated(labels.set(), labels.keyspaces(), key_mode, now_ms)
        {
            self.compiled_labels.store(Arc::new(compiled));
        }
    }
}
