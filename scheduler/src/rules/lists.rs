//! The distinct rule lists. Thousands of tables with the same placement policy share one, so the planner
//! resolves it once.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdSet;

use super::{LabelConstraint, PlacementRule};
use crate::operator::TargetRole;

/// The number of a rule list. Lists are numbered in the order of their first keys, so a change can renumber
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListNo(usize);

/// Identifies a rule list for as long as a segment has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ListId(usize);

/// What a rule asks for, without its name and its keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RuleContent {
    pub role: TargetRole,
    pub is_witness: bool,
    pub count: usize,
    pub label_constraints: Vec<LabelConstraint>,
    pub location_labels: Vec<String>,
    pub isolation_level: String,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RuleLists {
    /// By their IDs.
    all: Vec<RuleList>,
    /// The lists that segments have, in the order of their numbers.
    used: Vec<ListId>,
}

#[derive(Clone, Debug)]
struct RuleList {
    content: Arc<[RuleContent]>,
    /// The start keys of its segments. Without any, the ID is free.
    starts: OrdSet<Bytes>,
    no: ListNo,
}

/// The lists during a change of the rules.
pub(super) struct ListEditor {
    all: Vec<RuleList>,
    ids: BTreeMap<Arc<[RuleContent]>, ListId>,
    free: Vec<ListId>,
}

impl ListNo {
    /// The list with the one rule that follows from the configuration.
    pub const CONFIGURED: ListNo = ListNo(0);

    /// The index in a list of lists that starts with the configured one.
    pub const fn index(self) -> usize {
        self.0
    }
}

impl RuleContent {
    pub(super) fn of(rule: &PlacementRule) -> RuleContent {
        RuleContent {
            role: rule.role,
            is_witness: rule.is_witness,
            count: usize::try_from(rule.count).unwrap_or(0),
            label_constraints: rule.label_constraints.clone(),
            location_labels: rule.location_labels.clone(),
            isolation_level: rule.isolation_level.clone(),
        }
    }
}

impl RuleLists {
    pub fn no(&self, id: ListId) -> ListNo {
        self.all[id.0].no
    }

    pub fn content(&self, id: ListId) -> &[RuleContent] {
        &self.all[id.0].content
    }

    /// The lists after the configured one, in the order of their numbers, each with its first key.
    pub fn used(&self) -> impl Iterator<Item = (&Bytes, &[RuleContent])> {
        self.used.iter().filter_map(|id| Some((self.all[id.0].starts.get_min()?, self.content(*id))))
    }

    pub fn edit(&self) -> ListEditor {
        let ids = self.used.iter().map(|id| (Arc::clone(&self.all[id.0].content), *id)).collect();
        let free = (0..self.all.len()).filter(|at| self.all[*at].starts.is_empty()).map(ListId).collect();
        ListEditor { all: self.all.clone(), ids, free }
    }
}

impl ListEditor {
    /// Finds the list with this content, or adds it.
    pub fn id_of(&mut self, content: Vec<RuleContent>) -> ListId {
        if let Some(id) = self.ids.get(content.as_slice()) {
            return *id;
        }
        let list = RuleList { content: content.into(), starts: OrdSet::new(), no: ListNo::CONFIGURED };
        let id = self.free.pop().unwrap_or(ListId(self.all.len()));
        self.ids.insert(Arc::clone(&list.content), id);
        match self.all.get_mut(id.0) {
            Some(free) => *free = list,
            None => self.all.push(list),
        }
        id
    }

    pub fn content(&self, id: ListId) -> &[RuleContent] {
        &self.all[id.0].content
    }

    /// Notes that the segment with this start key has another list. `None` stands for no segment.
    pub fn move_segment(&mut self, start_key: &Bytes, from: Option<ListId>, to: Option<ListId>) {
        if let Some(from) = from {
            self.all[from.0].starts.remove(start_key);
        }
        if let Some(to) = to {
            self.all[to.0].starts.insert(start_key.clone());
        }
    }

    pub fn finish(self) -> RuleLists {
        let mut all = self.all;
        let mut used: Vec<ListId> =
            (0..all.len()).filter(|at| !all[*at].starts.is_empty()).map(ListId).collect();
        used.sort_by_key(|id| all[id.0].starts.get_min());
        for (no, id) in (1..).zip(&used) {
            all[id.0].no = ListNo(no);
        }
        RuleLists { all, used }
    }
}
