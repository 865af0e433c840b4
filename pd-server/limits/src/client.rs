//! What all connections from one client address may use together, so that one client cannot use up a limit for all.
//! `readers.rs` has the same for all clients with the role `read`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::{
    CONNECTIONS, CONNECTIONS_PER_ADDRESS_MAX, NORMAL_READ_BYTES_PER_SECOND_MAX, PASSWORDS_PER_ADDRESS_MAX,
    Pace, REQUESTS_PER_SECOND_MAX, TURN_WITHIN, WATCHES_PER_ADDRESS_MAX, permits, readers,
};

/// Time for which requests may come faster. Programs often send some hundred at once.
const BURST: Duration = Duration::from_millis(10);
/// Time for which answers may leave faster at normal priority. One part of a long list fits into it.
const ANSWERS_BURST: Duration = Duration::from_millis(100);

/// All client addresses with connections.
static ADDRESSES: Mutex<BTreeMap<IpAddr, Address>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Address {
    connections: usize,
    usage: Arc<Usage>,
}

struct Usage {
    pace: Pace,
    /// The bytes on connections that only read.
    answers: Arc<Pace>,
    /// Places for further watches.
    watches: Arc<Semaphore>,
    /// Places for further passwords.
    passwords: Arc<Semaphore>,
}

impl Default for Usage {
    fn default() -> Self {
        let interval = Duration::from_secs(1) / permits(REQUESTS_PER_SECOND_MAX);
        let watches = Arc::new(Semaphore::new(WATCHES_PER_ADDRESS_MAX));
        let passwords = Arc::new(Semaphore::new(PASSWORDS_PER_ADDRESS_MAX));
        let answers = Arc::new(Pace::of_answers(NORMAL_READ_BYTES_PER_SECOND_MAX, ANSWERS_BURST));
        Self { pace: Pace::new(interval, BURST, TURN_WITHIN), answers, watches, passwords }
    }
}

/// A connection of a client. It belongs to its address until it is dropped.
pub struct ClientConnection {
    address: IpAddr,
    usage: Arc<Usage>,
    is_paced: bool,
    /// Set once it is known what the client may do. A client that may only read has a place in the share of
    /// [`CONNECTIONS`] for such clients.
    identified: OnceLock<Option<SemaphorePermit<'static>>>,
    /// Cancelled when the server must close the connection.
    closing: CancellationToken,
}

/// A client is over a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientLimited {
    #[error(
        "this client address sends more than {REQUESTS_PER_SECOND_MAX} requests per second: send fewer, or spread them over \
         the members"
    )]
    Rate,
    #[error(
        "clients with the role read send more than {0} requests per second together: send fewer, or spread them over the \
         members"
    )]
    ReadRate(usize),
    #[error(
        "{0} requests and streams of clients with the role read are in progress already: end some of them, then ask \
         again"
    )]
    ReadRequests(usize),
    #[error(
        "{0} connections of clients with the role read are open already: close some of them, then ask again"
    )]
    ReadConnections(usize),
}

impl ClientConnection {
    /// Adds a connection to its address. `None` if there are too many. All connections end with `stop`.
    pub fn open(address: IpAddr, stop: &CancellationToken) -> Option<Self> {
        let address = client_of(address);
        let mut addresses = ADDRESSES.lock();
        let known = addresses.entry(address).or_default();
        if known.connections >= connections_max(CONNECTIONS.max()) {
            return None;
        }
        known.connections += 1;
        let (usage, closing) = (Arc::clone(&known.usage), stop.child_token());
        Some(Self { address, usage, is_paced: true, identified: OnceLock::new(), closing })
    }

    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// The token that is cancelled when the server must close this connection. Each one has its own, because it is checked with
    /// each request, and all connections would compete for the lock of a shared one.
    pub fn closing(&self) -> CancellationToken {
        self.closing.clone()
    }

    /// Counts the bytes that the address gets on connections that only read.
    pub fn answers(&self) -> Arc<Pace> {
        Arc::clone(&self.usage.answers)
    }

    /// Lets requests of this connection pass at any rate. The cluster depends on those of stores and members.
    pub fn pass_always(&mut self) {
        self.is_paced = false;
    }

    /// Notes whether the client may only read. The first request that needs a role decides this, because a certificate
    /// does not show the role of a token or user.
    ///
    /// # Errors
    /// There are too many connections of such clients. This one is closed after the answer.
    pub fn identify(&self, is_reader: bool) -> Result<(), ClientLimited> {
        if self.identified.get().is_some() {
            return Ok(());
        }
        let place = match is_reader.then(|| CONNECTIONS.try_take_share(1)).transpose() {
            Ok(place) => place,
            Err(over) => {
                self.closing.cancel();
                return Err(ClientLimited::ReadConnections(over.max));
            }
        };
        // Another request can have been faster.
        let _ = self.identified.set(place);
        Ok(())
    }

