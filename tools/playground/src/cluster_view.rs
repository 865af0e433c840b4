//! The state of the cluster, read once per second for the table.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use pd_client::Client;
use proto::metapb::StoreState;
use testkit::cluster::http;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const READ_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of a request. If no leader responds, the table keeps the last known state.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Default, PartialEq)]
pub struct View {
    pub leader: String,
    pub stores: BTreeMap<u64, StoreView>,
    /// Term of the leader. `None` if the request for it failed.
    pub term: Option<u64>,
    /// Number of running operators. `None` if the request for them failed.
    pub operators: Option<usize>,
    pub regions: usize,
    /// Regions with a leader and the wanted number of voters, none of them down, pending or on a
    /// disconnected store.
    pub complete: usize,
    /// The error of the last update, if it failed.
    pub stale: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct StoreView {
    pub address: String,
    pub state: StoreState,
    pub has_sent_heartbeat: bool,
    pub is_disconnected: bool,
    pub regions: usize,
    pub leaders: usize,
    pub used_bytes: u64,
    pub capacity_bytes: u64,
}

impl View {
    /// Number of stores that are Up and have sent a heartbeat.
    pub fn up(&self) -> usize {
        self.stores.values().filter(|store| store.state == StoreState::Up && store.has_sent_heartbeat).count()
    }
}

/// Describes which stores have joined or left since `before`.
pub fn changes(before: &View, now: &View) -> Vec<String> {
    let up = |view: &View, id| view.stores.get(&id).is_some_and(|store| store.state == StoreState::Up);
    let mut lines = Vec::new();
    for (id, store) in &now.stores {
        if up(now, *id) && !up(before, *id) {
            lines.push(format!("store {id} has joined at {}", store.address));
        }
    }
    for (id, store) in &before.stores {
        if !now.stores.contains_key(id) && !store.address.is_empty() {
            lines.push(format!("store {id} is empty and has left the cluster"));
        }
    }
    lines
}

/// Reads the cluster's state once per second until it is dropped.
#[derive(Debug)]
pub struct ClusterPoller {
    view: watch::Receiver<View>,
    task: JoinHandle<()>,
}

impl ClusterPoller {
    pub fn start(client: &Client, replicas: usize) -> ClusterPoller {
        let (publish, view) = watch::channel(View::default());
        let client = client.with_deadline(READ_TIMEOUT);
        let task = tokio::spawn(async move {
            loop {
                match read(&client, replicas).await {
                    Ok(view) => drop(publish.send_replace(view)),
                    Err(error) => publish.send_modify(|view| view.stale = Some(format!("{error:#}"))),
                }
                tokio::time::sleep(READ_INTERVAL).await;
            }
        });
        ClusterPoller { view, task }
    }

    pub fn view(&self) -> View {
        self.view.borrow().clone()
    }
}

impl Drop for ClusterPoller {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn read(client: &Client, replicas: usize) -> Result<View> {
    let mut view = View::default();
    for store in client.get_all_stores(false).await? {
        let stats = client.get_store(store.id).await?.1.unwrap_or_default();
        let seen = StoreView {
            state: store.state(),
            address: store.address,
            has_sent_heartbeat: stats.capacity > 0,
            used_bytes: stats.used_size,
            capacity_bytes: stats.capacity,
            ..StoreView::default()
        };
        view.stores.insert(store.id, seen);
    }
    if let Some(leader) = client.leader() {
        view.leader = leader.name;
        // The view is useful even if the leader's HTTP API does not respond.
        let ask = async |path: &str| http::get_json(&format!("{}{path}", leader.address)).await.ok();
        let health = ask("/pd/api/v2/health").await;
        view.term = health.and_then(|health| health["term"].as_u64());
        view.operators = ask("/pd/api/v1/operators").await.and_then(|all| all.as_array().map(Vec::len));
        let listed = ask("/pd/api/v1/stores").await.unwrap_or_default();
        for store in listed["stores"].as_array().into_iter().flatten().map(|entry| &entry["store"]) {
            if let Some(seen) = store["id"].as_u64().and_then(|id| view.stores.get_mut(&id)) {
                seen.is_disconnected = matches!(store["state_name"].as_str(), Some("Disconnected" | "Down"));
            }
        }
    }
    let routes = client.scan_regions("", "", 0).await?;
    view.regions = routes.len();
    for route in &routes {
        let mut healthy =
            route.down_peers.is_empty() && route.pending_peers.is_empty() && route.leader.is_some();
        for peer in &route.region.peers {
            let store = view.stores.entry(peer.store_id).or_default();
            store.regions += 1;
            healthy &= !store.is_disconnected;
        }
        if let Some(leader) = &route.leader {
            view.stores.entry(leader.store_id).or_default().leaders += 1;
        }
        let voters = route.region.peers.iter().filter(|peer| peer.role() == proto::metapb::PeerRole::Voter);
        view.complete += usize::from(healthy && voters.count() == replicas);
    }
    Ok(view)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_that_join_and_leave_are_reported() {
        let store = |state| StoreView { address: "a:1".to_string(), state, ..StoreView::default() };
        let view = |stores: &[(u64, StoreState)]| View {
            stores: stores.iter().map(|(id, state)| (*id, store(*state))).collect(),
            ..View::default()
        };
        let before = view(&[(1, StoreState::Up), (2, StoreState::Offline)]);
        assert_eq!(changes(&before, &before), Vec::<String>::new());
        let now = view(&[(1, StoreState::Offline), (3, StoreState::Up)]);
        assert_eq!(
            changes(&before, &now),
            ["store 3 has joined at a:1", "store 2 is empty and has left the cluster"]
        );
    }
}
