//! User actions for the planner, on a real group with real stores. Manual operators are executed and
//! recorded. Weights, limits and schedulers survive a change of leader, pauses do not. A forecast says what a
//! removal moves.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hyper::{Method, StatusCode};
use proto::pdpb::StoreStats;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually, http};
use tests::membership::under_one_leader;
use tests::writes::{WritePlan, Writers};
use tokio::task::JoinSet;

/// Enough for a snapshot, three elections and a split on a busy machine.
const LONG: Duration = TIMEOUT.saturating_mul(2);

const DEFAULT_SCHEDULERS: [&str; 5] = [
    "balance-hot-region-scheduler",
    "balance-leader-scheduler",
    "balance-region-scheduler",
    "evict-slow-store-scheduler",
    "evict-stopping-store-scheduler",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_by_hand_are_carried_out() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 5)).await?;
    let url = cluster.members()[0].client_url();
    let region = replicated_region(&url).await?;
    let id = region["id"].as_u64().context("an id")?;
    let (leader, followers) = (leader_of(&region), followers_of(&region));
    let free = free_store(&url, &region, &[]).await?;

    // Transfers the leader of the Region.
    http::add_operator(
        &url,
        &json!({"name": "transfer-leader", "region_id": id, "to_store_id": followers[0]}),
    )
    .await?;
    let status = ended(&url, id).await?;
    let known = format!("admin-transfer-leader {{transfer leader: store {leader} to {}}}", followers[0]);
    ensure!(status.starts_with("status: SUCCESS") && status.contains(&known), "{status}");
    ensure!(status.ends_with(" finished"), "{status}");
    ensure!(leader_of(&region_of(&url, id).await?) == followers[0], "another peer became leader");

    // Moves the peer on the leader's store.
    let from = followers[0];
    http::add_operator(
        &url,
        &json!({"name": "transfer-peer", "region_id": id, "from_store_id": from, "to_store_id": free}),
    )
    .await?;
    let status = ended(&url, id).await?;
    ensure!(status.contains(&format!("admin-move-peer {{mv peer: store [{from}] to [{free}]}}")), "{status}");
    ensure!(status.starts_with("status: SUCCESS"), "{status}");
    let moved = region_of(&url, id).await?;
    let stores = stores_of(&moved);
    ensure!(stores.contains(&free) && !stores.contains(&from) && stores.len() == 3, "{moved}");

    // Moves all replicas but one at once. One of the new replicas becomes leader.
    let last = free_store(&url, &moved, &[from]).await?;
    let targets = [stores[0], from, last];
    http::add_operator(
        &url,
        &json!({
            "name": "transfer-region", "region_id": id, "to_store_ids": targets,
            "peer_roles": ["voter", "leader", "follower"],
        }),
    )
    .await?;
    let status = ended(&url, id).await?;
    ensure!(status.starts_with("status: SUCCESS, operator: admin-move-region {mv peer: store ["), "{status}");
    let moved = region_of(&url, id).await?;
    let mut stores = stores_of(&moved);
    stores.sort_unstable();
    let mut wanted = targets.to_vec();
    wanted.sort_unstable();
    ensure!(stores == wanted && leader_of(&moved) == from, "{moved}");

    // The balance schedulers would add their own records.
    for name in ["balance-leader-scheduler", "balance-region-scheduler"] {
        http::delete(&format!("{url}/pd/api/v1/schedulers/{name}")).await?;
    }
    // A split key that no data has still creates two Regions.
    http::add_operator(
        &url,
        &json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": ["6D"]}),
    )
    .await?;
    eventually("two regions", LONG, async || {
        let regions = http::get_json(&format!("{url}/pd/api/v1/regions")).await?;
        ensure!(regions["count"] == 2, "{} regions", regions["count"]);
        Ok(())
    })
    .await?;
    // PD may receive the heartbeat of the new Region before that of the old one, which ends the operator.
    eventually("its record", LONG, async || {
        let records = http::get_json(&format!("{url}/pd/api/v1/operators/records?from=0")).await?;
        let newest = records[0].as_str().context("a record")?;
        ensure!(
            newest.contains("use policy USEKEY and keys [6D]") && newest.contains("duration:"),
            "{records}"
        );
        Ok(())
    })
    .await?;

    // More keys than a store splits at a time. The operator is finished only after all splits.
    let keys: Vec<String> = (0x70..0x70 + 25).map(|key| format!("{key:02X}")).collect();
    http::add_operator(
        &url,
        &json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": keys}),
    )
    .await?;
    let status = ended(&url, id).await?;
    ensure!(status.starts_with("status: SUCCESS"), "{status}");
    eventually("a region for each key", LONG, async || {
        let regions = http::get_json(&format!("{url}/pd/api/v1/regions")).await?;
        ensure!(regions["count"] == 2 + 25, "{} regions", regions["count"]);
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_merge_by_hand_and_by_themselves_and_keep_every_key() -> Result<()> {
    let mut setup = Setup::of_a_test(1, 4);
    // PD has to know the sizes of the Regions.
    setup.store_toml.push_str("pd-heartbeat-tick-interval = \"1s\"\n");
    let cluster = Cluster::start(setup).await?;
    let url = cluster.members()[0].client_url();
    let id = replicated_region(&url).await?["id"].as_u64().context("an id")?;
    // The balance schedulers would add their own records, and hot Regions would not merge.
    for name in ["balance-leader-scheduler", "balance-region-scheduler", "balance-hot-region-scheduler"] {
        http::delete(&format!("{url}/pd/api/v1/schedulers/{name}")).await?;
    }
    let plan = WritePlan { writers: 2, keys_each: 20, value_size: 64 };
    let writers = Writers::start(&cluster.endpoints(), plan).await?;
    writers.go_on(100).await?;
    let keys = ["writer-00", "writer-00/000010", "writer-01", "writer-01/000010"].map(hex::encode_upper);
    http::add_operator(
        &url,
        &json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": keys}),
    )
    .await?;
    let regions = regions_left(&url, 5).await?;

    // The first Region with keys merges into the next one, while both are written.
    let starts_at = |key: &Value| regions.iter().find(|region| region["start_key"] == *key);
    let source = starts_at(&json!(keys[0])).context("the source")?;
    let target = starts_at(&source["end_key"]).context("the target")?;
    http::add_operator(
        &url,
        &json!({"name": "merge-region", "source_region_id": source["id"], "target_region_id": target["id"]}),
    )
    .await?;
    let status = ended(&url, target["id"].as_u64().context("an id")?).await?;
    let known = format!("admin-merge-region {{merge: region {} to {}}}", source["id"], target["id"]);
    ensure!(status.starts_with("status: SUCCESS") && status.contains(&known), "{status}");
    let merged = region_of(&url, target["id"].as_u64().context("an id")?).await?;
    ensure!(merged["start_key"] == keys[0] && merged["end_key"] == target["end_key"], "{merged}");
    writers.go_on(100).await?;

    // All Regions are small.
    post(&format!("{url}/pd/api/v1/config"), json!({"schedule.split-merge-interval": "1s"})).await?;
    regions_left(&url, 1).await?;
    writers.go_on(100).await?;
    let book = writers.stop().await?;
    book.check_through_client(&cluster.endpoints()).await?;
    book.check_on_stores(cluster.stores(), LONG).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_have_the_words_of_the_tools_and_change_nothing() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    let url = cluster.members()[0].client_url();
    let region = replicated_region(&url).await?;
    let (id, follower) = (region["id"].as_u64().context("an id")?, followers_of(&region)[0]);
    let operators = "/pd/api/v1/operators";
    let cases = [
        (
            operators,
            json!({"name": "transfer-leader", "region_id": id, "to_store_id": 99}),
            500,
            "region has no voter in store 99",
        ),
        (
            operators,
            json!({"name": "transfer-leader", "region_id": 9999, "to_store_id": 1}),
            500,
            "[PD:region:ErrRegionNotFound]region 9999 not found",
        ),
        (
            operators,
            json!({"name": "add-peer", "region_id": id, "store_id": follower}),
            500,
            "region already has peer in store",
        ),
        (
            operators,
            json!({"name": "add-peer", "region_id": id, "store_id": 99}),
            500,
            "[PD:core:ErrStoreNotFound]store 99 not found",
        ),
        (
            operators,
            json!({"name": "remove-peer", "region_id": id, "store_id": 99}),
            500,
            "region has no peer in store 99",
        ),
        (operators, json!({"name": "split-region", "region_id": id, "policy": "bogus"}), 500, "bogus"),
        (
            operators,
            json!({"name": "transfer-region", "region_id": id, "to_store_ids": [1, 2]}),
            500,
            "without peer role",
        ),
        (
            operators,
            json!({"name": "merge-region", "source_region_id": id, "target_region_id": id}),
            500,
            "two regions are not adjacent",
        ),
        (operators, json!({"name": "grow", "region_id": id}), 400, "unknown operator"),
        (
            operators,
            json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": vec!["6D"; 1_025]}),
            400,
            "1025 split keys, at most 1024 at a time",
        ),
        (
            operators,
            json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": ["6D".repeat(70_000)]}),
            400,
            "at most 65536 together",
        ),
        (operators, json!([1]), 400, "json"),
        (
            "/pd/api/v1/schedulers",
            json!({"name": "adjacent-region-scheduler"}),
            400,
            "balance-leader-scheduler",
        ),
        ("/pd/api/v1/schedulers", json!({"name": "evict-leader-scheduler"}), 400, "missing store id"),
        (
            "/pd/api/v1/schedulers",
            json!({"name": "evict-leader-scheduler", "store_id": 99}),
            404,
            "store 99 not found",
        ),
        ("/pd/api/v1/schedulers", json!({"name": "balance-leader-scheduler"}), 400, "scheduler existed"),
        ("/pd/api/v1/schedulers/balance-leader-scheduler", json!({"delay": -1}), 400, "delay"),
        ("/pd/api/v1/schedulers/bogus", json!({"delay": 1}), 500, "scheduler not found"),
        ("/pd/api/v1/checker/bogus", json!({"delay": 1}), 404, "learner, merge, replica, rule, split"),
        ("/pd/api/v1/checker/rule", json!({}), 400, "missing pause time"),
        ("/pd/api/v1/store/99/limit", json!({"rate": 1}), 404, "store 99 not found"),
        ("/pd/api/v1/store/x/limit", json!({"rate": 1}), 400, "invalid syntax"),
        ("/pd/api/v1/stores/limit", json!({"rate": 0}), 400, "larger than 0"),
        ("/pd/api/v1/stores/limit?ttlSecond=-5", json!({"rate": 9}), 400, "ttlSecond"),
        ("/pd/api/v1/store/99/weight", json!({"leader": 1, "region": 1}), 404, "store 99 not found"),
        ("/pd/api/v1/store/1/weight", json!({"leader": 1}), 400, "region weight unset"),
        (
            "/pd/api/v1/scheduler-config/balance-leader-scheduler/config",
            json!({"batch": 0}),
            400,
            "between 1 and 100",
        ),
        (
            "/pd/api/v1/scheduler-config/evict-slow-store-scheduler/config",
            json!({"recovery-duration": -1}),
            400,
            "recovery-duration should be",
        ),
        (
            "/pd/api/v1/schedulers",
            json!({"name": "scatter-range-scheduler", "start_key": "b", "end_key": "a", "range_name": "x"}),
            400,
            "does not lie before end key",
        ),
        (
            "/pd/api/v1/schedulers",
            json!({"name": "balance-range-scheduler", "start-key": "", "end-key": "", "rule": "x"}),
            400,
            "engine is missing",
        ),
    ];
    let before = shown(&url).await?;
    for (path, body, status, words) in cases {
        let (found, _, text) = http::send(Method::POST, &format!("{url}{path}"), &body.to_string()).await?;
        let text = String::from_utf8_lossy(&text);
        ensure!(found.as_u16() == status && text.contains(words), "{path} {body}: {found} {text}");
    }
    for path in
        ["/pd/api/v1/operators/x", "/pd/api/v1/operators/records?from=x", "/pd/api/v1/schedulers?status=x"]
    {
        let (found, text) = http::request(Method::GET, &format!("{url}{path}")).await?;
        ensure!(found == StatusCode::BAD_REQUEST, "{path}: {found} {}", String::from_utf8_lossy(&text));
    }
    ensure!(shown(&url).await? == before, "a refusal changed something");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_several_who_switch_a_scheduler_at_once_one_did_it() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    let url = cluster.members()[0].client_url();
    replicated_region(&url).await?;
    let all = format!("{url}/pd/api/v1/schedulers");
    let one = format!("{all}/balance-region-scheduler");
    let name = json!({"name": "balance-region-scheduler"}).to_string();
    for _ in 0..5 {
        let statuses = at_once(Method::DELETE, &one, "").await?;
        let removed = statuses.iter().filter(|status| **status == 200).count();
        ensure!(removed == 1 && statuses.iter().all(|s| matches!(s, 200 | 404)), "{statuses:?}");
        let statuses = at_once(Method::POST, &all, &name).await?;
        let created = statuses.iter().filter(|status| **status == 200).count();
        ensure!(created == 1 && statuses.iter().all(|s| matches!(s, 200 | 400)), "{statuses:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_moves_what_its_forecast_says() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 4)).await?;
    let url = cluster.members()[0].client_url();
    let region = replicated_region(&url).await?;
    let (id, store) = (region["id"].as_u64().context("an id")?, followers_of(&region)[0]);
    let free = free_store(&url, &region, &[]).await?;
    let after = |change: &str| format!("{url}/pd/api/v2/forecast?{change}");
    // The free store may not have sent its first heartbeat yet.
    let forecast = eventually("a place for the replica", LONG, async || {
        let forecast = http::get_json(&after(&format!("drain={store}"))).await?;
        ensure!(forecast["moves"] == 1 && forecast["unplaced"] == 0, "{forecast}");
        Ok(forecast)
    })
    .await?;
    let stores = forecast["stores"].as_array().context("stores")?;
    let holders = stores.iter().filter(|store| store["after"]["replicas"] == 1);
    let holders: Vec<u64> = holders.filter_map(|store| store["store"].as_u64()).collect();
    ensure!(holders.len() == 3 && holders.contains(&free) && !holders.contains(&store), "{forecast}");
    let shown =
        Command::new(binaries::pd_ctl()?).args(["-u", &url, "plan", "drain", &store.to_string()]).output()?;
    let text = String::from_utf8_lossy(&shown.stdout);
    ensure!(shown.status.success() && text.starts_with("1 replica with "), "{shown:?}");

    let more = http::get_json(&after("set=max-replicas=5")).await?;
    ensure!(more["moves"] == 1 && more["named"][0]["region"] == id, "there are only four stores: {more}");
    let rule = json!([{"action": "add", "group_id": "pd", "id": "default", "role": "voter", "count": 4}]);
    let batch = format!("{url}/pd/api/v1/config/rules/batch?dry-run=1");
    let (status, text) = http::by_leader(Method::POST, &batch, &rule.to_string()).await?;
    let tried: Value = serde_json::from_str(&text).with_context(|| format!("{status} {text}"))?;
    ensure!(tried["moves"] == 1 && tried["unplaced"] == 0, "{tried}");
    let rules = http::get_json(&format!("{url}/pd/api/v1/config/rules")).await?;
    ensure!(rules[0]["count"] == 3, "the rule was only tried out: {rules}");
    for (change, field) in [("drain=99", "drain"), ("set=max-replicas=x", "set"), ("labels=a=b", "labels")] {
        let (status, body) = http::request(Method::GET, &after(change)).await?;
        let error: Value = serde_json::from_slice(&body)?;
        ensure!(status == StatusCode::BAD_REQUEST && error["field"] == field, "{change}: {status} {error}");
    }

    http::delete(&format!("{url}/pd/api/v1/store/{store}")).await?;
    eventually("the replicas are where the forecast has them", LONG, async || {
        let mut stores = stores_of(&region_of(&url, id).await?);
        stores.sort_unstable();
        ensure!(stores == holders, "{stores:?}, not {holders:?}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_a_store_are_removed_with_it() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 4)).await?;
    let url = cluster.members()[0].client_url();
    let region = replicated_region(&url).await?;
    let store = followers_of(&region)[0];
    let on = |path: &str| format!("{url}/pd/api/v1/{path}");
    // The removal of the store must ignore this limit. Otherwise it would take hours.
    post(&on(&format!("store/{store}/limit")), json!({"rate": 0.01})).await?;
    post(&on(&format!("store/{store}/weight")), json!({"leader": 2, "region": 0.5})).await?;
    let limits = async || {
        let schedule = http::get_json(&on("config/schedule")).await?;
        Ok::<_, anyhow::Error>(schedule["store-limit"].clone())
    };
    ensure!(limits().await?[store.to_string()]["add-peer"] == 0.01, "{}", limits().await?);
    http::delete(&on(&format!("store/{store}"))).await?;
    eventually("the store is a tombstone", LONG, async || {
        let state = http::get_json(&on(&format!("store/{store}"))).await?["store"]["state_name"].clone();
        ensure!(state == "Tombstone", "{state}");
        Ok(())
    })
    .await?;
    ensure!(limits().await?.get(store.to_string()).is_none(), "{}", limits().await?);
    let status = http::get_json(&on(&format!("store/{store}"))).await?["status"].clone();
    ensure!(status["leader_weight"] == 1, "{status}");
    for (what, body) in [
        ("limit", json!({"rate": 1})),
        ("weight", json!({"leader": 1, "region": 1})),
        ("label", json!({"zone": "z1"})),
    ] {
        let path = on(&format!("store/{store}/{what}"));
        let (status, _, text) = http::send(Method::POST, &path, &body.to_string()).await?;
        let text = String::from_utf8_lossy(&text);
        ensure!(status == StatusCode::GONE && text.contains("has been removed"), "{what}: {status} {text}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_outlive_the_leader_and_pauses_do_not() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    cluster.wait_for_pd_leader().await?;
    let other = cluster.members()[0].client_url();
    let region = replicated_region(&other).await?;
    let store = leader_of(&region);
    let on = |path: &str| format!("{other}/pd/api/v1/{path}");

    post(&on(&format!("store/{store}/weight")), json!({"leader": 2, "region": 0.5})).await?;
    post(&on("stores/limit"), json!({"rate": 30})).await?;
    post(&on(&format!("store/{store}/limit")), json!({"rate": 20, "type": "add-peer"})).await?;
    post(&on("scheduler-config/balance-leader-scheduler/config"), json!({"batch": 9})).await?;
    post(&on("scheduler-config/evict-slow-store-scheduler/config"), json!({"recovery-duration": 77})).await?;
    http::delete(&on("schedulers/balance-region-scheduler")).await?;
    check_kept(&other, store).await?;
    // Only the leader knows pauses. They are not replicated.
    let leader = under_one_leader(&cluster, async |leader| {
        post(&on("schedulers/balance-leader-scheduler"), json!({"delay": 600})).await?;
        post(&on("checker/rule"), json!({"delay": 600})).await?;
        let paused = http::get_json(&on("schedulers?status=paused&timestamp=true")).await?;
        ensure!(
            paused[0]["name"] == "balance-leader-scheduler" && paused[0]["resume_at"].is_string(),
            "{paused}"
        );
        ensure!(http::get_json(&on("checker/rule")).await? == json!({"paused": true}));
        Ok(leader)
    })
    .await?;

    cluster.member(leader).kill()?;
    let second = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[second].client_url();
    check_kept(&url, store).await?;
    ensure!(http::get_json(&format!("{url}/pd/api/v1/schedulers?status=paused")).await? == json!([]));
    ensure!(http::get_json(&format!("{url}/pd/api/v1/checker/rule")).await? == json!({"paused": false}));
    let doing =
        http::get_json(&format!("{url}/pd/api/v1/schedulers/diagnostic/balance-region-scheduler")).await?;
    ensure!(doing["status"] == "disabled", "{doing}");
    post(&format!("{url}/pd/api/v1/schedulers"), json!({"name": "balance-region-scheduler"})).await?;
    let names = http::get_json(&format!("{url}/pd/api/v1/schedulers")).await?;
    ensure!(names == json!(DEFAULT_SCHEDULERS), "{names}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_gather_where_they_are_granted_and_leave_a_slow_store() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    let url = cluster.members()[0].client_url();
    let region = replicated_region(&url).await?;
    let (id, store) = (region["id"].as_u64().context("an id")?, followers_of(&region)[0]);
    let on = |path: &str| format!("{url}/pd/api/v1/{path}");
    let keys: Vec<String> = (0x61..0x69).map(|key| format!("{key:02X}")).collect();
    http::add_operator(
        &url,
        &json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": keys}),
    )
    .await?;

    post(&on("schedulers"), json!({"name": "grant-leader-scheduler", "store_id": store})).await?;
    eventually("it leads all nine regions", LONG, async || {
        let led = led_by(&url, store).await?;
        ensure!(led == 9, "{led} regions");
        Ok(())
    })
    .await?;
    http::delete(&on(&format!("schedulers/grant-leader-scheduler-{store}"))).await?;

    // The store itself is not slow, so the test reports it in its name.
    let client = cluster.client().await?;
    eventually("it leads nothing", LONG, async || {
        client.store_heartbeat(StoreStats { store_id: store, slow_score: 100, ..Default::default() }).await?;
        let led = led_by(&url, store).await?;
        ensure!(led == 0, "{led} regions");
        Ok(())
    })
    .await?;
    let settings = http::get_json(&on("scheduler-config/evict-slow-store-scheduler/list")).await?;
    ensure!(settings["evict-stores"] == json!([store]), "{settings}");
    post(&on("scheduler-config/evict-slow-store-scheduler/config"), json!({"recovery-duration": 0})).await?;
    eventually("it leads again", LONG, async || {
        ensure!(led_by(&url, store).await? > 0);
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedulers_are_added_configured_and_removed_online() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let first = cluster.members()[leader].client_url();
    let store = leader_of(&replicated_region(&first).await?);
    let on = |path: &str| format!("{first}/pd/api/v1/{path}");
    // Otherwise the jobs would be over at once.
    post(&on("config"), json!({"halt-scheduling": "true"})).await?;
    let range =
        json!({"name": "scatter-range-scheduler", "start_key": "a", "end_key": "b%FF", "range_name": "t1"});
    let job = |alias: &str| {
        json!({
            "name": "balance-range-scheduler", "engine": "tikv", "rule": "leader-scatter", "alias": alias,
            "start-key": "", "end-key": "",
        })
    };
    for scheduler in [
        json!({"name": "balance-witness-scheduler"}),
        json!({"name": "evict-slow-trend-scheduler"}),
        json!({"name": "grant-leader-scheduler", "store_id": store}),
        json!({"name": "label-scheduler"}),
        json!({
            "name": "grant-hot-region-scheduler", "store-leader-id": store.to_string(),
            "store-id": store.to_string(),
        }),
        json!({"name": "random-merge-scheduler"}),
        json!({"name": "shuffle-hot-region-scheduler", "limit": 2}),
        json!({"name": "shuffle-leader-scheduler"}),
        json!({"name": "shuffle-region-scheduler"}),
        json!({"name": "split-bucket-scheduler", "degree": 5}),
        range,
        job("one"),
    ] {
        post(&on("schedulers"), scheduler).await?;
    }
    let (status, text) = http::by_leader(
        Method::PUT,
        &on("scheduler-config/balance-range-scheduler/job"),
        &job("two").to_string(),
    )
    .await?;
    ensure!(status == StatusCode::OK, "{status} {text}");
    post(&on("scheduler-config/shuffle-region-scheduler/roles"), json!(["follower"])).await?;
    post(&on("scheduler-config/evict-slow-trend-scheduler/config"), json!({"recovery-duration": 60})).await?;
    post(&on("scheduler-config/balance-witness-scheduler/config"), json!({"batch": 7})).await?;
    let label = json!({"action": "set", "type": "reject-leader", "label-key": "zone", "label-value": "z9"});
    post(&on("config/label-property"), label).await?;

    check_set(&first, store).await?;
    cluster.member(leader).kill()?;
    let second = cluster.wait_for_pd_leader().await?;
    let url = cluster.members()[second].client_url();
    check_set(&url, store).await?;

    let on = |path: &str| format!("{url}/pd/api/v1/{path}");
    http::delete(&on("scheduler-config/balance-range-scheduler/job?job-id=2")).await?;
    let jobs = http::get_json(&on("scheduler-config/balance-range-scheduler/list")).await?;
    ensure!(jobs[1]["status"] == "cancelled" && jobs[0]["status"] == "pending", "{jobs}");
    let all = http::get_json(&on("schedulers")).await?;
    for name in all.as_array().context("names")?.iter().filter_map(Value::as_str) {
        if !DEFAULT_SCHEDULERS.contains(&name) {
            http::delete(&on(&format!("schedulers/{name}"))).await?;
        }
    }
    let left = http::get_json(&on("schedulers")).await?;
    ensure!(left == json!(DEFAULT_SCHEDULERS), "{left}");
    cluster.passed()
}

/// Checks the schedulers that the test has added, and their settings.
async fn check_set(url: &str, store: u64) -> Result<()> {
    let get = async |path: &str| http::get_json(&format!("{url}/pd/api/v1/{path}")).await;
    let names = get("schedulers").await?;
    ensure!(names.as_array().context("names")?.len() == DEFAULT_SCHEDULERS.len() + 12, "{names}");
    let settings = get("scheduler-config").await?;
    let expected = [
        ("/scatter-range-scheduler-t1", json!({"range-name": "t1", "start-key": "61", "end-key": "62FF"})),
        ("/shuffle-region-scheduler/roles", json!(["follower"])),
        ("/shuffle-hot-region-scheduler/limit", json!(2)),
        ("/split-bucket-scheduler", json!({"degree": 5, "split-limit": 10})),
        ("/grant-hot-region-scheduler/store-leader-id", json!(store)),
        ("/evict-slow-trend-scheduler/recovery-duration", json!(60)),
        ("/balance-range-scheduler/1/alias", json!("two")),
        ("/balance-range-scheduler/1/status", json!("pending")),
    ];
    for (at, value) in expected {
        ensure!(settings.pointer(at) == Some(&value), "{at}: {settings}");
    }
    let witnesses = get("scheduler-config/balance-witness-scheduler/list").await?;
    ensure!(witnesses["batch"] == 7, "{witnesses}");
    let granted = get("scheduler-config/grant-leader-scheduler/list").await?;
    ensure!(granted["store-id-ranges"].get(store.to_string()).is_some(), "{granted}");
    ensure!(get("config/label-property").await?["reject-leader"][0]["value"] == "z9");
    Ok(())
}

/// Number of Regions that the store leads.
async fn led_by(url: &str, store: u64) -> Result<u64> {
    let store = http::get_json(&format!("{url}/pd/api/v1/store/{store}")).await?;
    Ok(store["status"]["leader_count"].as_u64().unwrap_or_default())
}

async fn check_kept(url: &str, store: u64) -> Result<()> {
    let get = async |path: &str| http::get_json(&format!("{url}/pd/api/v1/{path}")).await;
    let status = get(&format!("store/{store}")).await?["status"].clone();
    ensure!(status["leader_weight"] == 2 && status["region_weight"] == 0.5, "{status}");
    let limits = get("stores/limit").await?;
    ensure!(limits[store.to_string()] == json!({"add-peer": 20, "remove-peer": 30}), "{limits}");
    let others = limits.as_object().context("limits")?.iter().filter(|(id, _)| **id != store.to_string());
    for (id, limit) in others {
        ensure!(*limit == json!({"add-peer": 30, "remove-peer": 30}), "store {id}: {limit}");
    }
    let all = DEFAULT_SCHEDULERS.into_iter().filter(|name| *name != "balance-region-scheduler");
    ensure!(get("schedulers").await? == json!(all.collect::<Vec<_>>()));
    ensure!(get("schedulers?status=disabled").await? == json!(["balance-region-scheduler"]));
    let settings = get("scheduler-config/balance-leader-scheduler/list").await?;
    ensure!(settings["batch"] == 9, "{settings}");
    let settings = get("scheduler-config/evict-slow-store-scheduler/list").await?;
    ensure!(settings["recovery-duration"] == 77, "{settings}");
    Ok(())
}

/// Sends six requests at the same time and returns their statuses.
async fn at_once(method: Method, url: &str, body: &str) -> Result<Vec<u16>> {
    let mut all = JoinSet::new();
    for _ in 0..6 {
        let (method, url, body) = (method.clone(), url.to_owned(), body.to_owned());
        all.spawn(async move { Ok(http::send(method, &url, &body).await?.0.as_u16()) });
    }
    all.join_all().await.into_iter().collect()
}

/// Reads everything that the requests can change.
async fn shown(url: &str) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for path in [
        "operators",
        "schedulers",
        "schedulers?status=paused",
        "checker/rule",
        "stores/limit",
        "scheduler-config",
        "config/schedule",
        "store/1",
    ] {
        let mut value = http::get_json(&format!("{url}/pd/api/v1/{path}")).await?;
        if path == "store/1" {
            value = json!([value["status"]["leader_weight"], value["status"]["region_weight"]]);
        }
        all.push(value);
    }
    Ok(all)
}

async fn post(url: &str, body: Value) -> Result<()> {
    let (status, text) = http::by_leader(Method::POST, url, &body.to_string()).await?;
    ensure!(status == StatusCode::OK, "{url} {body}: {status} {text}");
    Ok(())
}

/// Waits until the Region's operator has ended. Returns its status.
async fn ended(url: &str, id: u64) -> Result<String> {
    eventually("the operator is over", LONG, async || {
        let status = http::get_json(&format!("{url}/pd/api/v1/operators/{id}")).await?;
        let status = status.as_str().context("a text")?.to_owned();
        ensure!(!status.starts_with("status: RUNNING"), "{status}");
        Ok(status)
    })
    .await
}

/// Waits until the first Region has three voters and no operator runs.
async fn replicated_region(url: &str) -> Result<Value> {
    eventually("a region with three voters", LONG, async || {
        let regions = http::get_json(&format!("{url}/pd/api/v1/regions")).await?;
        let region = regions["regions"][0].clone();
        let running = http::get_json(&format!("{url}/pd/api/v1/operators")).await?;
        ensure!(stores_of(&region).len() == 3 && running == json!([]), "{region} {running}");
        ensure!(region["pending_peers"].is_null() && region["leader"]["store_id"].is_u64(), "{region}");
        Ok(region)
    })
    .await
}

/// Waits until there are `count` Regions, each with a leader and without pending peers, and returns them.
async fn regions_left(url: &str, count: usize) -> Result<Vec<Value>> {
    eventually(&format!("{count} regions"), LONG, async || {
        let regions = http::get_json(&format!("{url}/pd/api/v1/regions")).await?;
        let regions = regions["regions"].as_array().context("regions")?;
        ensure!(regions.len() == count, "{} regions", regions.len());
        for region in regions {
            ensure!(region["pending_peers"].is_null() && leader_of(region) != 0, "{region}");
        }
        Ok(regions.clone())
    })
    .await
}

async fn region_of(url: &str, id: u64) -> Result<Value> {
    http::get_json(&format!("{url}/pd/api/v1/region/id/{id}")).await
}

/// Returns a store that has no peer of the Region and is not in `but`.
async fn free_store(url: &str, region: &Value, but: &[u64]) -> Result<u64> {
    let stores = http::get_json(&format!("{url}/pd/api/v1/stores")).await?;
    let ids = stores["stores"].as_array().context("stores")?.iter().filter_map(|s| s["store"]["id"].as_u64());
    let held = stores_of(region);
    ids.into_iter().find(|id| !held.contains(id) && !but.contains(id)).context("a store without the region")
}

fn leader_of(region: &Value) -> u64 {
    region["leader"]["store_id"].as_u64().unwrap_or_default()
}

fn stores_of(region: &Value) -> Vec<u64> {
    let peers = region["peers"].as_array().map(Vec::as_slice).unwrap_or_default();
    peers.iter().filter_map(|peer| peer["store_id"].as_u64()).collect()
}

fn followers_of(region: &Value) -> Vec<u64> {
    let leader = leader_of(region);
    stores_of(region).into_iter().filter(|store| *store != leader).collect()
}
