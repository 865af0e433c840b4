//! Chooses the times of power cuts, which are close to the syncs of a recording.

use rand::RngExt;
use rand::rngs::StdRng;

use super::Micros;
use super::trace::TimedEvent;
use models::disk::{DiskEvent, FileChange};

/// The time around one sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyncPoint {
    /// When the sync began.
    pub began: Micros,
    /// When the sync returned.
    pub ended: Micros,
    /// When the next sync of the same process began.
    pub next: Micros,
    /// Whether names or lengths have changed since the previous sync, for example because a log was truncated
    /// or a file replaced. Few syncs of a load are of this kind, but most bugs are near them.
    pub is_rare: bool,
}

/// Finds the sync points of one process.
#[must_use]
pub fn sync_points(events: &[TimedEvent]) -> Vec<SyncPoint> {
    let mut points: Vec<SyncPoint> = Vec::new();
    let mut began = None;
    let mut is_rare = false;
    // Events at time 0 describe the files that existed before the start.
    for event in events.iter().filter(|event| event.at > 0) {
        match &event.event {
            DiskEvent::SyncBegins(..) => {
                if let Some(last) = points.last_mut().filter(|last| last.next == last.ended) {
                    last.next = event.at.max(last.ended);
                }
                began = Some(event.at);
            }
            DiskEvent::SyncEnds(_) => {
                let (began, ended) = (began.unwrap_or(event.at), event.at);
                points.push(SyncPoint { began, ended, next: ended, is_rare: std::mem::take(&mut is_rare) });
            }
            DiskEvent::File(_, FileChange::Write(..)) => {}
            DiskEvent::File(_, FileChange::SetLength(_))
            | DiskEvent::Names(..)
            | DiskEvent::NewFile(_)
            | DiskEvent::NewDirectory(_) => is_rare = true,
        }
    }
    points
}

/// Chooses the times of the cuts, in order. Half of them are spread over all sync points, half over the rare
/// ones.
pub fn choose(points: &[SyncPoint], cuts: usize, random: &mut StdRng) -> Vec<Micros> {
    let rare: Vec<SyncPoint> = points.iter().copied().filter(|point| point.is_rare).collect();
    let of_rare = if rare.is_empty() { 0 } else { cuts / 2 };
    let mut moments = spread(&rare, of_rare, random);
    moments.extend(spread(points, cuts - of_rare, random));
    moments.sort_unstable();
    moments
}

/// Divides the list into `cuts` equal parts and chooses a time near one point of each.
fn spread(points: &[SyncPoint], cuts: usize, random: &mut StdRng) -> Vec<Micros> {
    let of_part = |part: usize, random: &mut StdRng| {
        let (from, to) = (part * points.len() / cuts, (part + 1) * points.len() / cuts);
        let point = points[if to > from { random.random_range(from..to) } else { from }];
        match random.random_range(0..4) {
            0 => point.began,
            1 => point.began.midpoint(point.ended),
            2 => point.ended,
            _ => random.random_range(point.ended..=point.next),
        }
    };
    if points.is_empty() { Vec::new() } else { (0..cuts).map(|part| of_part(part, random)).collect() }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;
    use models::disk::{NameChange, ROOT};

    fn event(at: Micros, event: DiskEvent) -> TimedEvent {
        TimedEvent { at, event, synced: None }
    }

    #[test]
    fn cuts_are_spread_and_half_of_them_are_near_rare_changes() {
        let mut events = Vec::new();
        for number in 0..1000 {
            let at = 1_000_000 + number * 100;
            if number == 500 {
                events.push(event(at, DiskEvent::Names(ROOT, NameChange::Remove("log".into()))));
            }
            events.push(event(at + 10, DiskEvent::SyncBegins(number, ROOT)));
            events.push(event(at + 20, DiskEvent::SyncEnds(number)));
        }
        let points = sync_points(&events);
        assert_eq!(points.len(), 1000);
        assert_eq!(
            points[0],
            SyncPoint { began: 1_000_010, ended: 1_000_020, next: 1_000_110, is_rare: false }
        );
        assert_eq!(points.iter().filter(|point| point.is_rare).count(), 1);
        let cuts = choose(&points, 40, &mut StdRng::seed_from_u64(1));
        assert_eq!(cuts.len(), 40);
        assert!(cuts.is_sorted());
        let near = |cut: &&Micros| (1_050_010..=1_050_110).contains(*cut);
        assert!(cuts.iter().filter(near).count() >= 20);
        assert!(cuts.iter().filter(|cut| **cut < 1_050_000).count() >= 9);
    }
}
