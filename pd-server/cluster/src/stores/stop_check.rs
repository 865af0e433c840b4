//! Checks whether stores may stop, and puts the result into words.

use api::StopCheck;
use input::number_text::count;
use scheduler::{Absence, RegionId, StopInput, StopVerdict, StoreId};

use super::selector::{of_ids, store_names};
use crate::{CallError, Cluster};

/// At most this many Regions get a sentence.
const REASONS_MAX: usize = 3;

impl Cluster {
    /// With `batch_max`, the result also proposes up to that many of the stores.
    pub async fn check_stop(&self, stores: &[u64], batch_max: Option<usize>) -> Result<StopCheck, CallError> {
        judge(self.plan(|planner, now| planner.stop_input(now)).await?, stores, batch_max).await
    }
}

/// Reads all Regions, on a thread that may block.
pub(super) async fn judge(
    input: StopInput,
    stores: &[u64],
    batch_max: Option<usize>,
) -> Result<StopCheck, CallError> {
    let chosen = stores.iter().copied().map(StoreId).collect();
    let verdict = tokio::task::spawn_blocking(move || input.check(&chosen, batch_max.unwrap_or(0))).await;
    Ok(describe(&verdict.map_err(|_| CallError::Over)?, stores, batch_max.is_some()))
}

fn describe(verdict: &StopVerdict, stores: &[u64], has_batch: bool) -> StopCheck {
    let (named, batch) = (store_names(stores), verdict.batch.iter().map(|store| store.0).collect::<Vec<_>>());
    let summary = if verdict.endangered > 0 {
        format!("{named} must not stop: {} would have no quorum", count(verdict.endangered, "region"))
    } else if verdict.unknown > 0 {
        let unknown = count(verdict.unknown, "key range");
        format!("{named} must not stop yet: this leader has no report about {unknown}")
    } else {
        format!("{named} may stop: every region keeps its quorum")
    };
    let next = match verdict.named.first() {
        _ if !batch.is_empty() => vec![format!("pd-ctl hold {} --for 1h", of_ids(&batch))],
        Some((region, _)) => vec![format!("pd-ctl why region {region}")],
        None if verdict.unknown > 0 => vec!["pd-ctl status".to_owned()],
        None => Vec::new(),
    };
    StopCheck {
        ok: verdict.is_safe(),
        summary,
        stores: stores.to_vec(),
        endangered: verdict.endangered,
        reasons: verdict
            .named
            .iter()
            .take(REASONS_MAX)
            .map(|(region, absent)| reason(*region, absent))
            .collect(),
        batch: has_batch.then_some(batch),
        next,
    }
}

fn reason(region: RegionId, absent: &[(StoreId, Absence)]) -> String {
    let words = |(store, absence): &(StoreId, Absence)| match absence {
        Absence::Held => format!("store {store} is on hold"),
        Absence::Silent => format!("store {store} is not connected"),
        Absence::Unfit => format!("store {store} is stopping, busy or damaged"),
        Absence::Lagging => format!("its replica on store {store} is lagging"),
    };
    match absent {
        [] => format!("region {region} has too few voters on other stores"),
        _ => format!("region {region}: {}", absent.iter().map(words).collect::<Vec<_>>().join(", and ")),
    }
}
