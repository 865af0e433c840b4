//! One member of the placement driver. Its parts are built in the order of their dependencies.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use pd_kv::PD_GROUP;
use pd_kv::data_dir::DataDir;
use pd_kv::state::{Kv, Revision};
use pd_kv::term::Term;
use pd_limits::{Limits, SideRuntime};
use pd_records::config::{Config, ReplicatedConfig};
use pd_records::gc::SafePoints;
use pd_records::ids::Ids;
use pd_records::placement_rules::follow_config;
use pd_records::tso::{self, TsoHandle, TsoThread, WallClock};
use proto::eraftpb::ConfState;
use proto::memberpb::recovery_server::RecoveryServer;
use raft_core::net::{Handshake, Peers};
use raft_core::{GroupStatus, Runtime, RuntimeConfig, StateMachine};
use tokio::runtime::Builder;
use tokio::sync::SetOnce;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tracing::{debug, info, warn};

use crate::availability::{Availability, AvailabilityService};
use crate::directory::discovery::keep_up;
use crate::directory::raft_directory::RaftDirectory;
use crate::leader_term::LeaderTerms;
use crate::leadership::{Leadership, lease_holds};
use crate::listen::PeerListeners;
use crate::migration::fence::{self, Taker};
use crate::migration::in_place::{self, Replaced};
use crate::migration::inheritance::Origin;
use crate::migration::old_files::OldFilesService;
use crate::migration::shadow::Shadow;
use crate::migration::{Migration, keep_out};
use crate::region_sync::{Regions, RegionsService, RegionsThread};
use crate::startup::clock_check::{Facts, check_clock};
use crate::startup::joining::look_before_joining;
use crate::startup::origin::{check_origin, origin};
use crate::startup::{Startup, catch_up, open_state};
use crate::{
    ClusterService, MemberDirectory, Members, Membership, OtherGroups, StartError, Waiting, region_sync,
};

/// A running member, as the services use it.
pub struct Pd {
    /// The configuration from flags, file and defaults.
    pub config: Arc<Config>,
    pub limits: Arc<Limits>,
    pub members: Members,
    pub membership: Membership,
    pub availability: Arc<Availability>,
    pub other_groups: Arc<OtherGroups>,
    /// Serves requests of other members. Peer URLs and client URLs both serve it.
    pub cluster_service: ClusterService,
    pub kv: Kv,
    /// The configuration that the group shares.
    pub replicated_config: ReplicatedConfig,
    pub regions: Arc<Regions>,
    pub leadership: Leadership,
    /// Set when this member has caught up with a leader for the first time since its start.
    pub caught_up: Arc<SetOnce<()>>,
    pub tso: TsoHandle,
    pub ids: Ids,
    pub safe_points: SafePoints,
    /// The wall clock that timestamps follow.
    pub clock: Arc<WallClock>,
    /// The Raft runtime, for its counters.
    pub raft: raft_core::Handle,
    /// The connections to other members, while this member runs.
    pub peers: Weak<Peers>,
    pub migration: Arc<Migration>,
    /// Set if this member only watches the cluster of a tikv/pd.
    pub shadow: Option<Arc<Shadow>>,
    running: Mutex<Option<Running>>,
}

/// The tasks and threads that must end when the member stops.
struct Running {
    stop: CancellationToken,
    /// These tasks end when `stop` is cancelled.
    tasks: JoinSet<()>,
    /// These tasks end when the set is dropped.
    listening: JoinSet<()>,
    peer_runtime: SideRuntime,
    tso: TsoThread,
    runtime: Runtime,
    regions: RegionsThread,
}

/// Raft and its connections to the other members, before the peer URLs are served.
struct RaftParts {
    peer_runtime: SideRuntime,
    listeners: PeerListeners,
    handshake: Arc<dyn Handshake>,
    peers: Arc<Peers>,
    runtime: Runtime,
}

impl Pd {
    /// The index of the last applied entry. Raft's status learns of it up to a tick later than the state
    /// does.
    pub fn applied_index(&self, raft: &GroupStatus) -> u64 {
        self.kv.announced().borrow().index.min(raft.committed).max(raft.applied)
    }

