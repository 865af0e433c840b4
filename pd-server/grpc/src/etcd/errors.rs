//! etcd's errors. Their texts and codes must stay exactly as they are, because clients match on them.

use pd_cluster::ClientTxnError;
use pd_kv::etcd::{LeaseError, QueueError, TransactionError};
use pd_kv::keys;
use pd_kv::state::KvError;
use pd_records::access::UsersError;
use raft_core::{Busy, ProposeError};
use tonic::Status;

use crate::ranges::ReadError;

/// Also shown in the status of a member without a leader.
pub const NO_LEADER: &str = "etcdserver: no leader";

/// Also the reason why a watch is cancelled.
pub const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

/// The error for `pd-recover` of tikv/pd, which gives a new group the ID of a lost one.
const OTHER_CLUSTER: &str = "etcdserver: a group that has stores or was recovered cannot get another cluster ID; use a new \
                             group, or start one from a snapshot with `pd-ctl snapshot restore`";

/// Whether a call must fail with one of these errors during a start or a failover. TiCDC exits on any other
/// text. The calls for members and maintenance are left out, because people read their errors.
pub fn apply_to(path: &str) -> bool {
    let starts_with_any = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    starts_with_any(&["/etcdserverpb.", "/v3electionpb.", "/v3lockpb."])
        && !starts_with_any(&["/etcdserverpb.Cluster/", "/etcdserverpb.Maintenance/"])
}

/// Clients try again, or ask another member.
pub fn no_leader<E>(_: E) -> Status {
    Status::unavailable(NO_LEADER)
}

/// This member no longer leads. Whether a write was applied is not known.
pub fn leader_changed<E>(_: E) -> Status {
    Status::unavailable("etcdserver: leader changed")
}

/// The leader did not respond. Whether a write was applied is not known.
pub fn leader_failed() -> Status {
    Status::unavailable("etcdserver: request timed out, possibly due to previous leader failure")
}

pub fn too_many_requests() -> Status {
    Status::resource_exhausted("etcdserver: too many requests")
}

pub fn stopped() -> Status {
    Status::unavailable("etcdserver: server stopped")
}

/// The only error after which etcd's client also repeats a write at another member.
pub fn ask_another_member() -> Status {
    Status::unavailable("etcdserver: rpc not supported for learner")
}

pub fn empty_key() -> Status {
    Status::invalid_argument("etcdserver: key is not provided")
}

pub fn key_not_found() -> Status {
    Status::invalid_argument("etcdserver: key not found")
}

pub fn too_large() -> Status {
    Status::invalid_argument("etcdserver: request is too large")
}

pub fn of_state(error: KvError) -> Status {
    match error {
        KvError::Compacted { .. } => Status::out_of_range(COMPACTED),
        KvError::Future { .. } => {
            Status::out_of_range("etcdserver: mvcc: required revision is a future revision")
        }
        KvError::TooManyOperations { .. } => of_txn(TransactionError::TooManyOperations),
        KvError::TooManyBytes { .. } => too_large(),
        KvError::QuotaExceeded => Status::resource_exhausted(format!("etcdserver: {error}")),
        KvError::EmptyKey => empty_key(),
        KvError::DuplicateKey { .. } => of_txn(TransactionError::DuplicateKey),
        KvError::Propose(ProposeError::Unknown) => leader_failed(),
        KvError::Propose(ProposeError::NoGroup) => stopped(),
        error if error.is_leadership_lost() => leader_changed(error),
        KvError::Propose(ProposeError::Busy(
            Busy::InboxFull | Busy::ReadsFull | Busy::Unapplied | Busy::Uncommitted,
        )) => too_many_requests(),
        KvError::Propose(_) | KvError::Fenced { .. } | KvError::Behind => {
            Status::unavailable(format!("etcdserver: {error}"))
        }
        KvError::Storage(text) => Status::unknown(format!("etcdserver: {text}")),
    }
}

pub fn of_read(error: ReadError) -> Status {
    match error {
        ReadError::State(error) => of_state(error),
        ReadError::Rejected(status) => status,
    }
}

pub fn of_txn(error: TransactionError) -> Status {
    let text = format!("etcdserver: {error}");
    match error {
        TransactionError::EmptyKey
        | TransactionError::TooManyOperations
        | TransactionError::DuplicateKey
        | TransactionError::KeyNotFound => Status::invalid_argument(text),
        TransactionError::LeaseNotFound => Status::not_found(text),
        TransactionError::LeaseIsFull => Status::resource_exhausted(text),
        TransactionError::OwnRecord(key) if key == keys::CLUSTER_ID => {
            Status::permission_denied(OTHER_CLUSTER)
        }
        TransactionError::OwnRecord(_) => Status::permission_denied(text),
        TransactionError::State(error) => of_state(error),
    }
}

pub fn of_client_txn(error: ClientTxnError) -> Status {
    let text = format!("etcdserver: {error}");
    match error {
        ClientTxnError::Transaction(error) => of_txn(error),
        ClientTxnError::Malformed(_) => Status::invalid_argument(text),
        ClientTxnError::Rejected(_) => Status::failed_precondition(text),
        ClientTxnError::Contended => Status::unavailable(text),
        ClientTxnError::NotLeader => leader_changed(error),
    }
}

pub fn of_queue(error: QueueError) -> Status {
    match error {
        QueueError::Expired => Status::unknown(error.to_string()),
        QueueError::Lease(error) => of_lease(error),
        QueueError::Transaction(error) => of_txn(error),
    }
}

pub fn of_users(error: UsersError) -> Status {
    let text = format!("etcdserver: {error}");
    match error {
        UsersError::EmptyUser
        | UsersError::EmptyRole
        | UsersError::NoPermission
        | UsersError::InvalidManagement
        | UsersError::WrongPassword
        | UsersError::UnusablePassword
        | UsersError::LongName => Status::invalid_argument(text),
        UsersError::NoRootUser
        | UsersError::NoRootRole
        | UsersError::UserExists
        | UsersError::UserNotFound
        | UsersError::RoleExists
        | UsersError::RoleNotFound
        | UsersError::RoleNotGranted
        | UsersError::PermissionNotGranted
        | UsersError::NotEnabled => Status::failed_precondition(text),
        UsersError::Full => Status::resource_exhausted(text),
        UsersError::Contended => Status::unavailable(text),
        UsersError::State(error) => of_state(error),
    }
}

pub fn of_lease(error: LeaseError) -> Status {
    let text = format!("etcdserver: {error}");
    match error {
        LeaseError::TooLong => Status::out_of_range(text),
        LeaseError::Exists => Status::failed_precondition(text),
        LeaseError::NotFound => Status::not_found(text),
        LeaseError::TooMany => Status::resource_exhausted(text),
        LeaseError::State(error) => of_state(error),
    }
}
