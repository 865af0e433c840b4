//! Keeps timestamps that can never go back, such as safe points, out of the future when a client or store
//! chooses them.

use super::{Timestamp, TsoError, TsoHandle};

/// How far a client's clock may be ahead. A value beyond that is rejected rather than capped, because a safe
/// point at the present would drop all the history that the client meant to keep.
const AHEAD_MAX_MS: i64 = 60_000;

/// Why a timestamp was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CapError {
    #[error(transparent)]
    Tso(#[from] TsoError),
    #[error(
        "timestamp {ts} is {ahead_s} s in the future, and could never be taken back. Nothing was changed; check the sender's clock"
    )]
    Future { ts: u64, ahead_s: i64 },
}

impl TsoHandle {
    /// Returns `ts` if it is in the past, or the current timestamp if it is slightly ahead. The clock is no
    /// measure for this, because timestamps can be far ahead of it after a restore.
    pub async fn cap_at_now(&self, ts: u64) -> Result<u64, CapError> {
        if ts <= self.issuer.last().composed() {
            return Ok(ts);
        }
        cap(ts, self.request(1).await?.timestamp)
    }
}

fn cap(ts: u64, now: Timestamp) -> Result<u64, CapError> {
    let ahead_ms = Timestamp::of_composed(ts).physical_ms - now.physical_ms;
    if ahead_ms > AHEAD_MAX_MS {
        return Err(CapError::Future { ts, ahead_s: ahead_ms / 1_000 });
    }
    Ok(ts.min(now.composed()))
}
