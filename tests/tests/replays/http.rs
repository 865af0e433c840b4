//! Replays `http.jsonl`. Every request whose route is supported must get the recorded response, including its
//! layout. All other requests must get the response of an unknown route.
//!
//! `tests/data/http-differences.jsonl` lists the rows that differ on purpose, each with this project's
//! response and the reason. A listed row that no longer differs fails, too.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use hyper::Method;
use testkit::cluster::{TIMEOUT, eventually, http};
use tests::replay::dynamic::Wire;
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::order::Unordered;
use tests::replay::record::{self, HttpResponse, HttpRow};
use tests::replay::response::{RecordedResponse, ServerNames, differences};
use tests::replay::served;
use tests::replay::server::Server;

/// Cluster ID and addresses of the tikv/pd that was recorded in `http.jsonl`.
const RECORDED_CLUSTER_ID: u64 = 7_711_466_970_568_934_529;
const RECORDED_CLIENT: &str = "127.0.0.1:2379";
const RECORDED_PEER: &str = "127.0.0.1:2380";
const RECORDED_DEFAULT_NAME: &str = "pd-vm";

/// Up to this row, further heartbeats would make Regions hot that were not hot in the recording.
const HOT_REGIONS_READ: u32 = 108;
/// Before this row, the recorded tikv/pd got a keyspace. It was still being created when the recording went
/// on.
const KEYSPACE_CREATED: u32 = 311;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_served_row_is_served_as_recorded() -> Result<()> {
    replay(Raise(0)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_all_ids_raised_by_1000_as_well() -> Result<()> {
    replay(Raise(1000)).await
}

#[test]
fn every_recorded_response_is_understood() -> Result<()> {
    let rows = served::http()?;
    for row in &rows {
        // Languages format numbers differently. Everything else must stay the same when the response is
        // parsed and formatted again.
        let read = RecordedResponse::read(&row.response.body);
        ensure!(
            read.text().len().abs_diff(row.response.body.len()) <= 16,
            "n {} is not understood: {read:?}",
            row.n
        );
    }
    println!("{} rows of {}", rows.len(), record::http_rows()?.len());
    Ok(())
}

#[test]
fn every_difference_has_a_reason() -> Result<()> {
    let served: BTreeSet<u32> = served::http()?.iter().map(|row| row.n).collect();
    for difference in record::http_differences()? {
        ensure!(record::is_reason(&difference.why), "n {} has no reason: {:?}", difference.n, difference.why);
        ensure!(served.contains(&difference.n), "n {} is not replayed", difference.n);
    }
    Ok(())
}

async fn replay(raise: Raise) -> Result<()> {
    let wire = Wire::compiled()?;
    let server = Server::start("").await?;
    let base = server.client_url();
    // As in the recording, scheduling is halted before the cluster is bootstrapped.
    server.configure("{\"halt-scheduling\": \"true\"}").await?;
    let cluster_id = server.cluster_id().await?;
    let names = ServerNames::new(cluster_id, &server.address(), &server.peer_address())
        // The recorded member used the default addresses, which `config/default` returns.
        .also(RECORDED_CLIENT, RECORDED_PEER)
        .of_host(&default_name()?);
    let mut feed = Feed::new(record::state()?, server.connect(&wire).await?, cluster_id, raise);
    feed.bootstrap().await?;
    feed.all().await.with_context(|| server.log_tail())?;
    // The planner notices only at its next tick that all Regions have been reported.
    eventually("a prepared planner", TIMEOUT, async || {
        http::expect("GET", &format!("{base}/metrics"), "", 200, "pd_planner_prepared 1").await
    })
    .await?;

    let mut listed: BTreeMap<u32, _> = record::http_differences()?.into_iter().map(|it| (it.n, it)).collect();
    let mut wrong = Vec::new();
    for (index, row) in record::http_rows()?.into_iter().enumerate() {
        if index == 0 || row.n > HOT_REGIONS_READ {
            feed.keep_stores_connected(index).await?;
        }
        if row.n == KEYSPACE_CREATED {
            create_keyspace(&server).await?;
        }
        let ours = ask(&base, &row, raise).await.with_context(|| format!("n {} {}", row.n, row.ask))?;
        if row.is_left_out() {
            if !served::leads_nowhere(ours.status, ours.body.as_bytes()) {
                wrong.push(format!("n {} {} is left out, and served: {ours:?}", row.n, row.ask));
            }
            continue;
        }
        let found = compare(&row, &row.response, &recorded_names(), &ours, &names, raise);
        let difference = listed.remove(&row.n);
        match difference {
            None if found.is_empty() => {}
            None => wrong.push(format!("n {} {}:\n    {}", row.n, row.ask, found.join("\n    "))),
            Some(_) if found.is_empty() => {
                wrong.push(format!("n {} {} no longer differs: strike it from the list", row.n, row.ask));
            }
            Some(difference) => {
                let found = compare(&row, &difference.response, &names, &ours, &names, raise);
                if !found.is_empty() {
                    let found = found.join("\n    ");
                    wrong
                        .push(format!("n {} {} differs otherwise than listed:\n    {found}", row.n, row.ask));
                }
            }
        }
    }
    ensure!(listed.is_empty(), "listed as different, but never asked: {:?}", listed.keys());
    ensure!(
        wrong.is_empty(),
        "{} rows differ (ids raised by {}):\n{}",
        wrong.len(),
        raise.0,
        wrong.join("\n")
    );
    server.passed()
}

/// Creates the keyspace of the recording, which is disabled until it has Regions of its own.
async fn create_keyspace(server: &Server) -> Result<()> {
    server.configure("{\"keyspace.wait-region-split\": false}").await?;
    let keyspaces = format!("{}/pd/api/v2/keyspaces", server.client_url());
    let created =
        http::send(Method::POST, &keyspaces, "{\"name\": \"ks1\", \"config\": {\"a\": \"1\"}}").await?;
    let state = format!("{keyspaces}/ks1/state");
    let disabled = http::send(Method::PUT, &state, "{\"state\": \"disabled\"}").await?;
    ensure!(created.0 == 200 && disabled.0 == 200, "{created:?} {disabled:?}");
    Ok(())
}

/// Describes how this project's response differs from the expected one.
fn compare(
    row: &HttpRow,
    expected: &HttpResponse,
    expected_names: &ServerNames,
    ours: &HttpResponse,
    names: &ServerNames,
    raise: Raise,
) -> Vec<String> {
    let mut found = Vec::new();
    if (expected.status, &expected.kind) != (ours.status, &ours.kind) {
        found.push(format!(
            "recorded {} {:?}, ours {} {:?}: {}",
            expected.status,
            expected.kind,
            ours.status,
            ours.kind,
            ours.body.chars().take(300).collect::<String>().trim_end()
        ));
        return found;
    }
    let (mut there, mut here) =
        (masked(row, expected, expected_names, raise), masked(row, ours, names, Raise(0)));
    if !row.stable {
        (there, here) = (there.shape(), here.shape());
    }
    found.extend(differences(&there, &here));
    found
}

fn masked(row: &HttpRow, response: &HttpResponse, names: &ServerNames, raise: Raise) -> RecordedResponse {
    let path = row.parts().1;
    // The IDs of keyspaces are not shifted.
    let raise = if path.contains("/keyspaces") { Raise(0) } else { raise };
    RecordedResponse::read(&response.body).raised(raise).masked(names, Unordered::http(path))
}

fn recorded_names() -> ServerNames {
    ServerNames::new(RECORDED_CLUSTER_ID, RECORDED_CLIENT, RECORDED_PEER).of_host(RECORDED_DEFAULT_NAME)
}

/// Returns the default name of a member, which contains the host name.
fn default_name() -> Result<String> {
    Ok(format!("pd-{}", std::fs::read_to_string("/proc/sys/kernel/hostname")?.trim()))
}

/// Sends the request of a row with shifted IDs.
async fn ask(base: &str, row: &HttpRow, raise: Raise) -> Result<HttpResponse> {
    let (method, path, body) = row.parts();
    let body = match serde_json::from_str::<serde_json::Value>(body) {
        Ok(value) if value.is_object() => RecordedResponse::value(value).raised(raise).text(),
        _ => body.to_owned(),
    };
    let url = format!("{base}{}", raised_path(path, raise));
    let (status, kind, body) = http::send(method.parse()?, &url, &body).await?;
    let body = String::from_utf8_lossy(&body).into_owned();
    Ok(HttpResponse { status: status.as_u16(), kind, body })
}

/// Shifts the IDs in a path: segments after a word such as `store`, the ends of scheduler names, and
/// `store_id` in the query.
fn raised_path(path: &str, raise: Raise) -> String {
    const ANNOUNCES: [&str; 6] = ["store", "id", "sibling", "operators", "region", "min-resolved-ts"];
    let (path, query) = path.split_once('?').map_or((path, None), |(path, query)| (path, Some(query)));
    let mut before = "";
    let mut out = Vec::new();
    // The IDs after `members/id/` and `keyspace/id/` are of other kinds.
    let is_ours = !path.contains("/members/") && !path.contains("keyspace");
    for segment in path.split('/') {
        match segment.parse::<u64>() {
            Ok(id) if is_ours && ANNOUNCES.contains(&before) => out.push(raise.id(id).to_string()),
            _ => match segment.rsplit_once("-scheduler-").map(|(name, id)| (name, id.parse())) {
                Some((name, Ok(id))) => out.push(format!("{name}-scheduler-{}", raise.id(id))),
                _ => out.push(segment.to_owned()),
            },
        }
        before = segment;
    }
    let path = out.join("/");
    match query {
        Some(query) => match query.strip_prefix("store_id=").and_then(|id| id.parse().ok()) {
            Some(id) => format!("{path}?store_id={}", raise.id(id)),
            None => format!("{path}?{query}"),
        },
        None => path,
    }
}
