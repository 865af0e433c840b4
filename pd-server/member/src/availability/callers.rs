//! Which hosts call PD's gRPC API on this member, and when.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use raft_core::BootTime;

/// A host that has not called for this many seconds does not reach this member. A store sends a heartbeat
/// every 10 s.
pub(super) const SILENCE_S: u64 = 12;
/// A client that finds its leader stops asking followers sooner than this.
const SEEKING_S_MIN: u64 = 3;
/// A search is reported for this long. The last report must expire well within [`SILENCE_S`], or a host that
/// has stopped would look like one that is cut off from the leader.
const REPORTED_S: u64 = 4;
/// Further hosts are not counted.
const HOSTS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Callers(Mutex<BTreeMap<IpAddr, Arc<Caller>>>);

/// The calls of one host, in seconds since boot, where 0 is never. All its connections share it.
#[derive(Debug, Default)]
pub struct Caller {
    last_call: AtomicU64,
    /// The first and the last of its recent calls that look for the leader.
    first_search: AtomicU64,
    last_search: AtomicU64,
}

impl Caller {
    /// Costs no write to shared memory within the same second, because timestamps come here too.
    pub fn calls(&self, now: BootTime) {
        if self.last_call.load(Relaxed) != second(now) {
            self.last_call.store(second(now), Relaxed);
        }
    }

    /// The host asks who leads, or opens a stream of timestamps.
    pub fn seeks_leader(&self, now: BootTime) {
        if !is_recent(self.last_search.swap(second(now), Relaxed), now) {
            self.first_search.store(second(now), Relaxed);
        }
    }

    fn is_active(&self, now: BootTime) -> bool {
        is_recent(self.last_call.load(Relaxed), now)
    }

    fn is_seeking(&self, now: BootTime) -> bool {
        let (first, last) = (self.first_search.load(Relaxed), self.last_search.load(Relaxed));
        second(now) < last + REPORTED_S && last >= first + SEEKING_S_MIN
    }
}

impl Callers {
    pub fn of(&self, host: IpAddr, now: BootTime) -> Arc<Caller> {
        let mut hosts = self.0.lock();
        if hosts.len() >= HOSTS_MAX && !hosts.contains_key(&host) {
            hosts.retain(|_, caller| caller.is_active(now) || Arc::strong_count(caller) > 1);
            if hosts.len() >= HOSTS_MAX {
                return Arc::default();
            }
        }
        Arc::clone(hosts.entry(host).or_default())
    }

    /// The hosts that reach this member, in ascending order.
    pub fn active(&self, now: BootTime) -> Vec<IpAddr> {
        self.0.lock().iter().filter(|(_, caller)| caller.is_active(now)).map(|(host, _)| *host).collect()
    }

    /// The hosts that keep looking for the leader here. `localhost` is left out, because it is another host
    /// for the leader.
    pub fn seeking(&self, now: BootTime) -> Vec<IpAddr> {
        let is_local = |host: &IpAddr| *host == Ipv4Addr::LOCALHOST || *host == Ipv6Addr::LOCALHOST;
        let hosts = self.0.lock();
        hosts
            .iter()
            .filter(|(host, caller)| !is_local(host) && caller.is_seeking(now))
            .map(|(host, _)| *host)
            .collect()
    }
}

fn second(now: BootTime) -> u64 {
    now.0 / 1_000_000_000 + 1
}

fn is_recent(then: u64, now: BootTime) -> bool {
    then != 0 && second(now) < then + SILENCE_S
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(s: u64) -> BootTime {
        BootTime(s * 1_000_000_000)
    }

    #[test]
    fn only_a_host_that_asks_again_and_again_is_looking_for_the_leader() {
        let (callers, host) = (Callers::default(), IpAddr::from([10, 0, 0, 1]));
        let mut seeking = Vec::new();
        for now in [0, 60, 62, 63].map(at) {
            callers.of(host, now).seeks_leader(now);
            callers.of(Ipv4Addr::LOCALHOST.into(), now).seeks_leader(now);
            seeking.push(callers.seeking(now).len());
        }
        assert_eq!(seeking, [0, 0, 0, 1]);
        assert_eq!([callers.seeking(at(66)), callers.seeking(at(67))], [vec![host], vec![]]);
    }

    #[test]
    fn hosts_that_are_gone_make_room() {
        let callers = Callers::default();
        for (first, now) in [(0, at(0)), (10_000, at(SILENCE_S))] {
            (first..first + 5_000)
                .for_each(|host| callers.of(Ipv4Addr::from_bits(host).into(), now).calls(now));
            let active = callers.active(now);
            assert_eq!((active.len(), active[0]), (HOSTS_MAX, Ipv4Addr::from_bits(first).into()));
        }
    }
}
