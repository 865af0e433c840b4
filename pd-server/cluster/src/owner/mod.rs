//! The owner of the planner: one thread with one loop. Events come in through bounded channels, and effects
//! go out. The loop waits only for events. Writes and reservations of IDs run as background tasks, which
//! report their results as events.

pub(crate) mod clock;
pub(crate) mod forecast;
mod ids;
pub(crate) mod load;
pub(crate) mod queries;
pub(crate) mod requests;
pub(crate) mod streams;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KvError, Op, Txn, Writer};
use pd_records::config::schedulers::RangeJobs;
use pd_records::config::{Draft, ReplicatedConfig};
use pd_records::ids::Ids;
use pd_records::tso::WallClock;
use scheduler::{
    Effect, OperatorView, PlacementRules, Planner, SchedulerName, StoreEvent, StoreId, StoreWeights, Time,
};
use semver::Version;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use self::clock::{PlannerClock, guarded_ns};
use self::ids::WaitingForIds;
use self::load::OwnerLoad;
use self::requests::{CallError, HeartbeatBatch, Request, StoreResponse};
use self::streams::{HeartbeatStreams, Outbox, SendResult, StoreMessage, Unbound};
use crate::metrics::Metrics;
use crate::operators::log::OperatorLog;
use crate::operators::tally::OperatorTally;
use crate::operators::{OperatorRecord, OperatorStatus};
use crate::recovery::unsafe_recovery::UnsafeRecovery;
use crate::rules::labels::RegionLabelOwner;
use crate::stores;
use crate::stores::changes::{Durable, StoreChange, StoreChanges, WrittenChange};
use crate::stores::min_resolved::MinResolved;
use crate::stores::node_states::Fill;
use crate::stores::{StoreHeartbeat, StoreRecords};
use crate::{Stores, records};

/// Most requests handled in one round, before the loop looks at other kinds of events again.
const ROUND_REQUESTS: usize = 256;
/// Most batches of heartbeats handled in one round. Requests never wait for more than these.
const ROUND_BATCHES: usize = 8;
/// Pause after all waiting heartbeats are handled. Without it, each heartbeat of a thousand stores would wake
/// the thread. The first heartbeat after a pause is handled immediately.
const HEARTBEATS_PAUSE: Duration = Duration::from_millis(1);
/// Interval of three checks: the minimum of the resolved timestamps, the records of stores that became
/// silent, and whether prepared stores can go into service.
const HOUSEKEEPING: Duration = Duration::from_secs(1);
/// The next tick waits for this multiple of the last one's duration, up to [`TICK_REST_MAX`]. Every change of
/// a rule and every store that connects requests a tick, so without a rest, ticks could starve heartbeats.
const TICK_REST: u32 = 9;
const TICK_REST_MAX: Duration = Duration::from_millis(100);

/// The values that an [`Owner`] is built from.
pub(crate) struct OwnerParts {
    pub planner: Planner,
    pub clock: PlannerClock,
    /// For times that are stored.
    pub wall: Arc<WallClock>,
    pub records: StoreRecords,
    /// The weights of the stores in `records`.
    pub weights: Vec<(StoreId, StoreWeights)>,
    pub rules: PlacementRules,
    pub labels: Arc<RegionLabelOwner>,
    pub min_resolved: MinResolved,
    pub stores: Arc<ArcSwap<Stores>>,
    pub tasks: TaskContext,
    pub recovery: Arc<UnsafeRecovery>,
    pub metrics: Arc<Metrics>,
    pub load: Arc<OwnerLoad>,
    pub holds: Vec<formats::Hold>,
    pub tally: Arc<Mutex<OperatorTally>>,
}

/// The handles that the owner's background tasks use.
pub(crate) struct TaskContext {
    pub runtime: tokio::runtime::Handle,
    pub writer: Writer,
    pub ids: Ids,
    pub replicated_config: ReplicatedConfig,
    pub keys: Keys,
    /// Background tasks send their results here.
    pub requests: mpsc::Sender<Request>,
}

