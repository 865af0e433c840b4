//! Replays the recording line by line over real connections.
//!
//! Requests keep their recorded content, except for cluster ID, IDs, revisions and times, which are those of
//! the server under test. Region heartbeats come from the model of the Regions. Some lines are consequences
//! of commands that only tikv/pd gave, because its keyspaces make it split the first Region. Such lines are
//! skipped and counted.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use prost_reflect::{DynamicMessage, ReflectMessage};
use serde_json::{Value, json};

use super::command::{self, Action, Command, number};
use super::line::{self, RecordedMessage, TikvDirection};
use super::region::{Epoch, Grant, Peer, Region, Regions, Role};
use super::shape;
use super::translation::TikvTranslation;
use super::voices::Voices;
use crate::replay::dynamic::{from_json, to_json};

/// Longest time until PD has given every Region three voters, or has balanced the leaders.
const SETTLED_WITHIN: Duration = Duration::from_secs(240);
/// Interval of heartbeats while the player waits. The recorded stores sent one every 2 s, and their Regions
/// every 5 s.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
/// Interval at which the player checks for commands while it waits.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Most stale commands that may arrive for the previous epoch or leader of a Region. A command may cross with
/// the heartbeat that makes it stale, and PD repeats a command while it waits for the effect. More stale
/// commands mean that PD ignores the heartbeats.
const CROSSINGS_PER_CHANGE: u32 = 2;
/// Raft term of the first leader of a TiKV cluster's first Region.
const FIRST_TERM: u64 = 6;

/// Result of a replay.
#[derive(Debug, Default)]
pub struct TikvReport {
    /// Number of replayed lines.
    pub played: u32,
    /// Numbers of skipped lines, whose cause is a command that this project's server did not give.
    pub left_out: Vec<u32>,
    /// Number of executed commands, by name of their field.
    pub commands: BTreeMap<&'static str, u32>,
    /// Number of commands that were stale on arrival.
    pub crossed: u32,
    /// Number of splits for which PD allocated IDs.
    pub splits: u32,
    /// Differences from the shape of the recorded responses. The list must be empty at the end.
    pub differences: Vec<String>,
}

/// Plays the role of the recorded stores.
#[derive(Debug)]
pub struct TikvPlayer {
    lines: Vec<RecordedMessage>,
    split_keys: HashMap<u32, Vec<Vec<u8>>>,
    voices: Voices,
    ours: TikvTranslation,
    regions: Regions,
    /// Splits that wait for their IDs, by call.
    splits: HashMap<u64, Split>,
    /// Region IDs after the last split of each recorded Region, from left to right.
    pieces: HashMap<u64, Vec<u64>>,
    /// Epoch and leader of each Region before its last change, and the number of commands that still arrived
    /// for them.
    left_behind: HashMap<u64, (Epoch, u64, u32)>,
    /// Source names of the MetaStorage reads in progress, by call.
    reads: HashMap<u64, String>,
    /// The last heartbeat of each store.
    store_heartbeats: BTreeMap<String, DynamicMessage>,
    last_timestamp: (u64, u64),
    report: TikvReport,
}

/// A split that waits for its IDs.
#[derive(Debug)]
struct Split {
    region_id: u64,
    keys: Vec<Vec<u8>>,
    recorded_parent: u64,
}

impl TikvPlayer {
    /// Prepares a replay on the server at `address` (`host:port`) with this cluster ID.
    pub fn new(address: &str, cluster_id: u64) -> Result<TikvPlayer> {
        let lines = line::lines()?;
        let recorded_start = lines.iter().find_map(|line| line.msg.pointer("/store/start_timestamp"));
        let recorded_start = number(recorded_start.context("a store that starts")?)?;
        Ok(TikvPlayer {
            split_keys: line::split_keys(&lines)?,
            lines,
            voices: Voices::new(address)?,
            ours: TikvTranslation::new(cluster_id, recorded_start)?,
            regions: Regions::default(),
            splits: HashMap::new(),
            pieces: HashMap::new(),
            left_behind: HashMap::new(),
            reads: HashMap::new(),
            store_heartbeats: BTreeMap::new(),
            last_timestamp: (0, 0),
            report: TikvReport::default(),
        })
    }

