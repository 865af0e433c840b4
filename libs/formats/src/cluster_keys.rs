//! The keys of the records that a new PD group needs to carry on a cluster. `pd-ctl` writes them into a
//! snapshot, and the server knows them among many others. The paths are those of tikv/pd.

/// The keys under the root of one cluster, `/pd/{cluster id}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterKeys {
    root: String,
}

impl ClusterKeys {
    /// The keys of the cluster with this ID.
    #[must_use]
    pub fn new(cluster_id: u64) -> Self {
        Self { root: format!("/pd/{cluster_id}") }
    }

    /// The last ID that may be in use: 8 bytes big-endian.
    #[must_use]
    pub fn alloc_id(&self) -> String {
        self.under("alloc_id")
    }

    /// The last ID that was given to a keyspace: 8 bytes big-endian.
    #[must_use]
    pub fn keyspace_alloc_id(&self) -> String {
        self.under("keyspaces/alloc_id")
    }

    /// Upper bound of timestamps, in nanoseconds of wall time: 8 bytes big-endian.
    #[must_use]
    pub fn timestamp(&self) -> String {
        self.under("timestamp")
    }

    /// The record of the cluster: protobuf `metapb.Cluster`. It exists once the cluster is bootstrapped.
    #[must_use]
    pub fn cluster(&self) -> String {
        self.under("raft")
    }

    /// A store's record: protobuf `metapb.Store`.
    #[must_use]
    pub fn store(&self, store_id: u64) -> String {
        self.under(&format!("raft/s/{store_id:020}"))
    }

    /// The replicated configuration: JSON. Items that are missing have their defaults.
    #[must_use]
    pub fn config(&self) -> String {
        self.under("config")
    }

    /// Only in the snapshot of a group that has stopped for good: JSON [`crate::HandedBack`].
    #[must_use]
    pub fn stopped(&self) -> String {
        self.under("switch/stopped")
    }

    /// The key with this path below the root.
    #[must_use]
    pub fn under(&self, path: &str) -> String {
        format!("{}/{path}", self.root)
    }
}
