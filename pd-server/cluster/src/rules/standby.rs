//! Every member keeps the rules read and compiled. With 100,000 tables and keyspaces that takes seconds, which lookups
//! would otherwise have to wait for after a failover.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError};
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
    /// What this member compiled last as a follower.
    compiled: Mutex<(CompiledRules, PresentLabels)>,
}

/// The stored rules, and an earlier compiled form from which the present one is quick to compute.
#[derive(Clone, Default)]
pub(crate) struct PreparedRules {
    pub rules: StoredRules,
    pub compiled_rules: CompiledRules,
    pub labels: StoredLabels,
    pub compiled_labels: PresentLabels,
}

impl RuleStandby {
    pub fn new(kv: &Kv) -> Self {
        RuleStandby {
            rules: Mirror::new(kv.clone()),
            labels: Mirror::new(kv.clone()),
            compiled: Mutex::default(),
        }
    }

    pub async fn read(&self, keys: &Keys) -> Result<PreparedRules, KvError> {
        let (rules, labels) = tokio::try_join!(self.rules.read(keys), self.labels.read(keys))?;
        let (compiled_rules, compiled_labels) = self.compiled.lock().clone();
        Ok(PreparedRules { rules, compiled_rules, labels, compiled_labels })
    }

    /// Runs until it is dropped.
    pub async fn follow(self: Arc<Self>, pd: Arc<Pd>) {
        let mut tried = PreparedRules::default();
        loop {
            tokio::time::sleep(LOOK).await;
            if let Err(error) = self.compile_changes(&pd, &mut tried).await {
                debug!(%error, "the rules cannot be read in advance");
            }
        }
    }

    async fn compile_changes(&self, pd: &Arc<Pd>, tried: &mut PreparedRules) -> Result<(), KvError> {
        let Some(cluster_id) = pd.kv.cluster_id() else { return Ok(()) };
        let read = self.read(&Keys::new(cluster_id)).await?;
        let key_mode = labels::key_mode(&pd.replicated_config);
        let is_known = (&read.rules, &read.labels) == (&tried.rules, &tried.labels);
        // A leader compiles each change before it writes it.
        if is_known || pd.leadership.state().leading {
            return Ok(());
        }
        *tried = read.clone();
        let now_ms = labels::now_ms(&pd.clock);
        let compile = move |_: &Kv| {
            // The rules can contradict each other in the middle of a large change.
            let rules = read.compiled_rules.updated(read.rules.set());
            let labels =
                read.compiled_labels.updated(read.labels.set(), read.labels.keyspaces(), key_mode, now_ms);
            Ok((rules.unwrap_or(read.compiled_rules), labels.unwrap_or(read.compiled_labels)))
        };
        let compiled = pd.kv.off_thread(compile).await?;
        *self.compiled.lock() = compiled;
        Ok(())
    }
}
