//! Checks the files in `deploy/` with the programs that read them: this project's configuration loaders and
//! flag parsers, systemd and Prometheus. Real processes respond to the probes and health checks.

mod compose;
mod container;
mod flags;
mod kubernetes;
mod package;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use hyper::{Method, StatusCode};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use serde::{Serialize, de::DeserializeOwned};
use serde_yaml_ng::Value;
use testkit::cluster::{Cluster, Setup, TIMEOUT, binaries, eventually, http};
use testkit::external;

use self::kubernetes::Manifests;

#[test]
fn toml_files_are_read_without_a_remark() -> Result<()> {
    for n in 1..=3 {
        let said = check_line(
            "/pd-server",
            &[format!("--config={}", deploy(&format!("config/pd-{n}.toml")).display())],
        )?;
        ensure!(said.trim_end().ends_with("the configuration is good"), "pd-{n}.toml: {said}");
    }
    check_line("/store", &[format!("--config={}", deploy("config/store.toml").display())])?;
    Ok(())
}

#[test]
fn a_mistake_in_a_line_is_seen() {
    // The other tests rely on these errors.
    assert!(check_line("/pd-server", &["--initial-clutser=a=http://a:2380".into()]).is_err());
    assert!(
        check_line("/pd-server", &["--name=a".into(), "--initial-cluster=b=http://b:2380".into()]).is_err()
    );
    assert!(check_line("/store", &["--addr=nowhere".into()]).is_err());
    assert!(check_line("/store", &["--addr=0.0.0.0:20160".into()]).is_err(), "no advertise-addr");
}

#[test]
fn unit_files_start_what_there_is() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut units = Vec::new();
    for (unit, file) in [("pd-server.service", "pd-1.toml"), ("store.service", "store.toml")] {
        let text = std::fs::read_to_string(deploy("systemd").join(unit))?;
        let line = text.lines().find_map(|line| line.strip_prefix("ExecStart=")).context("ExecStart")?;
        let mut words = line.split_whitespace();
        let program = words.next().context("a program")?;
        // The unit reads its configuration from `/etc/pd/`. The test uses the shipped file instead.
        let arguments = words.map(|word| {
            if word.starts_with("/etc/pd/") {
                deploy("config").join(file).display().to_string()
            } else {
                word.to_owned()
            }
        });
        check_line(program, &arguments.collect::<Vec<_>>())?;
        let own = directory.path().join(unit);
        std::fs::write(&own, text.replace(program, &binary(program)?.display().to_string()))?;
        units.push(own);
    }
    let said = tool("systemd-analyze", "systemd", |tool| {
        tool.args(["verify", "--man=no"]).args(&units);
    })?;
    ensure!(said.trim().is_empty(), "systemd-analyze verify: {said}");
    Ok(())
}

#[test]
fn kubernetes_manifests_hang_together() -> Result<()> {
    let manifests = Manifests::read(|text| text)?;
    manifests.check()?;
    let pods = manifests.pods()?;
    ensure!(pods.len() == 6, "{} pods", pods.len());
    pods.iter().try_for_each(|pod| check_line(&pod.program, &pod.words).map(|_| ()))
}

