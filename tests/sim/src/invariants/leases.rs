//! The keys of a client lease stay for its TTL after the last acknowledged renewal was sent. They end
//! together, and they do end.

use std::time::Duration;

use models::etcd::{Operation, Reply};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use tokio::time::sleep;
use tonic::Code;

use super::linearizable::client_of;
use crate::chance::{millis, percent};
use crate::node::Node;
use crate::report::{self, check};
use crate::world::{DRIFT_PPM_MAX, Phase, World};

pub async fn check(world: &'static World) {
    let client = async || {
        while world.phase() < Phase::Over {
            hold_one(world).await;
        }
    };
    tokio::join!(Box::pin(client()), Box::pin(client()));
    world.repeat(async |node| renew(world, node, create(world, 5).await?).await).await;
}

pub fn new_id() -> i64 {
    rand::random_range(1 << 32..1 << 62)
}

/// The true time for which a lease lasts if the leader's clock is fast.
pub fn shortest_life(ttl_s: i64) -> Duration {
    Duration::from_secs(ttl_s.cast_unsigned()).mul_f64(1.0 - DRIFT_PPM_MAX as f64 / 1e6)
}

/// Grants a lease, or finds that an earlier attempt has done so.
pub async fn grant(world: &World, id: i64, ttl: i64) {
    let granted = world.repeat(async |node| {
        let granted = world.call(client_of(node).lease().lease_grant(LeaseGrantRequest { id, ttl })).await;
        granted.err().is_none_or(|status| status.code() == Code::FailedPrecondition).then_some(())
    });
    granted.await;
}

/// Creates a lease with two keys, and returns its ID.
async fn create(world: &World, ttl: i64) -> Option<i64> {
    let id = new_id();
    grant(world, id, ttl).await;
    let put = |name| PutRequest { key: format!("lease/{id}/{name}").into(), lease: id, ..Default::default() };
    let success = ["a", "b"].map(|name| RequestOp { request: Some(Request::RequestPut(put(name))) }).into();
    world
        .call(client_of(world.any_member()).kv().txn(TxnRequest { success, ..Default::default() }))
        .await
        .ok()?;
    Some(id)
}

async fn renew(world: &World, node: &Node, id: i64) -> Option<()> {
    let response =
        world.attempt(client_of(node).execute(Operation::KeepAlive(LeaseKeepAliveRequest { id }))).await;
    matches!(response, Some(Reply::KeepAlive(response)) if response.ttl > 0).then_some(())
}

/// Renews a lease for a while, and watches over its keys until they are gone.
async fn hold_one(world: &World) -> Option<()> {
    let (ttl, mut renewed) = (rand::random_range(2..5), sim_os::now());
    let id = create(world, ttl).await?;
    let shortest = shortest_life(ttl);
    let abandoned_at = sim_os::now() + millis(500, 15_000);
    let (key, range_end) = (format!("lease/{id}/").into(), format!("lease/{id}0").into());
    let read = RangeRequest { key, range_end, ..Default::default() };
    loop {
        sleep(millis(100, 800)).await;
        let (sent, node) = (sim_os::now(), world.any_member());
        if sent < abandoned_at && world.phase() < Phase::Over && percent(40) {
            if renew(world, node, id).await.is_some() {
                report::checked("lease renewals", 1);
                renewed = sent;
            }
        } else if let Ok(found) = world.call(client_of(node).kv().range(read.clone())).await {
            let age = sim_os::now() - renewed;
            check!(found.count != 1, "lease {id} has lost one of its two keys");
            check!(
                found.count > 0 || age >= shortest,
                "lease {id} of {ttl} s has ended {age:?} after a renewal"
            );
            report::checked("leases", 1);
            if found.count == 0 {
                return Some(());
            }
        }
    }
}
