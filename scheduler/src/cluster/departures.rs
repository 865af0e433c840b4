//! Remembers which stores the balance has taken replicas from, so that it does not bring them back.

use std::collections::{BTreeMap, VecDeque};

use crate::model::{RegionId, StoreId, Time};
use crate::operator::Cause;
use crate::refusal::Refusal;

/// A replica does not return for this time in ms.
const AWAY_MS: u64 = 30 * 60_000;
/// Beyond this number, the oldest departures are forgotten early.
const DEPARTURES_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub(crate) struct Departures {
    by_place: BTreeMap<(RegionId, StoreId), (Time, Cause)>,
    oldest_first: VecDeque<(Time, RegionId, StoreId)>,
}

impl Departures {
    pub fn note(&mut self, region: RegionId, store: StoreId, cause: Cause, now: Time) {
        self.by_place.insert((region, store), (now, cause));
        self.oldest_first.push_back((now, region, store));
        while let Some((at, region, store)) = self.oldest_first.front().copied()
            && (now.ms_since(at) >= AWAY_MS || self.oldest_first.len() > DEPARTURES_MAX)
        {
            self.oldest_first.pop_front();
            if self.by_place.get(&(region, store)).is_some_and(|(last, _)| *last == at) {
                self.by_place.remove(&(region, store));
            }
        }
    }

    /// Checks that the Region may get a replica on the store for this cause. The balance of sizes may undo
    /// its own moves, because it does so only after its targets have changed. The error is `RecentlyLeft`.
    pub fn check(&self, region: RegionId, store: StoreId, cause: Cause, now: Time) -> Result<(), Refusal> {
        match self.by_place.get(&(region, store)) {
            Some((_, Cause::BalanceSize)) if cause == Cause::BalanceSize => Ok(()),
            Some((at, _)) if now.ms_since(*at) < AWAY_MS => {
                Err(Refusal::RecentlyLeft { region, store, left_ms: at.after_ms(AWAY_MS).ms_since(now) })
            }
            Some(_) | None => Ok(()),
        }
    }
}
