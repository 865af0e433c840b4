//! Resolves rules against the stores: which stores each rule allows, and where they are. The planner
//! recomputes this when a store joins, and when rules or labels change.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::store_set::StoreSet;
use super::{
    LabelConstraint, ListNo, Location, PlacementRules, RuleContent, RuleName, exclusive_label, matches_all,
};
use crate::config::KeyRange;
use crate::index::{RegionRef, StoreSlot};
use crate::model::{StoreId, StoreLabel};
use crate::operator::TargetRole;
use crate::refusal::Refusal;

/// The rule that applies without placement rules: this many voters, on stores without an exclusive label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConfiguredRule {
    pub max_replicas: usize,
    pub location_labels: Vec<String>,
    /// See [`Config::isolation_levels`](crate::Config::isolation_levels).
    pub isolation_levels: usize,
}

/// All rules, resolved for the present stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResolvedRules {
    written: Arc<PlacementRules>,
    /// By the numbers of the lists.
    lists: Arc<[ResolvedList]>,
    /// The list of all keys, if they have the same one.
    only_list: Option<ListNo>,
}

/// The rules of a Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResolvedList {
    /// In the order in which they apply.
    pub rules: Vec<ResolvedRule>,
    /// Number of voters that the rules ask for.
    pub voters: usize,
    /// Number of voters among them that store data. None when witnesses count like full replicas.
    pub copies: Option<usize>,
    /// Number of all replicas that the rules ask for.
    pub replicas: usize,
    /// True for the list that follows from the configuration. It removes no replicas because of the labels of
    /// their store: a user may have put them there before the label.
    pub is_configured: bool,
    /// True when the rules allow some voters and not others to lead.
    pub limits_leaders: bool,
    /// True when the rules have different location labels.
    pub mixes_locations: bool,
}

/// A rule of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResolvedRule {
    pub name: Arc<RuleName>,
    pub role: TargetRole,
    /// True when witnesses fill the places of the rule.
    pub is_witness: bool,
    pub count: usize,
    /// A new replica must not share this many of the first location labels with another one. 0: it may.
    pub isolation_levels: usize,
    /// True when the rule has location labels of its own, so that replicas which share a location move apart.
    /// Voters of other rules follow the cluster's labels, but only when they move for another reason.
    pub spreads: bool,
    constraints: Vec<LabelConstraint>,
    stores: StoreSet,
    locations: Arc<Locations>,
}

/// The locations of all stores by one list of location labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Locations {
    labels: Vec<String>,
    /// By the numbers of the stores.
    of_stores: Vec<StorePlace>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct StorePlace {
    /// The label that reserves the store. Replicas on stores that are reserved differently, such as those of
    /// TiKV and TiFlash, protect against different failures, so their locations are not compared.
    reserved: Option<StoreLabel>,
    location: Location,
}

/// The labels of all stores, by the numbers of the stores. None for a store that was never registered.
type Labels<'a> = [Option<&'a [StoreLabel]>];

impl Default for ResolvedRules {
    fn default() -> Self {
        ResolvedRules::new(Arc::default(), ConfiguredRule::default(), false, &[])
    }
}

impl ResolvedRules {
    /// `uses_witnesses` is `enable-witness`.
    pub fn new(
        written: Arc<PlacementRules>,
        configured: ConfiguredRule,
        uses_witnesses: bool,
        stores: &Labels<'_>,
    ) -> ResolvedRules {
        let mut resolver =
            Resolver { stores, cluster_labels: &configured.location_labels, locations: BTreeMap::new() };
        let levels = configured.isolation_levels;
        let content = RuleContent {
            role: TargetRole::Voter,
            is_witness: false,
            count: configured.max_replicas,
            label_constraints: Vec::new(),
            location_labels: configured.location_labels.clone(),
            isolation_level: String::new(),
        };
        let rule = resolver.rule(&content, Arc::new(RuleName::configured()));
        let rule = ResolvedRule { isolation_levels: levels, ..rule };
        let mut lists =
            vec![ResolvedList { is_configured: true, ..ResolvedList::of(vec![rule], uses_witnesses) }];
        for list in written.lists() {
            let rules = list.into_iter().map(|(name, content)| resolver.rule(content, Arc::clone(name)));
            lists.push(ResolvedList::of(rules.collect(), uses_witnesses));
        }
        let in_use = lists.len() - usize::from(!written.uses_configured());
        ResolvedRules { only_list: (in_use == 1).then(|| written.list_at(b"")), written, lists: lists.into() }
    }

