//! The record of a store.

use bytes::Bytes;
use prost::{DecodeError, Message};
use proto::metapb::{NodeState, Store, StoreState};

/// Reads a record. Before v6.0, tikv/pd wrote only `state`, and it never rewrites the record of a removed
/// store.
pub fn decode(record: Bytes) -> Result<Store, DecodeError> {
    let mut store = Store::decode(record)?;
    match store.state() {
        StoreState::Offline => store.set_node_state(NodeState::Removing),
        StoreState::Tombstone => store.set_node_state(NodeState::Removed),
        StoreState::Up => {}
    }
    Ok(store)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_a_store_that_is_not_up_decides_its_node_state() {
        // v5 wrote no node state, and a takeover by an earlier release has turned that into `Serving`.
        for stored in [NodeState::Preparing, NodeState::Serving] {
            for (state, expected) in [
                (StoreState::Up, stored),
                (StoreState::Offline, NodeState::Removing),
                (StoreState::Tombstone, NodeState::Removed),
            ] {
                let store = Store { state: state.into(), node_state: stored.into(), ..Store::default() };
                assert_eq!(decode(store.encode_to_vec().into()).unwrap().node_state(), expected);
            }
        }
    }
}
