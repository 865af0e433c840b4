//! The keys and encodings of PD's state. No other module knows them. [`ClusterKeys`] has those that `pd-ctl`
//! needs, too.
//!
//! The paths are those of tikv/pd, so that tools can read them. Depending on the key, a number is stored as 8
//! bytes big-endian, as lower-case hexadecimal text without padding, or as decimal text.

use std::ops::Range;

use bytes::Bytes;
use formats::ClusterKeys;
pub use formats::KEYSPACES_MAX;

/// The cluster ID: 8 bytes big-endian. This is the only key of PD outside `/pd/{cluster id}`.
pub const CLUSTER_ID: &[u8] = b"/pd/cluster_id";

/// Prefix of the settings of resource groups whose clients use no keyspace.
pub const RESOURCE_GROUP_SETTINGS: &[u8] = b"resource_group/settings/";

/// Prefix of the settings of the resource groups of keyspaces.
pub const RESOURCE_GROUP_KEYSPACE_SETTINGS: &[u8] = b"resource_group/keyspace/settings/";

/// Prefix of the service limits of keyspaces: a JSON number behind the keyspace ID.
pub const SERVICE_LIMITS: &[u8] = b"resource_group/keyspace/service_limits/";

/// Configuration of the clients' resource control: JSON.
pub const RESOURCE_GROUP_CONTROLLER: &[u8] = b"resource_group/controller";

/// Start of the names of staged writes, below the root of a cluster. It sorts after the records that are
/// staged, so a restore from a snapshot file does not give these a later revision than the commit of their
/// change.
pub(crate) const STAGED: &str = "staged/";

const OLD_ETCD: &str = "switch/old_etcd";
const HANDED_BACK: &str = "switch/handed_back";

/// The keys that are reserved for PD itself, in order. Each end is exclusive.
const OWN: [Range<&[u8]>; 2] = [b"/pd/"..b"/pd0", b"resource_group/"..b"resource_group0"];

/// The first key from `start` to `end` (exclusive) that is reserved for PD itself, whether it exists or not.
/// Clients may not write such keys. Without `end`, the range goes to the last key.
pub fn own_in(start: &[u8], end: Option<&[u8]>) -> Option<Bytes> {
    OWN.iter().find_map(|own| {
        let first = start.max(own.start);
        (first < own.end && end.is_none_or(|end| first < end)).then(|| Bytes::copy_from_slice(first))
    })
}

pub fn is_own_key(key: &[u8]) -> bool {
    OWN.iter().any(|own| own.contains(&key))
}

/// Whether a range has only keys that are reserved for PD itself.
pub fn is_own(range: &crate::state::KeyRange) -> bool {
    OWN.iter().any(|own| range.start >= own.start && range.end.as_ref().is_some_and(|end| end <= own.end))
}

/// Root of the global configuration, which TiDB shares with stores and tools. Each setting has one key, with
/// any bytes as value.
pub const GLOBAL_CONFIG: &str = "/global/config";

/// Root of all data about resource groups.
pub const RESOURCE_GROUPS: &str = "resource_group";

/// The transaction safe point, as decimal text. Clients refuse to read older snapshots. TiDB also reads and
/// writes it.
pub const TXN_SAFE_POINT: &[u8] = b"/tidb/store/gcworker/saved_safe_point";

/// The transaction safe point of a keyspace that collects its own garbage: decimal text.
pub fn keyspace_txn_safe_point(keyspace_id: u32) -> Bytes {
    Bytes::from(format!("/keyspaces/tidb/{keyspace_id}/tidb/store/gcworker/saved_safe_point"))
}

/// Prefix of the start timestamps of the oldest transactions, one key for each TiDB server: decimal text.
/// TiDB servers up to v8.5 write them. The name of the server follows the prefix.
pub const MIN_START_TS: &[u8] = b"/tidb/server/minstartts/";

/// The same prefix for the TiDB servers of a keyspace.
pub fn keyspace_min_start_ts(keyspace_id: u32) -> Bytes {
    Bytes::from(format!("/keyspaces/tidb/{keyspace_id}/tidb/server/minstartts/"))
}

/// Prefix of the keys that the TiDB servers of all keyspaces write.
pub const TIDB_KEYSPACES: &[u8] = b"/keyspaces/tidb/";

/// The keyspace of a key below [`keyspace_min_start_ts`].
pub fn keyspace_of_min_start_ts(key: &[u8]) -> Option<u32> {
    let (keyspace_id, _) = keyspace_after(TIDB_KEYSPACES, key)?;
    key.starts_with(&keyspace_min_start_ts(keyspace_id)).then_some(keyspace_id)
}