    /// Other rules with the same lists, which need not be resolved again. None if their lists differ.
    pub fn with_same_lists(&self, written: &Arc<PlacementRules>) -> Option<ResolvedRules> {
        let is_same = written.has_same_lists(&self.written);
        is_same.then(|| ResolvedRules { written: Arc::clone(written), ..self.clone() })
    }

    /// The keys that have another list than in `old`. None if the lists themselves have changed. Their names
    /// and their order do not count, because both change whenever the first table with a placement policy is
    /// dropped.
    pub fn reassigned_since(&self, old: &ResolvedRules) -> Option<Vec<KeyRange>> {
        let is_same = self.written.uses_configured() == old.written.uses_configured()
            && (Arc::ptr_eq(&self.lists, &old.lists) || self.unnamed_lists() == old.unnamed_lists());
        is_same.then(|| self.written.changed_since(&old.written))
    }

    /// The lists without their names, in an order that depends only on what they ask for.
    fn unnamed_lists(&self) -> Vec<ResolvedList> {
        let mut lists = self.lists.to_vec();
        lists.iter_mut().flat_map(|list| &mut list.rules).for_each(|rule| rule.name = Arc::default());
        lists[1..].sort_by(|one, other| {
            one.rules.iter().map(ResolvedRule::demand).cmp(other.rules.iter().map(ResolvedRule::demand))
        });
        lists
    }

    pub fn written(&self) -> &Arc<PlacementRules> {
        &self.written
    }

    /// The number of the rule list of the Region that starts with this key.
    pub fn list_no(&self, start_key: &[u8]) -> ListNo {
        self.written.list_at(start_key)
    }

    /// The number of the Region's rule list.
    pub fn list_of(&self, region: &RegionRef<'_>) -> ListNo {
        self.only_list.unwrap_or_else(|| self.list_no(&region.start_key()))
    }

    pub fn list(&self, no: ListNo) -> &ResolvedList {
        self.lists.get(no.index()).unwrap_or(&self.lists[0])
    }

    pub fn list_at(&self, start_key: &[u8]) -> &ResolvedList {
        self.list(self.list_no(start_key))
    }

    /// The list that follows from the configuration.
    pub fn configured(&self) -> &ResolvedList {
        self.list(ListNo::CONFIGURED)
    }

    /// All lists by their numbers.
    pub fn all(&self) -> &[ResolvedList] {
        &self.lists
    }

    /// The lists that apply to any keys.
    pub fn in_use(&self) -> &[ResolvedList] {
        &self.lists[usize::from(!self.written.uses_configured())..]
    }

    /// True when some rule list allows some voters and not others to lead.
    pub fn limit_leaders(&self) -> bool {
        self.lists.iter().any(|list| list.limits_leaders)
    }

    /// True when there are placement rules.
    pub fn are_written(&self) -> bool {
        !self.written.is_empty()
    }

    /// Checks that some rule of the roles allows the store. Otherwise, the error says which label reserves
    /// the store, or names a rule that does not allow it.
    pub fn check_store(
        &self,
        (store, slot): (StoreId, Option<StoreSlot>),
        labels: &[StoreLabel],
        roles: &[TargetRole],
    ) -> Result<(), Refusal> {
        let mut rules =
            self.in_use().iter().flat_map(|list| &list.rules).filter(|rule| roles.contains(&rule.role));
        let first = rules.clone().next();
        if slot.is_some_and(|slot| rules.any(|rule| rule.allows(slot))) {
            return Ok(());
        }
        Err(refusal(store, exclusive_label(labels, &[]), first))
    }
}

fn refusal(store: StoreId, reserved_by: Option<&StoreLabel>, rule: Option<&ResolvedRule>) -> Refusal {
    match (reserved_by, rule) {
        (Some(label), _) => Refusal::Exclusive { store, label: format!("{}={}", label.key, label.value) },
        (None, rule) => Refusal::RuleForbids {
            store,
            rule: rule.map_or_else(Arc::default, |rule| Arc::clone(&rule.name)),
        },
    }
}

