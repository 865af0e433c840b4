//! `ResourceManager`: clients read and change resource groups, and ask for tokens. The cluster ID is not
//! checked.

use std::sync::Arc;
use std::time::Duration;

use pd_cluster::LeaderSession;
use pd_front::Policy;
use pd_records::resource_control::{GroupError, GroupId, GroupView, Work, keyspace_id};
use proto::methods::resourcemanager as method;
use proto::resource_manager as wire;
use proto::resource_manager::keyspace_id_value::Keyspace;
use proto::resource_manager::token_bucket_request::Request as Needed;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::dispatch::call::Call;
use crate::dispatch::header::PdError;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{Changes, NamedLeader, Never, Normal, Operate, Read};
use crate::pd::pause;

/// Maximum number of groups in one request for tokens. A client asks for the groups that its users work in.
const REQUESTS_MAX: usize = 10_000;
/// Maximum number of kinds of tokens that are requested for one group. There is only one kind, the request
/// unit.
const KINDS_MAX: usize = 16;
/// Groups that a request serves before it lets timestamps run.
const GRANTS_PER_TURN: usize = 128;
/// The response to a change.
const DONE: &str = "Success!";

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::ListResourceGroups, Policy::new(Read, NamedLeader, Never, Normal), list_resource_groups);
    rpcs.unary(method::GetResourceGroup, Policy::new(Read, NamedLeader, Never, Normal), get_resource_group);
    rpcs.unary(method::AddResourceGroup, Policy::new(Operate, NamedLeader, Changes, Normal), add_resource_group);
    rpcs.unary(method::ModifyResourceGroup, Policy::new(Operate, NamedLeader, Changes, Normal), modify_resource_group);
    rpcs.unary(method::DeleteResourceGroup, Policy::new(Operate, NamedLeader, Changes, Normal), delete_resource_group);
    rpcs.bidi_stream(method::AcquireTokenBuckets, Policy::new(Operate, NamedLeader, Changes, Normal), acquire_token_buckets);
}

async fn list_resource_groups(
    call: Call,
    request: Request<wire::ListResourceGroupsRequest>,
) -> RpcResult<wire::ListResourceGroupsResponse> {
    let asked = request.into_inner();
    let list = |session: Arc<LeaderSession>| async move {
        let groups = session.resource_groups.list(keyspace_id(asked.keyspace_id)).await.map_err(status)?;
        let groups = groups.into_iter().map(|group| shown(group, asked.with_ru_stats)).collect();
        Ok(Response::new(wire::ListResourceGroupsResponse { error: None, groups }))
    };
    call.leader().respond(list).await
}

async fn get_resource_group(
    call: Call,
    request: Request<wire::GetResourceGroupRequest>,
) -> RpcResult<wire::GetResourceGroupResponse> {
    let asked = request.into_inner();
    let id = GroupId { keyspace_id: keyspace_id(asked.keyspace_id), name: asked.resource_group_name };
    let get = |session: Arc<LeaderSession>| async move {
        let group = Some(shown(session.resource_groups.get(&id).await.map_err(status)?, asked.with_ru_stats));
        Ok(Response::new(wire::GetResourceGroupResponse { error: None, group }))
    };
    call.leader().respond(get).await
}

async fn add_resource_group(
    call: Call,
    request: Request<wire::PutResourceGroupRequest>,
) -> RpcResult<wire::PutResourceGroupResponse> {
    let group = request.into_inner().group.unwrap_or_default();
    let add = |session: Arc<LeaderSession>| async move {
        session.resource_groups.add(group).await.map_err(status)?;
        Ok(put_response())
    };
    call.leader().respond(add).await
}

async fn modify_resource_group(
    call: Call,
    request: Request<wire::PutResourceGroupRequest>,
) -> RpcResult<wire::PutResourceGroupResponse> {
    let group = request.into_inner().group.unwrap_or_default();
    let modify = |session: Arc<LeaderSession>| async move {
        session.resource_groups.modify(group).await.map_err(status)?;
        Ok(put_response())
    };
    call.leader().respond(modify).await
}

async fn delete_resource_group(
    call: Call,
    request: Request<wire::DeleteResourceGroupRequest>,
) -> RpcResult<wire::DeleteResourceGroupResponse> {
    let asked = request.into_inner();
    let id = GroupId { keyspace_id: keyspace_id(asked.keyspace_id), name: asked.resource_group_name };
    let delete = |session: Arc<LeaderSession>| async move {
        session.resource_groups.delete(&id).await.map_err(status)?;
        Ok(Response::new(wire::DeleteResourceGroupResponse { error: None, body: DONE.to_owned() }))
    };
    call.leader().respond(delete).await
}

