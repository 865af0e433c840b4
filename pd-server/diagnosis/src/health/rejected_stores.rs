//! The checks for stores that PD does not let register.

use std::collections::BTreeSet;

use api::{Check, Code, Step};
use input::number_text::count;
use pd_cluster::{RejectedStore, StoreRefusal, store_names};

use super::constructors::single;
use super::parts::ClusterPart;

/// `found` are the other checks. The stores are not listed as subjects, so that `why store` repeats these
/// checks.
pub fn checks(part: &ClusterPart, found: &[Check]) -> Vec<Check> {
    // An empty store at the address of a silent one usually means that this one has lost its disk.
    let replaced = |it: &RejectedStore| it.holder().filter(|id| !it.is_known && may_be_lost(*id, it, part));
    // The holder of an address may have stopped a moment ago.
    let is_clear = |it: &RejectedStore| {
        it.is_known || it.holder_runs || it.holder().is_none_or(|id| part.is_rejected(id))
    };
    let others = Vec::from_iter(part.rejected.iter().filter(|it| is_clear(it)));
    let replaced = Vec::from_iter(part.rejected.iter().filter_map(replaced).collect::<BTreeSet<_>>());
    replacement(&replaced, found).into_iter().chain(rejection(&others, part, found)).collect()
}

fn may_be_lost(holder: u64, rejected: &RejectedStore, part: &ClusterPart) -> bool {
    part.is_silent(holder) && !part.is_rejected(holder) && !rejected.holder_runs
}

fn replacement(stores: &[u64], found: &[Check]) -> Option<Check> {
    let first = *stores.first()?;
    let rejected = format!("PD rejects a new store at the address of {}", store_names(stores));
    let mount = Step::words(format!("start {} on the old data directory", store_names(stores)));
    let (summary, give_up) = match give_up(first, found) {
        None => (
            format!("{rejected}; regions have lost quorum, so try to restore the old data directory first"),
            None,
        ),
        step => (
            format!(
                "{rejected}; if the old data is lost for good, delete the old store and start the new one again"
            ),
            step,
        ),
    };
    let mut check = single(Code::ReplacementBlocked, summary, mount.only_if("that directory still exists"));
    check.steps.extend(give_up);
    Some(Check { count: stores.len() as u64, stores: stores.to_vec(), ..check })
}

/// `None` while the store may have the last good copy of a Region.
fn give_up(store: u64, found: &[Check]) -> Option<Step> {
    let step = Step::command(format!("pd-ctl store delete {store} --lost"), "free its address");
    let has_quorums = found.iter().all(|check| check.code != Code::RegionNoQuorum);
    has_quorums.then(|| step.irreversible_if("its data is lost for good"))
}

/// One check for all of these stores, which explains the first.
fn rejection(rejected: &[&RejectedStore], part: &ClusterPart, found: &[Check]) -> Option<Check> {
    let first = rejected.iter().min_by_key(|it| (!it.is_known, it.id))?;
    let who = if first.is_known { format!("store {}", first.id) } else { "a new store".to_owned() };
    let (reason, remedy) = match &first.refusal {
        StoreRefusal::Duplicate { id, .. } => {
            (format!("that is the address of store {id}"), "give it an address of its own".to_owned())
        }
        StoreRefusal::Incompatible { cluster, store } => (
            format!("its version {store} does not fit the cluster's version {cluster}"),
            match part.version_behind {
                Some(_) => "correct cluster-version".to_owned(),
                None => format!("install version {cluster} there"),
            },
        ),
        StoreRefusal::LabelMissing(key) => (
            format!("it has no label {key}, and strictly-match-label is on"),
            format!("give it the label {key}"),
        ),
        StoreRefusal::LabelUnknown(key) => (
            format!("location-labels does not name its label {key}, and strictly-match-label is on"),
            "make its labels match location-labels".to_owned(),
        ),
        other => (pd_limits::cut(&other.to_string()), "correct that".to_owned()),
    };
    let mut summary = format!("PD rejects {who} at {}, because {reason}", first.address);
    if let others @ 1.. = rejected.len() as u64 - 1 {
        summary += &format!("; it also rejects {}", count(others, "other store"));
    }

    let restart = Step::words(format!("for {who} at {}, {remedy}, and start it again", first.address));
    let mut check = Check { since_ms: Some(first.since_ms), ..single(Code::StoreRejected, summary, restart) };
    let holder = first.holder().filter(|id| may_be_lost(*id, first, part));
    check.steps.extend(holder.and_then(|id| give_up(id, found)));
    let stores = Vec::from_iter(rejected.iter().filter(|it| it.is_known).map(|it| it.id));
    Some(Check { count: rejected.len() as u64, stores, ..check })
}
