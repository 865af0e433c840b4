//! The TOML file. Its sections and keys have TiKV's names. An unknown key is an error that names the key.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use serde::Deserialize;
use tls::{Settings, Tls, TlsFile};

use super::readable::{ReadableDuration, ReadableSize};
use super::{ConfigError, StoreConfig, Tuning};
use crate::roles::Roles;
use proto::metapb::StoreLabel;

/// Default size of a bucket, as in TiKV.
const BUCKET_BYTES: u64 = 50 << 20;

/// The content of a file. Keys that it lacks leave the defaults unchanged.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct FileConfig {
    pub pd: Pd,
    /// The store of a node with only one.
    pub server: Server,
    pub storage: Storage,
    /// When Regions are split.
    pub coprocessor: Coprocessor,
    pub raftstore: Raftstore,
    pub security: Security,
    /// The stores of a node with several. They replace `server` and `storage`.
    pub store: Vec<StoreSection>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Pd {
    pub endpoints: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Server {
    pub addr: Option<String>,
    /// Address that other stores and clients connect to.
    pub advertise_addr: Option<String>,
    pub status_addr: Option<String>,
    /// Location labels, by which PD places replicas.
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Storage {
    pub data_dir: Option<PathBuf>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct StoreSection {
    pub addr: String,
    /// Address that other stores and clients connect to.
    pub advertise_addr: Option<String>,
    pub status_addr: Option<String>,
    pub data_dir: PathBuf,
    /// Location labels, by which PD places replicas.
    pub labels: BTreeMap<String, String>,
    /// Most bytes that the store may use.
    pub capacity: Option<ReadableSize>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Coprocessor {
    pub region_split_size: Option<ReadableSize>,
    /// A Region of this size is split. Default: 1.5 times `region-split-size`.
    pub region_max_size: Option<ReadableSize>,
    /// Number of keys of each part after a split.
    pub region_split_keys: Option<u64>,
    /// A Region with this many keys is split. Default: 1.5 times `region-split-keys`.
    pub region_max_keys: Option<u64>,
    /// Whether the reads and writes of the parts of a Region are reported to PD.
    pub enable_region_bucket: Option<bool>,
    /// Size of these parts. Default: 50 MiB.
    pub region_bucket_size: Option<ReadableSize>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Raftstore {
    /// Most bytes that each store may use, unless its `[[store]]` section says otherwise.
    pub capacity: Option<ReadableSize>,
    /// Interval between two regular heartbeats of a Region.
    pub pd_heartbeat_tick_interval: Option<ReadableDuration>,
    /// Whether idle Regions skip regular heartbeats.
    pub hibernate_regions: Option<bool>,
    pub pd_store_heartbeat_tick_interval: Option<ReadableDuration>,
    /// Interval between two checks for Regions that are too large.
    pub split_region_check_tick_interval: Option<ReadableDuration>,
    pub report_region_buckets_tick_interval: Option<ReadableDuration>,
    /// A peer that is silent for this long is reported as down.
    pub max_peer_down_duration: Option<ReadableDuration>,
    /// A peer that has no leader for this long asks PD whether it still belongs to its Region.
    pub peer_stale_state_check_interval: Option<ReadableDuration>,
    pub raft_base_tick_interval: Option<ReadableDuration>,
    pub raft_heartbeat_ticks: Option<usize>,
    pub raft_election_timeout_ticks: Option<usize>,
    /// Number of applied log entries kept for slow followers.
    pub raft_log_gc_count_limit: Option<u64>,
}

/// TLS for all connections of the node: from clients, to PD, and between stores.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Security {
    pub ca_path: PathBuf,
    pub cert_path: PathBuf,
    pub key_path: PathBuf,
    /// Common names of clients and stores that may connect. Without any, all with a certificate may.
    pub cert_allowed_cn: Vec<String>,
    /// Also accept and use plain text, while the cluster moves to TLS or back.
    pub allow_plain_text: bool,
    /// Clients that may do more than others. Without any, all may.
    pub roles: Roles,
}

impl Security {
    /// Reads the files. Without them, there is no TLS.
    pub fn tls(&self) -> Result<Tls, ConfigError> {
        let settings = Settings {
            ca: self.ca_path.clone(),
            cert: self.cert_path.clone(),
            key: self.key_path.clone(),
            allowed_names: self.cert_allowed_cn.clone(),
            allow_plain_text: self.allow_plain_text,
        };
        Tls::server(settings).map_err(|error| {
            let key = match error.file() {
                TlsFile::Ca => "ca-path",
                TlsFile::Cert => "cert-path",
                TlsFile::Key => "key-path",
            };
            ConfigError(format!("security.{key}: {error}"))
        })
    }

    /// The roles of clients. The stores must have one, because they send each other Raft messages.
    pub fn roles(&self, tls: &Tls) -> Result<Arc<Roles>, ConfigError> {
        let own = tls.own_name().unwrap_or_default();
        if self.roles.is_given() && !tls.is_on() {
            let text = "security.roles: roles need TLS, because clients are identified by their certificates. Set \
                ca-path, cert-path and key-path";
            return Err(ConfigError(text.into()));
        }
        if self.roles.is_given() && !self.roles.store.contains(&own) {
            return Err(ConfigError(format!(
                "security.roles.store: the list needs the common names of all stores' certificates, and this store's {own:?} \
                 is missing"
            )));
        }
        if self.roles.is_given() {
            tls.keep_own_name_within("security.roles.store", &self.roles.store);
        }
        Ok(Arc::new(self.roles.clone()))
    }
}

impl FileConfig {
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        toml::from_str(text).map_err(|error| ConfigError(error.to_string().trim_end().to_owned()))
    }

    /// The stores of the `[[store]]` sections, or the one of `server` and `storage`. Flags or defaults can
    /// complete it.
    pub fn stores(&self) -> Result<Vec<StoreConfig>, ConfigError> {
        let capacity = self.raftstore.capacity.map_or(0, |size| size.0);
        if !self.store.is_empty() {
            if self.server.addr.is_some() || self.storage.data_dir.is_some() {
                let text =
                    "store: use either [[store]] sections or server.addr and storage.data-dir, not both";
                return Err(ConfigError(text.into()));
            }
            return Ok(self.store.iter().map(|store| store.config(capacity)).collect());
        }
        if self.server == Server::default() && self.storage == Storage::default() {
            return Ok(Vec::new());
        }
        let one = StoreSection {
            addr: self.server.addr.clone().unwrap_or_default(),
            advertise_addr: self.server.advertise_addr.clone(),
            status_addr: self.server.status_addr.clone(),
            data_dir: self.storage.data_dir.clone().unwrap_or_default(),
            labels: self.server.labels.clone(),
            capacity: None,
        };
        Ok(vec![one.config(capacity)])
    }

    /// Overwrites the values in `tuning` for which the file has a key.
    pub fn tune(&self, tuning: &mut Tuning) {
        let t = &mut tuning.thresholds;
        if let Some(size) = self.coprocessor.region_split_size {
            (t.split_bytes, t.max_bytes) = (size.0, size.0.saturating_add(size.0 / 2));
        }
        if let Some(keys) = self.coprocessor.region_split_keys {
            (t.split_keys, t.max_keys) = (keys, keys.saturating_add(keys / 2));
        }
        set(&mut t.max_bytes, self.coprocessor.region_max_size.map(|size| size.0));
        set(&mut t.max_keys, self.coprocessor.region_max_keys);
        if let Some(is_on) = self.coprocessor.enable_region_bucket {
            let size = self.coprocessor.region_bucket_size.map_or(BUCKET_BYTES, |size| size.0);
            tuning.bucket_bytes = is_on.then_some(size);
        }
        let from = &self.raftstore;
        set(&mut tuning.bucket_report, from.report_region_buckets_tick_interval.map(|span| span.0));
        set(&mut tuning.region_heartbeat, from.pd_heartbeat_tick_interval.map(|span| span.0));
        set(&mut tuning.hibernate_regions, from.hibernate_regions);
        set(&mut tuning.store_heartbeat, from.pd_store_heartbeat_tick_interval.map(|span| span.0));
        set(&mut tuning.split_check, from.split_region_check_tick_interval.map(|span| span.0));
        set(&mut tuning.max_peer_down, from.max_peer_down_duration.map(|span| span.0));
        set(&mut tuning.stale_peer, from.peer_stale_state_check_interval.map(|span| span.0));
        set(&mut tuning.tick, from.raft_base_tick_interval.map(|span| span.0));
        set(&mut tuning.heartbeat_ticks, from.raft_heartbeat_ticks);
        set(&mut tuning.election_ticks, from.raft_election_timeout_ticks);
        set(&mut tuning.log_keep, from.raft_log_gc_count_limit);
    }
}

impl StoreSection {
    fn config(&self, capacity_bytes: u64) -> StoreConfig {
        let label = |(key, value): (&String, &String)| StoreLabel { key: key.clone(), value: value.clone() };
        StoreConfig {
            addr: self.addr.clone(),
            advertise_addr: self.advertise_addr.clone().unwrap_or_else(|| self.addr.clone()),
            status_addr: self.status_addr.clone().unwrap_or_default(),
            data_dir: self.data_dir.clone(),
            labels: self.labels.iter().map(label).collect(),
            capacity_bytes: self.capacity.map_or(capacity_bytes, |size| size.0),
        }
    }
}

fn set<T>(to: &mut T, given: Option<T>) {
    if let Some(value) = given {
        *to = value;
    }
}
