//! Hours of a changing SQL load with a fault every few minutes. The status must be `ok` between the faults,
//! and the resources of a member must level off.
//!
//! A restart would hide a leak, so the first member is never killed, and it gets the leadership back after
//! each fault.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::cluster::{Member, binaries, http};
use testkit::real::{FAILOVER, STORE_AWAY, Scenario, Sql};
use testkit::usage;
use tokio::time::sleep;

const USUAL_MINUTES: u64 = 120;
/// By then, the leader has had several chances to compact the history of the first minutes.
const COMPACTED_MINUTES: u64 = 80;
/// How long the load runs without a fault in each round.
const CALM: Duration = Duration::from_secs(120);
/// Long enough for a store to count as disconnected.
const OUTAGE: Duration = Duration::from_secs(30);
const ROWS: u64 = 256;
const RESOURCES: [Resource; 4] = [
    Resource { name: "bytes of memory", growth_max: 10 << 20, level: peak },
    // These cannot level off yet, because at this load the Raft log takes days to reach the size at which it
    // is purged.
    Resource { name: "bytes in files", growth_max: 10 << 20, level: peak },
    // Threads for blocking work come and go in bursts, whereas leaked ones stay.
    Resource { name: "threads", growth_max: 3, level: median },
    Resource { name: "descriptors", growth_max: 6, level: peak },
];

struct Resource {
    name: &'static str,
    /// By how much its level in the last quarter may exceed that in the second.
    growth_max: u64,
    /// Sums up the samples of a quarter.
    level: fn(Vec<u64>) -> u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    LeaderKilled,
    StoreKilled,
    LeaderFrozen,
    TidbKilled,
    StoreFrozen,
}

const FAULTS: [Fault; 5] =
    [Fault::LeaderKilled, Fault::StoreKilled, Fault::LeaderFrozen, Fault::TidbKilled, Fault::StoreFrozen];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs, and takes two hours"]
