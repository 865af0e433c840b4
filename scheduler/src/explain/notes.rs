//! The history behind explanations: refusals by Region and store, how operators ended, and counters. Memory
//! is bounded by dropping the oldest records first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Noted;
use crate::last_hour::LastHour;
use crate::model::{LimitKind, RegionId, StoreId, Time};
use crate::refusal::{Refusal, RefusalKind};

/// At most this many Regions and stores have notes. The one without a new note for the longest time is
/// dropped.
const SUBJECTS_MAX: usize = 10_000;
/// Notes of each kind per Region or store.
const NOTES_MAX: usize = 8;
/// Timeouts are reported once the first and the latest are this far apart, in ms. A count would prove little,
/// because repairs that began together time out together, and a leader transfer times out within seconds.
const SERIES_MS_MIN: u64 = 5 * 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Region(RegionId),
    Store(StoreId),
}

#[derive(Debug, Default)]
pub(crate) struct SubjectNotes {
    pub refusals: VecDeque<Noted>,
    pub ended: VecDeque<(Time, String)>,
    pub timed_out: Option<TimedOut>,
    touched: u64,
}

/// Repairs that timed out one after another, with no finished repair between them.
#[derive(Debug)]
pub(crate) struct TimedOut {
    times: u64,
    first: Time,
    latest: Time,
    /// The Region of the latest repair.
    pub region: RegionId,
    /// Whether repairs of other Regions are among them.
    pub has_others: bool,
    /// What the latest repair did not complete.
    what: String,
    /// Until then, the next repair counts as part of the same series.
    holds_until: Time,
}

impl TimedOut {
    /// `None` if the series is over, or could still be a coincidence.
    pub fn refusal(&self, now: Time) -> Option<Refusal> {
        let lasts = self.latest.ms_since(self.first) >= SERIES_MS_MIN && now <= self.holds_until;
        lasts.then(|| Refusal::TimesOut {
            region: self.region,
            times: self.times,
            for_ms: now.ms_since(self.first),
            last: self.what.clone(),
        })
    }
}

/// How often operators had to wait for a limit.
#[derive(Debug, Default)]
struct ByLimit {
    ever: u64,
    hour: LastHour,
}

#[derive(Debug, Default)]
pub(crate) struct Notes {
    subjects: BTreeMap<Subject, SubjectNotes>,
    by_touch: BTreeSet<(u64, Subject)>,
    touches: u64,
    /// True in a forecast, where nobody asks how its operators have ended.
    pub skips_ends: bool,
    /// The series across all Regions, because with many repairs the same Region rarely gets its turn twice.
    pub timed_out: Option<TimedOut>,
    counts: BTreeMap<RefusalKind, u64>,
    /// Waits by store limit. At most one entry per store and kind, for all stores that ever existed.
    by_limit: BTreeMap<(StoreId, LimitKind), ByLimit>,
}

impl Notes {
    pub fn count(&mut self, refusal: &Refusal, now: Time) {
        *self.counts.entry(refusal.kind()).or_default() += 1;
        if let Refusal::StoreLimit { store, kind, .. } = refusal {
            let by_limit = self.by_limit.entry((*store, *kind)).or_default();
            by_limit.ever += 1;
            by_limit.hour.add(now);
        }
    }

    /// Records and counts a refusal. It replaces the previous one if both have the same kind.
    pub fn refused(&mut self, about: Subject, refusal: Refusal, now: Time) {
        self.count(&refusal, now);
        let notes = self.touch(about);
        if let Some(last) = notes.refusals.back_mut()
            && last.refusal.kind() == refusal.kind()
        {
            *last = Noted { at: now, times: last.times + 1, refusal };
            return;
        }
        push_bounded(&mut notes.refusals, Noted { at: now, times: 1, refusal });
    }

    pub fn ended(&mut self, region: RegionId, how: String, now: Time) {
        if !self.skips_ends {
            push_bounded(&mut self.touch(Subject::Region(region)).ended, (now, how));
        }
    }

