//! Connects the member directory to the Raft core. It gives the core the addresses of members, and checks
//! handshakes at the peer URLs.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use pd_kv::PD_GROUP;
use raft_core::net::Handshake;
use raft_core::{Destination, Router};
use tls::Tls;

use super::identity::MemberIdentity;
use super::member_directory::MemberDirectory;
use crate::MemberId;

pub struct RaftDirectory {
    /// Weak, because connections to other members outlive a stopped member for a while and must not keep its
    /// files open.
    directory: Weak<MemberDirectory>,
    tls: Tls,
}

impl RaftDirectory {
    pub fn new(directory: &Arc<MemberDirectory>) -> Self {
        Self { directory: Arc::downgrade(directory), tls: directory.tls().clone() }
    }
}

impl Router for RaftDirectory {
    fn route(&self, group: u64, to: u64) -> Option<Destination> {
        let directory = self.directory.upgrade().filter(|_| group == PD_GROUP)?;
        let address = directory.address(to)?;
        Some(Destination { address, context: Bytes::new() })
    }
}

impl Handshake for RaftDirectory {
    fn greeting(&self) -> Bytes {
        self.directory.upgrade().map(|directory| directory.identity().to_bytes()).unwrap_or_default()
    }

    fn admit(&self, theirs: &[u8]) -> Result<(), String> {
        let directory = self.directory.upgrade().ok_or("this member is stopping")?;
        directory.handle_handshake(theirs, None)
    }

    fn notice(&self, theirs: &[u8]) -> Bytes {
        let (Some(directory), Ok(theirs)) = (self.directory.upgrade(), MemberIdentity::parse(theirs)) else {
            return Bytes::new();
        };
        let id = MemberId(theirs.member_id);
        if !directory.is_removed(id) {
            return directory.succession_notice(&theirs).map(|notice| notice.to_bytes()).unwrap_or_default();
        }
        directory.identity().removal_notice(id).to_bytes()
    }

    fn tls(&self) -> Tls {
        self.tls.clone()
    }
}
