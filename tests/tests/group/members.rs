//! Changes of membership under load. A group of one member grows to three, loses a member, replaces it, and
//! loses its leader. Each step is repeated, and clients that request timestamps and IDs must not notice
//! anything.

use anyhow::{Context, Result, ensure};
use hyper::{Method, StatusCode};
use proto::etcdserverpb::cluster_client::ClusterClient;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::membership::{EXIT_NO_RESTART, ends, group_is, join, leader, leader_url};
use tests::timestamp_clients::TimestampClients;

const CLIENTS: usize = 4;
/// Responses that the clients must receive after each step.
const RESPONSES_A_STEP: u64 = 100;

async fn ask(cluster: &Cluster, method: Method, path: &str) -> Result<(StatusCode, String)> {
    let url = format!("{}/pd/api/v1/{path}", leader_url(cluster).await?);
    let (status, body) = http::request(method, &url).await?;
    Ok((status, String::from_utf8_lossy(&body).trim().to_string()))
}

/// Removes a member by name. Repeats the request until the leader confirms it, because the leader may change
/// at any time.
async fn remove(cluster: &Cluster, name: &str) -> Result<()> {
    eventually(&format!("{name} removed"), TIMEOUT, async || {
        let (status, body) = ask(cluster, Method::DELETE, &format!("members/name/{name}")).await?;
        ensure!(status == StatusCode::OK && body == format!("\"removed, pd: {name}\""), "{status} {body}");
        Ok(())
    })
    .await
}

