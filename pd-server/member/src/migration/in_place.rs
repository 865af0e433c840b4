//! Starts a member in the place of one of tikv/pd, with its name, URLs, flags and data directory.
//!
//! The old data stays as it is, and this member keeps its own in a subdirectory that is named after the
//! [`Permit`]. The first replaced member adopts the cluster from the other old members, and later ones join
//! it. Which of the two a member does follows from the state of both groups, so an interrupted start is
//! continued by the next one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::{Holder, OldGroup, Permit, RETURNED};
use pd_kv::data_dir::{self, DataDir};
use pd_kv::keys::{self, Keys};
use pd_kv::state::StateView;
use pd_records::config::{Config, InitialMember, ServerUrl};
use prost::Message;
use proto::pdpb::Member;
use tls::{Tls, without_scheme};
use tokio::time::sleep;
use tracing::{info, warn};

use super::Switch;
use super::fence::{Taker, adopt, check_group};
use super::inheritance::{Inheritance, is_copied};
use super::old_files::{self, FilesState, OldFiles};
use crate::directory::calls::ask_for_members;
use crate::{MemberId, StartError, Waiting};

/// Start of the name of a member's subdirectory. The time of the permit follows.
const SUBDIRECTORY: &str = "switch-";
/// Pause between two rounds of requests to the other members.
const ASK_PAUSE: Duration = Duration::from_millis(200);
const WAITS_FOR: &str =
    "this member needs the one that was replaced first, or else a majority of the members running tikv/pd";
/// Without this, `adopt --abandon` and a member that has set the fence would send the operator to each other
/// for ever.
const HAS_NOT_SERVED: &str = "this member has never served, and needs a majority of the members running tikv/pd. To switch back, \
    start tikv/pd here and run `pd-ctl adopt --abandon URL`, with --accept-loss if that names this member";
pub(super) const ALLOW_AGAIN: &str =
    "start tikv/pd on it again, and run `pd-ctl adopt --allow URL` for another switch";

/// A member of tikv/pd that this one replaces.
pub(crate) struct Replaced {
    pub files: Arc<OldFiles>,
    /// The permit in the old files, if they were read.
    permit: Option<Permit>,
    name: String,
}

/// Where the cluster is.
enum Found {
    /// This member can adopt it from the old member at this URL.
    Old(ServerUrl),
    /// The new group has it, and runs at these peer URLs.
    New(Vec<ServerUrl>),
}

/// Adapts the configuration of a member whose data directory belongs to tikv/pd, or once did. Before its
/// first start, this waits until it knows whether to adopt the cluster or to join, and changes nothing on
/// disk.
pub(crate) async fn prepare(config: &mut Config, waiting: &Waiting) -> Result<Option<Replaced>, StartError> {
    let path = config.data_dir.clone();
    // A member that has waited in vain on an emptied directory may have left a record without a group.
    let is_leftover =
        data_dir::record_in(&path).is_some_and(|record| record.group.is_none() && !record.joins);
    if !(DataDir::is_new(&path) || is_leftover && etcd_files::exists(&path)) {
        return Ok(None);
    }
    let failed = |error: io::Error| StartError::InPlace { path: path.clone(), reason: error.to_string() };
    let read = tokio::task::spawn_blocking({
        let path = path.clone();
        move || find_switch(&path)
    });
    let Some((given_ms, permit, state)) = read.await.map_err(io::Error::other)?.map_err(failed)? else {
        return Ok(None);
    };
    // The flags describe the old group.
    config.initial_cluster =
        vec![InitialMember { name: config.name.clone(), peer_urls: config.advertise_peer_urls.clone() }];
    (config.data_dir, config.join) = (subdirectory(&path, given_ms), Vec::new());
    let replaced =
        Replaced { files: OldFiles::new(path, given_ms, state), permit, name: config.name.clone() };
    let record = data_dir::record_in(&config.data_dir);
    if let Some(permit) = replaced.permit.as_ref().filter(|_| !has_group(&config.data_dir)) {
        replaced.check_flags(permit, config)?;
        etcd_files::check_writable(&replaced.files.path)
            .map_err(|error| replaced.failed(error.to_string()))?;
        let own = record.as_ref().map(|record| record.member_id);
        let what =
            if record.as_ref().is_some_and(|record| !record.joins) { HAS_NOT_SERVED } else { WAITS_FOR };
        match replaced.find(permit, &config.tls, own, what, waiting).await? {
            Found::New(urls) => config.join = urls,
            // The group that it tried to join has gone without adding it.
            Found::Old(_) if record.is_some_and(|record| record.joins) => {
                std::fs::remove_dir_all(&config.data_dir)?;
            }
            Found::Old(_) => {}
        }
    }
    Ok(Some(replaced))
}

