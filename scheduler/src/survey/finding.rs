//! The result of a survey: one finding for each kind of problem and each cause.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::checks::FindingKind;
use super::domains::{Outage, Survives};
use super::location_labels::LocationLabels;
use super::outlook::Outlook;
use super::progress::ReportProgress;
use crate::model::{RegionId, StoreId, StoreProblem, Time};
use crate::placement::Shortage;
use crate::refusal::Refusal;

/// The placement rule whose number of replicas is `max-replicas`.
const DEFAULT_RULE: &str = "pd/default";
/// At most this many Regions are listed in a finding.
pub const SUBJECTS_MAX: usize = 50;

/// The single cause of a Region's problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RegionCause {
    /// A store with a problem.
    Store(StoreId, StoreProblem),
    /// Leaders cannot reach their peers on this store, although it sends heartbeats.
    PeerDown(StoreId),
    /// Too few stores in service match a placement rule of the Region. [`Finding::reason`] names the rule.
    TooFewStores,
    /// The Region never had more than one voter. Its other replicas were not created yet.
    FirstReplicas,
    /// Scheduling is halted, so no operators are created.
    Halted,
    /// None of the expected stores sends heartbeats. Contains their number, which is at least 2.
    AllStores(u64),
}

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FindingSubject {
    Region(RegionId),
    Store(StoreId),
    /// A key range: the first key, and the first key after the range.
    Range(Bytes, Bytes),
}

/// One problem with one cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub cause: Option<RegionCause>,
    /// Other stores that contribute to the problem. It also helps if one of them comes back. At most
    /// `SUBJECTS_MAX`.
    pub also: Vec<StoreId>,
    /// Set if the store in `cause` has failed together with others. The finding then covers all of them.
    pub outage: Option<Outage>,
    /// The planner's reason.
    pub reason: Option<Refusal>,
    /// What the planner will do about Regions that lack a replica because of a store.
    pub outlook: Option<Outlook>,
    /// Number of Regions, stores or holes.
    pub count: u64,
    /// Total size of the Regions, counted as in the size of a store. None if the finding is not about Regions.
    pub bytes: Option<u64>,
    /// Start of the problem.
    pub since: Option<Time>,
    /// All stores that it is about, or at most `SUBJECTS_MAX` Regions in key order.
    pub subjects: Vec<FindingSubject>,
}

/// The cluster's part of the health status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// Time of the survey.
    pub at: Time,
    /// True while the planner still learns the state of the cluster. Holes, and stores that have never sent a
    /// heartbeat, are not reported then.
    pub learning: bool,
    /// When the planner started.
    pub began: Time,
    /// How much the planner has learned.
    pub heard: ReportProgress,
    pub findings: Vec<Finding>,
    /// What the Regions would survive if all their replicas were healthy.
    pub survives: Survives,
    pub labels: LocationLabels,
}

impl Finding {
    /// A finding of this kind that has counted nothing yet.
    #[must_use]
    pub const fn of(kind: FindingKind) -> Finding {
        Finding {
            kind,
            cause: None,
            also: Vec::new(),
            outage: None,
            reason: None,
            outlook: None,
            count: 0,
            bytes: None,
            since: None,
            subjects: Vec::new(),
        }
    }

    /// The stores that have or cause the problem, ordered by ID.
    #[must_use]
    pub fn stores(&self) -> Vec<StoreId> {
        let named = self
            .subjects
            .iter()
            .filter_map(|it| if let FindingSubject::Store(store) = it { Some(*store) } else { None });
        let failed = self.outage.iter().flat_map(|outage| &outage.stores).chain(&self.also).copied();
        let all = named.chain(failed).chain(self.cause.and_then(RegionCause::store));
        all.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The placement rule that has too few stores. `None` if the cluster simply has fewer stores than
    /// `max-replicas`.
    #[must_use]
    pub fn rule_shortage(&self) -> Option<&Shortage> {
        let Some(Refusal::TooFewStores(shortage)) = &self.reason else { return None };
        let accepts_any_store = shortage.labels.is_none() && shortage.isolation_level.is_none();
        let is_plain =
            accepts_any_store && shortage.rivals.is_empty() && shortage.rule.to_string() == DEFAULT_RULE;
        if is_plain { None } else { Some(shortage.as_ref()) }
    }

    /// The name of the placement rule that has too few stores.
    #[must_use]
    pub fn short_rule_name(&self) -> String {
        self.rule_shortage().map_or_else(|| DEFAULT_RULE.to_owned(), |shortage| shortage.rule.to_string())
    }

    /// Whether [`Finding::count`] counts subjects like this one. A blocked drain lists stores, but counts
    /// Regions.
    #[must_use]
    pub fn counts(&self, subject: &FindingSubject) -> bool {
        self.kind != FindingKind::DrainBlocked || !matches!(subject, FindingSubject::Store(_))
    }
}

impl RegionCause {
    /// The store that causes the problem, if there is one.
    #[must_use]
    pub const fn store(self) -> Option<StoreId> {
        match self {
            RegionCause::Store(store, _) | RegionCause::PeerDown(store) => Some(store),
            RegionCause::TooFewStores
            | RegionCause::FirstReplicas
            | RegionCause::Halted
            | RegionCause::AllStores(_) => None,
        }
    }
}
