//! Carries out the start of a member, which [`pd_decisions::start`] decides.
//!
//! `--initial-cluster` and `--join` can be given together, so that one command line works for ever, with a
//! new, a full or a lost data directory. A member with a new directory then first checks whether a group is
//! running, and begins one only if there is none.

pub(crate) mod catch_up;
pub(crate) mod clock_check;
mod force;
pub(crate) mod joining;
pub(crate) mod origin;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pd_decisions::start::{Begin, Directory, Entry, Flags, Log, Refusal, Stage, Start, Step};
use pd_kv::PD_GROUP;
use pd_kv::data_dir::{AgreedMember, DataDir, DataDirError, FORCED};
use pd_kv::state::{Machine, StateView};
use pd_records::config::{Config, ServerUrl};
use pd_records::tso::WallClock;
use proto::eraftpb::ConfState;
use raft_core::{GroupConfig, Runtime};
use tokio::time::sleep;
use tracing::{info, warn};

use self::clock_check::{Facts, bound_in, check_clock, check_not_behind};
use self::force::Survivor;
use self::joining::{agree_unless_a_group_runs, join};
use crate::directory::calls::{ProbeResult, who_responds};
use crate::directory::discovery::agree;
use crate::directory::member_records::MemberRecords;
use crate::other_group::PREPARING;
use crate::{Member, MemberDirectory, StartError, Waiting, bind};

/// Pause between two looks for other members before a forced recovery.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Startup<'a> {
    config: &'a Config,
    data_dir: &'a Arc<DataDir>,
    waiting: &'a Waiting,
    start: Start,
    survivor: Option<Survivor>,
}

impl<'a> Startup<'a> {
    pub fn new(config: &'a Config, data_dir: &'a Arc<DataDir>, waiting: &'a Waiting) -> Self {
        let flags = Flags {
            force: config.force_new_cluster,
            join: !config.join.is_empty(),
            may_found: config.may_begin(),
        };
        Self { config, data_dir, waiting, start: Start::new(flags), survivor: None }
    }

    /// Takes the steps that come before the state and the peer URLs are opened.
    pub async fn prepare(&mut self, facts: &Facts, clock: &WallClock) -> Result<(), StartError> {
        let (config, data_dir) = (self.config, self.data_dir);
        let marker = data_dir.path().join(FORCED);
        let mut has_own_snapshot = self.has_own_snapshot().await?;
        if has_own_snapshot {
            self.waiting.set(PREPARING, std::iter::empty());
        } else if config.force_new_cluster && marker.exists() && self.stage() != Stage::Forcing {
            warn!(file = %marker.display(), "--force-new-cluster is ignored, because an earlier start had it; to use it again, delete the file");
        }

        loop {
            let (stage, has_other_name) = (self.stage(), data_dir.record().name != config.name);
            let directory =
                Directory { stage, has_own_snapshot, flag_is_used: marker.exists(), has_other_name };
            match self.start.next(&directory) {
                Step::Refuse(refusal) => return Err(self.refusal(refusal)),
                Step::CheckName => self.check_name().await?,
                Step::Rename => {
                    info!(former = data_dir.record().name, name = config.name, "this member has a new name");
                    data_dir.rename(&config.name)?;
                }
                Step::Replay => {
                    let findings = self.survivor().await?.findings();
                    self.start.handle_replay(findings);
                }
                Step::Look { is_first } => {
                    sleep(if is_first { Duration::ZERO } else { LOOK_PAUSE }).await;
                    info!("--force-new-cluster: looking for the other members");
                    let sightings = self.survivor().await?.look(&config.tls).await;
                    self.start.handle_look(&sightings);
                }
                Step::RejectFlag(objection) => {
                    let reason = self.survivor().await?.explain(objection);
                    data_dir.note_force_flag(true)?;
                    let text =
                        format!("{reason}. The flag is now ignored until you delete {}", marker.display());
                    return Err(StartError::Force(text));
                }
                Step::IgnoreFlag => {
                    warn!("--force-new-cluster has no effect, because this member is the only voter");
                    self.take_survivor().await?.close().await?;
                    data_dir.note_force_flag(true)?;
                }
                Step::NoteFlag(is_set) => data_dir.note_force_flag(is_set)?,
                Step::BeginToForce => {
                    let view = &self.survivor().await?.view;
                    check_clock(config, facts, view, clock)?;
                    check_not_behind(config, clock, bound_in(view).unwrap_or(0))?;
                    bind(&config.peer_urls, "peer").await?;
                    data_dir.begin_to_force()?;
                }
                Step::SaveState => {
                    self.take_survivor().await?.save(data_dir).await?;
                    has_own_snapshot = self.has_own_snapshot().await?;
                }
                Step::StartOver => {
                    let texts = |urls: &[ServerUrl]| urls.iter().map(ToString::to_string).collect();
                    data_dir.start_over(
                        texts(&config.advertise_peer_urls),
                        texts(&config.advertise_client_urls),
                    )?;
                    warn!("this member continues alone; add others with an empty --data-dir and --join");
                }
                Step::Open => return Ok(()),
            }
            debug_assert!(stage.may_become(self.stage()));
        }
    }

