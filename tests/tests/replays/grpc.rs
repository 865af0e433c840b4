//! Replays `grpc.jsonl`. Every row whose RPC is supported must get the recorded response, and all other RPCs
//! must be unimplemented.
//!
//! `tests/data/grpc-differences.jsonl` lists the rows that differ on purpose, each with this project's
//! response and the reason. A listed row that no longer differs fails, too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tests::replay::compare;
use tests::replay::dynamic::{Connection, Rpc, StreamEvent, Wire, code_name, from_json, to_json};
use tests::replay::feed::Feed;
use tests::replay::ids::Raise;
use tests::replay::mask::Mask;
use tests::replay::record::{self, HeaderKind, Outcome, Row};
use tests::replay::served;
use tests::replay::server::Server;

/// Numbers of the rows around which the recorded cluster received its data, repeated its heartbeats, and was
/// restarted.
const FED_BEFORE: u32 = 37;
const HEARTBEATS_AGAIN_AFTER: u32 = 68;
const RESTARTED_BEFORE: u32 = 162;

/// While scheduling is halted, PD rejects splits, too. After that, it allows splits, but limits of 0 still
/// prevent operators for the recorded Regions.
const HALTED: &str = "{\"halt-scheduling\": \"true\"}";
const LIMITS_ZERO: &str = "{\"halt-scheduling\": \"false\", \"leader-schedule-limit\": 0, \"region-schedule-limit\": 0, \
                           \"replica-schedule-limit\": 0}";

/// Longest time until the next response, or until a stream ends after the client has closed its side. In the
/// recording, every stream of a supported RPC ended within two seconds. A loaded machine gets much more time.
const STREAM_ENDS_WITHIN: Duration = Duration::from_secs(60);

