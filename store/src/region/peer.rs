//! A peer of a Region on this store. The state machine, the raw service, heartbeats and splits share it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::{Mutex, MutexGuard};
use proto::metapb::{Region, RegionEpoch};
use raft_core::{GroupStatus, Handle, Role};
use tokio::sync::watch;

use super::{Buckets, epoch_of};
use crate::{KeyRange, PeerId, RegionId, StoreId};

/// Most senders to remember that are not among the Region's own peers. When full, all of them are forgotten.
const MAX_SENDERS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Stage {
    /// Waits for its first snapshot.
    Empty,
    /// Has complete data.
    Normal,
    /// A snapshot is replacing its data.
    Applying,
    /// Has complete data, and is about to merge into a neighbour. It serves no reads and no writes.
    Merging,
    /// Is being removed. Nothing may be written any more.
    Dying,
}

pub struct Peer {
    region_id: RegionId,
    id: PeerId,
    region: ArcSwap<Region>,
    // Locked by every writer of the Region's data or record, so that nothing is written once it is `Dying`.
    stage: Mutex<Stage>,
    // Counts changes of the stage. If a reader finds the same number after its read, it has read complete
    // data.
    generation: AtomicU64,
    // A copy of the stage for readers that must not wait for the lock, which an installation holds for long.
    seen_stage: AtomicU8,
    admin: AtomicBool,
    to_remove: AtomicBool,
    woken: AtomicBool,
    leadership_expected_until: Mutex<Option<Instant>>,
    senders: Mutex<HashMap<PeerId, StoreId>>,
    // The epoch that each other peer has applied, as its last message says. A merge waits for peers that are
    // missing here.
    applied: Mutex<Vec<(PeerId, RegionEpoch)>>,
    status: OnceLock<watch::Receiver<GroupStatus>>,
    /// Reads and writes since the last heartbeat.
    pub flow: Flow,
    /// Reads since the last heartbeat of the store.
    pub recent_reads: Flow,
    pub size: RegionSize,
    /// None until this peer has led the Region, and if the configuration asks for no buckets.
    pub buckets: ArcSwapOption<Buckets>,
}

/// The right to change a Region's range or peers. Only one task has it at a time, until it drops this value.
pub struct AdminTurn(Arc<Peer>);

impl Peer {
    pub fn new(id: PeerId, region: Region, stage: Stage) -> Arc<Self> {
        Arc::new(Self {
            region_id: RegionId(region.id),
            id,
            region: ArcSwap::from_pointee(region),
            stage: Mutex::new(stage),
            generation: AtomicU64::new(0),
            seen_stage: AtomicU8::new(stage as u8),
            admin: AtomicBool::new(false),
            to_remove: AtomicBool::new(false),
            woken: AtomicBool::new(false),
            leadership_expected_until: Mutex::new(None),
            senders: Mutex::new(HashMap::new()),
            applied: Mutex::new(Vec::new()),
            status: OnceLock::new(),
            flow: Flow::default(),
            recent_reads: Flow::default(),
            size: RegionSize::default(),
            buckets: ArcSwapOption::empty(),
        })
    }

    pub fn region_id(&self) -> RegionId {
        self.region_id
    }

    pub fn id(&self) -> PeerId {
        self.id
    }

    /// The Region as applied here. A peer without data has the Region of the message that created it, with
    /// the range that the peer holds.
    pub fn region(&self) -> Arc<Region> {
        self.region.load_full()
    }

    pub fn range(&self) -> KeyRange {
        KeyRange::of(&self.region.load())
    }

    /// Replaces the Region. The caller must hold the lock of [`Peer::stage`].
    pub fn set_region(&self, region: Arc<Region>) {
        self.region.store(region);
    }

