//! The role that each gRPC call, HTTP route, page and range of keys needs. This is the only place that says it.

use http::{Method, Uri};
use pd_kv::keys::{Keys, own_in};
use pd_kv::state::KeyRange;

use super::CallerRole;

/// The access that a request requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Probes and logins are open to everybody.
    Nothing,
    Role(CallerRole),
    /// Any role or permission is admitted. The keys in the request are checked later ([`for_keys`]).
    Keys,
    /// The role `operate`, or a permission to write keys.
    Writes,
    /// Open to everybody, but only for keys that the role `operate` may use.
    OpenKeys,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    Read,
    Write,
}

const NOTHING: Need = Need::Nothing;
const KEYS: Need = Need::Keys;
const WRITES: Need = Need::Writes;
const READ: Need = Need::Role(CallerRole::Read);
const OPERATE: Need = Need::Role(CallerRole::Operate);
const ADMIN: Need = Need::Role(CallerRole::Admin);
const STORE: Need = Need::Role(CallerRole::Store);
const MEMBER: Need = Need::Role(CallerRole::Member);

/// All served gRPC calls, sorted by path.
#[rustfmt::skip]
pub const CALLS: &[(&str, Need)] = &[
    ("/diagnosticspb.Diagnostics/search_log", READ),
    ("/diagnosticspb.Diagnostics/server_info", READ),
    ("/etcdserverpb.Auth/AuthDisable", ADMIN),
    ("/etcdserverpb.Auth/AuthEnable", ADMIN),
    ("/etcdserverpb.Auth/AuthStatus", ADMIN),
    ("/etcdserverpb.Auth/Authenticate", NOTHING),
    ("/etcdserverpb.Auth/RoleAdd", ADMIN),
    ("/etcdserverpb.Auth/RoleDelete", ADMIN),
    ("/etcdserverpb.Auth/RoleGet", ADMIN),
    ("/etcdserverpb.Auth/RoleGrantPermission", ADMIN),
    ("/etcdserverpb.Auth/RoleList", ADMIN),
    ("/etcdserverpb.Auth/RoleRevokePermission", ADMIN),
    ("/etcdserverpb.Auth/UserAdd", ADMIN),
    ("/etcdserverpb.Auth/UserChangePassword", ADMIN),
    ("/etcdserverpb.Auth/UserDelete", ADMIN),
    ("/etcdserverpb.Auth/UserGet", ADMIN),
    ("/etcdserverpb.Auth/UserGrantRole", ADMIN),
    ("/etcdserverpb.Auth/UserList", ADMIN),
    ("/etcdserverpb.Auth/UserRevokeRole", ADMIN),
    ("/etcdserverpb.Cluster/MemberAdd", MEMBER),
    ("/etcdserverpb.Cluster/MemberList", READ),
    ("/etcdserverpb.Cluster/MemberRemove", ADMIN),
    ("/etcdserverpb.Cluster/MemberUpdate", ADMIN),
    ("/etcdserverpb.KV/Compact", ADMIN),
    ("/etcdserverpb.KV/DeleteRange", KEYS),
    ("/etcdserverpb.KV/Put", KEYS),
    ("/etcdserverpb.KV/Range", KEYS),
    ("/etcdserverpb.KV/Txn", KEYS),
    ("/etcdserverpb.Lease/LeaseGrant", WRITES),
    ("/etcdserverpb.Lease/LeaseKeepAlive", WRITES),
    ("/etcdserverpb.Lease/LeaseLeases", KEYS),
    ("/etcdserverpb.Lease/LeaseRevoke", WRITES),
    ("/etcdserverpb.Lease/LeaseTimeToLive", KEYS),
    ("/etcdserverpb.Maintenance/Alarm", READ),
    ("/etcdserverpb.Maintenance/Defragment", OPERATE),
    ("/etcdserverpb.Maintenance/Hash", READ),
    ("/etcdserverpb.Maintenance/HashKV", READ),
    ("/etcdserverpb.Maintenance/MoveLeader", OPERATE),
    ("/etcdserverpb.Maintenance/Snapshot", ADMIN),
    ("/etcdserverpb.Maintenance/Status", READ),
    ("/etcdserverpb.Watch/Watch", KEYS),
    ("/grpc.health.v1.Health/Check", NOTHING),
    ("/grpc.health.v1.Health/Watch", NOTHING),
    ("/keyspacepb.Keyspace/GetAllKeyspaces", READ),
    ("/keyspacepb.Keyspace/LoadKeyspace", READ),
    ("/keyspacepb.Keyspace/LoadKeyspaceByID", READ),
    ("/keyspacepb.Keyspace/UpdateKeyspaceState", OPERATE),
    ("/keyspacepb.Keyspace/WatchKeyspaces", READ),
    ("/meta_storagepb.MetaStorage/Delete", OPERATE),
    ("/meta_storagepb.MetaStorage/Get", READ),
    ("/meta_storagepb.MetaStorage/Put", OPERATE),
    ("/meta_storagepb.MetaStorage/Watch", READ),
    ("/pdpb.PD/AdvanceGCSafePoint", OPERATE),
    ("/pdpb.PD/AdvanceTxnSafePoint", OPERATE),
    ("/pdpb.PD/AllocID", STORE),
    ("/pdpb.PD/AskBatchSplit", STORE),
    ("/pdpb.PD/AskSplit", STORE),
    ("/pdpb.PD/BatchScanRegions", READ),
    ("/pdpb.PD/Bootstrap", STORE),
    ("/pdpb.PD/DeleteGCBarrier", OPERATE),
    ("/pdpb.PD/DeleteGlobalGCBarrier", OPERATE),
    ("/pdpb.PD/GetAllGCSafePointV2", READ),
    ("/pdpb.PD/GetAllKeyspacesGCStates", READ),
    ("/pdpb.PD/GetAllStores", READ),
    ("/pdpb.PD/GetClusterConfig", READ),
    ("/pdpb.PD/GetClusterInfo", READ),
    ("/pdpb.PD/GetExternalTimestamp", READ),
    ("/pdpb.PD/GetGCSafePoint", READ),
    ("/pdpb.PD/GetGCSafePointV2", READ),
    ("/pdpb.PD/GetGCState", READ),
    ("/pdpb.PD/GetMembers", READ),
    ("/pdpb.PD/GetMinTS", READ),
    ("/pdpb.PD/GetOperator", READ),
    ("/pdpb.PD/GetPrevRegion", READ),
    ("/pdpb.PD/GetRegion", READ),
    ("/pdpb.PD/GetRegionByID", READ),
    ("/pdpb.PD/GetStore", READ),
    ("/pdpb.PD/IsBootstrapped", READ),
    ("/pdpb.PD/IsSnapshotRecovering", READ),
    ("/pdpb.PD/LoadGlobalConfig", READ),
    ("/pdpb.PD/PutClusterConfig", OPERATE),
    ("/pdpb.PD/PutStore", STORE),
    ("/pdpb.PD/QueryRegion", READ),
    ("/pdpb.PD/RegionHeartbeat", STORE),
    ("/pdpb.PD/ReportBatchSplit", STORE),
    ("/pdpb.PD/ReportBuckets", STORE),
    ("/pdpb.PD/ReportMinResolvedTS", STORE),
    ("/pdpb.PD/ScanRegions", READ),
    ("/pdpb.PD/ScatterRegion", OPERATE),
    ("/pdpb.PD/SetExternalTimestamp", OPERATE),
    ("/pdpb.PD/SetGCBarrier", OPERATE),
    ("/pdpb.PD/SetGlobalGCBarrier", OPERATE),
    ("/pdpb.PD/SplitAndScatterRegions", OPERATE),
    ("/pdpb.PD/SplitRegions", OPERATE),
    ("/pdpb.PD/StoreGlobalConfig", OPERATE),
    ("/pdpb.PD/StoreHeartbeat", STORE),
    ("/pdpb.PD/Tso", READ),
    ("/pdpb.PD/UpdateGCSafePoint", OPERATE),
    ("/pdpb.PD/UpdateGCSafePointV2", OPERATE),
    ("/pdpb.PD/UpdateServiceGCSafePoint", OPERATE),
    ("/pdpb.PD/UpdateServiceSafePointV2", OPERATE),
    ("/pdpb.PD/WatchGlobalConfig", READ),
    ("/resource_manager.ResourceManager/AcquireTokenBuckets", OPERATE),
    ("/resource_manager.ResourceManager/AddResourceGroup", OPERATE),
    ("/resource_manager.ResourceManager/DeleteResourceGroup", OPERATE),
    ("/resource_manager.ResourceManager/GetResourceGroup", READ),
    ("/resource_manager.ResourceManager/ListResourceGroups", READ),
    ("/resource_manager.ResourceManager/ModifyResourceGroup", OPERATE),
    ("/tsopb.TSO/FindGroupByKeyspaceID", READ),
    ("/tsopb.TSO/GetMinTS", READ),
    ("/tsopb.TSO/Tso", READ),
    ("/v3electionpb.Election/Campaign", OPERATE),
    ("/v3electionpb.Election/Leader", READ),
    ("/v3electionpb.Election/Observe", READ),
    ("/v3electionpb.Election/Proclaim", OPERATE),
    ("/v3electionpb.Election/Resign", OPERATE),
    ("/v3lockpb.Lock/Lock", OPERATE),
    ("/v3lockpb.Lock/Unlock", OPERATE),
];

