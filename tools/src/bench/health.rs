//! Questions that people ask during an incident: the health status, the map of the key space, the loss of a
//! store and the reasons of the planner. Each must be cheap for the server, whatever the number of Regions.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::cluster::http;
use testkit::target::BenchedServer;
use testkit::usage::cpu_s;

use super::regions::ClusterSize;
use super::report::{Figure, FigureTarget as Goal};

/// Number of maps. Each has a different number of columns, so that the server cannot reuse one.
const MAPS: u32 = 50;
/// Number of requests for the effects of losing a store.
const LOSSES: u32 = 20;
/// Number of requests for the planner's reasons about a Region.
const QUESTIONS: u64 = 200;
/// Number of requests for the health status. The server computes it anew after one second.
const HEALTH_REQUESTS: u32 = 15;
const HEALTH_PAUSE: Duration = Duration::from_millis(1_100);
/// The leader records the load of all Regions once in this time.
const IDLE: Duration = Duration::from_secs(60);

pub async fn figures(server: &BenchedServer, cluster: ClusterSize) -> Result<Vec<Figure>> {
    let url = |path: &str| format!("http://{}/pd/api/v2/{path}", server.address);
    let health = http::get_json(&url("health")).await?;
    let heard = health["heard"]["regions_permille"].as_u64();
    println!("verdict: {} with {heard:?} per mille of the Regions heard", health["verdict"]);

    let before = cpu_s(server.pid);
    tokio::time::sleep(IDLE).await;
    let idle_percent = (cpu_s(server.pid) - before) * 100.0 / IDLE.as_secs_f64();

    let before = cpu_s(server.pid);
    for _ in 0..HEALTH_REQUESTS {
        tokio::time::sleep(HEALTH_PAUSE).await;
        http::get(&url("health")).await?;
    }
    let health_ms = (cpu_s(server.pid) - before) * 1e3 / f64::from(HEALTH_REQUESTS);

    let before = cpu_s(server.pid);
    for n in 0..MAPS {
        let map = http::get_json(&url(&format!("map?cells={}", 1_500 - n))).await?;
        let sum: u64 =
            map["regions"].as_array().into_iter().flatten().filter_map(serde_json::Value::as_u64).sum();
        ensure!(sum == cluster.regions, "the map has {sum} Regions of {}", cluster.regions);
    }
    let map_ms = (cpu_s(server.pid) - before) * 1e3 / f64::from(MAPS);

    let stores = http::get_json(&format!("http://{}/pd/api/v1/stores", server.address)).await?;
    let store = stores["stores"][0]["store"]["id"].as_u64().context("a store")?;
    let before = cpu_s(server.pid);
    for _ in 0..LOSSES {
        let loss = http::get_json(&url(&format!("loss/store/{store}"))).await?;
        ensure!(loss["regions"].as_u64() > Some(0), "store {store} holds Regions: {loss}");
    }
    let loss_ms = (cpu_s(server.pid) - before) * 1e3 / f64::from(LOSSES);

    let mut took: Vec<f64> = Vec::new();
    for n in 0..QUESTIONS {
        let asked = Instant::now();
        http::get(&url(&format!("why/region/{}", cluster.id(n * (cluster.regions / QUESTIONS))))).await?;
        took.push(asked.elapsed().as_secs_f64() * 1e3);
    }
    took.sort_by(f64::total_cmp);
    let why_ms = took[took.len() * 99 / 100];
    let most = |ms: f64| Goal::AtMost(ms * cluster.scale());
    Ok(vec![
        Figure {
            name: "idle_cpu",
            value: idle_percent,
            unit: "% of a core without requests",
            target: most(2.0),
        },
        Figure { name: "verdict_cpu_ms", value: health_ms, unit: "ms of CPU a verdict", target: most(20.0) },
        Figure { name: "map_cpu_ms", value: map_ms, unit: "ms of CPU a map", target: most(20.0) },
        Figure { name: "loss_cpu_ms", value: loss_ms, unit: "ms of CPU", target: most(50.0) },
        Figure { name: "why_ms", value: why_ms, unit: "ms, p99 from outside", target: Goal::AtMost(10.0) },
    ])
}
