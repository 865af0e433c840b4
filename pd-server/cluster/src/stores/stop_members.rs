//! Checks whether PD keeps its own quorum if the hosts of some stores stop.

use std::collections::{BTreeMap, BTreeSet};

use pd_member::MemberState;
use pd_records::address;

/// The stores on each host, and PD's voters.
pub(super) struct Hosts {
    stores: BTreeMap<String, Vec<u64>>,
    voters: Vec<MemberState>,
}

/// PD would lose its quorum.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LostQuorum {
    /// Says for each missing voter why it is missing.
    pub reason: String,
    /// True if only one host is affected, and it has so many voters that waiting will not help.
    pub is_permanent: bool,
}

impl Hosts {
    pub fn new<'a>(addresses: impl Iterator<Item = (u64, &'a str)>, members: Vec<MemberState>) -> Hosts {
        let mut stores = BTreeMap::<String, Vec<u64>>::new();
        for (store, host) in addresses.filter_map(|(store, text)| Some((store, address::host(text)?))) {
            stores.entry(host).or_default().push(store);
        }
        Hosts { stores, voters: members.into_iter().filter(MemberState::votes).collect() }
    }

    /// A host is expected to stop if all its stores are chosen or on hold.
    pub fn check(&self, chosen: &[u64], held: &BTreeSet<u64>) -> Option<LostQuorum> {
        let stopping_stores = |voter: &MemberState| {
            let urls = voter.member.peer_urls.iter().chain(&voter.member.client_urls);
            let mut beside = urls.filter_map(|url| self.stores.get(&address::host(url)?));
            beside.find(|stores| stores.iter().all(|store| chosen.contains(store) || held.contains(store)))
        };
        let (mut missing, mut affected) = (Vec::new(), Vec::new());
        for voter in &self.voters {
            let name = &voter.member.name;
            match stopping_stores(voter) {
                Some(stores) if stores.iter().any(|store| chosen.contains(store)) => {
                    affected.push(stores);
                    missing.push(format!("{name} runs on the host of {}", crate::store_names(stores)));
                }
                Some(_) => missing.push(format!("the host of {name} is on hold")),
                None if voter.healthy != Some(true) => missing.push(format!("{name} is not connected")),
                None if voter.disk_full || voter.lost_entries => missing.push(format!("{name} cannot write")),
                None => {}
            }
        }
        let spare = self.voters.len().saturating_sub(1) / 2;
        let first = affected.first().filter(|_| missing.len() > spare)?;
        let is_permanent = affected.len() > spare && affected.iter().all(|stores| stores == first);
        Some(LostQuorum { reason: missing.join(", and "), is_permanent })
    }
}

#[cfg(test)]
mod tests {
    use pd_member::Member;

    use super::*;

    /// Member `pd-N` runs on host N. Hosts 1 and 2 have one store each, and host 3 has stores 3 and 4.
    fn hosts(healthy: &[bool]) -> Hosts {
        let member = |(healthy, n): (&bool, u64)| MemberState {
            member: Member {
                name: format!("pd-{n}"),
                peer_urls: vec![format!("http://H{n}:2380")],
                ..Member::default()
            },
            healthy: Some(*healthy),
            ..MemberState::default()
        };
        let stores = [(1, "h1:20160"), (2, "h2:20160"), (3, "h3:20160"), (4, "h3:20161"), (5, "h5:20160")];
        Hosts::new(stores.into_iter(), healthy.iter().zip(1..).map(member).collect())
    }

    #[test]
    fn a_host_may_not_stop_while_pd_needs_its_member() {
        let reason = |healthy: &[bool], chosen: &[u64], held: &[u64]| {
            let lost = hosts(healthy).check(chosen, &held.iter().copied().collect())?;
            Some((lost.reason, lost.is_permanent))
        };
        let first = "pd-1 runs on the host of store 1";
        assert_eq!(reason(&[true; 3], &[1], &[]), None);
        assert_eq!(reason(&[true; 3], &[1, 3], &[]), None, "store 4 keeps its host running");
        assert_eq!(reason(&[true, false, true], &[2, 5], &[]), None, "pd-2 is missing already");
        let lost = reason(&[true, false, true], &[1], &[]);
        assert_eq!(lost, Some((format!("{first}, and pd-2 is not connected"), false)));
        let lost = reason(&[true; 3], &[1], &[3, 4]);
        assert_eq!(lost, Some((format!("{first}, and the host of pd-3 is on hold"), false)));
        assert!(matches!(reason(&[true; 3], &[1, 2], &[]), Some((_, false))), "they can stop in turn");
        assert_eq!(reason(&[true], &[1], &[]), Some((first.to_owned(), true)));
    }
}
