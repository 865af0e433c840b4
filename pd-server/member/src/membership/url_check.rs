//! Checks that each member can be reached at the URLs that it announces. A member that clients cannot reach
//! must not lead, because they would get no timestamps. So the leader asks at each URL which member responds
//! there, after every announcement and from time to time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use pd_records::address;
use serde::Deserialize;
use tls::Tls;
use tokio::time::{Instant, timeout};

use super::changes::Membership;
use crate::directory::calls::{ProbeResult, who_responds};
use crate::directory::members::HEALTHY_MS;
use crate::directory::ping::get;
use crate::{Member, MemberId, WrongUrl};

/// Pause between two checks of URLs that have not changed.
const PAUSE: Duration = Duration::from_secs(30);

/// Pause between two checks while a URL is wrong or may be wrong.
const SHORT_PAUSE: Duration = Duration::from_secs(1);

/// How long a healthy member must be unreachable before its URLs count as wrong. A member that has died still
/// counts as healthy for [`HEALTHY_MS`].
const UNREACHED_MIN: Duration = Duration::from_millis(2 * HEALTHY_MS);

/// How long a leader without other members waits for a store to show that its URLs are right. TiKV sends a
/// store heartbeat every 10 s.
const STORE_WAIT: Duration = Duration::from_secs(15);

/// Timeout for asking another member whether it reaches the leader.
const ASK_MAX: Duration = Duration::from_secs(3);

/// The result of one check of a member's URLs.
#[derive(Debug, PartialEq, Eq)]
enum UrlCheckResult {
    /// No problem was found.
    Right,
    /// The member does not run. Another check reports that.
    Stopped,
    /// Another member responds at one of the URLs.
    Taken(WrongUrl),
    /// No member responds at any of the URLs. A member that is just starting looks the same.
    Unreached(WrongUrl),
}

/// What the latest check has found, and the next one must know.
#[derive(Default)]
struct UrlFindings {
    /// The members at whose URL another member responds.
    taken: BTreeMap<MemberId, WrongUrl>,
    /// The members that run but cannot be reached, with the time of the first failure.
    unreached: BTreeMap<MemberId, (Instant, WrongUrl)>,
}

impl UrlFindings {
    fn update(&mut self, results: Vec<(MemberId, UrlCheckResult)>, now: Instant) {
        let mut before = std::mem::take(self);
        for (id, result) in results {
            match result {
                UrlCheckResult::Right => {}
                // A URL that led to another member stays wrong. That nobody responds is normal for a stopped
                // member.
                UrlCheckResult::Stopped => self.taken.extend(before.taken.remove_entry(&id)),
                UrlCheckResult::Taken(url) => {
                    self.taken.insert(id, url);
                }
                UrlCheckResult::Unreached(url) => {
                    let since = before.unreached.get(&id).map_or(now, |(since, _)| *since);
                    self.unreached.insert(id, (since, url));
                }
            }
        }
    }

    /// The wrong URLs, including those that have been unreachable for at least `unreached_min`.
    fn wrong(&self, now: Instant, unreached_min: Duration) -> BTreeMap<MemberId, WrongUrl> {
        let lasting = self.unreached.iter().filter(|(_, (since, _))| now - *since >= unreached_min);
        lasting.map(|(id, (_, url))| (*id, url.clone())).chain(self.taken.clone()).collect()
    }
}

/// A member whose client or peer URLs are checked.
struct UrlCheckTarget<'a> {
    member: &'a Member,
    /// The cluster ID, or 0 if it is not known yet.
    cluster: u64,
    flag: &'static str,
}

impl Membership {
    /// Keeps the list of wrong URLs in the member directory up to date. Runs until it is dropped, which
    /// happens when leadership is lost.
    pub(crate) async fn check_urls(&self) {
        let directory = self.members.directory();
        let mut changed = directory.changed();
        // The results of an earlier term may be outdated.
        directory.set_wrong_urls(BTreeMap::new());
        let mut findings = UrlFindings::default();
        let begun = Instant::now();
        loop {
            changed.borrow_and_update();
            let waits_for_store = directory.others().is_empty() && begun.elapsed() < STORE_WAIT;
            let (results, now) = (self.places().await, Instant::now());
            findings.update(results, now);
            let unreached_min = if waits_for_store { Duration::MAX } else { UNREACHED_MIN };
            directory.set_wrong_urls(findings.wrong(now, unreached_min));
            let is_urgent = !findings.taken.is_empty() || !findings.unreached.is_empty();
            let pause = if is_urgent { SHORT_PAUSE } else { PAUSE };
            if let Ok(Err(_stopping)) = timeout(pause, changed.changed()).await {
                return;
            }
        }
    }

