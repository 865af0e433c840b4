//! The state of each store, and the checks that decide whether it may get replicas or leaders.

use super::crashes::Crashes;
use super::send_window::SendWindow;
use crate::config::Config;
use crate::model::{
    NodeState, OnRecord, StoreHealth, StoreId, StoreLabel, StoreMeta, StoreState, StoreStats, StoreWeights,
    Time,
};
use crate::refusal::Refusal;
use crate::rules::{Location, exclusive_label};
use crate::store_map::StoreMap;

/// A store without a heartbeat for more than this is disconnected and gets no new replicas or leaders. In ms:
/// two lost heartbeats.
pub const DISCONNECTED_MS: u64 = 20_000;
/// The same time for a store whose stream has closed: one lost heartbeat.
const DISCONNECTED_WITHOUT_STREAM_MS: u64 = 15_000;
/// A longer time between two heartbeats is a stall, and not how the store is configured. In ms.
const INTERVAL_MS_MAX: u64 = 120_000;
/// TiKV's default interval in ms, plus the second that its rounded times can add.
const USUAL_INTERVAL_MS: u64 = 11_000;
/// A store without a heartbeat for more than this is unhealthy. In ms.
const UNHEALTHY_MS: u64 = 600_000;
/// The recorded time of a store's last heartbeat can be this much older than the real one, in ms. A new
/// planner therefore gives each store this long to send a heartbeat before the store can count as down,
/// whatever the record says.
pub const RECORD_MS_MAX: u64 = 300_000;
/// A restart takes less than this, in ms.
const RESTART_MS_MAX: u64 = 60_000;
/// How long the planner waits for the first heartbeat of a store without a record, in ms. Three times
/// `DISCONNECTED_MS`.
pub(crate) const LEARNING_MS_MAX: u64 = 60_000;
/// A store with less data than this is not too full while more than this is free on its disk, even if other
/// programs have filled the rest.
const SMALL_STORE_BYTES: u64 = 8 << 30;
/// TiKV rejects leaderships once this part of its disk is used, in per mille.
const ALMOST_FULL_PER_MILLE: u64 = 950;
/// By default, TiKV also rejects writes once only this much is free.
const RESERVE_BYTES: u64 = 5 << 30;
/// A store that has ignored a leader transfer is avoided for this time in ms.
const AVOIDED_MS: u64 = 60_000;

/// State of a store's stream for Region heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stream {
    /// No stream was seen. A store without leaders opens none.
    Unknown,
    Open,
    /// The stream broke, and the store has sent no heartbeat since. Commands cannot reach it, and it may be
    /// dead.
    Closed,
}

#[derive(Clone, Debug)]
pub(crate) struct Store {
    pub meta: StoreMeta,
    /// Values of the location labels.
    pub location: Location,
    pub stats: StoreStats,
    /// See [`Cluster::measure_disks`](super::Cluster::measure_disks).
    pub disk_use: Option<super::disks::DiskUse>,
    /// The store's configured shares, relative to other stores.
    pub weights: StoreWeights,
    /// None when the store has sent no heartbeat since the planner started.
    pub last_heartbeat: Option<Time>,
    /// The shorter of the last two intervals that the store has reported, because a single long one is a
    /// stall.
    pub interval_ms: u64,
    /// The last heartbeat to an earlier leader, if there is a record.
    pub recorded_heartbeat: Option<Time>,
    /// When the store's process restarted, if it did so since the planner started.
    pub restarted_at: Option<Time>,
    pub crashes: Crashes,
    pub send_window: SendWindow,
    pub stream: Stream,
    /// When the planner began to wait for the first heartbeat. Without a record, the time without a heartbeat
    /// counts from here.
    pub awaited_since: Time,
    /// True once the store was found down and its Regions were queued for repair.
    pub is_lost: bool,
    /// True when other processes cannot reach the store at its address.
    pub is_unreached: bool,
    /// When a leader transfer to the store last had no effect.
    pub ignored_transfer_at: Option<Time>,
    /// True from the log line about a slow store to the one about its recovery.
    pub is_logged_as_slow: bool,
    /// Set while a user has reserved the store for a stop. It then gets nothing, and does not count as down.
    pub held_until: Option<Time>,
    /// The stores that its last heartbeat reports as out of reach, and since when all heartbeats have done
    /// so.
    pub broken_links: Vec<(StoreId, Time)>,
}

impl Store {
    pub fn state(&self) -> StoreState {
        self.meta.node_state.store_state()
    }

    pub fn silent_ms(&self, now: Time) -> u64 {
        now.ms_since(self.silent_since())
    }

