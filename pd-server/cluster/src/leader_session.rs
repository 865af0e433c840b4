//! A leader term: the time in which this member leads. Everything that belongs to it starts when the leader
//! is ready, and ends together when leadership is lost.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use futures::FutureExt;
use pd_kv::audit_record::AuditRecord;
use pd_kv::etcd::Etcd;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, Kv, KvError, TxnResult, Writer};
use pd_kv::term::Term;
use pd_member::leadership::{Confirmed, HOLD_MAX, NotLeader};
use pd_member::pd::Pd;
use pd_member::{Member, Members};
use pd_records::config::{ConfigChangeError, Draft, ReplicatedConfig, SettingError, Settings};
use pd_records::gc::{GcLeader, SafePoints};
use pd_records::ids::{IdError, Ids};
use pd_records::resource_control::ResourceGroups;
use pd_records::tso::TsoHandle;
use proto::metapb;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};
use tracing::{error, info, warn};

use crate::member_changes::MemberChanges;
use crate::metrics::Metrics;
use crate::recovery::dr_auto_sync::DrLeader;
use crate::rules::standby::{RuleRecords, RuleStandby};
use crate::{BadBootstrap, Buckets, CallError, Cluster, StoreRecord, bootstrap};

/// Pause before another attempt to start a leader term.
const RETRY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cluster is not bootstrapped")]
pub struct NotBootstrapped;

/// A request is meant for another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("mismatch cluster id, need {own} but got {asked}")]
pub struct WrongCluster {
    own: u64,
    asked: u64,
}

