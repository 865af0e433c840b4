//! The calls that every member serves itself. Clients use the first two to find the leader.

use formats::NamedMember;
use pd_front::Policy;
use pd_kv::keys::Keys;
use pd_kv::state::Phase;
use pd_member::Member;
use pd_member::pd::Pd;
use pd_records::markers::Marker;
use proto::methods::pd as method;
use proto::{ResponseWithHeader, pdpb};
use tonic::{Request, Status};

use crate::dispatch::call::Call;
use crate::dispatch::header::{self, PdError, PdResult};
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{Local, Never, Normal, Read};

pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::GetMembers, Policy::new(Read, Local, Never, Normal), get_members);
    rpcs.unary(method::GetClusterInfo, Policy::new(Read, Local, Never, Normal), get_cluster_info);
    rpcs.unary(method::IsSnapshotRecovering, Policy::new(Read, Local, Never, Normal), is_snapshot_recovering);
}

/// Returns the members, and the leader if it can give out timestamps now. Without such a leader, the call
/// waits for one, up to [`pd_member::leadership::NAME_LEADER_WAIT`]. Nothing is cached, because clients have
/// only a few retries and would waste them on an outdated leader.
async fn get_members(call: Call, _: Request<pdpb::GetMembersRequest>) -> RpcResult<pdpb::GetMembersResponse> {
    let pd = call.pd();
    let successors = successors(pd);
    let (leader, members) = if successors.is_empty() {
        let leader = pd.leadership.wait_for_leader().await;
        let leader = match leader {
            None => pd.members.leader_after_removal().await,
            known => known,
        };
        (leader.as_ref().map(member_to_wire), pd.members.list().iter().map(member_to_wire).collect())
    } else {
        // Clients ignore a list without a leader. If this one is wrong, they ask the members in the list.
        (successors.first().cloned(), successors)
    };
    respond(
        &call,
        Ok(pdpb::GetMembersResponse {
            header: None,
            members,
            etcd_leader: leader.clone(),
            leader,
            ..Default::default()
        }),
    )
}

/// The members of the tikv/pd that has got the cluster back. Those that this group has replaced in place are
/// left out, because clients would only get this response from them again.
fn successors(pd: &Pd) -> Vec<pdpb::Member> {
    let Phase::HandedBack(record) = pd.kv.phase() else { return Vec::new() };
    let own: Vec<String> = pd.members.list().into_iter().flat_map(|member| member.client_urls).collect();
    let is_replaced = |member: &NamedMember| member.client_urls.iter().any(|url| own.contains(url));
    record.to.iter().filter(|member| !is_replaced(member)).map(successor_to_wire).collect()
}

/// Reports that this is one complete PD, which also serves timestamps.
async fn get_cluster_info(
    call: Call,
    _: Request<pdpb::GetClusterInfoRequest>,
) -> RpcResult<pdpb::GetClusterInfoResponse> {
    respond(
        &call,
        Ok(pdpb::GetClusterInfoResponse {
            service_modes: vec![pdpb::ServiceMode::PdSvcMode.into()],
            ..Default::default()
        }),
    )
}

/// Whether a restore from snapshots is running, which a key marks.
async fn is_snapshot_recovering(
    call: Call,
    _: Request<pdpb::IsSnapshotRecoveringRequest>,
) -> RpcResult<pdpb::IsSnapshotRecoveringResponse> {
    let keys = Keys::new(cluster_id(call.pd())?);
    let marked = Marker::SnapshotRecovering.is_set(&call.pd().kv, &keys).await;
    let response = marked.map(|marked| pdpb::IsSnapshotRecoveringResponse { header: None, marked });
    respond(&call, response.map_err(|error| PdError::unknown(error.to_string())))
}

fn respond<A: ResponseWithHeader>(call: &Call, result: PdResult<A>) -> RpcResult<A> {
    header::respond_unconfirmed(call, cluster_id(call.pd())?, result)
}

/// The cluster ID, or an error while this member does not have it yet.
pub fn cluster_id(pd: &Pd) -> Result<u64, Status> {
    match pd.cluster_id() {
        0 => Err(Status::unavailable("server not started")),
        id => Ok(id),
    }
}

/// Converts a member for clients. It has only fields that stay the same as long as the membership does, so
/// that responses are equal byte by byte. Stores reconnect if a response differs.
fn member_to_wire(member: &Member) -> pdpb::Member {
    pdpb::Member {
        name: member.name.clone(),
        member_id: member.id.0,
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        ..Default::default()
    }
}

fn successor_to_wire(member: &NamedMember) -> pdpb::Member {
    let NamedMember { name, id, client_urls } = member.clone();
    pdpb::Member { name, member_id: id.parse().unwrap_or(0), client_urls, ..Default::default() }
}