    /// Starts this member's part of the group. A new member first waits for the agreement of all members, or
    /// until the running group has added it.
    pub async fn enter(
        mut self,
        directory: &MemberDirectory,
        runtime: &Runtime,
        machine: Machine,
    ) -> Result<(), StartError> {
        let (config, data_dir, waiting) = (self.config, self.data_dir, self.waiting);
        let log = match runtime.groups_on_disk().contains(&PD_GROUP) {
            true if runtime.is_log_empty(PD_GROUP)? => Log::Empty,
            true => Log::Written,
            false => Log::Missing,
        };
        if !matches!(log, Log::Written) && !data_dir.path().join(formats::RESTORED_FILE).exists() {
            waiting.set_empty();
        }
        // --join may be outdated, and one of the initial members may already be in a group.
        let mut urls = texts(&config.join);
        urls.extend(directory.others_configured().flat_map(|member| texts(&member.peer_urls)));

        let mut members = directory.agreement().map(|it| it.members).unwrap_or_default();
        let begin = loop {
            let accepted = match self.start.next_entry(self.stage(), log) {
                Entry::Refuse(refusal) => return Err(self.refusal(refusal)),
                Entry::Agree { unless_a_group_runs: false } => Some(agree(directory, waiting).await?),
                Entry::Agree { unless_a_group_runs: true } => {
                    agree_unless_a_group_runs(directory, &urls, waiting).await?
                }
                Entry::BeginToJoin => {
                    data_dir.begin_to_join()?;
                    continue;
                }
                Entry::Join => {
                    let found = join(directory, &urls, waiting).await?;
                    directory.agree(found.clone(), false)?;
                    Some(found)
                }
                Entry::Rejoin => {
                    // --join may name other members by now.
                    let others = members.iter().filter(|member| member.member_id != directory.own().id);
                    Some(
                        join(directory, &others.flat_map(|it| it.client_urls.clone()).collect(), waiting)
                            .await?,
                    )
                }
                Entry::Run(begin) => break begin,
            };
            match accepted {
                Some(found) => {
                    members = found;
                    self.start.handle_acceptance();
                }
                None => {
                    info!("a group is already running: joining it instead of starting a new one");
                    self.start.handle_running_group();
                }
            }
        };
        self.run(begin, members, directory, runtime, machine).await
    }

    async fn run(
        &self,
        begin: Begin,
        members: Vec<AgreedMember>,
        directory: &MemberDirectory,
        runtime: &Runtime,
        machine: Machine,
    ) -> Result<(), StartError> {
        let start = match begin {
            Begin::FromLog => raft_core::Start::Restart,
            Begin::AsLearner => raft_core::Start::Empty,
            Begin::AsFounder => {
                let voters = members.iter().map(|member| member.member_id.0).collect();
                raft_core::Start::Bootstrap(ConfState { voters, ..ConfState::default() })
            }
        };
        let group = GroupConfig::pd(directory.own().id.0);
        runtime.handle().create(PD_GROUP, group, start, Box::new(machine)).await?;
        if let Some(minimum) = self.config.election_interval {
            info!(
                ?minimum,
                "election-interval is set, so this member waits at least that long before it replaces a leader"
            );
            runtime.handle().set_election_timeout(PD_GROUP, minimum);
        }

        // This comes after the log is created. If the start is interrupted in between, the next one finds the
        // log and continues from it.
        if !matches!(self.stage(), Stage::Member { .. }) {
            directory.agree(members, true)?;
            info!("{}", if directory.joins() { "the group was joined" } else { "the group has started" });
        }
        self.data_dir.add_sign_of_a_member();
        Ok(())
    }

