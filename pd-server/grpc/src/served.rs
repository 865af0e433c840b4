//! The list of served RPCs. Others are refused with an error that names them, because clients print that text.

use std::error::Error;

use axum::body::Body;
use http::{HeaderValue, Response, StatusCode, header};
use tonic::Status;

/// The paths of the served RPCs.
pub const SERVED: &[&str] = &[
    "/diagnosticspb.Diagnostics/search_log",
    "/diagnosticspb.Diagnostics/server_info",
    "/etcdserverpb.Auth/AuthDisable",
    "/etcdserverpb.Auth/AuthEnable",
    "/etcdserverpb.Auth/AuthStatus",
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Auth/RoleAdd",
    "/etcdserverpb.Auth/RoleDelete",
    "/etcdserverpb.Auth/RoleGet",
    "/etcdserverpb.Auth/RoleGrantPermission",
    "/etcdserverpb.Auth/RoleList",
    "/etcdserverpb.Auth/RoleRevokePermission",
    "/etcdserverpb.Auth/UserAdd",
    "/etcdserverpb.Auth/UserChangePassword",
    "/etcdserverpb.Auth/UserDelete",
    "/etcdserverpb.Auth/UserGet",
    "/etcdserverpb.Auth/UserGrantRole",
    "/etcdserverpb.Auth/UserList",
    "/etcdserverpb.Auth/UserRevokeRole",
    "/etcdserverpb.Cluster/MemberAdd",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Cluster/MemberRemove",
    "/etcdserverpb.Cluster/MemberUpdate",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Maintenance/Defragment",
    "/etcdserverpb.Maintenance/Hash",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Maintenance/MoveLeader",
    "/etcdserverpb.Maintenance/Snapshot",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Watch/Watch",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/keyspacepb.Keyspace/GetAllKeyspaces",
    "/keyspacepb.Keyspace/LoadKeyspace",
    "/keyspacepb.Keyspace/LoadKeyspaceByID",
    "/keyspacepb.Keyspace/UpdateKeyspaceState",
    "/keyspacepb.Keyspace/WatchKeyspaces",
    "/meta_storagepb.MetaStorage/Delete",
    "/meta_storagepb.MetaStorage/Get",
    "/meta_storagepb.MetaStorage/Put",
    "/meta_storagepb.MetaStorage/Watch",
    "/pdpb.PD/AdvanceGCSafePoint",
    "/pdpb.PD/AdvanceTxnSafePoint",
    "/pdpb.PD/AllocID",
    "/pdpb.PD/AskBatchSplit",
    "/pdpb.PD/AskSplit",
    "/pdpb.PD/BatchScanRegions",
    "/pdpb.PD/Bootstrap",
    "/pdpb.PD/DeleteGCBarrier",
    "/pdpb.PD/DeleteGlobalGCBarrier",
    "/pdpb.PD/GetAllGCSafePointV2",
    "/pdpb.PD/GetAllKeyspacesGCStates",
    "/pdpb.PD/GetAllStores",
    "/pdpb.PD/GetClusterConfig",
    "/pdpb.PD/GetClusterInfo",
    "/pdpb.PD/GetExternalTimestamp",
    "/pdpb.PD/GetGCSafePoint",
    "/pdpb.PD/GetGCSafePointV2",
    "/pdpb.PD/GetGCState",
    "/pdpb.PD/GetMembers",
    "/pdpb.PD/GetMinTS",
    "/pdpb.PD/GetOperator",
    "/pdpb.PD/GetPrevRegion",
    "/pdpb.PD/GetRegion",
    "/pdpb.PD/GetRegionByID",
    "/pdpb.PD/GetStore",
    "/pdpb.PD/IsBootstrapped",
    "/pdpb.PD/IsSnapshotRecovering",
    "/pdpb.PD/LoadGlobalConfig",
    "/pdpb.PD/PutClusterConfig",
    "/pdpb.PD/PutStore",
    "/pdpb.PD/QueryRegion",
    "/pdpb.PD/RegionHeartbeat",
    "/pdpb.PD/ReportBatchSplit",
    "/pdpb.PD/ReportBuckets",
    "/pdpb.PD/ReportMinResolvedTS",
    "/pdpb.PD/ScanRegions",
    "/pdpb.PD/ScatterRegion",
    "/pdpb.PD/SetExternalTimestamp",
    "/pdpb.PD/SetGCBarrier",
    "/pdpb.PD/SetGlobalGCBarrier",
    "/pdpb.PD/SplitAndScatterRegions",
    "/pdpb.PD/SplitRegions",
    "/pdpb.PD/StoreGlobalConfig",
    "/pdpb.PD/StoreHeartbeat",
    "/pdpb.PD/Tso",
    "/pdpb.PD/UpdateGCSafePoint",
    "/pdpb.PD/UpdateGCSafePointV2",
    "/pdpb.PD/UpdateServiceGCSafePoint",
    "/pdpb.PD/UpdateServiceSafePointV2",
    "/pdpb.PD/WatchGlobalConfig",
    "/resource_manager.ResourceManager/AcquireTokenBuckets",
    "/resource_manager.ResourceManager/AddResourceGroup",
    "/resource_manager.ResourceManager/DeleteResourceGroup",
    "/resource_manager.ResourceManager/GetResourceGroup",
    "/resource_manager.ResourceManager/ListResourceGroups",
    "/resource_manager.ResourceManager/ModifyResourceGroup",
    "/tsopb.TSO/FindGroupByKeyspaceID",
    "/tsopb.TSO/GetMinTS",
    "/tsopb.TSO/Tso",
    "/v3electionpb.Election/Campaign",
    "/v3electionpb.Election/Leader",
    "/v3electionpb.Election/Observe",
    "/v3electionpb.Election/Proclaim",
    "/v3electionpb.Election/Resign",
    "/v3lockpb.Lock/Lock",
    "/v3lockpb.Lock/Unlock",
];

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// The answer to a request over HTTP/2 that is not a gRPC call. As in tikv/pd, HTTP/2 serves only gRPC. The limits for
/// all other requests apply to HTTP/1.
pub fn no_call() -> Response<Body> {
    let text = "over HTTP/2 only calls of gRPC are answered here: ask over HTTP/1.1\n";
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response.headers_mut().insert(header::CONTENT_TYPE, TEXT);
    response
}

