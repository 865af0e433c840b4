//! How a new member joins a running group. It checks whether there is one, and asks the members in `--join`
//! and the members that those name, until the leader has added it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::OldGroup;
use pd_kv::data_dir::AgreedMember;
use pd_records::config::ServerUrl;
use proto::etcdserverpb as etcd;
use tls::Tls;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::texts;
use crate::directory::calls::{MemberCallError, MemberList, ask_each_address, ask_to_join};
use crate::directory::discovery::{AgreementError, MemberRefused, agree};
use crate::directory::member_directory::MemberDirectory;
use crate::{MemberId, OtherClusters, StartError, Waiting};

/// Pause between two rounds of requests.
const ASK_PAUSE: Duration = Duration::from_millis(500);
/// Longest wait for a server to show that it is a tikv/pd.
const RECOGNITION_MAX: Duration = Duration::from_secs(2);
/// Part of etcd's response to [`ask_to_join`].
const REJECTED_BY_ETCD: &str = "given member URLs are invalid";

#[derive(Debug, Default)]
struct MemberResponses {
    by_url: Vec<(String, MemberList)>,
    /// One line for each URL that did not respond, with the reason.
    reasons: BTreeSet<String>,
}

/// Checks that these URLs belong to one cluster, as far as their members respond. This happens before
/// anything is written, here or in the group.
///
/// # Errors
/// The URLs belong to more than one cluster, or to a tikv/pd.
pub async fn look_before_joining(tls: &Tls, urls: &[ServerUrl], waiting: &Waiting) -> Result<(), StartError> {
    let urls = texts(urls);
    waiting.set("joining: contacting the members in --join", urls.iter().cloned());
    let recognised = join_all(urls.iter().map(|url| is_tikv_pd(tls, url)));
    let (survey, recognised) = tokio::join!(MemberResponses::of(tls, &urls), recognised);
    survey.one_cluster()?;
    match urls.iter().zip(recognised).find(|(_, is_old)| *is_old) {
        Some((url, _)) => Err(StartError::JoinsTikvPd(url.clone())),
        None => Ok(()),
    }
}

/// Recognises only a client URL whose etcd has a quorum. Any other tikv/pd shows itself in [`join`].
async fn is_tikv_pd(tls: &Tls, url: &str) -> bool {
    let asked = async { OldGroup::connect_with_tls(url, tls.clone()).await?.fence_revision().await };
    matches!(timeout(RECOGNITION_MAX, asked).await, Ok(Ok(_)))
}

/// Returns whether a group is running at one of these URLs. A member in a group lists its members, and any
/// other one responds that it is not started.
///
/// # Errors
/// The URLs belong to more than one cluster.
async fn runs(tls: &Tls, urls: &BTreeSet<String>) -> Result<bool, OtherClusters> {
    let survey = MemberResponses::of(tls, urls).await;
    survey.one_cluster()?;
    Ok(!survey.by_url.is_empty())
}

/// Returns the members of a new group after all have agreed, or `None` if a group is already running.
pub(super) async fn agree_unless_a_group_runs(
    directory: &MemberDirectory,
    urls: &BTreeSet<String>,
    waiting: &Waiting,
) -> Result<Option<Vec<AgreedMember>>, StartError> {
    // With an agreement, the running group may be the one that this member has agreed on.
    let is_free = || directory.agreement().is_none();
    let another_runs =
        async || Ok::<_, OtherClusters>(is_free() && runs(directory.tls(), urls).await? && is_free());
    let until_another_runs = async {
        while !another_runs().await? {
            sleep(ASK_PAUSE).await;
        }
        Ok(None)
    };

    if another_runs().await? {
        return Ok(None);
    }
    let agreed = tokio::select! {
        agreed = agree(directory, waiting) => agreed,
        found = until_another_runs => return found,
    };
    match agreed {
        // The refusal came from a member of a running group that was too busy to serve the first question.
        Err(AgreementError::Refused(_)) if another_runs().await? => Ok(None),
        agreed => Ok(Some(agreed?)),
    }
}

