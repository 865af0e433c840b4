//! Replays `pdctl.jsonl`. Every command line that this project's `pd-ctl` supports must print the recorded
//! output, on the same cluster and in the same order. If tikv/pd's tool fails with exit code 0, this one
//! prints the same text, has exit code 1 and adds advice on standard error.
//!
//! `tests/data/pdctl-differences.jsonl` lists the rows that differ on purpose, each with this project's
//! output and the reason. A listed row that no longer differs fails, too.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tests::replay::dynamic::Wire;
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::order::Unordered;
use tests::replay::record;
use tests::replay::response::{RecordedResponse, ServerNames, differences};
use tests::replay::served::{self, PdCtlRow};
use tests::replay::server::Server;
use tests::replay::typed::{raised_words, words};

/// Cluster ID and addresses of the tikv/pd that was recorded in `pdctl.jsonl`.
const RECORDED_CLUSTER_ID: u64 = 7_711_467_164_713_867_296;
const RECORDED_CLIENT: &str = "127.0.0.1:2379";
const RECORDED_PEER: &str = "127.0.0.1:2380";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_responds_as_recorded() -> Result<()> {
    replay(Raise(0)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_all_ids_raised_by_1000_as_well() -> Result<()> {
    replay(Raise(1000)).await
}

#[test]
fn every_difference_has_a_reason() -> Result<()> {
    let served: BTreeSet<u32> = served::pdctl()?.iter().map(|row| row.n).collect();
    for difference in record::pdctl_differences()? {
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
    let names = ServerNames::new(cluster_id, &server.address(), &server.peer_address());
    let mut feed = Feed::new(record::state()?, server.connect(&wire).await?, cluster_id, raise);
    feed.bootstrap().await?;
    feed.all().await.with_context(|| server.log_tail())?;

    let mut listed: BTreeMap<u32, _> =
        record::pdctl_differences()?.into_iter().map(|it| (it.n, it)).collect();
    let mut wrong = Vec::new();
    for (index, row) in served::pdctl_rows()?.into_iter().enumerate() {
        feed.keep_stores_connected(index).await?;
        let line = raised_words(words(&row.ask), raise);
        let ours = typed(&base, &line).with_context(|| format!("n {} {}", row.n, row.ask))?;
        let recorded_names = ServerNames::new(RECORDED_CLUSTER_ID, RECORDED_CLIENT, RECORDED_PEER);
        let found = compare(&row, &row.body, row.fails().into(), &recorded_names, &ours, &names, raise);
        let found = match (listed.remove(&row.n), found.is_empty()) {
            _ if row.is_left_out() => not_there(&ours),
            (None, _) => found,
            (Some(_), true) => vec!["no longer differs: strike it from the list".to_owned()],
            (Some(other), false) => {
                let body = match &other.help_of {
                    Some(command) => help_of(&base, command)?,
                    None => other.body.clone(),
                };
                let mut found = compare(&row, &body, other.status, &names, &ours, &names, raise);
                let stderr = String::from_utf8_lossy(&ours.stderr);
                found.extend(
                    other
                        .stderr
                        .filter(|reported| *reported != stderr)
                        .map(|reported| format!("listed {reported:?}, ours {stderr:?}")),
                );
                found.into_iter().map(|line| format!("differs otherwise than listed: {line}")).collect()
            }
        };
        if !found.is_empty() {
            wrong.push(format!("n {} {}:\n    {}", row.n, row.ask, found.join("\n    ")));
        }
    }
    ensure!(listed.is_empty(), "listed as different, but never typed: {:?}", listed.keys());
    ensure!(
        wrong.is_empty(),
        "{} rows differ (ids raised by {}):\n{}",
        wrong.len(),
        raise.0,
        wrong.join("\n")
    );
    server.passed()
}

/// Describes how the output of `pd-ctl` differs from the expected one.
fn compare(
    row: &PdCtlRow,
    body: &str,
    code: i32,
    expected_names: &ServerNames,
    ours: &Output,
    names: &ServerNames,
    raise: Raise,
) -> Vec<String> {
    let (stdout, stderr) = (String::from_utf8_lossy(&ours.stdout), String::from_utf8_lossy(&ours.stderr));
    let mut found = Vec::new();
    if ours.status.code() != Some(code) {
        found.push(format!("exit code {:?} instead of {code}: {stdout}{stderr}", ours.status.code()));
    }
    if (code == 0) != stderr.is_empty() || (code != 0 && !stderr.contains("hint: ")) {
        found.push(format!("what to do stands on standard error when it fails, and only then: {stderr:?}"));
    }
    let (body, on_stderr) =
        body.split_once("\n[stderr] ").map_or((body, None), |(out, err)| (out, Some(err)));
    if let Some(words) = on_stderr.filter(|words| !stderr.contains(*words)) {
        found.push(format!("on standard error: recorded {words:?}, ours {stderr:?}"));
    }
    if row.shows_help() {
        found.extend(help_differences(body, &stdout));
    } else if let Some(begun) = body.strip_suffix(" ... cut") {
        found.extend(cut_differences(begun, &stdout, raise));
    } else {
        found.extend(text_differences(row, body, expected_names, &stdout, names, raise));
    }
    found
}

fn text_differences(
    row: &PdCtlRow,
    recorded: &str,
    recorded_names: &ServerNames,
    ours: &str,
    names: &ServerNames,
    raise: Raise,
) -> Vec<String> {
    let lists = Unordered::pdctl(&row.ask);
    let ends = |text: &str| text.len() - text.trim_end_matches('\n').len();
    let mut found = Vec::new();
    if ends(recorded) != ends(ours) {
        found.push(format!(
            "newlines at the end: recorded {}, ours {}: {ours:?}",
            ends(recorded),
            ends(ours)
        ));
    }
    // `--jq` prints one JSON value per line, so each line is parsed separately.
    let pieces = |text: &str| -> Vec<String> {
        let text = text.trim_end_matches('\n');
        let lines = || text.lines().map(str::to_owned).collect::<Vec<_>>();
        let is_lines =
            text.lines().count() > 1 && text.lines().all(|line| serde_json::from_str::<Value>(line).is_ok());
        if is_lines { lines() } else { vec![text.to_owned()] }
    };
    let (there, here) = (pieces(recorded), pieces(ours));
    if there.len() != here.len() {
        found.push(format!("recorded {} values, ours {}", there.len(), here.len()));
    }
    for (there, here) in there.iter().zip(&here) {
        let mut there =
            RecordedResponse::read(&raised_map(there, raise)).raised(raise).masked(recorded_names, lists);
        let mut here = RecordedResponse::read(here).masked(names, lists);
        in_operators(raise, &mut there.value);
        for response in [&mut there, &mut here] {
            // The time at which a scheduler was described.
            if let Some(seconds) = response.value.get_mut("timestamp") {
                *seconds = "<any>".into();
            }
        }
        if !row.stable {
            (there, here) = (there.shape(), here.shape());
        }
        found.extend(differences(&there, &here));
    }
    found
}

/// Shifts the Region IDs in the map that `label isolation` prints.
fn raised_map(text: &str, raise: Raise) -> String {
    let Some((before, map)) = text.split_once("region-map:map[") else { return text.to_owned() };
    let pairs = map.trim_end_matches(']').split(' ').map(|pair| match pair.split_once(':') {
        Some((id, level)) => format!("{}:{level}", id.parse().map_or(0, |id| raise.id(id))),
        None => pair.to_owned(),
    });
    format!("{before}region-map:map[{}]", pairs.collect::<Vec<_>>().join(" "))
}

/// Shifts the second ID in the description of an operator, such as `{transfer leader: store 6 to 1}`.
fn in_operators(raise: Raise, value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| in_operators(raise, item)),
        Value::String(text) => {
            let pieces: Vec<String> = text
                .split(" to ")
                .map(|piece| match piece.split_once('}') {
                    // Larger IDs are already shifted.
                    Some((id, rest)) if id.parse::<u64>().is_ok_and(|id| id < raise.0) => {
                        format!("{}}}{rest}", raise.id(id.parse().unwrap_or(0)))
                    }
                    _ => piece.to_owned(),
                })
                .collect();
            *text = pieces.join(" to ");
        }
        Value::Object(_) | Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
}

/// Checks that the help text has the recorded usage line, flags and last line.
fn help_differences(recorded: &str, ours: &str) -> Vec<String> {
    let usage = |text: &str| text.lines().skip_while(|line| *line != "Usage:").nth(1).map(str::to_owned);
    let flags = |text: &str| -> BTreeSet<String> {
        let words = text.lines().filter(|line| line.starts_with("  ")).flat_map(str::split_whitespace);
        words.filter(|word| word.starts_with("--")).map(str::to_owned).collect()
    };
    let mut found = Vec::new();
    if usage(recorded) != usage(ours) {
        found.push(format!("usage: recorded {:?}, ours {:?}", usage(recorded), usage(ours)));
    }
    let missing: Vec<String> = flags(recorded).difference(&flags(ours)).cloned().collect();
    if !missing.is_empty() {
        found.push(format!("flags {missing:?} are missing"));
    }
    let last = |text: &str| text.trim_end().lines().last().map(str::to_owned);
    if last(recorded) != last(ours) {
        found.push(format!("last line: recorded {:?}, ours {:?}", last(recorded), last(ours)));
    }
    found
}

/// Compares the complete Regions of a recorded list that was cut off. Each of them must be in this project's
/// list, and equal.
fn cut_differences(begun: &str, ours: &str, raise: Raise) -> Vec<String> {
    let Ok(ours) = serde_json::from_str::<Value>(ours) else { return vec![format!("no JSON: {ours}")] };
    let of_id =
        |id: &Value| ours["regions"].as_array().into_iter().flatten().find(|region| region["id"] == *id);
    let (mut found, mut compared) = (Vec::new(), 0);
    let list = begun.split_once("\"regions\":[").map_or("", |(_, list)| list);
    let mut regions = serde_json::Deserializer::from_str(list).into_iter::<Value>();
    let mut at = 0;
    while let Some(Ok(region)) = regions.next() {
        compared += 1;
        let recorded = RecordedResponse::read(&region.to_string()).raised(raise);
        let here = of_id(&recorded.value["id"]).cloned().unwrap_or_default();
        found.extend(differences(&recorded, &RecordedResponse::read(&here.to_string())));
        at += regions.byte_offset();
        // The comma after each Region is not part of its JSON.
        let Some(rest) = list[at..].strip_prefix(',') else { break };
        at += 1;
        regions = serde_json::Deserializer::from_str(rest).into_iter::<Value>();
    }
    if compared == 0 {
        found.push("nothing to compare".to_owned());
    }
    let count = format!("{{\"count\":{},", ours["count"]);
    if !begun.starts_with(&count) {
        found.push(format!("recorded {}.., ours {count}", &begun[..20.min(begun.len())]));
    }
    found
}

/// Checks the output of a command that is not supported yet. It must be unknown, and the hint must say that
/// tikv/pd has it.
fn not_there(ours: &Output) -> Vec<String> {
    let stderr = String::from_utf8_lossy(&ours.stderr);
    let said = format!("{}{stderr}", String::from_utf8_lossy(&ours.stdout));
    let is_reported = said.contains("unknown command \"")
        && stderr.contains("hint: tikv/pd has `")
        && stderr.contains("not supported here");
    if is_reported && ours.status.code() == Some(1) {
        return Vec::new();
    }
    vec![format!("left out, and served with exit code {:?}: {said}", ours.status.code())]
}

/// Returns the help text of a command.
fn help_of(base: &str, command: &str) -> Result<String> {
    let mut line = words(command);
    line.push("--help".to_owned());
    Ok(String::from_utf8(typed(base, &line)?.stdout)?)
}

fn typed(base: &str, line: &[String]) -> Result<Output> {
    Command::new(testkit::cluster::binaries::pd_ctl()?)
        .args(["-u", base])
        .args(line)
        .env_remove("PD_ADDR")
        .output()
        .with_context(|| format!("{line:?}"))
}

#[test]
fn a_missing_flag_another_usage_and_another_region_are_found() {
    let recorded = "Usage:\n  pd-ctl a [flags]\n\nFlags:\n  -h, --help   help\n      --key string\n";
    assert!(help_differences(recorded, recorded).is_empty());
    assert!(!help_differences(recorded, &recorded.replace("--key", "--kay")).is_empty());
    assert!(!help_differences(recorded, &recorded.replace("pd-ctl a", "pd-ctl b")).is_empty());
    let begun = "{\"count\":2,\"regions\":[{\"id\":7,\"a\":1},{\"id\":8,\"a\":2},{\"id\":9,";
    let ours = "{\"count\":2,\"regions\":[{\"id\":8,\"a\":2},{\"id\":7,\"a\":1}]}";
    assert!(cut_differences(begun, ours, Raise(0)).is_empty());
    assert!(!cut_differences(begun, &ours.replace("\"a\":2", "\"a\":3"), Raise(0)).is_empty());
    assert!(!cut_differences(begun, &ours.replace("\"id\":7", "\"id\":6"), Raise(0)).is_empty());
    assert!(!cut_differences(begun, &ours.replace("\"count\":2", "\"count\":3"), Raise(0)).is_empty());
}
