//! What all connections from one client address may use together, so that one client cannot use up a budget.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::rate_limiter::RateLimiter;
use crate::{
    CONNECTIONS_PER_ADDRESS_MAX, Limits, PASSWORDS_PER_ADDRESS_MAX, RATE_WAIT_MAX, REQUESTS_PER_SECOND_MAX,
    WATCHES_PER_ADDRESS_MAX, permits,
};

/// How long an address may exceed its rate. Programs often send a few hundred requests together.
const BURST: Duration = Duration::from_millis(10);

/// All client addresses that have connections.
pub(crate) type Addresses = Arc<Mutex<BTreeMap<IpAddr, Address>>>;

#[derive(Default)]
pub(crate) struct Address {
    connections: usize,
    usage: Arc<Usage>,
}

struct Usage {
    rate: RateLimiter,
    watches: Arc<Semaphore>,
    passwords: Arc<Semaphore>,
}

impl Default for Usage {
    fn default() -> Self {
        let interval = Duration::from_secs(1) / permits(REQUESTS_PER_SECOND_MAX);
        let watches = Arc::new(Semaphore::new(WATCHES_PER_ADDRESS_MAX));
        let passwords = Arc::new(Semaphore::new(PASSWORDS_PER_ADDRESS_MAX));
        Self { rate: RateLimiter::new(interval, BURST, RATE_WAIT_MAX), watches, passwords }
    }
}

/// A client's connection, which counts for its address until it is dropped.
pub struct ClientConnection {
    limits: Arc<Limits>,
    address: IpAddr,
    usage: Arc<Usage>,
    is_rate_limited: bool,
    /// Set once the client's role is known. A reader holds a permit from the readers' share of the
    /// connections.
    identified: OnceLock<Option<OwnedSemaphorePermit>>,
    closing: CancellationToken,
}

/// A client has exceeded a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientLimited {
    #[error(
        "this client address exceeds the limit of {REQUESTS_PER_SECOND_MAX} requests per second; slow down, or spread \
         the requests over the members"
    )]
    Rate,
    #[error(
        "clients with the role read exceed their shared limit of {0} requests per second; slow down, or spread the \
         requests over the members"
    )]
    ReadRate(usize),
    #[error(
        "clients with the role read already have {0} requests and streams open; close some and try again"
    )]
    ReadRequests(usize),
    #[error("clients with the role read already have {0} connections open; close some and try again")]
    ReadConnections(usize),
}

impl ClientConnection {
    /// Adds a connection to its address, unless that has too many. All connections end with `stop`.
    pub fn open(limits: &Arc<Limits>, address: IpAddr, stop: &CancellationToken) -> Option<Self> {
        let address = client_of(address);
        let mut addresses = limits.addresses.lock();
        let known = addresses.entry(address).or_default();
        if known.connections >= connections_max(limits.connections.max()) {
            return None;
        }
        known.connections += 1;
        let (limits, usage, closing) = (Arc::clone(limits), Arc::clone(&known.usage), stop.child_token());
        Some(Self { limits, address, usage, is_rate_limited: true, identified: OnceLock::new(), closing })
    }

    /// The limits of the member that the client is connected to.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// Cancelled when the server must close this connection. Each connection has its own token, because all
    /// of them would compete for the lock of a shared one.
    pub fn closing(&self) -> CancellationToken {
        self.closing.clone()
    }

    /// Lets requests pass at any rate, because the cluster depends on those of stores and members.
    pub fn exempt_from_rate_limit(&mut self) {
        self.is_rate_limited = false;
    }

    /// Notes whether the client is a reader. The first request that needs a role decides this, because a
    /// certificate does not show the role of a token or user. If readers have too many connections, this one
    /// is closed after the response.
    pub fn identify(&self, is_reader: bool) -> Result<(), ClientLimited> {
        if self.identified.get().is_some() {
            return Ok(());
        }
        let permit = is_reader.then(|| self.limits.connections.try_take_share(1)).transpose();
        let permit = permit.map_err(|over| {
            self.closing.cancel();
            ClientLimited::ReadConnections(over.max)
        })?;
        // Another request may have been faster.
        let _ = self.identified.set(permit);
        Ok(())
    }

    /// Waits until `requests` more requests are within the rate of the address.
    pub async fn throttle(&self, requests: usize) -> Result<(), ClientLimited> {
        let passes = !self.is_rate_limited || self.usage.rate.acquire(requests).await;
        if passes { Ok(()) } else { Err(ClientLimited::Rate) }
    }

    /// `None` if the address has too many watches.
    pub fn take_watches(&self, count: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.usage.watches).try_acquire_many_owned(permits(count)).ok()
    }

    /// Waits until a password from this address may be checked. Hold the permit during the check.
    pub async fn take_password(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.usage.passwords).acquire_owned().await.expect("this semaphore is never closed")
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        let mut addresses = self.limits.addresses.lock();
        if let Some(known) = addresses.get_mut(&self.address) {
            known.connections -= 1;
            if known.connections == 0 {
                addresses.remove(&self.address);
            }
        }
    }
}

/// One address gets at most three quarters of `all` connections, which are few if the process has few file
/// descriptors.
fn connections_max(all: usize) -> usize {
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
    }

    #[tokio::test]
    async fn connections_of_one_client_share_its_limits() {
        let (limits, stop) = (Limits::new(), CancellationToken::new());
        let open = |address: &str| ClientConnection::open(&limits, address.parse().unwrap(), &stop);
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

        assert_eq!(first.throttle(100 * REQUESTS_PER_SECOND_MAX).await, Ok(()));
        assert_eq!(second.throttle(1).await, Err(ClientLimited::Rate));
        assert_eq!(other.throttle(1).await, Ok(()));
        second.exempt_from_rate_limit();
        assert_eq!(second.throttle(1).await, Ok(()));
        drop((first, second, other));
        assert!(limits.addresses.lock().is_empty(), "nothing is kept without a connection");
    }

    #[test]
    fn connections_of_readers_leave_room_for_others() {
        let (limits, stop) = (Limits::new(), CancellationToken::new());
        let open = || ClientConnection::open(&limits, "192.0.2.7".parse().unwrap(), &stop).unwrap();
        let max = limits.connections.share().unwrap().max;
        let _others = limits.connections.try_take_share(max - 1).unwrap();
        let first = open();
        assert_eq!([first.identify(true), first.identify(true)], [Ok(()); 2], "it counts once");
        let rejected = open();
        assert_eq!(rejected.identify(true), Err(ClientLimited::ReadConnections(max)));
        assert!(rejected.closing().is_cancelled() && !stop.is_cancelled());
        let admin = open();
        assert_eq!([admin.identify(false), admin.identify(true)], [Ok(()); 2], "the first request decides");
        assert!(!admin.closing().is_cancelled());
        drop(first);
        assert_eq!(open().identify(true), Ok(()));
    }
}
