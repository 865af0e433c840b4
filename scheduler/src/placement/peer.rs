//! The health of a peer, from the heartbeats of its Region and its store.

use std::collections::BTreeSet;

use crate::model::{
    DownPeer, OnRecord, Peer, PeerId, RegionReport, RegionView, StoreHealth, StoreProblem, Time,
};
use crate::operator::Cause;

use super::RepairTimes;

/// The state of a store, as far as it affects the peers on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreStatus {
    pub health: StoreHealth,
    /// Time of the last heartbeat. Without one, the time when the planner began to wait for it.
    pub silent_since: Time,
    /// True when the last heartbeat is known. Otherwise, the store has been silent at least since
    /// `silent_since`.
    pub is_on_record: bool,
    /// When the store's process restarted, if it did so since the planner started.
    pub restarted_at: Option<Time>,
    /// The store is being removed, and its replicas are moved away.
    pub is_offline: bool,
    /// A user has reserved the store for a stop, so its replicas are not replaced however long it is silent.
    pub is_held: bool,
    /// A label reserves the store for placement rules that name this label. Learners belong there, and voters
    /// do not.
    pub is_exclusive: bool,
    /// Size of the store's replicas after all running operators are done, divided by its weight. Among
    /// several surplus voters, the one on the fullest store is removed.
    pub load: u64,
}

/// Used for a store that was registered after the other stores were copied.
pub(super) const NOT_YET_KNOWN: StoreStatus = StoreStatus {
    health: StoreHealth::Awaited(OnRecord::Connected),
    silent_since: Time(0),
    is_on_record: false,
    restarted_at: None,
    is_offline: false,
    is_held: false,
    is_exclusive: false,
    load: 0,
};

impl StoreStatus {
    /// True when the store is healthy and not being removed, so that its voters can stay.
    pub(crate) fn keeps_voters(&self) -> bool {
        keeps_voters(self.health, self.is_offline)
    }

    /// When a Region that this store led lost its leader, given the Region's last report: when the store fell
    /// silent, or when it restarted. A Region can report some seconds after its store's last heartbeat.
    #[must_use]
    pub fn leader_lost_at(&self, last_report: Time) -> Option<Time> {
        match self.health.problem() {
            Some(_) => Some(self.silent_since.max(last_report)),
            None => self.restarted_at.filter(|restart| last_report <= *restart),
        }
    }
}

/// Computes [`StoreStatus::keeps_voters`] without the cost of a whole status.
pub(crate) fn keeps_voters(health: StoreHealth, is_offline: bool) -> bool {
    health.problem().is_none() && !is_offline
}

/// The part of a Region heartbeat that affects the fit.
pub(crate) struct Reported<'a> {
    pub leader: PeerId,
    pub down: &'a [DownPeer],
    /// The peers of all Regions whose reported down time the planner has confirmed itself. Only the fit fills
    /// it in.
    pub confirmed_down: &'a BTreeSet<PeerId>,
    pub pending: &'a [PeerId],
    pub size_mib: u64,
    /// The range of the Region. Only the planner fills it in, to find the rules.
    pub start_key: &'a [u8],
    pub end_key: &'a [u8],
}

static NO_PEERS: BTreeSet<PeerId> = BTreeSet::new();

impl<'a> From<&'a RegionView> for Reported<'a> {
    fn from(view: &'a RegionView) -> Reported<'a> {
        let size_mib = view.size_mib();
        let (start_key, end_key) = (&view.meta.start_key, &view.meta.end_key);
        Reported {
            leader: view.leader.id,
            down: &view.down,
            confirmed_down: &NO_PEERS,
            pending: &view.pending,
            size_mib,
            start_key,
            end_key,
        }
    }
}

impl<'a> From<&'a RegionReport> for Reported<'a> {
    fn from(report: &'a RegionReport) -> Reported<'a> {
        let size_mib = report.size_bytes.div_ceil(1 << 20);
        let (start_key, end_key) = (&report.meta.start_key, &report.meta.end_key);
        Reported {
            leader: report.leader.id,
            down: &report.down,
            confirmed_down: &NO_PEERS,
            pending: &report.pending,
            size_mib,
            start_key,
            end_key,
        }
    }
}

