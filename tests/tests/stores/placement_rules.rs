//! Placement rules, label rules and affinity groups with real stores: PD moves replicas and splits Regions as
//! they ask, rejects bad ones, and keeps them when its leader changes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use hyper::Method;
use pd_client::Client;
use proto::metapb::PeerRole;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};

/// Labels of the stores. The fourth one gets replicas only by rules that name its engine.
const LABELS: [&str; 4] = ["disk=ssd", "disk=ssd", "disk=hdd", "engine=tiflash"];

async fn start() -> Result<Cluster> {
    // The stores have raw keys. Otherwise PD requires the encoding of TiDB.
    let pd_toml = "[pd-server]\nkey-type = 'raw'\n".to_owned();
    let mut cluster = Cluster::prepare(Setup { pd_toml, ..Setup::of_a_test(3, LABELS.len()) })?;
    for (store, labels) in cluster.stores_mut().iter_mut().zip(LABELS) {
        store.process_mut().start_mut().arguments.extend(["--labels".to_owned(), labels.to_owned()]);
    }
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    // The first store gets the first Region. Without rules, a replica may stay on a store of any engine.
    cluster.store(0).start()?;
    cluster.wait_for_stores_up(1).await?;
    cluster.start_stores()?;
    cluster.wait_for_stores_up(LABELS.len()).await?;
    Ok(cluster)
}

