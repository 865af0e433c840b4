//! Every member keeps the rules read and compiled. With 100,000 tables and keyspaces that takes seconds,
//! which lookups would otherwise have to wait for after a failover.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, compute_in_place};
use pd_member::pd::Pd;
use pd_records::mirror::Mirror;
use pd_records::placement_rules::{CompiledRules, StoredRules};
use pd_records::region_labels::{PresentLabels, StoredLabels};
use tracing::debug;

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
        }
    }

    pub async fn read(&self, keys: &Keys) -> Result<RuleRecords, KvError> {
        let (rules, labels) = tokio::try_join!(self.rules.read(keys), self.labels.read(keys))?;
        Ok(RuleRecords { rules, labels })
    }

    /// Runs until it is dropped.
    pub async fn follow(self: Arc<Self>, pd: Arc<Pd>) {
        let mut tried = RuleRecords::default();
        loop {
            tokio::time::sleep(LOOK).await;
            let Some(cluster_id) = pd.kv.cluster_id() else { continue };
            match self.read(&Keys::new(cluster_id)).await {
                Ok(read) => compute_in_place(|| {
                    // A leader compiles each change before it writes it.
                    if !pd.leadership.state().leading && read != tried {
                        self.compile(&pd, &read);
                    }
                    tried = read;
                }),
                Err(error) => debug!(%error, "the rules cannot be read in advance"),
            }
        }
    }

    /// Keeps the earlier version if the rules contradict each other, as they can in the middle of a large
    /// change.
    fn compile(&self, pd: &Pd, RuleRecords { rules, labels }: &RuleRecords) {
        if let Ok(compiled) = self.compiled_rules.load().updated(rules.set()) {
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
