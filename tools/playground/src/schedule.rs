//! Scheduled faults and repairs.

use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    KillLeader,
    StartMembers,
    KillStore,
    StartStores,
}

/// The faults and repairs that are still to come, sorted by time.
#[derive(Debug, Default)]
pub struct Schedule {
    due: Vec<(Instant, Fault)>,
}

impl Schedule {
    /// Plans the faults of a run. Each fault happens in a healthy cluster and is repaired before the next
    /// one. A third of the run remains for the cluster to recover from the last one under load.
    pub fn chaos(start: Instant, length: Duration) -> Schedule {
        let mut schedule = Schedule::default();
        for (permille, fault) in [
            (200, Fault::KillLeader),
            (330, Fault::StartMembers),
            (430, Fault::KillStore),
            (650, Fault::StartStores),
        ] {
            schedule.add(start + length * permille / 1_000, fault);
        }
        schedule
    }

    pub fn add(&mut self, at: Instant, fault: Fault) {
        self.due.push((at, fault));
        self.due.sort_by_key(|(at, _)| *at);
    }

    /// Removes and returns the next fault or repair if it is due.
    pub fn take_due(&mut self, now: Instant) -> Option<Fault> {
        let (at, _) = self.due.first()?;
        (*at <= now).then(|| self.due.remove(0).1)
    }

    /// The faults and repairs that were not carried out.
    pub fn left(&self) -> impl Iterator<Item = Fault> {
        self.due.iter().map(|(_, fault)| *fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deeds_come_in_their_order_when_due() {
        let start = Instant::now();
        let mut schedule = Schedule::chaos(start, Duration::from_secs(100));
        schedule.add(start, Fault::StartStores);
        assert_eq!(schedule.take_due(start), Some(Fault::StartStores));
        assert_eq!(schedule.take_due(start), None);
        let end = start + Duration::from_secs(100);
        let all: Vec<Fault> = std::iter::from_fn(|| schedule.take_due(end)).collect();
        assert_eq!(all, [Fault::KillLeader, Fault::StartMembers, Fault::KillStore, Fault::StartStores]);
        assert_eq!(schedule.left().count(), 0);
    }
}
