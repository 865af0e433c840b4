//! The real API server and controllers of Kubernetes, and a client for the namespace `default`.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::cluster::{Process, eventually, http};
use testkit::real::DEADLINE;
use tokio::process::Command;

use super::sandbox::{self, NODE, SERVICES, programs};

/// Where `kubectl proxy` listens.
const PROXY: &str = "http://127.0.0.1:8001";
const TOKEN: &str = "everybody";

pub async fn start() -> Result<Vec<Process>> {
    fs::write("tokens.csv", format!("{TOKEN},admin,admin,system:masters\n"))?;
    let key = rcgen::KeyPair::generate()?;
    fs::write("accounts.key", key.serialize_pem() + &key.public_key_pem())?;
    let config = json!({
        "clusters": [{"name": "test", "cluster": {"server": format!("https://{NODE}:6443"), "insecure-skip-tls-verify": true}}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    });
    fs::write("kubeconfig", config.to_string())?;

    let start = |name, line: &str| sandbox::start(name, programs()?.file(name)?, line.split(' '));
    let server = format!(
        "--etcd-servers=http://127.0.0.1:2379 --cert-dir=. --advertise-address={NODE} --token-auth-file=tokens.csv \
         --service-cluster-ip-range={SERVICES} --service-account-issuer=test --service-account-key-file=accounts.key \
         --service-account-signing-key-file=accounts.key"
    );
    let mut processes = vec![
        sandbox::start("etcd", "etcd", ["--data-dir=etcd"])?,
        start("kube-apiserver", &server)?,
        start("kubectl", "--kubeconfig=kubeconfig proxy")?,
    ];
    eventually("the API server", DEADLINE, async || http::get(&format!("{PROXY}/readyz")).await).await?;
    processes.push(start(
        "kube-controller-manager",
        "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --pvclaimbinder-sync-period=2s \
         --flex-volume-plugin-dir=plugins --controllers=statefulset,deployment,replicaset,garbagecollector,\
         serviceaccount,endpoint,persistentvolume-binder,pvc-protection",
    )?);
    fs::write("account/token", TOKEN)?;
    fs::copy("apiserver.crt", "account/ca.crt")?;
    Ok(processes)
}

pub async fn kubectl(line: &str) -> Result<String> {
    let mut command = Command::new(programs()?.file("kubectl")?);
    sandbox::run(command.args(["--kubeconfig=kubeconfig", "--cache-dir=cache"]).args(line.split(' '))).await
}

/// A relative path is that of a core resource, such as `pods/NAME`. `PATCH` merges.
pub async fn call(method: &str, path: &str, body: Value) -> Result<Value> {
    let base = if path.starts_with('/') { "" } else { "/api/v1/namespaces/default/" };
    let kind = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let request = hyper::Request::builder().method(method).uri(format!("{PROXY}{base}{path}"));
    let body = if body.is_null() { Vec::new() } else { body.to_string().into() };
    let response = http::exchange(request.header("content-type", kind).body(body)?).await?;
    ensure!(response.status().is_success(), "{method} {path}: {}", String::from_utf8_lossy(response.body()));
    Ok(serde_json::from_slice(response.body())?)
}

pub async fn get(path: &str) -> Result<Value> {
    call("GET", path, Value::Null).await
}

pub async fn list(path: &str) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(get(path).await?["items"].take())?)
}

/// Reads objects, in which Kubernetes leaves out whatever is empty.
pub trait Object {
    fn text(&self) -> &str;
    fn items(&self) -> &[Value];
    fn name(&self) -> &str;
    fn uid(&self) -> &str;
    fn is_deleted(&self) -> bool;
    fn is_ready(&self) -> bool;
}

impl Object for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn name(&self) -> &str {
        self["metadata"]["name"].text()
    }

    fn uid(&self) -> &str {
        self["metadata"]["uid"].text()
    }

    fn is_deleted(&self) -> bool {
        !self["metadata"]["deletionTimestamp"].is_null()
    }

    fn is_ready(&self) -> bool {
        let mut conditions = self["status"]["conditions"].items().iter();
        !self.is_deleted() && conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
    }
}
