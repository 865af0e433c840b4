//! PD still knows all Regions after its leader or all members were killed. As with TiKV, an idle Region sends
//! no heartbeat to the new leader.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hyper::Method;
use pd_client::Route;
use proto::metapb::PeerRole;
use proto::pdpb::pd_client::PdClient;
use proto::{metapb, pdpb};
use serde_json::json;
use testkit::cluster::binaries::mute_reported_pauses;
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, eventually, http};
use testkit::target::BenchedServer;
use tests::writes::{again, stock_raw_client};
use tonic::transport::Channel;
use tools::bench::{Invented, Streams};

/// Longest time until a new leader begins to balance.
const BALANCED_AFTER: Duration = Duration::from_secs(12);
/// Longer than members need to write changed Regions. They do so ten times per second.
const WRITTEN_AFTER: Duration = Duration::from_secs(2);
/// Longest time until a store has sent its first reports to a new PD leader.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
/// The usual deadline of a client, which looks for all Regions right after a kill. `make bench` measures how
/// long it takes.
const FOUND_WITHIN: Duration = Duration::from_secs(10);
const HIBERNATED_REGIONS: usize = 2_000;
/// Enough for several pages of the index. Each of them costs three Raft peers that never hibernate.
const REAL_REGIONS: usize = 400;
/// Regions that are placed by hand. Each is then split into the same number of parts, so PD has nothing to
/// balance.
const PLACED: usize = 8;
/// TiKV's intervals, 2 s and 10 s. The Raft groups of `store` do not hibernate, and their messages would take
/// much of the CPU time with the shorter intervals that `store` has by default.
const RAFT_INTERVALS: &str = "raft-heartbeat-ticks = 20\nraft-election-timeout-ticks = 100\n";
/// Checks that would be wrong after a kill of PD.
const FALSE_ALARMS: [&str; 2] = ["KEYS_UNROUTABLE", "REGION_SILENT"];
/// Regions per response.
const AT_ONCE: u32 = 10_000;

/// The Regions of these stores never send a second heartbeat, like hibernated Regions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hibernated_regions_stay_known_over_kills() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    let invented = Invented { regions: HIBERNATED_REGIONS as u64, stores: 4, empty_stores: 0 };
    let leader = cluster.wait_for_pd_leader().await?;
    let mut streams = Streams::open(&BenchedServer::of(&cluster.members()[leader]).await?, invented).await?;
    streams.round(false).await?;
    kills_change_nothing(&mut cluster, Some(invented)).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_of_real_stores_stay_known_over_kills() -> Result<()> {
    let mut setup = Setup::of_a_test(3, 4);
    setup.store_toml.push_str(RAFT_INTERVALS);
    let mut cluster = Cluster::start(setup).await?;
    let keys: Vec<Vec<u8>> = (0..REAL_REGIONS).map(|n| format!("{n:04}").into_bytes()).collect();
    let pairs: Vec<(Vec<u8>, Vec<u8>)> = keys.iter().map(|key| (key.clone(), key.clone())).collect();
    let writer = stock_raw_client(&cluster.endpoints()).await?;
    again(|| writer.batch_put(pairs.clone())).await.context("writing")?;

    cluster.wait_for_voters(3).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[leader].client_url();
    let each = REAL_REGIONS / PLACED;
    split_at(&url, keys.iter().skip(each).step_by(each)).await?;
    place_evenly(&cluster, &url).await?;
    split_at(&url, keys.iter().skip(1)).await?;
    let stores = cluster.client().await?.get_all_stores(false).await?;
    let mut calm = Instant::now();
    eventually("a balanced cluster", 4 * TIMEOUT, async || {
        let health = http::get_json(&format!("{url}/pd/api/v2/health")).await?;
        let operators = http::get_json(&format!("{url}/pd/api/v1/operators")).await?;
        mute_reported_pauses(&url, &health.to_string())?;
        if health["verdict"] != "ok" || operators.as_array().is_some_and(|list| !list.is_empty()) {
            calm = Instant::now();
        }
        // After a transfer has timed out on a busy machine, the balance of leaders only pauses. A new leader
        // would resume it.
        for store in &stores {
            let why = http::get_json(&format!("{url}/pd/api/v2/why/store/{}", store.id)).await?;
            if why["lines"].to_string().contains("IgnoredTransfer") {
                calm = Instant::now();
            }
        }
        ensure!(calm.elapsed() > BALANCED_AFTER, "{health} {operators}");
        Ok(())
    })
    .await?;
    kills_change_nothing(&mut cluster, None).await?;

    // Reads through the routes find the data.
    let reader = stock_raw_client(&cluster.endpoints()).await?;
    let found = again(|| reader.batch_get(keys.clone())).await.context("reading")?;
    ensure!(found.len() == keys.len(), "{} keys of {}", found.len(), keys.len());
    cluster.passed()
}

