//! Refuses callers without the role or the permission that they need.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Frame, SizeHint};
use pd_kv::etcd::Transaction;
use pd_kv::keys::Keys;
use pd_kv::state::KeyRange;
use pd_records::access::{AccessError, Caller, KeyAccess, PERMISSIONS_CHANGED, log_refusal};
use tokio::time::timeout;
use tonic::Status;

use super::call::Call;

/// How long a response waits for this member to read the current users. Without a limit, a member whose state hangs or is
/// unreadable would hold its clients' streams without an error.
const USERS_READ_MAX: Duration = Duration::from_secs(10);

/// The refusal of a call.
pub fn refuse(error: &AccessError) -> Response<Body> {
    status(error).into_http()
}

/// Checks that the sender of a call may read a range of keys.
pub fn check_read(call: &Call, range: &KeyRange) -> Result<(), Status> {
    check(call, range, KeyAccess::Read)
}

/// Checks all keys that a transaction may read, compare or write, whichever branch is executed.
pub fn check_txn(txn: &Transaction) -> Result<(), Status> {
    let call = Call::current();
    if call.caller().is_none() {
        return Ok(());
    }
    let returned = txn.returned().into_iter().map(|(range, _)| range);
    returned.chain(txn.compared()).try_for_each(|range| check_read(&call, &range))?;
    txn.written().iter().try_for_each(|range| check(&call, range, KeyAccess::Write))
}

/// Checks the keys of a lease, which end with it.
pub fn check_lease(keys: &[Bytes], access: KeyAccess) -> Result<(), Status> {
    let call = Call::current();
    keys.iter().try_for_each(|key| check(&call, &KeyRange::single(key.clone()), access))
}

fn check(call: &Call, range: &KeyRange, access: KeyAccess) -> Result<(), Status> {
    // A call without a caller is open to everyone.
    let Some(caller) = call.caller() else { return Ok(()) };
    caller.check_keys(range, access).map_err(|error| {
        log_refusal(call.remote().map(|remote| remote.ip()), "an access to keys", &error);
        status(&error)
    })?;
    if access == KeyAccess::Read && range.contains(&Keys::new(caller.cluster_id).users()) {
        call.set_reads_users();
    }
    Ok(())
}

/// Checks that the sender of a call still has the permissions with which it was admitted. Call it after keys were read
/// and before they are sent, because the same revisions may have changed users.
///
/// # Errors
/// `UNAVAILABLE`, so that the client sends its request again and is checked again.
pub async fn confirm_caller(call: &Call) -> Result<(), Status> {
    if let Some(caller) = call.caller() {
        let unreadable = |_| Status::unavailable("this member cannot read its users; try another member");
        timeout(USERS_READ_MAX, caller.catch_up()).await.map_err(unreadable)?;
    }
    check_not_outdated(call)
}

fn check_not_outdated(call: &Call) -> Result<(), Status> {
    if call.caller().is_some_and(Caller::is_outdated) {
        return Err(Status::unavailable(PERMISSIONS_CHANGED));
    }
    Ok(())
}

/// Rejects each message of a request that arrives after the permissions of its sender have changed.
pub fn check_messages<B>(call: &Call, request: Request<B>) -> Request<CheckedBody<B>> {
    request.map(|body| CheckedBody { body, call: call.clone() })
}

pub struct CheckedBody<B> {
    body: B,
    call: Call,
}

impl<B: HttpBody<Data = Bytes, Error = BoxError> + Unpin> HttpBody for CheckedBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let polled = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(_)) = &polled
            && let Err(status) = check_not_outdated(&self.call)
        {
            return Poll::Ready(Some(Err(status.into())));
        }
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The texts and codes are those of etcd, because its clients compare them.
fn status(error: &AccessError) -> Status {
    let text = format!("etcdserver: {error}");
    match error {
        AccessError::InvalidToken | AccessError::WrongPassword => Status::unauthenticated(text),
        AccessError::Denied { .. } => Status::permission_denied(text),
    }
}
