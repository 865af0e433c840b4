//! `tsopb.TSO`: timestamps for clients that expect a separate service for them, with one group for all
//! keyspaces.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_front::Policy;
use pd_records::tso::TimestampReply;
use proto::methods::tso as method;
use proto::tsopb as wire;
use tonic::{Request, Response, Status};

use crate::dispatch::call::Call;
use crate::dispatch::header;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{NamedLeader, Never, Normal, Read, Timestamp};
use crate::pd::tso::{self, TsoMessages, failure, wire_timestamp};

/// The group of all keyspaces.
const GROUP: u32 = 0;

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.bidi_stream(method::Tso, Policy::new(Read, NamedLeader, Never, Timestamp), tso::serve::<GroupMessages>);
    rpcs.unary(method::FindGroupByKeyspaceID, Policy::new(Read, NamedLeader, Never, Normal), find_group);
    rpcs.unary(method::GetMinTS, Policy::new(Read, NamedLeader, Never, Timestamp), get_min_ts);
}

async fn find_group(
    call: Call,
    request: Request<wire::FindGroupByKeyspaceIdRequest>,
) -> RpcResult<wire::FindGroupByKeyspaceIdResponse> {
    let request = request.into_inner();
    let work = |session: Arc<LeaderSession>| async move {
        check(&session, request.header.as_ref())?;
        let leader = session.members().own().id;
        let members = session.members().list();
        let members = members.iter().filter_map(|member| {
            let address = member.client_urls.first()?.clone();
            Some(wire::KeyspaceGroupMember { address, is_primary: member.id == leader })
        });
        let group = wire::KeyspaceGroup { id: GROUP, members: members.collect(), ..Default::default() };
        Ok(Response::new(wire::FindGroupByKeyspaceIdResponse {
            header: Some(response_header(session.cluster_id)),
            keyspace_group: Some(group),
            mod_revision: 0,
        }))
    };
    call.leader().respond(work).await
}

async fn get_min_ts(
    call: Call,
    request: Request<wire::GetMinTsRequest>,
) -> RpcResult<wire::GetMinTsResponse> {
    let request = request.into_inner();
    let work = |session: Arc<LeaderSession>| async move {
        check(&session, request.header.as_ref())?;
        let reply = session.tso().request(1).await.map_err(|error| failure(&error))?;
        Ok(Response::new(wire::GetMinTsResponse {
            header: Some(response_header(session.cluster_id)),
            timestamp: Some(wire_timestamp(&reply)),
            keyspace_groups_serving: 1,
            keyspace_groups_total: 1,
        }))
    };
    call.leader().respond(work).await
}

struct GroupMessages;

impl TsoMessages for GroupMessages {
    type Request = wire::TsoRequest;
    type Response = wire::TsoResponse;

    fn count(session: &LeaderSession, request: &wire::TsoRequest) -> Result<u32, Status> {
        check(session, request.header.as_ref())?;
        Ok(request.count)
    }

    fn response(cluster_id: u64, reply: &TimestampReply) -> wire::TsoResponse {
        wire::TsoResponse {
            header: Some(response_header(cluster_id)),
            count: reply.count,
            timestamp: Some(wire_timestamp(reply)),
        }
    }
}

/// Checks that a request is for this cluster, and for the only group.
fn check(session: &LeaderSession, asked: Option<&wire::RequestHeader>) -> Result<(), Status> {
    session.check_cluster_id(asked.map_or(0, |header| header.cluster_id)).map_err(header::wrong_cluster)?;
    match asked.map_or(GROUP, |header| header.keyspace_group_id) {
        GROUP => Ok(()),
        other => {
            Err(Status::failed_precondition(format!("keyspace group {other} is not served, only {GROUP} is")))
        }
    }
}

fn response_header(cluster_id: u64) -> wire::ResponseHeader {
    wire::ResponseHeader { cluster_id, keyspace_group_id: GROUP, ..Default::default() }
}
