//! The check for stores that are newer than any release with which this version was tested.

use std::collections::BTreeSet;

use api::{Check, Code, Step};
use pd_cluster::{Cluster, store_names};
use pd_records::config::version;

use super::constructors::of_stores;
use super::steps;

/// The major and minor version of the newest TiKV that `make test-real` has passed with.
const NEWEST_TESTED: (u64, u64) = (8, 5);

pub fn find(cluster: &Cluster) -> Vec<(u64, String)> {
    let stores = cluster.stores();
    let present = stores.table.values().map(|record| &record.meta).filter(|meta| stores.has(meta.id));
    let versions = present.filter_map(|meta| Some((meta.id, version::parse(&meta.version).ok()?)));
    let newer = versions.filter(|(_, version)| (version.major, version.minor) > NEWEST_TESTED);
    newer.map(|(id, version)| (id, format!("{}.{}", version.major, version.minor))).collect()
}

pub fn check(untested: &[(u64, String)]) -> Option<Check> {
    let stores = Vec::from_iter(untested.iter().map(|(id, _)| *id));
    let versions = BTreeSet::from_iter(untested.iter().map(|(_, version)| version.as_str()));
    let (major, minor) = NEWEST_TESTED;
    let summary = format!(
        "this PD was tested with stores up to version {major}.{minor}, but {} {} {}",
        store_names(&stores),
        if stores.len() == 1 { "runs" } else { "run" },
        Vec::from_iter(versions).join(", ")
    );
    let steps = vec![
        Step::words("upgrade pd-rs to a release that was tested with that version"),
        steps::mute(Code::StoreUntested, "7d", "you accept this problem"),
    ];
    let check = of_stores(Code::StoreUntested, summary, &stores, 0, 0);
    (!stores.is_empty()).then_some(Check { since_ms: None, oldest_ms: None, steps, ..check })
}
