//! The published Go clients without changes, with three PD members and three stores, while the PD leader is
//! killed. The program in `tests/clients/go` runs the clients and reads commands line by line.
//!
//! Only this test needs Go. If it is missing, the tests are skipped with a message that names the package.
//! With `CI=true`, they fail instead.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pd_client::{Client, Options};
use testkit::certificates::{Authority, VALID, cluster_with, sections};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http, stores_up};
use testkit::external;
use tests::writes::without_scheme;
use tls::Tls;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// How often the leader is killed and started again.
const KILLS: usize = 2;
/// How often each of two sessions takes the mutex per kill.
const ROUNDS: usize = 20;

/// The program with the clients. It is killed when dropped.
struct Clients {
    commands: ChildStdin,
    outcomes: Lines<BufReader<ChildStdout>>,
    _program: Child,
}

impl Clients {
    /// Builds and starts the program. `None` if Go is missing. Go caches the compiled packages.
    async fn start(cluster: &Cluster, arguments: &[&str]) -> Result<Option<Self>> {
        if !external::has_language(&["go", "version"])? {
            return Ok(None);
        }
        // All tests share the file, because Go does not link a program again that is up to date.
        let program = Path::new(env!("CARGO_TARGET_TMPDIR")).join("go-clients");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/go");
        // Tests build one after the other, because concurrent builds would each compile all packages for an
        // empty cache.
        let one_build = std::fs::File::open(source.join("main.go"))?;
        one_build.lock()?;
        // An older Go downloads the version that `go.mod` requires.
        let build = Command::new("go")
            .args(["build", "-o"])
            .arg(&program)
            .arg(".")
            .current_dir(source)
            .env("GOTOOLCHAIN", "auto")
            .output()
            .await?;
        drop(one_build);
        ensure!(build.status.success(), "go build: {}", String::from_utf8_lossy(&build.stderr));
        let endpoints = cluster.endpoints();
        let addresses: Vec<&str> = endpoints.iter().map(|url| without_scheme(url)).collect();
        let mut program = Command::new(program)
            .args(["-pd", &addresses.join(",")])
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let commands = program.stdin.take().context("its input")?;
        let outcomes = BufReader::new(program.stdout.take().context("its output")?).lines();
        let mut clients = Self { commands, outcomes, _program: program };
        clients.outcome("connecting").await?;
        Ok(Some(clients))
    }

    /// Sends a command and returns the text of its response.
    async fn ask(&mut self, command: &str) -> Result<String> {
        self.commands.write_all(format!("{command}\n").as_bytes()).await?;
        self.outcome(command).await
    }

    async fn outcome(&mut self, command: &str) -> Result<String> {
        let line = tokio::time::timeout(TIMEOUT, self.outcomes.next_line()).await;
        let line = line.with_context(|| format!("{command} takes too long"))??;
        match line.with_context(|| format!("{command}: the program ended"))?.strip_prefix("ok") {
            Some(words) => Ok(words.trim().to_owned()),
            None => bail!("{command} failed"),
        }
    }