    /// Replays all lines. Then it keeps sending heartbeats until every Region has three voters and the
    /// leaders are balanced. In the recording, this took minutes between the lines.
    ///
    /// # Errors
    ///
    /// If the server rejects a request, ends a stream, gives a command that a store must refuse, or does not
    /// create the replicas. Differences in the shape of responses are only collected in the report.
    pub async fn play(mut self) -> Result<(TikvReport, Regions)> {
        let lines = std::mem::take(&mut self.lines);
        let mut replicated = false;
        for line in &lines {
            // The recorded load began after the Regions had their replicas, so this one does, too.
            if !replicated && is_split_by_size(line) {
                self.until_nothing(Regions::lacking_three_voters).await?;
                replicated = true;
            }
            self.line(line).await.with_context(|| format!("n {} {} {:?}", line.n, line.rpc, line.dir))?;
            // Between the request for the IDs of a split and the split itself, a store makes no other
            // changes.
            if self.splits.is_empty() {
                self.obey().await.with_context(|| format!("after n {}", line.n))?;
            }
        }
        self.until_nothing(Regions::lacking_three_voters).await?;
        self.until_nothing(Regions::lacking_even_leaders).await?;
        self.voices.all_streams_live()?;
        Ok((self.report, self.regions))
    }

    async fn line(&mut self, line: &RecordedMessage) -> Result<()> {
        if self.is_consequence_of_a_foreign_command(line) {
            self.report.left_out.push(line.n);
            return Ok(());
        }
        match line.dir {
            TikvDirection::Open => self.voices.open(line).await?,
            TikvDirection::ToPd => self.say(line).await?,
            TikvDirection::ToStore => self.hear(line).await?,
        }
        self.report.played += 1;
        Ok(())
    }

    /// Whether a line must be skipped. The first split was a command of tikv/pd, so the request for its IDs
    /// and its report are skipped. Recorded commands are skipped as well, because the server under test gives
    /// its own.
    fn is_consequence_of_a_foreign_command(&self, line: &RecordedMessage) -> bool {
        match (line.rpc.as_str(), line.dir) {
            ("pdpb.PD/RegionHeartbeat", TikvDirection::ToStore) => true,
            ("pdpb.PD/AskBatchSplit", TikvDirection::ToPd) => !is_split_by_size(line),
            ("pdpb.PD/ReportBatchSplit", TikvDirection::ToPd) => {
                !self.pieces.contains_key(&recorded_parent(line))
            }
            ("pdpb.PD/AskBatchSplit" | "pdpb.PD/ReportBatchSplit", TikvDirection::ToStore) => {
                !self.voices.asked(line.call)
            }
            _ => false,
        }
    }

