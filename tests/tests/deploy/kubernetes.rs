//! Checks that the Kubernetes manifests fit together. Every name, port and directory in the command lines
//! must exist.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use serde_yaml_ng::Value;

use super::flags::{Address, ProcessFlags};
use super::{deploy, text, texts};

/// Any namespace works. The checks use this one.
const NAMESPACE: &str = "pd";
/// Time that a process needs to stop after SIGTERM, in seconds.
const STOP_S: u64 = 2;

pub struct Manifests(Vec<Value>);

/// A process that a StatefulSet starts.
pub struct Pod {
    pub program: String,
    pub words: Vec<String>,
}

impl Manifests {
    /// Reads the shipped files after `change` has modified their text.
    pub fn read(change: impl Fn(String) -> String) -> Result<Self> {
        let mut documents = Vec::new();
        for file in ["pd.yml", "store.yml"] {
            let text = change(std::fs::read_to_string(deploy("kubernetes").join(file))?);
            for one in serde_yaml_ng::Deserializer::from_str(&text) {
                documents.push(serde::Deserialize::deserialize(one)?);
            }
        }
        Ok(Self(documents))
    }

    fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.0.iter().filter(move |document| document["kind"] == kind)
    }

    /// Returns all processes that the StatefulSets start.
    pub fn pods(&self) -> Result<Vec<Pod>> {
        let mut pods = Vec::new();
        for set in self.of_kind("StatefulSet") {
            let program = text(&set["spec"]["template"]["spec"]["containers"][0]["command"][0])?;
            for n in 0..replicas(set)? {
                pods.push(Pod { program: program.to_owned(), words: words(set, n)? });
            }
        }
        Ok(pods)
    }

    /// Checks each StatefulSet with its services and its PodDisruptionBudget.
    pub fn check(&self) -> Result<()> {
        let sets: Vec<&Value> = self.of_kind("StatefulSet").collect();
        ensure!(sets.len() == 2, "{} sets", sets.len());
        sets.into_iter().try_for_each(|set| {
            self.check_set(set).with_context(|| format!("set {:?}", set["metadata"]["name"]))
        })
    }

    fn check_set(&self, set: &Value) -> Result<()> {
        let spec = &set["spec"];
        let labels = &spec["template"]["metadata"]["labels"];
        ensure!(spec["selector"]["matchLabels"] == *labels, "it does not select its own pods");
        let headless = self.of_kind("Service").find(|s| s["metadata"]["name"] == spec["serviceName"]);
        let headless = headless.context("serviceName names no service")?;
        ensure!(headless["spec"]["clusterIP"] == "None", "its service has an address of its own");
        ensure!(headless["spec"]["publishNotReadyAddresses"] == true, "pods cannot find each other at first");
        ensure!(headless["spec"]["selector"] == *labels, "its service selects other pods");
        let budget =
            self.of_kind("PodDisruptionBudget").find(|b| b["spec"]["selector"]["matchLabels"] == *labels);
        let budget = budget.context("no PodDisruptionBudget selects its pods")?;
        ensure!(budget["spec"]["maxUnavailable"] == 1, "more than one may be away");

        let pod = &spec["template"]["spec"];
        check_rights(pod)?;
        let container = &pod["containers"][0];
        let ports = ports(&container["ports"], "containerPort")?;
        let mut services = self.of_kind("Service").filter(|s| s["spec"]["selector"] == *labels);
        services.try_for_each(|service| {
            for (name, port) in self::ports(&service["spec"]["ports"], "port")? {
                ensure!(ports.get(&name) == Some(&port), "a service's port {name} is not the container's");
            }
            Ok(())
        })?;
        for n in 0..replicas(set)? {
            let flags = ProcessFlags::read(&words(set, n)?)?;
            self.check_line(set, n, &flags)?;
            let headless = self::ports(&headless["spec"]["ports"], "port")?;
            ensure!(headless == ports, "the headless service names other ports than the container has");
            let listens: BTreeSet<u16> = flags.listens(&host(set, n)?)?.into_iter().collect();
            let declared: BTreeSet<u16> = ports.values().copied().collect();
            ensure!(listens == declared, "it listens on {listens:?} and declares {declared:?}");
            check_probes(container, &ports, flags.asked_port()?)?;
            check_directory(spec, container, flags.need("data-dir")?)?;
        }
        self.check_stop(labels, pod)
    }

    /// Checks that each host in a command line is a pod of the set or a service.
    fn check_line(&self, set: &Value, n: u64, flags: &ProcessFlags) -> Result<()> {
        let first = flags.initial_cluster()?;
        if flags.get("peer-urls").is_some() {
            let own = format!("{}-{n}", text(&set["metadata"]["name"])?);
            ensure!(flags.need("name")? == own, "--name is not the pod's");
            let port = flags.addresses("peer-urls")?[0].port;
            let mut right = BTreeMap::new();
            for n in 0..replicas(set)? {
                let name = format!("{}-{n}", text(&set["metadata"]["name"])?);
                right.insert(name, Address { host: host(set, n)?, port });
            }
            ensure!(first == right, "--initial-cluster is {first:?} and ought to be {right:?}");
        }
        for flag in ["join", "pd"] {
            for at in flags.addresses(flag)? {
                // Either a service with its client port, or one pod of a headless service with its peer port.
                let pod = at.host.split_once('.').filter(|(pod, _)| is_numbered(pod, "pd"));
                let (name, port) = pod.map_or((at.host.as_str(), "client"), |(_, rest)| (rest, "peer"));
                let named = |s: &&Value| {
                    s["metadata"]["name"].as_str().is_some_and(|own| name == format!("{own}.{NAMESPACE}.svc"))
                };
                let service = self.of_kind("Service").find(named);
                let service = service.with_context(|| format!("--{flag}: no service is {name}"))?;
                let known = ports(&service["spec"]["ports"], "port")?.get(port).copied();
                ensure!(
                    known == Some(at.port),
                    "--{flag}: {} has no such port: {port} is {known:?}",
                    at.host
                );
                ensure!(service["metadata"]["labels"]["app"] == "pd", "--{flag}: {} is no PD", at.host);
                let headless = service["spec"]["clusterIP"] == "None";
                ensure!(headless == pod.is_some(), "--{flag}: {} is no name of a pod or a service", at.host);
            }
        }
        ensure!(flags.get("join").is_some() != flags.get("pd").is_some(), "whom does it ask?");
        Ok(())
    }

    /// Checks that a pod has enough time to stop. If a service distributes clients over the pods, a pause
    /// lets it remove the pod first.
    fn check_stop(&self, labels: &Value, pod: &Value) -> Result<()> {
        let picked = self
            .of_kind("Service")
            .any(|s| s["spec"]["selector"] == *labels && s["spec"].get("clusterIP").is_none());
        let pause = pod["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"].as_u64();
        ensure!(!picked || pause > Some(0), "no preStop: new clients are sent to a member that leaves");
        let grace =
            pod["terminationGracePeriodSeconds"].as_u64().context("no terminationGracePeriodSeconds")?;
        ensure!(grace > pause.unwrap_or(0) + STOP_S, "{grace} s are not enough to stop");
        Ok(())
    }
}

