//! A group whose members run in the test's process, so that each can have its own wall clock.

use std::sync::Arc;
use std::time::{Duration, Instant};

use pd_member::pd::Pd;
use pd_member::{FolderError, StartError};
use pd_records::config::{Config, Flags};
use pd_records::tso::WallClock;
use pd_server::server::{self, Listeners};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{self};
use tempfile::TempDir;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::server::{PdConnection, TIMEOUT, free_address};

/// Pause between two checks of a condition.
pub const POLL: Duration = Duration::from_millis(20);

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
        let peers: Vec<String> = skews_ms.iter().map(|_| format!("http://{}", free_address())).collect();
        let all: Vec<String> = peers.iter().enumerate().map(|(i, peer)| format!("pd{i}={peer}")).collect();
        let member = |(i, peer): (usize, String)| {
            let address = free_address();
            let flags = Flags {
                name: Some(format!("pd{i}")),
                data_dir: Some(directory.path().join(format!("pd{i}"))),
                peer_urls: Some(peer),
                client_urls: Some(format!("http://{address}")),
                initial_cluster: Some(all.join(",")),
                ..Flags::default()
            };
            SkewedMember { flags, address, skew_ms: skews_ms[i], pd: None }
        };
        Self {
            members: peers.into_iter().enumerate().map(member).collect(),
            stop_serving: CancellationToken::new(),
            _directory: directory,
        }
    }

    pub async fn start(skews_ms: &[i64]) -> Self {
        let mut group = Self::new(skews_ms);
        futures::future::join_all(group.members.iter_mut().map(SkewedMember::start)).await;
        group
    }

    /// Makes a member the leader.
    pub async fn elect(&self, index: usize) {
        let (pd, until) = (self.members[index].pd(), Instant::now() + TIMEOUT);
        while pd.leadership.check().is_err() {
            for other in self.members.iter().filter_map(|member| member.pd.as_ref()) {
                if !Arc::ptr_eq(other, pd) && other.leadership.is_leading() {
                    // A failed transfer is repeated.
                    let _ = other.leadership.transfer(Some(pd.members.own().id)).await;
                }
            }
            assert!(Instant::now() < until, "member {index} does not become the leader");
            sleep(POLL).await;
        }
    }

    /// Makes a member the leader, lets it serve clients, and connects to it. This member cannot be restarted afterwards,
    /// because its services keep the data directory locked.
    pub async fn lead(&self, index: usize) -> PdConnection {
        let (member, until) = (&self.members[index], Instant::now() + TIMEOUT);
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
            assert!(Instant::now() < until, "member {index} does not serve");
            sleep(POLL).await;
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
        let until = Instant::now() + TIMEOUT;
        let pd = loop {
            let config = Config::load(&self.flags).unwrap();
            match Box::pin(Pd::start_with(config, WallClock::wrong_by(self.skew_ms))).await {
                // A member that has just stopped releases its files only when its last task has ended.
                Err(StartError::Folder(FolderError::InUse { .. }) | StartError::Io(_))
                    if Instant::now() < until =>
                {
                    sleep(POLL).await;
                }
                started => break Arc::new(started.unwrap()),
            }
        };
        self.pd = Some(pd);
    }

    pub async fn stop(&mut self) {
        if let Some(pd) = self.pd.take() {
            pd.stop().await;
        }
    }
}
