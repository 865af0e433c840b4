//! A drain ends, or PD names what blocks it. Once the faults are over, only the loss of a whole zone may
//! block one.

use std::time::Duration;

use tokio::time::timeout;

use crate::node::Kind;
use crate::operator::stores;
use crate::report::{self, violation};
use crate::world::{Phase, World};

const DRAINED_WITHIN: Duration = Duration::from_secs(150);

pub async fn check(world: &'static World) {
    world.reached(Phase::Over).await;
    let (leaving, staying): (Vec<_>, Vec<_>) =
        world.nodes(Kind::Store).into_iter().partition(|store| store.state.lock().is_leaving);
    for store in leaving {
        let may_block = staying.iter().all(|other| other.zone != store.zone);
        let mut health = String::new();
        let outcome = world.repeat(async |node| {
            if stores(world).await?.iter().all(|known| known.address != store.address()) {
                return Some("late drains");
            }
            (_, health) = world.exchange(node, "GET /pd/api/v2/health", "").await?;
            (may_block && health.contains("DRAIN_BLOCKED")).then_some("blocked drains")
        });
        match timeout(DRAINED_WITHIN, outcome).await {
            Ok(outcome) => report::checked(outcome, 1),
            Err(_) => violation!("{} is still draining after {DRAINED_WITHIN:?}: {health}", store.name),
        }
    }
}