fn subdirectory(path: &Path, given_ms: u64) -> PathBuf {
    path.join(format!("{SUBDIRECTORY}{given_ms}"))
}

fn has_group(subdirectory: &Path) -> bool {
    data_dir::record_in(subdirectory).is_some_and(|record| record.group.is_some())
}

/// The switch to which a directory belongs: the time of its permit, the permit if the old files were read,
/// and what they say.
fn find_switch(path: &Path) -> io::Result<Option<(u64, Option<Permit>, FilesState)>> {
    let is_used = |given_ms: &u64| has_group(&subdirectory(path, *given_ms));
    // tikv/pd cannot have run on a sealed directory.
    if let Some(given_ms) = old_files::sealed_for(path).filter(is_used) {
        return Ok(Some((given_ms, None, FilesState::default())));
    }
    // A directory that cannot be read is reported when it is opened.
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let times =
        entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix(SUBDIRECTORY)?.parse().ok());
    let newest = times.max().filter(is_used);
    if !etcd_files::exists(path) {
        return Ok(newest.map(|newest| (newest, None, FilesState::default())));
    }
    let (contents, log) = match etcd_files::read(path, is_copied) {
        // A member that is in the new group already must not fail over the log of the old one.
        Err(_) if newest.is_some() => (etcd_files::read_database(path, is_copied)?.0, None),
        read => read?,
    };
    let (cluster_id, permit) = permit_in(&contents);
    let keys = Keys::new(cluster_id);
    let returned = contents.records.get([&keys.root(), RETURNED.as_bytes()].concat().as_slice());
    match (permit, newest, returned) {
        (Some(permit), ..) => {
            let summary = log.map(|log| old_files::summary(cluster_id, &contents, log));
            Ok(Some((permit.given_ms, Some(permit), FilesState { summary, ..FilesState::default() })))
        }
        (None, None, _) => Ok(None),
        // tikv/pd has not served since the hand-back, and other members may still have to learn of it.
        (None, Some(newest), Some(returned)) if returned.mod_revision == contents.revision => {
            Ok(Some((newest, None, FilesState { is_returned: true, ..FilesState::default() })))
        }
        (None, Some(newest), _) => Err(io::Error::other(format!(
            "it has no permit. If tikv/pd has the cluster, stop all members that run this program, {ALLOW_AGAIN}. If tikv/pd was \
             only started here by mistake, move its directory `member` away, and this member continues from {}",
            subdirectory(path, newest).display()
        ))),
    }
}

/// The cluster ID and the permit in the old files.
fn permit_in(contents: &etcd_files::Contents) -> (u64, Option<Permit>) {
    let id = contents.records.get(keys::CLUSTER_ID).and_then(|record| keys::decode_be(&record.value).ok());
    let record = contents.records.get(&Keys::new(id.unwrap_or(0)).switch_permit());
    (id.unwrap_or(0), record.and_then(|record| Permit::decode(record.value.clone()).ok()))
}

