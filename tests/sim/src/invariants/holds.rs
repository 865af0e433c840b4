//! A hold is granted completely or not at all, and lasts until it expires or its own holder ends it. Several
//! people hold overlapping stores concurrently and stop them, while `stops` checks that the Regions keep
//! serving.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::regions::scan;
use super::replicas::{REPLICAS, voters};
use super::stops::{self, Stops, Stores};
use crate::chance::{millis, one_of, percent};
use crate::faults::Fault;
use crate::node::Kind;
use crate::report::{self, check, violation};
use crate::world::{Phase, World};
use crate::{operator, store_failures};

const HOLDS: &str = "/pd/api/v2/holds";
const PEOPLE: [&str; 3] = ["alice", "bob", "carol"];
/// A hold may end this much early or late, because the members' clocks have drifted apart during the run.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(3);
/// PD checks one hold at a time, and waits up to 4 s for a store that it cannot reach.
const PATIENCE: Duration = Duration::from_secs(12);

#[derive(Deserialize)]
struct List {
    holds: Vec<Listed>,
}

#[derive(Debug, Deserialize)]
struct Listed {
    by: String,
    stores: BTreeSet<u64>,
}

/// What a holder knows about its hold.
#[derive(Debug, Default)]
struct Claim {
    stores: BTreeSet<u64>,
    /// Between these times, PD must list it.
    in_force: Option<(Duration, Duration)>,
    /// From this time on, PD must not list it.
    absent_from: Option<Duration>,
}

struct Scene {
    world: &'static World,
    stores: Stores,
    stops: Stops,
    /// By holder. Each hold has a new one, so that a request that arrives late cannot change a later hold.
    claims: RefCell<BTreeMap<String, Claim>>,
}

pub async fn check(world: &'static World) {
    let stores = world.repeat(async |_| prepare(world).await).await;
    let scene = &Scene { world, stores, stops: Stops::default(), claims: RefCell::default() };
    let people = PEOPLE.map(|person| async move {
        for number in 1.. {
            world.endure(millis(100, 4_000)).await;
            // Whole seconds let requests race.
            sleep(Duration::from_secs(1) - Duration::from_nanos(sim_os::now().subsec_nanos().into())).await;
            if world.phase() > Phase::Faults {
                break;
            }
            Box::pin(scene.maintain(&format!("{person}{number}"))).await;
        }
    });
    let reader = async {
        while world.think(Duration::from_secs(1)).await {
            scene.send(&format!("GET {HOLDS}"), "").await;
        }
    };
    let (failures, writes) =
        (store_failures::strike(world, &scene.stops), stops::check(world, &scene.stores, &scene.stops));
    tokio::join!(join_all(people), Box::pin(reader), Box::pin(failures), Box::pin(writes));
}

/// Succeeds once all stores have registered, and there are several Regions that survive the failure of a
/// store.
async fn prepare(world: &World) -> Option<Stores> {
    let regions = scan(world, world.likely_leader()).await?;
    regions.iter().all(|region| voters(region) >= REPLICAS).then_some(())?;
    let first = regions.first()?;
    if regions.len() == 1 {
        let keys = ["k025", "k050", "k075"].map(hex::encode);
        let split = json!({"name": "split-region", "region_id": first.id, "policy": "usekey", "keys": keys});
        world.http(world.likely_leader(), "POST /operators", &split.to_string()).await;
        return None;
    }
    let known = operator::stores(world).await?;
    let id = |address: String| Some(known.iter().find(|store| store.address == address)?.id);
    world.nodes(Kind::Store).into_iter().map(|node| Some((id(node.address())?, node))).collect()
}