/// The keyspace ID that follows `prefix` in a key, and the rest of the key after the next slash.
pub fn keyspace_after<'a>(prefix: &[u8], key: &'a [u8]) -> Option<(u32, &'a [u8])> {
    let mut parts = key.strip_prefix(prefix)?.splitn(2, |byte| *byte == b'/');
    Some((std::str::from_utf8(parts.next()?).ok()?.parse().ok()?, parts.next()?))
}

/// Whether a TiDB server holds its server ID with this key, in any keyspace.
pub(crate) fn is_tidb_server_id(key: &[u8]) -> bool {
    let directory = key.iter().rposition(|byte| *byte == b'/').map(|end| &key[..end]);
    directory.is_some_and(|directory| directory.ends_with(b"/tidb/server_id"))
}

/// The settings of a resource group: protobuf `ResourceGroup`. `None` stands for clients that use no
/// keyspace.
pub fn resource_group_settings(keyspace_id: Option<u32>, name: &str) -> Bytes {
    resource_group("settings", keyspace_id, name)
}

/// The total consumption of a resource group: JSON. tikv/pd also stores the tokens of the group there.
pub fn resource_group_states(keyspace_id: Option<u32>, name: &str) -> Bytes {
    resource_group("states", keyspace_id, name)
}

fn resource_group(kind: &str, keyspace_id: Option<u32>, name: &str) -> Bytes {
    Bytes::from(match keyspace_id {
        Some(id) => format!("{RESOURCE_GROUPS}/keyspace/{kind}/{id}/{name}"),
        None => format!("{RESOURCE_GROUPS}/{kind}/{name}"),
    })
}

pub fn service_limit(keyspace_id: u32) -> Bytes {
    [SERVICE_LIMITS, keyspace_id.to_string().as_bytes()].concat().into()
}

/// The keyspace and the name of the resource group whose settings have this key.
pub fn resource_group_of(key: &[u8]) -> Option<(Option<u32>, String)> {
    let text = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(str::to_owned);
    if let Some(name) = key.strip_prefix(RESOURCE_GROUP_SETTINGS) {
        return Some((None, text(name)?));
    }
    let (keyspace_id, name) = keyspace_after(RESOURCE_GROUP_KEYSPACE_SETTINGS, key)?;
    Some((Some(keyspace_id), text(name)?))
}

/// True for records of current and removed members, and of a recovery, in any cluster.
pub(crate) fn is_about_members(key: &[u8]) -> bool {
    let roots: [&[u8]; 3] = [b"member/", b"removed_member/", b"recovery/"];
    path(key).is_some_and(|path| roots.iter().any(|root| path.starts_with(root)))
}

/// True for the replicated configuration, its record, limits of calls, and the users, in any cluster. Also
/// true for the cluster ID, which is needed to find them.
pub(crate) fn is_about_config(key: &[u8]) -> bool {
    let known: [&[u8]; 4] = [b"config", b"config/record", b"service_middleware", b"users"];
    key == CLUSTER_ID || path(key).is_some_and(|path| known.contains(&path))
}

/// True for the records that decide the [`crate::state::Phase`], in any cluster.
pub(crate) fn is_about_phase(key: &[u8]) -> bool {
    path(key).is_some_and(|path| path == OLD_ETCD.as_bytes() || path == HANDED_BACK.as_bytes())
}

/// True for the records of stores, their weights, placement rules, label rules and affinity groups, in any
/// cluster.
pub fn is_about_placement(key: &[u8]) -> bool {
    let starts =
        ["raft/s/", "schedule/store_weight/", "rules/", "rule_group/", "region_label/", "affinity_groups/"];
    path(key).is_some_and(|path| starts.iter().any(|start| path.starts_with(start.as_bytes())))
}

/// The part of a key after the root of its cluster.
fn path(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(b"/pd/").and_then(|rest| rest.splitn(2, |byte| *byte == b'/').nth(1))
}

/// The keys under the root of one cluster, `/pd/{cluster id}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    shared: ClusterKeys,
}

impl Keys {
    pub fn new(cluster_id: u64) -> Self {
        Self { shared: ClusterKeys::new(cluster_id) }
    }

    /// Prefix of all keys of the cluster.
    pub fn root(&self) -> Bytes {
        self.under("")
    }

    /// End of the reserved window of IDs, which is the last ID that may be allocated: 8 bytes big-endian.
    pub fn alloc_id(&self) -> Bytes {
        self.shared.alloc_id().into()
    }

