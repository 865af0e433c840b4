//! Name and addresses of this machine, which some defaults use.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{SockaddrIn, SockaddrIn6};

use super::ServerUrl;

#[derive(Clone, Debug)]
pub(super) struct Host {
    /// The host name.
    pub name: String,
    /// IPv4 address for other machines. `None` if there is only a loopback address.
    pub v4: Option<IpAddr>,
    /// IPv6 address for other machines, if there is one.
    pub v6: Option<IpAddr>,
}

impl Host {
    pub fn here() -> Self {
        // These addresses are reserved for documentation, so no machine has them.
        let v4 = towards((Ipv4Addr::UNSPECIFIED, 0), ([192, 0, 2, 1], 9))
            .or_else(|| of_interface(IpAddr::is_ipv4));
        let v6 = towards((Ipv6Addr::UNSPECIFIED, 0), ([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1], 9));
        Self { name: name(), v4, v6: v6.or_else(|| of_interface(IpAddr::is_ipv6)) }
    }

    /// The URL at which other machines reach a listener on `url`.
    pub fn found_at(&self, url: &ServerUrl) -> ServerUrl {
        if !url.is_wildcard() {
            return url.clone();
        }
        // A wildcard serves both families. Pods of IPv6-only clusters can have a link-local IPv4 address for
        // outgoing connections, which other pods do not reach.
        let routable = self.v4.filter(|ip| !matches!(ip, IpAddr::V4(ip) if ip.is_link_local()));
        url.at(routable.or(self.v6).or(self.v4).unwrap_or(Ipv4Addr::LOCALHOST.into()))
    }
}

fn name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    match name.trim() {
        "" => "localhost".to_owned(),
        name => name.to_owned(),
    }
}

/// The address that this machine would use to reach `other`. With several addresses, this is the one with the
/// route to the outside. Connecting a datagram socket only looks up the route and sends nothing.
fn towards(own: impl Into<SocketAddr>, other: impl Into<SocketAddr>) -> Option<IpAddr> {
    let socket = UdpSocket::bind(own.into()).ok()?;
    socket.connect(other.into()).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

/// The first address that other machines can reach. It is needed in a closed network, which has no route to
/// the outside.
fn of_interface(is_wanted: fn(&IpAddr) -> bool) -> Option<IpAddr> {
    let reaches = |flags: InterfaceFlags| {
        // An interface without a carrier reaches nobody, for example a container bridge without containers.
        flags.contains(InterfaceFlags::IFF_RUNNING) && !flags.contains(InterfaceFlags::IFF_LOOPBACK)
    };
    let address = |interface: nix::ifaddrs::InterfaceAddress| {
        let address = interface.address.filter(|_| reaches(interface.flags))?;
        let v4 =
            address.as_sockaddr_in().map(SockaddrIn::ip).filter(|ip| !ip.is_link_local()).map(IpAddr::from);
        // A link-local address works only with the name of its interface.
        let v6 = address.as_sockaddr_in6().map(SockaddrIn6::ip).filter(|ip| !ip.is_unicast_link_local());
        v4.or(v6.map(IpAddr::from)).filter(is_wanted)
    };
    getifaddrs().ok()?.find_map(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_an_address_of_each_kind_or_none() {
        let host = Host::here();
        assert!(!host.name.is_empty());
        assert!(host.v4.is_none_or(|ip| ip.is_ipv4() && !ip.is_unspecified()), "{host:?}");
        assert!(host.v6.is_none_or(|ip| ip.is_ipv6() && !ip.is_unspecified()), "{host:?}");
    }

    #[test]
    fn a_machine_without_a_network_is_found_by_itself() {
        let alone = Host { name: "here".into(), v4: None, v6: None };
        let found = |url: &str| alone.found_at(&ServerUrl::parse(url).unwrap()).to_string();
        assert_eq!(found("http://0.0.0.0:1"), "http://127.0.0.1:1");
        assert_eq!(found("http://[::]:1"), "http://127.0.0.1:1");
        assert_eq!(found("http://a:1"), "http://a:1");
    }

    #[test]
    fn a_machine_in_an_ipv6_only_network_is_found_at_its_ipv6_address() {
        for v4 in [None, "169.254.172.2".parse().ok()] {
            let host = Host { name: "here".into(), v4, v6: "2001:db8::7".parse().ok() };
            let found = host.found_at(&ServerUrl::parse("http://0.0.0.0:1").unwrap());
            assert_eq!(found.to_string(), "http://[2001:db8::7]:1");
        }
    }
}