    /// Returns the number of timestamps so far, and the last one.
    async fn timestamps(&mut self) -> Result<(u64, u64)> {
        let words = self.ask("timestamps").await?;
        let (count, last) = words.split_once(' ').context("two numbers")?;
        Ok((count.parse()?, last.parse()?))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn go_clients_follow_the_leader_over_kills() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let Some(mut go) = Clients::start(&cluster, &["-unary"]).await? else { return cluster.passed() };
    ensure!(go.ask("safe-point").await? == "none");
    // Clients read the safe point every 10 s and then refuse older reads. The end of the test checks this.
    let (_, old) = go.timestamps().await?;
    let (_, safe_point) = go.timestamps().await?;
    ensure!(go.ask(&format!("collect {safe_point}")).await? == safe_point.to_string());

    for kill in 0..KILLS {
        let (before, _) = go.timestamps().await?;
        let leader = cluster.wait_for_pd_leader().await?;
        cluster.member(leader).kill()?;
        // All commands use clients that knew the old leader.
        let regions = go.ask("region some-key").await?;
        let (unary, streamed) = regions.split_once(' ').context("two Regions")?;
        ensure!(unary == streamed && unary != "0", "one key lies in {regions}");
        go.ask(&format!("set-config kill v{kill}")).await?;
        ensure!(go.ask("config kill").await? == format!("v{kill}"));
        let changes = go.ask("changes").await?;
        ensure!(changes == format!("[/global/config/kill=v{kill}]"), "the watch has seen {changes}");
        ensure!(go.ask("safe-point").await? == safe_point.to_string());
        let (after, _) = go.timestamps().await?;
        ensure!(after > before, "no timestamp after a kill");
        cluster.start_members()?;
    }
    let refusal = go.ask(&format!("refuse-read {old}")).await?;
    ensure!(refusal.contains("GC"), "{refusal}");
    let (count, _) = go.timestamps().await?;
    println!("{count} timestamps over {KILLS} kills");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn go_clients_connect_over_tls() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let files = Authority::new(directory.path(), "authority")?.issue("all", "all", VALID)?;
    let mut cluster = cluster_with(3, 1, &sections(&files, ""))?;
    cluster.start_members()?;
    let options = Options { call_timeout: TIMEOUT, ..Options::default() };
    let client = Client::connect_with_tls(cluster.endpoints(), options, Tls::client(files.clone())?).await?;
    client.get_timestamp().await?;
    cluster.start_stores()?;
    eventually("the store is Up", TIMEOUT, async || {
        let up = stores_up(&client).await?;
        ensure!(up == 1, "{up} stores are Up");
        Ok(())
    })
    .await?;
    let [ca, cert, key] = [files.ca, files.cert, files.key].map(|path| path.display().to_string());
    let flags = ["-cacert", &ca, "-cert", &cert, "-key", &key];
    let Some(mut go) = Clients::start(&cluster, &flags).await? else { return cluster.passed() };
    go.timestamps().await?;
    go.ask("raw key value").await?;
    go.ask("campaign first").await?;
    ensure!(go.ask("elected").await? == "first");
    cluster.passed()
}

/// Sessions, mutex and election of etcd's published client, with PD as their etcd.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_of_etcds_client_survive_kills_of_the_leader() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let Some(mut go) = Clients::start(&cluster, &["-unary"]).await? else { return cluster.passed() };
    go.ask("campaign first").await?;
    ensure!(go.ask("elected").await? == "first");
    go.ask("campaign second").await?;
    go.ask("watch").await?;
    let mut counted = 0;
    for _ in 0..KILLS {
        let leader = cluster.wait_for_pd_leader().await?;
        let count = format!("count {ROUNDS}");
        let (killed, total) = tokio::join!(kill_later(&mut cluster, leader), go.ask(&count));
        killed?;
        counted += 2 * ROUNDS;
        ensure!(total.as_ref().is_ok_and(|total| *total == counted.to_string()), "{total:?}, not {counted}");
        // The watch has seen each event once, also those of the time without a leader.
        let watched = go.ask("watched").await?;
        ensure!(watched.parse::<u64>().is_ok(), "{watched}");
        for name in ["first", "second"] {
            ensure!(go.ask(&format!("live {name}")).await? == "yes", "the session of {name} has ended");
        }
        ensure!(go.ask("elected").await? == "first");
        cluster.start_members()?;
        // Otherwise the next kill leaves no majority until this member has started, and the client gives its
        // sessions up after their 5 s.
        let ready = format!("{}/readyz", cluster.endpoints()[leader]);
        eventually("the restarted member", TIMEOUT, async || http::get(&ready).await).await?;
    }
    // No client keeps this session alive any more. Its lease expires, and the other candidate is elected.
    go.ask("abandon first").await?;
    let mut elected = String::new();
    while elected != "second" {
        elected = go.ask("elected").await?;
        ensure!(elected == "second" || elected == "first", "{elected}");
    }
    cluster.passed()
}

/// Kills a member while a client is at work.
async fn kill_later(cluster: &mut Cluster, member: usize) -> Result<()> {
    tokio::time::sleep(Duration::from_millis(50)).await;
    cluster.member(member).kill()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes five minutes"]
async fn a_transactional_go_client_may_read_for_five_minutes() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let Some(mut go) = Clients::start(&cluster, &["-unary"]).await? else { return cluster.passed() };
    for _ in 0..30 {
        let readable = go.ask("readable 10").await?;
        ensure!(readable == "yes", "{readable}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raw_calls_of_the_go_client_one_by_one() -> Result<()> {
    raw_calls(&["-unary"]).await
}

/// Batches are the client's default.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raw_calls_of_the_go_client_in_batches() -> Result<()> {
    raw_calls(&[]).await
}

async fn raw_calls(arguments: &[&str]) -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    if let Some(mut go) = Clients::start(&cluster, arguments).await? {
        for number in 0..20 {
            go.ask(&format!("raw key-{number} value-{number}")).await?;
        }
    }
    cluster.passed()
}