/// Splits Regions at these keys, and waits until it is done.
async fn split_at<'a>(url: &str, keys: impl Iterator<Item = &'a Vec<u8>>) -> Result<()> {
    let (mut pd, header) = connect(url).await?;
    let split_keys = keys.map(|key| Bytes::copy_from_slice(key)).collect();
    let request = pdpb::SplitRegionsRequest { header, split_keys, retry_limit: 0 };
    eventually("the splits", 2 * TIMEOUT, async || {
        let response = pd.split_regions(request.clone()).await?.into_inner();
        ensure!(response.finished_percentage == 100, "{} % of them are done", response.finished_percentage);
        Ok(())
    })
    .await
}

/// Gives each store the same number of replicas and leaders.
async fn place_evenly(cluster: &Cluster, url: &str) -> Result<()> {
    let client = cluster.client().await?;
    let stores: Vec<u64> = client.get_all_stores(false).await?.iter().map(|store| store.id).collect();
    eventually("an even placement", 2 * TIMEOUT, async || {
        let mut misplaced = 0_usize;
        for (nth, route) in client.scan_regions("", "", AT_ONCE).await?.iter().enumerate() {
            let wanted: Vec<u64> = (nth..nth + 3).map(|at| stores[at % stores.len()]).collect();
            let is_voter_on =
                |peer: &metapb::Peer, store: u64| peer.store_id == store && peer.role() == PeerRole::Voter;
            let peers = &route.region.peers;
            let is_placed = peers.len() == wanted.len()
                && wanted.iter().all(|store| peers.iter().any(|peer| is_voter_on(peer, *store)))
                && route.leader.as_ref().is_some_and(|leader| leader.store_id == wanted[0]);
            if is_placed {
                continue;
            }
            misplaced += 1;
            // PD rejects this while the operator of an earlier request runs.
            let order = json!({
                "name": "transfer-region", "region_id": route.region.id, "to_store_ids": wanted,
                "peer_roles": ["leader", "follower", "follower"],
            });
            http::send(Method::POST, &format!("{url}/pd/api/v1/operators"), &order.to_string()).await?;
        }
        ensure!(misplaced == 0, "{misplaced} Regions are on other stores");
        Ok(())
    })
    .await
}

/// A client can allow followers to respond. They learn of each split, and none of them goes back to an older
/// epoch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_respond_to_lookups_and_never_go_back() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let newest = [const { AtomicU64::new(0) }; 3];
    for round in 0..6_u8 {
        let leader = cluster.wait_for_pd_leader().await?;
        let url = cluster.members()[leader].client_url();
        // The last Region is split again and again.
        let key = [b'b' + round];
        let regions = cluster.client().await?.scan_regions(key.to_vec(), "", 1).await?;
        let id = regions.first().context("a Region")?.region.id;
        let split = json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": [hex::encode_upper(key)]});
        http::add_operator(&url, &split).await?;
        for (member, newest) in newest.iter().enumerate() {
            let url = cluster.members()[member].client_url();
            eventually("the new Region on each member", TIMEOUT, async || {
                let Ok(region) = ask_follower(&url, &key).await else {
                    anyhow::bail!("no response from {url}")
                };
                let version = region.region_epoch.unwrap_or_default().version;
                // An older response ends the test, because it would not be the same after the next attempt.
                let before = newest.fetch_max(version, Ordering::SeqCst);
                assert!(version >= before, "{url} went back from {before} to {version}");
                ensure!(region.start_key == key.as_slice(), "{region:?}");
                Ok(())
            })
            .await?;
        }
        if round % 2 == 1 {
            cluster.member(leader).kill()?;
            cluster.member(leader).start()?;
        }
    }
    cluster.passed()
}

/// Connects to one member. Returns the header of requests to it, too.
async fn connect(url: &str) -> Result<(PdClient<Channel>, Option<pdpb::RequestHeader>)> {
    let mut pd = PdClient::connect(url.to_owned()).await?;
    let members = pd.get_members(pdpb::GetMembersRequest::default()).await?.into_inner();
    let cluster_id = members.header.context("a header")?.cluster_id;
    Ok((pd, Some(pdpb::RequestHeader { cluster_id, ..Default::default() })))
}

/// Looks up a key at one member, as a client that accepts the response of a follower.
async fn ask_follower(url: &str, key: &[u8]) -> Result<metapb::Region> {
    let (mut pd, header) = connect(url).await?;
    let region_key = key.to_vec().into();
    let mut request =
        tonic::Request::new(pdpb::GetRegionRequest { header, region_key, ..Default::default() });
    request.metadata_mut().insert("pd-allow-follower-handle", "true".parse()?);
    let response = pd.get_region(request).await?.into_inner();
    response.region.with_context(|| format!("no Region: {:?}", response.header))
}

