//! Keeps two groups from serving one cluster after a recovery.
//!
//! The new group never tells anybody to stop by itself, because it may be a rehearsal. An old member stops
//! when it greets one of its fellows, and the new group responds at that URL instead. Everywhere else, a
//! second group is only reported.

use std::time::Duration;

use futures::StreamExt;
use futures::future::{join_all, ready};
use futures::stream::FuturesUnordered;
use pd_kv::keys::Keys;
use pd_kv::restore::{Recovery, RestoredSnapshot};
use pd_kv::state::{KeyRange, StateView};
use pd_records::address;
use pd_records::config::Config;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetMembersRequest, GetMembersResponse};
use tls::Tls;
use tokio::time::sleep;

use super::changes::Membership;
use super::identity::MemberIdentity;
use super::member_directory::MemberDirectory;
use super::member_records::parse_member;
use super::membership_end::{MembershipEnd, MembershipEndReason};
use super::service::{ProbeResult, channel, who_responds};
use crate::{Member, MemberId, StartError};

const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// The lost group whose place this one has taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Predecessor {
    /// In ms since 1970. 0 if there has been no recovery.
    replaced_ms: u64,
    members: Vec<Member>,
    /// It still had a leader then, so it may not be lost at all.
    had_leader: bool,
}

/// A member of this cluster, in whichever group.
pub(crate) struct Running {
    pub id: MemberId,
    pub url: String,
}

impl Predecessor {
    pub(super) fn read(view: &StateView, keys: &Keys) -> Option<Self> {
        let (recovery, _) = Recovery::read(view, keys).ok()??;
        let records = view.range(&KeyRange::prefix(keys.former_members()), 0, None).ok()?.kvs;
        let members = records.iter().filter_map(|it| parse_member(&it.value)).collect();
        Some(Self { replaced_ms: recovery.at_ms, members, had_leader: recovery.is_rehearsal })
    }
}

impl MemberDirectory {
    /// The notice for a rejected sender that belongs to the lost group. The founder sends it from its first
    /// URLs if it has found that group without a leader. Otherwise only heartbeats of stores show that this is
    /// no rehearsal.
    pub(super) fn succession_notice(&self, theirs: &MemberIdentity) -> Option<MemberIdentity> {
        let lost = self.member_records().predecessor?;
        let mut known_to_them = theirs.agreed.iter().map(|it| it.member_id);
        let is_old = known_to_them.any(|id| lost.members.iter().any(|member| member.id.0 == id));
        let is_founder =
            matches!(&self.agreement()?.members[..], [founder] if founder.peer_urls == self.own().peer_urls);
        (is_old && is_founder && !lost.had_leader || self.serves_stores()).then(|| MemberIdentity {
            recovered_ms: lost.replaced_ms,
            ..self.identity().removal_notice(MemberId(0))
        })
    }

    /// Ends the process if a later group of this cluster has responded at the `url` of a fellow member.
    pub(super) fn handle_succession_notice(&self, theirs: &MemberIdentity, url: &str) {
        let (records, cluster_id) = (self.member_records(), self.identity().cluster_id);
        let is_later = theirs.recovered_ms > records.predecessor.as_ref().map_or(0, |it| it.replaced_ms);
        if !is_later || theirs.cluster_id != cluster_id || records.has_ever_had(MemberId(theirs.member_id)) {
            return;
        }
        let when = pd_process::utc::format("%FT%TZ", Duration::from_millis(theirs.recovered_ms));
        let reason = format!("cluster {cluster_id} was recovered at {when}, and its new group runs at {url}");
        let text = self.data_dir.mark_superseded(reason).to_string();
        self.end_membership(MembershipEnd { text, reason: MembershipEndReason::Superseded });
    }
}