impl WrongCluster {
    /// Compares the cluster ID of a request with the own one.
    pub fn check(own: u64, asked: u64) -> Result<(), WrongCluster> {
        if own == asked { Ok(()) } else { Err(WrongCluster { own, asked }) }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum BootstrapError {
    #[error("cluster is already bootstrapped")]
    Already,
    #[error(transparent)]
    Bad(#[from] BadBootstrap),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// A handle for one leader term. The handles of all requests share the [`TermState`], and differ only in the
/// audit record that their writes are noted in.
pub struct LeaderSession {
    pub writer: Writer,
    /// Writes and leases of clients.
    pub etcd: Etcd,
    pub resource_groups: ResourceGroups,
    state: Arc<TermState>,
}

/// The state that exists only while this member leads in one Raft term.
pub struct TermState {
    pub term: Term,
    pub cluster_id: u64,
    pub keys: Keys,
    /// Handlers get only the owners that a leader needs, by the methods below.
    pub(crate) pd: Arc<Pd>,
    /// Buckets that Region leaders reported.
    pub buckets: Buckets,
    metrics: Arc<Metrics>,
    standby: Arc<RuleStandby>,
    cluster: ArcSwapOption<Cluster>,
    // One bootstrap at a time, so that the second one sees the result of the first.
    bootstrapping: Mutex<()>,
    /// Held while a keyspace gets the next ID, because concurrent attempts would make each other fail.
    pub(crate) numbering_keyspace: Mutex<()>,
    /// Keyspaces for which Regions are being split in the background.
    pub(crate) splitting_for: parking_lot::Mutex<BTreeSet<u32>>,
    begun: Instant,
    /// See [`LeaderSessions::expected_cluster_id`]. 0 if there is none.
    expected_cluster_id: AtomicU64,
    /// Set if `over` was cancelled on purpose, by [`LeaderSession::restart`].
    restarts: AtomicBool,
    member_changes: MemberChanges,
    over: CancellationToken,
}

impl Deref for LeaderSession {
    type Target = TermState;

    fn deref(&self) -> &TermState {
        &self.state
    }
}

impl LeaderSession {
    /// The session for one request, which notes all its writes in `audit`.
    pub fn audited(self: Arc<Self>, audit: &AuditRecord) -> Arc<Self> {
        if !audit.is_on() {
            return self;
        }
        Arc::new(Self {
            writer: self.writer.audited(audit),
            etcd: self.etcd.audited(audit),
            resource_groups: self.resource_groups.audited(audit),
            state: Arc::clone(&self.state),
        })
    }

    pub fn kv(&self) -> &Kv {
        &self.pd.kv
    }

    pub fn replicated_config(&self) -> &ReplicatedConfig {
        &self.pd.replicated_config
    }

    pub fn safe_points(&self) -> &SafePoints {
        &self.pd.safe_points
    }

    pub fn tso(&self) -> &TsoHandle {
        &self.pd.tso
    }

    pub fn ids(&self) -> &Ids {
        &self.pd.ids
    }

    pub fn members(&self) -> &Members {
        &self.pd.members
    }

    /// Call it on a thread of a runtime that may block, because it reads the disk.
    fn begin(
        pd: Arc<Pd>,
        term: Term,
        metrics: Arc<Metrics>,
        standby: Arc<RuleStandby>,
    ) -> Result<Self, KvError> {
        let cluster_id = pd.cluster_id();
        let keys = Keys::new(cluster_id);
        let over = CancellationToken::new();
        // If a later step fails, this guard cancels the tasks that have already started.
        let failed = over.clone().drop_guard();
        let writer = pd.kv.writer(term);
        // This comes last, because the leases start to expire here, and clients cannot renew them before this
        // function returns.
        let etcd = Etcd::begin(writer.clone(), keys.clone(), pd.limits.transactions.clone())?;
        tokio::spawn(over.clone().run_until_cancelled_owned(etcd.clone().expire()));
        tokio::spawn(
            over.clone()
                .run_until_cancelled_owned(Arc::clone(&pd.migration).lead(writer.clone(), etcd.clone())),
        );
        let resource_groups = ResourceGroups::new(pd.kv.clone(), keys.clone(), etcd.clone());
        tokio::spawn(over.clone().run_until_cancelled_owned(resource_groups.save_consumption()));
        let member_changes = MemberChanges::default();
        tokio::spawn(
            over.clone().run_until_cancelled_owned(member_changes.clone().follow(pd.members.clone())),
        );
        failed.disarm();
        let state = Arc::new(TermState {
            term,
            cluster_id,
            keys,
            pd,
            buckets: Buckets::default(),
            metrics,
            standby,
            cluster: ArcSwapOption::empty(),
            bootstrapping: Mutex::new(()),
            numbering_keyspace: Mutex::new(()),
            splitting_for: parking_lot::Mutex::default(),
            begun: Instant::now(),
            expected_cluster_id: AtomicU64::new(0),
            restarts: AtomicBool::new(false),
            member_changes,
            over,
        });
        Ok(Self { writer, etcd, resource_groups, state })
    }

    /// Starts the owner of the cluster, if the group has one. Call it on a thread of a runtime that may
    /// block: right after the start of this member, it waits until all Regions are read from the disk.
    fn start_cluster(&self, rules: &RuleRecords) -> Result<(), KvError> {
        let cluster =
            Cluster::start(&self.pd, self.term, &self.keys, &self.standby, rules, &self.metrics, &self.over)?;
        let cluster = cluster.map(Arc::new);
        if let Some(cluster) = cluster.as_ref().filter(|_| self.pd.shadow.is_none()) {
            let dr_leader = DrLeader {
                cluster: Arc::clone(cluster),
                // Not `self.writer`, because this task outlives a request that bootstraps the cluster.
                writer: self.pd.kv.writer(self.term),
                ids: self.pd.ids.clone(),
                keys: self.keys.clone(),
            };
            tokio::spawn(self.over().run_until_cancelled_owned(dr_leader.run()));
        }
        self.cluster.store(cluster);
        Ok(())
    }

    /// Ends this session, so that the next one reads the stored records again.
    pub(crate) fn restart(&self) {
        self.restarts.store(true, Relaxed);
        self.over.cancel();
    }

    pub fn cluster(&self) -> Result<Arc<Cluster>, NotBootstrapped> {
        self.cluster.load_full().ok_or(NotBootstrapped)
    }

    /// Confirms a response if this member still leads in this term. Call it after the state was read. A lease
    /// that lapsed for a moment can come back within [`HOLD_MAX`].
    pub fn confirm<T>(&self, response: T) -> impl Future<Output = Result<Confirmed<T>, NotLeader>> {
        self.pd.leadership.confirm(self.term, response)
    }

    /// Like `confirm`, but without waiting for the lease.
    pub fn confirm_now<T>(&self, response: T) -> Result<Confirmed<T>, NotLeader> {
        self.pd.leadership.confirm_now(self.term, response)
    }

    pub fn check_cluster_id(&self, asked: u64) -> Result<(), WrongCluster> {
        WrongCluster::check(self.cluster_id, asked).inspect_err(|_| {
            let is_empty = self.cluster.load().is_none();
            if is_empty && asked != 0 && self.expected_cluster_id.swap(asked, Relaxed) == 0 {
                warn!(
                    cluster_id = self.cluster_id,
                    expected = asked,
                    "stores or clients of another cluster are calling this empty PD group; if their own PD group \
                     was lost, restore a snapshot of it, or run: pd-ctl recover pd-recovered --cluster-id {asked}"
                );
            }
        })
    }

    /// The record of a store as gRPC clients see it.
    pub fn store_for_clients(&self, record: &StoreRecord) -> metapb::Store {
        record.meta_for_clients(self.begun.elapsed(), self.now_s().saturating_mul(1_000_000_000))
    }

    /// The records of all stores as gRPC clients see them, encoded as the list of `GetAllStoresResponse`.
    pub fn encoded_stores(&self, stores: &crate::Stores, excludes_tombstones: bool) -> bytes::Bytes {
        stores.encoded(excludes_tombstones, self.begun.elapsed(), self.now_s().saturating_mul(1_000_000_000))
    }

    /// Cancelled when the leader term is over. Each call returns a child token, for one stream. Streams check
    /// their token often, and would compete for the lock of a shared one.
    pub fn over(&self) -> CancellationToken {
        self.over.child_token()
    }

    /// Cancelled when clients should read the members again, because one has joined, left or moved.
    pub fn members_changed(&self) -> CancellationToken {
        self.member_changes.next()
    }

    /// Resolves when the leader term is over.
    pub fn ended(&self) -> WaitForCancellationFuture<'_> {
        self.over.cancelled()
    }

    /// The context for a change of safe points. Its time comes from the wall clock, because timestamps can be
    /// set ahead of the clock.
    pub fn gc_leader(&self) -> GcLeader<'_> {
        let now_s = self.now_s();
        let ttl_start_s = i64::try_from(self.ttl_start_ms() / 1_000).unwrap_or(i64::MAX);
        GcLeader { etcd: &self.etcd, keys: &self.keys, tso: self.tso(), now_s, ttl_start_s }
    }

    /// The time from which a TTL that is granted now counts, in ms since 1970.
    pub fn ttl_start_ms(&self) -> u64 {
        self.pd.clock.ttl_start_ms()
    }

    /// The group's time in ms since 1970.
    pub fn now_ms(&self) -> u64 {
        self.pd.clock.record_ms()
    }

    /// The time of the clock in seconds since 1970.
    pub fn now_s(&self) -> i64 {
        i64::try_from(self.pd.clock.now_ns() / 1_000_000_000).unwrap_or(i64::MAX)
    }

    /// Waits for `work`, but not longer than this member leads.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> Result<T, NotLeader> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.ended() => Err(NotLeader),
        }
    }

