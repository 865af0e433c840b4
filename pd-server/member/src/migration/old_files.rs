//! The files of the tikv/pd that this member has replaced in place.
//!
//! They are sealed while this group owns the keys of other programs, so that tikv/pd cannot start on them.
//! Before that, the leader reads the last writes of the old etcd from them. A hand-back in place writes the
//! state into them, and removes the seal.
//!
//! Until the seal, the first replaced member has a guard in its place. Unlike the seal, the guard proves
//! nothing, so it may be removed at any time.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use etcd_files::{Contents, Log};
use formats::EtcdLog;
use parking_lot::Mutex;
use pd_decisions::switch::{FileAction, Owner};
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Kv, Phase, StateView};
use proto::memberpb::old_files_client::OldFilesClient;
use proto::memberpb::old_files_server::{self, OldFilesServer};
use proto::memberpb::{OldFilesRequest, OldFilesResponse};
use tls::Tls;
use tokio::time::sleep;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use super::inheritance::is_copied;
use super::{Migration, Switch, Trouble, retirement};
use crate::leadership::Leadership;

/// The name of the seal has these parts around the time of the permit. tikv/pd shows it when it fails to
/// start.
const SEAL: (&str, &str) = ("sealed-by-switch-", ".start-the-new-pd-server-here");
const GUARD: &str = "switch-has-begun.start-the-new-pd-server-here.to-go-back-run-pd-ctl-adopt--abandon";
const RETRY_PAUSE: Duration = Duration::from_secs(1);
pub(super) const CONNECT_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the position of a log, and for the keys, which are read from the disk again.
const SUMMARY_MAX: Duration = Duration::from_secs(2);
const KEYS_MAX: Duration = Duration::from_secs(60);

pub(crate) struct OldFiles {
    /// The data directory of the old member.
    pub(crate) path: PathBuf,
    /// The time of the permit, which names this member's subdirectory.
    given_ms: u64,
    /// Kept in memory, because the status must not wait for the disk.
    pub(super) is_sealed: AtomicBool,
    /// Held while the files are read or changed.
    state: Mutex<FilesState>,
}

#[derive(Default)]
pub(super) struct FilesState {
    /// The response without keys. The files cannot change while this member has tikv/pd's ports.
    pub summary: Option<OldFilesResponse>,
    /// The files belong to tikv/pd again, so this member leaves them alone.
    pub is_returned: bool,
    pub has_warned: bool,
    /// This process has set the guard, and does not set it again.
    pub has_guarded: bool,
}

/// The time of the permit under which this directory was sealed.
pub(super) fn sealed_for(path: &std::path::Path) -> Option<u64> {
    etcd_files::seal_of(path)?.strip_prefix(SEAL.0)?.strip_suffix(SEAL.1)?.parse().ok()
}

/// The position of a log, and the fence that it leads to.
pub(super) fn summary(cluster_id: u64, contents: &Contents, log: Log) -> OldFilesResponse {
    let fence = contents.records.get(&Keys::new(cluster_id).leader()).filter(|leader| leader.lease == 0);
    OldFilesResponse {
        etcd_cluster_id: log.cluster_id,
        etcd_member_id: log.member_id,
        term: log.term,
        index: log.index,
        revision: contents.revision,
        fence: fence.map_or(0, |fence| fence.mod_revision),
        ..OldFilesResponse::default()
    }
}

impl OldFiles {
    pub(super) fn new(path: PathBuf, given_ms: u64, state: FilesState) -> Arc<Self> {
        let is_sealed = sealed_for(&path).is_some().into();
        Arc::new(Self { path, given_ms, is_sealed, state: Mutex::new(state) })
    }

    /// Waits for a change of the files that is under way.
    pub(crate) async fn is_returned(self: &Arc<Self>) -> bool {
        self.with(|_, state| Ok(state.is_returned)).await.unwrap_or(false)
    }