    /// Starts a member: opens its directory, finds the other members at the first start, and joins the Raft
    /// group. Returns once it runs, possibly before there is a leader.
    ///
    /// # Errors
    /// The directory, a file, a socket or the clock has a problem, or another member rejects this one.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, WallClock::default()).await
    }

    /// Like [`Pd::start`], with another clock.
    pub async fn start_with(config: Config, clock: WallClock) -> Result<Self, StartError> {
        Self::start_reporting(config, clock, &Waiting::default()).await
    }

    /// Like [`Pd::start_with`], but reports in `waiting` what it is waiting for. The future is boxed so that
    /// other crates do not compile it again.
    pub fn start_reporting(
        config: Config,
        clock: WallClock,
        waiting: &Waiting,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Self::assemble(config, clock, waiting).boxed()
    }

    async fn assemble(mut config: Config, clock: WallClock, waiting: &Waiting) -> Result<Self, StartError> {
        let replaced = in_place::prepare(&mut config, waiting).await?;
        let (pd, origin) = Self::assemble_parts(config, replaced.as_ref(), clock, waiting).await?;
        pd.migration.wait_for_cluster(&origin, waiting).await?;
        Ok(pd)
    }

    async fn assemble_parts(
        config: Config,
        replaced: Option<&Replaced>,
        clock: WallClock,
        waiting: &Waiting,
    ) -> Result<(Self, Origin), StartError> {
        if !config.join.is_empty() && DataDir::is_new(&config.data_dir) {
            waiting.set_empty();
            look_before_joining(&config.tls, &config.join, waiting).await?;
        }
        if DataDir::is_new(&config.data_dir) {
            // This comes before the directory is created, so that a failed start leaves no directory behind.
            check_origin(&config, &clock).await?;
        }

        let facts = Facts::of(&config.data_dir);
        let data_dir = Arc::new(open_data_dir(&config).await?);
        let mut startup = Startup::new(&config, &data_dir, waiting);
        startup.prepare(&facts, &clock).await?;
        let (regions, regions_thread) = Regions::start(data_dir.path(), data_dir.space())?;
        let (machine, view) = open_state(&data_dir).await?;
        if let Some(replaced) = replaced.filter(|_| !config.data_dir.join(formats::RESTORED_FILE).exists()) {
            replaced.check_place(&config, &view, waiting).await?;
        }

        let clock = Arc::new(clock);
        let directory =
            Arc::new(MemberDirectory::new(&config, Arc::clone(&data_dir), view.clone(), Arc::clone(&clock)));
        if is_alone(&config, &directory, &machine.mark().conf_state) {
            check_clock(&config, &facts, &view, &clock)?;
        }
        let members = Members::new(Arc::clone(&directory));
        info!(
            name = config.name,
            member_id = members.own().id.0,
            data_dir = %config.data_dir.display(),
            "member starts"
        );
        log_unusual_settings(&config, &directory);

        let RaftParts { peer_runtime, listeners, handshake, peers, runtime } =
            start_raft(&config, &data_dir, &directory).await?;
        let raft = runtime.handle().clone();
        let stop = CancellationToken::new();

        let cluster_service = ClusterService::default();
        let regions_service = RegionsService::default();
        let files = replaced.map(|replaced| Arc::clone(&replaced.files));
        let old_files = OldFilesService { files: files.clone(), view: view.clone() };
        let availability_service = AvailabilityService::default();
        let routes = Routes::new(regions_service.clone().server())
            .add_service(old_files.server())
            .add_service(cluster_service.clone().server())
            .add_service(cluster_service.clone().reads_server())
            .add_service(RecoveryServer::new(cluster_service.clone()))
            .add_service(availability_service.clone().server());
        let known_state = view.clone();
        let known_members = members.clone();
        let listening = listeners.serve(
            peer_runtime.handle(),
            &raft,
            &handshake,
            config.rules.as_ref(),
            (routes, Arc::new(move |request| keep_out::respond(request, &known_state, &known_members))),
        );

        // The fence leaves the cluster without a PD, so it comes after the steps that are likely to fail.
        let taker =
            Taker { config: &config, directory: &directory, regions: &regions, clock: &clock, waiting };
        let (shadow, origin) = match &config.shadow {
            Some(url) => {
                let (shadow, records) = Shadow::start(url, &config, &regions, waiting).await?;
                (Some(Arc::new(shadow)), Origin::TakenOver(Arc::new(records)))
            }
            None => (None, origin(replaced, &view, taker).await?),
        };

        let old_urls = replaced.map(Replaced::old_urls).or(config.adopt.as_ref().map(ToString::to_string));
        let begun = startup.enter(&directory, &runtime, machine).await;
        begun.map_err(|error| match old_urls.filter(|_| matches!(origin, Origin::TakenOver(_))) {
            Some(urls) => StartError::AfterFence(Box::new(error), fence::after_fence(&urls, &config.tls)),
            None => error,
        })?;
        let gone = || StartError::Raft(raft_core::Error::NoGroup(PD_GROUP));
        let status = raft.status(PD_GROUP).ok_or_else(gone)?;
        let lease = raft.lease(PD_GROUP).ok_or_else(gone)?;
        directory.set_status(status.clone());

        let kv = Kv::new(view, raft.clone(), config.quota_bytes());
        let replicated_config = ReplicatedConfig::new(
            kv.clone(),
            Arc::clone(&clock),
            &config.name,
            config.stated.clone(),
            follow_config,
        );

        let timestamps = Arc::clone(&lease);
        let (tso, tso_thread) = tso::start(
            Arc::clone(&clock),
            Box::new(move |term, now| lease_holds(&timestamps, Term(term), now)),
        )?;

        let leadership = Leadership::new(raft.clone(), status, lease, kv.announced(), members.clone());
        let membership = Membership::new(kv.clone(), leadership.clone(), members.clone());
        let migration = Migration::new(kv.clone(), members.clone(), files);

        let availability = Availability::new(membership.clone());
        let other_groups = Arc::new(OtherGroups::new(membership.clone(), config.force_new_cluster));

        availability_service.open(&availability);
        cluster_service.open(membership.clone());
        let cluster_id = {
            let kv = kv.clone();
            move || kv.cluster_id().unwrap_or(0)
        };
        regions_service.open(Arc::clone(&regions), leadership.clone(), members.clone(), cluster_id.clone());

        let mut tasks = JoinSet::new();
        tasks.spawn(replicated_config.clone().follow(stop.clone()));
        let caught_up = Arc::new(SetOnce::new());
        let first_steps =
            note_catch_up(membership.clone(), replicated_config.clone(), Arc::clone(&caught_up));
        tasks.spawn(until(stop.clone(), first_steps));
        let terms = LeaderTerms {
            kv: kv.clone(),
            members: members.clone(),
            leadership: leadership.clone(),
            membership: membership.clone(),
            availability: Arc::clone(&availability),
            other_groups: Arc::clone(&other_groups),
            migration: Arc::clone(&migration),
            tso: tso.clone(),
            clock: Arc::clone(&clock),
            origin: origin.clone(),
            first_controller: config.first_controller().map(Into::into),
            retention: Mutex::default(),
        };
        tasks.spawn(Arc::new(terms).follow(stop.clone()));
        let copy_regions =
            region_sync::follow(Arc::clone(&regions), leadership.clone(), Arc::clone(&directory), cluster_id);
        tasks.spawn(until(stop.clone(), copy_regions));
        tasks.spawn(until(stop.clone(), Arc::clone(&availability).report_seekers()));
        tasks.spawn(until(stop.clone(), Arc::clone(&migration).follow(leadership.clone())));
        tasks.spawn(until(stop.clone(), follow_members(directory, raft.clone())));

        let pd = Self {
            ids: Ids::new(kv.clone()),
            safe_points: SafePoints::new(kv.clone()),
            config: Arc::new(config),
            limits: Limits::new(),
            members,
            membership,
            availability,
            other_groups,
            cluster_service,
            kv,
            replicated_config,
            regions,
            leadership,
            caught_up,
            tso,
            clock,
            raft,
            peers: Arc::downgrade(&peers),
            migration,
            shadow,
            running: Mutex::new(Some(Running {
                stop,
                tasks,
                listening,
                peer_runtime,
                tso: tso_thread,
                runtime,
                regions: regions_thread,
            })),
        };
        Ok((pd, origin))
    }

    /// The cluster ID. 0 until the first leader has chosen it and this member has applied it.
    pub fn cluster_id(&self) -> u64 {
        self.kv.cluster_id().unwrap_or(0)
    }

    /// Stops all threads and tasks. Transfer leadership first.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        async {
            let running = self.running.lock().take();
            if let Some(running) = running {
                running.end(&self.members).await;
            }
        }
        .boxed()
    }
}

