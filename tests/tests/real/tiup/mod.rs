//! The steps of `docs/tiup.md`, with the real tiup.

mod host;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testkit::cluster::{TIMEOUT, binaries, eventually, http, ports};
use testkit::real::{DEADLINE, Sql, Transfers};
use tokio::process::Command;

use self::host::{Host, NEW, OLD};

const OURS: Option<&str> = Some("pd-rs");

fn members(count: usize, source: Option<&str>) -> Result<Vec<Value>> {
    host::servers(count, ["client_port", "peer_port"], source)
}

/// Entries for TiKV or TiDB.
fn servers(count: usize) -> Result<Vec<Value>> {
    host::servers(count, ["port", "status_port"], None)
}

async fn status(host: &Host) -> Result<String> {
    Ok(binaries::printed(&host.pd()?.output("-o json status").await?))
}

/// Waits until exactly the members that tiup knows are healthy, and all of them run pd-rs.
async fn all_members_are_ours(host: &Host) -> Result<()> {
    let (pd, count) = (host.pd()?, host.members()?.len());
    eventually("healthy members", TIMEOUT, async || {
        let health = pd.json("health").await?;
        let listed = health.as_array().context("no list")?;
        ensure!(listed.len() == count && listed.iter().all(|it| it["health"] == true), "{health}");
        let said = status(host).await?;
        ensure!(
            said.contains("by_leader") && !said.contains("SWITCH_") && !said.contains("cannot restart"),
            "{said}"
        );
        Ok(())
    })
    .await
}

