//! Stores that get a replica only if a repair finds no other: slow ones, and those above `low-space-ratio`.

use super::{Cluster, Opening, Store, Vacancy};
use crate::model::{RegionView, Time};
use crate::refusal::Refusal;
use crate::rules::ResolvedRule;

/// A rescue may fill a disk up to this part, in per mille. TiKV rejects writes at 95 %, and needs the space
/// in between for compactions and for the replicas that its last heartbeat did not show yet.
const RESCUE_PER_MILLE: u64 = 900;

/// How much of a store's trouble a new replica has to put up with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastResort {
    No,
    /// A slow store will do.
    Slow,
    /// The Region has lost a voter, so a store above `low-space-ratio` will do too, as long as it keeps a
    /// reserve.
    Rescue,
}

impl LastResort {
    /// The last resort for an opening that all stores have refused for these reasons.
    pub fn after(
        refused: &[Refusal],
        cluster: &Cluster,
        region: &RegionView,
        opening: Opening,
        now: Time,
    ) -> Self {
        let is_brief = |refusal: &Refusal| {
            matches!(
                refusal,
                Refusal::StoreBusy(_) | Refusal::Snapshots { .. } | Refusal::PendingPeers { .. }
            )
        };
        if matches!(opening.vacancy, Vacancy::Crowded(_)) {
            return LastResort::No;
        }
        let votes = cluster.rules_of(region).rules.get(opening.rule).is_some_and(ResolvedRule::votes);
        if votes && cluster.fit(region, &[], now).has_lost_voter() {
            // A rescue does not wait for a busy store, because one that hangs stays busy.
            return LastResort::Rescue;
        }
        if refused.iter().any(is_brief) { LastResort::No } else { LastResort::Slow }
    }

    /// True for a refusal that a last resort may overrule.
    pub const fn may_overrule(refusal: &Refusal) -> bool {
        matches!(refusal, Refusal::LowSpace { .. } | Refusal::StoreSlow { .. } | Refusal::NetworkSlow(_))
    }

    /// What remains of a store's refusal of a replica with this weight.
    pub(super) fn remaining(
        self,
        refusal: Refusal,
        cluster: &Cluster,
        store: &Store,
        weight_kib: u64,
    ) -> Option<Refusal> {
        match (self, refusal) {
            (LastResort::Slow | LastResort::Rescue, Refusal::StoreSlow { .. } | Refusal::NetworkSlow(_)) => {
                None
            }
            (LastResort::Rescue, Refusal::LowSpace { limit_per_mille, .. })
                if limit_per_mille < RESCUE_PER_MILLE =>
            {
                check_reserve(cluster, store, weight_kib).err()
            }
            (_, refusal) => Some(refusal),
        }
    }
}

/// Checks that the disk keeps its reserve with this replica and those in flight. They count uncompressed, to
/// be safe.
fn check_reserve(cluster: &Cluster, store: &Store, weight_kib: u64) -> Result<(), Refusal> {
    let (id, stats) = (store.meta.id, &store.stats);
    let incoming_bytes =
        cluster.influence_on(id).incoming_kib.saturating_add(weight_kib).saturating_mul(1 << 10);
    let free_bytes = stats.available_bytes.saturating_sub(incoming_bytes);
    let free = free_bytes.saturating_mul(1_000) / stats.capacity_bytes.max(1);
    match 1_000_u64.saturating_sub(free) {
        ..=RESCUE_PER_MILLE => Ok(()),
        used_per_mille => {
            Err(Refusal::DiskReserve { store: id, used_per_mille, limit_per_mille: RESCUE_PER_MILLE })
        }
    }
}