    /// Changes the configuration that the group shares. `by` is the author of the change. Returns once the
    /// change is applied and the planner uses it. `edit` may run more than once.
    pub async fn configure(
        &self,
        by: &str,
        edit: impl Fn(&mut Draft) -> Result<(), SettingError>,
    ) -> Result<Arc<Settings>, ConfigChangeError> {
        let settings =
            self.pd.replicated_config.change(&self.writer, by, self.with_store_checks(edit)).await?;
        if let Some(cluster) = self.cluster.load_full() {
            cluster.apply_configuration().await;
        }
        Ok(settings)
    }

    /// The configuration after a change that is only tried out.
    pub async fn try_configuration(
        &self,
        edit: impl Fn(&mut Draft) -> Result<(), SettingError>,
    ) -> Result<Settings, ConfigChangeError> {
        self.pd.replicated_config.try_out(self.with_store_checks(edit)).await
    }

    fn with_store_checks(
        &self,
        edit: impl Fn(&mut Draft) -> Result<(), SettingError>,
    ) -> impl Fn(&mut Draft) -> Result<(), SettingError> {
        let stores = self.cluster.load().as_ref().map(|cluster| cluster.stores());
        move |draft: &mut Draft| {
            edit(draft)?;
            draft.judge_by_stores(
                |id| stores.as_ref().is_some_and(|stores| stores.has(id)),
                stores.as_ref().and_then(|stores| stores.newest_version()),
                stores.as_ref().is_some_and(|stores| stores.has_tiflash()),
            )
        }
    }

