//! "May stop" is a promise: while stores are stopped under granted holds, every Region accepts writes.
//!
//! Another store's failure excuses an outage only if PD could not yet know of it when it granted one of those
//! holds. Nothing that happens to PD is an excuse, because Regions serve without it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use proto::kvrpcpb::{Context, RawPutRequest};
use proto::metapb::{Peer, Region};
use proto::tikvpb::tikv_client::TikvClient;
use sim_os::Crash;
use tokio::time::{sleep, timeout};

use super::regions::scan;
use crate::chance::one_of;
use crate::node::{Kind, Node};
use crate::report::{self, check};
use crate::world::{Phase, World};

/// Enough for a few elections, and for a store that has just returned to catch up.
const OUTAGE_MAX: Duration = Duration::from_secs(6);
const PACE: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// The stores by their IDs.
pub type Stores = BTreeMap<u64, &'static Node>;

/// What has been done to the stores.
#[derive(Default)]
pub struct Stops {
    /// For each holder whose stores are stopped, when it sent the request to which PD said yes.
    asked: RefCell<BTreeMap<String, Duration>>,
    /// While a store has failed, the time from which PD can know that.
    failure: Cell<Option<Duration>>,
    /// The last time at which an outage was not PD's fault.
    excused: Cell<Duration>,
}

impl Stops {
    /// Keeps `stores` down for `length`.
    pub async fn stop(
        &self,
        world: &World,
        holder: &str,
        stores: &[&'static Node],
        asked: Duration,
        length: Duration,
    ) {
        let how = one_of([None, Some(Crash::Kill), Some(Crash::PowerCut)]).flatten();
        for store in stores {
            report::fault(
                "stop of a held store",
                format_args!("{} by {holder} for {length:?} {how:?}", store.name),
            );
        }
        let _down: Vec<_> = stores.iter().map(|store| store.keep_down(how)).collect();
        self.note_excuse();
        self.asked.borrow_mut().insert(holder.to_owned(), asked);
        world.endure(length).await;
        self.note_excuse();
        self.asked.borrow_mut().remove(holder);
        report::note("HEALED", format_args!("{holder} starts the stores again"));
    }

    pub fn set_failure(&self, known_from: Option<Duration>) {
        self.note_excuse();
        self.failure.set(known_from);
    }

    /// Returns whether an outage would be excused now. Each change calls it first, so that no excuse is
    /// missed.
    fn note_excuse(&self) -> bool {
        let first = self.asked.borrow().values().min().copied();
        let is_excused = first.is_none_or(|asked| self.failure.get().is_some_and(|known| asked <= known));
        if is_excused {
            self.excused.set(sim_os::now());
        }
        is_excused
    }
}

/// Writes to the first key of each Region that there has been. In the end, all of them must accept a write.
pub async fn check(world: &World, stores: &Stores, stops: &Stops) {
    let (routes, mut served) = (Routes::default(), BTreeMap::new());
    loop {
        let (began, is_over) = (sim_os::now(), world.phase() == Phase::Over);
        let scans =
            world.nodes(Kind::Member).into_iter().map(|node| timeout(CALL_TIMEOUT, scan(world, node)));
        for region in join_all(scans).await.into_iter().filter_map(|scanned| scanned.ok()?).flatten() {
            let key = if region.start_key.is_empty() { Bytes::from("a") } else { region.start_key.clone() };
            served.entry(key).or_insert(began);
            routes.learn(region);
        }
        let results = join_all(served.keys().map(|key| routes.write(stores, key))).await;
        let (now, is_judged) = (sim_os::now(), !stops.note_excuse());
        for ((key, last), is_written) in served.iter_mut().zip(&results) {
            *last = if *is_written { now } else { *last };
            let outage = now - stops.excused.get().max(*last);
            check!(
                outage <= OUTAGE_MAX,
                "{key:?} has accepted no write for {outage:?} during the stops of {:?}: {:?}",
                stops.asked.borrow(),
                routes.find(key)
            );
        }
        let kind = match (is_judged, stops.failure.get()) {
            (true, None) => "writes during stops",
            (true, Some(_)) => "writes during stops and a known failure",
            (false, _) if stops.asked.borrow().is_empty() => "writes without stops",
            (false, _) => "writes excused by a later failure",
        };
        report::checked(kind, results.len());
        if is_over && !results.contains(&false) {
            return;
        }
        sleep(PACE.saturating_sub(now - began)).await;
    }
}

/// The newest known state of each Region. Stores correct it too, so that the writes do not depend on PD.
#[derive(Default)]
struct Routes {
    regions: RefCell<BTreeMap<u64, Region>>,
    /// The peers that accepted their last write.
    leaders: RefCell<BTreeSet<u64>>,
}

impl Routes {
    fn learn(&self, region: Region) {
        let mut regions = self.regions.borrow_mut();
        if regions.get(&region.id).is_none_or(|known| epoch(known) < epoch(&region)) {
            regions.insert(region.id, region);
        }
    }

    fn find(&self, key: &Bytes) -> Option<Region> {
        let has_key = |it: &&Region| it.start_key <= key && (it.end_key.is_empty() || *key < it.end_key);
        self.regions.borrow().values().filter(has_key).max_by_key(|region| epoch(region)).cloned()
    }

    /// Tries the last leader, and then all peers.
    async fn write(&self, stores: &Stores, key: &Bytes) -> bool {
        let Some(region) = self.find(key) else { return false };
        let put = async |peer: &Peer| {
            let is_written = self.put(stores[&peer.store_id], &region, *peer, key).await.is_some();
            self.leaders.borrow_mut().extend(is_written.then_some(peer.id));
            is_written
        };
        let leader = region.peers.iter().find(|peer| self.leaders.borrow_mut().remove(&peer.id));
        join_all(leader.map(&put)).await.contains(&true)
            || join_all(region.peers.iter().map(&put)).await.contains(&true)
    }

    async fn put(&self, store: &Node, region: &Region, peer: Peer, key: &Bytes) -> Option<()> {
        let (region_id, region_epoch) = (region.id, region.region_epoch);
        let context = Some(Context { region_id, region_epoch, peer: Some(peer), ..Default::default() });
        let request = RawPutRequest { context, key: key.clone(), value: "x".into(), ..Default::default() };
        let mut client = TikvClient::new(store.channel.clone());
        let response =
            timeout(CALL_TIMEOUT, Box::pin(client.raw_put(request))).await.ok()?.ok()?.into_inner();
        let Some(error) = response.region_error else { return response.error.is_empty().then_some(()) };
        error.epoch_not_match?.current_regions.into_iter().for_each(|region| self.learn(region));
        None
    }
}

fn epoch(region: &Region) -> (u64, u64) {
    let epoch = region.region_epoch.unwrap_or_default();
    (epoch.version, epoch.conf_ver)
}
