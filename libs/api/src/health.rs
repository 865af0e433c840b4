//! The health status. The page, `pd-ctl status`, `pd-ctl top`, the metric and the alert all use this value.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Code, Hold, Mute, ShadowState, if_known, known, words};

/// Severity of a problem, the worst first.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "kebab-case", from = "String")]
pub enum Severity {
    /// Data may be lost or cannot be reached: a Region has no majority, or one healthy replica.
    AtRisk,
    /// The service is interrupted: no leader, no timestamps, or keys without a Region.
    Down,
    /// The service works with less safety than configured: replicas are missing, or a store is down.
    Degraded,
    /// Something cannot continue on its own: the removal of a store, a placement rule or a repair.
    Blocked,
    /// No harm yet, but it needs attention.
    Attention,
    /// A new leader has not received all reports yet.
    Learning,
    /// No problem.
    #[default]
    Ok,
}

words! { Severity:
    AtRisk "at-risk", Down "down", Degraded "degraded", Blocked "blocked", Attention "attention", Learning "learning", Ok "ok"
}

/// An unknown word comes from a newer version. It counts as `Degraded`, because it may be that bad.
impl From<String> for Severity {
    fn from(word: String) -> Self {
        Self::ALL.iter().copied().find(|known| known.word() == word).unwrap_or(Self::Degraded)
    }
}

impl Severity {
    /// The exit code of `pd-ctl status`. Code 3 means that no member responds.
    #[must_use]
    pub const fn exit_code(self) -> u8 {
        match self {
            Severity::AtRisk | Severity::Down => 2,
            Severity::Degraded | Severity::Blocked => 1,
            Severity::Attention | Severity::Learning | Severity::Ok => 0,
        }
    }
}

/// The object that a check, a cause or a reason is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    /// The ID of a Region.
    Region(u64),
    /// The ID of a store.
    Store(u64),
    /// A placement rule as `group/id`.
    Rule(String),
    /// The name of a member.
    Member(String),
    /// A key range as `start..end` in upper-case hex. An empty end is the end of the key space.
    Range(String),
    /// Several stores, by a selector such as `zone=z1`.
    Stores(String),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Region(id) => write!(f, "region {id}"),
            Subject::Store(id) => write!(f, "store {id}"),
            Subject::Rule(name) => write!(f, "rule {name}"),
            Subject::Member(name) => write!(f, "member {name}"),
            Subject::Stores(selector) => write!(f, "stores {selector}"),
            Subject::Range(range) => write!(f, "range {range}"),
        }
    }
}

/// The most likely cause of a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CheckCause {
    /// The problem that causes this one.
    pub code: Code,
    /// The store, member or other object that has this problem.
    #[serde(default, deserialize_with = "if_known", skip_serializing_if = "Option::is_none")]
    pub subject: Option<Subject>,
}

impl fmt::Display for CheckCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.code)?;
        self.subject.iter().try_for_each(|subject| write!(f, " {subject}"))
    }
}

/// One problem. It covers all cases with the same code and the same cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Check {
    pub code: Code,
    pub severity: Severity,
    /// Number of affected Regions, stores or members, depending on the code.
    pub count: u64,
    /// Size of the affected Regions in bytes, as their leaders estimate it, but at least 1 MiB each. Null
    /// if the size does not matter.
    pub bytes: Option<u64>,
    /// Start of the problem, in ms since 1970. Null if this member does not know it.
    pub since_ms: Option<u64>,
    /// Set if the problem began at some time between `since_ms` and this one, because PD's leader changed
    /// meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_latest_ms: Option<u64>,
    /// Age of the oldest case, in ms.
    pub oldest_ms: Option<u64>,
    /// The cause in at most 80 characters, such as `Zone z2 is down`. Checks with the same headline have one
    /// cause, and are shown as one entry. Empty if an older version reports the check.
    #[serde(default)]
    pub headline: String,
    /// The problem in one sentence.
    pub summary: String,
    /// What PD will do about it without help, and when.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlook: Option<String>,
    /// The most likely cause. Null if no other problem causes this one.
    pub cause: Option<CheckCause>,
    /// Some of the affected objects, at most 50.
    #[serde(deserialize_with = "known")]
    pub subjects: Vec<Subject>,
    /// Number of affected objects that `subjects` leaves out.
    pub more: u64,
    /// The stores that have or cause the problem.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<u64>,
    /// The selector of the zone, rack or host in which they have failed together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// The tables of the Regions in `subjects`, at most five.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<String>,
    /// True if the problem affects every Region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_regions: bool,
    /// Suggested next steps: commands, or actions in words.
    pub next: Vec<String>,
    /// The same steps, each with its purpose or condition. Missing if an older version responds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<crate::Step>,
    /// End of the mute, in ms since 1970.
    pub muted_until_ms: Option<u64>,
}