    /// Upper bound of timestamps, in nanoseconds of wall time: 8 bytes big-endian.
    pub fn timestamp(&self) -> Bytes {
        self.shared.timestamp().into()
    }

    /// The record of the cluster: protobuf `metapb.Cluster`. It exists once the cluster is bootstrapped.
    pub fn cluster(&self) -> Bytes {
        self.shared.cluster().into()
    }

    /// When the cluster was bootstrapped, in nanoseconds of wall time: 8 bytes big-endian.
    pub fn bootstrap_time(&self) -> Bytes {
        self.under("raft/status/raft_bootstrap_time")
    }

    /// A store's record, protobuf `metapb.Store`.
    pub fn store(&self, store_id: u64) -> Bytes {
        self.shared.store(store_id).into()
    }

    /// Prefix of the stores' records. The range ends before [`Keys::stores_end`].
    pub fn stores(&self) -> Bytes {
        self.under("raft/s/")
    }

    /// End (exclusive) of the stores' records.
    pub fn stores_end(&self) -> Bytes {
        self.under("raft/s0")
    }

    /// The leader weight of a store: a decimal number as text.
    pub fn store_leader_weight(&self, store_id: u64) -> Bytes {
        self.under(&format!("schedule/store_weight/{store_id:020}/leader"))
    }

    /// The Region weight of a store: a decimal number as text.
    pub fn store_region_weight(&self, store_id: u64) -> Bytes {
        self.under(&format!("schedule/store_weight/{store_id:020}/region"))
    }

    pub fn scheduler_config(&self, name: &str) -> Bytes {
        self.under(&format!("scheduler_config/{name}"))
    }

    pub fn regions(&self) -> Bytes {
        self.under("raft/r/")
    }

    /// The record of a Region: protobuf `metapb.Region`. Only Bootstrap writes it.
    pub fn region(&self, region_id: u64) -> Bytes {
        self.under(&format!("raft/r/{region_id:020}"))
    }

    /// The smallest resolved timestamp of all stores: hexadecimal text.
    pub fn min_resolved_ts(&self) -> Bytes {
        self.under("raft/min_resolved_ts")
    }

    /// A timestamp that is stored for clients outside the cluster: hexadecimal text.
    pub fn external_timestamp(&self) -> Bytes {
        self.under("raft/external_timestamp")
    }

    /// Exists while a tool restores the cluster from snapshots of its disks. The value does not matter.
    pub fn snapshot_recovering(&self) -> Bytes {
        self.under("cluster/markers/snapshot-recovering")
    }

    /// Exists while a tool restores the cluster to a point in time. The value does not matter.
    pub fn pitr_restore_mode(&self) -> Bytes {
        self.under("cluster/markers/pitr-restore-mode")
    }

    /// Name of the running maintenance task: `{type}/{id}`. It does not exist while none runs.
    pub fn maintenance_lock(&self) -> Bytes {
        self.under("maintenance/maintenance_lock")
    }

    /// The running maintenance task of a type: JSON.
    pub fn maintenance_task(&self, kind: &str) -> Bytes {
        self.under(&format!("maintenance/{kind}"))
    }

    /// A record of the leader about the health of the cluster, or the prefix of several. tikv/pd does not
    /// have these keys.
    pub fn health(&self, name: &str) -> Bytes {
        self.under(&format!("health/{name}"))
    }

    /// Mutes of health checks: JSON. It does not exist while nothing is muted.
    pub fn health_mutes(&self) -> Bytes {
        self.health("mutes")
    }

    /// Users with the hashes of their passwords, and roles with their permissions: JSON. tikv/pd does not
    /// have this key, because etcd keeps them elsewhere.
    pub fn users(&self) -> Bytes {
        self.under("users")
    }

    /// Limits of calls and the switch of the audit log: JSON.
    pub fn service_middleware(&self) -> Bytes {
        self.under("service_middleware")
    }

    /// The replicated configuration: JSON.
    pub fn config(&self) -> Bytes {
        self.shared.config().into()
    }

    /// The author and time of each configuration item's last change, and temporary values: JSON. tikv/pd does
    /// not have this key.
    pub fn config_record(&self) -> Bytes {
        self.under("config/record")
    }

    /// End (exclusive) of the configuration and its record. The range starts at [`Keys::config`].
    pub fn config_end(&self) -> Bytes {
        self.under("config0")
    }

    /// How Regions replicate between two data centres: JSON. It exists while the replication mode is
    /// `dr-auto-sync`.
    pub fn dr_auto_sync(&self) -> Bytes {
        self.under("replication_mode/dr-auto-sync")
    }

