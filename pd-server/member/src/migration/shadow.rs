//! Reads the cluster of a running tikv/pd for a shadow (`--shadow`), and knows how old the data is. Nothing
//! here writes to that tikv/pd or asks it for a timestamp.
//!
//! A shadow is a group of one member in a temporary directory. It starts from tikv/pd's records like a
//! takeover, but without the fence, and `pd-cluster` then keeps its copy up to date.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use formats::ShadowState;
use parking_lot::Mutex;
use pd_client::old_group::{Checklist, OldGroup, settings_obstacle};
use pd_kv::keys::Keys;
use pd_kv::redaction::user_data;
use pd_kv::wall_clock::now_ms;
use pd_records::config::{Config, ServerUrl};
use prost::Message;
use proto::metapb::Store;
use proto::pdpb::StoreStats;
use scheduler::{PeerRole, RegionReport};
use tls::Tls;
use tracing::{info, warn};

use super::inheritance::Inheritance;
pub use super::old_http::RegionPages;
use super::{encryption, old_http};
use crate::region_sync::Regions;
use crate::{StartError, Waiting};

/// After a long read, the shadow pauses this many times as long as the read took. So each kind of read
/// occupies tikv/pd for at most 2 % of the time, and a busy tikv/pd is asked less often.
pub const REST: u32 = 50;
/// Heartbeats age for this long after they were read, and then keep their age. Otherwise all stores would
/// look dead while only tikv/pd is out of reach.
const AGEING_MAX: Duration = Duration::from_secs(5);

/// The parts of the cluster, each of which is read at its own pace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Records,
    Heartbeats,
    Regions,
}

pub struct Shadow {
    url: String,
    tls: Tls,
    cluster_id: u64,
    known: Mutex<Known>,
}

struct Known {
    /// The connection to the old leader, until a read fails.
    leader: Option<(String, OldGroup)>,
    /// The client URLs of all old members, so that the shadow outlives the one that it was started with.
    urls: Vec<String>,
    /// The records as they are in the shadow's own state.
    records: Arc<BTreeMap<Bytes, Bytes>>,
    obstacles: Vec<String>,
    checklist: Checklist,
    /// By store ID, each with its time in nanoseconds since 1970.
    heartbeats: BTreeMap<u64, (i64, StoreStats)>,
    heartbeats_read: Instant,
    /// For each [`Part`], when its last complete read began, and the error of a later one.
    reads: [(u64, Option<String>); 3],
}

impl Shadow {
    /// Reads the cluster for the first time. Its Regions go to `regions`.
    pub(crate) async fn start(
        url: &ServerUrl,
        config: &Config,
        regions: &Arc<Regions>,
        waiting: &Waiting,
    ) -> Result<(Self, Inheritance), StartError> {
        let failed = |reason: String| StartError::Shadow { url: url.to_string(), reason };
        let old = OldGroup::connect_with_tls(&url.to_string(), config.tls.clone()).await;
        let old = old.map_err(|error| failed(error.to_string()))?;
        encryption::check(&old, config).await.map_err(failed)?;
        let (tls, cluster_id) = (config.tls.clone(), old.cluster_id());
        let known = Known {
            leader: None,
            urls: Vec::new(),
            records: Arc::default(),
            obstacles: Vec::new(),
            checklist: Checklist::default(),
            heartbeats: BTreeMap::new(),
            heartbeats_read: Instant::now(),
            reads: std::array::from_fn(|_| (now_ms(), None)),
        };
        let shadow = Self { url: url.to_string(), tls, cluster_id, known: Mutex::new(known) };
        let inheritance = shadow.read_records().await.map_err(failed)?;
        if !inheritance.records.contains_key(&Keys::new(cluster_id).cluster()) {
            return Err(failed("its cluster is empty, because no store has started yet".to_owned()));
        }
        waiting.set("reading the Regions of tikv/pd", std::iter::empty());
        info!(%url, cluster_id, "reading the Regions of tikv/pd, with pauses that spare it");
        let pages = shadow.region_pages().await.map_err(failed)?;
        let regions = old_http::regions(pages, regions, assume_leader).await.map_err(failed)?;
        shadow.read_heartbeats().await.map_err(failed)?;
        info!(regions, "the shadow has read the cluster");
        shadow.set_copied(inheritance.records.clone());
        Ok((shadow, inheritance))
    }

