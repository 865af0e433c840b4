//! A Region on this store: its state, the commands that change it, and the state machine that applies them.

mod buckets;
mod change;
mod command;
mod epoch;
mod machine;
mod merge;
mod peer;
mod recorder;
mod snapshot;
mod split;
mod state;

pub use buckets::{BucketBounds, Buckets};
pub use change::{apply_changes, leave_joint, to_raft};
pub use command::{Command, PeerChange, Split, SplitPart, Write};
pub use epoch::{EpochCheck, Scope};
pub use machine::RegionMachine;
pub use merge::{apply_merge, prepare_merge, with_next_version};
pub use peer::{Flow, Peer, Stage};
pub use recorder::Recorder;
pub use snapshot::inspect;
pub use split::{MAX_PARTS, SplitPoints, Thresholds, apply_split};
pub use state::{RegionState, RegionStates, StateStage, conf_state, is_joint, same_conf_state};

pub(crate) use change::leader_may_propose;
pub(crate) use command::{Body, CommitMerge, Mutation, OneChange, PrepareMerge, RefuseMerge, RollbackMerge};
pub(crate) use machine::{new_region_state, region_id};

use proto::metapb::{Peer as PeerMeta, Region, RegionEpoch};

use crate::{PeerId, StoreId};

/// The epoch of a Region, or 0/0 if the message has none.
pub fn epoch_of(region: &Region) -> RegionEpoch {
    region.region_epoch.unwrap_or_default()
}

pub fn peer_of(region: &Region, id: PeerId) -> Option<&PeerMeta> {
    region.peers.iter().find(|peer| peer.id == id.0)
}

pub fn peer_on(region: &Region, store: StoreId) -> Option<&PeerMeta> {
    region.peers.iter().find(|peer| peer.store_id == store.0)
}

/// A Region for tests. Its epoch is `(conf_ver, version)`, and each peer is `(id, store_id, role)`.
#[cfg(test)]
pub fn example(
    id: u64,
    [start, end]: [&'static str; 2],
    (conf_ver, version): (u64, u64),
    peers: impl IntoIterator<Item = (u64, u64, proto::metapb::PeerRole)>,
) -> proto::metapb::Region {
    use proto::metapb::{Peer, PeerRole, Region, RegionEpoch};
    let peer =
        |(id, store_id, role): (_, _, PeerRole)| Peer { id, store_id, role: role.into(), is_witness: false };
    let (region_epoch, peers) =
        (Some(RegionEpoch { conf_ver, version }), peers.into_iter().map(peer).collect());
    Region { id, start_key: start.into(), end_key: end.into(), region_epoch, peers, ..Region::default() }
}
