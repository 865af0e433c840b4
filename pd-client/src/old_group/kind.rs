//! Kinds of records in the state of a tikv/pd, and whether a take-over copies them.

use proto::mvccpb::KeyValue;

/// A kind of records.
#[derive(Debug, PartialEq, Eq)]
pub struct Kind {
    /// The name of these records in messages.
    pub name: &'static str,
    /// Why a take-over does not copy these records. `None` if it does.
    pub left_out: Option<&'static str>,
    /// Key prefixes. A prefix below the root of the cluster begins with `{}`, which stands for
    /// `/pd/{cluster ID}/`.
    starts: &'static [&'static str],
}

/// All kinds. The first one that fits a key counts.
pub static KINDS: [Kind; 16] = [
    left("records with a lease", "These are tikv/pd's own.", &[]),
    left(
        "members and leader",
        "The new group has its own.",
        &["{}leader", "{}member/", "{}dc-location/", "{}switch/"],
    ),
    left("Regions in etcd", "The leader of the old group knows them better.", &["{}raft/r/"]),
    taken("cluster ID, bounds of IDs and timestamps", &["/pd/cluster_id", "{}alloc_id", "{}timestamp"]),
    taken("stores", &["{}raft/s/", "{}schedule/store_weight/"]),
    taken("cluster", &["{}raft"]),
    taken("configuration", &["{}config", "{}service_middleware", "{}replication_mode/"]),
    taken("schedulers", &["{}scheduler_config/"]),
    taken("placement rules", &["{}rule"]),
    taken("Region labels", &["{}region_label/", "{}affinity_groups/"]),
    taken(
        "safe points",
        &[
            "{}gc/",
            "{}keyspaces/gc_safe_point/",
            "{}keyspaces/service_safe_point/",
            "/tidb/store/gcworker/saved_safe_point",
        ],
    ),
    taken("keyspaces", &["{}keyspaces/"]),
    taken("resource groups", &["resource_group/"]),
    taken("encryption keys, for the way back", &[super::ENCRYPTION_KEYS]),
    taken("other records of PD", &["/pd/", "/global/config/"]),
    taken("keys of other programs", &[""]),
];

const fn taken(name: &'static str, starts: &'static [&'static str]) -> Kind {
    Kind { name, left_out: None, starts }
}

const fn left(name: &'static str, reason: &'static str, starts: &'static [&'static str]) -> Kind {
    Kind { name, left_out: Some(reason), starts }
}

impl Kind {
    /// The kind of a record in the state of the cluster with this ID.
    pub fn of(cluster_id: u64, record: &KeyValue) -> &'static Kind {
        let [leased, .., other] = &KINDS;
        if record.lease != 0 {
            return leased;
        }
        let root = format!("/pd/{cluster_id}/");
        let below_root = record.key.strip_prefix(root.as_bytes());
        let fits = |start: &&str| match start.strip_prefix("{}") {
            Some(start) => below_root.is_some_and(|path| path.starts_with(start.as_bytes())),
            None => record.key.starts_with(start.as_bytes()),
        };
        KINDS.iter().find(|kind| kind.starts.iter().any(fits)).unwrap_or(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_its_kind() {
        let kind = |key: &str, lease| {
            let record = KeyValue { key: key.as_bytes().to_vec().into(), lease, ..Default::default() };
            Kind::of(7, &record).name
        };
        for (key, name) in [
            ("/pd/cluster_id", "cluster ID, bounds of IDs and timestamps"),
            ("/pd/7/timestamp", "cluster ID, bounds of IDs and timestamps"),
            ("/pd/7/leader", "members and leader"),
            ("/pd/7/member/3/binary_version", "members and leader"),
            ("/pd/7/raft", "cluster"),
            ("/pd/7/raft/min_resolved_ts", "cluster"),
            ("/pd/7/raft/s/00000000000000000004", "stores"),
            ("/pd/7/raft/r/00000000000000000002", "Regions in etcd"),
            ("/pd/7/rules/7064-64656661756c74", "placement rules"),
            ("/pd/7/rule_group/pd", "placement rules"),
            ("/pd/7/affinity_groups/_tidb_t_7", "Region labels"),
            ("/pd/7/gc/safe_point/service/br", "safe points"),
            ("/pd/7/keyspaces/meta/00000000", "keyspaces"),
            ("/pd/7/maintenance/maintenance_lock", "other records of PD"),
            ("encryption_keys", "encryption keys, for the way back"),
            ("/pd/8/leader", "other records of PD"),
            ("/tidb/ddl/global_schema_version", "keys of other programs"),
        ] {
            assert_eq!(kind(key, 0), name, "{key}");
            assert_eq!(kind(key, 9), "records with a lease", "{key}");
        }
    }
}