    async fn places(&self) -> Vec<(MemberId, UrlCheckResult)> {
        let directory = self.members.directory();
        let (own, others) = (directory.own(), directory.others());
        let all = &others;
        let others = all.values().map(|other| async move {
            match (self.place(other).await, only_local(other, all)) {
                // As leader, it would find this fault itself and give leadership back.
                (UrlCheckResult::Right, Some(local)) => (other.id, UrlCheckResult::Taken(local)),
                (place, _) => (other.id, place),
            }
        });
        let (own_place, mut places) = tokio::join!(self.own_place(own), join_all(others));
        places.push((own.id, own_place));
        places
    }

    async fn place(&self, member: &Member) -> UrlCheckResult {
        let (clients, peers) = tokio::join!(
            self.ask(member, "--advertise-client-urls", &member.client_urls),
            self.ask(member, "--advertise-peer-urls", &member.peer_urls)
        );
        let place = if clients == UrlCheckResult::Right { peers } else { clients };
        match place {
            UrlCheckResult::Unreached(_) if self.members.healthy(member.id) != Some(true) => {
                UrlCheckResult::Stopped
            }
            place => place,
        }
    }

    /// Checks the URLs of the leader itself. Behind some routers, a machine cannot reach itself at its public
    /// address although all others can. So the other members are asked as well. Without other members, a
    /// store's heartbeat counts.
    async fn own_place(&self, own: &Member) -> UrlCheckResult {
        let others = self.members.directory().others();
        if let Some(local) = only_local(own, &others) {
            // The leader would reach itself there, so asking would not find the problem.
            return UrlCheckResult::Taken(local);
        }
        let place = self.ask(own, "--advertise-client-urls", &own.client_urls).await;
        let UrlCheckResult::Unreached(_) = place else { return place };
        if others.is_empty() {
            return if self.members.directory().serves_stores() { UrlCheckResult::Right } else { place };
        }
        let tls = self.members.directory().tls();
        let asked = others.values().map(|other| reaches_leader(tls, other, &own.name));
        let responses: Vec<bool> = join_all(asked).await.into_iter().flatten().collect();
        if responses.is_empty() || responses.contains(&true) { UrlCheckResult::Right } else { place }
    }

    async fn ask(&self, member: &Member, flag: &'static str, urls: &[String]) -> UrlCheckResult {
        let tls = self.members.directory().tls();
        let found =
            join_all(urls.iter().map(|url| async move { (url.clone(), who_responds(tls, url).await) })).await;
        let asked = UrlCheckTarget { member, cluster: self.kv().cluster_id().unwrap_or(0), flag };
        asked.judge(found, |id| self.members.get(id).map(|other| other.name))
    }
}

/// Finds a client URL that only programs on the member's own machine can reach, in a group on several
/// machines.
fn only_local(own: &Member, others: &BTreeMap<MemberId, Member>) -> Option<WrongUrl> {
    let is_elsewhere = |other: &Member| other.peer_urls.iter().any(|url| !address::is_local(url));
    let is_local = own.client_urls.iter().all(|url| address::is_local(url));
    let url = own.client_urls.first().filter(|_| is_local && others.values().any(is_elsewhere))?.clone();
    let found = "only programs on its own machine reach it".to_owned();
    Some(WrongUrl { url, found, flag: "--advertise-client-urls" })
}

impl UrlCheckTarget<'_> {
    fn judge(
        &self,
        found: Vec<(String, ProbeResult)>,
        name: impl Fn(MemberId) -> Option<String>,
    ) -> UrlCheckResult {
        let wrong = |url: String, found: String| WrongUrl { url, found, flag: self.flag };
        let is_here = |id: MemberId, cluster: u64| {
            id == self.member.id && (cluster == self.cluster || cluster == 0 || self.cluster == 0)
        };
        let mut nobody = None;
        let mut may_be_right = false;
        for (url, found) in found {
            match found {
                ProbeResult::Member { id, cluster } if is_here(id, cluster) => may_be_right = true,
                ProbeResult::Member { id, .. } => {
                    let other = match name(id).filter(|_| id != self.member.id) {
                        Some(name) => format!("member {name} responds"),
                        None => "a member of another cluster responds".to_owned(),
                    };
                    return UrlCheckResult::Taken(wrong(url, other));
                }
                ProbeResult::Unclear => may_be_right = true,
                ProbeResult::Nobody(reason) => {
                    nobody.get_or_insert_with(|| wrong(url, format!("no member responds ({reason})")));
                }
            }
        }
        match nobody {
            // The member responds at another one of its URLs.
            Some(_) if may_be_right => UrlCheckResult::Right,
            Some(url) => UrlCheckResult::Unreached(url),
            None => UrlCheckResult::Right,
        }
    }
}

