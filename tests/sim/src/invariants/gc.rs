//! The safe points never fall. The transaction safe point never passes a barrier that was granted, until its
//! TTL is over in true time, nor a running transaction. The GC safe point never passes the transaction safe
//! point.

use std::cell::Cell;
use std::time::Duration;

use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    AdvanceGcSafePointRequest, AdvanceTxnSafePointRequest, GcState, GetGcStateRequest, SetGcBarrierRequest,
    UpdateGcSafePointRequest, UpdateServiceGcSafePointRequest,
};

use super::linearizable::client_of;
use crate::chance::{millis, percent, scale};
use crate::faults::CLOCK_ERROR_MS_MAX;
use crate::node::Node;
use crate::report::{self, check};
use crate::world::World;

/// TTLs count in whole seconds, on clocks that have drifted apart during the run.
const TTL_TOLERANCE: Duration = Duration::from_secs(3);

/// A service whose barrier only rises.
#[derive(Default)]
struct Service {
    name: &'static str,
    requested: Cell<u64>,
    granted: Cell<u64>,
    held_until: Cell<Duration>,
}

pub async fn check(world: &'static World) {
    let services = ["backup", "changefeed"].map(|name| Service { name, ..Service::default() });
    let (api, reached) = (if percent(50) { Api::Barriers } else { Api::ServiceSafePoints }, Cell::new(0));
    let [first, second] = services.each_ref().map(|service| Box::pin(service.hold(world, api, &reached)));
    tokio::join!(first, second, Box::pin(collect(world, api, &services, &reached)));
    world.repeat(async |node| release_all(world, node, api, &services).await).await;
}

/// Moves the barriers and the transaction far ahead. Succeeds if both safe points can then follow.
async fn release_all(world: &World, node: &Node, api: Api, services: &[Service]) -> Option<()> {
    const FAR: u64 = 1 << 32;
    for service in services {
        api.hold(world, service.name, FAR, Duration::from_secs(60)).await.filter(|granted| *granted)?;
    }
    announce_transaction(world, node, FAR).await?;
    let responses = [api.advance(world, FAR).await?, api.collect_up_to(world, FAR).await?];
    let state = state(world).await?;
    (responses == [FAR; 2] && [state.txn_safe_point, state.gc_safe_point] == responses).then_some(())
}

async fn announce_transaction(world: &World, node: &Node, start_ts: u64) -> Option<()> {
    let stored = world.attempt(client_of(node).put("/tidb/server/minstartts/a", &start_ts.to_string())).await;
    stored?.ok().map(drop)
}

impl Service {
    async fn hold(&self, world: &World, api: Api, reached: &Cell<u64>) {
        // PD outvotes one wrong clock. If several are wrong, only a TTL beyond their error is safe.
        let is_outvoted = !world.plan.has_many_wrong_clocks && world.plan.members >= 3;
        let shortest_s = if is_outvoted { 5 } else { 4 * CLOCK_ERROR_MS_MAX / 1_000 };
        let ttl = Duration::from_secs(
            scale(shortest_s.into(), 20.0 * f64::from(shortest_s), rand::random()) as u64
        );
        let pace = millis(300, 3_000);
        while world.think(pace).await {
            let (at, sent) =
                (self.requested.get().max(reached.get()) + rand::random_range(1..1_000), sim_os::now());
            self.requested.set(at);
            if api.hold(world, self.name, at, ttl).await == Some(true) {
                self.granted.set(at);
                self.held_until.set(sent + ttl - TTL_TOLERANCE);
            }
        }
    }

    /// A request that has failed may have raised the barrier all the same, so a safe point above the granted
    /// one is compared with the barrier that PD has.
    async fn check(&self, world: &World, safe_point: u64) {
        let (name, until) = (self.name, self.held_until.get());
        if safe_point <= self.granted.get() || sim_os::now() >= until {
            return;
        }
        let requested = self.requested.get();
        check!(safe_point <= requested, "{safe_point} passes {requested} of {name}, granted until {until:?}");
        let Some(state) = state(world).await.filter(|_| sim_os::now() < until) else { return };
        let stored =
            state.gc_barriers.iter().find(|barrier| barrier.barrier_id == name).map(|it| it.barrier_ts);
        check!(
            stored >= Some(safe_point),
            "{safe_point} passes {stored:?} of {name}, granted until {until:?}"
        );
    }
}

