//! Iterates over the Region index that the planner publishes, without involving the owner thread.

use std::sync::Arc;

use bytes::Bytes;
use pd_limits::Budget;
use scheduler::{RegionCursor, RegionReader, RegionRef};

/// Pages of the index (128 Regions each) that are visited before other tasks get a turn.
const PAGES_PER_TURN: usize = 32;

/// Selects Regions. It runs for every Region, so it must be cheap.
pub type RegionFilter = Arc<dyn Fn(&RegionRef<'_>) -> bool + Send + Sync>;

/// Iterates over the Regions between two keys, in key order, one page at a time.
pub struct RegionScan {
    /// `None` if the range has no keys.
    cursor: Option<RegionCursor>,
    pages: usize,
}

impl RegionScan {
    /// Starts at the Region that holds `start` and stops at `end`. An empty `end` means the end of the key
    /// space.
    pub fn new(start: &[u8], end: &[u8]) -> Self {
        let is_range = end.is_empty() || start < end;
        let cursor = || RegionCursor::new(Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
        Self { cursor: is_range.then(|| cursor().without_overlaps(Bytes::new())), pages: 0 }
    }

    /// Visits the next page. Returns false if there is none.
    pub fn page(&mut self, reader: &RegionReader, mut visit: impl FnMut(&RegionRef<'_>)) -> bool {
        let Some(batch) = self.cursor.as_mut().and_then(|cursor| cursor.next_batch(reader)) else {
            return false;
        };
        batch.regions().for_each(|region| visit(&region));
        self.pages += 1;
        true
    }

    /// Visits all remaining Regions, until `visit` returns false. A long scan yields to other tasks, and
    /// waits for a permit from `passes` after its first turn.
    pub async fn visit_remaining(
        &mut self,
        reader: &RegionReader,
        passes: &Budget,
        mut visit: impl FnMut(&RegionRef<'_>) -> bool,
    ) {
        let (mut should_continue, mut permit) = (true, None);
        while should_continue
            && self.page(reader, |region| should_continue = should_continue && visit(region))
        {
            if self.pages.is_multiple_of(PAGES_PER_TURN) {
                tokio::task::yield_now().await;
                if permit.is_none() {
                    permit = Some(passes.take(1).await);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{
        Config, NodeState, Peer, PeerId, Planner, RegionEpoch, RegionId, RegionMeta, RegionReport, StoreId,
        StoreMeta, Time,
    };

    use super::*;

    /// More Regions than one turn visits.
    const REGIONS: u64 = 10_000;

    fn reader() -> RegionReader {
        let mut planner = Planner::new(Config::default(), 7, Time(0));
        let meta = StoreMeta { id: StoreId(1), node_state: NodeState::Serving, ..StoreMeta::default() };
        planner.handle_store_meta(Time(0), meta).unwrap();
        let key = |id: u64| Bytes::copy_from_slice(&id.to_be_bytes());
        for id in 1..=REGIONS {
            let leader = Peer::voter(PeerId(REGIONS + id), StoreId(1));
            let meta = RegionMeta {
                id: RegionId(id),
                start_key: key(id),
                end_key: key(id + 1),
                peers: vec![leader],
                epoch: RegionEpoch { conf_ver: 1, version: 1 },
            };
            let report = RegionReport { leader, meta, term: 5, ..RegionReport::default() };
            planner.handle_region_heartbeat(Time(0), &report).unwrap();
        }
        planner.reader()
    }

    #[tokio::test]
    async fn a_long_pass_waits_for_a_permit_and_a_short_one_does_not() {
        let reader = reader();
        let passes = &pd_limits::Limits::new().region_passes;
        let permits = passes.take(passes.max()).await;
        let seen = std::cell::Cell::new(0);
        let visit = |_: &RegionRef<'_>| {
            seen.set(seen.get() + 1);
            true
        };
        let mut long = RegionScan::new(&[], &[]);
        let mut waiting = std::pin::pin!(long.visit_remaining(&reader, passes, visit));
        for _ in 0..10 {
            assert!(futures::poll!(waiting.as_mut()).is_pending());
        }
        assert!((1..REGIONS).contains(&seen.get()), "{} are seen", seen.get());
        let mut short = 0;
        let count = |_: &RegionRef<'_>| {
            short += 1;
            true
        };
        RegionScan::new(&5_u64.to_be_bytes(), &9_u64.to_be_bytes())
            .visit_remaining(&reader, passes, count)
            .await;
        assert_eq!(short, 4);
        drop(permits);
        waiting.await;
        assert_eq!(seen.get(), REGIONS);
    }
}
