//! Commands that are proposed to a Region's Raft group. Their format is our own, because no other program
//! reads them.
//!
//! Each command carries the epoch that its proposer saw. If this epoch no longer matches when the command is
//! applied, the command changes nothing (see [`super::EpochCheck`]).

use bytes::Bytes;
use proto::metapb::{self, RegionEpoch};

/// Data of a normal log entry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    #[prost(oneof = "Body", tags = "1, 2, 3, 4, 5, 6")]
    pub body: Option<Body>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Body {
    #[prost(message, tag = "1")]
    Write(Write),
    #[prost(message, tag = "2")]
    Split(Split),
    #[prost(message, tag = "3")]
    PrepareMerge(PrepareMerge),
    #[prost(message, tag = "4")]
    CommitMerge(CommitMerge),
    #[prost(message, tag = "5")]
    RefuseMerge(RefuseMerge),
    #[prost(message, tag = "6")]
    RollbackMerge(RollbackMerge),
}

/// Sets and removes keys of the Region atomically.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Write {
    /// The proposer's epoch. Only its version is compared.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<RegionEpoch>,
    /// In order; at most [`Write::MAX_KEYS`].
    #[prost(message, repeated, tag = "2")]
    pub mutations: Vec<Mutation>,
}

impl Write {
    /// Most keys in one entry, so that it fits into one batch of the engine together with the Region's
    /// record.
    pub const MAX_KEYS: usize = crate::engine::MAX_BATCH_KEYS - 20;
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Mutation {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The new value. `None` removes the key.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
}

impl Mutation {
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// Splits the Region at the keys of `parts`. The part to the right of the last key keeps the old ID.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Split {
    /// The proposer's epoch. Both numbers are compared.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<RegionEpoch>,
    /// From left to right.
    #[prost(message, repeated, tag = "2")]
    pub parts: Vec<SplitPart>,
}

/// One new Region. It starts at the key of the part before, or at the Region's start, and ends before `key`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SplitPart {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint64, tag = "2")]
    pub region_id: u64,
    /// In the order of the Region's peers.
    #[prost(uint64, repeated, tag = "3")]
    pub peer_ids: Vec<u64>,
}

/// Ends reads and writes of the source, which is about to merge into `target`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PrepareMerge {
    /// The proposer's epoch. Both numbers are compared.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<RegionEpoch>,
    /// The target at the beginning of the merge.
    #[prost(message, optional, tag = "2")]
    pub target: Option<metapb::Region>,
}

/// Gives the keys of `source` to the target. This command is in the log of the target.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CommitMerge {
    /// The target's epoch at the beginning of the merge. Both numbers are compared.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<RegionEpoch>,
    /// The source after [`PrepareMerge`].
    #[prost(message, optional, tag = "2")]
    pub source: Option<metapb::Region>,
}

/// Raises the target's version, so that a [`CommitMerge`] for the old one has no effect any more.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RefuseMerge {
    /// The target's epoch at the beginning of the merge. Both numbers are compared.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<RegionEpoch>,
}

/// Lets the source serve again, because its target has changed without it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RollbackMerge {
    /// The source's epoch. Both numbers are compared.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<RegionEpoch>,
}

/// The context of a membership change: data that Raft does not have. If the context is missing, the Raft core
/// itself is leaving a joint membership.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerChange {
    /// The proposer's epoch. Both numbers are compared.
    #[prost(message, optional, tag = "1")]
    pub epoch: Option<RegionEpoch>,
    /// An empty list leaves a joint membership.
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<OneChange>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct OneChange {
    #[prost(enumeration = "proto::eraftpb::ConfChangeType", tag = "1")]
    pub kind: i32,
    #[prost(message, optional, tag = "2")]
    pub peer: Option<metapb::Peer>,
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn an_empty_value_is_not_a_removal() {
        let write = Write {
            epoch: Some(RegionEpoch { conf_ver: 1, version: 2 }),
            mutations: vec![
                Mutation { key: Bytes::from_static(b"a"), value: Some(Bytes::new()) },
                Mutation { key: Bytes::from_static(b"b"), value: None },
            ],
        };
        let command = Command { body: Some(Body::Write(write)) };
        let again = Command::decode(command.encode_to_vec().as_slice()).unwrap();
        assert_eq!(again, command);
    }

    #[test]
    fn no_command_encodes_to_nothing() {
        // Empty data means the first entry of a new leader. A command must never look like it.
        let empty = Command { body: Some(Body::Write(Write::default())) };
        assert!(!empty.encode_to_vec().is_empty());
    }
}
