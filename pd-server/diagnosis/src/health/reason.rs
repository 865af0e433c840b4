//! Converts a refusal of the planner to a line: the text, the deciding number with its limit, the subject,
//! and the commands that help.

use api::{Reason, Subject};
use pd_records::config::catalog;
use scheduler::{LimitKind, Rate, Refusal, StoreId, StoreLimit};

/// Shows what halted scheduling would move, and then resumes it. PD does not know who halted it. After a
/// restore, the old configuration can ask for fewer replicas, and PD would remove the others at once.
pub const RESUME_SCHEDULING: [&str; 2] =
    ["pd-ctl plan set halt-scheduling false", "pd-ctl config set halt-scheduling false"];
/// Shows how far the unsafe recovery is.
const SHOW_RECOVERY: &str = "pd-ctl unsafe remove-failed-stores show";

/// A refusal as a line.
pub fn reason(refusal: &Refusal) -> Reason {
    let Numbers { number, limit } = numbers(refusal);
    Reason {
        text: refusal.to_string(),
        kind: Some(refusal.kind().to_string()),
        number,
        limit,
        subject: about(refusal),
        ..Reason::default()
    }
}

/// The deciding number of a refusal, and its limit.
struct Numbers {
    number: Option<u64>,
    limit: Option<u64>,
}

fn numbers(refusal: &Refusal) -> Numbers {
    let (number, limit) = match refusal {
        Refusal::LowSpace { used_per_mille, limit_per_mille, .. }
        | Refusal::DiskReserve { used_per_mille, limit_per_mille, .. } => (*used_per_mille, *limit_per_mille),
        Refusal::Snapshots { count, limit, .. }
        | Refusal::PendingPeers { count, limit, .. }
        | Refusal::MovesInFlight { count, limit, .. }
        | Refusal::TooManySplits { count, limit }
        | Refusal::Full { count, limit, .. } => (*count, *limit),
        Refusal::OperatorLimit { running, limit, .. } => (*running as u64, *limit as u64),
        Refusal::StoreLimit { available, needed, .. } | Refusal::IdsLacking { available, needed } => {
            (*available, *needed)
        }
        Refusal::TooFewHealthy { healthy, needed, .. } => (*healthy as u64, *needed as u64),
        Refusal::TooFewStores(shortage) => (shortage.stores as u64, shortage.needed as u64),
        Refusal::NoTarget { stores, up, .. } => (*up as u64, *stores as u64),
        Refusal::NotPrepared { reported, known, .. } => (*known, *reported),
        Refusal::StaleTerm { given, known, .. } => (*given, *known),
        Refusal::TooLargeToMove { size_mib, limit_mib, .. } => (*size_mib, *limit_mib),

        Refusal::StoreSilent { silent_ms, .. } => return Numbers { number: Some(*silent_ms), limit: None },
        Refusal::TimesOut { times, .. } | Refusal::KeepsCrashing { times, .. } => {
            return Numbers { number: Some(*times), limit: None };
        }

        Refusal::UnknownRegion(_)
        | Refusal::UnknownStore(_)
        | Refusal::BadReport { .. }
        | Refusal::StaleEpoch { .. }
        | Refusal::Halted
        | Refusal::Shadow(_)
        | Refusal::SwitchedOff(_)
        | Refusal::SchedulerRemoved(_)
        | Refusal::SchedulerPaused { .. }
        | Refusal::CheckerPaused { .. }
        | Refusal::LoadUnknown { .. }
        | Refusal::OperatorRuns(_)
        | Refusal::NoOperator(_)
        | Refusal::NothingToDo(_)
        | Refusal::Joint(_)
        | Refusal::NoLeader(_)
        | Refusal::HoldsReplica(_)
        | Refusal::HoldsNoReplica(_)
        | Refusal::StoreLeaves(_)
        | Refusal::StoreUnreached(_)
        | Refusal::StoreBusy(_)
        | Refusal::StoreStopping(_)
        | Refusal::StoreHeld(_)
        | Refusal::StoreDamaged(_)
        | Refusal::AlmostFull(_)
        | Refusal::IgnoredTransfer { .. }
        | Refusal::SpecialUse(_)
        | Refusal::LeadersEvicted(_)
        | Refusal::StoreSlow { .. }
        | Refusal::NetworkSlow(_)
        | Refusal::LeadersRejected { .. }
        | Refusal::LeadersGranted(_)
        | Refusal::Exclusive { .. }
        | Refusal::RuleForbids { .. }
        | Refusal::BreaksRules { .. }
        | Refusal::LabelForbids { .. }
        | Refusal::SharesLocation { .. }
        | Refusal::PeerUnhealthy(_)
        | Refusal::NotVoter(_)
        | Refusal::WitnessInterval { .. }
        | Refusal::RecentlyScattered { .. }
        | Refusal::RecentlyLeft { .. }
        | Refusal::Resting { .. }
        | Refusal::AboveTarget(_)
        | Refusal::BelowTarget(_)
        | Refusal::LacksLabel { .. }
        | Refusal::ScatterQueued(_)
        | Refusal::NoLeaderTarget(_)
        | Refusal::BadRequest(_) => return Numbers { number: None, limit: None },
    };
    Numbers { number: Some(number), limit: Some(limit) }
}

