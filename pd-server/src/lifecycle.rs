//! The life of a member's process: it starts, serves, and stops when it is asked to or has been removed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use pd_kv::PD_GROUP;
use pd_member::pd::Pd;
use pd_member::{MembershipEnd, MembershipEndReason, RemovalSource, Waiting};
use pd_records::config::Config;
use pd_records::tso::WallClock;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::server;

/// Timeout of each step of a stop: first for connections to end, then for threads. It is short, because a
/// person who stops a whole group waits for each member.
const STOP_MAX: Duration = Duration::from_millis(500);

/// How long a removed member still serves, so that the client that removed it gets its response, and clients
/// that know only this member learn the addresses of the others.
const SERVE_AFTER_REMOVAL: Duration = Duration::from_secs(3);

/// The same if all others have joined later, because a store without a timestamp stream may not have learned
/// of them. Each store sends a heartbeat in this time, and neither tiup nor Kubernetes kills a process so soon.
const SERVE_AS_LAST_KNOWN: Duration = Duration::from_secs(15);

/// This member can no longer take part in its group. The reason is a refusal or lost entries, not a confirmed
/// removal.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct MembershipEnded(String);

/// Removes a shadow's directory when it is dropped.
struct TemporaryDirectory(PathBuf);

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            warn!(directory = %self.0.display(), %error, "cannot remove the shadow's temporary directory");
        }
    }
}

/// Runs a member until `asked_to_stop` returns the name of a signal. `started` is called once the member has
/// joined its group. If the member ends because an operator removed it, the result is the message that says
/// so.
pub async fn serve(
    config: Config,
    asked_to_stop: impl Future<Output = anyhow::Result<&'static str>>,
    started: impl FnOnce(&Arc<Pd>),
) -> anyhow::Result<Option<String>> {
    // Bind first, before anything is opened or written, because a busy port is the most common reason for a
    // failed start.
    let listeners = server::Listeners::bind(&config.client_urls, &config.tls).await?;
    let _temporary = config.shadow.as_ref().map(|_| TemporaryDirectory(config.data_dir.clone()));
    let mut asked_to_stop = std::pin::pin!(asked_to_stop);

    let waiting = Waiting::on(&config.data_dir);
    let begun = CancellationToken::new();
    tokio::spawn(server::run_before_start(listeners.clone(), waiting.clone(), begun.clone()));
    let pd = tokio::select! {
        pd = Box::pin(Pd::start_reporting(config, WallClock::default(), &waiting)) => Arc::new(pd?),
        signal = &mut asked_to_stop => {
            let signal = signal?;
            info!(signal, "stopped before joining the group");
            return outcome_of(signal);
        }
    };
    begun.cancel();
    started(&pd);

    let stop = CancellationToken::new();
    let mut serving = tokio::spawn(server::run(Arc::clone(&pd), listeners, stop.clone()));
    let mut membership_end = std::pin::pin!(pd.members.membership_end());
    let (mut farewell, mut stopped_by) = (None, None);
    let served = tokio::select! {
        served = &mut serving => served,
        reported = &mut membership_end => {
            if matches!(reported.reason, MembershipEndReason::Removed(_)) {
                let is_eldest = pd.members.directory().is_eldest();
                sleep(if is_eldest { SERVE_AS_LAST_KNOWN } else { SERVE_AFTER_REMOVAL }).await;
            }
            farewell = Some(reported);
            stop.cancel();
            timeout(STOP_MAX, &mut serving).await.unwrap_or(Ok(Ok(())))
        }
        signal = &mut asked_to_stop => {
            stopped_by = Some(signal?);
            info!(signal = stopped_by, "stopping");
            pd.leadership.resign().await;
            stop.cancel();
            match timeout(STOP_MAX, &mut serving).await {
                Ok(served) => served,
                Err(_) => {
                    warn!("open connections are closed");
                    Ok(Ok(()))
                }
            }
        }
    };

    let promised = pd.raft.timing(PD_GROUP).promise_extension;
    if timeout(STOP_MAX, pd.stop()).await.is_err() {
        // No data is lost, because acknowledged data is in the log.
        warn!("some tasks did not stop in time; exiting anyway");
    }
    // An older version may start on this directory next, and would not keep the rest of the promise (rule 1).
    sleep(promised).await;

    served.context("the server's task failed")??;
    stopped_by.map_or_else(|| outcome(farewell), outcome_of)
}

/// Nobody sends SIGHUP to stop a service for good, so it counts as a failure, after which a supervisor restarts
/// the member. tikv/pd does the same.
fn outcome_of(signal: &str) -> anyhow::Result<Option<String>> {
    anyhow::ensure!(signal != "SIGHUP", "stopped by SIGHUP");
    Ok(None)
}

/// The result of [`serve`] for a member that has stopped. `farewell` is set if its membership has ended.
fn outcome(farewell: Option<MembershipEnd>) -> anyhow::Result<Option<String>> {
    match farewell {
        // The removal was requested, so the exit code is 0. With another one, a service manager would start
        // the process again.
        Some(MembershipEnd {
            text,
            reason: MembershipEndReason::Removed(RemovalSource::ByState | RemovalSource::ByLeader),
        }) => Ok(Some(text)),
        // The member learned of this only from a refusal or from lost entries, so a person should look at it.
        Some(MembershipEnd {
            text,
            reason:
                MembershipEndReason::Removed(RemovalSource::ByRefusal)
                | MembershipEndReason::EntriesLost
                | MembershipEndReason::Superseded,
        }) => Err(MembershipEnded(text).into()),
        None => Ok(None),
    }
}
