//! What stores report in a recovery, and what they have to do.

use crate::model::{Peer, PeerRole, RegionId, RegionMeta, StoreId};

/// How new the log of a replica is. The highest one has everything that the others have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// As the store reports it: the term of the last entry, or the current term of the replica.
    pub term: u64,
    /// Index of the last entry, or of the last applied one if that is higher.
    pub reach: u64,
    pub last: u64,
    pub committed: u64,
}

/// A replica with data on a store that is left.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The Region as the replica has applied it.
    pub region: RegionMeta,
    pub log: LogPosition,
    /// It leads, and the lost voters do not count.
    pub leads_without_majority: bool,
    /// Its log has a merge that it has not applied yet.
    pub has_commit_merge: bool,
    /// It has lost entries. So it votes only for a replica that leads without the lost voters, or is one.
    /// TiKV never reports this.
    pub lost_entries: bool,
    /// It cannot end the installation of a snapshot, so it never leads. Its data or the snapshot may be all
    /// that is left of its keys. TiKV never reports this.
    pub is_incomplete: bool,
}

impl ReplicaReport {
    /// Whether a newer state of the Region still has the replica, which is on `store`.
    pub(super) fn is_member_of(&self, newer: &RegionMeta, store: StoreId) -> bool {
        let own = self.region.peer_on(store).map(|peer| peer.id);
        newer.peer_on(store).is_some_and(|peer| own.is_none_or(|own| own == peer.id))
    }

    /// Whether the replica, which is on `store`, is a voter and stays one.
    pub(super) fn votes(&self, store: StoreId) -> bool {
        let peer = self.region.peer_on(store);
        peer.is_some_and(|peer| matches!(peer.role, PeerRole::Voter | PeerRole::IncomingVoter))
    }
}

/// What a store has to do in one step. Afterwards it reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorePlan {
    /// Set if replicas have to lead without the lost voters. The other fields are empty then.
    pub force: Option<ForceLeaders>,
    /// Regions whose replica here is removed, before others are created.
    pub tombstones: Vec<RegionId>,
    pub creates: Vec<RegionMeta>,
    pub demotes: Vec<Demotion>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForceLeaders {
    pub lost_stores: Vec<StoreId>,
    pub regions: Vec<RegionId>,
}

/// Demotes the lost voters of a Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Demotion {
    pub region: RegionMeta,
    /// The lost voters, followed by learners that were destroyed. TiKV v8.5 removes those learners, and v7.5
    /// ignores them.
    pub lost: Vec<Peer>,
}
