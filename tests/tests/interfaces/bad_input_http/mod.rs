//! Sends random and invalid requests to all routes of `/pd/api/v1`. Each must get the same status as from
//! tikv/pd and a text that names the error. Nothing may change, and the member must keep running.

mod anything;
mod asked;
mod named;

use anyhow::{Context, Result, bail, ensure};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use testkit::cluster::TIMEOUT;

use anything::{body, piece, query};
use asked::{Asked, filled, is_known_500, reads_a_body};

/// Number of requests to all routes together. The seed is fixed, so each run sends the same ones.
const CASES: u32 = 1_500;
/// One byte more than the size limit of a body.
const TOO_LARGE: usize = (1 << 20) + 1;
/// Parts of the routes that accept much larger bodies.
const WITH_LARGE_BODIES: [&str; 4] =
    ["/config/placement-rule", "/config/region-label/", "/config/rules", "/accelerate-schedule/batch"];
/// Depth of nested lists. A recursive parser would overflow its stack at a much lower depth.
const LEVELS: usize = 10_000;

#[test]
fn no_wrong_request_changes_anything() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let asked = runtime.block_on(Asked::start())?;
    let routes = runtime.block_on(asked.routes())?;
    let mut before = runtime.block_on(asked.dump())?;
    let (mut refused, mut taken) = (0, 0);
    let case = (prop::sample::select(routes), prop::collection::vec(piece(), 2), query(), body());
    let config = Config { cases: CASES, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    // The runner requires a closure that does not mutate its captured variables.
    let state = std::cell::RefCell::new((&mut before, &mut refused, &mut taken));
    let outcome = runner.run(&case, |(route, pieces, query, body)| {
        let (method, template) = route.split_once(' ').unwrap_or_default();
        let path = format!("{}{query}", filled(template, &pieces));
        if format!("{}{path}", asked.base).parse::<hyper::Uri>().is_err() {
            return Ok(());
        }
        let fail = |error: anyhow::Error| TestCaseError::fail(format!("{error:#}"));
        // A server that does not read a body closes the connection, and the client may not see the response.
        let body = if reads_a_body(&route) { body } else { Vec::new() };
        let (status, text) = runtime.block_on(asked.send(method, &path, body)).map_err(fail)?;
        let is_known = status == 500 && is_known_500(&route, &text);
        prop_assert!(status < 500 || is_known, "{method} {path}: {status} {text}");
        let (before, refused, taken) = &mut *state.borrow_mut();
        if status < 400 {
            **taken += 1;
            if method != "GET" {
                // The request was valid. Later requests are compared with the state that it left.
                **before = runtime.block_on(asked.dump()).map_err(fail)?;
            }
            return Ok(());
        }
        **refused += 1;
        prop_assert!(!text.trim().is_empty() || status == 405, "{method} {path}: {status} without a word");
        if method != "GET" {
            let after = runtime.block_on(asked.dump()).map_err(fail)?;
            for (before, after) in before.iter().zip(&after) {
                prop_assert_eq!(before, after, "{} {} was refused: {} {}", method, path, status, text);
            }
        }
        Ok(())
    });
    outcome.map_err(|error| anyhow::anyhow!("{error}"))?;
    println!("{refused} requests refused, {taken} taken");
    ensure!(refused > CASES / 3, "{refused} of {CASES} were refused: is what is sent wrong enough?");
    asked.passed()
}

/// Sends bodies that no route accepts to every route that reads a body.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_deep_and_broken_bodies_are_refused_by_every_route() -> Result<()> {
    let asked = Asked::start().await?;
    let routes = asked.routes().await?;
    let before = asked.dump().await?;
    let mut deep = b"{\"name\":".to_vec();
    deep.extend(std::iter::repeat_n(b'[', LEVELS));
    deep.extend(std::iter::repeat_n(b']', LEVELS));
    deep.push(b'}');
    let bodies: [(&str, Vec<u8>); 5] = [
        ("huge", vec![b' '; TOO_LARGE]),
        ("deep", deep),
        ("open", b"[".repeat(LEVELS)),
        ("not UTF-8", b"{\"name\": \xff}".to_vec()),
        ("cut", b"{\"name\": \"x".to_vec()),
    ];
    let (mut sent, mut wrong) = (0, Vec::new());
    for route in routes.iter().filter(|route| !route.starts_with("GET ")) {
        let (method, template) = route.split_once(' ').context("a route")?;
        // The store exists, so that only the body is wrong. The name does not exist.
        let piece = if template.contains("{id}") && template.contains("/store/") { "1" } else { "900001" };
        let path = filled(template, &[piece.to_owned(), "x".to_owned()]);
        for (kind, body) in &bodies {
            let is_too_large =
                *kind == "huge" && !WITH_LARGE_BODIES.iter().any(|part| template.contains(part));
            if !reads_a_body(route) && !is_too_large {
                continue;
            }
            sent += 1;
            let (status, text) = asked.send(method, &path, body.clone()).await?;
            let wanted = if is_too_large { 413..=413 } else { 400..=499 };
            let is_known = status == 500 && is_known_500(route, &text);
            if !wanted.contains(&status) && !is_known {
                wrong.push(format!("{kind} to {method} {path}: {status} {text}"));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    ensure!(sent > 60, "only {sent} were sent");
    ensure!(asked.dump().await? == before, "refused bodies changed something");
    asked.passed()
}

/// Sends invalid HTTP requests over a plain TCP connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_http_does_not_harm_the_member() -> Result<()> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let asked = Asked::start().await?;
    let long = format!("GET /pd/api/v1/{} HTTP/1.1\r\nhost: a\r\n\r\n", "x".repeat(100_000));
    let many = format!("GET /pd/api/v1/version HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(2_000));
    let heads: [&[u8]; 7] = [
        b"\0\0\0\0\r\n\r\n",
        b"GET\r\n\r\n",
        b"GET /pd/api/v1/\xff\xfe HTTP/1.1\r\nhost: a\r\n\r\n",
        b"POST /pd/api/v1/operators HTTP/1.1\r\nhost: a\r\ncontent-length: -1\r\n\r\n",
        b"POST /pd/api/v1/operators HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n",
        long.as_bytes(),
        many.as_bytes(),
    ];
    for head in heads {
        let mut socket = tokio::net::TcpStream::connect(asked.server.address()).await?;
        socket.write_all(head).await?;
        socket.shutdown().await?;
        let mut response = Vec::new();
        let read = tokio::time::timeout(TIMEOUT, socket.read_to_end(&mut response)).await;
        // The member may close the connection without a response.
        if read.is_err() {
            bail!("{:?} is neither served nor hung up", String::from_utf8_lossy(&head[..head.len().min(60)]));
        }
        let text = String::from_utf8_lossy(&response);
        ensure!(!text.starts_with("HTTP/1.1 5") && !text.starts_with("HTTP/1.1 2"), "{text}");
        let (status, _) = asked.send("GET", "/pd/api/v1/ping", Vec::new()).await?;
        ensure!(status == 200, "the member is gone");
    }
    asked.passed()
}