    pub(super) async fn respond(
        self: &Arc<Self>,
        asked: OldFilesRequest,
        view: &StateView,
    ) -> io::Result<OldFilesResponse> {
        let view = view.clone();
        self.with(move |files, state| {
            // A member that is not in the group would never learn that it may remove the seal.
            if state.is_returned || asked.seal && view.cluster_id() != Some(asked.cluster_id) {
                return Err(io::Error::other("this member is not part of the switch"));
            }
            if asked.seal {
                // The leader repeats its request many times a second.
                files.seal().inspect_err(|error| {
                    if !std::mem::replace(&mut state.has_warned, true) {
                        warn!(path = %files.path.display(), %error, "cannot seal the files of tikv/pd, so the switch waits");
                    }
                })?;
            }
            match state.summary.clone().filter(|_| !asked.with_keys && etcd_files::exists(&files.path)) {
                Some(summary) => Ok(summary),
                None => files.read(state, asked),
            }
        })
        .await
    }

    fn read(&self, state: &mut FilesState, asked: OldFilesRequest) -> io::Result<OldFilesResponse> {
        let (contents, log) = etcd_files::read(&self.path, is_copied)?;
        let id =
            contents.records.get(keys::CLUSTER_ID).and_then(|record| keys::decode_be(&record.value).ok());
        let log = log.filter(|_| id == Some(asked.cluster_id));
        let log = log.ok_or_else(|| io::Error::other("its old files have no log of this cluster"))?;
        let summary = state.summary.insert(summary(asked.cluster_id, &contents, log)).clone();
        if !asked.with_keys {
            return Ok(summary);
        }
        let keys = contents.records.into_values().filter(|record| !keys::is_own_key(&record.key)).collect();
        Ok(OldFilesResponse { keys, leases: contents.leases.into_iter().collect(), ..summary })
    }

    fn seal(&self) -> io::Result<()> {
        let write = if self.has_guard() { etcd_files::reseal } else { etcd_files::seal };
        write(&self.path, &format!("{}{}{}", SEAL.0, self.given_ms, SEAL.1))?;
        self.is_sealed.store(true, Relaxed);
        Ok(())
    }

    fn guard(&self, state: &mut FilesState) -> io::Result<()> {
        if !state.has_guarded && etcd_files::exists(&self.path) {
            etcd_files::seal(&self.path, GUARD)?;
            state.has_guarded = true;
        }
        Ok(())
    }

    fn has_guard(&self) -> bool {
        etcd_files::seal_of(&self.path).is_some_and(|note| note == GUARD)
    }

    fn unseal(&self) -> io::Result<()> {
        etcd_files::unseal(&self.path)?;
        self.is_sealed.store(false, Relaxed);
        Ok(())
    }

    /// Gives the files back after a hand-back to the old group. Those of a group that another tikv/pd
    /// replaces stay sealed.
    fn give_back(&self, state: &mut FilesState, kv: &Kv, own: &crate::Members) -> io::Result<()> {
        let Phase::HandedBack(record) = kv.phase() else { return Ok(()) };
        if let Some(EtcdLog { cluster_id, term, index }) = record.etcd_log.clone()
            && (etcd_files::exists(&self.path) || sealed_for(&self.path).is_some())
        {
            let (members, contents) = retirement::etcd_state(kv, own).map_err(io::Error::other)?;
            let replaced = members.iter().find(|member| member.name == own.own().name);
            let member_id =
                replaced.ok_or_else(|| io::Error::other("the permit lacks this member"))?.member_id;
            let log =
                Log { cluster_id: cluster_id.parse().map_err(io::Error::other)?, member_id, term, index };
            self.seal()?;
            etcd_files::write(&self.path, &log, &members, &contents)?;
        }
        if record.keeps_etcd || record.to.is_empty() {
            self.unseal()?;
            info!("tikv/pd can start on this data directory again");
        }
        state.is_returned = true;
        Ok(())
    }

    async fn with<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut FilesState) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let files = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&files, &mut files.state.lock()))
            .await
            .map_err(io::Error::other)?
    }
}

impl Migration {
    /// The task of every member. It ends when the old files belong to tikv/pd again.
    pub(crate) async fn follow(self: Arc<Self>, leadership: Leadership) {
        let Some(files) = &self.files else { return };
        tokio::select! {
            () = self.keep_old_files(files) => {}
            () = self.look_for_missed_hand_back(files, &leadership) => {}
        }
    }

    async fn keep_old_files(&self, files: &Arc<OldFiles>) {
        let (mut phases, mut logged) = (self.kv.phases(), None);
        while !files.is_returned().await {
            let failure = self.adjust(files).await.err().map(|error| error.to_string());
            if let Some(error) = failure.as_ref().filter(|_| failure != logged) {
                warn!(path = %files.path.display(), error, "cannot seal or return the files of tikv/pd; trying again");
            }
            logged = failure;
            // The cluster ID arrives without a change of the phase.
            let _ = tokio::time::timeout(RETRY_PAUSE, phases.changed()).await;
        }
    }

