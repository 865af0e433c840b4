//! The examples that embedders read first must work as they say.

use anyhow::{Context, Result, ensure};
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually};
use tokio::process::Command;

#[tokio::test]
async fn the_replicated_key_value_store_keeps_a_write_after_its_leader_stops() -> Result<()> {
    let output = run("raft-core", "replicated_kv", &[]).await?;
    let lines = output.lines().filter_map(|line| line.strip_prefix("member ")?.split_once(' '));
    let (members, events): (Vec<&str>, Vec<&str>) = lines.unzip();
    assert_eq!(
        events,
        ["wrote color = teal", "read color = teal", "stopped", "took over and read color = teal"]
    );
    assert_ne!(members[2], members[3], "{output}");
    Ok(())
}

#[tokio::test]
async fn the_client_example_finds_the_store_of_a_key() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let client = cluster.client().await?;
    let (region, leader) = eventually("a Region with a leader", TIMEOUT, async || {
        let route = client.get_region("hello").await?.context("no Region")?;
        Ok((route.region.id, route.leader.context("no leader")?))
    })
    .await?;
    let (store, _) = client.get_store(leader.store_id).await?;
    let output = run("pd-client", "quick_start", &cluster.endpoints()).await?;
    assert!(output.starts_with(&format!("connected to cluster {}\n", client.cluster_id())), "{output}");
    assert!(
        output.ends_with(&format!("Region {region}, led by the store at {}\n", store.address)),
        "{output}"
    );
    cluster.passed()
}

/// Runs an example to its end, and returns what it has printed.
async fn run(package: &str, example: &str, arguments: &[String]) -> Result<String> {
    let program = binaries::find(package, &format!("examples/{example}"))?;
    let running = Command::new(&program).args(arguments).kill_on_drop(true).output();
    let output =
        tokio::time::timeout(TIMEOUT, running).await?.with_context(|| program.display().to_string())?;
    ensure!(output.status.success(), "{example}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
