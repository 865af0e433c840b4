//! Converts a refusal of the planner to a line: the text, the deciding number with its limit, the subject,
//! and the commands that help.

use api::{Reason, Step, Subject};
use pd_records::config::catalog;
use scheduler::{REGION_SILENT_MS, Refusal, RefusalKind, StoreLimit};

use super::steps;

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

        Refusal::StoreSilent { silent_ms, .. } | Refusal::LeaderLost { for_ms: silent_ms, .. } => {
            return Numbers { number: Some(*silent_ms), limit: None };
        }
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
        | Refusal::LeaderLost { region, .. }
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

/// Steps that remove the reasons for refusals.
pub fn remedies(refusals: &[Refusal]) -> Vec<Step> {
    refusals.iter().flat_map(remedy).collect()
}

fn remedy(refusal: &Refusal) -> Vec<Step> {
    let command = |line: String, purpose| Step::command(format!("pd-ctl {line}"), purpose);
    let free = |scheduler, store| {
        command(
            format!("scheduler config {scheduler}-leader-scheduler delete-store {store}"),
            "free the store",
        )
        .only_if("no tool still needs it")
    };
    vec![match refusal {
        Refusal::Halted => return steps::resume_scheduling().into(),
        Refusal::NoTarget { because, .. } => {
            let is_full = |(kind, _): &(RefusalKind, usize)| {
                matches!(kind, RefusalKind::LowSpace | RefusalKind::DiskReserve | RefusalKind::AlmostFull)
            };
            let cure = match because.iter().any(is_full) {
                true => Step::words("free disk space on the full stores, or add a store"),
                false => add_store(),
            };
            return vec![steps::show_stores(), cure];
        }
        Refusal::TooFewStores(_) => add_store(),
        // Until then, the other replicas of an idle Region may still notice the loss by themselves.
        Refusal::LeaderLost { region, for_ms: REGION_SILENT_MS.., candidate: Some(store), .. } => {
            Step::words(format!("restart store {store}"))
                .only_if(format!("its log shows no progress in the election of region {region}"))
        }
        Refusal::SwitchedOff(item) => steps::restore_default(item, true),
        Refusal::CheckerPaused { checker, .. } => steps::resume_checker(checker),
        Refusal::SchedulerPaused { scheduler, .. } => {
            command(format!("scheduler resume {scheduler}"), "let it schedule again")
        }
        Refusal::SchedulerRemoved(scheduler) => {
            command(format!("scheduler add {scheduler}"), "let it schedule again")
        }
        Refusal::LeadersEvicted(store) => free("evict", store),
        Refusal::LeadersGranted(store) => free("grant", store),
        Refusal::StoreHeld(store) => Step::unhold(store),
        Refusal::LeadersRejected { .. } => {
            command("-o table config show label-property".into(), "show these settings")
        }
        Refusal::StoreLimit { store, kind, rate, .. } => match StoreLimit::default().of(*kind) {
            usual if *rate < usual => {
                command(format!("store limit {store} {usual} {kind}"), "restore the default speed of moves")
            }
            _ => command(format!("-o table store limit {kind}"), "show how fast replicas may move"),
        },
        Refusal::OperatorLimit { item, limit, .. } => usual(item, *limit as u64)
            .unwrap_or_else(|| command("-o table operator show".into(), "list the running operators")),
        Refusal::Snapshots { limit, .. } => return Vec::from_iter(usual("max-snapshot-count", *limit)),
        Refusal::PendingPeers { limit, .. } => {
            return Vec::from_iter(usual("max-pending-peer-count", *limit));
        }
        Refusal::TimesOut { region, .. } => {
            let logs = "look for failed elections, connections or snapshots in the logs of the stores";
            return vec![Step::why_region(region), Step::words(logs)];
        }
        Refusal::LabelForbids { .. } => steps::show_label_rules(),
        Refusal::LacksLabel { store, label } => {
            command(format!("store label {store} {label}=VALUE"), "tell PD where the store is")
        }
        // The numbers explain the other refusals. No single command helps against them.
        _ => return Vec::new(),
    }]
}

/// The refusal names the labels that it needs.
fn add_store() -> Step {
    Step::words("add a store that the placement rule allows")
}

/// Adapts steps to a running unsafe recovery. Scheduling is halted until it ends, whatever the configuration
/// says.
pub fn during_recovery(all: Vec<Step>) -> Vec<Step> {
    let resume = steps::resume_scheduling();
    steps::unique(
        all.into_iter().map(|step| if resume.contains(&step) { steps::show_recovery() } else { step }),
    )
}

/// Resets a scheduling limit to its default, if it is below the default.
fn usual(item: &str, limit: u64) -> Option<Step> {
    let usual = catalog::named(&format!("schedule.{item}"))?.default.as_u64()?;
    (limit < usual).then(|| steps::restore_default(item, usual))
}

#[cfg(test)]
mod tests {
    use scheduler::{CheckerName, LimitKind, Rate, RegionId, SchedulerName, StoreId};

    use super::*;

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
            (Refusal::OperatorLimit { item, running: 64, limit: 64 }, "-o table operator show"),
            (Refusal::Snapshots { store, count, limit: 1 }, "config set max-snapshot-count 64"),
            (Refusal::PendingPeers { store, count, limit: 1 }, "config set max-pending-peer-count 64"),
            (limited(1), "store limit 3 15 add-peer"),
            (limited(15_000), "-o table store limit add-peer"),
        ];
        for (refusal, command) in reported {
            let commands = Step::actions(&remedy(&refusal));
            assert_eq!(commands, [format!("pd-ctl {command}")], "{refusal}");
        }
        assert_eq!(remedies(&[Refusal::Snapshots { store, count, limit: 64 }]), [], "as it usually is");
        assert_eq!(remedies(&[Refusal::NoLeader(RegionId(7))]), []);
    }
}