async fn resources_level_off_and_the_status_is_ok_between_faults() -> Result<()> {
    let minutes =
        std::env::var("MINUTES").map_or(Ok(USUAL_MINUTES), |text| text.parse()).context("MINUTES")?;
    let mut scenario = Scenario::start(3, 4).await?;
    scenario.pd.run("config set split-merge-interval 1m").await?;
    let (start, mut samples, mut not_ok) = (Instant::now(), Vec::new(), Vec::new());
    let mut pauses = BTreeMap::<Fault, Duration>::new();
    for (round, fault) in FAULTS.into_iter().cycle().enumerate() {
        lead(&scenario, 0).await?;
        scenario.healthy().await?;
        load(scenario.sql(), round).await?;
        // The scenario's own samples tolerate `TIMESTAMPS_PAUSED` after a failover.
        let status = binaries::printed(&scenario.pd.output("status").await?);
        if !status.starts_with("ok ") {
            eprintln!("{status}");
            not_ok.push(round);
        }
        let sample = resources(&scenario.group.members()[0])?;
        eprintln!(
            "minute {}: {:?}",
            start.elapsed().as_secs() / 60,
            RESOURCES.iter().map(|resource| resource.name).zip(sample).collect::<Vec<_>>()
        );
        samples.push(sample);
        if start.elapsed().as_secs() >= minutes * 60 {
            break;
        }
        eprintln!("fault: {fault:?}");
        scenario.take_longest_pause()?;
        Box::pin(cause(&mut scenario, fault, round)).await?;
        scenario.progress().await?;
        scenario.healthy().await?;
        let longest = pauses.entry(fault).or_default();
        *longest = scenario.take_longest_pause()?.max(*longest);
    }

    eprintln!("longest SQL pause by fault: {pauses:.1?}");
    if minutes >= COMPACTED_MINUTES {
        // The history is so small at this load that the resources would not reveal a missing compaction.
        let url = format!("{}/v3/kv/range", scenario.member_url(0));
        http::expect("POST", &url, r#"{"key": "YQ==", "revision": 1}"#, 400, "compacted").await?;
    }
    scenario.finish().await?;
    ensure!(not_ok.is_empty(), "the status was not ok at the end of rounds {not_ok:?}");
    ensure_level(&samples)
}

/// Creates and splits a table, keeps another part of it busy than in the last round, and drops it.
async fn load(sql: Sql, round: usize) -> Result<()> {
    let (table, round) = (format!("round_{round}"), round as u64);
    sql.create_table(&table, ROWS).await?;
    sql.split_table(&table, 2 + round % 4 * 4).await?;
    let (start, first) = (Instant::now(), round * 37 % ROWS * 1000);
    let statement = match round % 3 {
        0 => format!("UPDATE {table} SET a = a + 1 WHERE id BETWEEN {first} AND {first} + 20000"),
        1 => format!("SELECT SUM(a) FROM {table} WHERE id >= {first}"),
        _ => format!("REPLACE INTO {table} SELECT id + 1, a, b FROM {table} WHERE id % 1000 = 0 LIMIT 64"),
    };
    while start.elapsed() < CALM {
        sql.run(&statement).await?;
        sleep(Duration::from_millis(20 + round % 4 * 100)).await;
    }
    sql.run(&format!("DROP TABLE {table}")).await
}

/// Causes the fault and ends it again.
async fn cause(scenario: &mut Scenario, fault: Fault, round: usize) -> Result<()> {
    let store = round % scenario.tikv.len();
    match fault {
        Fault::LeaderKilled => {
            lead(scenario, 1 + round % 2).await?;
            scenario.fail_over().await
        }
        Fault::LeaderFrozen => {
            // TiKV needs a while to give up its connection to the frozen member.
            scenario.expect(&[FAILOVER, STORE_AWAY].concat());
            let leader = scenario.group.members()[scenario.pd_leader().await?].process();
            leader.pause()?;
            sleep(OUTAGE).await;
            leader.resume()
        }
        Fault::StoreKilled => {
            scenario.expect(STORE_AWAY);
            scenario.tikv[store].process.kill()?;
            sleep(OUTAGE).await;
            scenario.start_tikv(store).await
        }
        Fault::StoreFrozen => {
            scenario.expect(STORE_AWAY);
            scenario.tikv[store].process.pause()?;
            sleep(OUTAGE).await;
            scenario.tikv[store].process.resume()
        }
        Fault::TidbKilled => {
            scenario.tidb[0].process.kill()?;
            scenario.tidb[0].process.start()
        }
    }
}

async fn lead(scenario: &Scenario, member: usize) -> Result<()> {
    let name = scenario.group.members()[member].name();
    scenario.expect(FAILOVER);
    scenario
        .until(&format!("{name} to lead"), async || {
            if scenario.pd_leader().await? != member {
                scenario.pd.run(&format!("member leader transfer {name}")).await?;
            }
            ensure!(scenario.pd_leader().await? == member, "another member leads");
            Ok(())
        })
        .await
}

/// The current values of [`RESOURCES`].
fn resources(member: &Member) -> Result<[u64; 4]> {
    let pid = member.process().pid().context("the member does not run")?;
    let count = |what| anyhow::Ok(std::fs::read_dir(format!("/proc/{pid}/{what}"))?.count() as u64);
    Ok([usage::resident_bytes(pid), size(member.data())?, count("task")?, count("fd")?])
}

fn size(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        // The member may remove a file at any time.
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += if metadata.is_dir() { size(&entry.path())? } else { metadata.len() };
    }
    Ok(bytes)
}

fn ensure_level(samples: &[[u64; 4]]) -> Result<()> {
    let quarter = samples.len() / 4;
    ensure!(quarter > 0, "{} rounds are too few to judge", samples.len());
    for (index, Resource { name, growth_max, level }) in RESOURCES.iter().enumerate() {
        let values = |from: usize| samples[from..][..quarter].iter().map(|sample| sample[index]).collect();
        let (early, late) = (level(values(quarter)), level(values(samples.len() - quarter)));
        ensure!(late <= early + growth_max, "the {name} have grown from {early} to {late}");
    }
    Ok(())
}

fn peak(values: Vec<u64>) -> u64 {
    values.into_iter().max().unwrap_or(0)
}

fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values[values.len() / 2]
}

#[test]
fn a_burst_of_threads_is_no_leak_but_one_more_for_each_killed_leader_is() {
    let judge = |threads: fn(u64) -> u64| {
        ensure_level(&Vec::from_iter((0..44).map(|round| [80 << 20, 40 << 20, threads(round), 68])))
    };
    judge(|round| if (40..42).contains(&round) { 45 } else { 40 }).unwrap();
    let leak = judge(|round| 40 + round / 5).unwrap_err();
    assert_eq!(leak.to_string(), "the threads have grown from 43 to 47");
}
