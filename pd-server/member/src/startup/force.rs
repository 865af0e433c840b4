//! The steps of `--force-new-cluster`. The member replays its log without a network, and saves the result as a
//! snapshot. The rest is an ordinary restore, which also skips IDs and shuts out the old members.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use formats::RESTORED_FILE;
use pd_decisions::start::{LogEnd, Objection, Replay, Sighting};
use pd_kv::PD_GROUP;
use pd_kv::data_dir::DataDir;
use pd_kv::keys::Keys;
use pd_kv::snapshot::Snapshot;
use pd_kv::state::{Phase, StateView};
use proto::raftcore::Envelope;
use raft_core::{GroupConfig, GroupStatus, Handle, Runtime, RuntimeConfig, Start, Transport};
use tls::Tls;
use tokio::task::spawn_blocking;

use crate::other_group::{describe, look};
use crate::{Member, MemberId, StartError};

/// On a copy of a directory, a single message could draw the real group's traffic to this process.
struct NoNetwork;

impl Transport for NoNetwork {
    fn send(&self, _: Envelope) {}

    fn send_snapshot(&self, _: Envelope, _: PathBuf) {}
}

/// A member that has applied the committed part of its log.
pub(super) struct Survivor {
    pub view: StateView,
    runtime: Runtime,
    id: MemberId,
    log_end: LogEnd,
    voters: Vec<u64>,
    others: Vec<Member>,
}

impl Survivor {
    pub async fn replay(data_dir: &DataDir) -> Result<Self, StartError> {
        let (machine, view) = super::open_state(data_dir).await?;
        let (settings, id) = (RuntimeConfig::pd(data_dir.raft()), data_dir.record().member_id);
        let runtime = Runtime::start_on(data_dir.space(), settings, Arc::new(NoNetwork), Box::new(drop))?;
        let (raft, group) = (runtime.handle(), GroupConfig { lease: false, ..GroupConfig::pd(id.0) });
        raft.create(PD_GROUP, group, Start::Restart, Box::new(machine)).await?;
        let log = raft.survivor_state(PD_GROUP).await.ok_or(raft_core::Error::Stopped)?;
        let status = applied(raft, log.committed).await?;

        let mut voters = [status.conf_state.voters, status.conf_state.voters_outgoing].concat();
        voters.sort_unstable();
        voters.dedup();
        let others = super::recorded_members(data_dir, &view).filter(|it| it.id != id).collect();
        let log_end = LogEnd { term: log.last_term, index: log.last_index };
        Ok(Self { view, runtime, id, log_end, voters, others })
    }

    pub fn findings(&self) -> Replay {
        let is_bootstrapped = |id: u64| matches!(self.view.get(&Keys::new(id).cluster()), Ok(Some(_)));
        Replay {
            log_end: self.log_end,
            voters: self.voters.len(),
            votes: self.voters.contains(&self.id.0),
            is_switching: self.view.phase() != Phase::Serving,
            has_cluster: self.view.cluster_id().is_some_and(is_bootstrapped),
        }
    }

    pub async fn look(&self, tls: &Tls) -> Vec<Sighting> {
        let votes =
            |id: MemberId| self.others.iter().any(|it| it.id == id).then(|| self.voters.contains(&id.0));
        look(tls, &self.others, self.view.cluster_id().unwrap_or(0), |_| false, votes).await
    }

    /// Says what speaks against the flag, and what to do.
    pub fn explain(&self, objection: Objection) -> String {
        let advice = match objection {
            Objection::SwitchUnderWay => "start without the flag, and follow `pd-ctl status`",
            Objection::NoCluster | Objection::Leader(_) => "start without the flag",
            Objection::Continued(_) => "start this member with an empty --data-dir and --join",
            Objection::Starting(_) => "stop it unless it is meant to continue",
            Objection::FlagToo(_) => "only one member may continue",
            Objection::Majority => "start without the flag, or stop the others",
            Objection::Newer(_) => "give the flag to that member instead",
            Objection::EarlierVersion(_) => {
                "run `pd-ctl snapshot save` at both, continue from the one with the higher revision, and stop the other"
            }
        };
        format!("{}; {advice}", describe(objection, &self.others))
    }

    pub async fn save(self, data_dir: &Arc<DataDir>) -> Result<(), StartError> {
        let Self { view, runtime, log_end, voters, .. } = self;
        let kept_end = data_dir.keep_log_end(serde_json::json!(log_end).to_string())?;

        // The old leader may have acknowledged entries whose commit has not arrived here.
        runtime.handle().lead_without(PD_GROUP, voters);
        applied(runtime.handle(), log_end.index).await?;

        let data_dir = Arc::clone(data_dir);
        let saved = spawn_blocking(move || {
            runtime.stop();
            let snapshot = Snapshot::begin(&view, view.cluster_id().unwrap_or(0), Some(&data_dir));
            let snapshot = snapshot.and_then(|it| it.of_survivor(kept_end.as_bytes()));
            let draft = data_dir.path().join(format!("{RESTORED_FILE}.draft"));
            snapshot.map_err(io::Error::other)?.save(&view, &draft)?;
            fs::rename(draft, data_dir.path().join(RESTORED_FILE))?;
            fs::File::open(data_dir.path())?.sync_all()
        });
        Ok(saved.await.map_err(io::Error::other)??)
    }

    /// Closes the log and the state.
    pub async fn close(self) -> io::Result<()> {
        Ok(spawn_blocking(move || self.runtime.stop()).await?)
    }
}

async fn applied(raft: &Handle, index: u64) -> Result<GroupStatus, raft_core::Error> {
    let mut status = raft.status(PD_GROUP).ok_or(raft_core::Error::Stopped)?;
    let reached = status.wait_for(|status| status.applied >= index).await;
    Ok(reached.map_err(|_| raft_core::Error::Stopped)?.clone())
}
