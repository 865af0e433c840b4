//! Stands in for the scheduler, the kubelet and a provisioner of volumes. All pods run on one node.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::control_plane::{Object, call, get, list};
use super::pod::Pod;
use super::sandbox::NODE;
use super::services::Services;

/// Returns only if it fails.
pub async fn run() -> Result<()> {
    call("POST", "/api/v1/nodes", json!({"metadata": {"name": "node"}})).await?;
    let class = json!({
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
    });
    call("POST", "/apis/storage.k8s.io/v1/storageclasses", class).await?;
    let (mut services, mut pods) = (Services::start()?, HashMap::new());
    let mut address = NODE.parse::<Ipv4Addr>()?.to_bits();
    loop {
        let objects = list("pods").await?;
        services.update(&objects).await?;
        pods.retain(|uid, _| objects.iter().any(|object| object.uid() == uid));
        for object in &objects {
            // Each pod gets a new address, as in a real cluster.
            if !pods.contains_key(object.uid()) && schedule(object).await.is_ok() {
                address += 1;
                pods.insert(object.uid().to_owned(), Pod::new(address.into()).await?);
            } else if let Some(pod) = pods.get_mut(object.uid())
                && let Err(error) = pod.update(object).await
            {
                eprintln!("  retrying pod {}: {error:#}", object.name());
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Fails while a claim of the pod is missing or being deleted.
async fn schedule(pod: &Value) -> Result<()> {
    let volumes = pod["spec"]["volumes"].items().iter();
    for name in volumes.filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str()) {
        let claim = get(&format!("persistentvolumeclaims/{name}")).await?;
        ensure!(!claim.is_deleted(), "{name} is being deleted");
        if get(&format!("/api/v1/persistentvolumes/{}", claim.uid())).await.is_err() {
            let spec = json!({
                "capacity": claim["spec"]["resources"]["requests"], "accessModes": claim["spec"]["accessModes"],
                "claimRef": {"namespace": "default", "name": name, "uid": claim.uid()},
                "storageClassName": claim["spec"]["storageClassName"], "hostPath": {"path": "/unused"},
            });
            call(
                "POST",
                "/api/v1/persistentvolumes",
                json!({"metadata": {"name": claim.uid()}, "spec": spec}),
            )
            .await?;
        }
    }
    let binding = json!({"metadata": {"name": pod.name(), "uid": pod.uid()}, "target": {"name": "node"}});
    call("POST", &format!("pods/{}/binding", pod.name()), binding).await.map(drop)
}
