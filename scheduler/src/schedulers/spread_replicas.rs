//! Moves replicas that share a location with another replica of their Region to a less crowded one. Such
//! replicas exist after location labels were added, and after a new location has joined or a lost one has
//! come back.

use bytes::Bytes;

use crate::checker::{PlacementFix, next_fix, steps_of};
use crate::cluster::FreeLocations;
use crate::explain::Subject;
use crate::index::{Slot, flag};
use crate::model::{RegionId, Time};
use crate::operator::{Cause, OperatorController, OperatorKind, OperatorPlan};
use crate::refusal::Refusal;

/// Regions per run. With one run per second, a million Regions take two minutes.
const REGIONS_PER_RUN: usize = 8_192;
/// Pause after a pass over all Regions that found nothing to move, in ms.
const IDLE_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct SpreadReplicas {
    /// Where the pass over all Regions continues.
    next_key: Bytes,
    /// The pass has found a crowded replica.
    has_found: bool,
    run_at: Time,
}

impl SpreadReplicas {
    /// Starts the next pass at once, because the cluster has changed.
    pub fn run_at_once(&mut self) {
        self.run_at = Time(0);
    }

    /// True in the middle of a pass over all Regions.
    pub fn is_under_way(&self) -> bool {
        !self.next_key.is_empty()
    }

    /// Looks at the next Regions, and starts moves within the limits.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        let cluster = &control.cluster;
        let spreads = cluster.rules.all().iter().flat_map(|list| &list.rules).any(|rule| rule.spreads);
        if !spreads || !cluster.config.enable_location_replacement || now < self.run_at {
            return;
        }
        let mut free = FreeLocations::new(now);
        let mut looked = 0;
        while looked < REGIONS_PER_RUN {
            let (slots, next) = control.cluster.index.page_from(&self.next_key);
            looked += slots.len().max(1);
            for slot in slots {
                if control.cluster.index.counters(slot).has(flag::OPERATOR) {
                    continue;
                }
                match spread(control, &mut free, now, slot) {
                    Ok(has_found) => self.has_found |= has_found,
                    // The next run continues with this page.
                    Err(Refusal::OperatorLimit { .. } | Refusal::IdsLacking { .. }) => return,
                    Err(refusal) => {
                        self.has_found |= refusal.may_pass();
                        let region: RegionId = control.cluster.index.counters(slot).id();
                        control.notes.refused(Subject::Region(region), refusal, now);
                    }
                }
            }
            let Some(next) = next else {
                let pause_ms = if self.has_found { 0 } else { IDLE_MS };
                *self = SpreadReplicas { run_at: now.after_ms(pause_ms), ..SpreadReplicas::default() };
                return;
            };
            self.next_key = next;
        }
    }
}

/// Moves a crowded replica of this Region. Returns false if it has none.
fn spread(
    control: &mut OperatorController,
    free: &mut FreeLocations,
    now: Time,
    slot: Slot,
) -> Result<bool, Refusal> {
    let view = control.cluster.index.view(slot);
    let rules = &control.cluster.rules_of(&view).rules;
    let crowded = rules.iter().any(|rule| rule.spreads).then(|| free.crowded_peer(&control.cluster, &view));
    let Some((old, rule, _)) = crowded.flatten().filter(|(_, nth, _)| rules[*nth].spreads) else {
        return Ok(false);
    };
    if next_fix(&view, &control.cluster, now).is_some() {
        // The repair comes first.
        return Ok(true);
    }
    control.may_start(OperatorKind::Region)?;
    let fix = PlacementFix::Replace { old, cause: Cause::ImproveLocation, learner: None, rule };
    let (cause, steps) = steps_of(fix, &control.cluster, now, slot, &view, &mut Vec::new())?;
    control.start(now, slot, &view, OperatorPlan::new(cause, steps))?;
    Ok(true)
}