/// Checks that Kubernetes knows every field of the manifests, at this place and with this type. No field may
/// be lost when a manifest is converted to the types of Kubernetes and back.
#[test]
fn kubernetes_knows_each_field() -> Result<()> {
    for file in ["pd.yml", "store.yml"] {
        for document in manifests(file)? {
            let kind = text(&document["kind"])?.to_owned();
            let known = match kind.as_str() {
                "Service" => as_kubernetes_reads::<Service>(&document),
                "PodDisruptionBudget" => as_kubernetes_reads::<PodDisruptionBudget>(&document),
                "StatefulSet" => as_kubernetes_reads::<StatefulSet>(&document),
                other => bail!("{file}: {other} is checked against nothing"),
            }
            .with_context(|| format!("{file}: {kind}"))?;
            check_nothing_lost(&kind, &serde_json::to_value(&document)?, &known)
                .with_context(|| file.to_owned())?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn probes_and_the_health_check_are_served() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    for (file, url) in
        [("pd.yml", cluster.member(0).client_url()), ("store.yml", cluster.store(0).status_url())]
    {
        let documents = manifests(file)?;
        let set = documents.iter().find(|d| d["kind"] == "StatefulSet").context("a StatefulSet")?;
        let container = &set["spec"]["template"]["spec"]["containers"][0];
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
            let path =
                text(&container[probe]["httpGet"]["path"]).with_context(|| format!("{file}: {probe}"))?;
            // A member is ready only after it has received the log, which takes a moment.
            eventually(probe, TIMEOUT, async || {
                http::get(&format!("{url}{path}")).await.with_context(|| format!("{file}: {probe}"))
            })
            .await?;
        }
    }
    let url = cluster.member(0).client_url();
    let tool = binary("/pd-ctl")?;
    run(&tool, &["-u".to_owned(), url.clone(), "ping".to_owned()], &[])?;
    cluster.member(0).kill()?;
    ensure!(
        run(&tool, &["-u".to_owned(), url, "ping".to_owned()], &[]).is_err(),
        "nobody is there, and ping says well"
    );
    cluster.passed()
}

/// A member that waits for others must pass its liveness probe. If it were killed because others are missing,
/// the group could never start.
#[tokio::test]
async fn a_member_that_waits_for_others_is_well() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.member(0).start()?;
    let url = cluster.member(0).client_url();
    eventually("it waits", TIMEOUT, async || {
        http::get(&format!("{url}/livez")).await?;
        let (status, body) = http::request(Method::GET, &format!("{url}/health")).await?;
        let said = String::from_utf8_lossy(&body);
        ensure!(
            status == StatusCode::SERVICE_UNAVAILABLE && said.contains("waits for its members"),
            "{said}"
        );
        Ok(())
    })
    .await?;
    let tool = binary("/pd-ctl")?;
    let ask = |command: &str| run(&tool, &["-u".to_owned(), url.clone(), command.to_owned()], &[]);
    ask("ping")?;
    // The error must say what the member waits for and what to do. It must not refer to another command that
    // fails for the same reason.
    for command in ["health", "status", "member"] {
        let refused = format!("{:#}", ask(command).err().with_context(|| format!("{command} is served"))?);
        ensure!(
            refused.contains("server not started") && refused.contains("hint: start the members"),
            "{refused}"
        );
        ensure!(!refused.contains("`pd-ctl"), "{command} leads in a circle: {refused}");
    }
    cluster.passed()
}

#[test]
fn prometheus_reads_its_files_and_alerts_fire_when_they_should() -> Result<()> {
    for (words, file) in [
        (["check", "config"], "scrape.yml"),
        (["check", "rules"], "alerts.yml"),
        (["test", "rules"], "alerts_test.yml"),
    ] {
        tool("promtool", "prometheus", |tool| {
            tool.args(words).arg(deploy("prometheus").join(file));
        })?;
    }
    Ok(())
}

/// Debian's Prometheus has no discovery for Kubernetes, so the test replaces it with fixed targets. The
/// labels and ports in the file must be those of the manifests.
#[test]
fn prometheus_in_kubernetes_finds_what_the_manifests_start() -> Result<()> {
    let written = std::fs::read_to_string(deploy("prometheus/scrape-kubernetes.yml"))?;
    let discovery = "kubernetes_sd_configs:\n      - role: pod\n";
    ensure!(written.matches(discovery).count() == 2, "each job discovers pods");
    let directory = tempfile::tempdir()?;
    std::fs::copy(deploy("prometheus/alerts.yml"), directory.path().join("alerts.yml"))?;
    let file = directory.path().join("scrape.yml");
    std::fs::write(&file, written.replace(discovery, "static_configs:\n      - targets: [\"pod:1\"]\n"))?;
    tool("promtool", "prometheus", |tool| {
        tool.args(["check", "config"]).arg(&file);
    })?;

    let config: Value = serde_yaml_ng::from_str(&written)?;
    let jobs = config["scrape_configs"].as_sequence().context("scrape_configs")?;
    for (job, manifest) in jobs.iter().zip(["pd.yml", "store.yml"]) {
        let documents = manifests(manifest)?;
        let set = documents.iter().find(|d| d["kind"] == "StatefulSet").context("a StatefulSet")?;
        let template = &set["spec"]["template"];
        let app = text(&template["metadata"]["labels"]["app"])?;
        ensure!(job["job_name"] == app, "alerts and board ask for the job {app}");
        let keeps = text(&job["relabel_configs"][0]["regex"])?;
        let (label, port) = keeps.split_once(';').context("a label and a port")?;
        let container = &template["spec"]["containers"][0];
        ensure!(label == app && container["livenessProbe"]["httpGet"]["port"] == port, "{keeps}");
    }
    Ok(())
}