/// All HTTP routes, with the need to read and the need to change something.
#[rustfmt::skip]
pub const ROUTES: &[(&str, Need, Need)] = &[
    ("/dashboard/{*path}", READ, READ),
    ("/health", NOTHING, READ),
    ("/livez", NOTHING, READ),
    ("/metrics", READ, READ),
    ("/pd/api/v1/admin/base-alloc-id", READ, ADMIN),
    ("/pd/api/v1/admin/cluster/markers/{mark}", READ, ADMIN),
    ("/pd/api/v1/admin/log", READ, OPERATE),
    ("/pd/api/v1/admin/reset-ts", READ, ADMIN),
    ("/pd/api/v1/admin/unsafe/remove-failed-stores", READ, ADMIN),
    ("/pd/api/v1/admin/unsafe/remove-failed-stores/abort", READ, ADMIN),
    ("/pd/api/v1/admin/unsafe/remove-failed-stores/show", READ, READ),
    ("/pd/api/v1/checker/{name}", READ, OPERATE),
    ("/pd/api/v1/cluster", READ, READ),
    ("/pd/api/v1/cluster/status", READ, READ),
    ("/pd/api/v1/config", READ, OPERATE),
    ("/pd/api/v1/config/cluster-version", READ, OPERATE),
    ("/pd/api/v1/config/default", READ, READ),
    ("/pd/api/v1/config/label-property", READ, OPERATE),
    ("/pd/api/v1/config/pd-server", READ, READ),
    ("/pd/api/v1/config/placement-rule", READ, OPERATE),
    ("/pd/api/v1/config/placement-rule/{group}", READ, OPERATE),
    ("/pd/api/v1/config/region-label/rule", READ, OPERATE),
    ("/pd/api/v1/config/region-label/rule/{id}", READ, OPERATE),
    ("/pd/api/v1/config/region-label/rules", READ, OPERATE),
    ("/pd/api/v1/config/region-label/rules/ids", READ, READ),
    ("/pd/api/v1/config/replicate", READ, OPERATE),
    ("/pd/api/v1/config/replication-mode", READ, OPERATE),
    ("/pd/api/v1/config/rule", READ, OPERATE),
    ("/pd/api/v1/config/rule/{group}/{id}", READ, OPERATE),
    ("/pd/api/v1/config/rule_group", READ, OPERATE),
    ("/pd/api/v1/config/rule_group/{id}", READ, OPERATE),
    ("/pd/api/v1/config/rule_groups", READ, READ),
    ("/pd/api/v1/config/rules", READ, OPERATE),
    ("/pd/api/v1/config/rules/batch", READ, OPERATE),
    ("/pd/api/v1/config/rules/group/{group}", READ, READ),
    ("/pd/api/v1/config/rules/key/{key}", READ, READ),
    ("/pd/api/v1/config/rules/region/{region}", READ, READ),
    ("/pd/api/v1/config/rules/region/{region}/detail", READ, READ),
    ("/pd/api/v1/config/schedule", READ, OPERATE),
    ("/pd/api/v1/gc/safepoint", READ, READ),
    ("/pd/api/v1/gc/safepoint/{service_id}", READ, OPERATE),
    ("/pd/api/v1/health", READ, READ),
    ("/pd/api/v1/hotspot/buckets", READ, READ),
    ("/pd/api/v1/hotspot/regions/history", READ, READ),
    ("/pd/api/v1/hotspot/regions/read", READ, READ),
    ("/pd/api/v1/hotspot/regions/write", READ, READ),
    ("/pd/api/v1/hotspot/stores", READ, READ),
    ("/pd/api/v1/labels", READ, READ),
    ("/pd/api/v1/labels/stores", READ, READ),
    ("/pd/api/v1/leader", READ, READ),
    ("/pd/api/v1/leader/resign", READ, OPERATE),
    ("/pd/api/v1/leader/transfer/{name}", READ, OPERATE),
    ("/pd/api/v1/members", READ, READ),
    ("/pd/api/v1/members/id/{id}", READ, ADMIN),
    ("/pd/api/v1/members/name/{name}", READ, ADMIN),
    ("/pd/api/v1/min-resolved-ts", READ, READ),
    ("/pd/api/v1/min-resolved-ts/{store_id}", READ, READ),
    ("/pd/api/v1/operators", READ, OPERATE),
    ("/pd/api/v1/operators/records", READ, OPERATE),
    ("/pd/api/v1/operators/{region_id}", READ, OPERATE),
    ("/pd/api/v1/ping", NOTHING, READ),
    ("/pd/api/v1/region/id/{id}", READ, READ),
    ("/pd/api/v1/region/id/{id}/label/{key}", READ, READ),
    ("/pd/api/v1/region/id/{id}/labels", READ, READ),
    ("/pd/api/v1/region/key/{key}", READ, READ),
    ("/pd/api/v1/regions", READ, READ),
    ("/pd/api/v1/regions/accelerate-schedule", READ, OPERATE),
    ("/pd/api/v1/regions/accelerate-schedule/batch", READ, OPERATE),
    ("/pd/api/v1/regions/check/hist-keys", READ, READ),
    ("/pd/api/v1/regions/check/hist-size", READ, READ),
    ("/pd/api/v1/regions/check/{kind}", READ, READ),
    ("/pd/api/v1/regions/count", READ, READ),
    ("/pd/api/v1/regions/key", READ, READ),
    ("/pd/api/v1/regions/keyspace/id/{id}", READ, READ),
    ("/pd/api/v1/regions/range-holes", READ, READ),
    ("/pd/api/v1/regions/replicated", READ, READ),
    ("/pd/api/v1/regions/scatter", READ, OPERATE),
    ("/pd/api/v1/regions/sibling/{id}", READ, READ),
    ("/pd/api/v1/regions/split", READ, OPERATE),
    ("/pd/api/v1/regions/store/{id}", READ, READ),
    ("/pd/api/v1/regions/{rank}", READ, READ),
    ("/pd/api/v1/replication_mode/status", READ, READ),
    ("/pd/api/v1/scheduler-config", READ, READ),
    ("/pd/api/v1/scheduler-config/{name}/config", READ, OPERATE),
    ("/pd/api/v1/scheduler-config/{name}/delete/{store_id}", READ, OPERATE),
    ("/pd/api/v1/scheduler-config/{name}/job", READ, OPERATE),
    ("/pd/api/v1/scheduler-config/{name}/list", READ, READ),
    ("/pd/api/v1/scheduler-config/{name}/roles", READ, OPERATE),
    ("/pd/api/v1/schedulers", READ, OPERATE),
    ("/pd/api/v1/schedulers/diagnostic/{name}", READ, READ),
    ("/pd/api/v1/schedulers/{name}", READ, OPERATE),
    ("/pd/api/v1/service-middleware/config", READ, ADMIN),
    ("/pd/api/v1/service-middleware/config/grpc-rate-limit", READ, OPERATE),
    ("/pd/api/v1/service-middleware/config/rate-limit", READ, OPERATE),
    ("/pd/api/v1/stats/region", READ, READ),
    ("/pd/api/v1/status", READ, READ),
    ("/pd/api/v1/store/{id}", READ, ADMIN),
    ("/pd/api/v1/store/{id}/label", READ, OPERATE),
    ("/pd/api/v1/store/{id}/limit", READ, OPERATE),
    ("/pd/api/v1/store/{id}/state", READ, ADMIN),
    ("/pd/api/v1/store/{id}/weight", READ, OPERATE),
    ("/pd/api/v1/stores", READ, READ),
    ("/pd/api/v1/stores/check", READ, READ),
    ("/pd/api/v1/stores/limit", READ, OPERATE),
    ("/pd/api/v1/stores/progress", READ, READ),
    ("/pd/api/v1/stores/remove-tombstone", READ, ADMIN),
    ("/pd/api/v1/version", NOTHING, READ),
    ("/pd/api/v2/affinity-groups", READ, OPERATE),
    ("/pd/api/v2/affinity-groups/{id}", READ, OPERATE),
    ("/pd/api/v2/audit", ADMIN, ADMIN),
    ("/pd/api/v2/config", READ, READ),
    ("/pd/api/v2/docs/{*path}", READ, READ),
    ("/pd/api/v2/forecast", READ, READ),
    ("/pd/api/v2/gc/safepoint/{keyspace_id}", READ, READ),
    ("/pd/api/v2/health", READ, READ),
    ("/pd/api/v2/health/mute", READ, OPERATE),
    ("/pd/api/v2/keyspaces", READ, OPERATE),
    ("/pd/api/v2/keyspaces/id", READ, OPERATE),
    ("/pd/api/v2/keyspaces/id/{id}", READ, READ),
    ("/pd/api/v2/keyspaces/{name}", READ, READ),
    ("/pd/api/v2/keyspaces/{name}/config", READ, OPERATE),
    ("/pd/api/v2/keyspaces/{name}/state", READ, OPERATE),
    ("/pd/api/v2/livez", NOTHING, READ),
    ("/pd/api/v2/loss/store/{id}", READ, READ),
    ("/pd/api/v2/maintenance", READ, READ),
    ("/pd/api/v2/maintenance/{task_type}", READ, READ),
    ("/pd/api/v2/maintenance/{task_type}/{task_id}", READ, OPERATE),
    ("/pd/api/v2/map", READ, READ),
    ("/pd/api/v2/member", READ, READ),
    ("/pd/api/v2/members", READ, READ),
    ("/pd/api/v2/openapi.json", READ, READ),
    ("/pd/api/v2/operators", READ, READ),
    ("/pd/api/v2/planner", READ, READ),
    ("/pd/api/v2/ready", NOTHING, READ),
    ("/pd/api/v2/readyz", NOTHING, READ),
    ("/pd/api/v2/stats", READ, READ),
    ("/pd/api/v2/stores", READ, READ),
    ("/pd/api/v2/stream", READ, READ),
    ("/pd/api/v2/view", READ, READ),
    ("/pd/api/v2/why/region/{id}", READ, READ),
    ("/pd/api/v2/why/store/{id}", READ, READ),
    ("/pd/health", READ, READ),
    ("/pd/ping", NOTHING, READ),
    ("/readyz", NOTHING, READ),
    ("/resource-manager/api/v1/config/controller", READ, OPERATE),
    ("/resource-manager/api/v1/config/group", READ, OPERATE),
    ("/resource-manager/api/v1/config/group/{name}", READ, OPERATE),
    ("/resource-manager/api/v1/config/groups", READ, READ),
    ("/resource-manager/api/v1/config/keyspace/service-limit", READ, OPERATE),
    ("/resource-manager/api/v1/config/keyspace/service-limit/{keyspace_name}", READ, OPERATE),
    ("/version", NOTHING, READ),
];

