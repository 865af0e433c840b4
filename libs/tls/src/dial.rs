//! Opens a TCP connection to a host that may have several addresses ("Happy Eyeballs", RFC 8305).

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Tls;

/// Time after which the next address is tried beside those that have not responded yet.
const NEXT_ATTEMPT_AFTER: Duration = Duration::from_millis(250);

impl Tls {
    /// Connects to `host:port`, without TLS. All addresses of the host are tried, and one that does not
    /// respond delays the next only briefly. The caller limits the total time.
    ///
    /// # Errors
    /// The name has never resolved, or all addresses fail. The error is then that of the resolver's preferred
    /// address.
    pub async fn dial(&self, address: &str) -> io::Result<TcpStream> {
        let addresses = alternate_families(self.0.resolver.resolve(address).await?);
        match addresses[..] {
            [only] => TcpStream::connect(only).await,
            _ => race(addresses).await,
        }
    }

    /// For how long DNS has not responded to lookups of `host:port`. A response that the name is unknown is
    /// no outage.
    pub fn dns_outage(&self, address: &str) -> Option<Duration> {
        self.0.resolver.outage(crate::without_scheme(address))
    }
}

/// Orders the addresses so that IPv4 and IPv6 take turns, because a broken network often affects a whole
/// family.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut counts = [0_usize; 2];
    let mut ranked = Vec::new();
    for address in addresses {
        let count = &mut counts[usize::from(address.is_ipv6())];
        ranked.push((*count, address));
        *count += 1;
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

async fn race(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut waiting = addresses.into_iter().enumerate();
    // Dropping the set cancels the attempts that have lost.
    let mut attempts = JoinSet::new();
    let mut first_error = io::Error::new(ErrorKind::InvalidInput, "the host name has no address");
    loop {
        if let Some((index, address)) = waiting.next() {
            attempts.spawn(async move { (index, TcpStream::connect(address).await) });
        }
        tokio::select! {
            ended = attempts.join_next() => match ended.transpose()? {
                Some((_, Ok(stream))) => return Ok(stream),
                Some((0, Err(error))) => first_error = error,
                Some((_, Err(_))) => {}
                None => return Err(first_error),
            },
            () = sleep(NEXT_ATTEMPT_AFTER) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::timeout;

    use super::*;

    /// A socket that refuses connections until it listens.
    fn bound() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[test]
    fn the_families_take_turns() {
        let parse = |texts: [&str; 4]| texts.map(|text| text.parse::<SocketAddr>().unwrap()).to_vec();
        let ordered = alternate_families(parse(["[::1]:1", "[::2]:1", "[::3]:1", "127.0.0.1:1"]));
        assert_eq!(ordered, parse(["[::1]:1", "127.0.0.1:1", "[::2]:1", "[::3]:1"]));
    }

    #[tokio::test]
    async fn addresses_that_refuse_or_do_not_respond_are_passed_over() {
        let (_closed, refusing) = bound();
        // Linux ignores new connections while the queue of a listener is full.
        let (socket, silent) = bound();
        let _full = socket.listen(1).unwrap();
        let mut queued = Vec::new();
        while let Ok(stream) = timeout(NEXT_ATTEMPT_AFTER, TcpStream::connect(silent)).await {
            queued.push(stream.unwrap());
        }
        assert!(!queued.is_empty());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let serving = listener.local_addr().unwrap();

        let connected = timeout(Duration::from_secs(60), race(vec![silent, refusing, serving])).await;
        assert_eq!(connected.unwrap().unwrap().peer_addr().unwrap(), serving);
        let error = race(vec![refusing, refusing]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    }
}
