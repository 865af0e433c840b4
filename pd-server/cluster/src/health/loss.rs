//! Predicts from the newest survey the effect of losing a store now, as numbers and as one sentence.

use std::sync::Arc;

use api::StoreLoss;
use input::number_text::count;
use tracing::warn;

use super::HealthMonitor;
use crate::LeaderSession;

impl HealthMonitor {
    /// Computes the effect of losing `store`. Returns `None` if there is no survey in this leader term, as before
    /// bootstrap. The work runs on its own thread and reads published pages, so the planner is not asked.
    pub async fn loss(
        self: &Arc<Self>,
        session: &Arc<LeaderSession>,
        store: scheduler::StoreId,
    ) -> Option<StoreLoss> {
        self.wait_for_survey(session).await;
        let (survey, part) = {
            let surveyed = self.surveyed.lock();
            let surveyed = surveyed.as_ref().filter(|s| s.term == session.term)?;
            (Arc::clone(&surveyed.survey), surveyed.part.clone())
        };
        let counted = tokio::task::spawn_blocking(move || survey.lock().loss_of(store)).await;
        let loss =
            counted.map_err(|error| warn!(%error, "cannot compute the effect of losing a store")).ok()?;
        Some(to_api(&loss, part.wall_ms(loss.at), part.health.heard.regions_permille))
    }
}

/// Converts the planner's numbers and adds a sentence.
fn to_api(loss: &scheduler::StoreLoss, as_of_ms: u64, heard_permille: u16) -> StoreLoss {
    StoreLoss {
        as_of_ms,
        heard_permille,
        store: loss.store.0,
        regions: loss.regions,
        lost: loss.lost,
        on_one_replica: loss.on_one_replica,
        without_majority: loss.without_majority,
        named: loss.named.iter().map(|region| region.0).collect(),
        summary: summary(loss, heard_permille),
    }
}

fn summary(loss: &scheduler::StoreLoss, heard_permille: u16) -> String {
    let (store, regions) = (loss.store, count(loss.regions, "region"));
    let unheard = match heard_permille {
        1_000.. => String::new(),
        share => format!("; only {} % of the regions are known so far", share / 10),
    };
    if loss.regions == 0 {
        return format!("if store {store} fails now, no region loses a replica{unheard}");
    }
    let parts: Vec<String> = [
        (loss.lost, "would be lost"),
        (loss.on_one_replica, "would have one replica left"),
        (loss.without_majority, "would lose quorum"),
    ]
    .into_iter()
    .enumerate()
    // The number of lost Regions is always reported, even if it is 0, because it answers the question.
    .filter(|(place, (number, _))| *place == 0 || *number > 0)
    .map(|(_, (number, words))| format!("{} {words}", count(number, "region")))
    .collect();
    let lose = if loss.regions == 1 { "loses" } else { "lose" };
    format!("if store {store} fails now, {regions} {lose} a replica: {}{unheard}", parts.join(", "))
}

#[cfg(test)]
mod tests {
    use scheduler::{RegionId, StoreId, Time};

    use super::*;

    fn loss(numbers: [u64; 4]) -> scheduler::StoreLoss {
        let [regions, lost, on_one_replica, without_majority] = numbers;
        let named = vec![RegionId(7); usize::from(lost > 0)];
        let (at, store) = (Time(5), StoreId(4));
        scheduler::StoreLoss { at, store, regions, lost, on_one_replica, without_majority, named }
    }

    #[test]
    fn the_sentence_tells_the_worst_first_and_what_is_not_known() {
        let reported = |numbers, heard| to_api(&loss(numbers), 1_000, heard).summary;
        assert_eq!(reported([0; 4], 1_000), "if store 4 fails now, no region loses a replica");
        assert_eq!(
            reported([1_204, 0, 0, 0], 1_000),
            "if store 4 fails now, 1,204 regions lose a replica: 0 regions would be lost"
        );
        assert_eq!(
            reported([1_204, 1, 20, 21], 834),
            "if store 4 fails now, 1,204 regions lose a replica: 1 region would be lost, 20 regions would have one replica left, \
             21 regions would lose quorum; only 83 % of the regions are known so far"
        );
    }

    #[test]
    fn the_numbers_are_the_survey_s() {
        let reported = to_api(&loss([9, 1, 2, 3]), 1_000, 1_000);
        assert_eq!((reported.store, reported.as_of_ms, reported.named), (4, 1_000, vec![7]));
        assert_eq!(
            (reported.regions, reported.lost, reported.on_one_replica, reported.without_majority),
            (9, 1, 2, 3)
        );
    }
}