    pub fn state(&self) -> ShadowState {
        let reads = &self.known.lock().reads;
        ShadowState {
            of: self.url.clone(),
            read_ms: reads.iter().map(|(began_ms, _)| *began_ms).min().unwrap_or(0),
            error: reads.iter().find_map(|(_, error)| error.clone()),
        }
    }

    /// Why the cluster cannot be taken over, judged by the records that were read last.
    pub fn obstacles(&self) -> Vec<String> {
        self.known.lock().obstacles.clone()
    }

    /// What a switch would not carry over, judged by the same records.
    pub fn checklist(&self) -> Checklist {
        self.known.lock().checklist.clone()
    }

    /// The records that the shadow has written to its own state.
    pub fn copied(&self) -> Arc<BTreeMap<Bytes, Bytes>> {
        Arc::clone(&self.known.lock().records)
    }

    pub fn set_copied(&self, records: BTreeMap<Bytes, Bytes>) {
        self.known.lock().records = Arc::new(records);
    }

    /// Notes how a read ended that began at `began_ms`. After a failure, the next read looks for the leader
    /// again.
    pub fn note(&self, part: Part, began_ms: u64, result: Result<(), String>) {
        let mut known = self.known.lock();
        let has_failed = |known: &Known| known.reads.iter().any(|(_, error)| error.is_some());
        let had_failed = has_failed(&known);
        match result {
            Ok(()) => known.reads[part as usize] = (began_ms, None),
            Err(error) => {
                if !had_failed {
                    warn!(error, "the shadow cannot read tikv/pd, and keeps showing the last data");
                }
                (known.reads[part as usize].1, known.leader) = (Some(error), None);
            }
        }
        if had_failed && !has_failed(&known) {
            info!("the shadow can read tikv/pd again");
        }
    }

    /// Reads what a takeover would copy, without the times that change although the cluster does not.
    pub async fn read_records(&self) -> Result<Inheritance, String> {
        let (_, old) = self.leader().await?;
        let (records, oversized) = old.records_that_fit().await.map_err(|error| error.to_string())?;
        let oversized = oversized.map(|which| format!("a record is too large: {}", user_data(&which)));
        let settings = old_http::settings(&self.tls, old.url()).await?;
        let obstacles = [old.obstacle(&records).await, oversized, settings_obstacle(&settings)];
        let checklist = old.checklist(&records, &settings).await;
        let mut inheritance = Inheritance::of(records.into_iter())?;
        self.check_id(inheritance.cluster_id)?;
        self.known.lock().obstacles = obstacles.into_iter().flatten().collect();
        self.known.lock().checklist = checklist;
        let keys = Keys::new(self.cluster_id);
        inheritance.records.remove(&keys.timestamp());
        for (_, record) in inheritance.records.range_mut(keys.stores()..keys.stores_end()) {
            // A damaged record is reported where it is read.
            if let Ok(store) = Store::decode(record.clone()) {
                *record = Store { last_heartbeat: 0, ..store }.encode_to_vec().into();
            }
        }
        Ok(inheritance)
    }

    pub async fn read_heartbeats(&self) -> Result<(), String> {
        let stores = self.leader().await?.1.stores().await.map_err(|error| error.to_string())?;
        let mut known = self.known.lock();
        let mut before = std::mem::take(&mut known.heartbeats);
        for (store, stats) in stores {
            // A new leader of tikv/pd starts with times that are minutes old, and without the rest of the
            // heartbeat.
            let newer = before.remove(&store.id).filter(|(at_ns, _)| *at_ns >= store.last_heartbeat);
            known.heartbeats.insert(store.id, newer.unwrap_or((store.last_heartbeat, stats)));
        }
        known.heartbeats_read = Instant::now();
        Ok(())
    }

