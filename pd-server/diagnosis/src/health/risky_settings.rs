//! The checks for settings that do no harm until a store fails or restarts.

use api::{Check, Code, Step};
use pd_cluster::Cluster;
use pd_records::config::version;
use scheduler::{FindingKind, Survives};

use super::constructors::{bare, single};
use super::parts::ClusterPart;
use super::steps;

/// With this many stores, Regions could survive the loss of one.
const STORES_MIN: usize = 3;

/// The lowest version of the stores, if `cluster-version` would keep that one from registering again.
pub fn version_behind(cluster: &Cluster) -> Option<(String, String)> {
    let stores = cluster.stores();
    let present = stores.table.values().map(|record| &record.meta).filter(|meta| stores.has(meta.id));
    let lowest = present.filter_map(|meta| version::parse(&meta.version).ok()).min()?;
    let is_behind = !version::compatible(&stores.cluster_version, &lowest);
    is_behind.then(|| (lowest.to_string(), stores.cluster_version.to_string()))
}

pub fn checks(part: &ClusterPart) -> impl Iterator<Item = Check> {
    no_redundancy(part).into_iter().chain(version_ahead(part))
}

fn no_redundancy(part: &ClusterPart) -> Option<Check> {
    let health = &part.health;
    let is_whole = !health.learning && health.findings.iter().all(|it| it.kind >= FindingKind::DrainBlocked);
    if !is_whole || health.survives != Survives::Nothing || part.ordinary_stores < STORES_MIN {
        return None;
    }
    let summary = "some regions would lose quorum if one store failed, because max-replicas or their placement rule asks for fewer than 3 voters";
    let mut steps = vec![steps::show_rules()];
    steps.extend(steps::previewed_change("max-replicas", STORES_MIN));
    steps.push(steps::mute(Code::NoRedundancy, "7d", "you accept this problem"));
    Some(Check { count: 1, steps, ..bare(Code::NoRedundancy, summary.to_owned()) })
}

fn version_ahead(part: &ClusterPart) -> Option<Check> {
    let (store, cluster) = part.version_behind.as_ref()?;
    let summary = format!(
        "cluster-version is {cluster}, so PD rejects the stores of version {store} when they restart"
    );
    let lower =
        Step::command(format!("pd-ctl config set cluster-version {store}"), "accept those stores again");
    Some(single(Code::ClusterVersionAhead, summary, lower))
}
