//! Habits of tikv/pd's operators: their configuration files, command lines and data directories. If PD
//! rejects something, the test follows its advice until the problem is solved.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, bail, ensure};
use hyper::{Method, StatusCode};
use proto::metapb;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::cluster::{Process, Start, TIMEOUT, binaries, eventually, http, ports};

/// A PD group of one member, started with a command line of the test. It is killed when dropped.
struct Pd {
    process: Process,
    url: String,
    directory: TempDir,
}

impl Pd {
    fn new(arguments: &[&str]) -> Result<Pd> {
        let directory = tempfile::tempdir()?;
        let (client, peer) = (ports::free()?, ports::free()?);
        let url = format!("http://127.0.0.1:{client}");
        let listens = ["--client-urls", &url, "--peer-urls", &format!("http://127.0.0.1:{peer}")];
        let start = Start {
            program: binaries::pd_server()?,
            arguments: listens.iter().chain(arguments).map(ToString::to_string).collect(),
            log: directory.path().join("output"),
            directory: directory.path().to_path_buf(),
        };
        Ok(Pd { process: Process::new("pd", start), url, directory })
    }

    /// Starts the member and waits until it is the leader.
    async fn start(&mut self) -> Result<()> {
        self.process.start()?;
        let ready = format!("{}/readyz", self.url);
        eventually("the member leads", TIMEOUT, async || {
            if let Some(end) = self.process.premature_end() {
                return Ok(Err(anyhow::Error::msg(end)));
            }
            http::get(&ready).await.map(|_| Ok(()))
        })
        .await?
    }

    /// Starts the member, which must refuse. Returns its output.
    fn refuses(&mut self) -> Result<String> {
        let before = self.process.log_text().unwrap_or_default().len();
        self.process.start()?;
        let status = self.process.wait_end(TIMEOUT)?;
        let said = self.process.log_text()?.split_off(before);
        ensure!(!status.success() && !said.contains("panicked"), "{status}: {said}");
        Ok(said)
    }

    fn stop(&mut self) -> Result<()> {
        let ended = self.process.stop(TIMEOUT)?;
        ensure!(ended.success(), "{ended}: {}", self.process.log_tail());
        Ok(())
    }

    fn arguments(&mut self) -> &mut Vec<String> {
        &mut self.process.start_mut().arguments
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.directory.path().join(name);
        std::fs::create_dir_all(path.parent().context("a directory")?)?;
        Ok(std::fs::write(path, text)?)
    }

    async fn check(&self, code: &str) -> Result<Option<Value>> {
        let health = http::get_json(&format!("{}/pd/api/v2/health", self.url)).await?;
        Ok(health["checks"].as_array().context("checks")?.iter().find(|check| check["code"] == code).cloned())
    }

    /// Bootstraps the cluster with a store that does not run.
    async fn bootstrap(&self) -> Result<()> {
        let client = pd_client::Client::connect(vec![self.url.clone()]).await?;
        let store = metapb::Store { id: 1, address: ports::store_address(1)?, ..Default::default() };
        let region = metapb::Region {
            id: 2,
            peers: vec![metapb::Peer { id: 3, store_id: 1, ..Default::default() }],
            ..Default::default()
        };
        Ok(client.bootstrap(store, region).await?)
    }

    /// Runs a command line that the server has suggested.
    fn follow(&self, line: &str) -> Result<Output> {
        let line = line.replacen("pd-ctl", &binaries::pd_ctl()?.to_string_lossy(), 1);
        Ok(Command::new("sh").args(["-c", &line]).env("PD_ADDR", &self.url).output()?)
    }
}

