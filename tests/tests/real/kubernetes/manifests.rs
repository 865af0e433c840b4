//! `deploy/kubernetes/`, without an operator.

use anyhow::{Result, ensure};

use super::control_plane::{Object, get, kubectl};
use super::sandbox::CHECKOUT;
use super::{delete_pods, form_a_group, lose, pod, pods, wait_for, with_kubernetes};

const IMAGE: &str = "pd-rs:1.2.0";
const MINIMAL: &str = "pd-rs:1.2.0-minimal";

async fn pd_ctl(line: &str) -> Result<String> {
    pod::exec(&get("pods/pd-0").await?, format!("/pd-ctl {line}").split(' ')).await
}

/// Returns the record with the ID of the cluster.
async fn serves(image: &str, members: usize) -> Result<String> {
    wait_for(&format!("{members} members of {image}"), async || {
        form_a_group(&pods("app=pd").await?, image, members).await?;
        let stores = pods("app=store").await?;
        let ready = stores.iter().filter(|it| it.is_ready() && pod::container(it)["image"] == image).count();
        ensure!(ready == 3, "{ready} stores are ready");
        pd_ctl("cluster").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs podman and Kubernetes"]
async fn the_manifests_run_a_cluster_with_both_images() -> Result<()> {
    with_kubernetes(async || {
        kubectl(&format!("apply -f {CHECKOUT}/deploy/kubernetes/")).await?;
        let cluster = serves(IMAGE, 3).await?;
        kubectl(&format!("set image statefulset/pd statefulset/store *={MINIMAL}")).await?;
        serves(MINIMAL, 3).await?;

        kubectl("scale statefulset/pd --replicas=4").await?;
        serves(MINIMAL, 4).await?;
        pd_ctl("member delete name pd-3").await?;
        kubectl("scale statefulset/pd --replicas=3").await?;
        serves(MINIMAL, 3).await?;

        lose(&get("pods/pd-2").await?).await?;
        wait_for("the removal", async || pd_ctl("member delete name pd-2").await).await?;
        serves(MINIMAL, 3).await?;
        delete_pods("app", "--ignore-not-found").await?;
        ensure!(serves(MINIMAL, 3).await? == cluster, "the pods have created another cluster");
        Ok(())
    })
    .await
}
