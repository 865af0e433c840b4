//! Prints operators in the format of tikv/pd, which people read and tools parse.

use std::fmt::Write;
use std::time::Duration;

use pd_cluster::operators::{KINDS, kinds};
use pd_cluster::{OperatorRecord, OperatorStatus};
use pd_kv::redaction;
use pd_records::config::format_duration;
use scheduler::{EndReason, OperatorView, Peer, SplitPolicy, Step, Time};

use crate::codec::units;

/// The bit of a kind that a person asks for. `None` if no operator here has this kind.
pub fn kind_bit(name: &str) -> Option<u32> {
    input::choose(name, &KINDS)
}

/// The effect in short: `transfer leader: store 6 to 1`, `mv peer: store [1] to [3]`.
pub fn brief(view: &OperatorView) -> String {
    let mut coming = Vec::new();
    let mut going = Vec::new();
    let mut promoted = Vec::new();
    let mut demoted = Vec::new();
    for step in &view.steps {
        match step {
            Step::AddLearner(peer) => coming.push(peer.store.0),
            Step::RemovePeer(peer) => going.push(peer.store.0),
            Step::PromoteLearner(peer) => promoted.push(peer.store.0),
            Step::EnterJoint { promote, demote } => {
                promoted.extend(promote.iter().map(|p| p.store.0));
                demoted.extend(demote.iter().map(|p| p.store.0));
            }
            Step::SplitRegion { policy, keys, .. } => {
                let mut text = format!("split: region {} use policy {}", view.region, policy_name(*policy));
                if !keys.is_empty() {
                    let keys: Vec<String> = keys.iter().map(|key| redaction::key(key)).collect();
                    let _ = write!(text, " and keys [{}]", keys.join(" "));
                }
                return text;
            }
            Step::MergeRegion { source, target, .. } => {
                return format!("merge: region {source} to {target}");
            }
            Step::SwitchWitness(_) if view.steps.len() == 1 => return self::step(step),
            Step::SwitchWitness(_) | Step::TransferLeader { .. } | Step::LeaveJoint { .. } => {}
        }
    }
    promoted.retain(|store| !coming.contains(store));
    demoted.retain(|store| !going.contains(store));
    let stores = |mut ids: Vec<u64>| {
        ids.sort_unstable();
        let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
        format!("[{}]", ids.join(" "))
    };
    match (coming.is_empty(), going.is_empty(), promoted.is_empty(), demoted.is_empty()) {
        (false, false, _, _) => format!("mv peer: store {} to {}", stores(going), stores(coming)),
        (false, true, _, _) => format!("add peer: store {}", stores(coming)),
        (true, false, false, _) => {
            format!("promote peer: store {}, rm peer: store {}", stores(promoted), stores(going))
        }
        (true, false, true, _) => format!("rm peer: store {}", stores(going)),
        (true, true, false, _) => format!("promote peer: store {}", stores(promoted)),
        (true, true, true, false) => format!("demote peer: store {}", stores(demoted)),
        (true, true, true, true) => match transfer(&view.steps) {
            Some((from, to)) => format!("transfer leader: store {from} to {to}"),
            None => "leave joint state".to_owned(),
        },
    }
}

/// A step: `add learner peer 4 on store 3`.
pub fn step(step: &Step) -> String {
    match step {
        Step::AddLearner(peer) => format!("add learner peer {} on store {}", peer.id, peer.store),
        Step::PromoteLearner(peer) => {
            format!("promote learner peer {} on store {} to voter", peer.id, peer.store)
        }
        Step::RemovePeer(peer) => format!("remove peer on store {}", peer.store),
        Step::SwitchWitness(peer) => {
            let to = if peer.is_witness { "witness" } else { "non-witness" };
            format!("switch peer {} on store {} to {to}", peer.id, peer.store)
        }
        Step::TransferLeader { from, to } => {
            format!("transfer leader from store {from} to store {}", to.store)
        }
        Step::EnterJoint { promote, demote } => format!("use joint consensus{}", changes(promote, demote)),
        Step::LeaveJoint { promote, demote } => format!("leave joint state{}", changes(promote, demote)),
        Step::SplitRegion { policy, .. } => format!("split region with policy {}", policy_name(*policy)),
        Step::MergeRegion { source, target, .. } => format!("merge region {source} into region {target}"),
    }
}

