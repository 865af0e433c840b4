//! Helpers for tests of PD membership: voters, learners, leaders, joins and exits.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use proto::etcdserverpb::MemberListRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::pdpb::GetMembersRequest;
use proto::pdpb::pd_client::PdClient;
use testkit::cluster::http::get_json;
use testkit::cluster::{Cluster, TIMEOUT, eventually};

/// Exit code of a member that must not be restarted without a change.
pub const EXIT_NO_RESTART: i32 = 78;

/// Attempts of a part of a test when the leader changes meanwhile.
const TRIES: usize = 5;

/// Asks one member for all members. Returns their names, and whether each is a learner.
pub async fn roles_at(url: &str) -> Result<BTreeMap<String, bool>> {
    let mut client = ClusterClient::connect(url.to_string()).await?;
    let response = client.member_list(MemberListRequest { linearizable: false }).await?.into_inner();
    Ok(response.members.into_iter().map(|member| (member.name, member.is_learner)).collect())
}

/// Waits until the leader reports exactly these voters and learners.
pub async fn group_is(cluster: &Cluster, voters: &[&str], learners: &[&str]) -> Result<()> {
    let votes = voters.iter().map(|name| ((*name).to_string(), false));
    let expected: BTreeMap<String, bool> =
        votes.chain(learners.iter().map(|name| ((*name).to_string(), true))).collect();
    eventually(&format!("voters {voters:?} and learners {learners:?}"), TIMEOUT, async || {
        let leader = leader_url(cluster).await?;
        let found = roles_at(&leader).await?;
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
    .await
}

/// Returns the leader's client URL. It is unique, while the name may be that of a former member.
pub async fn leader_url(cluster: &Cluster) -> Result<String> {
    let members = cluster.client().await?.get_members().await?;
    let leader = members.leader.context("no leader")?;
    leader.client_urls.into_iter().next().context("a leader without a URL")
}

/// Returns the index of the leader as soon as all running members report the same one. After a change of
/// leader, a member may report the old one for a moment.
pub async fn leader(cluster: &Cluster) -> Result<usize> {
    eventually("one leader, by the word of all members", TIMEOUT, async || {
        let mut named = BTreeSet::new();
        for member in cluster.members().iter().filter(|member| member.process().is_running()) {
            named.insert(named_by(&member.client_url()).await?);
        }
        let url = named.first().filter(|_| named.len() == 1).with_context(|| format!("named: {named:?}"))?;
        let place = cluster.members().iter().position(|member| member.client_url() == *url);
        place.with_context(|| format!("{url} is nobody's"))
    })
    .await
}

/// Runs `part` with the index of the leader. If the leader changes meanwhile, as it can on a busy machine,
/// the result proves nothing and `part` runs again. So `part` must be able to start over.
pub async fn under_one_leader<T>(cluster: &Cluster, part: impl AsyncFn(usize) -> Result<T>) -> Result<T> {
    for _ in 0..TRIES {
        let place = leader(cluster).await?;
        let began = term(cluster).await?;
        let done = part(place).await;
        if term(cluster).await? == began {
            return done;
        }
        eprintln!("the leader changed, trying again");
    }
    bail!("the leader changed {TRIES} times")
}

/// Returns the leader's current term.
async fn term(cluster: &Cluster) -> Result<u64> {
    eventually("a leader's term", TIMEOUT, async || {
        let health = get_json(&format!("{}/pd/api/v2/health", leader_url(cluster).await?)).await?;
        let term = health["term"].as_u64().filter(|_| health["by_leader"] == true);
        term.with_context(|| format!("{health}"))
    })
    .await
}

/// Returns the URL of the leader that one member reports.
async fn named_by(url: &str) -> Result<String> {
    let mut client = PdClient::connect(url.to_string()).await?;
    let members = client.get_members(GetMembersRequest::default()).await?.into_inner();
    let leader = members.leader.with_context(|| format!("{url} knows no leader"))?;
    leader.client_urls.into_iter().next().context("a leader without a URL")
}

/// Waits until a member ends by itself. Checks its exit code, and that its log has all of `words`.
pub fn ends(cluster: &mut Cluster, place: usize, code: i32, words: &[&str]) -> Result<()> {
    let status = cluster.member(place).process_mut().wait_end(TIMEOUT)?;
    let log = cluster.member(place).process().log_text()?;
    ensure!(status.code() == Some(code), "{status}: {}", cluster.member(place).process().log_tail());
    for word in words {
        ensure!(log.contains(word), "{word:?} is missing: {}", cluster.member(place).process().log_tail());
    }
    Ok(())
}

/// Starts a member that joins the group at `urls`. Returns its index.
pub fn join(cluster: &mut Cluster, name: &str, urls: &[String]) -> Result<usize> {
    let place = cluster.prepare_joining_member(name, urls)?;
    cluster.member(place).start()?;
    Ok(place)
}