/// The store or Region that the refusal is about.
fn about(refusal: &Refusal) -> Option<Subject> {
    match refusal {
        Refusal::UnknownStore(store)
        | Refusal::HoldsReplica(store)
        | Refusal::HoldsNoReplica(store)
        | Refusal::StoreLeaves(store)
        | Refusal::StoreUnreached(store)
        | Refusal::StoreBusy(store)
        | Refusal::StoreStopping(store)
        | Refusal::StoreHeld(store)
        | Refusal::StoreDamaged(store)
        | Refusal::AlmostFull(store)
        | Refusal::IgnoredTransfer { store, .. }
        | Refusal::KeepsCrashing { store, .. }
        | Refusal::SpecialUse(store)
        | Refusal::LeadersEvicted(store)
        | Refusal::StoreSlow { store, .. }
        | Refusal::NetworkSlow(store)
        | Refusal::LeadersRejected { store, .. }
        | Refusal::LeadersGranted(store)
        | Refusal::Exclusive { store, .. }
        | Refusal::RuleForbids { store, .. }
        | Refusal::SharesLocation { store, .. }
        | Refusal::StoreSilent { store, .. }
        | Refusal::LowSpace { store, .. }
        | Refusal::DiskReserve { store, .. }
        | Refusal::Snapshots { store, .. }
        | Refusal::PendingPeers { store, .. }
        | Refusal::MovesInFlight { store, .. }
        | Refusal::StoreLimit { store, .. }
        | Refusal::AboveTarget(store)
        | Refusal::BelowTarget(store)
        | Refusal::LacksLabel { store, .. }
        | Refusal::NotPrepared { store, .. } => Some(Subject::Store(store.0)),

        Refusal::UnknownRegion(region)
        | Refusal::OperatorRuns(region)
        | Refusal::NoOperator(region)
        | Refusal::NothingToDo(region)
        | Refusal::Joint(region)
        | Refusal::NoLeader(region)
        | Refusal::NoLeaderTarget(region)
        | Refusal::BadReport { region, .. }
        | Refusal::StaleEpoch { region, .. }
        | Refusal::StaleTerm { region, .. }
        | Refusal::NoTarget { region, .. }
        | Refusal::BreaksRules { region, .. }
        | Refusal::LabelForbids { region, .. }
        | Refusal::TooFewHealthy { region, .. }
        | Refusal::WitnessInterval { region, .. }
        | Refusal::RecentlyScattered { region, .. }
        | Refusal::RecentlyLeft { region, .. }
        | Refusal::Resting { region, .. }
        | Refusal::TooLargeToMove { region, .. }
        | Refusal::ScatterQueued(region)
        | Refusal::TimesOut { region, .. } => Some(Subject::Region(region.0)),

        Refusal::Halted
        | Refusal::Shadow(_)
        | Refusal::SwitchedOff(_)
        | Refusal::SchedulerRemoved(_)
        | Refusal::SchedulerPaused { .. }
        | Refusal::CheckerPaused { .. }
        | Refusal::LoadUnknown { .. }
        | Refusal::IdsLacking { .. }
        | Refusal::TooManySplits { .. }
        | Refusal::OperatorLimit { .. }
        | Refusal::PeerUnhealthy(_)
        | Refusal::NotVoter(_)
        | Refusal::TooFewStores(_)
        | Refusal::Full { .. }
        | Refusal::BadRequest(_) => None,
    }
}