/// Routes that change placement rules. With [`DRY_RUN`], the change is only tried out, and the answer is a forecast.
const TRIED_OUT: [&str; 8] = [
    "/pd/api/v1/config/placement-rule",
    "/pd/api/v1/config/placement-rule/{group}",
    "/pd/api/v1/config/rule",
    "/pd/api/v1/config/rule/{group}/{id}",
    "/pd/api/v1/config/rule_group",
    "/pd/api/v1/config/rule_group/{id}",
    "/pd/api/v1/config/rules",
    "/pd/api/v1/config/rules/batch",
];

/// The first parameter of a request that tries out a change. Routes read the first parameter with this name, so no other
/// request can pass for one.
const DRY_RUN: &str = "dry-run=1";

/// Calls that the audit log leaves out. They write nothing, or only routine data such as heartbeats and IDs. Most are
/// frequent, so auditing them would cost time.
const NOT_AUDITED: [&str; 11] = [
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Watch/Watch",
    "/pdpb.PD/AllocID",
    "/pdpb.PD/AskBatchSplit",
    "/pdpb.PD/AskSplit",
    "/pdpb.PD/RegionHeartbeat",
    "/pdpb.PD/ReportBatchSplit",
    "/pdpb.PD/ReportBuckets",
    "/pdpb.PD/ReportMinResolvedTS",
    "/pdpb.PD/StoreHeartbeat",
];