    /// Waits until `requests` more requests are within the rate of the address. If the current task works for a reader, they
    /// must be within the rate of all readers, too.
    ///
    /// # Errors
    /// They would wait for longer than [`TURN_WITHIN`].
    pub async fn turn(&self, requests: usize) -> Result<(), ClientLimited> {
        if self.is_paced && !self.usage.pace.turn(requests).await {
            return Err(ClientLimited::Rate);
        }
        if readers::is_reader() { readers::turn(requests).await } else { Ok(()) }
    }

    /// Takes places for watches. `None` if the address has too many.
    pub fn take_watches(&self, places: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.usage.watches).try_acquire_many_owned(permits(places)).ok()
    }

    /// Waits until a password from this address may be checked. Hold the place until it is.
    pub async fn take_password(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.usage.passwords).acquire_owned().await.expect("these places are never closed")
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        let mut addresses = ADDRESSES.lock();
        if let Some(known) = addresses.get_mut(&self.address) {
            known.connections -= 1;
            if known.connections == 0 {
                addresses.remove(&self.address);
            }
        }
    }
}

/// Most connections from one address, if there may be `all` connections. A process with few file descriptors has fewer than
/// usual.
fn connections_max(all: usize) -> usize {
    // At least one, because a process with two connections serves, too.
    CONNECTIONS_PER_ADDRESS_MAX.min(all / 4 * 3).max(1)
}

/// The part of an address that stands for one client. With IPv6, each client has a network of its own.
fn client_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn one_client_cannot_use_up_all_connections() {
        for (all, of_one) in [(2, 1), (4, 3), (512, 384), (16_384, CONNECTIONS_PER_ADDRESS_MAX)] {
            assert_eq!(connections_max(all), of_one);
        }
        assert!((2..=CONNECTIONS.max()).all(|all| connections_max(all) < all));
    }

    #[tokio::test]
    async fn connections_of_one_client_share_its_limits() {
        let stop = CancellationToken::new();
        let open = |address: &str| ClientConnection::open(address.parse().unwrap(), &stop);
        let (first, mut second) = (open("2001:db8::1").unwrap(), open("2001:db8::2:1").unwrap());
        let other = open("2001:db8:1::1").unwrap();
        let watches = first.take_watches(WATCHES_PER_ADDRESS_MAX);
        assert!(watches.is_some() && second.take_watches(1).is_none() && other.take_watches(1).is_some());
        drop(watches);
        assert!(second.take_watches(1).is_some());

        let take = |client: &ClientConnection| client.take_password().now_or_never();
        let passwords: Vec<_> = (0..PASSWORDS_PER_ADDRESS_MAX).map(|_| take(&first)).collect();
        assert!(passwords.iter().all(Option::is_some) && take(&second).is_none() && take(&other).is_some());
        drop(passwords);
        assert!(take(&second).is_some());

        assert_eq!(first.turn(100 * REQUESTS_PER_SECOND_MAX).await, Ok(()));
        assert_eq!(second.turn(1).await, Err(ClientLimited::Rate));
        assert_eq!(other.turn(1).await, Ok(()));
        second.pass_always();
        assert_eq!(second.turn(1).await, Ok(()));
        let address = client_of("2001:db8::1".parse().unwrap());
        drop((first, second));
        assert!(!ADDRESSES.lock().contains_key(&address), "nothing is kept without a connection");
    }

    #[test]
    fn connections_of_readers_leave_room_for_others() {
        let stop = CancellationToken::new();
        let open = || ClientConnection::open("192.0.2.7".parse().unwrap(), &stop).unwrap();
        let max = CONNECTIONS.share().unwrap().max;
        assert!(max < CONNECTIONS.max());
        let _others = CONNECTIONS.try_take_share(max - 1).unwrap();
        let first = open();
        assert_eq!([first.identify(true), first.identify(true)], [Ok(()); 2], "it counts once");
        let refused = open();
        assert_eq!(refused.identify(true), Err(ClientLimited::ReadConnections(max)));
        assert!(refused.closing().is_cancelled() && !stop.is_cancelled());
        let admin = open();
        assert_eq!([admin.identify(false), admin.identify(true)], [Ok(()); 2], "the first request decides");
        assert!(!admin.closing().is_cancelled());
        drop(first);
        assert_eq!(open().identify(true), Ok(()));
    }
}