impl Replaced {
    /// Stops the old group and reads its records, as `--adopt` does.
    pub(crate) async fn adopt(&self, taker: Taker<'_>) -> Result<Inheritance, StartError> {
        let permit = self.permit.as_ref().ok_or_else(|| self.failed("its Raft log has no cluster"))?;
        let url = match self.look(permit, taker.directory.tls(), Some(taker.directory.own().id)).await? {
            Ok(Found::Old(url)) => url,
            Ok(Found::New(_)) => {
                return Err(self.failed("another member has taken the cluster over; start this one again"));
            }
            Err(reasons) => {
                return Err(self.failed(format!(
                    "this member must read the cluster from a majority of the old group, so the other members must run tikv/pd: {}",
                    reasons.join("; ")
                )));
            }
        };
        adopt(&url, Some(permit), taker).await.map_err(|error| match error {
            StartError::Adopt { reason, .. } => self.failed(reason),
            error => error,
        })
    }

    /// The client URLs of the other old members.
    pub(crate) fn old_urls(&self) -> String {
        let others = self.permit.iter().flat_map(|permit| self.others(permit));
        others.filter_map(|member| member.client_urls.first().cloned()).collect::<Vec<_>>().join(",")
    }

    /// Makes sure that this process has taken the place of the old member, and does not run on a copy of its
    /// directory. Once all members are replaced, it is an ordinary member, whose URLs may change.
    pub(crate) async fn check_place(
        &self,
        config: &Config,
        view: &StateView,
        waiting: &Waiting,
    ) -> Result<(), StartError> {
        let permit = match view.cluster_id() {
            Some(_) => Switch::read(view).ok().and_then(|switch| switch.open_permit().cloned()),
            // In a copy of a running member, the state may lack all that the log has.
            None => self
                .permit
                .clone()
                .or_else(|| permit_in(&etcd_files::read(&self.files.path, is_copied).ok()?.0).1),
        };
        let Some(permit) = permit else { return Ok(()) };
        let url = self.check_flags(&permit, config)?;
        // Each response of this process contains the text of what it waits for.
        let what = format!("waiting until {url} leads to this process (start {:08x})", rand::random::<u32>());
        waiting.set(&what, std::iter::empty());
        loop {
            match OldGroup::connect_with_tls(&url, config.tls.clone()).await {
                Ok(_) => {
                    return Err(self.failed(format!(
                        "another PD still runs at {url}, so this is a copy of its directory"
                    )));
                }
                Err(error) if error.to_string().contains(&what) => return Ok(()),
                Err(_) => sleep(ASK_PAUSE).await,
            }
        }
    }

    /// Returns a client URL that this member has in common with the old member of its name.
    fn check_flags(&self, permit: &Permit, config: &Config) -> Result<String, StartError> {
        let Some(old) = permit.members.iter().find(|member| member.name == self.name) else {
            let names: Vec<&str> = permit.members.iter().map(|member| member.name.as_str()).collect();
            return Err(self.failed(format!(
                "--name {} is not one of the members {}. Start it with the flags of the member that it replaces. If that was \
                 added later, {ALLOW_AGAIN}",
                self.name,
                names.join(", ")
            )));
        };
        let common = |flag: &str, own: &[ServerUrl], old_urls: &[String]| {
            let is_old = |url: &String| {
                old_urls.iter().any(|old| without_scheme(old).eq_ignore_ascii_case(without_scheme(url)))
            };
            own.iter().map(ToString::to_string).find(is_old).ok_or_else(|| {
                self.failed(format!(
                    "member {} has the {flag} {}; keep them until the switch is finished. If it is, start once with them and stop with \
                     SIGTERM, or replace this member",
                    old.name,
                    old_urls.join(",")
                ))
            })
        };
        common("--advertise-peer-urls", &config.advertise_peer_urls, &old.peer_urls)?;
        common("--advertise-client-urls", &config.advertise_client_urls, &old.client_urls)
    }