    /// The GC safe point: hexadecimal text.
    pub fn gc_safe_point(&self) -> Bytes {
        self.under("gc/safe_point")
    }

    /// The permit by which this group has replaced the members of a tikv/pd: protobuf `Permit`. tikv/pd
    /// does not have the keys below `switch/`.
    pub fn switch_permit(&self) -> Bytes {
        self.under(proto::PERMIT_PATH)
    }

    /// Exists while the etcd of the replaced tikv/pd still serves clients. It has the revision of the fence
    /// there: decimal text.
    pub fn old_etcd(&self) -> Bytes {
        self.under(OLD_ETCD)
    }

    /// The members of that tikv/pd that may still run, and the revision of the fence: protobuf. It does not
    /// exist once all are replaced or gone.
    pub fn old_members(&self) -> Bytes {
        self.under("switch/old_members")
    }

    /// Exists once this group has stopped for good: JSON [`formats::HandedBack`].
    pub fn handed_back(&self) -> Bytes {
        self.under(HANDED_BACK)
    }

    /// Exists in a group that has begun with the records of a lost one: JSON [`crate::restore::Recovery`].
    pub fn recovery(&self) -> Bytes {
        self.under("recovery/start")
    }

    /// Exists in such a group until a store has reported to it. It has the end of the survivor's log as JSON,
    /// and is empty if there was no survivor.
    pub fn provisional(&self) -> Bytes {
        self.under("recovery/provisional")
    }

    /// Only in the snapshot of a survivor: prefix of the keys that have a lease. Each record is a protobuf
    /// `KeyValue`.
    pub(crate) fn leased_keys(&self) -> Bytes {
        self.under("recovery/leased/")
    }

    /// Prefix of the records of the lost group's members. Their IDs follow it.
    pub fn former_members(&self) -> Bytes {
        self.under("recovery/member/")
    }

    /// The key under which a snapshot keeps this record, if it is that of a member.
    pub(crate) fn as_former_member(&self, key: &[u8]) -> Option<Vec<u8>> {
        let id = key.strip_prefix(self.members().as_ref()).filter(|id| !id.contains(&b'/'))?;
        Some([&self.former_members(), id].concat())
    }

    /// Prefix of the records of clients' leases. tikv/pd does not have these keys, because etcd keeps its
    /// leases elsewhere.
    pub fn leases(&self) -> Bytes {
        self.under("lease/")
    }

    /// The record of a client's lease: its time to live in seconds, as decimal text. The path has the ID in
    /// hexadecimal, as etcd's tools show it.
    pub fn lease(&self, id: i64) -> Bytes {
        self.under(&format!("lease/{id:016x}"))
    }

    /// The ID in the path of a lease's record.
    pub fn lease_id(&self, key: &[u8]) -> Option<i64> {
        let id = std::str::from_utf8(key.strip_prefix(self.leases().as_ref())?).ok()?;
        u64::from_str_radix(id, 16).ok().map(u64::cast_signed)
    }

    pub fn service_safe_points(&self) -> Bytes {
        self.under("gc/safe_point/service/")
    }

    /// The safe point of a service: JSON.
    pub fn service_safe_point(&self, service_id: &str) -> Bytes {
        self.under(&format!("gc/safe_point/service/{service_id}"))
    }

    /// Prefix of the barriers that hold back the garbage collection of all keyspaces.
    pub fn global_gc_barriers(&self) -> Bytes {
        self.under("gc/global_gc_barriers/")
    }

    /// A barrier that holds back the garbage collection of all keyspaces: JSON.
    pub fn global_gc_barrier(&self, barrier_id: &str) -> Bytes {
        self.under(&format!("gc/global_gc_barriers/{barrier_id}"))
    }

    /// The GC safe point of a keyspace that collects its own garbage: JSON.
    pub fn keyspace_gc_safe_point(&self, keyspace_id: u32) -> Bytes {
        self.under(&format!("keyspaces/gc_safe_point/{keyspace_id:08}"))
    }

    /// Prefix of the safe points of the services of all keyspaces.
    pub fn service_safe_points_of_keyspaces(&self) -> Bytes {
        self.under("keyspaces/service_safe_point/")
    }

    /// Prefix of the service safe points of a keyspace that collects its own garbage.
    pub fn keyspace_service_safe_points(&self, keyspace_id: u32) -> Bytes {
        self.under(&format!("keyspaces/service_safe_point/{keyspace_id:08}/"))
    }

    /// The safe point of a service in a keyspace that collects its own garbage: JSON.
    pub fn keyspace_service_safe_point(&self, keyspace_id: u32, service_id: &str) -> Bytes {
        self.under(&format!("keyspaces/service_safe_point/{keyspace_id:08}/{service_id}"))
    }

