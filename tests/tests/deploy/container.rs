//! Checks the command lines of the images, and their `pd-recover`. The tests in `real/kubernetes/` build
//! them.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually, http, ports};

use super::{binary, check_line, deploy, run};

#[derive(Default)]
struct BuildStage(String);

impl BuildStage {
    /// Returns the final stages, which are the images for users, by name. The default image has an empty
    /// name.
    fn images() -> Result<BTreeMap<String, BuildStage>> {
        let text = std::fs::read_to_string(deploy("container/Containerfile"))?.replace("\\\n", " ");
        let mut stages = BTreeMap::new();
        let mut name = None;
        for line in text.lines() {
            if let Some(from) = line.strip_prefix("FROM ") {
                name = Some(from.split_once(" AS ").map_or("", |(_, name)| name).to_owned());
            }
            if let Some(name) = &name {
                let BuildStage(stage) = stages.entry(name.clone()).or_default();
                stage.push_str(line);
                stage.push('\n');
            }
        }
        stages.retain(|_, BuildStage(stage)| stage.contains("ENTRYPOINT"));
        Ok(stages)
    }

    /// Returns the arguments of the last instruction with this name.
    fn last(&self, instruction: &str) -> Result<&str> {
        let mut lines = self.0.lines().filter_map(|line| line.strip_prefix(instruction)?.strip_prefix(' '));
        lines.next_back().with_context(|| format!("{instruction} is missing"))
    }

    /// Returns the same arguments as a list of words.
    fn words(&self, instruction: &str) -> Result<Vec<String>> {
        let line = self.last(instruction)?;
        let list = line.find('[').with_context(|| format!("{instruction} is no list: it needs a shell"))?;
        Ok(serde_json::from_str(&line[list..])?)
    }
}

#[test]
fn both_images_have_valid_commands() -> Result<()> {
    let images = BuildStage::images()?;
    ensure!(images.keys().eq(["", "minimal"]), "{:?}", images.keys());
    ensure!(images["minimal"].last("FROM")? == "scratch AS minimal", "the minimal image is not empty");
    ensure!(images["minimal"].last("USER")? == "65532:65532", "the minimal image has another user");
    ensure!(images[""].last("USER").is_err(), "only root can read the volumes of pingcap/pd");
    for (name, image) in &images {
        let entry = image.words("ENTRYPOINT")?;
        check_line(&entry[0], &image.words("CMD")?)?;
        let health = image.words("HEALTHCHECK")?;
        ensure!(health[0] == "/pd-ctl", "{name}: {health:?}");
        ensure!(
            run(&binary("/pd-ctl")?, &health[1..], &["--help"]).is_ok(),
            "{name}: {health:?} is no command of pd-ctl"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pd_recover_gives_a_new_group_the_id_of_a_lost_one() -> Result<()> {
    // This is negative as an integer of bash.
    const ID: u64 = 17_434_971_542_394_284_701;
    if !testkit::external::has(&["curl", "--version"], "curl")? {
        return Ok(());
    }
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let (url, down) = (cluster.members()[0].client_url(), ports::free()?);
    let leaderless = unavailable()?;
    let recover = |line: &str, code, expected: &str| {
        let mut command = Command::new(deploy("container/pd-recover"));
        command.arg(format!("-endpoints=127.0.0.1:{down},{leaderless},{url}/"));
        let output = command.args(line.split(' ')).output()?;
        ensure!(
            output.status.code() == Some(code) && binaries::printed(&output).contains(expected),
            "{line}: {output:?}"
        );
        Ok(())
    };
    recover("-cluster-id 7", 1, "-alloc-id must be")?;
    recover("-alloc-id 7 -cluster-id 18446744073709551617", 1, "-cluster-id must be")?;
    recover("-clusterid 7", 1, "unknown flag -clusterid")?;
    recover("-cluster-id", 1, "needs a value")?;
    recover("--from-old-member", 1, "--force-new-cluster")?;
    recover(&format!("-cluster-id 7 -alloc-id {}", u64::MAX), 1, "too few IDs")?;

    let line = format!("-cluster-id {ID} --alloc-id=100000000");
    recover(&line, 0, "recover success")?;
    eventually("the lost identity", TIMEOUT, async || {
        ensure!(http::get_json(&format!("{url}/pd/api/v1/cluster")).await?["id"] == ID);
        ensure!(cluster.client().await?.alloc_id().await? > 100_000_000);
        recover(&line, 1, "already serves")
    })
    .await?;
    cluster.passed()
}

/// Starts a server that responds like a member without a leader.
fn unavailable() -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let _ =
                client.write_all(b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 9\r\n\r\nno leader");
            let _ = std::io::copy(&mut client, &mut std::io::sink());
        }
    });
    Ok(address)
}