/// Asks the group at `urls` to add this member as a learner. Waits for as long as the group has no leader.
/// Returns all members, including this one. Asking again does no harm.
///
/// # Errors
/// The group rejects this member, or the URLs belong to more than one cluster.
pub async fn join(
    directory: &MemberDirectory,
    urls: &BTreeSet<String>,
    waiting: &Waiting,
) -> Result<Vec<AgreedMember>, StartError> {
    let mut logged = BTreeSet::new();
    waiting.set("joining: asking the group to add this member", urls.iter().cloned());
    loop {
        let survey = MemberResponses::of(directory.tls(), urls).await;
        survey.one_cluster()?;
        let mut reasons = survey.reasons.clone();
        for url in survey.candidates() {
            let own = directory.own();
            if own.client_urls.contains(&url) {
                // The group has added this member, but the response was lost. This URL is its own, where
                // nobody responds yet.
                continue;
            }
            let handshake = directory.identity().to_bytes();
            match ask_to_join(directory.tls(), &url, &handshake).await {
                Ok(members) => {
                    let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
                    info!(url, members = names.join(", "), "the group accepted this member as a learner");
                    return Ok(agreed(directory, members));
                }
                Err(MemberCallError::Refused(reason)) => {
                    return Err(MemberRefused::new("of the group".into(), url, reason).into());
                }
                // During a switch, a member that the group names may run tikv/pd again.
                Err(MemberCallError::Outstanding(reason))
                    if reason.contains(REJECTED_BY_ETCD) && urls.contains(&url) =>
                {
                    return Err(StartError::JoinsTikvPd(url));
                }
                Err(MemberCallError::Outstanding(reason)) => {
                    reasons.insert(format!("{url}: {reason}"));
                }
            }
        }
        waiting.set("joining: the group has not accepted this member yet", reasons.iter().cloned());
        if reasons != logged {
            for reason in &reasons {
                warn!(reason, "the group has not accepted this member yet");
            }
            logged = reasons;
        }
        sleep(ASK_PAUSE).await;
    }
}

impl MemberResponses {
    /// Asks all members concurrently, so that one that hangs delays no other.
    async fn of(tls: &Tls, urls: &BTreeSet<String>) -> Self {
        let asked = urls.iter().map(|url| async move { (url, ask_each_address(tls, url).await) });
        let responses = join_all(asked).await.into_iter();
        let mut survey = Self::default();
        for (url, response) in responses.flat_map(|(url, all)| all.into_iter().map(move |it| (url, it))) {
            match response {
                Ok(response) => survey.by_url.push((url.clone(), response)),
                Err(MemberCallError::Refused(reason) | MemberCallError::Outstanding(reason)) => {
                    survey.reasons.insert(format!("{url}: {reason}"));
                }
            }
        }
        survey
    }

    /// Ignores members that did not respond or do not know their cluster yet.
    fn one_cluster(&self) -> Result<(), OtherClusters> {
        let known = self.by_url.iter().filter(|(_, (cluster, _))| *cluster != 0);
        let clusters: BTreeSet<u64> = known.clone().map(|(_, (cluster, _))| *cluster).collect();
        if clusters.len() <= 1 {
            return Ok(());
        }
        let named: Vec<String> =
            known.map(|(url, (cluster, _))| format!("{url} belongs to cluster {cluster}")).collect();
        Err(OtherClusters(named.join(", ")))
    }

    /// The URLs to ask: all that responded, and those of the members that they named.
    fn candidates(&self) -> BTreeSet<String> {
        let named = self.by_url.iter().flat_map(|(_, (_, members))| members);
        let named = named.flat_map(|member| member.client_ur_ls.iter().cloned());
        self.by_url.iter().map(|(url, _)| url.clone()).chain(named).collect()
    }
}

/// The members in the form that this member saves. It learns the incarnations of the others later, from the
/// replicated records.
fn agreed(directory: &MemberDirectory, members: Vec<etcd::Member>) -> Vec<AgreedMember> {
    let own = directory.identity().agreed_member();
    let others =
        members.into_iter().filter(|member| member.id != own.member_id.0).map(|member| AgreedMember {
            name: member.name,
            member_id: MemberId(member.id),
            incarnation: String::new(),
            peer_urls: member.peer_ur_ls,
            client_urls: member.client_ur_ls,
        });
    let mut all: Vec<AgreedMember> = others.chain([own.clone()]).collect();
    all.sort_unstable();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(responses: &[(&str, u64, &str)]) -> MemberResponses {
        let responses = responses.iter().map(|(url, cluster, client_url)| {
            let member = etcd::Member { client_ur_ls: vec![(*client_url).into()], ..etcd::Member::default() };
            ((*url).to_owned(), (*cluster, vec![member]))
        });
        MemberResponses { by_url: responses.collect(), ..MemberResponses::default() }
    }

    #[test]
    fn members_of_two_clusters_are_told_apart() {
        assert_eq!(survey(&[]).one_cluster(), Ok(()));
        assert_eq!(
            survey(&[("http://a", 7, ""), ("http://b", 7, ""), ("http://c", 0, "")]).one_cluster(),
            Ok(())
        );
        let text = survey(&[("http://a", 7, ""), ("http://b", 8, "")]).one_cluster().unwrap_err().to_string();
        assert!(text.contains("http://a belongs to cluster 7, http://b belongs to cluster 8"), "{text}");
    }

    #[test]
    fn members_that_responded_or_were_named_are_candidates() {
        let asked = survey(&[("http://peer", 7, "http://client")]).candidates();
        assert_eq!(asked, ["http://client", "http://peer"].map(str::to_owned).into());
    }
}
