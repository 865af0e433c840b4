//! The audit log: who changed what.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request that changed something.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AuditEntry {
    /// When the response was sent, in ms since 1970.
    pub at_ms: u64,
    /// The sender, known by certificate, token or user.
    pub by: String,
    /// The name that the sender gives itself. It is not checked.
    pub caller: String,
    /// Address of the sender. Behind proxies, the list of all addresses.
    pub from: String,
    /// The HTTP request or the gRPC call.
    pub request: String,
    /// The body of an HTTP request.
    pub body: String,
    pub changes: Vec<AuditChange>,
}

/// A value before and after a change. Empty if it did not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AuditChange {
    pub name: String,
    pub before: String,
    pub after: String,
}

/// The audit log of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditList {
    /// The name of the member.
    pub member: String,
    /// The oldest comes first.
    pub entries: Vec<AuditEntry>,
    /// There were older entries, but the response would be too long.
    pub more: bool,
}
