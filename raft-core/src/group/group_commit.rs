//! Decides when a leader appends the proposals that wait. Those of one batch share a sync on each member and
//! one exchange of messages, which cost about as much as ten small entries.
//!
//! A leader collects proposals while its last batch is not committed. Then it goes on until as many wait as
//! there were writers during that batch, because most writers come back with their next proposal. This takes
//! at most twice as long as the commit did. So a single writer never waits for others, and no proposal waits
//! longer than a tick.

use std::time::Duration;

use crate::BootTime;

/// Longest wait for further proposals after a commit, as a multiple of the time that this commit took.
const WAIT_PER_COMMIT_TIME: u32 = 2;

/// A leader holds back proposals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Collecting {
    /// It appends them after this time at the latest.
    pub left: Duration,
    /// It appends them earlier if this many more arrive.
    pub missing: usize,
}

#[derive(Debug, Default)]
pub(super) enum GroupCommit {
    #[default]
    Idle,
    Committing {
        last_index: u64,
        proposals: usize,
        since: BootTime,
        until: BootTime,
    },
    Committed {
        writers: usize,
        until: BootTime,
    },
}

impl GroupCommit {
    /// The leader has appended this many proposals, which end at `last_index`.
    pub fn appended(last_index: u64, proposals: usize, now: BootTime, tick: Duration) -> Self {
        Self::Committing { last_index, proposals, since: now, until: now + tick }
    }

    /// Returns `None` if the proposals that are `waiting` must be appended now. `committed` is the commit
    /// index.
    pub fn collecting(&mut self, committed: u64, waiting: usize, now: BootTime) -> Option<Collecting> {
        if let Self::Committing { last_index, proposals, since, until } = *self
            && committed >= last_index
        {
            let until = until.min(now + now.since(since) * WAIT_PER_COMMIT_TIME);
            *self = Self::Committed { writers: proposals + waiting, until };
        }
        let (missing, until) = match *self {
            Self::Committing { until, .. } => (usize::MAX, until),
            Self::Committed { writers, until } if writers > waiting.max(1) => (writers - waiting, until),
            Self::Committed { .. } | Self::Idle => return None,
        };
        (now < until).then(|| Collecting { left: until.since(now), missing })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(10);

    fn at(ms: u64) -> BootTime {
        BootTime(ms * 1_000_000)
    }

    fn collecting(left_ms: u64, missing: usize) -> Option<Collecting> {
        Some(Collecting { left: Duration::from_millis(left_ms), missing })
    }

    #[test]
    fn a_single_writer_never_waits_for_others() {
        assert_eq!(GroupCommit::Idle.collecting(6, 1, at(0)), None);
        let mut commit = GroupCommit::appended(7, 1, at(0), TICK);
        assert_eq!(commit.collecting(7, 0, at(1)), None);
        assert_eq!(commit.collecting(7, 1, at(1)), None);
    }

    #[test]
    fn a_batch_is_appended_once_all_writers_are_back() {
        let mut commit = GroupCommit::appended(7, 3, at(0), TICK);
        assert_eq!(commit.collecting(6, 2, at(1)), collecting(9, usize::MAX));
        assert_eq!(commit.collecting(7, 2, at(2)), collecting(4, 3));
        assert_eq!(commit.collecting(7, 4, at(3)), collecting(3, 1));
        assert_eq!(commit.collecting(7, 5, at(3)), None);
    }

    #[test]
    fn writers_that_do_not_come_back_delay_others_by_at_most_a_tick() {
        let mut quick = GroupCommit::appended(7, 3, at(0), TICK);
        assert_eq!(quick.collecting(7, 1, at(1)), collecting(2, 3));
        assert_eq!(quick.collecting(7, 1, at(3)), None);
        let mut slow = GroupCommit::appended(7, 3, at(0), TICK);
        assert_eq!(slow.collecting(7, 1, at(8)), collecting(2, 3));
        let mut stuck = GroupCommit::appended(7, 3, at(0), TICK);
        assert_eq!(stuck.collecting(6, 1, at(10)), None);
    }
}
