//! How the server treats a gRPC call or an HTTP route. Each one declares this beside its handler.

use pd_records::access::Need;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// What a caller needs if the configuration gives roles.
    pub need: Need,
    /// What a caller needs if users are enabled but the configuration gives no roles. Most requests then stay
    /// open, because stores and members have no password.
    pub need_without_roles: Need,
    pub responder: Responder,
    pub audit: Audit,
    pub cost: Cost,
}

/// Which member handles a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Responder {
    /// The member that receives it.
    Local,
    /// The leader, to which other members forward it.
    Leader,
    /// The leader, but a call is forwarded only if its client names the leader in `pd-forwarded-host`.
    NamedLeader,
    /// The leader, although another member may respond from its own state.
    LeaderOrLocal,
}

/// When a request gets a line in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audit {
    /// It only reads, or writes routine data such as heartbeats and IDs.
    Never,
    /// If it changed the replicated state.
    Changes,
    /// Like `Changes`, for keys and safe points that programs write all the time. These lines have their own
    /// files, so that they do not push the changes of people out of the log.
    KeyChanges,
    /// Also if it succeeded without a change of that state, because it has other effects.
    Always,
    /// Like `Always`, even while the log is switched off, so that the log shows where the gap ends.
    EvenIfOff,
}

/// How much work a request is, which decides its priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// Exempt from the limits of readers, so that their timestamps do not wait for their lookups and lists.
    Timestamp,
    Normal,
    /// A long list or a snapshot, whose handler and response body run at low priority. It must only read,
    /// because the tasks that it spawns stay on that runtime.
    Bulk,
}

impl Policy {
    pub const fn new(need: Need, responder: Responder, audit: Audit, cost: Cost) -> Self {
        Self { need, need_without_roles: Need::Nothing, responder, audit, cost }
    }

    /// For etcd's API, which checks users even without roles, as etcd does.
    pub const fn of_etcd(self) -> Self {
        Self { need_without_roles: self.need, ..self }
    }

    /// For MetaStorage, which reaches the same keys as etcd's API. Stores use it, and without roles they
    /// cannot identify themselves.
    pub const fn of_meta_storage(self) -> Self {
        Self { need_without_roles: Need::OpenKeys, ..self }
    }
}
