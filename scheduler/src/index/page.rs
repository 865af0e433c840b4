//! A page has up to 128 adjacent entries of the key space, and never changes once it is published. An entry
//! is a Region or a hole. Each entry ends where the next one starts, so the entries always cover the range of
//! the page without gaps.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use super::columns::Slot;
use super::draft::Draft;
use super::peer_ids::PeerIds;
use super::placement::StoreSlot;
use crate::model::{Peer, PeerId, PeerRole, RegionEpoch, RegionId, RegionMeta, StoreId};
use crate::rules::{ListNo, ResolvedRules};

/// Entries per page. With more, each change copies more. With fewer, there are more pages.
pub(crate) const PAGE_ENTRIES_MAX: usize = 128;
/// Peers per Region. With this limit, 16 bits can number the peers of a page.
pub(crate) const REGION_PEERS_MAX: usize = 64;

/// The number of a page. It stays the same while the page exists, and is reused later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageNo(pub u32);

/// An entry without its keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    /// 0 for a hole.
    pub id: RegionId,
    pub epoch: RegionEpoch,
    pub slot: Slot,
    pub(super) peers_start: u16,
    pub(super) peers_len: u8,
    pub(super) leader: u8,
}

impl Entry {
    pub fn is_hole(&self) -> bool {
        self.id.0 == 0
    }
}

/// The start keys without their common prefix, and the end key of the page. The versions of a page share the
/// prefix and the end key.
#[derive(Debug)]
pub(super) struct Keys {
    pub prefix: Arc<[u8]>,
    pub suffixes: Box<[u8]>,
    pub suffix_ends: Box<[u32]>,
    pub end: Arc<[u8]>,
}

#[derive(Clone, Debug)]
pub(super) struct Page {
    pub(super) keys: Arc<Keys>,
    pub(super) entries: Box<[Entry]>,
    pub(super) peers: PeerIds,
    /// The store of each peer, as a number. The index has the IDs once for all pages.
    pub(super) stores: Box<[StoreSlot]>,
    pub(super) roles: Box<[u8]>,
    /// The page to the right at the time when this page was created. A reader finds entries there that were
    /// split off this page.
    pub next: Option<PageNo>,
    /// The page into which this one was merged. A reader continues there.
    pub forward: Option<PageNo>,
}

impl Page {
    /// A page with the whole key space as one hole.
    pub fn whole_space() -> Page {
        let mut draft = Draft::default();
        draft.push_hole(&[]);
        draft.build(0..1, &[], None)
    }

