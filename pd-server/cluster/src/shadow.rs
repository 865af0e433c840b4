//! Keeps a shadow's copy of the cluster up to date. Records go into its own replicated state, and the
//! heartbeats of stores and Regions go to its planner, so everything that reads the cluster works as on a
//! real leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pd_kv::keys::is_about_placement;
use pd_kv::state::{Op, in_parts};
use pd_kv::wall_clock::now_ms;
use pd_member::migration::shadow::{Part, REST, Shadow};
use scheduler::{Planner, RegionReport, Time};
use tokio::time::sleep;

use crate::{Cluster, LeaderSession, LeaderSessions, Request};

/// Shortest pause between two reads of one part. Stores send a heartbeat every 10 s, and count as silent
/// after 20 s.
const READ_PAUSE: Duration = Duration::from_secs(3);
/// Longest such pause, so that one stalled response does not stop the reads for long.
const READ_PAUSE_MAX: Duration = Duration::from_secs(300);
/// The same after a failure, which is often a timeout.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Interval at which the planner gets the heartbeats that were read last.
const FEED_PAUSE: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub async fn follow_shadow(shadow: Arc<Shadow>, sessions: LeaderSessions) {
    let copy = ShadowCopy { shadow, sessions };
    tokio::join!(
        copy.repeat(Part::Records, REST, || copy.copy_records()),
        copy.repeat(Part::Heartbeats, 0, || copy.shadow.read_heartbeats()),
        // The pages have their own pauses.
        copy.repeat(Part::Regions, 0, || copy.copy_regions()),
        copy.feed_heartbeats(),
    );
}

struct ShadowCopy {
    shadow: Arc<Shadow>,
    sessions: LeaderSessions,
}

impl ShadowCopy {
    /// Repeats a read. Each time, it pauses `rest` times as long as the read took.
    async fn repeat<F: Future<Output = Result<(), String>>>(
        &self,
        part: Part,
        rest: u32,
        read: impl Fn() -> F,
    ) {
        loop {
            self.running().await;
            let (began, began_ms) = (Instant::now(), now_ms());
            let result = read().await;
            let pause_max = if result.is_ok() { READ_PAUSE_MAX } else { RETRY_PAUSE_MAX };
            self.shadow.note(part, began_ms, result);
            sleep((began.elapsed() * rest).clamp(READ_PAUSE, pause_max)).await;
        }
    }

    /// Waits until the shadow's own planner runs.
    async fn running(&self) -> (Arc<LeaderSession>, Arc<Cluster>) {
        loop {
            if let Some(session) = self.sessions.current().filter(|session| !session.over().is_cancelled())
                && let Ok(cluster) = session.cluster()
            {
                return (session, cluster);
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn copy_records(&self) -> Result<(), String> {
        let (new, old) = (self.shadow.read_records().await?.records, self.shadow.copied());
        let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
        let deleted = old.keys().filter(|key| !new.contains_key(*key));
        let puts = changed.map(|(key, value)| Op::put(key.clone(), value.clone()));
        let changes: Vec<_> = puts.chain(deleted.cloned().map(Op::delete)).collect();
        let changes_placement = changes.iter().any(|change| is_about_placement(change.key()));
        let (session, _) = self.running().await;
        for part in in_parts(changes) {
            session.writer.run(part).await.map_err(|error| format!("cannot store its records: {error}"))?;
        }
        // The owner follows the configuration by itself, but reads these records only when it starts.
        if changes_placement {
            session.restart();
        }
        self.shadow.set_copied(new);
        Ok(())
    }

    async fn feed_heartbeats(&self) {
        loop {
            self.running().await.1.notify(Request::CopiedHeartbeats(self.shadow.heartbeats())).await;
            sleep(FEED_PAUSE).await;
        }
    }

    async fn copy_regions(&self) -> Result<(), String> {
        let mut pages = self.shadow.region_pages().await?;
        while let Some(page) = pages.next().await? {
            let page = Arc::new(page);
            loop {
                let (page, (_, cluster)) = (Arc::clone(&page), self.running().await);
                if cluster.plan(move |planner, now| report_regions(planner, now, &page)).await.is_ok() {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Leaves out the Regions whose leader is on a silent store, because tikv/pd has had no news of them either.
fn report_regions(planner: &mut Planner, now: Time, page: &[RegionReport]) {
    let mut is_silent = BTreeMap::new();
    for report in page {
        let store = report.leader.store;
        let judge = || planner.store_summary(now, store).is_some_and(|summary| summary.health.is_silent());
        if !*is_silent.entry(store).or_insert_with(judge) {
            // The planner rejects a Region without a leader, or on a store that only the next records will
            // have.
            let _ = planner.handle_region_heartbeat(now, report);
        }
    }
}
