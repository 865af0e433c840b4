//! Looks up host names, and falls back on their last addresses while DNS fails or is slow. An outdated
//! address does no harm, because certificates and handshakes show who responds there.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a connection waits for a lookup if the name has resolved before, unless DNS is known to be down.
const PATIENCE: Duration = Duration::from_millis(250);
/// A lookup that takes longer counts as an outage. It is shorter than the timeouts of connections.
const SLOW: Duration = Duration::from_millis(500);
/// With more names than this, the one that was unused for longest is forgotten.
const NAMES_MAX: usize = 4_096;

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

pub(crate) struct Resolver {
    names: Mutex<BTreeMap<String, (Instant, watch::Sender<Name>)>>,
    lookup: Arc<Lookup>,
}

/// What the lookups of one name have found. All its ports share this, because a follower seldom uses the
/// client ports of the others.
#[derive(Default)]
struct Name {
    addresses: Vec<SocketAddr>,
    error: String,
    /// When the lookup began that is under way. There is only one, because each blocks a thread.
    pending_since: Option<Instant>,
    failing_since: Option<Instant>,
}

impl Default for Resolver {
    fn default() -> Self {
        Self { names: Mutex::default(), lookup: Arc::new(|host| Ok((host, 0).to_socket_addrs()?.collect())) }
    }
}

impl Resolver {
    pub async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let no_port = || io::Error::new(io::ErrorKind::InvalidInput, format!("{address} has no valid port"));
        let (host, port) = host_and_port(address).ok_or_else(no_port)?;
        let mut name = self.look_up(host);
        let patience = match self.outage(address) {
            _ if name.borrow().addresses.is_empty() => Duration::MAX,
            Some(_) => Duration::ZERO,
            None => PATIENCE,
        };
        let _ = timeout(patience, name.wait_for(|name| name.pending_since.is_none())).await;
        let name = name.borrow();
        let mut addresses = name.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        if addresses.is_empty() { Err(io::Error::other(name.error.clone())) } else { Ok(addresses) }
    }

    pub fn outage(&self, address: &str) -> Option<Duration> {
        let names = self.names.lock();
        let name = names.get(host_and_port(address)?.0)?.1.borrow();
        let since = name.failing_since.or(name.pending_since.filter(|since| since.elapsed() >= SLOW))?;
        Some(since.elapsed())
    }

    /// Begins a lookup unless one is under way. It goes on if its caller gives up, so that the next caller
    /// has its result.
    fn look_up(&self, host: &str) -> watch::Receiver<Name> {
        let (mut names, now) = (self.names.lock(), Instant::now());
        if names.len() >= NAMES_MAX
            && let Some(oldest) =
                names.iter().min_by_key(|(_, (used, _))| *used).map(|(name, _)| name.clone())
        {
            names.remove(&oldest);
        }
        let (used, name) = names.entry(host.to_owned()).or_insert_with(|| (now, watch::Sender::default()));
        *used = now;
        if name.borrow().pending_since.is_none() {
            name.send_modify(|name| name.pending_since = Some(now));
            let (lookup, host) = (Arc::clone(&self.lookup), host.to_owned());
            // A runtime could drop the task before it runs, and the name would then be pending for ever.
            let pending = Pending(name.clone());
            tokio::task::spawn_blocking(move || pending.finish(lookup(&host), now));
        }
        name.subscribe()
    }
}

/// Ends the lookup when it is dropped.
struct Pending(watch::Sender<Name>);

impl Pending {
    fn finish(self, result: io::Result<Vec<SocketAddr>>, began: Instant) {
        let is_outage = began.elapsed() >= SLOW || result.as_ref().is_err_and(is_temporary);
        self.0.send_modify(|name| {
            name.failing_since = name.failing_since.or(Some(began)).filter(|_| is_outage);
            match result {
                Ok(addresses) => name.addresses = addresses,
                Err(error) => name.error = error.to_string(),
            }
        });
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.send_modify(|name| name.pending_since = None);
    }
}

fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

/// Rust keeps only the text of `EAI_AGAIN`, which differs between glibc and musl.
fn is_temporary(error: &io::Error) -> bool {
    let text = error.to_string();
    text.contains("Temporary failure") || text.contains("Try again")
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const NAME: &str = "pd-1:2380";

    /// Each lookup waits for the next response that the test sends.
    fn resolver() -> (Resolver, mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
        let (responses, queue) = mpsc::channel();
        let queue = Mutex::new(queue);
        let lookup = Arc::new(move |_: &str| queue.lock().recv().map_err(io::Error::other)?);
        (Resolver { names: Mutex::default(), lookup }, responses)
    }

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 2380))]
    }

    #[tokio::test]
    async fn a_name_keeps_its_address_while_dns_is_silent_and_moves_when_it_responds() {
        let (resolver, responses) = resolver();
        responses.send(Ok(at(1))).unwrap();
        while resolver.outage(NAME).is_none_or(|outage| outage < 2 * SLOW) {
            assert_eq!(resolver.resolve(NAME).await.unwrap(), at(1));
        }
        let other_port = timeout(60 * SLOW, resolver.resolve("pd-1:2379")).await.unwrap().unwrap();
        assert_eq!(other_port, [SocketAddr::from(([127, 0, 0, 1], 2379))]);
        responses.send(Ok(at(2))).unwrap();
        while resolver.resolve(NAME).await.unwrap() != at(2) {}
        while resolver.outage(NAME).is_some() {
            responses.send(Ok(at(2))).unwrap();
            resolver.resolve(NAME).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_name_that_never_resolved_fails_with_the_reason() {
        let (resolver, responses) = resolver();
        responses.send(Err(io::Error::other("Temporary failure in name resolution"))).unwrap();
        assert_eq!(
            resolver.resolve(NAME).await.unwrap_err().to_string(),
            "Temporary failure in name resolution"
        );
        assert!(resolver.outage(NAME).is_some());
        assert!(!is_temporary(&io::Error::other("Name or service not known")));
    }
}