/// Commands that remove the reason for a refusal.
pub fn remedies(refusals: &[Refusal]) -> Vec<String> {
    let remedy = |refusal: &Refusal| match refusal {
        Refusal::NoTarget { .. } => Some("pd-ctl store".to_owned()),
        Refusal::SwitchedOff(item) => Some(format!("pd-ctl config set {item} true")),
        Refusal::CheckerPaused { checker, .. } => Some(format!("pd-ctl checker resume {checker}")),
        Refusal::SchedulerPaused { scheduler, .. } => Some(format!("pd-ctl scheduler resume {scheduler}")),
        Refusal::SchedulerRemoved(scheduler) => Some(format!("pd-ctl scheduler add {scheduler}")),
        Refusal::LeadersEvicted(store) => {
            Some(format!("pd-ctl scheduler config evict-leader-scheduler delete-store {store}"))
        }
        Refusal::StoreHeld(store) => Some(format!("pd-ctl unhold {store}")),
        Refusal::LeadersGranted(store) => {
            Some(format!("pd-ctl scheduler config grant-leader-scheduler delete-store {store}"))
        }
        Refusal::LeadersRejected { .. } => Some("pd-ctl config show label-property".to_owned()),
        Refusal::StoreLimit { store, kind, rate, .. } => Some(usual_rate(*store, *kind, *rate)),
        Refusal::OperatorLimit { item, limit, .. } => {
            usual(item, *limit as u64).or(Some("pd-ctl operator show".to_owned()))
        }
        Refusal::Snapshots { limit, .. } => usual("max-snapshot-count", *limit),
        Refusal::PendingPeers { limit, .. } => usual("max-pending-peer-count", *limit),
        Refusal::TimesOut { region, .. } => Some(format!("pd-ctl operator check {region}")),
        Refusal::LabelForbids { .. } => Some("pd-ctl config region-label show".to_owned()),
        Refusal::LacksLabel { store, label } => Some(format!("pd-ctl store label {store} {label}=VALUE")),
        // The numbers explain the other refusals. No single command helps against them.
        _ => None,
    };
    let mut commands = Vec::new();
    for refusal in refusals {
        if matches!(refusal, Refusal::Halted) {
            commands.extend(RESUME_SCHEDULING.map(str::to_owned));
        }
        commands.extend(remedy(refusal));
    }
    commands
}

/// Adapts commands to a running unsafe recovery. Scheduling is halted until it ends, whatever the
/// configuration says.
pub fn during_recovery(mut commands: Vec<String>) -> Vec<String> {
    let before = commands.len();
    let is_replaced = |command: &str| command == SHOW_RECOVERY || RESUME_SCHEDULING.contains(&command);
    commands.retain(|command| !is_replaced(command));
    if commands.len() < before {
        commands.push(SHOW_RECOVERY.to_owned());
    }
    commands
}

/// Resets a scheduling limit to its default, if it is below the default.
fn usual(item: &str, limit: u64) -> Option<String> {
    let usual = catalog::named(&format!("schedule.{item}"))?.default.as_u64()?;
    (limit < usual).then(|| format!("pd-ctl config set {item} {usual}"))
}

/// Resets a store limit to its default if it is below the default. Otherwise shows the limits.
fn usual_rate(store: StoreId, kind: LimitKind, rate: Rate) -> String {
    match StoreLimit::default().of(kind) {
        usual if rate < usual => format!("pd-ctl store limit {store} {usual} {kind}"),
        _ => format!("pd-ctl store limit {kind}"),
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{CheckerName, RegionId, SchedulerName};

    use super::*;

    #[test]
    fn a_recovery_is_shown_once_instead_of_resuming_scheduling() {
        let adapted = |commands: &[&str]| {
            during_recovery(commands.iter().map(|command| (*command).to_owned()).collect())
        };
        let [plan, resume] = RESUME_SCHEDULING;
        assert_eq!(adapted(&["a", plan, resume, SHOW_RECOVERY, "b"]), ["a", "b", SHOW_RECOVERY]);
        assert_eq!(adapted(&["a"]), ["a"]);
    }

    #[test]
    fn refusals_that_a_command_can_lift_name_it() {
        let (store, scheduler) = (StoreId(3), SchedulerName::BalanceRegion);
        let (item, count) = ("replica-schedule-limit", 65);
        let limited = |rate| Refusal::StoreLimit {
            store,
            kind: LimitKind::AddPeer,
            rate: Rate(rate),
            available: 0,
            needed: 200,
        };
        let reported = [
            (Refusal::SchedulerPaused { scheduler, left_ms: 1 }, "scheduler resume balance-region-scheduler"),
            (Refusal::SchedulerRemoved(scheduler), "scheduler add balance-region-scheduler"),
            (Refusal::CheckerPaused { checker: CheckerName::Rule, left_ms: 1 }, "checker resume rule"),
            (Refusal::SwitchedOff("enable-make-up-replica"), "config set enable-make-up-replica true"),
            (Refusal::OperatorLimit { item, running: 0, limit: 0 }, "config set replica-schedule-limit 64"),
            (Refusal::OperatorLimit { item, running: 64, limit: 64 }, "operator show"),
            (Refusal::Snapshots { store, count, limit: 1 }, "config set max-snapshot-count 64"),
            (Refusal::PendingPeers { store, count, limit: 1 }, "config set max-pending-peer-count 64"),
            (limited(1), "store limit 3 15 add-peer"),
            (limited(15_000), "store limit add-peer"),
        ];
        for (refusal, command) in reported {
            let commands = remedies(std::slice::from_ref(&refusal));
            assert_eq!(commands, [format!("pd-ctl {command}")], "{refusal}");
        }
        assert_eq!(remedies(&[Refusal::Snapshots { store, count, limit: 64 }]), [""; 0], "as it usually is");
        assert_eq!(remedies(&[Refusal::NoLeader(RegionId(7))]), [""; 0]);
    }
}
