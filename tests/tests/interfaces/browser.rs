//! The web page in a real browser, against a real cluster under load and against canned responses for states
//! that this cluster never has. The tests themselves are in `tests/browser/*.mjs`. They request each fault
//! with a line of output, and receive a line when it is done.
//!
//! Only these tests need Node, npm and Chromium. If one is missing, they are skipped with a message that
//! names the package, unless `CI=true` makes them fail.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use hyper::Method;
use pd_client::Client;
use proto::metapb;
use testkit::cluster::binaries::{mute_pauses, mute_reported_pauses};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use testkit::external;
use testkit::target::BenchedServer;
use tests::mock_stores::{self, MockStores};
use tests::writes::{WritePlan, Writers, without_scheme};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tools::bench::{Invented, Streams};

const MEMBERS: usize = 3;
/// One more than the number of replicas, so that PD can replace the replicas of a killed store.
const STORES: usize = 4;
/// 200 keys of 4 KiB make about 20 Regions.
const PLAN: WritePlan = WritePlan { writers: 1, keys_each: 200, value_size: 4 << 10 };
const WRITES: u64 = 250;
/// Pause between writes once the data exists. The pages still show some load, and the browser gets enough CPU
/// time.
const PAUSE: Duration = Duration::from_millis(500);
/// An additional path of the dashboard, for a proxy.
const PREFIX: &str = "/ops/pd";
/// Store address with HTML, which the dashboard must not interpret.
const MARKUP: &str = r#"<img src=x onerror="document.title='broken out'">:20160"#;
/// Timeout of a whole script. Each of its parts has shorter deadlines.
const LIMIT: Duration = Duration::from_secs(40 * 60);

