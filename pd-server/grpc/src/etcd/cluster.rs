//! `etcdserverpb.Cluster`. Members also serve it at their peer URLs, so [`pd_member::ClusterService`] does
//! the work. Calls that change the group go to the leader. `MemberUpdate` only confirms URLs, and members use
//! `MemberList` to find out who responds at a URL, so each member serves these two itself.

use pd_front::Policy;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::cluster_server::Cluster;
use proto::methods::cluster as method;
use tonic::Request;

use crate::dispatch::call::Call;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{Admin, Always, Changes, Leader, Member, NamedLeader, Never, Normal, Read};

pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::MemberAdd, Policy::new(Member, Leader, Always, Normal), member_add);
    rpcs.unary(method::MemberList, Policy::new(Read, NamedLeader, Never, Normal), member_list);
    rpcs.unary(method::MemberRemove, Policy::new(Admin, Leader, Always, Normal), member_remove);
    rpcs.unary(method::MemberUpdate, Policy::new(Admin, NamedLeader, Changes, Normal), member_update);
}

async fn member_add(
    call: Call,
    request: Request<wire::MemberAddRequest>,
) -> RpcResult<wire::MemberAddResponse> {
    Cluster::member_add(&call.pd().cluster_service, request).await
}

async fn member_list(
    call: Call,
    request: Request<wire::MemberListRequest>,
) -> RpcResult<wire::MemberListResponse> {
    Cluster::member_list(&call.pd().cluster_service, request).await
}

async fn member_remove(
    call: Call,
    request: Request<wire::MemberRemoveRequest>,
) -> RpcResult<wire::MemberRemoveResponse> {
    Cluster::member_remove(&call.pd().cluster_service, request).await
}

async fn member_update(
    call: Call,
    request: Request<wire::MemberUpdateRequest>,
) -> RpcResult<wire::MemberUpdateResponse> {
    Cluster::member_update(&call.pd().cluster_service, request).await
}
