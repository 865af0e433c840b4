//! Spreads the stores over three zones, each store on a host of its own.

use testkit::cluster::Cluster;

use super::REPLICAS;

pub const PD_TOML: &str = "[replication]\nlocation-labels = [\"zone\", \"host\"]\n";

/// The zone of the store with this index. There is one zone for each replica.
pub fn of_store(index: usize) -> String {
    format!("z{}", index % REPLICAS + 1)
}

/// Gives a store its labels before its first start.
pub fn label(cluster: &mut Cluster, index: usize) {
    let labels = format!("zone={},host=h{}", of_store(index), index + 1);
    cluster.store(index).process_mut().start_mut().arguments.extend(["--labels".to_owned(), labels]);
}
