//! Events about stores.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Planner;
use crate::checker::check_region;
use crate::cluster::{Cluster, SchedulerName, Stream};
use crate::config::KeyRange;
use crate::effect::{Effect, StoreEvent};
use crate::index::StoreLists;
use crate::model::{
    NodeState, RegionId, SnapshotTime, StoreHealth, StoreId, StoreMeta, StoreState, StoreStats, StoreTraffic,
    StoreWeights, Time, is_tiflash_label,
};
use crate::refusal::Refusal;

/// An empty store that can become a tombstone is reported again after this time in ms.
const TOMBSTONE_AGAIN_MS: u64 = 10_000;

impl Planner {
    /// Handles the recorded state of a store: new, changed or removed. The error is `Refusal::Full` when the
    /// index has no number left for a new store.
    pub fn handle_store_meta(&mut self, now: Time, meta: StoreMeta) -> Result<(), Refusal> {
        self.handle_store_metas(now, [meta]).pop().map_or(Ok(()), |(_, refusal)| Err(refusal))
    }

    /// Like [`Planner::handle_store_meta`] for many stores, but resolves the rules only once. Returns the
    /// rejected stores.
    pub fn handle_store_metas(
        &mut self,
        now: Time,
        metas: impl IntoIterator<Item = StoreMeta>,
    ) -> Vec<(StoreId, Refusal)> {
        let (mut has_new_labels, mut rejected) = (false, Vec::new());
        for meta in metas {
            self.control.cluster.index.note_id(meta.id.0);
            let (id, known) = (meta.id, self.control.cluster.stores.get(meta.id));
            has_new_labels |= known.is_none_or(|store| store.meta.labels != meta.labels);
            rejected.extend(self.put_store(now, meta).err().map(|refusal| (id, refusal)));
        }
        if has_new_labels {
            self.resolve_rules(now);
        }
        rejected
    }

    fn put_store(&mut self, now: Time, meta: StoreMeta) -> Result<(), Refusal> {
        let cluster = &mut self.control.cluster;
        cluster.index.store_slot(meta.id)?;
        let (id, state) = (meta.id, meta.node_state);
        let before = cluster.stores.put(meta, now);
        if before != Some(state) {
            self.drains.sample_by(now);
        }
        if before.map(NodeState::store_state) == Some(state.store_state()) {
            return Ok(());
        }
        match state.store_state() {
            // The store may take replicas for which there was no target before.
            StoreState::Up => {}
            StoreState::Offline => cluster.queue_store(id, now),
            StoreState::Tombstone => {
                cluster.index.note_removed_stores([id]);
                cluster.queue_store(id, now);
                cluster.index.forget_led_by(id);
                cluster.forget_limits(id);
                cluster.damage.forget(id);
                cluster.hanging.forget(id);
                cluster.heat.forget(id, &cluster.index);
                if let Some(gone) = cluster.stores.get_mut(id) {
                    gone.weights = StoreWeights::default();
                }
            }
        }
        self.replan(now);
        self.tombstone_at = now;
        Ok(())
    }

    /// Sets the shares of a store, relative to other stores. The error is `Refusal::UnknownStore`.
    pub fn handle_store_weights(
        &mut self,
        now: Time,
        store: StoreId,
        weights: StoreWeights,
    ) -> Result<(), Refusal> {
        let known = self.control.cluster.stores.get_mut(store).ok_or(Refusal::UnknownStore(store))?;
        if known.weights != weights {
            known.weights = weights;
            self.replan(now);
        }
        Ok(())
    }

    /// Sets the time of the store's last heartbeat before this planner started. Until the store sends a
    /// heartbeat to this planner, it counts as silent since then. The record may be older than the real
    /// heartbeat by [`RECORD_MS_MAX`](crate::RECORD_MS_MAX). The error is `Refusal::UnknownStore`.
    pub fn handle_recorded_heartbeat(&mut self, now: Time, store: StoreId, at: Time) -> Result<(), Refusal> {
        let known = self.control.cluster.stores.get_mut(store).ok_or(Refusal::UnknownStore(store))?;
        // The time was recorded with another member's clock, so it may lie in the future.
        known.recorded_heartbeat = Some(at.min(now));
        Ok(())
    }

