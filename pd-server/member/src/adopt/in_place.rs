//! Starts a member in the place of one of tikv/pd, with its name, URLs, flags and data directory.
//!
//! The old data stays as it is, and this member keeps its own in a subdirectory that is named after the [`Permit`]. The first
//! replaced member adopts the cluster from the other old members, and later ones join it. Which of the two a member does
//! follows from the state of both groups, so an interrupted start is continued by the next one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::{Holder, OldGroup, Permit};
use pd_kv::data_dir::{self, DataDir};
use pd_kv::keys::{self, Keys};
use pd_kv::takeover::{Inheritance, is_of_tikv_pd, read_permit};
use pd_records::config::{Config, InitialMember, ServerUrl};
use prost::Message;
use proto::pdpb::Member;
use tls::Tls;
use tokio::time::sleep;
use tracing::{info, warn};

use super::{adopt, check_group};
use crate::region_sync::Regions;
use crate::service::ask_for_members;
use crate::{MemberDirectory, MemberId, StartError, Waiting};

/// Start of the name of a member's subdirectory. The time of the permit follows.
const SUBDIRECTORY: &str = "switch-";
/// Pause between two rounds of requests to the other members.
const ASK_PAUSE: Duration = Duration::from_millis(200);
const ALLOW_AGAIN: &str = "start tikv/pd on it again, and run `pd-ctl adopt --allow URL` for another switch";

/// A member of tikv/pd that this one replaces.
pub(crate) struct Replaced {
    /// The data directory of the old member.
    path: PathBuf,
    /// Its members are the other ones.
    permit: Permit,
}

/// Where the cluster is.
enum Found {
    /// This member can adopt it from the old member at this URL.
    Old(ServerUrl, OldGroup),
    /// The new group has it, and runs at these peer URLs.
    New(Vec<ServerUrl>),
}

/// Adapts the configuration of a member whose data directory belongs to tikv/pd, or once did. Before its first start, this waits
/// until it knows whether to adopt the cluster or to join, and changes nothing on disk.
pub(crate) async fn prepare(config: &mut Config, waiting: &Waiting) -> Result<Option<Replaced>, StartError> {
    let path = config.data_dir.clone();
    if !DataDir::is_new(&path) {
        return Ok(None);
    }
    let failed = |error: io::Error| StartError::InPlace { path: path.clone(), reason: error.to_string() };
    let read = tokio::task::spawn_blocking({
        let path = path.clone();
        move || find_subdirectory(&path)
    });
    let Some((subdirectory, permit)) = read.await.map_err(io::Error::other)?.map_err(failed)? else {
        return Ok(None);
    };
    // The flags describe the old group.
    config.initial_cluster =
        vec![InitialMember { name: config.name.clone(), peer_urls: config.advertise_peer_urls.clone() }];
    (config.data_dir, config.join) = (subdirectory, Vec::new());
    let Some(mut permit) = permit else { return Ok(None) };
    permit.members.retain(|member| member.name != config.name);
    let replaced = Replaced { path, permit };
    let record = data_dir::record_in(&config.data_dir);
    if record.as_ref().is_none_or(|record| record.group.is_none()) {
        let own = record.map(|record| record.member_id);
        if let Found::New(urls) = replaced.find(&config.tls, own, waiting).await? {
            config.join = urls;
        }
    }
    Ok(Some(replaced))
}

/// This member's subdirectory, and the permit unless the old data was deleted.
fn find_subdirectory(path: &Path) -> io::Result<Option<(PathBuf, Option<Permit>)>> {
    let named = |given_ms: u64| path.join(format!("{SUBDIRECTORY}{given_ms}"));
    // A directory that cannot be read is reported when it is opened.
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let times =
        entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix(SUBDIRECTORY)?.parse().ok());
    let newest = times.max().map(named).filter(|newest| !DataDir::is_new(newest));
    if !is_of_tikv_pd(path) {
        return Ok(newest.map(|newest| (newest, None)));
    }
    match (read_permit(path)?, newest) {
        (Some(permit), _) => Ok(Some((named(permit.given_ms), Some(permit)))),
        (None, None) => Ok(None),
        (None, Some(newest)) => Err(io::Error::other(format!(
            "it has no permit. If tikv/pd has the cluster, {ALLOW_AGAIN}. If tikv/pd was only started here by mistake, move its \
             directory `member` away, and this member continues from {}",
            newest.display()
        ))),
    }
}

