//! The table of served calls, each with its policy and its handler.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use futures::future::BoxFuture;
use pd_cluster::LeaderSession;
use pd_front::Policy;
use prost::Message;
use proto::codec::{Received, WholeMessageCodec};
use proto::methods::{Method, Streamed};
use proto::{RequestWithHeader, ResponseWithHeader};
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tower::service_fn;

use super::call::Call;
use super::header::PdResult;
use super::request_body::RequestBody;

pub type RpcResult<A> = Result<Response<A>, Status>;

/// The calls by their path.
#[derive(Default)]
pub struct Rpcs(pub(super) BTreeMap<&'static str, Rpc>);

pub struct Rpc {
    pub(super) path: &'static str,
    pub(super) policy: Policy,
    /// The label `grpc_type` of the metrics.
    pub(super) kind: &'static str,
    pub(super) special: Option<Special>,
    pub(super) handler: Handler,
}

type Handler =
    Box<dyn Fn(Call, http::Request<RequestBody>) -> BoxFuture<'static, http::Response<Body>> + Send + Sync>;

/// Treatment that only a few calls need, in addition to their policy.
#[derive(Clone, Copy)]
pub enum Special {
    /// The call also counts in `pd_server_region_request_cnt`, which Grafana dashboards read.
    RegionLookup,
    /// The same, but the request lists the key ranges of a whole statement, so it may exceed the usual size.
    RangeLookup,
    /// A follower forwards the call over a shared connection if this function accepts the encoded request.
    SmallWrite(fn(Bytes) -> bool),
    /// The leader hashes a password for the call.
    Login,
    /// During an unsafe recovery, the request lists all replicas of a store, so it may exceed the usual size.
    RecoveryReport,
}

impl Rpc {
    pub fn with(&mut self, special: Special) {
        self.special = Some(special);
    }
}

/// Defines the function that registers one kind of call. `$serve` is tonic's name for that kind, and
/// `$stream` is the type parameter for a stream of responses.
macro_rules! register_kind {
    ($kind:ident, $serve:ident, $method:ty, $request:ty, $response:ident $(, $stream:ident)?) => {
        pub fn $kind<Q, A, F $(, $stream)?>(
            &mut self,
            method: $method,
            policy: Policy,
            handler: impl Fn(Call, Request<$request>) -> F + Copy + Send + Sync + 'static,
        ) -> &mut Rpc
        where
            Q: Received + Send + 'static,
            A: Message + 'static,
            F: Future<Output = RpcResult<$response>> + Send + 'static,
            $($stream: Stream<Item = Result<A, Status>> + Send + 'static,)?
        {
            let handler: Handler = Box::new(move |call, request| {
                let codec = WholeMessageCodec::<A, Q>::default();
                let mut grpc = Grpc::new(codec).max_decoding_message_size(request.body().bytes_max);
                let service = service_fn(move |request| handler(call.clone(), request));
                Box::pin(async move { grpc.$serve(service, request).await })
            });
            let rpc = Rpc { path: method.path, policy, kind: stringify!($kind), special: None, handler };
            assert!(!self.0.contains_key(method.path), "{} is registered twice", method.path);
            self.0.entry(method.path).or_insert(rpc)
        }
    };
}

impl Rpcs {
    register_kind!(unary, unary, Method<Q, A>, Q, A);
    register_kind!(client_stream, client_streaming, Method<Streamed<Q>, A>, Streaming<Q>, A);
    register_kind!(server_stream, server_streaming, Method<Q, Streamed<A>>, Q, S, S);
    register_kind!(bidi_stream, streaming, Method<Streamed<Q>, Streamed<A>>, Streaming<Q>, S, S);

    /// Registers the most common kind of call: a unary one with PD's headers, which only the leader serves.
    pub fn on_leader<Q, A, F>(
        &mut self,
        method: Method<Q, A>,
        policy: Policy,
        work: impl Fn(Arc<LeaderSession>, Q) -> F + Copy + Send + Sync + 'static,
    ) -> &mut Rpc
    where
        Q: Message + Default + RequestWithHeader,
        A: Message + ResponseWithHeader + 'static,
        F: Future<Output = PdResult<A>> + Send + 'static,
    {
        self.unary(
            method,
            policy,
            move |call, request| async move { call.leader().lead(request, work).await },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes every change of a policy visible in review. Tests of the whole server read the file, too.
    #[test]
    fn generated_policies_are_current() {
        let row = |rpc: &Rpc| {
            let Policy { need, need_without_roles, responder, audit, cost } = rpc.policy;
            let special = match rpc.special {
                Some(Special::RegionLookup) => "RegionLookup",
                Some(Special::RangeLookup) => "RangeLookup",
                Some(Special::SmallWrite(_)) => "SmallWrite",
                Some(Special::Login) => "Login",
                Some(Special::RecoveryReport) => "RecoveryReport",
                None => "-",
            };
            let (path, kind) = (rpc.path, rpc.kind);
            format!(
                "{path}\t{need:?}\t{need_without_roles:?}\t{responder:?}\t{audit:?}\t{cost:?}\t{kind}\t{special}\n"
            )
        };
        let rows: String = crate::rpcs().0.values().map(row).collect();
        let current = format!("# path\tneed\twithout roles\tresponder\taudit\tcost\tkind\tspecial\n{rows}");
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/policies.tsv");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path, &current).unwrap();
        }
        let written = std::fs::read_to_string(path).unwrap();
        let differs = current.lines().zip(written.lines()).find(|(current, written)| current != written);
        assert!(current == written, "policies.tsv is outdated, run `make generate`: {differs:?}");
    }
}
