//! How a member gets into its group. It begins a new group with the others of `initial-cluster`, joins a
//! running one, or continues from its data directory.
//!
//! `--initial-cluster` and `--join` can be given together, so that one command line works for ever, with a
//! new, a full or a lost data directory. A member with a new directory then first checks whether a group is
//! running, and begins one only if there is none. This never creates a second group. A group begins only
//! after all members of `initial-cluster` have saved their agreement. So a running group has never agreed
//! with a directory that has no agreement, and each of its members rejects such a directory.

pub(crate) mod catch_up;
pub(crate) mod clock_check;
pub(crate) mod force;
pub(crate) mod joining;

use std::collections::BTreeSet;

use pd_kv::PD_GROUP;
use pd_kv::data_dir::{AgreedMember, DataDir, DataDirError};
use pd_kv::state::{Machine, StateView};
use pd_records::config::{Config, ServerUrl};
use proto::eraftpb::ConfState;
use raft_core::{GroupConfig, Runtime, Start};
use tracing::info;

use self::joining::{join, runs, until_runs};
use crate::directory::discovery::agree;
use crate::directory::member_directory::MemberDirectory;
use crate::{StartError, Waiting};

/// Starts this member's part of the group. A new member first waits for the agreement of all members, or
/// until the running group has added it. Others continue from disk.
///
/// # Errors
/// The data directory or the Raft log cannot be used, or other members reject this one.
pub async fn begin(
    config: &Config,
    directory: &MemberDirectory,
    data_dir: &DataDir,
    runtime: &Runtime,
    machine: Machine,
    waiting: &Waiting,
) -> Result<(), StartError> {
    let agreement = directory.agreement();
    let started = agreement.as_ref().is_some_and(|agreement| agreement.started);
    let on_disk = runtime.groups_on_disk().contains(&PD_GROUP);
    let name = || directory.own().name.clone();
    if started && !on_disk {
        return Err(DataDirError::LogLost { path: data_dir.raft(), name: name() }.into());
    }
    let members = match agreement {
        None if !config.join.is_empty() => first_start(config, directory, data_dir, waiting).await?,
        None if directory.joins() => {
            return Err(DataDirError::HalfJoined { path: data_dir.path().to_path_buf(), name: name() }.into());
        }
        // The group has added this member, but its log is empty. Either it has received nothing yet, or it
        // has lost its log and with it its votes. The leader knows which, and rejects a member that lost them
        // before it can do harm (rule 3).
        Some(agreement) if directory.joins() && runtime.is_log_empty(PD_GROUP)? => {
            // Ask only the members of the group that added this one, because --join may name others by now.
            let others =
                agreement.members.into_iter().filter(|member| member.member_id != directory.own().id);
            let known = others.flat_map(|member| member.client_urls).collect();
            join(directory, &known, waiting).await?
        }
        Some(agreement) if directory.joins() => agreement.members,
        Some(_) | None => agree(directory, started, waiting).await?,
    };
    let start = if on_disk {
        Start::Restart
    } else if directory.joins() {
        Start::Empty
    } else {
        let voters = members.iter().map(|member| member.member_id.0).collect();
        Start::Bootstrap(ConfState { voters, ..ConfState::default() })
    };
    let group = GroupConfig::pd(directory.own().id.0);
    runtime.handle().create(PD_GROUP, group, start, Box::new(machine)).await?;
    if let Some(minimum) = config.election_interval {
        info!(
            ?minimum,
            "election-interval is set, so this member waits at least that long before it replaces a leader"
        );
        runtime.handle().set_election_timeout(PD_GROUP, minimum);
    }
    if !started {
        // This comes after the log is created. If the start is interrupted in between, the next one finds the
        // log and continues from it.
        directory.agree(members, true)?;
        info!("{}", if directory.joins() { "the group was joined" } else { "the group has started" });
    }
    data_dir.add_sign_of_a_member();
    Ok(())
}

/// The first start of a member with --join. It joins the running group, or begins one with the others if none
/// is running.
async fn first_start(
    config: &Config,
    directory: &MemberDirectory,
    data_dir: &DataDir,
    waiting: &Waiting,
) -> Result<Vec<AgreedMember>, StartError> {
    let mut urls = texts(&config.join);
    // --join may be outdated, and one of the initial members may already be in a group.
    urls.extend(directory.others_configured().flat_map(|member| texts(&member.peer_urls)));
    // A directory that has started to join must never begin a group, because the group may have added it
    // already.
    if config.may_begin() && !directory.joins() {
        if let Some(members) = begin_unless_one_runs(directory, &urls, waiting).await? {
            return Ok(members);
        }
        info!("a group is already running: joining it instead of starting a new one");
    }
    data_dir.begin_to_join()?;
    let members = join(directory, &urls, waiting).await?;
    directory.agree(members.clone(), false)?;
    Ok(members)
}

/// Returns the members of a new group after all have agreed, or `None` if a group is already running.
async fn begin_unless_one_runs(
    directory: &MemberDirectory,
    urls: &BTreeSet<String>,
    waiting: &Waiting,
) -> Result<Option<Vec<AgreedMember>>, StartError> {
    if runs(directory.tls(), urls).await? {
        return Ok(None);
    }
    let agreed = tokio::select! {
        agreed = agree(directory, false, waiting) => agreed.map_err(StartError::from),
        found = until_runs(directory, urls) => return found.map(|()| None),
    };
    match agreed {
        Ok(members) => Ok(Some(members)),
        // The refusal came from a member of a running group that was too busy to serve the first question.
        Err(StartError::Refused(_))
            if directory.agreement().is_none() && runs(directory.tls(), urls).await? =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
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