impl Replaced {
    /// Stops the old group and reads its records, as `--adopt` does.
    pub(crate) async fn adopt(
        &self,
        directory: &MemberDirectory,
        regions: &Arc<Regions>,
        waiting: &Waiting,
    ) -> Result<Inheritance, StartError> {
        let found = self.look(directory.tls(), Some(directory.own().id)).await?;
        let (url, old) = match found {
            Ok(Found::Old(url, old)) => (url, old),
            Ok(Found::New(_)) => {
                return Err(self.failed("another member has taken the cluster over; start this one again"));
            }
            Err(reasons) => return Err(self.failed(reasons.join("; "))),
        };
        let in_place = |error| match error {
            StartError::Adopt { reason, .. } => self.failed(reason),
            error => error,
        };
        let mut inheritance = adopt(&url, directory, regions, waiting).await.map_err(in_place)?;
        // Members may have changed since the permit was given.
        let permit = Permit { members: old.members().to_vec(), ..self.permit.clone() };
        let keys = Keys::new(inheritance.cluster_id);
        inheritance.records.insert(keys.switch_permit(), permit.encode_to_vec().into());
        inheritance.records.insert(keys.old_etcd(), keys::encode_decimal(inheritance.fenced.0));
        Ok(inheritance)
    }

    /// Fails if somebody has removed the fence of an old group that still has its quorum, or has given it the cluster back.
    pub(crate) async fn check_fence(&self, tls: &Tls) -> Result<(), StartError> {
        let old =
            self.permit.members.iter().filter_map(|member| OldGroup::at(member, self.permit.cluster_id, tls));
        let holders = join_all(old.map(async |old| old.holder().await)).await;
        match holders.iter().any(|holder| matches!(holder, Ok(Holder::Elected))) {
            true => Err(self.failed(format!("its group leads the cluster again; {ALLOW_AGAIN}"))),
            false => Ok(()),
        }
    }

    /// Waits until it is clear where the cluster is.
    async fn find(&self, tls: &Tls, own: Option<MemberId>, waiting: &Waiting) -> Result<Found, StartError> {
        const WHAT: &str =
            "replacing a member of tikv/pd, which needs a majority of the old members, or a replaced one";
        let mut logged = Vec::new();
        loop {
            match self.look(tls, own).await? {
                Ok(found) => return Ok(found),
                Err(reasons) => {
                    waiting.set(WHAT, reasons.iter().cloned());
                    if reasons != logged {
                        warn!(reasons = reasons.join("; "), "{WHAT}");
                        logged = reasons;
                    }
                }
            }
            sleep(ASK_PAUSE).await;
        }
    }

    /// Asks the other members once. The inner error says why each of them was of no use.
    async fn look(&self, tls: &Tls, own: Option<MemberId>) -> Result<Result<Found, Vec<String>>, StartError> {
        let members = &self.permit.members;
        if let Some(found) = self.new_group(tls, members).await {
            return Ok(Ok(found));
        }
        let mut reasons = Vec::new();
        let asked = members.iter().filter_map(|member| ServerUrl::parse(member.client_urls.first()?).ok());
        for url in asked {
            let (old, holder, permit) = match ask_old(&url, tls).await {
                Ok(state) => state,
                Err(error) => {
                    reasons.push(error.to_string());
                    continue;
                }
            };
            let permit = permit.map(|permit| (permit.cluster_id, permit.given_ms));
            if permit != Some((self.permit.cluster_id, self.permit.given_ms)) {
                return Err(self.failed(format!("its permit is outdated; {ALLOW_AGAIN}")));
            }
            match holder {
                Holder::Elected => match check_group(&old).await {
                    Ok(()) => return Ok(Ok(Found::Old(url, old))),
                    // The old group may be electing a leader, because the replaced member was the last one.
                    Err(reason) => reasons.push(reason),
                },
                Holder::NewGroup(first) if own == Some(MemberId(first.member_id)) => {
                    return Ok(Ok(Found::Old(url, old)));
                }
                Holder::NewGroup(first) => match self.new_group(tls, std::slice::from_ref(&first)).await {
                    Some(found) => return Ok(Ok(found)),
                    None => reasons
                        .push(format!("member {} has begun the switch, but does not serve yet", first.name)),
                },
            }
            break;
        }
        Ok(Err(reasons))
    }

    /// Finds the new group among these members. The etcd of tikv/pd lists its members too, but under an ID of its own.
    async fn new_group(&self, tls: &Tls, members: &[Member]) -> Option<Found> {
        let asked = members.iter().flat_map(|member| &member.peer_urls).map(async |url| {
            let (cluster_id, _) = ask_for_members(tls, url).await.ok()?;
            ServerUrl::parse(url).ok().filter(|_| cluster_id == self.permit.cluster_id)
        });
        let urls: Vec<ServerUrl> = join_all(asked).await.into_iter().flatten().collect();
        let first = urls.first()?;
        info!(url = %first, "the cluster has been taken over from tikv/pd, so this member joins the new group");
        Some(Found::New(urls))
    }

    fn failed(&self, reason: impl Into<String>) -> StartError {
        StartError::InPlace { path: self.path.clone(), reason: reason.into() }
    }
}

async fn ask_old(url: &ServerUrl, tls: &Tls) -> pd_client::Result<(OldGroup, Holder, Option<Permit>)> {
    let old = OldGroup::connect_with_tls(&url.to_string(), tls.clone()).await?;
    let (holder, permit) = (old.holder().await?, old.permit().await?);
    Ok((old, holder, permit))
}
