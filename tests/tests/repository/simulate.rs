//! The planner passes the scenarios of `make simulate`, and two runs print the same.

use anyhow::{Context, Result, ensure};
use tools::simulator::{self, Scenario, play};

const SEED: u64 = 7;

/// Plays every `step`-th scenario and returns their rows.
fn rows(step: usize) -> Result<Vec<String>> {
    let mut rows = Vec::new();
    for path in simulator::all()?.into_iter().step_by(step) {
        let name = simulator::name(&path);
        let played = play(&Scenario::read(&path)?, SEED, None).with_context(|| name.clone())?;
        rows.push(simulator::row(&name, &played));
    }
    Ok(rows)
}

#[test]
fn scenarios_pass_and_two_runs_are_equal() -> Result<()> {
    let first = rows(1)?;
    let failed: Vec<&str> = first.iter().map(String::as_str).filter(|row| row.contains("FAILED")).collect();
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    for (one, other) in first.iter().step_by(4).zip(rows(4)?) {
        ensure!(*one == other, "two runs differ:\n{one}\n{other}");
    }
    Ok(())
}
