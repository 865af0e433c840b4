//! Measures raft-core beside openraft, and prints the results as Markdown tables. It takes about two minutes,
//! and `--quick` shortens it to one brief round:
//!
//! ```sh
//! cargo run --release --manifest-path tools/raft-comparison/Cargo.toml
//! ```
//!
//! The logs are written below `TMPDIR`. Point it at a real disk, because a sync costs nothing on a tmpfs.
//!
//! # Method
//!
//! Each measurement starts a new group of three processes on loopback. Both libraries get tokio's default
//! runtime, one gRPC connection to each peer with pipelined appends, and raft-engine with the same settings.
//! One thread writes the log and syncs once per batch, and an entry counts as stored only after that sync.
//! The state machine adds each write's ID to a list in memory. Heartbeats are 50 ms apart, the election
//! timeout is 300 to 600 ms, and pre-vote is on.
//!
//! - **Writes.** The clients are tasks in the leader's process, and each waits for one write of 100 bytes
//!   before it sends the next. A write counts once it is committed and applied on the leader. The libraries
//!   take turns, and the table shows the round with the median throughput.
//! - **Failover.** One client writes until the leader gets SIGKILL, and then tries the survivors, with a
//!   pause of 1 ms after each pass. The time runs from the signal to the next acknowledged write.
//! - **Verification.** After each measurement, every running member must have applied every acknowledged
//!   write exactly once. Otherwise the program fails.
//!
//! # What still differs
//!
//! - openraft has no log or transport, so those in `with_openraft/` are ours, and others may be faster. Its
//!   messages are encoded with postcard, and raft-core's with Protocol Buffers.
//! - openraft's log also keeps all entries in memory and never reads its files. raft-core caches only the
//!   newest entries, and also stores the commit index.
//! - openraft runs and applies entries in tokio tasks, whereas raft-core has a thread for each of the two.
//! - raft-core's leader holds proposals back for a moment to fill a batch. openraft keeps its default of not
//!   waiting, so its batches are whatever arrived during the previous sync.
//! - An openraft follower waits for the leader's lease, which lasts for the longest election timeout, before
//!   its own timeout begins. With equal settings, it therefore campaigns after 900 to 1,200 ms. A second row
//!   shortens its timeouts, so that its earliest campaign comes after 300 ms, like raft-core's.
//!
//! Snapshots, log compaction, restarts, reads and slow networks are not measured.

mod group;
mod member;
mod with_openraft;
mod with_raft_core;

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use group::Group;
use member::{Library, Load};

const CLIENTS: [usize; 3] = [1, 16, 256];
/// How long a new group is written to before a measurement begins.
const WARM_UP: Duration = Duration::from_millis(500);

struct Plan {
    rounds: usize,
    round_length: Duration,
    failovers: usize,
}

const FULL: Plan = Plan { rounds: 3, round_length: Duration::from_secs(3), failovers: 9 };
const QUICK: Plan = Plan { rounds: 1, round_length: Duration::from_secs(1), failovers: 1 };

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let plan = match arguments.as_slice() {
        [] => FULL,
        [flag] if flag == "--quick" => QUICK,
        [flag] if flag == member::FLAG => return member::run().await,
        _ => bail!("usage: raft-comparison [--quick]"),
    };

    compare_writes(&plan).await?;
    println!();
    compare_failovers(&plan).await?;
    println!("\nEvery running member applied every acknowledged write exactly once.");
    Ok(())
}

async fn compare_writes(plan: &Plan) -> Result<()> {
    println!(
        "| clients | library | writes/s | range | median | p99 | writes per leader sync | failed writes |"
    );
    println!("|---:|---|---:|---:|---:|---:|---:|---:|");
    for clients in CLIENTS {
        let mut results = [Library::RaftCore, Library::Openraft].map(|library| (library, Vec::new()));
        for _ in 0..plan.rounds {
            for (library, rounds) in &mut results {
                rounds.push(measure_writes(*library, clients, plan.round_length).await?);
            }
        }

        for (library, mut rounds) in results {
            rounds.sort_by(|a, b| a.rate().total_cmp(&b.rate()));
            let median = percentile(&rounds, 50);
            println!(
                "| {clients} | {} | {:.0} | {:.0} to {:.0} | {:.2} ms | {:.2} ms | {:.1} | {} |",
                library.name(),
                median.rate(),
                percentile(&rounds, 0).rate(),
                percentile(&rounds, 100).rate(),
                percentile_ms(&median.latencies, 50),
                percentile_ms(&median.latencies, 99),
                median.acknowledged.len() as f64 / median.syncs as f64,
                rounds.iter().map(|round| round.failed).sum::<u64>(),
            );
        }
    }
    Ok(())
}

async fn compare_failovers(plan: &Plan) -> Result<()> {
    println!("| library | failovers | median | shortest | longest |");
    println!("|---|---:|---:|---:|---:|");
    for library in [Library::RaftCore, Library::Openraft, Library::OpenraftShortTimeouts] {
        let mut times = Vec::new();
        for _ in 0..plan.failovers {
            times.push(measure_failover(library).await?);
        }

        times.sort_unstable();
        let [median, shortest, longest] = [50, 0, 100].map(|percent| percentile_ms(&times, percent));
        println!(
            "| {} | {} | {median:.0} ms | {shortest:.0} ms | {longest:.0} ms |",
            library.name(),
            times.len()
        );
    }
    Ok(())
}

/// The latencies of the result are sorted.
async fn measure_writes(library: Library, clients: usize, length: Duration) -> Result<Load> {
    let mut group = Group::start(library).await?;
    group.load(clients, WARM_UP).await?;
    let mut load = group.load(clients, length).await?;
    group.verify_and_stop().await?;

    ensure!(!load.latencies.is_empty(), "{} acknowledged no write in {length:?}", library.name());
    load.latencies.sort_unstable();
    Ok(load)
}

async fn measure_failover(library: Library) -> Result<Duration> {
    let mut group = Group::start(library).await?;
    group.load(1, WARM_UP).await?;
    group.write().await?;

    let killed_at = Instant::now();
    group.kill_leader().await?;
    group.write().await?;
    let failover = killed_at.elapsed();

    group.verify_and_stop().await?;
    Ok(failover)
}

fn percentile<T>(sorted: &[T], percent: usize) -> &T {
    &sorted[(sorted.len() - 1) * percent / 100]
}

fn percentile_ms(sorted: &[Duration], percent: usize) -> f64 {
    percentile(sorted, percent).as_secs_f64() * 1e3
}
