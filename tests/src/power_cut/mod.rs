//! Simulated power cuts. They show that members and stores keep all acknowledged data when a whole data
//! centre loses power.
//!
//! No real power is cut:
//!
//! 1. The unmodified programs run once under `strace` (`record`), which records their file operations
//!    (`trace`).
//! 2. A model of the disk (`models::disk`) reads this record and shows what a power cut at any time would
//!    leave.
//! 3. The tests make many cuts of one recording (`run`). They restore the disks of all processes as of the
//!    same time, so that no other replica hides a loss.
//! 4. The programs start on these disks, and all data is read back (`check`).
//!
//! `make power-cuts` runs it by hand, see [`PowerCutArguments`].

mod arguments;
mod check;
mod clients;
mod hex;
mod image;
mod ledger;
mod machine;
mod moments;
mod operation;
mod record;
mod run;
mod trace;
mod value;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};

pub use arguments::{PowerCutArguments, judge, main};
pub use models::disk::NameSyncs;
pub use operation::CutOperation;
pub use run::{CutPlan, CutReport, Failure};

/// Microseconds since 1970. Both `strace` and the clients use this clock.
type Micros = u64;

/// Operations that run in parallel. Their processes mostly wait for elections, heartbeats and each other.
const SIDE_BY_SIDE: usize = 4;
/// A directory in memory, where syncs cost nothing. The model does not depend on real syncs.
const MEMORY: &str = "/dev/shm";
/// Free space that the directory in memory must have, in bytes.
const MEMORY_FREE_MIN: u64 = 4 << 30;

/// Records the operations and simulates the planned power cuts. `plans` receives an operation and the paths
/// that it synced.
///
/// # Errors
///
/// If an operation cannot be recorded. Lost data is not an error but a failure in the report.
pub fn cut_power(
    operations: &[CutOperation],
    plans: impl Fn(CutOperation, BTreeSet<String>) -> Vec<CutPlan> + Sync,
) -> Result<Vec<CutReport>> {
    let directory = directory()?;
    // The last operations take longest, so they start first.
    let waiting = Mutex::new(operations.iter().rev().copied());
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || -> Result<Vec<CutReport>> {
        let mut reports = Vec::new();
        while let Some(operation) = next() {
            // Each thread has its own runtime, so that restoring disks blocks only its own clients.
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let done = runtime.block_on(one(operation, &plans, &directory));
            reports.extend(done.with_context(|| operation.name())?);
        }
        Ok(reports)
    };
    let reports = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..SIDE_BY_SIDE).map(|_| scope.spawn(work)).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, _>| {
            thread.join().unwrap_or_else(|_| anyhow::bail!("a panic"))
        };
        threads.into_iter().map(join).collect::<Result<Vec<_>>>()
    });
    let mut reports: Vec<CutReport> = reports
        .with_context(|| format!("files and logs: {}", directory.display()))?
        .into_iter()
        .flatten()
        .collect();
    reports.sort_by_key(|report| report.operation);
    // The directory is not needed for failures that `--ignore` caused on purpose.
    if reports.iter().all(|report| report.failures.is_empty() || report.ignored.is_some()) {
        std::fs::remove_dir_all(&directory)?;
    }
    Ok(reports)
}

async fn one(
    operation: CutOperation,
    plans: &(impl Fn(CutOperation, BTreeSet<String>) -> Vec<CutPlan> + Sync),
    directory: &Path,
) -> Result<Vec<CutReport>> {
    let directory = directory.join(operation.name());
    let recording = Box::pin(operation.record(&directory)).await?;
    let mut reports = Vec::new();
    for plan in plans(operation, recording.synced()) {
        reports.push(Box::pin(run::run(operation, &recording, &plan, &directory)).await?);
    }
    Ok(reports)
}

/// Creates a directory, in memory if there is enough space.
fn directory() -> Result<PathBuf> {
    let memory = Path::new(MEMORY);
    let free = rustix::fs::statvfs(memory).map_or(0, |found| found.f_bavail * found.f_frsize);
    let parent = if free >= MEMORY_FREE_MIN { memory.to_path_buf() } else { std::env::temp_dir() };
    let directory = tempfile::Builder::new().prefix("power-cuts-").tempdir_in(parent)?.keep();
    directory.canonicalize().context("the new directory")
}
