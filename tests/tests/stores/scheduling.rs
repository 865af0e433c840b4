//! PD schedules real stores while clients use them. Each result is read back from PD and from the stores, and
//! no acknowledged write is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use pd_client::Client;
use proto::metapb::PeerRole;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, Store, TIMEOUT, eventually, http};
use tests::writes::{WritePlan, Writers, again, stock_raw_client};
use tokio::task::JoinSet;

const PLAN: WritePlan = WritePlan { writers: 2, keys_each: 30, value_size: 64 };
/// Each Region between these keys gets at least 15 keys of the writers. The last Region gets none.
const SPLIT_KEYS: [&str; 4] = ["writer-00/000015", "writer-01", "writer-01/000015", "x"];
/// The writers pause for this time after each write, so that they leave the processors to the stores.
const WRITE_PAUSE: Duration = Duration::from_millis(20);

/// The three fast disks are in two zones, so a Region on them violates a rule for zones.
const LABELS: [&str; 6] = [
    "zone=z1,disk=ssd",
    "zone=z1,disk=ssd",
    "zone=z2,disk=ssd",
    "zone=z2,disk=hdd",
    "zone=z3,disk=hdd",
    "zone=z3,disk=hdd",
];

/// Begins in the section `coprocessor`.
const STORE_TOML: &str = r#"
enable-region-bucket = true
region-bucket-size = "1KiB"
[raftstore]
pd-heartbeat-tick-interval = "1s"
pd-store-heartbeat-tick-interval = "1s"
report-region-buckets-tick-interval = "1s"
"#;

/// A Region with voters only. Stores are given by their index in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PlacedRegion {
    start_key: Vec<u8>,
    stores: BTreeSet<usize>,
    leader: Option<usize>,
}