    /// Sets whether other processes can reach the store at its address. A store that cannot be reached gets
    /// no replicas and no leaders. The error is `Refusal::UnknownStore`.
    pub fn handle_store_reach(&mut self, now: Time, store: StoreId, is_reached: bool) -> Result<(), Refusal> {
        let known = self.control.cluster.stores.get_mut(store).ok_or(Refusal::UnknownStore(store))?;
        if std::mem::replace(&mut known.is_unreached, !is_reached) == is_reached {
            self.replan(now);
        }
        Ok(())
    }

    /// Replaces the holds. Until the given time, a store loses its leaders, gets no replicas, and keeps those
    /// that it has even if it is silent. No operator then makes a Region depend on it for its majority.
    pub fn handle_holds(&mut self, now: Time, holds: &BTreeMap<StoreId, Time>) {
        for store in self.control.cluster.stores.iter_mut() {
            store.held_until = holds.get(&store.meta.id).copied().filter(|until| now < *until);
        }
        self.replan(now);
    }

    /// Handles one store heartbeat. The error is `Refusal::UnknownStore`, or `Refusal::StoreLeaves` for a
    /// removed store.
    pub fn handle_store_heartbeat(&mut self, now: Time, stats: StoreStats) -> Result<(), Refusal> {
        let config = &self.control.cluster.config;
        let Some(store) = self.control.cluster.stores.get_mut(stats.store) else {
            let refusal = Refusal::UnknownStore(stats.store);
            self.control.notes.count(&refusal, now);
            return Err(refusal);
        };
        if store.meta.node_state == NodeState::Removed {
            let refusal = Refusal::StoreLeaves(stats.store);
            self.control.notes.count(&refusal, now);
            return Err(refusal);
        }
        let was_connected = store.health(now, config).sends_heartbeats();
        let was_silent = !was_connected && store.last_heartbeat.is_some();
        let known_s = store.stats.started_s;
        let has_restarted = known_s != 0 && stats.started_s != 0 && stats.started_s != known_s;
        if has_restarted {
            store.restarted_at = Some(now);
        }
        let stops = stats.is_stopping && !store.stats.is_stopping;
        if store.last_heartbeat.is_none() && store.recorded_heartbeat.is_none() {
            self.control.cluster.scattered.release_all();
            self.schedulers.handle_new_store(now);
        }
        // A new cluster begins with one Region.
        self.control.cluster.is_inherited |= store.last_heartbeat.is_none() && stats.region_count > 1;
        let before_ms = Some(store.stats.interval_ms).filter(|ms| *ms > 0).unwrap_or(u64::MAX);
        store.interval_ms = stats.interval_ms.min(before_ms);
        store.stats = stats;
        store.crashes.handle_heartbeat(has_restarted, was_silent, store.may_stop(config), now);
        store.last_heartbeat = Some(now);
        if store.stream == Stream::Closed {
            store.stream = Stream::Unknown;
        }
        if !was_connected || stops {
            // The store may take replicas for which there was no target before, or waits until its leaders
            // have moved away.
            self.periodic_work_at = now;
        }
        let cluster = &mut self.control.cluster;
        let is_slow_by_trend = cluster.slow.found_by(stats.store) == Some(SchedulerName::EvictSlowTrend);
        cluster.hanging.report(stats.store, stats.slow_score, is_slow_by_trend);
        Ok(())
    }

    /// Returns the hanging stores to name in the response to a heartbeat of `receiver`. The receiver then
    /// wakes the Regions that it shares with them, so that these elect new leaders.
    pub fn take_hanging_stores(&mut self, now: Time, receiver: StoreId) -> Vec<StoreId> {
        self.control.cluster.hanging.tell(receiver, now)
    }

    /// Handles the Regions whose replicas a store reports as damaged with each heartbeat. The error is
    /// `Refusal::UnknownStore`.
    pub fn handle_damaged_regions(
        &mut self,
        now: Time,
        store: StoreId,
        regions: &[RegionId],
    ) -> Result<(), Refusal> {
        let control = &mut self.control;
        control.cluster.stores.get(store).ok_or(Refusal::UnknownStore(store))?;
        for region in control.cluster.damage.report(store, regions, now) {
            control.make_way_for_damage(now, region, store);
        }
        for region in regions {
            if let (Some(slot), None) = (control.cluster.index.find(*region), control.kind(*region)) {
                check_region(control, now, slot);
            }
        }
        Ok(())
    }

