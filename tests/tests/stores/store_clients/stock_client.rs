//! The published TiKV client without changes, with three PD members and three stores, while Regions split and
//! their leaders move.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pd_client::Client;
use testkit::cluster::{Cluster, Setup, TIMEOUT};
use tests::writes::{WritePlan, Writers, again, stock_raw_client, without_scheme};
use tikv_client::{KvPair, TransactionClient};

/// 8 x 500 keys of 1 KiB are 4 MB, which splits the first Region many times.
const PLAN: WritePlan = WritePlan { writers: 8, keys_each: 500, value_size: 1 << 10 };
/// The load runs until there are at least this many Regions.
const REGIONS: usize = 6;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raw_calls_and_timestamps_while_regions_split_and_move() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let endpoints = cluster.endpoints();
    let pd = cluster.client().await?;
    let writers = Writers::start(&endpoints, PLAN).await?;
    let addresses: Vec<&str> = endpoints.iter().map(|url| without_scheme(url)).collect();
    let transactions = TransactionClient::new(addresses).await?;

    let deadline = Instant::now() + 2 * TIMEOUT;
    let (mut last, mut timestamps) = (0, 0_u64);
    let mut led_by = BTreeSet::new();
    loop {
        let timestamp = again(|| transactions.current_timestamp()).await?;
        let version = (timestamp.physical.cast_unsigned() << 18) | timestamp.logical.cast_unsigned();
        ensure!(version > last, "{version} after {last}");
        (last, timestamps) = (version, timestamps + 1);

        let regions = pd.scan_regions("", "", 0).await?;
        led_by.extend(regions.iter().filter_map(|route| route.leader.as_ref()).map(|leader| leader.store_id));
        if regions.len() >= REGIONS && led_by.len() == 3 && timestamps >= 100 {
            break;
        }
        ensure!(Instant::now() < deadline, "{} Regions, led by {led_by:?}", regions.len());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The client must also work after the splits, with the routes that it has cached before.
    writers.go_on(u64::from(PLAN.writers) * 50).await?;
    let book = writers.stop().await?;
    println!(
        "{} writes acknowledged, longest gap {:?}, {timestamps} timestamps",
        book.acknowledged, book.longest_gap
    );
    book.check_through_client(&endpoints).await?;
    every_raw_call(&endpoints, &pd).await?;
    cluster.passed()
}

/// Tests each call of the raw API across several Regions. Written data is read in order, and deleted data is
/// gone.
async fn every_raw_call(endpoints: &[String], pd: &Client) -> Result<()> {
    let client = stock_raw_client(endpoints).await?;
    // There is a key in every Region, so that each batch and each scan crosses Region boundaries.
    let mut keys: Vec<Vec<u8>> = Vec::new();
    for route in pd.scan_regions("", "", 0).await? {
        keys.push([route.region.start_key.as_ref(), b"!raw"].concat());
    }
    keys.sort();
    let pairs: Vec<(Vec<u8>, Vec<u8>)> =
        keys.iter().map(|key| (key.clone(), [key, &b"="[..]].concat())).collect();
    again(|| client.batch_put(pairs.clone())).await.context("batch_put")?;
    for (key, value) in &pairs {
        let found = again(|| client.get(key.clone())).await.context("get")?;
        ensure!(found.as_ref() == Some(value), "{key:?}: {found:?}");
    }
    let found = again(|| client.batch_get(keys.clone())).await.context("batch_get")?;
    ensure!(sorted(found) == pairs, "batch_get");

    // The range has an end, because version 0.4.0 of the client stops after one Region if there is none.
    let range = keys[0].clone()..keys[keys.len() - 1].clone();
    let limit = u32::try_from(keys.len() * 4)?;
    let scanned = again(|| client.scan(range.clone(), limit)).await.context("scan")?;
    ensure!(scanned.is_sorted_by_key(|pair| pair.0.clone()), "a scan comes in order");
    ensure!(scanned.len() == limit as usize, "{} of {limit} pairs", scanned.len());
    ensure!(scanned[0].0 == keys[0].clone().into(), "the scan starts at its first key");

    let lower = keys[1].clone()..keys[2].clone();
    let all = again(|| client.scan(lower.clone(), 10_000)).await.context("scan")?;
    let names = again(|| client.scan_keys(lower.clone(), 10_000)).await.context("scan_keys")?;
    ensure!(names == all.iter().map(|pair| pair.0.clone()).collect::<Vec<_>>(), "scan_keys");
    ensure!(
        names.contains(&keys[1].clone().into()) && !names.contains(&keys[2].clone().into()),
        "the range is half open"
    );

    again(|| client.delete(keys[0].clone())).await.context("delete")?;
    let found = again(|| client.get(keys[0].clone())).await.context("get")?;
    ensure!(found.is_none(), "deleted, but {found:?}");
    again(|| client.batch_delete(keys.clone())).await.context("batch_delete")?;
    let found = again(|| client.batch_get(keys.clone())).await.context("batch_get")?;
    ensure!(found.is_empty(), "deleted, but {found:?}");
    Ok(())
}

fn sorted(pairs: Vec<KvPair>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut pairs: Vec<(Vec<u8>, Vec<u8>)> = pairs.into_iter().map(|pair| (pair.0.into(), pair.1)).collect();
    pairs.sort();
    pairs
}
