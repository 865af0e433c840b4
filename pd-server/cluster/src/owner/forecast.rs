//! Runs forecasts, one at a time. A forecast, which `scheduler` computes, shows the moves that a change would
//! cause.

use std::sync::Arc;
use std::time::Instant;

use pd_limits::{Budget, FORECAST_PLANNING_MAX};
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
    #[error("the planning ended early: {0}")]
    Failed(#[from] tokio::task::JoinError),
}

impl Cluster {
    /// Forecasts the planner's moves after `change`. The forecast runs on its own thread and reads the
    /// published Regions. So the owner only has to copy its stores.
    pub async fn forecast(
        &self,
        change: ClusterChange,
        forecasts: &Budget,
    ) -> Result<Forecast, ForecastError> {
        let permit = forecasts.try_take(1).map_err(|_| ForecastError::Busy)?;
        let input = self.plan(|planner, now| planner.forecast_input(now)).await?;
        // The planning ends when this future is dropped, so that an interrupted forecast does not block the
        // next one.
        let waiting = Arc::new(());
        let caller = Arc::downgrade(&waiting);
        let plan = move || {
            let _permit = permit;
            let mut deadline = None;
            input.forecast(&change, || {
                let now = Instant::now();
                caller.strong_count() > 0 && now < *deadline.get_or_insert(now + FORECAST_PLANNING_MAX)
            })
        };
        Ok(tokio::task::spawn_blocking(plan).await??)
    }
}