    /// The last heartbeat, received or recorded. If there is none, the time when the planner began to wait
    /// for one.
    pub fn silent_since(&self) -> Time {
        self.last_heartbeat.or(self.recorded_heartbeat).unwrap_or(self.awaited_since)
    }

    /// The only place that judges whether a store is alive, so that all decisions and reports agree.
    pub fn health(&self, now: Time, config: &Config) -> StoreHealth {
        if self.state() == StoreState::Tombstone {
            return StoreHealth::Removed;
        }
        let silent_ms = self.silent_ms(now);
        let is_long = silent_ms >= config.max_store_down_time_ms && self.held_until.is_none();
        let is_new = self.last_heartbeat.is_none();
        let had_time = now >= self.excused_until(config);
        let disconnected_ms = self.disconnected_ms();
        if self.down_at(config).is_some_and(|down_at| now >= down_at) {
            StoreHealth::Down
        } else if is_new && now < self.awaited_until() {
            StoreHealth::Awaited(match silent_ms {
                _ if is_long => OnRecord::Down,
                ..=DISCONNECTED_MS => OnRecord::Connected,
                _ => OnRecord::Disconnected,
            })
        } else if is_long {
            StoreHealth::DownOnRecord
        } else if silent_ms > UNHEALTHY_MS && had_time {
            StoreHealth::Unhealthy
        } else if silent_ms > disconnected_ms || is_new {
            StoreHealth::Disconnected
        } else if self.stream == Stream::Closed {
            StoreHealth::StreamClosed
        } else {
            StoreHealth::Connected
        }
    }

    /// If the whole cluster was stopped overnight, the record shows every store as silent. Each store gets
    /// time to send its first heartbeat to this planner before its replicas are replaced.
    fn excused_until(&self, config: &Config) -> Time {
        match self.last_heartbeat {
            None => self.awaited_since.after_ms(RECORD_MS_MAX.min(config.max_store_down_time_ms)),
            Some(_) => Time(0),
        }
    }

    /// When the store is down if it stays silent. `None` while it is on hold.
    pub fn down_at(&self, config: &Config) -> Option<Time> {
        let due = self.silent_since().after_ms(config.max_store_down_time_ms);
        self.held_until.is_none().then(|| due.max(self.excused_until(config)))
    }

    /// The silence after which the store is disconnected. It grows with `pd-store-heartbeat-tick-interval`.
    fn disconnected_ms(&self) -> u64 {
        let is_rare = self.interval_ms > USUAL_INTERVAL_MS && self.interval_ms <= INTERVAL_MS_MAX;
        match (self.stream == Stream::Closed, is_rare) {
            (true, false) => DISCONNECTED_WITHOUT_STREAM_MS,
            (false, false) => DISCONNECTED_MS,
            (true, true) => self.interval_ms * 3 / 2,
            (false, true) => self.interval_ms * 2,
        }
    }

    /// For how long this planner has waited for the next heartbeat. Unlike [`Store::silent_ms`], it leaves
    /// out the time before the planner began.
    pub fn awaited_ms(&self, now: Time) -> u64 {
        now.ms_since(self.last_heartbeat.unwrap_or(self.awaited_since))
    }

    /// True while the last heartbeat is so recent that the store may just be restarting. Operators wait for
    /// such a store and give up on others. Otherwise, their Regions would wait until a step times out.
    pub fn may_be_restarting(&self, now: Time) -> bool {
        self.silent_ms(now) < RESTART_MS_MAX
    }

    /// True when a user or the store itself has prepared for a stop.
    pub fn may_stop(&self, config: &Config) -> bool {
        self.stats.is_stopping
            || self.held_until.is_some()
            || config.evict_leaders.contains_key(&self.meta.id)
    }

    /// True when a user has evicted its leaders for all keys.
    pub fn is_evicted(&self, config: &Config) -> bool {
        let mut ranges = config.evict_leaders.get(&self.meta.id).into_iter().flatten();
        ranges.any(|range| range.start_key.is_empty() && range.end_key.is_empty())
    }

    /// Moves all times of the store. It then stays as silent as it is while time passes.
    pub fn shift_ms(&mut self, ms: u64) {
        self.awaited_since = self.awaited_since.after_ms(ms);
        let times = [&mut self.last_heartbeat, &mut self.recorded_heartbeat, &mut self.restarted_at];
        times.into_iter().flatten().for_each(|at| *at = at.after_ms(ms));
    }

