//! Combines the data of all stores, and creates the records with which a new PD group continues their
//! cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use api::ClusterKeys;
use input::key_text::Table;
use pd_client::Timestamp;
use prost::Message;
use proto::metapb::{self, NodeState, Peer, PeerRole};
use serde_json::json;

use super::store::{HeldRegion, StoreFacts};
use super::tiflash;

/// Every TiKV that responds to the calls of `store.rs` has at least this version. No call returns the real
/// one, and stores report it when they restart. A version that is too high would keep them out.
const VERSION_MIN: &str = "5.0.0";
/// Timestamps count as ahead of the clock beyond this difference, in ms. A smaller one is normal between the
/// clocks of two machines.
const AHEAD_MIN_MS: u64 = 5_000;
/// Time that the new group skips if the stores' timestamps are ahead of the clock, in ms. Only in that case
/// could the new group repeat timestamps of the old one.
const SKIPPED_MS: u64 = 60 * 60 * 1_000;
/// No cluster counts up to this ID: it takes 1,000 IDs per second for 35 years. A group that was restored
/// before has higher IDs, but the server derives those from the clock, and so continues above them.
pub const LAST_ID_MAX: u64 = 1 << 40;

/// The combined data of all stores that responded.
#[derive(Debug, Default)]
pub struct ClusterFacts {
    pub id: u64,
    /// The stores that responded, by their IDs.
    pub stores: BTreeMap<u64, RespondingStore>,
    /// The highest ID of a store, Region or peer.
    pub last_id: u64,
    /// The highest timestamp that a store has stored or seen. 0 if there is none.
    newest_timestamp: u64,
    regions: HashMap<u64, NewestRegion>,
}

#[derive(Debug)]
pub struct RespondingStore {
    pub address: String,
    pub regions: usize,
}

/// A Region as the store with its newest epoch knows it.
#[derive(Debug, Default)]
struct NewestRegion {
    /// Version, membership version and number of peers. A new peer may not know all others yet.
    epoch: (u64, u64, usize),
    peers: Vec<Peer>,
    table: Option<Table>,
}

impl ClusterFacts {
    /// Adds the data of one store. Fails if the store does not belong to the same cluster as the others.
    pub fn add(&mut self, facts: StoreFacts) -> Result<(), String> {
        let StoreFacts { address, cluster_id, id, newest_timestamp, regions } = facts;
        if let Some(other) = self.stores.values().next()
            && cluster_id != self.id
        {
            let (ours, other) = (self.id, &other.address);
            return Err(format!("{address} belongs to cluster {cluster_id}, but {other} to cluster {ours}"));
        }
        if let Some(same) = self.stores.get(&id) {
            return Err(format!("{} and {address} are both store {id}", same.address));
        }
        self.id = cluster_id;
        self.last_id = self.last_id.max(id);
        self.newest_timestamp = self.newest_timestamp.max(newest_timestamp);
        let present = regions.iter().filter(|held| !held.is_removed).count();
        regions.into_iter().for_each(|held| self.add_region(held));
        self.stores.insert(id, RespondingStore { address, regions: present });
        Ok(())
    }

    fn add_region(&mut self, held: HeldRegion) {
        let region = held.region;
        let ids = region.peers.iter().flat_map(|peer| [peer.id, peer.store_id]).chain([region.id]);
        self.last_id = ids.fold(self.last_id, u64::max);
        if held.is_removed {
            return;
        }
        let epoch = region.region_epoch.unwrap_or_default();
        let epoch = (epoch.version, epoch.conf_ver, region.peers.len());
        let known = self.regions.entry(region.id).or_default();
        if epoch >= known.epoch {
            *known = NewestRegion { epoch, table: Table::of(&region.start_key), peers: region.peers };
        }
    }

    pub fn regions(&self) -> usize {
        self.regions.len()
    }

    /// The stores that have replicas and did not respond, with the number of Regions that they have.
    pub fn missing(&self) -> BTreeMap<u64, u64> {
        let mut missing = BTreeMap::new();
        let peers = self.regions.values().flat_map(|region| &region.peers);
        for peer in peers.filter(|peer| !self.stores.contains_key(&peer.store_id)) {
            *missing.entry(peer.store_id).or_default() += 1;
        }
        missing
    }

    /// The missing stores that have only learners, and only of tables. TiFlash cannot be asked.
    pub fn tiflash(&self) -> BTreeSet<u64> {
        let mut stores: BTreeSet<u64> = self.missing().into_keys().collect();
        for region in self.regions.values() {
            for peer in
                region.peers.iter().filter(|it| it.role() != PeerRole::Learner || region.table.is_none())
            {
                stores.remove(&peer.store_id);
            }
        }
        stores
    }

