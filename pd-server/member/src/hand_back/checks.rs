//! What would go wrong if a tikv/pd loaded this group's records. All of these read the disk.

use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyRange, Kv, KvError};
use pd_records::config::ClusterConfig;
use pd_records::placement_rules::RuleRecord;
use proto::metapb::{NodeState, Store};
use scheduler::StoreLabel;

use super::conversions;
use crate::Member;
use crate::pd::Pd;

/// Most rules that are named. A cluster can have one for each table.
const RULES_NAMED_MAX: usize = 5;

pub(super) fn obstacles(pd: &Pd, keys: &Keys) -> Result<Vec<String>, KvError> {
    let mut obstacles = Vec::from_iter(pd.shadow.as_ref().map(|_| "this server is only a shadow".to_owned()));
    let handshakes = pd.members.directory().handshakes();
    for Member { name, .. } in pd.members.list().into_iter().filter(|member| member.id != pd.members.own().id)
    {
        if !handshakes.get(&name).is_some_and(|met| met.identity.knows_hand_back) {
            obstacles.push(format!(
                "member {name} may be too old to stop with the others; start, upgrade or delete it"
            ));
        }
    }
    let (stores, config) = (stores(&pd.kv, keys)?, pd.replicated_config.now());
    // tikv/pd does not wait for the reports of Regions before it concludes that such a store is empty.
    for Store { id, .. } in
        stores.iter().filter(|it| it.node_state() == NodeState::Removing && !it.physically_destroyed)
    {
        obstacles.push(format!(
            "store {id} is being drained; wait for that, or run `pd-ctl store cancel-delete {id}`"
        ));
    }
    if config.replication.enable_placement_rules.0 {
        let records = pd.kv.range(&KeyRange::prefix(keys.placement_rules()), 0, None)?.kvs;
        let rules = records.iter().filter_map(|record| serde_json::from_slice(&record.value).ok());
        let labels: Vec<Vec<StoreLabel>> = stores.iter().map(labels).collect();
        obstacles
            .extend(rules.filter_map(|rule| deleted_rule(&rule, &labels, &config)).take(RULES_NAMED_MAX));
    }
    if let Some(name) = config.replication_mode.missing_setting() {
        obstacles.push(format!("tikv/pd would turn dr-auto-sync on although {name} is not set; set it, or choose the mode majority"));
    }
    Ok(obstacles)
}

/// tikv/pd deletes such a rule when it loads it, and cannot lead if that leaves keys without a rule.
fn deleted_rule(record: &RuleRecord, stores: &[Vec<StoreLabel>], config: &ClusterConfig) -> Option<String> {
    let rule = record.to_rule().ok()?;
    let reason = if !stores.is_empty() && !stores.iter().any(|labels| rule.matches(labels)) {
        "it matches no store"
    } else if rule
        .check_witnesses(usize::try_from(config.replication.max_replicas).unwrap_or(usize::MAX))
        .is_err()
    {
        "it has more witnesses than half of max-replicas"
    } else {
        return None;
    };
    Some(format!(
        "tikv/pd would delete placement rule {}, because {reason}; change or delete it first",
        record.name()
    ))
}

fn labels(store: &Store) -> Vec<StoreLabel> {
    store
        .labels
        .iter()
        .map(|label| StoreLabel { key: label.key.clone(), value: label.value.clone() })
        .collect()
}

/// All stores, including removed ones.
pub(super) fn stores(kv: &Kv, keys: &Keys) -> Result<Vec<Store>, KvError> {
    let records = kv.range(&KeyRange::between(keys.stores(), keys.stores_end()), 0, None)?.kvs;
    Ok(records.into_iter().filter_map(|record| pd_records::stores::decode(record.value).ok()).collect())
}

pub(super) fn warnings(kv: &Kv, keys: &Keys) -> Result<Vec<String>, KvError> {
    let mut warnings = Vec::new();
    for (range, warning) in [
        (
            KeyRange::single(keys.users()),
            "users, passwords and roles are lost in the switch back, so they will not protect tikv/pd",
        ),
        (
            KeyRange::prefix(keys.global_gc_barriers()),
            "tikv/pd v8.5 ignores global GC barriers; use a newer version or service safe points",
        ),
        (KeyRange::prefix(keys::SERVICE_LIMITS), "tikv/pd v8.5 ignores the service limits of keyspaces"),
        (
            KeyRange::prefix(keys::RESOURCE_GROUP_KEYSPACE_SETTINGS),
            "tikv/pd v8.5 ignores the resource groups of keyspaces",
        ),
    ] {
        if kv.range(&range, 1, None)?.count > 0 {
            warnings.push(warning.to_owned());
        }
    }
    let config = kv.get(&keys.config())?.and_then(|record| serde_json::from_slice(&record.value).ok());
    for kind in conversions::add_scheduler_args(&mut config.unwrap_or_default()) {
        warnings.push(format!("a {kind} scheduler is lost in the switch back; add it again afterwards"));
    }
    Ok(warnings)
}