    /// The last ID that was given to a keyspace: 8 bytes big-endian.
    pub fn keyspace_alloc_id(&self) -> Bytes {
        self.shared.keyspace_alloc_id().into()
    }

    pub fn keyspace_metas(&self) -> Bytes {
        self.under("keyspaces/meta/")
    }

    /// A keyspace's record, protobuf `keyspacepb.KeyspaceMeta`.
    pub fn keyspace_meta(&self, keyspace_id: u32) -> Bytes {
        self.under(&format!("keyspaces/meta/{keyspace_id:08}"))
    }

    /// The ID of the keyspace with this name: decimal text.
    pub fn keyspace_id(&self, name: &str) -> Bytes {
        self.under(&format!("keyspaces/id/{name}"))
    }

    /// A rule that labels a range of keys: JSON.
    pub fn region_label(&self, rule_id: &str) -> Bytes {
        self.under(&format!("region_label/{rule_id}"))
    }

    /// The stores of an affinity group: JSON. A label rule has its key ranges.
    pub fn affinity_group(&self, group_id: &str) -> Bytes {
        self.under(&format!("affinity_groups/{group_id}"))
    }

    /// Prefix of the placement rules. Each is a JSON record. Its name is the hexadecimal names of group and
    /// rule, joined by a minus sign.
    pub fn placement_rules(&self) -> Bytes {
        self.under("rules/")
    }

    /// End (exclusive) of the placement rules. The range from [`Keys::rule_groups`] on has the rules and
    /// their groups.
    pub fn placement_rules_end(&self) -> Bytes {
        self.under("rules0")
    }

    /// A placement rule: JSON.
    pub fn placement_rule(&self, group_id: &str, id: &str) -> Bytes {
        self.under(&format!("rules/{}-{}", hex::encode(group_id), hex::encode(id)))
    }

    /// The default placement rule of every cluster: group `pd`, rule `default`.
    pub fn default_placement_rule(&self) -> Bytes {
        self.placement_rule("pd", "default")
    }

    pub fn rule_groups(&self) -> Bytes {
        self.under("rule_group/")
    }

    /// Index and override of a group of placement rules: JSON. A group without both has no record.
    pub fn rule_group(&self, group_id: &str) -> Bytes {
        self.under(&format!("rule_group/{group_id}"))
    }

    /// Prefix of the parts of a large change of placement rules. They exist only until the change is
    /// complete.
    pub fn staged_placement_rules(&self) -> Bytes {
        self.under(&format!("{STAGED}rules/"))
    }

    /// The same for label rules and affinity groups.
    pub fn staged_region_labels(&self) -> Bytes {
        self.under(&format!("{STAGED}region_label/"))
    }

    /// The record of the leader: protobuf `pdpb.Member`. Each new leader writes it.
    pub fn leader(&self) -> Bytes {
        self.under("leader")
    }

    /// The record of a member: protobuf `pdpb.Member` with name, ID, peer and client URLs.
    pub fn member(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}"))
    }

    /// Prefix of all data about members. The range ends before [`Keys::members_end`].
    pub fn members(&self) -> Bytes {
        self.under("member/")
    }

    /// The ID of the member with this name: decimal text. tikv/pd does not have this key. A new member writes
    /// it only if it does not exist, so that a name has one owner.
    pub fn member_name(&self, name: &str) -> Bytes {
        self.under(&format!("member_name/{name}"))
    }

    /// End (exclusive) of all data about members.
    pub fn members_end(&self) -> Bytes {
        self.under("member0")
    }

    /// Whether a record holds only for this group of members, such as the members themselves and the leases
    /// of clients. A new group that takes over the cluster must not copy it.
    pub fn is_of_this_group(&self, key: &[u8]) -> bool {
        let roots = [
            self.members(),
            self.member_name(""),
            self.removed_members(),
            self.leases(),
            self.under("recovery/"),
            self.under("switch/"),
        ];
        key == CLUSTER_ID || key == self.leader() || roots.iter().any(|root| key.starts_with(root))
    }

    /// The ID of the voter with which a member is swapping places: decimal text. tikv/pd does not have this
    /// key.
    pub fn member_replaces(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/replaces"))
    }

    /// The version of a member's program: text.
    pub fn member_binary_version(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/binary_version"))
    }

    /// The directory of a member's program: text.
    pub fn member_deploy_path(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/deploy_path"))
    }

    /// The commit that a member's program was built from: text.
    pub fn member_git_hash(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/git_hash"))
    }

    /// Version and build of a member's program: text. tikv/pd does not have this key.
    pub fn member_program_version(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/program_version"))
    }

    /// The incarnation of a member, which identifies its data directory: text. tikv/pd does not have this
    /// key.
    pub fn member_incarnation(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/incarnation"))
    }

    /// The priority of a member as leader: decimal text, can be negative. 0 if it does not exist. The path is
    /// tikv/pd's.
    pub fn member_leader_priority(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/leader_priority"))
    }

    /// Prefix of the other keys about a member. It begins with the key of the member's record.
    pub fn member_facts(&self, member_id: u64) -> Bytes {
        self.under(&format!("member/{member_id}/"))
    }

    /// The record of a removed member: protobuf `pdpb.Member` with its last known data.
    pub fn removed_member(&self, member_id: u64) -> Bytes {
        self.under(&format!("removed_member/{member_id}"))
    }

    /// Prefix of the records of removed members. The range ends before [`Keys::removed_members_end`].
    pub fn removed_members(&self) -> Bytes {
        self.under("removed_member/")
    }

    /// End (exclusive) of the records of removed members.
    pub fn removed_members_end(&self) -> Bytes {
        self.under("removed_member0")
    }

    fn under(&self, path: &str) -> Bytes {
        self.shared.under(path).into()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("value is not {expected}: {found}")]
