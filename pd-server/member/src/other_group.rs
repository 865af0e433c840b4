//! Keeps two groups from serving one cluster after a recovery.
//!
//! The new group never tells anybody to stop by itself, because it may be a rehearsal. An old member stops
//! when it greets one of its fellows, and the new group responds at that URL instead. Everywhere else, a
//! second group is only reported.

use std::time::Duration;

use futures::future::join_all;
use pd_kv::restore::RestoredSnapshot;
use pd_records::address;
use pd_records::config::Config;
use tls::Tls;
use tokio::time::sleep;

use crate::directory::calls::{ProbeResult, leader, who_responds};
use crate::directory::member_records::parse_member;
use crate::{Member, MemberId, Membership, StartError};

const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// A member of this cluster, in whichever group.
pub(crate) struct Running {
    pub id: MemberId,
    pub url: String,
}

impl Membership {
    /// Looks for strangers with this cluster's ID at the URLs of former and of silent members, until dropped.
    pub(crate) async fn search_second_group(&self) {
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