async fn reports(host: &Host, text: &str) -> Result<()> {
    eventually(text, TIMEOUT, async || {
        let said = status(host).await?;
        ensure!(said.contains(text), "{said}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tiup, tikv/pd, TiKV and TiDB"]
async fn a_cluster_is_switched_scaled_secured_and_upgraded_under_load() -> Result<()> {
    let host = Host::new().await?;
    let (tikv, tidb) = (servers(1)?, servers(1)?);
    host.deploy(json!({"pd_servers": members(3, None)?, "tikv_servers": tikv, "tidb_servers": tidb})).await?;
    let sql = Sql { port: serde_json::from_value(tidb[0]["port"].clone())? };
    Transfers::create_accounts(sql).await?;
    let transfers = Transfers::start(sql).await?;
    let serves = async || {
        all_members_are_ours(&host).await?;
        transfers.progress().await?;
        eprintln!("  longest SQL pause: {:.1?}", transfers.take_longest_pause());
        anyhow::Ok(())
    };

    host.pd()?.run(&format!("adopt --allow http://{}", host.members()?[0])).await?;
    host.cluster("patch", &format!("{} -R pd --overwrite", host.package)).await?;
    serves().await?;
    host.use_component(OLD).await?;
    serves().await?;

    host.scale_out(json!({"pd_servers": members(2, OURS)?, "tikv_servers": servers(3)?})).await?;
    host.pd()?.run("store limit all 200").await?;
    serves().await?;
    host.cluster("scale-in", &format!("-N 127.0.0.1:{}", tikv[0]["port"])).await?;
    eventually("a drained store", DEADLINE, async || {
        let removed = host.pd()?.json("store --state Tombstone").await?;
        ensure!(removed["count"] == 1, "{removed}");
        Ok(())
    })
    .await?;
    host.cluster("prune", "").await?;
    ensure!(host.topology()?["tikv_servers"].as_array().map(Vec::len) == Some(3), "tiup has kept the store");

    // tiup enables TLS only for a single member.
    host.cluster("scale-in", &format!("-N {}", host.members()?[1..].join(","))).await?;
    serves().await?;
    host.cluster("tls", "enable").await?;
    host.scale_out(json!({"pd_servers": members(2, OURS)?})).await?;
    serves().await?;

    host.cluster("upgrade", NEW).await?;
    serves().await?;
    eprintln!("{}", transfers.finish().await?);
    host.destroy().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tiup, tikv/pd, TiKV and TiDB"]
async fn a_new_cluster_starts_with_the_component_and_keeps_it() -> Result<()> {
    let (host, tidb) = (Host::new().await?, servers(1)?);
    host.deploy(json!({
        "component_versions": {"pd": host.version},
        "pd_servers": members(3, OURS)?, "tikv_servers": servers(1)?, "tidb_servers": tidb,
    }))
    .await?;
    let sql = Sql { port: serde_json::from_value(tidb[0]["port"].clone())? };
    Transfers::create_accounts(sql).await?;
    let transfers = Transfers::start(sql).await?;

    let shown = host.cluster("display", "").await?;
    let page =
        shown.lines().find_map(|line| line.strip_prefix("Dashboard URL:")).with_context(|| shown.clone())?;
    let fetched = Command::new("curl").args(["-fsSL", "--noproxy", "*", page.trim()]).output().await?;
    let is_ours = String::from_utf8_lossy(&fetched.stdout).contains(r#"data-api="pd/api/v2/""#);
    ensure!(is_ours, "{page} does not lead to the web page: {fetched:?}");

    // The mirror has no tikv/pd with our version.
    let forgetful = host.scale_out(json!({"pd_servers": members(1, None)?})).await;
    ensure!(
        forgetful
            .as_ref()
            .is_err_and(|error| error.to_string().contains(&format!("version {} on", host.version))),
        "{forgetful:?}"
    );
    for verb in ["reload", "restart"] {
        host.cluster(verb, "-R pd").await?;
        all_members_are_ours(&host).await?;
    }
    eprintln!("{}", transfers.finish().await?);
    host.destroy().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tiup, tikv/pd and TiKV"]
async fn a_patched_cluster_survives_the_installation_of_tikv_pd_and_can_go_back() -> Result<()> {
    let host = Host::new().await?;
    host.deploy(json!({"pd_servers": members(3, None)?, "tikv_servers": servers(1)?})).await?;
    let allow = format!("adopt --allow http://{}", host.members()?[0]);
    eventually("a bootstrapped cluster", TIMEOUT, async || host.pd()?.run(&allow).await).await?;
    host.cluster("patch", &format!("{} -R pd", host.package)).await?;
    all_members_are_ours(&host).await?;
    // The operator reads the status while tiup waits, interrupts tiup, and follows the advice.
    let repair = async || {
        host.pd()?.run("config set leader-schedule-limit 8").await?;
        host.cluster("patch", &format!("{} -R pd --offline --overwrite", host.package)).await?;
        all_members_are_ours(&host).await
    };

    tokio::select! {
        grown = host.scale_out(json!({"pd_servers": members(1, None)?})) => bail!("tiup did not wait: {grown:?}"),
        reported = reports(&host, "tried to join") => reported?,
    }
    repair().await?;
    host.cluster("scale-in", &format!("-N {}", host.members()?[3])).await?;

    let stuck = async {
        reports(&host, "MEMBER_UNREACHABLE").await?;
        reports(&host, "cannot restart").await
    };
    tokio::select! {
        upgraded = host.cluster("upgrade", NEW) => bail!("tiup did not wait for the first member: {upgraded:?}"),
        reported = stuck => reported?,
    }
    repair().await?;
    host.use_component(NEW).await?;
    all_members_are_ours(&host).await?;

    go_back(&host).await?;
    // One member of tikv/pd may serve before the others know that it leads.
    let config = eventually("the settings", TIMEOUT, async || host.pd()?.json("config show").await).await?;
    ensure!(config["schedule"]["leader-schedule-limit"] == 8, "a setting is lost");
    host.destroy().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tiup and TiDB Dashboard"]
async fn tidb_dashboard_survives_a_reload_and_starts_without_the_first_member() -> Result<()> {
    run_dashboard(false).await?;
    run_dashboard(true).await.context("with TLS")
}

async fn run_dashboard(has_tls: bool) -> Result<()> {
    let (host, port) = (Host::with_our_component().await?, ports::free()?);
    host.prepare_dashboard(port).await?;
    host.deploy(json!({
        "global": {"enable_tls": has_tls},
        "component_versions": {"pd": host.version}, "pd_servers": members(3, OURS)?,
        "tidb_dashboard_servers": [{"host": "127.0.0.1", "port": port, "ignore_exporter": true}],
    }))
    .await?;
    // This route needs no login, and fails until the Dashboard has read its settings from PD.
    let url = format!("http://127.0.0.1:{port}/dashboard/api/user/login_info");
    let reaches_pd = async || eventually("the Dashboard", TIMEOUT, async || http::get(&url).await).await;
    reaches_pd().await?;
    host.cluster("reload", "").await?;
    reaches_pd().await?;

    host.cluster("stop", &format!("-N {}", host.members()?[0])).await?;
    host.cluster("restart", "-R tidb-dashboard").await?;
    reaches_pd().await?;
    host.destroy().await
}

async fn go_back(host: &Host) -> Result<()> {
    crate::deployment::abandon(&host.pd()?, &host.members()?[0], async || {
        host.cluster("stop", "-R pd").await?;
        host.cluster("patch", "pd.tar.gz -R pd --offline --overwrite").await?;
        host.cluster("start", "-R pd").await.map(drop)
    })
    .await
}
