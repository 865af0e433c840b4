//! Leases that are kept alive in the background, as clients do, and second candidates in elections.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::TryFutureExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use testkit::cluster::TIMEOUT;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::members::Members;

/// Interval at which each lease is kept alive. The shortest recorded lease lasts 10 s.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(1);
/// Time to live of a second candidate.
const CANDIDATE_TTL_S: u32 = 60;

/// Keeps leases alive until it is dropped.
#[derive(Debug)]
pub struct Sessions {
    members: Arc<Members>,
    shared: Arc<SessionState>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct SessionState {
    leases: Mutex<BTreeSet<i64>>,
    /// Leases that ended although they were kept alive.
    lost: Mutex<Vec<String>>,
}

impl Sessions {
    #[must_use]
    pub fn start(members: &Arc<Members>) -> Sessions {
        let shared = Arc::<SessionState>::default();
        let task = tokio::spawn(keep_alive(Arc::clone(members), Arc::clone(&shared)));
        Sessions { members: Arc::clone(members), shared, task }
    }

    pub fn add(&self, lease: i64) {
        self.shared.leases.lock().insert(lease);
    }

    /// Called before the lease is revoked.
    pub fn remove(&self, lease: i64) {
        self.shared.leases.lock().remove(&lease);
    }

    /// Fails if a lease has ended by itself.
    pub fn ensure_all_live(&self) -> Result<()> {
        let lost = self.shared.lost.lock();
        ensure!(lost.is_empty(), "leases have ended although they were kept alive: {lost:?}");
        Ok(())
    }

    /// Lets a second candidate wait in an election that has an owner.
    pub async fn rival(&self, election: &[u8]) -> Result<Rival> {
        let granted =
            self.members.ask("etcdserverpb.Lease/LeaseGrant", &json!({"TTL": CANDIDATE_TTL_S})).await?;
        let lease: i64 = granted["ID"].as_str().context("a lease")?.parse()?;
        self.add(lease);
        let has_won = Arc::<AtomicBool>::default();
        let campaign = campaign(Arc::clone(&self.members), election.to_vec(), lease, Arc::clone(&has_won));
        let campaign = campaign.inspect_err(|error| eprintln!("a campaign has failed: {error:#}"));
        Ok(Rival { lease, has_won, campaign: tokio::spawn(campaign) })
    }
}

impl Drop for Sessions {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn keep_alive(members: Arc<Members>, shared: Arc<SessionState>) {
    loop {
        tokio::time::sleep(KEEP_ALIVE_EVERY).await;
        let leases = shared.leases.lock().clone();
        let Ok(mut call) = members.call("etcdserverpb.Lease/LeaseKeepAlive") else { return };
        for lease in leases {
            let response = call.ask(&json!({"ID": lease.to_string()})).await;
            let lives = response
                .as_ref()
                .is_ok_and(|reply| reply.result.as_ref().is_ok_and(|response| response.get("TTL").is_some()));
            // The replay may have revoked the lease meanwhile. Then it does not count as lost.
            if !lives && shared.leases.lock().remove(&lease) {
                shared.lost.lock().push(format!("{lease:x}: {response:?}"));
            }
        }
    }
}

/// A second candidate in an election. It must not win while the first one is the owner.
#[derive(Debug)]
pub struct Rival {
    lease: i64,
    has_won: Arc<AtomicBool>,
    campaign: JoinHandle<Result<Value>>,
}

impl Rival {
    pub fn ensure_waits(&self) -> Result<()> {
        ensure!(!self.has_won.load(Ordering::SeqCst), "an election has two owners");
        ensure!(!self.campaign.is_finished(), "a candidate gave up");
        Ok(())
    }

    /// Waits until it wins, which must happen after the first owner has resigned. Then it resigns, too.
    pub async fn wins_and_resigns(self, sessions: &Sessions) -> Result<()> {
        let leader = timeout(TIMEOUT, self.campaign)
            .await
            .context("a resigned owner still owns the election")???;
        let members = &sessions.members;
        members.ask("v3electionpb.Election/Resign", &json!({"leader": leader})).await?;
        sessions.remove(self.lease);
        members.ask("etcdserverpb.Lease/LeaseRevoke", &json!({"ID": self.lease.to_string()})).await?;
        Ok(())
    }
}

async fn campaign(
    members: Arc<Members>,
    election: Vec<u8>,
    lease: i64,
    has_won: Arc<AtomicBool>,
) -> Result<Value> {
    let request =
        json!({"name": BASE64.encode(election), "lease": lease.to_string(), "value": BASE64.encode("rival")});
    loop {
        // A campaign waits for as long as the election has an owner, so it has no time limit.
        let rpc = members.wire().rpc("v3electionpb.Election/Campaign")?;
        let Ok(connection) = members.connect(false).await else {
            members.forget().await;
            continue;
        };
        let mut stream = connection.stream(&rpc);
        // Sending fails if the member is gone already. The stream's next event then has the status.
        let _ = stream.send(crate::replay::dynamic::from_json(&rpc.request, &request)?).await;
        stream.close();
        match stream.next().await {
            Some(crate::replay::dynamic::StreamEvent::Response(won)) => {
                has_won.store(true, Ordering::SeqCst);
                return Ok(crate::replay::dynamic::to_json(&won)?["leader"].clone());
            }
            Some(crate::replay::dynamic::StreamEvent::End(status)) => {
                ensure!(super::members::is_interruption(&status), "a campaign was refused: {status:?}");
            }
            None => {}
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
