//! Stands in for the cluster's DNS and kube-proxy.

use std::collections::HashMap;
use std::fmt::Write;
use std::fs;

use anyhow::{Context, Result};
use rand::seq::IndexedRandom;
use serde_json::Value;
use testkit::cluster::Process;
use testkit::real::Sql;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::watch;

use super::control_plane::{Object, list};
use super::sandbox::{self, NODE};

/// The service of TiDB is on loopback instead of its own address.
pub const SQL: Sql = Sql { port: 4000 };

pub struct Services {
    dns: Process,
    /// The endpoints behind each port of a service.
    routes: HashMap<String, watch::Sender<Vec<String>>>,
}

impl Services {
    pub fn start() -> Result<Self> {
        fs::write("hosts", "")?;
        let line = format!(
            "--keep-in-foreground --conf-file=/dev/null --user=root --log-facility=- --no-resolv --no-hosts --local=/#/ \
             --listen-address={NODE} --addn-hosts={}",
            std::path::absolute("hosts")?.display()
        );
        Ok(Self { dns: sandbox::start("dns", "dnsmasq", line.split(' '))?, routes: HashMap::new() })
    }

    pub async fn update(&mut self, pods: &[Value]) -> Result<()> {
        let mut hosts = String::new();
        for service in list("services").await? {
            let (spec, domain) = (&service["spec"], format!("{}.default.svc.cluster.local", service.name()));
            let Some(selector) = spec["selector"].as_object() else { continue };
            let endpoints = pods
                .iter()
                .filter(|pod| selector.iter().all(|(key, value)| pod["metadata"]["labels"][key] == *value))
                .filter(|pod| pod.is_ready() || spec["publishNotReadyAddresses"] == true)
                .filter_map(|pod| Some((pod["status"]["podIP"].as_str()?, pod.name())));
            let own = spec["clusterIP"].text();
            if own == "None" {
                for (address, name) in endpoints {
                    writeln!(hosts, "{address} {name}.{domain} {domain}")?;
                }
                continue;
            }
            writeln!(hosts, "{own} {domain}")?;
            for port in spec["ports"].items().iter().map(|port| &port["port"]) {
                let host = if port == SQL.port { "127.0.0.1" } else { own };
                let targets = endpoints.clone().map(|(address, _)| format!("{address}:{port}")).collect();
                self.route(format!("{host}:{port}"), targets).await?;
            }
        }
        if hosts != fs::read_to_string("hosts")? {
            fs::write("hosts", hosts)?;
            let pid = self.dns.pid().context("no DNS server")?;
            sandbox::run(Command::new("kill").args(["-HUP", &pid.to_string()])).await?;
        }
        Ok(())
    }

    async fn route(&mut self, address: String, targets: Vec<String>) -> Result<()> {
        if let Some(route) = self.routes.get(&address) {
            return Ok(route.send(targets)?);
        }
        let (listener, (route, targets)) = (TcpListener::bind(&address).await?, watch::channel(targets));
        self.routes.insert(address, route);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let Some(target) = targets.borrow().choose(&mut rand::rng()).cloned() else { continue };
                tokio::spawn(async move {
                    tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await
                });
            }
        });
        Ok(())
    }
}
