//! Creates `docs/coverage.md` from the lists, the recordings, a running member and `pd-ctl`. `make generate` writes the
//! page. Without it, the test fails if the page is not up to date.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::json;
use tests::cluster::http;
use tests::coverage::{ask, compose, judgement, list, page};
use tests::replay::dynamic::Wire;
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record;
use tests::replay::server::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_page_of_coverage_is_current() -> Result<()> {
    let server = Server::start("[schedule]\nhalt-scheduling = true\n").await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    let mut feed = Feed::new(record::state()?, connection, server.cluster_id().await?, Raise(0));
    feed.bootstrap().await?;
    feed.all().await.with_context(|| server.log_tail())?;

    let (http, grpc, pdctl) = (list::http()?, list::grpc()?, list::pdctl()?);
    let base = server.client_url();
    // These schedulers exist only once they were added.
    for scheduler in [
        json!({"name": "evict-leader-scheduler", "store_id": 1}),
        json!({"name": "grant-leader-scheduler", "store_id": 1}),
        json!({"name": "evict-slow-trend-scheduler"}),
        json!({"name": "balance-witness-scheduler"}),
        json!({"name": "grant-hot-region-scheduler", "store-leader-id": "1", "store-id": "1,2,3"}),
        json!({"name": "shuffle-hot-region-scheduler"}),
        json!({"name": "shuffle-region-scheduler"}),
        json!({"name": "scatter-range-scheduler", "start_key": "", "end_key": "", "range_name": "t"}),
        json!({
            "name": "balance-range-scheduler", "engine": "tikv", "rule": "peer-scatter", "alias": "t",
            "start-key": "", "end-key": "",
        }),
    ] {
        let (status, _, text) =
            http::send(Method::POST, &format!("{base}/pd/api/v1/schedulers"), &scheduler.to_string()).await?;
        ensure!(status.is_success(), "{scheduler}: {}", String::from_utf8_lossy(&text));
    }
    let routes = ask::http(&base, &http).await?;
    let rpcs = ask::grpc(&base, &grpc).await?;
    let commands = ask::pdctl(&pdctl)?;
    // Each list must have both supported and missing entries. Otherwise the detection is broken.
    for present in [&routes, &rpcs, &commands] {
        ensure!(present.contains(&true) && present.contains(&false), "all alike: {present:?}");
    }

    let judgements = judgement::read()?;
    let composed = [
        compose(&http, &routes, &judgements),
        compose(&grpc, &rpcs, &judgements),
        compose(&pdctl, &commands, &judgements),
    ];
    let wrong: Vec<String> =
        composed.iter().filter_map(|rows| rows.as_ref().err().map(ToString::to_string)).collect();
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let [http, grpc, pdctl] = composed;
    let made = page::page(&[
        ("HTTP", "http.jsonl", http?),
        ("gRPC", "grpc.jsonl", grpc?),
        ("pd-ctl", "pdctl.jsonl", pdctl?),
    ]);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/coverage.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &made)?;
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    let differs = made.lines().zip(written.lines()).find(|(made, written)| made != written);
    ensure!(
        made == written,
        "docs/coverage.md is not what is there; `make generate` writes it. The first other line: {differs:?}"
    );
    server.passed()
}
