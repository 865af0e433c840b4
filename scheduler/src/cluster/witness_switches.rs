//! Remembers the Regions whose replicas may not become witnesses yet. A replica that becomes a witness drops
//! its data. If a store fails again and again, each failure would otherwise cost a snapshot.

use std::collections::{BTreeMap, VecDeque};

use crate::model::{RegionId, Time};
use crate::refusal::Refusal;

/// Has one entry for each switch within the interval. Store limits bound their number.
#[derive(Debug, Default)]
pub(crate) struct WitnessSwitches {
    last: BTreeMap<RegionId, Time>,
    /// The oldest first.
    order: VecDeque<(Time, RegionId)>,
}

impl WitnessSwitches {
    /// Starts the interval of the Region, and forgets those that are over.
    pub fn note(&mut self, region: RegionId, now: Time, interval_ms: u64) {
        while let Some((at, old)) =
            self.order.front().copied().filter(|(at, _)| now.ms_since(*at) >= interval_ms)
        {
            self.order.pop_front();
            if self.last.get(&old) == Some(&at) {
                self.last.remove(&old);
            }
        }
        self.last.insert(region, now);
        self.order.push_back((now, region));
    }

    /// Checks whether a replica of the Region may become a witness. The error is `WitnessInterval`.
    pub fn check(&self, region: RegionId, now: Time, interval_ms: u64) -> Result<(), Refusal> {
        match self.last.get(&region).map_or(0, |at| interval_ms.saturating_sub(now.ms_since(*at))) {
            0 => Ok(()),
            left_ms => Err(Refusal::WitnessInterval { region, left_ms }),
        }
    }
}
