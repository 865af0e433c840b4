//! Checks whether stores can be reached at the addresses that they announce. If other stores cannot reach a
//! store, its new replicas never arrive, and its heartbeats do not show this. So the leader opens a
//! connection to each address once it is announced.
//!
//! A failure counts only while the leader reaches another store, and no replica on the store is up to date.
//! In some networks PD cannot reach the stores, but they reach each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use pd_kv::wall_clock::now_ms;
use pd_records::address;
use proto::metapb::{self, NodeState};
use scheduler::StoreId;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::Stores;
use crate::owner::requests::Request;

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest time for a store to accept a connection.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// Most connections that are opened at the same time.
const AT_ONCE: usize = 64;
/// A store that has just registered may not listen yet. During this time it gets no replicas, and the failure
/// is not reported.
const REPORTED_AFTER_MS: u64 = 20_000;

/// A store that does not accept connections at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreachedStore {
    pub store: u64,
    pub address: String,
    /// Error of the last attempt.
    pub reason: String,
    /// Time of the first failure, in ms since 1970.
    pub since_ms: u64,
}

/// The addresses that a store announced when it started.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Announcement {
    addresses: Vec<String>,
    start_timestamp: i64,
}

#[derive(Clone, Debug)]
struct StoreReachability {
    announced: Announcement,
    is_reached: bool,
    failed: Option<UnreachedStore>,
    /// True if the store has replicas that follow leaders on other stores and are up to date.
    has_followers: bool,
    /// True if it sends heartbeats. A store without heartbeats is reported as such, not as unreachable.
    sends_heartbeats: bool,
}

/// The reachability of all stores. Cheap to clone.
#[derive(Clone, Default)]
pub struct Reachability(Arc<Mutex<BTreeMap<u64, StoreReachability>>>);

impl Announcement {
    fn of(store: &metapb::Store) -> Self {
        let all = [&store.address, &store.peer_address];
        let addresses: BTreeSet<&String> = all.into_iter().filter(|address| !address.is_empty()).collect();
        Self { addresses: addresses.into_iter().cloned().collect(), start_timestamp: store.start_timestamp }
    }
}

impl Reachability {
    /// Stores that have been unreachable for long enough to be reported.
    pub fn reported(&self) -> Vec<UnreachedStore> {
        let now_ms = now_ms();
        let known = self.0.lock();
        let failed = known
            .iter()
            .filter(|(id, it)| it.sends_heartbeats && is_unreached(&known, **id))
            .filter_map(|(_, it)| it.failed.clone());
        failed.filter(|it| now_ms.saturating_sub(it.since_ms) >= REPORTED_AFTER_MS).collect()
    }

    /// Those of `stores` that accept no connection now, unless this leader has never reached any store.
    /// Unlike [`Reachability::reported`], this does not wait for their replicas to fall behind.
    pub(crate) async fn probe(&self, stores: Vec<StoreId>) -> Vec<StoreId> {
        let reached: BTreeMap<u64, Announcement> = {
            let known = self.0.lock();
            known.iter().filter(|(_, it)| it.is_reached).map(|(id, it)| (*id, it.announced.clone())).collect()
        };
        if reached.is_empty() {
            return Vec::new();
        }
        let tries = stream::iter(stores).map(|store| {
            let announced = reached.get(&store.0).cloned();
            async move {
                let Some(announced) = announced else { return Some(store) };
                fault(&announced).await.map(|_| store)
            }
        });
        let failed: Vec<Option<StoreId>> = tries.buffer_unordered(AT_ONCE).collect().await;
        failed.into_iter().flatten().collect()
    }

    /// Notes the addresses of a store that has registered.
    pub fn announced(&self, store: &metapb::Store) {
        note(&mut self.0.lock(), store);
    }

    /// Tries to connect to stores, and reports to the planner which ones can be reached. Runs as long as it
    /// is polled.
    pub(crate) async fn follow(self, stores: Arc<ArcSwap<Stores>>, requests: mpsc::Sender<Request>) {
        let mut before = BTreeSet::new();
        loop {
            let due = self.due(&stores.load());
            let tried: BTreeSet<u64> = due.iter().map(|(id, _)| *id).collect();
            let tries = stream::iter(due)
                .map(|(id, announced)| async move { (id, fault(&announced).await, announced) });
            let mut tries = tries.buffer_unordered(AT_ONCE);
            while let Some((id, fault, announced)) = tries.next().await {
                self.learn(id, &announced, fault);
            }
            // Whether a failure counts depends on the other stores. So failures of the previous round may no
            // longer count.
            let changed: BTreeSet<u64> = tried.union(&before).copied().collect();
            if !changed.is_empty() && requests.send(self.report(changed)).await.is_err() {
                return;
            }
            before = tried;
            sleep(PAUSE).await;
        }
    }

    /// Reports these stores to the planner. The state is read when the planner handles the request, because
    /// requests can overtake each other.
    pub(crate) fn report(&self, stores: BTreeSet<u64>) -> Request {
        let reach = self.clone();
        Request::Plan(Box::new(move |planner, now| {
            for id in stores {
                let summary = planner.store_summary(now, StoreId(id));
                let is_reached = {
                    let mut known = reach.0.lock();
                    if let (Some(it), Some(summary)) = (known.get_mut(&id), summary) {
                        let followers = summary.region_count.saturating_sub(summary.leader_count);
                        it.has_followers = followers > summary.pending_count;
                        it.sends_heartbeats = summary.health.sends_heartbeats();
                    }
                    !is_unreached(&known, id)
                };
                if let Err(refusal) = planner.handle_store_reach(now, StoreId(id), is_reached) {
                    debug!(store = id, %refusal, "the planner does not know this store");
                }
            }
        }))
    }

