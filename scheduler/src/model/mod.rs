//! Types of the planner. The caller converts them from and to protocol types.

mod id;
mod load;
mod rate;
mod region;
mod store;

pub use id::{OperatorId, PeerId, RegionEpoch, RegionId, StoreId, Time};
pub use load::{Load, LoadKind, LoadMeasure, StoreTraffic, Traffic};
pub use rate::{LimitKind, Rate, StoreLimit, StoreWeights, Weight};
pub use region::{DownPeer, Flow, Peer, PeerRole, Queries, RegionMeta, RegionReport, RegionView};
pub use store::{
    NodeState, OnRecord, SlowTrend, SnapshotTime, StoreHealth, StoreLabel, StoreMeta, StoreProblem,
    StoreState, StoreStats, is_compute_label, is_tiflash_label,
};