/// PD is killed between the reports of the two new Regions, or right after them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_key_has_a_region_when_pd_dies_right_after_a_split() -> Result<()> {
    for members in [3, 1] {
        let mut cluster = Cluster::start(Setup::of_a_test(members, 1)).await?;
        let leader = cluster.wait_for_pd_leader().await?;
        let url = cluster.members()[leader].client_url();
        let regions = async || http::get_json(&format!("{url}/pd/api/v1/regions")).await;
        let id = eventually("the first Region", TIMEOUT, async || {
            regions().await?["regions"][0]["id"].as_u64().context("none yet")
        })
        .await?;
        eventually("each member knows it", TIMEOUT, async || {
            let knows = |member: &Member| member.data().join("regions").exists();
            ensure!(cluster.members().iter().all(knows), "not yet");
            Ok(())
        })
        .await?;
        let split = json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": ["6D"]});
        http::add_operator(&url, &split).await?;
        eventually("the split", TIMEOUT, async || {
            ensure!(regions().await?["count"] == 2, "not yet");
            Ok(())
        })
        .await?;
        let leader = cluster.wait_for_pd_leader().await?;
        cluster.member(leader).kill()?;
        if members == 1 {
            cluster.start_members()?;
        }
        let client = cluster.client().await?;
        let begun = Instant::now();
        while begun.elapsed() < REPORTED_AFTER {
            for key in ["a", "x"] {
                let route = client.get_region(key).await?.with_context(|| format!("no Region has {key}"))?;
                ensure!(route.leader.is_some(), "{:?} has no leader", route.region);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        cluster.passed()?;
    }
    Ok(())
}

async fn kills_change_nothing(cluster: &mut Cluster, invented: Option<Invented>) -> Result<()> {
    tokio::time::sleep(WRITTEN_AFTER).await;
    let urls = cluster.endpoints();
    let routes = cluster.client().await?.scan_regions("", "", AT_ONCE).await?;
    let expected = if invented.is_some() { HIBERNATED_REGIONS } else { REAL_REGIONS };
    ensure!(routes.len() == expected, "{} Regions", routes.len());
    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    let killed = Instant::now();
    no_false_alarm_until(&urls, finds_every_key(&urls, &routes)).await?;
    println!("a new client found every key {:?} after the kill of the leader", killed.elapsed());
    cluster.member(leader).start()?;
    moves_nothing(cluster, invented).await?;

    for member in 0..3 {
        cluster.member(member).kill()?;
    }
    let restarted = Instant::now();
    cluster.start_members()?;
    let started = Box::pin(async {
        cluster.wait_for_pd_leader().await?;
        finds_every_key(&urls, &routes).await
    });
    no_false_alarm_until(&urls, started).await?;
    println!("a new client found every key {:?} after the start of all members", restarted.elapsed());
    moves_nothing(cluster, invented).await?;
    finds_every_key(&urls, &routes).await
}

/// Waits for `end`. Meanwhile, no member may report that keys have no route.
async fn no_false_alarm_until(urls: &[String], end: impl Future<Output = Result<()>>) -> Result<()> {
    let alarm = async {
        loop {
            for url in urls {
                // Some members do not run.
                let health = http::get_json(&format!("{url}/pd/api/v2/health")).await.unwrap_or_default();
                let health = health.to_string();
                if FALSE_ALARMS.iter().any(|code| health.contains(code)) {
                    return health;
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        ended = end => ended,
        health = alarm => anyhow::bail!("{health}"),
    }
}

/// A new client must find every Region unchanged and with a leader.
async fn finds_every_key(urls: &[String], routes: &[Route]) -> Result<()> {
    let options = pd_client::Options { call_timeout: FOUND_WITHIN, ..pd_client::Options::default() };
    let client = pd_client::Client::connect_with(urls, options).await?;
    let found = client.scan_regions("", "", AT_ONCE).await?;
    ensure!(found.len() == routes.len(), "{} Regions of {}", found.len(), routes.len());
    for (route, before) in found.iter().zip(routes) {
        ensure!(route.region == before.region, "{:?} was {:?}", route.region, before.region);
        ensure!(route.leader == before.leader, "{:?} was led by {:?}", route.region, before.leader);
    }
    Ok(())
}

/// Checks that PD moves no Region and reports no key without a route.
async fn moves_nothing(cluster: &mut Cluster, invented: Option<Invented>) -> Result<()> {
    let leader = cluster.wait_for_pd_leader().await?;
    let leader = &cluster.members()[leader];
    // The simulated stores continue to send store heartbeats.
    let _streams = match invented {
        Some(invented) => Some(Streams::open(&BenchedServer::of(leader).await?, invented).await?),
        None => None,
    };
    let (url, begun) = (leader.client_url(), Instant::now());
    while begun.elapsed() < BALANCED_AFTER {
        let operators = http::get_json(&format!("{url}/pd/api/v1/operators")).await?;
        ensure!(operators.as_array().is_none_or(Vec::is_empty), "{operators}");
        let health = http::get_json(&format!("{url}/pd/api/v2/health")).await?.to_string();
        ensure!(!FALSE_ALARMS.iter().any(|code| health.contains(code)), "{health}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
