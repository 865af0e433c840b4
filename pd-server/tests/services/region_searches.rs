//! Tests searches, counts and scans over more Regions than one page of the index or one part of a response
//! holds.

use proto::{metapb, pdpb};
use serde_json::{Value, json};

use crate::boot::store;
use crate::heartbeats::{Heartbeats, region, wait_for_region};
use crate::server::Server;

/// More than a search writes before it responds.
const REGIONS: u64 = 9_900;
const FIRST_ID: u64 = 10_000;

fn key(n: u64) -> String {
    format!("k{n:04}")
}

/// Every third Region has a second voter, and a few have a learner.
fn nth(n: u64) -> metapb::Region {
    let mut region = metapb::Region {
        start_key: key(n).into(),
        end_key: key(n + 1).into(),
        ..region(FIRST_ID + n, "", "", 5)
    };
    let peer = |store_id: u64, role: metapb::PeerRole| metapb::Peer {
        id: (FIRST_ID + n) * 10 + store_id,
        store_id,
        role: role.into(),
        is_witness: false,
    };
    region.peers.extend(n.is_multiple_of(3).then(|| peer(2, metapb::PeerRole::Voter)));
    region.peers.extend(n.is_multiple_of(700).then(|| peer(3, metapb::PeerRole::Learner)));
    region
}

/// The Regions that send heartbeats. The others leave holes.
fn reported() -> impl Iterator<Item = u64> {
    (0..REGIONS).filter(|n| !(1_000..1_300).contains(n))
}

async fn get(server: &Server, path: &str) -> Value {
    let (status, body) = server.http("GET", &format!("/pd/api/v1/{path}")).await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

async fn assert_lists(server: &Server, path: &str, expected: impl Iterator<Item = u64>) {
    let list = get(server, path).await;
    let regions = list["regions"].as_array().unwrap();
    let listed: Vec<u64> = regions.iter().map(|region| region["id"].as_u64().unwrap() - FIRST_ID).collect();
    assert_eq!(listed, expected.collect::<Vec<_>>(), "{path}");
    assert_eq!(list["count"], listed.len(), "{path}");
}

#[tokio::test]
async fn searches_follow_heartbeats_and_settings() {
    let server = Server::start();
    let mut pd = server.bootstrap().await;
    pd.put_store(store(2, &[])).await;
    pd.put_store(store(3, &[])).await;
    server.post("config", json!({"halt-scheduling": "true", "max-replicas": 1})).await;
    let heartbeats = Heartbeats::open(&mut pd).await;
    for n in reported() {
        heartbeats.send(&nth(n)).await;
    }
    server.wait_for("/pd/api/v1/regions/count", |list| list["count"] == reported().count()).await;

    let on_second = || reported().filter(|n| n.is_multiple_of(3));
    let with_learner = || reported().filter(|n| n.is_multiple_of(700));
    assert_lists(&server, "regions/store/1", reported()).await;
    assert_lists(&server, "regions/store/1?limit=9000", reported().take(9_000)).await;
    assert_lists(&server, "regions/store/2", on_second()).await;
    assert_lists(&server, "regions/store/2?limit=600", on_second().take(600)).await;
    assert_lists(&server, "regions/store/9", 0..0).await;
    assert_lists(&server, "regions/check/learner-peer", with_learner()).await;
    assert_lists(&server, "regions/check/miss-peer", 0..0).await;
    assert_lists(&server, "regions/key?key=k0100x&end_key=k0900&limit=-1", 100..900).await;
    assert_eq!(get(&server, "stats/region?count&start_key=k0100x&end_key=k1400").await["count"], 1_000);
    let hex = |n: u64| key(n).bytes().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().concat();
    let holes = json!([["", hex(0)], [hex(1_000), hex(1_300)], [hex(REGIONS), ""]]);
    assert_eq!(get(&server, "regions/range-holes").await, holes);

    server.post("config", json!({"max-replicas": 2})).await;
    let is_alone = |n: &u64| nth(*n).peers.len() == 1;
    assert_lists(&server, "regions/check/miss-peer", reported().filter(is_alone)).await;
    assert_lists(&server, "regions/check/extra-peer", (0..REGIONS).step_by(2_100)).await;

    let mut changed = nth(700);
    changed.peers.pop();
    changed.region_epoch = Some(metapb::RegionEpoch { conf_ver: 2, version: 6 });
    heartbeats.send(&changed).await;
    wait_for_region(&mut pd, changed.id, 6).await;
    assert_lists(&server, "regions/check/learner-peer", with_learner().filter(|n| *n != 700)).await;

    let request = pdpb::ScanRegionsRequest {
        header: pd.header(),
        start_key: key(800).into(),
        limit: 1_500,
        ..Default::default()
    };
    let scanned = pd.client.scan_regions(request).await.unwrap().into_inner();
    assert!(scanned.region_metas.into_iter().eq(reported().skip(800).take(1_500).map(nth)));
}
