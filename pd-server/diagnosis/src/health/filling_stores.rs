//! The check for disks that will soon be full.

use std::sync::Arc;

use api::{Check, Code, Step};
use input::number_text::{count, duration};
use pd_cluster::{Cluster, StoreRecord};
use scheduler::is_compute_label;

use super::constructors::of_stores;

const FULL_WITHIN_S: u64 = 6 * 3_600;
/// The first estimate needs 5 min. It must then hold for this many more, so that a short import raises no
/// alarm.
const MINUTES_MIN: u64 = 10;

/// The stores with the seconds that they have left, the most urgent first.
pub fn find(cluster: &Cluster) -> Vec<(u64, u64)> {
    let stores = cluster.stores();
    let left = |record: &Arc<StoreRecord>| {
        let seconds = cluster.full_in_s_after(record, MINUTES_MIN)?;
        (seconds < FULL_WITHIN_S).then_some((record.meta.id, seconds))
    };
    // A compute node of TiFlash fills its disk with a cache on purpose.
    let needs_space = |record: &&Arc<StoreRecord>| {
        !record.meta.labels.iter().any(|label| is_compute_label(&label.key, &label.value))
    };
    let mut filling: Vec<_> = stores.table.values().filter(needs_space).filter_map(left).collect();
    filling.sort_by_key(|(_, seconds)| *seconds);
    filling
}

pub fn check(filling: &[(u64, u64)]) -> Option<Check> {
    let ((first, seconds), others) = filling.split_first()?;
    let mut summary = format!(
        "the disk of store {first} will be full in about {}",
        duration(seconds.next_multiple_of(60) * 1_000)
    );
    summary.extend(
        (!others.is_empty())
            .then(|| format!(", and {} within 6 h", count(others.len() as u64, "other disk"))),
    );
    let stores: Vec<u64> = filling.iter().map(|(store, _)| *store).collect();
    let steps = vec![
        Step::command("pd-ctl heat", "find the tables with the most load"),
        Step::command("pd-ctl plan join", "preview the effect of new stores"),
    ];
    Some(Check {
        steps,
        since_ms: None,
        oldest_ms: None,
        ..of_stores(Code::StoreFilling, summary, &stores, 0, 0)
    })
}
