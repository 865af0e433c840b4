//! What differs between the two generations of tidb-operator. Under both, PD's service is `basic-pd`.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::cluster::Process;
use testkit::real::{TIDB_TOML, TIKV_TOML};

use super::control_plane::{call, get, kubectl};
use super::sandbox::{self, programs};
use super::wait_for;

/// Selects the pods of PD.
pub const MEMBERS: &str = "app.kubernetes.io/component=pd";
const CLUSTERS_1: &str = "/apis/pingcap.com/v1alpha1/namespaces/default/tidbclusters";
const API_2: &str = "/apis/core.pingcap.com/v1alpha1/namespaces/default";
const VERSION: &str = "v8.5.7";

#[derive(Clone, Copy, PartialEq)]
pub enum Operator {
    V1,
    V2,
}

impl Operator {
    pub async fn start(self) -> Result<Process> {
        let programs = programs()?;
        let (program, flags) = match self {
            Self::V1 => {
                kubectl(&format!("create --validate=false -f {}", programs.file("crd.yaml")?.display()))
                    .await?;
                ("tidb-controller-manager", "-resync-duration=5s")
            }
            Self::V2 => ("tidb-operator", "-leader-elect=false"),
        };
        let line =
            format!("KUBECONFIG=kubeconfig NAMESPACE=default {} {flags}", programs.file(program)?.display());
        sandbox::start("operator", "env", line.split(' '))
    }

    /// Creates three members, one TiKV and one TiDB.
    pub async fn create(self, image: &str) -> Result<()> {
        // The TOML parser of 1.x knows no dotted keys.
        let tikv = TIKV_TOML.parse::<toml::Table>()?.to_string();
        if self == Self::V1 {
            let (size, (base, tag)) = (json!({"storage": "10Gi"}), image.split_once(':').unwrap_or_default());
            let spec = json!({
                "version": VERSION,
                "pd": {"baseImage": base, "version": tag, "replicas": 3, "requests": size, "config": ""},
                "tikv": {"replicas": 1, "requests": size, "config": tikv},
                "tidb": {"replicas": 1, "config": TIDB_TOML, "separateSlowLog": false, "service": {}},
            });
            return create(CLUSTERS_1, "pingcap.com", "TidbCluster", spec).await;
        }
        create(&format!("{API_2}/clusters"), "core.pingcap.com", "Cluster", json!({})).await?;
        create_group("PDGroup", 3, json!({"image": image})).await?;
        create_group("TiKVGroup", 1, json!({"config": tikv})).await?;
        create_group("TiDBGroup", 1, json!({"config": TIDB_TOML})).await
    }

    /// Replaces all members by empty ones.
    pub async fn recreate_group(self, process: &mut Process, image: &str) -> Result<()> {
        if self == Self::V1 {
            return kubectl(&format!("delete --wait=false pvc,pods -l {MEMBERS}")).await.map(drop);
        }
        kubectl("delete pdgroup basic --timeout=5m").await?;
        // The operator remembers the old group, and would tell the new members to join it.
        process.kill()?;
        // A build without a version number cannot update its own resource definitions.
        process.start_mut().arguments.push("-skip-crds-management".into());
        process.start()?;
        create_group("PDGroup", 3, json!({"image": image})).await
    }

    /// The resource that describes PD.
    fn resource(self) -> String {
        match self {
            Self::V1 => format!("{CLUSTERS_1}/basic"),
            Self::V2 => format!("{API_2}/pdgroups/basic"),
        }
    }

    pub async fn set(self, image: &str, replicas: usize) -> Result<()> {
        let (base, tag) = image.split_once(':').unwrap_or_default();
        let spec = match self {
            Self::V1 => json!({"pd": {"baseImage": base, "version": tag, "replicas": replicas}}),
            Self::V2 => json!({"replicas": replicas, "template": {"spec": {"image": image}}}),
        };
        call("PATCH", &self.resource(), json!({"spec": spec})).await.map(drop)
    }

    /// Fails unless the operator has nothing left to do, and sees this many healthy members.
    pub async fn is_done(self, replicas: usize) -> Result<()> {
        let status = get(&self.resource()).await?["status"].take();
        let is_done = match self {
            Self::V1 => {
                let (pd, members) =
                    (&status["pd"], status["pd"]["members"].as_object().into_iter().flatten());
                let healthy = members.filter(|(_, member)| member["health"] == true).count();
                pd["phase"] == "Normal" && pd["synced"] == true && healthy == replicas
            }
            Self::V2 => {
                ["replicas", "readyReplicas", "updatedReplicas"].iter().all(|key| status[key] == replicas)
            }
        };
        ensure!(is_done, "the operator reports {status}");
        Ok(())
    }
}

async fn create_group(kind: &str, replicas: usize, mut template: Value) -> Result<()> {
    template["version"] = VERSION.into();
    if kind != "TiDBGroup" {
        template["volumes"] = json!([{"name": "data", "mounts": [{"type": "data"}], "storage": "10Gi"}]);
    }
    let spec = json!({"cluster": {"name": "basic"}, "replicas": replicas, "template": {"spec": template}});
    create(&format!("{API_2}/{}s", kind.to_lowercase()), "core.pingcap.com", kind, spec).await
}

/// Waits until the API server knows the kind.
async fn create(path: &str, group: &str, kind: &str, spec: Value) -> Result<()> {
    wait_for(kind, async || get(path).await).await?;
    let object = json!({"apiVersion": format!("{group}/v1alpha1"), "kind": kind, "metadata": {"name": "basic"}, "spec": spec});
    call("POST", path, object).await.map(drop)
}
