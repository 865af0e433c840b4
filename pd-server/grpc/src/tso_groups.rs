//! `tsopb.TSO`: timestamps for clients that expect a separate service for them, with one group for all keyspaces.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_member::rpcs;
use pd_records::tso::TimestampReply;
use proto::tsopb::tso_server::Tso;
use proto::tsopb::{self as wire};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::confirmed_sessions::ConfirmedSessions;
use super::tso::{self, TsoMessages, failure, wire_timestamp};

/// The group of all keyspaces.
const GROUP: u32 = 0;

pub struct TsoService {
    pub sessions: ConfirmedSessions,
}

rpcs! { impl Tso for TsoService;
    async fn tso(
        &self,
        request: Request<Streaming<wire::TsoRequest>>,
    ) -> Result<Response<BoxStream<wire::TsoResponse>>, Status> {
        tso::serve::<GroupMessages>(&self.sessions, request).await
    }

    async fn find_group_by_keyspace_id(
        &self,
        request: Request<wire::FindGroupByKeyspaceIdRequest>,
    ) -> Result<Response<wire::FindGroupByKeyspaceIdResponse>, Status> {
        self.sessions.answer(|session| find_group(session, request.into_inner())).await
    }

    async fn get_min_ts(
        &self,
        request: Request<wire::GetMinTsRequest>,
    ) -> Result<Response<wire::GetMinTsResponse>, Status> {
        self.sessions.answer(|session| get_min_ts(session, request.into_inner())).await
    }
}

async fn find_group(
    session: Arc<LeaderSession>,
    request: wire::FindGroupByKeyspaceIdRequest,
) -> Result<Response<wire::FindGroupByKeyspaceIdResponse>, Status> {
    check(&session, request.header.as_ref())?;
    let leader = session.members().own().id;
    let members = session.members().list();
    let members = members.iter().filter_map(|member| {
        let address = member.client_urls.first()?.clone();
        Some(wire::KeyspaceGroupMember { address, is_primary: member.id == leader })
    });
    let group = wire::KeyspaceGroup { id: GROUP, members: members.collect(), ..Default::default() };
    Ok(Response::new(wire::FindGroupByKeyspaceIdResponse {
        header: Some(answer_header(session.cluster_id)),
        keyspace_group: Some(group),
        mod_revision: 0,
    }))
}

async fn get_min_ts(
    session: Arc<LeaderSession>,
    request: wire::GetMinTsRequest,
) -> Result<Response<wire::GetMinTsResponse>, Status> {
    check(&session, request.header.as_ref())?;
    let reply = session.tso().request(1).await.map_err(|error| failure(&error))?;
    Ok(Response::new(wire::GetMinTsResponse {
        header: Some(answer_header(session.cluster_id)),
        timestamp: Some(wire_timestamp(&reply)),
        keyspace_groups_serving: 1,
        keyspace_groups_total: 1,
    }))
}

struct GroupMessages;

impl TsoMessages for GroupMessages {
    type Request = wire::TsoRequest;
    type Response = wire::TsoResponse;

    fn count(session: &LeaderSession, request: &wire::TsoRequest) -> Result<u32, Status> {
        check(session, request.header.as_ref())?;
        Ok(request.count)
    }

    fn answer(cluster_id: u64, reply: &TimestampReply) -> wire::TsoResponse {
        wire::TsoResponse {
            header: Some(answer_header(cluster_id)),
            count: reply.count,
            timestamp: Some(wire_timestamp(reply)),
        }
    }
}

/// Checks that a request is for this cluster, and for the only group.
fn check(session: &LeaderSession, asked: Option<&wire::RequestHeader>) -> Result<(), Status> {
    session.check_cluster_id(asked.map_or(0, |header| header.cluster_id))?;
    match asked.map_or(GROUP, |header| header.keyspace_group_id) {
        GROUP => Ok(()),
        other => {
            Err(Status::failed_precondition(format!("keyspace group {other} is not served, only {GROUP} is")))
        }
    }
}

fn answer_header(cluster_id: u64) -> wire::ResponseHeader {
    wire::ResponseHeader { cluster_id, keyspace_group_id: GROUP, ..Default::default() }
}
