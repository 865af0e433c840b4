//! A cluster with TiKV and TiDB under SQL load, which tidb-operator manages.

use anyhow::{Context, Result, ensure};
use testkit::cluster::{Process, binaries};
use testkit::real::{PdCtl, Transfers};

use super::control_plane::{Object, get, kubectl};
use super::operator::{MEMBERS, Operator};
use super::services::SQL;
use super::{delete_pods, form_a_group, lose, pod, pods, wait_for, with_kubernetes};

const TIKV_PD: &str = "pingcap/pd:v8.5.7";
const OURS: &str = "pd-rs:v8.5.7-rs.1";
const NEXT: &str = "pd-rs:v8.5.7-rs.2";
const SERVICE: &str = "http://basic-pd:2379";

fn pd() -> PdCtl {
    PdCtl { url: SERVICE.into(), tls_flags: Vec::new(), directory: ".".into() }
}

struct TidbCluster {
    operator: Operator,
    process: Process,
    transfers: Transfers,
}

impl TidbCluster {
    async fn create(operator: Operator, image: &str) -> Result<Self> {
        let process = operator.start().await?;
        operator.create(image).await?;
        wait_for("TiDB", async || SQL.run("SELECT 1").await).await?;
        Transfers::create_accounts(SQL).await?;
        let cluster = Self { operator, process, transfers: Transfers::start(SQL).await? };
        cluster.serves("a new cluster", image, 3).await?;
        Ok(cluster)
    }

    /// Waits for the end of a step, and returns the lowest number of ready pods that it saw.
    async fn serves(&self, step: &str, image: &str, members: usize) -> Result<usize> {
        let mut fewest = members;
        wait_for(step, async || {
            let pods = pods(MEMBERS).await?;
            fewest = fewest.min(pods.iter().filter(|pod| pod.is_ready()).count());
            form_a_group(&pods, image, members).await?;
            self.operator.is_done(members).await?;
            if image != TIKV_PD {
                let status = binaries::printed(&pd().output("-o json status").await?);
                ensure!(status.contains("by_leader") && !status.contains("SWITCH_"), "{status}");
            }
            Ok(())
        })
        .await?;
        ensure!(self.process.is_running(), "the operator has exited: {}", self.process.log_tail());
        self.transfers.progress().await?;
        eprintln!("  longest SQL pause in {step}: {:.1?}", self.transfers.take_longest_pause());
        Ok(fewest)
    }

    async fn change(&self, step: &str, image: &str, members: usize) -> Result<()> {
        self.operator.set(image, members).await?;
        ensure!(self.serves(step, image, members).await? >= 2, "two pods were down together in {step}");
        Ok(())
    }

    async fn switch(&self) -> Result<()> {
        pd().run(&format!("adopt --allow {SERVICE}")).await?;
        self.change("the switch", OURS, 3).await
    }

    async fn go_back(&self) -> Result<()> {
        let is_forced = self.operator == Operator::V1;
        let restart = async || {
            if is_forced {
                kubectl("annotate tidbcluster basic tidb.pingcap.com/force-upgrade=true").await?;
                kubectl("wait tidbcluster/basic --timeout=5m --for=jsonpath={.status.pd.synced}=false")
                    .await?;
            }
            self.operator.set(TIKV_PD, 3).await?;
            if is_forced {
                let image = format!("jsonpath={{.spec.template.spec.containers[0].image}}={TIKV_PD}");
                kubectl(&format!("wait statefulset/basic-pd --timeout=5m --for={image}")).await?;
            }
            delete_pods(MEMBERS, "--ignore-not-found").await
        };
        crate::deployment::abandon(&pd(), SERVICE, restart).await?;
        if is_forced {
            kubectl("annotate tidbcluster basic tidb.pingcap.com/force-upgrade-").await?;
        }
        self.serves("the way back", TIKV_PD, 3).await.map(drop)
    }

