//! Read-only queries to the planner for the web page and the metrics. Their number and duration are limited,
//! because heartbeats come first.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use scheduler::{LimitState, Planner, StoreId, StoreSummary, SurveyStore, Time};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::Cluster;

/// The planner's data about a store.
pub struct KnownStore {
    pub summary: StoreSummary,
    pub surveyed: SurveyStore,
    pub limits: [LimitState; 2],
}

impl KnownStore {
    /// Returns the stores among `ids` that the planner knows, by ID.
    pub fn all(
        planner: &Planner,
        now: Time,
        ids: impl IntoIterator<Item = u64>,
    ) -> BTreeMap<u64, KnownStore> {
        let known = |id: u64| {
            let store = StoreId(id);
            let (summary, surveyed) = (planner.store_summary(now, store)?, planner.survey_store(now, store)?);
            Some((id, KnownStore { summary, surveyed, limits: planner.store_limits(now, store) }))
        };
        ids.into_iter().filter_map(known).collect()
    }
}

/// Lets one kind of caller send only one query to the planner at a time. A query keeps its permit until the
/// planner has run it, even if its caller has given up. Other callers wait for the permit until they time
/// out.
pub struct PlannerQueries(Arc<Semaphore>);

impl Default for PlannerQueries {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl PlannerQueries {
    /// Runs `query` on the owner's thread, between two of its events. Returns `None` if there is no response
    /// within `max_wait`.
    pub async fn ask<T: Send + 'static>(
        &self,
        cluster: &Cluster,
        max_wait: Duration,
        query: impl FnOnce(&Planner, Time) -> T + Send + 'static,
    ) -> Option<T> {
        let asked = async {
            let permit = Arc::clone(&self.0).acquire_owned().await.ok()?;
            let work = move |planner: &mut Planner, now: Time| {
                let response = query(planner, now);
                drop(permit);
                response
            };
            cluster.plan(work).await.ok()
        };
        timeout(max_wait, asked).await.ok()?
    }
}
