//! Generates `docs/coverage.md` from a running member, `pd-ctl`, and the reasons in
//! `tests/data/coverage.tsv`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testkit::cluster::http;
use tests::coverage;
use tests::replay::server::Server;

const HEAD: &str = "\
# API coverage

To find out whether a script or tool that was written for tikv/pd works here, look up the calls that it makes. This page lists
every HTTP route, gRPC method and `pd-ctl` command of tikv/pd, and gives the reason for each one that is not supported.
[compatibility.md](compatibility.md) summarizes this by feature, and describes where responses differ.

`make generate` writes this page by trying each entry on a running member or on `pd-ctl`. The reasons come from
`tests/data/coverage.tsv`.

| interface | supported | not supported |
|---|---:|---:|
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_page_of_coverage_is_current() -> Result<()> {
    let (server, _feed) = Server::recorded().await?;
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
        http::expect("POST", &format!("{base}/pd/api/v1/schedulers"), &scheduler.to_string(), 200, "")
            .await?;
    }
    let interfaces = [
        ("HTTP", coverage::routes(&base).await?),
        ("gRPC", coverage::rpcs(&base).await?),
        ("pd-ctl", coverage::commands()?),
    ];

    let reasons = coverage::reasons()?;
    let mut unused: BTreeSet<_> = reasons.iter().collect();
    let (mut summary, mut tables) = (HEAD.to_owned(), String::new());
    for (interface, entries) in interfaces {
        let supported = entries.iter().filter(|(_, is_supported)| *is_supported).count();
        summary += &format!("| {interface} | {supported} | {} |\n", entries.len() - supported);
        tables += &format!("\n## {interface}\n\n| name | supported |\n|---|---|\n");
        for (name, is_supported) in entries {
            let mut verdict = "yes".to_owned();
            if !is_supported {
                let reason = reasons.iter().find(|reason| reason.applies_to(interface, &name));
                let reason =
                    reason.with_context(|| format!("coverage.tsv does not say why {name} is missing"))?;
                unused.remove(reason);
                verdict = format!("no: {}", reason.text);
            }
            tables += &format!("| `{}` | {verdict} |\n", name.replace('|', "\\|"));
        }
    }
    ensure!(unused.is_empty(), "these rows of coverage.tsv match nothing that is missing: {unused:?}");
    crate::ensure_page_is_current("docs/coverage.md", &(summary + &tables))?;
    server.passed()
}