pub struct DecodeError {
    pub expected: &'static str,
    /// The start of the value, in hexadecimal.
    pub found: String,
}

pub fn encode_be(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub fn decode_be(value: &[u8]) -> Result<u64, DecodeError> {
    let bytes = value.try_into().map_err(|_| wrong("a big-endian number of 8 bytes", value))?;
    Ok(u64::from_be_bytes(bytes))
}

pub fn encode_hex(number: u64) -> Bytes {
    Bytes::from(format!("{number:x}"))
}

pub fn decode_hex(value: &[u8]) -> Result<u64, DecodeError> {
    let strict = value.iter().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    std::str::from_utf8(value)
        .ok()
        .filter(|_| strict)
        .and_then(|text| u64::from_str_radix(text, 16).ok())
        .ok_or_else(|| wrong("a hexadecimal number", value))
}

pub fn encode_decimal(number: u64) -> Bytes {
    Bytes::from(number.to_string())
}

pub fn decode_decimal(value: &[u8]) -> Result<u64, DecodeError> {
    let strict = value.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(value)
        .ok()
        .filter(|_| strict)
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| wrong("a decimal number", value))
}

fn wrong(expected: &'static str, value: &[u8]) -> DecodeError {
    // Enough to recognise the value, and short enough for a log line.
    const SHOWN_BYTES: usize = 32;
    DecodeError { expected, found: hex::encode(&value[..value.len().min(SHOWN_BYTES)]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_those_of_tikv_pd() {
        let keys = Keys::new(7_711_470_341_570_131_228);
        let table: &[(Bytes, &str)] = &[
            (keys.alloc_id(), "/pd/7711470341570131228/alloc_id"),
            (keys.timestamp(), "/pd/7711470341570131228/timestamp"),
            (keys.cluster(), "/pd/7711470341570131228/raft"),
            (keys.bootstrap_time(), "/pd/7711470341570131228/raft/status/raft_bootstrap_time"),
            (keys.store(4), "/pd/7711470341570131228/raft/s/00000000000000000004"),
            (keys.store(u64::MAX), "/pd/7711470341570131228/raft/s/18446744073709551615"),
            (keys.region(100), "/pd/7711470341570131228/raft/r/00000000000000000100"),
            (keys.min_resolved_ts(), "/pd/7711470341570131228/raft/min_resolved_ts"),
            (keys.external_timestamp(), "/pd/7711470341570131228/raft/external_timestamp"),
            (keys.health_mutes(), "/pd/7711470341570131228/health/mutes"),
            (keys.snapshot_recovering(), "/pd/7711470341570131228/cluster/markers/snapshot-recovering"),
            (keys.pitr_restore_mode(), "/pd/7711470341570131228/cluster/markers/pitr-restore-mode"),
            (keys.maintenance_lock(), "/pd/7711470341570131228/maintenance/maintenance_lock"),
            (keys.maintenance_task("upgrade"), "/pd/7711470341570131228/maintenance/upgrade"),
            (keys.config(), "/pd/7711470341570131228/config"),
            (keys.config_record(), "/pd/7711470341570131228/config/record"),
            (keys.users(), "/pd/7711470341570131228/users"),
            (keys.service_middleware(), "/pd/7711470341570131228/service_middleware"),
            (keys.gc_safe_point(), "/pd/7711470341570131228/gc/safe_point"),
            (keys.service_safe_point("br"), "/pd/7711470341570131228/gc/safe_point/service/br"),
            (keys.global_gc_barrier("b"), "/pd/7711470341570131228/gc/global_gc_barriers/b"),
            (keys.keyspace_gc_safe_point(7), "/pd/7711470341570131228/keyspaces/gc_safe_point/00000007"),
            (
                keys.keyspace_service_safe_point(7, "br"),
                "/pd/7711470341570131228/keyspaces/service_safe_point/00000007/br",
            ),
            (keyspace_txn_safe_point(7), "/keyspaces/tidb/7/tidb/store/gcworker/saved_safe_point"),
            (keyspace_min_start_ts(7), "/keyspaces/tidb/7/tidb/server/minstartts/"),
            (keys.keyspace_alloc_id(), "/pd/7711470341570131228/keyspaces/alloc_id"),
            (keys.keyspace_meta(0), "/pd/7711470341570131228/keyspaces/meta/00000000"),
            (keys.keyspace_id("DEFAULT"), "/pd/7711470341570131228/keyspaces/id/DEFAULT"),
            (keys.region_label("keyspaces/0"), "/pd/7711470341570131228/region_label/keyspaces/0"),
            (keys.affinity_group("_tidb_t_7"), "/pd/7711470341570131228/affinity_groups/_tidb_t_7"),
            (keys.default_placement_rule(), "/pd/7711470341570131228/rules/7064-64656661756c74"),
            (keys.rule_group("TiDB_DDL_1"), "/pd/7711470341570131228/rule_group/TiDB_DDL_1"),
            (keys.leader(), "/pd/7711470341570131228/leader"),
            (keys.member(9), "/pd/7711470341570131228/member/9"),
            (keys.member_name("pd-1"), "/pd/7711470341570131228/member_name/pd-1"),
            (keys.member_binary_version(9), "/pd/7711470341570131228/member/9/binary_version"),
            (keys.member_deploy_path(9), "/pd/7711470341570131228/member/9/deploy_path"),
            (keys.member_git_hash(9), "/pd/7711470341570131228/member/9/git_hash"),
            (keys.member_program_version(9), "/pd/7711470341570131228/member/9/program_version"),
            (keys.member_incarnation(9), "/pd/7711470341570131228/member/9/incarnation"),
            (keys.member_leader_priority(9), "/pd/7711470341570131228/member/9/leader_priority"),
            (keys.removed_member(9), "/pd/7711470341570131228/removed_member/9"),
            (keys.lease(0x50a), "/pd/7711470341570131228/lease/000000000000050a"),
        ];
        for (key, path) in table {
            assert_eq!(key, path.as_bytes());
        }
    }

    #[test]
    fn keys_of_resource_groups_name_keyspace_and_group() {
        for (keyspace_id, key) in
            [(None, "resource_group/settings/rg1"), (Some(7), "resource_group/keyspace/settings/7/rg1")]
        {
            assert_eq!(resource_group_settings(keyspace_id, "rg1"), key);
            assert_eq!(resource_group_of(key.as_bytes()), Some((keyspace_id, "rg1".into())));
        }
        assert_eq!(resource_group_states(Some(7), "rg1"), "resource_group/keyspace/states/7/rg1");
        for other in [RESOURCE_GROUP_CONTROLLER, b"resource_group/keyspace/settings/x/rg1"] {
            assert_eq!(resource_group_of(other), None);
        }
        assert_eq!(service_limit(7), "resource_group/keyspace/service_limits/7");
        let server = [&keyspace_min_start_ts(7)[..], b"tidb-0"].concat();
        assert_eq!(keyspace_of_min_start_ts(&server), Some(7));
        assert_eq!(keyspace_of_min_start_ts(&keyspace_txn_safe_point(7)), None);
    }

    #[test]
    fn reserved_keys_are_recognized() {
        let keys = Keys::new(7);
        let between = |start: &[u8], end: &[u8]| own_in(start, Some(end));
        let single = |key: &[u8]| between(key, &[key, &[0]].concat());
        for own in [keys.timestamp(), Bytes::from_static(CLUSTER_ID), "/pd/77/alloc_id".into(), "/pd/".into()]
        {
            assert_eq!(single(&own), Some(own));
        }
        for foreign in [&b"/pd"[..], b"/pd0", b"/pdf/1", b"resource_groups", TXN_SAFE_POINT, b"/a/1"] {
            assert_eq!(single(foreign), None, "{foreign:?}");
        }
        assert_eq!(between(b"/z", b"z").as_deref(), Some(&b"resource_group/"[..]));
        assert_eq!(single(RESOURCE_GROUP_CONTROLLER).as_deref(), Some(RESOURCE_GROUP_CONTROLLER));
        assert_eq!(own_in(b"", None).as_deref(), Some(&b"/pd/"[..]));
        assert_eq!(between(b"/pd/8", b"/z").as_deref(), Some(&b"/pd/8"[..]));
        assert_eq!(
            (between(b"/a", b"/pd/"), between(b"/pd0", b"/z"), between(b"/pd/z", b"/")),
            (None, None, None)
        );
    }

    #[test]
    fn keys_of_members_are_recognized() {
        let keys = Keys::new(u64::MAX);
        for about in
            [keys.member(1), keys.member_leader_priority(1), keys.removed_member(1), keys.provisional()]
        {
            assert!(is_about_members(&about), "{about:?}");
        }
        for other in
            [keys.leader(), keys.store(1), "/pd/member/1".into(), "/pd/1/members".into(), Bytes::new()]
        {
            assert!(!is_about_members(&other), "{other:?}");
        }
    }

    #[test]
    fn keys_of_the_configuration_are_recognized() {
        let keys = Keys::new(u64::MAX);
        for about in [keys.config(), keys.config_record(), keys.users(), Bytes::from_static(CLUSTER_ID)] {
            assert!(is_about_config(&about), "{about:?}");
        }
        for other in [keys.config_end(), keys.store(1), "/pd/config".into(), "/pd/1/config/x".into()] {
            assert!(!is_about_config(&other), "{other:?}");
        }
    }

    #[test]
    fn ranges_hold_their_records_and_nothing_else() {
        let keys = Keys::new(1);
        for id in [0, 1, u64::MAX] {
            assert!(keys.stores() <= keys.store(id) && keys.store(id) < keys.stores_end());
            assert!(keys.members() <= keys.member(id) && keys.member(id) < keys.members_end());
            assert!(keys.member_facts(id) < keys.member_incarnation(id));
            let removed = keys.removed_member(id);
            assert!(keys.removed_members() <= removed && removed < keys.removed_members_end());
        }
        assert!(keys.bootstrap_time() > keys.stores_end(), "the bootstrap time is no store");
        assert!(keys.region(1) < keys.stores());
    }

    #[test]
    fn another_group_of_the_cluster_has_its_own_members() {
        let keys = Keys::new(1);
        for own in [
            keys.leader(),
            keys.member_name("a"),
            keys.member_incarnation(1),
            keys.removed_member(1),
            keys.lease(1),
        ] {
            assert!(keys.is_of_this_group(&own), "{own:?}");
        }
        for shared in [keys.alloc_id(), keys.store(1), keys.config(), Bytes::from_static(TXN_SAFE_POINT)] {
            assert!(!keys.is_of_this_group(&shared), "{shared:?}");
        }
    }

    #[test]
    fn the_key_of_a_lease_has_its_id() {
        let keys = Keys::new(1);
        for id in [1, i64::MAX, i64::MIN, -1] {
            assert_eq!(keys.lease_id(&keys.lease(id)), Some(id));
        }
        assert_eq!((keys.lease_id(&keys.leases()), keys.lease_id(&keys.leader())), (None, None));
    }

    #[test]
    fn numbers_survive_each_encoding() {
        for number in [0, 1, 255, 1_000, 0x0102_0304_0506_0708, u64::MAX] {
            assert_eq!(decode_be(&encode_be(number)), Ok(number));
            assert_eq!(decode_hex(&encode_hex(number)), Ok(number));
            assert_eq!(decode_decimal(&encode_decimal(number)), Ok(number));
        }
        assert_eq!(encode_be(0x0102_0304_0506_0708), vec![1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(encode_hex(0xabc), "abc");
        assert_eq!(encode_decimal(42), "42");
    }

    #[test]
    fn other_forms_are_rejected() {
        for value in [&b""[..], b"1234567", b"123456789"] {
            assert!(decode_be(value).is_err(), "{value:?}");
        }
        for value in [&b""[..], b"0x1", b"AB", b"+1", b" 1", b"11112222333344445"] {
            assert!(decode_hex(value).is_err(), "{value:?}");
        }
        for value in [&b""[..], b"-1", b"+1", b"1 ", b"18446744073709551616", b"\xff"] {
            assert!(decode_decimal(value).is_err(), "{value:?}");
        }
        let error = decode_be(b"ab").unwrap_err();
        assert_eq!(error.to_string(), "value is not a big-endian number of 8 bytes: 6162");
    }
}