    pub(super) async fn adjust(&self, files: &Arc<OldFiles>) -> io::Result<()> {
        let (kv, members) = (self.kv.clone(), self.members.clone());
        let adjust = move |files: &OldFiles, state: &mut FilesState| {
            if state.is_returned || kv.cluster_id().is_none() {
                return Ok(());
            }
            match owner(&kv.phase()).file_action(!members.directory().joins()) {
                None => Ok(()),
                Some(FileAction::Guard) => files.guard(state),
                Some(FileAction::Seal) => files.seal(),
                Some(FileAction::GiveBack) => files.give_back(state, &kv, &members),
            }
        };
        files.with(adjust).await
    }

    /// Lets tikv/pd start here again, unless the files are sealed.
    pub(super) async fn lift_guard(&self) {
        let Some(files) = &self.files else { return };
        // The caller repeats this, and the operator can also remove the guard by hand.
        let _ = files.with(|files, _| if files.has_guard() { files.unseal() } else { Ok(()) }).await;
    }

    async fn look_for_missed_hand_back(&self, files: &Arc<OldFiles>, leadership: &Leadership) {
        loop {
            sleep(RETRY_PAUSE).await;
            let has_leader = leadership.is_leading() || leadership.hears_leader();
            let has_missed = |old_etcd| owner(&self.kv.phase()).has_missed_hand_back(has_leader, old_etcd);
            if has_missed(None) == Ok(false) {
                continue;
            }
            let Ok(Switch { cluster_id, permit: Some(permit), .. }) = self.switch().await else { continue };
            if has_missed(Some(self.reach(cluster_id, &permit.members).await.0)) != Ok(true) {
                continue;
            }
            self.report(Some(Trouble::Returned));
            // Complete files only lag behind, and get a snapshot from the leader of tikv/pd.
            let unsealed = files.with(|files, state| {
                if let (_, Some(_)) = etcd_files::read(&files.path, |_| false)? {
                    files.unseal()?;
                    state.is_returned = true;
                }
                Ok(())
            });
            if let Err(error) = unsealed.await {
                warn!(path = %files.path.display(), %error, "cannot return the files of tikv/pd");
            }
        }
    }
}

fn owner(phase: &Phase) -> Owner {
    match phase {
        Phase::OldEtcdServes => Owner::OldEtcd,
        Phase::Serving => Owner::ThisGroup,
        Phase::HandedBack(_) => Owner::HandedBack,
    }
}

/// `memberpb.OldFiles`, which a member serves even before it has joined its group.
pub(crate) struct OldFilesService {
    pub files: Option<Arc<OldFiles>>,
    pub view: StateView,
}

impl OldFilesService {
    pub(crate) fn server(self) -> OldFilesServer<Self> {
        OldFilesServer::new(self)
    }
}

#[tonic::async_trait]
impl old_files_server::OldFiles for OldFilesService {
    async fn get_old_files(
        &self,
        request: Request<OldFilesRequest>,
    ) -> Result<Response<OldFilesResponse>, Status> {
        let files = self.files.as_ref().ok_or_else(|| Status::not_found("it has not replaced a tikv/pd"))?;
        let response = files.respond(request.into_inner(), &self.view).await;
        response.map(Response::new).map_err(|error| Status::failed_precondition(error.to_string()))
    }
}

/// Asks the member with these peer URLs.
pub(super) async fn ask(
    tls: &Tls,
    peer_urls: &[String],
    asked: OldFilesRequest,
) -> Result<OldFilesResponse, Status> {
    let mut failure = Status::unavailable("it has no peer URL");
    for endpoint in peer_urls.iter().filter_map(|url| tls.endpoint(url).ok()) {
        let channel = tls.lazy_channel(&endpoint.connect_timeout(CONNECT_MAX));
        let mut client = OldFilesClient::new(channel).max_decoding_message_size(usize::MAX);
        let limit = if asked.with_keys { KEYS_MAX } else { SUMMARY_MAX };
        match tokio::time::timeout(limit, client.get_old_files(asked)).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) => failure = status,
            Err(_) => failure = Status::unavailable("it does not respond"),
        }
    }
    Err(failure)
}