impl Running {
    async fn end(self, members: &Members) {
        let Self { stop, mut tasks, mut listening, peer_runtime, tso, runtime, regions } = self;
        stop.cancel();
        // Otherwise a write that waits for disk space would delay the threads.
        members.directory().space().close();
        while tasks.join_next().await.is_some() {}
        listening.shutdown().await;
        // Each of these waits for a thread.
        let stopped = tokio::task::spawn_blocking(move || {
            drop(regions);
            drop(tso);
            runtime.stop();
            drop(peer_runtime);
        });
        if let Err(error) = stopped.await {
            warn!(%error, "a thread did not stop cleanly");
        }
    }
}

/// Binds the peer URLs and starts the Raft runtime, which has no group yet.
async fn start_raft(
    config: &Config,
    data_dir: &DataDir,
    directory: &Arc<MemberDirectory>,
) -> Result<RaftParts, StartError> {
    // Raft messages must not share the queues of the threads that serve clients.
    let peer_runtime =
        SideRuntime::start(Builder::new_multi_thread().worker_threads(1).thread_name("members"))?;
    let binding = peer_runtime.handle().spawn(PeerListeners::bind(config.peer_urls.clone()));
    let listeners = binding.await.map_err(io::Error::other)??;

    let raft_directory = Arc::new(RaftDirectory::new(directory));
    let handshake: Arc<dyn Handshake> = raft_directory.clone();
    let peers = Peers::new(raft_directory, Arc::clone(&handshake), peer_runtime.handle().clone());

    let orphan = Box::new(|envelope: proto::raftcore::Envelope| {
        debug!(group = envelope.group_id, "message for an unknown group dropped");
    });
    let runtime =
        Runtime::start_on(data_dir.space(), RuntimeConfig::pd(data_dir.raft()), peers.clone(), orphan)?;
    peers.attach(runtime.handle().clone());
    Ok(RaftParts { peer_runtime, listeners, handshake, peers, runtime })
}

