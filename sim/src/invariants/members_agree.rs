//! All members have the same history up to any revision.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb::HashKvRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::node::Kind;
use crate::report::{self, check};
use crate::world::World;

pub async fn check(world: &'static World) {
    loop {
        let goes_on = world.think(Duration::from_secs(5)).await;
        // The first response chooses the revision. A hash covers the history since the last compaction.
        let (mut revision, mut hashes) = (0, BTreeMap::new());
        for node in world.nodes(Kind::Member) {
            let mut client = MaintenanceClient::new(node.channel.clone());
            let Ok(found) = world.call(client.hash_kv(HashKvRequest { revision })).await else { continue };
            revision = found.hash_revision;
            let (other, hash) =
                *hashes.entry((found.compact_revision, revision)).or_insert((&node.name, found.hash));
            check!(hash == found.hash, "{other} and {} differ at revision {revision}", node.name);
            report::checked("hashes", 1);
        }
        if !goes_on {
            return;
        }
    }
}
