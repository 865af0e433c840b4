//! Checks whether stores may stop, and puts the result into words.

use api::StopCheck;
use input::number_text::count;
use scheduler::{Absence, RegionId, StopInput, StopVerdict, StoreId};

use super::selector::{of_ids, store_names};
use super::stop_members::{Hosts, LostQuorum};
use crate::{CallError, Cluster};

/// At most this many Regions get a sentence.
const REASONS_MAX: usize = 3;

impl Cluster {
    /// Checks the `stores` that `selector` names. With `batch_max`, the result also proposes up to that many
    /// of them.
    pub async fn check_stop(
        &self,
        selector: &str,
        stores: &[u64],
        batch_max: Option<usize>,
    ) -> Result<StopCheck, CallError> {
        let input = self.plan(|planner, now| planner.stop_input(now)).await?;
        self.judge_stop(input, selector, stores, batch_max).await
    }

    /// Reads all Regions, on a thread that may block.
    pub(super) async fn judge_stop(
        &self,
        input: StopInput,
        selector: &str,
        stores: &[u64],
        batch_max: Option<usize>,
    ) -> Result<StopCheck, CallError> {
        let unreached = self.reach().probe(input.working_stores().collect()).await;
        let (input, chosen) =
            (input.with_unreached(unreached), stores.iter().copied().map(StoreId).collect());
        let verdict = tokio::task::spawn_blocking(move || input.check(&chosen, batch_max.unwrap_or(0))).await;
        let mut verdict = verdict.map_err(|_| CallError::Over)?;

        let known = self.stores();
        let present = known.table.values().map(|record| &record.meta).filter(|meta| known.has(meta.id));
        let hosts = Hosts::new(present.map(|meta| (meta.id, meta.address.as_str())), self.members.states());
        let held = self.holds.in_force().into_iter().flat_map(|hold| hold.stores).collect();
        let mut batch = Vec::new();
        verdict.batch.retain(|store| {
            batch.push(store.0);
            // A single store that PD always needs is still proposed, or a rolling restart would never get to
            // it.
            let lost = hosts.check(&batch, &held).filter(|lost| batch.len() > 1 || !lost.is_permanent);
            batch.pop_if(|_| lost.is_some()).is_none()
        });
        let check = describe(&verdict, stores, batch_max.is_some());
        Ok(match hosts.check(stores, &held).filter(|_| check.ok) {
            Some(lost) => without_pd_quorum(check, &lost, selector.contains('=')),
            None => check,
        })
    }
}

/// A label names a place, whose hosts are expected to stop. IDs may mean only the stores' processes, which
/// have to be able to restart even beside the only member.
fn without_pd_quorum(check: StopCheck, lost: &LostQuorum, is_place: bool) -> StopCheck {
    let (named, reasons) = (store_names(&check.stores), vec![lost.reason.clone()]);
    if lost.is_permanent && !is_place {
        let summary = format!("{named} may stop, but PD loses its quorum if the hosts stop too");
        return StopCheck { summary, reasons, ..check };
    }
    let next = match lost.is_permanent {
        _ if !check.next.is_empty() => check.next,
        true => vec![format!("pd-ctl ok-to-stop {}", of_ids(&check.stores))],
        false => vec!["pd-ctl status".to_owned()],
    };
    let summary = format!("{named} must not stop: PD would have no quorum without the hosts");
    StopCheck { ok: false, summary, reasons, next, ..check }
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
        Absence::Slow => format!("the disk of store {store} may be hanging"),
        Absence::Full => format!("the disk of store {store} is full"),
        Absence::Unreached => {
            format!("PD cannot connect to store {store}")
        }
        Absence::Lagging => format!("its replica on store {store} is lagging"),
    };
    match absent {
        [] => format!("region {region} has too few voters on other stores"),
        _ => format!("region {region}: {}", absent.iter().map(words).collect::<Vec<_>>().join(", and ")),
    }
}
