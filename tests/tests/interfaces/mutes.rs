//! Muted checks on a real group. They are still reported and counted, but do not affect the health status.
//! Any member accepts mutes, mutes survive a change of leader, and invalid requests change nothing.

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};

const PATH: &str = "/pd/api/v2/health/mute";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_muted_check_is_reported_and_not_in_the_health_status() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let urls = cluster.endpoints();
    let (follower, other) = (&urls[(leader + 1) % 3], &urls[(leader + 2) % 3]);
    // The cluster is not bootstrapped, which is the only problem here.
    all_say(&urls, "attention", false).await?;

    wrong_requests_change_nothing(follower).await?;
    all_say(&urls, "attention", false).await?;

    pd_ctl_says(&["-u", follower, "mute", "NOT_BOOTSTRAPPED", "--for", "1h", "--by", "alice"], "Success!")
        .await?;
    let health = all_say(&urls, "ok", true).await?;
    let (mute, check) = (&health["muted"][0], &health["checks"][0]);
    ensure!(mute["code"] == "NOT_BOOTSTRAPPED" && mute["by"] == "alice", "{health}");
    ensure!(check["muted_until_ms"] == mute["until_ms"], "{health}");
    let ends_in =
        mute["until_ms"].as_u64().zip(mute["since_ms"].as_u64()).map(|(until, since)| until - since);
    ensure!(ends_in == Some(3_600_000), "{health}");
    let status = pd_ctl_says(&["-u", follower, "status"], "muted: NOT_BOOTSTRAPPED until").await?;
    ensure!(status.starts_with("ok "), "{status}");
    let metrics = String::from_utf8(http::get(&format!("{}/metrics", urls[leader])).await?.to_vec())?;
    let counted = "pd_health_check{code=\"NOT_BOOTSTRAPPED\",severity=\"attention\"} 1";
    ensure!(metrics.contains(counted), "the metrics go on counting");

    // The mute survives a change of leader.
    cluster.member(leader).kill()?;
    let left = [follower.clone(), other.clone()];
    eventually("the new leader knows it", TIMEOUT, async || {
        for url in &left {
            let health = http::get_json(&format!("{url}/pd/api/v2/health")).await?;
            let loud = health["checks"].as_array().context("checks")?.iter();
            let loud: Vec<&Value> = loud.filter(|check| check["muted_until_ms"].is_null()).collect();
            ensure!(health["by_leader"] == true && health["muted"][0]["by"] == "alice", "{health}");
            ensure!(loud.iter().all(|check| check["code"] == "MEMBER_UNREACHABLE"), "{health}");
        }
        Ok(())
    })
    .await?;
    cluster.member(leader).start()?;
    all_say(&urls, "ok", true).await?;

    // Only a muted check can be unmuted. Then it affects the health status again.
    let (status, _) = http::by_leader(Method::DELETE, &format!("{other}{PATH}?code=STORE_DOWN"), "").await?;
    ensure!(status == 404, "{status}");
    pd_ctl_says(&["-u", other, "unmute", "NOT_BOOTSTRAPPED"], "Success!").await?;
    let health = all_say(&urls, "attention", false).await?;
    ensure!(health["muted"] == json!([]), "{health}");
    cluster.passed()
}

/// Waits until every member reports this health status from the leader.
async fn all_say(urls: &[String], verdict: &str, is_muted: bool) -> Result<Value> {
    eventually(&format!("every member says {verdict}"), TIMEOUT, async || {
        let mut last = Value::Null;
        for url in urls {
            let health = http::get_json(&format!("{url}/pd/api/v2/health")).await?;
            ensure!(health["verdict"] == verdict && health["by_leader"] == true, "{url}: {health}");
            let checks = health["checks"].as_array().context("checks")?;
            let check =
                checks.iter().find(|check| check["code"] == "NOT_BOOTSTRAPPED").context("it is reported")?;
            ensure!(check["muted_until_ms"].is_null() != is_muted, "{url}: {health}");
            last = health;
        }
        Ok(last)
    })
    .await
}

async fn wrong_requests_change_nothing(url: &str) -> Result<()> {
    let request = |more: Value| {
        let mut body = json!({"code": "NOT_BOOTSTRAPPED", "for_s": 60, "by": "alice"});
        body.as_object_mut().into_iter().for_each(|fields| {
            fields.extend(more.as_object().cloned().unwrap_or_default());
        });
        body.to_string()
    };
    for (body, field) in [
        ("{".to_owned(), "body"),
        ("[]".to_owned(), "body"),
        (json!({"code": "NOT_BOOTSTRAPPED"}).to_string(), "body"),
        (request(json!({"code": "NO_SUCH_CODE"})), "code"),
        (request(json!({"subject": {"range": "hello"}})), "subject"),
        (request(json!({"subject": {"moon": 3}})), "body"),
        (request(json!({"more": 1})), "body"),
        (request(json!({"for_s": -1})), "body"),
        (request(json!({"for_s": 0})), "for_s"),
        (request(json!({"for_s": 604_801})), "for_s"),
        (request(json!({"by": ""})), "by"),
        (request(json!({"code": "LEARNING"})), "code"),
    ] {
        let (status, reported) = http::by_leader(Method::POST, &format!("{url}{PATH}"), &body).await?;
        let error: Value = serde_json::from_str(&reported)?;
        ensure!(status == 400 && error["field"] == field, "{body}: {status} {error}");
    }
    for unknown in [json!({"store": 4711}), json!({"region": 4711}), json!({"member": "pd-77"})] {
        let body = request(json!({"subject": unknown}));
        let (status, reported) = http::by_leader(Method::POST, &format!("{url}{PATH}"), &body).await?;
        ensure!(status == 404, "{body}: {status} {reported:?}");
    }
    for query in
        ["", "?code=X", "?code=STORE_DOWN&subject=moon", "?code=STORE_DOWN&subject=store%20x", "?x=1"]
    {
        let (status, body) = http::by_leader(Method::DELETE, &format!("{url}{PATH}{query}"), "").await?;
        ensure!(status == 400, "{query}: {status} {body:?}");
    }
    let (status, _) = http::by_leader(Method::PUT, &format!("{url}{PATH}"), "").await?;
    ensure!(status == 405, "{status}");
    // The API is read-only below the dashboard's prefix.
    let (status, _) =
        http::request(Method::DELETE, &format!("{url}/dashboard{PATH}?code=STORE_DOWN")).await?;
    ensure!(status == 405, "{status}");
    Ok(())
}

/// Repeats a `pd-ctl` command until its output has these words. A follower that has just lost contact with
/// the leader gives another response.
async fn pd_ctl_says(words: &[&str], expected: &str) -> Result<String> {
    eventually(&format!("{words:?}"), TIMEOUT, async || {
        let out = pd_ctl(words)?;
        ensure!(out.contains(expected), "{out}");
        Ok(out)
    })
    .await
}

/// Returns the standard output of `pd-ctl`.
fn pd_ctl(words: &[&str]) -> Result<String> {
    Ok(String::from_utf8(testkit::cluster::binaries::run_pd_ctl(words)?.stdout)?)
}
