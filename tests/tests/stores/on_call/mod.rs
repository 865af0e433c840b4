//! What somebody on call sees and does with `pd-ctl`, on real members with mock stores.

mod events;
mod holds;
mod load;
mod removal;
mod tables;
mod zones;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually};
use tests::mock_stores::{self, MockStores};
use tokio::process::Command;

/// Stores need 20 s to count as disconnected, and the load is recorded once a minute.
const LONG: Duration = TIMEOUT.saturating_mul(3);
/// Each attempt starts a process, so waiting without a pause would cost a third of a core.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

struct Scene {
    cluster: Cluster,
    stores: MockStores,
}

impl Scene {
    async fn start(members: usize, stores: u64, regions: u64, settings: &str) -> Result<Scene> {
        let pd_toml = format!("{}{settings}", mock_stores::PD_TOML);
        let mut cluster = Cluster::prepare(Setup { pd_toml, ..Setup::of_a_test(members, 0) })?;
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        let scene =
            Scene { stores: MockStores::start(&cluster.endpoints(), stores, regions).await?, cluster };
        scene.until("status", 0, "survives: the loss of any one zone").await?;
        // PD first guesses which store a stream belongs to, and a store that loses one counts as silent until
        // its next heartbeat.
        scene.until("ok-to-stop zone=z1", 0, "may stop").await?;
        scene.until("ok-to-stop zone=z2", 0, "may stop").await?;
        Ok(scene)
    }

    /// The exit code and all output.
    async fn run(&self, line: &str) -> Result<(i32, String)> {
        let mut command = Command::new(binaries::pd_ctl()?);
        command.args(["-u", &self.cluster.endpoints().join(",")]).args(line.split_whitespace());
        let output = command.current_dir(self.cluster.directory()).env("USER", "alice").output().await?;
        Ok((output.status.code().unwrap_or(-1), String::from_utf8([output.stdout, output.stderr].concat())?))
    }

    async fn expect(&self, line: &str, code: i32, text: &str) -> Result<String> {
        let (found, output) = self.run(line).await?;
        if found != code {
            binaries::mute_reported_pauses(&self.cluster.endpoints().join(","), &output)?;
        }
        ensure!(found == code && output.contains(text), "`{line}` exits with {found}: {output}");
        Ok(output)
    }

    async fn until(&self, line: &str, code: i32, text: &str) -> Result<String> {
        eventually(text, LONG, async || {
            let found = self.expect(line, code, text).await;
            if found.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            found
        })
        .await
    }

    /// Runs every command that the status suggests. Each must say what it is for and succeed, and none may
    /// hide the problem with this text.
    async fn follow_advice(&self, code: i32, problem: &str) -> Result<()> {
        let status = self.until("status --all", code, problem).await?;
        let steps: Vec<&str> =
            status.lines().filter_map(|line| line.trim().strip_prefix("next: pd-ctl ")).collect();
        ensure!(!steps.is_empty(), "{status}");
        for step in steps {
            let (command, _) = step.split_once("  # ").with_context(|| format!("no purpose: {step}"))?;
            self.until(command, 0, "").await?;
        }
        // The status may come from a survey that is a second old.
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.until("status --all", code, problem).await.map(drop)
    }

    async fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("-o json {line}")).await?.1)?)
    }

    /// Kills the leader, and starts it again once another member leads.
    async fn fail_over(&mut self) -> Result<()> {
        let leader = tests::membership::leader(&self.cluster).await?;
        let name = self.cluster.members()[leader].name().to_owned();
        self.cluster.member(leader).kill()?;
        eventually("another leader", TIMEOUT, async || {
            let events = self.json("events").await?;
            let mut all = events["events"].as_array().into_iter().flatten();
            let last = all.rfind(|event| event["kind"] == "leader").and_then(|event| event["text"].as_str());
            ensure!(last.is_some_and(|text| text.contains(&format!("instead of {name},"))), "{events}");
            Ok(())
        })
        .await?;
        self.cluster.member(leader).start()
    }
}