    /// A placeholder for a page that was merged into `into`.
    pub fn merged(into: PageNo) -> Page {
        let mut page = Draft::default().build(0..0, &[], None);
        page.forward = Some(into);
        page
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// First key after the page. Empty at the end of the key space.
    pub fn end_key(&self) -> &[u8] {
        &self.keys.end
    }

    /// True when `key` comes after the page.
    pub fn ends_before(&self, key: &[u8]) -> bool {
        !self.keys.end.is_empty() && key >= self.keys.end.as_ref()
    }

    /// Index of the entry that contains `key`. None when the key comes before the page, or the page is empty.
    /// For a key after the page, it returns the last entry, so the caller must check `ends_before`.
    pub fn find(&self, key: &[u8]) -> Option<usize> {
        let prefix = self.keys.prefix.as_ref();
        // The prefix is compared once, not with each entry.
        let rest = match key.get(..prefix.len()).map(|head| head.cmp(prefix)) {
            Some(Ordering::Equal) => &key[prefix.len()..],
            Some(Ordering::Less) => return None,
            Some(Ordering::Greater) => return self.len().checked_sub(1),
            // A key that is shorter than the prefix comes before or after the whole page.
            None if key > prefix => return self.len().checked_sub(1),
            None => return None,
        };
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = usize::midpoint(low, high);
            if self.suffix(middle) > rest {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        low.checked_sub(1)
    }

    /// Index of the entry for this Region.
    pub fn find_id(&self, id: RegionId) -> Option<usize> {
        self.find_id_from(0, id)
    }

    /// Index of the entry for this Region, if that is not before `from`.
    pub fn find_id_from(&self, from: usize, id: RegionId) -> Option<usize> {
        self.entries[from..].iter().position(|e| e.id == id).map(|at| from + at)
    }

    pub(super) fn suffix(&self, at: usize) -> &[u8] {
        let keys = &self.keys;
        let start = if at == 0 { 0 } else { keys.suffix_ends[at - 1] as usize };
        &keys.suffixes[start..keys.suffix_ends[at] as usize]
    }

    /// Compares the start key of the entry with `key`.
    pub fn compare_start(&self, at: usize, key: &[u8]) -> Ordering {
        let prefix = &self.keys.prefix;
        let shared = prefix.len().min(key.len());
        prefix[..shared].cmp(&key[..shared]).then_with(|| {
            if key.len() < prefix.len() {
                Ordering::Greater
            } else {
                self.suffix(at).cmp(&key[prefix.len()..])
            }
        })
    }

    pub fn start_key(&self, at: usize) -> Bytes {
        let mut key = Vec::with_capacity(self.keys.prefix.len() + self.suffix(at).len());
        self.copy_start_key(at, &mut key);
        Bytes::from(key)
    }

    /// Replaces the content of `key` by the start key of the entry.
    pub fn copy_start_key(&self, at: usize, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(&self.keys.prefix);
        key.extend_from_slice(self.suffix(at));
    }

    /// Replaces the content of `key` by the first key after the entry.
    pub fn copy_end_key(&self, at: usize, key: &mut Vec<u8>) {
        if at + 1 < self.len() {
            self.copy_start_key(at + 1, key);
        } else {
            key.clear();
            key.extend_from_slice(&self.keys.end);
        }
    }

    pub fn end_key_of(&self, at: usize) -> Bytes {
        if at + 1 < self.len() { self.start_key(at + 1) } else { Bytes::copy_from_slice(&self.keys.end) }
    }

    /// True when the entry covers exactly `start..end`.
    pub fn has_range(&self, at: usize, start: &[u8], end: &[u8]) -> bool {
        self.compare_start(at, start) == Ordering::Equal
            && if at + 1 < self.len() {
                !end.is_empty() && self.compare_start(at + 1, end) == Ordering::Equal
            } else {
                end == self.keys.end.as_ref()
            }
    }

    pub(super) fn peer_range(&self, at: usize) -> std::ops::Range<usize> {
        let entry = &self.entries[at];
        let start = entry.peers_start as usize;
        start..start + entry.peers_len as usize
    }

    /// The numbers of the Region's stores, in the order of its peers.
    pub fn stores(&self, at: usize) -> &[StoreSlot] {
        &self.stores[self.peer_range(at)]
    }

    /// The numbers of the Region's stores, if all its peers are voters outside a joint change.
    pub fn plain_voters(&self, at: usize) -> Option<&[StoreSlot]> {
        let peers = self.peer_range(at);
        self.roles[peers.clone()].iter().all(|role| is_voter(*role)).then(|| &self.stores[peers])
    }

    /// The rule list of each of these entries. It searches the rules once, not once per Region.
    pub fn rule_lists<'a>(
        &'a self,
        rules: &'a ResolvedRules,
        entries: std::ops::Range<usize>,
    ) -> impl Iterator<Item = ListNo> {
        let start = self.start_key(0);
        let mut borders = rules.written().lists_within(&start, self.end_key()).peekable();
        let mut list = rules.list_no(&start);
        entries.map(move |at| {
            while let Some((_, next)) = borders.next_if(|(border, _)| self.compare_start(at, border).is_ge())
            {
                list = next;
            }
            list
        })
    }

    /// True when a peer of the Region is a witness.
    pub fn has_witness(&self, at: usize) -> bool {
        self.roles[self.peer_range(at)].iter().any(|role| role & WITNESS != 0)
    }

    /// Number of learners among the Region's peers.
    pub fn learners(&self, at: usize) -> usize {
        self.roles[self.peer_range(at)]
            .iter()
            .filter(|role| unpack_role(**role).0 == PeerRole::Learner)
            .count()
    }

    /// Calls `each` for the entries with a peer on this store, in key order.
    pub fn each_on(&self, store: StoreSlot, mut each: impl FnMut(usize)) {
        const BLOCK: usize = 32;
        for (stores, first) in self.stores.chunks(BLOCK).zip((0..).step_by(BLOCK)) {
            // Without an early exit, the compiler compares a whole block with a few instructions.
            if stores.iter().fold(false, |found, other| found | (*other == store)) {
                for (_, peer) in stores.iter().zip(first..).filter(|(other, _)| **other == store) {
                    each(self.entries.partition_point(|entry| usize::from(entry.peers_start) <= peer) - 1);
                }
            }
        }
    }

    /// Number of entries that start before `end`. An empty `end` means the end of the key space.
    pub fn entries_before(&self, end: &[u8]) -> usize {
        if end.is_empty() || self.ends_before(end) {
            return self.len();
        }
        self.find(end).map_or(0, |at| at + usize::from(self.compare_start(at, end).is_lt()))
    }

    /// The peers of the Region. `store_ids` are the store IDs, indexed by store number.
    pub fn peers<'a>(
        &'a self,
        at: usize,
        store_ids: &'a [StoreId],
    ) -> impl ExactSizeIterator<Item = Peer> + 'a {
        self.peer_range(at).map(|i| {
            let (role, is_witness) = unpack_role(self.roles[i]);
            let store = store_ids.get(self.stores[i].0 as usize).copied().unwrap_or_default();
            Peer { id: self.peers.get(i), store, role, is_witness }
        })
    }

    /// The leader of the Region. For a hole, the default peer.
    pub fn leader(&self, at: usize, store_ids: &[StoreId]) -> Peer {
        let leader = self.entries[at].leader as usize;
        self.peers(at, store_ids).nth(leader).unwrap_or_default()
    }

    pub fn meta(&self, at: usize, store_ids: &[StoreId]) -> RegionMeta {
        let entry = &self.entries[at];
        RegionMeta {
            id: entry.id,
            start_key: self.start_key(at),
            end_key: self.end_key_of(at),
            epoch: entry.epoch,
            peers: self.peers(at, store_ids).collect(),
        }
    }

    /// A copy of the page with new peers, epoch and leader for one Region, whose range stays the same.
    /// `stores` are the numbers of the peers' stores.
    pub fn with_region(&self, at: usize, meta: &RegionMeta, stores: &[StoreSlot], leader: PeerId) -> Page {
        let old = self.entries[at];
        if meta.peers.len() == old.peers_len as usize {
            let mut page = Page {
                keys: Arc::clone(&self.keys),
                entries: self.entries.clone(),
                peers: self.peers.spliced(self.peer_range(at), meta.peers.iter().map(|peer| peer.id)),
                stores: self.stores.clone(),
                roles: self.roles.clone(),
                next: self.next,
                forward: None,
            };
            page.set_places(at, &meta.peers, stores, leader);
            page.entries[at].epoch = meta.epoch;
            return page;
        }
        let mut draft = Draft::default();
        draft.push_region(meta, stores, leader, old.slot);
        self.spliced(at..at + 1, &draft).expect("its start key is the one that is there")
    }

    /// Replaces the peers of a Region by as many others, in a copy that is not published yet.
    pub(super) fn set_peers(&mut self, at: usize, peers: &[Peer], stores: &[StoreSlot], leader: PeerId) {
        self.peers = self.peers.spliced(self.peer_range(at), peers.iter().map(|peer| peer.id));
        self.set_places(at, peers, stores, leader);
    }

    /// Sets the stores and roles of a Region's peers, and its leader.
    fn set_places(&mut self, at: usize, peers: &[Peer], stores: &[StoreSlot], leader: PeerId) {
        for ((i, peer), store) in self.peer_range(at).zip(peers).zip(stores) {
            (self.stores[i], self.roles[i]) = (*store, pack_role(peer));
        }
        self.entries[at].leader = leader_place(peers, leader);
    }

    /// A copy of the page with the drafted entries in place of `range`. Both must cover the same keys. None
    /// when a start key does not have the common prefix of the page. Most data is copied in large blocks,
    /// which keeps the cost of a new Region low.
    pub fn spliced(&self, range: std::ops::Range<usize>, draft: &Draft) -> Option<Page> {
        let keys = &self.keys;
        let prefix_len = keys.prefix.len();
        if !(0..draft.len()).all(|at| draft.start_key(at).starts_with(&keys.prefix)) {
            return None;
        }
        let byte_at = |at: usize| if at == 0 { 0 } else { keys.suffix_ends[at - 1] };
        let (head, tail) = (byte_at(range.start), byte_at(range.end));
        let mut suffixes = Vec::with_capacity(keys.suffixes.len() + draft.key_bytes.len());
        let mut suffix_ends = Vec::with_capacity(self.len() - range.len() + draft.len());
        suffixes.extend_from_slice(&keys.suffixes[..head as usize]);
        suffix_ends.extend_from_slice(&keys.suffix_ends[..range.start]);
        for at in 0..draft.len() {
            suffixes.extend_from_slice(&draft.start_key(at)[prefix_len..]);
            suffix_ends.push(offset(suffixes.len()));
        }
        let behind = offset(suffixes.len());
        suffixes.extend_from_slice(&keys.suffixes[tail as usize..]);
        suffix_ends.extend(keys.suffix_ends[range.end..].iter().map(|end| end - tail + behind));

        let peer_at = |at: usize| self.entries.get(at).map_or(self.peers.len(), |e| e.peers_start as usize);
        let (head, tail) = (peer_at(range.start), peer_at(range.end));
        let mut entries = Vec::with_capacity(suffix_ends.len());
        entries.extend_from_slice(&self.entries[..range.start]);
        for (entry, start) in draft.entries.iter().zip(&draft.peer_starts) {
            entries.push(Entry { peers_start: peer_offset(head + start), ..*entry });
        }
        let behind = head + draft.peers.len();
        for entry in &self.entries[range.end..] {
            let start = entry.peers_start as usize - tail + behind;
            entries.push(Entry { peers_start: peer_offset(start), ..*entry });
        }
        Some(Page {
            keys: Arc::new(Keys {
                prefix: Arc::clone(&keys.prefix),
                suffixes: suffixes.into_boxed_slice(),
                suffix_ends: suffix_ends.into_boxed_slice(),
                end: Arc::clone(&keys.end),
            }),
            entries: entries.into_boxed_slice(),
            peers: self.peers.spliced(head..tail, draft.peers.iter().copied()),
            stores: joined(&self.stores[..head], &draft.stores, &self.stores[tail..]),
            roles: joined(&self.roles[..head], &draft.roles, &self.roles[tail..]),
            next: self.next,
            forward: None,
        })
    }

    /// Heap memory of the page in bytes, including keys.
    #[cfg(test)]
    pub fn heap_bytes(&self) -> usize {
        let keys = &self.keys;
        size_of::<Page>()
            + size_of::<Keys>()
            + keys.prefix.len()
            + keys.suffixes.len()
            + keys.suffix_ends.len() * 4
            + keys.end.len()
            + self.entries.len() * size_of::<Entry>()
            + self.peers.heap_bytes()
            + self.stores.len() * 2
            + self.roles.len()
    }
}