#[test]
fn the_board_draws_each_panel_from_something() -> Result<()> {
    let board: serde_json::Value =
        serde_json::from_str(&std::fs::read_to_string(deploy("grafana/board.json"))?)?;
    let panels = board["panels"].as_array().context("panels")?;
    let drawn: Vec<_> = panels.iter().filter(|panel| panel["type"] != "row").collect();
    ensure!(drawn.len() >= 20, "{} panels", drawn.len());
    for panel in drawn {
        let targets = panel["targets"].as_array().context("targets")?;
        let expressions = targets.iter().filter_map(|target| target["expr"].as_str());
        let rules: Vec<String> = expressions
            .enumerate()
            .map(|(n, expr)| {
                let expr = expr.replace("$__rate_interval", "1m").replace("$job", "pd");
                format!("      - {{record: 'panel:{n}', expr: {}}}\n", serde_json::Value::from(expr))
            })
            .collect();
        ensure!(!rules.is_empty(), "{} draws nothing", panel["title"]);
        // The expressions are written as rules, so that Prometheus parses them.
        let file = tempfile::Builder::new().suffix(".yml").tempfile()?;
        std::fs::write(file.path(), format!("groups:\n  - name: board\n    rules:\n{}", rules.concat()))?;
        tool("promtool", "prometheus", |tool| {
            tool.args(["check", "rules"]).arg(file.path());
        })
        .with_context(|| panel["title"].to_string())?;
    }
    Ok(())
}

/// Lets a program check a command line without starting. `program` is its path in the image or on its
/// machine.
fn check_line(program: &str, arguments: &[String]) -> Result<String> {
    let said = run(&binary(program)?, arguments, &["--config-check"])?;
    ensure!(!said.contains("warning: ignored"), "{arguments:?}: {said}");
    Ok(said)
}

fn run(program: &Path, arguments: &[String], more: &[&str]) -> Result<String> {
    let done = Command::new(program).args(arguments).args(more).output()?;
    let said = String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{} {arguments:?} {more:?}: {said}", program.display());
    Ok(said)
}

fn binary(program: &str) -> Result<PathBuf> {
    match program.rsplit('/').next().unwrap_or_default() {
        "pd-server" => binaries::pd_server(),
        "store" => binaries::store(),
        "pd-ctl" => binaries::pd_ctl(),
        other => bail!("{other} is no program of ours"),
    }
}

/// Returns the output of an external tool. Empty if the tool is missing, which is an error in CI.
fn tool(name: &str, package: &str, arguments: impl FnOnce(&mut Command)) -> Result<String> {
    if !external::has(&[name, "--version"], package)? {
        return Ok(String::new());
    }
    let mut command = Command::new(name);
    arguments(&mut command);
    let done = command.output()?;
    let said = String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{command:?}: {said}");
    Ok(said)
}

fn as_kubernetes_reads<T: DeserializeOwned + Serialize>(document: &Value) -> Result<serde_json::Value> {
    Ok(serde_json::to_value(serde_yaml_ng::from_value::<T>(document.clone())?)?)
}

/// Checks that `known` contains everything in `written`. It may contain more.
fn check_nothing_lost(at: &str, written: &serde_json::Value, known: &serde_json::Value) -> Result<()> {
    use serde_json::Value::{Array, Object};
    match (written, known) {
        (Object(written), Object(known)) => {
            for (name, value) in written {
                let at = format!("{at}.{name}");
                let known = known.get(name).with_context(|| format!("{at} is no field of Kubernetes"))?;
                check_nothing_lost(&at, value, known)?;
            }
        }
        (Array(written), Array(known)) => {
            ensure!(written.len() == known.len(), "{at}: {} of {} entries", known.len(), written.len());
            for (n, (value, known)) in written.iter().zip(known).enumerate() {
                check_nothing_lost(&format!("{at}[{n}]"), value, known)?;
            }
        }
        (written, known) => ensure!(written == known, "{at}: {written} is read as {known}"),
    }
    Ok(())
}

fn manifests(file: &str) -> Result<Vec<Value>> {
    let text = std::fs::read_to_string(deploy("kubernetes").join(file))?;
    let documents = serde_yaml_ng::Deserializer::from_str(&text);
    documents.map(|one| Ok(serde::Deserialize::deserialize(one)?)).collect()
}

fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("{value:?} is no text"))
}

fn texts(value: &Value) -> Result<Vec<String>> {
    let all = value.as_sequence().with_context(|| format!("{value:?} is no list"))?;
    all.iter().map(|one| text(one).map(str::to_owned)).collect()
}

fn deploy(path: &str) -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy")).join(path)
}