async fn is_refused(cluster: &Cluster, name: &str, words: &[&str]) -> Result<()> {
    let (status, body) = ask(cluster, Method::DELETE, &format!("members/name/{name}")).await?;
    ensure!(status == StatusCode::INTERNAL_SERVER_ERROR, "{status} {body}");
    for word in words {
        ensure!(body.contains(word), "{word:?} is missing: {body}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_come_and_go_under_load() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let mut clients = TimestampClients::start(&cluster, CLIENTS).await?.paced();
    clients.further(RESPONSES_A_STEP).await?;
    for _ in 0..2 {
        is_refused(&cluster, "pd-1", &["pd-1 is the only voting member", "pd-server --join"]).await?;
    }
    let first = [cluster.members()[0].client_url()];

    // The second member is only a learner, so its death does not stop the group. After a restart, it is the
    // same member.
    let second = join(&mut cluster, "pd-2", &first)?;
    group_is(&cluster, &["pd-1"], &["pd-2"]).await?;
    clients.further(RESPONSES_A_STEP).await?;
    cluster.member(second).kill()?;
    clients.further(RESPONSES_A_STEP).await?;
    cluster.member(second).start()?;

    // The third member joins through a peer URL. Both new members are promoted together.
    let peer_url = [cluster.members()[0].peer_url()];
    let third = join(&mut cluster, "pd-3", &peer_url)?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    clients.further(RESPONSES_A_STEP).await?;
    cluster.member(third).kill()?;
    cluster.member(third).start()?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;

    // A new member with a name that is already in use.
    let impostor = join(&mut cluster, "pd-3", &first)?;
    for _ in 0..2 {
        ends(&mut cluster, impostor, 1, &["pd-ctl member delete name pd-3", "--join"])?;
        cluster.member(impostor).start()?;
    }
    ends(&mut cluster, impostor, 1, &[])?;

    // The third member dies. No other member can be removed now, but this one can, and a new member replaces
    // it under the same name.
    cluster.member(third).kill()?;
    let leads = leader(&cluster).await?;
    let healthy = if leads == second { "pd-1" } else { "pd-2" };
    for _ in 0..2 {
        is_refused(&cluster, healthy, &["would leave 2 voting members", "pd-ctl member delete name pd-3"])
            .await?;
    }
    for _ in 0..2 {
        remove(&cluster, "pd-3").await?;
        group_is(&cluster, &["pd-1", "pd-2"], &[]).await?;
    }
    clients.further(RESPONSES_A_STEP).await?;
    let replacement = join(&mut cluster, "pd-3", &first)?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    clients.further(RESPONSES_A_STEP).await?;

    // The removed member starts again. It learns of its removal from the others and records it. The group is
    // not affected.
    cluster.member(third).start()?;
    ends(&mut cluster, third, EXIT_NO_RESTART, &["was removed from its group"])?;
    for _ in 0..2 {
        cluster.member(third).start()?;
        ends(&mut cluster, third, EXIT_NO_RESTART, &["start it with an empty --data-dir and --join"])?;
    }
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    clients.further(RESPONSES_A_STEP).await?;

    // The leader itself is removed.
    let leading = leader(&cluster).await?;
    let name = cluster.members()[leading].name().to_string();
    // The request goes to another member, and only once. That member forwards it and returns the result.
    let other = if leading == second { 0 } else { second };
    let url = format!("{}/pd/api/v1/members/name/{name}", cluster.members()[other].client_url());
    let (status, body) = http::request(Method::DELETE, &url).await?;
    let body = String::from_utf8_lossy(&body).trim().to_string();
    ensure!(status == StatusCode::OK && body == format!("\"removed, pd: {name}\""), "{status} {body}");
    let rest: Vec<&str> = ["pd-1", "pd-2", "pd-3"].into_iter().filter(|other| *other != name).collect();
    group_is(&cluster, &rest, &[]).await?;
    remove(&cluster, &name).await?;
    ends(&mut cluster, leading, 0, &["was removed from its group", "it transfers its leadership first"])?;
    clients.further(RESPONSES_A_STEP).await?;
    ensure!(cluster.member(replacement).process().is_running() || leading == replacement, "it lives");

    // The group grows to three members again.
    let url = [leader_url(&cluster).await?];
    join(&mut cluster, "pd-4", &url)?;
    group_is(&cluster, &[rest[0], rest[1], "pd-4"], &[]).await?;
    clients.further(RESPONSES_A_STEP).await?;
    clients.judge().await?;
    cluster.passed()
}

/// A paused member is removed while another member waits for its handshake. After it resumes, only this
/// member must end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_hung_when_it_was_removed_takes_nobody_along() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let leading = leader(&cluster).await?;
    let (hung, other) = ((leading + 1) % 3, (leading + 2) % 3);
    let name = cluster.members()[hung].name().to_string();
    cluster.member(hung).process().pause()?;
    // A restarted member sends a handshake to all others at once. The one to the paused member waits now.
    cluster.member(other).kill()?;
    cluster.member(other).start()?;
    let url = format!("{}/pd/api/v1/members/name/{name}", cluster.members()[leading].client_url());
    eventually("the hung member removed", TIMEOUT, async || {
        let (status, body) = http::request(Method::DELETE, &url).await?;
        ensure!(status == StatusCode::OK, "{status} {body:?}");
        Ok(())
    })
    .await?;
    cluster.member(hung).process().resume()?;
    let status = cluster.member(hung).process_mut().wait_end(TIMEOUT)?;
    let log = cluster.member(hung).process().log_text()?;
    ensure!(log.contains("was removed from its group"), "{status}: {log}");
    let rest: Vec<String> = [leading, other].map(|place| cluster.members()[place].name().to_string()).into();
    group_is(&cluster, &[&rest[0], &rest[1]], &[]).await?;
    for place in [leading, other] {
        let log = cluster.members()[place].process().log_text()?;
        ensure!(!log.contains("was removed from its group"), "{log}");
        // A member that had recorded its own removal would refuse this start.
        cluster.member(place).kill()?;
        cluster.member(place).start()?;
    }
    group_is(&cluster, &[&rest[0], &rest[1]], &[]).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_goes_where_it_is_wanted() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let mut clients = TimestampClients::start(&cluster, CLIENTS).await?;
    let name_of = |cluster: &Cluster, place: usize| cluster.members()[place].name().to_string();
    let old = leader(&cluster).await?;
    let other = (old + 1) % 3;
    let to = name_of(&cluster, other);

    // Transfers leadership by name, twice, and to an unknown member.
    for _ in 0..2 {
        // If the transferee lags behind, the request is repeated.
        eventually("leadership is transferred", TIMEOUT, async || {
            let (status, body) = ask(&cluster, Method::POST, &format!("leader/transfer/{to}")).await?;
            let is_done = status == StatusCode::OK && body == "\"The transfer command is submitted.\"";
            ensure!(is_done, "{status} {body}");
            Ok(())
        })
        .await?;
        ensure!(leader(&cluster).await? == other, "the leader did not change");
    }
    let (status, body) = ask(&cluster, Method::POST, "leader/transfer/nobody").await?;
    ensure!(status == StatusCode::INTERNAL_SERVER_ERROR && body.contains("no valid pd"), "{status} {body}");
    clients.further(RESPONSES_A_STEP).await?;

    eventually("the leader resigns", TIMEOUT, async || {
        let (status, body) = ask(&cluster, Method::POST, "leader/resign").await?;
        ensure!(
            status == StatusCode::OK && body == "\"The resign command is submitted.\"",
            "{status} {body}"
        );
        Ok(())
    })
    .await?;
    let now = leader(&cluster).await?;
    ensure!(now != other, "{to} leads still");
    clients.further(RESPONSES_A_STEP).await?;

    // Transfers leadership by priority. The priority is shown and stored, and leadership follows it.
    let wanted = (now + 1) % 3;
    let name = name_of(&cluster, wanted);
    let url = format!("{}/pd/api/v1/members/name/{name}", leader_url(&cluster).await?);
    for _ in 0..2 {
        // Leadership may move during these requests.
        let (status, body) = http::by_leader(Method::POST, &url, r#"{"leader-priority": 3}"#).await?;
        ensure!(status == StatusCode::OK && body == "\"success\"\n", "{status} {body}");
    }
    eventually("the member with the highest priority leads", TIMEOUT, async || {
        ensure!(leader(&cluster).await? == wanted, "not yet");
        Ok(())
    })
    .await?;
    let (_, body) = ask(&cluster, Method::GET, "members").await?;
    let members: serde_json::Value = serde_json::from_str(&body)?;
    ensure!(
        members["leader"]["name"] == name.as_str() && members["leader"]["leader_priority"] == 3,
        "{body}"
    );
    let without = members["members"].as_array().context("members")?;
    let without = without.iter().filter(|member| member.get("leader_priority").is_none()).count();
    ensure!(without == 2, "{body}");
    let (_, body) = ask(&cluster, Method::GET, "leader").await?;
    let shown: serde_json::Value = serde_json::from_str(&body)?;
    ensure!(shown["name"] == name.as_str(), "{body}");
    clients.further(RESPONSES_A_STEP).await?;
    clients.judge().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_changes_no_member() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    // A leader records its own details only after it has begun to serve.
    let before = eventually("the member's own record", TIMEOUT, async || {
        let (_, members) = ask(&cluster, Method::GET, "members").await?;
        ensure!(members.contains("binary_version"), "{members}");
        Ok(members)
    })
    .await?;
    let deep = format!("{}{}", "[".repeat(50_000), "]".repeat(50_000));
    let cases = [
        (Method::DELETE, "members/id/abc", "", 400, "parsing \\\"abc\\\": invalid syntax"),
        (Method::DELETE, "members/id/-1", "", 400, "invalid syntax"),
        (Method::DELETE, "members/id/99999999999999999999", "", 400, "99999999999999999999"),
        // tikv/pd has the same status.
        (Method::DELETE, "members/id/123?force=true", "", 500, "etcdserver: member not found"),
        (Method::DELETE, "members/name/nobody", "", 404, "not found, pd: nobody"),
        (Method::DELETE, "members/name/%FF", "", 404, "not found, pd: \u{fffd}"),
        (Method::POST, "members/name/nobody", "{}", 404, "not found, pd: nobody"),
        (Method::POST, "members/name/pd-1", "", 400, "unexpected end of JSON input"),
        (Method::POST, "members/name/pd-1", "{\"leader-priority\": ", 400, "unexpected end of JSON input"),
        (Method::POST, "members/name/pd-1", "[3]", 400, "input"),
        (Method::POST, "members/name/pd-1", &deep, 400, "input"),
        (
            Method::POST,
            "members/name/pd-1",
            "{\"leader-priority\": \"x\"}",
            400,
            "bad format leader priority",
        ),
        (
            Method::POST,
            "members/name/pd-1",
            "{\"leader-priority\": 1e300}",
            400,
            "bad format leader priority",
        ),
        (Method::POST, "members/name/pd-1", "{\"leader-priority\": null}", 400, "bad format leader priority"),
        (Method::POST, "leader/transfer/%2F..", "", 500, "no valid pd to transfer etcd leader"),
        (Method::GET, "leader/resign", "", 405, ""),
    ];
    let base = cluster.members()[0].client_url();
    for (method, path, body, expected, words) in cases {
        let url = format!("{base}/pd/api/v1/{path}");
        let (status, _, response) = http::send(method.clone(), &url, body).await?;
        let response = String::from_utf8_lossy(&response);
        let shown = body.get(..80).unwrap_or(body);
        ensure!(
            status.as_u16() == expected && response.contains(words),
            "{method} {path} {shown}: {status} {response}, expected {expected} {words}"
        );
    }
    // A single member stays leader when it is asked to resign. As in tikv/pd, this is not an error.
    let (status, _) = ask(&cluster, Method::POST, "leader/resign").await?;
    ensure!(status == StatusCode::OK, "{status}");
    // An etcd tool does not send the handshake of a new member, so it cannot add one.
    let mut tool = ClusterClient::connect(base).await?;
    let added = proto::etcdserverpb::MemberAddRequest {
        peer_ur_ls: vec!["http://127.0.0.1:1".into()],
        ..Default::default()
    };
    let refused = tool.member_add(added).await.err().context("an unknown member was added")?;
    ensure!(refused.message().contains("--join"), "{refused:?}");
    let removed = tool.member_remove(proto::etcdserverpb::MemberRemoveRequest { id: 123 }).await;
    ensure!(removed.is_err_and(|status| status.message() == "etcdserver: member not found"));
    let (_, after) = ask(&cluster, Method::GET, "members").await?;
    ensure!(before == after, "{before} became {after}");
    cluster.passed()
}
