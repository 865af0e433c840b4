//! Configuration of a node. Flags override the TOML file, and the file overrides the defaults. Settings that
//! TiKV also has are named as in TiKV.

mod file;
mod flags;
mod readable;

use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::metapb::StoreLabel;
use tls::Tls;

use crate::region::Thresholds;
use crate::roles::Roles;

pub use file::FileConfig;
pub use flags::Flags;
pub use readable::{parse_duration, parse_size};

#[derive(Clone, Debug, PartialEq)]
pub struct NodeConfig {
    pub pd_endpoints: Vec<String>,
    /// At least one.
    pub stores: Vec<StoreConfig>,
    pub tuning: Tuning,
    pub tls: Tls,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreConfig {
    /// Listen address, `host:port`.
    pub addr: String,
    /// Address that other stores and clients connect to, `host:port`.
    pub advertise_addr: String,
    /// HTTP address, `host:port`. If empty, the store does not serve HTTP.
    pub status_addr: String,
    /// Created if it does not exist.
    pub data_dir: PathBuf,
    /// Location labels, by which PD places replicas.
    pub labels: Vec<StoreLabel>,
    /// Most bytes that the store may use. 0 means the whole disk.
    pub capacity_bytes: u64,
}

/// Settings that all stores of a node share.
#[derive(Clone, Debug, PartialEq)]
pub struct Tuning {
    pub thresholds: Thresholds,
    /// Interval between two checks for Regions that are too large.
    pub split_check: Duration,
    /// Size of the buckets whose traffic is reported to PD. None: no buckets.
    pub bucket_bytes: Option<u64>,
    /// Interval between two of these reports.
    pub bucket_report: Duration,
    pub store_heartbeat: Duration,
    /// Interval between two regular heartbeats of a Region.
    pub region_heartbeat: Duration,
    /// Whether idle Regions skip regular heartbeats. They then report only every 5 minutes.
    pub hibernate_regions: bool,
    /// A peer that is silent for this long is reported to PD as down.
    pub max_peer_down: Duration,
    /// A peer that has no leader for this long asks PD whether it still belongs to its Region.
    pub stale_peer: Duration,
    pub tick: Duration,
    /// Ticks between two heartbeats of a Raft leader.
    pub heartbeat_ticks: usize,
    pub election_ticks: usize,
    /// Number of applied log entries kept for slow followers.
    pub log_keep: u64,
    /// Whether the status address shows stored keys and values.
    pub shows_data: bool,
    /// The clients that may read that data, and those that may send Raft messages.
    pub roles: Arc<Roles>,
}

impl Default for Tuning {
    fn default() -> Self {
        let split_bytes = 256 << 20;
        let split_keys = 2_560_000;
        Self {
            thresholds: Thresholds {
                split_bytes,
                max_bytes: split_bytes / 2 * 3,
                split_keys,
                max_keys: split_keys / 2 * 3,
            },
            split_check: Duration::from_secs(1),
            bucket_bytes: None,
            bucket_report: Duration::from_secs(10),
            store_heartbeat: Duration::from_secs(10),
            region_heartbeat: Duration::from_secs(60),
            hibernate_regions: true,
            max_peer_down: Duration::from_secs(600),
            stale_peer: Duration::from_secs(10),
            tick: Duration::from_millis(100),
            heartbeat_ticks: 10,
            election_ticks: 50,
            log_keep: 1_000,
            shows_data: false,
            roles: Arc::default(),
        }
    }
}

/// An error in the flags or the file. The text names the key and says what is expected.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub String);

impl NodeConfig {
    /// Checks the addresses, and values that depend on each other.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.pd_endpoints.is_empty() {
            return Err(ConfigError("pd: no address was given; pass one such as --pd 127.0.0.1:2379".into()));
        }
        if self.stores.is_empty() {
            return Err(ConfigError(
                "no store is configured; pass --addr and --data-dir, or [[store]] sections".into(),
            ));
        }
        for (n, store) in self.stores.iter().enumerate() {
            for (name, address) in [("addr", &store.addr), ("advertise-addr", &store.advertise_addr)] {
                check_address(name, address)?;
            }
            check_reachable(store)?;
            if !store.status_addr.is_empty() {
                check_address("status-addr", &store.status_addr)?;
            }
            if store.data_dir.as_os_str().is_empty() {
                return Err(ConfigError(format!("data-dir: store {} has no data directory", store.addr)));
            }
            for other in &self.stores[..n] {
                if other.data_dir == store.data_dir {
                    let dir = store.data_dir.display();
                    return Err(ConfigError(format!("data-dir: {dir} is given to two stores")));
                }
                if other.addr == store.addr && !store.addr.ends_with(":0") {
                    return Err(ConfigError(format!("addr: {} is given to two stores", store.addr)));
                }
            }
        }
        self.tuning.validate()
    }
}