/// Runs without a cluster, because tests that open dozens of pages need the whole machine.
#[tokio::test]
async fn the_page_with_canned_responses() -> Result<()> {
    let Some(directory) = ready().await? else { return Ok(()) };
    run(script(&directory, "run.mjs")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_in_a_browser() -> Result<()> {
    let Some(directory) = ready().await? else { return Ok(()) };
    let pd_toml = format!("[dashboard]\npublic-path-prefix = \"{PREFIX}\"\n");
    let mut cluster = Cluster::start(Setup { pd_toml, ..Setup::of_a_test(MEMBERS, STORES) }).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    writers.slow_down(PAUSE);
    well(&cluster).await?;

    let pages: Vec<String> = cluster.endpoints().iter().map(|url| page(url)).collect();
    let mut node = script(&directory, "run.mjs")
        .env("PAGES", pages.join(","))
        .env("PREFIX", PREFIX)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("starting node")?;
    let ended = tokio::time::timeout(LIMIT, serve(&mut node, &mut cluster)).await;
    ended.context("the browser tests take too long")??;
    passed(node.wait().await?)?;
    if !external::is_ci() {
        println!("screenshots: target/browser");
    }
    writers.stop().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_zone_of_100_stores_is_obvious_on_the_first_screen() -> Result<()> {
    let Some(directory) = ready().await? else { return Ok(()) };
    let pd_toml = mock_stores::PD_TOML.to_owned();
    let mut cluster = Cluster::prepare(Setup { pd_toml, ..Setup::of_a_test(1, 0) })?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let stores = MockStores::start(&cluster.endpoints(), 300, 600).await?;
    let url = format!("{}/pd/api/v2/health", cluster.endpoints()[0]);
    eventually("all stores and Regions", 3 * TIMEOUT, async || {
        let health = http::get_json(&url).await?;
        ensure!(health["survives"] == "the loss of any one zone, but not of a PD member", "{health}");
        Ok(())
    })
    .await?;

    stores.stop_zone(1);
    let mut node = script(&directory, "lost_zone.mjs");
    node.arg(page(&cluster.endpoints()[0]));
    run(node).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement that takes minutes"]
async fn load_time_of_the_page_with_a_million_regions() -> Result<()> {
    let directory = ready().await?.context("the measurement needs a browser")?;
    let mut cluster = Cluster::prepare(Setup::new(1, 0))?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let size = Invented { regions: 1_000_000, stores: 1_000, empty_stores: 0 };
    let mut streams = Streams::open(&BenchedServer::of(&cluster.members()[leader]).await?, size).await?;
    streams.report_regions(false).await?;
    let mut node = script(&directory, "load_time.mjs");
    node.arg(page(&cluster.endpoints()[leader]));
    run(node).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "rewrites docs/web-page.png"]
async fn screenshot_for_the_readme() -> Result<()> {
    let directory = ready().await?.context("a screenshot needs a browser")?;
    let pd_toml = "[replication]\nlocation-labels = [\"zone\"]\n".to_owned();
    let cluster = Cluster::start(Setup { pd_toml, ..Setup::of_a_test(MEMBERS, 6) }).await?;
    let url = &cluster.endpoints()[0];
    for (index, store) in cluster.client().await?.get_all_stores(false).await?.iter().enumerate() {
        let label = format!(r#"{{"zone": "z{}"}}"#, index % 3 + 1);
        let (status, text) =
            http::by_leader(Method::POST, &format!("{url}/pd/api/v1/store/{}/label", store.id), &label)
                .await?;
        ensure!(status.is_success(), "{status} {text}");
    }
    // Each writer goes through its keys in order, so a single one would be a wandering hot spot.
    let plan = WritePlan { writers: 32, keys_each: 32, ..PLAN };
    let writers = Writers::start(&cluster.endpoints(), plan).await?;
    writers.go_on(5 * WRITES).await?;
    writers.slow_down(PAUSE);
    well(&cluster).await?;
    let mut node = script(&directory, "screenshot.mjs");
    node.arg(page(url));
    run(node).await?;
    writers.stop().await?;
    cluster.passed()
}

/// Installs the packages of the scripts and returns their directory. `None` if a program is missing.
async fn ready() -> Result<Option<PathBuf>> {
    let chromium =
        std::env::var("CHROMIUM").unwrap_or_else(|_| "/usr/bin/chromium-headless-shell".to_string());
    if !external::has_language(&["node", "--version"])?
        || !external::has_language(&["npm", "--version"])?
        || !external::has(&[&chromium, "--version"], "chromium-headless-shell")?
    {
        return Ok(None);
    }
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let status = Command::new(tests.join("../tools/scripts/npm-packages")).status().await?;
    ensure!(status.success(), "tools/scripts/npm-packages exits with {status}");
    Ok(Some(tests.join("browser")))
}

fn script(directory: &Path, name: &str) -> Command {
    let mut command = Command::new("node");
    command.arg(directory.join(name)).kill_on_drop(true);
    command
}

async fn run(mut script: Command) -> Result<()> {
    let status = tokio::time::timeout(LIMIT, script.status()).await;
    passed(status.context("the browser tests take too long")?.context("starting node")?)
}

fn passed(status: ExitStatus) -> Result<()> {
    ensure!(status.success(), "the browser tests exit with {status}; their output names what failed");
    Ok(())
}

/// URL of the dashboard on a member.
fn page(client_url: &str) -> String {
    format!("{client_url}/dashboard/")
}

/// Waits until the health status is ok.
async fn well(cluster: &Cluster) -> Result<()> {
    let url = format!("{}/pd/api/v2/health", cluster.endpoints()[0]);
    eventually("the verdict ok", 2 * TIMEOUT, async || {
        let health = http::get_json(&url).await?;
        mute_reported_pauses(&cluster.endpoints()[0], &health.to_string())?;
        ensure!(health["verdict"] == "ok", "{health}");
        Ok(())
    })
    .await
}

/// Prints the output of the tests, and carries out the actions that they request.
async fn serve(node: &mut Child, cluster: &mut Cluster) -> Result<()> {
    let mut lines = BufReader::new(node.stdout.take().context("its output")?).lines();
    let mut replies = node.stdin.take().context("its input")?;
    let mut stage = BrowserStage { cluster, leader: 0, survivor: 0, third: 0, store: 0 };
    while let Some(line) = lines.next_line().await? {
        match line.strip_prefix('@') {
            None => println!("{line}"),
            Some(fault) => {
                let done = stage.act(fault).await;
                say(&mut replies, done.unwrap_or_else(|error| format!("!{error:#}"))).await?;
            }
        }
    }
    Ok(())
}

async fn say(replies: &mut ChildStdin, text: String) -> Result<()> {
    replies.write_all(format!("{}\n", text.replace('\n', " ")).as_bytes()).await?;
    Ok(replies.flush().await?)
}

/// The members and stores that the faults affect.
struct BrowserStage<'a> {
    cluster: &'a mut Cluster,
    /// Indexes of members: the last known leader, a follower that survives, and the other follower.
    leader: usize,
    survivor: usize,
    third: usize,
    /// Index of the killed or paused store.
    store: usize,
}

impl BrowserStage<'_> {
    /// Carries out an action. Returns the reply for the tests.
    async fn act(&mut self, fault: &str) -> Result<String> {
        match fault {
            "survivor" => {
                self.leader = self.cluster.wait_for_pd_leader().await?;
                mute_pauses(&self.cluster.endpoints()[self.leader])?;
                let mut others = (0..MEMBERS).filter(|index| *index != self.leader);
                self.survivor = others.next().context("a follower")?;
                self.third = others.next().context("another follower")?;
                Ok(page(&self.cluster.members()[self.survivor].client_url()))
            }
            "pause-third-and-store" => {
                self.store = 0;
                self.cluster.members()[self.third].process().pause()?;
                self.cluster.stores()[self.store].process().pause()?;
                Ok("stand still".to_string())
            }
            "kill-leader" => {
                self.cluster.member(self.leader).kill()?;
                Ok(self.cluster.members()[self.leader].name().to_string())
            }
            "resume-third" => {
                self.cluster.members()[self.third].process().resume().map(|()| fault.to_string())
            }
            "resume-store" => {
                self.cluster.stores()[self.store].process().resume().map(|()| fault.to_string())
            }
            "start-leader" => self.cluster.member(self.leader).start().map(|()| fault.to_string()),
            "kill-survivor" => self.cluster.member(self.survivor).kill().map(|()| fault.to_string()),
            "start-survivor" => self.cluster.member(self.survivor).start().map(|()| fault.to_string()),
            "kill-store" => {
                let client = self.cluster.client().await?;
                // The balance may not have given every store a Region yet.
                self.store = usize::from(self.cluster.stores()[0].held_regions().await?.is_empty());
                let id = id_of(&client, &self.cluster.stores()[self.store].address()).await?;
                self.cluster.store(self.store).kill()?;
                Ok(id.to_string())
            }
            "start-store" => self.cluster.store(self.store).start().map(|()| fault.to_string()),
            "register-markup" => {
                let client = self.cluster.client().await?;
                let id = client.alloc_id().await?;
                let (version, address) = ("8.5.0".to_string(), MARKUP.to_string());
                client.put_store(metapb::Store { id, address, version, ..Default::default() }).await?;
                Ok(id.to_string())
            }
            _ => bail!("unknown action"),
        }
    }
}

/// Finds the ID of the store at this address.
async fn id_of(client: &Client, address: &str) -> Result<u64> {
    let stores = client.get_all_stores(false).await?;
    let found = stores.iter().find(|store| store.address == without_scheme(address));
    Ok(found.with_context(|| format!("no store at {address}"))?.id)
}
