//! The examples that embedders read first must work as they say.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use testkit::cluster::{Cluster, Process, Setup, Start, TIMEOUT, binaries, eventually, ports};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

#[tokio::test]
async fn the_replicated_key_value_service_replaces_a_member_and_survives_a_crash() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut members = (1..=4).map(|id| KvMember::new(id, dir.path())).collect::<Result<Vec<_>>>()?;
    let founders: Vec<String> =
        members[..3].iter().map(|it| format!("{}={}", it.id, it.peer_address)).collect();
    for member in &mut members[..3] {
        member.start(&format!("init {}", founders.join(" ")))?;
    }
    request(&members, "put color teal", &["ok"]).await?;

    members[3].start("join")?;
    // An earlier attempt may have succeeded although its leader could not tell.
    let add = format!("add 4 {}", members[3].peer_address);
    request(&members, &add, &["ok", "error: this ID is already taken"]).await?;
    request(&members, "promote 4", &["ok"]).await?;
    eventually("the snapshot", TIMEOUT, async || {
        ensure!(members[3].process.log_text()?.contains("installed a snapshot"), "it is not installed");
        Ok(())
    })
    .await?;

    members[0].process.kill()?;
    request(&members, "remove 1", &["ok"]).await?;
    request(&members, "put shape round", &["ok"]).await?;

    // Members 3 and 4 are a majority only if both changes have taken effect.
    for member in &mut members[1..] {
        member.process.kill()?;
    }
    for member in &mut members[2..] {
        member.start("")?;
    }
    request(&members, "get color", &["teal"]).await?;
    request(&members, "get shape", &["round"]).await
}

/// A process of the example `replicated_kv`.
struct KvMember {
    id: u64,
    peer_address: String,
    client_address: String,
    process: Process,
}

impl KvMember {
    fn new(id: u64, dir: &Path) -> Result<Self> {
        let start = Start {
            program: binaries::find("raft-core", "examples/replicated_kv")?,
            arguments: Vec::new(),
            log: dir.join(format!("{id}.log")),
            directory: dir.to_owned(),
        };
        Ok(Self {
            id,
            peer_address: format!("127.0.0.1:{}", ports::free()?),
            client_address: format!("127.0.0.1:{}", ports::free()?),
            process: Process::new(&format!("member {id}"), start),
        })
    }

    fn start(&mut self, mode: &str) -> Result<()> {
        let line = format!("{0} data/{0} {1} {2} {mode}", self.id, self.peer_address, self.client_address);
        self.process.start_mut().arguments = line.split_whitespace().map(str::to_owned).collect();
        self.process.start()
    }

    async fn send(&self, line: &str) -> Result<String> {
        if let Some(end) = self.process.premature_end() {
            bail!("{end}");
        }
        let mut connection = TcpStream::connect(&self.client_address).await?;
        connection.write_all(format!("{line}\n").as_bytes()).await?;
        let mut response = String::new();
        connection.read_to_string(&mut response).await?;
        Ok(response.trim_end().to_owned())
    }
}

/// Sends a request to the members in turn, until one of them gives an expected response.
async fn request(members: &[KvMember], line: &str, expected: &[&str]) -> Result<()> {
    eventually(line, TIMEOUT, async || {
        let mut others = Vec::new();
        for member in members.iter().filter(|member| member.process.pid().is_some()) {
            let response = member.send(line).await.unwrap_or_else(|error| error.to_string());
            if expected.contains(&response.as_str()) {
                return Ok(());
            }
            others.push(response);
        }
        bail!("{others:?}")
    })
    .await
}

#[tokio::test]
async fn the_client_example_finds_the_store_of_a_key() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let client = cluster.client().await?;
    let (region, leader) = eventually("a Region with a leader", TIMEOUT, async || {
        let route = client.get_region("hello").await?.context("no Region")?;
        Ok((route.region.id, route.leader.context("no leader")?))
    })
    .await?;
    let (store, _) = client.get_store(leader.store_id).await?;
    let output = run("pd-client", "quick_start", &cluster.endpoints()).await?;
    assert!(output.starts_with(&format!("connected to cluster {}\n", client.cluster_id())), "{output}");
    assert!(
        output.ends_with(&format!("Region {region}, led by the store at {}\n", store.address)),
        "{output}"
    );
    cluster.passed()
}

/// Runs an example to its end, and returns what it has printed.
async fn run(package: &str, example: &str, arguments: &[String]) -> Result<String> {
    let program = binaries::find(package, &format!("examples/{example}"))?;
    let running = Command::new(&program).args(arguments).kill_on_drop(true).output();
    let output =
        tokio::time::timeout(TIMEOUT, running).await?.with_context(|| program.display().to_string())?;
    ensure!(output.status.success(), "{example}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