    /// Locks the stage, and with it the right to write the Region's data.
    pub fn stage(&self) -> MutexGuard<'_, Stage> {
        self.stage.lock()
    }

    pub fn set_stage(&self, held: &mut MutexGuard<'_, Stage>, stage: Stage) {
        **held = stage;
        self.seen_stage.store(stage as u8, Ordering::SeqCst);
        self.generation.fetch_add(1, Ordering::SeqCst);
    }

    /// Changes with each change of the stage. `None` while the data is incomplete.
    pub fn generation(&self) -> Option<u64> {
        let generation = self.generation.load(Ordering::SeqCst);
        matches!(self.stage_now(), Stage::Normal | Stage::Merging).then_some(generation)
    }

    /// The current stage, without waiting for the lock.
    pub fn stage_now(&self) -> Stage {
        let seen = self.seen_stage.load(Ordering::SeqCst);
        let all = [Stage::Empty, Stage::Normal, Stage::Applying, Stage::Merging, Stage::Dying];
        all.into_iter().find(|stage| *stage as u8 == seen).unwrap_or(Stage::Dying)
    }

    /// Marks the peer for removal; see [`crate::StoreCore::mark_for_removal`].
    pub fn mark_for_removal(&self) {
        self.to_remove.store(true, Ordering::Release);
    }

    pub fn is_marked_for_removal(&self) -> bool {
        self.to_remove.load(Ordering::Acquire)
    }

    /// Records that the Region is in use, so that its leader continues to send regular heartbeats.
    pub fn wake(&self) {
        self.woken.store(true, Ordering::Release);
    }

    /// Whether the Region was used since the last call.
    pub fn take_wake(&self) -> bool {
        self.woken.swap(false, Ordering::AcqRel)
    }

    /// Returns the right to change range or peers, unless another task has it.
    pub fn admin_turn(self: &Arc<Self>) -> Option<AdminTurn> {
        let free = self.admin.compare_exchange(false, true, Ordering::AcqRel, Ordering::Acquire).is_ok();
        free.then(|| AdminTurn(self.clone()))
    }

    /// Remembers the store of a peer that the Region as applied here may not contain yet.
    pub fn learn(&self, sender: PeerId, store: StoreId) {
        if self.region.load().peers.iter().any(|peer| peer.id == sender.0 && peer.store_id == store.0) {
            return;
        }
        let mut senders = self.senders.lock();
        if senders.len() >= MAX_SENDERS && !senders.contains_key(&sender) {
            senders.clear();
        }
        senders.insert(sender, store);
    }

    /// Remembers the epoch that another peer of the Region has applied, as its last message says. `None`
    /// forgets what earlier messages said: the peer has no complete data any more, or its store now has a
    /// version that cannot merge.
    pub fn note_applied(&self, sender: PeerId, epoch: Option<RegionEpoch>) {
        let region = self.region.load();
        let mut applied = self.applied.lock();
        let Some(epoch) = epoch else {
            applied.retain(|(known, _)| *known != sender);
            return;
        };
        match applied.iter_mut().find(|(peer, _)| *peer == sender) {
            Some((_, known)) => *known = epoch,
            None if region.peers.iter().any(|peer| peer.id == sender.0) => {
                applied.retain(|(known, _)| region.peers.iter().any(|peer| peer.id == known.0));
                applied.push((sender, epoch));
            }
            None => {}
        }
    }

    /// Whether all other peers have applied the present epoch. Only the leader receives messages of all
    /// peers.
    pub fn is_applied_everywhere(&self) -> bool {
        let region = self.region.load();
        let epoch = epoch_of(&region);
        let applied = self.applied.lock();
        let others = region.peers.iter().filter(|peer| peer.id != self.id.0);
        others.map(|peer| PeerId(peer.id)).all(|peer| applied.contains(&(peer, epoch)))
    }

    pub fn store_of(&self, peer: PeerId) -> Option<StoreId> {
        let region = self.region.load();
        let named = region.peers.iter().find(|there| there.id == peer.0).map(|there| StoreId(there.store_id));
        named.or_else(|| self.senders.lock().get(&peer).copied())
    }

    /// Reads the group's status. `None` until the group runs.
    pub fn with_status<T>(&self, handle: &Handle, look: impl FnOnce(&GroupStatus) -> T) -> Option<T> {
        if self.status.get().is_none() {
            let status = handle.status(self.region_id.0)?;
            // Another thread may have set the same value first.
            let _ = self.status.set(status);
        }
        self.status.get().map(|status| look(&status.borrow()))
    }

    /// Marks a peer that a split has created on the leader's store. It campaigns at once and should lead in a
    /// moment, at the latest at `until`.
    pub fn expect_leadership(&self, until: Instant) {
        *self.leadership_expected_until.lock() = Some(until);
    }

    /// Whether [`Peer::expect_leadership`] has marked this peer, no leader has been seen since, and its time
    /// is not over.
    pub fn expects_leadership(&self, status: Option<&GroupStatus>) -> bool {
        let mut until = self.leadership_expected_until.lock();
        if status.is_some_and(|status| status.leader != 0)
            || until.is_some_and(|until| until <= Instant::now())
        {
            *until = None;
        }
        until.is_some()
    }

    pub fn leads(&self, handle: &Handle) -> bool {
        self.with_status(handle, |status| status.role == Role::Leader).unwrap_or(false)
    }
}

