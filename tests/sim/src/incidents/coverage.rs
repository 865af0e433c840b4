//! Each health code appears in some incident, or has a reason why it cannot.

use std::collections::BTreeMap;

use api::{Code, Health};

use crate::report;

/// Codes that no incident reaches, with the reason. Other tests cover them.
const OUT_OF_REACH: &[(&str, &[Code])] = &[
    (
        "needs TLS, encryption or a configuration file",
        &[
            Code::ClientsRejected,
            Code::MemberCertificate,
            Code::PlainTextAllowed,
            Code::OpenAccess,
            Code::EncryptionPartial,
            Code::MemberConfig,
            Code::BackupFailing,
            Code::QuotaLow,
            Code::QuotaExceeded,
        ],
    ),
    (
        "needs tikv/pd or another version",
        &[
            Code::HandedBack,
            Code::SwitchBlocked,
            Code::SwitchUnfinished,
            Code::TwoEtcds,
            Code::TikvPdInstalled,
            Code::ShadowOutdated,
            Code::MemberVersions,
        ],
    ),
    (
        "takes hours, or load that the model of TiKV lacks",
        &[
            Code::GcStalled,
            Code::GcUnconfirmed,
            Code::ResolvedTsStalled,
            Code::StoreFilling,
            Code::StoreSaturated,
            Code::RegionPending,
            Code::RegionLeftover,
            Code::RegionCrowded,
            Code::RegionLastReplica,
        ],
    ),
    ("PD or the operator usually cures it before it is seen", &[Code::StoreDamaged, Code::RegionSilent]),
    (
        "needs a new store, or Regions that PD has never heard of",
        &[Code::StoreUnreachable, Code::KeysUnroutable],
    ),
    (
        "the drills and `--recovery` strike the members' network and disks",
        &[
            Code::SecondGroup,
            Code::LeaderCutOff,
            Code::NoTimestamps,
            Code::DnsFailing,
            Code::MemberWrongUrl,
            Code::MemberLagging,
            Code::LeaderTransferFailing,
            Code::TimestampsPaused,
            Code::TimestampsAhead,
            Code::OneMembersView,
        ],
    ),
    ("computing takes no simulated time", &[Code::PlannerStuck]),
];

pub fn note(health: &Health) {
    for check in &health.checks {
        let codes = [check.code].into_iter().chain(check.cause.as_ref().map(|cause| cause.code));
        codes.for_each(|code| report::checked(&name(code), 1));
    }
}

/// The codes that many runs should have reached, but are not among the operations that they have checked.
pub fn missed_codes(checked: &BTreeMap<String, u64>) -> Vec<Code> {
    let is_excused = |code: &Code| OUT_OF_REACH.iter().any(|(_, codes)| codes.contains(code));
    Code::ALL
        .iter()
        .copied()
        .filter(|code| !is_excused(code) && !checked.contains_key(&name(*code)))
        .collect()
}

fn name(code: Code) -> String {
    format!("reports of {code}")
}
