//! The names of the checkers, which are those that tikv/pd's tools use, and the pauses of schedulers and
//! checkers.

use std::collections::BTreeMap;
use std::fmt;

use super::SchedulerName;
use crate::model::Time;

/// The checkers that pd-rs implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CheckerName {
    /// Ends joint states that belong to no operator.
    JointState,
    /// The part of `Rule` that promotes learners which belong to no operator.
    Learner,
    /// Merges small neighbours.
    Merge,
    /// The part of `Rule` that adds, replaces and removes peers.
    Replica,
    /// Changes peers and their roles until each Region satisfies its placement rules.
    Rule,
    /// Splits Regions where other placement rules or labels begin.
    Split,
}

impl CheckerName {
    pub const ALL: [CheckerName; 6] = [
        CheckerName::JointState,
        CheckerName::Learner,
        CheckerName::Merge,
        CheckerName::Replica,
        CheckerName::Rule,
        CheckerName::Split,
    ];

    /// Name in routes and commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            CheckerName::JointState => "joint-state",
            CheckerName::Learner => "learner",
            CheckerName::Merge => "merge",
            CheckerName::Replica => "replica",
            CheckerName::Rule => "rule",
            CheckerName::Split => "split",
        }
    }

    #[must_use]
    pub fn of_name(name: &str) -> Option<CheckerName> {
        input::find(name, &CheckerName::ALL, CheckerName::name)
    }
}

impl fmt::Display for CheckerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A time in which a scheduler or checker creates no operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pause {
    /// When the pause was requested.
    pub since: Time,
    /// When the pause ends by itself.
    pub until: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchedulerState {
    Runs,
    Paused(Pause),
    /// Removed until a user adds it again.
    Removed,
}

/// The active pauses. Only this planner knows them, so a new leader starts without pauses.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    schedulers: BTreeMap<SchedulerName, Pause>,
    /// Single ranges of `scatter-range-scheduler`, by name. An entry overrides the pause of the whole
    /// scheduler.
    ranges: BTreeMap<String, Pause>,
    checkers: BTreeMap<CheckerName, Pause>,
}

impl Pauses {
    pub fn scheduler(&self, name: SchedulerName, now: Time) -> Option<Pause> {
        self.schedulers.get(&name).copied().filter(|pause| now < pause.until)
    }

    pub fn range(&self, name: &str, now: Time) -> Option<Pause> {
        let pause = self.ranges.get(name).or_else(|| self.schedulers.get(&SchedulerName::ScatterRange));
        pause.copied().filter(|pause| now < pause.until)
    }

    pub fn checker(&self, name: CheckerName, now: Time) -> Option<Pause> {
        self.checkers.get(&name).copied().filter(|pause| now < pause.until)
    }

    /// `for_ms` 0 ends the pause.
    pub fn pause_scheduler(&mut self, name: SchedulerName, now: Time, for_ms: u64) {
        if name == SchedulerName::ScatterRange {
            self.ranges.clear();
        }
        self.schedulers.insert(name, Pause { since: now, until: now.after_ms(for_ms) });
    }

    /// `for_ms` 0 ends the pause.
    pub fn pause_range(&mut self, name: &str, now: Time, for_ms: u64) {
        self.ranges.insert(name.to_owned(), Pause { since: now, until: now.after_ms(for_ms) });
    }

    /// Forgets the pauses of removed ranges, so that a new range with the same name runs.
    pub fn retain_ranges(&mut self, exists: impl Fn(&str) -> bool) {
        self.ranges.retain(|name, _| exists(name));
    }

    /// `for_ms` 0 ends the pause.
    pub fn pause_checker(&mut self, name: CheckerName, now: Time, for_ms: u64) {
        self.checkers.insert(name, Pause { since: now, until: now.after_ms(for_ms) });
    }
}