/// The state of a peer. If its store has a problem, that comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// The peer has no known problem.
    Healthy,
    /// Its store is being removed, so the peer must move.
    Offline,
    /// It is so far behind that it needs a snapshot.
    Pending,
    /// Lost: the leader cannot reach the peer, although its store sends heartbeats.
    Down,
    /// Lost because of its store.
    StoreLost(StoreProblem),
}

impl PeerState {
    /// True when the peer does not count for a majority.
    #[must_use]
    pub const fn is_lost(self) -> bool {
        matches!(self, PeerState::Down | PeerState::StoreLost(_))
    }
}

/// Everything that is known about the health of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerHealth {
    pub store: StoreStatus,
    /// For how long the leader has not reached the peer.
    pub down_s: Option<u64>,
    /// The planner has seen the peer reported as down for `max-store-down-time`.
    is_confirmed_down: bool,
    /// The peer is so far behind that it needs a snapshot.
    pub is_pending: bool,
    /// The peer is the leader of the Region.
    pub leads: bool,
}

impl PeerHealth {
    pub(crate) fn new(peer: &Peer, store: StoreStatus, region: &Reported<'_>) -> PeerHealth {
        PeerHealth {
            store,
            down_s: region.down.iter().find(|down| down.peer == peer.id).map(|down| down.seconds),
            is_confirmed_down: region.confirmed_down.contains(&peer.id),
            is_pending: region.pending.contains(&peer.id),
            leads: peer.id == region.leader,
        }
    }

    /// The state of the peer, for display.
    #[must_use]
    pub fn state(&self) -> PeerState {
        let store = self.store.health;
        let is_down = self.down_s.is_some();
        match if is_down { store.problem_of_missed() } else { store.problem() } {
            // PD has a record of each store that was removed for good, and its state is not Up.
            Some(StoreProblem::Gone) if !self.store.is_offline => {
                PeerState::StoreLost(StoreProblem::Unregistered)
            }
            Some(problem) => PeerState::StoreLost(problem),
            None if is_down => PeerState::Down,
            None if self.is_pending => PeerState::Pending,
            None if self.store.is_offline => PeerState::Offline,
            None => PeerState::Healthy,
        }
    }

    /// True when the peer works. None while the planner waits for the first heartbeat of its store.
    pub(crate) fn works(&self) -> Option<bool> {
        match self.store.health {
            _ if self.is_unhealthy() => Some(false),
            health if health.is_awaited() => None,
            health => Some(health.sends_heartbeats()),
        }
    }

    /// True when the peer works, and nobody has announced that its store will stop.
    pub(crate) fn stays_up(&self) -> bool {
        self.store.health == StoreHealth::Connected && !self.store.is_held && !self.is_unhealthy()
    }

    pub(crate) fn is_unhealthy(&self) -> bool {
        self.down_s.is_some() || self.is_pending
    }

    /// True when the store is known to send no heartbeats.
    pub(crate) fn is_silent(&self) -> bool {
        !self.store.health.is_awaited() && !self.store.health.sends_heartbeats()
    }

    /// Why the peer has to leave. None when it stays.
    pub(super) fn must_go(&self, times: &RepairTimes) -> Option<Cause> {
        // A new leader can report a healthy peer as down for hours, so the reported time does not count
        // alone.
        let is_confirmed =
            self.is_confirmed_down || self.store.health.problem_of_missed() == Some(StoreProblem::Down);
        let is_long = |down_s: u64| down_s.saturating_mul(1_000) >= times.max_store_down_time_ms;
        let is_missed = is_confirmed && self.down_s.is_some_and(is_long) && !self.store.is_held;
        // A leader has just reported its Region, so it is alive even if its store sends no heartbeats.
        if is_missed || self.store.health == StoreHealth::Down && !self.leads {
            Some(Cause::ReplaceDownPeer)
        } else {
            self.store.is_offline.then_some(Cause::ReplaceOfflinePeer)
        }
    }
}
