//! The test of `pd-server --shadow`. CI runs it with our own server in the place of tikv/pd, and
//! `make test-real` with the real one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use pd_client::old_group::OldGroup;
use prost::Message;
use proto::metapb::Store;
use proto::pdpb::GetMembersRequest;
use proto::pdpb::pd_client::PdClient;
use serde_json::Value;
use testkit::cluster::{Cluster, Process, Setup, Start, TIMEOUT, binaries, eventually, http, ports};

use crate::web_page;
use crate::writes::{WritePlan, Writers};

const STORES: usize = 4;
const LOAD: WritePlan = WritePlan { writers: 2, keys_each: 400, value_size: 512 };
/// Nothing is balanced or merged, so that the Regions stay where the test has counted them.
const STILL: &str =
    "[schedule]\nleader-schedule-limit = 0\nregion-schedule-limit = 0\nmerge-schedule-limit = 0\n";
/// Parts of the keys that a PD rewrites by itself. A busy machine may also elect another leader.
const RESTLESS: [&str; 6] =
    ["/health/", "/timestamp", "/leader", "/raft/min_resolved_ts", "resource_group/states", "dashboard"];

/// Runs the test against a group of this program.
pub async fn watch_a_group_of(program: &Path) -> Result<()> {
    let mut setup = Setup { pd_toml: STILL.to_owned(), ..Setup::of_a_test(3, STORES) };
    setup.store_toml += "pd-heartbeat-tick-interval = \"2s\"\n";
    let mut cluster = Cluster::prepare(setup)?;
    for index in 0..3 {
        cluster.member(index).process_mut().start_mut().program = program.to_owned();
    }
    cluster.start_members()?;
    let follower = (cluster.wait_for_pd_leader().await? + 1) % 3;
    // tikv/pd rejects a concurrent bootstrap with an error that our store does not retry.
    cluster.store(0).start()?;
    cluster.wait_for_stores_up(1).await?;
    cluster.start_stores()?;
    cluster.wait_for_stores_up(STORES).await?;
    let (urls, old) = (cluster.endpoints(), cluster.endpoints().join(","));
    let writers = Writers::start(&urls, LOAD).await?;
    writers.go_on(800).await?;
    writers.stop().await?;
    let replicas = eventually("Regions that have settled", TIMEOUT, async || settled(&old).await).await?;
    let before = records(&urls[follower]).await?;

    let url = format!("http://127.0.0.1:{}", ports::free()?);
    let mut shadow = start(&cluster, &urls[follower], &url)?;
    let status = says(&url, "status", 0, &["ok  cluster", "a shadow of", &urls[follower]]).await?;
    ensure!(status.contains("note: this is a shadow of") && status.contains(" s old"), "{status}");
    says(&url, "shadow report", 0, &["Nothing prevents a switch", "no replica moves", "/dashboard"]).await?;
    let (store, held) = replicas.into_iter().max_by_key(|(_, held)| *held).context("no replicas")?;
    let drain = http::get_json(&format!("{url}/pd/api/v2/forecast?drain={store}")).await?;
    ensure!(drain["moves"] == held && drain["causes"][0]["cause"] == "replace-rule-offline-peer", "{drain}");
    says(&url, &format!("plan drain {store}"), 0, &[&format!("{held} -> 0"), "note: this is a shadow"])
        .await?;
    rejects_changes(&url, store).await?;

    let address = json(&old, &format!("store {store}")).await?["store"]["address"].take();
    let dead = cluster.stores().iter().position(|it| address == it.address()).context("no such store")?;
    cluster.store(dead).kill()?;
    says(&url, "status", 1, &["STORE_DISCONNECTED", &format!("store {store}")]).await?;
    says(&url, &format!("why store {store}"), 0, &["no heartbeat"]).await?;
    let after = records(&urls[follower]).await?;
    ensure!(after == before, "the records have changed: {before:#?} {after:#?}");
    let members = json(&old, "member").await?;
    ensure!(members["members"].as_array().is_some_and(|all| all.len() == 3), "{members}");

    // The shadow follows changes, also without the member that it was started with, and reports what they
    // would cause.
    cluster.member(follower).kill()?;
    let label = format!("store label {store} zone=z9");
    for change in [
        "config set replica-schedule-limit 0",
        "config set max-replicas 2",
        "config set high-space-ratio 0.6",
        &label,
    ] {
        says(&old, change, 0, &[]).await?;
    }
    let relabelled = says(&url, &format!("store {store}"), 0, &["z9"]).await?;
    ensure!(relabelled.contains("Disconnected"), "the last heartbeat is forgotten: {relabelled}");
    says(&url, "plan set replica-schedule-limit 4", 0, &["permanently removed"]).await?;
    says(&url, "shadow report", 0, &["schedule.high-space-ratio = 0.6"]).await?;

    web_page::is_closed(&url).await?;
    let page = String::from_utf8(http::get(&format!("{url}/pd/ui/")).await?.to_vec())?;
    ensure!(page.contains("shadow of http"), "{page}");

    // Without tikv/pd, the stores keep their last state instead of all looking dead.
    (0..3).filter(|index| *index != follower).try_for_each(|index| cluster.member(index).kill())?;
    says(&url, "status", 1, &["SHADOW_OUTDATED"]).await?;
    let stores = json(&url, "store").await?["stores"].take();
    let is_up = |entry: &&Value| entry["store"]["state_name"] == "Up";
    ensure!(stores.as_array().into_iter().flatten().filter(is_up).count() == STORES - 1, "{stores}");
    says(&url, "shadow report", 1, &["is not possible now", "cannot be read"]).await?;

    let directory = directory_of(&shadow)?;
    ensure!(directory.exists(), "{} is missing", directory.display());
    ensure!(shadow.stop(TIMEOUT)?.success() && !directory.exists(), "{}", shadow.log_tail());
    shadow.ensure_no_panic()?;
    cluster.passed()
}