    fn others<'a>(&self, permit: &'a Permit) -> impl Iterator<Item = &'a Member> {
        permit.members.iter().filter(|member| member.name != self.name)
    }

    /// Waits until it is clear where the cluster is.
    async fn find(
        &self,
        permit: &Permit,
        tls: &Tls,
        own: Option<MemberId>,
        what: &str,
        waiting: &Waiting,
    ) -> Result<Found, StartError> {
        let mut logged = Vec::new();
        loop {
            match self.look(permit, tls, own).await? {
                Ok(found) => return Ok(found),
                Err(reasons) => {
                    waiting.set(what, reasons.iter().cloned());
                    if reasons != logged {
                        warn!(reasons = reasons.join("; "), "{what}");
                        logged = reasons;
                    }
                }
            }
            sleep(ASK_PAUSE).await;
        }
    }

    /// Asks the other members once. The inner error says why each of them was of no use.
    async fn look(
        &self,
        permit: &Permit,
        tls: &Tls,
        own: Option<MemberId>,
    ) -> Result<Result<Found, Vec<String>>, StartError> {
        if let Some(found) = new_group(permit, tls, self.others(permit)).await {
            return Ok(Ok(found));
        }
        let mut reasons = Vec::new();
        let asked =
            self.others(permit).filter_map(|member| ServerUrl::parse(member.client_urls.first()?).ok());
        for url in asked {
            let (old, holder, current) = match ask_old(&url, tls).await {
                Ok(state) => state,
                Err(error) => {
                    reasons.push(Waiting::quote(&error.to_string()));
                    continue;
                }
            };
            if current.is_none_or(|it| (it.cluster_id, it.given_ms) != (permit.cluster_id, permit.given_ms)) {
                return Err(self.failed(format!("its permit is outdated; {ALLOW_AGAIN}")));
            }
            match holder {
                Holder::Elected => match check_group(&old, tls).await {
                    Ok(()) => return Ok(Ok(Found::Old(url))),
                    // The old group may be electing a leader, because the replaced member was the last one.
                    Err(reason) => reasons.push(reason),
                },
                Holder::NewGroup(first) if own == Some(MemberId(first.member_id)) => {
                    return Ok(Ok(Found::Old(url)));
                }
                Holder::NewGroup(first) => match new_group(permit, tls, [&first].into_iter()).await {
                    Some(found) => return Ok(Ok(found)),
                    None => reasons.push(format!(
                        "member {} has begun the switch, but does not serve; start this program on its data directory, or run \
                         `pd-ctl adopt --abandon {url}`",
                        first.name
                    )),
                },
            }
            break;
        }
        Ok(Err(reasons))
    }

    fn failed(&self, reason: impl Into<String>) -> StartError {
        StartError::InPlace { path: self.files.path.clone(), reason: reason.into() }
    }
}

/// Finds the new group among these members. The etcd of tikv/pd lists its members too, but under an ID of its
/// own.
async fn new_group<'a>(
    permit: &Permit,
    tls: &Tls,
    members: impl Iterator<Item = &'a Member>,
) -> Option<Found> {
    let asked = members.flat_map(|member| &member.peer_urls).map(async |url| {
        let (cluster_id, _) = ask_for_members(tls, url).await.ok()?;
        ServerUrl::parse(url).ok().filter(|_| cluster_id == permit.cluster_id)
    });
    let urls: Vec<ServerUrl> = join_all(asked).await.into_iter().flatten().collect();
    let first = urls.first()?;
    info!(url = %first, "the switch from tikv/pd has begun, so this member joins the new group");
    Some(Found::New(urls))
}

async fn ask_old(url: &ServerUrl, tls: &Tls) -> pd_client::Result<(OldGroup, Holder, Option<Permit>)> {
    let old = OldGroup::connect_with_tls(&url.to_string(), tls.clone()).await?;
    // This fails for a member of this group, or of another one that has stopped.
    old.fence_revision().await?;
    let (holder, permit) = (old.holder().await?, old.permit().await?);
    Ok((old, holder, permit))
}