/// Status and text in the recording for a stream that stayed open until the client left.
const STAYS_OPEN: &str = "DEADLINE_EXCEEDED";
const DEADLINE_TEXT: &str = "Stream removed (Deadline Exceeded)";
/// How long such a stream is read once it has given as many responses as in the recording. Further responses
/// would arrive at once.
const STREAM_READ_FOR: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_served_row_is_served_as_recorded() -> Result<()> {
    replay(Raise(0)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_all_ids_raised_by_1000_as_well() -> Result<()> {
    replay(Raise(1000)).await
}

#[test]
fn every_recorded_response_is_read_and_equals_itself() -> Result<()> {
    let (wire, mask) = (Wire::compiled()?, Mask::recorded());
    let rows = served::grpc()?;
    for row in &rows {
        let rpc = wire.rpc(&row.rpc)?;
        let recorded = mask.outcome(&row.rpc, &raised(&rpc, &row.outcome, Raise(0))?);
        let found = compare::differences(&recorded, &recorded.clone());
        ensure!(found.is_empty(), "n {}: {found:?}", row.n);
        for request in requests(row) {
            from_json(&rpc.request, &request).with_context(|| format!("n {}", row.n))?;
        }
    }
    let asked: BTreeSet<&str> = rows.iter().map(|row| row.rpc.as_str()).collect();
    println!("{} rows of {} RPCs", rows.len(), asked.len());
    ensure!(rows.len() == 123, "{} rows: was the record cut?", rows.len());
    Ok(())
}

#[test]
fn every_difference_has_a_reason() -> Result<()> {
    let served: BTreeSet<u32> = served::grpc()?.iter().map(|row| row.n).collect();
    for difference in record::grpc_differences()? {
        ensure!(record::is_reason(&difference.why), "n {} has no reason: {:?}", difference.n, difference.why);
        ensure!(served.contains(&difference.n), "n {} is not replayed", difference.n);
    }
    Ok(())
}

async fn replay(raise: Raise) -> Result<()> {
    let wire = Wire::compiled()?;
    let mut server = Server::start("").await?;
    server.configure(HALTED).await?;
    let cluster_id = server.cluster_id().await?;
    let mask = Mask::new(cluster_id, &server.client_url(), &server.peer_url());
    let mut connection = server.connect(&wire).await?;
    let mut feed = Feed::new(record::state()?, connection.clone(), cluster_id, raise);
    let mut differences: BTreeMap<u32, _> =
        record::grpc_differences()?.into_iter().map(|it| (it.n, it)).collect();
    let mut given = Given::default();
    let mut wrong = Vec::new();
    let (mut fed, mut fed_again, mut restarted) = (false, false, false);
    for row in record::grpc_rows()? {
        if row.n >= FED_BEFORE && !fed {
            feed.bootstrap().await?;
            feed.all().await.with_context(|| server.log_tail())?;
            fed = true;
        }
        // Row 58 changes the epoch of Region 107, and row 68 reads it. Between them, the stores send no
        // heartbeats.
        if row.n > HEARTBEATS_AGAIN_AFTER && !fed_again {
            feed.stores().await?;
            feed.regions().await?;
            fed_again = true;
        }
        if row.n >= RESTARTED_BEFORE && !restarted {
            server.configure(LIMITS_ZERO).await?;
            server.restart("").await?;
            connection = server.connect(&wire).await?;
            feed.reconnect(connection.clone());
            feed.all().await.with_context(|| server.log_tail())?;
            restarted = true;
        }
        let rpc = wire.rpc(&row.rpc)?;
        let ours =
            ask(&connection, &rpc, &row, cluster_id, raise).await.with_context(|| format!("n {}", row.n))?;
        if row.is_left_out() {
            if ours.code != "UNIMPLEMENTED" {
                wrong.push(format!("n {} {} is left out, and served: {ours:?}", row.n, row.rpc));
            }
            continue;
        }
        given.add(&row.rpc, &ours)?;
        let recorded = Mask::recorded().outcome(&row.rpc, &raised(&rpc, &row.outcome, raise)?);
        let ours = mask.outcome(&row.rpc, &ours);
        let found = compare::differences(&recorded, &ours);
        match differences.remove(&row.n) {
            None if found.is_empty() => {}
            None => wrong.push(format!("n {} {}:\n    {}", row.n, row.rpc, found.join("\n    "))),
            Some(_) if found.is_empty() => {
                wrong.push(format!("n {} {} no longer differs: strike it from the list", row.n, row.rpc));
            }
            Some(listed) => {
                let listed = Mask::recorded().outcome(&row.rpc, &raised(&rpc, &listed.outcome, raise)?);
                let found = compare::differences(&listed, &ours);
                if !found.is_empty() {
                    wrong.push(format!(
                        "n {} {} differs otherwise than listed:\n    {}",
                        row.n,
                        row.rpc,
                        found.join("\n    ")
                    ));
                }
            }
        }
    }
    ensure!(restarted && differences.is_empty(), "never asked: {:?}", differences.keys());
    ensure!(
        wrong.is_empty(),
        "{} rows differ (ids raised by {}):\n{}",
        wrong.len(),
        raise.0,
        wrong.join("\n")
    );
    server.passed()
}

/// Returns the recorded requests without headers: one, or all of a stream.
fn requests(row: &Row) -> Vec<Value> {
    match &row.req {
        Value::Array(stream) => stream.clone(),
        single => vec![single.clone()],
    }
}

/// Sends the requests of a row, and reads responses until the call ends.
async fn ask(
    connection: &Connection,
    rpc: &Rpc,
    row: &Row,
    cluster_id: u64,
    raise: Raise,
) -> Result<Outcome> {
    let mut stream = connection.stream(rpc);
    for mut request in requests(row) {
        let named = match row.h {
            HeaderKind::Ok => Some(cluster_id),
            HeaderKind::Bad => Some(cluster_id + 1),
            HeaderKind::None => None,
        };
        // Messages of the resource manager have no header.
        let has_header = rpc.request.get_field_by_name("header").is_some();
        if let (Some(id), true) = (named, has_header) {
            request["header"] = json!({"cluster_id": id.to_string()});
        }
        let mut message = from_json(&rpc.request, &request)?;
        raise.message(&mut message);
        // Sending fails if the call was already refused. Its status is read below.
        let _ = stream.send(message).await;
    }
    stream.close();
    let mut responses = Vec::new();
    loop {
        let is_read = row.outcome.code == STAYS_OPEN && responses.len() >= row.outcome.responses.len();
        let within = if is_read { STREAM_READ_FOR } else { STREAM_ENDS_WITHIN };
        match tokio::time::timeout(within, stream.next()).await {
            Ok(Some(StreamEvent::Response(response))) => responses.push(to_json(&response)?),
            Ok(Some(StreamEvent::End(status))) => {
                let (code, details) = (code_name(status.code()).to_string(), status.message().to_string());
                return Ok(Outcome { code, details, responses });
            }
            Ok(None) => bail!("the call ended without a status"),
            Err(_) => {
                return Ok(Outcome { code: STAYS_OPEN.into(), details: DEADLINE_TEXT.into(), responses });
            }
        }
    }
}

/// Converts a recorded result to this project's JSON format, with shifted IDs.
fn raised(rpc: &Rpc, outcome: &Outcome, raise: Raise) -> Result<Outcome> {
    let mut responses = Vec::new();
    for response in &outcome.responses {
        let mut message = from_json(&rpc.response, response)?;
        raise.message(&mut message);
        let mut response = to_json(&message)?;
        if let Some(Value::String(text)) = response.pointer_mut("/header/error/message") {
            *text = raise.text(text);
        }
        responses.push(response);
    }
    // The recording has two different texts for a stream that the client left.
    let details =
        if outcome.code == STAYS_OPEN { DEADLINE_TEXT.to_owned() } else { raise.text(&outcome.details) };
    Ok(Outcome { code: outcome.code.clone(), details, responses })
}

/// Checks the values that PD must not give out twice. The comparison masks them.
#[derive(Default)]
struct Given {
    ids: BTreeSet<u64>,
    last_timestamp: (u64, u64),
    /// The highest revision in MetaStorage's responses.
    revision: u64,
    /// Revisions of writes to MetaStorage, in order.
    written: Vec<u64>,
}

impl Given {
    fn add(&mut self, rpc: &str, outcome: &Outcome) -> Result<()> {
        for response in &outcome.responses {
            match rpc {
                "pdpb.PD/AllocID" => {
                    let last = number(&response["id"])?;
                    let count = response["count"].as_u64().unwrap_or(1).max(1);
                    ensure!(last >= count, "ids {last} and {count} before it");
                    (last - count + 1..=last).try_for_each(|id| self.fresh(id))?;
                }
                "pdpb.PD/AskBatchSplit" => {
                    for ids in response["ids"].as_array().into_iter().flatten() {
                        self.fresh(number(&ids["new_region_id"])?)?;
                        for peer in ids["new_peer_ids"].as_array().into_iter().flatten() {
                            self.fresh(number(peer)?)?;
                        }
                    }
                }
                "pdpb.PD/AskSplit" if response.get("new_region_id").is_some() => {
                    self.fresh(number(&response["new_region_id"])?)?;
                    for peer in response["new_peer_ids"].as_array().into_iter().flatten() {
                        self.fresh(number(peer)?)?;
                    }
                }
                "pdpb.PD/Tso" => {
                    let timestamp = &response["timestamp"];
                    let (physical, logical) =
                        (number(&timestamp["physical"])?, number(&timestamp["logical"])?);
                    // The response has the highest timestamp of a block of `count`.
                    let lowest =
                        (physical, (logical + 1).saturating_sub(response["count"].as_u64().unwrap_or(1)));
                    ensure!(lowest > self.last_timestamp, "{response} after {:?}", self.last_timestamp);
                    ensure!(logical < 1 << 18, "{response}: logical parts have 18 bits");
                    self.last_timestamp = (physical, logical);
                }
                "meta_storagepb.MetaStorage/Get" => self.read(response)?,
                "meta_storagepb.MetaStorage/Put" | "meta_storagepb.MetaStorage/Delete" => {
                    let before = self.revision;
                    self.read(response)?;
                    ensure!(self.revision > before, "a write left the revision at {before}");
                    self.written.push(self.revision);
                }
                "meta_storagepb.MetaStorage/Watch" => {
                    self.read(response)?;
                    let events = response["events"].as_array().context("events")?;
                    let changed = events.iter().map(|event| number(&event["kv"]["mod_revision"]));
                    let changed: Vec<u64> = changed.collect::<Result<_>>()?;
                    ensure!(changed == self.written, "events at {changed:?}, writes at {:?}", self.written);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks the revision in a response of MetaStorage, which must never decrease.
    fn read(&mut self, response: &Value) -> Result<()> {
        let revision = number(&response["header"]["revision"])?;
        ensure!(revision >= self.revision, "revision {revision} after {}", self.revision);
        self.revision = revision;
        Ok(())
    }

    fn fresh(&mut self, id: u64) -> Result<()> {
        ensure!(id != 0 && self.ids.insert(id), "id {id} was given before");
        Ok(())
    }
}

/// Parses a 64-bit number of protobuf JSON. A missing number is zero.
fn number(value: &Value) -> Result<u64> {
    value.as_str().map_or(Ok(0), |digits| digits.parse().with_context(|| digits.to_string()))
}