/// Whether another member reaches the leader as clients do. It forwards this request to the leader. `None` if
/// its response does not say.
async fn reaches_leader(tls: &Tls, other: &Member, leader: &str) -> Option<bool> {
    #[derive(Deserialize)]
    struct HealthReply {
        by_leader: bool,
        member: String,
    }
    let url = other.client_urls.first()?;
    let body = timeout(ASK_MAX, get(tls, url, "/pd/api/v2/health")).await.ok()?.ok()?;
    let health: HealthReply = serde_json::from_slice(&body).ok()?;
    match health.by_leader {
        true if health.member == leader => Some(true),
        // Leadership has moved in the meantime.
        true => None,
        false => Some(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(found: &[(&str, ProbeResult)]) -> UrlCheckResult {
        let member = Member { name: "pd-2".into(), id: MemberId(2), ..Member::default() };
        let asked = UrlCheckTarget { member: &member, cluster: 7, flag: "--advertise-client-urls" };
        let found = found.iter().map(|(url, found)| ((*url).to_owned(), found.clone())).collect();
        asked.judge(found, |id| (id == MemberId(1)).then(|| "pd-1".to_owned()))
    }

    fn member(id: u64, cluster: u64) -> ProbeResult {
        ProbeResult::Member { id: MemberId(id), cluster }
    }

    #[test]
    fn a_member_that_dies_is_not_blamed_for_its_urls() {
        let (mut findings, start) = (UrlFindings::default(), Instant::now());
        let mut is_wrong_after = |result, ms| {
            let now = start + Duration::from_millis(ms);
            findings.update(vec![(MemberId(2), result)], now);
            !findings.wrong(now, UNREACHED_MIN).is_empty()
        };
        let unreached = || UrlCheckResult::Unreached(WrongUrl::example());
        assert!(!is_wrong_after(unreached(), 0));
        assert!(!is_wrong_after(unreached(), 1_000), "it may have died just before the first check");
        assert!(is_wrong_after(unreached(), 2_000));
        assert!(!is_wrong_after(UrlCheckResult::Stopped, 3_000));
        assert!(is_wrong_after(UrlCheckResult::Taken(WrongUrl::example()), 4_000));
        assert!(is_wrong_after(UrlCheckResult::Stopped, 5_000), "its URL leads to another member");
    }

    #[test]
    fn a_local_url_is_wrong_in_a_group_on_several_machines() {
        let member = |client: &str, peer: &str| Member {
            client_urls: vec![client.to_owned()],
            peer_urls: vec![peer.to_owned()],
            ..Member::default()
        };
        let own = member("http://127.0.0.1:2379", "http://10.0.0.1:2380");
        let others = |peer| BTreeMap::from([(MemberId(2), member("http://10.0.0.2:2379", peer))]);
        let url = only_local(&own, &others("http://10.0.0.2:2380")).unwrap();
        assert!(url.to_string().starts_with("announces http://127.0.0.1:2379, where only programs"), "{url}");
        assert_eq!(only_local(&own, &others("http://127.0.0.1:2382")), None, "all on one machine");
        assert_eq!(only_local(&member("http://10.0.0.1:2379", ""), &others("http://10.0.0.2:2380")), None);
    }

    #[test]
    fn a_url_is_wrong_where_another_member_responds() {
        let UrlCheckResult::Taken(url) = judged(&[("http://a", member(2, 7)), ("http://b", member(1, 7))])
        else {
            panic!("pd-1 responds there");
        };
        let text = "announces http://b, where member pd-1 responds; start it again with its own --advertise-client-urls";
        assert_eq!(url.to_string(), text);
        for other in [member(9, 7), member(2, 8)] {
            let UrlCheckResult::Taken(url) = judged(&[("http://a", other)]) else { panic!("it is not pd-2") };
            assert!(url.to_string().contains("a member of another cluster responds"), "{url}");
        }
    }

    #[test]
    fn a_member_is_unreached_only_if_it_responds_nowhere() {
        let nobody = || ProbeResult::Nobody("connection refused".into());
        assert_eq!(judged(&[("http://a", nobody()), ("http://b", member(2, 7))]), UrlCheckResult::Right);
        assert_eq!(
            judged(&[("http://a", nobody()), ("http://b", ProbeResult::Unclear)]),
            UrlCheckResult::Right
        );
        assert_eq!(
            judged(&[("http://a", member(2, 0))]),
            UrlCheckResult::Right,
            "it does not know its cluster yet"
        );
        let UrlCheckResult::Unreached(url) = judged(&[("http://a", nobody()), ("http://b", nobody())]) else {
            panic!("nobody responds");
        };
        assert!(url.to_string().contains("http://a, where no member responds (connection refused)"), "{url}");
    }
}
