//! Where the first leader of a new group gets its cluster: from a snapshot, from tikv/pd, or from nowhere.

use std::io;
use std::path::Path;
use std::sync::Arc;

use formats::RESTORED_FILE;
use pd_kv::restore::RestoredSnapshot;
use pd_kv::state::StateView;
use pd_records::address;
use pd_records::config::Config;
use pd_records::tso::WallClock;
use tls::Tls;

use super::clock_check::check_not_behind;
use crate::directory::calls::leader;
use crate::directory::member_records::parse_member;
use crate::migration::encryption;
use crate::migration::fence::{self, Taker};
use crate::migration::in_place::Replaced;
use crate::migration::inheritance::{Inheritance, Origin};
use crate::{Member, StartError};

/// Checks that a new directory can get the cluster that the command line asks for.
pub(crate) async fn check_origin(config: &Config, clock: &WallClock) -> Result<(), StartError> {
    // Without this, a mistyped directory would become a new, empty cluster.
    if config.force_new_cluster && config.join.is_empty() && !config.data_dir.join(RESTORED_FILE).exists() {
        let path = config.data_dir.display();
        return Err(StartError::Force(format!("{path} has no member that could continue; check --data-dir")));
    }
    if let Some(snapshot) = restored(config, clock).await? {
        check_restore(config, &snapshot).await?;
    }
    if let Some(url) = &config.adopt {
        fence::check(url, &config.tls).await?;
    }
    match &config.take_over {
        Some(path) => read_data_dir(path, config).await.map(drop),
        None => Ok(()),
    }
}

/// Takes the cluster of tikv/pd over, if the command line asks for it and the group has no cluster yet. An
/// earlier start may have been interrupted.
pub(crate) async fn origin(
    replaced: Option<&Replaced>,
    view: &StateView,
    taker: Taker<'_>,
) -> Result<Origin, StartError> {
    let Taker { config, directory, clock, .. } = taker;
    // After a power cut, the log can have a cluster that the state lacks.
    let has_begun = directory.agreement().is_some_and(|agreement| agreement.started);
    if view.cluster_id().is_some() {
        RestoredSnapshot::remove_from(&config.data_dir);
        return Ok(Origin::Own);
    }
    if let Some(mut snapshot) = restored(config, clock).await? {
        note_rehearsal(&config.tls, &mut snapshot).await;
        return Ok(Origin::Snapshot(Arc::new(snapshot)));
    }
    let first = replaced.filter(|_| config.join.is_empty() && !directory.joins());
    let read = match (first, &config.adopt, &config.take_over) {
        (Some(replaced), ..) => replaced.adopt(taker).await,
        (None, Some(url), _) => fence::adopt(url, None, taker).await,
        (None, None, Some(path)) => read_data_dir(path, config).await,
        (None, None, None) => return Ok(Origin::Own),
    };
    match read {
        Ok(inheritance) => Ok(Origin::TakenOver(Arc::new(inheritance))),
        Err(error) if has_begun => Ok(Origin::Unreadable(error.to_string())),
        Err(error) => Err(error),
    }
}

async fn read_data_dir(path: &Path, config: &Config) -> Result<Inheritance, StartError> {
    let path = path.to_path_buf();
    let read = tokio::task::spawn_blocking({
        let path = path.clone();
        move || Inheritance::read(&path)
    });
    let checked = read.await.map_err(io::Error::other)?.and_then(|it| encryption::check_files(it, config));
    checked.map_err(|error| StartError::Takeover { path, error })
}

/// The snapshot with which the first leader starts, if there is one in the data directory.
async fn restored(config: &Config, clock: &WallClock) -> Result<Option<RestoredSnapshot>, StartError> {
    let Some(found) = read_snapshot(config).await? else { return Ok(None) };
    if !found.is_of_survivor && (config.initial_cluster.len() > 1 || !config.join.is_empty()) {
        let reason = format!(
            "{}: a group is restored by one member; start it without join and with only itself in \
             initial-cluster, then let the others join it",
            found.path().display()
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, reason).into());
    }
    check_not_behind(config, clock, found.bound_ns)?;
    Ok(Some(found))
}

pub(super) async fn read_snapshot(config: &Config) -> io::Result<Option<RestoredSnapshot>> {
    let (path, encryption) = (config.data_dir.clone(), config.encryption.clone());
    tokio::task::spawn_blocking(move || RestoredSnapshot::find(&path, &encryption)).await?
}

/// Rejects a restore at the URL of a member whose group still serves.
async fn check_restore(config: &Config, snapshot: &RestoredSnapshot) -> Result<(), StartError> {
    let members = members_in(snapshot);
    let is_own = |url: &&String| {
        let mut own = config.advertise_peer_urls.iter().chain(&config.peer_urls);
        own.any(|own| address::is_same(&own.to_string(), url))
    };
    let Some(url) = members.iter().flat_map(|it| &it.peer_urls).find(is_own) else { return Ok(()) };
    match leader(&config.tls, &members, snapshot.cluster_id).await {
        Some(leader) => Err(StartError::GroupStillServes { leader, url: url.clone() }),
        None => Ok(()),
    }
}

/// Keeps the restored group from stopping one that still serves. Its URL may be another name for that of a
/// member, or belong to one that has joined since the snapshot.
async fn note_rehearsal(tls: &Tls, snapshot: &mut RestoredSnapshot) {
    if !snapshot.is_of_survivor && leader(tls, &members_in(snapshot), snapshot.cluster_id).await.is_some() {
        snapshot.mark_rehearsal();
    }
}

fn members_in(snapshot: &RestoredSnapshot) -> Vec<Member> {
    snapshot.members.iter().filter_map(|it| parse_member(it)).collect()
}
