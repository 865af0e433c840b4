//! The effects of losing a store.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The Regions with a replica on one store, and their state if that store were lost now. A replica counts as
/// healthy if it votes, is not lost, and is not so far behind that it needs a snapshot. If the store is
/// already silent, this is the state if it never comes back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreLoss {
    /// Time of the data, in ms since 1970.
    pub as_of_ms: u64,
    /// Regions that the leader has received reports of, in permille. The other numbers cover only these.
    pub heard_permille: u16,
    /// The first of `stores`.
    pub store: u64,
    /// All selected stores.
    #[serde(default)]
    pub stores: Vec<u64>,
    /// Regions with a replica on this store.
    pub regions: u64,
    /// Regions that would have no healthy replica.
    pub lost: u64,
    /// Regions that would have exactly one healthy replica.
    pub on_one_replica: u64,
    /// Regions that would have no majority. They could neither be read nor written until other stores come
    /// back.
    pub without_majority: u64,
    /// At most 20 of the Regions that would be lost, on one replica or without a majority. Lost ones come
    /// first.
    pub named: Vec<u64>,
    /// The result in one sentence.
    pub summary: String,
}
