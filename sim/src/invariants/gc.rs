//! The GC safe point never falls, and never passes a barrier that was granted, until its TTL is over in true time.

use std::cell::Cell;
use std::time::Duration;

use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    AdvanceTxnSafePointRequest, BootstrapRequest, SetGcBarrierRequest, UpdateGcSafePointRequest,
    UpdateServiceGcSafePointRequest,
};

use crate::chance::{millis, percent, scale};
use crate::faults::CLOCK_ERROR_MS_MAX;
use crate::report::{self, check};
use crate::world::World;

/// TTLs count in whole seconds, on clocks that have drifted apart during the run.
const TTL_TOLERANCE: Duration = Duration::from_secs(3);

pub async fn check(world: &'static World) {
    if world.plan.stores == 0 {
        bootstrap(world).await;
    }
    // PD outvotes one wrong clock. If several are wrong, only a TTL beyond their error is safe.
    let shortest_s = if world.plan.has_many_wrong_clocks { 4 * CLOCK_ERROR_MS_MAX / 1_000 } else { 5 };
    let ttl =
        Duration::from_secs(scale(shortest_s.into(), 20.0 * f64::from(shortest_s), rand::random()) as u64);
    // The highest barrier that was requested, the end of the last one that was granted, and the highest safe point.
    let (barrier, held_until, reached) = (Cell::new(0), Cell::new(Duration::ZERO), Cell::new(0));
    let api = if percent(50) { Api::Barriers } else { Api::ServiceSafePoints };

    let service = async {
        let pace = millis(300, 3_000);
        while world.think(pace).await {
            barrier.set(barrier.get().max(reached.get()) + rand::random_range(1..1_000));
            let sent = sim_os::now();
            if api.hold(world, barrier.get(), ttl).await == Some(true) {
                held_until.set(sent + ttl - TTL_TOLERANCE);
            }
        }
    };
    let collector = async {
        let pace = millis(100, 1_000);
        while world.think(pace).await {
            let before = reached.get();
            let Some(new) = api.advance(world, before + 2_000).await else { continue };
            let (barrier, until) = (barrier.get(), held_until.get());
            check!(new >= before, "the GC safe point fell from {before} to {new}");
            check!(
                new <= barrier || sim_os::now() >= until,
                "{new} passes the barrier {barrier}, granted until {until:?}"
            );
            reached.set(new);
            report::checked("GC safe points", 1);
        }
    };
    tokio::join!(Box::pin(service), Box::pin(collector));
}

#[derive(Clone, Copy, PartialEq)]
enum Api {
    ServiceSafePoints,
    /// The calls of TiDB 9.
    Barriers,
}

impl Api {
    /// Asks for a barrier, and returns whether it was granted.
    async fn hold(self, world: &World, at: u64, ttl: Duration) -> Option<bool> {
        let (header, ttl) = (world.header().await, ttl.as_secs().cast_signed());
        let mut pd = PdClient::new(world.likely_leader().channel.clone());
        if self == Self::Barriers {
            let request = SetGcBarrierRequest {
                header,
                barrier_id: "backup".into(),
                barrier_ts: at,
                ttl_seconds: ttl,
                keyspace_scope: None,
            };
            return Some(world.call(pd.set_gc_barrier(request)).await.ok()?.header?.error.is_none());
        }
        let request =
            UpdateServiceGcSafePointRequest { header, service_id: "backup".into(), ttl, safe_point: at };
        let response = world.call(pd.update_service_gc_safe_point(request)).await.ok()?;
        Some(response.header?.error.is_none() && response.min_safe_point <= at)
    }

    /// Asks for a higher safe point, and returns the one that was granted.
    async fn advance(self, world: &World, target: u64) -> Option<u64> {
        let header = world.header().await;
        let mut pd = PdClient::new(world.likely_leader().channel.clone());
        if self == Self::Barriers {
            let request = AdvanceTxnSafePointRequest { header, target, keyspace_scope: None };
            let response = world.call(pd.advance_txn_safe_point(request)).await.ok()?;
            return response.header?.error.is_none().then_some(response.new_txn_safe_point);
        }
        let request = UpdateGcSafePointRequest { header, safe_point: target };
        let response = world.call(pd.update_gc_safe_point(request)).await.ok()?;
        response.header?.error.is_none().then_some(response.new_safe_point)
    }
}

/// Safe points need a cluster, so this registers a store that does not exist.
async fn bootstrap(world: &World) {
    let store = Store {
        id: 1 << 40,
        address: "127.0.0.1:20160".into(),
        version: store::STORE_VERSION.into(),
        ..Default::default()
    };
    let peers = vec![Peer { id: store.id + 1, store_id: store.id, ..Default::default() }];
    let region = Region {
        id: store.id + 2,
        peers,
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
        ..Default::default()
    };
    let request = BootstrapRequest { header: world.header().await, store: Some(store), region: Some(region) };
    world
        .repeat(async |node| {
            world.call(PdClient::new(node.channel.clone()).bootstrap(request.clone())).await.ok()
        })
        .await;
}
