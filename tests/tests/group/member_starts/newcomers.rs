//! Starts and exits of members: what a new member reports while it waits, which group it must not join, and
//! which member must not continue.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use hyper::{Method, StatusCode};
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually, http};
use tests::membership::{EXIT_NO_RESTART, ends, group_is, join, leader, leader_url, roles_at};
use tonic::Code;

/// A member that learns that its log is incomplete ends long before this. If it does not learn this, it
/// continues to run, and the test tries again.
const END_TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newcomer_does_not_repeat_why_another_one_waits() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let mut url = cluster.members()[0].client_url();
    for name in ["pd-2", "pd-3"] {
        let newcomer = join(&mut cluster, name, &[url])?;
        url = cluster.members()[newcomer].client_url();
    }
    let reason = eventually("a response of pd-2", TIMEOUT, async || {
        let reason = http::request(Method::GET, &format!("{url}/readyz")).await?.1;
        let reason = String::from_utf8_lossy(&reason).into_owned();
        ensure!(reason.contains("server not started"), "{reason}");
        Ok(reason)
    })
    .await?;
    ensure!(!reason.contains("server not started:"), "{reason}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newcomer_waits_for_a_group_and_begins_none_of_its_own() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let first = [cluster.members()[0].client_url()];
    let second = join(&mut cluster, "pd-2", &first)?;
    eventually("the newcomer asks", TIMEOUT, async || {
        let log = cluster.members()[second].process().log_text()?;
        ensure!(log.contains("the group has not accepted this member yet"), "{log}");
        Ok(())
    })
    .await?;
    // While the new member waits, it is alive but not ready. It says what it waits for and serves no
    // requests.
    let own = cluster.members()[second].client_url();
    for path in ["livez", "pd/api/v2/livez"] {
        let (status, body) = http::request(Method::GET, &format!("{own}/{path}")).await?;
        ensure!(status == StatusCode::OK && body.as_ref() == b"ok\n", "{path}: {status} {body:?}");
    }
    for path in ["readyz", "pd/api/v2/readyz", "pd/api/v2/ready", "pd/ping", "health", "pd/api/v1/members"] {
        let (status, body) = http::request(Method::GET, &format!("{own}/{path}")).await?;
        let words = String::from_utf8_lossy(&body);
        ensure!(status == StatusCode::SERVICE_UNAVAILABLE, "{path}: {status} {words}");
        ensure!(
            words.contains("joining: the group has not accepted this member yet")
                && words.contains(&first[0]),
            "{path}: {words}"
        );
    }
    let refused = roles_at(&own).await.err().context("it responds for a group")?;
    ensure!(format!("{refused:#}").contains("server not started"), "{refused:#}");
    // This is an error after which TiCDC repeats a write, and etcd's client also resumes a watch.
    let written = KvClient::connect(own.clone()).await?.put(PutRequest::default()).await;
    let watched = WatchClient::connect(own.clone()).await?.watch(tokio_stream::pending()).await;
    for status in [written.err(), watched.err()] {
        let status = status.context("it serves etcd's API")?;
        ensure!(
            (status.code(), status.message()) == (Code::Unavailable, "etcdserver: server stopped"),
            "{status}"
        );
    }
    // Without `--join`, this member must not start a group, because it has already asked to join another one.
    cluster.member(second).kill()?;
    let arguments = cluster.member(second).process_mut().start_mut().arguments.clone();
    let at = arguments.iter().position(|argument| argument == "--join").context("--join")?;
    let without: Vec<String> = arguments
        .iter()
        .enumerate()
        .filter(|(i, _)| *i != at && *i != at + 1)
        .map(|(_, a)| a.clone())
        .collect();
    cluster.member(second).process_mut().start_mut().arguments = without;
    cluster.member(second).start()?;
    ends(&mut cluster, second, EXIT_NO_RESTART, &["had begun to join a group"])?;
    cluster.member(second).process_mut().start_mut().arguments = arguments;
    cluster.start_members()?;
    group_is(&cluster, &["pd-1"], &["pd-2"]).await?;
    // The new member learns that it belongs to the group shortly after the leader.
    eventually("the learner responds", TIMEOUT, async || {
        let roles = roles_at(&own).await?;
        ensure!(roles.len() == 2, "{roles:?}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_two_clusters_are_not_joined() -> Result<()> {
    let mut one = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let mut other = Cluster::prepare(Setup::of_a_test(1, 0))?;
    for cluster in [&mut one, &mut other] {
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
    }
    // A peer URL of the first cluster, a client URL of the second, and an address where nobody listens.
    let (first, second) = (one.members()[0].peer_url(), other.members()[0].client_url());
    let urls = [first.clone(), second.clone(), "http://127.0.0.1:1".to_string()];
    let newcomer = one.prepare_joining_member("pd-2", &urls)?;
    for _ in 0..2 {
        one.member(newcomer).start()?;
        ends(
            &mut one,
            newcomer,
            EXIT_NO_RESTART,
            &["--join names members of different clusters", &first, &second],
        )?;
        ensure!(!one.members()[newcomer].data().exists(), "it left a data directory behind");
    }
    for cluster in [&one, &other] {
        group_is(cluster, &["pd-1"], &[]).await?;
    }
    one.passed()?;
    other.passed()
}

/// A voter returns with its old ID and an empty log. It asks the others first, and then ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_without_its_log_does_not_vote_again() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let first = [cluster.members()[0].client_url()];
    join(&mut cluster, "pd-2", &first)?;
    let third = join(&mut cluster, "pd-3", &first)?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    cluster.member(third).kill()?;
    // Restores the state of a member that was added and has not received anything yet.
    let data = cluster.members()[third].data().to_path_buf();
    for lost in ["raft", "state"] {
        std::fs::remove_dir_all(data.join(lost))?;
    }
    let record = std::fs::read_to_string(data.join("member.json"))?;
    let mut record: serde_json::Value = serde_json::from_str(&record)?;
    record["group"]["started"] = false.into();
    std::fs::write(data.join("member.json"), record.to_string())?;
    for _ in 0..2 {
        cluster.member(third).start()?;
        let words =
            ["has voted or acknowledged entries", "pd-ctl member delete name pd-3", "empty --data-dir"];
        ends(&mut cluster, third, 1, &words)?;
    }
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;

    // The suggested command solves the problem. `pd-ctl` prints the ID with which the command can be repeated
    // without removing the replacement.
    let old = id_of(&cluster, "pd-3").await?;
    let (out, hint) = pd_ctl(&first[0], &["member", "delete", "name", "pd-3"]).await?;
    ensure!(out == "Success!\n" && hint.contains(&format!("pd-ctl member delete id {old}")), "{out} {hint}");
    group_is(&cluster, &["pd-1", "pd-2"], &[]).await?;
    join(&mut cluster, "pd-3", &first)?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    let (out, _) = pd_ctl(&first[0], &["member", "delete", "id", &old]).await?;
    ensure!(out == "Success!\n", "{out}");
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    ensure!(id_of(&cluster, "pd-3").await? != old, "the replacement has an id of its own");
    cluster.passed()
}

/// An old copy of a voter's directory lacks entries that the voter has acknowledged. The leader knows this,
/// and the voter ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_of_a_data_directory_does_not_go_on() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    // A leader that was elected meanwhile does not know what the voter has acknowledged to the previous one.
    // Then the test tries again.
    for _ in 0..5 {
        let leading = leader(&cluster).await?;
        let (copied, other) = ((leading + 1) % 3, (leading + 2) % 3);
        let data = cluster.members()[copied].data().to_path_buf();
        let copy = data.with_extension("copy");
        stop(&mut cluster, copied)?;
        copy_directory(&data, &copy)?;
        cluster.member(copied).start()?;
        responds(&cluster, copied).await?;
        // Only the leader and this member acknowledge the next write.
        cluster.member(other).kill()?;
        let name = cluster.members()[copied].name().to_string();
        eventually("a write", TIMEOUT, async || {
            let url = format!("{}/pd/api/v1/members/name/{name}", leader_url(&cluster).await?);
            let (status, _, body) = http::send(Method::POST, &url, r#"{"leader-priority": 0}"#).await?;
            ensure!(status == StatusCode::OK, "{status} {body:?}");
            Ok(())
        })
        .await?;
        cluster.member(other).start()?;
        responds(&cluster, other).await?;
        cluster.member(copied).kill()?;
        std::fs::remove_dir_all(&data)?;
        std::fs::rename(&copy, &data)?;
        cluster.member(copied).start()?;
        if let Ok(status) = cluster.member(copied).process_mut().wait_end(END_TIMEOUT) {
            let log = cluster.members()[copied].process().log_text()?;
            let is_reported = log.contains("missing from its log");
            ensure!(status.code() == Some(EXIT_NO_RESTART) && is_reported, "{status}: {log}");
            let advice = format!("pd-ctl member delete name {name}");
            ensure!(log.contains(&advice), "{log}");
            // After every restart, the member reports the same error and does not take part in the group.
            cluster.member(copied).start()?;
            let words = ["missing from its log", &advice, "empty --data-dir and --join"];
            ends(&mut cluster, copied, EXIT_NO_RESTART, &words)?;
            let record = std::fs::read_to_string(data.join("member.json"))?;
            ensure!(record.contains("\"entries_lost\": true"), "{record}");
            return cluster.passed();
        }
    }
    bail!("it goes on each time")
}

/// A voter starts with an old copy of its directory, and then the leader dies. The remaining members lack an
/// acknowledged write, so none of them may become leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_a_member_with_an_old_copy() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    // The leader reaches no other member while the copy replaces the directory. If it steps down in this
    // time, no leader counts on the copy. Then no data is lost either, and the test tries again.
    for limit in 80..90 {
        let leading = leader(&cluster).await?;
        let (copied, third) = ((leading + 1) % 3, (leading + 2) % 3);
        let url = cluster.members()[leading].client_url();
        let data = cluster.members()[copied].data().to_path_buf();
        let copy = data.with_extension("copy");
        stop(&mut cluster, copied)?;
        copy_directory(&data, &copy)?;
        cluster.member(copied).start()?;
        responds(&cluster, copied).await?;
        cluster.member(third).kill()?;
        eventually("a write", TIMEOUT, async || {
            let words = ["config", "set", "leader-schedule-limit", &limit.to_string()];
            let (out, error) = pd_ctl(&url, &words).await?;
            ensure!(out == "Success! The config is updated.\n" || out == "Success!\n", "{out} {error}");
            Ok(())
        })
        .await?;
        cluster.member(copied).kill()?;
        std::fs::rename(&data, data.with_extension(format!("new-{limit}")))?;
        std::fs::rename(&copy, &data)?;
        cluster.member(copied).start()?;
        if cluster.member(copied).process_mut().wait_end(END_TIMEOUT).is_err() {
            cluster.member(third).start()?;
            responds(&cluster, third).await?;
            continue;
        }
        cluster.member(leading).kill()?;
        cluster.member(third).start()?;
        cluster.member(copied).start()?;
        ends(&mut cluster, copied, EXIT_NO_RESTART, &["missing from its log"])?;
        let alone = format!("{}/pd/api/v1/leader", cluster.members()[third].client_url());
        let (status, body) =
            eventually("the third responds", TIMEOUT, async || http::request(Method::GET, &alone).await)
                .await?;
        ensure!(status == StatusCode::SERVICE_UNAVAILABLE, "{status} {}", String::from_utf8_lossy(&body));
        cluster.member(leading).start()?;
        responds(&cluster, leading).await?;
        let config = http::get_json(&format!("{url}/pd/api/v1/config/schedule")).await?;
        ensure!(config["leader-schedule-limit"] == limit, "an acknowledged write was undone: {config}");
        return cluster.passed();
    }
    bail!("the leader stood down each time before the copy was there")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_is_not_ready() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let leaver = (leader(&cluster).await? + 1) % 3;
    let own = cluster.members()[leaver].client_url();
    let name = cluster.members()[leaver].name().to_string();
    responds(&cluster, leaver).await?;
    // The member keeps responding for only three seconds after its removal, so the probes must start before.
    let reported = async |path: &str| {
        eventually("it says that it was removed", TIMEOUT, async || {
            let (status, body) = http::request(Method::GET, &format!("{own}/{path}")).await?;
            let words = String::from_utf8_lossy(&body);
            let is_reported = words.contains("was removed from its group");
            ensure!(status == StatusCode::SERVICE_UNAVAILABLE && is_reported, "{path}: {status} {words}");
            let (status, _) = http::request(Method::GET, &format!("{own}/livez")).await?;
            ensure!(status == StatusCode::OK, "it lives until it ends: {status}");
            Ok(())
        })
        .await
    };
    let removed = eventually("it is removed", TIMEOUT, async || {
        let url = format!("{}/pd/api/v1/members/name/{name}", leader_url(&cluster).await?);
        http::delete(&url).await.map(|_| ())
    });
    let probes = async {
        tokio::join!(
            reported("readyz"),
            reported("pd/api/v2/readyz"),
            reported("pd/api/v2/ready"),
            reported("health")
        )
    };
    let (removed, (first, second, third, fourth)) = tokio::join!(removed, probes);
    for seen in [removed, first, second, third, fourth] {
        seen?;
    }
    ends(&mut cluster, leaver, 0, &["was removed from its group"])?;
    cluster.passed()
}

/// Kills a member, unless it has already ended.
fn stop(cluster: &mut Cluster, place: usize) -> Result<()> {
    if cluster.member(place).process_mut().has_stopped()? { Ok(()) } else { cluster.member(place).kill() }
}

/// Waits until a member reports that it is ready.
async fn responds(cluster: &Cluster, place: usize) -> Result<()> {
    let url = format!("{}/readyz", cluster.members()[place].client_url());
    eventually("a member that is ready", TIMEOUT, async || http::get(&url).await.map(|_| ())).await
}

async fn id_of(cluster: &Cluster, name: &str) -> Result<String> {
    let url = format!("{}/pd/api/v1/members", leader_url(cluster).await?);
    let members = http::get_json(&url).await?;
    let found =
        members["members"].as_array().and_then(|all| all.iter().find(|member| member["name"] == name));
    Ok(found.with_context(|| format!("no {name}: {members}"))?["member_id"].to_string())
}

/// Returns the standard output and the standard error of `pd-ctl`.
async fn pd_ctl(url: &str, words: &[&str]) -> Result<(String, String)> {
    let done =
        tokio::process::Command::new(binaries::pd_ctl()?).args(["-u", url]).args(words).output().await?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok((text(&done.stdout), text(&done.stderr)))
}

pub fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}
