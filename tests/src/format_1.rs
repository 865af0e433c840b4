//! Data directories of format 1. `tests/data/format-1.tar.gz` holds the directories of a member and its
//! store. The programs of version 0.1 wrote them and were stopped with SIGTERM.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testkit::cluster::ports;

use crate::writes::{again, stock_raw_client};

/// Last values that the old programs reported.
const CLUSTER_ID: u64 = 7_721_264_668_914_771_732;
const LAST_ID: u64 = 516;
/// The member connects to this port until the store has registered its new address.
const STORE_PORT: u16 = 29_016;

/// Unpacks both data directories into the directory of a cluster with one member and one store.
pub fn unpack(cluster: &Path) -> Result<()> {
    ports::hold(STORE_PORT)?;
    unpack_archive("format-1.tar.gz", cluster)
}

/// Unpacks an archive of `tests/data` into the directory of a cluster.
pub fn unpack_archive(name: &str, cluster: &Path) -> Result<()> {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("data").join(name);
    let unpacked = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(cluster).status()?;
    ensure!(unpacked.success(), "tar: {unpacked}");
    Ok(())
}

/// Checks that a cluster still has all data of the old directories.
pub async fn check(endpoints: &[String]) -> Result<()> {
    let pd = pd_client::Client::connect(endpoints).await?;
    ensure!(pd.cluster_id() == CLUSTER_ID, "cluster {}", pd.cluster_id());
    let id = pd.alloc_id().await?;
    ensure!(id > LAST_ID, "id {id} was given out before");
    check_values(endpoints).await
}

/// Checks that the stores have the keys and values that were written into the old directories.
pub async fn check_values(endpoints: &[String]) -> Result<()> {
    let client = stock_raw_client(endpoints).await?;
    // Together, the values have about 1 MiB, so they fit into one response.
    let found = again(|| client.batch_get(values().map(|(key, _)| key))).await?;
    let found: BTreeMap<Vec<u8>, Vec<u8>> = found.into_iter().map(|pair| (pair.0.into(), pair.1)).collect();
    for (key, expected) in values() {
        let found = found.get(key.as_bytes()).with_context(|| format!("{key} is gone"))?;
        ensure!(*found == expected, "{key} has {} bytes", found.len());
    }
    Ok(())
}

/// The keys and values in the archive.
fn values() -> impl Iterator<Item = (String, Vec<u8>)> {
    let small = (0..300_u32).map(|n| {
        let bytes = match n % 10 {
            0 => 20_000,
            5 => 9_000,
            _ => 100,
        };
        (format!("key-{n:03}"), vec![b'a' + (n % 26) as u8; bytes])
    });
    small.chain([("large".to_string(), vec![b'L'; 200_000])])
}