    /// Makes sure that all later IDs are above `last`. BR repeats this step if it has to begin a restore
    /// again.
    pub async fn skip_ids(&self, last: u64) -> Result<(), IdError> {
        match self.raise_ids(last, Vec::new()).await {
            Err(IdError::NotAbove { .. }) => {
                if let Ok(cluster) = self.cluster() {
                    // This fails only if the planner has ended, together with its reserved IDs.
                    let _ = cluster.plan(move |planner, _| planner.use_ids_above(last)).await;
                }
                Ok(())
            }
            raised => raised.map(drop),
        }
    }

    /// Raises the last reserved ID for a tool that has used IDs of its own choice, if the conditions hold.
    /// All later IDs are above it.
    pub async fn raise_ids(&self, to: u64, conditions: Vec<Compare>) -> Result<TxnResult, IdError> {
        let done = self.pd.ids.raise(self.term, to, conditions).await?;
        if done.succeeded {
            // The planner holds reserved IDs, which the tool may have used. This fails only if the planner
            // has ended.
            if let Ok(cluster) = self.cluster() {
                let _ = cluster.plan(move |planner, _| planner.use_ids_above(to)).await;
            }
            info!(last_id = to, "a tool has raised the last reserved ID");
        }
        Ok(done)
    }

    /// Creates the cluster with its first store and Region, in one transaction. Its owner runs before the
    /// response is sent.
    pub async fn bootstrap(
        &self,
        store: Option<metapb::Store>,
        region: Option<metapb::Region>,
    ) -> Result<(), BootstrapError> {
        let _one = self.bootstrapping.lock().await;
        if self.cluster.load().is_some() {
            return Err(BootstrapError::Already);
        }
        let (store, region) = bootstrap::check(self.cluster_id, store, region)?;
        let now_ns = self.pd.clock.now_ns();
        let max_replicas = self.pd.replicated_config.now().replication.max_replicas;
        let txn = bootstrap::transaction(&self.keys, self.cluster_id, max_replicas, now_ns, &store, &region);
        let rules = self.standby.read(&self.keys).await.map_err(CallError::from)?;
        let done = self.writer.txn(txn).await.map_err(CallError::from)?;
        // This reads the disk on this thread. That happens once in the life of a cluster, and a caller that
        // gives up does not interrupt it.
        self.start_cluster(&rules).map_err(CallError::from)?;
        if !done.succeeded {
            return Err(BootstrapError::Already);
        }
        info!(store = store.id, region = region.id, "cluster bootstrapped");
        Ok(())
    }
}

impl Drop for TermState {
    fn drop(&mut self) {
        self.over.cancel();
    }
}

/// Gives access to the current leader term, if this member leads. Cheap to clone.
#[derive(Clone)]
pub struct LeaderSessions {
    pd: Arc<Pd>,
    /// The session from the start of the leader term on. Its cluster may still be loading.
    begun: SessionReceiver,
    /// The same session, published once its cluster is loaded.
    current: SessionReceiver,
    standby: Arc<RuleStandby>,
}

type SessionReceiver = watch::Receiver<Option<Arc<LeaderSession>>>;