/// Sends a change of rules to a member. Returns status and response.
async fn change(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Result<(u16, String)> {
    ask(cluster, method, &format!("v1/config/{path}"), body).await
}

/// Sends a request to a member. Returns status and response.
async fn ask(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Result<(u16, String)> {
    let running = cluster.members().iter().find(|member| member.process().is_running());
    let url = format!("{}/pd/api/{path}", running.context("no member runs")?.client_url());
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, text) = http::by_leader(method, &url, &body).await?;
    Ok((status.as_u16(), text))
}

async fn accepted(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Result<()> {
    done(cluster, method, &format!("v1/config/{path}"), body).await?;
    Ok(())
}

/// Sends a request that must succeed. Returns the response.
async fn done(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Result<String> {
    let (status, text) = ask(cluster, method, path, body).await?;
    ensure!(status == 200, "{path}: {status} {text}");
    Ok(text)
}

async fn rules(cluster: &Cluster) -> Result<Value> {
    let (status, text) = change(cluster, Method::GET, "rules", &Value::Null).await?;
    ensure!(status == 200, "{status} {text}");
    Ok(serde_json::from_str(&text)?)
}

/// Waits until the Region of a key has these voters and learners. Stores are given by their place in
/// [`LABELS`].
async fn placed(
    cluster: &Cluster,
    pd: &Client,
    key: &str,
    voters: &[usize],
    learners: &[usize],
) -> Result<()> {
    let ids: BTreeMap<String, u64> =
        pd.get_all_stores(true).await?.into_iter().map(|store| (store.address, store.id)).collect();
    let on = |places: &[usize]| -> Result<BTreeSet<u64>> {
        let id =
            |place: &usize| ids.get(&cluster.stores()[*place].address()).copied().context("no such store");
        places.iter().map(id).collect()
    };
    let (voters, learners) = (on(voters)?, on(learners)?);
    eventually(&format!("voters {voters:?} and learners {learners:?} of {key:?}"), TIMEOUT, async || {
        let region = pd.get_region(key.to_owned()).await?.context("no Region")?.region;
        let of = |role: PeerRole| -> BTreeSet<u64> {
            region.peers.iter().filter(|peer| peer.role() == role).map(|peer| peer.store_id).collect()
        };
        let is_placed = of(PeerRole::Voter) == voters && of(PeerRole::Learner) == learners;
        ensure!(is_placed && region.peers.len() == voters.len() + learners.len(), "{region:?}");
        Ok(())
    })
    .await
}

fn tiflash() -> Value {
    json!({"group_id": "tiflash", "id": "all", "role": "learner", "count": 1,
        "label_constraints": [{"key": "engine", "op": "in", "values": ["tiflash"]}]})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_follow_the_rules_also_after_a_change_of_the_leader() -> Result<()> {
    let mut cluster = start().await?;
    let pd = cluster.client().await?;
    placed(&cluster, &pd, "", &[0, 1, 2], &[]).await?;

    accepted(&cluster, Method::POST, "rule", &tiflash()).await?;
    placed(&cluster, &pd, "", &[0, 1, 2], &[3]).await?;

    // The keys from "m" on need two replicas on fast disks, and nothing else.
    let fast = json!([{"group_id": "fast", "group_index": 10, "group_override": true, "rules": [
        {"id": "m", "start_key": "6d", "end_key": "", "role": "voter", "count": 2,
            "label_constraints": [{"key": "disk", "op": "in", "values": ["ssd"]}]}]}]);
    accepted(&cluster, Method::POST, "placement-rule?partial=true", &fast).await?;
    placed(&cluster, &pd, "n", &[0, 1], &[]).await?;
    placed(&cluster, &pd, "a", &[0, 1, 2], &[3]).await?;

    let before = rules(&cluster).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    cluster.wait_for_pd_leader().await?;
    ensure!(rules(&cluster).await? == before, "the rules were {before}");

    accepted(&cluster, Method::DELETE, "rule/tiflash/all", &Value::Null).await?;
    placed(&cluster, &pd, "a", &[0, 1, 2], &[]).await?;
    placed(&cluster, &pd, "n", &[0, 1], &[]).await?;
    cluster.start_members()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn our_stores_keep_a_full_replica_where_a_witness_is_asked_for() -> Result<()> {
    let cluster = start().await?;
    let pd = cluster.client().await?;
    placed(&cluster, &pd, "", &[0, 1, 2], &[]).await?;
    done(&cluster, Method::POST, "v1/config", &json!({"enable-witness": "true"})).await?;
    let disk = |kind: &str| json!([{"key": "disk", "op": "in", "values": [kind]}]);
    let fast = json!({"group_id": "pd", "id": "default", "role": "voter", "count": 2, "label_constraints": disk("ssd")});
    accepted(&cluster, Method::POST, "rule", &fast).await?;
    placed(&cluster, &pd, "", &[0, 1], &[]).await?;
    let witness = json!({"group_id": "pd", "id": "witness", "role": "voter", "count": 1, "is_witness": true});
    accepted(&cluster, Method::POST, "rule", &witness).await?;
    placed(&cluster, &pd, "", &[0, 1, 2], &[]).await?;
    eventually("PD asks for the switch", TIMEOUT, async || {
        let operators = done(&cluster, Method::GET, "v1/operators", &Value::Null).await?;
        ensure!(operators.contains("fix-witness-peer"), "{operators}");
        Ok(())
    })
    .await?;
    let region = pd.get_region(String::new()).await?.context("no Region")?.region;
    ensure!(region.peers.iter().all(|peer| !peer.is_witness), "{region:?}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn labelled_keys_get_a_region_of_their_own_until_the_label_ends() -> Result<()> {
    let mut cluster = start().await?;
    let pd = cluster.client().await?;
    let rule = |ttl: &str| {
        json!({"id": "br/1", "rule_type": "key-range", "data": [{"start_key": "62", "end_key": "63"}],
            "labels": [{"key": "schedule", "value": "deny", "ttl": ttl}, {"key": "k", "value": "v"}]})
    };
    accepted(&cluster, Method::POST, "region-label/rule", &rule("1h")).await?;
    eventually("a Region from b to c", TIMEOUT, async || {
        let region = pd.get_region("b".to_owned()).await?.context("no Region")?.region;
        ensure!(region.start_key[..] == b"b"[..] && region.end_key[..] == b"c"[..], "{region:?}");
        Ok(())
    })
    .await?;
    let region = pd.get_region("b".to_owned()).await?.context("no Region")?.region;
    let url = format!("{}/pd/api/v1/region/id/{}/label/schedule", cluster.endpoints()[0], region.id);
    let (status, label) = http::by_leader(Method::GET, &url, "").await?;
    ensure!(status == 200 && label.trim() == "\"deny\"", "{status} {label}");

    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    cluster.wait_for_pd_leader().await?;
    let labels = async || -> Result<Value> {
        let (status, text) = change(&cluster, Method::GET, "region-label/rule/br%2F1", &Value::Null).await?;
        ensure!(status == 200, "{status} {text}");
        Ok(serde_json::from_str::<Value>(&text)?["labels"].take())
    };
    let kept = labels().await?;
    ensure!(kept[0]["ttl"] == "1h" && kept[0]["start_at"].is_string(), "{kept}");
    accepted(&cluster, Method::POST, "region-label/rule", &rule("1s")).await?;
    eventually("the end of a label", TIMEOUT, async || {
        let left = labels().await?;
        ensure!(left == json!([{"key": "k", "value": "v"}]), "{left}");
        Ok(())
    })
    .await?;
    cluster.start_members()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_affinity_group_keeps_its_leaders_on_one_store() -> Result<()> {
    const GROUP: &str = "v2/affinity-groups/t";
    let mut cluster = start().await?;
    let pd = cluster.client().await?;
    placed(&cluster, &pd, "", &[0, 1, 2], &[]).await?;
    done(&cluster, Method::POST, "v1/config", &json!({"affinity-schedule-limit": 4})).await?;
    let from_b_to_c =
        json!({"affinity_groups": {"t": {"ranges": [{"start_key": "Yg==", "end_key": "Yw=="}]}}});
    done(&cluster, Method::POST, "v2/affinity-groups?skip_exist_check=true", &from_b_to_c).await?;
    let group = eventually("stores of the group", TIMEOUT, async || {
        let group: Value = serde_json::from_str(&done(&cluster, Method::GET, GROUP, &Value::Null).await?)?;
        let is_whole = group["region_count"] == 1 && group["affinity_region_count"] == 1;
        ensure!(is_whole && group["phase"] == "stable", "{group}");
        Ok(group)
    })
    .await?;
    let voters = group["voter_store_ids"].as_array().context("no voters")?;
    ensure!(voters.len() == 3, "{group}");

    let other = voters.iter().find(|store| **store != group["leader_store_id"]).context("no other store")?;
    let stores = json!({"leader_store_id": other, "voter_store_ids": voters});
    done(&cluster, Method::PUT, GROUP, &stores).await?;
    eventually("a leader on the new store", TIMEOUT, async || {
        let found = pd.get_region("b".to_owned()).await?.context("no Region")?;
        let leader = found.leader.context("no leader")?;
        ensure!(Some(leader.store_id) == other.as_u64(), "{leader:?}");
        Ok(())
    })
    .await?;

    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    cluster.wait_for_pd_leader().await?;
    let kept: Value = serde_json::from_str(&done(&cluster, Method::GET, GROUP, &Value::Null).await?)?;
    ensure!(kept["leader_store_id"] == *other && kept["range_count"] == 1, "{kept}");

    let rule = "region-label/rule/affinity_group%2Ft";
    accepted(&cluster, Method::GET, rule, &Value::Null).await?;
    let (status, text) = ask(&cluster, Method::DELETE, GROUP, &Value::Null).await?;
    ensure!(status == 400 && text.contains("force=true"), "{status} {text}");
    // If this is carried out twice, the second response is an error.
    let all = json!({"remove": [{"id": "t", "ranges": [{"start_key": "Yg==", "end_key": "Yw=="}]}]});
    let (_, removed) = ask(&cluster, Method::PATCH, "v2/affinity-groups", &all).await?;
    let (status, text) = change(&cluster, Method::GET, rule, &Value::Null).await?;
    ensure!(status == 404, "{status} {text} after {removed}");
    done(&cluster, Method::DELETE, &format!("{GROUP}?force=true"), &Value::Null).await?;
    let left = done(&cluster, Method::GET, "v2/affinity-groups", &Value::Null).await?;
    ensure!(serde_json::from_str::<Value>(&left)? == json!({"affinity_groups": {}}), "{left}");
    cluster.start_members()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_that_too_few_stores_match_is_accepted_and_named_everywhere() -> Result<()> {
    let cluster = start().await?;
    let on_hdd = json!([{"key": "disk", "op": "in", "values": ["hdd"]}]);
    let rule =
        json!({"group_id": "t", "id": "hdd", "role": "voter", "count": 2, "label_constraints": on_hdd});
    let named = "placement rule t/hdd needs 2 stores, but has only 1 in service; a new store needs disk=hdd";
    let forecast = done(&cluster, Method::POST, "v1/config/rule?dry-run=1", &rule).await?;
    ensure!(forecast.contains(named), "{forecast}");
    let response = done(&cluster, Method::POST, "v1/config/rule", &rule).await?;
    ensure!(response.contains(&format!("Update rule successfully. Warning: {named}.")), "{response}");
    let regions: Value =
        serde_json::from_str(&done(&cluster, Method::GET, "v1/regions", &Value::Null).await?)?;
    for path in ["v2/health".to_owned(), format!("v2/why/region/{}", regions["regions"][0]["id"])] {
        eventually("the rule is named", TIMEOUT, async || {
            let text = done(&cluster, Method::GET, &path, &Value::Null).await?;
            ensure!(text.contains("rule t/hdd"), "{path}: {text}");
            Ok(())
        })
        .await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_rule_is_refused_and_changes_nothing() -> Result<()> {
    let cluster = start().await?;
    accepted(&cluster, Method::POST, "rule", &tiflash()).await?;
    let before = rules(&cluster).await?;
    let good = json!({"group_id": "t", "id": "good", "role": "learner", "count": 1});
    let with = |field: &str, value: Value| {
        let mut bad = good.clone();
        bad["id"] = json!("bad");
        bad[field] = value;
        bad
    };
    let nowhere = json!([{"key": "disk", "op": "in", "values": ["tape"]}]);
    for (bad, field) in [
        (with("role", json!("boss")), "role"),
        (with("count", json!(0)), "count"),
        (with("start_key", json!("xy")), "start_key"),
        (with("label_constraints", nowhere), "label_constraints"),
    ] {
        let (status, text) = change(&cluster, Method::POST, "rules", &json!([good, bad])).await?;
        ensure!(status == 400 && text.contains("t/bad") && text.contains(field), "{bad}: {status} {text}");
    }
    let (status, text) = change(&cluster, Method::DELETE, "rule/pd/default", &Value::Null).await?;
    ensure!(status == 500 && text.contains("no rule asks for a leader or a voter"), "{status} {text}");
    ensure!(rules(&cluster).await? == before, "a refused rule changed {before}");

    // The default rule follows the configuration, also once it is stored.
    let number = json!({"max-replicas": 1});
    let url = format!("{}/pd/api/v1/config", cluster.endpoints()[0]);
    let (status, text) = http::by_leader(Method::POST, &url, &number.to_string()).await?;
    ensure!(status == 200, "{status} {text}");
    let after = rules(&cluster).await?;
    ensure!(after[0]["id"] == "default" && after[0]["count"] == 1, "{after}");

    // The configuration follows the default rule too.
    let rule = json!({"group_id": "pd", "id": "default", "role": "voter", "count": 2});
    accepted(&cluster, Method::POST, "rule", &rule).await?;
    let replication = done(&cluster, Method::GET, "v1/config/replicate", &Value::Null).await?;
    ensure!(serde_json::from_str::<Value>(&replication)?["max-replicas"] == 2, "{replication}");
    cluster.passed()
}