fn check_rights(pod: &Value) -> Result<()> {
    let rights = &pod["securityContext"];
    ensure!(rights["runAsNonRoot"] == true, "it may run as root");
    ensure!(rights["runAsUser"].as_u64() > Some(0), "it runs as root");
    let container = &pod["containers"][0];
    ensure!(container["securityContext"]["readOnlyRootFilesystem"] == true, "it may write everywhere");
    let image = text(&container["image"])?;
    ensure!(image.contains(':') && !image.ends_with(":latest"), "{image} is whatever was pulled last");
    Ok(())
}

fn check_probes(container: &Value, ports: &BTreeMap<String, u16>, asked: u16) -> Result<()> {
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        let get = &container[probe]["httpGet"];
        let port = get["port"].as_str().with_context(|| format!("{probe} asks no port by its name"))?;
        ensure!(ports.get(port) == Some(&asked), "{probe}: {port} is not the port that serves HTTP");
        ensure!(get["path"].as_str().is_some_and(|path| path.starts_with('/')), "{probe} has no path");
    }
    Ok(())
}

/// Checks that the data directory is on a volume of the set.
fn check_directory(spec: &Value, container: &Value, directory: &str) -> Result<()> {
    let claims = spec["volumeClaimTemplates"].as_sequence().context("volumeClaimTemplates")?;
    let mounts = container["volumeMounts"].as_sequence().context("volumeMounts")?;
    let holds = mounts.iter().any(|mount| {
        let below = mount["mountPath"].as_str().and_then(|path| directory.strip_prefix(path));
        below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            && claims.iter().any(|claim| claim["metadata"]["name"] == mount["name"])
    });
    ensure!(holds, "{directory} lies on no volume");
    Ok(())
}

/// Returns the arguments of a pod with all variables replaced, as Kubernetes does it.
fn words(set: &Value, n: u64) -> Result<Vec<String>> {
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    let mut variables = Vec::new();
    for variable in container["env"].as_sequence().context("env")? {
        let value = match text(&variable["valueFrom"]["fieldRef"]["fieldPath"])? {
            "metadata.name" => format!("{}-{n}", text(&set["metadata"]["name"])?),
            "metadata.namespace" => NAMESPACE.to_owned(),
            "spec.nodeName" => "node-1".to_owned(),
            other => bail!("{other} is no field that is known here"),
        };
        variables.push((format!("$({})", text(&variable["name"])?), value));
    }
    let mut words = texts(&container["args"])?;
    for word in &mut words {
        for (name, value) in &variables {
            *word = word.replace(name, value);
        }
        ensure!(!word.contains("$("), "{word}: the variable is not in env");
    }
    Ok(words)
}