impl LeaderSessions {
    /// Follows the leadership of this member until `stop` is cancelled.
    pub fn start(pd: Arc<Pd>, metrics: Arc<Metrics>, stop: CancellationToken) -> Self {
        let sessions = Arc::new(Published::default());
        let (begun, current) = (sessions.begun.subscribe(), sessions.current.subscribe());
        let standby = Arc::new(RuleStandby::new(&pd.kv));
        tokio::spawn(stop.clone().run_until_cancelled_owned(Arc::clone(&standby).follow(Arc::clone(&pd))));
        tokio::spawn(follow(Arc::clone(&pd), metrics, Arc::clone(&standby), sessions, stop));
        Self { pd, begun, current, standby }
    }

    /// Resolves once this member has caught up with its group and compiled the rules, so that it could take over.
    pub async fn rules_loaded(&self) {
        self.standby.loaded().await;
    }

    /// The ID of another cluster for which this leader has received requests while its own cluster was empty.
    /// This happens if an empty member is started at the URL of a lost group.
    pub fn expected_cluster_id(&self) -> Option<u64> {
        let session = self.begun.borrow();
        Some(session.as_ref()?.expected_cluster_id.load(Relaxed)).filter(|id| *id != 0)
    }

    /// The leader term in which this member may respond now. If the leader is not ready yet, the caller waits
    /// up to [`HOLD_MAX`]. A member that does not lead rejects the request immediately.
    pub async fn serve(&self) -> Result<Arc<LeaderSession>, NotLeader> {
        self.wait_in(&self.current).await
    }

    /// Like `serve`, but for calls that do not need the cluster, such as those for timestamps. They also work
    /// while this member still reads its Regions after a start.
    pub async fn serve_without_cluster(&self) -> Result<Arc<LeaderSession>, NotLeader> {
        self.wait_in(&self.begun).await
    }

    async fn wait_in(&self, sessions: &SessionReceiver) -> Result<Arc<LeaderSession>, NotLeader> {
        let term = self.pd.leadership.serve().await?;
        if let Some(session) = of_term(&sessions.borrow(), term) {
            return Ok(session);
        }
        // Boxed for the compiler, as in `Leadership::serve`.
        Self::wait_for_term(sessions.clone(), term).boxed().await
    }

    async fn wait_for_term(
        mut sessions: SessionReceiver,
        term: Term,
    ) -> Result<Arc<LeaderSession>, NotLeader> {
        let began = sessions.wait_for(|session| session.as_ref().is_some_and(|session| session.term >= term));
        match tokio::time::timeout(HOLD_MAX, began).await {
            Ok(Ok(session)) => of_term(&session, term).ok_or(NotLeader),
            Ok(Err(_)) | Err(_) => Err(NotLeader),
        }
    }

    pub fn current(&self) -> Option<Arc<LeaderSession>> {
        self.current.borrow().clone()
    }

    /// Runs `work` in each term in which this member leads, until that term is over.
    pub async fn in_each_term<F: Future<Output = ()>>(mut self, work: impl Fn(Arc<LeaderSession>) -> F) {
        loop {
            let session = self.current.borrow_and_update().clone();
            if let Some(session) = session {
                session.over().run_until_cancelled_owned(work(session)).await;
            }
            if self.current.changed().await.is_err() {
                return;
            }
        }
    }

    pub fn other_leader(&self) -> Option<Member> {
        self.pd.leadership.state().leader.filter(|leader| leader.id != self.pd.members.own().id)
    }
}

/// The sending side of [`LeaderSessions`].
#[derive(Default)]
struct Published {
    begun: watch::Sender<Option<Arc<LeaderSession>>>,
    current: watch::Sender<Option<Arc<LeaderSession>>>,
    /// Held while a cluster starts. A start goes on after the end of its term, and two of them would compete
    /// for the Regions.
    starting: Arc<Mutex<()>>,
}

impl Published {
    fn begin(self: &Arc<Self>, session: LeaderSession) {
        info!(term = session.term.0, cluster_id = session.cluster_id, "leader term began");
        let session = Arc::new(session);
        self.begun.send_replace(Some(Arc::clone(&session)));
        tokio::spawn(session.over.clone().run_until_cancelled_owned(Arc::clone(self).start_cluster(session)));
    }