async fn acquire_token_buckets(
    call: Call,
    request: Request<Streaming<wire::TokenBucketsRequest>>,
) -> RpcResult<BoxStream<wire::TokenBucketsResponse>> {
    let metrics = Arc::clone(&call.services().metrics);
    let grant = move |session, request: wire::TokenBucketsRequest| {
        metrics.token_requests.inc_by(request.requests.len() as u64);
        grant(session, request)
    };
    call.leader().respond_to_each(request.into_inner(), grant).await
}

fn put_response() -> Response<wire::PutResourceGroupResponse> {
    Response::new(wire::PutResourceGroupResponse { error: None, body: DONE.to_owned() })
}

/// Grants tokens for each group of a request, and counts what the client has spent. Unknown groups are left
/// out of the response.
async fn grant(
    session: Arc<LeaderSession>,
    request: wire::TokenBucketsRequest,
) -> Result<wire::TokenBucketsResponse, Status> {
    if request.requests.len() > REQUESTS_MAX {
        let text =
            format!("requests: {} groups in one message, at most {REQUESTS_MAX}", request.requests.len());
        return Err(Status::invalid_argument(text));
    }
    let period = Duration::from_millis(request.target_request_period_ms);
    // The groups of a keyspace that cannot be read count as unknown.
    let keyspaces: Vec<u32> = request.requests.iter().map(|asked| keyspace_id(asked.keyspace_id)).collect();
    let _ = session.resource_groups.begin_keyspaces(keyspaces).await;
    let (mut responses, mut steps) = (Vec::new(), 0);
    for asked in request.requests {
        pause(&mut steps, GRANTS_PER_TURN).await;
        let keyspace_id = keyspace_id(asked.keyspace_id);
        let id = GroupId { keyspace_id, name: asked.resource_group_name };
        let work = match (asked.is_background, asked.is_tiflash) {
            (true, _) => Work::Background,
            (false, true) => Work::Analytics,
            (false, false) => Work::Transactions,
        };
        let spent = asked.consumption_since_last_request;
        if !session.resource_groups.consume(&id, work, spent.as_ref()) || asked.is_background {
            continue;
        }
        let needed = match asked.request {
            Some(Needed::RuItems(items)) => items.request_r_u,
            Some(Needed::RawResourceItems(_)) | None => Vec::new(),
        };
        if needed.len() > KINDS_MAX {
            let text =
                format!("request_r_u: {} kinds of tokens for one group, at most {KINDS_MAX}", needed.len());
            return Err(Status::invalid_argument(text));
        }
        let mut spent = spent.map_or(0.0, |spent| spent.r_r_u + spent.w_r_u);
        if needed.is_empty() {
            session.resource_groups.note_spending(&id, request.client_unique_id, spent);
        }
        let grant = |item: wire::RequestUnitItem| {
            let (client, spent) = (request.client_unique_id, std::mem::take(&mut spent));
            let grant = session.resource_groups.request(&id, client, item.value, spent, period)?;
            let settings = wire::TokenLimitSettings { burst_limit: grant.burst, ..Default::default() };
            Some(wire::GrantedRuTokenBucket {
                r#type: item.r#type,
                granted_tokens: Some(wire::TokenBucket { settings: Some(settings), tokens: grant.tokens }),
                trickle_time_ms: i64::try_from(grant.trickle.as_millis()).unwrap_or(i64::MAX),
            })
        };
        responses.push(wire::TokenBucketResponse {
            granted_r_u_tokens: needed.into_iter().filter_map(grant).collect(),
            granted_resource_tokens: Vec::new(),
            keyspace_id: Some(wire::KeyspaceIdValue { keyspace: Some(Keyspace::Value(keyspace_id)) }),
            resource_group_name: id.name,
        });
    }
    Ok(wire::TokenBucketsResponse { error: None, responses })
}

fn shown(group: GroupView, with_stats: bool) -> wire::ResourceGroup {
    let ru_stats = with_stats.then(|| group.consumed.total());
    wire::ResourceGroup { ru_stats, ..group.settings }
}

fn status(error: GroupError) -> Status {
    match error {
        GroupError::State(error) => PdError::from(error).into(),
        error => Status::unknown(error.to_string()),
    }
}