    /// The last heartbeat of each store that has sent one, with its time in nanoseconds since 1970.
    pub fn heartbeats(&self) -> Vec<(i64, StoreStats)> {
        let known = self.known.lock();
        let frozen = known.heartbeats_read.elapsed().saturating_sub(AGEING_MAX);
        let frozen_ns = i64::try_from(frozen.as_nanos()).unwrap_or(0);
        let sent = known.heartbeats.values().filter(|(at_ns, _)| *at_ns > 0);
        sent.map(|(at_ns, stats)| (at_ns.saturating_add(frozen_ns), stats.clone())).collect()
    }

    pub async fn region_pages(&self) -> Result<RegionPages, String> {
        Ok(RegionPages::new(&self.tls, self.leader().await?.0, REST))
    }

    async fn leader(&self) -> Result<(String, OldGroup), String> {
        let urls = {
            let known = self.known.lock();
            if let Some(leader) = &known.leader {
                return Ok(leader.clone());
            }
            known.urls.clone()
        };
        let mut found = self.leader_by(&self.url).await;
        for url in urls.iter().filter(|url| **url != self.url) {
            if let Err(first_error) = found {
                found = self.leader_by(url).await.map_err(|_| first_error);
            }
        }
        let (url, old) = found?;
        let mut known = self.known.lock();
        known.urls = old.members().iter().flat_map(|member| member.client_urls.clone()).collect();
        Ok(known.leader.insert((url, old)).clone())
    }

    /// Asks the member at `url` for its leader, and connects to that.
    async fn leader_by(&self, url: &str) -> Result<(String, OldGroup), String> {
        let connect = async |url: &str| {
            let old =
                OldGroup::connect_with_tls(url, self.tls.clone()).await.map_err(|error| error.to_string())?;
            self.check_id(old.cluster_id()).map(|()| old)
        };
        let member = connect(url).await?;
        let leader = member.leader_url().ok_or_else(|| format!("{url} knows no leader"))?;
        Ok((leader.to_owned(), connect(leader).await?))
    }

    fn check_id(&self, found: u64) -> Result<(), String> {
        match found == self.cluster_id {
            true => Ok(()),
            false => {
                Err(format!("it now has cluster {found} instead of {}; restart the shadow", self.cluster_id))
            }
        }
    }
}

/// After a restart, tikv/pd knows no leader of a Region until that reports, and one without a quorum never
/// does. The planner would drop such a Region, and so hide the outage. Later passes need no guess, because
/// the planner keeps what it knows.
fn assume_leader(report: &mut RegionReport) {
    if report.leader.id.0 == 0 {
        let voter = report.meta.peers.iter().find(|peer| peer.role != PeerRole::Learner);
        report.leader = voter.copied().unwrap_or(report.leader);
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{Peer, PeerId, RegionId, RegionIndex, RegionMeta, StoreId, Time};

    use super::*;

    /// `pd-ctl` cannot use the server's catalog, so the checklist has a list of its own.
    #[test]
    fn the_checklist_names_each_ignored_setting_of_the_cluster() {
        use pd_client::old_group::settings_without_effect;
        use pd_records::config::{catalog, default_document};

        let defaults = serde_json::json!(default_document());
        assert_eq!(settings_without_effect(&defaults), Vec::<String>::new());
        for (section, settings) in defaults.as_object().unwrap() {
            for key in settings.as_object().into_iter().flat_map(serde_json::Map::keys) {
                let name = format!("{section}.{key}");
                let Some(setting) = catalog::named(&name).filter(|it| it.is_replicated) else { continue };
                let mut changed = defaults.clone();
                changed[section][key] = "changed".into();
                let is_ignored = format!("{:?}", setting.effect) == "NotYet";
                assert_eq!(settings_without_effect(&changed).len(), usize::from(is_ignored), "{name}");
            }
        }
    }

    #[test]
    fn a_region_whose_leader_tikv_pd_does_not_know_is_kept() {
        let peers = [Peer::learner(PeerId(2), StoreId(1)), Peer::voter(PeerId(3), StoreId(4))];
        let meta =
            RegionMeta { id: RegionId(1), peers: peers.into_iter().collect(), ..RegionMeta::default() };
        let mut report = RegionReport { meta, ..RegionReport::default() };
        assert!(RegionIndex::default().put(Time(0), &report).is_err());
        assume_leader(&mut report);
        assert!(RegionIndex::default().put(Time(0), &report).is_ok() && report.leader == peers[1]);
    }
}
