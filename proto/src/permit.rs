//! The record by which a tikv/pd allows its members to be replaced.

use crate::pdpb::Member;

/// Allows the members of a tikv/pd to be replaced in place. It is stored, so fields may be added but never
/// changed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Permit {
    /// When it was given, in ms since 1970. This tells two switches of one cluster apart.
    #[prost(uint64, tag = "1")]
    pub given_ms: u64,
    /// The ID of the cluster.
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
    /// The members of the old group.
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<Member>,
}

impl Permit {
    /// The path of its record, below the root of the cluster.
    pub const PATH: &str = "switch/permit";
}
