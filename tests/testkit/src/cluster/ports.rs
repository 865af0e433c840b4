//! Ports on loopback that belong to a test: for servers that are about to start, and for stores that nobody
//! runs.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail, ensure};
use rand::RngExt;
use tokio::net::TcpSocket;

/// Range of ports to choose from. It is below the ports that the system uses for outgoing connections, so
/// that no connection takes a port before the server starts. It has none of the ports that stores have in
/// recordings and old data directories.
const RANGE: std::ops::Range<u16> = 21_000..28_000;
/// Attempts before giving up. If half of the range is busy, all attempts fail once in 2^64 cases.
const TRIES: u32 = 64;

/// Ports that this process has given out. They stay reserved while their server is down: servers listen on
/// TCP, and the UDP socket of the same number shows other test processes that the port is taken.
static GIVEN: Mutex<BTreeMap<u16, UdpSocket>> = Mutex::new(BTreeMap::new());

/// The sockets behind [`store_address`].
static STORES: Mutex<BTreeMap<u64, TcpSocket>> = Mutex::new(BTreeMap::new());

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

/// Returns an address for a store that a test registers but does not run. The same `key` gives the same
/// address.
///
/// PD connects to every registered store, so a fixed address such as `127.0.0.1:20160` could reach somebody's
/// TiKV. This process binds the port without listening, so connections are refused and no other program can
/// use it.
pub fn store_address(key: u64) -> Result<String> {
    let mut stores = STORES.lock().unwrap_or_else(PoisonError::into_inner);
    let socket = match stores.entry(key) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(new) => {
            let socket = TcpSocket::new_v4()?;
            socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
            new.insert(socket)
        }
    };
    Ok(socket.local_addr()?.to_string())
}

/// Replaces the address of a store in the bytes of a file by one from [`store_address`], and returns that.
pub fn move_store(file: &mut [u8], recorded: &str) -> Result<String> {
    let address = store_address(0)?;
    ensure!(address.len() == recorded.len(), "{address} is not as long as {recorded}");
    let start = file.windows(recorded.len()).position(|bytes| bytes == recorded.as_bytes());
    let start = start.with_context(|| format!("the file has no store at {recorded}"))?;
    file[start..start + recorded.len()].copy_from_slice(address.as_bytes());
    Ok(address)
}

/// Keeps servers away from a port until this process exits, for a store whose address cannot be replaced.
/// Several tests can hold the same port.
pub fn hold(port: u16) -> Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseport(true)?;
    socket
        .bind((Ipv4Addr::LOCALHOST, port).into())
        .with_context(|| format!("this test needs port {port}"))?;
    std::mem::forget(socket);
    Ok(())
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

    #[test]
    fn nobody_can_listen_at_the_address_of_a_store() {
        let address = store_address(1).unwrap();
        assert_eq!(store_address(1).unwrap(), address);
        assert_ne!(store_address(2).unwrap(), address);
        assert!(TcpListener::bind(&address).is_err());
        assert!(std::net::TcpStream::connect(&address).is_err());
    }
}
