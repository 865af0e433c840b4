//! Checks the text of each refusal.

use std::sync::Arc;

use super::*;
use crate::operator::EndReason;

/// More than four minutes. In milliseconds, the number has six digits.
const SOME_MS: u64 = 290_123;

/// An example of each kind. All its durations are [`SOME_MS`].
fn example(kind: RefusalKind) -> Refusal {
    let (region, store, epoch) = (RegionId(7), StoreId(3), RegionEpoch { conf_ver: 2, version: 1 });
    let (count, limit, needed) = (9, 4, 5);
    match kind {
        RefusalKind::RecentlyLeft => Refusal::RecentlyLeft { region, store, left_ms: SOME_MS },
        RefusalKind::Resting => Refusal::Resting { region, left_ms: SOME_MS },
        RefusalKind::TooLargeToMove => Refusal::TooLargeToMove { region, size_mib: 600, limit_mib: 512 },
        RefusalKind::AboveTarget => Refusal::AboveTarget(store),
        RefusalKind::BelowTarget => Refusal::BelowTarget(store),
        RefusalKind::LacksLabel => Refusal::LacksLabel { store, label: "zone".to_owned() },
        RefusalKind::UnknownRegion => Refusal::UnknownRegion(region),
        RefusalKind::UnknownStore => Refusal::UnknownStore(store),
        RefusalKind::BadReport => Refusal::BadReport { region, what: "its leader is none of its peers" },
        RefusalKind::StaleEpoch => {
            Refusal::StaleEpoch { region, given: epoch, known_region: RegionId(8), known: epoch }
        }
        RefusalKind::StaleTerm => Refusal::StaleTerm { region, given: 5, known: 6 },
        RefusalKind::Halted => Refusal::Halted,
        RefusalKind::Shadow => Refusal::Shadow(Cause::BalanceSize),
        RefusalKind::SwitchedOff => Refusal::SwitchedOff("enable-make-up-replica"),
        RefusalKind::SchedulerRemoved => Refusal::SchedulerRemoved(SchedulerName::BalanceLeader),
        RefusalKind::SchedulerPaused => {
            Refusal::SchedulerPaused { scheduler: SchedulerName::BalanceRegion, left_ms: SOME_MS }
        }
        RefusalKind::CheckerPaused => Refusal::CheckerPaused { checker: CheckerName::Rule, left_ms: SOME_MS },
        RefusalKind::LoadUnknown => Refusal::LoadUnknown { left_ms: 42_000 },
        RefusalKind::NotPrepared => Refusal::NotPrepared { store, reported: 9, known: 4 },
        RefusalKind::IdsLacking => Refusal::IdsLacking { needed, available: 0 },
        RefusalKind::TooManySplits => Refusal::TooManySplits { count, limit },
        RefusalKind::OperatorRuns => Refusal::OperatorRuns(region),
        RefusalKind::NoOperator => Refusal::NoOperator(region),
        RefusalKind::NothingToDo => Refusal::NothingToDo(region),
        RefusalKind::OperatorLimit => {
            Refusal::OperatorLimit { item: "replica-schedule-limit", running: 9, limit: 4 }
        }
        RefusalKind::Joint => Refusal::Joint(region),
        RefusalKind::NoLeader => Refusal::NoLeader(region),
        RefusalKind::HoldsReplica => Refusal::HoldsReplica(store),
        RefusalKind::HoldsNoReplica => Refusal::HoldsNoReplica(store),
        RefusalKind::StoreLeaves => Refusal::StoreLeaves(store),
        RefusalKind::StoreSilent => {
            let (health, is_awaited) = (StoreHealth::Disconnected, false);
            Refusal::StoreSilent { store, health, silent_ms: SOME_MS, is_awaited }
        }
        RefusalKind::StoreUnreached => Refusal::StoreUnreached(store),
        RefusalKind::StoreBusy => Refusal::StoreBusy(store),
        RefusalKind::StoreHeld => Refusal::StoreHeld(store),
        RefusalKind::StoreStopping => Refusal::StoreStopping(store),
        RefusalKind::StoreDamaged => Refusal::StoreDamaged(store),
        RefusalKind::AlmostFull => Refusal::AlmostFull(store),
        RefusalKind::SpecialUse => Refusal::SpecialUse(store),
        RefusalKind::IgnoredTransfer => Refusal::IgnoredTransfer { store, left_ms: SOME_MS },
        RefusalKind::KeepsCrashing => Refusal::KeepsCrashing { store, times: 4, wait_ms: SOME_MS },
        RefusalKind::LeadersEvicted => Refusal::LeadersEvicted(store),
        RefusalKind::NetworkSlow => Refusal::NetworkSlow(store),
        RefusalKind::StoreSlow => Refusal::StoreSlow { store, scheduler: SchedulerName::EvictSlowStore },
        RefusalKind::LeadersRejected => Refusal::LeadersRejected { store, label: "zone=z1".to_owned() },
        RefusalKind::LeadersGranted => Refusal::LeadersGranted(store),
        RefusalKind::Exclusive => Refusal::Exclusive { store, label: "engine=tiflash".to_owned() },
        RefusalKind::RuleForbids => Refusal::RuleForbids { store, rule: Arc::default() },
        RefusalKind::TooFewStores => Refusal::TooFewStores(Box::default()),
        RefusalKind::BreaksRules => Refusal::BreaksRules { region, what: "lose a replica" },
        RefusalKind::LabelForbids => {
            Refusal::LabelForbids { region, rule: "br".to_owned(), effect: "schedule=deny" }
        }
        RefusalKind::SharesLocation => {
            Refusal::SharesLocation { store, other: StoreId(4), label: "zone".to_owned() }
        }
        RefusalKind::LowSpace => Refusal::LowSpace { store, used_per_mille: 804, limit_per_mille: 800 },
        RefusalKind::DiskReserve => Refusal::DiskReserve { store, used_per_mille: 904, limit_per_mille: 900 },
        RefusalKind::Snapshots => Refusal::Snapshots { store, count, limit },
        RefusalKind::PendingPeers => Refusal::PendingPeers { store, count, limit },
        RefusalKind::MovesInFlight => {
            Refusal::MovesInFlight { store, count, bytes: 1 << 20, limit, limit_bytes: 1 << 20 }
        }
        RefusalKind::StoreLimit => {
            let kind = LimitKind::AddPeer;
            Refusal::StoreLimit { store, kind, rate: Rate(15_000), available: 0, needed }
        }
        RefusalKind::PeerUnhealthy => Refusal::PeerUnhealthy(PeerId(8)),
        RefusalKind::NotVoter => Refusal::NotVoter(PeerId(8)),
        RefusalKind::WitnessInterval => Refusal::WitnessInterval { region, left_ms: SOME_MS },
        RefusalKind::RecentlyScattered => Refusal::RecentlyScattered { region, left_ms: SOME_MS },
        RefusalKind::ScatterQueued => Refusal::ScatterQueued(region),
        RefusalKind::NoTarget => {
            let because = vec![(RefusalKind::StoreBusy, 2), (RefusalKind::SchedulerPaused, 1)];
            Refusal::NoTarget { region, stores: 3, up: 3, because, rule: Arc::default(), needs: None }
        }
        RefusalKind::LeaderLost => Refusal::LeaderLost { region, store, for_ms: SOME_MS, candidate: None },
        RefusalKind::NoLeaderTarget => Refusal::NoLeaderTarget(region),
        RefusalKind::TooFewHealthy => Refusal::TooFewHealthy { region, healthy: 1, needed: 2 },
        RefusalKind::TimesOut => {
            let waits_for = Some(Refusal::StoreBusy(store));
            let last = EndReason::StepTimedOut { index: 0, limit_ms: SOME_MS, waits_for }.to_string();
            Refusal::TimesOut { region, times: 3, for_ms: SOME_MS, last }
        }
        RefusalKind::Full => Refusal::Full { what: "regions", count, limit },
        RefusalKind::BadRequest => Refusal::BadRequest("each store at most once".into()),
    }
}