fn start(cluster: &Cluster, old: &str, url: &str) -> Result<Process> {
    let start = Start {
        program: binaries::pd_server()?,
        arguments: ["--shadow", old, "--client-urls", url].map(str::to_owned).to_vec(),
        log: cluster.directory().join("shadow.log"),
        directory: cluster.directory().to_path_buf(),
    };
    let mut shadow = Process::new("shadow", start);
    shadow.start()?;
    Ok(shadow)
}

fn directory_of(shadow: &Process) -> Result<PathBuf> {
    let log = shadow.log_text()?;
    let (_, rest) = log.split_once("data_dir=").context("the log names no directory")?;
    Ok(rest.lines().next().unwrap_or_default().into())
}

async fn rejects_changes(url: &str, store: u64) -> Result<()> {
    says(url, &format!("store delete {store}"), 1, &["a shadow changes nothing"]).await?;
    http::expect("POST", &format!("{url}/v3/kv/put"), r#"{"key":"YQ=="}"#, 404, "not found").await?;
    // Every store and client begins with this call.
    let members = PdClient::connect(url.to_owned()).await?.get_members(GetMembersRequest::default()).await;
    ensure!(members.as_ref().is_err_and(|status| status.message().contains("only a shadow")), "{members:?}");
    Ok(())
}

/// Returns the number of replicas on each store, once there are several Regions with three voters each.
async fn settled(old: &str) -> Result<BTreeMap<u64, u64>> {
    let read =
        async || anyhow::Ok(json(old, "region").await?["regions"].as_array().cloned().unwrap_or_default());
    let layout = |regions: &[Value]| {
        regions.iter().map(|it| (it["id"].as_u64(), it["peers"].clone())).collect::<BTreeMap<_, _>>()
    };
    let first = layout(&read().await?);
    // A store checks the size of its Regions every second.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    ensure!(first.len() >= 3 && first == layout(&read().await?), "{first:?}");
    let mut replicas = BTreeMap::new();
    for peers in first.values().filter_map(Value::as_array) {
        ensure!(peers.len() == 3 && peers.iter().all(|peer| peer["role_name"] == "Voter"), "{peers:?}");
        peers
            .iter()
            .filter_map(|peer| peer["store_id"].as_u64())
            .for_each(|id| *replicas.entry(id).or_default() += 1);
    }
    Ok(replicas)
}

/// Each record that only a client's write would change. A store's record lacks the time of its last
/// heartbeat.
async fn records(url: &str) -> Result<BTreeMap<String, String>> {
    let mut records = BTreeMap::new();
    for record in OldGroup::connect(url).await?.records().await? {
        let key = String::from_utf8_lossy(&record.key).into_owned();
        if key.contains("/raft/s/") {
            // A new store goes from Preparing to Serving by itself. A removal would show in `state`.
            records.insert(
                key,
                format!("{:?}", Store { last_heartbeat: 0, node_state: 0, ..Store::decode(record.value)? }),
            );
        } else if !RESTLESS.iter().any(|part| key.contains(part)) {
            records.insert(key, format!("revision {}", record.mod_revision));
        }
    }
    Ok(records)
}

/// Repeats a command of `pd-ctl` until it exits with `code` and prints all `words`. Returns its output.
async fn says(url: &str, line: &str, code: i32, words: &[&str]) -> Result<String> {
    let arguments: Vec<&str> = ["-u", url].into_iter().chain(line.split(' ')).collect();
    eventually(line, TIMEOUT, async || {
        let output = binaries::run_pd_ctl(&arguments)?;
        let text = binaries::printed(&output);
        ensure!(
            output.status.code() == Some(code) && words.iter().all(|word| text.contains(word)),
            "{}: {text}",
            output.status
        );
        eprintln!("$ pd-ctl {line}\n{text}");
        Ok(text)
    })
    .await
}

async fn json(url: &str, line: &str) -> Result<Value> {
    let arguments: Vec<&str> = ["-u", url].into_iter().chain(line.split(' ')).collect();
    eventually(line, TIMEOUT, async || {
        let output = binaries::run_pd_ctl(&arguments)?;
        serde_json::from_slice(&output.stdout).with_context(|| binaries::printed(&output))
    })
    .await
}
