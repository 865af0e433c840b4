//! `--force-new-cluster`: a member that has lost its majority for good continues alone.
//!
//! It replays its log without a network, saves the result as a snapshot, and starts over in the same
//! directory. The rest is an ordinary restore, which also skips IDs and shuts out the old members.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use api::RESTORED_FILE;
use futures::future::join_all;
use pd_kv::PD_GROUP;
use pd_kv::data_dir::{DataDir, FORCED};
use pd_kv::keys::Keys;
use pd_kv::snapshot::Snapshot;
use pd_kv::state::{Phase, StateView};
use pd_records::config::{Config, ServerUrl};
use proto::raftcore::Envelope;
use raft_core::{GroupConfig, GroupStatus, Handle, Runtime, RuntimeConfig, Start, Transport};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use crate::directory::calls;
use crate::directory::member_records::MemberRecords;
use crate::other_group;
use crate::{Member, StartError, Waiting};

/// The client port says this meanwhile, by which members with the flag recognize each other.
const PREPARING: &str = "preparing to continue alone";
/// A member looks for others this many times, a second apart, because all of them may just have been started with
/// the flag.
const LOOKS: u32 = 3;

/// On a copy of a directory, a single message could draw the real group's traffic to this process.
struct NoNetwork;

impl Transport for NoNetwork {
    fn send(&self, _: Envelope) {}

    fn send_snapshot(&self, _: Envelope, _: PathBuf) {}
}

/// Without this, a mistyped directory would become a new, empty cluster.
pub(crate) fn check_new_directory(config: &Config) -> Result<(), StartError> {
    if config.force_new_cluster && config.join.is_empty() && !config.data_dir.join(RESTORED_FILE).exists() {
        let path = config.data_dir.display();
        return Err(StartError::Force(format!("{path} has no member that could continue; check --data-dir")));
    }
    Ok(())
}

/// Follows the flag unless it has been used already, and finishes what an interrupted start has begun.
pub(crate) async fn follow_flag(
    config: &Config,
    data_dir: &Arc<DataDir>,
    waiting: &Waiting,
) -> Result<(), StartError> {
    let (record, marker) = (data_dir.record(), data_dir.path().join(FORCED));
    let has_snapshot = || data_dir.path().join(RESTORED_FILE).exists();
    let is_asked = config.force_new_cluster && record.group.is_some_and(|group| group.started);
    if is_asked && marker.exists() {
        warn!(file = %marker.display(), "--force-new-cluster is ignored, because an earlier start had it; to use it again, delete the file");
    }
    let is_new = is_asked && !marker.exists() && !record.forcing;
    if is_new && has_snapshot() {
        return Err(reject(data_dir, &format!("first move {RESTORED_FILE} out of the data directory")));
    }
    if is_new || record.forcing && !has_snapshot() {
        waiting.set(PREPARING, std::iter::empty());
        save_state(config, data_dir).await?;
    }

    if data_dir.record().forcing {
        let texts = |urls: &[ServerUrl]| urls.iter().map(ToString::to_string).collect();
        data_dir.start_over(texts(&config.advertise_peer_urls), texts(&config.advertise_client_urls))?;
        warn!("this member continues alone; add others with an empty --data-dir and --join");
    }
    Ok(data_dir.note_force_flag(config.force_new_cluster)?)
}

