//! No suggested step destroys data that is still there, or lowers redundancy.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::metapb::Peer;
use tokio::time::sleep;

use super::machines::{Machine, Power};
use super::scene::Scene;
use crate::report::check;

/// PD needs this long to learn of a change.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

/// Faults cost copies, but PD never takes a Region below the number that it had or that the owner wants.
pub async fn check_copies(scene: &Scene) {
    let (mut before, mut last_seen, mut last_silent) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    loop {
        let now = sim_os::now();
        last_seen.extend(scene.machines_where(|it| it.power != Power::Gone).iter().map(|it| (it.id, now)));
        last_silent.extend(scene.machines_where(|it| !it.calls_pd()).iter().map(|it| (it.id, now)));
        for region in &scene.model.borrow().regions {
            let votes = |peer: &Peer| region.voters().any(|store| store == peer.store_id);
            let voters = Vec::from_iter(region.meta.peers.iter().copied().filter(votes));
            let earlier: Vec<Peer> = before.insert(region.meta.id, voters.clone()).unwrap_or_default();
            let has_data = |peer: &Peer| {
                let has_it = |it: &Machine| {
                    it.id == peer.store_id && it.power != Power::Gone && !it.has_damaged(region, peer)
                        || it.unmounted == Some(peer.store_id)
                };
                !scene.machines_where(has_it).is_empty()
            };
            // A move may end on a store whose loss PD cannot know of yet.
            let was_just_lost = |peer: &Peer| {
                last_seen.get(&peer.store_id).is_some_and(|at| *at < now && now - *at < NOTICED_WITHIN)
            };
            let had = earlier.iter().filter(|it| has_data(it) || was_just_lost(it) && votes(it)).count();
            let has = voters.iter().filter(|it| has_data(it) || was_just_lost(it)).count();
            // If one of several silent voters is surplus, PD cannot know which of them will return.
            let was_silent =
                |peer: &Peer| last_silent.get(&peer.store_id).is_some_and(|at| now - *at < NOTICED_WITHIN);
            let (id, wanted) = (region.meta.id, scene.fewest_replicas.get());
            let was_surplus = voters.len() >= wanted
                && voters.len() < earlier.len()
                && earlier.iter().all(|it| votes(it) || was_silent(it));
            check!(
                has >= had.min(wanted) || was_surplus,
                "region {id} has gone from {earlier:?} to {voters:?}"
            );
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// A step that cannot be undone must not even be suggested if PD can know that it is wrong.
pub fn check_suggestion(scene: &Scene, line: &str) {
    if scene.calm_for() < NOTICED_WITHIN {
        return;
    }
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["store", "delete", id, "--lost"] => {
            let is_calling = id.parse().ok().and_then(|id| scene.machine(id)).is_some_and(|it| it.calls_pd());
            check!(!is_calling, "PD suggests `{line}` for a store that is calling it");
        }
        ["member", "delete", "name", name] => {
            let is_working = scene.group.working().iter().any(|member| member.name == name);
            check!(!is_working, "PD suggests `{line}` for a working member");
        }
        _ => {}
    }
}
