//! Groups whose members run in the test's process, so that each can have its own wall clock.

use std::path::Path;
use std::sync::Arc;

use pd_member::pd::Pd;
use pd_member::{DataDirError, StartError};
use pd_records::config::{Config, Flags};
use pd_records::tso::WallClock;
use pd_server::server::{self, Listeners};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{self};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::server::{Deadline, PdConnection, free_address};

/// The flags of the first members of a group, which are named pd1, pd2 and so on.
pub fn first_members(directory: &Path, size: usize) -> Vec<Flags> {
    let peers: Vec<_> = (1..=size).map(|n| (format!("pd{n}"), free_url())).collect();
    let all: Vec<_> = peers.iter().map(|(name, peer)| format!("{name}={peer}")).collect();
    let flags = |(name, peer): (String, String)| Flags {
        data_dir: Some(directory.join(&name)),
        name: Some(name),
        peer_urls: Some(peer),
        client_urls: Some(free_url()),
        initial_cluster: Some(all.join(",")),
        ..Flags::default()
    };
    peers.into_iter().map(flags).collect()
}

pub fn free_url() -> String {
    format!("http://{}", free_address())
}

/// Starts a member whose clock is `skew_ms` ahead of the system's clock. It waits for the files and ports of
/// a member that has just stopped, which releases them only when its last task has ended.
pub async fn start_member(flags: &Flags, skew_ms: i64) -> Result<Pd, StartError> {
    let deadline = Deadline::start();
    loop {
        match Pd::start_with(Config::load(flags).unwrap(), WallClock::wrong_by(skew_ms)).await {
            Err(error @ (StartError::DataDir(DataDirError::InUse { .. }) | StartError::Io(_))) => {
                deadline.pause(&error.to_string()).await;
            }
            Err(StartError::State(error)) if error.to_string().contains("already open") => {
                deadline.pause(&error.to_string()).await;
            }
            started => return started,
        }
    }
}

pub struct SkewedGroup {
    pub members: Vec<SkewedMember>,
    stop_serving: CancellationToken,
    _directory: TempDir,
}

pub struct SkewedMember {
    pub flags: Flags,
    /// The address for clients.
    pub address: String,
    /// How far the member's clock is ahead of the system's clock.
    skew_ms: i64,
    pd: Option<Arc<Pd>>,
}

impl SkewedGroup {
    /// Prepares one member for each clock skew, without starting them.
    pub fn new(skews_ms: &[i64]) -> Self {
        let directory = TempDir::new().unwrap();
        let member = |(flags, &skew_ms): (Flags, &i64)| {
            let address = flags.client_urls.as_ref().unwrap().replace("http://", "");
            SkewedMember { flags, address, skew_ms, pd: None }
        };
        let members =
            first_members(directory.path(), skews_ms.len()).into_iter().zip(skews_ms).map(member).collect();
        Self { members, stop_serving: CancellationToken::new(), _directory: directory }
    }

    pub async fn start(skews_ms: &[i64]) -> Self {
        let mut group = Self::new(skews_ms);
        futures::future::join_all(group.members.iter_mut().map(SkewedMember::start)).await;
        group
    }

    /// Makes a member the leader.
    pub async fn elect(&self, index: usize) {
        let pd = self.members[index].pd();
        let deadline = Deadline::start();
        while pd.leadership.check().is_err() {
            for other in self.members.iter().filter_map(|member| member.pd.as_ref()) {
                if !Arc::ptr_eq(other, pd) && other.leadership.is_leading() {
                    // A failed transfer is repeated.
                    let _ = other.leadership.transfer(Some(pd.members.own().id)).await;
                }
            }
            deadline.pause(&format!("member {index} does not become the leader")).await;
        }
    }

    /// Makes a member the leader, lets it serve clients, and connects to it. This member cannot be restarted
    /// afterwards, because its services keep the data directory locked.
    pub async fn lead(&self, index: usize) -> PdConnection {
        let member = &self.members[index];
        let deadline = Deadline::start();
        let pd = member.pd();
        let listeners = Listeners::bind(&pd.config.client_urls, &pd.config.tls).await.unwrap();
        tokio::spawn(server::run(Arc::clone(pd), listeners, self.stop_serving.clone()));
        let client = PdClient::connect(format!("http://{}", member.address)).await.unwrap();
        let mut connection = PdConnection { client, cluster_id: 0 };
        loop {
            self.elect(index).await;
            connection.cluster_id = pd.cluster_id();
            let request = pdpb::IsBootstrappedRequest { header: connection.header() };
            if connection.client.is_bootstrapped(request).await.is_ok() {
                return connection;
            }
            deadline.pause(&format!("member {index} does not serve")).await;
        }
    }

    pub async fn stop(mut self) {
        self.stop_serving.cancel();
        futures::future::join_all(self.members.iter_mut().map(SkewedMember::stop)).await;
    }
}

impl SkewedMember {
    pub fn pd(&self) -> &Arc<Pd> {
        self.pd.as_ref().unwrap()
    }

    pub async fn start(&mut self) {
        self.pd = Some(Arc::new(start_member(&self.flags, self.skew_ms).await.unwrap()));
    }

    pub async fn stop(&mut self) {
        if let Some(pd) = self.pd.take() {
            pd.stop().await;
        }
    }
}
