//! A small tikv/pd, for tests that take its cluster over. It is not the original program. Its first records
//! are those of the recorded tikv/pd, and it follows tikv/pd in what matters for a takeover:
//!
//! - It reserves IDs by transactions that compare the record of the leader with its own. Like version 8.5, it
//!   does not do so for timestamps.
//! - When its lease was revoked, it leads until the lease would have ended.
//! - It does nothing when it is asked to resign.
//! - Without a majority of its members, its etcd serves only serializable reads. Otherwise all members act as
//!   one.
//!
//! It gives each Region three replicas, and never balances.

mod etcd;
mod http;
mod pd;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_server::KvServer;
use proto::etcdserverpb::lease_server::LeaseServer;
use proto::etcdserverpb::maintenance_server::MaintenanceServer;
use proto::mvccpb::KeyValue;
use proto::pdpb::pd_server::PdServer;
use proto::{metapb, pdpb};
use testkit::cluster::ports;
use tokio::runtime::Runtime;
use tonic::service::Routes;

use self::etcd::Etcd;
use crate::replay::record;
use crate::writes::without_scheme;

/// IDs that are reserved at once.
const ID_WINDOW: u64 = 1_000;
/// How long a leader goes on after the last extension of its lease.
const LEASE_LEFT: Duration = Duration::from_secs(2);
/// How far ahead timestamps are reserved, in ms.
const TIMESTAMP_WINDOW_MS: u64 = 3_000;

/// The running server. It stops when it is dropped.
pub struct TikvPd {
    pub url: String,
    shared: Shared,
    /// One for each member, while it runs.
    runtimes: Vec<Option<Runtime>>,
}

/// The state that the services share.
#[derive(Clone)]
struct Shared {
    cluster_id: u64,
    own: pdpb::Member,
    others: Vec<pdpb::Member>,
    state: Arc<Mutex<PdState>>,
}

#[derive(Default)]
struct PdState {
    etcd: Etcd,
    leads: bool,
    lacks_quorum: bool,
    /// When the leader stops, because its lease was revoked.
    stops: Option<Instant>,
    /// The last ID given out, and the last one reserved.
    ids: (u64, u64),
    /// The last timestamp given out: milliseconds and counter.
    timestamp: (u64, u64),
    /// Timestamps are reserved up to this time, in ms.
    reserved_ms: u64,
    /// By start key.
    regions: BTreeMap<Bytes, pdpb::RegionHeartbeatRequest>,
    stats: BTreeMap<u64, pdpb::StoreStats>,
    clock_behind: Duration,
    /// Its client URLs in the list of members, if they differ from the true one.
    advertised_urls: Vec<String>,
    /// Reads of its etcd that will fail after the leader has stopped.
    failing_reads: usize,
    /// A transaction that a client of its etcd commits between two pages of a read, once the leader has
    /// stopped.
    puts_between_pages: Vec<PutRequest>,
    /// A transaction that a client of its etcd commits right after the next read of this key.
    puts_after_read: Option<(Bytes, Vec<PutRequest>)>,
}

impl TikvPd {
    /// Starts with a cluster that no store has bootstrapped yet.
    pub fn start() -> Result<TikvPd> {
        let url = format!("http://127.0.0.1:{}", ports::free()?);
        let mut old = Self::prepare(&[("old-pd", url, "http://127.0.0.1:1".to_owned())])?;
        old.start_member(0)?;
        Ok(old)
    }

    /// A group whose members do not run yet. Each has a name, a client URL and a peer URL.
    pub fn prepare(members: &[(&str, String, String)]) -> Result<TikvPd> {
        Self::prepare_cluster(members, record::RECORDED_CLUSTER_ID)
    }

    pub fn prepare_cluster(members: &[(&str, String, String)], cluster_id: u64) -> Result<TikvPd> {
        let runtimes = members.iter().map(|_| None).collect();
        let mut members =
            members.iter().zip(4_711..).map(|((name, client_url, peer_url), member_id)| pdpb::Member {
                name: (*name).to_owned(),
                member_id,
                client_urls: vec![client_url.clone()],
                peer_urls: vec![peer_url.clone()],
                ..Default::default()
            });
        let own = members.next().context("no members")?;
        let state = PdState { etcd: first_records(cluster_id, &own)?, leads: true, ..PdState::default() };
        let url = own.client_urls[0].clone();
        Ok(TikvPd {
            url,
            shared: Shared { cluster_id, own, others: members.collect(), state: Arc::new(Mutex::new(state)) },
            runtimes,
        })
    }

