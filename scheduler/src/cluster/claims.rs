//! The stores for whose limits the repair of a lost replica waits. Less urgent work waits behind it. Without
//! that, small moves would use up a limit before it has refilled enough for a large one.

use std::collections::BTreeMap;

use super::Urgency;
use crate::model::{LimitKind, StoreId, Time};
use crate::refusal::Refusal;

/// A claim ends after this time in ms unless a repair renews it, which they do twice per second.
const CLAIM_MS: u64 = 1_000;

/// A store's part in a copy. Each has its own limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Sends,
    Receives,
}

#[derive(Debug)]
struct Claim {
    urgency: Urgency,
    /// What the repair waits for.
    refusal: Refusal,
    until: Time,
}

#[derive(Debug, Default)]
pub(crate) struct Claims {
    by_store: BTreeMap<(StoreId, Side), Claim>,
    /// When the last claim ends.
    until: Time,
}

impl Claims {
    /// Claims the store that has refused a repair, if only a limit on its copies was in the way.
    pub fn note(&mut self, side: Side, refusal: &Refusal, urgency: Urgency, now: Time) {
        let (Refusal::StoreLimit { store, kind: LimitKind::AddPeer, .. }
        | Refusal::MovesInFlight { store, .. }) = refusal
        else {
            return;
        };
        if urgency < Urgency::Routine && self.check(*store, side, urgency, now).is_ok() {
            self.until = now.after_ms(CLAIM_MS);
            self.by_store
                .insert((*store, side), Claim { urgency, refusal: refusal.clone(), until: self.until });
        }
    }

    pub fn any(&self, now: Time) -> bool {
        now < self.until
    }

    /// Checks that no more urgent repair waits for the store. The error is the limit that it waits for.
    pub fn check(&self, store: StoreId, side: Side, urgency: Urgency, now: Time) -> Result<(), Refusal> {
        let claim = self.by_store.get(&(store, side)).filter(|it| now < it.until && it.urgency < urgency);
        claim.map_or(Ok(()), |claim| Err(claim.refusal.clone()))
    }
}
