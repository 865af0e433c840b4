//! Operations of stores, with one PD member.

use std::path::Path;

use anyhow::{Result, ensure};
use testkit::cluster::{TIMEOUT, eventually};

use super::{SIZES, write_sizes, write_small};
use crate::format_1;
use crate::power_cut::clients::Writer;
use crate::power_cut::ledger::Fact;
use crate::power_cut::record::ClusterRecorder;

/// Makes stores compact the Raft log about every 100 entries.
const SHORT_LOG: &str = "raft-log-gc-count-limit = 50\n";
/// Makes Regions with several replicas elect a leader within 2 s after a start instead of 10 s.
const QUICK_ELECTIONS: &str = "raft-base-tick-interval = \"20ms\"\n";

async fn start(directory: &Path, stores: usize, toml: &str) -> Result<(ClusterRecorder, Writer)> {
    let mut recorder = ClusterRecorder::prepare(directory, 1, stores, toml)?;
    recorder.start_member(0)?;
    recorder.cluster.wait_for_pd_leader().await?;
    recorder.start_store(0)?;
    recorder.cluster.wait_for_stores_up(1).await?;
    let writer = Writer::raw(&recorder.ledger, &recorder.cluster.endpoints()).await?;
    Ok((recorder, writer))
}

pub async fn start_first_time(directory: &Path) -> Result<ClusterRecorder> {
    let (recorder, writer) = start(directory, 1, "").await?;
    write_small(&writer, 2, 0..5, 100).await?;
    Ok(recorder)
}

pub async fn start_again(directory: &Path) -> Result<ClusterRecorder> {
    let mut recorder = ClusterRecorder::prepare(directory, 1, 1, SHORT_LOG)?;
    // The first start is not recorded. Data that exists afterwards counts as synced.
    recorder.cluster.start_members()?;
    recorder.cluster.wait_for_pd_leader().await?;
    recorder.cluster.start_stores()?;
    recorder.cluster.wait_for_stores_up(1).await?;
    let writer = Writer::raw(&recorder.ledger, &recorder.cluster.endpoints()).await?;
    write_sizes(&writer, &SIZES, 0..1).await?;
    write_small(&writer, 10, 0..20, 100).await?;
    recorder.cluster.store(0).kill()?;
    recorder.cluster.member(0).kill()?;
    recorder.start_member(0)?;
    recorder.cluster.wait_for_pd_leader().await?;
    recorder.start_store(0)?;
    write_sizes(&writer, &SIZES, 1..2).await?;
    Ok(recorder)
}

pub async fn convert(directory: &Path) -> Result<ClusterRecorder> {
    let mut recorder = ClusterRecorder::prepare(directory, 1, 1, "")?;
    format_1::unpack(recorder.cluster.directory())?;
    recorder.ledger.note(Fact::Format1);
    recorder.start_member(0)?;
    recorder.cluster.wait_for_pd_leader().await?;
    recorder.start_store(0)?;
    recorder.cluster.wait_for_stores_up(1).await?;
    let writer = Writer::raw(&recorder.ledger, &recorder.cluster.endpoints()).await?;
    write_small(&writer, 2, 0..5, 100).await?;
    Ok(recorder)
}

pub async fn write_and_compact(directory: &Path) -> Result<ClusterRecorder> {
    let (recorder, writer) = start(directory, 1, SHORT_LOG).await?;
    write_sizes(&writer, &SIZES, 0..2).await?;
    write_small(&writer, 10, 0..50, 100).await?;
    write_sizes(&writer, &SIZES, 2..3).await?;
    write_small(&writer, 10, 50..100, 100).await?;
    Ok(recorder)
}

pub async fn split_regions(directory: &Path) -> Result<ClusterRecorder> {
    let (recorder, writer) = start(directory, 1, SHORT_LOG).await?;
    write_small(&writer, 40, 0..4, 16 << 10).await?;
    regions_are(&recorder, 4, 1).await?;
    write_small(&writer, 40, 4..5, 16 << 10).await?;
    Ok(recorder)
}

pub async fn add_peers(directory: &Path) -> Result<ClusterRecorder> {
    let (mut recorder, writer) = start(directory, 3, &format!("{SHORT_LOG}{QUICK_ELECTIONS}")).await?;
    // Without the largest size, because each replica is read back, and a store needs a second for a page with
    // such a value.
    write_sizes(&writer, &SIZES[..4], 0..1).await?;
    write_small(&writer, 10, 0..20, 100).await?;
    for store in [1, 2] {
        recorder.start_store(store)?;
    }
    recorder.cluster.wait_for_stores_up(3).await?;
    regions_are(&recorder, 1, 3).await?;
    write_small(&writer, 10, 20..25, 100).await?;
    Ok(recorder)
}

/// Waits until the first store has at least `regions` Regions, and each of them has `peers` peers.
async fn regions_are(recorder: &ClusterRecorder, regions: usize, peers: usize) -> Result<()> {
    eventually("Regions and their peers", 2 * TIMEOUT, async || {
        let held = recorder.cluster.stores()[0].held_regions().await?;
        let is_done = held.len() >= regions && held.iter().all(|region| region.peers.len() == peers);
        ensure!(is_done, "{held:?}");
        Ok(())
    })
    .await
}
