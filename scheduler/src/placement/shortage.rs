//! Finds the placement rules that the stores in service cannot satisfy, and says which store is missing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Placement, StoreStatus};
use crate::index::StoreSlot;
use crate::model::{StoreHealth, StoreProblem};
use crate::refusal::Refusal;
use crate::rules::{ResolvedList, ResolvedRule, RuleName};

/// A placement rule that has too few stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shortage {
    pub rule: RuleName,
    /// Other rules of the same Regions that compete for the stores of `rule`, because a store holds only one
    /// replica of a Region. Both numbers include these rules.
    pub rivals: Vec<RuleName>,
    /// Matching stores in service. With `isolation_level`, their different locations.
    pub stores: usize,
    pub needed: usize,
    /// The isolation level, if enough stores match, but they are in too few locations.
    pub isolation_level: Option<String>,
    /// The labels that a new store needs, such as `zone=a and disk=ssd`. None for a rule without constraints.
    pub labels: Option<String>,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shortage { rule, rivals, stores, needed, isolation_level, labels } = self;
        if let Some(level) = isolation_level {
            let labels = labels.as_ref().map_or_else(String::new, |labels| format!("{labels} and "));
            return write!(
                f,
                "placement rule {rule} needs stores with {needed} different values of {level} (isolation-level), but those in \
                 service have {stores}; a new store needs {labels}another value of {level}"
            );
        }
        if rivals.is_empty() {
            let noun = if *needed == 1 { "store" } else { "stores" };
            write!(f, "placement rule {rule} needs {needed} {noun}, but has only {stores} in service")?;
        } else {
            let rivals = rivals.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            write!(
                f,
                "placement rules {rivals} and {rule} need {needed} different stores together, but have only {stores} in service"
            )?;
        }
        labels.as_ref().map_or(Ok(()), |labels| write!(f, "; a new store needs {labels}"))
    }
}

impl Shortage {
    fn of(rule: &ResolvedRule, name: RuleName, stores: usize) -> Shortage {
        let labels = rule.needed_labels();
        Shortage { rule: name, stores, needed: rule.count, labels, ..Shortage::default() }
    }

    fn lacking(&self) -> usize {
        self.needed.saturating_sub(self.stores)
    }

    fn into_refusal(self) -> Refusal {
        Refusal::TooFewStores(Box::new(self))
    }
}

impl Placement {
    /// A refusal for each rule that has too few stores. The rule that lacks most stores comes first.
    pub(crate) fn short_rules(&self) -> Vec<Refusal> {
        let mut short: Vec<Shortage> = Vec::new();
        for list in self.rules.in_use() {
            short.extend(self.shortages(list, |_| true, |nth| RuleName::clone(&list.rules[nth].name)));
        }
        short.sort_by_key(|shortage| Reverse(shortage.lacking()));
        // Rules with the same name are in several lists.
        let mut names = BTreeSet::new();
        short.retain(|shortage| names.insert(shortage.rule.clone()));
        short.into_iter().map(Shortage::into_refusal).collect()
    }

    /// A refusal for the rule of this key that lacks most stores. Only rules for voters count. None when they
    /// all have enough stores.
    pub(crate) fn short_rule_at(&self, key: &[u8]) -> Option<Refusal> {
        let name = |nth| self.written_rules().name_at(key, nth);
        let short = self.shortages(self.rules.list_at(key), ResolvedRule::votes, name);
        short.into_iter().max_by_key(Shortage::lacking).map(Shortage::into_refusal)
    }

    /// By the number of the rule list: true when one of its rules for voters has too few stores.
    pub(crate) fn short_lists(&self) -> Vec<bool> {
        let is_short = |list: &ResolvedList| {
            !self.shortages(list, ResolvedRule::votes, |_| RuleName::default()).is_empty()
        };
        self.rules.all().iter().map(is_short).collect()
    }

    /// The rule for voters that too few stores would match if this store were removed. None when enough would
    /// be left, or when the store holds no voters anyway.
    ///
    /// Stores that are down count only if this one is down too, because a working store that is being removed
    /// takes none of their replicas. As in tikv/pd, rules for learners do not count: the store keeps their
    /// replicas until another store can take them, or until the rule is removed.
    pub(crate) fn too_few_stores_without(&self, without: StoreSlot) -> Option<Shortage> {
        let is_down = |s: &StoreStatus| {
            !matches!(s.health.problem_of_missed(), None | Some(StoreProblem::Disconnected))
        };
        let shortage = |rule: &ResolvedRule| {
            let counts_down = self.matching(rule, is_down).contains(&without);
            let is_there = |s: &StoreStatus| {
                !s.is_offline && s.health != StoreHealth::Removed && (counts_down || !is_down(s))
            };
            let left = self.matching(rule, is_there).into_iter().filter(|store| *store != without).count();
            (left < rule.count).then(|| Shortage::of(rule, RuleName::clone(&rule.name), left))
        };
        let rules = self.rules.in_use().iter().flat_map(|list| &list.rules);
        rules
            .filter(|rule| rule.votes() && rule.allows(without))
            .filter_map(shortage)
            .max_by_key(Shortage::lacking)
    }

