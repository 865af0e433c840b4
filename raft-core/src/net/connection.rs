//! The connection to one address. It does the handshake, sends the messages of its queue, and connects again
//! when it breaks.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use proto::raftcore::Envelope;
use tokio::sync::Notify;
use tonic::metadata::MetadataValue;

use super::queue::Queue;
use super::{GreetError, Handshake, IDENTITY, connect_admitted, failure};
use crate::Handle;

/// First pause after a failure. Each further pause is twice as long, up to [`LONGEST_PAUSE`].
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
/// A member that comes back without announcing its start is reached again within this time.
const LONGEST_PAUSE: Duration = Duration::from_millis(800);
/// A connection without traffic for this long is removed, because its address may never be used again.
const IDLE: Duration = Duration::from_secs(60);

pub(super) struct PeerConnection {
    pub address: String,
    pub queue: Queue,
    /// The last attempt to connect or send has failed.
    pub is_broken: AtomicBool,
    /// Latest start that the member at this address has announced, by its own clock. `renewed` wakes
    /// [`PeerConnection::serve`] on each new start.
    started_ns: AtomicU64,
    renewed: Notify,
    shortest_pause: Duration,
}

impl PeerConnection {
    pub fn new(address: String) -> Self {
        Self {
            address,
            queue: Queue::default(),
            is_broken: AtomicBool::new(false),
            started_ns: AtomicU64::new(0),
            renewed: Notify::new(),
            shortest_pause: SHORTEST_PAUSE,
        }
    }

    /// The member at this address has started. This ends a pause, an attempt to connect to the former
    /// process, and a connection to it that is not known to be dead yet. It works once for each start.
    pub fn renew(&self, started_ns: u64) {
        if self.started_ns.swap(started_ns, Ordering::Relaxed) != started_ns {
            self.renewed.notify_one();
        }
    }

    /// Sends the messages of the queue until none has come for [`IDLE`]. `reports` returns the handle that
    /// gets failure reports, once it is known. A broken connection is retried without messages too, because
    /// it would otherwise count as broken long after the outage.
    pub async fn serve(self: &Arc<Self>, handshake: &dyn Handshake, reports: impl Fn() -> Option<Handle>) {
        let mut pause = self.shortest_pause;
        let mut logged_error = None;
        let mut needed_at = Instant::now();
        loop {
            let is_needed = if self.is_broken.load(Ordering::Relaxed) {
                !self.queue.is_empty() || needed_at.elapsed() < IDLE
            } else {
                self.queue.filled(IDLE).await
            };
            if !is_needed {
                return;
            }

            let ended = tokio::select! {
                ended = self.stream(handshake, &mut logged_error) => ended,
                () = self.renewed.notified() => Ok(()),
            };
            match ended {
                Ok(()) => pause = self.shortest_pause,
                Err(error) => {
                    if logged_error.as_ref() != Some(&error) {
                        tracing::warn!(address = self.address, %error, "no connection to a Raft peer");
                        logged_error = Some(error);
                    }
                    if !self.is_broken.swap(true, Ordering::Relaxed) || !self.queue.is_empty() {
                        needed_at = Instant::now();
                    }
                    self.give_up_waiting(reports().as_ref());
                    tokio::select! {
                        () = tokio::time::sleep(pause) => pause = (2 * pause).min(LONGEST_PAUSE),
                        () = self.renewed.notified() => pause = self.shortest_pause,
                    }
                }
            }
        }
    }

    async fn stream(
        self: &Arc<Self>,
        handshake: &dyn Handshake,
        logged_error: &mut Option<GreetError>,
    ) -> Result<(), GreetError> {
        let mut client = connect_admitted(&self.address, handshake).await?;
        self.is_broken.store(false, Ordering::Relaxed);
        if logged_error.take().is_some() {
            tracing::info!(address = self.address, "the connection to a Raft peer works again");
        }
        let batches = futures::stream::unfold(self.clone(), |connection| async move {
            let batch = connection.queue.next(IDLE).await?;
            Some((batch, connection))
        });
        let mut request = tonic::Request::new(batches);
        request.metadata_mut().insert_bin(IDENTITY, MetadataValue::from_bytes(&handshake.greeting()));
        // This returns when the stream ends because it was idle, or when the connection breaks.
        client.send(request).await.map(|_| ()).map_err(|status| failure(&self.address, &status))
    }

    /// Drops the waiting messages, because they would be outdated when the connection is back. raft-rs gets a
    /// report, so that it probes the members.
    fn give_up_waiting(&self, reports: Option<&Handle>) {
        let lost = self.queue.take_all();
        let Some(handle) = reports else { return };
        let targets: HashSet<(u64, u64)> = lost.iter().filter_map(target).collect();
        for (group, to) in targets {
            handle.report_unreachable(group, to);
        }
    }
}

fn target(envelope: &Envelope) -> Option<(u64, u64)> {
    envelope.message.as_ref().map(|m| (envelope.group_id, m.to))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proto::eraftpb::Message;
    use tokio::net::TcpListener;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    struct Anyone;

    impl Handshake for Anyone {
        fn greeting(&self) -> Bytes {
            Bytes::new()
        }

        fn admit(&self, _theirs: &[u8]) -> Result<(), String> {
            Ok(())
        }
    }

    /// A connection with something to send. After its first failure it pauses for an hour.
    fn connection(address: String) -> Arc<PeerConnection> {
        let connection = Arc::new(PeerConnection {
            shortest_pause: Duration::from_secs(3_600),
            ..PeerConnection::new(address)
        });
        connection.queue.push(Envelope { message: Some(Message::default()), ..Envelope::default() });
        let serving = connection.clone();
        tokio::spawn(async move { serving.serve(&Anyone, || None).await });
        connection
    }

    async fn eventually(what: &str, mut check: impl FnMut() -> bool) {
        let waited = async {
            while !check() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        assert!(tokio::time::timeout(TIMEOUT, waited).await.is_ok(), "waited in vain: {what}");
    }

    #[tokio::test]
    async fn a_start_ends_the_pause_even_without_a_message() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let connection = connection(socket.local_addr().unwrap().to_string());
        eventually("it gave up what waited", || connection.queue.is_empty()).await;
        let listener = socket.listen(16).unwrap();
        connection.renew(7);
        tokio::time::timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_start_ends_an_attempt_once() {
        // This listener accepts connections and never responds.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = connection(listener.local_addr().unwrap().to_string());
        let _first = tokio::time::timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
        connection.renew(7);
        let _second = tokio::time::timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
        connection.renew(7);
        eventually("it gave up what waited", || connection.queue.is_empty()).await;
        let third = tokio::time::timeout(Duration::from_millis(50), listener.accept()).await;
        assert!(third.is_err(), "the same start is reported more than once");
    }
}
