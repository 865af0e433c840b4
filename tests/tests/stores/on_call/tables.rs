//! Every command that shows something works with `-o table` and `--jq`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::{Value, json};
use testkit::cluster::{TIMEOUT, binaries, eventually, http};

use super::Scene;

const SUGGESTED: &str = include_str!("../../../../pd-server/diagnosis/src/health/next.txt");

/// Commands that change something or print no response, and those that quote records as they are stored.
const SKIPPED: [&str; 16] = [
    "abort",
    "add",
    "audit",
    "bundle",
    "completion",
    "disable",
    "enable",
    "events",
    "exit",
    "hand-back",
    "help",
    "load",
    "remove-tombstone",
    "resign",
    "save",
    "set",
];

/// Reads that need arguments.
const WITH_ARGUMENTS: [&str; 16] = [
    "store 1",
    "store check up",
    "label store zone",
    "region 1000000",
    "region sibling 1000000",
    "region store 1",
    "region check hist-size",
    "operator check 1000001",
    "config placement-rules show --region 1000000 --detail",
    "config placement-rules rule-bundle get pd",
    "config placement-rules rule-bundle load --out=",
    "gc-state keyspace 4294967295",
    "hot history 0 1",
    "why store 1",
    "why region 1000000",
    "loss store 1",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_table_of_pd_ctl_has_json_and_all_json_can_be_filtered() -> Result<()> {
    let scene = Scene::start(1, 6, 12, "").await?;
    scene.expect("config set label-property reject-leader zone z9", 0, "").await?;
    scene.expect("scheduler add evict-leader-scheduler 6", 0, "").await?;
    let rule = json!({"id": "pin", "labels": [{"key": "schedule", "value": "deny"}], "rule_type": "key-range",
        "data": [{"start_key": "6100000000000000f8", "end_key": "6200000000000000f8"}]});
    let url = format!("{}/pd/api/v1/config/region-label/rule", scene.cluster.endpoints()[0]);
    ensure!(http::send(Method::POST, &url, &rule.to_string()).await?.0.is_success());
    // The balance can make a follower the leader at any time, and PD then rejects the transfer to it.
    eventually("a transfer to a follower", TIMEOUT, async || {
        let follower = {
            let state = scene.stores.state();
            let region = &state.regions[1];
            let mut stores = region.meta.peers.iter().map(|peer| peer.store_id);
            stores.find(|store| ![6, region.leader.store_id].contains(store)).context("a follower")?
        };
        scene.expect(&format!("operator add transfer-leader 1000001 {follower}"), 0, "").await
    })
    .await?;

    let mut checked = BTreeSet::new();
    for line in commands()?.into_iter().chain(WITH_ARGUMENTS.map(str::to_owned)) {
        let (code, json) = scene.run(&format!("-o json {line}")).await?;
        if code != 0 {
            ensure!(!WITH_ARGUMENTS.contains(&line.as_str()), "{line}: {json}");
            continue;
        }
        let table = scene.expect(&format!("-o table {line}"), 0, "").await?;
        println!("$ {line}\n{table}");
        ensure!(
            !["{\"", "[\"", "[{", "\":", "[]", "{}"].iter().any(|json| table.contains(json)),
            "{line}:\n{table}"
        );
        if serde_json::from_str::<Value>(&json).is_ok_and(|json| json.get("message").is_none()) {
            scene.expect(&format!("{line} --jq 6*7*1001"), 0, "42042\n").await?;
        }
        checked.insert(line);
    }
    ensure!(checked.len() > 60, "are commands missing? {checked:?}");

    for line in SUGGESTED.lines().filter_map(|line| line.trim().strip_prefix("pd-ctl -o table ")) {
        let table = scene.expect(&format!("-o table {line}"), 0, "").await?;
        ensure!(!table.contains('{') && table.lines().all(|line| line.len() <= 160), "{line}:\n{table}");
    }
    for (line, text) in [
        ("member", " reachable "),
        ("health", " healthy"),
        ("store 1", "s ago "),
        // The history has only the last operator of each Region, which may be one of the balance.
        ("operator history", " transfer leader: store "),
        ("config region-label show", " schedule=deny "),
        ("config show label-property", "reject-leader  zone=z9"),
        ("service-gc-safepoint", " gc_worker "),
    ] {
        scene.until(&format!("-o table {line}"), 0, text).await?;
    }

    let mut preferring = tokio::process::Command::new(binaries::pd_ctl()?);
    preferring.args(["-u", &scene.cluster.endpoints()[0], "store"]).env("PD_OUTPUT", "table");
    ensure!(preferring.output().await?.stdout.starts_with(b"ID  ADDRESS"));
    scene.cluster.passed()
}

/// All commands that the help lists and that run without a subcommand.
fn commands() -> Result<Vec<String>> {
    let (mut found, mut unread) = (Vec::new(), vec![String::new()]);
    while let Some(command) = unread.pop() {
        let words: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
        let help = String::from_utf8(binaries::run_pd_ctl(&words)?.stdout)?;
        let sections = help.split("\n\n").filter_map(|part| part.split_once(" Commands:\n"));
        let names =
            sections.flat_map(|(_, list)| list.lines()).filter_map(|line| line.split_whitespace().next());
        let names = names.filter(|name| !SKIPPED.contains(name));
        unread.extend(names.map(|name| format!("{command} {name}").trim().to_owned()));
        found.extend(help.contains(" [flags]\n").then_some(command));
    }
    Ok(found)
}
