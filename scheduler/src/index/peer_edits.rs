//! Changes the peers of many Regions in key order, with one copy of each page. A forecast moves replicas in
//! this way.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use smallvec::SmallVec;

use super::page::{Page, PageNo};
use super::placement::{self, ListRole, Replicas, StoreSlot};
use super::{Index, Slot};
use crate::model::{Peer, PeerId};

/// The page with changes that are not published yet. Until then, [`Index::view`] shows the old peers of these
/// Regions.
#[derive(Debug, Default)]
pub(crate) struct PeerEdits(Option<(PageNo, Page)>);

impl Index {
    /// Replaces the peers of a Region by as many others, on stores that the index knows. The lists of the
    /// stores change at once. The Region must have no pending peers, and no other change in `edits`.
    pub fn replace_peers(&mut self, edits: &mut PeerEdits, slot: Slot, peers: &[Peer], leader: PeerId) {
        let before = self.replicas(slot);
        let stores: SmallVec<[StoreSlot; 4]> = peers.iter().filter_map(|p| self.slot_of(p.store)).collect();
        if (stores.len(), peers.len()) != (before.len(), before.len()) {
            debug_assert!(false, "a move keeps the number of replicas, and its stores are known");
            return;
        }
        let no = self.counters(slot).page();
        if edits.0.as_ref().is_some_and(|(edited, _)| *edited != no) {
            self.publish_edits(edits);
        }
        let (published, at) = self.page_of(slot);
        let (_, page) = edits.0.get_or_insert_with(|| (no, Page::clone(published)));
        page.set_peers(at, peers, &stores, leader);
        let after: Replicas = stores
            .into_iter()
            .zip(peers.iter().map(|p| ListRole::of(p, leader, self.lists_witnesses)))
            .collect();
        let counters = self.counters(slot);
        counters.placement.store(placement::pack(&after), Relaxed);
        // No heartbeat has this fingerprint, so the next one is processed in full.
        counters.fingerprint.store(0, Relaxed);
        self.relist(slot, &before, &after);
    }

    /// Publishes the last changed page. Call it before any other change of the index.
    pub fn publish_edits(&mut self, edits: &mut PeerEdits) {
        if let Some((no, page)) = edits.0.take() {
            self.directory.publish(no, Arc::new(page));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::{fingerprint, report};
    use crate::model::{RegionReport, StoreId, Time};

    #[test]
    fn edits_give_the_same_index_as_heartbeats() {
        let key = |n: u64| if n == 0 || n == 300 { String::new() } else { format!("{n:03}") };
        let region = |n: u64, stores: &[u64]| {
            // The counters of a Region have room for three replicas.
            let count = if n.is_multiple_of(5) { 4 } else { 3 };
            report(n + 1, &key(n), &key(n + 1), (5, 5), &stores[..count])
        };
        let put = |index: &mut Index, report: &RegionReport| {
            index.put(report, fingerprint(report), Time(0)).unwrap().slot
        };
        let (mut edited, mut reported, mut edits) = (Index::new(), Index::new(), PeerEdits::default());
        let slots: Vec<Slot> = (0..300).map(|n| put(&mut edited, &region(n, &[1, 2, 3, 4]))).collect();
        edited.store_slot(StoreId(5)).unwrap();
        for (n, slot) in (0..).zip(slots) {
            let new = region(n, if n % 2 == 0 { &[5, 2, 3, 4] } else { &[3, 1, 5, 4] });
            edited.replace_peers(&mut edits, slot, &new.meta.peers, new.leader.id);
            put(&mut reported, &new);
        }
        edited.publish_edits(&mut edits);
        edited.check();
        let all = |index: &Index| index.reader().scan(b"", b"", usize::MAX);
        assert_eq!(all(&edited), all(&reported));
    }
}