/// Runs `task` until it ends or `stop` is cancelled.
fn until(stop: CancellationToken, task: impl Future<Output = ()>) -> impl Future<Output = ()> {
    stop.run_until_cancelled_owned(task).map(drop)
}

/// Sets `caught_up` once this member has caught up with a leader, and then compares its file with the group's
/// configuration.
async fn note_catch_up(membership: Membership, config: ReplicatedConfig, caught_up: Arc<SetOnce<()>>) {
    catch_up::wait(membership.leadership(), membership.members(), membership.kv()).await;
    // Only this task sets it.
    let _ = caught_up.set(());
    log_differences(&config).await;
}

/// Keeps the directory of members up to date.
async fn follow_members(directory: Arc<MemberDirectory>, raft: raft_core::Handle) {
    let handshakes = keep_up(Arc::clone(&directory));
    tokio::join!(Arc::clone(&directory).follow_records(raft), directory.follow_losses(), handshakes);
}

/// Probes get their responses meanwhile, because a conversion can take seconds.
async fn open_data_dir(config: &Config) -> Result<DataDir, StartError> {
    let (path, name, encryption) = (config.data_dir.clone(), config.name.clone(), config.encryption.clone());
    if encryption.is_on() {
        info!("the data is encrypted with AES-256-GCM, whichever mode data-encryption-method names");
    }
    let opened = tokio::task::spawn_blocking(move || DataDir::open_with(&path, &name, &encryption));
    Ok(opened.await.map_err(io::Error::other)??)
}

