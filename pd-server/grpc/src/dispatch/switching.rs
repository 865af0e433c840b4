//! etcd's API while this group does not own the keys of other programs: before a switch has moved them, and
//! after a hand-back.

use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use pd_client::old_group::FOR_TIKV_PD;
use pd_kv::state::Phase;
use pd_records::access::Need;
use proto::methods::{cluster, kv, watch};
use tonic::Status;
use tonic::body::Body;

use super::access;
use super::call::Call;
use super::rpcs::Rpc;
use crate::etcd::errors;

/// The client URL of the member of tikv/pd that must serve a call. `None` if this group serves it. Call it in
/// other phases than [`Phase::Serving`].
///
/// # Errors
/// No etcd can serve the call here, so the client should try another member.
pub(super) async fn target(call: &Call, rpc: &Rpc, headers: &HeaderMap) -> Result<Option<String>, Status> {
    let (pd, path) = (call.pd(), rpc.path);
    // Clients replace their endpoints with the list, so a group that has stopped must not send it.
    if path == cluster::MemberList.path && matches!(pd.kv.phase(), Phase::HandedBack(_)) {
        return Err(errors::ask_another_member());
    }
    if !errors::apply_to(path) {
        return Ok(None);
    }
    // Users would not move with the keys, and would lock this group out of the old etcd.
    let has_stopped = matches!(pd.kv.phase(), Phase::HandedBack(record) if !record.keeps_etcd);
    if has_stopped || headers.contains_key(FOR_TIKV_PD) || path.starts_with("/etcdserverpb.Auth/") {
        return Err(errors::ask_another_member());
    }
    // The keys in the request are not seen here, so the caller needs the role for all of them.
    if let Some(caller) = call.caller().filter(|_| rpc.policy.need == Need::Keys) {
        let only_reads = [kv::Range.path, watch::Watch.path].contains(&path);
        caller
            .check(if only_reads { Need::Read } else { Need::Operate })
            .map_err(|error| access::status(&error))?;
    }
    let old = pd.migration.old_etcd().await.map_err(errors::no_leader)?;
    Ok(old.map(|old| old.url().to_owned()))
}

/// Forwards a call to the old etcd. It ends when the keys move, so that watches and keep-alive streams return
/// to this group.
pub(super) async fn forward(
    call: &Call,
    rpc: &Rpc,
    mut request: Request<axum::body::Body>,
    url: &str,
) -> Result<Response<Body>, Status> {
    let to = tls::without_scheme(url).parse().map_err(errors::no_leader)?;
    let headers = request.headers_mut();
    headers.insert(FOR_TIKV_PD, HeaderValue::from(1));
    headers.remove("token");
    headers.remove(http::header::AUTHORIZATION);
    let mut moved = Box::pin(call.pd().migration.keys_moved());
    let response = tokio::select! {
        response = call.services().forwarder.forward(rpc, call, request, to) => response?,
        () = &mut moved => return Err(errors::leader_changed(())),
    };
    if response.headers().contains_key(Status::GRPC_STATUS) {
        return Ok(response);
    }
    Ok(response.map(|body| {
        let frames = stream::unfold(Some((BodyStream::new(body), moved)), |state| async move {
            let (mut frames, mut moved) = state?;
            tokio::select! {
                // A response that has arrived is not thrown away.
                biased;
                frame = frames.next() => {
                    let frame = frame?;
                    let should_continue = frame.as_ref().is_ok_and(Frame::is_data);
                    Some((frame, should_continue.then_some((frames, moved))))
                }
                () = &mut moved => Some((Err(errors::leader_changed(())), None)),
            }
        });
        // An error of the body would reset the stream, which clients do not retry.
        let as_trailers = |status: Status| {
            let mut trailers = HeaderMap::new();
            errors::leader_changed(status).add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        };
        Body::new(StreamBody::new(frames.map(move |frame| frame.or_else(as_trailers))))
    }))
}