const ZONES: &str = "[dashboard]
internal-proxy = true
[replication]
location-labels = [\"topology.kubernetes.io/zone\", \"kubernetes.io/hostname\"]
isolation-level = \"topology.kubernetes.io/zone\"
[[schedule.schedulers]]
type = \"adjacent-region\"
args = [\"1\"]
[[label-property.prefer-leader]]
key = \"zone\"
value = \"z1\"
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_without_effect_are_reported_until_they_are_reset() -> Result<()> {
    let mut pd = Pd::new(&["--data-dir", "data", "--config", "pd.toml"])?;
    pd.write("pd.toml", ZONES)?;
    let settings = ["adjacent-region 1", "prefer-leader"];
    let names = |text: &str| settings.iter().all(|setting| text.contains(setting));
    let mut check = Command::new(binaries::pd_server()?);
    let check = check.args(["--config", "pd.toml", "--config-check"]).current_dir(&pd.directory).output()?;
    let said = String::from_utf8_lossy(&check.stdout).into_owned();
    ensure!(
        check.status.success() && names(&said) && said.contains("dashboard.internal-proxy = true"),
        "{said}"
    );

    pd.start().await?;
    pd.bootstrap().await?;
    ensure!(names(&pd.process.log_text()?), "the log names them");
    let ignored = pd.check("SETTINGS_IGNORED").await?.context("the status names them")?;
    ensure!(names(ignored["summary"].as_str().context("a summary")?), "{ignored}");
    for _ in 0..settings.len() + 2 {
        let Some(ignored) = pd.check("SETTINGS_IGNORED").await? else { return pd.stop() };
        let next = ignored["next"][0].as_str().context("a next line")?;
        let done = pd.follow(next)?;
        ensure!(done.status.success(), "{next}: {}", String::from_utf8_lossy(&done.stdout));
    }
    bail!("the advice does not end: {:?}", pd.check("SETTINGS_IGNORED").await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_template_from_a_windows_editor_starts_a_member() -> Result<()> {
    let mut pd = Pd::new(&["--data-dir", "data", "--config", "pd.toml"])?;
    let template = "\u{feff}name = “pd”\r\nlease\u{a0}= 3\r\nnamespace-classifier = \"table\"\r\n[security]\r\n\
                    cacert-path = \"\"\r\ncert-allowed-cn = [\"example.com\"]\r\n[log]\r\nlevel = \"INFO\"\r\n\
                    [log.file]\r\nfilename = \"logs/pd.log\"\r\nlog-rotate = true\r\nmax-size = 1\r\n[label-property]\r\n";
    let bytes: Vec<u8> = template.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(pd.directory.path().join("pd.toml"), bytes)?;
    pd.start().await?;
    let log =
        std::fs::read_to_string(pd.directory.path().join("logs/pd.log")).context("the directory is made")?;
    let reported: Vec<&str> =
        log.lines().filter(|line| line.contains("these settings have no effect")).collect();
    let settings = ["lease = 3", "namespace-classifier = ", "log.file.log-rotate = true"];
    ensure!(
        reported.len() == 1 && settings.iter().all(|setting| reported[0].contains(setting)),
        "{reported:?}"
    );
    pd.stop()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_with_a_new_host_name_keeps_its_member() -> Result<()> {
    let mut pd = Pd::new(&["--data-dir", "data", "--name", "pd-old-host"])?;
    pd.start().await?;
    let members = format!("{}/pd/api/v1/members", pd.url);
    let before = http::get_json(&members).await?["members"].clone();
    pd.stop()?;
    let length = pd.arguments().len();
    pd.arguments().truncate(length - 2);
    pd.start().await?;
    let after = &http::get_json(&members).await?["members"];
    ensure!(*after == before, "it was {before}, and became {after}");
    pd.stop()?;

    pd.arguments().extend(["--name".into(), "other".into()]);
    pd.start().await?;
    eventually("an explicit name renames the member", TIMEOUT, async || {
        let renamed = &http::get_json(&members).await?["members"][0];
        ensure!(renamed["name"] == "other" && renamed["member_id"] == before[0]["member_id"], "{renamed}");
        Ok(())
    })
    .await?;
    pd.stop()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_of_a_tikv_pd_is_taken_over() -> Result<()> {
    const CLUSTER_ID: u64 = 7_711_470_341_570_131_228;
    let mut pd = Pd::new(&["--name", "pd", "--data-dir", "old"])?;
    let mut database = Vec::new();
    let packed = include_bytes!("../../../pd-server/member/src/migration/inheritance/member-snap-db.gz");
    flate2::read::GzDecoder::new(&packed[..]).read_to_end(&mut database)?;
    let address = ports::move_store(&mut database, "127.0.0.1:20160")?;
    let old = pd.directory.path().join("old/member/snap");
    std::fs::create_dir_all(&old)?;
    std::fs::write(old.join("db"), &database)?;

    let said = pd.refuses()?;
    let advice = "start this member with an empty --data-dir and --take-over old";
    ensure!(said.contains(advice) && said.contains("would create a new cluster"), "{said}");
    ensure!(std::fs::read_dir(pd.directory.path().join("old"))?.count() <= 2, "the directory was written to");
    *pd.arguments().last_mut().context("a directory")? = "new".into();
    pd.arguments().extend(["--take-over".into(), "old".into()]);
    // The flag may stay in the command line for later starts.
    for _ in 0..2 {
        pd.start().await?;
        let client = pd_client::Client::connect(vec![pd.url.clone()]).await?;
        ensure!(
            client.cluster_id() == CLUSTER_ID && client.is_bootstrapped().await?,
            "{}",
            client.cluster_id()
        );
        ensure!(client.get_store(4).await?.0.address == address, "its stores are known");
        ensure!(client.alloc_id().await? > 105_000, "ids go on behind the old ones");
        // The old cluster's timestamps were in the year 2100. New ones continue from there, and the health
        // status shows until when they are ahead.
        ensure!(client.get_timestamp().await?.physical_ms >= 4_102_444_800_000, "timestamps went back");
        let ahead = pd.check("TIMESTAMPS_AHEAD").await?.context("the status tells")?;
        ensure!(
            ahead["summary"].as_str().is_some_and(|reported| reported.contains("catches up at 2100-01-01T")),
            "{ahead}"
        );
        let config = http::get_json(&format!("{}/pd/api/v1/config/replicate", pd.url)).await?;
        ensure!(config["max-replicas"] == 5, "{config}");
        pd.stop()?;
    }
    ensure!(std::fs::read(old.join("db"))? == database, "the old directory was changed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_alone_asks_only_about_a_clock_that_contradicts_its_files() -> Result<()> {
    let mut pd = Pd::new(&["--name", "pd", "--data-dir", "data"])?;
    pd.start().await?;
    pd.stop()?;
    // As if the member had stopped on Friday: all its files are three days old.
    let day = std::time::Duration::from_secs(24 * 60 * 60);
    let now = std::time::SystemTime::now();
    date(&pd.directory.path().join("data"), now - 3 * day)?;
    pd.start().await?;
    pd.stop()?;
    date(&pd.directory.path().join("data"), now + 3 * day)?;
    let said = pd.refuses()?;
    ensure!(said.contains("ahead of the wall clock") && said.contains("--accept-clock"), "{said}");
    pd.arguments().push("--accept-clock".into());
    pd.start().await?;
    pd.stop()?;
    pd.arguments().pop();
    pd.start().await?;
    pd.stop()
}

/// Sets the modification time of all files in a directory.
fn date(directory: &Path, time: std::time::SystemTime) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            date(&path, time)?;
        } else {
            std::fs::File::open(&path)?.set_modified(time)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fixed_words_are_taken_in_any_letter_case() -> Result<()> {
    let mut pd = Pd::new(&["--name", "pd", "--data-dir", "data", "-L", "INFO"])?;
    pd.start().await?;
    pd.bootstrap().await?;
    let ask = async |method: Method, path: String, body: &str| -> Result<()> {
        let (status, _, text) = http::send(method, &format!("{}/pd/api/v1/{path}", pd.url), body).await?;
        ensure!(status == StatusCode::OK, "{path} {body}: {status} {}", String::from_utf8_lossy(&text));
        Ok(())
    };
    let lists = [
        ("stores/check?state=", "up preparing serving offline removing tombstone removed disconnected down"),
        ("regions/store/1?type=", "all leader follower learner witness pending"),
        ("schedulers?status=", "paused disabled"),
        ("stores/limit?include_tombstone=", "true false t f 1 0"),
        ("operators?kind=", "admin affinity hot-region leader merge region replica witness"),
        (
            "regions/check/",
            "miss-peer extra-peer down-peer learner-peer pending-peer offline-peer empty-region",
        ),
        ("checker/", "rule merge joint-state"),
        ("min-resolved-ts?scope=", "cluster"),
    ];
    for (path, words) in lists {
        for word in words.split(' ') {
            for typed in [word.to_owned(), word.to_uppercase(), title(word)] {
                ask(Method::GET, format!("{path}{typed}"), "").await?;
            }
        }
    }
    for level in ["debug", "WARN", "Error", "Fatal", "info"] {
        ask(Method::POST, "admin/log".into(), &json!(level).to_string()).await?;
    }
    for scheduler in ["ALL", "Balance-Leader-Scheduler", "balance_region_scheduler"] {
        ask(Method::POST, format!("schedulers/{scheduler}"), r#"{"delay": 0}"#).await?;
    }
    let limit = |kind: &str| json!({"rate": 9, "type": kind}).to_string();
    for kind in ["ADD-PEER", "Remove-Peer"] {
        ask(Method::POST, "stores/limit".into(), &limit(kind)).await?;
    }
    ask(Method::POST, "config".into(), r#"{"Schedule.Leader-Schedule-Policy": "SIZE"}"#).await?;
    let rule =
        |action: &str| json!({"action": action, "group_id": "t", "id": "r", "role": "Voter", "count": 1});
    ask(Method::POST, "config/rules/batch".into(), &json!([rule("Add"), rule("DEL")]).to_string()).await?;
    for state in ["UP", "up", "Up"] {
        ask(Method::POST, format!("store/1/state?state={state}"), "").await?;
    }
    for state in ["up", "offline", "tombstone", "disconnected", "down", "DOWN"] {
        let done = pd.follow(&format!("pd-ctl store check {state}"))?;
        let said = String::from_utf8_lossy(&done.stdout);
        ensure!(done.status.success() && said.contains("\"count\""), "{state}: {said}");
    }
    pd.stop()
}

fn title(word: &str) -> String {
    let (first, rest) = word.split_at(1);
    first.to_uppercase() + rest
}
