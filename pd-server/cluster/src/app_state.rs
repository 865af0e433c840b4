//! All owners of this member's data. Only the code that builds routes and services sees all of them. A handler names the
//! parts that it uses.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRef;
use pd_kv::state::Kv;
use pd_member::leadership::Leadership;
use pd_member::pd::Pd;
use pd_member::{Members, Membership};
use pd_records::access::AccessControl;
use pd_records::config::{Config, ReplicatedConfig};
use pd_records::logging::AuditLog;
use pd_records::service_middleware::ServiceMiddleware;

use crate::LeaderSessions;
use crate::health::HealthMonitor;
use crate::hot_history::HotHistory;
use crate::metrics::Metrics;

/// One pointer, because axum clones it several times for each request.
#[derive(Clone)]
pub struct AppState(Arc<Owners>);

pub struct Owners {
    pub pd: Arc<Pd>,
    /// The state that exists only while this member leads.
    pub sessions: LeaderSessions,
    /// The counters of this process.
    pub metrics: Arc<Metrics>,
    /// Computes the health status.
    pub health_monitor: Arc<HealthMonitor>,
    /// Checks the permissions of callers.
    pub access: AccessControl,
    pub audit: AuditLog,
    pub hot_history: HotHistory,
    /// Limits of single calls.
    pub middleware: ServiceMiddleware,
}

impl AppState {
    /// Access to the owners of `pd`.
    pub fn new(pd: Arc<Pd>, sessions: LeaderSessions, metrics: Arc<Metrics>) -> Self {
        let access = AccessControl::new(pd.kv.clone(), pd.config.rules.clone());
        let audit = AuditLog::open(&pd.config.data_dir, &pd.config.name);
        let hot_history = HotHistory::open(&pd.config.data_dir);
        let middleware = ServiceMiddleware::new(pd.kv.clone(), audit.clone());
        let health_monitor = Arc::new(HealthMonitor::new(Arc::clone(&pd), sessions.clone()));
        Self(Arc::new(Owners {
            pd,
            sessions,
            metrics,
            health_monitor,
            access,
            audit,
            hot_history,
            middleware,
        }))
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
}
