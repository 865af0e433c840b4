//! A member that has lost leadership through a failure must prove itself before its priority brings
//! leadership back.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::MemberId;

/// The unbroken contact that a member needs after its first failure. It doubles with each further one.
pub(super) const SHORTEST: Duration = Duration::from_secs(30);
pub(super) const LONGEST: Duration = Duration::from_secs(16 * 60);
/// A failure counts as the first again after this time.
const FORGIVEN_AFTER_MS: u64 = 3_600_000;

/// They are replicated, because otherwise a third member would return leadership.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Probations(BTreeMap<MemberId, Probation>);

#[derive(Serialize, Deserialize)]
struct Probation {
    failed_ms: u64,
    length_s: u64,
    has_passed: bool,
    /// Each leader counts only the contact that it has seen itself.
    #[serde(skip)]
    sound_since: Option<Instant>,
}

impl Probations {
    pub fn begin(&mut self, member: MemberId, at_least: Duration, now_ms: u64) {
        let earlier = self.0.get(&member).filter(|it| now_ms.abs_diff(it.failed_ms) < FORGIVEN_AFTER_MS);
        let doubled = earlier.map_or(0, |it| it.length_s.saturating_mul(2));
        let length_s = doubled.clamp(at_least.as_secs(), LONGEST.as_secs());
        self.0
            .insert(member, Probation { failed_ms: now_ms, length_s, has_passed: false, sound_since: None });
    }

    pub fn retain(&mut self, is_kept: impl Fn(MemberId) -> bool) {
        self.0.retain(|member, _| is_kept(*member));
    }

    /// The leader calls this often. Returns the members that must still wait.
    pub fn observe(&mut self, is_sound: impl Fn(MemberId) -> bool, now: Instant) -> Vec<u64> {
        for (member, probation) in &mut self.0 {
            let since = probation.sound_since.filter(|_| is_sound(*member)).unwrap_or(now);
            probation.sound_since = Some(since);
            probation.has_passed |= (now - since).as_secs() >= probation.length_s;
        }
        self.0.iter().filter(|(_, it)| !it.has_passed).map(|(member, _)| member.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_needs_unbroken_contact_for_longer_after_each_failure() {
        let (mut probations, start) = (Probations::default(), Instant::now());
        let at = |s| start + Duration::from_secs(s);
        let mut passes_at = |failed: u64, breaks_at| {
            probations.begin(MemberId(1), SHORTEST, failed * 1_000);
            probations = serde_json::from_slice(&serde_json::to_vec(&probations).unwrap()).unwrap();
            (failed..).find(|now| probations.observe(|_| *now != breaks_at, at(*now)).is_empty()).unwrap()
        };
        assert_eq!([passes_at(0, 20), passes_at(100, 0), passes_at(200, 0)], [50, 160, 320]);
        assert_eq!(passes_at(4_000, 0), 4_030);
    }
}