    /// The most replicas that any Region of each table has on these stores.
    fn replicas_on(&self, stores: &BTreeSet<u64>) -> BTreeMap<Table, usize> {
        let mut tables = BTreeMap::new();
        for region in self.regions.values() {
            let count = region.peers.iter().filter(|peer| stores.contains(&peer.store_id)).count();
            if let Some(table) = region.table.filter(|_| count > 0) {
                let most = tables.entry(table).or_default();
                *most = count.max(*most);
            }
        }
        tables
    }

    /// The number of voters that most Regions have.
    pub fn replicas(&self) -> u64 {
        let is_voter = |peer: &&Peer| matches!(peer.role(), PeerRole::Voter | PeerRole::IncomingVoter);
        let mut regions: BTreeMap<u64, u64> = BTreeMap::new();
        for region in self.regions.values() {
            *regions.entry(region.peers.iter().filter(is_voter).count() as u64).or_default() += 1;
        }
        // If two numbers are equally frequent, this is the higher one, so that no replica is removed.
        regions.into_iter().max_by_key(|(_, regions)| *regions).map_or(1, |(voters, _)| voters.max(1))
    }

    /// Time of the highest timestamp, in ms since 1970.
    pub fn newest_ms(&self) -> u64 {
        self.newest_timestamp >> Timestamp::LOGICAL_BITS
    }

    /// How far the timestamps are ahead of the clock, in ms. `None` if they follow it.
    pub fn ahead_ms(&self, now_ms: u64) -> Option<u64> {
        Some(self.newest_ms().saturating_sub(now_ms)).filter(|ahead| *ahead > AHEAD_MIN_MS)
    }

    /// The records of the new group, in the order of their keys.
    pub fn records(&self, now_ms: u64) -> BTreeMap<String, Vec<u8>> {
        let (keys, replicas) = (ClusterKeys::new(self.id), self.replicas());
        let max_peer_count = u32::try_from(replicas).unwrap_or(u32::MAX);
        let cluster = metapb::Cluster { id: self.id, max_peer_count };
        let config = json!({
            "cluster-version": VERSION_MIN,
            // The stores do not know whether the cluster came from tikv/pd.
            "publish-web-page": "off",
            "replication": { "max-replicas": replicas },
        });
        let mut records = BTreeMap::from([
            (keys.cluster(), cluster.encode_to_vec()),
            (keys.config(), config.to_string().into_bytes()),
            (keys.alloc_id(), self.last_id.to_be_bytes().to_vec()),
            (keys.timestamp(), self.bound_ns(now_ms).to_be_bytes().to_vec()),
        ]);
        for (id, row) in &self.stores {
            records.insert(keys.store(*id), store_record(*id, &row.address, now_ms).encode_to_vec());
        }

        // TiFlash deletes the files in S3 of any write node that PD does not list.
        let tiflash = self.tiflash();
        for id in &tiflash {
            let labels = vec![metapb::StoreLabel { key: "engine".into(), value: "tiflash".into() }];
            records.insert(
                keys.store(*id),
                metapb::Store { labels, ..store_record(*id, "", now_ms) }.encode_to_vec(),
            );
        }
        records.extend(tiflash::rules(&keys, &self.replicas_on(&tiflash), replicas));
        records
    }

    /// The time above which the new group gives out timestamps, in ns since 1970.
    fn bound_ns(&self, now_ms: u64) -> u64 {
        let skipped_ms = self.ahead_ms(now_ms).map_or(0, |_| SKIPPED_MS);
        // Adds 1 ms for the logical timestamps within the newest millisecond, and 1 ms because metrics are
        // rounded.
        (self.newest_ms() + 2 + skipped_ms).saturating_mul(1_000_000)
    }
}

/// The records of a new group whose stores all wait for PD. They register again, and report the rest.
pub fn records_without_stores(cluster_id: u64) -> BTreeMap<String, Vec<u8>> {
    let keys = ClusterKeys::new(cluster_id);
    let cluster = metapb::Cluster { id: cluster_id, ..metapb::Cluster::default() };
    BTreeMap::from([
        (keys.cluster(), cluster.encode_to_vec()),
        (keys.alloc_id(), LAST_ID_MAX.to_be_bytes().to_vec()),
    ])
}

