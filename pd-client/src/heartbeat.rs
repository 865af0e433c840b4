//! The stream of Region heartbeats. It is open to the current leader, and reopened after every change of
//! leader.

use std::sync::Arc;
use std::time::Duration;

use proto::pdpb::{RegionHeartbeatRequest, RegionHeartbeatResponse};
use tokio::sync::{mpsc, watch};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use crate::Leader;
use crate::discovery::{Discovery, KnownLeader};
use crate::header;
use crate::retry::{AttemptFailure, Backoff};

const REGION_HEARTBEAT: &str = "RegionHeartbeat";

/// Most heartbeats that wait to be sent. When full, the sender waits, because PD receives them too slowly.
const UNSENT_MAX: usize = 1_024;
/// Most events that the caller has not read. When full, the client stops reading the stream, and PD's
/// commands wait there.
const UNREAD_MAX: usize = 256;
/// Interval at which the members are asked for the leader while the stream is open. Silence alone proves
/// nothing: a leader that hangs keeps the connection open, and one without commands may be silent for a
/// minute.
const LEADER_CHECK: Duration = Duration::from_secs(2);

/// The events of the stream, in order.
#[derive(Debug)]
pub enum HeartbeatEvent {
    /// The stream is open to this leader. The leader may not know the Regions that are led here, so each of
    /// them needs a heartbeat soon. TiKV sends them within one interval.
    Opened(Leader),
    /// A command or an error (`header.error`) for one Region. Keepalives are left out.
    Answer(Box<RegionHeartbeatResponse>),
    /// The stream has ended for this reason. The client reopens it.
    Lost(String),
}

/// Sends heartbeats on the stream.
#[derive(Debug, Clone)]
pub struct HeartbeatSender {
    open: watch::Receiver<Option<mpsc::Sender<RegionHeartbeatRequest>>>,
}

/// No stream is open. The heartbeat was not sent and is not kept. Send it again after
/// [`HeartbeatEvent::Opened`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no heartbeat stream is open")]
pub struct NotSent;

impl HeartbeatSender {
    /// Sends one heartbeat, and fills in its header. Waits if PD receives heartbeats too slowly.
    pub async fn send(&self, heartbeat: RegionHeartbeatRequest) -> Result<(), NotSent> {
        let open = self.open.borrow().clone().ok_or(NotSent)?;
        open.send(heartbeat).await.map_err(|_| NotSent)
    }
}

/// Receives the events of the stream. The stream ends when this value is dropped.
#[derive(Debug)]
pub struct HeartbeatEvents {
    events: mpsc::Receiver<HeartbeatEvent>,
}

impl HeartbeatEvents {
    /// Returns the next event, or `None` if the runtime is shutting down.
    pub async fn next(&mut self) -> Option<HeartbeatEvent> {
        self.events.recv().await
    }
}

/// Starts the task that keeps a stream open until the [`HeartbeatEvents`] are dropped.
pub(crate) fn start(discovery: Arc<Discovery>) -> (HeartbeatSender, HeartbeatEvents) {
    let (publish, open) = watch::channel(None);
    let (sender, events) = mpsc::channel(UNREAD_MAX);
    tokio::spawn(Keeper { discovery, publish, sender }.run());
    (HeartbeatSender { open }, HeartbeatEvents { events })
}

enum End {
    /// The caller has dropped the [`HeartbeatEvents`].
    Unwanted,
    /// The stream broke, or another member leads.
    Lost(String),
}

struct Keeper {
    discovery: Arc<Discovery>,
    publish: watch::Sender<Option<mpsc::Sender<RegionHeartbeatRequest>>>,
    sender: mpsc::Sender<HeartbeatEvent>,
}

impl Keeper {
    async fn run(self) {
        let mut backoff = Backoff::new();
        let mut failed_leader: Option<KnownLeader> = None;
        while !self.sender.is_closed() {
            match self.discovery.find(failed_leader.as_ref()).await {
                Ok(lead) => {
                    let mut responded = false;
                    match self.one_stream(&lead, &mut responded).await {
                        End::Unwanted => return,
                        End::Lost(why) => {
                            tracing::info!(leader = lead.leader.name, why, "heartbeat stream lost");
                            if self.sender.send(HeartbeatEvent::Lost(why)).await.is_err() {
                                return;
                            }
                        }
                    }
                    if responded {
                        backoff.reset();
                    }
                    failed_leader = Some(lead);
                }
                Err(AttemptFailure::NotLeader(why) | AttemptFailure::Busy(why)) => {
                    tracing::debug!(why, "no leader for the heartbeat stream yet");
                }
                Err(AttemptFailure::Final(error)) => {
                    tracing::error!(%error, "no leader for the heartbeat stream");
                }
            }
            backoff.pause().await;
        }
    }

    async fn one_stream(&self, lead: &KnownLeader, responded: &mut bool) -> End {
        let (queue, unsent) = mpsc::channel(UNSENT_MAX);
        let cluster_id = self.discovery.cluster_id();
        let requests = ReceiverStream::new(unsent).map(move |mut heartbeat: RegionHeartbeatRequest| {
            heartbeat.header = header::request_header(cluster_id);
            heartbeat
        });
        // The stream is made available before the server has responded, because some servers respond only
        // after the first heartbeat.
        self.publish.send_replace(Some(queue));
        let opened = HeartbeatEvent::Opened(Leader::clone(&lead.leader));
        let end = if self.sender.send(opened).await.is_err() {
            End::Unwanted
        } else {
            tokio::select! {
                end = self.read(lead, requests, responded) => end,
                why = self.discovery.superseded(lead, LEADER_CHECK) => End::Lost(why),
                () = self.sender.closed() => End::Unwanted,
            }
        };
        self.publish.send_replace(None);
        end
    }

    async fn read(
        &self,
        lead: &KnownLeader,
        requests: impl tokio_stream::Stream<Item = RegionHeartbeatRequest> + Send + 'static,
        responded: &mut bool,
    ) -> End {
        let name = &lead.leader.name;
        let cluster_id = self.discovery.cluster_id();
        let lost =
            |status: tonic::Status| End::Lost(format!("{name}: {:?}: {}", status.code(), status.message()));
        let mut responses = match self.discovery.stub(lead).region_heartbeat(requests).await {
            Ok(responses) => responses.into_inner(),
            Err(status) => return lost(status),
        };
        loop {
            let response = match responses.message().await {
                Ok(Some(response)) => response,
                Ok(None) => return End::Lost(format!("{name} closed the stream")),
                Err(status) => return lost(status),
            };
            match header::check(REGION_HEARTBEAT, cluster_id, response.header.as_ref()) {
                Ok(()) if is_keepalive(&response) => {
                    *responded = true;
                    continue;
                }
                // An error for one heartbeat names its Region. An error without a Region is about the stream.
                Err(AttemptFailure::Final(crate::Error::Header { .. }))
                    if response.target_peer.is_some() || response.region_id != 0 => {}
                Ok(()) => {}
                Err(failure) => return End::Lost(format!("{name}: {failure:?}")),
            }
            *responded = true;
            if self.sender.send(HeartbeatEvent::Answer(Box::new(response))).await.is_err() {
                return End::Unwanted;
            }
        }
    }
}

fn is_keepalive(response: &RegionHeartbeatResponse) -> bool {
    let bare =
        RegionHeartbeatResponse { header: response.header.clone(), ..RegionHeartbeatResponse::default() };
    *response == bare
}
