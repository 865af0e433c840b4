//! Simulates many power cuts of one recording, and checks the data after each.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use super::Micros;
use super::check::check;
use super::image;
use super::ledger::Expected;
use super::machine::Machine;
use super::moments::{choose, sync_points};
use super::operation::CutOperation;
use super::record::Recording;
use super::trace::TimedEvent;
use crate::pattern::matches;
use models::disk::{Disk, DiskEvent, Fate, Image, NameSyncs};

/// The number of cuts and how they are made.
#[derive(Debug, Clone)]
pub struct CutPlan {
    /// Determines when the power is cut and which unsynced data survives.
    pub seed: u64,
    /// Cuts per operation.
    pub cuts: usize,
    /// How file names become durable.
    pub names: NameSyncs,
    /// The model ignores syncs of these paths, to show that the checks find a missing sync. `*` matches any
    /// text. The paths are named as in `Recording::synced`.
    pub ignored: Option<String>,
    /// Failures after which the remaining cuts of an operation are skipped.
    pub failures_max: usize,
}

/// The results of one operation.
#[derive(Debug)]
pub struct CutReport {
    pub operation: CutOperation,
    /// Syncs that the model ignored, as in [`CutPlan`].
    pub ignored: Option<String>,
    /// Number of syncs during the operation.
    pub sync_points: usize,
    /// Number of power cuts.
    pub cuts: usize,
    /// Cuts after which a check failed.
    pub failures: Vec<Failure>,
}

impl fmt::Display for CutReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} cuts at {} sync points", self.operation.name(), self.cuts, self.sync_points)?;
        if let Some(path) = &self.ignored {
            write!(f, ", no syncs of {path}, {} failures", self.failures.len())?;
        }
        Ok(())
    }
}

/// A cut after which a check failed.
#[derive(Debug)]
pub struct Failure {
    /// Number of the cut within its operation.
    pub cut: usize,
    pub reason: String,
    /// Directory with the disks as the cut left them.
    pub directory: PathBuf,
}

/// The details of a failed cut, stored so that it can be repeated.
#[derive(Debug, Serialize, Deserialize)]
pub struct Kept {
    operation: CutOperation,
    seed: u64,
    cut: usize,
    at: Micros,
    fate: String,
    ignored: Option<String>,
    reason: String,
    machines: Vec<Machine>,
    expected: Expected,
}

/// Name of the file with a [`Kept`] cut.
const KEPT: &str = "cut.json";

/// Simulates the planned power cuts. `directory` is the directory of the recording.
///
/// # Errors
///
/// If the recording contradicts itself or a directory cannot be written. Lost data is not an error but a
/// failure in the report.
pub async fn run(
    operation: CutOperation,
    recording: &Recording,
    plan: &CutPlan,
    directory: &Path,
) -> Result<CutReport> {
    let begun = Instant::now();
    let mut random = StdRng::seed_from_u64(plan.seed ^ operation as u64);
    let mut points: Vec<_> = recording.machines.iter().flat_map(|(_, events)| sync_points(events)).collect();
    points.sort_by_key(|point| point.began);
    let (ignored, sync_points) = (plan.ignored.clone(), points.len());
    let mut report = CutReport { operation, ignored, sync_points, cuts: 0, failures: Vec::new() };
    let mut replays: Vec<Replay<'_>> =
        recording.machines.iter().map(|(_, events)| Replay::new(events, plan)).collect();
    let machines: Vec<Machine> = recording.machines.iter().map(|(machine, _)| machine.clone()).collect();
    for (cut, at) in choose(&points, plan.cuts, &mut random).into_iter().enumerate() {
        let kind = FateKind::draw(&mut random);
        let seed: u64 = random.random();
        let mut images = Vec::new();
        for (number, replay) in (0..).zip(&mut replays) {
            replay.go_on(at)?;
            images.push(replay.disk.after_cut(&mut kind.fate(seed ^ number)));
        }
        let expected = recording.ledger.expected(at);
        report.cuts += 1;
        let Err(error) = start_and_check(&machines, &images, &expected).await else { continue };
        let reason = format!("{error:#}");
        let kept = directory.join(match &plan.ignored {
            Some(path) => format!("cut-{cut}-without-{}", path.replace('/', "_")),
            None => format!("cut-{cut}"),
        });
        let details = Kept {
            operation,
            seed: plan.seed,
            cut,
            at,
            fate: format!("{kind:?}"),
            ignored: plan.ignored.clone(),
            reason: reason.clone(),
            machines: machines.clone(),
            expected,
        };
        keep(&kept, &details, &images)?;
        report.failures.push(Failure { cut, reason, directory: kept });
        if report.failures.len() >= plan.failures_max {
            break;
        }
    }
    println!("{report} in {:.0} s", begun.elapsed().as_secs_f64());
    Ok(report)
}

