//! Runs the first container of a pod, probes its readiness and reports its status. Other containers, other
//! probes, hooks and limits are left out.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use testkit::cluster::{Process, http};
use testkit::real::Program;
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

use super::control_plane::{Object, call, get};
use super::sandbox::{self, NODE, NODE_SCRIPT, programs, run};

/// The kubelet's shortest delay between two starts of a container.
const BACK_OFF: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Pod {
    address: String,
    /// The parent of the container's first process, and when it started.
    container: Option<(Process, Instant)>,
    starts: u32,
    failed_probes: u64,
    stopping_since: Option<Instant>,
}

impl Pod {
    pub async fn new(address: Ipv4Addr) -> Result<Self> {
        let address = address.to_string();
        run(Command::new(NODE_SCRIPT).args(["connect", &address])).await?;
        Ok(Self { address, container: None, starts: 0, failed_probes: 0, stopping_since: None })
    }

    pub async fn update(&mut self, pod: &Value) -> Result<()> {
        if pod.is_deleted() {
            return self.stop(pod).await;
        }
        if self.pid().is_none() && self.container.as_ref().is_none_or(|(_, at)| at.elapsed() >= BACK_OFF) {
            let process = sandbox::start(pod.name(), NODE_SCRIPT, self.arguments(pod).await?)?;
            self.container = Some((process, Instant::now()));
            self.starts += 1;
        }
        let is_ready = self.is_ready(pod).await;
        let restarts = &pod["status"]["containerStatuses"][0]["restartCount"];
        if is_ready != pod.is_ready() || restarts != self.starts - 1 {
            self.report(pod, is_ready).await?;
        }
        Ok(())
    }

    fn pid(&self) -> Option<u32> {
        self.container.as_ref().filter(|(process, _)| process.is_running())?.0.pid()
    }

    fn signal(&self, name: &str) {
        if let Some(pid) = self.pid() {
            let _ = std::process::Command::new("pkill").args([name, "--parent", &pid.to_string()]).status();
        }
    }

    async fn stop(&mut self, pod: &Value) -> Result<()> {
        let grace = pod["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or_default();
        match self.stopping_since {
            None => self.signal("-TERM"),
            Some(since) if since.elapsed().as_secs() >= grace => self.signal("-KILL"),
            Some(_) => {}
        }
        self.stopping_since.get_or_insert_with(Instant::now);
        if self.pid().is_none() {
            let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": pod.uid()}});
            call("DELETE", &format!("pods/{}", pod.name()), options).await?;
        }
        Ok(())
    }

    async fn is_ready(&mut self, pod: &Value) -> bool {
        let probe = &container(pod)["readinessProbe"];
        let delay = probe["initialDelaySeconds"].as_u64().unwrap_or_default();
        if !self.container.as_ref().is_some_and(|(it, at)| it.is_running() && at.elapsed().as_secs() >= delay)
        {
            return false;
        }
        let passed = matches!(timeout(PROBE_TIMEOUT, self.probe(pod, probe)).await, Ok(Ok(())));
        self.failed_probes = if passed { 0 } else { self.failed_probes + 1 };
        // This runs about once per second, whatever the period is.
        let tolerated =
            ["failureThreshold", "periodSeconds"].iter().filter_map(|key| probe[key].as_u64()).product();
        passed || pod.is_ready() && self.failed_probes < tolerated
    }

    async fn probe(&self, pod: &Value, probe: &Value) -> Result<()> {
        let address = |port: &Value| {
            let named = container(pod)["ports"].items().iter().find(|it| it["name"] == *port);
            format!("{}:{}", self.address, named.map_or(port, |it| &it["containerPort"]))
        };
        if let Some(socket) = probe.get("tcpSocket") {
            TcpStream::connect(address(&socket["port"])).await?;
        } else if let Some(request) = probe.get("httpGet") {
            http::get(&format!("http://{}{}", address(&request["port"]), request["path"].text())).await?;
        } else if let Some(action) = probe.get("exec") {
            exec(pod, action["command"].items().iter().map(Object::text)).await?;
        }
        Ok(())
    }

    async fn report(&self, pod: &Value, is_ready: bool) -> Result<()> {
        let now = run(Command::new("date").args(["-u", "+%FT%TZ"])).await?;
        let ready = if is_ready { "True" } else { "False" };
        let status = json!({
            "phase": "Running", "podIP": self.address,
            "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": now.trim()}],
            "containerStatuses": [{
                "name": container(pod)["name"], "image": container(pod)["image"], "ready": is_ready,
                "restartCount": self.starts - 1, "state": {"running": {}},
                "containerID": self.pid().map(|pid| pid.to_string()),
            }],
        });
        let patch = json!({"metadata": {"uid": pod.uid()}, "status": status});
        call("PATCH", &format!("pods/{}/status", pod.name()), patch).await.map(drop)
    }

    /// The arguments with which `node.sh` starts the container.
    async fn arguments(&self, pod: &Value) -> Result<Vec<String>> {
        let (container, image) = (container(pod), container(pod)["image"].text());
        let root = if image.ends_with("minimal") { "minimal" } else { "image" };
        let user = pod["spec"]["securityContext"]["runAsUser"].as_u64().unwrap_or_default();
        let access = if container["securityContext"]["readOnlyRootFilesystem"] == true { "ro" } else { "rw" };
        let mut words: Vec<String> =
            ["start", &self.address, root, pod.name(), &user.to_string(), access].map(Into::into).into();

        // A pod resolves its own name without DNS.
        let (hosts, name) = (format!("layers/{}", self.address), pod.name());
        let domain = format!("{name}.{}.default.svc.cluster.local", pod["spec"]["subdomain"].text());
        fs::write(&hosts, format!("127.0.0.1 localhost\n{} {domain} {name}\n", self.address))?;
        words.push(format!("{hosts}:/etc/hosts"));
        words.extend(program_of(image)?.map(|(program, path)| format!("{}:{path}", program.display())));
        for mount in container["volumeMounts"].items() {
            let directory = volume(pod, &mount["name"]).await?;
            if let Some(group) = pod["spec"]["securityContext"]["fsGroup"].as_u64() {
                chown(&directory, None, Some(group.try_into()?))?;
                fs::set_permissions(&directory, fs::Permissions::from_mode(0o2775))?;
            }
            words.push(format!("{directory}:{}", mount["mountPath"].text()));
        }

        let mut variables = vec![("KUBERNETES_SERVICE_HOST", NODE), ("KUBERNETES_SERVICE_PORT", "6443")];
        for variable in container["env"].items() {
            let field = variable["valueFrom"]["fieldRef"]["fieldPath"].as_str();
            let value =
                field.map_or(&variable["value"], |path| path.split('.').fold(pod, |it, key| &it[key]));
            variables.push((variable["name"].text(), value.text()));
        }
        words.push("--".into());
        words.extend(variables.iter().map(|(name, value)| format!("{name}={value}")));
        words.push("--".into());
        for word in container["command"].items().iter().chain(container["args"].items()) {
            let expand =
                |word: String, (name, value): &(&str, &str)| word.replace(&format!("$({name})"), value);
            words.push(variables.iter().fold(word.text().to_owned(), expand));
        }
        Ok(words)
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        self.signal("-KILL");
        let _ = std::process::Command::new(NODE_SCRIPT).args(["disconnect", &self.address]).status();
    }
}

