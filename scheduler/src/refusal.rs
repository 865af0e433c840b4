//! Reasons why the planner did not do something, with the numbers that decided. Every refusal is reported.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use crate::cluster::{CheckerName, SchedulerName};
use crate::model::{LimitKind, PeerId, Rate, RegionEpoch, RegionId, StoreHealth, StoreId, is_compute_label};
use crate::operator::Cause;
use crate::placement::Shortage;
use crate::rules::RuleName;

#[cfg(test)]
mod tests;

/// The reason for doing nothing, with the current value and the limit where there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("region {0} is not known")]
    UnknownRegion(RegionId),
    #[error("store {0} is not known")]
    UnknownStore(StoreId),
    /// The heartbeat names no leader or no peers, its leader is not one of its peers, or its range is
    /// reversed.
    #[error("region {region}: {what}")]
    BadReport {
        region: RegionId,
        /// What is wrong, or what is required.
        what: &'static str,
    },
    /// A heartbeat or request has an older epoch than the known one.
    #[error("region {region} is stale: epoch [{given}], known is region {known_region} with epoch [{known}]")]
    StaleEpoch {
        region: RegionId,
        /// Epoch in the heartbeat or request.
        given: RegionEpoch,
        /// The Region with the newer epoch: this one, or one that overlaps it.
        known_region: RegionId,
        known: RegionEpoch,
    },
    /// The heartbeat comes from a leader of an earlier term.
    #[error("region {region} is stale: term {given}, known is {known}")]
    StaleTerm { region: RegionId, given: u64, known: u64 },
    #[error("scheduling is halted")]
    Halted,
    /// Nothing else prevents this operator.
    #[error("PD would start {0} now, but a shadow only watches")]
    Shadow(Cause),
    /// This setting is off.
    #[error("{0} is off")]
    SwitchedOff(&'static str),
    #[error("{0} is removed")]
    SchedulerRemoved(SchedulerName),
    #[error("{scheduler} is paused for {} more", Lasting(*left_ms))]
    SchedulerPaused { scheduler: SchedulerName, left_ms: u64 },
    #[error("the {checker} checker is paused for {} more", Lasting(*left_ms))]
    CheckerPaused { checker: CheckerName, left_ms: u64 },
    #[error("the PD leader is new, so it balances sizes and leaders only in {}, when all regions have reported their load", Lasting(*left_ms))]
    LoadUnknown { left_ms: u64 },
    /// The balance waits until all routes are known.
    #[error("not all routes are known yet: store {store} reports {reported} replicas, {known} are known")]
    NotPrepared {
        /// A store with replicas that are not yet known.
        store: StoreId,
        /// Replicas that the store reports.
        reported: u64,
        /// Replicas of the store in the index.
        known: u64,
    },
    /// The planner has too few IDs. Pass more to `handle_ids` and try again.
    #[error("{needed} IDs are needed, {available} are available")]
    IdsLacking { needed: u64, available: u64 },
    #[error("{count} new regions were requested, the limit is {limit}")]
    TooManySplits { count: u64, limit: u64 },
    #[error("region {0} has an operator already")]
    OperatorRuns(RegionId),
    #[error("region {0} has no operator")]
    NoOperator(RegionId),
    #[error("region {0} already is as requested")]
    NothingToDo(RegionId),
    #[error("{running} operators of this kind are running, the limit is {limit} ({item})")]
    OperatorLimit {
        /// The setting with the limit.
        item: &'static str,
        running: usize,
        limit: usize,
    },
    #[error("region {0} is in a joint state")]
    Joint(RegionId),
    #[error("region {0} has no known leader")]
    NoLeader(RegionId),
    /// The store of the Region's last leader has stopped or restarted, and no other leader has reported.
    #[error("region {region} was led by store {store}, and has had no leader for {} as far as PD knows", Lasting(*for_ms))]
    LeaderLost {
        region: RegionId,
        store: StoreId,
        for_ms: u64,
        /// Of the connected stores with its other voters, the one that has run longest. So if a restart of
        /// this one does not help, another is next. None while one of them may be restarting.
        candidate: Option<StoreId>,
    },
    #[error("store {0} holds a replica of the region already")]
    HoldsReplica(StoreId),
    #[error("store {0} holds no replica of the region")]
    HoldsNoReplica(StoreId),
    #[error("store {0} is being removed or was removed")]
    StoreLeaves(StoreId),
    #[error("{}", silence(*store, *health, *silent_ms, *is_awaited))]
    StoreSilent {
        store: StoreId,
        health: StoreHealth,
        /// Time without a heartbeat. If this planner has received none, it counts from the last recorded
        /// heartbeat.
        silent_ms: u64,
        /// True when the store has sent no heartbeat since the planner started.
        is_awaited: bool,
    },
    #[error("store {0} cannot be reached at its advertised address")]
    StoreUnreached(StoreId),
    #[error("store {0} is busy")]
    StoreBusy(StoreId),
    #[error("store {0} is about to stop and gets no leaders")]
    StoreStopping(StoreId),
    /// A user has reserved the store for a stop.
    #[error("store {0} is on hold, so it gets neither leaders nor replicas")]
    StoreHeld(StoreId),
    /// The store reports damaged replicas, or has not had time to delete their data.
    #[error("store {0} has damaged data, and gets no replicas until it has deleted that data")]
    StoreDamaged(StoreId),
    #[error("store {0} has less than 5 % of its disk free, so it would reject leaders")]
    AlmostFull(StoreId),
    /// A leader transfer to the store had no effect a short time ago.
    #[error("store {store} has ignored a leader transfer, so leaders avoid it for {} more", Lasting(*left_ms))]
    IgnoredTransfer { store: StoreId, left_ms: u64 },
    #[error(
        "store {store} has restarted unexpectedly {times} times in a row, so leaders avoid it for {} after the last restart",
        Lasting(*wait_ms)
    )]
    KeepsCrashing { store: StoreId, times: u64, wait_ms: u64 },
    #[error("store {0} is set aside by its label specialUse")]
    SpecialUse(StoreId),
    #[error("evict-leader-scheduler keeps leaders off store {0}")]
    LeadersEvicted(StoreId),
    #[error("store {store} is slow, and {scheduler} keeps leaders and new replicas off it")]
    StoreSlow {
        store: StoreId,
        /// The scheduler that has found it.
        scheduler: SchedulerName,
    },
    /// The connections of the store to other stores are slow, so it gets no leaders.
    #[error(
        "store {0} has a slow network, and evict-slow-store-scheduler keeps leaders and new replicas off it"
    )]
    NetworkSlow(StoreId),
    /// The label property `reject-leader` names a label of the store.
    #[error("store {store} has the label {label}, which rejects leaders (label-property reject-leader)")]
    LeadersRejected {
        store: StoreId,
        /// For example `zone=z1`.
        label: String,
    },
    /// A user moves leaders to the store, so it gives none away.
    #[error("grant-leader-scheduler keeps the leaders of store {0} there")]
    LeadersGranted(StoreId),
    /// A label reserves the store for replicas of rules that name this label.
    #[error("store {store} has the label {label} and {}", reserved_for(label))]
    Exclusive {
        store: StoreId,
        /// For example `engine=tiflash`.
        label: String,
    },
    #[error("placement rule {rule} does not allow store {store}")]
    RuleForbids {
        store: StoreId,
        /// The rule whose place the replica would fill.
        rule: Arc<RuleName>,
    },
    /// The stores in service cannot satisfy a placement rule.
    #[error("{0}")]
    TooFewStores(Box<Shortage>),
    /// An operator would violate the placement rules of the Region more than before, or add too many
    /// replicas.
    #[error("region {region} would {what}")]
    BreaksRules {
        region: RegionId,
        /// What would get worse.
        what: &'static str,
    },
    /// A label keeps the planner from moving or merging the Region. Repairs ignore labels.
    #[error("label rule {rule} gives region {region} {effect}")]
    LabelForbids {
        region: RegionId,
        /// The ID of the label rule.
        rule: String,
        /// The label, and what it forbids.
        effect: &'static str,
    },
    /// The store is in the same location as another replica of the Region. The replica that would be replaced
    /// is not.
    #[error(
        "store {other} already holds a replica of the region, and store {store} has the same {label} label, or one of them has none"
    )]
    SharesLocation {
        store: StoreId,
        /// The store with the other replica.
        other: StoreId,
        /// The location label that would have to differ.
        label: String,
    },
    #[error("store {store} uses {} of its disk, the limit is {} (low-space-ratio)", Percent(*used_per_mille), Percent(*limit_per_mille))]
    LowSpace { store: StoreId, used_per_mille: u64, limit_per_mille: u64 },
    /// The store is too full even for a Region that has lost a voter.
    #[error(
        "store {store} would use {} of its disk with the replica, and even the repair of a lost replica stops at {}",
        Percent(*used_per_mille),
        Percent(*limit_per_mille)
    )]
    DiskReserve { store: StoreId, used_per_mille: u64, limit_per_mille: u64 },
    /// The store sends or receives too many snapshots.
    #[error("store {store} has {count} running snapshots, the limit is {limit} (max-snapshot-count)")]
    Snapshots { store: StoreId, count: u64, limit: u64 },
    #[error("store {store} has {count} pending peers, the limit is {limit} (max-pending-peer-count)")]
    PendingPeers { store: StoreId, count: u64, limit: u64 },
    /// Too many replicas are in flight to or from the store.
    #[error(
        "store {store} has {count} running moves of {bytes} bytes, the limit is {limit} or {limit_bytes} bytes"
    )]
    MovesInFlight {
        store: StoreId,
        count: u64,
        /// Total size of these moves.
        bytes: u64,
        /// This many moves are always allowed.
        limit: u64,
        /// More moves are allowed up to this total size.
        limit_bytes: u64,
    },
    /// The store limit is used up for now.
    #[error("store {store} has used up its store limit of {rate} per minute for {kind}")]
    StoreLimit {
        store: StoreId,
        kind: LimitKind,
        rate: Rate,
        /// Units left in the bucket.
        available: u64,
        /// Units that the operator costs.
        needed: u64,
    },
    #[error("peer {0} is down or pending")]
    PeerUnhealthy(PeerId),
    #[error("peer {0} is not a voter")]
    NotVoter(PeerId),
    /// A replica of the Region has to become a witness, but the last switch was a short time ago.
    #[error(
        "no replica of region {region} becomes a witness for {} more (switch-witness-interval)",
        Lasting(*left_ms)
    )]
    WitnessInterval { region: RegionId, left_ms: u64 },
    /// A client has scattered the Region a short time ago. Repairs and the balance of load ignore this.
    #[error(
        "region {region} was just scattered, so the balance leaves it alone for {} more, unless a store joins or the region becomes hot",
        Lasting(*left_ms)
    )]
    RecentlyScattered {
        region: RegionId,
        /// Time until the balance may move the Region.
        left_ms: u64,
    },
    /// The balance does not undo its own moves.
    #[error("region {region} has just left store {store}, so the balance does not bring it back for {} more", Lasting(*left_ms))]
    RecentlyLeft { region: RegionId, store: StoreId, left_ms: u64 },
    #[error("region {region} was just changed for its load, and rests for {} more (max-zombie-rounds)", Lasting(*left_ms))]
    Resting { region: RegionId, left_ms: u64 },
    #[error(
        "region {region} has {size_mib} MiB, the limit for moving it for its load is {limit_mib} MiB (max-movable-hot-peer-size)"
    )]
    TooLargeToMove { region: RegionId, size_mib: u64, limit_mib: u64 },
    /// The balance of sizes has to make room before the store can take more load.
    #[error("store {0} holds more than its target size, so it has no room for busy replicas")]
    AboveTarget(StoreId),
    #[error("store {0} holds far less than its target size, so it gives no more replicas away for its load")]
    BelowTarget(StoreId),
    /// The replicas of a Region are kept apart by this label, and the other stores have enough values for all
    /// of them.
    #[error("store {store} has no {label} label, so no replica on it would count as apart from the others")]
    LacksLabel { store: StoreId, label: String },
    /// The request was accepted, and its operator starts later.
    #[error("region {0} will be scattered as soon as it has no operator and the store limits allow it")]
    ScatterQueued(RegionId),
    /// No store may take the replica. The reasons of the single stores come before this one in the list.
    #[error(
        "no store can take a replica of region {region}: {up} of {stores} stores are in service{}{}",
        each(because),
        another_store(*stores, because, needs.as_deref())
    )]
    NoTarget {
        region: RegionId,
        stores: usize,
        /// Stores among them that are Up and not silent.
        up: usize,
        /// Number of stores by reason, the most frequent first.
        because: Vec<(RefusalKind, usize)>,
        /// The rule that asks for the replica.
        rule: Arc<RuleName>,
        /// A sentence that names the rule, and the labels that a new store needs. None when the configured
        /// rule applies and accepts any store.
        needs: Option<Box<str>>,
    },
    #[error("no other voter of region {0} can lead")]
    NoLeaderTarget(RegionId),
    /// Removing the peer or its data would leave too few healthy voters. Where data is at stake, witnesses do
    /// not count.
    #[error("region {region} has too few other healthy voters: {healthy} instead of {needed}")]
    TooFewHealthy {
        region: RegionId,
        /// Healthy voters without the peer.
        healthy: usize,
        needed: usize,
    },
    #[error(
        "{times} operators timed out in the last {} and none finished; the latest, for region {region}: {last}",
        Lasting(*for_ms)
    )]
    TimesOut {
        region: RegionId,
        /// Timeouts since the last operator that finished.
        times: u64,
        /// Time since the first of these timeouts.
        for_ms: u64,
        /// What the last operator did not complete.
        last: String,
    },
    #[error("{count} {what} are known, the limit is {limit}")]
    Full {
        /// What the limit counts: stores or Regions.
        what: &'static str,
        count: u64,
        limit: u64,
    },
    #[error("{0}")]
    BadRequest(Cow<'static, str>),
}

