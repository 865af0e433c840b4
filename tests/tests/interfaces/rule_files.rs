//! Tests that `pd-ctl` accepts the files with placement rules that it has written, even for many tables.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::cluster::{binaries, http};
use tests::replay::dynamic::Wire;
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::record;
use tests::replay::server::Server;

const TABLES: usize = 10_000;

async fn bootstrapped() -> Result<Server> {
    let server = Server::start("[schedule]\nhalt-scheduling = true\n").await?;
    let connection = server.connect(&Wire::compiled()?).await?;
    Feed::new(record::state()?, connection, server.cluster_id().await?, Raise(0)).bootstrap().await?;
    Ok(server)
}

/// Runs a subcommand of `config placement-rules` in a directory, and returns whether it succeeded and what it
/// printed.
fn run(server: &Server, directory: &Path, line: &str) -> Result<(bool, String)> {
    let mut command = Command::new(binaries::pd_ctl()?);
    command.args(["-u", &server.client_url(), "config", "placement-rules"]).args(line.split(' '));
    let output = command.current_dir(directory).env_remove("PD_ADDR").stdin(Stdio::null()).output()?;
    Ok((
        output.status.success(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    ))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_file_that_pd_ctl_writes_is_accepted_again() -> Result<()> {
    let (server, directory) = (bootstrapped().await?, tempfile::tempdir()?);
    let typed = r#"[{"group_id": "pd", "id": "extra", "role": "voter", "Count": 2, "Index": 1}]"#;
    std::fs::write(directory.path().join("rules.json"), typed)?;
    for (line, succeeds, expected) in [
        ("save", true, "Success!"),
        ("load --group=pd --id=extra --out=one.json", true, "rules saved to file one.json"),
        ("save --in=one.json", true, "Success!"),
        ("load --group=none --out=none.json", true, "rules saved to file none.json"),
        ("save --in=none.json", true, "Success!"),
        ("rule-bundle get pd --out=group.json", true, "rule group saved to file group.json"),
        ("rule-bundle set pd --in=group.json", true, "Success!"),
        ("rule-bundle set other --in=group.json", false, "contains the group pd, not other"),
        ("rule-bundle load --out=all.json", true, "rules saved to file all.json"),
        ("rule-bundle save --in=all.json", true, "Success!"),
        ("save --in=all.json", false, "rule-bundle save"),
        ("load --group=pd --id=extra --out=", true, "\"count\": 2"),
    ] {
        let (succeeded, printed) = run(&server, directory.path(), line)?;
        ensure!(succeeded == succeeds && printed.contains(expected), "{line}: {printed}");
    }
    server.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rule_bundle_save_accepts_10_000_tables() -> Result<()> {
    let (server, directory) = (bootstrapped().await?, tempfile::tempdir()?);
    let key = |table: usize| format!("74{table:014x}ff0000000000000000f7");
    let bundle = |table: usize| {
        let rule = json!({"id": "voters", "role": "voter", "count": 3, "start_key": key(table), "end_key": key(table + 1)});
        json!({"group_id": format!("TiDB_DDL_{table}"), "group_index": 40, "group_override": true, "rules": [rule]})
    };
    let bundles: Value = (0..TABLES).map(bundle).collect();
    std::fs::write(directory.path().join("rules.json"), bundles.to_string())?;
    let (succeeded, printed) = run(&server, directory.path(), "rule-bundle save --partial")?;
    ensure!(succeeded, "{printed}");
    let groups = http::get_json(&format!("{}/pd/api/v1/config/rule_groups", server.client_url())).await?;
    ensure!(groups.as_array().context("a list of groups")?.len() == TABLES + 1);
    server.passed()
}
