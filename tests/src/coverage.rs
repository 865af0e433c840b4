//! Finds out which of tikv/pd's routes, RPCs and commands exist here, by asking a running member and
//! `pd-ctl`. The requests have unknown IDs and empty bodies, so they change nothing that later requests need.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use testkit::cluster::{binaries, http};

use crate::pattern::matches;
use crate::replay::record;
use crate::replay::served::leads_nowhere;

/// Longest wait for the first responses of all RPCs.
const TIMEOUT: Duration = Duration::from_secs(10);
/// gRPC status code of "unimplemented".
const UNIMPLEMENTED: &str = "12";

/// Names from one of tikv/pd's lists, each with whether it is supported here.
pub type Coverage = Vec<(String, bool)>;

/// A row of `tests/data/coverage.tsv`, which says why something is not supported.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reason {
    interface: String,
    /// A name in which `*` matches any text.
    pattern: String,
    pub text: String,
}

impl Reason {
    pub fn applies_to(&self, interface: &str, name: &str) -> bool {
        self.interface == interface && matches(&self.pattern, name)
    }
}

pub fn reasons() -> Result<Vec<Reason>> {
    let reason = |row: &str| match row.split('\t').collect::<Vec<_>>()[..] {
        [interface, pattern, text] => {
            Ok(Reason { interface: interface.into(), pattern: pattern.into(), text: text.into() })
        }
        _ => bail!("a row of coverage.tsv must have three columns: {row}"),
    };
    std::fs::read_to_string(record::data("coverage.tsv"))?.lines().skip(1).map(reason).collect()
}

/// Returns all routes of tikv/pd as `METHOD path`.
pub fn route_names() -> Result<Vec<String>> {
    names("http.tsv", 2, " ")
}

/// Asks the member at `base` for each route.
pub async fn routes(base: &str) -> Result<Coverage> {
    let mut coverage = Coverage::new();
    for name in route_names()? {
        let mut exists = false;
        if let Some((method, path)) = request(&name) {
            let (status, _, body) = http::send(method.parse()?, &format!("{base}{path}"), "").await?;
            exists = !leads_nowhere(status.as_u16(), &body);
        }
        coverage.push((name, exists));
    }
    Ok(coverage)
}

/// Returns method and path of a request for a route. `None` if it belongs to another port or program, such as
/// TiDB Dashboard.
fn request(name: &str) -> Option<(&str, String)> {
    let (methods, template) = name.split_once(' ')?;
    if template.contains(" (") || template.contains(", ") || template.starts_with("/dashboard/api/") {
        return None;
    }
    let method = if methods == "ANY" { "GET" } else { methods.split('|').next()? };
    let mut path = String::new();
    let mut rest = template;
    while let Some((before, behind)) = rest.split_once('{') {
        let (place, after) = behind.split_once('}')?;
        path.push_str(before);
        path.push_str(match place {
            "id" | "region_id" | "region" | "store_id" => "900001",
            "key" => "61",
            "group" => "pd",
            // The delete route gets a scheduler that deletes no store.
            "scheduler" if after.starts_with("/delete/") => "evict-leader-scheduler",
            "scheduler" => "balance-leader-scheduler",
            several if several.contains('|') => several.split('|').next()?,
            _ => "x",
        });
        rest = after;
    }
    path.push_str(rest);
    // If a route lists several paths, the first one is requested.
    Some((method, path.split(' ').next()?.to_owned()))
}

/// Sends an empty message to each RPC of the member at `base`. RPCs are named `package.Service/Method`.
pub async fn rpcs(base: &str) -> Result<Coverage> {
    let client = Client::builder(TokioExecutor::new()).http2_only(true).build_http::<Full<Bytes>>();
    let mut calls = Vec::new();
    for name in names("grpc.tsv", 2, "/")? {
        // The five bytes of gRPC framing: not compressed, length 0.
        let request = Request::post(format!("{base}/{name}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Full::new(Bytes::from_static(&[0; 5])))?;
        // Some streams stay silent until the timeout, so all calls run concurrently.
        calls.push((name, tokio::spawn(tokio::time::timeout(TIMEOUT, client.request(request)))));
    }
    let mut coverage = Coverage::new();
    for (name, call) in calls {
        // An unknown RPC is rejected immediately, so a timeout means that the RPC exists.
        let response = call.await?.ok().transpose().with_context(|| name.clone())?;
        let status = response.as_ref().and_then(|response| response.headers().get("grpc-status"));
        coverage.push((name, status.is_none_or(|status| status != UNIMPLEMENTED)));
    }
    Ok(coverage)
}

/// Asks `pd-ctl` for help on each command. The usage line must name every word, because a command group shows
/// its own help for a word that it mistakes for an argument.
pub fn commands() -> Result<Coverage> {
    let exists = |command: &str| -> Result<bool> {
        let words = literal_words(command);
        let help = binaries::run_pd_ctl(&[&words[..], &["--help"]].concat())?;
        let text = String::from_utf8_lossy(&help.stdout);
        let usage = text.lines().skip_while(|line| *line != "Usage:").nth(1).unwrap_or_default();
        let usage: Vec<&str> = usage.split(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).collect();
        Ok(help.status.success() && words.iter().all(|word| usage.contains(word)))
    };
    let mut coverage = Coverage::new();
    for name in names("pdctl.tsv", 1, "")? {
        let all_exist = name.split(" / ").try_fold(true, |all, one| anyhow::Ok(all && exists(one)?))?;
        coverage.push((name, all_exist));
    }
    Ok(coverage)
}

/// Returns the words of a command that come before its arguments.
fn literal_words(command: &str) -> Vec<&str> {
    let is_literal = |word: &&str| {
        !word.starts_with('-')
            && word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c))
    };
    command.strip_prefix("pd-ctl").unwrap_or(command).split_whitespace().take_while(is_literal).collect()
}

/// Reads the names in a list, each of which consists of the first columns of its row.
fn names(file: &str, columns: usize, separator: &str) -> Result<Vec<String>> {
    let text = std::fs::read_to_string(record::data(file)).with_context(|| file.to_owned())?;
    let rows = text.lines().skip(1).filter(|line| !line.is_empty());
    Ok(rows.map(|row| row.split('\t').take(columns).collect::<Vec<_>>().join(separator)).collect())
}
