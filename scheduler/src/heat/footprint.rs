//! The load that one Region causes on each of its stores, and how that changes if its replicas or its leader
//! move.

use smallvec::SmallVec;

use super::HISTORY_S;
use super::measures::{Measures, WorkKind};
use crate::index::ListRole;
use crate::model::{Load, Peer, PeerId, StoreId, Time};

/// Clients read from the nearest replica, not from the leader, if a follower serves this part of the leader's
/// reads.
const NEAR_READS_PART: f64 = 0.1;

/// The stores of a Region's replicas with their roles. The newest replica comes last.
pub(crate) type Places = SmallVec<[(StoreId, ListRole); 4]>;

/// How the load of each store changes.
pub(crate) type Shift = SmallVec<[(StoreId, Measures); 2]>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Footprint {
    pub(super) written: Load,
    /// The replicas, with what is read from each.
    pub(super) replicas: SmallVec<[(StoreId, ListRole, Load); 4]>,
    pub evidence: Evidence,
}

/// For how long reports have shown the load of a Region. Load that does not stand out counts as old.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence {
    pub read_since: Time,
    /// The time between the first and the last report of the writes, in ms. None if they do not stand out.
    pub(super) written_ms: Option<u64>,
    /// When the last report of the writes began.
    pub(super) written_from: Time,
}

impl Evidence {
    /// For how many seconds the load is likely to be part of an imbalance that has lasted for `imbalance_s`.
    /// A Region reports its writes so late that they may have ended before the imbalance began.
    pub fn lasts_s(&self, kind: WorkKind, imbalance_s: f64, now: Time) -> f64 {
        let seconds = |ms: u64| ms as f64 / 1_000.0;
        match kind {
            WorkKind::Reads if self.read_since == Time(0) => imbalance_s,
            WorkKind::Reads => imbalance_s.min(seconds(now.ms_since(self.read_since))),
            _ if seconds(now.ms_since(self.written_from)) > imbalance_s.min(HISTORY_S) => 0.0,
            _ => self.written_ms.map_or(imbalance_s, |ms| imbalance_s.min(seconds(ms))),
        }
    }
}

pub(crate) fn places(peers: &[Peer], leader: PeerId) -> Places {
    peers.iter().map(|peer| (peer.store, ListRole::of(peer, leader, true))).collect()
}

impl Footprint {
    /// The load on a store. It is 0 if the store has no replica.
    pub fn on(&self, store: StoreId) -> Measures {
        match self.replicas.iter().find(|(on, ..)| *on == store) {
            Some((_, ListRole::Leader, read)) => Measures::of(*read, self.written),
            Some((_, ListRole::Follower | ListRole::Learner, read)) => self.of_follower(*read),
            Some((_, ListRole::Witness, _)) | None => Measures::default(),
        }
    }

    /// The load of a new follower or learner, which takes the reads of the one that it replaces.
    pub fn of_new_replica(&self, replaced: Option<StoreId>) -> Measures {
        let old = self
            .replicas
            .iter()
            .find(|(store, role, _)| Some(*store) == replaced && *role != ListRole::Leader);
        self.of_follower(old.map(|(.., read)| *read).unwrap_or_default())
    }

    /// Each replica stores what is written, and only the leader executes the queries.
    fn of_follower(&self, read: Load) -> Measures {
        Measures::of(read, Load { queries: 0.0, cpu_percent: 0.0, ..self.written })
    }

    pub fn places(&self) -> impl Iterator<Item = (StoreId, ListRole)> + '_ {
        self.replicas.iter().map(|(store, role, _)| (*store, *role))
    }

    pub fn leader(&self) -> Option<StoreId> {
        self.places().find(|(_, role)| *role == ListRole::Leader).map(|(store, _)| store)
    }

    /// The shift if another voter leads.
    pub fn transfer(&self, to: StoreId) -> Shift {
        let role = |(store, role)| match role {
            _ if store == to => (store, ListRole::Leader),
            ListRole::Leader => (store, ListRole::Follower),
            role => (store, role),
        };
        self.shift(&self.placed(&self.places().map(role).collect()))
    }

    /// The same Region with other replicas or another leader.
    pub fn placed(&self, places: &Places) -> Footprint {
        let read =
            |store| self.replicas.iter().find(|(on, ..)| *on == store).map_or_else(Load::default, |it| it.2);
        let leader = places.iter().find(|(_, role)| *role == ListRole::Leader).map(|(store, _)| *store);
        let swapped = self
            .leader()
            .zip(leader)
            .filter(|(old, new)| read(*new).bytes <= read(*old).bytes * NEAR_READS_PART);
        let read = |store| match swapped {
            Some((old, new)) if store == old => read(new),
            Some((old, new)) if store == new => read(old),
            Some(_) | None => read(store),
        };
        let replicas = places.iter().map(|(store, role)| (*store, *role, read(*store)));
        let mut placed = Footprint { replicas: replicas.collect(), ..*self };
        if let Some((.., newest)) = placed.replicas.last_mut() {
            let gone = self.places().filter(|(store, _)| !places.iter().any(|(stays, _)| stays == store));
            *newest = gone.fold(*newest, |sum, (store, _)| sum.with(read(store), |sum, read| sum + read));
        }
        placed
    }

    /// The differences between this footprint and a later one.
    pub fn shift(&self, after: &Footprint) -> Shift {
        let new = after.places().filter(|(store, _)| !self.places().any(|(known, _)| known == *store));
        let changes = self.places().chain(new).map(|(store, _)| (store, after.on(store) - self.on(store)));
        changes.filter(|(_, by)| *by != Measures::default()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ListRole::{Follower, Leader};

    /// Store 1 leads, and 10 bytes are written with 1 query.
    fn footprint(reads: [f64; 3]) -> Footprint {
        let replica = |(store, bytes)| {
            (StoreId(store), if store == 1 { Leader } else { Follower }, Load { bytes, ..Load::default() })
        };
        let written = Load { bytes: 10.0, queries: 1.0, ..Load::default() };
        Footprint { written, replicas: (1..).zip(reads).map(replica).collect(), ..Footprint::default() }
    }

    /// The store, and the change of its read bytes, written bytes and writing queries.
    fn numbers(shift: &Shift) -> Vec<(u64, [f64; 3])> {
        shift.iter().map(|(store, by)| (store.0, [by.0[0], by.0[4], by.0[6]])).collect()
    }

    #[test]
    fn a_transfer_moves_the_reads_unless_followers_serve_them_too() {
        let transfer = |reads| numbers(&footprint(reads).transfer(StoreId(2)));
        assert_eq!(transfer([90.0, 0.0, 0.0]), [(1, [-90.0, 0.0, -1.0]), (2, [90.0, 0.0, 1.0])]);
        for reads in [[33.0, 27.0, 30.0], [60.0, 15.0, 15.0]] {
            assert_eq!(transfer(reads), [(1, [0.0, 0.0, -1.0]), (2, [0.0, 0.0, 1.0])]);
        }
    }

    #[test]
    fn a_new_replica_takes_the_load_of_the_one_that_it_replaces() {
        let before = footprint([30.0; 3]);
        let after = [(1, Leader), (3, Follower), (4, Follower)].map(|(store, role)| (StoreId(store), role));
        let shift = before.shift(&before.placed(&after.into_iter().collect()));
        assert_eq!(numbers(&shift), [(2, [-30.0, -10.0, 0.0]), (4, [30.0, 10.0, 0.0])]);
    }
}
