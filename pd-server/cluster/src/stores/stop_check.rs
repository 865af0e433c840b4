//! Checks whether stores may stop, and puts the result into words.

use formats::{Step, StopCheck};
use input::number_text::count;
use pd_limits::Passes;
use scheduler::{Absence, EndangeredRegion, Purpose, Serving, StopVerdict, StoreId};

use super::selector::{names_place, of_ids, store_names};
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
        passes: Passes,
    ) -> Result<StopCheck, CallError> {
        self.judge_stop(self.serving().await?, selector, stores, batch_max, passes).await
    }

    /// Reads all Regions. Callers share no pass, because a promise must not rest on facts from before its
    /// request.
    pub(super) async fn judge_stop(
        &self,
        input: Serving,
        selector: &str,
        stores: &[u64],
        batch_max: Option<usize>,
        passes: Passes,
    ) -> Result<StopCheck, CallError> {
        let was_changing = self.is_dr_state_changing();
        let unreached = self.reach().probe(input.working_stores().collect()).await;
        let (input, chosen) =
            (input.with_unreached(unreached), stores.iter().copied().map(StoreId).collect());
        let verdict = passes
            .run(move |pass| input.check_stop(&chosen, batch_max.unwrap_or(0), || pass.should_continue()));
        let mut verdict = verdict.await.ok_or(CallError::Over)?;

        let hosts = self.hosts();
        let held = self.holds.in_force().into_iter().flat_map(|hold| hold.stores).collect();
        let mut batch = Vec::new();
        verdict.batch.retain(|store| {
            batch.push(store.0);
            // A single store that PD always needs is still proposed, or a rolling restart would never get to
            // it.
            let lost = hosts.check(&batch, &held).filter(|lost| batch.len() > 1 || !lost.is_permanent);
            batch.pop_if(|_| lost.is_some()).is_none()
        });

        let is_changing = was_changing || self.is_dr_state_changing();
        verdict.batch.retain(|_| !is_changing);
        let mut check = describe(&verdict, stores, batch_max.is_some());
        if check.ok && is_changing {
            let summary =
                format!("{} must not stop yet: the state of DR Auto-Sync is changing", store_names(stores));
            check = StopCheck { ok: false, awaits_dr_state: true, summary, ..check };
        } else if check.ok && self.sites().is_some_and(|sites| sites.is_async) {
            check.reasons.push(
                "DR Auto-Sync is in the state async, so new writes may be in only one data centre".to_owned(),
            );
        }
        Ok(match hosts.check(stores, &held).filter(|_| verdict.may_hold()) {
            Some(lost) => without_pd_quorum(check, &lost, names_place(selector)),
            None => check,
        })
    }

    pub(super) fn hosts(&self) -> Hosts {
        let known = self.stores();
        let present = known.table.values().map(|record| &record.meta).filter(|meta| known.has(meta.id));
        Hosts::new(present.map(|meta| (meta.id, meta.address.as_str())), self.members.states())
    }
}

/// A label or a host names a place, whose hosts are expected to stop. IDs and addresses may mean only the
/// stores' processes, which have to be able to restart even beside the only member.
fn without_pd_quorum(check: StopCheck, lost: &LostQuorum, is_place: bool) -> StopCheck {
    let (named, reasons) = (store_names(&check.stores), vec![lost.reason.clone()]);
    if lost.is_permanent && !is_place {
        let summary = format!("{named} may stop, but PD loses its quorum if the hosts stop too");
        let reasons = [reasons, check.reasons.clone()].concat();
        return if check.ok { StopCheck { summary, reasons, ..check } } else { check };
    }
    let steps = match lost.is_permanent {
        _ if check.batch.as_ref().is_some_and(|batch| !batch.is_empty()) => check.steps,
        true => vec![Step::ok_to_stop(of_ids(&check.stores))],
        false => vec![show_status()],
    };
    let summary = format!("{named} must not stop: PD would have no quorum without the hosts");
    StopCheck {
        ok: false,
        awaits_dr_state: false,
        summary,
        reasons,
        next: Step::actions(&steps),
        steps,
        ..check
    }
}

fn describe(verdict: &StopVerdict, stores: &[u64], has_batch: bool) -> StopCheck {
    let (named, batch) = (store_names(stores), verdict.batch.iter().map(|store| store.0).collect::<Vec<_>>());
    let awaits_dr_state = verdict.may_hold() && !verdict.is_safe();
    let summary = if let Some((purpose, regions)) = verdict.endangered.first_key_value() {
        let harm = match purpose {
            Purpose::Quorum => "have no quorum",
            Purpose::TwoSites => "accept no writes until DR Auto-Sync has changed to async",
            Purpose::Learners | Purpose::OnlyLearner => "have no TiFlash replica or other learner left",
        };
        format!("{named} must not stop: {} would {harm}", count(*regions, "region"))
    } else if verdict.unknown > 0 {
        let unknown = count(verdict.unknown, "key range");
        format!("{named} must not stop yet: this leader has no report about {unknown}")
    } else {
        format!("{named} may stop: every region keeps its quorum")
    };
    let steps = match verdict.named.first() {
        _ if !batch.is_empty() => vec![Step::hold(format!("{} --for 1h", of_ids(&batch)))],
        _ if awaits_dr_state => vec![Step::hold(format!("{} --for 1h", of_ids(stores)))],
        Some(region) => vec![Step::why_region(region.id)],
        None if verdict.unknown > 0 => vec![show_status()],
        None => Vec::new(),
    };
    let warning = (verdict.only_learners > 0).then(|| {
        format!(
            "the only TiFlash replica or other learner of {} stops too",
            count(verdict.only_learners, "region")
        )
    });
    StopCheck {
        ok: verdict.is_safe(),
        awaits_dr_state,
        summary,
        stores: stores.to_vec(),
        endangered: verdict.endangered.values().sum(),
        reasons: verdict.named.iter().take(REASONS_MAX).map(reason).chain(warning).collect(),
        batch: has_batch.then_some(batch),
        next: Step::actions(&steps),
        steps,
    }
}

fn show_status() -> Step {
    Step::command("pd-ctl status", "show all problems")
}

fn reason(EndangeredRegion { id: region, loses, absent }: &EndangeredRegion) -> String {
    let words = |(store, absence): &(StoreId, Absence)| match absence {
        Absence::Held => format!("store {store} is on hold"),
        Absence::Evicted => format!("store {store} may be about to stop, because its leaders are evicted"),
        Absence::Partitioned => format!("store {store} has lost its connection to another store"),
        Absence::Unlisted => format!("DR Auto-Sync has cut off store {store}"),
        Absence::Silent => format!("store {store} is not connected"),
        Absence::Unfit => format!("store {store} is stopping, busy or damaged"),
        Absence::Slow => format!("the disk of store {store} may be hanging"),
        Absence::Full => format!("the disk of store {store} is full"),
        Absence::Unreached => {
            format!("PD cannot connect to store {store}")
        }
        Absence::Lagging => format!("its replica on store {store} is lagging"),
    };
    match (&absent[..], loses) {
        ([], Purpose::Quorum) => format!("region {region} has too few voters on other stores"),
        ([], Purpose::TwoSites) => format!("region {region} has no other voter in that data centre"),
        ([], _) => format!("region {region} has no such learner on another store"),
        _ => format!("region {region}: {}", absent.iter().map(words).collect::<Vec<_>>().join(", and ")),
    }
}
