//! A Region in a heartbeat of its leader, and as readers of the index get it.

use bytes::Bytes;

use super::{PeerId, RegionEpoch, RegionId, StoreId, Time};

/// The role of a peer in its Raft group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerRole {
    /// Counts for majorities.
    #[default]
    Voter,
    /// Receives the log and does not vote.
    Learner,
    /// Becomes a voter. It counts only in the new half of a joint membership.
    IncomingVoter,
    /// Becomes a learner. It counts only in the old half of a joint membership.
    DemotingVoter,
}

impl PeerRole {
    /// True for the two roles that exist only in a joint membership.
    #[must_use]
    pub const fn is_joint(self) -> bool {
        match self {
            PeerRole::IncomingVoter | PeerRole::DemotingVoter => true,
            PeerRole::Voter | PeerRole::Learner => false,
        }
    }
}

/// A replica of a Region on a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    pub id: PeerId,
    pub store: StoreId,
    pub role: PeerRole,
    /// A witness votes and keeps the log, but stores no data.
    pub is_witness: bool,
}

impl Peer {
    #[must_use]
    pub const fn voter(id: PeerId, store: StoreId) -> Peer {
        Peer { id, store, role: PeerRole::Voter, is_witness: false }
    }

    #[must_use]
    pub const fn learner(id: PeerId, store: StoreId) -> Peer {
        Peer { id, store, role: PeerRole::Learner, is_witness: false }
    }
}

/// The key range, epoch and peers of a Region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionMeta {
    pub id: RegionId,
    /// First key of the range. Empty at the start of the key space.
    pub start_key: Bytes,
    /// First key after the range. Empty at the end of the key space.
    pub end_key: Bytes,
    pub epoch: RegionEpoch,
    /// All peers, in the order of the Region's heartbeat.
    pub peers: Vec<Peer>,
}

impl RegionMeta {
    #[must_use]
    pub fn peer_on(&self, store: StoreId) -> Option<&Peer> {
        self.peers.iter().find(|p| p.store == store)
    }

    #[must_use]
    pub fn peer(&self, id: PeerId) -> Option<&Peer> {
        self.peers.iter().find(|p| p.id == id)
    }

    /// True during a joint change.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        self.peers.iter().any(|p| p.role.is_joint())
    }

    /// True when `counts` accepts most voters. In a joint membership, both halves need a majority.
    #[must_use]
    pub fn has_majority(&self, counts: impl Fn(&Peer) -> bool) -> bool {
        crate::serving::has_majority(self.peers.iter().map(|peer| (peer.role, counts(peer))))
    }

    /// True when the range contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start_key.as_ref() <= key && (self.end_key.is_empty() || key < self.end_key.as_ref())
    }

    /// True when a split at `key` leaves two ranges that are not empty: `key` is in the range and is not its
    /// start.
    #[must_use]
    pub fn can_split_at(&self, key: &[u8]) -> bool {
        self.contains(key) && key != self.start_key.as_ref()
    }
}

/// A peer that has not responded to its leader for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DownPeer {
    pub peer: PeerId,
    /// Time since the last contact.
    pub seconds: u64,
}

/// Traffic since the previous heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    pub bytes_written: u64,
    pub keys_written: u64,
    pub bytes_read: u64,
    pub keys_read: u64,
}

/// Queries since the previous heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Queries {
    pub read: u64,
    pub written: u64,
}

/// One Region heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionReport {
    pub meta: RegionMeta,
    /// The peer that sends the heartbeat.
    pub leader: Peer,
    /// Raft term of the leader. 0 when the store does not report it.
    pub term: u64,
    pub down: Vec<DownPeer>,
    /// Peers whose log is too far behind to catch up without a snapshot.
    pub pending: Vec<PeerId>,
    /// Traffic during `interval_s`.
    pub flow: Flow,
    /// Queries during `interval_s`.
    pub queries: Queries,
    /// Approximate size. 0 when it was not computed yet.
    pub size_bytes: u64,
    /// Approximate number of keys.
    pub keys: u64,
    /// Length of the interval that `flow` and `queries` cover.
    pub interval_s: u64,
    /// CPU use during this interval, in percent of one core.
    pub cpu_percent: u64,
}

/// A copy of a Region's data in the index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionView {
    pub meta: RegionMeta,
    pub leader: Peer,
    /// Raft term of the leader.
    pub term: u64,
    pub down: Vec<DownPeer>,
    /// Peers whose log is too far behind to catch up without a snapshot.
    pub pending: Vec<PeerId>,
    /// Traffic in the last heartbeat.
    pub flow: Flow,
    /// Length of the interval that `flow` covers.
    pub interval_s: u64,
    /// CPU use during this interval, in percent of one core. The index stores at most 4,095.
    pub cpu_percent: u64,
    /// Approximate size, rounded up to 1 KiB. A Region that never reported its size counts as 1 MiB.
    pub size_bytes: u64,
    /// Approximate number of keys.
    pub keys: u64,
    /// When the last heartbeat was handled, up to 128 ms too early.
    pub last_heartbeat: Time,
}

impl RegionView {
    /// True when `peer` is reported as down or pending.
    #[must_use]
    pub fn is_unhealthy(&self, peer: PeerId) -> bool {
        self.pending.contains(&peer) || self.down.iter().any(|d| d.peer == peer)
    }

    /// Size in MiB as tikv/pd counts it: rounded up, at least 1.
    #[must_use]
    pub const fn size_mib(&self) -> u64 {
        let mib = self.size_bytes.div_ceil(1 << 20);
        if mib == 0 { 1 } else { mib }
    }
}
