//! Any member responds like the leader: writes are visible at once, reads succeed although a leader stops,
//! and all members refuse invalid requests with the same text.

use anyhow::{Context, Result, bail, ensure};
use hyper::{Method, Request};
use serde_json::{Value, json};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::membership::under_one_leader;
use tests::writes::without_scheme;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Attempts to see a read that waits for the next leader.
const STOPS_MAX: usize = 5;
/// Number of writes that are read back.
const WRITES: u64 = 30;
/// Size limit of a request body.
const BODY_BYTES_MAX: usize = 1 << 20;

const CONFIG: &str = "/pd/api/v1/config";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_forward_to_the_leader_and_serve_their_own_data_without_one() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let urls = cluster.endpoints();
    let leader = under_one_leader(&cluster, async |leader| {
        all_members_respond_alike(&urls).await?;
        invalid_requests_get_the_error_of_their_route(&urls).await?;
        let name = cluster.members()[leader].name();
        writes_are_visible_immediately(&urls[(leader + 1) % 3], &urls[(leader + 2) % 3], name).await?;
        Ok(leader)
    })
    .await?;
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let api = format!("{}/pd/api", urls[one]);

    // Each member has its own log level.
    http::expect("POST", &format!("{api}/v1/admin/log"), "\"debug\"", 200, "The log level is updated.")
        .await?;
    let logs_debug = |at: usize| anyhow::Ok(cluster.members()[at].process().log_text()?.contains(" DEBUG "));
    eventually("a debug line", TIMEOUT, async || logs_debug(one)?.then_some(()).context("none yet")).await?;
    ensure!(!logs_debug(other)?, "the other follower changed its level, too");

    // Without a leader, a member serves its own data, and rejects other requests in the format of their
    // route.
    cluster.member(leader).kill()?;
    cluster.member(other).kill()?;
    for path in ["ping", "status", "version", "health"] {
        http::get(&format!("{api}/v1/{path}")).await?;
    }
    eventually("the follower's own view", TIMEOUT, async || {
        let shown = http::get_json(&format!("{api}/v1/config")).await?;
        let limit = &shown["schedule"]["leader-schedule-limit"];
        ensure!(shown["name"] == cluster.members()[one].name() && *limit == WRITES, "{shown}");
        http::expect("GET", &format!("{api}/v1/stores"), "", 503, "redirect finds no leader").await?;
        http::expect("GET", &format!("{api}/v2/why/store/1"), "", 503, "\"NO_LEADER\"").await
    })
    .await?;
    let change = "{\"leader-schedule-limit\": 1}";
    http::expect("POST", &format!("{api}/v1/config"), change, 503, "redirect finds no leader").await?;
    cluster.passed()
}

async fn all_members_respond_alike(urls: &[String]) -> Result<()> {
    for url in urls {
        for (path, expected) in [
            ("//pd/api/v1/stores", "application/json; charset=UTF-8"),
            ("/pd/api/v1/regions", "application/octet-stream"),
        ] {
            let (status, content_type, _) = http::send(Method::GET, &format!("{url}{path}"), "").await?;
            ensure!(status == 200 && content_type == expected, "{path}: {status} {content_type}");
        }
        http::expect("GET", &format!("{url}/pd/api/v1/regions/check/bogus"), "", 404, "404 page not found\n")
            .await?;
    }
    Ok(())
}

