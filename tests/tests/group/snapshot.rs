//! A group that has lost its disks is started again from a snapshot. Real stores go on with it. The simulator
//! starts from a dump.

use std::path::Path;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::Method;
use serde_json::{Value, json};
use testkit::cluster::binaries::{printed, run_pd_ctl};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::replay::tidb::members::Members;
use tests::replay::tikv::command::number;
use tools::simulator::{self, Scenario, play};

const HOUR_MS: i64 = 3_600_000;
const IDS_AFTER: usize = 1_500;

fn pd_ctl(url: &str, words: &[&str]) -> Result<Output> {
    run_pd_ctl(&[&["-u", url], words].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_group_goes_on_from_a_snapshot() -> Result<()> {
    let mut setup = Setup::of_a_test(1, 1);
    // Without the member's disk, PD does not know an idle Region before its next heartbeat.
    setup.store_toml.push_str("pd-heartbeat-tick-interval = \"1s\"\n");
    let mut cluster = Cluster::start(setup).await?;
    let url = cluster.members()[0].client_url();
    let data = cluster.members()[0].data().to_path_buf();
    let members = Members::new(&cluster.endpoints())?;
    let key = |name: &str| BASE64.encode(name);
    // More than one part of the stream, and a key that ends with its group.
    for number in 0..4 {
        let put =
            json!({"key": key(&format!("large-{number}")), "value": BASE64.encode(vec![b'x'; 700_000])});
        members.ask("etcdserverpb.KV/Put", &put).await?;
    }
    let lease = members.ask("etcdserverpb.Lease/LeaseGrant", &json!({"TTL": "600"})).await?["ID"].clone();
    members.ask("etcdserverpb.KV/Put", &json!({"key": key("leased"), "lease": lease})).await?;

    // Timestamps an hour ahead of the clock, which only the snapshot knows.
    let ahead = (cluster.client().await?.get_timestamp().await?.physical_ms + HOUR_MS) << 18;
    let reset = format!("{url}/pd/api/v1/admin/reset-ts");
    let (status, _, body) =
        http::send(Method::POST, &reset, &json!({"tso": ahead.to_string()}).to_string()).await?;
    ensure!(status.is_success(), "{status} {}", String::from_utf8_lossy(&body));

    let saved = cluster.directory().join("saved");
    let path = saved.to_str().context("a path")?;
    let done = pd_ctl(&url, &["snapshot", "save", path])?;
    ensure!(done.status.success(), "{}", printed(&done));
    let again = pd_ctl(&url, &["snapshot", "save", path])?;
    ensure!(!again.status.success() && printed(&again).contains("exists already"), "{}", printed(&again));
    let client = cluster.client().await?;
    let cluster_id = client.cluster_id();
    // More than one leader reserves at a time, so that some IDs are above everything in the snapshot.
    let mut last_id = 0;
    for _ in 0..IDS_AFTER {
        last_id = client.alloc_id().await?;
    }
    let last_timestamp = client.get_timestamp().await?;
    drop(client);
    let keyspace = async || {
        let name = json!({"name": format!("ks-{}", rand::random::<u32>())}).to_string();
        let (status, _, text) =
            http::send(Method::POST, &format!("{url}/pd/api/v2/keyspaces"), &name).await?;
        let text = String::from_utf8_lossy(&text).into_owned();
        let id = serde_json::from_str::<Value>(&text).ok().and_then(|created| created["id"].as_u64());
        id.with_context(|| format!("{status} {text}"))
    };
    let last_keyspace = keyspace().await?;
    let put = json!({"key": key("after"), "value": key("1")});
    let newest = number(&members.ask("etcdserverpb.KV/Put", &put).await?["header"]["revision"])?;

    cluster.member(0).kill()?;
    std::fs::remove_dir_all(&data)?;
    damaged_files_are_refused(&mut cluster, &saved, &data)?;
    let done = pd_ctl(&url, &["snapshot", "restore", path, "--data-dir", data.to_str().context("a path")?])?;
    ensure!(done.status.success(), "{}", printed(&done));
    // The clock is an hour behind the timestamps of the snapshot.
    cluster.member(0).start()?;
    let ended = cluster.member(0).process_mut().wait_end(TIMEOUT)?;
    let log = cluster.member(0).process().log_tail();
    ensure!(!ended.success() && log.contains("--accept-clock"), "{log}");
    cluster.member(0).process_mut().start_mut().arguments.push("--accept-clock".into());
    // The second start must not need the file any more.
    for start in 0..2 {
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        let client = cluster.client().await?;
        ensure!(client.cluster_id() == cluster_id, "another cluster: {}", client.cluster_id());
        ensure!(client.alloc_id().await? > last_id, "IDs repeat");
        ensure!(client.get_timestamp().await? > last_timestamp, "timestamps go back");
        cluster.wait_for_stores_up(1).await?;
        members.forget().await;
        let found =
            members.ask("etcdserverpb.KV/Range", &json!({"key": key("l"), "range_end": key("m")})).await?;
        let found: Vec<Value> =
            found["kvs"].as_array().into_iter().flatten().map(|kv| kv["key"].clone()).collect();
        let expected: Vec<Value> = (0..4).map(|number| key(&format!("large-{number}")).into()).collect();
        ensure!(found == expected, "{found:?}");
        let schedule = http::get_json(&format!("{url}/pd/api/v1/config/schedule")).await?;
        let is_halted = schedule["halt-scheduling"].to_string().contains("true");
        ensure!(is_halted == (start == 0), "{schedule}");
        let resume = "pd-ctl config set halt-scheduling false";
        if is_halted {
            // While scheduling is halted, PD cannot split Regions for a new keyspace.
            let refused = keyspace().await.map_or_else(|error| error.to_string(), |id| id.to_string());
            ensure!(refused.starts_with("409") && refused.contains(resume), "{refused}");
            let refused = printed(&pd_ctl(&url, &["keyspace", "create", "early"])?);
            ensure!(refused.contains(resume), "{refused}");
        }
        let done = pd_ctl(&url, &["config", "set", "halt-scheduling", "false"])?;
        ensure!(done.status.success(), "{}", printed(&done));
        ensure!(keyspace().await? > last_keyspace, "IDs of keyspaces repeat");
        let put = members.ask("etcdserverpb.KV/Put", &json!({"key": key("after")})).await?;
        ensure!(number(&put["header"]["revision"])? > newest, "revisions repeat");
        cluster.member(0).kill()?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_restore_of_one_snapshot_repeats_no_id_and_no_revision() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let (url, data) = (cluster.members()[0].client_url(), cluster.members()[0].data().to_path_buf());
    let saved = cluster.directory().join("saved");
    let (file, directory) = (saved.to_str().context("a path")?, data.to_str().context("a path")?);
    let done = pd_ctl(&url, &["snapshot", "save", file])?;
    ensure!(done.status.success(), "{}", printed(&done));
    let (mut last_id, mut last_revision) = (0, 0);
    for _ in 0..2 {
        cluster.member(0).kill()?;
        std::fs::remove_dir_all(&data)?;
        let done = pd_ctl(&url, &["snapshot", "restore", file, "--data-dir", directory])?;
        ensure!(done.status.success(), "{}", printed(&done));
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        let (client, members) = (cluster.client().await?, Members::new(&cluster.endpoints())?);
        let next = async || {
            let put = members.ask("etcdserverpb.KV/Put", &json!({"key": BASE64.encode("key")})).await?;
            anyhow::Ok((client.alloc_id().await?, number(&put["header"]["revision"])?))
        };
        let (id, revision) = next().await?;
        ensure!(
            id > last_id && revision > last_revision,
            "ID {id} after {last_id}, revision {revision} after {last_revision}"
        );
        ensure!(id < 1 << 53 && revision < 1 << 53, "JavaScript cannot represent {id} or {revision}");
        for _ in 0..20 {
            (last_id, last_revision) = next().await?;
        }
    }
    cluster.passed()
}

/// Neither `pd-ctl` nor the server accepts a file that was cut or changed.
fn damaged_files_are_refused(cluster: &mut Cluster, saved: &Path, data: &Path) -> Result<()> {
    let whole = std::fs::read(saved)?;
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    let damaged = cluster.directory().join("damaged");
    let words = |word| ["snapshot", word, damaged.to_str().unwrap_or_default()].map(str::to_owned);
    for (bytes, why) in [(&whole[..whole.len() / 2], "it is incomplete"), (&changed[..], "it is damaged")] {
        std::fs::write(&damaged, bytes)?;
        let mut restore = words("restore").to_vec();
        restore.extend(["--data-dir".into(), data.display().to_string()]);
        for words in [words("check").to_vec(), restore] {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let refused = pd_ctl("127.0.0.1:1", &words)?;
            ensure!(
                !refused.status.success() && printed(&refused).contains(why),
                "{words:?}: {}",
                printed(&refused)
            );
        }
        ensure!(!data.exists(), "a refused file has created {}", data.display());
    }
    std::fs::create_dir_all(data)?;
    std::fs::copy(&damaged, data.join("restore.snapshot"))?;
    let member = cluster.member(0);
    member.start()?;
    let ended = member.process_mut().wait_end(TIMEOUT)?;
    ensure!(
        !ended.success() && member.process().log_tail().contains("it is damaged"),
        "{}",
        member.process().log_tail()
    );
    ensure!(std::fs::read_dir(data)?.count() == 1, "a refused start has written to the directory");
    std::fs::remove_dir_all(data)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_simulator_starts_from_a_dump_with_its_rules_and_settings() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    cluster.wait_for_voters(3).await?;
    let url = cluster.members()[0].client_url();
    let done = |words: &[&str]| {
        let output = pd_ctl(&url, words)?;
        ensure!(output.status.success(), "{words:?}: {}", printed(&output));
        Ok(())
    };
    // The live cluster keeps its three voters.
    done(&["config", "set", "halt-scheduling", "true"])?;
    eventually("no operator runs", TIMEOUT, async || {
        let operators = http::get_json(&format!("{url}/pd/api/v1/operators")).await?;
        ensure!(operators.as_array().is_none_or(Vec::is_empty), "{operators}");
        Ok(())
    })
    .await?;
    let rules = json!([
        {"group_id": "pd", "id": "default", "role": "voter", "count": 2},
        {"group_id": "pd", "id": "learner", "role": "learner", "count": 1},
    ]);
    let (status, said) =
        http::by_leader(Method::POST, &format!("{url}/pd/api/v1/config/rules"), &rules.to_string()).await?;
    ensure!(status.is_success(), "{status} {said}");

    let directory = cluster.directory().join("dump");
    let words = ["snapshot", "dump", directory.to_str().context("a path")?];
    done(&words)?;
    ensure!(printed(&pd_ctl(&url, &words)?).contains("exists already"));

    let mut scenario = Scenario::read(&simulator::directory().join("live.toml"))?;
    scenario.pass.within_s = 60;
    let halted = play(&scenario, 7, Some(&directory))?;
    ensure!(
        halted.operators == 0 && halted.problems == ["1 Regions do not satisfy their rules"],
        "{:?}",
        halted.problems
    );
    scenario.config = toml::from_str("halt-scheduling = false")?;
    let resumed = play(&scenario, 7, Some(&directory))?;
    ensure!(
        resumed.operators > 0 && resumed.replicas == 0 && resumed.problems.is_empty(),
        "{:?}",
        resumed.problems
    );
    cluster.passed()
}
