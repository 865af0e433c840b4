//! Refuses callers without the role or the permission that they need.

use axum::body::Body;
use bytes::Bytes;
use http::Response;
use tonic::Status;

use super::call::Call;
use crate::access::{AccessError, KeyAccess, log_refusal};
use crate::etcd::Transaction;
use crate::state::KeyRange;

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
    match call.caller() {
        Some(caller) => caller.check_keys(range, access).map_err(|error| {
            log_refusal(call.remote().map(|remote| remote.ip()), "an access to keys", &error);
            status(&error)
        }),
        // Everybody may do it.
        None => Ok(()),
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