async fn start_and_check(machines: &[Machine], images: &[Image], expected: &Expected) -> Result<()> {
    for (machine, image) in machines.iter().zip(images) {
        machine.restore(image)?;
    }
    check(machines, expected).await
}

/// Stores the disks as they were before the processes started, and the logs of the processes.
fn keep(directory: &Path, details: &Kept, images: &[Image]) -> Result<()> {
    for (machine, image) in details.machines.iter().zip(images) {
        let kept = directory.join(&machine.name);
        image::write(&kept, image)?;
        if machine.start.log.exists() {
            std::fs::copy(&machine.start.log, kept.join("log"))?;
        }
    }
    std::fs::write(directory.join(KEPT), serde_json::to_string_pretty(details)?)?;
    Ok(())
}

/// Repeats the check of a stored cut: starts the processes on its disks and reads all data.
pub async fn repeat(directory: &Path) -> Result<()> {
    let text = std::fs::read(directory.join(KEPT))
        .with_context(|| format!("{} holds no cut", directory.display()))?;
    let kept: Kept = serde_json::from_slice(&text)?;
    let mut images = Vec::new();
    for machine in &kept.machines {
        let name = Path::new(machine.data.file_name().context("no name")?);
        images.push(image::read(&directory.join(&machine.name), name)?);
    }
    ensure!(!images.is_empty(), "{} holds no disk", directory.display());
    start_and_check(&kept.machines, &images, &kept.expected).await
}

/// Applies the recorded events to the disk of one process, up to the time of each cut.
struct Replay<'a> {
    disk: Disk,
    events: &'a [TimedEvent],
    ignored: Option<&'a str>,
    /// Ignored syncs in progress.
    left_out: BTreeSet<u64>,
}

impl<'a> Replay<'a> {
    fn new(events: &'a [TimedEvent], plan: &'a CutPlan) -> Replay<'a> {
        Replay {
            disk: Disk::new(plan.names),
            events,
            ignored: plan.ignored.as_deref(),
            left_out: BTreeSet::new(),
        }
    }

    /// Applies all events up to this time.
    fn go_on(&mut self, at: Micros) -> Result<()> {
        while let Some((event, later)) = self.events.split_first()
            && event.at <= at
        {
            self.events = later;
            let is_left_out = match &event.event {
                DiskEvent::SyncBegins(sync, _) if self.ignores(event) => self.left_out.insert(*sync),
                DiskEvent::SyncEnds(sync) => self.left_out.remove(sync),
                _ => false,
            };
            if !is_left_out {
                self.disk.handle(event.event.clone())?;
            }
        }
        Ok(())
    }

    fn ignores(&self, event: &TimedEvent) -> bool {
        let (Some(ignored), Some(synced)) = (self.ignored, &event.synced) else { return false };
        matches(ignored, &synced.name())
    }
}

/// The outcome of unsynced changes in one cut.
#[derive(Debug, Clone, Copy)]
enum FateKind {
    Lost,
    Kept,
    Random,
}

impl FateKind {
    fn draw(random: &mut StdRng) -> FateKind {
        match random.random_range(0..10) {
            0..4 => FateKind::Lost,
            4 => FateKind::Kept,
            _ => FateKind::Random,
        }
    }

    fn fate(self, seed: u64) -> Fate {
        match self {
            FateKind::Lost => Fate::Lost,
            FateKind::Kept => Fate::Kept,
            FateKind::Random => Fate::random(seed),
        }
    }
}