    async fn say(&mut self, line: &RecordedMessage) -> Result<()> {
        match line.rpc.as_str() {
            "pdpb.PD/RegionHeartbeat" => {
                let region_id = self.region_at(line)?.id;
                self.heartbeat(region_id, &[], Some(&line.msg)).await
            }
            "pdpb.PD/AskBatchSplit" => {
                let region = self.region_at(line)?.clone();
                let recorded_parent = number(&line.msg["region"]["id"])?;
                let keys = self.split_keys[&line.n].clone();
                self.splits.insert(line.call, Split { region_id: region.id, keys, recorded_parent });
                let mut request = line.msg.clone();
                request["region"] = region.meta();
                self.say_as(region.leader_store()?, line, request).await
            }
            "pdpb.PD/ReportBatchSplit" => {
                let pieces = self.pieces[&recorded_parent(line)].clone();
                let store =
                    self.regions.get(*pieces.last().context("a split has pieces")?)?.leader_store()?;
                let mut request = line.msg.clone();
                request["regions"] = self.metas(&pieces)?;
                self.say_as(store, line, request).await
            }
            rpc => {
                let kind = self.voices.wire().rpc(rpc)?.request;
                let mut message = self.ours.request(&kind, &line.who, line.msg.clone())?;
                if rpc == "pdpb.PD/StoreHeartbeat" {
                    self.count_replicas(&mut message)?;
                    self.store_heartbeats.insert(line.who.clone(), message.clone());
                }
                if rpc == "meta_storagepb.MetaStorage/Get" {
                    let source = line.msg["header"]["source"].as_str().unwrap_or_default();
                    self.reads.insert(line.call, source.to_string());
                }
                self.voices.say(&line.who, line, message).await?;
                if rpc == "pdpb.PD/Bootstrap" { self.bootstrapped(&line.msg) } else { Ok(()) }
            }
        }
    }

    async fn hear(&mut self, line: &RecordedMessage) -> Result<()> {
        let response = self.voices.hear(line.call).await?;
        if let Some(split) = self.splits.remove(&line.call) {
            self.split(&split, &response).await.with_context(|| response.to_string())?;
        }
        let found = shape::differences(&line.msg, &response);
        self.report
            .differences
            .extend(found.into_iter().map(|it| format!("n {} {}: {it}", line.n, line.rpc)));
        match line.rpc.as_str() {
            "pdpb.PD/AllocID" => self.ours.learn_id(number(&line.msg["id"])?, number(&response["id"])?)?,
            "pdpb.PD/Tso" => self.timestamp(line, &response)?,
            "meta_storagepb.MetaStorage/Get" => {
                let source = self.reads.remove(&line.call).context("a read")?;
                let revision = |response: &Value| number(&response["header"]["revision"]);
                self.ours.learn_revision(&line.who, &source, revision(&line.msg)?, revision(&response)?);
            }
            _ => {}
        }
        Ok(())
    }

    fn timestamp(&mut self, line: &RecordedMessage, response: &Value) -> Result<()> {
        let part = |name: &str| number(&response["timestamp"][name]).unwrap_or(0);
        let timestamp = (part("physical"), part("logical"));
        ensure!(timestamp > self.last_timestamp, "{timestamp:?} after {:?}", self.last_timestamp);
        ensure!(response["count"] == line.msg["count"], "{response} for {}", line.msg);
        self.last_timestamp = timestamp;
        Ok(())
    }

    /// Executes the commands that have arrived on the heartbeat streams.
    async fn obey(&mut self) -> Result<()> {
        while let Some((who, response)) = self.voices.next_command()? {
            if let Some(command) = command::read(&response)? {
                self.obey_one(&who, &command).await.with_context(|| response.to_string())?;
            }
        }
        Ok(())
    }

    async fn obey_one(&mut self, who: &str, command: &Command) -> Result<()> {
        let region = self.regions.get(command.region_id)?.clone();
        let present = region.epoch == command.epoch && region.leader == command.target;
        if !present || region.leader_store()? != self.ours.store(who)? {
            return self.crossed(command, &region);
        }
        *self.report.commands.entry(command.action.field()).or_default() += 1;
        self.left_behind.insert(region.id, (region.epoch, region.leader, 0));
        // A changed Region sends heartbeats at once. In the first one the new peers are still pending, in the
        // second one they are not.
        let catching_up: Vec<u64> = match &command.action {
            Action::Split(keys) => return self.split_on_command(&region, keys).await,
            Action::ChangePeers(changes) => {
                changes.iter().map(|it| it.peer.id).filter(|id| region.peer(*id).is_none()).collect()
            }
            Action::TransferLeader(_) => {
                region.peers.iter().map(|peer| peer.id).filter(|id| *id != region.leader).collect()
            }
        };
        self.regions.carry_out(command)?;
        if !catching_up.is_empty() {
            self.heartbeat(region.id, &catching_up, None).await?;
        }
        self.heartbeat(region.id, &[], None).await
    }