/// Defines [`RefusalKind`], with one variant for each variant of [`Refusal`].
macro_rules! refusal_kinds {
    ($($kind:ident)*) => {
        /// A refusal without its details, for counters.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum RefusalKind {
            $($kind,)*
        }

        impl Refusal {
            #[must_use]
            pub const fn kind(&self) -> RefusalKind {
                match self {
                    $(Refusal::$kind { .. } => RefusalKind::$kind,)*
                }
            }
        }

        #[cfg(test)]
        const ALL_KINDS: &[RefusalKind] = &[$(RefusalKind::$kind),*];
    };
}

refusal_kinds! {
    RecentlyLeft Resting TooLargeToMove AboveTarget BelowTarget LacksLabel
    UnknownRegion UnknownStore BadReport StaleEpoch StaleTerm Halted SwitchedOff SchedulerRemoved SchedulerPaused
    CheckerPaused NotPrepared IdsLacking TooManySplits OperatorRuns NoOperator NothingToDo OperatorLimit Joint NoLeader
    HoldsReplica HoldsNoReplica StoreLeaves StoreSilent StoreUnreached StoreBusy StoreStopping StoreDamaged AlmostFull
    IgnoredTransfer SpecialUse LeadersEvicted StoreSlow NetworkSlow LeadersRejected LeadersGranted Exclusive RuleForbids
    TooFewStores BreaksRules LabelForbids SharesLocation LowSpace Snapshots PendingPeers MovesInFlight StoreLimit
    PeerUnhealthy NotVoter WitnessInterval RecentlyScattered NoTarget NoLeaderTarget TooFewHealthy TimesOut Full
    BadRequest Shadow StoreHeld DiskReserve KeepsCrashing ScatterQueued LoadUnknown LeaderLost
}

