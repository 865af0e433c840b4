//! A DNS server on loopback that resolves every name to `127.0.0.1` until it falls silent. Needs root.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context, Result};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Start};

const HEADER_BYTES: usize = 12;
/// A pointer to the question's name, type A, class IN, no time to live, and the address.
const RECORD: [u8; 16] = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1];

pub struct NameServer {
    address: Ipv4Addr,
    is_silent: Arc<AtomicBool>,
    _task: JoinSet<()>,
}

impl NameServer {
    pub async fn start() -> Result<Self> {
        // `resolv.conf` cannot name a port, so each server has an address of its own.
        let address = Ipv4Addr::new(127, 53, rand::random(), rand::random_range(1..255));
        let socket = UdpSocket::bind((address, 53)).await.context("a DNS server needs root")?;
        let is_silent = Arc::<AtomicBool>::default();
        let silent = Arc::clone(&is_silent);
        let serve = async move {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query).await {
                if let Some(response) = response(&query[..length]).filter(|_| !silent.load(Relaxed)) {
                    let _ = socket.send_to(&response, client).await;
                }
            }
        };
        Ok(Self { address, is_silent, _task: JoinSet::from_iter([serve]) })
    }

    pub fn fall_silent(&self) {
        self.is_silent.store(true, Relaxed);
    }

    /// Lets the members of a new group find each other by names that only this server knows.
    pub fn name_peers(&self, cluster: &mut Cluster) -> Result<()> {
        for member in 0..cluster.members().len() {
            let url = cluster.members()[member].peer_url().replace("127.0.0.1", &format!("pd-{member}.test"));
            super::advertise_peer_url(cluster, member, &url);
            self.serve(cluster.member(member).process_mut().start_mut())?;
        }
        Ok(())
    }

    /// Changes a command line so that the process asks only this server. Other processes keep their
    /// `resolv.conf`.
    fn serve(&self, start: &mut Start) -> Result<()> {
        let file = start.directory.join("resolv.conf");
        std::fs::write(&file, format!("nameserver {}\n", self.address))?;
        let program = std::mem::replace(&mut start.program, "unshare".into());
        let script = r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#;
        let words = ["--mount", "sh", "-c", script, &file.to_string_lossy(), &program.to_string_lossy()]
            .map(String::from);
        start.arguments.splice(..0, words);
        Ok(())
    }
}

fn response(query: &[u8]) -> Option<Vec<u8>> {
    let name_end = HEADER_BYTES + query.get(HEADER_BYTES..)?.iter().position(|byte| *byte == 0)?;
    let question = query.get(HEADER_BYTES..name_end + 5)?;
    let is_ipv4 = query[name_end + 1..].starts_with(&[0, 1]);
    let header = [query[0], query[1], 0x85, 0x80, 0, 1, 0, u8::from(is_ipv4), 0, 0, 0, 0];
    Some([&header[..], question, if is_ipv4 { &RECORD } else { &[] }].concat())
}