impl Drop for AdminTurn {
    fn drop(&mut self) {
        self.0.admin.store(false, Ordering::Release);
    }
}

/// The approximate size of a Region. It is exact after a scan. Later writes are added, so it is too large
/// rather than too small. After a start and after a split, it is an estimate until the leader has scanned the
/// Region.
#[derive(Debug, Default)]
pub struct RegionSize {
    bytes: AtomicU64,
    keys: AtomicU64,
    // Removed keys since the last scan. Keys that did not exist count, too.
    removed: AtomicU64,
    counted: AtomicBool,
}

impl RegionSize {
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub fn keys(&self) -> u64 {
        self.keys.load(Ordering::Relaxed)
    }

    /// Whether the size is based on a scan.
    pub fn is_counted(&self) -> bool {
        self.counted.load(Ordering::Relaxed)
    }

    /// Adds what was written. Overwritten keys count twice until the next scan.
    pub fn add(&self, bytes: u64, keys: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.keys.fetch_add(keys, Ordering::Relaxed);
    }

    /// Counts removed keys. Once half of the keys may be gone, the Region is scanned again.
    pub fn remove(&self, keys: u64) {
        let removed = self.removed.fetch_add(keys, Ordering::Relaxed) + keys;
        if keys > 0 && removed * 2 >= self.keys() {
            self.counted.store(false, Ordering::Relaxed);
        }
    }

    /// Sets an estimate, so that the Region is scanned again.
    pub fn guess(&self, bytes: u64, keys: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
        self.keys.store(keys, Ordering::Relaxed);
        self.counted.store(false, Ordering::Relaxed);
    }

    /// Sets the result of a scan that began when the size was `before`. Writes since then are added.
    pub fn count(&self, before: (u64, u64), bytes: u64, keys: u64) {
        let added = (self.bytes().saturating_sub(before.0), self.keys().saturating_sub(before.1));
        self.bytes.store(bytes + added.0, Ordering::Relaxed);
        self.keys.store(keys + added.1, Ordering::Relaxed);
        self.removed.store(0, Ordering::Relaxed);
        self.counted.store(true, Ordering::Relaxed);
    }
}

