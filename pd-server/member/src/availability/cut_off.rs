//! The evidence that the peers of a leader reach it and its clients do not.
//!
//! Silence alone proves nothing, because all stores may be down. But clients that cannot reach their leader
//! keep asking the followers for it. A follower is the better leader only if it hears more such hosts than
//! the leader serves.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::memberpb::SeekersRequest;
use proto::memberpb::availability_client::AvailabilityClient;
use raft_core::BootTime;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::Availability;
use super::Caller;
use super::callers::SILENCE_S;
use crate::MemberId;
use crate::directory::calls::channel;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A follower that has not repeated its report for this long has no seekers any more.
const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

/// Hosts that look for the leader at a follower and do not reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutOff {
    pub follower: String,
    pub hosts: Vec<IpAddr>,
}

#[derive(Default)]
pub(super) struct Seekers {
    reports: BTreeMap<MemberId, (Instant, Vec<IpAddr>)>,
    /// From when this member has led for long enough to know which hosts reach it.
    judges_from: Option<Instant>,
}

impl Seekers {
    pub fn begin_term(&mut self, now: Instant) {
        self.judges_from = Some(now + Duration::from_secs(SILENCE_S));
    }

    pub fn report(&mut self, member: MemberId, hosts: Vec<IpAddr>, now: Instant) {
        self.reports.retain(|_, (at, _)| now - *at <= REPORT_AGE_MAX);
        self.reports.insert(member, (now, hosts));
    }

    /// The followers that would serve more hosts than the leader does, each with those hosts. The best comes
    /// first.
    fn better_leaders(&self, served: &[IpAddr], now: Instant) -> Vec<(MemberId, Vec<IpAddr>)> {
        let judges = self.judges_from.is_some_and(|from| now >= from);
        let recent = self.reports.iter().filter(|(_, (at, _))| judges && now - *at <= REPORT_AGE_MAX);
        let lost = |hosts: &[IpAddr]| {
            hosts.iter().copied().filter(|host| served.binary_search(host).is_err()).collect()
        };
        let mut better: Vec<(MemberId, Vec<IpAddr>)> =
            recent.map(|(id, (_, hosts))| (*id, lost(hosts))).collect();
        better.retain(|(_, lost)| lost.len() > served.len());
        better.sort_by_key(|(_, lost)| std::cmp::Reverse(lost.len()));
        better
    }
}

impl Availability {
    /// The record in which a connection from this host notes its calls.
    pub fn caller(&self, host: IpAddr) -> Arc<Caller> {
        self.callers.of(host, BootTime::now())
    }

    /// The evidence that most clients cannot reach this member. Meaningful only while it leads.
    pub fn cut_off(&self) -> Option<CutOff> {
        let (follower, hosts) = self.better_leaders().into_iter().next()?;
        Some(CutOff { follower: self.members.get(follower)?.name, hosts })
    }

    pub(super) fn better_leaders(&self) -> Vec<(MemberId, Vec<IpAddr>)> {
        let served = self.callers.active(BootTime::now());
        self.seekers.lock().better_leaders(&served, Instant::now())
    }

    /// Tells the leader about the hosts that keep looking for it here. Runs until it is dropped.
    pub(crate) async fn report_seekers(self: Arc<Self>) {
        loop {
            sleep(REPORT_INTERVAL).await;
            let hosts = self.callers.seeking(BootTime::now());
            let own = self.members.own().id;
            let leader =
                self.leadership.state().leader.filter(|leader| leader.id != own && !hosts.is_empty());
            let Some(url) =
                leader.and_then(|leader| self.members.get(leader.id)?.peer_urls.into_iter().next())
            else {
                continue;
            };
            let cluster_id = self.kv().cluster_id().unwrap_or(0);
            let request = SeekersRequest {
                cluster_id,
                member_id: own.0,
                hosts: hosts.iter().map(IpAddr::to_string).collect(),
            };
            let report = async {
                let channel = channel(self.members.directory().tls(), &url).await.ok()?;
                AvailabilityClient::new(channel).report_seekers(request).await.ok()
            };
            if !matches!(timeout(REPORT_AGE_MAX, report).await, Ok(Some(_))) {
                debug!(url, "the leader did not get the report of the clients that look for it");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(numbers: &[u8]) -> Vec<IpAddr> {
        numbers.iter().map(|number| IpAddr::from([10, 0, 0, *number])).collect()
    }

    #[test]
    fn leadership_moves_only_to_a_follower_that_more_hosts_need() {
        let now = Instant::now();
        let mut seekers = Seekers { judges_from: Some(now), ..Seekers::default() };
        let better = |seekers: &Seekers, served: &[u8], now| -> Vec<u64> {
            seekers.better_leaders(&hosts(served), now).into_iter().map(|(id, _)| id.0).collect()
        };
        assert_eq!(better(&seekers, &[], now), [0; 0], "all stores are down");
        seekers.report(MemberId(2), hosts(&[1]), now);
        seekers.report(MemberId(3), hosts(&[1, 2, 3]), now);
        assert_eq!(better(&seekers, &[], now), [3, 2]);
        assert_eq!(better(&seekers, &[3], now), [3], "one store shares the leader's side");
        assert_eq!(better(&seekers, &[3, 4], now), [0; 0], "as many would lose their leader");
        assert_eq!(better(&seekers, &[], now + 2 * REPORT_AGE_MAX), [0; 0]);
        seekers.judges_from = Some(now + REPORT_INTERVAL);
        assert_eq!(better(&seekers, &[], now), [0; 0], "clients need time to find a new leader");
    }
}
