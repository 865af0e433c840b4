//! A copy of a live cluster: the directory that `pd-ctl snapshot dump` writes.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use scheduler::{
    DumpedInput, Input, NodeState, Peer, PeerId, PeerRole, RegionEpoch, RegionId, RegionMeta, RegionReport,
    StoreId, StoreWeights, Weight,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use simulated_stores::{SimCluster, SimRegion};

/// Binary units as `pd-ctl store` prints them. `B` is last, because the others end with it.
const UNITS: [(&str, u32); 7] =
    [("EiB", 60), ("PiB", 50), ("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10), ("B", 0)];

#[derive(Deserialize)]
struct StoreList {
    stores: Vec<DumpedStore>,
}

#[derive(Deserialize)]
struct DumpedStore {
    store: DumpedStoreMeta,
    status: DumpedStatus,
}

#[derive(Deserialize)]
struct DumpedStoreMeta {
    id: u64,
    #[serde(default)]
    labels: Vec<DumpedLabel>,
    #[serde(default)]
    state_name: String,
}

#[derive(Deserialize)]
struct DumpedLabel {
    key: String,
    value: String,
}

#[derive(Deserialize)]
struct DumpedStatus {
    #[serde(default)]
    capacity: String,
    leader_weight: Option<f64>,
    region_weight: Option<f64>,
}

#[derive(Deserialize)]
struct RegionList {
    regions: Vec<DumpedRegion>,
}

#[derive(Deserialize)]
struct DumpedRegion {
    id: u64,
    #[serde(default)]
    start_key: String,
    #[serde(default)]
    end_key: String,
    epoch: DumpedEpoch,
    peers: Vec<DumpedPeer>,
    leader: Option<DumpedPeer>,
    #[serde(default)]
    approximate_size: u64,
    #[serde(default)]
    approximate_keys: u64,
}

#[derive(Deserialize)]
struct DumpedEpoch {
    #[serde(default)]
    conf_ver: u64,
    #[serde(default)]
    version: u64,
}

#[derive(Deserialize)]
struct DumpedPeer {
    id: u64,
    store_id: u64,
    #[serde(default)]
    role_name: String,
    #[serde(default)]
    is_witness: bool,
}

/// Adds the stores and Regions of the directory, and sets its rules and settings.
///
/// # Errors
///
/// Names the file or the Region that is wrong.
pub fn load(cluster: &mut SimCluster, directory: &Path) -> Result<()> {
    let StoreList { stores } = read(&directory.join("stores.json"))?;
    for DumpedStore { store, status } in stores {
        cluster.add_store(store.id);
        let labels: Vec<(&str, &str)> =
            store.labels.iter().map(|label| (label.key.as_str(), label.value.as_str())).collect();
        cluster.label(store.id, &labels);
        if let Some(known) = cluster.stores.get_mut(&StoreId(store.id)) {
            known.capacity_bytes = bytes(&status.capacity).unwrap_or(known.capacity_bytes);
        }
        let weight =
            |dumped: Option<f64>| Weight((dumped.unwrap_or(1.0) * Weight::default().0 as f64).round() as u64);
        let weights =
            StoreWeights { leader: weight(status.leader_weight), region: weight(status.region_weight) };
        cluster.send(Input::StoreWeights { store: StoreId(store.id), weights });
        if store.state_name == "Offline" {
            cluster.set_state(store.id, NodeState::Removing);
        }
    }
    let RegionList { regions } = read(&directory.join("regions.json"))?;
    for region in regions {
        let id = region.id;
        let report = report(region).with_context(|| format!("Region {id}"))?;
        let is_known = |peer: &Peer| cluster.stores.contains_key(&peer.store);
        ensure!(report.meta.peers.iter().all(is_known), "Region {id} is on a store that stores.json lacks");
        let highest = report.meta.peers.iter().map(|peer| peer.id.0).max().unwrap_or(0);
        cluster.next_id = cluster.next_id.max(highest).max(id);
        let heartbeat_at = cluster.now;
        let region = SimRegion { report, catching_up: BTreeMap::new(), sure_at: None, heartbeat_at };
        cluster.regions.insert(RegionId(id), region);
    }
    // The rules may cut Regions that the stores have not split yet.
    cluster.splits = true;
    // `pd-ctl store` and `pd-ctl region` print the other two files, also for tikv/pd.
    let settings = directory.join("planner.json");
    let lines: Vec<String> = if settings.exists() { read(&settings)? } else { Vec::new() };
    for line in lines {
        cluster.send(input(&line).with_context(|| settings.display().to_string())?);
    }
    Ok(())
}

fn input(line: &str) -> Result<Input> {
    let dumped: DumpedInput = serde_json::from_str(line)
        .context("cannot parse an input. Use the simulator of the version that wrote the dump")?;
    Ok(dumped.try_into()?)
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = fs::read(path).with_context(|| path.display().to_string())?;
    serde_json::from_slice(&text).with_context(|| path.display().to_string())
}

/// The heartbeat of a Region. Without a known leader, its first peer leads.
fn report(region: DumpedRegion) -> Result<RegionReport> {
    let peers = region.peers.iter().map(peer).collect::<Result<Vec<_>>>()?;
    let leads = |peer: &&Peer| region.leader.as_ref().is_some_and(|leader| leader.id == peer.id.0);
    let leader = *peers.iter().find(leads).or_else(|| peers.first()).context("it has no peers")?;
    Ok(RegionReport {
        leader,
        meta: RegionMeta {
            id: RegionId(region.id),
            start_key: hex::decode(&region.start_key)?.into(),
            end_key: hex::decode(&region.end_key)?.into(),
            epoch: RegionEpoch { conf_ver: region.epoch.conf_ver, version: region.epoch.version },
            peers,
        },
        term: 6,
        size_bytes: region.approximate_size.max(1) << 20,
        keys: region.approximate_keys,
        interval_s: 10,
        ..RegionReport::default()
    })
}

fn peer(dumped: &DumpedPeer) -> Result<Peer> {
    let role = match dumped.role_name.as_str() {
        "Voter" | "" => PeerRole::Voter,
        "Learner" => PeerRole::Learner,
        "IncomingVoter" => PeerRole::IncomingVoter,
        "DemotingVoter" => PeerRole::DemotingVoter,
        other => bail!("peer {} has the unknown role {other}", dumped.id),
    };
    let (id, store) = (PeerId(dumped.id), StoreId(dumped.store_id));
    Ok(Peer { id, store, role, is_witness: dumped.is_witness })
}

/// Reads a size such as `1.5TiB`.
fn bytes(size: &str) -> Option<u64> {
    let (number, shift) = UNITS.iter().find_map(|(unit, shift)| Some((size.strip_suffix(unit)?, *shift)))?;
    let number: f64 = number.trim().parse().ok()?;
    Some((number * (1_u64 << shift) as f64) as u64)
}

#[cfg(test)]
mod tests {
    use scheduler::{
        Config, KeyRange, LabelRule, PlacementRule, PlacementRules, Rate, RegionLabels, StoreLimit,
        TargetRole,
    };

    use super::*;

    #[test]
    fn dumped_inputs_are_read_back_and_validated() {
        let range = KeyRange { start_key: b"a\xff"[..].into(), ..KeyRange::default() };
        let limit = StoreLimit { add_peer: Rate(7), remove_peer: Rate::UNLIMITED };
        let config = Config {
            store_limits: [(StoreId(3), limit)].into(),
            evict_leaders: [(StoreId(4), vec![range.clone()])].into(),
            ..Config::default()
        };
        let rule = PlacementRule::new("pd", "default", TargetRole::Voter, 5);
        let rules = PlacementRules::new(vec![rule], Vec::new()).unwrap();
        let labels =
            RegionLabels::new(vec![LabelRule { ranges: vec![range], ..LabelRule::default() }]).unwrap();
        let lines =
            DumpedInput::all(config.clone(), &rules, &labels).map(|one| serde_json::to_string(&one).unwrap());
        let read = lines.each_ref().map(|line| input(line).unwrap());
        assert_eq!(read, [Input::Config(config), Input::Rules(rules), Input::Labels(labels)]);
        for (line, from, to) in [
            (0, r#""max_replicas":3"#, r#""max_replicas":0"#),
            (0, r#""isolation_levels":0"#, r#""isolation_levels":1"#),
            (0, "halt_scheduling", "halt"),
            (1, r#""count":5"#, r#""count":0"#),
            (2, "61ff", "61f"),
        ] {
            assert!(input(&lines[line].replace(from, to)).is_err(), "{to}");
        }
    }

    #[test]
    fn sizes_are_read_as_they_are_printed() {
        assert_eq!(bytes("1.5TiB"), Some(3 << 39));
        assert_eq!((bytes("1023B"), bytes("7"), bytes("")), (Some(1023), None, None));
    }
}
