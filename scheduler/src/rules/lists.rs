//! The distinct rule lists. Thousands of tables with the same placement policy share one, so the planner
//! resolves it once.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdSet;

use super::RuleContent;
use super::segments::Key;

/// The number of a rule list. Lists are numbered in the order of their first keys, so a change can renumber
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListNo(usize);

/// Identifies a rule list for as long as a segment has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ListId(usize);

#[derive(Clone, Debug, Default)]
pub(super) struct RuleLists {
    /// By their IDs.
    all: Vec<RuleList>,
    /// The lists that segments have, in the order of their numbers.
    used: Vec<ListId>,
}

#[derive(Clone, Debug)]
struct RuleList {
    content: Arc<[Arc<RuleContent>]>,
    /// The start keys of its segments. Without any, the ID is free.
    starts: OrdSet<Key>,
    no: ListNo,
}

/// The lists during a change of the rules.
pub(super) struct ListEditor {
    all: Vec<RuleList>,
    ids: BTreeMap<Arc<[Arc<RuleContent>]>, ListId>,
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

impl RuleLists {
    pub fn no(&self, id: ListId) -> ListNo {
        self.all[id.0].no
    }

    pub fn content(&self, id: ListId) -> &[Arc<RuleContent>] {
        &self.all[id.0].content
    }

    /// The first key of each list after the configured one, in the order of their numbers.
    pub fn first_keys(&self) -> impl Iterator<Item = &Key> {
        self.used.iter().filter_map(|id| self.all[id.0].starts.get_min())
    }

    pub fn edit(&self) -> ListEditor {
        let ids = self.used.iter().map(|id| (Arc::clone(&self.all[id.0].content), *id)).collect();
        let free = (0..self.all.len()).filter(|at| self.all[*at].starts.is_empty()).map(ListId).collect();
        ListEditor { all: self.all.clone(), ids, free }
    }
}

impl ListEditor {
    /// Finds the list with this content, or adds it.
    pub fn id_of(&mut self, content: Vec<Arc<RuleContent>>) -> ListId {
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

    pub fn content(&self, id: ListId) -> &[Arc<RuleContent>] {
        &self.all[id.0].content
    }

    /// Notes that the segment with this start key has another list. `None` stands for no segment.
    pub fn move_segment(&mut self, start_key: &Key, from: Option<ListId>, to: Option<ListId>) {
        if from == to {
            return;
        }
        if let Some(from) = from {
            self.all[from.0].starts.remove(start_key);
        }
        if let Some(to) = to {
            self.all[to.0].starts.insert(Arc::clone(start_key));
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