/// Refuses a call of a client that sends too many.
pub fn too_many_requests(refused: &impl Error) -> Response<Body> {
    Status::resource_exhausted(refused.to_string()).into_http()
}

pub fn is_call<B>(request: &http::Request<B>) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Rejects a call while this member is `waiting` for its group, as tikv/pd does while it starts.
pub fn not_started<B: Default>(path: &str, waiting: &str) -> Response<B> {
    // Another waiting member quotes this response in its own. If both contained the text, they would grow without end.
    if is_of_members(path) {
        return unimplemented(path);
    }
    Status::unavailable(format!("server not started: {waiting}")).into_http()
}

/// Whether a call is meant for communication between members. Client URLs do not serve such calls.
pub fn is_of_members(path: &str) -> bool {
    path.starts_with("/raftcore.Raft/")
}

/// Refuses an RPC. The error says whether the method or the whole service is unknown.
pub fn unimplemented<B: Default>(path: &str) -> Response<B> {
    let path = path.trim_start_matches('/');
    let (service, method) = path.split_once('/').unwrap_or((path, ""));
    let prefix = format!("/{service}/");
    let text = if is_of_members(&prefix) {
        "this is a client URL, and members find each other at peer URLs".to_owned()
    } else if SERVED.iter().any(|served| served.starts_with(&prefix)) {
        format!("unknown method {method} for service {service}")
    } else {
        format!("unknown service {service}")
    };
    Status::unimplemented(text).into_http()
}

#[cfg(test)]
mod tests {
    use super::SERVED;

    #[test]
    fn the_table_is_sorted_and_names_real_rpcs() {
        assert!(SERVED.is_sorted());
        let descriptors = proto::DESCRIPTORS;
        for path in SERVED.iter().filter(|path| !path.starts_with("/grpc.health")) {
            let method = path.rsplit('/').next().unwrap();
            let found = descriptors.windows(method.len()).any(|window| window == method.as_bytes());
            assert!(found, "{path}");
        }
    }
}
