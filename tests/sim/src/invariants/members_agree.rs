//! All members have the same history up to any revision.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb::HashKvRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::node::Kind;
use crate::report::{self, check};
use crate::world::World;

pub async fn check(world: &'static World) {
    while world.think(Duration::from_secs(5)).await {
        compare(world).await;
    }
    world.repeat(async |_| compare(world).await.then_some(())).await;
}

/// Returns whether all members could be compared.
async fn compare(world: &World) -> bool {
    // The first response chooses the revision. A hash covers the history since the last compaction.
    let (members, mut revision) = (world.nodes(Kind::Member), 0);
    let (mut hashes, mut compared) = (BTreeMap::new(), 0);
    for node in &members {
        let mut client = MaintenanceClient::new(node.channel.clone());
        let Ok(found) = world.call(client.hash_kv(HashKvRequest { revision })).await else { continue };
        revision = found.hash_revision;
        let earlier = hashes.insert((found.compact_revision, revision), (&node.name, found.hash));
        if let Some((other, hash)) = earlier {
            check!(hash == found.hash, "{other} and {} differ at revision {revision}", node.name);
            compared += 1;
        }
    }
    report::checked("hashes", compared);
    compared + 1 == members.len()
}
