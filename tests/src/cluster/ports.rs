//! Free ports on loopback for servers that are about to start.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail};
use rand::Rng;

/// Range of ports to choose from. It is below the ports that the system uses for outgoing connections, so that no
/// connection takes a port before the server starts. It is above the ports in the recordings of tikv/pd, where a member
/// could be mistaken for a recorded store.
const RANGE: std::ops::Range<u16> = 21_000..32_000;
/// Attempts before giving up. If half of the range is busy, all attempts fail once in 2^64 cases.
const TRIES: u32 = 64;

/// Ports that this process has given out. They stay reserved while their server is down: servers listen on TCP, and the
/// UDP socket of the same number shows other test processes that the port is taken.
static GIVEN: Mutex<BTreeMap<u16, UdpSocket>> = Mutex::new(BTreeMap::new());

/// A port that nobody listens on and that no running test process has given out.
pub fn free() -> Result<u16> {
    for _ in 0..TRIES {
        let port = rand::rng().random_range(RANGE);
        if claim(port) {
            return Ok(port);
        }
    }
    bail!("no free port among {TRIES} between {} and {}", RANGE.start, RANGE.end)
}

/// Reserves `port` if it is free.
pub fn claim(port: u16) -> bool {
    let mut given = GIVEN.lock().unwrap_or_else(PoisonError::into_inner);
    if given.contains_key(&port) || TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err() {
        return false;
    }
    let Ok(reservation) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) else { return false };
    given.insert(port, reservation);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_given_out_once_and_a_busy_one_never() {
        let port = free().unwrap();
        assert!(!claim(port));
        let busy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!claim(busy.local_addr().unwrap().port()));
        let reserved_elsewhere = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!claim(reserved_elsewhere.local_addr().unwrap().port()));
    }
}