/// True when the text contains a number of milliseconds with at least six digits.
fn has_raw_clock(text: &str) -> bool {
    text.match_indices("ms").any(|(at, _)| {
        let before = text[..at].trim_end_matches(' ');
        before.chars().rev().take_while(char::is_ascii_digit).count() >= 6
    })
}

#[test]
fn no_refusal_and_no_end_of_an_operator_shows_a_raw_clock() {
    assert!(has_raw_clock("until 31536893771ms") && has_raw_clock("for 600000 ms: 2 ms"));
    for &kind in ALL_KINDS {
        let refusal = example(kind);
        assert_eq!(refusal.kind(), kind);
        assert!(!has_raw_clock(&refusal.to_string()), "{refusal}");
    }
    let without_effect = EndReason::StepTimedOut { index: 1, limit_ms: 600_000, waits_for: None };
    assert_eq!(without_effect.to_string(), "timed out: step 1 showed no effect within 10 m");
}

#[test]
fn a_pause_shows_how_long_it_still_lasts() {
    let reported = |kind| example(kind).to_string();
    assert_eq!(reported(RefusalKind::SchedulerPaused), "balance-region-scheduler is paused for 4 m more");
    assert_eq!(reported(RefusalKind::CheckerPaused), "the rule checker is paused for 4 m more");
}

#[test]
fn a_limit_names_its_item() {
    let reported = |kind| example(kind).to_string();
    assert_eq!(
        reported(RefusalKind::OperatorLimit),
        "9 operators of this kind are running, the limit is 4 (replica-schedule-limit)"
    );
    assert!(reported(RefusalKind::Snapshots).ends_with("the limit is 4 (max-snapshot-count)"));
    assert!(reported(RefusalKind::PendingPeers).ends_with("the limit is 4 (max-pending-peer-count)"));
}
