//! Predicts the effect of losing some stores now, as numbers and as one sentence.

use std::collections::BTreeSet;

use input::number_text::count;
use pd_kv::wall_clock::now_ms;
use pd_limits::Passes;
use scheduler::{DrState, StoreId, StoreLoss};

use crate::{CallError, Cluster, store_names};

impl Cluster {
    /// Reads all Regions. Also returns the time of the numbers in ms since 1970, because callers share them.
    pub async fn loss(&self, stores: &[u64], passes: &Passes) -> Result<(StoreLoss, String, u64), CallError> {
        let (serving, gone) = (self.serving().await?, stores.iter().copied().map(StoreId).collect());
        let as_of_ms = now_ms();
        let read = |passes: Passes| {
            passes.run(move |pass| (serving.loss_of(&gone, || pass.should_continue()), as_of_ms))
        };
        let (loss, as_of_ms) = self.losses.get(passes, stores.to_vec(), read).await.ok_or(CallError::Over)?;
        let members = self.hosts().check(stores, &BTreeSet::new());
        let members =
            members.map(|lost| format!("; without the hosts, PD loses its quorum, because {}", lost.reason));
        let lag = self.dr_lag().filter(|_| loss.only_in_dr > 0);
        let effect = effect(&loss) + &lag.unwrap_or_default() + &members.unwrap_or_default();
        Ok((loss, effect, as_of_ms))
    }

    /// DR's replicas can look healthy although they lack acknowledged writes.
    fn dr_lag(&self) -> Option<String> {
        let status = self.dr_status().filter(|it| it.state == DrState::Async || it.is_partial)?;
        let writes = status.last_sync.as_ref().map(|time| format!("the writes since {time}"));
        Some(format!("; DR may lack {}", writes.as_deref().unwrap_or("acknowledged writes")))
    }
}

fn effect(loss: &StoreLoss) -> String {
    let harms = [
        (loss.lost, "would be lost"),
        (loss.without_majority, "would lose quorum"),
        (loss.on_one_replica, "would have one replica left"),
        (loss.on_stopping_stores, "would depend on a store that is held or evicted"),
        (loss.blocked, "would accept no writes until DR Auto-Sync has changed to async"),
        (loss.without_learners, "would have no TiFlash replica or other learner left"),
    ];
    let harms = harms.into_iter().filter(|(number, _)| *number > 0);
    let harms: Vec<String> =
        harms.map(|(number, words)| format!("{} {words}", count(number, "region"))).collect();
    let silent: Vec<u64> = loss.also_silent.iter().map(|store| store.0).collect();
    match loss.regions {
        0 => "no region loses a replica".to_owned(),
        regions if harms.is_empty() => {
            format!("{} would lose a replica, but keep quorum", count(regions, "region"))
        }
        _ if silent.is_empty() => harms.join(", "),
        _ => format!("{}; PD gets no heartbeats from {} either", harms.join(", "), store_names(&silent)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_tells_the_worst_first() {
        assert_eq!(effect(&StoreLoss::default()), "no region loses a replica");
        let harmless = StoreLoss { regions: 1_204, ..StoreLoss::default() };
        assert_eq!(effect(&harmless), "1,204 regions would lose a replica, but keep quorum");
        assert_eq!(
            effect(&StoreLoss { lost: 1, on_one_replica: 20, without_majority: 21, ..harmless }),
            "1 region would be lost, 21 regions would lose quorum, 20 regions would have one replica left"
        );
    }
}
