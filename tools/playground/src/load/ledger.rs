//! Records what was written and acknowledged, and so what a read may return.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Pause before a key is written again after a write with an unknown result. That write may still be on its
/// way and would overwrite a newer one.
const QUIET: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum KeyContent {
    /// The key was never written, or it was deleted.
    Absent,
    /// The value with this number.
    Value(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyHistory {
    acknowledged: KeyContent,
    /// Writes after the last acknowledged one, with unknown results.
    attempts: Vec<KeyContent>,
    quiet_until: Option<Instant>,
}

/// The keys of one writer. No other writer uses them.
#[derive(Debug, Default)]
pub struct KeyLedger {
    entries: BTreeMap<u64, KeyHistory>,
    acknowledged: u64,
}

impl KeyLedger {
    /// Records a write before it is sent for the first time.
    pub fn attempt(&mut self, key: u64, content: KeyContent) {
        let entry = self.entry(key);
        if !entry.attempts.contains(&content) {
            entry.attempts.push(content);
        }
    }

    /// Records an error. The write may have happened, or may still happen.
    pub fn unknown(&mut self, key: u64, now: Instant) {
        self.entry(key).quiet_until = Some(now + QUIET);
    }

    pub fn acknowledge(&mut self, key: u64, content: KeyContent) {
        let entry = self.entry(key);
        entry.acknowledged = content;
        entry.attempts.clear();
        self.acknowledged += 1;
    }

    /// Whether new content may be written to `key` now.
    pub fn may_write(&self, key: u64, now: Instant) -> bool {
        let Some(entry) = self.entries.get(&key) else { return true };
        entry.attempts.is_empty() && entry.quiet_until.is_none_or(|until| until <= now)
    }

    /// Whether a read of `key` may return `found`: the last acknowledged content, or that of a later write
    /// with an unknown result.
    pub fn allows(&self, key: u64, found: KeyContent) -> bool {
        match self.entries.get(&key) {
            Some(entry) => entry.acknowledged == found || entry.attempts.contains(&found),
            None => found == KeyContent::Absent,
        }
    }

    /// Describes for messages what [`KeyLedger::allows`] accepts.
    pub fn expected(&self, key: u64) -> String {
        match self.entries.get(&key) {
            Some(entry) => format!("{:?} or one of {:?}", entry.acknowledged, entry.attempts),
            None => format!("{:?}", KeyContent::Absent),
        }
    }

    /// All keys that were ever written.
    pub fn keys(&self) -> impl Iterator<Item = u64> {
        self.entries.keys().copied()
    }

    /// The keys in `range` whose content is certain.
    pub fn certain(&self, range: std::ops::RangeInclusive<u64>) -> impl Iterator<Item = (u64, KeyContent)> {
        let certain = |entry: &KeyHistory| entry.attempts.is_empty();
        self.entries.range(range).filter(move |(_, e)| certain(e)).map(|(key, e)| (*key, e.acknowledged))
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Sabotage: records a write as acknowledged that was never sent. Returns false if no key is suitable.
    pub fn book_a_lie(&mut self) -> bool {
        let Some(entry) = self.entries.values_mut().find(|entry| entry.attempts.is_empty()) else {
            return false;
        };
        entry.acknowledged = KeyContent::Value(u64::MAX);
        self.acknowledged += 1;
        true
    }

    fn entry(&mut self, key: u64) -> &mut KeyHistory {
        self.entries.entry(key).or_insert_with(|| KeyHistory {
            acknowledged: KeyContent::Absent,
            attempts: Vec::new(),
            quiet_until: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_may_find_the_last_acknowledged_or_a_later_unknown() {
        let mut ledger = KeyLedger::default();
        let now = Instant::now();
        assert!(ledger.allows(1, KeyContent::Absent) && !ledger.allows(1, KeyContent::Value(1)));
        ledger.attempt(1, KeyContent::Value(1));
        assert!(ledger.allows(1, KeyContent::Absent) && ledger.allows(1, KeyContent::Value(1)));
        ledger.acknowledge(1, KeyContent::Value(1));
        assert!(!ledger.allows(1, KeyContent::Absent) && ledger.allows(1, KeyContent::Value(1)));
        ledger.attempt(1, KeyContent::Absent);
        ledger.unknown(1, now);
        assert!(ledger.allows(1, KeyContent::Absent) && ledger.allows(1, KeyContent::Value(1)));
        assert!(!ledger.may_write(1, now) && !ledger.allows(1, KeyContent::Value(2)));
        assert_eq!(ledger.certain(0..=9).count(), 0);
        ledger.acknowledge(1, KeyContent::Absent);
        assert!(!ledger.allows(1, KeyContent::Value(1)));
        assert!(!ledger.may_write(1, now), "the first attempt may come late");
        assert!(ledger.may_write(1, now + QUIET));
        assert_eq!(ledger.acknowledged(), 2);
    }

    #[test]
    fn a_lie_is_nothing_that_a_read_can_find() {
        let mut ledger = KeyLedger::default();
        assert!(!ledger.book_a_lie());
        ledger.attempt(1, KeyContent::Value(1));
        ledger.acknowledge(1, KeyContent::Value(1));
        assert!(ledger.book_a_lie());
        assert!(!ledger.allows(1, KeyContent::Value(1)));
    }
}