    /// Handles the traffic that a store reports with its heartbeat. The error is `Refusal::UnknownStore`, or
    /// `Refusal::StoreLeaves` for a removed store.
    pub fn handle_store_traffic(&mut self, now: Time, traffic: &StoreTraffic) -> Result<(), Refusal> {
        let cluster = &mut self.control.cluster;
        let store = cluster.stores.get(traffic.store).ok_or(Refusal::UnknownStore(traffic.store))?;
        if store.meta.node_state == NodeState::Removed {
            return Err(Refusal::StoreLeaves(traffic.store));
        }
        let known = cluster.index.store(traffic.store).map_or(0, StoreLists::count);
        if known == 0
            && store.stats.region_count == 0
            && traffic.read.bytes == 0
            && traffic.written.bytes == 0
        {
            cluster.heat.store_is_empty(traffic.store, now);
        }
        let is_tiflash = store.meta.labels.iter().any(|label| is_tiflash_label(&label.key, &label.value));
        let written = is_tiflash.then(|| cluster.heat.writes_to_learners(traffic.store, &cluster.index));
        cluster.heat.store_reported(traffic, written, &cluster.index, now);
        Ok(())
    }

    /// Handles the scores that a store reports with each heartbeat for its connections to other stores, from
    /// 1 to 100. A missing score counts as 1, the best one. The error is `Refusal::UnknownStore`.
    pub fn handle_network_scores(
        &mut self,
        now: Time,
        store: StoreId,
        scores: &[(StoreId, u64)],
    ) -> Result<(), Refusal> {
        let cluster = &mut self.control.cluster;
        cluster.stores.get(store).ok_or(Refusal::UnknownStore(store))?;
        cluster.check_network(store, scores, now);
        Ok(())
    }

    /// Handles the snapshots that a store has sent since its last heartbeat. Only store limit v2 uses them.
    pub fn handle_snapshot_times(&mut self, _now: Time, store: StoreId, times: &[SnapshotTime]) {
        let cluster = &mut self.control.cluster;
        let sending = cluster.influence_on(store).outgoing;
        if let Some(store) = cluster.stores.get_mut(store).filter(|_| cluster.config.paces_by_snapshots) {
            store.send_window.adapt(times, sending);
        }
    }

    /// Handles a boundary between the buckets of a Region that halves its load. The planner keeps it only for
    /// hot Regions, and splits them there if they have too much load to be placed well.
    pub fn handle_split_key(&mut self, _now: Time, region: RegionId, key: Bytes) {
        let cluster = &mut self.control.cluster;
        cluster.heat.set_split_key(region, key, &cluster.index);
    }

    /// Handles the keys and the hot degree of the hottest bucket of a Region. None: no bucket is hotter than
    /// the others. The planner keeps them only for hot Regions, where `split-bucket-scheduler` splits the
    /// bucket off.
    pub fn handle_hot_bucket(&mut self, _now: Time, region: RegionId, bucket: Option<(KeyRange, u64)>) {
        let cluster = &mut self.control.cluster;
        cluster.heat.set_hot_bucket(region, bucket, &cluster.index);
    }

    /// The store has opened its stream for Region heartbeats, so commands can reach it.
    pub fn handle_stream_opened(&mut self, _now: Time, store: StoreId) {
        if let Some(store) = self.control.cluster.stores.get_mut(store) {
            store.stream = Stream::Open;
        }
    }

    /// The stream of the store has closed. Until its next heartbeat, the store gets no leaders and no
    /// replicas.
    pub fn handle_stream_closed(&mut self, _now: Time, store: StoreId) {
        if let Some(store) = self.control.cluster.stores.get_mut(store) {
            store.stream = Stream::Closed;
        }
    }

    /// Ends expired holds, queues the Regions of stores that are down now, and reports empty stores that can
    /// become tombstones.
    pub(super) fn watch_stores(&mut self, now: Time) {
        let stores = self.control.cluster.stores.iter_mut();
        if stores.filter_map(|store| store.held_until.take_if(|until| *until <= now)).count() > 0 {
            self.replan(now);
        }
        let cluster = &mut self.control.cluster;
        let mut lost = Vec::new();
        for store in cluster.stores.iter_mut() {
            let is_down = store.health(now, &cluster.config) == StoreHealth::Down;
            if is_down && !store.is_lost {
                lost.push(store.meta.id);
            }
            store.is_lost = is_down;
            store.crashes.watch(store.may_stop(&cluster.config), now);
        }
        for store in lost {
            cluster.queue_store(store, now);
            cluster.hanging.forget(store);
        }
        if now >= self.tombstone_at && !self.control.is_shadow {
            let empty: Vec<StoreId> = empty_stores(cluster, now).collect();
            for store in empty {
                self.control.send(Effect::Store(StoreEvent::TombstoneDue(store)));
                self.tombstone_at = now.after_ms(TOMBSTONE_AGAIN_MS);
            }
        }
    }

