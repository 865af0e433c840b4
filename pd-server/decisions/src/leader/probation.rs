//! A member that has lost leadership through a failure must prove itself before its priority brings
//! leadership back.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The unbroken contact that a member needs after its first failure. It doubles with each further one.
const SHORTEST: Duration = Duration::from_secs(30);
/// A member that its clients could not reach always needs this long, because its peers cannot see when that ends.
pub(super) const LONGEST: Duration = Duration::from_secs(16 * 60);
/// A failure counts as the first again after this time.
const FORGIVEN_AFTER_MS: u64 = 3_600_000;

/// The probations by member. They are replicated, because otherwise a third member would return leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Probations(pub(super) BTreeMap<u64, Probation>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Probation {
    failed_ms: u64,
    pub length_s: u64,
    pub has_passed: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    was_cut_off: bool,
}

impl Probations {
    pub(super) fn begin(&mut self, member: u64, was_cut_off: bool, now_ms: u64) {
        let earlier = self.0.get(&member).filter(|it| now_ms.abs_diff(it.failed_ms) < FORGIVEN_AFTER_MS);
        let doubled = earlier.map_or(0, |it| it.length_s.saturating_mul(2));
        let at_least = if was_cut_off { LONGEST } else { SHORTEST };
        let length_s = doubled.clamp(at_least.as_secs(), LONGEST.as_secs());
        self.0.insert(member, Probation { failed_ms: now_ms, length_s, has_passed: false, was_cut_off });
    }

    pub(super) fn is_running(&self, member: u64) -> bool {
        self.0.get(&member).is_some_and(|it| !it.has_passed)
    }
}

impl Probation {
    pub fn was_cut_off_within(&self, age: Duration, now_ms: u64) -> bool {
        self.was_cut_off && Duration::from_millis(now_ms.abs_diff(self.failed_ms)) < age
    }
}