impl Refusal {
    /// True when a store with this refusal may soon take a replica.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            Refusal::MovesInFlight { .. }
            | Refusal::StoreLimit { .. }
            | Refusal::StoreBusy(_)
            | Refusal::StoreDamaged(_)
            | Refusal::Snapshots { .. }
            | Refusal::PendingPeers { .. } => true,
            Refusal::StoreSilent { health, .. } => *health != StoreHealth::Down,
            _ => false,
        }
    }

    /// True for a limit that lets the next replica pass so soon that a better move is worth waiting for. A
    /// user who throttles one store does not want the others to wait for it.
    pub(crate) fn is_worth_waiting(&self) -> bool {
        const WAIT_MS_MAX: u64 = 15_000;
        matches!(self, Refusal::MovesInFlight { .. }) || self.refill_ms().is_some_and(|ms| ms <= WAIT_MS_MAX)
    }

    /// Time in ms in which an empty bucket of the store limit fills up to the units needed. None for other
    /// refusals: waiting alone does not end them.
    pub(crate) const fn refill_ms(&self) -> Option<u64> {
        match self {
            Refusal::StoreLimit { rate, needed, .. } => needed.saturating_mul(60_000).checked_div(rate.0),
            _ => None,
        }
    }
}

/// Describes a store that is not connected, or that has not sent its first heartbeat yet.
fn silence(store: StoreId, health: StoreHealth, silent_ms: u64, is_awaited: bool) -> String {
    if is_awaited && health != StoreHealth::Down {
        return format!("store {store} has not sent its first heartbeat to this leader yet");
    }
    if health == StoreHealth::StreamClosed {
        return format!("store {store} has closed its heartbeat stream, and has not reconnected yet");
    }
    let state =
        if health.problem() == Some(crate::model::StoreProblem::Down) { "down" } else { "disconnected" };
    format!("store {store} has sent no heartbeat for {}, and is {state}", Lasting(silent_ms))
}