    /// Until when the planner waits for the first heartbeat.
    pub fn awaited_until(&self) -> Time {
        // A store with a record sends heartbeats regularly. A store without one may not have started yet, so
        // it gets more time.
        let max_wait_ms = if self.recorded_heartbeat.is_some() { DISCONNECTED_MS } else { LEARNING_MS_MAX };
        self.awaited_since.after_ms(max_wait_ms)
    }

    /// Checks that the store is Up, connected, and reachable by other processes.
    pub fn check_connected(&self, now: Time, config: &Config) -> Result<(), Refusal> {
        if self.state() != StoreState::Up {
            return Err(Refusal::StoreLeaves(self.meta.id));
        }
        if self.health(now, config) != StoreHealth::Connected {
            return Err(self.silence(now, config));
        }
        if self.is_unreached { Err(Refusal::StoreUnreached(self.meta.id)) } else { Ok(()) }
    }

    /// The refusal for a store without recent heartbeats.
    pub fn silence(&self, now: Time, config: &Config) -> Refusal {
        Refusal::StoreSilent {
            store: self.meta.id,
            health: self.health(now, config),
            silent_ms: self.silent_ms(now),
            is_awaited: self.last_heartbeat.is_none(),
        }
    }

    /// Checks that the store is Up, connected, reachable, not on hold and not busy.
    pub fn check_serves(&self, now: Time, config: &Config) -> Result<(), Refusal> {
        self.check_connected(now, config)?;
        self.check_not_held()?;
        self.check_idle()
    }

    pub fn check_not_held(&self) -> Result<(), Refusal> {
        if self.held_until.is_some() { Err(Refusal::StoreHeld(self.meta.id)) } else { Ok(()) }
    }

    pub fn check_idle(&self) -> Result<(), Refusal> {
        if self.stats.is_busy { Err(Refusal::StoreBusy(self.meta.id)) } else { Ok(()) }
    }

    /// The label that reserves the store for replicas of rules that name this label, as in tikv/pd.
    pub fn exclusive_label(&self) -> Option<&StoreLabel> {
        exclusive_label(&self.meta.labels, &[])
    }

    /// Checks that no label `specialUse` sets the store aside. As in tikv/pd, such a store keeps what it has.
    pub fn check_general_use(&self) -> Result<(), Refusal> {
        let is_special = |label: &StoreLabel| {
            label.key.eq_ignore_ascii_case("specialUse")
                && matches!(&label.value[..], "reserved" | "hotRegion")
        };
        if self.meta.labels.iter().any(is_special) { Err(Refusal::SpecialUse(self.meta.id)) } else { Ok(()) }
    }

    /// True when the label `specialUse` sets the store aside for the balance of hot Regions.
    pub fn is_for_hot_regions(&self) -> bool {
        self.meta
            .labels
            .iter()
            .any(|label| label.key.eq_ignore_ascii_case("specialUse") && label.value == "hotRegion")
    }

    /// Checks that the store is likely to accept a leadership. TiKV rejects one without telling PD, for
    /// example while its disk is almost full or it is behind in applying the log.
    pub fn check_accepts_leaders(&self, now: Time) -> Result<(), Refusal> {
        let store = self.meta.id;
        match self.avoided_until(now) {
            _ if self.is_almost_full() => Err(Refusal::AlmostFull(store)),
            Some(until) => Err(Refusal::IgnoredTransfer { store, left_ms: until.ms_since(now) }),
            None => Ok(()),
        }
    }

    pub fn is_almost_full(&self) -> bool {
        self.used_per_mille().is_some_and(|used| used >= ALMOST_FULL_PER_MILLE)
    }

    /// True if TiKV would reject writes with its default settings. On a disk of less than twice the default
    /// reserve, someone must have lowered that.
    pub fn rejects_writes(&self) -> bool {
        let StoreStats { capacity_bytes, available_bytes, .. } = self.stats;
        self.is_almost_full() || capacity_bytes >= 2 * RESERVE_BYTES && available_bytes <= RESERVE_BYTES
    }

    /// Until when leaders avoid the store because it has ignored a transfer. None if they do not.
    pub fn avoided_until(&self, now: Time) -> Option<Time> {
        self.ignored_transfer_at.map(|at| at.after_ms(AVOIDED_MS)).filter(|until| now < *until)
    }

    /// Checks that the disk is not too full.
    pub fn check_space(&self, config: &Config) -> Result<(), Refusal> {
        match self.low_space(config) {
            Some((used_per_mille, limit_per_mille)) => {
                Err(Refusal::LowSpace { store: self.meta.id, used_per_mille, limit_per_mille })
            }
            None => Ok(()),
        }
    }

