//! Regions never overlap, and in the end they leave no gap. A member never responds with an older epoch than
//! before, and a follower is at most 1 s behind or refuses to respond.

use std::cell::RefCell;
use std::time::Duration;

use proto::metapb::Region;
use proto::pdpb::ScanRegionsRequest;
use proto::pdpb::pd_client::PdClient;
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::node::{Kind, Node};
use crate::report::{self, check};
use crate::world::World;

/// One second, on a clock that may be slow.
const LAG_MAX: Duration = Duration::from_millis(1_020);
const PACE: Duration = Duration::from_millis(400);

/// A scan that some member has responded to.
struct Scan {
    received: Duration,
    /// The leader's term. Routes bypass Raft, so the next leader may know less.
    term: Option<u64>,
    regions: Vec<Region>,
}

pub async fn check(world: &'static World) {
    let scans: &'static RefCell<Vec<Scan>> = Box::leak(Box::default());
    world.at_each_member(|node| client(world, node, scans)).await;
    let covered = world.repeat(async |node| {
        let regions = scan(world, node).await?;
        let has_ends = regions.first()?.start_key.is_empty() && regions.last()?.end_key.is_empty();
        (has_ends && regions.windows(2).all(|pair| pair[0].end_key == pair[1].start_key)).then_some(())
    });
    covered.await;
    for node in world.nodes(Kind::Member) {
        let serves = async {
            while scan(world, node).await.is_none() {
                sleep(PACE).await;
            }
        };
        check!(
            timeout(LAG_MAX, serves).await.is_ok(),
            "{} rejects lookups long after the last fault",
            node.name
        );
    }
}

async fn client(world: &World, node: &'static Node, scans: &RefCell<Vec<Scan>>) {
    let (mut start, mut responded) = (0, Vec::new());
    let led_term = || world.leader().map(|(_, term)| term);
    while world.think(PACE).await && !node.is_gone() {
        let (sent, term, started) = (sim_os::now(), led_term(), node.state.lock().starts);
        let Some(regions) = scan(world, node).await else { continue };
        for pair in regions.windows(2) {
            let (end, next) = (&pair[0].end_key, &pair[1].start_key);
            check!(!end.is_empty() && end <= next, "{} returned overlapping Regions: {pair:?}", node.name);
        }
        let older_than = |known: &[Region]| outdated(&regions, known);

        // The file of Regions is not synced, so a new process may know less.
        if std::mem::replace(&mut start, node.state.lock().starts) != start || start != started {
            responded.clear();
        }
        check!(older_than(&responded).is_none(), "{} went back to {:?}", node.name, older_than(&responded));
        let (term, mut scans) = (term.filter(|term| Some(*term) == led_term()), scans.borrow_mut());
        let by_leader = world.leader().is_some_and(|(leader, _)| std::ptr::eq(leader, node));
        let earlier =
            scans.iter().rfind(|scan| term.is_some() && scan.term == term && scan.received + LAG_MAX < sent);
        let behind = earlier.and_then(|scan| older_than(&scan.regions));
        check!(behind.is_none(), "{} is more than {LAG_MAX:?} behind with {behind:?}", node.name);
        if start == started {
            let new: Vec<_> = regions.iter().filter(|region| !responded.contains(*region)).cloned().collect();
            responded.extend(new);
        }
        scans.extend(by_leader.then(|| Scan { received: sim_os::now(), term, regions }));
        report::checked("Region scans", 1);
    }
}

/// A Region that a known one has replaced, by a split, a merge or a change of its peers.
fn outdated(regions: &[Region], known: &[Region]) -> Option<Region> {
    let starts_before_end =
        |one: &Region, other: &Region| other.end_key.is_empty() || one.start_key < other.end_key;
    let replaces = |new: &Region, old: &Region| {
        let [new_epoch, old_epoch] = [new, old].map(|region| region.region_epoch.unwrap_or_default());
        let overlaps = starts_before_end(new, old) && starts_before_end(old, new);
        (overlaps && new_epoch.version > old_epoch.version)
            || (new.id == old.id && new_epoch.conf_ver > old_epoch.conf_ver)
    };
    regions.iter().find(|region| known.iter().any(|known| replaces(known, region))).cloned()
}

/// All Regions that a member knows, even if it is a follower.
pub async fn scan(world: &World, node: &Node) -> Option<Vec<Region>> {
    let mut request = Request::new(ScanRegionsRequest { header: world.header().await, ..Default::default() });
    request.metadata_mut().insert("pd-allow-follower-handle", MetadataValue::from_static("true"));
    let response = world.call(PdClient::new(node.channel.clone()).scan_regions(request)).await.ok()?;
    response.header?.error.is_none().then_some(response.region_metas)
}