/// Says which replicas a store with this exclusive label takes.
fn reserved_for(label: &str) -> &'static str {
    if label.split_once('=').is_some_and(|(key, value)| is_compute_label(key, value)) {
        "takes no replicas, because a compute node stores no data"
    } else {
        "takes only replicas of placement rules that name this label"
    }
}

/// Formats a duration in ms for people: `27 s`, `4 m`.
pub(crate) struct Lasting(pub(crate) u64);

impl fmt::Display for Lasting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 / 1_000 {
            0 => write!(f, "less than 1 s"),
            s @ 1..60 => write!(f, "{s} s"),
            s @ 60..3_600 => write!(f, "{} m", s / 60),
            s @ 3_600..172_800 => write!(f, "{} h", s / 3_600),
            s => write!(f, "{} d", s / 86_400),
        }
    }
}

/// Formats per mille as percent: `80 %`, `80.4 %`.
struct Percent(u64);

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0 / 10, self.0 % 10) {
            (whole, 0) => write!(f, "{whole} %"),
            (whole, tenth) => write!(f, "{whole}.{tenth} %"),
        }
    }
}

/// The name in responses and metrics. It stays when a kind is renamed here.
impl fmt::Display for RefusalKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RefusalKind::PeerUnhealthy => f.write_str("Ailing"),
            other => fmt::Debug::fmt(other, f),
        }
    }
}

