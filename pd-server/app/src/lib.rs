//! Starts the parts of a member that hold its data. Only the code that builds routes and services sees all of
//! them, while a handler names just the parts that it uses.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRef;
use pd_cluster::hot_history::{self, HotHistory};
use pd_cluster::leader_changes::Leaders;
use pd_cluster::metrics::Metrics;
use pd_cluster::{LeaderSessions, expire_holds, follow_shadow, keep_dr_state_file, record_growth};
use pd_kv::state::Kv;
use pd_member::backup::keep_backups;
use pd_member::leadership::Leadership;
use pd_member::pd::Pd;
use pd_member::{Members, Membership};
use pd_records::access::AccessControl;
use pd_records::audit::AuditLog;
use pd_records::config::{Config, ReplicatedConfig};
use pd_records::failed_calls::FailedCalls;
use pd_records::service_middleware::ServiceMiddleware;
use tokio_util::sync::CancellationToken;

use pd_diagnosis::health::HealthMonitor;
use pd_diagnosis::tables::TableNames;
use pd_diagnosis::{events, heat_map};

/// One pointer, because axum clones it several times for each request.
#[derive(Clone)]
pub struct AppState(Arc<Owners>);

pub struct Owners {
    pub pd: Arc<Pd>,
    /// The state that exists only while this member leads.
    pub sessions: LeaderSessions,
    /// The counters of this process.
    pub metrics: Arc<Metrics>,
    pub health_monitor: Arc<HealthMonitor>,
    pub leaders: Arc<Leaders>,
    pub tables: TableNames,
    /// Checks the permissions of callers.
    pub access: AccessControl,
    pub audit: AuditLog,
    pub failed_calls: FailedCalls,
    pub hot_history: HotHistory,
    /// Limits of single calls.
    pub middleware: ServiceMiddleware,
}

impl AppState {
    /// Starts the background tasks of a member that serves clients, including those that follow its
    /// leadership. They run until `stop` is cancelled.
    pub fn start(pd: Arc<Pd>, stop: &CancellationToken) -> Self {
        let metrics = Arc::new(Metrics::default());
        let sessions = LeaderSessions::start(Arc::clone(&pd), Arc::clone(&metrics), stop.clone());
        let access = AccessControl::new(pd.kv.clone(), pd.config.rules.clone(), pd.limits.passwords.clone());
        let cipher = pd.members.directory().space().cipher();
        let audit = AuditLog::open(&pd.config.data_dir, cipher, &pd.config.name);
        let hot_history = HotHistory::open(&pd.config.data_dir, cipher);
        let middleware = ServiceMiddleware::new(pd.kv.clone(), audit.clone());
        let leaders = Leaders::follow(&pd, stop.clone());
        let tables = TableNames::new(pd.kv.clone(), &pd.config.tls);
        let failed_calls = FailedCalls::default();
        let health_monitor = Arc::new(HealthMonitor::new(
            Arc::clone(&pd),
            sessions.clone(),
            tables.clone(),
            failed_calls.clone(),
        ));

        let state = Self(Arc::new(Owners {
            pd,
            sessions,
            metrics,
            health_monitor,
            leaders,
            tables,
            access,
            audit,
            failed_calls,
            hot_history,
            middleware,
        }));
        state.spawn_tasks(stop);
        state
    }

    fn spawn_tasks(&self, stop: &CancellationToken) {
        let Owners { pd, sessions, .. } = &**self;
        tokio::spawn(Arc::clone(&self.health_monitor).watch(stop.clone()));
        tokio::spawn(hot_history::follow(
            self.hot_history.clone(),
            sessions.clone(),
            pd.replicated_config.clone(),
            stop.clone(),
        ));
        tokio::spawn(self.access.clone().follow(stop.clone()));
        tokio::spawn(stop.clone().run_until_cancelled_owned(keep_dr_state_file(Arc::clone(pd))));
        tokio::spawn(stop.clone().run_until_cancelled_owned(keep_backups(Arc::clone(pd))));
        tokio::spawn(self.middleware.clone().follow(stop.clone()));

        if let Some(shadow) = &pd.shadow {
            let follow = follow_shadow(Arc::clone(shadow), sessions.clone());
            tokio::spawn(stop.clone().run_until_cancelled_owned(follow));
        } else {
            tokio::spawn(stop.clone().run_until_cancelled_owned(self.clone().record_in_each_term()));
        }
    }

    /// Runs the leader's tasks that write records, which a shadow must not do.
    async fn record_in_each_term(self) {
        let sessions = self.sessions.clone();
        let record = sessions.in_each_term(move |session| {
            let state = self.clone();
            async move {
                let monitor = Arc::clone(&state.health_monitor);
                tokio::join!(
                    events::record(Arc::clone(&session), monitor, Arc::clone(&state.leaders)),
                    heat_map::record(&state.pd, &session),
                    record_growth(&session),
                    expire_holds(&session)
                );
            }
        });
        Box::pin(record).await;
    }
}

impl Deref for AppState {
    type Target = Owners;

    fn deref(&self) -> &Owners {
        &self.0
    }
}

/// Lets handlers take a part as `State<Part>`.
macro_rules! parts {
    ($($part:ty = $($field:ident).+;)*) => {$(
        impl FromRef<AppState> for $part {
            fn from_ref(app: &AppState) -> Self {
                Clone::clone(&app.$($field).+)
            }
        }
    )*};
}

parts! {
    Arc<Config> = pd.config;
    Arc<HealthMonitor> = health_monitor;
    Arc<Metrics> = metrics;
    Arc<Pd> = pd;
    AuditLog = audit;
    HotHistory = hot_history;
    Kv = pd.kv;
    LeaderSessions = sessions;
    Leadership = pd.leadership;
    Members = pd.members;
    Membership = pd.membership;
    ReplicatedConfig = pd.replicated_config;
    ServiceMiddleware = middleware;
    TableNames = tables;
}