/// Logs settings that are allowed but probably not intended.
fn log_unusual_settings(config: &Config, directory: &MemberDirectory) {
    let Some(agreement) = directory.agreement() else { return };
    if directory.joins() {
        return;
    }
    if !config.join.is_empty() {
        info!("this member already belongs to a group; join only has an effect at the first start");
        return;
    }
    let mut configured: Vec<_> = config.initial_cluster.iter().map(|member| member.name.as_str()).collect();
    configured.sort_unstable();
    if configured != agreement.members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>() {
        info!(
            "initial-cluster differs from the members that the group began with; after the first start, its URLs \
             are only used to look for members while no leader is known"
        );
    }
}

/// True if no other member can hold back this member's clock. The membership decides, if there is one. Flags
/// count only at the first start.
fn is_alone(config: &Config, directory: &MemberDirectory, membership: &ConfState) -> bool {
    let own = directory.own().id;
    if !membership.voters.is_empty() {
        let mut voters = membership.voters.iter().chain(&membership.voters_outgoing);
        return voters.all(|id| *id == own.0);
    }
    match directory.agreement() {
        Some(agreement) => agreement.members.iter().all(|member| member.member_id == own),
        None => config.join.is_empty() && directory.others_configured().next().is_none(),
    }
}

/// Logs the differences between the file and the group's configuration, once the group has one.
async fn log_differences(config: &ReplicatedConfig) {
    config.refreshed().await;
    while config.now().revision == Revision(0) {
        sleep(Duration::from_secs(1)).await;
    }
    config.log_differences();
}

#[cfg(test)]
mod tests {
    use pd_records::config::Flags;

    use super::*;

    #[test]
    fn alone_is_whose_group_has_no_other_voter() {
        let dir = tempfile::tempdir().unwrap();
        let flags = Flags {
            name: Some("a".into()),
            initial_cluster: Some("a=http://127.0.0.1:2380,b=http://127.0.0.1:3380".into()),
            ..Flags::default()
        };
        let config = Config::load(&flags).unwrap();
        let data_dir = Arc::new(DataDir::open(&dir.path().join("data"), &config.name).unwrap());
        let (_machine, view) =
            pd_kv::state::Machine::open(dir.path().join("state"), &Arc::default()).unwrap();
        let directory = MemberDirectory::new(&config, data_dir, view, Arc::default());
        let own = directory.own().id.0;
        let alone = |voters: Vec<u64>, learners: Vec<u64>| {
            is_alone(&config, &directory, &ConfState { voters, learners, ..ConfState::default() })
        };
        assert!(!alone(vec![], vec![]), "at the first start flags count");
        assert!(alone(vec![own], vec![]), "whatever the command still names");
        assert!(alone(vec![own], vec![own ^ 1]), "a learner, which may be dead");
        assert!(!alone(vec![own, own ^ 1], vec![]));
        directory.agree(vec![directory.identity().agreed_member()], true).unwrap();
        assert!(alone(vec![], vec![]), "agreed to begin by itself");
    }

    #[test]
    fn a_full_disk_is_no_damage() {
        let full = io::Error::new(io::ErrorKind::StorageFull, "state in /data: no space left");
        let full = StartError::of_state(full);
        let text = full.to_string();
        assert!(text.starts_with("state in /data: no space left; nothing is damaged: make room"), "{text}");
        assert!(!text.contains("delete") && !full.is_final(), "{text}");
        let damaged = StartError::of_state(io::Error::other("checksum")).to_string();
        assert!(damaged.contains("pd-ctl member delete"), "{damaged}");
    }
}
