//! The playground as CI runs it. The PD leader and a store are killed under load, and no data may be lost. If
//! a lost write is simulated, the summary must report it.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

/// Seconds of load. The timeout also covers the time to repair all Regions, read all data back and stop.
const CHAOS_SECONDS: u64 = 45;
const SABOTAGE_SECONDS: u64 = 10;
const ENDS_WITHIN: Duration = Duration::from_secs(900);
/// Default number of stores in the playground.
const STORES: u64 = 4;

/// The names in the summary, in order.
const NAMES: [&str; 11] = [
    "regions",
    "stores up",
    "regions with all replicas",
    "writes acknowledged",
    "writes lost",
    "timestamps taken",
    "timestamp fallbacks",
    "ids taken",
    "duplicate ids",
    "timestamp gap at the leader kill in ms",
    "longest write gap at the store kill in s",
];

#[test]
fn chaos_breaks_no_guarantee() -> Result<()> {
    let output = play(&["--seconds", &CHAOS_SECONDS.to_string(), "--chaos"])?;
    let said = said(&output);
    ensure!(output.status.success(), "ended with {}:\n{said}", output.status);
    let summary = summary(&output)?;
    println!("{summary:?}");
    let number = |name: &str| -> Result<u64> {
        let value = summary.get(name).with_context(|| format!("no line `{name}`:\n{said}"))?;
        value.parse().with_context(|| format!("{name}: {value}"))
    };
    ensure!(number("stores up")? == STORES, "{summary:?}");
    ensure!(number("regions with all replicas")? == number("regions")?, "{summary:?}");
    for promise in ["writes lost", "timestamp fallbacks", "duplicate ids"] {
        ensure!(number(promise)? == 0, "{promise}: {summary:?}");
    }
    for taken in ["regions", "writes acknowledged", "timestamps taken", "ids taken"] {
        ensure!(number(taken)? > 0, "no {taken}: {summary:?}");
    }
    // The gaps were measured, so both kills happened. Benchmarks check how long the gaps are.
    for gap in ["timestamp gap at the leader kill in ms", "longest write gap at the store kill in s"] {
        let value = &summary[gap];
        ensure!(value.parse::<f64>().is_ok(), "{gap} was not measured: {value}");
    }
    Ok(())
}

#[test]
fn a_lost_write_is_found_out() -> Result<()> {
    let seconds = SABOTAGE_SECONDS.to_string();
    let output = play(&["--seconds", &seconds, "--sabotage", "drop-one", "--members", "1", "--stores", "3"])?;
    let said = said(&output);
    ensure!(output.status.code() == Some(1), "ended with {}:\n{said}", output.status);
    ensure!(
        summary(&output)?.get("writes lost").is_some_and(|lost| lost == "1"),
        "one write was hidden:\n{said}"
    );
    Ok(())
}

#[test]
fn an_interrupt_during_the_start_stops_everything() -> Result<()> {
    let mut child = command()?.spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("its output")?).lines().map_while(Result::ok);
    let directory = lines.find_map(|line| Some(PathBuf::from(line.strip_prefix("data and logs: ")?)));
    kill_process(Pid::from_child(&child), Signal::INT)?;

    let said = lines.collect::<Vec<_>>().join("\n");
    ensure!(child.wait()?.success() && said.contains("stopped during the start"), "{said}");
    ensure!(!directory.context("it names no directory")?.exists(), "its data is left");
    Ok(())
}

fn command() -> Result<Command> {
    let mut command = Command::new(testkit::cluster::binaries::find("playground", "playground")?);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    Ok(command)
}

fn play(arguments: &[&str]) -> Result<Output> {
    let directory = tempfile::tempdir()?;
    let mut child =
        command()?.args(arguments).current_dir(directory.path()).stderr(Stdio::piped()).spawn()?;
    // The output is read while the process runs, because a full pipe would block it.
    let mut out = child.stdout.take().context("its output")?;
    let mut err = child.stderr.take().context("its errors")?;
    let out = std::thread::spawn(move || read_all(&mut out));
    let err = std::thread::spawn(move || read_all(&mut err));
    let deadline = Instant::now() + ENDS_WITHIN;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if Instant::now() > deadline {
            child.kill()?;
            child.wait()?;
            bail!("{arguments:?} still ran after {ENDS_WITHIN:?}");
        }
        std::thread::sleep(Duration::from_millis(50));
    };
    let join = |reader: std::thread::JoinHandle<std::io::Result<Vec<u8>>>| {
        reader.join().map_err(|_| anyhow::anyhow!("a reader failed"))?.context("reading its output")
    };
    Ok(Output { status, stdout: join(out)?, stderr: join(err)? })
}

fn read_all(from: &mut impl std::io::Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Parses the lines `name: value` of the summary. All of them must exist in order, with the names that
/// scripts expect.
fn summary(output: &Output) -> Result<BTreeMap<&'static str, String>> {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let lines = text.lines().filter_map(|line| line.split_once(": "));
    let known: Vec<(&str, String)> = lines
        .filter_map(|(name, value)| NAMES.iter().find(|it| **it == name).map(|it| (*it, value.to_string())))
        .collect();
    let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
    ensure!(names == NAMES, "the summary has {names:?}:\n{}", said(output));
    Ok(known.into_iter().collect())
}

fn said(output: &Output) -> String {
    format!("{}\n{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}
