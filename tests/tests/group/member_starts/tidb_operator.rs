//! Members with the start script of tidb-operator 1.x. If a data directory has `member/wal`, the script does
//! not change the command line. Otherwise it asks a discovery service how to start the member.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, eventually, http};
use tests::membership::group_is;

const ALL: [&str; 3] = ["pd-1", "pd-2", "pd-3"];

/// The discovery service: it remembers which pods have asked.
#[derive(Default)]
struct Discovery {
    asked: BTreeSet<usize>,
}

impl Discovery {
    /// The flag with which a pod starts. The last pod that asks begins a group. Any other pod joins the group
    /// that the first member to respond names.
    async fn flag(&mut self, members: &[Member], pod: usize) -> Result<[String; 2]> {
        self.asked.insert(pod);
        if self.asked.len() == members.len() {
            self.asked.remove(&pod);
            let own = &members[pod];
            return Ok(["--initial-cluster".to_owned(), format!("{}={}", own.name(), own.peer_url())]);
        }
        for member in members {
            let Ok(response) = members_at(&member.client_url()).await else { continue };
            self.asked.remove(&pod);
            let others = response["members"].as_array().into_iter().flatten();
            let others = others.filter(|other| other["name"] != members[pod].name());
            let urls: Vec<&str> = others.filter_map(|other| other["client_urls"][0].as_str()).collect();
            return Ok(["--join".to_owned(), urls.join(",")]);
        }
        bail!("no member names its group")
    }
}

/// Prepares three members without starting them. Also returns the arguments that the script always passes to
/// each of them.
fn pods() -> Result<(Cluster, Vec<Vec<String>>)> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let mut commands = Vec::new();
    for pod in 0..3 {
        let mut arguments = cluster.member(pod).process_mut().start_mut().arguments.clone();
        let flag = arguments.iter().position(|it| it == "--initial-cluster").context("--initial-cluster")?;
        arguments.drain(flag..flag + 2);
        commands.push(arguments);
    }
    Ok((cluster, commands))
}

/// Runs the start script of each pod. Returns the pods that asked the discovery service.
async fn start(cluster: &mut Cluster, commands: &[Vec<String>]) -> Result<BTreeSet<usize>> {
    let (mut discovery, mut asked) = (Discovery::default(), BTreeSet::new());
    let mut waiting: BTreeSet<usize> = (0..commands.len()).collect();
    eventually("the discovery service to respond to each pod", TIMEOUT, async || {
        for pod in waiting.clone() {
            let mut arguments = commands[pod].clone();
            if !has_sign(&cluster.members()[pod]) {
                asked.insert(pod);
                let Ok(flag) = discovery.flag(cluster.members(), pod).await else { continue };
                arguments.extend(flag);
            }
            cluster.member(pod).process_mut().start_mut().arguments = arguments;
            cluster.member(pod).start()?;
            waiting.remove(&pod);
        }
        ensure!(waiting.is_empty(), "pods {waiting:?} still wait");
        Ok(())
    })
    .await?;
    Ok(asked)
}

fn has_sign(member: &Member) -> bool {
    member.data().join("member/wal").is_dir()
}

fn kill(cluster: &mut Cluster) -> Result<()> {
    (0..3).try_for_each(|pod| cluster.member(pod).kill())
}

async fn members_at(client_url: &str) -> Result<Value> {
    http::get_json(&format!("{client_url}/pd/api/v1/members")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_whose_pods_were_all_killed_comes_back() -> Result<()> {
    let (mut cluster, commands) = pods()?;
    ensure!(start(&mut cluster, &commands).await?.len() == 3, "new pods ask");
    group_is(&cluster, &ALL, &[]).await?;
    let first = cluster.members()[0].client_url();
    let members = async || {
        eventually("a response of the first member", TIMEOUT, async || members_at(&first).await).await
    };
    let began = members().await?;
    eventually("the sign of a member in each data directory", TIMEOUT, async || {
        ensure!(cluster.members().iter().all(has_sign), "it is missing");
        Ok(())
    })
    .await?;

    kill(&mut cluster)?;
    let asked = start(&mut cluster, &commands).await?;
    ensure!(asked.is_empty(), "pods {asked:?} count as new");
    group_is(&cluster, &ALL, &[]).await?;

    // Older data directories lack this sign. Then the script asks the discovery service, which needs the
    // response of a member while two of three members do not run.
    kill(&mut cluster)?;
    for member in cluster.members() {
        std::fs::remove_dir_all(member.data().join("member"))?;
    }
    cluster.member(1).start()?;
    let alone = cluster.members()[1].client_url();
    let response =
        eventually("a member without a leader to name its group", TIMEOUT, async || members_at(&alone).await)
            .await?;
    let names: BTreeSet<&str> = response["members"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|member| member["name"].as_str())
        .collect();
    ensure!(names == ALL.into() && response["leader"] == serde_json::json!({}), "{response}");
    cluster.member(1).kill()?;
    std::fs::remove_dir_all(cluster.members()[1].data().join("member"))?;
    ensure!(start(&mut cluster, &commands).await?.len() == 3, "they count as new");
    group_is(&cluster, &ALL, &[]).await?;
    let now = members().await?;
    ensure!(now["header"] == began["header"], "another cluster: {now}");
    cluster.passed()
}
