//! `GetMembers` and `GetClusterInfo`. Any member answers them, and clients use them to find the leader.

use pd_member::Member;
use pd_member::pd::Pd;
use proto::pdpb;
use tonic::{Request, Response, Status};

use super::header::{self, CallRefusal, ResponseWithHeader};

impl Pd {
    /// Answers a call that any member answers.
    pub fn any<A: ResponseWithHeader>(&self, result: Result<A, CallRefusal>) -> Result<Response<A>, Status> {
        header::answer_of_any(self.started()?, result)
    }

    /// The cluster ID, or an error while this member does not have it yet.
    pub fn started(&self) -> Result<u64, Status> {
        match self.cluster_id() {
            0 => Err(Status::unavailable("server not started")),
            id => Ok(id),
        }
    }
}

/// Returns the members, and the leader if it can give out timestamps now. Without such a leader, the call waits for
/// one, up to [`pd_member::leadership::NAME_LEADER_WAIT`]. Nothing is cached, because clients have only a few retries and
/// would waste them on an outdated leader.
pub async fn get_members(
    pd: &Pd,
    _request: Request<pdpb::GetMembersRequest>,
) -> Result<Response<pdpb::GetMembersResponse>, Status> {
    let leader = pd.leadership.wait_for_leader().await;
    let leader = leader.as_ref().map(member_to_wire);
    let members = pd.members.list().iter().map(member_to_wire).collect();
    pd.any(Ok(pdpb::GetMembersResponse {
        header: None,
        members,
        etcd_leader: leader.clone(),
        leader,
        ..Default::default()
    }))
}

/// Reports that this is one complete PD, which also serves timestamps.
pub fn get_cluster_info(pd: &Pd) -> Result<Response<pdpb::GetClusterInfoResponse>, Status> {
    pd.any(Ok(pdpb::GetClusterInfoResponse {
        service_modes: vec![pdpb::ServiceMode::PdSvcMode.into()],
        ..Default::default()
    }))
}

/// Converts a member for clients. It has only fields that stay the same as long as the membership does, so that answers
/// are equal byte by byte. Stores reconnect if an answer differs.
fn member_to_wire(member: &Member) -> pdpb::Member {
    pdpb::Member {
        name: member.name.clone(),
        member_id: member.id.0,
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        ..Default::default()
    }
}
