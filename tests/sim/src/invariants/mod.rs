//! PD's promises. Each file has the clients that could see one broken, and the checks of what they saw.

mod drains;
mod gc;
mod holds;
mod ids;
mod leases;
pub mod linearizable;
mod locks;
mod members_agree;
pub mod no_crash;
mod one_leader;
pub mod pauses;
pub mod recovery;
mod regions;
pub mod replicas;
mod rules;
pub mod service;
pub mod slow_members;
pub mod stops;
pub mod store_keys;
mod timestamps;
mod two_sites;
mod watches;
mod wrong_input;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::task::{JoinHandle, spawn_local};

use crate::chance::percent;
use crate::world::World;

/// Starts the clients, which end with their final checks. Those that cost many calls take part only in some
/// runs.
pub fn start(world: &'static World) -> Vec<(&'static str, JoinHandle<()>)> {
    one_leader::check_leases(world);
    if world.plan.has_holds {
        return vec![("holds", spawn_local(holds::check(world).boxed_local()))];
    }
    if world.plan.has_sites {
        return vec![("two_sites", spawn_local(two_sites::check(world).boxed_local()))];
    }
    if world.plan.has_recovery {
        return vec![
            ("timestamps", spawn_local(timestamps::check(world).boxed_local())),
            ("ids", spawn_local(ids::check(world).boxed_local())),
            ("store_keys", spawn_local(store_keys::check(world).boxed_local())),
        ];
    }
    let has_stores = world.plan.stores > 0;
    let sometimes = || !world.plan.is_bare && percent(if has_stores { 40 } else { 60 });
    let keys = linearizable::Keys::new();
    let has_keys = sometimes();
    let all: [(_, _, LocalBoxFuture<'static, ()>); 16] = [
        ("one_leader", !world.plan.is_bare, one_leader::check_responses(world).boxed_local()),
        ("service", true, service::check(world).boxed_local()),
        ("members_agree", true, members_agree::check(world).boxed_local()),
        ("timestamps", true, timestamps::check(world).boxed_local()),
        ("ids", sometimes(), ids::check(world).boxed_local()),
        ("linearizable", has_keys, linearizable::check(world, keys).boxed_local()),
        ("watches", has_keys, watches::check(world, keys).boxed_local()),
        ("leases", sometimes(), leases::check(world).boxed_local()),
        ("locks", sometimes(), locks::check(world).boxed_local()),
        ("gc", sometimes(), gc::check(world).boxed_local()),
        // With stores, its rules would change what `replicas` expects.
        ("rules", !has_stores && sometimes(), rules::check(world).boxed_local()),
        ("wrong_input", sometimes(), wrong_input::check(world).boxed_local()),
        ("store_keys", has_stores, store_keys::check(world).boxed_local()),
        ("regions", has_stores, regions::check(world).boxed_local()),
        ("replicas", has_stores, replicas::check(world).boxed_local()),
        ("drains", has_stores, drains::check(world).boxed_local()),
    ];
    all.into_iter()
        .filter(|(_, is_on, _)| *is_on)
        .map(|(name, _, check)| (name, spawn_local(check)))
        .collect()
}
