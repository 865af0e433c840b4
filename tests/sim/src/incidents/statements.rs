//! No statement is false: who is down, what PD will do and when, and what the events say has happened.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{Check, Code, EventKind, EventList};

use super::machines::{Defect, Machine, Power};
use super::promises::Promises;
use super::scene::{Scene, Status};
use crate::report::{self, check};

/// Statements may lag behind a change for this long.
pub const SETTLED: Duration = Duration::from_secs(45);
/// Promised work may begin or end this much later.
pub const SLACK: Duration = Duration::from_secs(90);
/// Work may take this many times as long as estimated.
const ESTIMATE_FACTOR: u32 = 3;

/// The predictions since the last change.
#[derive(Default)]
pub struct Claims {
    repairs: Promises,
    /// For each kind of work, the latest time by which its first estimate would be fair.
    ends: BTreeMap<String, Duration>,
    /// Whether a Region had too many voters at the last look. PD may not have heard of their removal yet.
    had_surplus: bool,
    /// Whether the status promised too much survival at the last look. PD learns of a move a moment later.
    was_too_hopeful: bool,
}

impl Claims {
    pub async fn check(&mut self, scene: &Scene, status: &Status) {
        let has_surplus = scene.model.borrow().regions.iter().any(|it| it.voters().count() > scene.replicas);
        let had_surplus = std::mem::replace(&mut self.had_surplus, has_surplus);
        if scene.calm_for() < SETTLED {
            *self = Claims { had_surplus: has_surplus, ..Claims::default() };
            return;
        }
        status.health.checks.iter().for_each(|check| check_who_is_down(scene, check, status));
        self.repairs.check(scene, status);
        self.check_estimates(scene, status);
        self.check_survival(scene, status);
        if scene.group.working().len() < scene.world.plan.members {
            check_members(scene).await;
        }
        if !status.health.work.is_empty() && !has_surplus && !had_surplus {
            check_preview(scene).await;
        }
    }

    fn check_survival(&mut self, scene: &Scene, status: &Status) {
        let was_too_hopeful = std::mem::take(&mut self.was_too_hopeful);
        let Some(survives) = &status.health.survives else { return };
        let model = scene.model.borrow();
        let by_zone = survives.contains("any one zone");
        for (lost, store) in model.stores.iter().filter(|_| survives.contains("any one")) {
            let is_left = |id: u64| id != *lost && !(by_zone && model.stores[&id].site == store.site);
            self.was_too_hopeful |= !model.regions.iter().all(|region| region.has_quorum(is_left));
        }
        let is_false = was_too_hopeful && self.was_too_hopeful;
        check!(!is_false, "the cluster would not survive {survives}:\n{}", status.text);
        report::checked("claims of survival", 1);
    }

    fn check_estimates(&mut self, scene: &Scene, status: &Status) {
        // Commands reach a Region through its leader, and nobody can tell how long such a store will lead it.
        let may_delay = |it: &Machine| {
            it.defect == Some(Defect::CutFromPd) && it.power == Power::On && scene.replicas_on(it.id) > 0
        };
        let model = scene.model.borrow();
        if !scene.machines_where(may_delay).is_empty()
            || model.regions.iter().any(|it| model.has_stuck_move(it))
        {
            self.ends.clear();
        }
        let (now, health, text) = (sim_os::now(), &status.health, &status.text);
        self.ends.retain(|kind, _| health.work.iter().any(|work| work.kind == *kind));
        for work in &health.work {
            if let Some(left_ms) = work.left_ms {
                let is_stuck =
                    work.kind == "drain" && health.checks.iter().any(|it| it.code == Code::DrainBlocked);
                check!(!is_stuck, "a stuck drain has an estimate:\n{text}");
                let end = now + Duration::from_millis(left_ms) * ESTIMATE_FACTOR + SLACK;
                self.ends.entry(work.kind.clone()).or_insert(end);
                report::checked("estimates", 1);
                check!(
                    now <= self.ends[&work.kind],
                    "the {} takes far longer than estimated:\n{text}",
                    work.kind
                );
            }
        }
    }
}