    /// Reports the stores that have become slow, or no longer are.
    pub(super) fn report_slow_stores(&mut self) {
        let cluster = &mut self.control.cluster;
        let mut events = Vec::new();
        for store in cluster.stores.iter_mut() {
            let (id, reason) = (store.meta.id, cluster.slow.check(store.meta.id).err());
            if std::mem::replace(&mut store.is_logged_as_slow, reason.is_some()) != reason.is_some() {
                events
                    .push(reason.map_or(StoreEvent::NoLongerSlow(id), |reason| StoreEvent::Slow(id, reason)));
            }
        }
        events.into_iter().for_each(|event| self.control.send(Effect::Store(event)));
    }
}

/// Stores that are being removed and have no replicas left. This is certain only when every key has a Region,
/// because an unknown Region may have a replica there.
fn empty_stores(cluster: &Cluster, now: Time) -> impl Iterator<Item = StoreId> + '_ {
    let index = &cluster.index;
    let is_empty = |id: &StoreId| {
        index.store(*id).map_or(0, StoreLists::count) == 0 && cluster.influence_on(*id).incoming == 0
    };
    let leaving = cluster.stores.iter().filter(|s| s.state() == StoreState::Offline);
    let empty = leaving.filter(move |s| index.is_complete() && is_empty(&s.meta.id));
    empty.filter(move |s| cluster.unconfirmed(s, now).is_none()).map(|s| s.meta.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::index::report;
    use crate::model::RegionId;
    use crate::region_index::RegionIndex;
    use crate::survey::Unconfirmed;

    /// A power cut can leave a member with an old file of Regions, in which a draining store has no replicas
    /// yet.
    #[test]
    fn a_new_leader_with_old_regions_does_not_remove_a_store_that_it_has_not_heard_from() {
        let mut regions = RegionIndex::default();
        regions.put(Time(0), &report(1, "", "", (1, 1), &[1])).unwrap();
        let began = RegionIndex::planner_start(Time(0));
        let mut planner = Planner::with_regions(Config::default(), 0, began, regions);
        for (id, node_state) in [(1, NodeState::Serving), (2, NodeState::Removing), (3, NodeState::Removing)]
        {
            planner
                .handle_store_meta(began, StoreMeta { id: StoreId(id), node_state, labels: Vec::new() })
                .unwrap();
        }
        let due_at = |planner: &mut Planner, ms| {
            planner.tick(Time(ms));
            let due = |effect| {
                if let Effect::Store(StoreEvent::TombstoneDue(id)) = effect { Some(id.0) } else { None }
            };
            std::iter::from_fn(|| planner.poll_effect()).filter_map(due).collect::<Vec<_>>()
        };
        assert!(due_at(&mut planner, began.0).is_empty());
        let mut stats = StoreStats { store: StoreId(3), is_busy: true, ..StoreStats::default() };
        planner.handle_store_heartbeat(Time(1_000), stats).unwrap();
        assert!(due_at(&mut planner, 1_000).is_empty(), "a store that hangs cannot count");
        stats.is_busy = false;
        planner.handle_store_heartbeat(Time(2_000), stats).unwrap();
        assert_eq!(due_at(&mut planner, 2_000), [3], "it counts no replicas");
        assert!(due_at(&mut planner, 3_600_000).is_empty(), "time alone proves nothing");
        let unconfirmed = planner.survey_input(Time(3_600_000)).drains[0].unconfirmed;
        assert_eq!(unconfirmed, Some(Unconfirmed::Inherited(RegionId(1))));
        planner.handle_region_heartbeat(Time(3_601_000), &report(1, "", "", (1, 1), &[1])).unwrap();
        assert_eq!(due_at(&mut planner, 3_601_000), [2, 3], "every Region has reported");
    }
}