    /// Starts a member on its data directory. If a hand-back has written that, the group continues from it.
    pub fn start_member_on(&mut self, index: usize, data: &Path) -> Result<()> {
        if let Some(seal) = etcd_files::seal_of(data) {
            bail!("{seal} is a directory");
        }
        if etcd_files::exists(data)
            && let (contents, Some(log)) = etcd_files::read(data, |_| true)?
            && log.term > self.shared.state().etcd.term
        {
            let mut state = self.shared.state();
            state.etcd = Etcd::of(contents, log.term);
            self.shared.campaign(&mut state);
        }
        let stored = self.get("/pd/cluster_id").map(|record| number(&record.value));
        if let Some(cluster_id) = stored.filter(|stored| *stored != self.shared.cluster_id) {
            self.shared.cluster_id = cluster_id;
            self.shared.state().leads = false;
        }
        self.start_member(index)
    }

    fn start_member(&mut self, index: usize) -> Result<()> {
        let shared = &self.shared;
        let services = Routes::new(PdServer::new(shared.clone()))
            .add_service(KvServer::new(shared.clone()))
            .add_service(LeaseServer::new(shared.clone()))
            .add_service(MaintenanceServer::new(shared.clone()));
        let router = services.into_axum_router().merge(http::routes(shared.clone()));
        // All its connections end with its own runtime.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let member = index.checked_sub(1).map_or(&shared.own, |other| &shared.others[other]);
        let listener = std::net::TcpListener::bind(without_scheme(&member.client_urls[0]))?;
        listener.set_nonblocking(true)?;
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            axum::serve(listener, router).await
        });
        self.runtimes[index] = Some(runtime);
        self.count_quorum();
        Ok(())
    }

    /// Stops a member, which leaves the records in its data directory.
    pub async fn stop_member(&mut self, index: usize, data: &Path) -> Result<()> {
        let runtime = self.runtimes[index].take();
        self.count_quorum();
        tokio::task::spawn_blocking(move || drop(runtime)).await?;
        let members: Vec<_> =
            [self.shared.own.clone()].into_iter().chain(self.shared.others.clone()).collect();
        let (contents, term) = self.shared.state().etcd.contents();
        let (member_id, index) = (members[index].member_id, contents.revision.unsigned_abs());
        Ok(etcd_files::write(
            data,
            &etcd_files::Log { cluster_id: 1, member_id, term, index },
            &members,
            &contents,
        )?)
    }

    fn count_quorum(&self) {
        self.shared.state().lacks_quorum = self.runtimes.iter().flatten().count() <= self.runtimes.len() / 2;
    }

    pub fn cluster_id(&self) -> u64 {
        self.shared.cluster_id
    }

    /// Writes a record as a client of etcd does. `lease` is 0 for a record without a lease.
    pub fn put(&self, key: &str, value: &str, lease: i64) {
        self.shared.state().etcd.put(key.to_owned().into(), value.to_owned().into(), lease);
    }

    /// Writes `value` to all `keys` in one transaction, right after the first page that is read once the
    /// leader has stopped.
    pub fn put_between_pages(&self, keys: &[&str], value: &str) {
        let put = |key: &&str| PutRequest {
            key: (*key).to_owned().into(),
            value: value.to_owned().into(),
            ..Default::default()
        };
        self.shared.state().puts_between_pages = keys.iter().map(put).collect();
    }

    /// Writes these keys and values in one transaction, right after the next read of `read`.
    pub fn put_after_read(&self, read: &str, records: Vec<(String, Vec<u8>)>) {
        let put = |(key, value): (String, Vec<u8>)| PutRequest {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        };
        self.shared.state().puts_after_read =
            Some((read.to_owned().into(), records.into_iter().map(put).collect()));
    }

    /// A record in its etcd.
    pub fn get(&self, key: &str) -> Option<KeyValue> {
        self.shared.state().etcd.get(key.as_bytes()).cloned()
    }

    /// Removes a record as a client of etcd does.
    pub fn delete(&self, key: &str) {
        self.shared.state().etcd.delete(key.as_bytes());
    }

    /// Lists itself with these client URLs. Without any, it lists the true one again.
    pub fn advertise(&self, urls: &[&str]) {
        self.shared.state().advertised_urls = urls.iter().map(ToString::to_string).collect();
    }

    /// Lets so many reads of its etcd fail once the leader has stopped, as during an election of etcd.
    pub fn fail_reads_after_its_stop(&self, reads: usize) {
        self.shared.state().failing_reads = reads;
    }

    /// Sets its clock back, before it gives out its first timestamp.
    pub fn set_clock_behind(&self, behind: Duration) {
        self.shared.state().clock_behind = behind;
    }

    /// Whether another group has the record of the leader.
    pub fn is_fenced(&self) -> bool {
        self.shared.state().etcd.get(&self.shared.key("leader")).is_none_or(|leader| leader.lease == 0)
    }

    /// The number of Regions that it knows.
    pub fn regions(&self) -> usize {
        self.shared.state().regions.len()
    }

    /// The number of stores that have registered.
    pub fn stores(&self) -> usize {
        self.shared.stores().len()
    }

    /// Registers the recorded stores and Regions, which nobody runs.
    pub fn know_recorded_cluster(&self) -> Result<()> {
        let recorded = record::state()?;
        let shared = &self.shared;
        shared.put_record("raft", &metapb::Cluster { id: shared.cluster_id, max_peer_count: 3 });
        for (n, _) in recorded.stores.iter().enumerate() {
            let id = n as u64 + 1;
            let address = ports::store_address(20_160 + id)?;
            let version = "8.5.0".to_owned();
            shared.put_store(&metapb::Store { id, address, version, ..Default::default() });
        }
        for region in recorded.regions {
            let peer = |peer: &record::StatePeer| {
                let role = metapb::PeerRole::from_str_name(&peer.role).unwrap_or_default().into();
                metapb::Peer { id: peer.id, store_id: peer.store_id, role, ..Default::default() }
            };
            let peers: Vec<metapb::Peer> = region.peers.iter().map(peer).collect();
            let number = |name: &str| {
                region.epoch[name].as_u64().or_else(|| region.epoch[name].as_str()?.parse().ok()).unwrap_or(1)
            };
            let epoch = metapb::RegionEpoch { conf_ver: number("conf_ver"), version: number("version") };
            shared.take_region(pdpb::RegionHeartbeatRequest {
                leader: peers.iter().find(|peer| peer.id == region.leader).copied(),
                region: Some(metapb::Region {
                    id: region.id,
                    start_key: hex::decode(&region.start)?.into(),
                    end_key: hex::decode(&region.end)?.into(),
                    region_epoch: Some(epoch),
                    peers,
                    ..Default::default()
                }),
                approximate_size: region.approximate_size,
                approximate_keys: region.approximate_keys,
                ..Default::default()
            });
        }
        Ok(())
    }
}

