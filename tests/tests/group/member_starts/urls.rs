//! A member that advertises a URL at which clients do not reach it. The health status names this member, and
//! it does not become leader.

use anyhow::{Context, Result, ensure};
use hyper::{Method, StatusCode};
use pd_client::Client;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http, ports};
use tests::membership::{group_is, leader, leader_url};

const ALL: [&str; 3] = ["pd-1", "pd-2", "pd-3"];

/// Returns the summary of the leader's check for members with wrong URLs.
async fn named(cluster: &Cluster) -> Result<Option<String>> {
    let health = http::get_json(&format!("{}/pd/api/v2/health", leader_url(cluster).await?)).await?;
    ensure!(health["by_leader"] == true, "{health}");
    let checks = health["checks"].as_array().context("no checks")?;
    let found = checks.iter().find(|check| check["code"] == "MEMBER_WRONG_URL");
    Ok(found.and_then(|check| check["summary"].as_str()).map(str::to_owned))
}

async fn wait_until_named(cluster: &Cluster, words: &[&str]) -> Result<()> {
    eventually("the member with the wrong URL to be named", TIMEOUT, async || {
        let summary = named(cluster).await?.context("nobody is named")?;
        ensure!(words.iter().all(|word| summary.contains(word)), "{summary}");
        Ok(())
    })
    .await
}

/// Whether the leader reports a member as healthy at `/pd/api/v1/health`.
async fn is_healthy(cluster: &Cluster, name: &str) -> Result<bool> {
    let health = http::get_json(&format!("{}/pd/api/v1/health", leader_url(cluster).await?)).await?;
    let member = health.as_array().into_iter().flatten().find(|member| member["name"] == name);
    member.and_then(|member| member["health"].as_bool()).with_context(|| format!("{name}: {health}"))
}

async fn transfer_to(cluster: &Cluster, name: &str) -> Result<(StatusCode, String)> {
    let url = format!("{}/pd/api/v1/leader/transfer/{name}", leader_url(cluster).await?);
    let (status, body) = http::request(Method::POST, &url).await?;
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

fn restart(cluster: &mut Cluster, place: usize, arguments: Vec<String>) -> Result<()> {
    cluster.member(place).kill()?;
    cluster.member(place).process_mut().start_mut().arguments = arguments;
    cluster.member(place).start()
}

/// The wrong URL is the leader's client URL in another spelling, an old address, or the leader's peer URL.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_wrong_url_is_named_and_does_not_lead() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    group_is(&cluster, &ALL, &[]).await?;
    for kind in ["taken", "old", "peer"] {
        let leads = leader(&cluster).await?;
        let wrong = (leads + 1) % 3;
        let name = cluster.members()[wrong].name().to_owned();
        let (client, peer) = (cluster.members()[leads].client_url(), cluster.members()[leads].peer_url());
        let (flag, url, found) = match kind {
            "taken" => ("--advertise-client-urls", client.replace("127.0.0.1", "localhost"), ALL[leads]),
            "old" => {
                let old = format!("http://127.0.0.1:{}", ports::free()?);
                ("--advertise-client-urls", old, "no member responds")
            }
            _ => ("--advertise-peer-urls", peer, ALL[leads]),
        };
        let right = cluster.member(wrong).process_mut().start_mut().arguments.clone();
        let mut arguments = right.clone();
        arguments.extend([flag.to_owned(), url.clone()]);
        if kind == "peer" {
            // `--initial-cluster` has the correct peer URL. It is removed, since it matters only at the first
            // start.
            let list = arguments.iter().position(|it| it == "--initial-cluster").context("no list")?;
            arguments.drain(list..list + 2);
        }
        restart(&mut cluster, wrong, arguments)?;
        wait_until_named(&cluster, &[&name, &url, found, flag]).await?;
        ensure!(!is_healthy(&cluster, &name).await?, "{name} counts as healthy");
        let (status, text) = transfer_to(&cluster, &name).await?;
        ensure!(status == StatusCode::INTERNAL_SERVER_ERROR && text.contains(flag), "{status} {text}");

        // Of the two remaining members, only the one with the correct URL may lead, even if the other one is
        // elected first.
        if kind != "peer" {
            cluster.member(leads).kill()?;
            let third = &cluster.members()[3 - leads - wrong];
            eventually("timestamps by the member that clients reach", TIMEOUT, async || {
                let client = Client::connect(vec![third.client_url()]).await?;
                client.get_timestamp().await?;
                let leads = client.leader().context("no leader")?.name;
                ensure!(leads == third.name(), "{leads} leads");
                Ok(())
            })
            .await?;
            cluster.member(leads).start()?;
        }

        // The correction that the check suggests solves the problem.
        restart(&mut cluster, wrong, right)?;
        eventually("nobody to be named", TIMEOUT, async || {
            let summary = named(&cluster).await?;
            ensure!(summary.is_none(), "{summary:?}");
            ensure!(is_healthy(&cluster, &name).await?, "{name} is not healthy");
            Ok(())
        })
        .await?;
        eventually("the member leads", TIMEOUT, async || {
            let (status, text) = transfer_to(&cluster, &name).await?;
            ensure!(status == StatusCode::OK, "{text}");
            Ok(())
        })
        .await?;
    }
    cluster.passed()
}