fn check_who_is_down(scene: &Scene, check: &Check, status: &Status) {
    let says_down = ["is down", "are down", "is disconnected", "are disconnected", "is connected"]
        .iter()
        .any(|it| check.headline.contains(it));
    let blamed = match check.cause.as_ref().and_then(|cause| cause.subject.as_ref()) {
        Some(api::Subject::Store(id)) => vec![*id],
        _ if ["All stores", "No store"].iter().any(|it| check.headline.starts_with(it)) => {
            // A new store that PD has never accepted is none of its stores.
            let known = scene.machines_where(|it| !it.is_rejected || scene.replicas_on(it.id) > 0);
            known.iter().map(|it| it.id).collect()
        }
        _ => {
            let is_there = |it: &Machine| check.location.as_ref().is_none_or(|place| place.contains(it.zone));
            scene
                .machines_where(|it| check.stores.contains(&it.id) && is_there(it))
                .iter()
                .map(|it| it.id)
                .collect()
        }
    };
    let is_meant = |store: &u64| {
        !(check.headline.contains("or rejected") && scene.machine(*store).is_some_and(|it| it.is_rejected))
    };
    for store in blamed.into_iter().filter(|store| says_down && is_meant(store)) {
        let is_calling = scene.machine(store).as_ref().is_some_and(Machine::calls_pd);
        check!(!is_calling, "store {store} is calling PD:\n{}", status.text);
        report::checked("stores that are called down", 1);
    }
}

/// A member without the group's state is not healthy.
async fn check_members(scene: &Scene) {
    let (json, _) = scene.ctl("-o json health").await;
    let Ok(serde_json::Value::Array(rows)) = serde_json::from_str(&json) else { return };
    for row in rows.iter().filter(|row| row["health"] == true) {
        let works = scene.group.working().iter().any(|member| row["name"] == member.name);
        check!(works, "{} is called healthy, but does not run with the group's state: {json}", row["name"]);
        report::checked("members that are called healthy", 1);
    }
}

/// A new store makes PD remove no replica for good.
async fn check_preview(scene: &Scene) {
    let is_as_meant = scene.mistakes.borrow().is_empty() && !scene.group.was_recovered.get();
    let (preview, _) = scene.ctl("plan join").await;
    check!(!is_as_meant || !preview.contains("permanently removed"), "a false warning: {preview}");
}

pub async fn check_events(scene: &Scene) {
    let (json, _) = scene.ctl("-o json events --since 24h").await;
    let events = serde_json::from_str::<EventList>(&json).expect("a list of events").events;
    let all = Vec::from_iter(events.iter().map(|event| format!("{} {}", event.kind, event.text))).join("\n");

    for machine in scene.machines_where(|_| true) {
        let joins = all.matches(&format!("store {} joined", machine.id)).count();
        check!(joins <= 1, "store {} has joined only once:\n{all}", machine.id);
    }
    let names_recovery = ["force-new-cluster", "restored"].iter().any(|words| all.contains(words));
    check!(
        names_recovery == scene.group.was_recovered.get(),
        "the events are wrong about a recovery:\n{all}"
    );
    if scene.was_async.get() {
        check!(all.contains("async"), "no event says from when DR lacked writes:\n{all}");
        let mut ends = events.iter().filter(|event| event.kind == EventKind::Ended);
        check!(
            !ends.any(|it| it.text.contains("has all acknowledged writes")),
            "DR has lacked writes:\n{all}"
        );
    }
    report::checked("events", events.len());
}

pub fn check_readable(scene: &Scene) {
    let commands = scene.unreadable.borrow();
    check!(commands.is_empty(), "suggested commands print JSON: {commands:?}");
}
