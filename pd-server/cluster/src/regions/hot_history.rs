//! The history of hot Regions. The leader writes it to files of its own, because most of it is never read:
//! memory would cost more, and the replicated state would store it on every member. So each member has the
//! history only for the time in which it led.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use disk::Cipher;
use pd_kv::data_dir::HOT_HISTORY;
use pd_kv::wall_clock;
use pd_process::logging::RotatingFile;
use pd_records::config::{ReplicatedConfig, Rotation};
use scheduler::{HotPeer, LoadKind, RegionView};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::LeaderSessions;

/// Size of a file, and number of older ones. Together they hold the usual 7 days of three stores with 64 hot
/// Regions each.
const ROTATION: Rotation = Rotation { bytes_max: 16 << 20, age_max: None, files_max: Some(7) };
/// Shortest time between two records of a Region.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// The history that this member has recorded. Cheap to clone.
#[derive(Clone)]
pub struct HotHistory(Option<Arc<RotatingFile>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum HotRegionType {
    Read,
    Write,
}

/// A replica of a hot Region at one moment. The file has one record per line, in the form of tikv/pd's
/// responses. Rates are per second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotRegionRecord {
    /// In ms since 1970.
    update_time: i64,
    region_id: u64,
    peer_id: u64,
    store_id: u64,
    is_leader: bool,
    is_learner: bool,
    hot_region_type: HotRegionType,
    hot_degree: u64,
    flow_bytes: u64,
    flow_cpu: u64,
    key_rate: u64,
    query_rate: u64,
    start_key: String,
    end_key: String,
}

/// The wanted records, as in a request. An empty list allows all values.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct HistoryFilter {
    /// In ms since 1970.
    start_time: i64,
    end_time: i64,
    region_ids: Vec<u64>,
    store_ids: Vec<u64>,
    peer_ids: Vec<u64>,
    is_learners: Vec<bool>,
    is_leaders: Vec<bool>,
    #[serde(deserialize_with = "types")]
    hot_region_type: Vec<HotRegionType>,
}

/// Reads types in any letter case.
fn types<'de, D: Deserializer<'de>>(reader: D) -> Result<Vec<HotRegionType>, D::Error> {
    const TYPES: [(&str, HotRegionType); 2] =
        [("read", HotRegionType::Read), ("write", HotRegionType::Write)];
    let find = |typed: &String| {
        let found = input::choose(typed, &TYPES);
        found.ok_or_else(|| D::Error::custom(format!("hot_region_type: {typed:?} is neither read nor write")))
    };
    Vec::<String>::deserialize(reader)?.iter().map(find).collect()
}

impl HistoryFilter {
    fn accepts(&self, record: &HotRegionRecord) -> bool {
        fn allows<T: PartialEq>(values: &[T], value: &T) -> bool {
            values.is_empty() || values.contains(value)
        }
        (self.start_time..=self.end_time).contains(&record.update_time)
            && allows(&self.region_ids, &record.region_id)
            && allows(&self.store_ids, &record.store_id)
            && allows(&self.peer_ids, &record.peer_id)
            && allows(&self.is_learners, &record.is_learner)
            && allows(&self.is_leaders, &record.is_leader)
            && allows(&self.hot_region_type, &record.hot_region_type)
    }
}

impl HotRegionRecord {
    /// `None` if the replica has just moved away.
    fn new(peer: &HotPeer, region: &RegionView, kind: LoadKind, now_ms: i64) -> Option<Self> {
        let whole = |rate: f64| rate.round() as u64;
        Some(Self {
            update_time: now_ms,
            region_id: peer.region.0,
            peer_id: region.meta.peer_on(peer.store)?.id.0,
            store_id: peer.store.0,
            is_leader: peer.is_leader,
            is_learner: peer.is_learner,
            hot_region_type: match kind {
                LoadKind::Read => HotRegionType::Read,
                LoadKind::Write => HotRegionType::Write,
            },
            hot_degree: peer.reports,
            flow_bytes: whole(peer.load.bytes),
            flow_cpu: whole(peer.load.cpu_percent),
            key_rate: whole(peer.load.keys),
            query_rate: whole(peer.load.queries),
            start_key: hex::encode_upper(&region.meta.start_key),
            end_key: hex::encode_upper(&region.meta.end_key),
        })
    }
}

impl HotHistory {
    /// Opens the files in a data directory. If that fails, the member logs it and serves without them.
    pub fn open(directory: &Path, cipher: &Cipher) -> Self {
        let file =
            RotatingFile::open(&directory.join(HOT_HISTORY), ROTATION).map(|file| file.encrypted_by(cipher));
        Self(file.inspect_err(|error| warn!(%error, "cannot record hot Regions")).ok().map(Arc::new))
    }

    /// Blocks on the disk.
    fn write(&self, records: &[HotRegionRecord]) {
        let Some(mut file) = self.0.as_deref() else { return };
        for record in records {
            // A record has only texts and numbers, so this cannot fail.
            let Ok(line) = serde_json::to_string(record) else { continue };
            if let Err(error) = file.write_all((line + "\n").as_bytes()) {
                warn!(%error, "some hot Regions are missing from the history");
                return;
            }
        }
    }