/// Calls that need permissions for keys, and only read.
const READS_OF_KEYS: [&str; 4] = [
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Watch/Watch",
];

/// Calls that return timestamps.
const TIMESTAMPS: [&str; 4] = ["/pdpb.PD/GetMinTS", "/pdpb.PD/Tso", "/tsopb.TSO/GetMinTS", "/tsopb.TSO/Tso"];

/// MetaStorage reaches the same keys as etcd's API. Stores use it, and they cannot identify themselves without roles in
/// the configuration.
const META_STORAGE: &str = "/meta_storagepb.MetaStorage/";

/// Services that check users even if the configuration gives no roles.
const OF_ETCD: [&str; 7] = [
    "/etcdserverpb.Auth/",
    "/etcdserverpb.KV/",
    "/etcdserverpb.Lease/",
    "/etcdserverpb.Maintenance/",
    "/etcdserverpb.Watch/",
    "/v3electionpb.Election/",
    "/v3lockpb.Lock/",
];

/// The access that a gRPC call requires. A call that is not served needs `read`, and is then refused as unknown.
pub fn of_call(path: &str) -> Need {
    CALLS.binary_search_by_key(&path, |(call, _)| *call).map_or(READ, |at| CALLS[at].1)
}

/// The access that an HTTP request requires. If the path has no route, a read needs `read` to get its 404, and a change
/// needs `admin`.
pub fn of_route(method: &Method, uri: &Uri) -> Need {
    let row = row(uri.path());
    let (to_read, to_change) = row.map_or((READ, ADMIN), |(_, to_read, to_change)| (*to_read, *to_change));
    if only_reads(method, uri) { to_read } else { to_change }
}