/// Does what TiDB's GC worker does, while TiDB has a transaction that is renewed now and then.
async fn collect(world: &World, api: Api, services: &[Service], reached: &Cell<u64>) {
    let (pace, mut highest_target, mut collected, mut transaction) = (millis(100, 1_000), 0, 0, None);
    while world.think(pace).await {
        if percent(20) {
            // It starts above all earlier targets, because calls that were cancelled may still be under way.
            let start_ts = highest_target.max(transaction.unwrap_or(0)) + rand::random_range(1..2_000u64);
            world.repeat(async |node| announce_transaction(world, node, start_ts).await).await;
            transaction = Some(start_ts);
        }
        let (before, target) = (reached.get(), reached.get() + 2_000);
        highest_target = target;
        let Some(new) = api.advance(world, target).await else { continue };
        check!(new >= before, "the safe point fell from {before} to {new}");
        check!(
            transaction.is_none_or(|start_ts| new <= start_ts),
            "{new} passes the transaction {transaction:?}"
        );
        reached.set(new);
        for service in services {
            service.check(world, new).await;
        }
        let mut see_collected = |now: u64| {
            check!(now >= collected, "the GC safe point fell from {collected} to {now}");
            collected = now;
        };
        if let Some(granted) = api.collect_up_to(world, if percent(30) { target } else { new }).await {
            see_collected(granted);
        }
        if let Some(GcState { gc_safe_point, txn_safe_point, .. }) = state(world).await {
            see_collected(gc_safe_point);
            check!(
                gc_safe_point <= txn_safe_point,
                "GC at {gc_safe_point} passes the safe point {txn_safe_point}"
            );
            check!(txn_safe_point >= new, "the safe point fell from {new} to {txn_safe_point}");
        }
        report::checked("GC safe points", 1);
    }
}

async fn state(world: &World) -> Option<GcState> {
    let request = GetGcStateRequest { header: world.header().await, ..Default::default() };
    world
        .call(PdClient::new(world.likely_leader().channel.clone()).get_gc_state(request))
        .await
        .ok()?
        .gc_state
}

#[derive(Clone, Copy, PartialEq)]
enum Api {
    ServiceSafePoints,
    /// The calls of TiDB 9.
    Barriers,
}

impl Api {
    /// Asks for a barrier, and returns whether it was granted.
    async fn hold(self, world: &World, name: &str, at: u64, ttl: Duration) -> Option<bool> {
        let ttl = ttl.as_secs().cast_signed();
        if self == Self::ServiceSafePoints {
            return Some(update_service(world, name, at, ttl).await? <= at);
        }
        let header = world.header().await;
        let request = SetGcBarrierRequest {
            header,
            barrier_id: name.into(),
            barrier_ts: at,
            ttl_seconds: ttl,
            keyspace_scope: None,
        };
        let mut pd = PdClient::new(world.likely_leader().channel.clone());
        Some(world.call(pd.set_gc_barrier(request)).await.ok()?.header?.error.is_none())
    }

    /// Asks for a higher transaction safe point, and returns the one that was granted.
    async fn advance(self, world: &World, target: u64) -> Option<u64> {
        if self == Self::ServiceSafePoints {
            return update_service(world, "gc_worker", target, i64::MAX).await;
        }
        let request =
            AdvanceTxnSafePointRequest { header: world.header().await, target, keyspace_scope: None };
        let mut pd = PdClient::new(world.likely_leader().channel.clone());
        let response = world.call(pd.advance_txn_safe_point(request)).await.ok()?;
        response.header?.error.is_none().then_some(response.new_txn_safe_point)
    }

    /// Asks for a higher GC safe point, and returns the one that was granted.
    async fn collect_up_to(self, world: &World, target: u64) -> Option<u64> {
        let (header, mut pd) = (world.header().await, PdClient::new(world.likely_leader().channel.clone()));
        if self == Self::Barriers {
            let request = AdvanceGcSafePointRequest { header, target, keyspace_scope: None };
            let response = world.call(pd.advance_gc_safe_point(request)).await.ok()?;
            response.header?.error.is_none().then_some(response.new_gc_safe_point)
        } else {
            let request = UpdateGcSafePointRequest { header, safe_point: target };
            let response = world.call(pd.update_gc_safe_point(request)).await.ok()?;
            response.header?.error.is_none().then_some(response.new_safe_point)
        }
    }
}

/// Returns the lowest safe point of all services.
async fn update_service(world: &World, name: &str, safe_point: u64, ttl: i64) -> Option<u64> {
    let service_id = name.as_bytes().to_vec().into();
    let request =
        UpdateServiceGcSafePointRequest { header: world.header().await, service_id, ttl, safe_point };
    let mut pd = PdClient::new(world.likely_leader().channel.clone());
    let response = world.call(pd.update_service_gc_safe_point(request)).await.ok()?;
    response.header?.error.is_none().then_some(response.min_safe_point)
}
