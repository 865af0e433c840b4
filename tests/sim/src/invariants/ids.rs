//! IDs never repeat. Each one is reserved before it is given, because otherwise the next leader could give it
//! again.

use std::cell::Cell;

use models::IdChecker;
use pd_kv::keys::Keys;
use proto::pdpb::AllocIdRequest;
use proto::pdpb::pd_client::PdClient;

use crate::chance::{millis, percent};
use crate::node::Node;
use crate::report::{self, check};
use crate::world::World;

pub async fn check(world: &'static World) {
    let (checker, reserved, pace) = (IdChecker::default(), Cell::new(0), millis(50, 500));
    let allocate = async |node: &Node, count| {
        let request = AllocIdRequest { header: world.header().await, count };
        let given = world.call(PdClient::new(node.channel.clone()).alloc_id(request)).await.ok()?;
        given.header.filter(|header| header.error.is_none())?;
        let ids = given.id + 1 - u64::from(given.count.max(1))..=given.id;
        check!(checker.given(ids.clone()) == 0, "{} gave some of {ids:?} again", node.name);
        if given.id > reserved.get()
            && let Some(end) = world.stored(node, Keys::alloc_id).await
        {
            check!(given.id <= end, "{} gave {}, but has reserved IDs only up to {end}", node.name, given.id);
            reserved.set(end);
        }
        report::checked("IDs", 1);
        Some(())
    };
    let client = async || {
        while world.think(pace).await {
            // Large counts use up the IDs that the leader has reserved.
            let count = if percent(30) { rand::random_range(100..=1_000) } else { 1 };
            allocate(world.likely_leader(), count).await;
        }
    };
    tokio::join!(client(), client());
    world.repeat(async |node| allocate(node, 1_000).await).await;
}
