//! Operations that need only PD members.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use testkit::cluster::{TIMEOUT, encryption_toml, eventually, http};

use super::{SIZES, write_sizes, write_small};
use crate::membership::{group_is, leader, leader_url};
use crate::power_cut::clients::Writer;
use crate::power_cut::ledger::Fact;
use crate::power_cut::record::ClusterRecorder;

/// Writes after which PD has compacted its log. It does so at 20,000 entries, twice the 10,000 that it keeps.
const COMPACTED_ENTRIES: u64 = 20_500;
/// Number of parallel writers.
const WRITERS: u64 = 100;

async fn start_one(directory: &Path) -> Result<(ClusterRecorder, Writer)> {
    let mut recorder = ClusterRecorder::prepare(directory, 1, 0, "")?;
    recorder.start_member(0)?;
    recorder.cluster.wait_for_pd_leader().await?;
    let writer = Writer::meta(&recorder.ledger, &recorder.cluster.endpoints()).await?;
    Ok((recorder, writer))
}

pub async fn write_large_values(directory: &Path) -> Result<ClusterRecorder> {
    let (recorder, writer) = start_one(directory).await?;
    write_sizes(&writer, &SIZES, 0..3).await?;
    write_small(&writer, 10, 0..20, 100).await?;
    Ok(recorder)
}

pub async fn compact_log(directory: &Path) -> Result<ClusterRecorder> {
    let (recorder, writer) = start_one(directory).await?;
    write_sizes(&writer, &SIZES, 0..2).await?;
    write_small(&writer, WRITERS, 0..COMPACTED_ENTRIES / WRITERS, 20).await?;
    write_sizes(&writer, &SIZES, 2..3).await?;
    Ok(recorder)
}

pub async fn encrypt(directory: &Path) -> Result<ClusterRecorder> {
    let mut recorder = ClusterRecorder::prepare(directory, 1, 0, "")?;
    // The first start is not recorded. Data that exists afterwards counts as synced.
    recorder.cluster.start_members()?;
    recorder.cluster.wait_for_pd_leader().await?;
    write_sizes(&Writer::meta(&recorder.ledger, &recorder.cluster.endpoints()).await?, &SIZES, 0..1).await?;
    recorder.cluster.member(0).kill()?;
    recorder.cluster.members()[0].configure(&encryption_toml(directory, 2)?)?;
    recorder.start_member(0)?;
    recorder.cluster.wait_for_pd_leader().await?;
    write_sizes(&Writer::meta(&recorder.ledger, &recorder.cluster.endpoints()).await?, &SIZES[..2], 1..2)
        .await?;
    Ok(recorder)
}

pub async fn change_members(directory: &Path) -> Result<ClusterRecorder> {
    let (mut recorder, writer) = start_one(directory).await?;
    write_sizes(&writer, &SIZES, 0..2).await?;
    let url = [recorder.cluster.members()[0].client_url()];
    for name in ["pd-2", "pd-3"] {
        let place = recorder.cluster.prepare_joining_member(name, &url)?;
        recorder.start_member(place)?;
    }
    group_is(&recorder.cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    // On a busy machine, one of the new voters can become the leader.
    let writer = Writer::meta(&recorder.ledger, &recorder.cluster.endpoints()).await?;
    write_sizes(&writer, &SIZES, 2..3).await?;

    let leads = leader(&recorder.cluster).await?;
    let removed = (0..3).rev().find(|place| *place != leads).context("another member")?;
    let name = recorder.cluster.members()[removed].name().to_string();
    recorder.ledger.note(Fact::RemovalBegun(name.clone()));
    eventually("the removal", TIMEOUT, async || {
        let url = format!("{}/pd/api/v1/members/name/{name}", leader_url(&recorder.cluster).await?);
        let (status, body) = http::request(Method::DELETE, &url).await?;
        ensure!(status.is_success(), "{status} {body:?}");
        Ok(())
    })
    .await?;
    let rest: Vec<&str> = ["pd-1", "pd-2", "pd-3"].into_iter().filter(|other| *other != name).collect();
    group_is(&recorder.cluster, &rest, &[]).await?;
    if removed != 0 {
        write_sizes(&writer, &SIZES, 3..4).await?;
    }
    Ok(recorder)
}