pub(crate) struct Owner {
    planner: Planner,
    records: StoreRecords,
    writes: StoreChanges,
    streams: HeartbeatStreams,
    operators: OperatorLog,
    min_resolved: MinResolved,
    min_resolved_in_flight: bool,
    /// Requests that wait for IDs.
    waiting: VecDeque<WaitingForIds>,
    ids_in_flight: bool,
    /// The highest reported ID that was compared with the allocated ones.
    checked_id: u64,
    is_checking_ids: bool,
    stores: Arc<ArcSwap<Stores>>,
    tasks: TaskContext,
    /// Records the stores that the planner chooses for affinity groups.
    labels: Arc<RegionLabelOwner>,
    /// Halts scheduling while it runs.
    recovery: Arc<UnsafeRecovery>,
    metrics: Arc<Metrics>,
    /// The cluster version in the configuration that was checked last.
    configured_version: Version,
    load: Arc<OwnerLoad>,
    clock: PlannerClock,
    wall: Arc<WallClock>,
}

impl Owner {
    pub(crate) fn new(parts: OwnerParts) -> Self {
        let OwnerParts {
            planner,
            clock,
            wall,
            records,
            weights,
            rules,
            labels,
            min_resolved,
            stores,
            tasks,
            recovery,
            metrics,
            load,
            holds,
            tally,
        } = parts;
        let mut owner = Self {
            planner,
            records,
            writes: StoreChanges::default(),
            streams: HeartbeatStreams::default(),
            operators: OperatorLog::new(clock.origin(), tally),
            min_resolved,
            min_resolved_in_flight: false,
            waiting: VecDeque::new(),
            ids_in_flight: false,
            checked_id: 0,
            is_checking_ids: false,
            stores,
            metrics,
            configured_version: tasks.replicated_config.now().cluster_version.0.clone(),
            tasks,
            labels,
            recovery,
            load,
            clock,
            wall,
        };
        let table = Arc::clone(owner.records.table());
        owner.send_store_metas(table.values().map(|record| &record.meta));
        for record in table.values() {
            owner.restore_last_heartbeat(&record.meta);
        }
        for (store, weights) in weights {
            owner.weigh(store, weights);
        }
        owner.restore_running_job();
        // The rules come after the stores, because the planner looks up the stores of each rule.
        let now = owner.now();
        owner.planner.handle_rules(now, rules);
        stores::holds::apply(&mut owner.planner, now, &holds, owner.wall.record_ms());
        let labels = Arc::clone(&owner.labels.present().compiled);
        owner.planner.handle_labels(now, labels);
        owner
    }

