//! Predicts from the newest survey the effect of losing a store now, as numbers and as one sentence.

use std::sync::Arc;

use api::StoreLoss;
use input::number_text::count;
use pd_cluster::{LeaderSession, store_names};
use scheduler::StoreId;

use super::HealthMonitor;

impl HealthMonitor {
    /// Computes the effect of losing `stores`. Returns `None` if there is no survey in this leader term, as
    /// before bootstrap. The work runs on its own thread and reads published pages, so the planner is not
    /// asked.
    pub async fn loss(self: &Arc<Self>, session: &Arc<LeaderSession>, stores: &[u64]) -> Option<StoreLoss> {
        let lost: Vec<StoreId> = stores.iter().copied().map(StoreId).collect();
        let (loss, part) = self.read_survey(session, move |survey| survey.loss_of(&lost)).await?;
        Some(to_api(&loss, stores, part.wall_ms(loss.at), part.health.heard.regions_permille))
    }
}

/// Converts the planner's numbers and adds a sentence.
fn to_api(loss: &scheduler::StoreLoss, stores: &[u64], as_of_ms: u64, heard_permille: u16) -> StoreLoss {
    StoreLoss {
        as_of_ms,
        heard_permille,
        store: stores.first().copied().unwrap_or_default(),
        stores: stores.to_vec(),
        regions: loss.regions,
        lost: loss.lost,
        on_one_replica: loss.on_one_replica,
        without_majority: loss.without_majority,
        named: loss.named.iter().map(|region| region.0).collect(),
        summary: summary(loss, stores, heard_permille),
    }
}

fn summary(loss: &scheduler::StoreLoss, stores: &[u64], heard_permille: u16) -> String {
    let harms = [
        (loss.lost, "would be lost"),
        (loss.without_majority, "would lose quorum"),
        (loss.on_one_replica, "would have one replica left"),
    ];
    let harms = harms.into_iter().filter(|(number, _)| *number > 0);
    let harms: Vec<String> =
        harms.map(|(number, words)| format!("{} {words}", count(number, "region"))).collect();
    let effect = match loss.regions {
        0 => "no region loses a replica".to_owned(),
        regions if harms.is_empty() => {
            format!("{} would lose a replica, but keep quorum", count(regions, "region"))
        }
        _ => harms.join(", "),
    };
    let unheard = match heard_permille {
        1_000.. => String::new(),
        share => format!("; only {} % of the regions are known so far", share / 10),
    };
    let fail = if stores.len() == 1 { "fails" } else { "fail" };
    format!("if {} {fail} now, {effect}{unheard}", store_names(stores))
}

#[cfg(test)]
mod tests {
    use scheduler::{RegionId, Time};

    use super::*;

    fn loss(numbers: [u64; 4]) -> scheduler::StoreLoss {
        let [regions, lost, on_one_replica, without_majority] = numbers;
        let named = vec![RegionId(7); usize::from(lost > 0)];
        scheduler::StoreLoss { at: Time(5), regions, lost, on_one_replica, without_majority, named }
    }

    #[test]
    fn the_sentence_tells_the_worst_first_and_what_is_not_known() {
        let reported = |numbers, heard| to_api(&loss(numbers), &[4], 1_000, heard).summary;
        assert_eq!(reported([0; 4], 1_000), "if store 4 fails now, no region loses a replica");
        assert_eq!(
            reported([1_204, 0, 0, 0], 1_000),
            "if store 4 fails now, 1,204 regions would lose a replica, but keep quorum"
        );
        assert_eq!(
            reported([1_204, 1, 20, 21], 834),
            "if store 4 fails now, 1 region would be lost, 21 regions would lose quorum, 20 regions would have one replica left; \
             only 83 % of the regions are known so far"
        );
    }

    #[test]
    fn the_numbers_are_the_survey_s() {
        let reported = to_api(&loss([9, 1, 2, 3]), &[4], 1_000, 1_000);
        assert_eq!((reported.store, reported.as_of_ms, reported.named), (4, 1_000, vec![7]));
        assert_eq!(
            (reported.regions, reported.lost, reported.on_one_replica, reported.without_majority),
            (9, 1, 2, 3)
        );
    }
}