/// The record of a store that has just responded.
fn store_record(id: u64, address: &str, now_ms: u64) -> metapb::Store {
    metapb::Store {
        id,
        address: address.to_owned(),
        version: VERSION_MIN.to_owned(),
        node_state: NodeState::Serving.into(),
        last_heartbeat: i64::try_from(now_ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX),
        ..metapb::Store::default()
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Region, RegionEpoch};

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    /// A Region whose peers are on these stores. The ID of each peer is that of its store plus 100.
    fn region(id: u64, conf_ver: u64, stores: &[u64]) -> HeldRegion {
        let peer = |store: &u64| Peer { id: store + 100, store_id: *store, ..Peer::default() };
        let peers = stores.iter().map(peer).collect();
        let region_epoch = Some(RegionEpoch { conf_ver, version: 1 });
        HeldRegion { region: Region { id, region_epoch, peers, ..Region::default() }, is_removed: false }
    }

    fn store(id: u64, cluster_id: u64, regions: Vec<HeldRegion>) -> StoreFacts {
        StoreFacts { address: format!("store-{id}:20160"), cluster_id, id, newest_timestamp: 0, regions }
    }

    #[test]
    fn ids_come_from_all_peers_and_places_from_the_newest_epoch() {
        let mut cluster = ClusterFacts::default();
        // Region 10 has moved from store 9 to store 3, which store 1 has not learned yet.
        let removed = HeldRegion { is_removed: true, ..region(20, 9, &[700]) };
        cluster.add(store(1, 7, vec![region(10, 4, &[1, 2, 9]), removed])).unwrap();
        cluster.add(store(2, 7, vec![region(10, 5, &[1, 2, 3]), region(11, 1, &[2, 4])])).unwrap();
        assert_eq!((cluster.last_id, cluster.regions(), cluster.stores[&1].regions), (800, 2, 1));
        assert_eq!(cluster.missing(), BTreeMap::from([(3, 1), (4, 1)]));
        assert_eq!(cluster.replicas(), 3, "not 2, because that would remove replicas");
        let refused = cluster.add(store(5, 8, Vec::new())).unwrap_err();
        assert_eq!(refused, "store-5:20160 belongs to cluster 8, but store-1:20160 to cluster 7");
        let twice = StoreFacts { address: "other:1".into(), ..store(2, 7, Vec::new()) };
        assert_eq!(cluster.add(twice).unwrap_err(), "store-2:20160 and other:1 are both store 2");
    }

    #[test]
    fn a_missing_store_with_only_learners_keeps_its_record_and_its_rules() {
        let (mut cluster, mut held) = (ClusterFacts::default(), region(10, 4, &[1, 2, 9]));
        held.region.start_key = Table { keyspace: None, id: 80 }.rows_key().into();
        held.region.peers[2].set_role(PeerRole::Learner);
        cluster.add(store(1, 7, vec![held])).unwrap();
        let (records, keys) = (cluster.records(NOW_MS), ClusterKeys::new(7));
        assert!(records.contains_key(&keys.store(9)) && !records.contains_key(&keys.store(2)));
        let key = keys.under(&format!("rules/{}-{}", hex::encode("tiflash"), hex::encode("table-80-r")));
        let rule: serde_json::Value = serde_json::from_slice(&records[&key]).unwrap();
        assert_eq!(
            (&rule["count"], &rule["start_key"]),
            (&json!(1), &json!("7480000000000000ff505f720000000000fa"))
        );
    }

    #[test]
    fn timestamps_continue_above_those_of_the_stores() {
        let bound_ms = |newest_ms: u64| {
            let newest_timestamp = (newest_ms << Timestamp::LOGICAL_BITS) | 5;
            let cluster = ClusterFacts { newest_timestamp, ..ClusterFacts::default() };
            (cluster.bound_ns(NOW_MS) / 1_000_000, cluster.ahead_ms(NOW_MS))
        };
        assert_eq!(bound_ms(NOW_MS - 9), (NOW_MS - 7, None));
        assert_eq!(bound_ms(NOW_MS + AHEAD_MIN_MS), (NOW_MS + AHEAD_MIN_MS + 2, None));
        assert_eq!(bound_ms(NOW_MS + 60_000), (NOW_MS + 60_002 + SKIPPED_MS, Some(60_000)));
    }

    #[test]
    fn the_records_are_those_that_a_server_reads() {
        let mut cluster = ClusterFacts::default();
        cluster.add(store(1, 7, vec![region(10, 1, &[1])])).unwrap();
        let records = cluster.records(NOW_MS);
        let keys: Vec<&str> = records.keys().map(String::as_str).collect();
        let stored = "/pd/7/raft/s/00000000000000000001";
        assert_eq!(keys, ["/pd/7/alloc_id", "/pd/7/config", "/pd/7/raft", stored, "/pd/7/timestamp"]);
        assert_eq!(records["/pd/7/alloc_id"], 101_u64.to_be_bytes());
        let config =
            r#"{"cluster-version":"5.0.0","publish-web-page":"off","replication":{"max-replicas":1}}"#;
        assert_eq!(records["/pd/7/config"], config.as_bytes());
        let store = metapb::Store::decode(records[stored].as_slice()).unwrap();
        assert_eq!((store.id, store.address.as_str()), (1, "store-1:20160"));
        assert_eq!(store.node_state(), NodeState::Serving);
    }
}