    /// The shortages among those rules of a list that `counts` accepts. `name` returns the name of the rule
    /// at an index.
    fn shortages(
        &self,
        list: &ResolvedList,
        counts: impl Fn(&ResolvedRule) -> bool,
        name: impl Fn(usize) -> RuleName,
    ) -> Vec<Shortage> {
        let mut short = Vec::new();
        let mut allowed: Vec<Vec<StoreSlot>> = vec![Vec::new(); list.rules.len()];
        for (nth, rule) in list.rules.iter().enumerate().filter(|(_, rule)| counts(rule)) {
            let stores = self.matching(rule, StoreStatus::keeps_voters);
            if stores.len() < rule.count {
                short.push(Shortage::of(rule, name(nth), stores.len()));
            } else if let Some(locations) = isolated_locations(rule, &stores).filter(|n| *n < rule.count) {
                let isolation_level = rule.isolation_level();
                short.push(Shortage { isolation_level, ..Shortage::of(rule, name(nth), locations) });
            }
            allowed[nth] = stores;
        }
        if short.is_empty() {
            short.extend(competition(list, &allowed, name));
        }
        short
    }

    /// The stores that the rule allows and `counts` accepts.
    fn matching(&self, rule: &ResolvedRule, counts: impl Fn(&StoreStatus) -> bool) -> Vec<StoreSlot> {
        rule.stores().filter(|store| self.stores.get(usize::from(store.0)).is_some_and(&counts)).collect()
    }
}

/// Number of locations of these stores at the isolation level of the rule. None for a rule without one.
fn isolated_locations(rule: &ResolvedRule, stores: &[StoreSlot]) -> Option<usize> {
    if rule.isolation_levels == 0 {
        return None;
    }
    let mut locations: BTreeSet<&[String]> =
        stores.iter().map(|store| rule.location(*store).prefix(rule.isolation_levels)).collect();
    // A store without location labels shares its location with all others.
    locations.retain(|location| location.iter().any(|value| !value.is_empty()));
    Some(locations.len().max(1))
}

/// Gives each replica of the rules a store of its own, and returns the first rule for which none is left.
/// `allowed` has the stores of each rule, and none for a rule that does not count.
fn competition(
    list: &ResolvedList,
    allowed: &[Vec<StoreSlot>],
    name: impl Fn(usize) -> RuleName,
) -> Option<Shortage> {
    let mut holders: BTreeMap<u16, usize> = BTreeMap::new();
    for (nth, rule) in list.rules.iter().enumerate().filter(|(nth, _)| !allowed[*nth].is_empty()) {
        for _ in 0..rule.count {
            let mut tried: BTreeSet<usize> = BTreeSet::new();
            if assign(nth, allowed, &mut holders, &mut tried) {
                continue;
            }
            // The rules that were tried hold all stores that any of them allows.
            let stores = holders.values().filter(|holder| tried.contains(*holder)).count();
            let needed = tried.iter().map(|other| list.rules[*other].count).sum();
            let rivals = tried.into_iter().filter(|other| *other != nth).map(&name).collect();
            return Some(Shortage { rivals, needed, ..Shortage::of(rule, name(nth), stores) });
        }
    }
    None
}

/// Finds one more store for a rule. If necessary, other rules move to other stores. `holders` has the rule of
/// each store that is in use, by the number of the store.
fn assign(
    rule: usize,
    allowed: &[Vec<StoreSlot>],
    holders: &mut BTreeMap<u16, usize>,
    tried: &mut BTreeSet<usize>,
) -> bool {
    if !tried.insert(rule) {
        return false;
    }
    let stores = || allowed[rule].iter().map(|store| store.0);
    let mut found = stores().find(|store| !holders.contains_key(store));
    if found.is_none() {
        found = stores().find(|store| {
            holders.get(store).copied().is_some_and(|other| assign(other, allowed, holders, tried))
        });
    }
    holders.extend(found.map(|store| (store, rule)));
    found.is_some()
}
