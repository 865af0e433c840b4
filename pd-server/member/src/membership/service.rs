//! `etcdserverpb.Cluster` between members. A new member uses it to join, and a leader that is to be removed
//! uses it to ask the new leader to remove it. It is served on client and peer URLs. The message has no field
//! for the handshake of the new member, so the request metadata carries it.
//!
//! Only the peer URLs serve `memberpb.Reads`, with which followers serve linearizable reads.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use proto::etcdserverpb::cluster_server::{Cluster, ClusterServer};
use proto::etcdserverpb::{
    self as etcd, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
};
use proto::memberpb::reads_server::{Reads, ReadsServer};
use proto::memberpb::{ReadRevisionRequest, ReadRevisionResponse};
use tonic::{Request, Response, Status};

use super::change_error::MemberChangeError;
use super::changes::Membership;
use crate::directory::calls::NEWCOMER;
use crate::leadership::NotLeader;
use crate::{Member, MemberId, MemberRole};

/// The service. It responds "not started" until this member runs in its group.
#[derive(Clone, Default)]
pub struct ClusterService {
    membership: Arc<OnceLock<Membership>>,
}

impl ClusterService {
    /// Starts to serve requests.
    pub fn open(&self, membership: Membership) {
        // Called only once, when the member runs, so this cannot fail.
        let _ = self.membership.set(membership);
    }

    pub fn server(self) -> ClusterServer<Self> {
        ClusterServer::new(self)
    }

    pub(crate) fn reads_server(self) -> ReadsServer<Self> {
        ReadsServer::new(self)
    }

    pub(crate) fn membership(&self) -> Result<&Membership, Status> {
        opened(&self.membership)
    }
}

/// The part behind a service, once this member runs in its group.
pub(crate) fn opened<T>(part: &OnceLock<T>) -> Result<&T, Status> {
    part.get().ok_or_else(|| Status::unavailable("server not started"))
}

/// Rejects a caller that is not in this group.
pub(crate) fn check_caller(membership: &Membership, cluster_id: u64, member_id: u64) -> Result<(), Status> {
    let is_member = membership.members().get(MemberId(member_id)).is_some();
    if !is_member || membership.kv().cluster_id() != Some(cluster_id) {
        return Err(Status::failed_precondition("not a member of this group"));
    }
    Ok(())
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        let membership = self.membership()?;
        let handshake = request.metadata().get_bin(NEWCOMER).and_then(|value| value.to_bytes().ok());
        let Some(handshake) = handshake else {
            if let Some(url) = request.get_ref().peer_ur_ls.first() {
                membership.members().directory().stray_tikv_pd.note_joiner(url);
            }
            let text = "tikv/pd and etcd cannot join this group; start the pd-server of its members with --join, and it adds itself";
            return Err(Status::failed_precondition(text));
        };
        let member = membership.add(&handshake).await.map_err(|error| refusal(&error))?;
        Ok(Response::new(MemberAddResponse {
            header: Some(header(membership)),
            member: Some(to_wire(&member, true)),
            members: members(membership),
        }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let membership = self.membership()?;
        membership.remove(MemberId(request.into_inner().id)).await.map_err(|error| refusal(&error))?;
        Ok(Response::new(MemberRemoveResponse {
            header: Some(header(membership)),
            members: members(membership),
        }))
    }

    /// Confirms the peer URLs that a member has announced, and changes nothing. tiup calls this after it has
    /// restarted the members with or without TLS.
    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let (membership, asked) = (self.membership()?, request.into_inner());
        // Just after a restart, the record of this member still has its former URLs.
        let own = Some(membership.members().own()).filter(|own| own.id.0 == asked.id);
        let member = own.cloned().or_else(|| membership.members().get(MemberId(asked.id)));
        let Member { name, peer_urls, .. } = member.ok_or_else(|| refusal(&MemberChangeError::NotFound))?;
        if asked.peer_ur_ls.iter().collect::<BTreeSet<_>>() != peer_urls.iter().collect() {
            return Err(Status::failed_precondition(format!(
                "member {name} announces the peer URLs {}; to change them, restart it with other --advertise-peer-urls",
                peer_urls.join(",")
            )));
        }
        Ok(Response::new(MemberUpdateResponse {
            header: Some(header(membership)),
            members: members(membership),
        }))
    }

    /// Responds with the members that this one knows. It may lag behind the leader.
    async fn member_list(
        &self,
        _request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let membership = self.membership()?;
        if membership.leadership().state().has_retired {
            return Err(Status::unavailable("this group has stopped for good"));
        }
        Ok(Response::new(MemberListResponse {
            header: Some(header(membership)),
            members: members(membership),
        }))
    }
}

#[tonic::async_trait]
impl Reads for ClusterService {
    async fn get_read_revision(
        &self,
        request: Request<ReadRevisionRequest>,
    ) -> Result<Response<ReadRevisionResponse>, Status> {
        let (membership, asked) = (self.membership()?, request.into_inner());
        check_caller(membership, asked.cluster_id, asked.member_id)?;
        let (kv, leadership) = (membership.kv(), membership.leadership());
        let term = leadership.check()?;
        kv.catch_up().await.map_err(|_| NotLeader)?;
        let response = ReadRevisionResponse { revision: kv.revision().0, compacted: kv.compacted().0 };
        Ok(Response::new(leadership.confirm_now(term, response)?.into_inner()))
    }
}

fn refusal(error: &MemberChangeError) -> Status {
    let text = error.to_string();
    match error {
        MemberChangeError::NotLeader(_)
        | MemberChangeError::NotTransferred { .. }
        | MemberChangeError::Slow
        | MemberChangeError::Kv(_) => Status::unavailable(text),
        MemberChangeError::NotFound => Status::not_found("etcdserver: member not found"),
        MemberChangeError::LastVoter { .. }
        | MemberChangeError::NoQuorum { .. }
        | MemberChangeError::Unwanted(_) => Status::failed_precondition(text),
    }
}

/// As in etcd, responses about members have no revision.
fn header(membership: &Membership) -> etcd::ResponseHeader {
    etcd::ResponseHeader {
        cluster_id: membership.kv().cluster_id().unwrap_or(0),
        member_id: membership.members().own().id.0,
        revision: 0,
        raft_term: membership.leadership().state().term.0,
    }
}

fn members(membership: &Membership) -> Vec<etcd::Member> {
    let states = membership.members().states();
    states.iter().map(|state| to_wire(&state.member, state.role == MemberRole::Learner)).collect()
}

fn to_wire(member: &Member, is_learner: bool) -> etcd::Member {
    etcd::Member {
        id: member.id.0,
        name: member.name.clone(),
        peer_ur_ls: member.peer_urls.clone(),
        client_ur_ls: member.client_urls.clone(),
        is_learner,
    }
}
