//! The server under load: its address, process and cluster ID.

use anyhow::{Context, Result, ensure};
use proto::pdpb::{GetMembersRequest, RequestHeader, ResponseHeader, TsoRequest, pd_client::PdClient};
use tls::Tls;
use tonic::transport::Channel;

use crate::cluster::{Member, TIMEOUT, eventually};

#[derive(Clone, Debug)]
pub struct BenchedServer {
    /// `host:port` of the client URL.
    pub address: String,
    pub pid: u32,
    pub cluster_id: u64,
    pub tls: Tls,
}

impl BenchedServer {
    /// Connects to the server and reads its cluster ID.
    async fn find(address: String, pid: u32, tls: Tls) -> Result<Self> {
        let mut target = Self { address, pid, cluster_id: 0, tls };
        let members =
            PdClient::new(target.channel().await?).get_members(GetMembersRequest::default()).await?;
        target.cluster_id = members.into_inner().header.context("GetMembers without a header")?.cluster_id;
        ensure!(target.cluster_id != 0, "{} has no cluster id yet", target.address);
        Ok(target)
    }

    pub async fn of(member: &Member) -> Result<Self> {
        Self::of_tls(member, Tls::default()).await
    }

    /// The same for a member that serves TLS.
    pub async fn of_tls(member: &Member, tls: Tls) -> Result<Self> {
        let address = member.client_url().trim_start_matches("http://").to_string();
        let pid = member.process().pid().context("the member does not run")?;
        eventually("a response of the member", TIMEOUT, async || {
            BenchedServer::find(address.clone(), pid, tls.clone()).await
        })
        .await
    }

    pub async fn channel(&self) -> Result<Channel> {
        let endpoint = self.tls.endpoint(&self.address)?.tcp_nodelay(true);
        self.tls.channel(&endpoint).await.with_context(|| format!("connect to {}", self.address))
    }

    pub fn tso_request(&self) -> TsoRequest {
        TsoRequest { header: self.header(), count: 1, ..Default::default() }
    }

    pub fn header(&self) -> Option<RequestHeader> {
        Some(RequestHeader { cluster_id: self.cluster_id, ..Default::default() })
    }
}

/// Fails if the response header is missing or has an error.
pub fn check(what: &str, header: Option<&ResponseHeader>) -> Result<()> {
    let header = header.with_context(|| format!("{what}: no header"))?;
    if let Some(error) = &header.error {
        anyhow::bail!("{what}: {}", error.message);
    }
    Ok(())
}