/// Whether an HTTP request changes nothing.
pub fn only_reads(method: &Method, uri: &Uri) -> bool {
    let is_dry_run = || uri.query().and_then(|query| query.split('&').next()) == Some(DRY_RUN);
    let is_tried_out = || row(uri.path()).is_some_and(|(route, ..)| TRIED_OUT.contains(route));
    method.is_safe() || is_dry_run() && is_tried_out()
}

/// Whether a gRPC call can change something that belongs into the audit log.
pub fn is_change(path: &str) -> bool {
    !matches!(of_call(path), NOTHING | READ) && !NOT_AUDITED.contains(&path)
}

/// Whether a gRPC call returns timestamps. These calls do not wait for others of clients that may only read.
pub fn returns_timestamps(path: &str) -> bool {
    TIMESTAMPS.contains(&path)
}

/// Whether a gRPC call only reads. A call for timestamps does more.
pub fn call_only_reads(path: &str) -> bool {
    matches!(of_call(path), NOTHING | READ) && !returns_timestamps(path) || READS_OF_KEYS.contains(&path)
}

/// Whether only stores send a gRPC call.
pub fn is_call_of_store(path: &str) -> bool {
    of_call(path) == STORE
}

/// Whether there is a gRPC call with this path.
pub fn is_served(path: &str) -> bool {
    CALLS.binary_search_by_key(&path, |(call, _)| *call).is_ok()
}

