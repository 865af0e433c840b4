//! The heartbeats of the Regions that a store leads. PD sends its operators on the same stream.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pd_client::{HeartbeatEvent, HeartbeatSender};
use proto::pdpb::{QueryStats, RegionHeartbeatRequest, TimeInterval};
use raft_core::{GroupStatus, Role};
use tracing::{info, warn};

use super::leader_view::LeaderView;
use super::schedule::Schedule;
use super::unix_seconds;
use crate::operator;
use crate::region::{Peer, Stage};
use crate::{RegionId, StoreCore};

/// Interval between two checks of all Regions. Changes without a signal, such as a new leader or a peer that
/// has caught up, are noticed this late at most.
const LOOK: Duration = Duration::from_millis(200);

struct Led {
    schedule: Schedule,
    /// When this leader first knew of each other peer.
    known_since: Vec<(u64, Instant)>,
    applied: u64,
    /// When the last heartbeat was sent, in seconds since 1970. The next one reports the reads and writes
    /// since then.
    reported_at: u64,
}

type LedRegions = HashMap<RegionId, Led>;

/// Sends heartbeats and executes the operators in PD's responses until dropped.
pub async fn run(core: Arc<StoreCore>, pd: pd_client::Client) {
    let (sender, mut events) = pd.region_heartbeats();
    let mut led = LedRegions::new();
    let mut look = tokio::time::interval(LOOK);
    look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            event = events.next() => match event {
                Some(HeartbeatEvent::Opened(leader)) => {
                    info!(store = %core.id, pd = leader.name, "heartbeat stream open");
                    // As with TiKV, a new PD leader receives the heartbeat of an idle Region within one
                    // interval, not at once.
                    let now = Instant::now();
                    led.values_mut().for_each(|region| region.schedule.plan(now));
                    report(&core, &sender, &mut led).await;
                }
                Some(HeartbeatEvent::Answer(response)) => operator::carry_out(&core, &pd, *response),
                Some(HeartbeatEvent::Lost(why)) => warn!(store = %core.id, why, "heartbeat stream lost"),
                None => return,
            },
            () = core.signals.changed.wait_for_added() => {
                core.signals.changed.take();
                report(&core, &sender, &mut led).await;
            }
            _ = look.tick() => report(&core, &sender, &mut led).await,
        }
    }
}

impl Led {
    fn new(interval: Duration) -> Self {
        Self {
            schedule: Schedule::new(interval, Instant::now()),
            known_since: Vec::new(),
            applied: 0,
            reported_at: unix_seconds(),
        }
    }
}

async fn report(core: &StoreCore, sender: &HeartbeatSender, led: &mut LedRegions) {
    let Some(handle) = core.handle() else { return };
    let peers = core.regions.all();
    led.retain(|region, _| core.regions.get(*region).is_some());
    for peer in peers {
        let Some(view) = view(core, &peer, led) else {
            // The leader reports reads and writes. This peer does not lead, so it drops its own counts.
            led.remove(&peer.region_id());
            peer.flow.take();
            continue;
        };
        if view.successor {
            // The other peers may not have existed when this one asked for their votes, so it asks again.
            handle.campaign(peer.region_id().0);
        }
        let region = led.entry(peer.region_id()).or_insert_with(|| Led::new(core.tuning.region_heartbeat));
        let used = peer.take_wake() || view.applied != region.applied;
        region.applied = view.applied;
        let awake = used || !view.settled || !core.tuning.hibernate_regions;
        let (now, state) = (Instant::now(), view.reported());
        if !region.schedule.is_due(now, awake, &state) {
            continue;
        }
        let unix = unix_seconds();
        if sender.send(heartbeat(&peer, view, region.reported_at, unix)).await.is_err() {
            // The heartbeat stays due until a stream is open.
            return;
        }
        region.schedule.sent(now, state);
        region.reported_at = unix;
    }
}

/// The view of a Region to report. `None` if another peer leads it.
fn view(core: &StoreCore, peer: &Peer, led: &mut LedRegions) -> Option<LeaderView> {
    if peer.stage_now() == Stage::Dying {
        // A peer that is being removed may lead until its group has ended, for example after a merge.
        return None;
    }
    let view = peer.with_status(core.handle()?, |status| {
        if status.role != Role::Leader {
            return successor(peer, Some(status));
        }
        let (max_down, election_timeout) = (core.tuning.max_peer_down, core.election_timeout());
        let region = led.entry(peer.region_id()).or_insert_with(|| Led::new(core.tuning.region_heartbeat));
        let known_since = &mut region.known_since;
        Some(LeaderView::new(peer.region(), status, known_since, max_down, election_timeout))
    });
    view.unwrap_or_else(|| successor(peer, None))
}

fn successor(peer: &Peer, status: Option<&GroupStatus>) -> Option<LeaderView> {
    peer.expects_leadership(status).then(|| LeaderView::successor(peer.region()))
}

fn heartbeat(peer: &Peer, view: LeaderView, since: u64, now: u64) -> RegionHeartbeatRequest {
    let flow = peer.flow.take();
    // 0 means that the size is not known yet.
    let size = peer.size.bytes().max(u64::from(peer.size.is_counted()));
    RegionHeartbeatRequest {
        leader: view.region.peers.iter().find(|there| there.id == peer.id().0).copied(),
        region: Some(view.region.as_ref().clone()),
        down_peers: view.down,
        pending_peers: view.pending,
        bytes_written: flow.bytes_written,
        bytes_read: flow.bytes_read,
        keys_written: flow.keys_written,
        keys_read: flow.keys_read,
        approximate_size: size,
        approximate_keys: peer.size.keys(),
        approximate_kv_size: size,
        interval: Some(TimeInterval { start_timestamp: since, end_timestamp: now }),
        term: view.term,
        query_stats: Some(QueryStats::default()),
        ..RegionHeartbeatRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Tuning;
    use crate::fake_pd::FakePd;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_region_that_sleeps_is_reported_on_a_new_stream() {
        let mut pd = FakePd::start().await;
        let directory = tempfile::tempdir().unwrap();
        let tuning = Tuning { region_heartbeat: Duration::from_millis(300), ..Tuning::default() };
        let node = pd.start_node(directory.path(), tuning).await;
        let elected = pd.region_heartbeat().await;
        let regular = pd.region_heartbeat().await;
        assert_eq!((elected.region, elected.term), (regular.region, regular.term));
        // The Region is idle, so the next regular report would come in 5 minutes.
        pd.close_region_heartbeats();
        tokio::time::timeout(TIMEOUT, pd.region_heartbeat()).await.unwrap();
        node.stop().await;
    }
}