/// Returns the host name of a pod.
fn host(set: &Value, n: u64) -> Result<String> {
    let (name, service) = (text(&set["metadata"]["name"])?, text(&set["spec"]["serviceName"])?);
    Ok(format!("{name}-{n}.{service}.{NAMESPACE}.svc"))
}

fn replicas(set: &Value) -> Result<u64> {
    set["spec"]["replicas"].as_u64().context("replicas")
}

fn ports(list: &Value, field: &str) -> Result<BTreeMap<String, u16>> {
    let list = list.as_sequence().context("ports")?;
    let read = |port: &Value| {
        let number = port[field].as_u64().and_then(|number| u16::try_from(number).ok());
        Ok((text(&port["name"])?.to_owned(), number.with_context(|| format!("no {field}"))?))
    };
    list.iter().map(read).collect()
}

/// Each of these mistakes would otherwise be noticed only in a running cluster.
#[test]
fn a_mistake_in_the_manifests_is_seen() -> Result<()> {
    Manifests::read(|text| text)?.check()?;
    for (before, after) in [
        ("$(POD_NAME).pd-peer.", "$(POD_NAME).pd-peers."),
        ("pd-1=http://pd-1.pd-peer.", "pd-1=http://pd-1.pd-peers."),
        ("pd-1=http://pd-1.", "pd-1=http://pd-0."),
        ("pd-2=http://", "pd-3=http://"),
        (",pd-2=http://pd-2.pd-peer.$(NAMESPACE).svc:2380", ""),
        ("--join=http://pd.$(NAMESPACE).svc:2379", "--join=http://pdd.$(NAMESPACE).svc:2379"),
        ("--join=http://pd.$(NAMESPACE).svc:2379", "--join=http://pd.$(NAMESPACE).svc:2380"),
        (",http://pd-3.pd-peer.$(NAMESPACE).svc:2380", ",http://pd-3.pd.$(NAMESPACE).svc:2380"),
        (",http://pd-4.pd-peer.$(NAMESPACE).svc:2380", ",http://pd-4.pd-peer.$(NAMESPACE).svc:2379"),
        ("- name: POD_NAME", "- name: PODNAME"),
        ("- name: NAMESPACE", "- name: NS"),
        ("containerPort: 2379", "containerPort: 9999"),
        ("containerPort: 20180", "containerPort: 9999"),
        ("{name: client, port: 2379}", "{name: client, port: 9999}"),
        ("{path: /livez, port: client}", "{path: /livez, port: klient}"),
        ("{path: /livez, port: client}", "{path: /livez, port: peer}"),
        ("{path: /ready, port: status}", "{path: /ready, port: client}"),
        ("mountPath: /data", "mountPath: /other"),
        ("mountPath: /data", "mountPath: /dat"),
        ("--data-dir=/data/pd", "--data-dir=/pd"),
        ("terminationGracePeriodSeconds: 15", "terminationGracePeriodSeconds: 4"),
        ("terminationGracePeriodSeconds: 60", "terminationGracePeriodSeconds: 1"),
        ("sleep: {seconds: 2}", "sleep: {seconds: 0}"),
        ("preStop:", "postStart:"),
        ("startupProbe:", "startProbe:"),
        ("livenessProbe:", "aliveProbe:"),
        ("readinessProbe:", "readyProbe:"),
        ("runAsUser: 65532", "runAsUser: 0"),
        ("--pd=pd.", "--pd=pdd."),
        ("--pd=pd.$(NAMESPACE).svc:2379", "--pd=store.$(NAMESPACE).svc:20160"),
        ("$(POD_NAME).store.", "$(POD_NAME).stores."),
        ("serviceName: store", "serviceName: stores"),
        ("maxUnavailable: 1", "maxUnavailable: 2"),
        ("image: pd-rs:1.2.0", "image: pd-rs"),
    ] {
        let shipped = Manifests::read(|text| text)?;
        let changed = Manifests::read(|text| text.replace(before, after))?;
        ensure!(changed.0 != shipped.0, "{before} stands nowhere");
        ensure!(changed.check().is_err(), "{after} instead of {before} is not seen");
    }
    Ok(())
}

/// Whether `pod` is the name of the set and a number.
fn is_numbered(pod: &str, set: &str) -> bool {
    let number = pod.strip_prefix(set).and_then(|rest| rest.strip_prefix('-'));
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}
