//! The client, and the loop that sends a unary call to the current leader.

use std::sync::Arc;
use std::time::Duration;

use proto::pdpb::{self, GetMembersResponse};
use tls::Tls;
use tokio::time::{Instant, timeout, timeout_at};

use crate::channel::{Connection, Stub, pd_stub};
use crate::discovery::{ADDRESSES_MAX, Discovery};
use crate::endpoint::Address;
use crate::header::{self, ResponseWithHeader};
use crate::heartbeat::{HeartbeatEvents, HeartbeatSender};
use crate::retry::{AttemptFailure, Attempts};
use crate::tso::{Timestamp, TimestampRange, Tso};
use crate::{Credentials, Error, Leader, Options, Result, heartbeat};

/// A client of one cluster's PD. Clones are cheap, and share the connections and the timestamp stream.
#[derive(Debug, Clone)]
pub struct Client {
    discovery: Arc<Discovery>,
    tso: Tso,
    options: Arc<Options>,
    call_timeout: Duration,
}

impl Client {
    /// Finds the cluster behind `endpoints` and its leader. There must be 1 to 16 endpoints
    /// (`http://host:port` or `host:port`), all of the same cluster. Tries until [`Options::call_timeout`].
    pub async fn connect(endpoints: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Client> {
        Client::connect_with(endpoints, Options::default()).await
    }

    /// Like [`Client::connect`], with other timeouts.
    pub async fn connect_with(
        endpoints: impl IntoIterator<Item = impl AsRef<str>>,
        options: Options,
    ) -> Result<Client> {
        Client::connect_with_tls(endpoints, options, Tls::default()).await
    }

    /// Like [`Client::connect_with`], over TLS. The scheme of the endpoints does not matter then.
    ///
    /// ```no_run
    /// use pd_client::{Client, Options, Tls, TlsSettings};
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let files = TlsSettings {
    ///     ca: "ca.pem".into(),
    ///     cert: "client.pem".into(),
    ///     key: "client.key".into(),
    ///     ..TlsSettings::default()
    /// };
    /// let client =
    ///     Client::connect_with_tls(["https://pd-1:2379"], Options::default(), Tls::client(files)?).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn connect_with_tls(
        endpoints: impl IntoIterator<Item = impl AsRef<str>>,
        options: Options,
        tls: Tls,
    ) -> Result<Client> {
        Client::connect_as(endpoints, options, tls, Credentials::default()).await
    }

    /// Like [`Client::connect_with_tls`], as a user or with a token. Without TLS, others on the network can
    /// read them.
    pub async fn connect_as(
        endpoints: impl IntoIterator<Item = impl AsRef<str>>,
        options: Options,
        tls: Tls,
        credentials: Credentials,
    ) -> Result<Client> {
        let mut seeds = Vec::new();
        for endpoint in endpoints {
            seeds.push(Address::given(endpoint.as_ref(), &tls)?);
        }
        seeds.sort();
        seeds.dedup();
        // The other half of the limit is for the members' own addresses.
        let max = ADDRESSES_MAX / 2;
        if seeds.is_empty() || seeds.len() > max {
            return Err(Error::EndpointCount { given: seeds.len(), max });
        }
        let deadline = Instant::now() + options.call_timeout;
        let discovery = Arc::new(Discovery::open(seeds, &options, tls, credentials, deadline).await?);
        let tso = Tso::start(discovery.clone(), &options);
        let call_timeout = options.call_timeout;
        Ok(Client { discovery, tso, options: Arc::new(options), call_timeout })
    }

    /// A clone with another deadline. `call_timeout` limits each call, with all its attempts.
    #[must_use]
    pub fn with_deadline(&self, call_timeout: Duration) -> Client {
        Client { call_timeout, ..self.clone() }
    }

    /// The cluster ID. It is never 0.
    pub fn cluster_id(&self) -> u64 {
        self.discovery.cluster_id()
    }

    /// The last known leader. The next call may find another one.
    pub fn leader(&self) -> Option<Leader> {
        self.discovery.leader().map(|leader| Leader::clone(&leader))
    }

    /// Returns the members and the leader, as any one member reports them now.
    pub async fn get_members(&self) -> Result<GetMembersResponse> {
        let mut attempts = Attempts::new("GetMembers", self.call_timeout);
        let deadline = attempts.deadline();
        let run = async {
            loop {
                match self.discovery.members().await {
                    Ok(response) => return Ok(response),
                    Err(failure) => attempts.again(failure).await?,
                }
            }
        };
        let outcome = timeout_at(deadline, run).await;
        outcome.unwrap_or_else(|_| Err(attempts.out_of_time()))
    }

    /// Returns a timestamp above all that any client received before this call.
    pub async fn get_timestamp(&self) -> Result<Timestamp> {
        Ok(self.get_timestamps(1).await?.last)
    }

    /// Returns `count` timestamps, from 1 to 65,536.
    pub async fn get_timestamps(&self, count: u32) -> Result<TimestampRange> {
        self.tso.get(count, self.call_timeout).await
    }

    /// Allocates an ID. PD never allocates the same one twice.
    pub async fn alloc_id(&self) -> Result<u64> {
        Ok(*self.alloc_ids(1).await?.end())
    }

    /// Allocates `count` consecutive IDs, at least 1. If the response to an attempt is lost, its IDs stay
    /// unused.
    pub async fn alloc_ids(&self, count: u32) -> Result<std::ops::RangeInclusive<u64>> {
        let call = "AllocID";
        let asked = count.max(1);
        let request = pdpb::AllocIdRequest { header: self.header(), count: asked };
        let response =
            self.call(call, request, |mut stub, request| async move { stub.alloc_id(request).await }).await?;
        // The response contains the last ID of the block. Its count is set only for blocks.
        let malformed = |what: String| Error::Malformed { call, what };
        if response.count.max(1) != asked {
            return Err(malformed(format!("{} ids instead of {asked}", response.count)));
        }
        match response.id.checked_sub(u64::from(asked) - 1) {
            Some(first) if first > 0 => Ok(first..=response.id),
            Some(_) | None => Err(malformed(format!("a block of {asked} ids that ends at {}", response.id))),
        }
    }

    /// Opens the stream of Region heartbeats of one store, and keeps it open to the current leader. It ends
    /// when the [`HeartbeatEvents`] are dropped. After a change of leader, the caller must send heartbeats
    /// again, see [`HeartbeatEvent::Opened`](crate::HeartbeatEvent::Opened).
    pub fn region_heartbeats(&self) -> (HeartbeatSender, HeartbeatEvents) {
        heartbeat::start(self.discovery.clone())
    }

    pub(crate) fn header(&self) -> Option<pdpb::RequestHeader> {
        header::request_header(self.cluster_id())
    }

    /// Sends a unary call of PD's main gRPC service, like [`Client::call_service`].
    pub(crate) fn call<Q, T, F>(
        &self,
        call: &'static str,
        request: Q,
        send: impl Fn(Stub, Q) -> F,
    ) -> impl Future<Output = Result<T>>
    where
        Q: Clone,
        T: ResponseWithHeader,
        F: Future<Output = std::result::Result<tonic::Response<T>, tonic::Status>>,
    {
        self.call_service(call, pd_stub, request, send)
    }

    /// Sends a unary call to the current leader, until it is served, refused for good, or the deadline has
    /// passed.
    pub(crate) async fn call_service<S, Q, T, F>(
        &self,
        call: &'static str,
        new_stub: impl Fn(Connection) -> S,
        request: Q,
        send: impl Fn(S, Q) -> F,
    ) -> Result<T>
    where
        Q: Clone,
        T: ResponseWithHeader,
        F: Future<Output = std::result::Result<tonic::Response<T>, tonic::Status>>,
    {
        let limit = self.options.attempt_timeout;
        let mut attempts = Attempts::new(call, self.call_timeout);
        let deadline = attempts.deadline();
        let run = async {
            let mut failed_leader = None;
            loop {
                let lead = match self.discovery.find(failed_leader.as_ref()).await {
                    Ok(lead) => lead,
                    Err(failure) => {
                        attempts.again(failure).await?;
                        continue;
                    }
                };
                let name = &lead.leader.name;
                let sent = send(new_stub(self.discovery.connection(&lead)), request.clone());
                let outcome = tokio::select! {
                    sent = timeout(limit, sent) => match sent {
                        Ok(Ok(response)) => {
                            let response = response.into_inner();
                            header::check(call, self.cluster_id(), response.header()).map(|()| response)
                        }
                        Ok(Err(status)) => Err(AttemptFailure::of_status(call, name, &status)),
                        Err(_) => Err(AttemptFailure::NotLeader(format!("{name} did not respond for {limit:?}"))),
                    },
                    why = self.discovery.superseded(&lead, self.options.silence) => Err(AttemptFailure::NotLeader(why)),
                };
                let failure = match outcome {
                    Ok(response) => return Ok(response),
                    Err(failure) => failure,
                };
                failed_leader = matches!(failure, AttemptFailure::NotLeader(_)).then_some(lead);
                attempts.again(failure).await?;
            }
        };
        let outcome = timeout_at(deadline, run).await;
        outcome.unwrap_or_else(|_| Err(attempts.out_of_time()))
    }
}