    /// Accepts a command that does not fit the Region only if it fits the Region before its last change. Then
    /// it was already on its way.
    fn crossed(&mut self, command: &Command, region: &Region) -> Result<()> {
        let Some((epoch, leader, count)) = self.left_behind.get_mut(&region.id) else {
            bail!("a command that never fitted: {command:?}, the Region is {region:?}");
        };
        *count += 1;
        let fitted = *epoch == command.epoch && *leader == command.target;
        ensure!(
            fitted,
            "neither the present nor the last epoch and leader: {command:?}, the Region is {region:?}"
        );
        ensure!(
            *count <= CROSSINGS_PER_CHANGE,
            "stale for the {count}. time: {command:?}, the Region is {region:?}"
        );
        self.report.crossed += 1;
        Ok(())
    }

    /// Executes a split that PD commanded: requests the IDs, splits the Region and reports it, as for a split
    /// by size.
    async fn split_on_command(&mut self, region: &Region, keys: &[Vec<u8>]) -> Result<()> {
        let who = self.ours.name_of(region.leader_store()?)?;
        let request = json!({"region": region.meta(), "split_count": keys.len()});
        let response = self.ask(&who, "pdpb.PD/AskBatchSplit", request).await?;
        let split = Split { region_id: region.id, keys: keys.to_vec(), recorded_parent: 0 };
        self.split(&split, &response).await?;
        let regions = self.metas(&self.pieces[&0])?;
        self.ask(&who, "pdpb.PD/ReportBatchSplit", json!({"regions": regions})).await?;
        Ok(())
    }

    async fn split(&mut self, split: &Split, response: &Value) -> Result<()> {
        let before = self.regions.get(split.region_id)?.clone();
        let grants = response["ids"].as_array().into_iter().flatten().map(|ids| {
            let peers = ids["new_peer_ids"].as_array().into_iter().flatten().map(number);
            Ok(Grant { region_id: number(&ids["new_region_id"])?, peer_ids: peers.collect::<Result<_>>()? })
        });
        let pieces =
            self.regions.split(split.region_id, &split.keys, &grants.collect::<Result<Vec<_>>>()?)?;
        self.left_behind.insert(before.id, (before.epoch, before.leader, 0));
        for id in &pieces {
            self.heartbeat(*id, &[], None).await?;
        }
        self.pieces.insert(split.recorded_parent, pieces);
        self.report.splits += 1;
        Ok(())
    }

