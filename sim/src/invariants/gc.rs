//! The GC safe point never falls, and never passes a barrier that was granted, until its TTL is over in true time.

use std::cell::Cell;
use std::time::Duration;

use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{BootstrapRequest, UpdateGcSafePointRequest, UpdateServiceGcSafePointRequest};

use crate::chance::{millis, scale};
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
    let pd = || PdClient::new(world.likely_leader().channel.clone());

    let service = async {
        let pace = millis(300, 3_000);
        while world.think(pace).await {
            barrier.set(barrier.get().max(reached.get()) + rand::random_range(1..1_000));
            let (header, sent, safe_point) = (world.header().await, sim_os::now(), barrier.get());
            let (service_id, ttl_s) = ("backup".into(), ttl.as_secs().cast_signed());
            let request = UpdateServiceGcSafePointRequest { header, service_id, ttl: ttl_s, safe_point };
            if let Ok(response) = world.call(pd().update_service_gc_safe_point(request)).await
                && response.header.is_some_and(|header| header.error.is_none())
                && response.min_safe_point <= safe_point
            {
                held_until.set(sent + ttl - TTL_TOLERANCE);
            }
        }
    };
    let collector = async {
        let pace = millis(100, 1_000);
        while world.think(pace).await {
            let before = reached.get();
            let request =
                UpdateGcSafePointRequest { header: world.header().await, safe_point: before + 2_000 };
            if let Ok(response) = world.call(pd().update_gc_safe_point(request)).await
                && response.header.is_some_and(|header| header.error.is_none())
            {
                let (new, barrier, until) = (response.new_safe_point, barrier.get(), held_until.get());
                check!(new >= before, "the GC safe point fell from {before} to {new}");
                check!(
                    new <= barrier || sim_os::now() >= until,
                    "{new} passes the barrier {barrier}, granted until {until:?}"
                );
                reached.set(new);
                report::checked("GC safe points", 1);
            }
        }
    };
    tokio::join!(Box::pin(service), Box::pin(collector));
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
