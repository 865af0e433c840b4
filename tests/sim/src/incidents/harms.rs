//! No lasting harm is green, a healthy cluster raises no alarm, and the advice cures.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{Code, Severity};

use super::machines::{Defect, Power};
use super::scene::{Layout, Scene, Status, ZONES};
use crate::report::check;
use crate::site_stores::Region;

const MINUTE: Duration = Duration::from_secs(60);
/// The longest documented delay of a check, and time for a repair.
const CURED_WITHIN: Duration = Duration::from_secs(35 * 60);
/// These say that something has happened, and end by themselves after a documented time.
const LINGERING: [Code; 5] = [
    Code::StoreFlapping,
    Code::StoreSlow,
    Code::TimestampsPaused,
    Code::TimestampsAhead,
    Code::CallsUnserved,
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    NoPdLeader,
    MembersMissing,
    MemberNeglected,
    RegionWithoutLeader,
    RegionShort,
    RegionInOneZone,
    /// The number of a machine whose store runs, but cannot do its part.
    StoreImpaired(usize),
    /// A store with the number of replicas that are left.
    DrainStands(u64, usize),
    /// By its correction.
    Mistake(String),
}

impl Harm {
    /// How long it may be green.
    fn grace(&self) -> Duration {
        MINUTE
            * match self {
                // An idle Region may send no heartbeat for that long.
                Self::RegionWithoutLeader => 24,
                // PD first gets the time to move the replicas apart, or to wait for a store limit.
                Self::RegionInOneZone | Self::DrainStands(..) => 12,
                _ => 3,
            }
    }
}

fn harms(scene: &Scene) -> BTreeSet<Harm> {
    let (model, group, mistakes) = (scene.model.borrow(), &scene.group, scene.mistakes.borrow());
    let working =
        |region: &Region| Vec::from_iter(region.voters().filter(|id| model.reaches(region.leader, *id)));
    let is_staying = |id: &u64| !scene.drained.borrow().contains(id);
    let has_store =
        |zone: &&str| model.stores.iter().any(|(id, it)| it.site == *zone && it.is_up && is_staying(id));
    let has_zones = scene.layout == Layout::ThreeZones && ZONES.iter().all(has_store);
    let is_in_one_zone =
        |region: &Region| ZONES.iter().any(|zone| !region.has_quorum(|id| model.stores[&id].site != *zone));
    let regions = || model.regions.iter();
    let mut mistakes = Vec::from_iter(mistakes.iter().filter(|it| it.is_harmful));
    let mut replicas = scene.replicas;
    // An owner who lowers `max-replicas` and keeps only two stores may want just that, so PD raises no alarm.
    if scene.fewest_replicas.get() < replicas
        && scene.machines_where(|it| is_staying(&it.id)).len() < 3
        && let Some(at) = mistakes.iter().position(|it| it.correction.contains("max-replicas"))
    {
        mistakes.remove(at);
        replicas = scene.fewest_replicas.get();
    }

    let general = [
        (Harm::NoPdLeader, group.is_empty.get() || 2 * group.working().len() <= group.all().len()),
        (
            Harm::MembersMissing,
            group.working().len() < scene.world.plan.members || !group.lost.borrow().is_empty(),
        ),
        (Harm::MemberNeglected, !group.neglected.borrow().is_empty()),
        (Harm::RegionWithoutLeader, regions().any(|it| !model.commits(it))),
        (Harm::RegionShort, regions().any(|it| model.commits(it) && working(it).len() < replicas)),
        (Harm::RegionInOneZone, has_zones && regions().any(is_in_one_zone)),
    ];
    let impaired = scene.machines_where(|it| {
        let has_defect = match it.defect {
            // PD has replaced the replica, or the store has none.
            Some(Defect::Damaged | Defect::CutFromStores) | None => false,
            Some(_) => true,
        };
        it.power == Power::On
            && is_staying(&it.id)
            && (it.is_rejected || has_defect || it.version != store::STORE_VERSION)
    });
    let drains = scene.drained.borrow().clone().into_iter().map(|id| (id, scene.replicas_on(id)));

    let mut harms = BTreeSet::from_iter(general.into_iter().filter(|(_, is)| *is).map(|(harm, _)| harm));
    harms.extend(impaired.iter().map(|machine| Harm::StoreImpaired(machine.at)));
    harms.extend(drains.filter(|(_, left)| *left > 0).map(|(id, left)| Harm::DrainStands(id, left)));
    harms.extend(mistakes.iter().map(|it| Harm::Mistake(it.correction.clone())));
    harms
}

#[derive(Default)]
pub struct Alarms {
    /// Since when each harm has been green.
    green: BTreeMap<Harm, Duration>,
    last_harm: Duration,
    struck: Option<Duration>,
}

impl Alarms {
    /// Compares the status with the harms. Returns whether the incident is over.
    pub fn is_over(&mut self, scene: &Scene, status: &Status) -> bool {
        let (harms, now, text) = (harms(scene), sim_os::now(), &status.text);
        self.green.retain(|harm, _| status.is_green && harms.contains(harm));
        for harm in harms.iter().filter(|_| status.is_green) {
            let green_for = now - *self.green.entry(harm.clone()).or_insert(now);
            check!(green_for <= harm.grace(), "green: {harm:?} has lasted for {green_for:.0?}:\n{text}");
        }
        if !scene.has_struck.get() {
            self.last_harm = now;
            return false;
        }

        let lasted = now - *self.struck.get_or_insert(now);
        // A drain that still moves needs no cure.
        let is_moving = |harm: &Harm| matches!(harm, Harm::DrainStands(..)) && status.is_green;
        check!(lasted < CURED_WITHIN || harms.iter().all(is_moving), "no cure: {harms:?} remain:\n{text}");
        if !harms.is_empty() {
            self.last_harm = now;
            return false;
        }

        let is_calm =
            |check: &api::Check| check.severity >= Severity::Learning || LINGERING.contains(&check.code);
        let is_calm = status.health.by_leader && status.health.checks.iter().all(is_calm);
        let harmless_for = (now - self.last_harm).min(scene.calm_for());
        check!(
            is_calm || harmless_for < 10 * MINUTE,
            "alarm: no harm is left, and no advice ends this:\n{text}"
        );
        check!(is_calm || lasted < 2 * CURED_WITHIN, "alarm: following the advice never ends:\n{text}");
        is_calm && !status.health.is_learning() && harmless_for >= MINUTE
    }
}