/// Counters of reads and writes since the last heartbeat.
#[derive(Debug, Default)]
pub struct Flow {
    bytes_written: AtomicU64,
    keys_written: AtomicU64,
    bytes_read: AtomicU64,
    keys_read: AtomicU64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FlowTotals {
    pub bytes_written: u64,
    /// Keys written or removed.
    pub keys_written: u64,
    pub bytes_read: u64,
    pub keys_read: u64,
}

impl Flow {
    pub fn wrote(&self, keys: u64, bytes: u64) {
        self.keys_written.fetch_add(keys, Ordering::Relaxed);
        self.bytes_written.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn read(&self, keys: u64, bytes: u64) {
        self.keys_read.fetch_add(keys, Ordering::Relaxed);
        self.bytes_read.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the counts since the last call, and resets them.
    pub fn take(&self) -> FlowTotals {
        FlowTotals {
            bytes_written: self.bytes_written.swap(0, Ordering::Relaxed),
            keys_written: self.keys_written.swap(0, Ordering::Relaxed),
            bytes_read: self.bytes_read.swap(0, Ordering::Relaxed),
            keys_read: self.keys_read.swap(0, Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb;

    use super::*;

    fn peer() -> Arc<Peer> {
        let peers = vec![metapb::Peer { id: 3, store_id: 1, ..metapb::Peer::default() }];
        Peer::new(PeerId(3), Region { id: 2, peers, ..Region::default() }, Stage::Normal)
    }

    #[test]
    fn one_admin_at_a_time() {
        let peer = peer();
        let turn = peer.admin_turn();
        assert!(turn.is_some() && peer.admin_turn().is_none());
        drop(turn);
        assert!(peer.admin_turn().is_some());
    }

    #[test]
    fn a_size_is_exact_after_a_scan_and_keeps_what_came_meanwhile() {
        let size = RegionSize::default();
        assert!(!size.is_counted());
        size.add(100, 2);
        let before = (size.bytes(), size.keys());
        size.add(10, 1);
        size.count(before, 60, 1);
        assert_eq!((size.bytes(), size.keys(), size.is_counted()), (70, 2, true));
        size.remove(0);
        assert!(size.is_counted());
        size.remove(1);
        assert!(!size.is_counted(), "half of the keys may be gone");
        size.count((70, 2), 60, 1);
        size.guess(7, 1);
        assert!(!size.is_counted(), "a split makes it a guess");
    }

    #[test]
    fn a_reader_notices_that_data_was_taken_away() {
        let peer = peer();
        let before = peer.generation();
        assert!(before.is_some());
        let mut stage = peer.stage();
        peer.set_stage(&mut stage, Stage::Applying);
        assert_eq!(peer.generation(), None);
        peer.set_stage(&mut stage, Stage::Normal);
        assert!(peer.generation().is_some() && peer.generation() != before);
    }

    #[test]
    fn the_leader_knows_when_all_have_applied_the_present_epoch() {
        let region = |version| {
            let peer = |id| metapb::Peer { id, store_id: id, ..metapb::Peer::default() };
            let region_epoch = Some(RegionEpoch { conf_ver: 1, version });
            Region { id: 2, region_epoch, peers: [3, 4, 5].map(peer).into(), ..Region::default() }
        };
        let peer = Peer::new(PeerId(3), region(1), Stage::Normal);
        let note = |sender, version| peer.note_applied(PeerId(sender), Some(epoch_of(&region(version))));
        note(4, 1);
        note(9, 1);
        assert!(!peer.is_applied_everywhere(), "peer 5 has sent nothing");
        note(5, 1);
        assert!(peer.is_applied_everywhere());
        peer.set_region(Arc::new(region(2)));
        note(4, 2);
        assert!(!peer.is_applied_everywhere());
        note(5, 2);
        assert!(peer.is_applied_everywhere());
        assert_eq!(peer.applied.lock().len(), 2, "peer 9 is no peer of the region");
        peer.note_applied(PeerId(5), None);
        assert!(!peer.is_applied_everywhere());
    }

    #[test]
    fn senders_are_learned_within_a_bound() {
        let peer = peer();
        assert_eq!(peer.store_of(PeerId(3)), Some(StoreId(1)));
        assert_eq!(peer.store_of(PeerId(9)), None);
        for id in 9..9 + MAX_SENDERS as u64 + 1 {
            peer.learn(PeerId(id), StoreId(id));
        }
        assert_eq!(peer.store_of(PeerId(9 + MAX_SENDERS as u64)), Some(StoreId(9 + MAX_SENDERS as u64)));
        assert!(peer.senders.lock().len() <= MAX_SENDERS);
    }
}
