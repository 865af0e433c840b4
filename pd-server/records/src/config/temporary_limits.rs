//! Temporary store limits. They are stored among the temporary values of settings, with one entry per store
//! and kind, because each has its own end. A version that does not know these entries ignores them, and keeps
//! them until they expire.

use std::collections::BTreeMap;

use scheduler::LimitKind;

use super::cluster_config::{ClusterConfig, StoreLimit};
use super::record::Temporary;

const PREFIX: &str = "store-limit.";
const ALL_STORES: &str = "all";

/// The name of an entry, such as `store-limit.4.add-peer`. `None` means all stores.
pub(super) fn name(store: Option<u64>, kind: LimitKind) -> String {
    let store = store.map_or_else(|| ALL_STORES.to_owned(), |id| id.to_string());
    format!("{PREFIX}{store}.{kind}")
}

/// Overrides the permanent limits in `config`. The entry of a single store takes precedence over the one for
/// all stores.
pub(super) fn apply(entries: &BTreeMap<String, Temporary>, config: &mut ClusterConfig) {
    let limits = entries.iter().filter_map(|(name, entry)| {
        let (store, kind) = name.strip_prefix(PREFIX)?.split_once('.')?;
        Some((store, LimitKind::of_name(kind)?, entry.value.as_f64()?))
    });
    let schedule = &mut config.schedule;
    for (_, kind, rate) in limits.clone().filter(|(store, ..)| *store == ALL_STORES) {
        for limit in schedule.store_limit.values_mut().chain([&mut schedule.default_store_limit]) {
            set_rate(limit, kind, rate);
        }
    }
    for (store, kind, rate) in limits {
        if let Ok(id) = store.parse::<u64>() {
            set_rate(schedule.store_limit.entry(id).or_insert(schedule.default_store_limit), kind, rate);
        }
    }
}

fn set_rate(limit: &mut StoreLimit, kind: LimitKind, rate: f64) {
    match kind {
        LimitKind::AddPeer => limit.add_peer = rate,
        LimitKind::RemovePeer => limit.remove_peer = rate,
    }
}
