//! `etcdserverpb.Cluster` between members. A new member uses it to join, and a leader that is to be removed
//! uses it to ask the new leader to remove it. It is served on client and peer URLs. The message has no field
//! for the handshake of the new member, so the request metadata carries it.
//!
//! Only the peer URLs serve `memberpb.Reads`, with which followers serve linearizable reads.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::cluster_server::{Cluster, ClusterServer};
use proto::etcdserverpb::{
    self as etcd, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
};
use proto::memberpb::reads_server::{Reads, ReadsServer};
use proto::memberpb::{ReadRevisionRequest, ReadRevisionResponse};
use tls::Tls;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::change_error::MemberChangeError;
use super::changes::Membership;
use crate::leadership::NotLeader;
use crate::{Member, MemberId, MemberRole, Waiting};

/// Metadata key with the handshake of the new member.
const NEWCOMER: &str = "pd-member-bin";

/// Timeout of one request to another member. Longer than a change of the membership may take.
const ASK_MAX: Duration = Duration::from_secs(6);

/// Timeout of the question which member responds at a URL.
const WHO_MAX: Duration = Duration::from_secs(2);

const CONNECT_MAX: Duration = Duration::from_secs(1);

/// The service. It responds "not started" until this member runs in its group.
#[derive(Clone, Default)]
pub struct ClusterService {
    membership: Arc<OnceLock<Membership>>,
}

/// Why a request to another member failed.
#[derive(Debug)]
pub(crate) enum MemberCallError {
    /// The member has rejected the call. Asking again would not change that.
    Refused(String),
    /// The member cannot be reached, is not the leader, or cannot do it now.
    Outstanding(String),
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
        self.membership.get().ok_or_else(|| Status::unavailable("server not started"))
    }

    /// Rejects a caller that is not in this group.
    pub(crate) fn membership_of(&self, cluster_id: u64, member_id: u64) -> Result<&Membership, Status> {
        let membership = self.membership()?;
        let is_member = membership.members().get(MemberId(member_id)).is_some();
        if !is_member || membership.kv().cluster_id() != Some(cluster_id) {
            return Err(Status::failed_precondition("not a member of this group"));
        }
        Ok(membership)
    }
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
        let asked = request.into_inner();
        let membership = self.membership_of(asked.cluster_id, asked.member_id)?;
        let (kv, leadership) = (membership.kv(), membership.leadership());
        let term = leadership.check()?;
        kv.catch_up().await.map_err(|_| NotLeader)?;
        let response = ReadRevisionResponse { revision: kv.revision().0, compacted: kv.compacted().0 };
        Ok(Response::new(leadership.confirm_now(term, response)?.into_inner()))
    }
}

/// Asks a member to add the sender of this handshake to the group. Returns all members, including the new
/// one.
///
/// The peer URLs are only in the handshake. A tikv/pd therefore rejects the request, instead of adding a member
/// that can never start and keeps all others from joining.
pub(crate) async fn ask_to_join(
    tls: &Tls,
    url: &str,
    handshake: &[u8],
) -> Result<Vec<etcd::Member>, MemberCallError> {
    let mut client = connect(tls, url).await?;
    let mut request = Request::new(MemberAddRequest { peer_ur_ls: Vec::new(), is_learner: true });
    request.metadata_mut().insert_bin(NEWCOMER, MetadataValue::from_bytes(handshake));
    request.set_timeout(ASK_MAX);
    Ok(client.member_add(request).await.map_err(asked)?.into_inner().members)
}

/// Asks a member for its cluster ID and the members of its group. The cluster ID is 0 if it does not know it
/// yet.
pub(crate) async fn ask_for_members(
    tls: &Tls,
    url: &str,
) -> Result<(u64, Vec<etcd::Member>), MemberCallError> {
    let mut client = connect(tls, url).await?;
    let mut request = Request::new(MemberListRequest { linearizable: false });
    request.set_timeout(ASK_MAX);
    let MemberListResponse { header, members } =
        client.member_list(request).await.map_err(asked)?.into_inner();
    Ok((header.map_or(0, |header| header.cluster_id), members))
}

/// The result of asking which member responds at a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProbeResult {
    Member {
        id: MemberId,
        /// The cluster ID, or 0 if the member does not know it yet.
        cluster: u64,
    },
    /// A server that does not say what it is, such as a member that is starting or hangs.
    Unclear,
    /// No member, with the reason.
    Nobody(String),
}

/// Finds out which member responds at a client or peer URL.
pub(super) async fn who_responds(tls: &Tls, url: &str) -> ProbeResult {
    let mut client = match connect(tls, url).await {
        Ok(client) => client,
        // The URL may be right. Another check reports the outage.
        Err(_) if tls.dns_outage(url).is_some() => return ProbeResult::Unclear,
        Err(MemberCallError::Refused(reason) | MemberCallError::Outstanding(reason)) => {
            return ProbeResult::Nobody(reason);
        }
    };
    let mut request = Request::new(MemberListRequest { linearizable: false });
    request.set_timeout(WHO_MAX);
    match client.member_list(request).await {
        Ok(response) => response.into_inner().header.map_or(ProbeResult::Unclear, |header| {
            ProbeResult::Member { id: MemberId(header.member_id), cluster: header.cluster_id }
        }),
        Err(status) => match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => ProbeResult::Unclear,
            _ => ProbeResult::Nobody("a program of another kind listens there".to_owned()),
        },
    }
}

pub(super) async fn ask_to_remove(tls: &Tls, leader: &Member, id: MemberId) -> Result<(), MemberCallError> {
    let url = leader.client_urls.first().map_or("", String::as_str);
    let mut client = connect(tls, url).await?;
    let mut request = Request::new(MemberRemoveRequest { id: id.0 });
    request.set_timeout(ASK_MAX);
    client.member_remove(request).await.map_err(asked)?;
    Ok(())
}

async fn connect(tls: &Tls, url: &str) -> Result<ClusterClient<Channel>, MemberCallError> {
    channel(tls, url).await.map(ClusterClient::new)
}

pub(crate) async fn channel(tls: &Tls, url: &str) -> Result<Channel, MemberCallError> {
    distant_channel(tls, url, Duration::ZERO).await
}

/// Like [`channel`], with `slack` added to its timeouts.
pub(crate) async fn distant_channel(
    tls: &Tls,
    url: &str,
    slack: Duration,
) -> Result<Channel, MemberCallError> {
    let outstanding = |error: tonic::transport::Error| {
        // tonic's own text is only "transport error". The cause says what happened.
        let cause = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
        MemberCallError::Outstanding(cause)
    };
    let endpoint = tls.endpoint(url).map_err(outstanding)?;
    let channel = tls.channel(&endpoint.connect_timeout(CONNECT_MAX + slack).timeout(ASK_MAX + slack)).await;
    channel.map_err(outstanding)
}

fn asked(status: Status) -> MemberCallError {
    match status.code() {
        Code::FailedPrecondition | Code::NotFound => MemberCallError::Refused(status.message().to_owned()),
        _ => MemberCallError::Outstanding(Waiting::quote(status.message())),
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
