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

/// The first part of each path that tikv/pd up to [`super::NEWEST_VERSION`] writes below the root of a cluster.
const KNOWN_PATHS: &str = "affinity_groups alloc_id cluster config dc-location gc keyspaces leader maintenance member raft \
    region_label replication_mode rule_group rules schedule scheduler_config service_middleware timestamp tso";
/// The same for records that only older versions have used, and that an upgrade leaves behind.
const RETIRED_PATHS: &str = "component encryption_keys local-tso-suffix lta lts namespace";
/// The same for the records of pd-rs, of which a hand-back leaves a few.
const OWN_PATHS: &str = "health lease member_name recovery removed_member staged switch users";
/// The same below `resource_group/`.
const RESOURCE_GROUP_PATHS: &str = "controller keyspace settings states";

/// Whether this record of PD belongs to a feature that pd-rs does not know. Copying it would not keep its effect.
pub(super) fn is_unknown(cluster_id: u64, record: &KeyValue) -> bool {
    let is_among = |path: &[u8], names: &str| {
        let first = path.split(|byte| *byte == b'/').next().unwrap_or_default();
        names.split(' ').any(|name| name.as_bytes() == first)
    };
    // Local TSO has kept a timestamp bound under the name of each data centre.
    if record.lease != 0 || record.key.ends_with(b"/timestamp") {
        return false;
    }
    if let Some(path) = record.key.strip_prefix(b"resource_group/") {
        return !is_among(path, RESOURCE_GROUP_PATHS);
    }
    let path = record.key.strip_prefix(format!("/pd/{cluster_id}/").as_bytes());
    path.is_some_and(|path| {
        ![KNOWN_PATHS, RETIRED_PATHS, OWN_PATHS].iter().any(|names| is_among(path, names))
    })
}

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
    fn only_records_of_pd_can_be_unknown() {
        let unknown = |key: &'static str| is_unknown(7, &KeyValue { key: key.into(), ..Default::default() });
        for key in [
            "/pd/7/raft",
            "/pd/7/rules/70-71",
            "/pd/7/dc-1/timestamp",
            "/pd/7/switch/returned",
            "/pd/8/new",
            "/new",
        ] {
            assert!(!unknown(key), "{key}");
        }
        for key in ["/pd/7/meta_service_groups/a/status", "/pd/7/rules_v2/a", "resource_group/quotas/a"] {
            assert!(unknown(key), "{key}");
        }
    }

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