    async fn start_cluster(self: Arc<Self>, session: Arc<LeaderSession>) {
        loop {
            let (own, one) = (Arc::clone(&session), Arc::clone(&self.starting).lock_owned().await);
            let started = async {
                crate::rules::writer::finish_changes(&session.writer, &session.keys).await?;
                let rules = session.standby.read(&session.keys).await?;
                let start = move |_: &Kv| {
                    let _one = one;
                    own.start_cluster(&rules)
                };
                session.pd.kv.off_thread(start).await
            };
            let Err(error) = started.await else { break };
            warn!(term = session.term.0, %error, "the owner of the cluster cannot start; trying again");
            tokio::time::sleep(RETRY).await;
        }
        self.current.send_if_modified(|current| {
            // `end` cancels first, so a session that is over is never published here.
            let lasts = !session.over.is_cancelled();
            if lasts {
                *current = Some(session);
            }
            lasts
        });
    }

    /// Ends the present session.
    fn end(&self) {
        if let Some(session) = self.begun.send_replace(None) {
            session.over.cancel();
            self.current.send_replace(None);
        }
    }
}

/// Starts and ends leader terms when this member gains and loses leadership.
async fn follow(
    pd: Arc<Pd>,
    metrics: Arc<Metrics>,
    standby: Arc<RuleStandby>,
    sessions: Arc<Published>,
    stop: CancellationToken,
) {
    let mut changes = pd.leadership.subscribe();
    while !stop.is_cancelled() {
        let state = changes.borrow_and_update().clone();
        let running = sessions.begun.borrow().clone();
        let is_valid = running.as_ref().is_some_and(|session| {
            let is_current = session.term == state.term && session.cluster_id == pd.cluster_id();
            state.ready && is_current && !session.over.is_cancelled()
        });
        if let Some(session) = running.filter(|_| !is_valid) {
            end_session(&session, &sessions, &metrics);
        }

        let mut retry = None;
        if !is_valid && state.ready {
            match new_session(&pd, state.term, &metrics, &standby).await {
                Ok(session) => sessions.begin(session),
                Err(error) => {
                    warn!(term = state.term.0, %error, "the leader term cannot begin; trying again");
                    retry = Some(RETRY);
                }
            }
        }

        let over = sessions.begun.borrow().as_ref().map(|session| session.over.clone());
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { break },
            () = async { tokio::time::sleep(retry.unwrap_or_default()).await }, if retry.is_some() => {}
            () = async { if let Some(over) = &over { over.cancelled().await } }, if over.is_some() => {
                // The owner died and has cancelled the session. Start again, but not in a tight loop.
                tokio::time::sleep(RETRY).await;
            }
            () = stop.cancelled() => {}
        }
    }
    sessions.end();
}

fn end_session(session: &LeaderSession, sessions: &Published, metrics: &Metrics) {
    let term = session.term;
    // Apart from a restart, only the owner's thread cancels a session before this point.
    if session.over.is_cancelled() && !session.restarts.load(Relaxed) {
        metrics.planner_deaths.inc();
        error!(term = term.0, "the owner thread panicked; a new one starts");
    }

    sessions.end();
    metrics.session_over();
    info!(term = term.0, "leader term ended");
}

async fn new_session(
    pd: &Arc<Pd>,
    term: Term,
    metrics: &Arc<Metrics>,
    standby: &Arc<RuleStandby>,
) -> Result<LeaderSession, ConfigChangeError> {
    // A group without a configuration gets one first, because everything else depends on it.
    let writer = pd.kv.writer(term);
    pd.replicated_config.seed(&writer).await?;
    pd.replicated_config.take_over_scheduler_records(&writer).await?;

    let leader = Arc::clone(pd);
    let metrics = Arc::clone(metrics);
    let standby = Arc::clone(standby);
    let begin = move |_: &Kv| LeaderSession::begin(leader, term, metrics, standby);
    pd.kv.off_thread(begin).await.map_err(ConfigChangeError::from)
}

fn of_term(session: &Option<Arc<LeaderSession>>, term: Term) -> Option<Arc<LeaderSession>> {
    session.as_ref().filter(|session| session.term == term).cloned()
}