impl Scene {
    /// Asks for a hold. If it is granted, mostly stops the stores and ends it, and otherwise leaves it to
    /// expire.
    async fn maintain(&self, by: &str) {
        let (selector, stores) = self.select();
        let is_abandoned = percent(25);
        let for_s = if is_abandoned { rand::random_range(1..12) } else { rand::random_range(12..25) };
        let body = json!({"stores": selector, "for_s": for_s, "by": by}).to_string();
        self.claims.borrow_mut().insert(by.to_owned(), Claim { stores: stores.clone(), ..Claim::default() });

        let first_sent = sim_os::now();
        let (status, mut asked, is_repeated) = self.insist(&format!("POST {HOLDS}"), &body).await;
        if status != 200 {
            check!(status == 409, "{body} gets status {status}");
            report::checked("holds rejected", 1);
            self.change(by, |claim| claim.absent_from = (!is_repeated).then(sim_os::now));
            if percent(30) {
                self.release(by, &selector, is_repeated).await;
            }
            return;
        }
        report::checked("holds granted", 1);
        // An earlier request may arrive last.
        let until = (first_sent + Duration::from_secs(for_s)).saturating_sub(EXPIRY_TOLERANCE);
        self.change(by, |claim| claim.in_force = Some((sim_os::now(), until)));
        if is_abandoned {
            // A leader whose clock is behind keeps a hold for longer.
            let is_punctual = !is_repeated && !self.world.plan.faults.contains(&Fault::ClockJump);
            let end = sim_os::now() + Duration::from_secs(for_s) + EXPIRY_TOLERANCE;
            self.change(by, |claim| claim.absent_from = is_punctual.then_some(end));
            return report::checked("holds left to expire", 1);
        }
        // A repeated request may count as a renewal, which PD does not check.
        let mut may_stop = !is_repeated;
        if is_repeated {
            asked = sim_os::now();
            let verdict = self.send(&format!("GET /pd/api/v2/ok-to-stop?stores={selector}"), "").await;
            may_stop = verdict.is_some_and(|(_, text)| text.contains(r#""ok":true"#));
        }
        // A merge that has begun needs every replica for a moment. Not everybody waits longer, until the
        // leaders have left.
        self.world.endure(millis(1_000, 4_000)).await;
        let length = millis(7_000, 14_000).min(until.saturating_sub(sim_os::now()));
        if may_stop && !length.is_zero() && self.world.phase() == Phase::Faults {
            let nodes: Vec<_> = stores.iter().map(|id| self.stores[id]).collect();
            self.stops.stop(self.world, by, &nodes, asked, length).await;
            sleep(millis(100, 2_000)).await;
        }
        self.release(by, &selector, is_repeated).await;
    }

    /// A zone, or one or two stores by ID.
    fn select(&self) -> (String, BTreeSet<u64>) {
        if let Some(zone) = one_of(self.stores.values()).and_then(|store| store.zone).filter(|_| percent(40))
        {
            let stores = self.stores.iter().filter(|(_, store)| store.zone == Some(zone));
            return (format!("zone=z{zone}"), stores.map(|(id, _)| *id).collect());
        }
        let count = if percent(75) { 1 } else { 2 };
        let stores: BTreeSet<u64> = (0..count).filter_map(|_| one_of(self.stores.keys().copied())).collect();
        (stores.iter().map(u64::to_string).collect::<Vec<_>>().join(","), stores)
    }

    /// Sometimes names all stores, and so those of all other holders. If `may_return`, a request for the hold
    /// may still be under way.
    async fn release(&self, by: &str, selector: &str, may_return: bool) {
        let all = self.stores.keys().map(u64::to_string).collect::<Vec<_>>().join(",");
        let (selector, parameter) =
            (if percent(30) { &all } else { selector }, if percent(50) { "by" } else { "user" });
        self.change(by, |claim| claim.in_force = None);
        let (status, ..) =
            self.insist(&format!("DELETE {HOLDS}?stores={selector}&{parameter}={by}"), "").await;
        check!(matches!(status, 200 | 404 | 409), "the unhold of {by} gets status {status}");
        if status == 200 {
            report::checked("holds ended", 1);
            self.change(by, |claim| claim.absent_from = (!may_return).then(sim_os::now));
        }
    }

    fn change(&self, by: &str, change: impl FnOnce(&mut Claim)) {
        self.claims.borrow_mut().get_mut(by).map(change);
    }

    /// Repeats a request until its outcome is known. Returns the status, when the last one was sent, and
    /// whether there were earlier ones.
    async fn insist(&self, request: &str, body: &str) -> (u16, Duration, bool) {
        let mut is_repeated = false;
        loop {
            let sent = sim_os::now();
            match self.send(request, body).await {
                Some((status, _)) if status < 500 => return (status, sent, is_repeated),
                _ => is_repeated = true,
            }
            sleep(millis(100, 1_000)).await;
        }
    }

    /// Sends a request to any member, and checks the holds that the response lists.
    async fn send(&self, request: &str, body: &str) -> Option<(u16, String)> {
        let (sent, member) = (sim_os::now(), self.world.likely_leader());
        let patience = if percent(self.world.plan.cancelled_percent) { millis(1, 20) } else { PATIENCE };
        let response = timeout(patience, member.exchange(request, body)).await.ok().flatten();
        report::note(
            "holder",
            format_args!("{request} {body} sent {sent:?} to {}: {response:?}", member.name),
        );
        if let Some((200, text)) = response.as_ref().filter(|_| request.contains(HOLDS)) {
            let Ok(List { holds }) = serde_json::from_str(text) else {
                violation!("{text} is no list of holds")
            };
            self.compare(&holds, sent);
        }
        response
    }

    fn compare(&self, holds: &[Listed], sent: Duration) {
        let claims = self.claims.borrow();
        for hold in holds {
            let claim = &claims[&hold.by];
            check!(hold.stores == claim.stores, "{hold:?} is not the whole of {claim:?}");
            check!(claim.absent_from.is_none_or(|from| sent < from), "{hold:?} exists after {claim:?}");
        }
        for (by, claim) in claims.iter() {
            let is_due = claim.in_force.is_some_and(|(from, until)| from <= sent && sim_os::now() < until);
            check!(!is_due || holds.iter().any(|hold| hold.by == *by), "{by} has lost {claim:?}: {holds:?}");
        }
        report::checked("lists of holds", 1);
    }
}
