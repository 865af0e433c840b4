//! The operations during which the power is cut.

mod pd;
mod store;

use std::path::Path;

use anyhow::Result;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::clients::Writer;
use super::record::Recording;

/// What a cluster does until its power is cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CutOperation {
    /// A member and a store start for the first time
    FirstStart,
    /// PD writes values of 100 B to 1 MiB
    LargeValues,
    /// Two members join PD from snapshots, and one is removed
    Membership,
    /// A store writes values of 100 B to 1 MiB and compacts its Raft log
    StoreWrites,
    /// A member and a store start again after they were killed
    Restart,
    /// A store splits Regions
    RegionSplit,
    /// Two more stores get replicas from snapshots
    RegionPeers,
    /// PD compacts its Raft log
    LogCompaction,
    /// A member and a store convert their data directories of format 1
    Conversion,
    /// A member encrypts its data directory, and goes on writing
    Encryption,
}

impl CutOperation {
    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_string()).unwrap_or_default()
    }

    /// Runs the operation and records it.
    ///
    /// # Errors
    ///
    /// If the cluster does not work, or its record cannot be interpreted.
    pub async fn record(self, directory: &Path) -> Result<Recording> {
        let recorder = match self {
            CutOperation::FirstStart => store::start_first_time(directory).await,
            CutOperation::LargeValues => pd::write_large_values(directory).await,
            CutOperation::LogCompaction => pd::compact_log(directory).await,
            CutOperation::Membership => pd::change_members(directory).await,
            CutOperation::StoreWrites => store::write_and_compact(directory).await,
            CutOperation::Restart => store::start_again(directory).await,
            CutOperation::RegionSplit => store::split_regions(directory).await,
            CutOperation::RegionPeers => store::add_peers(directory).await,
            CutOperation::Conversion => store::convert(directory).await,
            CutOperation::Encryption => pd::encrypt(directory).await,
        };
        recorder?.finish().await
    }
}

/// Sizes of values in bytes. They range from small values to values that storage engines store outside their
/// pages.
const SIZES: [usize; 5] = [100, 8 << 10, 16 << 10, 200 << 10, 1 << 20];

/// From this size on, only one key is written, because a record contains each byte several times.
const LARGE: usize = 200 << 10;

/// Writes values of each size. Each round replaces the values of the previous one.
async fn write_sizes(writer: &Writer, sizes: &[usize], rounds: std::ops::Range<u64>) -> Result<()> {
    for round in rounds {
        for size in sizes.iter().copied() {
            for key in 0..if size < LARGE { 3 } else { 1 } {
                writer.write(&format!("{size}/{key}"), round, size).await?;
            }
        }
    }
    Ok(())
}

/// Writes small values in parallel. Each task has its own key, and each round replaces the value of the
/// previous one.
async fn write_small(writer: &Writer, writers: u64, rounds: std::ops::Range<u64>, size: usize) -> Result<()> {
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..writers {
        let (writer, rounds) = (writer.clone(), rounds.clone());
        tasks.spawn(async move {
            for round in rounds {
                writer.write(&format!("small/{number}"), round, size).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}
