//! The simulated cluster for heartbeats and lookups. Each Region has three peers, on neighbouring stores.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::{RegionHeartbeatRequest, RequestHeader, TimeInterval};
use testkit::cluster::ports;

const FIRST_REGION: u64 = 1_000_000;
const FIRST_PEER: u64 = 100_000_000;
const REPLICAS: u64 = 3;
const VERSION: u64 = 10;
const SIZE_BYTES: u64 = 96 << 20;

#[derive(Clone, Copy, Debug)]
pub struct ClusterSize {
    /// Number of Regions. Together they cover the whole key space.
    pub regions: u64,
    /// Stores that hold Regions. Their IDs start at 1.
    pub stores: u64,
    /// Additional stores without Regions, so that PD has something to balance.
    pub empty_stores: u64,
}

impl ClusterSize {
    /// Returns by how much the targets of some figures are raised. They are for 1 million Regions, and the
    /// work for them may grow with their number, but not faster.
    pub fn scale(&self) -> f64 {
        (self.regions as f64 / 1e6).max(1.0)
    }

    /// Returns the start key of Region number `i`. It is empty for the first Region, and for `i == regions`
    /// as the end of the last.
    pub fn key(&self, i: u64) -> Bytes {
        if i == 0 || i == self.regions { Bytes::new() } else { format!("t{i:019}").into() }
    }

    pub fn id(&self, i: u64) -> u64 {
        FIRST_REGION + i
    }

    pub fn store(&self, id: u64) -> Result<Store> {
        Ok(Store {
            id,
            address: ports::store_address(2 * id)?,
            status_address: ports::store_address(2 * id + 1)?,
            version: "8.5.0".into(),
            start_timestamp: 1,
            ..Default::default()
        })
    }

    /// Returns Region number `i` with its version raised by `change`.
    pub fn region(&self, i: u64, change: u64) -> Region {
        Region { start_key: self.key(i), end_key: self.key(i + 1), ..self.region_without_keys(i, change) }
    }

    pub fn region_without_keys(&self, i: u64, change: u64) -> Region {
        Region {
            id: self.id(i),
            region_epoch: Some(RegionEpoch { conf_ver: REPLICAS, version: VERSION + change }),
            peers: (0..REPLICAS)
                .map(|k| Peer {
                    id: FIRST_PEER + i * REPLICAS + k,
                    store_id: (i + k) % self.stores + 1,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        }
    }

    /// Returns a heartbeat of Region number `i`. Its counters differ from round to round.
    pub fn heartbeat(
        &self,
        header: Option<RequestHeader>,
        i: u64,
        round: u64,
        change: u64,
    ) -> RegionHeartbeatRequest {
        RegionHeartbeatRequest { header, ..Self::heartbeat_of(self.region(i, change), round) }
    }

    pub fn heartbeat_of(region: Region, round: u64) -> RegionHeartbeatRequest {
        let (i, now) = (region.id - FIRST_REGION, now_s());
        RegionHeartbeatRequest {
            leader: region.peers.first().copied(),
            region: Some(region),
            bytes_written: 100 + (i + round) % 50,
            bytes_read: 1_000 + (i * 7 + round) % 500,
            keys_written: 10,
            keys_read: 100,
            approximate_size: SIZE_BYTES,
            approximate_keys: 900_000,
            interval: Some(TimeInterval { start_timestamp: now - 60, end_timestamp: now }),
            term: 6,
            ..Default::default()
        }
    }
}

pub fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs())
}
