//! Holds keep every Region's majority, move leaders, and delay repairs.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::join_all;
use hyper::Method;
use proto::metapb::{Peer, PeerRole};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use testkit::cluster::{eventually, http};

use super::{LONG, Scene};

const STORES: u64 = 15;
const ROUNDS: usize = 30;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hold_moves_leaders_delays_repairs_survives_a_failover_and_expires() -> Result<()> {
    let mut scene = Scene::start(3, 9, 18, "[schedule]\nmax-store-down-time = \"20s\"\n").await?;
    scene.expect("store limit all 1000", 0, "").await?;
    let lagging = scene.stores.state().regions[0].meta.peers[1];
    scene.stores.change(|state| state.regions[0].lagging = Some(lagging));
    scene.until("ok-to-stop 1", 1, "region 1000000: its replica on store 2 is lagging").await?;
    scene.expect("hold 1", 1, "must not stop").await?;
    scene.stores.change(|state| state.regions[0].lagging = None);
    scene.until("hold 1 --for 1h", 0, "the stores lead no regions").await?;
    ensure!(scene.stores.state().regions.iter().all(|region| region.leader.store_id != 1));
    scene.stores.change(|state| state.regions[0].lagging = Some(lagging));
    scene.until("hold 1 --for 1h", 1, "must not stop").await?;
    // Only the holder renews a hold without a check.
    let (url, body) = (&scene.cluster.endpoints()[0], json!({"stores": "1", "for_s": 60, "by": "bob"}));
    let (status, ..) = http::send(Method::POST, &format!("{url}/pd/api/v2/holds"), &body.to_string()).await?;
    ensure!(status == 409, "another holder gets {status}");
    scene.stores.change(|state| state.regions[0].lagging = None);
    // Somebody else's short hold must not end the first one.
    scene.until("hold 1 --for 5s --by other", 0, "may stop").await?;
    scene.fail_over().await?;
    scene.until("hold 2", 1, "store 1 is on hold").await?;

    let replicas = scene.stores.state().replicas(1);
    scene.stores.change(|state| state.stopped.extend([1, 4]));
    let is_repaired = async |store| {
        ensure!(scene.stores.state().replicas(store) == 0, "store {store} still has replicas");
        Ok(())
    };
    eventually("the repair of the store without a hold", LONG, async || is_repaired(4).await).await?;
    ensure!(replicas > 0 && scene.stores.state().replicas(1) == replicas, "the held store has lost replicas");
    scene.expect("why store 1", 0, " hold ends").await?;
    scene.until("hold 1 --for 2s", 0, "on hold").await?;
    eventually("the repair after the hold", LONG, async || is_repaired(1).await).await?;
    scene.expect("unhold 1", 1, "none of these stores is on hold").await?;
    scene.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hold_belongs_to_its_holder_and_makes_a_stop_maintenance() -> Result<()> {
    let scene = Scene::start(1, 6, 12, "").await?;
    scene.until("hold zone=z1 --for 1h", 0, "may stop").await?;
    scene.until("hold 1 --for 1h --by bob", 0, "may stop").await?;
    scene.expect("unhold 4 --by bob", 1, "held by alice").await?;
    scene.expect("unhold 1 --by bob", 0, "still on hold: zone=z1").await?;
    scene.until("events", 0, "bob's hold of store 1 was ended").await?;
    scene.until("hold 1 --for 1h", 0, "may stop").await?;
    scene.expect("unhold 1", 0, "still on hold: zone=z1").await?;
    scene.expect("unhold 1", 1, "until alice's hold of zone=z1 ends").await?;

    scene.stores.stop_zone(1);
    scene.follow_advice(0, "stores 1 and 4 are stopped for maintenance").await?;
    scene.until("hold zone=z1 --for 2s", 0, "on hold").await?;
    scene.until("events", 0, "alice's hold of zone=z1 (stores 1 and 4) expired").await?;
    scene.until("status", 1, "too few healthy replicas").await?;
    scene.cluster.passed()
}

/// PD moves replicas all the time, and also between zones. `SEED` chooses other requests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_holds_never_cost_a_region_its_majority() -> Result<()> {
    let seed = std::env::var("SEED").map_or(Ok(1), |seed| seed.parse())?;
    let (mut random, mut scene) = (StdRng::seed_from_u64(seed), Scene::start(3, STORES, 20, "").await?);
    for line in
        ["config set location-labels host", "store limit all 10000", "scheduler add shuffle-region-scheduler"]
    {
        scene.expect(line, 0, "").await?;
    }
    let (mut granted, mut rejected, mut changes) = (0, 0, 0);
    for round in 0..ROUNDS {
        if round % 10 == 9 {
            scene.fail_over().await?;
            scene.until("ok-to-stop 1", 0, "may stop").await?;
        }
        let urls = scene.cluster.endpoints();
        let request = |nth: usize| {
            let stores: BTreeSet<u64> =
                (0..random.random_range(1..=2)).map(|_| random.random_range(1..=STORES)).collect();
            let selector = stores.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
            let url = format!("{}/pd/api/v2/holds", urls[nth % urls.len()]);
            async move {
                let body = json!({"stores": selector, "for_s": 600, "by": "test"}).to_string();
                http::send(Method::POST, &url, &body)
                    .await
                    .is_ok_and(|(status, ..)| status.is_success())
                    .then_some(stores)
            }
        };
        let results = join_all((0..8).map(request).collect::<Vec<_>>()).await;
        granted += results.iter().flatten().count();
        rejected += results.iter().filter(|result| result.is_none()).count();
        let held: BTreeSet<u64> = results.into_iter().flatten().flatten().collect();
        let present: Vec<Vec<Peer>> = {
            let mut state = scene.stores.state();
            state.memberships.clear();
            state.regions.iter().map(|region| region.meta.peers.clone()).collect()
        };
        tokio::time::sleep(Duration::from_millis(random.random_range(200..1_200))).await;
        let later = std::mem::take(&mut scene.stores.state().memberships);
        changes += later.len();
        for peers in present.iter().chain(&later) {
            ensure!(has_majority(peers, &held), "seed {seed}, round {round}: {peers:?} without {held:?}");
        }
        scene.run("unhold zone=z1,zone=z2,zone=z3 --by test").await?;
    }
    ensure!(
        granted >= ROUNDS && rejected >= ROUNDS && changes >= ROUNDS,
        "{granted} granted, {rejected} rejected, {changes} changes"
    );
    scene.cluster.passed()
}

fn has_majority(peers: &[Peer], held: &BTreeSet<u64>) -> bool {
    [PeerRole::IncomingVoter, PeerRole::DemotingVoter].into_iter().all(|half| {
        let voters = || peers.iter().filter(|peer| peer.role() == PeerRole::Voter || peer.role() == half);
        2 * voters().filter(|peer| !held.contains(&peer.store_id)).count() > voters().count()
    })
}
