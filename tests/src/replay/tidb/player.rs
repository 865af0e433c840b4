//! Replays the recording line by line. A request is sent when the recording has it, and its response is
//! compared at once.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::Method;
use serde_json::{Value, json};
use testkit::cluster::{TIMEOUT, eventually};

use super::line::{self, Line, TidbDirection};
use super::members::{Members, RecordedCall};
use super::regions::Borders;
use super::sessions::{Rival, Sessions};
use super::translation::TidbTranslation;
use super::watch::WatchStream;
use super::writes::Writes;
use crate::replay::tikv::command::number;
use crate::replay::tikv::shape;

/// Parts of responses that come from the stores, or from the second candidates of this replay. The recording
/// has one member and one store.
const NOT_COMPARED: [&str; 2] = [".stats", "answer.more"];

/// Calls with which TiDB scatters the Regions of a table, and waits for it.
const SCATTER: [&str; 2] = ["pdpb.PD/ScatterRegion", "pdpb.PD/GetOperator"];

/// Result of a replay.
#[derive(Debug, Default)]
pub struct TidbReport {
    /// Number of lines that were sent or received.
    pub played: usize,
    /// Differences from the shape of the recorded responses.
    pub differences: Vec<String>,
    /// Failures that made a client repeat a call.
    pub interruptions: Vec<String>,
}

/// Plays the role of the recorded TiDB.
#[derive(Debug)]
pub struct TidbPlayer {
    members: Arc<Members>,
    lines: Vec<Line>,
    /// The recorded responses that were not compared yet, by call.
    responses: HashMap<u32, VecDeque<Line>>,
    ours: TidbTranslation,
    borders: Borders,
    sessions: Sessions,
    writes: Writes,
    /// Open streams with one response for each request.
    calls: HashMap<u32, RecordedCall>,
    watches: HashMap<u32, Watches>,
    /// Candidates that wait for the end of a recorded lease.
    rivals: HashMap<i64, Vec<Rival>>,
    progress: Arc<AtomicUsize>,
    report: TidbReport,
}

/// A recorded stream of watches.
#[derive(Debug)]
struct Watches {
    stream: WatchStream,
    /// Index of each watch by its recorded ID.
    indexes: HashMap<u64, usize>,
    /// Created watches whose recorded ID is not known yet.
    creating: VecDeque<usize>,
    /// Number of events that were compared, by index.
    compared: HashMap<usize, usize>,
}

impl TidbPlayer {
    /// Prepares a replay on the members at these client URLs. The cluster must have a store.
    pub async fn new(urls: &[String]) -> Result<TidbPlayer> {
        let members = Members::new(urls)?;
        let lines = line::lines()?;
        let mut responses: HashMap<u32, VecDeque<Line>> = HashMap::new();
        let is_compared = |line: &&Line| line.dir == TidbDirection::ToTidb && !line.is_watch();
        for line in lines.iter().filter(is_compared) {
            responses.entry(line.call).or_default().push_back(line.clone());
        }
        let found = members.ask("pdpb.PD/GetMembers", &json!({})).await?;
        let cluster_id = number(&found["header"]["cluster_id"])?;
        let stores = json!({"header": {"cluster_id": cluster_id.to_string()}});
        let stores = members.ask("pdpb.PD/GetAllStores", &stores).await?;
        let ours = TidbTranslation::new(cluster_id, number(&stores["stores"][0]["id"])?);
        Ok(TidbPlayer {
            sessions: Sessions::start(&members),
            members,
            lines,
            responses,
            ours,
            borders: Borders::default(),
            writes: Writes::default(),
            calls: HashMap::new(),
            watches: HashMap::new(),
            rivals: HashMap::new(),
            progress: Arc::default(),
            report: TidbReport::default(),
        })
    }