impl Tuning {
    fn validate(&self) -> Result<(), ConfigError> {
        let t = &self.thresholds;
        let positive = [
            ("coprocessor.region-split-size", t.split_bytes > 0),
            ("coprocessor.region-split-keys", t.split_keys > 0),
            ("coprocessor.region-bucket-size", self.bucket_bytes != Some(0)),
            ("raftstore.report-region-buckets-tick-interval", !self.bucket_report.is_zero()),
            ("raftstore.pd-store-heartbeat-tick-interval", !self.store_heartbeat.is_zero()),
            ("raftstore.pd-heartbeat-tick-interval", !self.region_heartbeat.is_zero()),
            ("raftstore.split-region-check-tick-interval", !self.split_check.is_zero()),
            ("raftstore.raft-base-tick-interval", !self.tick.is_zero()),
            ("raftstore.raft-heartbeat-ticks", self.heartbeat_ticks > 0),
        ];
        if let Some((name, _)) = positive.iter().find(|(_, ok)| !ok) {
            return Err(ConfigError(format!("{name}: must be above 0")));
        }
        if t.max_bytes < t.split_bytes || t.max_keys < t.split_keys {
            let text = "coprocessor.region-max-size, region-max-keys: must not be below region-split-size, region-split-keys";
            return Err(ConfigError(text.into()));
        }
        if self.election_ticks <= self.heartbeat_ticks {
            let text = "raftstore.raft-election-timeout-ticks: must be above raft-heartbeat-ticks";
            return Err(ConfigError(text.into()));
        }
        Ok(())
    }
}

fn check_address(name: &str, address: &str) -> Result<(), ConfigError> {
    let port =
        address.rsplit_once(':').filter(|(host, _)| is_host(host)).map(|(_, port)| port.parse::<u16>());
    match port {
        Some(Ok(_)) => Ok(()),
        Some(Err(_)) | None => Err(ConfigError(format!(
            "{name}: `{address}` is not an address; expected one such as 127.0.0.1:20160"
        ))),
    }
}

/// Whether this is a host name or an IP address. IPv6 addresses need brackets, and an empty host is a
/// wildcard.
fn is_host(host: &str) -> bool {
    if let Some(address) = host.strip_prefix('[') {
        return address.strip_suffix(']').is_some_and(|address| address.parse::<Ipv6Addr>().is_ok());
    }
    host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Rejects a wildcard as the advertised address, as TiKV does. If PD gave it out, stores and clients would
/// connect to their own machine.
fn check_reachable(store: &StoreConfig) -> Result<(), ConfigError> {
    let address = &store.advertise_addr;
    if tls::is_wildcard(address) {
        let setting = if *address == store.addr { "addr" } else { "advertise-addr" };
        return Err(ConfigError(format!(
            "{setting}: other hosts cannot connect to `{address}`; set advertise-addr to the address at \
             which others reach this store, for example 10.0.0.1:20160"
        )));
    }
    Ok(())
}