    /// Sends heartbeats and executes commands until `lacking` finds nothing more that is missing.
    async fn until_nothing(&mut self, lacking: fn(&Regions) -> Option<String>) -> Result<()> {
        let deadline = Instant::now() + SETTLED_WITHIN;
        let mut next_heartbeats = Instant::now();
        while let Some(lacking) = lacking(&self.regions) {
            ensure!(Instant::now() < deadline, "after {SETTLED_WITHIN:?}: {lacking}; {:?}", self.report);
            if Instant::now() >= next_heartbeats {
                next_heartbeats += HEARTBEAT_EVERY;
                self.heartbeats_of_all().await?;
            }
            self.obey().await?;
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    async fn heartbeats_of_all(&mut self) -> Result<()> {
        for (who, mut message) in self.store_heartbeats.clone() {
            self.count_replicas(&mut message)?;
            self.voices.ask(&who, "pdpb.PD/StoreHeartbeat", message).await?;
        }
        for id in self.regions.iter().map(|region| region.id).collect::<Vec<_>>() {
            self.heartbeat(id, &[], None).await?;
        }
        Ok(())
    }

    /// Sends a Region's heartbeat on the stream of its leader's store. The counters come from the template,
    /// everything else from the model.
    async fn heartbeat(&self, region_id: u64, pending: &[u64], template: Option<&Value>) -> Result<()> {
        let region = self.regions.get(region_id)?;
        let pending: Vec<Value> = pending.iter().filter_map(|id| region.peer(*id)).map(Peer::json).collect();
        let mut message = template.cloned().unwrap_or_else(|| json!({"approximate_size": "1"}));
        self.ours.shift_times(&mut message);
        message["header"] = self.ours.header();
        message["region"] = region.meta();
        message["leader"] = region.peer(region.leader).context("a leader")?.json();
        message["term"] = json!(region.term);
        message["pending_peers"] = Value::from(pending);
        let kind = self.voices.wire().rpc("pdpb.PD/RegionHeartbeat")?.request;
        let who = self.ours.name_of(region.leader_store()?)?;
        self.voices.heartbeat(&who, from_json(&kind, &message)?).await
    }

    /// Sets the current number of replicas in a store heartbeat. PD waits for this number before it balances.
    fn count_replicas(&self, heartbeat: &mut DynamicMessage) -> Result<()> {
        let mut json = to_json(heartbeat)?;
        let store = number(&json["stats"]["store_id"])?;
        json["stats"]["region_count"] = self.regions.replicas_on(store).into();
        *heartbeat = from_json(&heartbeat.descriptor(), &json)?;
        Ok(())
    }

    fn bootstrapped(&mut self, recorded: &Value) -> Result<()> {
        let ours = |recorded: &Value| self.ours.id(number(recorded)?);
        let region = &recorded["region"];
        let peer = &region["peers"][0];
        let peer = Peer { id: ours(&peer["id"])?, store_id: ours(&peer["store_id"])?, role: Role::Voter };
        self.regions.bootstrap(Region {
            id: ours(&region["id"])?,
            start: Vec::new(),
            end: Vec::new(),
            epoch: command::epoch(&region["region_epoch"]),
            peers: vec![peer],
            leader: peer.id,
            term: FIRST_TERM,
        })
    }

    /// Returns the Region at the start key of the recorded one.
    fn region_at(&self, line: &RecordedMessage) -> Result<&Region> {
        self.regions.holding(&line::key(&line.msg["region"]["start_key"])?)
    }

    fn metas(&self, ids: &[u64]) -> Result<Value> {
        let metas: Result<Vec<Value>> = ids.iter().map(|id| Ok(self.regions.get(*id)?.meta())).collect();
        Ok(Value::from(metas?))
    }

    /// Sends the request of a line as the store that leads the Region now.
    async fn say_as(&mut self, store: u64, line: &RecordedMessage, mut request: Value) -> Result<()> {
        request["header"] = self.ours.header();
        let message = from_json(&self.voices.wire().rpc(&line.rpc)?.request, &request)?;
        let who = self.ours.name_of(store)?;
        self.voices.say(&who, line, message).await
    }

    async fn ask(&mut self, who: &str, name: &str, mut request: Value) -> Result<Value> {
        request["header"] = self.ours.header();
        let message = from_json(&self.voices.wire().rpc(name)?.request, &request)?;
        let response = self.voices.ask(who, name, message).await?;
        ensure!(response["header"].get("error").is_none(), "{name} with {request}: {response}");
        Ok(response)
    }
}

/// Whether a store requests IDs because a Region has grown. Only such requests have a reason.
fn is_split_by_size(line: &RecordedMessage) -> bool {
    line.rpc == "pdpb.PD/AskBatchSplit" && line.dir == TikvDirection::ToPd && line.msg.get("reason").is_some()
}

/// Returns the ID of the split Region in a report. It keeps the rightmost part.
fn recorded_parent(line: &RecordedMessage) -> u64 {
    let pieces = line.msg["regions"].as_array();
    pieces.and_then(|pieces| pieces.last()).and_then(|parent| number(&parent["id"]).ok()).unwrap_or(0)
}
