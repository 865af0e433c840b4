//! Checks that the parts of the compose file fit together.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde_yaml_ng::Value;

use super::flags::{Address, ProcessFlags};
use super::{check_line, deploy, text, texts};

struct Compose {
    services: BTreeMap<String, Service>,
    volumes: BTreeSet<String>,
}

struct Service {
    program: String,
    words: Vec<String>,
    flags: ProcessFlags,
    /// Name and mount point of each volume.
    volumes: Vec<(String, String)>,
    /// Published ports, as numbered in the container.
    published: Vec<u16>,
    image: String,
}

impl Compose {
    /// Reads the shipped file after `change` has modified its text.
    fn read(change: impl Fn(String) -> String) -> Result<Self> {
        let mut file: Value =
            serde_yaml_ng::from_str(&change(std::fs::read_to_string(deploy("container/compose.yml"))?))?;
        file.apply_merge()?;
        let mut services = BTreeMap::new();
        for (name, service) in file["services"].as_mapping().context("services")? {
            services.insert(text(name)?.to_owned(), Service::read(service)?);
        }
        let volumes = file["volumes"].as_mapping().context("volumes")?;
        let volumes = volumes.keys().map(|name| Ok(text(name)?.to_owned())).collect::<Result<_>>()?;
        Ok(Self { services, volumes })
    }

    fn check(&self) -> Result<()> {
        let members: Vec<&String> = self.members().collect();
        ensure!(members.len() == 3 && self.services.len() == 6, "three members and three stores");
        let mut held = BTreeSet::new();
        for (name, service) in &self.services {
            self.check_service(name, service).with_context(|| name.clone())?;
            for (volume, _) in &service.volumes {
                ensure!(self.volumes.contains(volume), "{name}: volume {volume} is not declared");
                ensure!(held.insert(volume), "{name}: volume {volume} is another one's too");
            }
        }
        Ok(())
    }

    fn members(&self) -> impl Iterator<Item = &String> {
        self.services.iter().filter(|(_, service)| service.program == "/pd-server").map(|(name, _)| name)
    }

    /// Checks one service. Other services are addressed by their service names.
    fn check_service(&self, name: &str, service: &Service) -> Result<()> {
        let flags = &service.flags;
        let listens = flags.listens(name)?;
        let lost = service.published.iter().find(|port| !listens.contains(port));
        ensure!(lost.is_none(), "port {lost:?} is published, and nobody listens on it");
        let directory = flags.need("data-dir")?;
        let below = |place: &str| {
            directory.strip_prefix(place).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        ensure!(service.volumes.iter().any(|(_, place)| below(place)), "{directory} lies on no volume");
        ensure!(service.image.contains(':'), "{} is whatever was built last", service.image);
        if service.program == "/pd-server" {
            ensure!(flags.need("name")? == name, "--name is not the service's");
            let port = flags.addresses("peer-urls")?[0].port;
            let right =
                self.members().map(|name| (name.clone(), Address { host: name.clone(), port })).collect();
            ensure!(flags.initial_cluster()? == right, "--initial-cluster ought to be {right:?}");
        } else {
            let port = |name: &str| self.services.get(name).and_then(|s| s.flags.asked_port().ok());
            for at in flags.addresses("pd")? {
                let member = self.members().any(|name| *name == at.host);
                ensure!(member && port(&at.host) == Some(at.port), "--pd: {at:?} is no member");
            }
            ensure!(!flags.addresses("pd")?.is_empty(), "--pd is missing");
        }
        Ok(())
    }
}

impl Service {
    fn read(service: &Value) -> Result<Self> {
        let words = texts(&service["command"])?;
        let volume = |volume: &String| {
            let (name, place) =
                volume.split_once(':').with_context(|| format!("{volume} is no name:place"))?;
            Ok((name.to_owned(), place.to_owned()))
        };
        let published = match service.get("ports") {
            Some(ports) => texts(ports)?,
            None => Vec::new(),
        };
        let inside = |port: &String| Ok(port.rsplit(':').next().unwrap_or_default().parse()?);
        Ok(Self {
            program: service["entrypoint"][0].as_str().unwrap_or("/pd-server").to_owned(),
            flags: ProcessFlags::read(&words)?,
            words,
            volumes: texts(&service["volumes"])?.iter().map(volume).collect::<Result<_>>()?,
            published: published.iter().map(inside).collect::<Result<_>>()?,
            image: text(&service["image"])?.to_owned(),
        })
    }
}

#[test]
fn compose_starts_three_and_three() -> Result<()> {
    let compose = Compose::read(|text| text)?;
    compose.check()?;
    for (name, service) in &compose.services {
        check_line(&service.program, &service.words).with_context(|| name.clone())?;
    }
    Ok(())
}

#[test]
fn a_mistake_in_the_compose_file_is_seen() -> Result<()> {
    let shipped = std::fs::read_to_string(deploy("container/compose.yml"))?;
    for (before, after) in [
        ("pd-2=http://pd-2:2380", "pd-2=http://pd-9:2380"),
        ("pd-2=http://pd-2:2380", "pd-2=http://pd-2:2379"),
        ("advertise-client-urls=http://pd-1:", "advertise-client-urls=http://pd-2:"),
        ("--name=pd-1", "--name=pd-9"),
        ("--pd=pd-1:2379", "--pd=pd-9:2379"),
        ("--pd=pd-1:2379", "--pd=store-1:20160"),
        ("--pd=pd-1:2379", "--pd=pd-1:2380"),
        ("advertise-addr=store-1:", "advertise-addr=store-9:"),
        ("\"pd-1:/data\"", "\"pd-1:/other\""),
        ("\"pd-1:/data\"", "\"pd-2:/data\""),
        ("\"pd-1:/data\"", "\"pd-9:/data\""),
        ("127.0.0.1:2379:2379", "127.0.0.1:2379:9999"),
        ("image: pd-rs:1.2.0", "image: pd-rs"),
    ] {
        ensure!(shipped.contains(before), "{before} stands nowhere");
        let compose = Compose::read(|text| text.replace(before, after))?;
        ensure!(compose.check().is_err(), "{after} instead of {before} is not seen");
    }
    Ok(())
}
