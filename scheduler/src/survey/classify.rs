//! Derives the severity and the cause of a Region's problem from its fit.

use super::finding::RegionCause;
use crate::model::{PeerRole, StoreId, Time};
use crate::placement::{PeerFit, PeerState, ProblemKinds, RegionFit};

/// The problem of a Region. If there are several, only the worst counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RegionProblem {
    /// Half of the voters or more are lost.
    NoQuorum,
    /// Only one voter is alive, or all other living voters have been far behind for a long time.
    LastReplica,
    /// Fewer voters are alive than the rule requires.
    Short,
    /// A replica is far behind.
    Pending,
    /// There is a learner, a surplus voter or an unfinished change of membership.
    Leftover,
}

/// A Region that does not satisfy its rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Classified {
    /// None when the Region only waits for a drain, or for a store that its rule allows.
    pub worst: Option<RegionProblem>,
    pub kinds: ProblemKinds,
    pub cause: Option<RegionCause>,
    /// The last heartbeat of the store that is the cause.
    pub since: Option<Time>,
    /// Another store that must come back when the majority is lost: the one that was lost first.
    pub also: Option<StoreId>,
    /// True when all living voters but one are far behind. This is normal for a moment after a change of
    /// leader, so it counts as `LastReplica` only if it stays.
    pub is_thin: bool,
}

/// A lost replica, with the time since which its store is silent. After a change of the PD leader, two stores
/// may have the same time. The store ID then decides, so that all Regions name the same store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Lost {
    since: Time,
    store: StoreId,
    cause: RegionCause,
}

/// Highest `conf_ver` of a Region that never had more than one voter. A new Region starts with one voter, and
/// its first learner adds 1.
const CONF_VER_FIRST_MAX: u64 = 2;

/// Returns the problem of a Region with its cause. None when the Region satisfies its rules. `lacks_stores`
/// says whether too few stores match one of its rules for voters.
pub(super) fn classify(
    fit: &RegionFit,
    conf_ver: u64,
    lacks_stores: impl Fn() -> bool,
) -> Option<Classified> {
    let kinds = fit.kinds();
    if kinds.is_empty() {
        return None;
    }
    let (wanted, voters) = (fit.wanted, fit.voters());
    let lost = || fit.peers().iter().filter_map(Lost::of);
    // A lost learner, such as one of TiFlash, does not explain a lack of voters.
    let lost_voters =
        || fit.peers().iter().filter(|it| it.peer.role != PeerRole::Learner).filter_map(Lost::of);
    let first = lost_voters().min().or_else(|| lost().min());
    let last = lost_voters().max().or_else(|| lost().max());
    // A lost replica is the cause even if there are too few stores.
    let too_few =
        |lost: Option<Lost>| (lost.is_none() && lacks_stores()).then_some(RegionCause::TooFewStores);
    let is_new = voters.count == 1 && conf_ver <= CONF_VER_FIRST_MAX;
    let (worst, blamed, other) = if !voters.has_majority {
        // The cause is the store that was lost last, because the majority was lost with it.
        (Some(RegionProblem::NoQuorum), last, None)
    } else if is_new && wanted > 1 {
        // No replica was lost: every new Raft group starts with one voter.
        (Some(RegionProblem::Short), None, too_few(None).or(Some(RegionCause::FirstReplicas)))
    } else if voters.living <= 1 && wanted > 1 || fit.has_last_copy() {
        (Some(RegionProblem::LastReplica), last, too_few(last))
    } else if voters.living < wanted {
        (Some(RegionProblem::Short), first, too_few(first))
    } else if kinds.has(ProblemKinds::PENDING) {
        (Some(RegionProblem::Pending), None, None)
    } else if kinds.has(ProblemKinds::UNPLACED) && !fit.has_misplaced_peer() || kinds.has(ProblemKinds::DOWN)
    {
        (Some(RegionProblem::Leftover), first, None)
    } else {
        (None, None, None)
    };
    let is_silent = |lost: &Lost| matches!(lost.cause, RegionCause::Store(..));
    let also = first.filter(|_| !voters.has_majority).map(|lost| lost.store);
    Some(Classified {
        worst,
        kinds,
        cause: blamed.map(|lost| lost.cause).or(other),
        since: blamed.filter(is_silent).map(|lost| lost.since),
        also: also.filter(|store| blamed.is_none_or(|blamed| blamed.store != *store)),
        is_thin: voters.healthy <= 1 && voters.living > 1 && wanted > 1,
    })
}

impl Lost {
    fn of(peer: &PeerFit) -> Option<Lost> {
        let store = peer.peer.store;
        match peer.health.state() {
            PeerState::StoreLost(problem) => {
                let since = peer.health.store.silent_since;
                Some(Lost { since, store, cause: RegionCause::Store(store, problem) })
            }
            PeerState::Down => {
                // Sort by the time without contact, the longest first. These values are larger than any real
                // time, so silent stores come before them.
                let since = Time(u64::MAX - peer.health.down_s.unwrap_or(0));
                Some(Lost { since, store, cause: RegionCause::PeerDown(store) })
            }
            PeerState::Healthy | PeerState::Offline | PeerState::Pending => None,
        }
    }
}
