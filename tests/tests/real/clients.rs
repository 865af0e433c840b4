//! The Java client and JuiceFS. Their clusters have no TiDB, because it must not share a cluster with raw
//! keys or with another GC worker.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::cluster::{Process, Start};
use testkit::real::{DEADLINE, Options, RealCluster, Scenario};

const JARS: [&str; 3] = ["tikv-client-java.jar", "slf4j-api.jar", "slf4j-simple.jar"];
/// The number of writes that shows that a client works. It exceeds the number that can be in flight.
const PROGRESS: usize = 50;
/// At 10 Mbit/s, JuiceFS needs more than 30 s to copy these files, so it cannot finish before the failover.
const FILES: usize = 300;
const FILE_BYTES: usize = 128 * 1024;
/// The age of JuiceFS's safe point, unless its URL sets `gc-interval`.
const GC_INTERVAL: Duration = Duration::from_secs(3 * 3600);
const LOGICAL_BITS: u32 = 18;

#[tokio::test]
#[ignore = "needs real programs"]
async fn java_transactions_continue_after_a_failover() -> Result<()> {
    java("txn").await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn java_raw_writes_continue_after_a_failover() -> Result<()> {
    java("raw").await
}

/// Runs `Load.java`, which checks the data itself.
async fn java(mode: &str) -> Result<()> {
    let options = Scenario::options(3, 1)?;
    let jars = JARS.iter().map(|jar| options.programs.file(jar)).collect::<Result<Vec<_>>>()?;
    let class_path = std::env::join_paths(jars)?;
    let mut cluster = start(options).await?;
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/java/Load.java");
    let log_level = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn";
    let arguments = ["-cp", &class_path.to_string_lossy(), log_level, source, mode, &cluster.pd_addresses()];
    let load = spawn(&cluster, "java", "java", &arguments)?;
    fail_over(&mut cluster, &load, || Ok(load.log_text()?.matches("acknowledged ").count())).await?;
    std::fs::write(cluster.directory().join("stop"), "")?;
    let output = succeeded(load).await?;
    eprintln!("{}", output.lines().rfind(|line| line.starts_with("checked ")).context("no result")?);
    let services = cluster.pd.run("service-gc-safepoint").await?;
    ensure!(services.contains("\"java\""), "the client's service safe point is missing: {services}");
    finish(cluster).await
}

#[tokio::test]
#[ignore = "needs real programs"]
async fn juicefs_copies_files_and_collects_garbage_across_a_failover() -> Result<()> {
    let options = Scenario::options(3, 1)?;
    let program = options.programs.file("juicefs")?;
    let mut cluster = start(options).await?;
    let directory = cluster.directory().to_owned();
    let (url, bucket) = (format!("tikv://{}/volume", cluster.pd_addresses()), directory.join("bucket"));
    // `jfs://volume` takes its URL from the environment variable of that name.
    let juicefs = |cluster: &RealCluster, name: &str, line: &str| {
        let (variable, program) = (format!("volume={url}"), program.to_string_lossy());
        let words = [&*variable, &*program, "--no-agent"].into_iter().chain(line.split_whitespace());
        spawn(cluster, name, "env", &words.collect::<Vec<_>>())
    };
    // These commands send no usage reports. The metrics of `sync` cannot be turned off, so they get a port on
    // loopback.
    let sync = "sync --metrics 127.0.0.1:0 --threads 4";

    std::fs::create_dir(directory.join("original"))?;
    for number in 0..FILES {
        std::fs::write(directory.join(format!("original/{number}")), content(number))?;
    }
    let format = format!("format --storage file --bucket {}/ {url} volume", bucket.display());
    succeeded(juicefs(&cluster, "format", &format)?).await?;
    let collect = async |cluster: &RealCluster| {
        let began = SystemTime::now();
        // JuiceFS only logs a failure of its GC, so the safe point is the only evidence.
        let output = succeeded(juicefs(cluster, "gc", &format!("gc --delete {url}"))?).await?;
        let safe_point = gc_safe_point(cluster).await?;
        // A timestamp can be slightly behind the clock.
        let expected = began - GC_INTERVAL - Duration::from_secs(1)..SystemTime::now() - GC_INTERVAL;
        ensure!(
            expected.contains(&safe_point),
            "the safe point {safe_point:?} is not in {expected:?}:\n{output}"
        );
        Ok(safe_point)
    };
    let safe_point = collect(&cluster).await?;

    let load = juicefs(&cluster, "write", &format!("{sync} --bwlimit 10 ./original/ jfs://volume/"))?;
    fail_over(&mut cluster, &load, || Ok(count_files(&bucket))).await?;
    succeeded(load).await?;
    ensure!(gc_safe_point(&cluster).await? == safe_point, "the failover has changed the safe point");
    collect(&cluster).await?;

    succeeded(juicefs(&cluster, "fsck", &format!("fsck {url}"))?).await?;
    succeeded(juicefs(&cluster, "read", &format!("{sync} jfs://volume/ ./copy/"))?).await?;
    for number in 0..FILES {
        let copy = std::fs::read(directory.join(format!("copy/{number}")));
        ensure!(copy.with_context(|| format!("file {number}"))? == content(number), "file {number} differs");
    }
    eprintln!("checked {FILES} files");
    finish(cluster).await
}

fn content(number: usize) -> Vec<u8> {
    format!("{number:08}").repeat(FILE_BYTES / 8).into_bytes()
}

/// Counts the files below `path`. It skips what disappears meanwhile, because JuiceFS renames temporary
/// files.
fn count_files(path: &Path) -> usize {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| count_files(&entry.path())).sum(),
        Err(_) => usize::from(path.is_file()),
    }
}