    /// Stores in service that were not reached since they announced their addresses.
    fn due(&self, stores: &Stores) -> Vec<(u64, Announcement)> {
        let in_service =
            |meta: &&metapb::Store| matches!(meta.node_state(), NodeState::Preparing | NodeState::Serving);
        let mut known = self.0.lock();
        known.retain(|id, _| stores.has(*id));
        stores
            .table
            .values()
            .map(|record| &record.meta)
            .filter(in_service)
            .for_each(|meta| note(&mut known, meta));
        let due = known.iter().filter(|(id, it)| !it.is_reached || only_local(&known, **id).is_some());
        due.map(|(id, it)| (*id, it.announced.clone())).collect()
    }

    fn learn(&self, id: u64, announced: &Announcement, fault: Option<(String, String)>) {
        let mut known = self.0.lock();
        let fault = fault.or_else(|| only_local(&known, id));
        let Some(it) = known.get_mut(&id).filter(|it| it.announced == *announced) else { return };
        it.is_reached = fault.is_none();
        let since_ms = it.failed.as_ref().map_or_else(now_ms, |failed| failed.since_ms);
        it.failed = fault.map(|(address, reason)| UnreachedStore { store: id, address, reason, since_ms });
    }
}

/// Notes an announcement if it is new.
fn note(known: &mut BTreeMap<u64, StoreReachability>, store: &metapb::Store) {
    let announced = Announcement::of(store);
    if known.get(&store.id).is_none_or(|it| it.announced != announced) {
        known.insert(
            store.id,
            StoreReachability {
                announced,
                is_reached: false,
                failed: None,
                has_followers: false,
                sends_heartbeats: false,
            },
        );
    }
}

fn is_unreached(known: &BTreeMap<u64, StoreReachability>, id: u64) -> bool {
    known.get(&id).is_some_and(|it| !it.is_reached && !it.has_followers)
        && known.values().any(|other| other.is_reached)
}

/// Finds a loopback address of this store while other stores are on other machines. A connection test would
/// miss the problem, because this leader may reach something at that address.
fn only_local(known: &BTreeMap<u64, StoreReachability>, id: u64) -> Option<(String, String)> {
    let is_local = |address: &&String| address::is_local(address);
    let local = known.get(&id)?.announced.addresses.iter().find(is_local)?;
    let is_elsewhere =
        |it: &StoreReachability| it.announced.addresses.iter().any(|address| !is_local(&address));
    let reason = "only programs on its own machine reach it".to_owned();
    known.values().any(is_elsewhere).then(|| (local.clone(), reason))
}

/// The first address that does not accept a connection, and the error.
async fn fault(announced: &Announcement) -> Option<(String, String)> {
    if announced.addresses.is_empty() {
        return Some(("an empty address".to_owned(), "it has announced none".to_owned()));
    }
    for address in &announced.addresses {
        let reason = match timeout(CONNECT_MAX, tls::Tls::default().dial(address)).await {
            Ok(Ok(_)) => continue,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no connection within {} s", CONNECT_MAX.as_secs()),
        };
        return Some((address.clone(), reason));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(id: u64, address: &str, start_timestamp: i64) -> metapb::Store {
        metapb::Store { id, address: address.to_owned(), start_timestamp, ..Default::default() }
    }

    #[test]
    fn a_store_counts_as_unreached_only_beside_one_that_is_reached() {
        let reach = Reachability::default();
        let learn = |store: &metapb::Store, fault: Option<&str>| {
            let fault = fault.map(|reason| (store.address.clone(), reason.to_owned()));
            reach.learn(store.id, &Announcement::of(store), fault);
        };
        let announced = |store: &metapb::Store| {
            reach.announced(store);
            is_unreached(&reach.0.lock(), store.id)
        };
        let (one, two) = (store(1, "a:1", 7), store(2, "b:1", 7));
        assert!(!announced(&one) && !announced(&two), "nothing is known yet");
        learn(&one, Some("refused"));
        learn(&two, Some("refused"));
        assert!(!announced(&one), "the leader reaches nobody");
        learn(&two, None);
        assert!(announced(&one) && !announced(&two));
        assert!(!announced(&store(2, "c:1", 8)), "a new announcement is tried anew");
        learn(&one, None);
        assert!(!announced(&one));
        assert!(announced(&store(3, "d:1", 1)), "a new store waits until it is reached");
        let local = store(4, "127.0.0.1:1", 7);
        reach.announced(&local);
        learn(&local, None);
        assert!(announced(&local), "others would reach themselves there");
    }

    #[tokio::test]
    async fn a_probe_finds_a_store_that_was_reached_but_no_longer_accepts_connections() {
        let reach = Reachability::default();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let one = store(1, &listener.local_addr().unwrap().to_string(), 7);
        let both = || vec![StoreId(1), StoreId(2)];
        reach.announced(&one);
        assert_eq!(reach.probe(both()).await, [], "PD may be unable to reach any store");
        reach.learn(1, &Announcement::of(&one), None);
        assert_eq!(reach.probe(both()).await, [StoreId(2)]);
        drop(listener);
        assert_eq!(reach.probe(both()).await.len(), 2);
    }

    #[test]
    fn a_store_without_an_address_counts_as_unreached_on_one_machine() {
        let reach = Reachability::default();
        let (local, nowhere) = (store(1, "127.0.0.1:1", 7), store(2, "", 7));
        for store in [&local, &nowhere] {
            reach.announced(store);
        }
        reach.learn(1, &Announcement::of(&local), None);
        let known = reach.0.lock();
        assert!(is_unreached(&known, 2) && !is_unreached(&known, 1));
    }
}
