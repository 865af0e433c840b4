//! The reasons for rejecting a change of a store.

use pd_records::config::version::BadVersion;
use scheduler::Shortage;
use semver::Version;

use crate::stores::RECORD_BYTES_MAX;
use crate::stores::labels::{LABELS_BYTES_MAX, LABELS_MAX};

/// Stores and tools search for these texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreRefusal {
    /// Stores search for "not found" in this text.
    #[error("[PD:core:ErrStoreNotFound]store {0} not found")]
    NotFound(u64),
    #[error("store is tombstone")]
    Tombstone(u64),
    /// The store was declared physically destroyed before.
    #[error("[PD:core:ErrStoreDestroyed]store {0} has been physically destroyed")]
    Destroyed(u64),
    #[error("invalid put store {0}")]
    NoId(String),
    #[error("invalid put store {store}, error: {source}")]
    Version { store: String, source: BadVersion },
    #[error("version should compatible with version  {cluster}, got {store}")]
    Incompatible { cluster: Version, store: Version },
    #[error(
        "duplicated store {kind}: {asked}, already registered by {holder}; {}",
        duplicate_advice(*id, *is_new)
    )]
    Duplicate {
        /// `address` or `peer address`.
        kind: &'static str,
        asked: String,
        /// The record of the store that has the address.
        holder: String,
        id: u64,
        /// False if PD knows the store that asks.
        is_new: bool,
    },
    #[error(
        "placement rules is disabled, so TiFlash store {0} could get no replicas; run \
         `pd-ctl config placement-rules enable` and start it again"
    )]
    RulesDisabled(u64),
    /// The removal cannot be cancelled, because it is complete.
    #[error("[PD:core:ErrStoreRemoved]store {0} has been removed")]
    Removed(u64),
    /// A change was requested for an unknown store.
    #[error("[PD:cluster:ErrInvalidStoreID]invalid store id {0}, not found")]
    InvalidId(u64),
    /// Only the record of a removed store can be deleted.
    #[error("store {0} is not tombstone; remove it first: DELETE /pd/api/v1/store/{0}")]
    NotRemoved(u64),
    #[error("the label key {key} does not exist on store {id}")]
    NoLabel { id: u64, key: String },
    #[error(
        "store {id} would have {count} labels with {bytes} bytes in total, but at most {LABELS_MAX} labels and \
         {LABELS_BYTES_MAX} bytes are allowed; delete some first"
    )]
    TooManyLabels {
        id: u64,
        /// Number of labels after the change.
        count: usize,
        /// Bytes of their keys and values.
        bytes: usize,
    },
    /// A label has an invalid key or value.
    #[error("a label of store {id}: {text}")]
    BadLabel { id: u64, text: String },
    #[error("the record of store {id} would have {bytes} bytes, but at most {RECORD_BYTES_MAX} are allowed")]
    TooLarge { id: u64, bytes: usize },
    /// With `strictly-match-label` a store must have all location labels.
    #[error("label configuration is incorrect, need to specify the key: {0} ")]
    LabelMissing(String),
    /// With `strictly-match-label` a store may have only the location labels.
    #[error("key matching the label was not found in the PD, store label key: {0} ")]
    LabelUnknown(String),
    /// The removal would leave fewer stores than a placement rule has voters.
    #[error(
        "[PD:cluster:ErrStoresNotEnough]can not remove store {id} since the number of up stores would be {} while \
         need {}; placement rule {} asks for that many voters, so start a stopped or new store{} first, or, only if the data of \
         store {id} is lost for good, run `pd-ctl store delete {id} --lost`",
        shortage.stores,
        shortage.needed,
        shortage.rule,
        with_labels(shortage)
    )]
    NotEnough {
        /// The store to be removed.
        id: u64,
        shortage: Box<Shortage>,
    },
}

fn duplicate_advice(holder: u64, is_new: bool) -> String {
    if is_new {
        format!(
            "if the data of store {holder} is lost for good, for example with its disk, run `pd-ctl store delete \
             {holder} --lost` and start this store again; otherwise give this store an address of its own"
        )
    } else {
        format!(
            "if store {holder} has moved too, start it and then this store again; otherwise give this store an address of its own"
        )
    }
}

fn with_labels(shortage: &Shortage) -> String {
    shortage.labels.as_ref().map_or_else(String::new, |labels| format!(" with {labels}"))
}
