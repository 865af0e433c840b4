//! Runs seeds on all cores and sums up their reports. Each has a process of its own, so that statics start
//! fresh.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Read, stdout};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::report::Report;
use crate::{Arguments, incidents};

/// Real time after which a seed counts as stuck, as in a loop without a system call. An unoptimised one needs
/// a minute or two, but the tests give it only the CPU time that others leave.
const STUCK_AFTER: Duration = Duration::from_secs(1_500);
/// This many incidents must reach every health code that they can. The rarest ingredients occur in one
/// of 200, so fewer would miss a code by chance.
const COVERAGE_SEEDS: u64 = 2_000;
/// Interval of the progress lines if the output is not a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// Settings of glibc's allocator for threads that take turns. They save a tenth of a run, and do not change
/// its history.
const ALLOCATOR: &str = "glibc.malloc.arena_max=1:glibc.malloc.tcache_count=2000:glibc.malloc.hugetlb=1:glibc.malloc.top_pad=0x4000000";

/// Prints the timeline of one seed. Returns whether all invariants held.
pub fn replay(seed: u64, arguments: &Arguments) -> Result<bool> {
    let report = play(seed, arguments)?;
    let mut output = stdout().lock();
    // The reader may be `head` or `less`.
    let _ = report
        .timeline
        .iter()
        .try_for_each(|line| std::io::Write::write_all(&mut output, format!("{line}\n").as_bytes()));
    Ok(report.violation.is_none())
}

/// Returns whether all invariants held in all seeds.
pub fn run_all(arguments: &Arguments) -> Result<bool> {
    let (next, is_stopped) = (AtomicU64::new(0), AtomicBool::new(false));
    let (sender, reports) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..arguments.jobs.map_or_else(thread::available_parallelism, Ok)?.get() {
            let (sender, next, is_stopped) = (sender.clone(), &next, &is_stopped);
            scope.spawn(move || {
                let numbers = std::iter::repeat_with(|| next.fetch_add(1, Relaxed));
                let numbers =
                    numbers.take_while(|number| *number < arguments.seeds && !is_stopped.load(Relaxed));
                let mut seeds = numbers.map(|number| arguments.first.wrapping_add(number));
                seeds.try_for_each(|seed| sender.send((seed, play_and_repeat(seed, arguments))).ok())
            });
        }
        drop(sender);
        let (mut totals, mut shown) = (Totals::new(), Instant::now());
        for (seed, report) in reports {
            let report = report?;
            if let Some(violation) = &report.violation {
                let erase_progress = if stdout().is_terminal() { "\r\x1b[K" } else { "" };
                println!("{erase_progress}seed {seed} violates {violation}");
            }
            totals.add(seed, report);
            is_stopped.store(!totals.violations.is_empty() && !arguments.keep_going, Relaxed);
            if stdout().is_terminal() {
                eprint!("\r{}\x1b[K", totals.progress(arguments.seeds));
            } else if shown.elapsed() >= PROGRESS_INTERVAL {
                println!("{}", totals.progress(arguments.seeds));
                shown = Instant::now();
            }
        }
        totals.print(arguments);
        let judges_coverage =
            arguments.incidents && arguments.with.is_empty() && totals.seeds >= COVERAGE_SEEDS;
        let missed = if judges_coverage { incidents::missed_codes(&totals.sums.checked) } else { Vec::new() };
        missed.iter().for_each(|code| println!("no incident has reached {code}"));
        Ok(totals.violations.is_empty() && missed.is_empty())
    })
}

fn play_and_repeat(seed: u64, arguments: &Arguments) -> Result<Report> {
    let mut report = play(seed, arguments)?;
    if seed % arguments.repeat_every == 0 && report.violation.is_none() {
        let again = play(seed, arguments)?;
        let difference = report.timeline.iter().zip(&again.timeline).find(|(first, second)| first != second);
        report.violation =
            (report != again).then(|| format!("a second run differs, first in {difference:#?}"));
        report.checked.insert("repeated runs".into(), 1);
    }
    Ok(report)
}

fn play(seed: u64, arguments: &Arguments) -> Result<Report> {
    // Unlike the program's path, this still works if a build replaces the file during a long run.
    let mut command = Command::new("/proc/self/exe");
    command.env_clear().env("GLIBC_TUNABLES", ALLOCATOR);
    command.args(["--play", &seed.to_string(), "--log", &arguments.log]);
    command.args(arguments.variant()).stdout(Stdio::piped());
    let mut child = command.spawn().context("starting a seed's process")?;
    let (mut pipe, (sender, output)) = (child.stdout.take().context("its output")?, mpsc::channel());
    thread::spawn(move || {
        let mut json = Vec::new();
        sender.send(pipe.read_to_end(&mut json).map(|_| json))
    });
    let json = output.recv_timeout(STUCK_AFTER);
    if json.is_err() {
        child.kill()?;
    }
    let status = child.wait()?;
    let text = match json {
        Ok(json) if status.success() => match serde_json::from_slice(&json?) {
            Ok(report) => return Ok(report),
            Err(error) => format!("the run's report cannot be read: {error}"),
        },
        Ok(_) => format!("the simulation's own process ended with {status}"),
        Err(_) => format!("the run is stuck after {STUCK_AFTER:?} of real time"),
    };
    Ok(Report { timeline: vec![text.clone()], violation: Some(text), ..Report::EMPTY })
}

struct Totals {
    began: Instant,
    seeds: u64,
    sums: Report,
    violations: BTreeSet<u64>,
}

impl Totals {
    fn new() -> Self {
        Self { began: Instant::now(), seeds: 0, sums: Report::EMPTY, violations: BTreeSet::new() }
    }

    fn add(&mut self, seed: u64, report: Report) {
        self.seeds += 1;
        self.sums.simulated_s += report.simulated_s;
        self.violations.extend(report.violation.map(|_| seed));
        for (sums, counts) in [
            (&mut self.sums.faults, report.faults),
            (&mut self.sums.events, report.events),
            (&mut self.sums.checked, report.checked),
        ] {
            counts.into_iter().for_each(|(kind, count)| *sums.entry(kind).or_default() += count);
        }
    }

    fn progress(&self, wanted: u64) -> String {
        let (hours, seconds) = (self.sums.simulated_s / 3_600.0, self.began.elapsed().as_secs());
        let (seeds, violations) = (self.seeds, self.violations.len());
        format!(
            "{seeds} of {wanted} seeds in {seconds} s, {hours:.1} simulated hours, violations: {violations}"
        )
    }

    fn print(&self, arguments: &Arguments) {
        for (title, counts) in [
            ("faults", &self.sums.faults),
            ("events", &self.sums.events),
            ("operations checked", &self.sums.checked),
        ] {
            println!("\n{title}: {}", counts.values().sum::<u64>());
            counts.iter().for_each(|(kind, count)| println!("{count:>12}  {kind}"));
        }
        println!("\n{}", self.progress(arguments.seeds));
        if let Some(seed) = self.violations.first() {
            // Another build would give the seed another history.
            let program = std::env::args().next().unwrap_or_default();
            println!("To see what happened, run: {program} --seed {seed} {}", arguments.variant().join(" "));
        }
    }
}
