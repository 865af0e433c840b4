//! Calls to other members, at their client or peer URLs.

use std::io;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{join_all, ready};
use futures::stream::FuturesUnordered;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{
    self as etcd, MemberAddRequest, MemberListRequest, MemberListResponse, MemberRemoveRequest,
};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetMembersRequest, GetMembersResponse};
use tls::Tls;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::{Member, MemberId, Waiting};

/// Metadata key with the handshake of the new member.
pub(crate) const NEWCOMER: &str = "pd-member-bin";

/// Timeout of one request to another member. Longer than a change of the membership may take.
const ASK_MAX: Duration = Duration::from_secs(6);

/// Timeout of the question which member responds at a URL.
pub(crate) const WHO_MAX: Duration = Duration::from_secs(2);

const CONNECT_MAX: Duration = Duration::from_secs(1);

/// Why a request to another member failed.
#[derive(Debug)]
pub(crate) enum MemberCallError {
    /// The member has rejected the call. Asking again would not change that.
    Refused(String),
    /// The member cannot be reached, is not the leader, or cannot do it now.
    Outstanding(String),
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

/// A member's cluster ID, which is 0 if it does not know it yet, and the members of its group.
pub(crate) type MemberList = (u64, Vec<etcd::Member>);

pub(crate) async fn ask_for_members(tls: &Tls, url: &str) -> Result<MemberList, MemberCallError> {
    members_at(channel(tls, url).await?).await
}

/// Like [`ask_for_members`], at each address of the URL's host. The name of a service may stand for all members,
/// including some that have not joined yet.
pub(crate) async fn ask_each_address(tls: &Tls, url: &str) -> Vec<Result<MemberList, MemberCallError>> {
    let channels = async {
        let endpoint =
            tls.endpoint(url).map_err(io::Error::other)?.connect_timeout(CONNECT_MAX).timeout(ASK_MAX);
        timeout(CONNECT_MAX, tls.channel_per_address(&endpoint)).await?
    };
    match channels.await {
        Ok(channels) => join_all(channels.into_iter().map(members_at)).await,
        Err(error) => vec![Err(MemberCallError::Outstanding(error.to_string()))],
    }
}

async fn members_at(channel: Channel) -> Result<MemberList, MemberCallError> {
    let mut client = ClusterClient::new(channel);
    let mut request = Request::new(MemberListRequest { linearizable: false });
    request.set_timeout(ASK_MAX);
    let MemberListResponse { header, members } =
        client.member_list(request).await.map_err(asked)?.into_inner();
    Ok((header.map_or(0, |header| header.cluster_id), members))
}

/// The result of asking which member responds at a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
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
pub(crate) async fn who_responds(tls: &Tls, url: &str) -> ProbeResult {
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

pub(crate) async fn ask_to_remove(tls: &Tls, leader: &Member, id: MemberId) -> Result<(), MemberCallError> {
    let url = leader.client_urls.first().map_or("", String::as_str);
    let mut client = connect(tls, url).await?;
    let mut request = Request::new(MemberRemoveRequest { id: id.0 });
    request.set_timeout(ASK_MAX);
    client.member_remove(request).await.map_err(asked)?;
    Ok(())
}

/// The name of the leader, if one of these members knows one.
pub(crate) async fn leader(tls: &Tls, members: &[Member], cluster_id: u64) -> Option<String> {
    let asked: FuturesUnordered<_> =
        members.iter().map(|member| leader_of(tls, member, cluster_id)).collect();
    asked.filter_map(ready).next().await
}

async fn leader_of(tls: &Tls, member: &Member, cluster_id: u64) -> Option<String> {
    leader_in(get_members(tls, member).await.ok()?, cluster_id)
}

pub(crate) fn leader_in(response: GetMembersResponse, cluster_id: u64) -> Option<String> {
    (response.header?.cluster_id == cluster_id).then_some(response.leader?.name)
}

/// The error of a member that is starting says what it is doing.
pub(crate) async fn get_members(tls: &Tls, member: &Member) -> Result<GetMembersResponse, String> {
    let url = member.client_urls.first().map_or("", String::as_str);
    let mut client = PdClient::new(channel(tls, url).await.map_err(|error| format!("{error:?}"))?);
    let response = client.get_members(GetMembersRequest::default()).await;
    response.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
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
