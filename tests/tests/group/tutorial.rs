//! Follows `docs/tutorial.md` on a real playground in a pseudo-terminal.
//!
//! The page is the script. A `console` block has commands and their output, a `text` block has output of the
//! playground, and "Press `k`" in a sentence is a key. Numbers differ in every run, so only the first words
//! of each line must match.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use testkit::cluster::{TIMEOUT, binaries, eventually};
use testkit::external;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/tutorial.md");
/// The rest of a line often depends on timing, such as the cause of an election.
const WORDS_COMPARED: usize = 4;
/// These change with the number before them.
const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "ms", "s", "m"];
/// The playground's start has several stages, each of which may take [`TIMEOUT`].
const STEP_TIMEOUT: Duration = Duration::from_secs(3 * TIMEOUT.as_secs());
/// Keeps the repeated commands from starving the cluster.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

enum Step<'a> {
    Run { command: &'a str, output: Vec<&'a str> },
    Press(&'a str),
    See(Vec<&'a str>),
}

#[tokio::test]
async fn the_tutorial_works_as_written() -> Result<()> {
    if !external::has(&["script", "--version"], "bsdutils")? {
        return Ok(());
    }
    let page = std::fs::read_to_string(PAGE)?;
    let mut steps = steps(&page)?.into_iter();
    let Some(Step::Run { command, .. }) = steps.next() else { bail!("the page must begin with a command") };
    let arguments = command.strip_prefix("make playground ARGS=").context("no `make playground`")?;
    let mut playground = Playground::start(arguments.trim_matches('"'))?;
    let mut exports = String::new();
    for step in steps {
        match step {
            Step::Press(key) => playground.press(key)?,
            Step::See(lines) => {
                let look = async || ensure_shown(&lines, &playground.text_since_key()).await;
                eventually("the playground's output", STEP_TIMEOUT, look).await?;
            }
            Step::Run { command, .. } if command.starts_with("export ") => {
                exports += &format!("{}\n", playground.with_its_ports(command));
            }
            Step::Run { command, output } => {
                eventually(command, STEP_TIMEOUT, async || {
                    let printed = run(&exports, command)?;
                    // A busy machine can cause this check, and it would last for ten minutes.
                    if printed.contains("TIMESTAMPS_PAUSED") {
                        run(&exports, "pd-ctl mute TIMESTAMPS_PAUSED --for 1h")?;
                    }
                    ensure_shown(&output, &printed).await
                })
                .await?;
            }
        }
    }
    let exited = async || playground.script.try_wait()?.context("it still runs");
    let status = eventually("the playground to exit", TIMEOUT, exited).await?;
    ensure!(status.success(), "{status}: {}", playground.text_since_key());
    Ok(())
}

fn steps(page: &str) -> Result<Vec<Step<'_>>> {
    let mut steps = Vec::new();
    for (index, part) in page.split("```").enumerate() {
        if index % 2 == 0 {
            let keys = part.split("ress `").skip(1).filter_map(|rest| rest.split('`').next());
            steps.extend(keys.map(Step::Press));
        } else if let Some(block) = part.strip_prefix("text\n") {
            steps.push(Step::See(block.lines().collect()));
        } else {
            let block = part.strip_prefix("console\n$ ").with_context(|| format!("unknown block: {part}"))?;
            for mut lines in block.split("\n$ ").map(str::lines) {
                let command = lines.next().context("an empty command")?;
                steps.push(Step::Run { command, output: lines.collect() });
            }
        }
    }
    Ok(steps)
}

/// Runs a command in a shell that finds this build's `pd-ctl` first, and returns all that it prints.
fn run(exports: &str, command: &str) -> Result<String> {
    let pd_ctl = binaries::pd_ctl()?;
    let programs = pd_ctl.parent().context("the directory of pd-ctl")?.display();
    let script = format!("{exports}PATH='{programs}':$PATH\n{command}");
    Ok(binaries::printed(&Command::new("sh").args(["-c", &script]).stdin(Stdio::null()).output()?))
}

/// Checks that `printed` has a line of its own for each expected one, in any order.
async fn ensure_shown(expected: &[&str], printed: &str) -> Result<()> {
    let mut unmatched: Vec<Vec<&str>> = printed.lines().map(|line| words(line).collect()).collect();
    for line in expected {
        let start: Vec<&str> = words(line).take(WORDS_COMPARED).collect();
        if start.is_empty() {
            continue;
        }
        let has_start = |found: &Vec<&str>| found.windows(start.len()).any(|window| window == start);
        let Some(index) = unmatched.iter().position(has_start) else {
            tokio::time::sleep(RETRY_PAUSE).await;
            let lines: Vec<&str> = printed.lines().collect();
            bail!("no line like {line:?} in:\n{}", lines[lines.len().saturating_sub(100)..].join("\n"));
        };
        unmatched.remove(index);
    }
    Ok(())
}

/// The words of a line, without numbers, numbered names, units and punctuation.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split_whitespace().filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
    let words = words.map(|word| word.trim_matches(|c: char| !c.is_alphabetic()));
    words.filter(|word| !word.is_empty() && !UNITS.contains(word))
}

/// The playground under `script`, because it reads keys only from a terminal.
struct Playground {
    script: Child,
    shown: Arc<Mutex<Vec<u8>>>,
    shown_before_key: usize,
}

impl Playground {
    fn start(arguments: &str) -> Result<Self> {
        let program = binaries::find("playground", "playground")?;
        let line = format!("stty rows 40 cols 140; exec '{}' {arguments}", program.display());
        let mut script = Command::new("script")
            .args(["--quiet", "--flush", "--return", "--command", &line, "/dev/null"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut output = script.stdout.take().context("its output")?;
        let shown = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&shown);
        std::thread::spawn(move || {
            let mut piece = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut piece) {
                sink.lock().extend_from_slice(&piece[..length]);
            }
        });
        Ok(Self { script, shown, shown_before_key: 0 })
    }

    fn press(&mut self, keys: &str) -> Result<()> {
        self.shown_before_key = self.shown.lock().len();
        Ok(self.script.stdin.as_mut().context("its input")?.write_all(keys.as_bytes())?)
    }

    fn text_since_key(&self) -> String {
        without_escapes(&self.shown.lock()[self.shown_before_key..])
    }

    /// Replaces each port that was busy with the one that the playground has announced instead.
    fn with_its_ports(&self, command: &str) -> String {
        let text = without_escapes(&self.shown.lock());
        let replaced =
            text.lines().filter_map(|line| line.strip_prefix("port ")?.split_once(" (PD) is busy, using "));
        let replaced: Vec<(&str, &str)> = replaced.collect();
        let addresses = command.split(',').map(|address| {
            let moved = replaced
                .iter()
                .find_map(|(usual, used)| Some(address.strip_suffix(usual)?.to_owned() + used));
            moved.unwrap_or_else(|| address.to_owned())
        });
        addresses.collect::<Vec<_>>().join(",")
    }
}

impl Drop for Playground {
    /// A second Ctrl-C makes the playground kill its processes, which would otherwise outlive a failed test.
    fn drop(&mut self) {
        let _ = self.press("\x03\x03");
        let deadline = Instant::now() + TIMEOUT;
        while matches!(self.script.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(RETRY_PAUSE);
        }
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}

/// Removes the terminal's escape sequences, each of which ends with a letter.
fn without_escapes(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let mut pieces = text.split('\x1b');
    let first = pieces.next();
    let rest = pieces.filter_map(|piece| Some(piece.split_once(|c: char| c.is_ascii_alphabetic())?.1));
    first.into_iter().chain(rest).collect()
}
