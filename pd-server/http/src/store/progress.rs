//! Progress of stores that are being removed or prepared, and the time that they still need.

use http::StatusCode;
use pd_cluster::prepared_bytes;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use scheduler::{NodeState, StoreProgress, StoreState, StoreSummary};
use serde::Serialize;

use crate::HttpResult;
use crate::codec::query::Query;
use crate::codec::{json, query};
use crate::routing::{Route, Session, not_leader};

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v1/stores/progress", Read, Leader, progress).label("GetStoresProgress")]
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ProgressView {
    pub action: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store_id: Option<u64>,
    /// From 0 to 1.
    pub progress: f64,
    /// In MiB/s.
    pub current_speed: f64,
    /// The largest number while nothing moves.
    pub left_seconds: f64,
}

/// The progress of one store (`id`), or the mean of all stores that are `removing` or `preparing` (`action`).
async fn progress(session: Session, query: Query) -> HttpResult {
    let (id, action) = (query.text("id"), query.text("action"));
    if id.is_empty() && action.is_empty() {
        return Err(json::bad_request("need query parameters"));
    }
    let id = if id.is_empty() { None } else { Some(query::id(&id).map_err(json::bad_input)?) };
    let cluster = session.bootstrapped()?;
    let asked = cluster.plan(|planner, now| planner.store_progress(now).collect::<Vec<StoreProgress>>());
    let all = asked.await.map_err(|_| not_leader())?;
    let stores = cluster.summaries().await.map_err(|_| not_leader())?;
    let views = views(&all, &stores).into_iter();
    let found = match id {
        Some(id) => views.clone().find(|view| view.store_id == Some(id)),
        None => mean(views.filter(|view| input::same(&view.action, &action)).collect()),
    };
    let of = id.map_or_else(|| format!("the action: {action}"), |id| format!("the given store ID: {id}"));
    found.map(|view| json::ok(&view)).ok_or_else(|| {
        let text = format!("[PD:progress:ErrProgressNotFound]no progress found for {of}");
        json::error(StatusCode::NOT_FOUND, &text)
    })
}

pub fn views<'a>(
    all: &[StoreProgress],
    stores: impl IntoIterator<Item = &'a StoreSummary>,
) -> Vec<ProgressView> {
    let up = stores.into_iter().filter(|store| store.node_state.store_state() == StoreState::Up);
    let needed = prepared_bytes(up.map(|store| store.region_size_bytes));
    all.iter().map(|store| view(store, needed)).collect()
}

/// `needed` is the number of bytes that a store must hold to go into service.
fn view(store: &StoreProgress, needed: u64) -> ProgressView {
    let (action, left, whole) = match store.node_state {
        NodeState::Removing => ("removing", store.bytes, store.began_bytes),
        NodeState::Preparing | NodeState::Serving | NodeState::Removed => {
            ("preparing", needed.saturating_sub(store.bytes), needed)
        }
    };
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let progress = if whole == 0 { 1.0 } else { 1.0 - mib(left) / mib(whole) };
    let speed = mib(store.moved_bytes) / (store.within_ms.max(1) as f64 / 1_000.0);
    let left_seconds = if left == 0 { 0.0 } else { (mib(left) / speed).min(f64::MAX) };
    ProgressView {
        action: action.to_owned(),
        store_id: Some(store.store.0),
        progress,
        current_speed: speed,
        left_seconds,
    }
}

fn mean(views: Vec<ProgressView>) -> Option<ProgressView> {
    let first = views.first()?;
    let of = |value: fn(&ProgressView) -> f64| {
        views.iter().map(|view| value(view) / views.len() as f64).sum::<f64>()
    };
    Some(ProgressView {
        action: first.action.clone(),
        store_id: None,
        progress: of(|view| view.progress),
        current_speed: of(|view| view.current_speed),
        left_seconds: of(|view| view.left_seconds),
    })
}

#[cfg(test)]
mod tests {
    use scheduler::StoreId;

    use super::*;

    const GIB: u64 = 1 << 30;

    fn store(id: u64, node_state: NodeState, bytes: u64, moved_bytes: u64) -> StoreProgress {
        let store = StoreId(id);
        StoreProgress { store, node_state, began_bytes: 4 * GIB, bytes, moved_bytes, within_ms: 64_000 }
    }

    #[test]
    fn the_time_left_follows_from_the_speed() {
        let removing = view(&store(1, NodeState::Removing, GIB, 2 * GIB), 0);
        assert_eq!((removing.progress, removing.current_speed, removing.left_seconds), (0.75, 32.0, 32.0));
        let preparing = view(&store(2, NodeState::Preparing, GIB, GIB), 2 * GIB);
        assert_eq!((preparing.progress, preparing.left_seconds), (0.5, 64.0));
        let stuck = view(&store(3, NodeState::Removing, GIB, 0), 0);
        assert_eq!((stuck.current_speed, stuck.left_seconds), (0.0, f64::MAX));
        let all = mean(vec![removing, preparing]).unwrap();
        assert_eq!((all.progress, all.left_seconds, all.store_id), (0.625, 48.0, None));
        assert_eq!(mean(Vec::new()), None);
        let empty = view(&StoreProgress { began_bytes: 0, ..store(1, NodeState::Removing, 0, 0) }, 0);
        assert_eq!((empty.progress, empty.left_seconds), (1.0, 0.0));
    }
}
