//! Runs tests concurrently, and reports their results as they arrive.

use std::cmp::Reverse;
use std::fs::File;
use std::io::{Read, Seek};
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::admission::Admission;
use crate::build::Test;

/// How often the running tests are checked, because `waitpid` has no timeout.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How often a line shows the progress and names the running tests, so that a test that hangs can be found.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// A test that lacks an external program passes, but prints a line with this beginning.
const SKIPPED: &str = "skipped: ";

/// The results of a run.
pub struct Report {
    outcomes: Vec<Outcome>,
    duration: Duration,
}

struct Outcome {
    name: String,
    has_passed: bool,
    duration: Duration,
}

struct RunningTest<'a> {
    test: &'a Test,
    child: Child,
    /// A file instead of a pipe, because servers that outlive a crashed test would keep a pipe open. `None` if the test
    /// writes to the terminal.
    output: Option<File>,
    start: Instant,
}

/// Runs all tests, also after a failure, so that one run names all failures. A single test shows its output while it
/// runs. Of several tests, only those that fail show it.
pub fn run(tests: &[Test], mut admission: Admission) -> Result<Report> {
    println!("running {} tests", tests.len());
    let (start, mut last_progress) = (Instant::now(), Instant::now());
    let (mut waiting, mut running, mut outcomes) = (tests.iter(), Vec::new(), Vec::new());
    while outcomes.len() < tests.len() {
        for test in waiting.by_ref().take(admission.vacancies(running.len())) {
            running.push(RunningTest::start(test, tests.len() > 1)?);
        }
        std::thread::sleep(POLL_INTERVAL);
        for mut test in std::mem::take(&mut running) {
            match test.outcome()? {
                Some(outcome) => outcomes.push(outcome),
                None => running.push(test),
            }
        }
        if last_progress.elapsed() >= PROGRESS_INTERVAL {
            last_progress = Instant::now();
            println!(
                "{} of {} tests done after {} s",
                outcomes.len(),
                tests.len(),
                start.elapsed().as_secs()
            );
            for test in running.iter().filter(|test| test.start.elapsed() >= PROGRESS_INTERVAL) {
                println!("  running for {} s: {}", test.start.elapsed().as_secs(), test.test.name);
            }
        }
    }
    outcomes.sort_by_key(|outcome| Reverse(outcome.duration));
    Ok(Report { outcomes, duration: start.elapsed() })
}

impl Report {
    pub fn has_failures(&self) -> bool {
        self.outcomes.iter().any(|outcome| !outcome.has_passed)
    }

    /// Lists this many of the slowest tests, and all that failed.
    pub fn summary(&self, slowest: usize) -> String {
        let mut text = String::from("\nslowest tests:\n");
        for outcome in self.outcomes.iter().take(slowest) {
            text += &format!("{:>8.1} s  {}\n", outcome.duration.as_secs_f64(), outcome.name);
        }
        let failed: Vec<&Outcome> = self.outcomes.iter().filter(|outcome| !outcome.has_passed).collect();
        let (passed, seconds) = (self.outcomes.len() - failed.len(), self.duration.as_secs());
        text += &format!("\n{passed} passed and {} failed in {seconds} s\n", failed.len());
        for outcome in failed {
            text += &format!("FAILED {}\n", outcome.name);
        }
        text
    }
}

impl<'a> RunningTest<'a> {
    fn start(test: &'a Test, captures_output: bool) -> Result<Self> {
        let mut command = test.command();
        let output = captures_output.then(tempfile::tempfile).transpose()?;
        if let Some(file) = &output {
            command.stdout(file.try_clone()?).stderr(file.try_clone()?);
        }
        let child = command.spawn().with_context(|| format!("starting {}", test.name))?;
        Ok(RunningTest { test, child, output, start: Instant::now() })
    }

    /// Once the test has exited, prints what people need to see of its output and returns the result.
    fn outcome(&mut self) -> Result<Option<Outcome>> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        let (name, mut output) = (self.test.name.clone(), Vec::new());
        if let Some(file) = &mut self.output {
            file.rewind()?;
            file.read_to_end(&mut output)?;
        }
        let output = String::from_utf8_lossy(&output);
        if !status.success() {
            println!("FAILED {name} ({status})\n{output}");
        } else if let Some(reason) = output.lines().find_map(|line| line.strip_prefix(SKIPPED)) {
            println!("skipped {name}: {reason}");
        }
        Ok(Some(Outcome { name, has_passed: status.success(), duration: self.start.elapsed() }))
    }
}
