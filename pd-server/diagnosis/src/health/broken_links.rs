//! The checks for running stores that cannot reach each other.

use std::collections::BTreeSet;

use api::{Check, Code};
use input::number_text::count;
use scheduler::{BrokenLink, Partition};

use super::constructors::of_stores;
use super::steps;

/// TiKV reports a link only by the time that its probes take.
pub fn describe(link: &BrokenLink) -> String {
    format!("store {} gets no timely response from store {}", link.from, link.to)
}

pub fn checks(partition: &Partition, now_ms: u64) -> Vec<Check> {
    let Some(oldest) = partition.links.iter().max_by_key(|link| link.lasted_ms) else { return Vec::new() };
    let stores = Vec::from_iter(partition.links.iter().map(|link| link.to.0).collect::<BTreeSet<_>>());
    let check = |code, summary| Check {
        headline: "The network between stores is broken".to_owned(),
        steps: vec![steps::show_store(oldest.to)],
        ..of_stores(code, summary, &stores, now_ms.saturating_sub(oldest.lasted_ms), now_ms)
    };

    let mut summary = format!("{}, although both send heartbeats", describe(oldest));
    if let others @ 1.. = partition.links.len() as u64 - 1 {
        summary += &format!("; the same applies to {}", count(others, "other link"));
    }
    let mut checks = vec![check(Code::PeerDown, summary)];

    if let regions @ 1.. = partition.without_quorum {
        let summary = format!("in {}, no replica can reach a majority", count(regions, "region"));
        checks.push(Check { count: regions, ..check(Code::RegionNoQuorum, summary) });
    }
    checks
}
