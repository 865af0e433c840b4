//! Remembers the stores that PD has not let register. Otherwise only their own logs would say so, and they
//! would look as if they were down.

use pd_kv::wall_clock::now_ms;
use proto::metapb::{self, NodeState};

use crate::Cluster;
use crate::stores::refusal::StoreRefusal;
use crate::stores::{StoreTable, address};

/// Further rejections replace the oldest ones.
const KEPT_MAX: usize = 256;
/// A store that has not asked again for this long, in ms, has been given up.
const GIVEN_UP_MS: u64 = 10 * 60_000;

/// A store's last attempt to register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedStore {
    pub id: u64,
    /// False if PD has no record of it.
    pub is_known: bool,
    /// The address that it has asked for.
    pub address: String,
    pub refusal: StoreRefusal,
    /// True if the store that has the address was running at the same time, so that this is not its successor.
    pub holder_runs: bool,
    /// The times of the first and the last attempt, in ms since 1970.
    pub since_ms: u64,
    pub at_ms: u64,
}

impl RejectedStore {
    /// The store that has the address.
    pub const fn holder(&self) -> Option<u64> {
        if let StoreRefusal::Duplicate { id, .. } = self.refusal { Some(id) } else { None }
    }

    /// Returns false if something has happened since that ends the problem.
    fn update(&mut self, stores: &StoreTable, now_ms: u64) -> bool {
        let present = |id: u64| {
            let meta = &stores.get(&id)?.meta;
            (!meta.physically_destroyed && meta.node_state() != NodeState::Removed).then_some(meta)
        };
        let since_ms = self.since_ms;
        let is_silent = |meta: &metapb::Store| meta.last_heartbeat.unsigned_abs() / 1_000_000 <= since_ms;
        let is_recent = now_ms.saturating_sub(self.at_ms) < GIVEN_UP_MS;
        let holder = self.holder().map(present);
        self.holder_runs |= holder
            .flatten()
            .is_some_and(|it| !is_silent(it) && it.start_timestamp.unsigned_abs() <= since_ms / 1_000);
        match holder {
            _ if self.is_known => is_recent && present(self.id).is_some(),
            Some(None) => false,
            // A store that has lost its disk blocks its address until it returns or is deleted.
            Some(Some(holder)) if !self.holder_runs => is_silent(holder),
            Some(Some(_)) | None => is_recent,
        }
    }
}

impl Cluster {
    /// Records the outcome of a registration.
    pub(crate) fn note_registration(&self, store: &metapb::Store, refusal: Option<&StoreRefusal>) {
        let is_known = self.stores().table.contains_key(&store.id);
        let mut all = self.rejected_stores.lock();
        let is_repeated = |it: &&RejectedStore| it.id == store.id && it.address == store.address;
        let (since_ms, holder_runs) = all
            .iter()
            .find(is_repeated)
            .map_or_else(|| (now_ms(), false), |it| (it.since_ms, it.holder_runs));
        // A new store gets another ID whenever its directory is emptied.
        all.retain(|it| it.id != store.id && (it.is_known || !address::is_same(&it.address, &store.address)));
        // A store that was removed on purpose is no problem.
        if let Some(refusal) = refusal.filter(|it| !matches!(it, StoreRefusal::Tombstone(_))) {
            if all.len() >= KEPT_MAX {
                all.remove(0);
            }
            let address = pd_limits::cut(&store.address);
            all.push(RejectedStore {
                id: store.id,
                is_known,
                address,
                refusal: refusal.clone(),
                holder_runs,
                since_ms,
                at_ms: now_ms(),
            });
        }
    }

    /// The rejections that still stand, the oldest first.
    pub fn rejected_stores(&self) -> Vec<RejectedStore> {
        let (stores, now_ms) = (self.stores(), now_ms());
        let mut all = self.rejected_stores.lock();
        all.retain_mut(|it| it.update(&stores.table, now_ms));
        all.clone()
    }

    /// Whether a store has left the address of its record, because it has since asked for another one.
    pub(crate) fn has_moved(&self, id: u64) -> bool {
        let stores = self.stores();
        let is_elsewhere =
            |asked: &str| stores.table.get(&id).is_some_and(|it| !address::is_same(asked, &it.meta.address));
        self.rejected_stores().iter().any(|it| it.id == id && is_elsewhere(&it.address))
    }
}