    async fn lose_a_volume(&self) -> Result<()> {
        let lost = pods(MEMBERS).await?.remove(0);
        lose(&lost).await?;
        wait_for("the member to fail without its data", async || {
            let status = get(&format!("pods/{}", lost.name())).await?["status"].take();
            ensure!(status["containerStatuses"][0]["restartCount"].as_u64() > Some(0), "{status}");
            Ok(())
        })
        .await?;
        let owner = lost["metadata"]["ownerReferences"][0]["name"].text();
        match self.operator {
            Operator::V1 => {
                // Without a readiness probe, the service also leads to the failing pod after each restart.
                let line = format!("member delete name {}", lost.name());
                wait_for("the removal", async || pd().run(&line).await).await?
            }
            Operator::V2 => kubectl(&format!("delete pd {owner} --timeout=5m")).await?,
        };
        self.serves("the loss of a volume", NEXT, 3).await.map(drop)
    }

    /// Replaces the whole group by an empty one, and gives that the cluster's ID.
    async fn recover(&mut self) -> Result<()> {
        let id = pd().json("cluster").await?["id"].take();
        self.operator.recreate_group(&mut self.process, OURS).await?;
        let member = wait_for("an empty group", async || {
            let mut pods = pods(MEMBERS).await?;
            form_a_group(&pods, OURS, 3).await?;
            ensure!(pd().json("cluster").await?["id"] != id, "the group still has its data");
            pods.pop().context("no pod")
        });
        let line = format!("/pd-recover -endpoints {SERVICE} -cluster-id {id} -alloc-id 100000000");
        pod::exec(&member.await?, line.split(' ')).await?;
        for component in ["tikv", "tidb"] {
            delete_pods(&format!("app.kubernetes.io/component={component}"), "--grace-period=1").await?;
        }
        self.serves("the recovery", OURS, 3).await?;
        pd().run("config set halt-scheduling false").await.map(drop)
    }

    async fn finish(self) -> Result<()> {
        eprintln!("{}", self.transfers.finish().await?);
        Ok(())
    }
}

async fn switched_cluster(operator: Operator) -> Result<()> {
    let cluster = TidbCluster::create(operator, TIKV_PD).await?;
    cluster.switch().await?;
    cluster.go_back().await?;
    if operator == Operator::V1 {
        // The second switch runs with this optional safeguard, which counts the healthy members.
        kubectl("annotate tidbcluster basic tidb.pingcap.com/pd-check-quorum-before-upgrade=true").await?;
    }
    cluster.switch().await?;
    cluster.change("a rolling update", NEXT, 3).await?;
    cluster.change("a scale-out", NEXT, 5).await?;
    cluster.change("a scale-in", NEXT, 3).await?;
    // This makes clients read the member list. They may otherwise know only the member that is lost next.
    pd().run("member leader resign").await?;
    cluster.serves("a change of leader", NEXT, 3).await?;
    cluster.lose_a_volume().await?;
    delete_pods(MEMBERS, "--force").await?;
    cluster.serves("a restart of all members", NEXT, 3).await?;
    cluster.finish().await
}

async fn new_cluster(operator: Operator) -> Result<()> {
    let mut cluster = TidbCluster::create(operator, OURS).await?;
    cluster.recover().await?;
    cluster.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs podman, Kubernetes, tidb-operator, tikv/pd, TiKV and TiDB"]
async fn operator_1_switches_updates_scales_and_repairs_a_group() -> Result<()> {
    with_kubernetes(async || switched_cluster(Operator::V1).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs podman, Kubernetes, tidb-operator, TiKV and TiDB"]
async fn operator_1_creates_a_cluster_that_pd_recover_can_save() -> Result<()> {
    with_kubernetes(async || new_cluster(Operator::V1).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs podman, Kubernetes, tidb-operator, tikv/pd, TiKV and TiDB"]
async fn operator_2_switches_updates_scales_and_repairs_a_group() -> Result<()> {
    with_kubernetes(async || switched_cluster(Operator::V2).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs podman, Kubernetes, tidb-operator, TiKV and TiDB"]
async fn operator_2_creates_a_cluster_that_pd_recover_can_save() -> Result<()> {
    with_kubernetes(async || new_cluster(Operator::V2).await).await
}