    /// Runs the loop. Returns the planner when the leader term is over.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut heartbeats: mpsc::Receiver<HeartbeatBatch>,
        over: CancellationToken,
    ) -> Planner {
        let mut housekeeping = tokio::time::interval(HOUSEKEEPING);
        let mut asked = Vec::with_capacity(ROUND_REQUESTS);
        let mut batches = Vec::with_capacity(ROUND_BATCHES);
        let (mut paused_until, mut may_tick_at) = (Instant::now(), Instant::now());
        loop {
            let mut wake = self.clock.instant(self.planner.next_wakeup()).max(may_tick_at);
            let is_paused = Instant::now() < paused_until;
            if is_paused {
                wake = wake.min(paused_until);
            }
            tokio::select! {
                biased;
                () = over.cancelled() => break,
                _ = requests.recv_many(&mut asked, ROUND_REQUESTS) => {}
                _ = heartbeats.recv_many(&mut batches, ROUND_BATCHES), if !is_paused => {}
                () = tokio::time::sleep_until(wake.into()) => {}
                _ = housekeeping.tick(), if !self.planner.is_shadow() => {
                    self.keep_min_resolved();
                    self.keep_records();
                    self.judge_node_states();
                    self.metrics.obstacles.count_second(&self.planner, self.now());
                }
            }
            // Handles waiting heartbeats after every event, so that a flood of requests cannot starve them.
            while batches.len() < ROUND_BATCHES
                && let Ok(batch) = heartbeats.try_recv()
            {
                batches.push(batch);
            }
            if (1..ROUND_BATCHES).contains(&batches.len()) {
                paused_until = Instant::now() + HEARTBEATS_PAUSE;
            }
            let began = Instant::now();
            for request in asked.drain(..) {
                self.handle(request);
            }
            for batch in batches.drain(..) {
                self.handle_heartbeats(batch);
            }
            let (now, tick_began) = (self.now(), Instant::now());
            if now >= self.planner.next_wakeup() && tick_began >= may_tick_at {
                self.planner.tick(now);
                may_tick_at = Instant::now() + (tick_began.elapsed() * TICK_REST).min(TICK_REST_MAX);
            }
            self.load.count(began.elapsed());
            self.check_reported_ids();
            self.carry_out();
            self.write_next();
        }
        debug!("the owner thread ends with its leader term");
        self.planner
    }

    fn now(&self) -> Time {
        self.clock.now()
    }

    fn handle(&mut self, request: Request) {
        let now = self.now();
        match request {
            Request::Store(store_change) => self.writes.push(*store_change),
            Request::StoreWritten(result) => self.store_written(result),
            Request::StoreHeartbeat { stats, reply } => {
                let _ = reply.send(self.store_heartbeat(now, *stats));
            }
            Request::Summaries(reply) => {
                let ids = self.records.table().keys();
                let _ =
                    reply.send(ids.filter_map(|id| self.planner.store_summary(now, StoreId(*id))).collect());
            }

            Request::StreamBound { store, outbox, is_certain } => {
                self.bind_stream(now, store, outbox, is_certain);
            }
            Request::StreamClosed { store, outbox } => self.unbind_stream(now, store, &outbox),
            Request::CopiedHeartbeats(heartbeats) => self.copy_heartbeats(heartbeats),

            Request::MinResolved { stores, reply } => {
                let _ =
                    reply.send(self.min_resolved.view(self.records.table(), &stores, |id| self.leads(id)));
            }
            Request::MinResolvedTs { store, ts, reply } => {
                let _ = reply.send(self.report_min_resolved(store, ts));
            }
            Request::MinResolvedWritten { ts, result } => self.min_resolved_written(ts, result),

            Request::AddOperator(ask) => self.add_operator(ask),
            Request::Operators(reply) => {
                let record = |view| self.running(view);
                let _ = reply.send(self.planner.operators().map(record).collect());
            }
            Request::OperatorOf { region, reply } => {
                let running = self.planner.operator(region).map(|view| self.running(view));
                let _ = reply.send(running.or_else(|| self.operators.record(region, now)));
            }
            Request::OperatorRecords(reply) => {
                let _ = reply.send(self.operators.records(now));
            }
            Request::OperatorLog(reply) => {
                let _ = reply.send(self.operators.view(now));
            }

            Request::AskSplit(ask) => self.ask_split(ask),
            Request::IdsReserved(result) => self.ids_reserved(now, result),
            Request::IdsChecked { highest, raised } => self.ids_checked(highest, raised),

            Request::Reconfigure(reply) => {
                self.reconfigure(now);
                if let Some(reply) = reply {
                    let _ = reply.send(());
                }
            }
            Request::Plan(work) => work(&mut self.planner, now),
        }
    }

    fn bind_stream(&mut self, now: Time, store: u64, outbox: Outbox, is_certain: bool) {
        if self.streams.bind(store, outbox, is_certain) {
            self.metrics.stores.of(store).binds.fetch_add(1, Relaxed);
            self.planner.handle_stream_opened(now, StoreId(store));
        }
        self.metrics.heartbeat_streams.set(self.streams.len() as i64);
    }

    fn unbind_stream(&mut self, now: Time, store: u64, outbox: &Outbox) {
        match self.streams.unbind(store, outbox) {
            Unbound::Unchanged => {}
            // The stream that has ended may have received commands for this store.
            Unbound::Replaced => self.planner.handle_stream_opened(now, StoreId(store)),
            Unbound::Last => {
                self.planner.handle_stream_closed(now, StoreId(store));
                // The store is silent from now on. Its last heartbeat is stored, so that the next leader
                // knows when the silence began.
                if self.records.heartbeat_to_keep(store).is_some() {
                    self.writes.push(StoreChange::Heartbeat(store));
                }
            }
        }
        self.metrics.heartbeat_streams.set(self.streams.len() as i64);
    }

    fn report_min_resolved(&mut self, store: u64, ts: u64) -> Result<(), CallError> {
        // Rejects an unknown store.
        self.records.get(store)?;
        self.min_resolved.report(store, ts);
        Ok(())
    }

    fn min_resolved_written(&mut self, ts: u64, result: Result<(), KvError>) {
        self.min_resolved_in_flight = false;
        match result {
            Ok(()) => self.min_resolved.persisted(ts),
            Err(error) => warn!(%error, ts, "the lowest resolved timestamp was not written; trying again"),
        }
    }

    fn handle_heartbeats(&mut self, batch: HeartbeatBatch) {
        let now = self.now();
        let began = Instant::now();
        let refused = self.planner.handle_region_heartbeats(now, &batch.reports);
        let (all, not_taken) = (batch.reports.len() as u64, refused.len() as u64);
        self.metrics.region_heartbeats.fetch_add(all - not_taken, Relaxed);
        // All reports of a batch came on the stream of one store.
        if let Some(report) = batch.reports.first() {
            let (store, took) = (report.leader.store.0, began.elapsed());
            self.metrics.stores.of(store).region_heartbeats(all - not_taken, not_taken, took);
        }
        for (place, refusal) in refused {
            let report = &batch.reports[place];
            debug!(region = report.meta.id.0, store = report.leader.store.0, %refusal, "region heartbeat refused");
            batch.outbox.offer(StoreMessage::Refused { leader: report.leader, reason: refusal.to_string() });
        }
        if let Some(handled) = batch.handled {
            let _ = handled.send(());
        }
    }

    fn store_heartbeat(&mut self, now: Time, stats: StoreHeartbeat) -> Result<StoreResponse, CallError> {
        let (id, began) = (stats.store_id, Instant::now());
        let (reported, traffic) = (records::store_stats(&stats), records::store_traffic(&stats));
        let scores = records::network_scores(&stats);
        let damaged = records::damaged_regions(&stats);
        let snapshots = records::snapshot_times(&stats);
        let state = self.records.heartbeat(guarded_ns(&self.wall), stats)?.meta.node_state();
        let taken = self
            .planner
            .handle_store_heartbeat(now, reported)
            .and_then(|()| self.planner.handle_store_traffic(now, &traffic))
            .and_then(|()| self.planner.handle_network_scores(now, reported.store, &scores))
            .and_then(|()| self.planner.handle_damaged_regions(now, reported.store, &damaged));
        if let Err(refusal) = taken {
            warn!(store = id, %refusal, "the planner and the store records disagree about a store");
        }
        self.planner.handle_snapshot_times(now, reported.store, &snapshots);
        if self.records.heartbeat_is_due(id) {
            self.writes.push(StoreChange::Heartbeat(id));
        }
        self.publish();
        self.metrics.store_heartbeats.inc();
        self.metrics.store_intervals.record(traffic.interval_s, 1);
        self.metrics.stores.of(id).store_heartbeats_took.record_time(began.elapsed(), 1);
        let hanging_stores =
            self.planner.take_hanging_stores(now, reported.store).iter().map(|id| id.0).collect();
        Ok(StoreResponse {
            cluster_version: self.records.cluster_version().to_string(),
            state,
            hanging_stores,
        })
    }

    pub(crate) fn copy_heartbeats(&mut self, heartbeats: Vec<(i64, StoreHeartbeat)>) {
        for (at_ns, stats) in heartbeats {
            let (at, reported) = (self.clock.time(at_ns).min(self.now()), records::store_stats(&stats));
            // The record of a new store may be copied after its heartbeat.
            if self.records.heartbeat(at_ns, stats).is_ok() {
                let _ = self.planner.handle_store_heartbeat(at, reported);
            }
        }
        self.publish();
    }

    fn store_written(&mut self, result: Result<bool, KvError>) {
        if let Err(error) = &result {
            warn!(%error, "a store's record was not written");
        }
        let written = self.writes.written(result, &mut self.records, guarded_ns(&self.wall));
        match written.as_ref().map(|written| &written.durable) {
            Some(Durable::Store(meta)) => {
                self.send_store_metas(std::iter::once(meta.as_ref()));
                self.follow_version();
            }
            Some(Durable::Weights(store, weights)) => {
                let known = self.planner.store_summary(self.now(), *store);
                let before = known.map(|s| StoreWeights { leader: s.leader_weight, region: s.region_weight });
                let author = written.as_ref().map(WrittenChange::author).unwrap_or_default();
                stores::log::weights(store.0, before.unwrap_or_default(), *weights, &author);
                self.weigh(*store, *weights);
            }
            None => {}
        }
        // Publishes also after a failure, so that a store whose tombstone could not be written is reported.
        self.publish();
        if let Some(written) = written {
            written.reply_to_requester();
        }
    }

    fn send_store_metas<'a>(&mut self, metas: impl Iterator<Item = &'a proto::metapb::Store>) {
        for (store, refusal) in self.planner.handle_store_metas(self.now(), metas.map(records::store_meta)) {
            warn!(store = store.0, %refusal, "the planner rejected this store");
        }
    }

    /// Gives the planner the time of a store's last heartbeat to an earlier leader, if it was stored.
    fn restore_last_heartbeat(&mut self, meta: &proto::metapb::Store) {
        if meta.last_heartbeat <= 0 {
            return;
        }
        let (now, last_heartbeat) = (self.now(), self.clock.time(meta.last_heartbeat));
        if let Err(refusal) = self.planner.handle_recorded_heartbeat(now, StoreId(meta.id), last_heartbeat) {
            warn!(store = meta.id, %refusal, "the planner rejected the time of this store's last heartbeat");
        }
    }

    fn publish(&self) {
        let stores = Stores::new(Arc::clone(self.records.table()), self.records.cluster_version().clone());
        self.stores.store(Arc::new(stores));
    }

    fn running(&self, view: OperatorView) -> OperatorRecord {
        let origin = self.operators.origin();
        OperatorRecord { view, status: OperatorStatus::Running, finished: None, origin }
    }

    /// Uses the newest configuration that was read. The caller ensures that it is new enough.
    fn reconfigure(&mut self, now: Time) {
        let mut config = self.tasks.replicated_config.now().planner_config();
        if self.recovery.is_running() {
            config.halt_scheduling = true;
            self.planner.cancel_all_operators(now);
        }
        self.planner.handle_config(now, config);
        self.follow_version();
        self.publish();
    }

    /// The cluster version comes only from the configuration, which already contains a version that a store's
    /// record changed. A version that was read before `records` is older than the one in `records`.
    fn follow_version(&mut self) {
        let version = self.tasks.replicated_config.now().cluster_version.0.clone();
        if version != self.configured_version {
            self.configured_version = version.clone();
            self.records.set_cluster_version(version);
        }
    }

    fn weigh(&mut self, store: StoreId, weights: StoreWeights) {
        let now = self.now();
        if let Err(refusal) = self.planner.handle_store_weights(now, store, weights) {
            warn!(store = store.0, %refusal, "the planner rejected this store's weights");
        }
    }

    /// Carries out the planner's effects, in order.
    fn carry_out(&mut self) {
        while let Some(effect) = self.planner.poll_effect() {
            match effect {
                Effect::Command(command) => {
                    let (store, region) = (command.store.0, command.region.0);
                    let sent = self.streams.send(store, StoreMessage::Command(command));
                    let counts = self.metrics.stores.of(store);
                    let count =
                        if sent == SendResult::Ok { &counts.commands_sent } else { &counts.commands_dropped };
                    count.fetch_add(1, Relaxed);
                    if sent != SendResult::Ok {
                        debug!(store, region, ?sent, "command dropped");
                    }
                }
                Effect::NeedIds(count) => self.reserve_ids(count),
                Effect::Operator(event) => {
                    self.metrics.operators.event(&event);
                    self.operators.write(event);
                }
                Effect::Store(StoreEvent::TombstoneDue(store)) => {
                    self.writes.push(StoreChange::SetTombstone(store.0));
                }
                Effect::Store(StoreEvent::Slow(store, reason)) => {
                    warn!(store = store.0, %reason, "store is slow");
                }
                Effect::Store(StoreEvent::NoLongerSlow(store)) => {
                    info!(store = store.0, "store no longer counts as slow");
                }
                Effect::RangeJob { job, is_over } => self.record_job(job, is_over),
                Effect::AffinityStores { group, old, new } => self.labels.note_choice(group, old, new),
            }
        }
    }

    /// Tells the planner when an earlier leader began the running job of `balance-range-scheduler`.
    fn restore_running_job(&mut self) {
        let jobs = RangeJobs::read(&self.tasks.replicated_config.now().schedule.schedulers_v2);
        let Some((job, start_ms)) = jobs.unwrap_or_default().running() else { return };
        let start_ns = i64::try_from(start_ms).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        let (now, began) = (self.now(), self.clock.time(start_ns));
        self.planner.handle_recorded_job(now, job, began);
    }

    /// Records in the configuration that a job of `balance-range-scheduler` has begun or is over. The planner
    /// repeats the end if this fails.
    fn record_job(&self, job: u64, is_over: bool) {
        let (replicated_config, writer) = (self.tasks.replicated_config.clone(), self.tasks.writer.clone());
        // The next leader counts the timeout of the job from this time.
        let now_ms = self.wall.ttl_start_ms();
        self.tasks.runtime.spawn(async move {
            let edit = |draft: &mut Draft| {
                let mut entries = draft.schedule.schedulers_v2.clone();
                let before = RangeJobs::read(&entries)?;
                let mut jobs = before.clone();
                jobs.advance(job, is_over, now_ms);
                if jobs == before {
                    // A user has cancelled the job, or removed the scheduler.
                    return Ok(());
                }
                jobs.put_into(&mut entries);
                draft.set_schedulers(&entries)
            };
            if let Err(error) =
                replicated_config.change(&writer, SchedulerName::BalanceRange.name(), edit).await
            {
                warn!(job, is_over, %error, "the state of a job was not recorded");
            }
        });
    }

    /// Proposes the next change of a store, if one is waiting and none is in progress.
    fn write_next(&mut self) {
        let tasks = &self.tasks;
        let (planner, now) = (&self.planner, self.now());
        let too_few = |id| planner.too_few_stores_without(now, StoreId(id));
        let Some(next) = self.writes.next(&self.records, &tasks.keys, &too_few) else { return };
        let (writer, keys) = (tasks.writer.clone(), tasks.keys.clone());
        let (replicated_config, requests) = (tasks.replicated_config.clone(), tasks.requests.clone());
        tasks.runtime.spawn(async move {
            let result = next.write(&writer, keys).await;
            // The write may have changed the cluster version. A caller who gets a response after this must
            // see the new one.
            replicated_config.refreshed().await;
            let _ = requests.send(Request::StoreWritten(result)).await;
        });
    }

    /// Stores the time of the last heartbeat of stores that became silent. This happens once per store,
    /// because no newer heartbeat arrives.
    fn keep_records(&mut self) {
        let (planner, now) = (&self.planner, self.now());
        let is_silent = |id| planner.store_summary(now, StoreId(id)).is_some_and(|s| s.health.is_silent());
        for id in self.records.newly_silent(guarded_ns(&self.wall), is_silent) {
            self.writes.push(StoreChange::Heartbeat(id));
        }
    }

    fn leads(&self, store: u64) -> bool {
        self.planner.store_summary(self.now(), StoreId(store)).is_some_and(|summary| summary.leader_count > 0)
    }

    fn keep_min_resolved(&mut self) {
        if self.min_resolved_in_flight {
            return;
        }
        let Some(ts) = self.min_resolved.grown(self.records.table(), |id| self.leads(id)) else { return };
        self.min_resolved_in_flight = true;
        let tasks = &self.tasks;
        let (writer, requests) = (tasks.writer.clone(), tasks.requests.clone());
        let txn = Txn::of(vec![Op::put(tasks.keys.min_resolved_ts(), keys::encode_hex(ts))]);
        tasks.runtime.spawn(async move {
            let result = writer.txn(txn).await.map(|_| ());
            let _ = requests.send(Request::MinResolvedWritten { ts, result }).await;
        });
    }

    /// Puts stores into service that hold enough data, or that have nothing to wait for.
    fn judge_node_states(&mut self) {
        let now = self.now();
        let preparing = self.tasks.replicated_config.now().schedule.max_store_preparing_time.0;
        let fill = Fill {
            preparing_max_s: i64::try_from(preparing.as_secs()).unwrap_or(i64::MAX),
            regions: self.planner.reader().len(),
            is_complete: self.planner.knows_all_keys(),
            is_prepared: self.planner.is_prepared(),
            size_of: |id| self.planner.store_summary(now, StoreId(id)).map_or(0, |s| s.region_size_bytes),
        };
        for id in fill.ready(&self.records, guarded_ns(&self.wall) / 1_000_000_000) {
            self.writes.push(StoreChange::Serve(id));
        }
    }
}
