//! Zones, rules, progress and the bundle.

use anyhow::{Result, ensure};
use serde_json::json;
use testkit::cluster::{TIMEOUT, eventually, http};

use super::Scene;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_zone_of_100_stores_is_one_short_entry() -> Result<()> {
    let scene = Scene::start(1, 300, 600, "").await?;
    scene.expect("ok-to-stop zone=z1", 0, "100 stores may stop").await?;
    scene.expect("ok-to-stop zone=z1,zone=z2", 1, "600 regions would have no quorum").await?;
    scene.expect("ok-to-stop zone=z1 zone=z2 --max 4", 0, "4 of the 200 stores may stop together").await?;
    scene.expect("ok-to-stop zone=z9", 1, "no store has the label").await?;
    scene.until("plan lose zone=z1", 0, "600 regions would lose quorum if one zone failed").await?;

    scene.stores.stop_zone(1);
    let lost = "600 regions have too few healthy replicas because all 100 stores in zone z1 are disconnected";
    let status = scene.until("status", 1, lost).await?;
    ensure!(status.lines().count() <= 7, "{status}");
    for text in ["] Zone z1 is down\n", "PD starts to replace the replicas in 29 m", "affects all tables"] {
        ensure!(status.contains(text), "{status}");
    }
    scene.follow_advice(1, "PD starts to replace the replicas").await?;
    scene.until("why store zone=z1", 0, "next: pd-ctl plan lose zone=z1").await?;
    scene.until("why store zone=z1", 0, "stop no other store meanwhile").await?;
    scene.until("why store 4", 0, "events\n").await?;
    scene.expect("loss store zone=z2", 0, "if 100 stores fail now, 600 regions would lose quorum").await?;
    scene.expect("ok-to-stop 2", 1, "is not connected").await?;
    scene.expect("maintenance set upgrade 1", 0, &format!("warning: {lost}")).await?;
    scene.expect("hold zone=z1 --for 2h", 0, "had already failed").await?;
    scene.until("status", 1, "a hold delays the repair").await?;
    for order in ["--auto-detect", "1"] {
        scene
            .expect(&format!("unsafe remove-failed-stores {order}"), 1, "PD gets no heartbeats from")
            .await?;
    }
    scene.expect("store 1", 0, "Disconnected").await?;
    scene.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_that_cannot_be_met_is_named_everywhere() -> Result<()> {
    // While a Region has an operator, `why` describes that instead.
    let scene =
        Scene::start(1, 6, 60, "[schedule]\nleader-schedule-limit = 0\nregion-schedule-limit = 0\n").await?;
    let (url, table) = (&scene.cluster.endpoints()[0], input::key_text::Table { keyspace: None, id: 102 });
    let rule = json!({"group_id": "pd", "id": "orders", "index": 1, "override": true, "role": "voter", "count": 3,
        "start_key": hex::encode(table.start_key()), "end_key": hex::encode(table.end_key()),
        "location_labels": ["zone"], "isolation_level": "zone",
        "label_constraints": [{"key": "zone", "op": "in", "values": ["z1", "z2"]}]});
    http::expect("POST", &format!("{url}/pd/api/v1/config/rule"), &rule.to_string(), 200, "pd/orders")
        .await?;
    scene.follow_advice(1, "pd/orders").await?;
    let rules = scene
        .until("rules", 0, "10 regions not placed as required, because placement rule pd/orders")
        .await?;
    ensure!(rules.contains("table 102  3 voters with zone in (z1, z2), each in its own zone"), "{rules}");
    let why = scene.until("why region 1000021", 0, "because\n  placement rule pd/orders needs").await?;
    ensure!(
        why.contains("covers table 102, row 1000000 to before row 2000000")
            && !why.contains("already")
            && !why.contains("being removed"),
        "{why}"
    );
    // The map omits the problems of Regions that have changed since the last survey.
    eventually("the Regions on the map", TIMEOUT, async || {
        let map = http::get_json(&format!("{url}/pd/api/v2/map")).await?;
        let cells = map["trouble"].as_object().into_iter().flat_map(|cells| cells.values());
        ensure!(cells.filter_map(|cell| cell["unplaced"].as_u64()).sum::<u64>() == 10, "{}", map["trouble"]);
        Ok(())
    })
    .await?;
    scene.until("events", 0, "rules/pd/orders was set").await?;
    scene.expect("audit", 0, "rules/pd/orders").await?;
    scene.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_shows_its_progress_and_a_bundle_has_everything() -> Result<()> {
    let scene = Scene::start(1, 6, 200, "").await?;
    scene.until("plan drain 1", 0, "1 % -> 0 %").await?;
    scene.expect("store delete 1", 0, "").await?;
    let status = scene.until("status", 0, "; waiting because store").await?;
    ensure!(status.contains("drain of store 1: "), "{status}");
    scene.until("status", 0, " left, about ").await?;
    scene.until("events --store 1", 0, "store 1 is being drained").await?;

    let start_key = hex::encode_upper(&scene.stores.state().regions[1].meta.start_key);
    for (line, has_keys) in [("bundle plain.tar.gz", true), ("bundle redacted.tar.gz --redact", false)] {
        scene.expect(line, 0, "tar.gz: ").await?;
        let archive = scene.cluster.directory().join(line.split(' ').nth(1).unwrap_or_default());
        let tar = |mode| std::process::Command::new("tar").arg(mode).arg(&archive).output();
        let (names, content) =
            (String::from_utf8(tar("-tzf")?.stdout)?, String::from_utf8(tar("-xzOf")?.stdout)?);
        for name in [
            "status.json",
            "events.json",
            "dump/regions.json",
            "dump/planner.json",
            "config.json",
            "metrics.txt",
        ] {
            ensure!(names.contains(name), "{name} is not among {names}");
        }
        ensure!(
            content.contains(&start_key) == has_keys && content.contains("store 1 is being drained"),
            "{line}"
        );
    }
    scene.expect("bundle plain.tar.gz", 1, "exists").await?;
    scene.cluster.passed()
}
