//! Writes the changes of gRPC calls to the audit log, on the member that makes them.

use http::{Request, Response};
use pd_kv::audit_record::Trail;
use pd_records::access;
use pd_records::author::Author;
use pd_records::logging::AuditLog;

use super::call::Call;

/// Calls that get a line although they write no key. They change something else, or copy the whole state.
const BEYOND_THE_STATE: [&str; 8] = [
    "/etcdserverpb.Cluster/MemberAdd",
    "/etcdserverpb.Cluster/MemberRemove",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Maintenance/MoveLeader",
    "/etcdserverpb.Maintenance/Snapshot",
    "/pdpb.PD/ScatterRegion",
    "/pdpb.PD/SplitAndScatterRegions",
    "/pdpb.PD/SplitRegions",
];

/// A call whose changes are collected.
pub struct AuditedCall {
    trail: Trail,
    is_beyond_the_state: bool,
}

impl AuditedCall {
    /// `None` if the call changes nothing, or if there is no audit log.
    pub fn begin<B>(log: &AuditLog, request: &Request<B>) -> Option<Self> {
        let path = request.uri().path();
        if !access::is_change(path) || !log.is_on() {
            return None;
        }
        let (call, headers) = (Call::current(), request.headers());
        let by = access::sender(call.caller(), call.certificate(), headers);
        let author = Author::new(headers, call.remote());
        let (log, asked) = (log.clone(), path.to_owned());
        let trail = Trail::begin(move |changes| log.write(&author, &by, &asked, "", changes));
        Some(Self { trail, is_beyond_the_state: BEYOND_THE_STATE.contains(&path) })
    }

    pub fn trail(&self) -> Trail {
        self.trail.clone()
    }

    /// Writes the line, once there is an answer.
    pub fn end<B>(self, answer: &Response<B>) {
        let is_done = answer.headers().get("grpc-status").is_none_or(|status| status == "0");
        self.trail.end(is_done && self.is_beyond_the_state);
    }
}
