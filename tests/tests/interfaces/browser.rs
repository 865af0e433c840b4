//! The dashboard in a real browser. Some tests use a real cluster under load, others use canned answers for states that
//! this cluster never has. The tests themselves are in `tests/browser/*.mjs`. They request each fault with a line of
//! output, and receive a line when it is done.
//!
//! Only this test needs Node, npm and Chromium. If one is missing, the test is skipped with a message that names the
//! package. With `CI=true`, it fails instead.

use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pd_client::Client;
use proto::metapb;
use tests::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::tools;
use tests::writes::{WritePlan, Writers, without_scheme};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};

const MEMBERS: usize = 3;
/// One more than the number of replicas, so that PD can replace the replicas of a killed store.
const STORES: usize = 4;
/// 1,200 keys of 2 KiB are 2.4 MB, which makes several dozen Regions.
const PLAN: WritePlan = WritePlan { writers: 1, keys_each: 1_200, value_size: 2 << 10 };
const WRITES: u64 = 1_500;
/// Pause between writes once the data exists. The pages still show some load, and the browser gets enough CPU time.
const PAUSE: Duration = Duration::from_millis(100);
/// An additional path of the dashboard, for a proxy.
const PREFIX: &str = "/ops/pd";
/// Store address with HTML, which the dashboard must not interpret.
const MARKUP: &str = r#"<img src=x onerror="document.title='broken out'">:20160"#;
/// Timeout of all tests together. Each part has its own deadlines. On a slow and busy machine, all parts take a quarter
/// of an hour.
const LIMIT: Duration = Duration::from_secs(40 * 60);

/// Runs without a cluster, because tests that open dozens of pages need the whole machine.
#[tokio::test]
async fn the_page_with_canned_answers() -> Result<()> {
    let Some(folder) = ready().await? else { return Ok(()) };
    let output = tokio::time::timeout(LIMIT, script(&folder).output()).await;
    let output = output.context("the browser tests take too long")?.context("starting node")?;
    println!("{}", String::from_utf8_lossy(&output.stdout));
    passed(output.status)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_in_a_browser() -> Result<()> {
    let Some(folder) = ready().await? else { return Ok(()) };
    let pd_toml = format!("[dashboard]\npublic-path-prefix = \"{PREFIX}\"\n");
    let mut cluster = Cluster::start(Setup { pd_toml, ..Setup::of_a_test(MEMBERS, STORES) }).await?;
    let writers = Writers::start(&cluster.endpoints(), PLAN).await?;
    writers.go_on(WRITES).await?;
    writers.slow_down(PAUSE);
    well(&cluster).await?;

    let pages: Vec<String> = cluster.endpoints().iter().map(|url| page(url)).collect();
    let mut node = script(&folder)
        .env("PAGES", pages.join(","))
        .env("PREFIX", PREFIX)
        .stdin(Stdio::piped())
        .spawn()
        .context("starting node")?;
    let ended = tokio::time::timeout(LIMIT, serve(&mut node, &mut cluster)).await;
    ended.context("the browser tests take too long")??;
    passed(node.wait().await?)?;
    if !tools::is_ci() {
        println!("screenshots: target/browser");
    }
    writers.stop().await?;
    cluster.passed()
}

/// Installs the packages of the scripts and returns their folder. `None` if a program is missing.
async fn ready() -> Result<Option<PathBuf>> {
    let chromium =
        std::env::var("CHROMIUM").unwrap_or_else(|_| "/usr/bin/chromium-headless-shell".to_string());
    for (program, package) in
        [("node", "nodejs"), ("npm", "npm"), (chromium.as_str(), "chromium-headless-shell")]
    {
        if !tools::has(&[program, "--version"], package)? {
            return Ok(None);
        }
    }
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let status = Command::new(tests.join("../scripts/npm-packages")).status().await?;
    ensure!(status.success(), "scripts/npm-packages ends with {status}");
    Ok(Some(tests.join("browser")))
}

/// Prepares the browser tests. Without further variables, they use canned answers.
fn script(folder: &Path) -> Command {
    let mut command = Command::new("node");
    command.arg(folder.join("run.mjs")).stdout(Stdio::piped()).kill_on_drop(true);
    command
}

fn passed(status: ExitStatus) -> Result<()> {
    ensure!(status.success(), "the browser tests end with {status}; their output names what failed");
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
        ensure!(health["verdict"] == "ok", "{health}");
        Ok(())
    })
    .await
}

/// Prints the output of the tests, and carries out the actions that they request.
async fn serve(node: &mut Child, cluster: &mut Cluster) -> Result<()> {
    let mut lines = BufReader::new(node.stdout.take().context("its output")?).lines();
    let mut answers = node.stdin.take().context("its input")?;
    let mut stage = BrowserStage { cluster, leader: 0, survivor: 0, third: 0, store: 0 };
    while let Some(line) = lines.next_line().await? {
        match line.strip_prefix('@') {
            None => println!("{line}"),
            Some(fault) => {
                let done = stage.act(fault).await;
                say(&mut answers, done.unwrap_or_else(|error| format!("!{error:#}"))).await?;
            }
        }
    }
    Ok(())
}

async fn say(answers: &mut ChildStdin, text: String) -> Result<()> {
    answers.write_all(format!("{}\n", text.replace('\n', " ")).as_bytes()).await?;
    Ok(answers.flush().await?)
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
    /// Carries out an action. Returns the answer for the tests.
    async fn act(&mut self, fault: &str) -> Result<String> {
        match fault {
            "survivor" => {
                self.leader = self.cluster.wait_for_pd_leader().await?;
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
                self.store = STORES - 1;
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
            _ => bail!("nobody knows how to do that"),
        }
    }
}

/// Finds the ID of the store at this address.
async fn id_of(client: &Client, address: &str) -> Result<u64> {
    let stores = client.get_all_stores(false).await?;
    let found = stores.iter().find(|store| store.address == without_scheme(address));
    Ok(found.with_context(|| format!("no store at {address}"))?.id)
}