impl Drop for TikvPd {
    fn drop(&mut self) {
        self.runtimes.drain(..).flatten().for_each(Runtime::shutdown_background);
    }
}

/// The lease of its record as leader.
const LEADER_LEASE: i64 = 77;

/// The records of a new tikv/pd, as far as they were recorded.
fn first_records(cluster_id: u64, own: &pdpb::Member) -> Result<Etcd> {
    let rows = record::http_rows()?;
    let response = |path: &str| {
        let row =
            rows.iter().find(|row| row.ask == format!("GET /pd/api/v1/{path}") && row.response.status == 200);
        row.map(|row| row.response.body.clone()).with_context(|| format!("no recorded response to {path}"))
    };
    let mut config: serde_json::Value = serde_json::from_str(&response("config/default")?)?;
    config["cluster-version"] = "8.5.0".into();
    let mut etcd = Etcd::default();
    let below = |path: &str| Bytes::from(format!("/pd/{cluster_id}/{path}"));
    etcd.put("/pd/cluster_id".into(), bytes_of(cluster_id), 0);
    etcd.put(below("leader"), own.encode_to_vec().into(), LEADER_LEASE);
    etcd.put(below(&format!("member/{}/binary_version", own.member_id)), "v8.5.0".into(), 0);
    etcd.put(below("config"), config.to_string().into(), 0);
    etcd.put(below("rules/7064-64656661756c74"), response("config/rule/pd/default")?.into(), 0);
    etcd.put(
        below("region_label/keyspaces/0"),
        response("config/region-label/rule/keyspaces%2F0")?.into(),
        0,
    );
    Ok(etcd)
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, PdState> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.stops.is_some_and(|at| at <= Instant::now()) {
            state.leads = false;
        }
        state
    }

    fn key(&self, path: &str) -> Bytes {
        format!("/pd/{}/{path}", self.cluster_id).into()
    }

    fn put_record(&self, path: &str, record: &impl Message) {
        self.state().etcd.put(self.key(path), record.encode_to_vec().into(), 0);
    }

    fn put_store(&self, store: &metapb::Store) {
        self.put_record(&format!("raft/s/{:020}", store.id), store);
    }

    fn stores(&self) -> Vec<metapb::Store> {
        let (start, end) = (self.key("raft/s/"), self.key("raft/s0"));
        let state = self.state();
        let stores = state.etcd.range(&start, &end);
        stores.filter_map(|record| metapb::Store::decode(record.value.clone()).ok()).collect()
    }

    fn campaign(&self, state: &mut PdState) -> bool {
        let key = self.key("leader");
        if state.etcd.get(&key).is_none() {
            state.etcd.put(key, self.own.encode_to_vec().into(), LEADER_LEASE);
            (state.leads, state.stops) = (true, None);
            // A new leader starts above everything that was reserved.
            let reserved =
                |name: &str| state.etcd.get(&self.key(name)).map_or(0, |record| number(&record.value));
            let (ids, bound_ms) = (reserved("alloc_id"), reserved("timestamp") / 1_000_000);
            state.ids = (ids, ids);
            state.timestamp = (bound_ms, 0);
            state.reserved_ms = 0;
        }
        state.leads
    }

    /// Whether this member still has the record of the leader.
    fn is_elected(&self, state: &PdState) -> bool {
        let leader = state.etcd.get(&self.key("leader"));
        leader.is_some_and(|leader| leader.value == self.own.encode_to_vec())
    }

    /// Gives out `count` IDs and returns the last one. `None` if they cannot be reserved.
    fn ids(&self, count: u64) -> Option<u64> {
        let mut state = self.state();
        if !state.leads {
            return None;
        }
        if state.ids.1 - state.ids.0 < count {
            let end = state.ids.1 + ID_WINDOW.max(count);
            if !self.is_elected(&state) {
                return None;
            }
            state.etcd.put(self.key("alloc_id"), bytes_of(end), 0);
            state.ids.1 = end;
        }
        state.ids.0 += count;
        Some(state.ids.0)
    }

    /// Gives out `count` timestamps and returns the last one. `None` if this member does not lead, or no
    /// longer.
    fn timestamps(&self, count: u64) -> Option<pdpb::Timestamp> {
        let mut state = self.state();
        if !state.leads {
            return None;
        }
        let now_ms = (SystemTime::now() - state.clock_behind)
            .duration_since(UNIX_EPOCH)
            .map_or(0, |now| now.as_millis() as u64);
        let (mut physical, mut logical) = state.timestamp;
        if now_ms > physical {
            (physical, logical) = (now_ms, 0);
        }
        if state.reserved_ms <= physical + 1 {
            let reserved_ms = physical + TIMESTAMP_WINDOW_MS;
            state.etcd.put(self.key("timestamp"), bytes_of(reserved_ms * 1_000_000), 0);
            state.reserved_ms = reserved_ms;
        }
        state.timestamp = (physical, logical + count);
        Some(pdpb::Timestamp {
            physical: i64::try_from(physical).ok()?,
            logical: i64::try_from(logical + count).ok()?,
            ..Default::default()
        })
    }

    /// Remembers a Region. It replaces those that it overlaps, unless one of them is newer.
    fn take_region(&self, heartbeat: pdpb::RegionHeartbeatRequest) {
        let Some(region) = &heartbeat.region else { return };
        let mut state = self.state();
        let overlaps = |other: &metapb::Region| {
            (region.end_key.is_empty() || other.start_key < region.end_key)
                && (other.end_key.is_empty() || region.start_key < other.end_key)
        };
        let epoch = |region: &metapb::Region| {
            let epoch = region.region_epoch.unwrap_or_default();
            (epoch.version, epoch.conf_ver)
        };
        let others = state.regions.values().filter_map(|known| known.region.as_ref());
        let others: Vec<_> = others.filter(|other| overlaps(other)).cloned().collect();
        if others.iter().any(|other| epoch(other) > epoch(region)) {
            return;
        }
        for other in others {
            state.regions.remove(&other.start_key);
        }
        state.regions.insert(region.start_key.clone(), heartbeat);
    }
}

fn bytes_of(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn number(bytes: &[u8]) -> u64 {
    bytes.try_into().map_or(0, u64::from_be_bytes)
}