impl Check {
    /// The affected tables for a sentence. They come from only the Regions in `subjects`, so the text says
    /// how small that sample is.
    #[must_use]
    pub fn table_names(&self) -> Option<String> {
        let (names, sample) = (self.tables.join(", "), self.subjects.len());
        (!self.tables.is_empty()).then(|| match self.more {
            _ if self.all_regions => "all tables".to_owned(),
            0 if self.tables.len() < Self::TABLES_MAX => names,
            0 => format!("at least {names}"),
            _ => format!("at least {names}, judging by only {sample} of these regions"),
        })
    }

    /// The headline, or the summary if an older version reports the check.
    #[must_use]
    pub fn title(&self) -> &str {
        if self.headline.is_empty() { &self.summary } else { &self.headline }
    }

    pub const TABLES_MAX: usize = 5;
}

/// All drains, all joins or all repairs that are in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Work {
    /// `drain`, `join` or `repair`.
    pub kind: String,
    /// The progress, the time left and the limit in one sentence.
    pub summary: String,
    /// The stores that are being drained or filled.
    pub stores: Vec<u64>,
    /// The part that is done since the work or this leader began, in permille.
    pub done_permille: u16,
    /// Time left at the recent speed, in ms. Null while the work is stuck, or nothing has moved lately.
    pub left_ms: Option<u64>,
    /// What keeps it from going faster.
    pub limit: Option<String>,
}

/// How many reports this leader has received since it became leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReportProgress {
    /// Regions that were reported, in permille.
    pub regions_permille: u16,
    /// Stores that sent a heartbeat.
    pub stores: u64,
    /// Stores that should send heartbeats.
    pub stores_expected: u64,
}

/// The health status as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// The worst severity of all checks that are not muted.
    pub verdict: Severity,
    /// Time of the health status, in ms since 1970.
    pub as_of_ms: u64,
    /// The member that created it.
    pub member: String,
    /// The leader's name. Null if there is no leader.
    pub leader: Option<String>,
    /// True if the leader created it. Other members know nothing about Regions and stores, and report only
    /// their own view.
    pub by_leader: bool,
    pub term: u64,
    /// Since when no leader is ready to serve, in ms since 1970. Null while there is one.
    pub no_leader_since_ms: Option<u64>,
    /// The cluster ID in decimal. Null before the first leader has chosen it.
    pub cluster_id: Option<String>,
    /// Whether a store has ever bootstrapped the cluster. Null if unknown.
    pub bootstrapped: Option<bool>,
    /// Null if no leader reported it.
    pub heard: Option<ReportProgress>,
    /// The problems, including muted ones, the worst first.
    pub checks: Vec<Check>,
    /// All active mutes, including those that hide no check now.
    #[serde(default, deserialize_with = "known")]
    pub muted: Vec<Mute>,
    /// What all Regions would keep their quorum through, such as `the loss of any one zone`. Null unless all
    /// replicas work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survives: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<Work>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holds: Vec<Hold>,
    /// Present only if this server is a shadow of another PD.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow: Option<ShadowState>,
}

impl Health {
    /// The exit code of `pd-ctl status`. The view of a single member does not show that the cluster is
    /// healthy.
    #[must_use]
    pub const fn exit_code(&self) -> u8 {
        match self.verdict.exit_code() {
            0 if !self.by_leader => 1,
            code => code,
        }
    }

    /// The checks grouped by their cause, the worst first. Muted ones form their own groups, which come last.
    #[must_use]
    pub fn entries(&self) -> Vec<Vec<&Check>> {
        let is_muted = |check: &Check| check.muted_until_ms.is_some();
        let mut entries: Vec<Vec<&Check>> = Vec::new();
        for check in &self.checks {
            let is_same =
                |first: &Check| first.title() == check.title() && is_muted(first) == is_muted(check);
            match entries.iter_mut().find(|entry| is_same(entry[0])) {
                Some(entry) => entry.push(check),
                None => entries.push(vec![check]),
            }
        }
        entries.sort_by_key(|entry| is_muted(entry[0]));
        entries
    }

    /// Whether a new leader still waits for reports. Until then, some problems cannot be seen.
    #[must_use]
    pub fn is_learning(&self) -> bool {
        self.checks.iter().any(|check| check.code == Code::Learning)
    }
}

#[cfg(test)]
mod tests {
    use crate::*;

    #[test]
    fn severities_are_sorted_from_the_worst_to_the_best() {
        assert!(Severity::ALL.is_sorted());
    }

    #[test]
    fn tables_from_a_sample_of_regions_say_so() {
        let subjects = (0..50).map(Subject::Region).collect();
        let check = Check { tables: vec!["shop.orders".into()], subjects, ..Check::default() };
        assert_eq!(check.table_names().unwrap(), "shop.orders");
        let names = Check { more: 2_233, ..check }.table_names().unwrap();
        assert_eq!(names, "at least shop.orders, judging by only 50 of these regions");
    }

    #[test]
    fn a_subject_is_an_object_with_one_name() {
        let subjects = [Subject::Region(7), Subject::Member("pd-1".into())];
        assert_eq!(serde_json::to_string(&subjects).unwrap(), r#"[{"region":7},{"member":"pd-1"}]"#);
    }
}