fn joined<T: Copy>(head: &[T], middle: &[T], tail: &[T]) -> Box<[T]> {
    let mut all = Vec::with_capacity(head.len() + middle.len() + tail.len());
    all.extend_from_slice(head);
    all.extend_from_slice(middle);
    all.extend_from_slice(tail);
    all.into_boxed_slice()
}

pub(super) fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("128 keys of a message each are below 4 GiB")
}

pub(super) fn peer_offset(peers: usize) -> u16 {
    u16::try_from(peers).expect("a page has at most 128 entries of at most 64 peers")
}

pub(super) fn leader_place(peers: &[Peer], leader: PeerId) -> u8 {
    let place = peers.iter().position(|p| p.id == leader).unwrap_or(usize::MAX);
    u8::try_from(place).unwrap_or(u8::MAX)
}

const WITNESS: u8 = 4;

pub(super) fn pack_role(peer: &Peer) -> u8 {
    let role = match peer.role {
        PeerRole::Voter => 0,
        PeerRole::Learner => 1,
        PeerRole::IncomingVoter => 2,
        PeerRole::DemotingVoter => 3,
    };
    if peer.is_witness { role | WITNESS } else { role }
}

/// True for a voter outside a joint change. It may be a witness.
fn is_voter(packed: u8) -> bool {
    packed & 3 == 0
}

fn unpack_role(packed: u8) -> (PeerRole, bool) {
    let role = match packed & 3 {
        0 => PeerRole::Voter,
        1 => PeerRole::Learner,
        2 => PeerRole::IncomingVoter,
        _ => PeerRole::DemotingVoter,
    };
    (role, packed & WITNESS != 0)
}