/// The route of the path of an HTTP request.
pub fn route_of(path: &str) -> Option<&'static str> {
    row(path).map(|(route, ..)| *route)
}

/// The access that a gRPC call requires if users are checked, but the configuration gives no roles.
pub fn of_call_without_roles(path: &str) -> Need {
    if OF_ETCD.iter().any(|service| path.starts_with(service)) {
        of_call(path)
    } else if path.starts_with(META_STORAGE) {
        Need::OpenKeys
    } else {
        NOTHING
    }
}

/// The role that a range of keys needs. A user's own permissions count for all keys that do not need `admin`.
pub fn for_keys(keys: &Keys, range: &KeyRange, access: KeyAccess) -> CallerRole {
    match access {
        // This key holds the password hashes.
        _ if range.contains(&keys.users()) => CallerRole::Admin,
        KeyAccess::Read => CallerRole::Read,
        KeyAccess::Write if own_in(&range.start, range.end.as_deref()).is_some() => CallerRole::Admin,
        KeyAccess::Write => CallerRole::Operate,
    }
}

/// The row of a path. The web page also serves the API below its own path, with the same needs. Double slashes do not matter,
/// because the server accepts them.
fn row(path: &str) -> Option<&'static (&'static str, Need, Need)> {
    let words: Vec<&str> = words(path).collect();
    let begin = match words[..] {
        // The page's prefix never begins with `pd/api`. Later segments can repeat these words: a rule may have the
        // group `pd` and the ID `api`.
        ["pd", "api", ..] => 0,
        _ => words.windows(2).rposition(|pair| pair == ["pd", "api"]).unwrap_or(0),
    };
    ROUTES.iter().find(|(route, ..)| fits(route, &words[begin..]))
}

