//! A group whose disks and links are slow for good, each in its own way, accepts writes and is ready,
//! whichever member the priorities prefer.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::linearizable::client_of;
use super::pauses::Meter;
use crate::chance::{millis, percent};
use crate::drills::set_priority;
use crate::faults::set_round_trip;
use crate::node::Kind;
use crate::report::{self, check};
use crate::world::World;

/// Timeouts have adapted by then, and leadership has usually moved.
const SETTLED_AFTER: Duration = Duration::from_secs(20);
const PROBES: u32 = 100;
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// This allows for one transfer, such as that to a favourite at the end of its probation.
const FAILED_PERCENT_MAX: usize = 20;

pub async fn check(world: &World, meter: &Meter) {
    let members = world.nodes(Kind::Member);
    for (at, node) in members.iter().enumerate() {
        let sync = if percent(40) { millis(50, 400) } else { Duration::ZERO };
        report::note("FAULT", format_args!("{} syncs in {sync:?}", node.name));
        node.host.change_disk(|disk| disk.shortest_sync = sync);
        for other in members[..at].iter().filter(|_| percent(50)) {
            let round_trip = millis(100, 700);
            report::note("FAULT", format_args!("{} is {round_trip:?} from {}", node.name, other.name));
            set_round_trip(&[node.host, other.host], round_trip);
        }
    }
    for node in members.iter().filter(|_| percent(40)) {
        set_priority(world, node, rand::random_range(1..4)).await;
    }
    sleep(SETTLED_AFTER).await;

    meter.reset();
    let write = async || client_of(world.any_member()).put("slow", "").await.is_ok();
    let unready = join_all(members.iter().map(|node| {
        failed_percent(async || node.exchange("GET /readyz", "").await.is_some_and(|it| it.0 == 200))
    }));
    let (failed, unready) = tokio::join!(failed_percent(write), unready);
    check!(failed <= FAILED_PERCENT_MAX, "{failed} % of the writes failed");
    check!(
        unready.iter().all(|it| *it <= FAILED_PERCENT_MAX),
        "members were unready for {unready:?} % of the time"
    );

    set_round_trip(&Vec::from_iter(members.iter().map(|node| node.host)), Duration::ZERO);
    for node in members {
        set_priority(world, node, 0).await;
        node.host.change_disk(|disk| disk.shortest_sync = Duration::ZERO);
    }
}

/// Probes begin at fixed times, so that quick failures count no more than slow successes.
async fn failed_percent(probe: impl AsyncFn() -> bool) -> usize {
    let results = join_all((0..PROBES).map(async |number| {
        sleep(number * PROBE_INTERVAL).await;
        timeout(PROBE_TIMEOUT, probe()).await.unwrap_or(false)
    }));
    100 * results.await.into_iter().filter(|is_good| !is_good).count() / PROBES as usize
}