impl ResolvedList {
    /// True if a rule keeps its voters apart when they move, but moves none only to spread them.
    pub fn tolerates_crowding(&self) -> bool {
        self.rules.iter().any(|rule| rule.has_locations() && !rule.spreads)
    }

    fn of(mut rules: Vec<ResolvedRule>, uses_witnesses: bool) -> ResolvedList {
        // The leader needs the data, and so does at least one voter. tikv/pd accepts rules that ask for less.
        rules.iter_mut().for_each(|rule| rule.is_witness &= rule.role != TargetRole::Leader);
        if !uses_witnesses || !rules.iter().any(ResolvedRule::has_copies) {
            rules.iter_mut().for_each(|rule| rule.is_witness = false);
        }
        let count = |counts: fn(&ResolvedRule) -> bool| {
            rules.iter().filter(|rule| counts(rule)).fold(0_usize, |sum, rule| sum.saturating_add(rule.count))
        };
        ResolvedList {
            voters: count(ResolvedRule::votes),
            copies: uses_witnesses.then(|| count(ResolvedRule::has_copies)),
            replicas: count(|_| true),
            is_configured: false,
            mixes_locations: rules.iter().any(|rule| !rule.is_apart_from(&rules[0])),
            limits_leaders: rules.iter().any(|rule| {
                rule.is_witness || matches!(rule.role, TargetRole::Leader | TargetRole::Follower)
            }),
            rules,
        }
    }

    /// The only rule, if it asks for plain voters.
    pub fn plain_rule(&self) -> Option<&ResolvedRule> {
        match &self.rules[..] {
            [rule] if rule.role == TargetRole::Voter => Some(rule),
            _ => None,
        }
    }

    /// True when the rules want leaders on this store.
    pub fn lets_lead(&self, store: StoreSlot) -> bool {
        let names_leader = self.rules.iter().any(|rule| rule.role == TargetRole::Leader);
        let role = if names_leader { TargetRole::Leader } else { TargetRole::Voter };
        self.rules.iter().any(|rule| rule.role == role && !rule.is_witness && rule.allows(store))
    }

    /// True when a replica on this store can stay in a place of the rule.
    pub fn keeps(&self, rule: &ResolvedRule, store: Option<StoreSlot>) -> bool {
        self.is_configured || store.is_some_and(|store| rule.allows(store))
    }
}

impl ResolvedRule {
    pub const fn votes(&self) -> bool {
        !matches!(self.role, TargetRole::Learner)
    }

    /// What the rule asks for.
    fn demand(&self) -> impl Ord {
        (
            self.role,
            self.is_witness,
            self.count,
            self.isolation_levels,
            self.spreads,
            &self.constraints,
            &self.locations.labels,
        )
    }

    /// True when the rule asks for voters that store data.
    const fn has_copies(&self) -> bool {
        self.votes() && !self.is_witness
    }

    /// True when the constraints allow the store.
    pub fn allows(&self, store: StoreSlot) -> bool {
        self.stores.contains(store)
    }