/// The state as one word.
pub fn status(status: &OperatorStatus) -> &'static str {
    match status {
        OperatorStatus::Running => "RUNNING",
        OperatorStatus::Success => "SUCCESS",
        OperatorStatus::Ended(EndReason::StepTimedOut { .. } | EndReason::NotSplit { .. }) => "TIMEOUT",
        OperatorStatus::Ended(EndReason::Replaced) => "REPLACE",
        OperatorStatus::Ended(
            EndReason::Cancelled(_)
            | EndReason::ForeignChange { .. }
            | EndReason::StepImpossible { .. }
            | EndReason::RegionVanished,
        ) => "CANCEL",
    }
}

/// The whole operator on one line.
pub fn line(record: &OperatorRecord) -> String {
    let view = &record.view;
    let steps: Vec<String> =
        view.steps.iter().enumerate().map(|(place, s)| format!("{place}:{{{}}}", step(s))).collect();
    let created = moment(record, view.created);
    let mut text = format!(
        "{} {{{}}} (kind:{}, region:{}({}, {}), createAt:{created}, startAt:{created}, currentStep:{}, size:{}, \
         steps:[{}], timeout:[{}])",
        view.cause,
        brief(view),
        kinds(view),
        view.region,
        view.epoch.version,
        view.epoch.conf_ver,
        view.current,
        view.size_mib,
        steps.join(", "),
        limit(view),
    );
    match status(&record.status) {
        "SUCCESS" => text.push_str(" finished"),
        "TIMEOUT" => text.push_str(" timeout"),
        _ => {}
    }
    if let OperatorStatus::Ended(reason @ EndReason::NotSplit { .. }) = &record.status {
        let reason = reason.to_string();
        text.push_str(reason.strip_prefix("timed out").unwrap_or(&reason));
    }
    text
}

/// A finished operator, with its end and duration.
pub fn finished_line(record: &OperatorRecord) -> String {
    let text = line(record);
    let Some(at) = record.finished else { return text };
    let took = Duration::from_millis(at.ms_since(record.view.created));
    format!("{text} (finishAt:{}, duration:{})", moment(record, at), format_duration(took))
}

/// The longest time that it may take: `1m0s`.
pub fn limit(view: &OperatorView) -> String {
    format_duration(Duration::from_millis(view.limit_ms))
}

fn transfer(steps: &[Step]) -> Option<(u64, u64)> {
    steps.iter().find_map(|step| match step {
        Step::TransferLeader { from, to } => Some((from.0, to.store.0)),
        Step::AddLearner(_)
        | Step::PromoteLearner(_)
        | Step::RemovePeer(_)
        | Step::SwitchWitness(_)
        | Step::EnterJoint { .. }
        | Step::LeaveJoint { .. }
        | Step::SplitRegion { .. }
        | Step::MergeRegion { .. } => None,
    })
}

fn changes(promote: &[Peer], demote: &[Peer]) -> String {
    let mut text = String::new();
    for peer in promote {
        let _ = write!(text, ", promote learner peer {} on store {} to voter", peer.id, peer.store);
    }
    for peer in demote {
        let _ = write!(text, ", demote voter peer {} on store {} to learner", peer.id, peer.store);
    }
    text
}

fn policy_name(policy: SplitPolicy) -> &'static str {
    match policy {
        SplitPolicy::Scan => "SCAN",
        SplitPolicy::Approximate => "APPROXIMATE",
        SplitPolicy::UseKey => "USEKEY",
    }
}

/// `2026-11-23 20:31:37.278 +0000 UTC m=+36.761000000`: wall time, and seconds since this member became
/// leader.
fn moment(record: &OperatorRecord, at: Time) -> String {
    let since_epoch = Duration::from_nanos(u64::try_from(record.origin.wall_ns(at)).unwrap_or(0));
    let wall = units::time(since_epoch);
    let wall = wall.trim_end_matches('Z').replace('T', " ");
    let led_ms = at.ms_since(record.origin.began);
    format!("{wall} +0000 UTC m=+{}.{:09}", led_ms / 1_000, led_ms % 1_000 * 1_000_000)
}

#[cfg(test)]
mod tests {
    use pd_cluster::operators::ClockOrigin;
    use scheduler::{Cause, OperatorId, OperatorKind, PeerId, RegionEpoch, RegionId, StoreId};

    use super::*;

    fn record(cause: Cause, steps: Vec<Step>, limit_ms: u64) -> OperatorRecord {
        let view = OperatorView {
            id: OperatorId(1),
            region: RegionId(105),
            kind: OperatorKind::Admin,
            cause,
            epoch: RegionEpoch { conf_ver: 5, version: 60 },
            size_mib: 15,
            gain: None,
            steps,
            limit_ms,
            current: 0,
            created: Time(1_036_761),
            step_deadline: Time(1_096_761),
            waits_for: None,
        };
        let origin = ClockOrigin { wall_ns: 1_795_464_860_517_570_751, began: Time(1_000_000) };
        OperatorRecord { view, status: OperatorStatus::Running, finished: None, origin }
    }

