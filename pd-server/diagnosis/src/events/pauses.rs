//! Finds the times in which a leader gave no timestamps although it stayed in office.

use std::time::Duration;

use api::{Event, EventKind};
use pd_kv::wall_clock::now_ms;
use pd_member::availability::{millis, seconds};
use pd_member::pd::Pd;
use raft_core::{BootTime, Delay, DelayKind};

use crate::health::Pauses;

/// A shorter freeze may have hit only the Raft thread, while other threads served timestamps.
const FREEZE_MIN: Duration = Duration::from_millis(300);

/// Returns one event for the pauses that began after `known_until`, with the cause of the longest, and when
/// the last one ended. Adds them to `recent`.
pub(super) async fn since(pd: &Pd, known_until: BootTime, recent: &mut Pauses) -> Option<(Event, BootTime)> {
    let pauses = merged(pd.raft.delays(BootTime::now().since(known_until)), known_until);
    let (longest, last) = (pauses.iter().max_by_key(|pause| pause.length)?, pauses.last()?);
    // A leader that was frozen may not know yet that another one has served meanwhile.
    pd.leadership.check().ok()?;
    let cause = pd.availability.cause_of_pause(*longest).await.text;
    let since_ms = |pause: &Delay| now_ms().saturating_sub(millis(BootTime::now().since(pause.began)));
    pauses.iter().for_each(|pause| recent.add(since_ms(pause), millis(pause.length), &cause));
    let total = seconds(pauses.iter().map(|pause| millis(pause.length)).sum());
    let text = match pauses.len() {
        1 => format!("timestamps paused for {total}, because {cause}"),
        times => format!("timestamps paused {times} times, for {total} in total, because {cause}"),
    };
    let event =
        Event { kind: EventKind::Pause, text, since_ms: pauses.first().map(since_ms), ..Event::default() };
    Some((event, last.began + last.length))
}

/// A freeze pauses timestamps even if the lease outlasts it. If the lease does lapse, the two are one pause.
fn merged(mut delays: Vec<Delay>, known_until: BootTime) -> Vec<Delay> {
    let is_pause = |delay: &Delay| {
        delay.kind == DelayKind::Lease || delay.kind == DelayKind::Process && delay.length >= FREEZE_MIN
    };
    delays.retain(|delay| is_pause(delay) && delay.began >= known_until);
    delays.sort_by_key(|delay| delay.began);
    delays.dedup_by(|next, pause| {
        let overlaps = next.began <= pause.began + pause.length;
        if overlaps {
            pause.length = pause.length.max((next.began + next.length).since(pause.began));
        }
        overlaps
    });
    delays
}

#[cfg(test)]
mod tests {
    use super::*;
    use DelayKind::{Disk, Lease, Process};

    #[test]
    fn freezes_and_lapses_count_once_and_stalls_do_not() {
        let ms = Duration::from_millis;
        let delay =
            |(kind, began, length)| Delay { kind, began: BootTime(0) + ms(began), length: ms(length) };
        let delays = [
            (Lease, 500, 600),
            (Disk, 1_000, 3_000),
            (Process, 2_000, 200),
            (Process, 3_000, 400),
            (Process, 5_000, 1_000),
            (Lease, 5_280, 750),
            (Lease, 7_000, 100),
        ];
        let pauses = [(Process, 3_000, 400), (Process, 5_000, 1_030), (Lease, 7_000, 100)];
        assert_eq!(merged(delays.map(delay).into(), BootTime(0) + ms(1_000)), pauses.map(delay));
    }
}
