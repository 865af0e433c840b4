//! Opens listening sockets. An address means what it means to a Go server, so that command lines of tikv/pd
//! work.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};

/// Number of connections that the kernel queues until they are accepted. It lowers this to
/// `net.core.somaxconn`. All clients connect together after a failover, and one that finds the queue full
/// waits a second.
const BACKLOG: u32 = 65_535;

/// Listens on `host:port`. A [wildcard](is_wildcard) serves IPv4 and IPv6, or only IPv4 on a machine without
/// IPv6. A host name stands for the first of its addresses that this machine has, and IPv4 addresses come
/// first.
///
/// # Errors
/// The name does not resolve, this machine has none of its addresses, or the port is in use.
pub async fn listen(address: &str) -> io::Result<TcpListener> {
    bind_first(candidates(address).await?)
}

/// Like [`listen`], for a process that already listens on the addresses in `own`, which are skipped. Returns
/// `None` if they leave nothing to bind, as `127.0.0.1` does for `localhost` on a machine without IPv6.
///
/// # Errors
/// The same as for [`listen`].
pub async fn listen_beside(address: &str, own: &[SocketAddr]) -> io::Result<Option<TcpListener>> {
    let (served, others): (Vec<_>, Vec<_>) =
        candidates(address).await?.into_iter().partition(|candidate| own.contains(candidate));
    match bind_first(others) {
        Err(error) if !served.is_empty() && error.kind() != ErrorKind::AddrInUse => Ok(None),
        bound => bound.map(Some),
    }
}

async fn candidates(address: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(match wildcard_port(address) {
        Some(port) => vec![(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()],
        None => {
            let mut resolved: Vec<SocketAddr> = lookup_host(address).await?.collect();
            resolved.sort_by_key(SocketAddr::is_ipv6);
            resolved
        }
    })
}

/// Whether `host:port` stands for all addresses of the machine, because its host is `0.0.0.0`, `[::]` or
/// empty.
pub fn is_wildcard(address: &str) -> bool {
    wildcard_port(address).is_some()
}

/// The address of the other side of a connection. A wildcard listener sees IPv4 clients as `::ffff:a.b.c.d`,
/// which this turns back into the IPv4 address.
///
/// # Errors
/// The connection is closed already.
pub fn peer_address(stream: &TcpStream) -> io::Result<SocketAddr> {
    stream.peer_addr().map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()))
}

fn wildcard_port(address: &str) -> Option<u16> {
    let (host, port) = address.rsplit_once(':')?;
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_any = host.is_empty() || ip.is_ok_and(|ip| ip.to_canonical().is_unspecified());
    port.parse().ok().filter(|_| is_any)
}

fn bind_first(candidates: Vec<SocketAddr>) -> io::Result<TcpListener> {
    let mut last_error = io::Error::new(ErrorKind::InvalidInput, "the host name has no address");
    for candidate in candidates {
        match bind(candidate) {
            // If the port is in use, the next address is no substitute: some clients would reach the other
            // process.
            Err(error) if error.kind() != ErrorKind::AddrInUse => last_error = error,
            bound => return bound,
        }
    }
    Err(last_error)
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.is_ipv6() {
        // Otherwise the sysctl net.ipv6.bindv6only would decide whether IPv4 is served.
        SockRef::from(&socket).set_only_v6(false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_has_an_unspecified_or_empty_host() {
        for wildcard in ["0.0.0.0:1", "[::]:1", ":1", "[0:0::0]:1", "[::ffff:0.0.0.0]:1"] {
            assert_eq!(wildcard_port(wildcard), Some(1), "{wildcard}");
        }
        for other in ["127.0.0.1:1", "[::1]:1", "localhost:1", "0.0.0.0", "[::]", ":", ""] {
            assert!(!is_wildcard(other), "{other}");
        }
    }

    #[tokio::test]
    async fn an_address_that_the_machine_lacks_is_skipped_but_a_port_in_use_is_an_error() {
        let (foreign, free) = ("[2001:db8::1]:0".parse().unwrap(), "127.0.0.1:0".parse().unwrap());
        let listener = bind_first(vec![foreign, free]).unwrap();
        let used = listener.local_addr().unwrap();
        assert_eq!(used.ip(), Ipv4Addr::LOCALHOST);
        assert_eq!(bind_first(vec![used, free]).unwrap_err().kind(), ErrorKind::AddrInUse);
    }
}
