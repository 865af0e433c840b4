//! Selectors in the commands of tikv/pd, and `store delete --wait`.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use testkit::cluster::binaries;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::timeout;

use super::{LONG, Scene};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pd_ctl_accepts_selectors_where_tikv_pd_needs_an_id() -> Result<()> {
    let scene = Scene::start(1, 9, 18, "").await?;
    let zone = "store zone=z1 --jq [.stores[].store.id]|sort";
    scene.expect(zone, 0, "[1,4,7]").await?;
    let store = scene.json("store 4").await?;
    let address = store["store"]["address"].as_str().context("its address")?;
    scene.expect(&format!("store {address},5 --jq .count"), 0, "2").await?;
    scene.expect("store zone=z9", 1, "no store has the label").await?;
    scene.expect("store delet", 1, "did you mean `pd-ctl store delete`?").await?;

    scene.expect("store limit zone=z1 33 add-peer", 0, "store 7: Success!").await?;
    scene.expect("store limit --jq [.[][\"add-peer\"]|select(.==33)]|length", 0, "3").await?;
    scene.expect("store limit zone=z1 --jq keys", 0, r#"["1","4","7"]"#).await?;
    scene.expect("store limit 4 add-peer --jq [.[][\"add-peer\"]]", 0, "[33]").await?;
    scene.expect("store limit 200", 1, "store 200 does not exist").await?;
    scene.expect("store label 1,4 disk=ssd", 0, "store 4: Success!").await?;
    scene.expect("store weight disk=ssd 2 1", 0, "store 4: Success!").await?;
    scene.expect("store zone=z1 --jq [.stores[].status.leader_weight]|add", 0, "5").await?;

    let evicted = "scheduler config evict-leader-scheduler --jq .[\"store-id-ranges\"]|keys";
    scene.expect("scheduler add evict-leader-scheduler disk=ssd", 0, "store 4: Success!").await?;
    scene.expect("scheduler config evict-leader-scheduler add-store 2,5", 0, "store 5: Success!").await?;
    scene.expect(evicted, 0, r#"["1","2","4","5"]"#).await?;
    scene.expect("scheduler config evict-leader-scheduler delete-store zone=z1", 0, "store 4: ").await?;
    scene.expect(evicted, 0, r#"["2","5"]"#).await?;

    scene.expect("config set halt-scheduling true", 0, "").await?;
    scene.expect("store delete zone=z1 --lost", 1, "matches the stores 1,4,7").await?;
    scene.expect("store delete 1,4 --lost", 1, "it is not lost").await?;
    scene.expect("store --state Offline --jq .count", 0, "0").await?;
    scene.expect("store delete disk=ssd", 0, "store 1: Success!\nstore 4: Success!\n").await?;
    scene.expect("store cancel-delete zone=z1", 0, "store 1: Success!\nstore 4: Success!\n").await?;
    scene.expect("store cancel-delete zone=z1", 1, "store 1 is not offline").await?;
    scene.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pd_ctl_waits_for_a_drain_and_says_why_it_is_stuck() -> Result<()> {
    let scene = Scene::start(1, 6, 12, "").await?;
    scene.expect("store limit all 1000", 0, "").await?;
    scene.expect("config set halt-scheduling true", 0, "").await?;
    let mut waiting = Waiting::start(&scene, "1")?;
    waiting.shows("halt").await?;
    scene.expect("store cancel-delete 1", 0, "Success!").await?;
    ensure!(waiting.ended().await? == (Some(1), "the deletion of store 1 was cancelled\n".to_owned()));

    let mut waiting = Waiting::start(&scene, "1")?;
    waiting.shows("drain of store 1: ").await?;
    scene.expect("config set halt-scheduling false", 0, "").await?;
    ensure!(waiting.ended().await? == (Some(0), "store 1 is a tombstone\n".to_owned()));

    scene.stores.change(|state| state.stopped.extend([2, 4]));
    scene.until("status --all", 2, "REGION_NO_QUORUM").await?;
    Waiting::start(&scene, "2")?.shows("PD cannot move replicas without a quorum: ").await?;
    scene.cluster.passed()
}

/// A running `store delete --wait`.
struct Waiting {
    child: Child,
    progress: Lines<BufReader<ChildStderr>>,
}

impl Waiting {
    fn start(scene: &Scene, stores: &str) -> Result<Waiting> {
        let mut command = Command::new(binaries::pd_ctl()?);
        command.args(["-u", &scene.cluster.endpoints().join(","), "store", "delete", stores, "--wait"]);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let progress = BufReader::new(child.stderr.take().context("its progress")?).lines();
        Ok(Waiting { child, progress })
    }

    async fn shows(&mut self, text: &str) -> Result<()> {
        let read = async {
            loop {
                let line = self.progress.next_line().await?.context("pd-ctl has exited")?;
                println!("{line}");
                if line.contains(text) {
                    return Ok(());
                }
            }
        };
        timeout(LONG, read).await.with_context(|| format!("no {text:?}"))?
    }

    /// The exit code and standard output.
    async fn ended(self) -> Result<(Option<i32>, String)> {
        let output = timeout(LONG, self.child.wait_with_output()).await??;
        Ok((output.status.code(), String::from_utf8(output.stdout)?))
    }
}
