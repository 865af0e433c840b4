//! The end of a run: stops the load, reads all data back, asks the stores for their replicas, and stops the
//! processes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use input::number_text::grouped;
use testkit::cluster::{Cluster, eventually, stores_up};

use super::REPLICAS;
use super::arguments::Sabotage;
use super::load::{self, Gaps, KeyLedger, Window};
use super::play::Faults;
use super::region_count::{RegionCount, count_regions};
use super::schedule::Fault;
use super::screen::Screen;
use super::start::Up;
use super::summary::Summary;

/// Only gaps within this time after a fault count as caused by it.
const AFTERMATH: Duration = Duration::from_secs(20);
/// Timeout of stores, and then of members, after SIGTERM. Together they stay below the 5 s of a clean stop.
const STOP_LIMIT: Duration = Duration::from_millis(2_000);

#[derive(Debug)]
pub struct Ending {
    /// A person ended the run. Then it ends quickly, whatever the state of the cluster.
    pub by_hand: bool,
    pub sabotage: Option<Sabotage>,
    pub chaos: bool,
    pub faults: Faults,
    /// Planned faults that did not happen.
    pub undone: Vec<Fault>,
}

struct EndTimeouts {
    load: Duration,
    replicas: Duration,
    read_back: Duration,
    stores: Duration,
}

impl EndTimeouts {
    /// A person does not want to wait for repairs, but keys that were not read would count as a failure.
    fn of(by_hand: bool) -> EndTimeouts {
        let s = Duration::from_secs;
        if by_hand {
            EndTimeouts { load: s(1), replicas: Duration::ZERO, read_back: s(60), stores: Duration::ZERO }
        } else {
            EndTimeouts { load: s(30), replicas: s(240), read_back: s(240), stores: s(10) }
        }
    }
}

/// Stops the load, reads all data back, asks the stores for their replicas, and sums up.
pub async fn judge(screen: &Screen, cluster: &mut Cluster, up: Up, ending: Ending) -> Result<Summary> {
    let max_wait = EndTimeouts::of(ending.by_hand);
    let Up { client, probes, load, poller } = up;
    let (shared, mut ledgers) =
        screen.stage("stop the load", async |_| Ok(load.stop(max_wait.load).await)).await?;
    if !ending.by_hand {
        // Restarts processes that chaos has killed and not restarted.
        cluster.start_members()?;
        cluster.start_stores()?;
    }
    let ids = ids_by_address(&poller.view());
    let counted = screen
        .stage("replicas, as the stores say", async |stage| {
            let log = cluster.stores()[0].process().log().to_path_buf();
            stage.waits_for("all replicas of all regions", Some(&log));
            let found = wait_for_replicas(cluster, &ids, max_wait.replicas, |region_count| {
                stage.progress(format!("{} of {} regions", region_count.complete, region_count.regions));
            });
            Ok(found.await)
        })
        .await?;
    match ending.sabotage {
        Some(Sabotage::DropOne) => {
            let cheated = ledgers.iter_mut().any(KeyLedger::book_a_lie);
            if !cheated {
                bail!("there is no write to drop");
            }
        }
        None => {}
    }
    let raw = load::RawClient::new(&client);
    let read = screen
        .stage("read back", async |stage| {
            stage.waits_for("every key to be read", Some(cluster.stores()[0].process().log()));
            let deadline = Instant::now() + max_wait.read_back;
            let show_progress = |done: load::FinalRead| {
                stage.progress(format!("{} of {} keys", grouped(done.read), grouped(done.all)));
            };
            Ok(load::read_back(&raw, &ledgers, &shared, deadline, show_progress).await)
        })
        .await?;
    let results = probes.stop().await;
    let (lost, lost_because) = shared.losses();
    let mut faults_missing: Vec<String> = ending.undone.iter().map(|fault| format!("{fault:?}")).collect();
    if ending.chaos && !ending.by_hand {
        if ending.faults.leader_kills.is_empty() {
            faults_missing.push("kill of the leader of PD".to_string());
        }
        if ending.faults.store_kills.is_empty() {
            faults_missing.push("kill of a store".to_string());
        }
    }
    let client = client.with_deadline(Duration::from_secs(3));
    // A new leader may not have received a heartbeat from every store yet.
    let up_now = eventually("every store to be up", max_wait.stores, async || {
        let up = stores_up(&client).await?;
        ensure!(up == cluster.stores().len(), "{up} are");
        Ok(up)
    })
    .await;
    Ok(Summary {
        regions: counted.regions,
        stores_up: up_now.unwrap_or_else(|_| poller.view().up()) as u64,
        complete: counted.complete,
        replicas_promised: !ending.by_hand,
        incomplete_because: counted.wrong,
        acknowledged: ledgers.iter().map(KeyLedger::acknowledged).sum(),
        lost,
        lost_because,
        unread: read.all - read.read,
        timestamps: results.timestamps.taken(),
        fallbacks: results.timestamps.fallbacks(),
        ids: results.ids.taken(),
        duplicates: results.ids.duplicates(),
        timestamp_gap: longest_after(&results.gaps, &ending.faults.leader_kills),
        write_gap: longest_after(&shared.writes, &ending.faults.store_kills),
        faults_missing,
    })
}

/// Sends SIGTERM to the stores, then to the members.
pub async fn stop(screen: &Screen, cluster: &mut Cluster) -> Result<()> {
    screen
        .stage("stop stores and members", async |stage| {
            let killed = cluster.stop(STOP_LIMIT).await?;
            if !killed.is_empty() {
                stage.progress(format!("killed after {} s: {}", STOP_LIMIT.as_secs(), killed.join(" ")));
            }
            Ok(())
        })
        .await
}

fn ids_by_address(view: &super::cluster_view::View) -> BTreeMap<String, u64> {
    view.stores.iter().map(|(id, store)| (store.address.clone(), *id)).collect()
}

/// Asks the stores until every Region is complete, for at most `limit`. Returns their last report.
async fn wait_for_replicas(
    cluster: &Cluster,
    ids: &BTreeMap<String, u64>,
    limit: Duration,
    show_progress: impl Fn(&RegionCount),
) -> RegionCount {
    let mut last = RegionCount::default();
    let whole = eventually("all replicas", limit, async || {
        match count_regions(cluster.stores(), ids, REPLICAS).await {
            Ok(found) => last = found,
            Err(error) => last.wrong = vec![format!("{error:#}")],
        }
        show_progress(&last);
        if last.is_complete() { Ok(()) } else { bail!("not yet") }
    });
    // The error has no more information than `last`.
    let _ = whole.await;
    last
}

/// Returns the longest gap that touches the time after any of `faults`. `None` without faults.
fn longest_after(gaps: &Gaps, faults: &[Instant]) -> Option<Duration> {
    faults.iter().map(|from| gaps.longest(Window { from: *from, to: *from + AFTERMATH })).max()
}