impl Membership {
    /// Looks for strangers with this cluster's ID at the URLs of former and of silent members, until dropped.
    pub(super) async fn search_second_group(&self) {
        let directory = self.members.directory();
        loop {
            let silent =
                directory.others().into_values().filter(|it| self.members.healthy(it.id) != Some(true));
            let former = directory.member_records().predecessor.unwrap_or_default().members;
            let places: Vec<Member> = silent.chain(former).collect();
            let found = running(directory.tls(), &places, self.kv().cluster_id().unwrap_or(0)).await;

            let records = directory.member_records();
            let stranger = found.into_iter().find(|it| !records.has_ever_had(it.id));
            *directory.second_group.lock() = stranger.map(|it| it.url);
            sleep(SEARCH_PAUSE).await;
        }
    }

    /// A URL at which this leader has found another group with the same cluster ID.
    pub fn second_group(&self) -> Option<String> {
        self.members.directory().second_group.lock().clone()
    }
}

/// Rejects a restore at the URL of a member whose group still serves.
pub(crate) async fn check_restore(config: &Config, snapshot: &RestoredSnapshot) -> Result<(), StartError> {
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
pub(crate) async fn note_rehearsal(tls: &Tls, snapshot: &mut RestoredSnapshot) {
    if !snapshot.is_of_survivor && leader(tls, &members_in(snapshot), snapshot.cluster_id).await.is_some() {
        snapshot.mark_rehearsal();
    }
}

fn members_in(snapshot: &RestoredSnapshot) -> Vec<Member> {
    snapshot.members.iter().filter_map(|it| parse_member(it)).collect()
}

/// Asks who responds for this cluster at the URLs of these members.
pub(crate) async fn running(tls: &Tls, members: &[Member], cluster_id: u64) -> Vec<Running> {
    let urls = members.iter().flat_map(|it| it.client_urls.first().into_iter().chain(it.peer_urls.first()));
    let asked: Vec<_> = urls.map(|url| running_at(tls, url, cluster_id)).collect();
    join_all(asked).await.into_iter().flatten().collect()
}

/// The URL of one of these members at which a new one responds that has not yet restored its cluster.
pub(crate) async fn starting<'a>(tls: &Tls, members: &'a [Member]) -> Option<&'a String> {
    let urls = Vec::from_iter(members.iter().filter_map(|it| it.client_urls.first()));
    let responses = join_all(Vec::from_iter(urls.iter().map(|url| who_responds(tls, url)))).await;
    let is_new = |response: &ProbeResult| match response {
        ProbeResult::Member { id, cluster: 0 } => members.iter().all(|it| it.id != *id),
        _ => false,
    };
    urls.into_iter().zip(responses).find_map(|(url, response)| is_new(&response).then_some(url))
}

async fn running_at(tls: &Tls, url: &str, cluster_id: u64) -> Option<Running> {
    let ProbeResult::Member { id, cluster } = who_responds(tls, url).await else { return None };
    (cluster == cluster_id).then(|| Running { id, url: url.to_owned() })
}

/// The name of the leader, if one of these members knows one.
pub(crate) async fn leader(tls: &Tls, members: &[Member], cluster_id: u64) -> Option<String> {
    let asked: FuturesUnordered<_> =
        members.iter().map(|member| leader_of(tls, member, cluster_id)).collect();
    asked.filter_map(ready).next().await
}

async fn leader_of(tls: &Tls, member: &Member, cluster_id: u64) -> Option<String> {
    leader_in(get_members(tls, member).await.ok()?, cluster_id)
}

pub(crate) fn leader_in(response: GetMembersResponse, cluster_id: u64) -> Option<String> {
    (response.header?.cluster_id == cluster_id).then_some(response.leader?.name)
}

/// The error of a member that is starting says what it is doing.
pub(crate) async fn get_members(tls: &Tls, member: &Member) -> Result<GetMembersResponse, String> {
    let url = member.client_urls.first().map_or("", String::as_str);
    let mut client = PdClient::new(channel(tls, url).await.map_err(|error| format!("{error:?}"))?);
    let response = client.get_members(GetMembersRequest::default()).await;
    response.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
}
