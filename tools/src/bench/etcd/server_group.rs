//! The members of PD or of etcd that are under load.

use anyhow::{Context, Result};
use proto::etcdserverpb::StatusRequest;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::cluster::Cluster;
use testkit::etcd::{EtcdClient, RealEtcd};
use testkit::usage::cpu_s;

pub struct ServerGroup {
    pub name: &'static str,
    urls: Vec<String>,
    pids: Vec<u32>,
}

impl ServerGroup {
    pub fn of_pd(cluster: &Cluster) -> Result<Self> {
        let pids: Option<Vec<u32>> = cluster.members().iter().map(|member| member.process().pid()).collect();
        let pids = pids.context("a member of PD does not run")?;
        Ok(Self { name: "PD", urls: cluster.endpoints(), pids })
    }

    pub fn of_etcd(members: &[RealEtcd]) -> Result<Self> {
        let pids: Option<Vec<u32>> = members.iter().map(RealEtcd::pid).collect();
        let pids = pids.context("a member of etcd does not run")?;
        Ok(Self { name: "etcd", urls: members.iter().map(|member| member.url.clone()).collect(), pids })
    }

    /// The CPU time that all members have used so far, in seconds.
    pub fn cpu_s(&self) -> f64 {
        self.pids.iter().map(|pid| cpu_s(*pid)).sum()
    }

    /// Opens a connection to a member. Clients with consecutive numbers spread over all members, as the
    /// requests of etcd's Go client do.
    pub async fn connect(&self, number: usize) -> Result<EtcdClient> {
        let url = &self.urls[number % self.urls.len()];
        EtcdClient::connect(url).await.with_context(|| format!("connect to {} at {url}", self.name))
    }

    pub async fn connect_to_follower(&self) -> Result<EtcdClient> {
        for number in 0..self.urls.len() {
            let client = self.connect(number).await?;
            let mut maintenance = MaintenanceClient::new(client.channel.clone());
            let status = maintenance.status(StatusRequest {}).await?.into_inner();
            if status.header.context("a status without a header")?.member_id != status.leader {
                return Ok(client);
            }
        }
        anyhow::bail!("{} has no follower", self.name)
    }
}
