//! Moves timestamps forward by hand, so that they are above those of a restored backup.

use std::time::Duration;

use pd_kv::keys::Keys;
use pd_kv::state::{KvError, Writer};

use super::{LOGICAL_BITS, Timestamp, TsoError, TsoHandle};

/// How far requests may move timestamps ahead of the clock, whatever the settings say and however many are
/// sent. Timestamps can never go back, so a mistyped number would stay.
const FORCED_GAP_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A request to continue timestamps above `target`.
#[derive(Clone, Copy, Debug)]
pub struct TimestampReset {
    pub target: Timestamp,
    /// The longest distance from now.
    pub gap_max: Duration,
    /// Accepts a target behind the newest timestamp, which changes nothing, and one beyond `gap_max`.
    pub forced: bool,
}

/// Why timestamps were not moved. The texts are those of tikv/pd.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResetError {
    #[error(transparent)]
    Kv(#[from] KvError),
    #[error(transparent)]
    Tso(#[from] TsoError),
    #[error(
        "[PD:tso:ErrResetUserTimestamp]reset user timestamp failed, the specified ts is smaller than now"
    )]
    Behind,
    #[error(
        "[PD:tso:ErrResetUserTimestamp]reset user timestamp failed, the specified ts is too larger than now: more than {} h",
        .0.as_secs() / 3_600
    )]
    TooFar(Duration),
}

impl TimestampReset {
    /// Checks the target against the newest timestamp and the clock. `false` if there is nothing to do.
    fn check(self, newest: Timestamp, clock_ms: i64) -> Result<bool, ResetError> {
        if self.target <= newest {
            return if self.forced { Ok(false) } else { Err(ResetError::Behind) };
        }
        let unforced = (!self.forced).then_some((newest.physical_ms, self.gap_max));
        for (from_ms, gap_max) in unforced.into_iter().chain([(clock_ms, FORCED_GAP_MAX)]) {
            let gap_ms = u128::try_from(self.target.physical_ms.saturating_sub(from_ms)).unwrap_or(0);
            if gap_ms >= gap_max.as_millis() {
                return Err(ResetError::TooFar(gap_max));
            }
        }
        Ok(true)
    }
}

impl TsoHandle {
    /// Moves timestamps above the target of `reset`. The replicated bound comes first (rule 6), so that a
    /// later leader starts above the target, too.
    pub async fn reset(&self, writer: &Writer, keys: &Keys, reset: TimestampReset) -> Result<(), ResetError> {
        let newest = self.request(1).await?.timestamp;
        if !reset.check(newest, self.issuer.clock.now_ms())? {
            return Ok(());
        }
        let target_ns = u64::try_from(reset.target.physical_ms).unwrap_or(0).saturating_mul(1_000_000);
        writer.raise_bound(keys.timestamp(), target_ns).await?;
        if self.issuer.advance(writer.term().0, reset.target) {
            Ok(())
        } else {
            Err(TsoError::NotLeader.into())
        }
    }
}

impl Timestamp {
    /// The form in which clients store timestamps: milliseconds and counter in one number.
    pub fn composed(self) -> u64 {
        u64::try_from(self.physical_ms).unwrap_or(0) << LOGICAL_BITS | u64::from(self.logical)
    }

    pub fn of_composed(ts: u64) -> Self {
        let logical = u32::try_from(ts & ((1 << LOGICAL_BITS) - 1)).unwrap_or(0);
        Self { physical_ms: i64::try_from(ts >> LOGICAL_BITS).unwrap_or(i64::MAX), logical }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_never_go_back_and_jump_far_only_by_force() {
        let now = Timestamp { physical_ms: 1_700_000_000_000, logical: 5 };
        let hour_ms = 3_600_000;
        let after = |ms| Timestamp { physical_ms: now.physical_ms + ms, ..now };
        let check = |target, forced| {
            TimestampReset { target, gap_max: Duration::from_secs(24 * 3_600), forced }
                .check(now, now.physical_ms)
        };
        for behind in [now, after(-1), Timestamp::default()] {
            assert_eq!((check(behind, false), check(behind, true)), (Err(ResetError::Behind), Ok(false)));
        }
        assert_eq!(check(Timestamp { logical: 6, ..now }, false), Ok(true));
        assert_eq!(check(after(24 * hour_ms - 1), false), Ok(true));
        assert!(matches!(check(after(24 * hour_ms), false), Err(ResetError::TooFar(_))));
        assert_eq!(check(after(24 * hour_ms), true), Ok(true));
        assert!(matches!(check(Timestamp::of_composed(u64::MAX), true), Err(ResetError::TooFar(_))));
    }

    #[test]
    fn neither_repetition_nor_a_setting_moves_timestamps_over_a_year_ahead() {
        let day = |days: i64| Timestamp { physical_ms: days * 86_400_000, logical: 0 };
        for forced in [false, true] {
            let reset = |days| TimestampReset { target: day(days), gap_max: Duration::MAX, forced };
            assert_eq!(reset(364).check(day(300), 0), Ok(true));
            assert_eq!(reset(366).check(day(364), 0), Err(ResetError::TooFar(FORCED_GAP_MAX)));
        }
    }

    #[test]
    fn a_timestamp_survives_its_composed_form() {
        for ts in [0, 1, 1 << 18, 444_444_444_444_444_444, u64::MAX] {
            assert_eq!(Timestamp::of_composed(ts).composed(), ts);
        }
    }
}