    /// Number of lines.
    #[must_use]
    pub fn len(&self) -> usize {
        self.lines.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// The number of lines that are done. It rises while the replay runs.
    #[must_use]
    pub fn progress(&self) -> Arc<AtomicUsize> {
        Arc::clone(&self.progress)
    }

    /// Replays the next lines, up to this number of lines in total.
    ///
    /// # Errors
    ///
    /// If an event is missing, a lease ends, or an election has two owners. Differences in the shape of
    /// responses are only collected in the report.
    pub async fn play(&mut self, until: usize) -> Result<()> {
        for index in self.progress.load(Ordering::SeqCst)..until.min(self.lines.len()) {
            let line = self.lines[index].clone();
            self.line(&line).await.with_context(|| format!("n {} {} {:?}", line.n, line.rpc, line.dir))?;
            self.report.played += 1;
            self.rivals.values().flatten().try_for_each(Rival::ensure_waits)?;
            self.progress.store(index + 1, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Ends a replay whose lines are all done.
    pub fn finish(mut self) -> Result<TidbReport> {
        ensure!(self.progress.load(Ordering::SeqCst) == self.lines.len(), "lines are left");
        ensure!(self.responses.values().all(VecDeque::is_empty), "responses are left");
        self.sessions.ensure_all_live()?;
        for (_, watches) in self.watches.drain() {
            self.report.interruptions.extend(watches.stream.interruptions());
        }
        Ok(self.report)
    }

    async fn line(&mut self, line: &Line) -> Result<()> {
        match (line.dir, line.is_watch(), line.is_http()) {
            (TidbDirection::ToPd, true, _) => self.watch(line),
            (TidbDirection::ToTidb, true, _) => self.watched(line).await,
            (TidbDirection::End, true, _) => self.end_watches(line),
            (TidbDirection::ToPd, _, true) => self.http(line).await,
            (TidbDirection::ToPd, _, false) if SCATTER.contains(&line.rpc.as_str()) => {
                self.scatter(line).await
            }
            (TidbDirection::ToPd, _, false) => self.ask(line).await,
            // The response was compared when the request was sent.
            (TidbDirection::ToTidb, false, _) => Ok(()),
            (TidbDirection::End, false, _) => {
                self.calls.remove(&line.call);
                Ok(())
            }
        }
    }

    fn recorded_response(&mut self, line: &Line) -> Result<Line> {
        self.responses
            .get_mut(&line.call)
            .and_then(VecDeque::pop_front)
            .context("a response in the recording")
    }

    fn compare(&mut self, line: &Line, recorded: &Value, ours: &Value) {
        let found = shape::differences(recorded, ours).into_iter();
        let found = found.filter(|it| !NOT_COMPARED.iter().any(|part| it.contains(part)));
        self.report.differences.extend(found.map(|it| format!("n {} {}: {it}", line.n, line.rpc)));
    }

    async fn ask(&mut self, line: &Line) -> Result<()> {
        let recorded = self.recorded_response(line)?;
        self.borders.follow(&self.members, self.ours.cluster_id, &recorded.msg).await?;
        let mut request = line.msg.clone();
        let is_etcd = line.rpc.starts_with("etcd");
        if is_etcd {
            self.ours.etcd(&mut request)?;
        } else if request.as_object().is_some_and(|fields| !fields.is_empty()) {
            self.ours.pd(&mut request)?;
        }
        if line.rpc.ends_with("/LeaseRevoke") {
            self.sessions.remove(number(&request["ID"])?.cast_signed());
        }
        let call = match self.calls.entry(line.call) {
            std::collections::hash_map::Entry::Occupied(call) => call.into_mut(),
            std::collections::hash_map::Entry::Vacant(free) => free.insert(self.members.call(&line.rpc)?),
        };
        let reply = call.ask(&request).await?;
        let was_interrupted = !reply.interruptions.is_empty();
        self.report.interruptions.extend(reply.interruptions);
        if is_etcd && was_interrupted {
            self.interrupted_write(&line.rpc, &request)?;
        }
        let mut response = match reply.result {
            Ok(response) => response,
            // The interrupted call was carried out.
            Err(_) if was_interrupted && is_write(&line.rpc) => {
                return self.written(line, &recorded, &request, None).await;
            }
            Err(status) => bail!("refused with {:?} {:?}", status.code(), status.message()),
        };
        if was_interrupted
            && line.rpc.ends_with("KV/Txn")
            && response["succeeded"] != recorded.msg["succeeded"]
        {
            response = self.carried_out(&request).await?;
        } else if !(was_interrupted && is_write(&line.rpc)) {
            self.compare(line, &recorded.whole(), &response);
        }
        self.written(line, &recorded, &request, Some(&response)).await
    }

    /// Scatters a Region of a new table, or waits until its operator has ended. The recorded cluster had one
    /// store, so it scattered nothing. Here, every Region must be scattered in the end.
    async fn scatter(&mut self, line: &Line) -> Result<()> {
        self.responses.entry(line.call).or_default().pop_front();
        let is_scatter = line.rpc == SCATTER[0];
        if is_scatter {
            // TiDB asked the stores to split the Regions. The first response that shows them follows later.
            let shows_table = |later: &&Line| {
                later.n > line.n && later.rpc == "pdpb.PD/ScanRegions" && later.dir == TidbDirection::ToTidb
            };
            let shown = self.lines.iter().find(shows_table).context("the Regions of the table")?;
            self.borders.follow(&self.members, self.ours.cluster_id, &shown.msg).await?;
        }
        let recorded = if is_scatter { &line.msg["regions_id"][0] } else { &line.msg["region_id"] };
        let region = self.borders.id(&self.members, self.ours.cluster_id, number(recorded)?).await?;
        let header = json!({"cluster_id": self.ours.cluster_id.to_string()});
        let request = if is_scatter {
            json!({"header": header, "group": line.msg["group"], "regions_id": [region.to_string()]})
        } else {
            json!({"header": header, "region_id": region.to_string()})
        };
        eventually("a scattered Region", TIMEOUT, async || {
            let response = self.members.ask(&line.rpc, &request).await?;
            let is_done = if is_scatter {
                response["finished_percentage"] == "100"
            } else {
                response["status"] != "RUNNING"
            };
            ensure!(is_done, "{response}");
            Ok(())
        })
        .await
    }

    /// Learns from a response, and remembers writes. No response means that the write was carried out before.
    async fn written(
        &mut self,
        line: &Line,
        recorded: &Line,
        request: &Value,
        response: Option<&Value>,
    ) -> Result<()> {
        let revision = response.and_then(|response| number(&response["header"]["revision"]).ok());
        if let (Some(recorded), Some(ours)) = (recorded.revision, revision) {
            self.ours.learn_revision(recorded, ours);
        }
        match (line.rpc.as_str(), response) {
            ("pdpb.PD/Tso", Some(response)) => {
                let timestamp = number(&response["timestamp"]["physical"])? << 18;
                ensure!(timestamp >= self.ours.timestamp, "timestamps go back: {response}");
                self.ours.timestamp = timestamp;
            }
            ("etcdserverpb.Lease/LeaseGrant", Some(response)) => {
                let lease = number(&response["ID"])?.cast_signed();
                self.ours.learn_lease(number(&recorded.msg["ID"])?.cast_signed(), lease);
                self.sessions.add(lease);
            }
            ("etcdserverpb.Lease/LeaseRevoke", _) => {
                for rival in self.rivals.remove(&number(&request["ID"])?.cast_signed()).into_iter().flatten()
                {
                    rival.wins_and_resigns(&self.sessions).await?;
                }
            }
            ("etcdserverpb.KV/Put", Some(_)) => self.acknowledge(revision, request)?,
            ("etcdserverpb.KV/DeleteRange", Some(response)) if response.get("deleted").is_some() => {
                // Recorded ranges have one key each, if they have a watch. Its event names the key.
                if request.get("range_end").is_none() {
                    self.acknowledge(revision, request)?;
                } else {
                    let end = bytes(&request["range_end"])?;
                    self.writes.interrupted(bytes(&request["key"])?, end);
                }
            }
            ("etcdserverpb.KV/Txn", Some(response)) if response["succeeded"] == true => {
                for put in request["success"].as_array().into_iter().flatten() {
                    let put = &put["request_put"];
                    self.acknowledge(revision, put)?;
                    self.let_a_rival_wait(put).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn acknowledge(&mut self, revision: Option<u64>, put: &Value) -> Result<()> {
        self.writes.acknowledged(revision.context("a revision")?, bytes(&put["key"])?);
        Ok(())
    }

    /// If a key is a candidate in an election, a second candidate joins it.
    async fn let_a_rival_wait(&mut self, put: &Value) -> Result<()> {
        let (key, lease) = (bytes(&put["key"])?, put.get("lease").map_or(Ok(0), number)?.cast_signed());
        if let Some(election) = key.strip_suffix(format!("/{lease:x}").as_bytes()).filter(|_| lease != 0) {
            let rival = self.sessions.rival(election).await?;
            self.rivals.entry(lease).or_default().push(rival);
        }
        Ok(())
    }

    fn interrupted_write(&mut self, rpc: &str, request: &Value) -> Result<()> {
        if rpc.ends_with("KV/Txn") {
            for put in request["success"].as_array().into_iter().flatten() {
                self.writes.interrupted(bytes(&put["request_put"]["key"])?, Vec::new());
            }
        } else if is_write(rpc) && request.get("key").is_some() {
            self.writes.interrupted(bytes(&request["key"])?, bytes(&request["range_end"])?);
        }
        Ok(())
    }

    /// Checks that an interrupted transaction was carried out, and returns the response that was lost.
    async fn carried_out(&self, request: &Value) -> Result<Value> {
        let put = &request["success"][0]["request_put"];
        let found = self.members.ask("etcdserverpb.KV/Range", &json!({"key": put["key"]})).await?;
        let kv = &found["kvs"][0];
        ensure!(
            kv["value"] == put["value"] && kv["lease"] == put["lease"],
            "{request} failed, and {kv} is there"
        );
        Ok(json!({"succeeded": true, "header": {"revision": kv["mod_revision"]}}))
    }

    async fn http(&mut self, line: &Line) -> Result<()> {
        let recorded = self.recorded_response(line)?;
        let parsed: Value = serde_json::from_str(&recorded.text).unwrap_or_default();
        self.borders.follow(&self.members, self.ours.cluster_id, &parsed).await?;
        let (method, path) = line.rpc.split_once(' ').context("a method")?;
        let mut path = path.to_owned();
        if let Some(id) = path.strip_prefix("/pd/api/v1/region/id/") {
            let id = self.borders.id(&self.members, self.ours.cluster_id, id.parse()?).await?;
            path = format!("/pd/api/v1/region/id/{id}");
        }
        let reply = self.members.http(&Method::from_bytes(method.as_bytes())?, &path, &line.text).await?;
        self.report.interruptions.extend(reply.interruptions);
        let (status, text) = reply.result;
        let expected = recorded.status.as_str().unwrap_or("200 OK");
        ensure!(status.to_string() == expected, "{status} {text}, recorded {expected}");
        if parsed.is_null() {
            ensure!(text.trim() == recorded.text.trim(), "{text}, recorded {}", recorded.text);
            return Ok(());
        }
        let ours: Value = serde_json::from_str(&text).with_context(|| text.clone())?;
        let before = self.report.differences.len();
        self.compare(line, &by_number(parsed), &by_number(ours));
        if recorded.cut {
            let is_missing = |it: &String| it.ends_with("is missing");
            let found = self.report.differences.split_off(before);
            self.report.differences.extend(found.into_iter().filter(is_missing));
        }
        Ok(())
    }

    fn watch(&mut self, line: &Line) -> Result<()> {
        if !self.watches.contains_key(&line.call) {
            let stream = WatchStream::open(&self.members, &line.rpc)?;
            let (indexes, creating, compared) = Default::default();
            self.watches.insert(line.call, Watches { stream, indexes, creating, compared });
        }
        let watches = self.watches.get_mut(&line.call).context("a stream")?;
        if let Some(cancel) = line.msg.get("cancel_request") {
            let id = cancel.get("watch_id").map_or(Ok(0), number)?;
            return watches.stream.cancel(*watches.indexes.get(&id).context("a watch")?);
        }
        if let Some(create) = line.msg.get("create_request") {
            let mut request = create.clone();
            self.ours.etcd(&mut request)?;
            watches.creating.push_back(watches.stream.create(request)?);
        } else {
            let mut request = line.msg.clone();
            self.ours.pd(&mut request)?;
            watches.indexes.insert(0, watches.stream.create(request)?);
        }
        Ok(())
    }

    async fn watched(&mut self, line: &Line) -> Result<()> {
        let recorded = line.whole();
        let watches = self.watches.get_mut(&line.call).context("a stream")?;
        let id = recorded.get("watch_id").map_or(Ok(0), number)?;
        if recorded["created"] == true {
            let index = watches.creating.pop_front().context("a new watch")?;
            watches.indexes.insert(id, index);
            watches.stream.until(index, |watch| watch.created).await?;
            return Ok(());
        }
        let index = *watches.indexes.get(&id).context("a watch")?;
        if recorded["canceled"] == true {
            let watch = watches.stream.until(index, |watch| watch.canceled).await?;
            return self.writes.check(&watch);
        }
        for event in recorded["events"].as_array().into_iter().flatten() {
            let compared = watches.compared.entry(index).or_default();
            loop {
                let watch = watches.stream.until(index, |watch| watch.events.len() > *compared).await?;
                let ours = &watch.events[*compared];
                *compared += 1;
                let same = is_same_change(&self.ours, event, ours)?;
                // An interrupted write may have been carried out twice.
                if !same && *compared >= 2 && self.writes.was_interrupted(&bytes(&ours["kv"]["key"])?) {
                    let before = &watch.events[*compared - 2];
                    if ours["kv"]["value"] == before["kv"]["value"] && ours["type"] == before["type"] {
                        continue;
                    }
                }
                ensure!(same, "the event {ours}, recorded {event}");
                let found = shape::differences(event, ours);
                let found = found.into_iter().map(|it| format!("n {} {}: {it}", line.n, line.rpc));
                self.report.differences.extend(found);
                break;
            }
        }
        Ok(())
    }

    fn end_watches(&mut self, line: &Line) -> Result<()> {
        let watches = self.watches.remove(&line.call).context("a stream")?;
        self.report.interruptions.extend(watches.stream.interruptions());
        if line.rpc.starts_with("etcd") {
            watches.stream.watches().iter().try_for_each(|watch| self.writes.check(watch))?;
        }
        Ok(())
    }
}

/// Whether a call changes something, so that repeating it can have another response.
fn is_write(rpc: &str) -> bool {
    let writes = ["/Put", "/DeleteRange", "/Txn", "/LeaseRevoke", "ResourceGroup"];
    writes.iter().any(|write| rpc.ends_with(write)) && !rpc.ends_with("/GetResourceGroup")
}

/// Whether two events are the same change of the same key.
fn is_same_change(translation: &TidbTranslation, recorded: &Value, ours: &Value) -> Result<bool> {
    let key = translation.key(&bytes(&recorded["kv"]["key"])?);
    let same = |name: &str| recorded["kv"][name] == ours["kv"][name];
    Ok(key == bytes(&ours["kv"]["key"])? && same("value") && recorded["type"] == ours["type"])
}

/// Decodes bytes in protobuf JSON. A missing field is empty.
fn bytes(value: &Value) -> Result<Vec<u8>> {
    Ok(BASE64.decode(value.as_str().unwrap_or_default())?)
}

/// Replaces fields whose names are IDs, such as those of stores, by one list.
fn by_number(value: Value) -> Value {
    match value {
        Value::Object(fields)
            if !fields.is_empty() && fields.keys().all(|name| name.parse::<u64>().is_ok()) =>
        {
            Value::Array(fields.into_iter().map(|(_, value)| by_number(value)).collect())
        }
        Value::Object(fields) => {
            Value::Object(fields.into_iter().map(|(name, value)| (name, by_number(value))).collect())
        }
        Value::Array(items) => Value::Array(items.into_iter().map(by_number).collect()),
        other => other,
    }
}