    #[test]
    fn a_transfer_reads_as_people_know_it() {
        let to = Peer::voter(PeerId(1051), StoreId(1));
        let steps = vec![Step::TransferLeader { from: StoreId(6), to }];
        let mut record = record(Cause::AdminTransferLeader, steps, 60_000);
        let text = "admin-transfer-leader {transfer leader: store 6 to 1} (kind:admin,leader, region:105(60, 5), \
                    createAt:2026-11-23 20:31:37.278570751 +0000 UTC m=+36.761000000, startAt:2026-11-23 \
                    20:31:37.278570751 +0000 UTC m=+36.761000000, currentStep:0, size:15, steps:[0:{transfer leader \
                    from store 6 to store 1}], timeout:[1m0s])";
        assert_eq!(line(&record), text);
        record.status = OperatorStatus::Ended(EndReason::Cancelled("on request"));
        record.finished = Some(Time(1_036_813));
        let ended = format!(
            "{text} (finishAt:2026-11-23 20:31:37.330570751 +0000 UTC m=+36.813000000, duration:52ms)"
        );
        assert_eq!(finished_line(&record), ended);
        assert_eq!(status(&record.status), "CANCEL");
    }

    #[test]
    fn a_move_and_a_split_read_as_people_know_them() {
        let new = Peer::voter(PeerId(4), StoreId(3));
        let old = Peer::learner(PeerId(1050), StoreId(6));
        let (promote, demote) = (vec![new], vec![old]);
        let steps = vec![
            Step::AddLearner(new),
            Step::EnterJoint { promote: promote.clone(), demote: demote.clone() },
            Step::LeaveJoint { promote, demote },
            Step::RemovePeer(old),
        ];
        let joint =
            "promote learner peer 4 on store 3 to voter, demote voter peer 1050 on store 6 to learner";
        let moved = record(Cause::AdminMovePeer, steps, 60_000);
        assert_eq!(brief(&moved.view), "mv peer: store [6] to [3]");
        assert_eq!(kinds(&moved.view), "admin,region");
        let steps = format!(
            "steps:[0:{{add learner peer 4 on store 3}}, 1:{{use joint consensus, {joint}}}, 2:{{leave joint state, \
             {joint}}}, 3:{{remove peer on store 6}}]"
        );
        assert!(line(&moved).contains(&steps), "{}", line(&moved));
        let split = Step::SplitRegion {
            policy: SplitPolicy::UseKey,
            keys: vec![bytes::Bytes::from_static(b"t00005_\0\xfe")],
            start_key: bytes::Bytes::new(),
            end_key: bytes::Bytes::new(),
        };
        let split = record(Cause::AdminSplitRegion, vec![split], 60_000);
        assert_eq!(brief(&split.view), "split: region 105 use policy USEKEY and keys [7430303030355F00FE]");
        let hidden = redaction::in_test::hidden(|| brief(&split.view));
        assert_eq!(hidden, "split: region 105 use policy USEKEY and keys [?]");
        assert!(line(&split).contains("kind:admin, "), "{}", line(&split));
        let by_scan = Step::SplitRegion {
            policy: SplitPolicy::Scan,
            keys: Vec::new(),
            start_key: bytes::Bytes::new(),
            end_key: bytes::Bytes::new(),
        };
        let mut by_scan = record(Cause::AdminSplitRegion, vec![by_scan], 60_000);
        by_scan.status = OperatorStatus::Ended(EndReason::NotSplit { limit_ms: 60_000, keys: 0 });
        assert_eq!(status(&by_scan.status), "TIMEOUT");
        let end = "timeout:[1m0s]) timeout: the region has no keys at which its store could split it";
        assert!(line(&by_scan).ends_with(end), "{}", line(&by_scan));
        let (source, target) = (RegionId(105), RegionId(106));
        let merge = Step::MergeRegion { source, target, source_key: bytes::Bytes::new(), wait_ms: 0 };
        let merge = record(Cause::AdminMergeRegion, vec![merge], 60_000);
        assert_eq!(brief(&merge.view), "merge: region 105 to 106");
        assert!(line(&merge).contains("steps:[0:{merge region 105 into region 106}]"), "{}", line(&merge));
    }
}