async fn writes_are_visible_immediately(follower: &str, other: &str, leader_name: &str) -> Result<()> {
    let config = format!("{follower}{CONFIG}");
    for limit in 1..=WRITES {
        http::expect("POST", &config, &json!({"leader-schedule-limit": limit}).to_string(), 200, "").await?;
        let shown = http::get_json(&config).await?;
        ensure!(
            shown["name"] == leader_name && shown["schedule"]["leader-schedule-limit"] == limit,
            "{limit}: {shown}"
        );
    }
    let stores = format!("{follower}/pd/api/v1/stores");
    let store = format!("pd/api/v1/store/{}", http::get_json(&stores).await?["stores"][0]["store"]["id"]);
    let label = format!("{follower}/{store}/label");
    http::expect("POST", &label, "{\"zone\": \"z9\"}", 200, "The store's label is updated.").await?;
    let read = http::get_json(&format!("{other}/{store}")).await?;
    ensure!(read["store"]["labels"] == json!([{"key": "zone", "value": "z9"}]), "{read}");

    // A request is forwarded only once.
    let response =
        http::exchange(Request::get(stores).header("PD-Redirector", "pd-x").body(Vec::new())?).await?;
    let text = String::from_utf8_lossy(response.body());
    ensure!(response.status() == 500 && text.contains("redirect to not leader"), "{response:?}");
    // The client can read why its body is rejected, even if it is far too large.
    http::expect("POST", &label, &" ".repeat(16 * BODY_BYTES_MAX + 1), 413, "").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_waits_for_the_next_leader_and_a_write_says_what_is_known() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    let mut read = None;
    for _ in 0..STOPS_MAX {
        let leader = cluster.wait_for_pd_leader().await?;
        let url = cluster.members()[(leader + 1) % 3].client_url();
        cluster.member(leader).process().pause()?;
        // Both requests go to the old leader, which is paused. If the election takes too long on a busy
        // machine, the attempt is repeated.
        let (read_url, write_url) = (format!("{url}{CONFIG}/schedule"), format!("{url}{CONFIG}"));
        let (response, written) = tokio::join!(
            http::request(Method::GET, &read_url),
            http::send(Method::POST, &write_url, "{\"leader-schedule-limit\": 7}")
        );
        cluster.member(leader).process().resume()?;
        let (status, _, text) = written?;
        let text = String::from_utf8_lossy(&text);
        let reported = ["is not known", "finds no leader", "redirect failed"];
        let is_reported = reported.iter().any(|words| text.contains(words));
        ensure!(status.is_success() || status == 503 && is_reported, "the write: {status} {text}");
        let (status, text) = response?;
        let text = String::from_utf8_lossy(&text);
        let is_reported = reported.iter().any(|words| text.contains(words));
        ensure!(status.is_success() || status == 503 && is_reported, "the read: {status} {text}");
        if status.is_success() {
            read = Some(serde_json::from_str::<Value>(&text)?);
            break;
        }
    }
    ensure!(read.context("no read was served by the next leader")?.is_object(), "the section");

    // Leadership is transferred through a third member, which may see the change before the response arrives.
    for _ in 0..STOPS_MAX {
        let leader = cluster.wait_for_pd_leader().await?;
        let (transferee, url) = ((leader + 1) % 3, cluster.members()[(leader + 2) % 3].client_url());
        let transferee = cluster.members()[transferee].name().to_owned();
        let moved = eventually("another member leads", TIMEOUT, async || {
            let url = format!("{url}/pd/api/v1/leader/transfer/{transferee}");
            let (status, text) = http::request(Method::POST, &url).await?;
            let text = String::from_utf8_lossy(&text).into_owned();
            // The request is repeated while the transferee lags behind. If the member did not wait for the
            // leader's response, the check below fails.
            ensure!(status.is_success() || text.contains("before it responded"), "{status} {text}");
            Ok(text)
        });
        let moved = moved.await?;
        ensure!(moved == "\"The transfer command is submitted.\"\n", "{moved}");
    }
    cluster.passed()
}

async fn invalid_requests_get_the_error_of_their_route(urls: &[String]) -> Result<()> {
    for url in urls {
        let (status, kind, text) = http::send(Method::GET, &format!("{url}/pd/api/v1/store/%ff"), "").await?;
        let error: Value = serde_json::from_slice(&text).with_context(|| format!("{text:?}"))?;
        ensure!(status == 400 && kind.starts_with("application/json"), "{status} {kind}");
        ensure!(
            error["code"] == "input"
                && error["msg"] == "strconv.ParseUint: parsing \"\u{fffd}\": invalid syntax",
            "{error}"
        );
        let path = "/pd/api/v1/config/rules/region/%fe";
        let (status, _, text) = http::send(Method::GET, &format!("{url}{path}"), "").await?;
        let error: String = serde_json::from_slice(&text).with_context(|| format!("{text:?}"))?;
        ensure!(status == 400 && error.contains("invalid syntax"), "{status} {error}");

        // Bodies without a content length, one of which is incomplete.
        let (status, text) = post_chunked(url, &[&vec![b' '; BODY_BYTES_MAX], b" "], true).await?;
        ensure!(
            status == "HTTP/1.1 413 Payload Too Large" && text == "request body exceeds the limit of 1 MiB\n",
            "{status} {text}"
        );
        let (status, text) = post_chunked(url, &[b"{\"leader-schedule-limit\": 5}"], true).await?;
        ensure!(status == "HTTP/1.1 200 OK" && text.contains("updated"), "{status} {text}");
        let (status, text) = post_chunked(url, &[b"{\"leader-schedule-limit\": 6}"], false).await?;
        ensure!(
            status == "HTTP/1.1 400 Bad Request" && text.contains("the body cannot be read"),
            "{status} {text}"
        );
        let shown = http::get_json(&format!("{url}{CONFIG}")).await?;
        ensure!(shown["schedule"]["leader-schedule-limit"] == 5, "half a request changed something");
    }
    Ok(())
}

/// Sends chunks, and then their end or garbage. Returns the status line and the body of the response.
async fn post_chunked(url: &str, chunks: &[&[u8]], ends: bool) -> Result<(String, String)> {
    let address = without_scheme(url);
    let mut socket = TcpStream::connect(address).await?;
    let head = format!(
        "POST {CONFIG} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n"
    );
    socket.write_all(head.as_bytes()).await?;
    for chunk in chunks {
        socket.write_all(format!("{:x}\r\n", chunk.len()).as_bytes()).await?;
        socket.write_all(chunk).await?;
        socket.write_all(b"\r\n").await?;
    }
    socket.write_all(if ends { b"0\r\n\r\n" } else { b"zz\r\n\r\n" }).await?;
    let mut response = Vec::new();
    timeout(TIMEOUT, socket.read_to_end(&mut response)).await??;
    let response = String::from_utf8_lossy(&response);
    let Some((head, body)) = response.split_once("\r\n\r\n") else { bail!("no response: {response:?}") };
    Ok((head.lines().next().unwrap_or_default().to_owned(), body.to_owned()))
}
