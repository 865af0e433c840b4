//! Metrics of the hot Regions of each store, for Grafana dashboards.

use std::collections::BTreeMap;

use pd_cluster::StoreTable;
use pd_cluster::metrics::Families;
use proto::metapb::NodeState;
use scheduler::{HotPeer, LoadKind, Planner, StoreId};

/// Sums over the hot Regions of a store, per second.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    regions: f64,
    bytes: f64,
    keys: f64,
}

/// Sums by store, kind of load and role.
pub struct HotRegionSums(BTreeMap<u64, [(&'static str, &'static str, Sums); 4]>);

impl HotRegionSums {
    pub fn of(planner: &Planner, ids: &[u64]) -> Self {
        let of_store = |id: &u64| {
            let [reads, writes] =
                [LoadKind::Read, LoadKind::Write].map(|kind| planner.hot_peers(StoreId(*id), kind));
            let all = [
                ("read", "leader", sums(&reads, true)),
                ("read", "peer", sums(&reads, false)),
                ("write", "leader", sums(&writes, true)),
                ("write", "peer", sums(&writes, false)),
            ];
            (*id, all)
        };
        Self(ids.iter().map(of_store).collect())
    }

    /// Writes the stores that are not removed.
    pub fn write(&self, out: &mut Families, stores: &StoreTable) {
        let help =
            "Hot Regions of a store, and the bytes and keys per second that are read or written there.";
        let mut family = out.gauges("pd_hotspot_status", help);
        for record in stores.values().filter(|record| record.meta.node_state() != NodeState::Removed) {
            let id = record.meta.id.to_string();
            for (kind, role, sums) in self.0.get(&record.meta.id).into_iter().flatten() {
                for (name, value) in [
                    (format!("hot_{kind}_region_as_{role}"), sums.regions),
                    (format!("total_{kind}_bytes_as_{role}"), sums.bytes),
                    (format!("total_{kind}_keys_as_{role}"), sums.keys),
                ] {
                    family.put(&[("address", &record.meta.address), ("store", &id), ("type", &name)], value);
                }
            }
        }
        let mut family = out.gauges("pd_hotcache_status", "Hot replicas on a store.");
        for record in stores.values().filter(|record| record.meta.node_state() != NodeState::Removed) {
            let store = format!("store-{}", record.meta.id);
            for (kind, _, sums) in
                self.0.get(&record.meta.id).into_iter().flatten().filter(|(_, role, _)| *role == "peer")
            {
                family.put(&[("name", "total_length"), ("store", &store), ("type", kind)], sums.regions);
            }
        }
    }
}

fn sums(peers: &[HotPeer], only_leaders: bool) -> Sums {
    let counted = peers.iter().filter(|peer| peer.is_leader || !only_leaders);
    counted.fold(Sums::default(), |sums, peer| Sums {
        regions: sums.regions + 1.0,
        bytes: sums.bytes + peer.load.bytes,
        keys: sums.keys + peer.load.keys,
    })
}