pub fn container(pod: &Value) -> &Value {
    &pod["spec"]["containers"][0]
}

/// Stands in for `kubectl exec`.
pub async fn exec(pod: &Value, words: impl Iterator<Item = &str>) -> Result<String> {
    let parent = pod["status"]["containerStatuses"][0]["containerID"].text();
    let pid = run(Command::new("pgrep").args(["--parent", parent])).await?;
    run(Command::new("nsenter")
        .env_clear()
        .args(["--all", "--root", "--wd", "--target", pid.trim()])
        .args(words))
    .await
}

/// PingCAP's images are ours with their program on top.
fn program_of(image: &str) -> Result<Option<(PathBuf, &'static str)>> {
    let programs = programs()?;
    Ok(Some(match image.split(':').next() {
        Some("pingcap/pd") => (programs.path(Program::TikvPd)?, "/pd-server"),
        Some("pingcap/tikv") => (programs.path(Program::Tikv)?, "/tikv-server"),
        Some("pingcap/tidb") => (programs.path(Program::Tidb)?, "/tidb-server"),
        Some("pingcap/tidb-operator") => (programs.file("tidb-discovery")?, "/usr/local/bin/tidb-discovery"),
        _ => return Ok(None),
    }))
}

/// Prepares a volume and returns its directory.
async fn volume(pod: &Value, name: &Value) -> Result<String> {
    let volume = pod["spec"]["volumes"].items().iter().find(|it| it["name"] == *name).context("no volume")?;
    let directory = match volume["persistentVolumeClaim"]["claimName"].as_str() {
        Some(claim) => {
            format!("volumes/{claim}-{}", get(&format!("persistentvolumeclaims/{claim}")).await?.uid())
        }
        None if volume["projected"].is_object() => "account".to_owned(),
        None => format!("layers/{}-{}", pod.uid(), name.text()),
    };
    fs::create_dir_all(&directory)?;
    for item in volume["downwardAPI"]["items"].items() {
        fs::write(format!("{directory}/{}", item["path"].text()), "")?;
    }
    if let Some(map) = volume["configMap"]["name"].as_str() {
        for (key, content) in
            get(&format!("configmaps/{map}")).await?["data"].as_object().into_iter().flatten()
        {
            let item = volume["configMap"]["items"].items().iter().find(|item| item["key"] == *key);
            let file = item.map_or(key.as_str(), |item| item["path"].text());
            fs::write(format!("{directory}/{file}"), content.text())?;
        }
    }
    Ok(directory)
}
