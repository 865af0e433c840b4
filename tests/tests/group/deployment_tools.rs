//! What tiup, tidb-operator and the monitoring tools rely on, above all while the group is unwell.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::MemberAddRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use serde_json::json;
use testkit::bad_days::{Relay, advertise_peer_url};
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually, http};
use testkit::external;

const PROBES: [&str; 2] = ["pd/ping", "pd/api/v2/ready"];

async fn passes_probes(url: &str) -> Result<()> {
    for probe in PROBES {
        eventually(probe, TIMEOUT, async || http::get(&format!("{url}/{probe}")).await).await?;
    }
    Ok(())
}

/// Waits until the output of `pd-ctl status` satisfies a condition.
async fn status(cluster: &Cluster, holds: impl Fn(&str) -> bool) -> Result<()> {
    eventually("the status", TIMEOUT, async || {
        let said =
            binaries::printed(&binaries::run_pd_ctl(&["-u", &cluster.endpoints().join(","), "status"])?);
        ensure!(holds(&said.split_whitespace().collect::<Vec<_>>().join(" ")), "{said}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_member_that_is_cut_off_is_unhealthy_whoever_is_asked() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let relay = Relay::start(&cluster.members()[0].peer_url(), Duration::ZERO).await?;
    advertise_peer_url(&mut cluster, 0, &relay.url);
    cluster.start_members()?;
    let urls = cluster.endpoints();
    for url in &urls {
        passes_probes(url).await?;
    }
    cluster.member(0).kill()?;
    relay.cut();
    cluster.member(0).start()?;

    for url in &urls {
        eventually("one unhealthy member", TIMEOUT, async || {
            let health = http::get_json(&format!("{url}/pd/api/v1/health")).await?;
            let unhealthy = health.as_array().into_iter().flatten().filter(|it| it["health"] == false);
            ensure!(unhealthy.map(|it| &it["name"]).eq([&json!(cluster.members()[0].name())]), "{health}");
            Ok(())
        })
        .await?;
    }
    for probe in PROBES {
        http::expect("GET", &format!("{}/{probe}", urls[0]), "", 503, "has not caught up").await?;
    }
    for probe in ["livez", "pd/api/v1/ping"] {
        http::get(&format!("{}/{probe}", urls[0])).await?;
    }
    let members = http::get_json(&format!("{}/pd/api/v1/members", urls[0])).await?;
    ensure!(members["leader"] == json!({}) && members["etcd_leader"] == json!({}), "{members}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_member_that_only_hears_its_leader_fails_the_probes() -> Result<()> {
    let (mut cluster, mut relays) = (Cluster::prepare(Setup::of_a_test(3, 0))?, Vec::new());
    for index in [1, 2] {
        let relay = Relay::start(&cluster.members()[index].peer_url(), Duration::ZERO).await?;
        advertise_peer_url(&mut cluster, index, &relay.url);
        relays.push(relay);
    }
    cluster.start_members()?;
    let url = cluster.endpoints().remove(0);
    // After the first restart, the member is a follower.
    for is_blocked in [false, true] {
        for url in cluster.endpoints() {
            passes_probes(&url).await?;
        }
        cluster.member(0).kill()?;
        eventually("another leader", TIMEOUT, async || {
            (cluster.pd_leader().await? != 0).then_some(()).context("none")
        })
        .await?;
        relays.iter().filter(|_| is_blocked).for_each(Relay::block_new_connections);
        cluster.member(0).start()?;
    }
    let fails = async || http::expect("GET", &format!("{url}/pd/ping"), "", 503, "has not caught up").await;
    eventually("a running member", TIMEOUT, &fails).await?;
    // Each probe waits for half a second, so the leader has time to connect.
    for _ in 0..6 {
        fails().await?;
    }
    cluster.passed()
}

#[tokio::test]
async fn a_new_leader_does_not_take_a_dead_member_for_healthy() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let url = cluster.endpoints().remove(0);
    passes_probes(&cluster.endpoints()[2]).await?;
    cluster.member(2).kill()?;
    let resign = format!("{url}/pd/api/v1/leader/resign");
    eventually("a transfer", TIMEOUT, async || http::expect("POST", &resign, "", 200, "").await).await?;
    let health = http::get_json(&format!("{url}/pd/api/v1/health")).await?;
    let dead = health.as_array().into_iter().flatten().find(|it| it["name"] == cluster.members()[2].name());
    ensure!(dead.is_some_and(|it| it["health"] == false), "{health}");
    cluster.passed()
}

#[tokio::test]
async fn a_restarted_leader_is_ready_although_its_stores_are_stopped() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    cluster.store(0).kill()?;
    cluster.member(0).kill()?;
    cluster.member(0).start()?;
    let url = &cluster.endpoints()[0];
    eventually("a ready leader that has no heartbeats", TIMEOUT, async || {
        http::expect("GET", &format!("{url}/pd/api/v2/ready?verbose"), "", 200, "\"is_bootstrapped\": true")
            .await?;
        http::expect("GET", &format!("{url}/metrics"), "", 200, "pd_planner_prepared 0").await
    })
    .await?;
    cluster.passed()
}

#[tokio::test]
async fn a_misspelt_key_is_reported_and_stops_no_member() -> Result<()> {
    let pd_toml = "[schedule]\nleader-schedule-limt = 4\n".to_owned();
    let cluster = Cluster::start(Setup { pd_toml: pd_toml.clone(), ..Setup::of_a_test(3, 0) }).await?;
    let warning = "unknown key schedule.leader-schedule-limt (did you mean schedule.leader-schedule-limit?)";
    let names: Vec<&str> = cluster.members().iter().map(testkit::cluster::Member::name).collect();
    status(&cluster, |said| said.contains(&format!("{}: {warning}", names.join(", ")))).await?;
    ensure!(cluster.members()[0].process().log_text()?.contains(warning), "the log has no warning");

    // tiup stops if this check fails.
    let file = cluster.directory().join("misspelt.toml");
    std::fs::write(&file, pd_toml)?;
    let checked =
        Command::new(binaries::pd_server()?).args(["--config-check", "--config"]).arg(file).output()?;
    ensure!(checked.status.success() && binaries::printed(&checked).contains(warning), "{checked:?}");
    cluster.passed()
}

/// etcd stands in for tikv/pd, which embeds it and is written in Go too.
fn etcd() -> Result<Option<PathBuf>> {
    if !external::has(&["etcd", "--version"], "etcd-server")? {
        return Ok(None);
    }
    let path = std::env::var_os("PATH").context("PATH is not set")?;
    Ok(std::env::split_paths(&path).map(|directory| directory.join("etcd")).find(|file| file.is_file()))
}

#[tokio::test]
async fn the_status_names_a_tikv_pd_that_was_installed_by_accident() -> Result<()> {
    let Some(etcd) = etcd()? else { return Ok(()) };
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let program = cluster.directory().join("pd-server");
    std::fs::copy(binaries::pd_server()?, &program)?;
    cluster.member(2).process_mut().start_mut().program.clone_from(&program);
    cluster.start_members()?;
    passes_probes(&cluster.endpoints()[2]).await?;
    let install =
        |source| std::fs::remove_file(&program).and_then(|()| std::os::unix::fs::symlink(source, &program));

    install(etcd)?;
    let name = cluster.members()[2].name();
    status(&cluster, |said| said.contains(&format!("{name} cannot restart"))).await?;

    install(binaries::pd_server()?)?;
    let joiner = MemberAddRequest { peer_ur_ls: vec!["http://pd-4.invalid:2380".into()], is_learner: false };
    let added = ClusterClient::connect(cluster.endpoints()[2].clone()).await?.member_add(joiner).await;
    ensure!(added.is_err(), "{added:?}");
    status(&cluster, |said| {
        said.contains("join from http://pd-4.invalid:2380") && !said.contains("cannot restart")
    })
    .await?;
    cluster.passed()
}

#[tokio::test]
async fn tikv_pd_cannot_start_an_empty_cluster_in_the_directory_of_a_member() -> Result<()> {
    let Some(etcd) = etcd()? else { return Ok(()) };
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let cluster_id = cluster.client().await?.cluster_id();
    cluster.member(0).kill()?;
    let member = &cluster.members()[0];
    let (client, peer) = (member.client_url(), member.peer_url());
    let flags = format!(
        "--listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer} \
         --initial-advertise-peer-urls {peer} --initial-cluster default={peer} --data-dir"
    );
    let mut command = tokio::process::Command::new(etcd);
    let exited = command.args(flags.split(' ')).arg(member.data()).kill_on_drop(true).output();
    let said = binaries::printed(&tokio::time::timeout(TIMEOUT, exited).await.context("etcd runs")??);
    ensure!(said.contains("start-the-new-pd-server-here"), "{said}");

    cluster.member(0).start()?;
    passes_probes(&client).await?;
    ensure!(cluster.client().await?.cluster_id() == cluster_id, "the member has another cluster");
    cluster.passed()
}

#[tokio::test]
async fn the_dashboard_address_is_that_of_a_member_unless_it_is_none() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let url = cluster.endpoints().remove(0);
    let config = format!("{url}/pd/api/v1/config");
    for (set, reported) in [("auto", url.as_str()), ("http://removed.invalid:2379", &url), ("none", "none")] {
        http::expect("POST", &config, &json!({"dashboard-address": set}).to_string(), 200, "updated").await?;
        http::expect("GET", &config, "", 200, &format!("\"dashboard-address\": \"{reported}\"")).await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cpu_profile_names_the_busy_functions_and_ends_with_its_client() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let url = cluster.endpoints().remove(0);
    let profile = |seconds| format!("{url}/debug/pprof/profile?seconds={seconds}");
    for wrong in ["0", "-1", "x", "301"] {
        http::expect("GET", &profile(wrong), "", 400, "seconds must be").await?;
    }
    // One of the two is rejected, and the client of the other leaves.
    let long = profile("300");
    let rejected = || http::expect("GET", &long, "", 409, "another CPU profile");
    tokio::select! { first = rejected() => first?, second = rejected() => second? }

    let load = async {
        loop {
            let _ = http::get(&format!("{url}/metrics")).await;
        }
    };
    let recorded = eventually("a sample of the metrics' handler", TIMEOUT, async || {
        let mut plain = Vec::new();
        std::io::copy(&mut flate2::read::GzDecoder::new(&http::get(&profile("1")).await?[..]), &mut plain)?;
        let names = String::from_utf8_lossy(&plain);
        ensure!(names.contains("pd_http::metrics"), "{} bytes", plain.len());
        ensure!(!names.contains("trace_unsynchronized"), "the samples end in the profiler");
        Ok(())
    });
    tokio::select! { result = recorded => result?, () = load => {} }
    cluster.passed()
}