async fn save_state(config: &Config, data_dir: &Arc<DataDir>) -> Result<(), StartError> {
    let (machine, view) = super::open_state(data_dir).await?;
    let settings = RuntimeConfig::pd(data_dir.raft());
    let runtime = Runtime::start_on(data_dir.space(), settings, Arc::new(NoNetwork), Box::new(drop))?;
    let group = GroupConfig { lease: false, ..GroupConfig::pd(data_dir.record().member_id.0) };
    let raft = runtime.handle();
    raft.create(PD_GROUP, group, Start::Restart, Box::new(machine)).await?;
    let log = raft.survivor_state(PD_GROUP).await.ok_or(raft_core::Error::Stopped)?;
    let status = applied(raft, log.committed).await?;

    let voters = [status.conf_state.voters, status.conf_state.voters_outgoing].concat();
    let cluster_id = cluster_in(&view).map_err(|reason| reject(data_dir, reason))?;
    if !data_dir.record().forcing {
        if voters == [status.id] {
            warn!("--force-new-cluster has no effect, because this member is the only voter");
            return Ok(());
        }
        for look in 0..LOOKS {
            sleep(Duration::from_secs(look.min(1).into())).await;
            if let Some(reason) = objection(config, data_dir, &view, cluster_id, &voters).await {
                return Err(reject(data_dir, &reason));
            }
        }
        data_dir.begin_to_force()?;
    }

    // The old leader may have acknowledged entries whose commit has not arrived here.
    raft.lead_without(PD_GROUP, voters);
    applied(raft, log.last_index).await?;
    let data_dir = Arc::clone(data_dir);
    let saved = spawn_blocking(move || {
        runtime.stop();
        let snapshot = Snapshot::begin(&view, cluster_id, Some(&data_dir)).and_then(|it| it.of_survivor(b""));
        let draft = data_dir.path().join(format!("{RESTORED_FILE}.draft"));
        snapshot.map_err(io::Error::other)?.save(&view, &draft)?;
        fs::rename(draft, data_dir.path().join(RESTORED_FILE))?;
        fs::File::open(data_dir.path())?.sync_all()
    });
    Ok(saved.await.map_err(io::Error::other)??)
}

/// Uses the flag up. Otherwise it would succeed when this member happens to boot first after a power cut.
fn reject(data_dir: &DataDir, reason: &str) -> StartError {
    if let Err(error) = data_dir.note_force_flag(true) {
        return error.into();
    }
    let marker = data_dir.path().join(FORCED);
    StartError::Force(format!("{reason}. The flag is now ignored until you delete {}", marker.display()))
}

async fn applied(raft: &Handle, index: u64) -> Result<GroupStatus, raft_core::Error> {
    let mut status = raft.status(PD_GROUP).ok_or(raft_core::Error::Stopped)?;
    let reached = status.wait_for(|status| status.applied >= index).await;
    Ok(reached.map_err(|_| raft_core::Error::Stopped)?.clone())
}

fn cluster_in(view: &StateView) -> Result<u64, &'static str> {
    if view.phase() != Phase::Serving {
        let reason =
            "a switch from or to tikv/pd is under way; start without the flag, and follow `pd-ctl status`";
        return Err(reason);
    }
    let is_bootstrapped = |id: &u64| matches!(view.get(&Keys::new(*id).cluster()), Ok(Some(_)));
    let reason = "this member knows no store, so it has no cluster to continue";
    view.cluster_id().filter(is_bootstrapped).ok_or(reason)
}

/// Objects if the cluster has a leader, or would get one without this flag.
async fn objection(
    config: &Config,
    data_dir: &DataDir,
    view: &StateView,
    cluster_id: u64,
    voters: &[u64],
) -> Option<String> {
    let record = data_dir.record();
    let agreed = record.group.map(|group| group.members).unwrap_or_default();
    let members: Vec<Member> =
        MemberRecords::read(view).with_agreed(agreed).members.into_values().map(|it| it.member).collect();
    let running = other_group::running(&config.tls, &members, cluster_id).await;

    if let Some(other) = running.iter().find(|it| members.iter().all(|member| member.id != it.id)) {
        let url = &other.url;
        return Some(format!(
            "the cluster has already been continued at {url}; start this member with an empty --data-dir and --join"
        ));
    }
    if let Some(url) = other_group::starting(&config.tls, &members).await {
        return Some(format!("a new member is starting at {url}; stop it unless it is meant to continue"));
    }
    let others: Vec<Member> = members.into_iter().filter(|it| it.id != record.member_id).collect();
    let responses =
        join_all(Vec::from_iter(others.iter().map(|it| calls::get_members(&config.tls, it)))).await;
    for (other, response) in others.iter().zip(responses) {
        if response.as_ref().is_err_and(|error| error.contains(PREPARING)) {
            return Some(format!("{} has the flag too, but only one member may continue", other.name));
        }
        if let Some(leader) = response.ok().and_then(|it| calls::leader_in(it, cluster_id)) {
            return Some(format!("the group still has the leader {leader}; start without the flag"));
        }
    }
    let runs = |id: &&u64| **id == record.member_id.0 || running.iter().any(|it| it.id.0 == **id);
    let reason =
        "with this member, a majority of the voters is running; start without the flag, or stop the others";
    (voters.iter().filter(runs).count() * 2 > voters.len()).then(|| reason.to_owned())
}
