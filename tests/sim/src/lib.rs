//! Deterministic simulation: the production code of members and stores runs with its clients on the simulated
//! operating system of `sim-os`, while faults strike and an operator changes the cluster.
//! docs/internals/simulation.md describes its use.
//!
//! `seeds` starts one process for each seed, in which `run` plays it. `plan` draws what the seed switches on,
//! `faults` and `operator` disturb the `world`, and each file in `invariants/` has the clients and the checks
//! of one promise. Some seeds run `drills` instead of random faults. In runs with holds, the faults spare the
//! stores, which get `store_failures` instead. `incidents` have their own course, and check PD's advice.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

mod chance;
mod drills;
mod faults;
mod incidents;
mod invariants;
mod node;
mod operator;
mod plan;
mod report;
mod run;
mod seeds;
mod site_stores;
mod store_failures;
mod world;

use std::process::ExitCode;

use clap::Parser;

/// Runs members and stores through simulated faults, and checks PD's promises.
#[derive(Parser)]
struct Arguments {
    /// Number of seeds to run
    #[arg(long, value_name = "N", default_value_t = 100)]
    seeds: u64,
    /// The first of these seeds
    #[arg(long, value_name = "SEED", default_value_t = 1)]
    first: u64,
    /// Run only this seed, and print its timeline
    #[arg(long, conflicts_with_all = ["seeds", "first"])]
    seed: Option<u64>,
    /// Add stores, with splits, merges and moving replicas
    #[arg(long)]
    stores: bool,
    /// Add stores, and people who put them on hold and stop them; run only the clients that check holds
    #[arg(long, conflicts_with_all = ["stores", "drill"])]
    holds: bool,
    /// Add a model of TiKV in two data centres; run only the clients that check DR Auto-Sync
    #[arg(long, conflicts_with_all = ["stores", "holds", "drill"])]
    sites: bool,
    /// Add stores, lose all members but one, and continue with --force-new-cluster
    #[arg(long, conflicts_with_all = ["stores", "holds", "sites", "drill"])]
    recovery: bool,
    /// Combine faults with mistakes, and let an operator follow PD's advice
    #[arg(long, conflicts_with_all = ["stores", "holds", "sites", "recovery", "drill"])]
    incidents: bool,
    /// Use these ingredients in every incident
    #[arg(long, requires = "incidents", value_delimiter = ',', value_name = "INGREDIENTS")]
    with: Vec<incidents::Ingredient>,
    /// Run only this drill, and only the clients that measure its pause
    #[arg(long)]
    drill: Option<drills::Drill>,
    /// Run every Nth seed twice, and fail unless both timelines are the same
    #[arg(long, value_name = "N", default_value = "100")]
    repeat_every: std::num::NonZeroU64,
    /// Number of seeds that run concurrently [default: one per CPU]
    #[arg(long, value_name = "N")]
    jobs: Option<std::num::NonZeroUsize>,
    /// Run all seeds, even after a violation
    #[arg(long)]
    keep_going: bool,
    /// Which log lines appear in the timeline, such as info,raft_core=debug
    #[arg(long, value_name = "FILTER", default_value = "info")]
    log: String,
    /// Play the seed in this process, and print the report as JSON
    #[arg(long, hide = true, value_name = "SEED")]
    play: Option<u64>,
}

impl Arguments {
    /// The flags that a seed needs to play the same way again.
    fn variant(&self) -> Vec<String> {
        let drill = self.drill.map(|drill| format!("--drill={}", faults::name(&drill).replace(' ', "-")));
        let switches = [
            self.stores.then_some("--stores"),
            self.holds.then_some("--holds"),
            self.sites.then_some("--sites"),
            self.recovery.then_some("--recovery"),
            self.incidents.then_some("--incidents"),
        ];
        let ingredients = self.with.iter().map(|it| format!("--with={}", faults::name(it).replace(' ', "-")));
        switches.into_iter().flatten().map(str::to_owned).chain(drill).chain(ingredients).collect()
    }
}

pub fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let is_clean = match (arguments.play, arguments.seed) {
        (Some(seed), _) => run::play(seed, &arguments),
        (None, Some(seed)) => seeds::replay(seed, &arguments)?,
        (None, None) => seeds::run_all(&arguments)?,
    };
    Ok(if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
