//! Garbage collection with the published Rust client and real stores.

use anyhow::{Context, Result, ensure};
use proto::pdpb::{GetGcSafePointRequest, RequestHeader, pd_client::PdClient};
use testkit::cluster::{Cluster, Setup};
use tests::writes::{again, without_scheme};
use tikv_client::TransactionClient;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_collects_garbage_and_no_safe_point_goes_back() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let endpoints = cluster.endpoints();
    let addresses: Vec<&str> = endpoints.iter().map(|url| without_scheme(url)).collect();
    let client = TransactionClient::new(addresses).await?;
    let old = again(|| client.current_timestamp()).await?;
    let new = again(|| client.current_timestamp()).await?;
    ensure!(safe_point(&mut cluster).await? == 0);

    ensure!(again(|| client.gc(new.clone())).await?, "the safe point was not taken");
    let moved = (new.physical.cast_unsigned() << 18) + new.logical.cast_unsigned();
    ensure!(safe_point(&mut cluster).await? == moved);

    // The next leader has the same safe point, and rejects an older one.
    let leader = cluster.wait_for_pd_leader().await?;
    cluster.member(leader).kill()?;
    ensure!(!again(|| client.gc(old.clone())).await?, "an older safe point was taken");
    ensure!(safe_point(&mut cluster).await? == moved);
    cluster.passed()
}

/// Reads the safe point as stores do every 10 s.
async fn safe_point(cluster: &mut Cluster) -> Result<u64> {
    let leader = cluster.wait_for_pd_leader().await?;
    let cluster_id = cluster.client().await?.cluster_id();
    let mut pd = PdClient::connect(cluster.members()[leader].client_url()).await?;
    let header = Some(RequestHeader { cluster_id, ..Default::default() });
    let response = pd.get_gc_safe_point(GetGcSafePointRequest { header }).await?.into_inner();
    ensure!(response.header.context("a header")?.error.is_none());
    Ok(response.safe_point)
}
