//! Weights of stores: the share of each store compared with others. They are stored as decimal text, as in
//! tikv/pd.

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, Op};
use scheduler::{StoreWeights, Weight};
use tracing::warn;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct WeightChange {
    pub leader: f64,
    pub region: f64,
}

impl WeightChange {
    /// The operations that store these weights.
    pub(crate) fn puts(self, keys: &Keys, store: u64) -> Vec<Op> {
        // Rust prints the shortest decimal form without an exponent, as tikv/pd does.
        vec![
            Op::put(keys.store_leader_weight(store), self.leader.to_string()),
            Op::put(keys.store_region_weight(store), self.region.to_string()),
        ]
    }
}

impl From<WeightChange> for StoreWeights {
    fn from(wanted: WeightChange) -> Self {
        Self { leader: Weight::from_f64(wanted.leader), region: Weight::from_f64(wanted.region) }
    }
}

/// Reads the stored weights of a store. If they are unreadable, both count as 1, and a warning is logged.
pub(crate) fn load(kv: &Kv, keys: &Keys, store: u64) -> StoreWeights {
    let weight = |key: Bytes| -> Result<Weight, KvError> {
        let Some(found) = kv.get(&key)? else { return Ok(Weight::default()) };
        let text = String::from_utf8_lossy(&found.value).into_owned();
        let weight =
            text.parse().map_err(|_| KvError::Storage(format!("the weight {text:?} is not a number")))?;
        Ok(Weight::from_f64(weight))
    };
    let read = || -> Result<StoreWeights, KvError> {
        let leader = weight(keys.store_leader_weight(store))?;
        Ok(StoreWeights { leader, region: weight(keys.store_region_weight(store))? })
    };
    read().unwrap_or_else(|error| {
        warn!(store, %error, "cannot read the store's weights; using 1");
        StoreWeights::default()
    })
}
