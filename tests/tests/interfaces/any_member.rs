//! Any member answers like the leader: writes are visible at once, reads succeed although a leader stops, and all
//! members refuse invalid requests with the same text.

use anyhow::{Context, Result, bail, ensure};
use hyper::Method;
use serde_json::{Value, json};
use tests::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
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
async fn the_configuration_is_the_leaders_while_there_is_one() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let config_of = |member: usize| format!("{}{CONFIG}", cluster.members()[member].client_url());
    let leader = under_one_leader(&cluster, async |leader| {
        let (name, url) = (cluster.members()[leader].name(), config_of((leader + 1) % 3));
        ensure!(http::get_json(&url).await?["name"] == name, "a follower showed its own view");
        for limit in 1..=WRITES {
            let items = json!({"leader-schedule-limit": limit}).to_string();
            let (status, _, text) = http::send(Method::POST, &url, &items).await?;
            ensure!(status.is_success(), "{status} {text:?}");
            let shown = http::get_json(&url).await?["schedule"]["leader-schedule-limit"].clone();
            ensure!(shown == limit, "{limit} was written, {shown} is shown");
        }
        Ok(leader)
    })
    .await?;
    let follower = (leader + 1) % 3;
    let url = config_of(follower);

    // A single member shows its own state: the last written value, and its own name.
    cluster.member(leader).kill()?;
    cluster.member((leader + 2) % 3).kill()?;
    let own = cluster.members()[follower].name().to_owned();
    eventually("the follower's own view", TIMEOUT, async || {
        let shown = http::get_json(&url).await?;
        let limit = &shown["schedule"]["leader-schedule-limit"];
        ensure!(shown["name"] == own.as_str() && *limit == WRITES, "{shown}");
        Ok(())
    })
    .await?;
    let (status, _, text) = http::send(Method::POST, &url, "{\"leader-schedule-limit\": 1}").await?;
    let text = String::from_utf8_lossy(&text);
    ensure!(status == 503 && text.contains("redirect finds no leader"), "{status} {text}");
    cluster.passed()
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
        // Both requests go to the old leader, which is paused. If the election takes too long on a busy machine, the
        // attempt is repeated.
        let (read_url, write_url) = (format!("{url}{CONFIG}/schedule"), format!("{url}{CONFIG}"));
        let (answer, written) = tokio::join!(
            http::request(Method::GET, &read_url),
            http::send(Method::POST, &write_url, "{\"leader-schedule-limit\": 7}")
        );
        cluster.member(leader).process().resume()?;
        let (status, _, text) = written?;
        let text = String::from_utf8_lossy(&text);
        let reported = ["is not known", "finds no leader", "redirect failed"];
        let is_reported = reported.iter().any(|words| text.contains(words));
        ensure!(status.is_success() || status == 503 && is_reported, "the write: {status} {text}");
        let (status, text) = answer?;
        let text = String::from_utf8_lossy(&text);
        let is_reported = reported.iter().any(|words| text.contains(words));
        ensure!(status.is_success() || status == 503 && is_reported, "the read: {status} {text}");
        if status.is_success() {
            read = Some(serde_json::from_str::<Value>(&text)?);
            break;
        }
    }
    ensure!(read.context("no read was answered by the next leader")?.is_object(), "the section");

    // Leadership is transferred through a third member, which may see the change before the answer arrives.
    for _ in 0..STOPS_MAX {
        let leader = cluster.wait_for_pd_leader().await?;
        let (transferee, url) = ((leader + 1) % 3, cluster.members()[(leader + 2) % 3].client_url());
        let transferee = cluster.members()[transferee].name().to_owned();
        let moved = eventually("another member leads", TIMEOUT, async || {
            let url = format!("{url}/pd/api/v1/leader/transfer/{transferee}");
            let (status, text) = http::request(Method::POST, &url).await?;
            let text = String::from_utf8_lossy(&text).into_owned();
            // The request is repeated while the transferee lags behind. If the member did not wait for the leader's
            // answer, the check below fails.
            ensure!(status.is_success() || text.contains("before it answered"), "{status} {text}");
            Ok(text)
        });
        let moved = moved.await?;
        ensure!(moved == "\"The transfer command is submitted.\"\n", "{moved}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_refuse_bad_input_with_the_text_of_the_route() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    under_one_leader(&cluster, async |_| refused_in_the_words_of_the_route(&cluster.endpoints()).await)
        .await?;
    cluster.passed()
}

async fn refused_in_the_words_of_the_route(urls: &[String]) -> Result<()> {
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

/// Sends chunks, and then their end or garbage. Returns the status line and the body of the answer.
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
    let mut answer = Vec::new();
    timeout(TIMEOUT, socket.read_to_end(&mut answer)).await??;
    let answer = String::from_utf8_lossy(&answer);
    let Some((head, body)) = answer.split_once("\r\n\r\n") else { bail!("no answer: {answer:?}") };
    Ok((head.lines().next().unwrap_or_default().to_owned(), body.to_owned()))
}
