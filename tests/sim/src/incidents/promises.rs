//! A promised repair begins neither earlier nor later than PD says.

use std::collections::BTreeMap;
use std::time::Duration;

use api::Check;

use super::ingredients::is_confined;
use super::machines::{Defect, Machine};
use super::scene::{Scene, Status};
use super::statements::{SETTLED, SLACK};
use crate::report::{self, check};
use crate::site_stores::Region;

/// Moves that began before a store failed can still take this many voters from it.
const MOVES_IN_FLIGHT: usize = 2;

/// The open promises, keyed by the stores that a health check names. These are judged together, because one
/// of them may have only Regions without a quorum.
#[derive(Default)]
pub struct Promises(BTreeMap<Vec<u64>, Promise>);

/// When the repair is to begin, and how things stood when PD first said so.
struct Promise {
    due: Duration,
    voters: usize,
    had_place: bool,
}

impl Promises {
    pub fn check(&mut self, scene: &Scene, status: &Status) {
        let (now, text) = (sim_os::now(), &status.text);
        for check @ Check { stores, .. } in &status.health.checks {
            let Some((_, rest)) = outlook(check).split_once("starts to replace the replicas in ") else {
                continue;
            };
            let (wait, voters) = (span(rest), voters_on(scene, stores));
            let promise = Promise { due: now + wait, voters, had_place: has_place(scene, stores) };
            let promise = self.0.entry(stores.clone()).or_insert(promise);
            check!(
                voters + MOVES_IN_FLIGHT * stores.len() >= promise.voters || wait < SETTLED,
                "the repair of stores {stores:?} has already begun:\n{text}"
            );
            report::checked("promises of a repair", 1);
        }

        let is_back = |store: &u64| {
            scene.machine(*store).is_some_and(|it| it.is_registered && it.defect != Some(Defect::CutFromPd))
        };
        self.0.retain(|stores, _| !stores.iter().any(is_back));
        for (stores, promise) in self.0.extract_if(.., |_, promise| now >= promise.due + SLACK) {
            check!(
                promise.has_begun(scene, &stores) || promise.is_withdrawn(scene, &stores, status),
                "the promised repair of stores {stores:?} never began:\n{text}"
            );
        }
    }
}

impl Promise {
    fn has_begun(&self, scene: &Scene, stores: &[u64]) -> bool {
        let model = scene.model.borrow();
        let waits =
            |region: &Region| region.voters().any(|id| stores.contains(&id)) && model.has_stuck_move(region);
        self.voters == 0 || voters_on(scene, stores) < self.voters || model.regions.iter().any(waits)
    }

    /// If other work has taken the last free places, PD has to say so.
    fn is_withdrawn(&self, scene: &Scene, stores: &[u64], status: &Status) -> bool {
        let says_so = |check: &Check| {
            check.stores.iter().any(|id| stores.contains(id)) && outlook(check).contains("has no store")
        };
        self.had_place && !has_place(scene, stores) && status.health.checks.iter().any(says_so)
    }
}

fn outlook(check: &Check) -> &str {
    check.outlook.as_deref().unwrap_or_default()
}

/// The learners on a failed store are left from cancelled moves, so their removal is no repair.
fn voters_on(scene: &Scene, stores: &[u64]) -> usize {
    scene.model.borrow().regions.iter().flat_map(Region::voters).filter(|id| stores.contains(id)).count()
}

/// Whether a working store with room could take one of the voters on these stores. It ignores zones, and the
/// Regions that a rule confines to one store.
fn has_place(scene: &Scene, stores: &[u64]) -> bool {
    let is_staying = |it: &Machine| !scene.drained.borrow().contains(&it.id);
    let working =
        scene.machines_where(|it| it.is_registered && it.calls_pd() && is_staying(it) && it.has_room(scene));
    let model = scene.model.borrow();
    model.regions.iter().filter(|region| model.commits(region)).any(|region| {
        let holds = |id: u64| region.meta.peers.iter().any(|peer| peer.store_id == id);
        region.voters().any(|id| stores.contains(&id))
            && !is_confined(scene, &region.meta.start_key)
            && working.iter().any(|it| !holds(it.id))
    })
}

/// Reads a time such as `1 m 30 s` at the start of a text.
fn span(text: &str) -> Duration {
    let words = Vec::from_iter(text.split([' ', ';', ',']));
    let part = |pair: &[&str]| {
        let unit = [("s", 1), ("m", 60), ("h", 3_600), ("d", 86_400)]
            .into_iter()
            .find(|(unit, _)| pair.get(1) == Some(unit))?;
        Some(pair[0].parse::<u64>().ok()? * unit.1)
    };
    Duration::from_secs(words.chunks(2).map_while(part).sum())
}