    /// Records that a repair of the Region timed out after `limit_ms`.
    pub fn timed_out(&mut self, region: RegionId, what: &str, limit_ms: u64, now: Time) {
        // The next repair starts soon and has about the same timeout.
        let holds_until = now.after_ms(limit_ms.saturating_mul(2));
        let extend = |series: &mut Option<TimedOut>| {
            let new = TimedOut {
                times: 1,
                first: now,
                latest: now,
                region,
                has_others: false,
                what: what.to_owned(),
                holds_until,
            };
            *series = Some(match series.take().filter(|before| now <= before.holds_until) {
                Some(before) => TimedOut {
                    times: before.times + 1,
                    first: before.first,
                    has_others: before.has_others || before.region != region,
                    holds_until: holds_until.max(before.holds_until),
                    ..new
                },
                None => new,
            });
        };
        extend(&mut self.timed_out);
        extend(&mut self.touch(Subject::Region(region)).timed_out);
    }

    /// Ends both series of timeouts, because a repair of the Region finished.
    pub fn went_well(&mut self, region: RegionId) {
        self.timed_out = None;
        if let Some(notes) = self.subjects.get_mut(&Subject::Region(region)) {
            notes.timed_out = None;
        }
    }

    pub fn about(&self, subject: Subject) -> Option<&SubjectNotes> {
        self.subjects.get(&subject)
    }

    pub fn counts(&self) -> impl Iterator<Item = (RefusalKind, u64)> + '_ {
        self.counts.iter().map(|(kind, count)| (*kind, *count))
    }

    /// How often operators had to wait for this limit, in total and in the last hour.
    pub fn refused_by_limit(&self, store: StoreId, kind: LimitKind, now: Time) -> (u64, u64) {
        self.by_limit.get(&(store, kind)).map_or((0, 0), |by| (by.ever, by.hour.total(now)))
    }

    fn touch(&mut self, about: Subject) -> &mut SubjectNotes {
        self.touches += 1;
        let touch = self.touches;
        if !self.subjects.contains_key(&about)
            && self.subjects.len() >= SUBJECTS_MAX
            && let Some((_, oldest)) = self.by_touch.pop_first()
        {
            self.subjects.remove(&oldest);
        }
        let notes = self.subjects.entry(about).or_default();
        self.by_touch.remove(&(notes.touched, about));
        notes.touched = touch;
        self.by_touch.insert((touch, about));
        notes
    }
}

fn push_bounded<T>(queue: &mut VecDeque<T>, note: T) {
    if queue.len() == NOTES_MAX {
        queue.pop_front();
    }
    queue.push_back(note);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_subject_longest_without_a_note_makes_room() {
        let mut notes = Notes::default();
        for id in 1..=SUBJECTS_MAX as u64 {
            notes.refused(Subject::Region(RegionId(id)), Refusal::Halted, Time(id));
        }
        notes.refused(Subject::Region(RegionId(1)), Refusal::Halted, Time(0));
        notes.refused(Subject::Store(StoreId(1)), Refusal::Halted, Time(0));
        assert!(notes.about(Subject::Region(RegionId(2))).is_none());
        let first = notes.about(Subject::Region(RegionId(1))).unwrap();
        assert_eq!((first.refusals.len(), first.refusals[0].times), (1, 2));
        assert_eq!(notes.counts().collect::<Vec<_>>(), [(RefusalKind::Halted, SUBJECTS_MAX as u64 + 2)]);
    }

    #[test]
    fn refusals_of_a_store_limit_count_for_an_hour() {
        let mut notes = Notes::default();
        let (store, kind) = (StoreId(1), LimitKind::AddPeer);
        let refusal =
            Refusal::StoreLimit { store, kind, rate: crate::model::Rate(15_000), available: 0, needed: 200 };
        for minute in [0, 30] {
            notes.count(&refusal, Time(minute * 60_000));
        }
        assert_eq!(notes.refused_by_limit(store, kind, Time(59 * 60_000)), (2, 2));
        assert_eq!(notes.refused_by_limit(store, kind, Time(60 * 60_000)), (2, 1));
        assert_eq!(notes.refused_by_limit(store, LimitKind::RemovePeer, Time(0)), (0, 0));
    }
}
