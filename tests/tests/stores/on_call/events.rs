//! The list of events across changes of the leader.

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use testkit::cluster::{TIMEOUT, eventually, http};

use super::Scene;

const KILLS_AFTERWARDS: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_across_failovers_is_listed_once_by_all_members() -> Result<()> {
    let mut scene = Scene::start(3, 6, 60, "").await?;
    scene.stores.stop_zone(1);
    scene.until("events", 0, "all 2 stores in zone z1 are disconnected").await?;
    scene.until("-o table events --store zone=z1", 0, "Z  began  ").await?;
    scene.fail_over().await?;
    scene.until("status", 1, "began between").await?;
    scene.stores.change(|state| state.stopped.clear());
    scene.until("status", 0, "survives").await?;
    for round in 0..KILLS_AFTERWARDS {
        // The leader is usually killed before it has recorded this.
        scene.until(&format!("config set leader-schedule-limit {}", 11 + round), 0, "").await?;
        scene.fail_over().await?;
    }
    let root = format!("/pd/{}/health/events", scene.cluster.client().await?.cluster_id());
    let events = eventually("all members to have the same complete list", TIMEOUT, async || {
        let (mut lists, mut copies) = (Vec::new(), Vec::new());
        for url in scene.cluster.endpoints() {
            lists.push(http::get_json(&format!("{url}/pd/api/v2/events")).await?);
            // Members forward that request, so their own copies are read, too.
            let (key, range_end) = (format!("{root}/").into(), format!("{root}0").into());
            let request = RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() };
            copies.push(KvClient::connect(url).await?.range(request).await?.into_inner().kvs);
        }
        ensure!(!copies[0].is_empty() && copies.iter().all(|copy| *copy == copies[0]), "the copies differ");
        ensure!(lists.iter().all(|list| list["events"] == lists[0]["events"]), "{lists:?}");
        let events: Vec<api::Event> = serde_json::from_value(lists[0]["events"].clone())?;
        for store in [1, 4] {
            let of_outage =
                events.iter().filter(|event| event.code.is_some() && event.stores.contains(&store));
            let kinds: Vec<&str> = of_outage.map(|event| event.kind.word()).collect();
            ensure!(kinds == ["began", "ended"], "store {store}: {events:#?}");
        }
        let settings = events.iter().filter(|event| event.text.contains("leader-schedule-limit"));
        let values: Vec<&str> = settings.filter_map(|event| event.text.rsplit(' ').next()).collect();
        ensure!(values == ["11", "12", "13", "14", "15"], "{events:#?}");
        Ok(events)
    })
    .await?;
    let leaders: Vec<&str> =
        events.iter().filter(|event| event.kind.word() == "leader").map(|event| &*event.text).collect();
    ensure!(leaders.len() >= 2 + KILLS_AFTERWARDS, "{leaders:#?}");
    for pair in leaders.windows(2) {
        let before = pair[0].split(' ').next().context("a name")?;
        let follows = pair[1].contains(&format!("instead of {before},"))
            || pair[1].starts_with(&format!("{before} leads again"));
        ensure!(follows && pair[0] != pair[1], "{leaders:#?}");
    }
    let logs: Result<String> =
        scene.cluster.members().iter().map(|it| Ok(std::fs::read_to_string(it.process().log())?)).collect();
    ensure!(logs?.contains("all 2 stores in zone z1 are disconnected"), "the outage is in no log");
    scene.cluster.passed()
}
