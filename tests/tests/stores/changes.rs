//! Manual changes of stores. A store that lost its disk is replaced, and the log says who changed what.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use proto::metapb::PeerRole;
use serde_json::Value;
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually, http};
use tests::membership::{group_is, leader};

/// Returns whether a `pd-ctl` command succeeded, and its output.
fn pd_ctl(url: &str, words: &[&str]) -> Result<(bool, String)> {
    let done = Command::new(binaries::pd_ctl()?).args(["-u", url]).args(words).output()?;
    let text = [done.stdout, done.stderr].concat();
    Ok((done.status.success(), String::from_utf8_lossy(&text).into_owned()))
}

fn done(url: &str, words: &[&str]) -> Result<()> {
    let (is_done, text) = pd_ctl(url, words)?;
    ensure!(is_done, "{words:?}: {text}");
    Ok(())
}

/// Finds the `pd-ctl` command with `--lost` that a message suggests. Returns its arguments.
fn advice(text: &str) -> Result<Vec<String>> {
    let commands = text.split('`').filter_map(|part| part.strip_prefix("pd-ctl "));
    let command = commands.into_iter().find(|command| command.ends_with("--lost"));
    let command = command.with_context(|| format!("no command is advised: {text}"))?;
    Ok(command.split(' ').map(str::to_owned).collect())
}

/// With only three stores, none can be removed normally, and the new store is refused while the old one has
/// its address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_lost_its_disk_is_replaced_by_the_advised_command() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    let (pd, url) = (cluster.client().await?, cluster.endpoints()[0].clone());
    let replicas = async |without: u64| {
        eventually("three replicas", TIMEOUT, async || {
            let region = pd.get_region("").await?.context("a Region")?.region;
            let voters = region.peers.iter().filter(|peer| peer.role() == PeerRole::Voter).count();
            let is_gone = region.peers.iter().all(|peer| peer.store_id != without);
            ensure!(voters == 3 && region.peers.len() == 3 && is_gone, "{region:?}");
            Ok(())
        })
        .await
    };
    replicas(0).await?;
    let address = cluster.store(0).address();
    let stores = pd.get_all_stores(true).await?;
    let lost = stores.iter().find(|store| store.address == address).context("the store")?.id;
    let (is_done, text) = pd_ctl(&url, &["store", "delete", &lost.to_string(), "--lost"])?;
    ensure!(!is_done && text.contains("it is not lost"), "it lives: {text}");
    // The server rejects it as well, for callers that do not check the store's state first.
    let request = format!("{url}/pd/api/v1/store/{lost}?force=true&if-silent=true");
    let (status, text) = http::request(Method::DELETE, &request).await?;
    let text = String::from_utf8_lossy(&text);
    ensure!(status == 400 && text.contains("is not lost"), "{status} {text}");

    cluster.store(0).kill()?;
    std::fs::remove_dir_all(cluster.store(0).data())?;
    cluster.store(0).start()?;
    let refused = eventually("the new store to be refused", TIMEOUT, async || {
        let log = cluster.stores()[0].process().log_text()?;
        let line = log.lines().find(|line| line.contains("duplicated store address"));
        line.map(str::to_owned).context("it is not refused yet")
    })
    .await?;
    let (is_done, text) = pd_ctl(&url, &["store", "delete", &lost.to_string()])?;
    ensure!(!is_done, "two stores are left for three replicas: {text}");
    let command = advice(&refused)?;
    ensure!(command == advice(&text)?, "{refused} {text}");

    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    eventually("the status and `why` to give the same advice", TIMEOUT, async || {
        for line in [["status", "--all"].as_slice(), &["why", "store", &lost.to_string()]] {
            let (_, text) = pd_ctl(&url, line)?;
            ensure!(text.contains(&format!("next: pd-ctl {}", words.join(" "))), "{text}");
        }
        Ok(())
    })
    .await?;
    eventually("the old store to be silent", TIMEOUT, async || done(&url, &words)).await?;
    eventually("the check to end", TIMEOUT, async || {
        let (_, text) = pd_ctl(&url, &["status", "--all"])?;
        ensure!(!text.contains("REPLACEMENT_BLOCKED"), "{text}");
        Ok(())
    })
    .await?;
    if !cluster.store(0).process().is_running() {
        cluster.store(0).start()?;
    }
    cluster.wait_for_stores_up(3).await?;
    replicas(lost).await?;
    cluster.passed()
}