    /// The stores that the constraints allow.
    pub fn stores(&self) -> impl Iterator<Item = StoreSlot> + '_ {
        self.stores.iter()
    }

    /// Checks that the constraints allow the store.
    pub fn check_store(
        &self,
        (store, slot): (StoreId, StoreSlot),
        labels: &[StoreLabel],
    ) -> Result<(), Refusal> {
        if self.allows(slot) {
            return Ok(());
        }
        Err(refusal(store, exclusive_label(labels, &self.constraints), Some(self)))
    }

    /// The labels that a store needs, such as `zone=a and disk=ssd`. None for a rule without constraints.
    pub fn needed_labels(&self) -> Option<String> {
        let each: Vec<String> = self.constraints.iter().map(ToString::to_string).collect();
        (!each.is_empty()).then(|| each.join(" and "))
    }

    /// True when the rule asks for TiFlash replicas.
    pub fn is_for_tiflash(&self) -> bool {
        !self.votes() && self.constraints.contains(&LabelConstraint::is("engine", "tiflash"))
    }

    /// The location label in which all replicas must differ.
    pub fn isolation_level(&self) -> Option<String> {
        self.isolation_levels.checked_sub(1).map(|level| self.label(level))
    }

    pub fn has_locations(&self) -> bool {
        !self.locations.labels.is_empty()
    }

    /// Number of location labels.
    pub fn label_count(&self) -> usize {
        self.locations.labels.len()
    }

    /// The location label with this index. Empty if there are fewer.
    pub fn label(&self, level: usize) -> String {
        self.locations.labels.get(level).cloned().unwrap_or_default()
    }

    pub fn location(&self, store: StoreSlot) -> &Location {
        self.place(store).map_or(Location::UNKNOWN, |place| &place.location)
    }

    /// True when replicas of both rules should be in different locations. With different location labels, a
    /// move that is better for one rule could be worse for the other, and the planning would never end.
    pub fn is_apart_from(&self, other: &ResolvedRule) -> bool {
        Arc::ptr_eq(&self.locations, &other.locations) || self.locations.labels == other.locations.labels
    }

    /// True when the locations of replicas on these stores are compared.
    pub fn compares(&self, one: StoreSlot, other: StoreSlot) -> bool {
        self.reserved(one) == self.reserved(other)
    }

    /// How many location labels the two stores have in common, counted from the widest.
    pub fn shared(&self, one: StoreSlot, other: StoreSlot) -> usize {
        if self.has_locations() && self.compares(one, other) {
            self.location(one).shared_with(self.location(other))
        } else {
            0
        }
    }

    /// How crowded the location of the store is when other replicas are on `others`.
    pub fn crowding(&self, store: StoreSlot, others: impl Iterator<Item = StoreSlot>) -> u64 {
        if !self.has_locations() {
            return 0;
        }
        let compared = others.filter(|other| self.compares(store, *other));
        self.location(store).crowding(compared.map(|other| self.location(other)))
    }

    fn reserved(&self, store: StoreSlot) -> Option<&StoreLabel> {
        self.place(store)?.reserved.as_ref()
    }

    fn place(&self, store: StoreSlot) -> Option<&StorePlace> {
        self.locations.of_stores.get(usize::from(store.0))
    }
}

struct Resolver<'a> {
    stores: &'a Labels<'a>,
    /// The setting `location-labels`.
    cluster_labels: &'a [String],
    /// Equal lists of labels share one copy.
    locations: BTreeMap<Vec<String>, Arc<Locations>>,
}

impl Resolver<'_> {
    fn rule(&mut self, content: &RuleContent, name: Arc<RuleName>) -> ResolvedRule {
        let allows = |labels: &Option<&[StoreLabel]>| {
            labels.is_some_and(|labels| matches_all(labels, &content.label_constraints))
        };
        // The configuration accepts the level in any case, and the first stored rule copies it from there.
        let is_level = |label: &String| label.eq_ignore_ascii_case(&content.isolation_level);
        let level = content.location_labels.iter().position(is_level);
        let spreads = !content.location_labels.is_empty();
        let is_isolated = spreads && !content.isolation_level.is_empty();
        // TiDB writes no location labels unless a policy has `SURVIVAL_PREFERENCES`.
        let follows_cluster = !spreads && content.role != TargetRole::Learner;
        let location_labels = if follows_cluster { self.cluster_labels } else { &content.location_labels };
        ResolvedRule {
            name,
            role: content.role,
            is_witness: content.is_witness,
            count: content.count,
            // An unknown level means the widest label, as in tikv/pd.
            isolation_levels: if is_isolated { level.unwrap_or(0) + 1 } else { 0 },
            spreads,
            constraints: content.label_constraints.clone(),
            stores: self.stores.iter().map(allows).collect(),
            locations: self.locations(location_labels),
        }
    }

    fn locations(&mut self, location_labels: &[String]) -> Arc<Locations> {
        if let Some(known) = self.locations.get(location_labels) {
            return Arc::clone(known);
        }
        let place = |labels: &Option<&[StoreLabel]>| {
            let labels = labels.unwrap_or_default();
            StorePlace {
                reserved: exclusive_label(labels, &[]).cloned(),
                location: Location::of(labels, location_labels),
            }
        };
        let of_stores = self.stores.iter().map(place).collect();
        let new = Arc::new(Locations { labels: location_labels.to_vec(), of_stores });
        self.locations.insert(location_labels.to_vec(), Arc::clone(&new));
        new
    }
}
