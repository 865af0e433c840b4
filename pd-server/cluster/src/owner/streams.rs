//! The heartbeat streams, one per store, on which the leader sends its commands.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use scheduler::{Command, Peer};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{self};
use tokio_util::sync::CancellationToken;

/// Most messages that wait for a store. A store runs far fewer operators at a time. Commands beyond this
/// limit are dropped, because the planner repeats them.
pub const OUTBOX_MAX: usize = 1_024;
/// If the queue of a store stays full for this time, its stream is closed. The store opens a new one when it
/// works again.
pub const SEND_LIMIT: Duration = Duration::from_secs(5);

/// A message to a store, on its heartbeat stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreMessage {
    Command(Command),
    /// A Region heartbeat was rejected.
    Refused {
        /// The peer that sent the heartbeat.
        leader: Peer,
        reason: String,
    },
}

/// Sends messages to the store at the other end of one stream. Cheap to clone.
#[derive(Clone)]
pub struct Outbox {
    id: u64,
    sender: mpsc::Sender<StoreMessage>,
    broken: CancellationToken,
}

impl Outbox {
    /// Returns a new outbox, the receiver of its messages, and a token that is cancelled when the stream must
    /// end.
    pub fn new() -> (Self, mpsc::Receiver<StoreMessage>, CancellationToken) {
        static STREAMS: AtomicU64 = AtomicU64::new(1);
        let (sender, receiver) = mpsc::channel(OUTBOX_MAX);
        let broken = CancellationToken::new();
        let outbox = Self { id: STREAMS.fetch_add(1, Ordering::Relaxed), sender, broken: broken.clone() };
        (outbox, receiver, broken)
    }

    /// Waits until there is space, then sends a message. Only the stream's own task may wait like this.
    /// Returns false if the stream has ended.
    pub async fn send(&self, message: StoreMessage) -> bool {
        self.sender.send(message).await.is_ok()
    }

    /// Sends a message if there is space. The owner uses this, because it never waits.
    pub(crate) fn offer(&self, message: StoreMessage) -> SendResult {
        match self.sender.try_send(message) {
            Ok(()) => SendResult::Ok,
            Err(TrySendError::Full(_)) => SendResult::Full,
            Err(TrySendError::Closed(_)) => SendResult::Gone,
        }
    }
}

impl PartialEq for Outbox {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendResult {
    /// The message is in the queue.
    Ok,
    /// Dropped, because the store reads too slowly.
    Full,
    /// Dropped, because there is no stream.
    Gone,
}

#[derive(Default)]
pub struct HeartbeatStreams {
    by_store: BTreeMap<u64, StoreStreams>,
}

/// The streams that have registered for one store. The last one gets the commands. The others are kept,
/// because the last one may be that of another store: if several stores share a connection, a stream can
/// register for the wrong one until its first heartbeat.
#[derive(Default)]
struct StoreStreams {
    outboxes: Vec<Outbox>,
    full_since: Option<Instant>,
}

/// The effect of a stream's end on the commands to its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unbound {
    /// Another stream gets the commands, as before.
    Unchanged,
    /// An older stream gets the commands from now on.
    Replaced,
    /// The store has no stream now.
    Last,
}

impl HeartbeatStreams {
    /// Binds a stream to a store. `is_certain` is false if the store has not sent a heartbeat on this stream
    /// yet. It then gets the commands only if the store has no other stream. Returns true if the commands go
    /// to another stream now.
    pub fn bind(&mut self, store: u64, outbox: Outbox, is_certain: bool) -> bool {
        let streams = self.by_store.entry(store).or_default();
        if streams.outboxes.last() == Some(&outbox) {
            return false;
        }
        streams.outboxes.retain(|other| *other != outbox && !other.sender.is_closed());
        if !is_certain && !streams.outboxes.is_empty() {
            streams.outboxes.insert(0, outbox);
            return false;
        }
        streams.outboxes.push(outbox);
        streams.full_since = None;
        true
    }

    /// Removes a stream that has ended, or that belongs to another store.
    pub fn unbind(&mut self, store: u64, outbox: &Outbox) -> Unbound {
        // An earlier send may have found the last stream closed, and removed it.
        let Some(streams) = self.by_store.get_mut(&store) else { return Unbound::Last };
        let was_newest = streams.outboxes.last() == Some(outbox);
        streams.outboxes.retain(|other| other != outbox && !other.sender.is_closed());
        if streams.outboxes.is_empty() {
            self.by_store.remove(&store);
            return Unbound::Last;
        }
        if was_newest { Unbound::Replaced } else { Unbound::Unchanged }
    }

