//! Runs forecasts, one at a time. A forecast, which `scheduler` computes, shows the moves that a change would
//! cause.

use std::cell::RefCell;
use std::time::Instant;

use pd_limits::{Budget, FORECAST_PLANNING_MAX, Pass, Passes};
use scheduler::{ClusterChange, Forecast, Refusal};

use crate::Cluster;
use crate::owner::requests::CallError;

#[derive(Debug, thiserror::Error)]
pub enum ForecastError {
    #[error("another forecast is in progress; try again")]
    Busy,
    /// The planner rejects the change, for example because a store has just been removed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the planning ended early; the leader's log has the details")]
    Failed,
}

impl Cluster {
    /// Forecasts the planner's moves after `change`. The forecast is a pass over the published
    /// Regions. So the owner only has to copy its stores.
    pub async fn forecast(
        &self,
        change: ClusterChange,
        forecasts: &Budget,
        passes: Passes,
    ) -> Result<Forecast, ForecastError> {
        let permit = forecasts.try_take(1).map_err(|_| ForecastError::Busy)?;
        let input = self.plan(|planner, now| planner.forecast_input(now)).await?;
        let plan = move |pass: &mut Pass| {
            let (_permit, pass, mut deadline) = (permit, RefCell::new(pass), None);
            let is_awaited = || pass.borrow_mut().should_continue();
            input.forecast_while(&change, is_awaited, || {
                let now = Instant::now();
                is_awaited() && now < *deadline.get_or_insert(now + FORECAST_PLANNING_MAX)
            })
        };
        Ok(passes.run(plan).await.ok_or(ForecastError::Failed)??)
    }
}
