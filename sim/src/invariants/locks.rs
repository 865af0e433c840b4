//! A lock has one holder, who loses it only by unlocking or with its lease.

use std::cell::Cell;

use proto::etcdserverpb::{LeaseRevokeRequest, RangeRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::leases::{grant, new_id};
use super::linearizable::client_of;
use crate::chance::{millis, percent};
use crate::node::Node;
use crate::report::{self, check};
use crate::world::World;

/// Longer than a run.
const TTL_S: i64 = 10_000;

pub async fn check(world: &'static World) {
    let (holder, pace) = (Cell::new(None), millis(100, 1_000));
    let client = async || {
        while world.think(pace).await {
            hold_once(world, &holder).await;
        }
    };
    tokio::join!(Box::pin(client()), Box::pin(client()), Box::pin(client()));
}

/// Each round has its own lease, so that a late request of an earlier one cannot unlock it.
async fn hold_once(world: &World, holder: &Cell<Option<i64>>) {
    let (lease, locks) = (new_id(), |node: &Node| LockClient::new(node.channel.clone()));
    grant(world, lease, TTL_S).await;
    let request = LockRequest { name: "lock".into(), lease };
    let key = world.repeat(async |node| world.call(locks(node).lock(request.clone())).await.ok()).await.key;
    let other = holder.replace(Some(lease));
    check!(other.is_none(), "lease {lease:x} got the lock while {:x} holds it", other.unwrap_or_default());

    for _ in 0..rand::random_range(0..6) {
        // A retry or a second thread of the holder, which gives up at some point of the call.
        let _ = timeout(millis(1, 10), locks(world.any_member()).lock(request.clone())).await;
        sleep(millis(1, 300)).await;
    }
    let read = RangeRequest { key: key.clone(), ..Default::default() };
    if let Ok(found) = world.call(client_of(world.any_member()).kv().range(read)).await {
        check!(found.count == 1, "lease {lease:x} has lost the lock without unlocking");
    }
    report::checked("locks", 1);

    holder.set(None);
    if percent(50) {
        let _ = world.call(locks(world.any_member()).unlock(UnlockRequest { key })).await;
    }
    let revoked = world.repeat(async |node| {
        let revoked =
            world.call(client_of(node).lease().lease_revoke(LeaseRevokeRequest { id: lease })).await;
        revoked.err().is_none_or(|status| status.code() == Code::NotFound).then_some(())
    });
    revoked.await;
}