/// A cluster with writers.
struct LoadedCluster {
    cluster: Cluster,
    pd: Client,
    /// The ID of each store.
    ids: Vec<u64>,
    writers: Writers,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_follow_counts_rules_drains_and_merges_under_load() -> Result<()> {
    let loaded = LoadedCluster::start(&LABELS, "64KiB").await?;
    // The steps count Regions, and the writers may be fast enough for PD to split theirs.
    loaded.ask(Method::POST, "v1/config", json!({"hot-region-schedule-limit": 0})).await?;
    three_to_five_to_three_replicas(&loaded).await.context("3 to 5 to 3 replicas")?;
    pin_a_key_range(&loaded).await.context("a pinned key range")?;
    spread_over_zones(&loaded).await.context("a rule for zones")?;
    drain_as_forecast(&loaded).await.context("a drain")?;
    merge_an_emptied_range(&loaded).await.context("an emptied range")?;
    loaded.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hot_range_is_split_and_spread() -> Result<()> {
    let loaded = LoadedCluster::start(&LABELS[..3], "8MiB").await?;
    // Only the balance of the load may move leaders.
    loaded.ask(Method::DELETE, "v1/schedulers/balance-leader-scheduler", Value::Null).await?;
    // PD leaves nearly idle stores alone, so each request reads 1.5 MiB. That is too little data for a split
    // by size.
    let keys = loaded.fill(48, 32 << 10).await?;
    let read = keys.clone();
    let client = stock_raw_client(&loaded.cluster.endpoints()).await?;
    let mut reader = JoinSet::new();
    reader.spawn(async move {
        let mut turns = tokio::time::interval(Duration::from_millis(100));
        turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        loop {
            turns.tick().await;
            // Reads fail while a Region is split or gets another leader.
            let _ = client.batch_get(read.clone()).await;
        }
    });
    let is_split = |region: &PlacedRegion| keys[0] < region.start_key && region.start_key <= keys[47];
    loaded.wait("the hot range is split", |regions| regions.iter().any(is_split)).await?;
    loaded
        .wait("no store leads more than half of the hot keys", |regions| {
            let leader = |key: &Vec<u8>| regions.iter().rfind(|r| r.start_key <= *key)?.leader;
            let led = |store| keys.iter().filter(|key| leader(key) == Some(store)).count();
            (0..3).all(|store| (1..=keys.len() / 2).contains(&led(store)))
        })
        .await?;
    let records = loaded.ask(Method::GET, "v1/operators/records?from=0", Value::Null).await?.to_string();
    ensure!(records.contains("transfer-hot-read-leader"), "{records}");
    // Not each store has one, because further splits can leave all Regions of a store below the threshold.
    eventually("reads of hot Regions are listed", TIMEOUT, async || {
        let hot = loaded.ask(Method::GET, "v1/hotspot/regions/read", Value::Null).await?;
        let count = |id: &u64| hot["as_leader"][id.to_string()]["regions_count"].as_u64();
        ensure!(loaded.ids.iter().any(|id| count(id) > Some(0)), "{hot}");
        Ok(())
    })
    .await?;
    reader.shutdown().await;
    loaded.passed().await
}

async fn three_to_five_to_three_replicas(loaded: &LoadedCluster) -> Result<()> {
    for count in [5, 3] {
        loaded.ask(Method::POST, "v1/config", json!({"max-replicas": count})).await?;
        loaded.wait("this many replicas", |regions| regions.iter().all(|r| r.stores.len() == count)).await?;
    }
    Ok(())
}

/// The range begins inside a Region, so PD has to split that first.
async fn pin_a_key_range(loaded: &LoadedCluster) -> Result<()> {
    let (start, end) = ("writer-01/000008", "x");
    for (disk, stores) in [("hdd", [3, 4, 5]), ("ssd", [0, 1, 2])] {
        let rule = json!({"group_id": "pd", "id": "pinned", "index": 1, "override": true, "role": "voter",
            "count": 3, "start_key": hex::encode(start), "end_key": hex::encode(end),
            "label_constraints": [{"key": "disk", "op": "in", "values": [disk]}]});
        loaded.ask(Method::POST, "v1/config/rule", rule).await?;
        let is_pinned = |r: &&PlacedRegion| (start.as_bytes()..end.as_bytes()).contains(&&r.start_key[..]);
        loaded
            .wait(&format!("both Regions of the range on {disk}"), |regions| {
                regions.iter().filter(is_pinned).filter(|r| r.stores == stores.into()).count() == 2
            })
            .await?;
    }
    Ok(())
}

async fn spread_over_zones(loaded: &LoadedCluster) -> Result<()> {
    let rules = json!([
        {"action": "del", "group_id": "pd", "id": "pinned"},
        {"action": "add", "group_id": "pd", "id": "default", "role": "voter", "count": 3,
            "location_labels": ["zone"], "isolation_level": "zone"},
    ]);
    loaded.ask(Method::POST, "v1/config/rules/batch", rules).await?;
    loaded.wait("a replica in each zone", |regions| regions.iter().all(is_in_each_zone)).await?;
    Ok(())
}

fn is_in_each_zone(region: &PlacedRegion) -> bool {
    region.stores.iter().map(|store| store / 2).eq(0..3)
}

async fn drain_as_forecast(loaded: &LoadedCluster) -> Result<()> {
    // Moves of the balance would count in the forecast, too.
    loaded.ask(Method::DELETE, "v1/schedulers/balance-region-scheduler", Value::Null).await?;
    eventually("no operator moves a replica", TIMEOUT, async || {
        let running = loaded.ask(Method::GET, "v1/operators", Value::Null).await?;
        ensure!(!running.to_string().contains("mv peer"), "{running}");
        Ok(())
    })
    .await?;
    let before = loaded.wait("a replica in each zone", |regions| regions.iter().all(is_in_each_zone)).await?;
    let held = |regions: &[PlacedRegion], store| regions.iter().filter(|r| r.stores.contains(&store)).count();
    let drained = (0..2).max_by_key(|store| held(&before, *store)).context("a store")?;
    let id = loaded.ids[drained];
    let forecast = loaded.ask(Method::GET, &format!("v2/forecast?drain={id}"), Value::Null).await?;
    ensure!(forecast["moves"] == held(&before, drained) && forecast["unplaced"] == 0, "{forecast}");

    loaded.ask(Method::DELETE, &format!("v1/store/{id}"), Value::Null).await?;
    let is_done = |r: &PlacedRegion| is_in_each_zone(r) && !r.stores.contains(&drained);
    let after = loaded.wait("an empty store", |regions| regions.iter().all(is_done)).await?;
    for store in forecast["stores"].as_array().context("stores")? {
        let index = loaded.index_of(store["store"].as_u64().context("an ID")?)?;
        ensure!(store["after"]["replicas"] == held(&after, index), "{after:?} differs from {forecast}");
    }
    eventually("a tombstone", TIMEOUT, async || {
        let store = loaded.ask(Method::GET, &format!("v1/store/{id}"), Value::Null).await?;
        ensure!(store["store"]["state_name"] == "Tombstone", "{store}");
        Ok(())
    })
    .await
}

async fn merge_an_emptied_range(loaded: &LoadedCluster) -> Result<()> {
    let before = loaded.wait("the Regions", |_| true).await?;
    let keys = loaded.fill(300, 1 << 10).await?;
    loaded.wait("the stores split the range", |regions| regions.len() >= before.len() + 3).await?;
    let client = stock_raw_client(&loaded.cluster.endpoints()).await?;
    again(|| client.batch_delete(keys.clone())).await?;
    eventually("PD knows that the range is empty", TIMEOUT, async || {
        let stats = loaded.ask(Method::GET, "v1/stats/region?start_key=x", Value::Null).await?;
        ensure!(stats["storage_keys"] == 0, "{stats}");
        Ok(())
    })
    .await?;
    // A low `max-merge-region-keys` cannot protect the writers' Regions instead of a label. Each new leader
    // first reports the deleted keys again, and a Region that merges just then counts as that large for
    // minutes.
    let label = json!({"id": "writers", "labels": [{"key": "merge_option", "value": "deny"}],
        "rule_type": "key-range", "data": [{"start_key": "", "end_key": hex::encode("x")}]});
    loaded.ask(Method::POST, "v1/config/region-label/rule", label).await?;
    loaded.ask(Method::POST, "v1/config", json!({"split-merge-interval": "1s"})).await?;
    let of_writers = |regions: &[PlacedRegion]| regions.iter().filter(|r| r.start_key[..] < b"x"[..]).count();
    let after = loaded.wait("one empty Region", |regions| regions.len() == of_writers(regions) + 1).await?;
    ensure!(of_writers(&after) >= of_writers(&before), "{before:?} became {after:?}");
    Ok(())
}

impl LoadedCluster {
    /// Starts stores with these labels, splits the keys into a few Regions, and starts the writers.
    async fn start(labels: &[&str], split_size: &str) -> Result<LoadedCluster> {
        // The stores have raw keys. Otherwise PD requires the encoding of TiDB.
        let pd_toml = "[pd-server]\nkey-type = 'raw'\n".to_owned();
        let store_toml = format!("[coprocessor]\nregion-split-size = '{split_size}'{STORE_TOML}");
        let setup = Setup { pd_toml, store_toml, ..Setup::of_a_test(1, labels.len()) };
        let mut cluster = Cluster::prepare(setup)?;
        for (store, labels) in cluster.stores_mut().iter_mut().zip(labels) {
            store.process_mut().start_mut().arguments.extend(["--labels", labels].map(str::to_owned));
        }
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        cluster.start_stores()?;
        cluster.wait_for_stores_up(labels.len()).await?;
        cluster.wait_for_voters(3).await?;
        let pd = cluster.client().await?;
        let known = pd.get_all_stores(false).await?;
        let id = |address: String| known.iter().find(|store| store.address == address).map(|store| store.id);
        let ids = cluster.stores().iter().map(|store| id(store.address())).collect::<Option<_>>();
        let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
        writers.slow_down(WRITE_PAUSE);
        let loaded = LoadedCluster { cluster, pd, ids: ids.context("PD lacks a store")?, writers };
        let keys = SPLIT_KEYS.map(hex::encode);
        loaded.ask(Method::POST, "v1/regions/split", json!({"split_keys": keys})).await?;
        loaded.wait("the first Regions", |regions| regions.len() == keys.len() + 1).await?;
        Ok(loaded)
    }

    /// Sends a request that must succeed, and returns the response.
    async fn ask(&self, method: Method, path: &str, body: Value) -> Result<Value> {
        let url = format!("{}/pd/api/{path}", self.cluster.members()[0].client_url());
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, text) = http::by_leader(method, &url, &body).await?;
        ensure!(status == 200, "{path}: {status} {text}");
        Ok(serde_json::from_str(&text)?)
    }

    /// Writes this many keys behind those of the writers, and returns them.
    async fn fill(&self, count: usize, value_size: usize) -> Result<Vec<Vec<u8>>> {
        let keys: Vec<Vec<u8>> = (0..count).map(|nth| format!("y{nth:03}").into_bytes()).collect();
        let client = stock_raw_client(&self.cluster.endpoints()).await?;
        again(|| client.batch_put(keys.iter().map(|key| (key.clone(), vec![0; value_size])))).await?;
        Ok(keys)
    }

    fn index_of(&self, store: u64) -> Result<usize> {
        self.ids.iter().position(|id| *id == store).context("an unknown store")
    }

    /// Waits until the Regions meet a condition, and the stores have exactly the replicas and leaders that PD
    /// lists. Then it waits for more writes. Returns the Regions in the order of their keys.
    async fn wait(&self, what: &str, holds: impl Fn(&[PlacedRegion]) -> bool) -> Result<Vec<PlacedRegion>> {
        // The balance of load needs minutes for the little load that these stores can serve.
        let regions = eventually(what, 6 * TIMEOUT, async || {
            let listed = self.regions_of_pd().await?;
            ensure!(holds(&listed), "PD lists {listed:?}");
            let held = self.regions_of_stores().await?;
            ensure!(held == listed, "PD lists {listed:?}, the stores have {held:?}");
            Ok(listed)
        })
        .await?;
        self.writers.go_on(10).await?;
        Ok(regions)
    }

    async fn regions_of_pd(&self) -> Result<Vec<PlacedRegion>> {
        let (mut regions, mut end_key) = (Vec::new(), Vec::new());
        for route in self.pd.scan_regions("", "", 0).await? {
            let peers = &route.region.peers;
            let are_voters = peers.iter().all(|peer| peer.role() == PeerRole::Voter);
            ensure!(are_voters && route.pending_peers.is_empty(), "a Region changes: {route:?}");
            ensure!(route.region.start_key == end_key, "PD lacks the Region before {route:?}");
            end_key = route.region.end_key.to_vec();
            regions.push(PlacedRegion {
                start_key: route.region.start_key.to_vec(),
                stores: peers.iter().map(|peer| self.index_of(peer.store_id)).collect::<Result<_>>()?,
                leader: Some(self.index_of(route.leader.context("no leader")?.store_id)?),
            });
        }
        Ok(regions)
    }

    async fn regions_of_stores(&self) -> Result<Vec<PlacedRegion>> {
        let mut regions: BTreeMap<(Vec<u8>, u64), PlacedRegion> = BTreeMap::new();
        // A store exits once it is a tombstone.
        let running = self.cluster.stores().iter().enumerate().filter(|(_, s)| s.process().is_running());
        for (index, store) in running {
            for held in store.held_regions().await? {
                let start_key = hex::decode(&held.start_key)?;
                let new = || PlacedRegion { start_key: start_key.clone(), ..PlacedRegion::default() };
                let region = regions.entry((start_key.clone(), held.id)).or_insert_with(new);
                region.stores.insert(index);
                region.leader = region.leader.or((held.role == "Leader").then_some(index));
            }
        }
        Ok(regions.into_values().collect())
    }

    /// Stops the writers, and reads their values through a client and from each replica.
    async fn passed(self) -> Result<()> {
        let book = self.writers.stop().await?;
        book.check_through_client(&self.cluster.endpoints()).await?;
        let serving = self.pd.get_all_stores(false).await?;
        let serves = |store: &&Store| serving.iter().any(|known| known.address == store.address());
        book.check_on_stores(self.cluster.stores().iter().filter(serves), TIMEOUT).await?;
        self.cluster.passed()
    }
}