    pub fn check_snapshots(&self, config: &Config) -> Result<(), Refusal> {
        let (store, stats, limit) = (self.meta.id, &self.stats, config.max_snapshot_count);
        let count = stats.sending_snapshots.max(stats.receiving_snapshots + stats.applying_snapshots);
        if count > limit { Err(Refusal::Snapshots { store, count, limit }) } else { Ok(()) }
    }

    /// Checks the number of pending replicas. A limit of 0 means no limit, as in tikv/pd.
    pub fn check_pending(&self, config: &Config, count: u64) -> Result<(), Refusal> {
        let (store, limit) = (self.meta.id, config.max_pending_peer_count);
        if limit > 0 && count > limit { Err(Refusal::PendingPeers { store, count, limit }) } else { Ok(()) }
    }

    /// Bytes on disk that the store's data takes. If the store has replicas and does not report this value,
    /// all used space counts.
    pub fn own_bytes(&self) -> u64 {
        match self.stats.used_bytes {
            0 if self.stats.region_count > 0 => {
                self.stats.capacity_bytes.saturating_sub(self.stats.available_bytes)
            }
            used => used,
        }
    }

    /// Bytes that the store's data may take before the disk is too full. None when the disk size is unknown.
    pub fn allowed_bytes(&self, config: &Config) -> Option<u64> {
        let stats = &self.stats;
        if stats.capacity_bytes == 0 {
            return None;
        }
        let reserve = stats.capacity_bytes / 1000 * 1000_u64.saturating_sub(config.low_space_per_mille);
        // Space that other programs use is not available to the store.
        let without_others = self.own_bytes().saturating_add(stats.available_bytes);
        let small = without_others.saturating_sub(SMALL_STORE_BYTES).min(SMALL_STORE_BYTES);
        Some(without_others.saturating_sub(reserve).max(small))
    }

    /// Used part of the disk and its limit, in per mille. None when the disk is not too full.
    pub fn low_space(&self, config: &Config) -> Option<(u64, u64)> {
        let limit = config.low_space_per_mille;
        self.used_per_mille().filter(|used| *used > limit).map(|used| (used, limit))
    }

    /// Used part of the disk. None when its size is unknown, or when it has plenty of room for a small store.
    pub fn used_per_mille(&self) -> Option<u64> {
        let stats = &self.stats;
        let is_small = self.own_bytes() < SMALL_STORE_BYTES && stats.available_bytes > SMALL_STORE_BYTES;
        let free = stats.available_bytes.saturating_mul(1000).checked_div(stats.capacity_bytes)?;
        (!is_small).then(|| 1000_u64.saturating_sub(free))
    }
}

/// All stores, ordered by ID.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stores {
    by_id: StoreMap<Store>,
    location_labels: Vec<String>,
}

impl Stores {
    pub fn get(&self, id: StoreId) -> Option<&Store> {
        self.by_id.get(id)
    }

    pub fn get_mut(&mut self, id: StoreId) -> Option<&mut Store> {
        self.by_id.get_mut(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Store> + '_ {
        self.by_id.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Store> + '_ {
        self.by_id.values_mut()
    }

    /// Sets the location labels, from the widest to the narrowest, and updates the location of each store.
    pub fn set_location_labels(&mut self, labels: &[String]) {
        if self.location_labels != labels {
            labels.clone_into(&mut self.location_labels);
            for store in self.by_id.values_mut() {
                store.location = Location::of(&store.meta.labels, labels);
            }
        }
    }

    /// Adds or changes a store. Returns its previous state.
    pub fn put(&mut self, meta: StoreMeta, now: Time) -> Option<NodeState> {
        let location = Location::of(&meta.labels, &self.location_labels);
        match self.by_id.get_mut(meta.id) {
            Some(store) => {
                let before = store.meta.node_state;
                (store.meta, store.location) = (meta, location);
                Some(before)
            }
            None => {
                let stats = StoreStats { store: meta.id, ..StoreStats::default() };
                let store = Store {
                    location,
                    stats,
                    disk_use: None,
                    weights: StoreWeights::default(),
                    last_heartbeat: None,
                    interval_ms: 0,
                    recorded_heartbeat: None,
                    restarted_at: None,
                    crashes: Crashes::default(),
                    send_window: SendWindow::default(),
                    stream: Stream::Unknown,
                    awaited_since: now,
                    is_lost: false,
                    is_unreached: false,
                    ignored_transfer_at: None,
                    is_logged_as_slow: false,
                    held_until: None,
                    broken_links: Vec::new(),
                    meta,
                };
                self.by_id.get_or_insert_with(store.meta.id, || store);
                None
            }
        }
    }
}
