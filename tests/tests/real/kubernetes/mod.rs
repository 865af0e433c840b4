//! The steps of `docs/kubernetes.md`, with the real image, API server and operators. Stand-ins replace the
//! scheduler, the kubelet, DNS and kube-proxy. `BASE_IMAGE` names the image to build on.

mod control_plane;
mod manifests;
mod node;
mod operator;
mod pod;
mod sandbox;
mod services;
mod tidb_cluster;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::cluster::{eventually, http};
use testkit::real::DEADLINE;

use self::control_plane::{Object, kubectl, list};

/// Runs a test beside a new Kubernetes cluster.
async fn with_kubernetes(test: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
    sandbox::isolated(async || {
        let _processes = control_plane::start().await?;
        tokio::select! {
            failed = Box::pin(node::run()) => failed.context("the node"),
            done = Box::pin(test()) => done,
        }
    })
    .await
}

/// Checks only once per second, because each check costs the API server some work. The file `waiting` says
/// what is missing.
async fn wait_for<T>(what: &str, mut check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    eventually(what, DEADLINE, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        check().await.inspect_err(|why| drop(std::fs::write("waiting", format!("{what}: {why:#}\n"))))
    })
    .await
}

async fn pods(selector: &str) -> Result<Vec<Value>> {
    list(&format!("pods?labelSelector={selector}")).await
}

/// Returns when the pods are gone. kubectl's own wait can hang if a new pod takes the name of an old one.
async fn delete_pods(selector: &str, flag: &str) -> Result<()> {
    let old = pods(selector).await?;
    kubectl(&format!("delete pods --wait=false {flag} -l {selector}")).await?;
    wait_for("the end of the pods", async || {
        let now = pods(selector).await?;
        ensure!(now.iter().all(|pod| old.iter().all(|old| old.uid() != pod.uid())), "one is left");
        Ok(())
    })
    .await
}

/// Fails unless there are `count` pods, each of which runs `image` and sees as many healthy members.
async fn form_a_group(pods: &[Value], image: &str, count: usize) -> Result<()> {
    ensure!(pods.len() == count, "there are {} pods", pods.len());
    for pod in pods {
        ensure!(
            pod.is_ready() && pod::container(pod)["image"] == image,
            "{} is old or not ready",
            pod.name()
        );
    }
    for pod in pods {
        let health =
            http::get_json(&format!("http://{}:2379/pd/api/v1/health", pod["status"]["podIP"].text()))
                .await?;
        ensure!(
            health.items().len() == count && health.items().iter().all(|it| it["health"] == true),
            "{health}"
        );
    }
    Ok(())
}

/// Kills a pod and deletes its volume, without telling PD.
async fn lose(pod: &Value) -> Result<()> {
    let mut volumes = pod["spec"]["volumes"].items().iter();
    let claim =
        volumes.find_map(|it| it["persistentVolumeClaim"]["claimName"].as_str()).context("no claim")?;
    kubectl(&format!("delete --wait=false --force pvc/{claim} pod/{}", pod.name())).await.map(drop)
}
