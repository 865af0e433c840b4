//! Acknowledged data survives a power cut. `tests::power_cut` explains the method, and `make power-cuts`
//! makes more cuts.

use anyhow::{Result, ensure};
use clap::ValueEnum;
use testkit::external;
use tests::power_cut::{CutOperation, CutPlan, CutReport, NameSyncs, cut_power, judge};

/// Determines when the power is cut.
const SEED: u64 = 1;
/// Cuts of an operation that also has to detect missing syncs. Both runs make the same cuts, so that the
/// second one shows how sensitive the first one is.
const CUTS_WITH_PROOF: usize = 26;
/// Cuts of each other operation. Every recording has a different timing, so repeated runs cover different
/// moments.
const CUTS: usize = 8;

/// Returns paths whose syncs are essential. If the model ignores them, data must be lost. Otherwise the tests
/// would prove nothing.
fn needed(operation: CutOperation) -> &'static [&'static str] {
    match operation {
        CutOperation::Membership => &["*/raft/*", "*/state/*", "*/"],
        CutOperation::StoreWrites => &["store-1/raft/*", "store-1/data/*", "*/"],
        CutOperation::FirstStart
        | CutOperation::LargeValues
        | CutOperation::Restart
        | CutOperation::RegionSplit
        | CutOperation::RegionPeers
        | CutOperation::LogCompaction
        | CutOperation::Conversion
        | CutOperation::Encryption => &[],
    }
}

#[test]
fn a_power_cut_loses_nothing_unless_a_sync_is_missing() -> Result<()> {
    if !external::has(&["strace", "--version"], "strace")? {
        return Ok(());
    }
    // The last operations start first. Those with proofs take longest, because a store that has lost its
    // Regions is only found out by a timeout.
    let mut operations = CutOperation::value_variants().to_vec();
    operations.sort_by_key(|operation| needed(*operation).len());
    let reports = cut_power(&operations, |operation, _| {
        let cuts = if needed(operation).is_empty() { CUTS } else { CUTS_WITH_PROOF };
        let plan = CutPlan { seed: SEED, cuts, names: NameSyncs::Strict, ignored: None, failures_max: 3 };
        let without =
            |path: &&str| CutPlan { ignored: Some(path.to_string()), failures_max: 1, ..plan.clone() };
        let proofs = needed(operation).iter().map(without);
        std::iter::once(plan.clone()).chain(proofs).collect()
    })?;
    let (proofs, reports): (Vec<CutReport>, Vec<CutReport>) =
        reports.into_iter().partition(|report| report.ignored.is_some());
    judge(&reports, SEED)?;
    for report in reports {
        ensure!(report.cuts >= CUTS, "{report}");
    }
    for report in proofs {
        let failure = report.failures.first();
        println!("{report}: {}", failure.map_or("", |failure| &failure.reason));
        ensure!(failure.is_some(), "the tests would not see that a sync is missing: {report}");
    }
    Ok(())
}
