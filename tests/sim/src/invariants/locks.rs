//! A lock has one holder, who loses it only by unlocking or with its lease.

use std::cell::Cell;
use std::time::Duration;

use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RangeRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::leases::{grant, new_id, shortest_life};
use super::linearizable::client_of;
use crate::chance::{millis, percent};
use crate::node::Node;
use crate::report::{self, check};
use crate::world::World;

/// Longer than a run.
const TTL_S: i64 = 10_000;
const SHORT_TTL_S: i64 = 2;

/// The lease that holds the lock, and the earliest time at which it may expire.
type Holder = Cell<Option<(i64, Duration)>>;

pub async fn check(world: &'static World) {
    let (holder, pace) = (Cell::new(None), millis(100, 1_000));
    let client = async || {
        while world.think(pace).await {
            if percent(10) {
                abandon_once(world, &holder).await;
            } else {
                hold_once(world, &holder).await;
            }
        }
    };
    tokio::join!(Box::pin(client()), Box::pin(client()), Box::pin(client()));
    world.repeat(async |node| pass_on(world, node).await).await;
}

/// Succeeds if a second lease gets a lock that the first one has unlocked.
async fn pass_on(world: &World, node: &Node) -> Option<()> {
    let (mut locks, name) = (LockClient::new(node.channel.clone()), format!("passed-{}", new_id()));
    for lease in [new_id(), new_id()] {
        grant(world, lease, TTL_S).await;
        let key = world.call(locks.lock(LockRequest { name: name.clone().into(), lease })).await.ok()?.key;
        world.call(locks.unlock(UnlockRequest { key })).await.ok()?;
    }
    Some(())
}

fn take_over(holder: &Holder, lease: i64, until: Duration) {
    let other = holder.replace(Some((lease, until))).filter(|(_, until)| sim_os::now() < *until);
    check!(other.is_none(), "lease {lease:x} got the lock while {:x} holds it", other.unwrap_or_default().0);
}

/// Takes the lock like a client that then dies, so that the next holder has to wait for the end of its lease.
async fn abandon_once(world: &World, holder: &Holder) {
    let (lease, until) = (new_id(), sim_os::now() + shortest_life(SHORT_TTL_S));
    grant(world, lease, SHORT_TTL_S).await;
    let mut locks = LockClient::new(world.any_member().channel.clone());
    if world.call(locks.lock(LockRequest { name: "lock".into(), lease })).await.is_ok()
        && sim_os::now() < until
    {
        take_over(holder, lease, until);
        report::checked("abandoned locks", 1);
    }
}

/// Each round has its own lease, so that a late request of an earlier one cannot unlock it.
async fn hold_once(world: &World, holder: &Holder) {
    let locks = |node: &Node| LockClient::new(node.channel.clone());
    // PD chooses the ID. Otherwise, a late grant could revive the revoked lease, and a late call could lock
    // with it for ever.
    let asked = LeaseGrantRequest { id: 0, ttl: TTL_S };
    let lease =
        world.repeat(async |node| world.call(client_of(node).lease().lease_grant(asked)).await.ok()).await.id;
    let request = LockRequest { name: "lock".into(), lease };
    let key = world.repeat(async |node| world.call(locks(node).lock(request.clone())).await.ok()).await.key;
    take_over(holder, lease, Duration::MAX);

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
