//! The checks that admission cannot make: those of the keys in a request, and of permissions that change
//! during a call.

use std::time::Duration;

use bytes::Bytes;
use pd_front::RequestContext;
use pd_kv::etcd::Transaction;
use pd_kv::keys::Keys;
use pd_kv::state::KeyRange;
use pd_records::access::{AccessError, Caller, KeyAccess, PERMISSIONS_CHANGED, log_refusal};
use tokio::time::timeout;
use tonic::Status;

use super::call::Call;

/// How long a response waits for this member to read the current users. Without a limit, a member whose state
/// hangs or is unreadable would hold its clients' streams without an error.
const USERS_READ_MAX: Duration = Duration::from_secs(10);

/// Checks that the sender of a call may read a range of keys.
pub fn check_read(call: &Call, range: &KeyRange) -> Result<(), Status> {
    check(call, range, KeyAccess::Read)
}

/// Checks all keys that a transaction may read, compare or write, whichever branch is executed.
pub fn check_txn(call: &Call, txn: &Transaction) -> Result<(), Status> {
    if call.caller().is_none() {
        return Ok(());
    }
    let returned = txn.returned().into_iter().map(|(range, _)| range);
    returned.chain(txn.compared()).try_for_each(|range| check_read(call, &range))?;
    txn.written().iter().try_for_each(|range| check(call, range, KeyAccess::Write))
}

/// Checks the keys of a lease, which end with it.
pub fn check_lease(call: &Call, keys: &[Bytes], access: KeyAccess) -> Result<(), Status> {
    keys.iter().try_for_each(|key| check(call, &KeyRange::single(key.clone()), access))
}

fn check(call: &Call, range: &KeyRange, access: KeyAccess) -> Result<(), Status> {
    // A call without a caller is open to everyone.
    let Some(caller) = call.caller() else { return Ok(()) };
    caller.check_keys(range, access).map_err(|error| {
        log_refusal(Some(call.connection().remote.ip()), "an access to keys", &error);
        status(&error)
    })?;
    if access == KeyAccess::Read && range.contains(&Keys::new(caller.cluster_id).users()) {
        call.set_reads_users();
    }
    Ok(())
}

/// Checks that the sender of a call still has the permissions with which it was admitted. Call it after keys
/// were read and before they are sent, because the same revisions may have changed users.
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

pub(super) fn check_not_outdated(context: &RequestContext) -> Result<(), Status> {
    if context.caller().is_some_and(Caller::is_outdated) {
        return Err(Status::unavailable(PERMISSIONS_CHANGED));
    }
    Ok(())
}

/// The texts and codes are those of etcd, because its clients compare them.
pub(super) fn status(error: &AccessError) -> Status {
    let text = format!("etcdserver: {error}");
    match error {
        AccessError::InvalidToken | AccessError::WrongPassword => Status::unauthenticated(text),
        AccessError::Denied { .. } => Status::permission_denied(text),
    }
}