/// A change in the log: field, value before and after, and caller.
type LoggedChange = (String, String, String, String);

/// Returns the changes of a store in the logs of all members, and the addresses that requested them.
fn changes(cluster: &Cluster, store: u64) -> Result<(Vec<LoggedChange>, Vec<String>)> {
    let (mut changes, mut addresses) = (Vec::new(), Vec::new());
    for member in cluster.members() {
        let log = member.process().log_text()?;
        for line in log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
            if line["message"] == "store changed" && line["store"] == store {
                let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
                changes.push((text("field"), text("before"), text("after"), text("caller")));
                addresses.push(text("from"));
            }
        }
    }
    Ok((changes, addresses))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_says_who_changed_a_store_and_what() -> Result<()> {
    let pd_toml = "[replication]\nmax-replicas = 1\n[log]\nformat = 'json'\n".to_owned();
    let cluster = Cluster::start(Setup { pd_toml, ..Setup::of_a_test(3, 2) }).await?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    // The request goes to a follower. The log must still have the address of the caller.
    let follower = (leader(&cluster).await? + 1) % 3;
    let url = cluster.endpoints()[follower].clone();
    let pd = cluster.client().await?;
    let id = eventually("the store that holds the Region", TIMEOUT, async || {
        Ok(pd.get_region("").await?.and_then(|route| route.leader).context("no leader")?.store_id)
    })
    .await?;
    let store = id.to_string();
    let expect = async |wanted: &[(&str, &str, &str, &str)]| {
        eventually(&format!("{wanted:?} in the log"), TIMEOUT, async || {
            let (found, _) = changes(&cluster, id)?;
            let is_there = |(field, before, after, by): &&(&str, &str, &str, &str)| {
                found.iter().any(|it| (&*it.0, &*it.1, &*it.2, &*it.3) == (*field, *before, *after, *by))
            };
            let missing = wanted.iter().find(|change| !is_there(change));
            ensure!(missing.is_none(), "{missing:?} is missing among {found:?}");
            Ok(())
        })
        .await
    };
    expect(&[("node_state", "Preparing", "Serving", "pd-server")]).await?;
    // The store must keep its Region until the deletion is cancelled.
    done(&url, &["config", "set", "halt-scheduling", "true"])?;
    done(&url, &["store", "label", &store, "zone=z1"])?;
    done(&url, &["store", "weight", &store, "2", "0.5"])?;
    done(&url, &["store", "delete", &store])?;
    done(&url, &["store", "cancel-delete", &store])?;
    expect(&[
        ("labels", "", "zone=z1", "pd-ctl"),
        ("leader_weight", "1", "2", "pd-ctl"),
        ("region_weight", "1", "0.5", "pd-ctl"),
        ("node_state", "Serving", "Removing", "pd-ctl"),
        ("node_state", "Removing", "Serving", "pd-ctl"),
    ])
    .await?;
    let (_, addresses) = changes(&cluster, id)?;
    let is_forwarded =
        |from: &String| from.split(", ").filter(|it| it.starts_with("127.0.0.1:")).count() == 2;
    ensure!(addresses.iter().any(is_forwarded), "the follower forwarded no change: {addresses:?}");

    done(&url, &["config", "set", "halt-scheduling", "false"])?;
    done(&url, &["store", "delete", &store])?;
    expect(&[("node_state", "Removing", "Removed", "pd-server")]).await?;
    done(&url, &["stores", "remove-tombstone"])?;
    let (found, _) = changes(&cluster, id)?;
    let last = found.iter().find(|(field, _, after, _)| field == "record" && after.is_empty());
    ensure!(last.is_some_and(|(_, before, _, by)| before.contains(&store) && by == "pd-ctl"), "{found:?}");
    cluster.passed()
}