    fn stage(&self) -> Stage {
        let record = self.data_dir.record();
        match (record.group.map(|group| group.started), record.joins) {
            _ if self.data_dir.superseded().is_some() => Stage::Superseded,
            _ if record.forcing => Stage::Forcing,
            (None, false) => Stage::Empty,
            (None, true) => Stage::Joining,
            (Some(false), false) => Stage::Agreed,
            (Some(false), true) => Stage::Admitted,
            (Some(true), has_joined) => Stage::Member { has_joined },
        }
    }

    /// Reads the whole file, so the state is never deleted in favour of a damaged one.
    async fn has_own_snapshot(&self) -> Result<bool, StartError> {
        match origin::read_snapshot(self.config).await {
            Ok(found) => Ok(found.is_some_and(|it| it.is_of_survivor)),
            Err(error) if self.stage() == Stage::Forcing => Err(error.into()),
            // It is reported later if the member needs it.
            Err(_) => Ok(false),
        }
    }

    async fn survivor(&mut self) -> Result<&Survivor, StartError> {
        let survivor = self.take_survivor().await?;
        Ok(self.survivor.insert(survivor))
    }

    async fn take_survivor(&mut self) -> Result<Survivor, StartError> {
        self.waiting.set(PREPARING, std::iter::empty());
        match self.survivor.take() {
            Some(survivor) => Ok(survivor),
            None => Survivor::replay(self.data_dir).await,
        }
    }

    async fn check_name(&mut self) -> Result<(), StartError> {
        let (_, view) = open_state(self.data_dir).await?;
        let id = self.data_dir.record().member_id;
        let (own, others): (Vec<_>, Vec<_>) =
            recorded_members(self.data_dir, &view).partition(|it| it.id == id);

        let urls = own.iter().flat_map(|it| &it.peer_urls);
        let found = join_all(Vec::from_iter(urls.map(|url| who_responds(&self.config.tls, url)))).await;
        let still_runs =
            found.iter().any(|it| matches!(it, ProbeResult::Member { id: there, .. } if *there == id));
        self.start.handle_name(others.iter().any(|it| it.name == self.config.name), still_runs);
        Ok(())
    }

    fn refusal(&self, refusal: Refusal) -> StartError {
        let (path, name) = (self.data_dir.path().to_path_buf(), self.data_dir.record().name);
        let other_name = |reason| DataDirError::OtherName {
            path: path.clone(),
            owner: name.clone(),
            asked: self.config.name.clone(),
            reason,
        };
        StartError::DataDir(match refusal {
            Refusal::Interrupted => return StartError::Interrupted(path),
            Refusal::Superseded => self
                .data_dir
                .superseded()
                .unwrap_or(DataDirError::Superseded { path, reason: "its group was replaced".into() }),
            Refusal::RenamedEarly => other_name("it is still on its way into a group"),
            Refusal::NameTaken => other_name("another member has that name"),
            Refusal::Copy => other_name("it still runs, so this directory is a copy"),
            Refusal::HalfJoined => DataDirError::HalfJoined { path, name },
            Refusal::LogLost => DataDirError::LogLost { path: self.data_dir.raft(), name },
        })
    }
}

fn recorded_members(data_dir: &DataDir, view: &StateView) -> impl Iterator<Item = Member> {
    let agreed = data_dir.record().group.map(|group| group.members).unwrap_or_default();
    MemberRecords::read(view).with_agreed(agreed).members.into_values().map(|it| it.member)
}

/// This can take long: it waits for space on a full disk, and converts a state of format 1.
pub(crate) async fn open_state(data_dir: &DataDir) -> Result<(Machine, StateView), StartError> {
    let (state, space) = (data_dir.state(), data_dir.space().clone());
    let opened = tokio::task::spawn_blocking(move || Machine::open(state, &space)).await;
    opened.map_err(std::io::Error::other)?.map_err(StartError::of_state)
}

pub fn texts(urls: &[ServerUrl]) -> BTreeSet<String> {
    urls.iter().map(ToString::to_string).collect()
}
