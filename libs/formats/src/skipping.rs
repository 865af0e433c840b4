//! Where IDs and revisions continue when a group starts from a copy of records. Other groups may have gone on
//! since the copy was made, or may have started from it before, without leaving a trace. Only the clock tells
//! such starts apart, so the counters continue at a value that grows with it.

/// Limit for the number of keyspaces. A start from a copy skips as many of their IDs: there are only 16
/// million, so this number cannot grow with the clock.
pub const KEYSPACES_MAX: usize = 200_000;
/// Number of IDs to skip if the clock is of no use. `pd-recover` of tikv/pd skips as many.
pub const IDS_SKIPPED: u64 = 100_000_000;
/// IDs and revisions that are skipped for each millisecond. No group uses as many on average, and yet they
/// stay below 2^53 for 2,800 years, so that readers of JSON such as JavaScript represent them exactly.
const SKIPPED_PER_MS: u64 = 100;
/// The time from which they are counted, in ms since 1970: the start of 2020.
const EPOCH_MS: u64 = 1_577_836_800_000;
/// A copy counts as this much older than its timestamp bound, because a leader keeps the bound some seconds
/// ahead.
const BOUND_AHEAD_NS: u64 = 10_000_000_000;

/// The value at which a counter of a new group continues, if it was at `old` in the copy.
///
/// Normally the value depends only on the clock. It grows faster than any group counts, so it is above the
/// counters of earlier restores, whichever copy they started from. If the counter is already above it,
/// because a tool has raised the counter or the clock is behind, the new group skips `skipped` values and
/// those for the age of the copy.
#[must_use]
pub fn continue_above(old: u64, skipped: u64, bound_ns: u64, now_ns: u64) -> u64 {
    let count_at = |ns: u64| (ns / 1_000_000).saturating_sub(EPOCH_MS) * SKIPPED_PER_MS;
    if old < count_at(now_ns) {
        return count_at(now_ns);
    }
    let since_copy = match count_at(bound_ns.saturating_sub(BOUND_AHEAD_NS)) {
        // The age is unknown, because `pd-ctl recover` has found no timestamp.
        0 => 0,
        at_copy => count_at(now_ns).saturating_sub(at_copy),
    };
    old.saturating_add(skipped).saturating_add(since_copy)
}
