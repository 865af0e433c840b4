//! A drain ends. The operator always leaves enough stores, so nothing may block it once the faults are over.

use crate::node::Kind;
use crate::operator::store_ids;
use crate::report;
use crate::world::{Phase, World};

pub async fn check(world: &'static World) {
    world.reached(Phase::Over).await;
    for store in world.nodes(Kind::Store).into_iter().filter(|store| store.state.lock().is_leaving) {
        let is_tombstone =
            |known: &Vec<(u64, String)>| known.iter().all(|(_, address)| *address != store.address());
        world.repeat(async |_| store_ids(world).await.filter(is_tombstone)).await;
        report::checked("late drains", 1);
    }
}