async fn gc_safe_point(cluster: &RealCluster) -> Result<SystemTime> {
    let listed = cluster.pd.json("service-gc-safepoint").await?;
    let timestamp = listed["gc_safe_point"].as_u64().with_context(|| listed.to_string())?;
    Ok(UNIX_EPOCH + Duration::from_millis(timestamp >> LOGICAL_BITS))
}

/// Starts the members and one TiKV.
async fn start(options: Options) -> Result<RealCluster> {
    let mut cluster = RealCluster::prepare(options)?;
    eprintln!("\nfiles and logs: {}", cluster.directory().display());
    cluster.group.start_members()?;
    cluster.pd_leader().await?;
    cluster.add_tikv(&[""]).await?;
    cluster.pd.run("config set max-replicas 1").await?;
    cluster.settled(1).await?;
    Ok(cluster)
}

/// Starts a client in the directory of the cluster, with its output in `name.log`.
fn spawn(cluster: &RealCluster, name: &str, program: &str, arguments: &[&str]) -> Result<Process> {
    let start = Start {
        program: program.into(),
        arguments: arguments.iter().copied().map(str::to_owned).collect(),
        log: cluster.directory().join(format!("{name}.log")),
        directory: cluster.directory().to_owned(),
    };
    let mut process = Process::new(name, start);
    process.start()?;
    Ok(process)
}

/// Waits until a client has exited successfully, and returns its output.
async fn succeeded(mut client: Process) -> Result<String> {
    tokio::task::spawn_blocking(move || {
        let status = client.wait_end(DEADLINE)?;
        ensure!(status.success(), "{} failed ({status}):\n{}", client.name(), client.log_tail());
        client.log_text()
    })
    .await?
}

/// Kills the PD leader while the client writes, and starts it again once the client has continued without it.
async fn fail_over(
    cluster: &mut RealCluster,
    client: &Process,
    writes: impl Fn() -> Result<usize>,
) -> Result<()> {
    progress(cluster, client, &writes).await?;
    let leader = cluster.pd_leader().await?;
    cluster.group.member(leader).kill()?;
    progress(cluster, client, &writes).await?;
    cluster.start_member(leader)?;
    healthy(cluster).await
}

async fn progress(
    cluster: &RealCluster,
    client: &Process,
    writes: &impl Fn() -> Result<usize>,
) -> Result<()> {
    let goal = writes()? + PROGRESS;
    let has_advanced = async || {
        let exit = client.premature_end();
        ensure!(exit.is_some() || writes()? >= goal, "the client's log ends with\n{}", client.log_tail());
        Ok(exit)
    };
    let exit = cluster.until("the client to write", has_advanced).await?;
    exit.map_or(Ok(()), |exit| Err(anyhow::Error::msg(exit)))
}

/// Waits until the health status has no problem. tikv/pd has no such status.
async fn healthy(cluster: &RealCluster) -> Result<()> {
    if cluster.options.tikv_pd {
        return Ok(());
    }
    let is_healthy = async || {
        let status: Value = serde_json::from_slice(&cluster.pd.output("-o json status").await?.stdout)?;
        let mut checks = status["checks"].as_array().context("no checks")?.iter();
        // This code only recalls the failover.
        ensure!(checks.all(|check| check["code"] == "TIMESTAMPS_PAUSED"), "{status}");
        Ok(())
    };
    cluster.until("a healthy status", is_healthy).await
}

async fn finish(cluster: RealCluster) -> Result<()> {
    healthy(&cluster).await?;
    cluster.passed()
}
