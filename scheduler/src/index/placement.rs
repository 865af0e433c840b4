//! Stores and roles of a Region's replicas, packed into the counters of the Region. When the size changes,
//! the planner can update the lists of these stores without reading the page.

use smallvec::SmallVec;

use super::WEIGHT_KIB_MIN;
use crate::model::{Peer, PeerId, PeerRole};

/// Number of a store in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StoreSlot(pub u16);

/// The list of a store that contains a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ListRole {
    Leader,
    /// Has a vote, at least in one half of a joint membership.
    Follower,
    /// Has no vote.
    Learner,
    /// Stores no data and does not lead. It may have a vote.
    Witness,
}

impl ListRole {
    pub const ALL: [ListRole; 4] =
        [ListRole::Leader, ListRole::Follower, ListRole::Learner, ListRole::Witness];

    /// Without `lists_witnesses`, a witness is listed like a full replica.
    pub fn of(peer: &Peer, leader: PeerId, lists_witnesses: bool) -> ListRole {
        match peer.role {
            _ if peer.id == leader => ListRole::Leader,
            _ if peer.is_witness && lists_witnesses => ListRole::Witness,
            PeerRole::Learner => ListRole::Learner,
            PeerRole::Voter | PeerRole::IncomingVoter | PeerRole::DemotingVoter => ListRole::Follower,
        }
    }

    pub const fn place(self) -> usize {
        match self {
            ListRole::Leader => 0,
            ListRole::Follower => 1,
            ListRole::Learner => 2,
            ListRole::Witness => 3,
        }
    }

    /// The weight of a replica in this role. A witness weighs as much as an empty Region.
    pub const fn weight_kib(self, region_kib: u64) -> u64 {
        if matches!(self, ListRole::Witness) { WEIGHT_KIB_MIN } else { region_kib }
    }
}

/// Replicas that fit into the line.
const NARROW_MAX: usize = 3;
const WIDE: u64 = 1 << 63;

/// Up to four replicas need no heap memory. Each heartbeat that changes a Region builds several of these
/// lists.
pub(crate) type Replicas = SmallVec<[(StoreSlot, ListRole); 4]>;

/// Packs up to three replicas. For more, the result only says that the replicas are in the page.
pub(crate) fn pack(replicas: &[(StoreSlot, ListRole)]) -> u64 {
    if replicas.len() > NARROW_MAX {
        return WIDE;
    }
    replicas.iter().enumerate().fold(0, |packed, (i, (store, role))| {
        // Role 0 marks an empty place.
        let role = role.place() as u64 + 1;
        packed | u64::from(store.0) << (16 * i) | role << (48 + 3 * i)
    })
}

/// Unpacks the replicas. None when there were too many.
pub(crate) fn unpack(packed: u64) -> Option<impl Iterator<Item = (StoreSlot, ListRole)> + Clone> {
    if packed & WIDE != 0 {
        return None;
    }
    Some((0..NARROW_MAX).filter_map(move |i| {
        let role = match packed >> (48 + 3 * i) & 7 {
            1 => ListRole::Leader,
            2 => ListRole::Follower,
            3 => ListRole::Learner,
            4 => ListRole::Witness,
            _ => return None,
        };
        Some((StoreSlot((packed >> (16 * i) & 0xffff) as u16), role))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_replicas_come_back_as_they_went_in() {
        let replicas = vec![
            (StoreSlot(0), ListRole::Witness),
            (StoreSlot(u16::MAX), ListRole::Leader),
            (StoreSlot(7), ListRole::Learner),
        ];
        assert_eq!(unpack(pack(&replicas)).unwrap().collect::<Vec<_>>(), replicas);
        assert_eq!(unpack(pack(&replicas[..1])).unwrap().collect::<Vec<_>>(), replicas[..1]);
        assert_eq!(unpack(pack(&[])).unwrap().count(), 0);
    }

    #[test]
    fn a_fourth_replica_sends_to_the_page() {
        assert!(unpack(pack(&[(StoreSlot(1), ListRole::Follower); 4])).is_none());
    }
}