    /// Sends a message to a store. Returns [`SendResult::Gone`] also if this call closes the stream.
    pub fn send(&mut self, store: u64, message: StoreMessage) -> SendResult {
        let Some(streams) = self.by_store.get_mut(&store) else { return SendResult::Gone };
        let Some(newest) = streams.outboxes.last() else { return SendResult::Gone };
        let mut sent = newest.offer(message);
        match sent {
            SendResult::Ok => streams.full_since = None,
            SendResult::Full => {
                let since = *streams.full_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= SEND_LIMIT {
                    newest.broken.cancel();
                    sent = SendResult::Gone;
                }
            }
            SendResult::Gone => {}
        }
        if sent == SendResult::Gone {
            streams.outboxes.pop();
            streams.full_since = None;
            if streams.outboxes.is_empty() {
                self.by_store.remove(&store);
            }
        }
        sent
    }

    /// Number of stores with a stream.
    pub fn len(&self) -> usize {
        self.by_store.len()
    }
}

#[cfg(test)]
mod tests {
    use scheduler::Peer;

    use super::{HeartbeatStreams, OUTBOX_MAX, Outbox, SendResult, StoreMessage, Unbound};

    fn message() -> StoreMessage {
        StoreMessage::Refused { leader: Peer::default(), reason: String::new() }
    }

    #[test]
    fn the_newest_stream_of_a_store_gets_its_commands() {
        let mut streams = HeartbeatStreams::default();
        let (first, mut first_rx, _) = Outbox::new();
        let (second, mut second_rx, _) = Outbox::new();
        assert!(streams.bind(1, first.clone(), true));
        assert!(!streams.bind(1, first.clone(), true));
        assert!(streams.bind(1, second, true));
        let ended = streams.unbind(1, &first);
        assert_eq!(ended, Unbound::Unchanged, "an old stream that ends does not take the new one with it");
        assert_eq!(streams.send(1, message()), SendResult::Ok);
        assert!(second_rx.try_recv().is_ok());
        assert!(first_rx.try_recv().is_err());
        assert_eq!(streams.send(2, message()), SendResult::Gone);
    }

    #[test]
    fn a_stream_that_belongs_to_another_store_gives_the_commands_back() {
        let mut streams = HeartbeatStreams::default();
        let (own, mut own_rx, _) = Outbox::new();
        let (other, _other_rx, _) = Outbox::new();
        let (third, _third_rx, _) = Outbox::new();
        for outbox in [&own, &other, &third] {
            assert!(streams.bind(1, outbox.clone(), true));
        }
        assert_eq!(streams.unbind(1, &other), Unbound::Unchanged);
        assert_eq!(streams.unbind(1, &third), Unbound::Replaced);
        assert_eq!(streams.send(1, message()), SendResult::Ok);
        assert!(own_rx.try_recv().is_ok());
        assert_eq!(streams.unbind(1, &own), Unbound::Last);
        assert_eq!(streams.send(1, message()), SendResult::Gone);
    }

    #[test]
    fn a_stream_without_heartbeats_takes_no_commands_from_another() {
        let mut streams = HeartbeatStreams::default();
        let (first, mut first_rx, _) = Outbox::new();
        let (second, mut second_rx, _) = Outbox::new();
        assert!(streams.bind(1, first.clone(), false), "it is the only one");
        assert!(!streams.bind(1, second.clone(), false));
        assert_eq!(streams.send(1, message()), SendResult::Ok);
        assert!(first_rx.try_recv().is_ok());
        assert!(streams.bind(1, second, true), "the store uses it");
        assert_eq!(streams.send(1, message()), SendResult::Ok);
        assert!(second_rx.try_recv().is_ok());
        assert!(!streams.bind(1, first, false));
        assert_eq!(streams.send(1, message()), SendResult::Ok);
        assert!(second_rx.try_recv().is_ok());
    }

    #[test]
    fn a_full_outbox_drops_and_a_closed_one_is_forgotten() {
        let mut streams = HeartbeatStreams::default();
        let (outbox, receiver, _) = Outbox::new();
        streams.bind(1, outbox, true);
        for _ in 0..OUTBOX_MAX {
            assert_eq!(streams.send(1, message()), SendResult::Ok);
        }
        assert_eq!(streams.send(1, message()), SendResult::Full);
        drop(receiver);
        assert_eq!(streams.send(1, message()), SendResult::Gone);
        assert_eq!(streams.len(), 0);
    }
}
