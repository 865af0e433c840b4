//! Adds to the prediction of a loss how complete the leader's knowledge is.

use std::sync::Arc;

use api::StoreLoss;
use pd_cluster::{LeaderSession, store_names};
use pd_limits::Passes;

use super::HealthMonitor;

impl HealthMonitor {
    /// Returns `None` if there is no survey in this leader term, as before bootstrap.
    pub async fn loss(
        self: &Arc<Self>,
        session: &Arc<LeaderSession>,
        passes: &Passes,
        stores: &[u64],
    ) -> Option<StoreLoss> {
        let heard_permille = self.last_survey(session).await?.heard_permille;
        let (loss, effect, as_of_ms) = session.cluster().ok()?.loss(stores, passes).await.ok()?;
        let unheard = match heard_permille {
            1_000.. => String::new(),
            share => format!("; only {} % of the regions are known so far", share / 10),
        };
        let fail = match (loss.have_failed, stores.len()) {
            (false, 1) => "fails now",
            (false, _) => "fail now",
            (true, 1) => "does not return",
            (true, _) => "do not return",
        };
        Some(StoreLoss {
            as_of_ms,
            heard_permille,
            store: stores.first().copied().unwrap_or_default(),
            stores: stores.to_vec(),
            regions: loss.regions,
            lost: loss.lost,
            on_one_replica: loss.on_one_replica,
            without_majority: loss.without_majority,
            named: loss.named.iter().map(|region| region.0).collect(),
            summary: format!("if {} {fail}, {effect}{unheard}", store_names(stores)),
        })
    }
}