    /// The wanted records of the last `days`, the oldest first. Only the size of the files limits their
    /// number. Blocks on the disk.
    pub fn read(&self, filter: &HistoryFilter, days: u64) -> Vec<HotRegionRecord> {
        let kept_ms = i64::try_from(days).unwrap_or(i64::MAX).saturating_mul(DAY_MS);
        let since = now_ms().saturating_sub(kept_ms);
        let lines = self.0.iter().flat_map(|file| file.lines());
        let records = lines.filter_map(|line| serde_json::from_str::<HotRegionRecord>(&line).ok());
        records.filter(|record| record.update_time >= since && filter.accepts(record)).collect()
    }
}

fn now_ms() -> i64 {
    wall_clock::now_ns() / 1_000_000
}

/// Records the hot Regions at intervals while this member leads.
pub async fn follow(
    history: HotHistory,
    sessions: LeaderSessions,
    replicated_config: ReplicatedConfig,
    stop: CancellationToken,
) {
    let (mut changes, mut last) = (replicated_config.changes(), Instant::now());
    loop {
        let interval = replicated_config.now().schedule.hot_regions_write_interval.0.max(INTERVAL_MIN);
        tokio::select! {
            () = stop.cancelled() => return,
            // The interval may have changed.
            changed = changes.changed() => if changed.is_err() { return },
            () = sleep(interval.saturating_sub(last.elapsed())) => {
                last = Instant::now();
                if replicated_config.now().schedule.hot_regions_reserved_days > 0 {
                    record(history.clone(), &sessions).await;
                }
            }
        }
    }
}

async fn record(history: HotHistory, sessions: &LeaderSessions) {
    let Some(cluster) = sessions.current().and_then(|session| session.cluster().ok()) else { return };
    let (mut records, now_ms) = (Vec::new(), now_ms());
    for kind in [LoadKind::Read, LoadKind::Write] {
        // This fails only at the end of the leader term.
        let Ok((stores, _)) = cluster.hot_stores(kind, BTreeSet::new()).await else { return };
        let peers = stores.iter().flat_map(|store| &store.peers);
        records.extend(peers.filter_map(|peer| {
            HotRegionRecord::new(peer, &cluster.regions().get_by_id(peer.region)?, kind, now_ms)
        }));
    }
    // The next records wait until these are written, so a disk that hangs blocks one thread at most.
    let _ = tokio::task::spawn_blocking(move || history.write(&records)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(region_id: u64, update_time: i64, hot_region_type: HotRegionType) -> HotRegionRecord {
        HotRegionRecord {
            update_time,
            region_id,
            peer_id: 5,
            store_id: 1,
            is_leader: true,
            is_learner: false,
            hot_region_type,
            hot_degree: 3,
            flow_bytes: 900,
            flow_cpu: 0,
            key_rate: 9,
            query_rate: 1,
            start_key: "61".into(),
            end_key: String::new(),
        }
    }

    #[test]
    fn the_history_has_what_was_recorded_and_is_wanted() {
        let directory = tempfile::tempdir().unwrap();
        let history = HotHistory::open(directory.path(), &Cipher::default());
        let now = now_ms();
        let (old, read) =
            (record(7, now - 2 * DAY_MS, HotRegionType::Read), record(7, now, HotRegionType::Read));
        let written = record(8, now, HotRegionType::Write);
        history.write(&[old.clone(), read.clone(), written.clone()]);
        let found = |filter: &str, days| {
            let filter = filter.replace("ALL", &format!(r#""start_time": 0, "end_time": {now}"#));
            history.read(&serde_json::from_str(&filter).unwrap(), days)
        };
        assert_eq!(found("{ALL}", 7), [old.clone(), read.clone(), written.clone()]);
        assert_eq!(found("{ALL}", 1), [read.clone(), written.clone()], "the first one is too old");
        assert_eq!(found(r#"{ALL, "region_ids": [7], "is_leaders": [true, false]}"#, 7), [old, read]);
        assert_eq!(found(r#"{ALL, "hot_region_type": ["Write"]}"#, 7), [written]);
        assert!(found(r#"{ALL, "is_learners": [true]}"#, 7).is_empty());
        assert!(found("{}", 7).is_empty(), "it ends in 1970");
    }

    /// TiDB shows no rows after an error, and cannot ask for parts.
    #[test]
    fn two_days_of_three_busy_stores_are_returned_completely() {
        const RECORDS: u64 = 2 * 144 * 3 * 64;
        let directory = tempfile::tempdir().unwrap();
        let (history, now) = (HotHistory::open(directory.path(), &Cipher::default()), now_ms());
        history.write(&Vec::from_iter((0..RECORDS).map(|id| record(id, now, HotRegionType::Write))));
        let filter = HistoryFilter { end_time: now, ..HistoryFilter::default() };
        assert_eq!(history.read(&filter, 7).len() as u64, RECORDS);
    }
}