/// Whether the words of a path belong to a route.
fn fits(route: &str, path: &[&str]) -> bool {
    let (mut places, mut path) = (words(route), path.iter());
    loop {
        match (places.next(), path.next()) {
            (None, None) => return true,
            (Some(place), _) if place.starts_with("{*") => return true,
            (Some(place), Some(word)) if place.starts_with('{') || place == *word => {}
            (Some(_), _) | (None, Some(_)) => return false,
        }
    }
}

fn words(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_the_need_of_its_route() {
        for (method, path, need) in [
            (Method::GET, "/pd/api/v1/store/4", READ),
            (Method::DELETE, "/pd/api/v1/store/4", ADMIN),
            (Method::DELETE, "//pd/api//v1/store/4", ADMIN),
            (Method::POST, "/pd/api/v1/store/4/label", OPERATE),
            (Method::GET, "/dashboard", READ),
            (Method::GET, "/dashboard/assets/a/b.js", READ),
            (Method::GET, "/pd/api/v2/audit", ADMIN),
            (Method::GET, "/dashboard//pd/api//v2/audit", ADMIN),
            (Method::GET, "/ops/pd/pd/api/v2/audit", ADMIN),
            (Method::GET, "/x/pd/api/pd/api/v2/audit", ADMIN),
            (Method::DELETE, "/pd/api/v1/config/rule/pd/api", OPERATE),
            (Method::GET, "/pd/api/v2/docs/pd/api/v1/ping", READ),
            (Method::GET, "/livez", NOTHING),
            (Method::GET, "/nothing", READ),
            (Method::POST, "/nothing", ADMIN),
            (Method::POST, "/pd/api/v1/config/rules/batch?dry-run=1", READ),
            (Method::POST, "/pd/api/v1/config/placement-rule?dry-run=1&partial=true", READ),
            (Method::DELETE, "/pd/api/v1/config/rule/pd/default?dry-run=1", READ),
            (Method::POST, "/pd/api/v1/config/rules?dry-run=0&dry-run=1", OPERATE),
            (Method::POST, "/pd/api/v1/config/schedule?dry-run=1", OPERATE),
            (Method::POST, "/pd/api/v1/config/rules/batch?x=&dry-run=1", OPERATE),
            (Method::DELETE, "/pd/api/v1/store/4?dry-run=1", ADMIN),
        ] {
            assert_eq!(of_route(&method, &path.parse().unwrap()), need, "{method} {path}");
        }
    }

    #[test]
    fn keys_of_users_and_of_the_placement_driver_need_more() {
        let keys = Keys::new(7);
        for (range, read, write) in [
            (KeyRange::single("/tidb/x"), CallerRole::Read, CallerRole::Operate),
            (KeyRange::single(keys.config()), CallerRole::Read, CallerRole::Admin),
            (KeyRange::single(keys.users()), CallerRole::Admin, CallerRole::Admin),
            (KeyRange::prefix(""), CallerRole::Admin, CallerRole::Admin),
        ] {
            let needed = [KeyAccess::Read, KeyAccess::Write].map(|access| for_keys(&keys, &range, access));
            assert_eq!(needed, [read, write], "{range:?}");
        }
    }
}