/// Says which store would help. If any store would, it says so only when each store already holds a replica
/// of the Region.
fn another_store(stores: usize, because: &[(RefusalKind, usize)], needs: Option<&str>) -> String {
    let all_hold = because.contains(&(RefusalKind::HoldsReplica, stores));
    needs.or(all_hold.then_some("start another store")).map_or_else(String::new, |text| format!("; {text}"))
}

/// Lists the reasons of stores: `; 2 hold a replica of it, 1 is too full`.
fn each(because: &[(RefusalKind, usize)]) -> String {
    let reported = |(kind, count): &(RefusalKind, usize)| {
        let (one, many) = match kind {
            RefusalKind::HoldsReplica => ("holds a replica of it", "hold a replica of it"),
            RefusalKind::StoreLeaves => ("is being removed", "are being removed"),
            RefusalKind::StoreSilent => ("is disconnected", "are disconnected"),
            RefusalKind::StoreUnreached => ("cannot be reached", "cannot be reached"),
            RefusalKind::StoreBusy => ("is busy", "are busy"),
            RefusalKind::StoreDamaged => ("has damaged data", "have damaged data"),
            RefusalKind::Exclusive | RefusalKind::SpecialUse => {
                ("is reserved by a label", "are reserved by a label")
            }
            RefusalKind::RuleForbids => {
                ("is not allowed by its placement rule", "are not allowed by its placement rule")
            }
            RefusalKind::SharesLocation => {
                ("shares the location of another replica", "share the location of another replica")
            }
            RefusalKind::LeadersEvicted => (
                "would have to lead it, but its leaders are evicted",
                "would have to lead it, but their leaders are evicted",
            ),
            RefusalKind::LeadersRejected
            | RefusalKind::StoreStopping
            | RefusalKind::AlmostFull
            | RefusalKind::KeepsCrashing
            | RefusalKind::IgnoredTransfer => {
                ("would have to lead it, but gets no leaders", "would have to lead it, but get no leaders")
            }
            RefusalKind::StoreSlow => ("is slow", "are slow"),
            RefusalKind::NetworkSlow => ("has a slow network", "have a slow network"),
            RefusalKind::LowSpace | RefusalKind::DiskReserve => ("is too full", "are too full"),
            RefusalKind::Snapshots => ("has too many running snapshots", "have too many running snapshots"),
            RefusalKind::PendingPeers => ("has too many pending replicas", "have too many pending replicas"),
            // The filters of a store give no other kinds. If one occurs, print its name.
            other => return format!("{count}: {other}"),
        };
        format!("{count} {}", if *count == 1 { one } else { many })
    };
    let all: Vec<String> = because.iter().map(reported).collect();
    if all.is_empty() { String::new() } else { format!("; {}", all.join(", ")) }
}
