//! Compares addresses that can be written in different ways.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use url::Host;

/// True if both addresses lead to the same socket. An address is `host:port`, or a URL of a server.
/// Differences in case, a final slash or dot, a default port, and the form of an IP address do not matter.
/// `localhost` matches both loopback addresses. Other names are not looked up.
pub fn is_same(a: &str, b: &str) -> bool {
    match (parse(a), parse(b)) {
        (Some((host_a, port_a)), Some((host_b, port_b))) => {
            port_a == port_b && is_same_host(&host_a, &host_b)
        }
        _ => a == b,
    }
}

/// The host of an address, in one form for all ways to write it. Names are not looked up.
pub fn host(text: &str) -> Option<String> {
    parse(text).map(|(host, _)| host.to_string())
}

/// True if only programs on the same machine can reach the address.
pub fn is_local(text: &str) -> bool {
    parse(text).is_some_and(|(host, _)| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    })
}

fn parse(text: &str) -> Option<(Host, u16)> {
    let (scheme, authority) = text.split_once("://").unwrap_or(("", text));
    let authority = authority.trim_end_matches('/');
    let default_port = match scheme.to_ascii_lowercase().as_str() {
        "http" => Some(80),
        "https" => Some(443),
        _ => None,
    };
    // A colon within brackets belongs to an IPv6 address.
    let (host, port) = match authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (authority, default_port?),
    };
    let host = match Host::parse(host.strip_suffix('.').unwrap_or(host)).ok()? {
        Host::Ipv6(address) => match address.to_canonical() {
            IpAddr::V4(address) => Host::Ipv4(address),
            IpAddr::V6(address) => Host::Ipv6(address),
        },
        host => host,
    };
    Some((host, port))
}

fn is_same_host(a: &Host, b: &Host) -> bool {
    let is_localhost = |host: &Host| matches!(host, Host::Domain(name) if name == "localhost");
    let is_loopback = |host: &Host| match host {
        Host::Ipv4(address) => *address == Ipv4Addr::LOCALHOST,
        Host::Ipv6(address) => *address == Ipv6Addr::LOCALHOST,
        Host::Domain(_) => false,
    };
    a == b || is_localhost(a) && is_loopback(b) || is_localhost(b) && is_loopback(a)
}

#[cfg(test)]
mod tests {
    use super::{is_local, is_same};

    #[test]
    fn loopback_addresses_are_local() {
        for local in ["http://127.0.0.1:2379", "http://LOCALHOST:2379", "[::1]:20160", "127.0.0.2:1"] {
            assert!(is_local(local), "{local}");
        }
        for other in ["http://10.0.0.1:2379", "pd-1:2379", "http://0.0.0.0:2379", "", "127.0.0.1"] {
            assert!(!is_local(other), "{other}");
        }
    }

    #[test]
    fn an_address_is_the_same_however_it_is_written() {
        for (a, b) in [
            ("http://localhost:2379", "http://127.0.0.1:2379"),
            ("http://[::1]:2379", "http://LocalHost:2379"),
            ("http://127.0.0.1:2379/", "http://127.0.0.1:2379"),
            ("http://PD-1.example:2379", "http://pd-1.example.:2379"),
            ("HTTP://pd-1", "http://pd-1:80"),
            ("https://pd-1:443", "https://pd-1/"),
            ("127.1:20160", "127.0.0.1:20160"),
            ("[::ffff:10.0.0.1]:20160", "10.0.0.1:20160"),
            ("[2001:db8::0:1]:20160", "[2001:DB8::1]:20160"),
            ("http://10.0.0.1:2379", "10.0.0.1:2379"),
            ("no address", "no address"),
            ("", ""),
        ] {
            assert!(is_same(a, b) && is_same(b, a), "{a} {b}");
        }
    }

    #[test]
    fn another_host_or_port_is_another_address() {
        for (a, b) in [
            ("http://127.0.0.1:2379", "http://127.0.0.1:2380"),
            ("127.0.0.1:20160", "127.0.0.2:20160"),
            ("127.0.0.1:20160", "[::1]:20160"),
            ("localhost:20160", "127.0.0.2:20160"),
            ("pd-1:2379", "pd-2:2379"),
            ("http://pd-1", "https://pd-1"),
            ("", "127.0.0.1:20160"),
            ("no address", "No address"),
        ] {
            assert!(!is_same(a, b) && !is_same(b, a), "{a} {b}");
        }
    }
}
