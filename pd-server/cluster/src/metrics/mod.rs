//! Counters of this process, in one registry. Modules that count depend on this one, and it depends on none
//! of them. `pd-http` serves `GET /metrics`, and `docs/metrics.md` lists all names.
//!
//! Hot paths count without a lock and never look up a label.

mod families;
mod obstacles;
mod operators;
mod store_counts;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::RwLock;
use prometheus::core::Collector;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};
use raft_core::{Durations, Sizes};

pub use self::families::{Families, Family};
use self::obstacles::Obstacles;
pub use self::obstacles::{OPERATOR_KINDS, reason};
pub use self::operators::Operators;
pub use self::store_counts::{CountsByStore, StoreCounts};

/// Name and help text of a family to which both gRPC and HTTP contribute.
pub const CONCURRENCY: (&str, &str) = ("pd_server_api_concurrency", "Calls and requests in progress.");

type Reader = Box<dyn Fn(&mut Families) + Send + Sync>;

/// All counters of this process.
pub struct Metrics {
    registry: Registry,
    readers: RwLock<Vec<Reader>>,
    /// Region heartbeats that the planner accepted, of all stores. The web page shows their rate.
    pub region_heartbeats: AtomicU64,
    pub store_heartbeats: IntCounter,
    /// The seconds that store heartbeats cover.
    pub store_intervals: Sizes,
    /// Stores with an open heartbeat stream.
    pub heartbeat_streams: IntGauge,
    /// Cluster owners that panicked.
    pub planner_deaths: IntCounter,
    pub token_requests: IntCounter,
    /// Decisions about the state of DR Auto-Sync.
    pub(crate) dr_ticks: IntCounter,
    /// Time for each message of batched Region lookups.
    pub query_region: Arc<Durations>,
    /// Keys and ids in those messages.
    pub looked_up: IntCounter,
    /// Counts of each store. Only the leader exports them.
    pub stores: CountsByStore,
    pub operators: Operators,
    pub(crate) obstacles: Obstacles,
}

impl Default for Metrics {
    fn default() -> Self {
        let registry = Registry::new();
        let counter = |name, help| registered(&registry, IntCounter::new(name, help));
        let looked_up = Opts::new("pd_core_query_region_count", "Keys and IDs in batched Region lookups.");
        let metrics = Self {
            region_heartbeats: AtomicU64::default(),
            store_heartbeats: counter("pd_scheduler_store_heartbeat_total", "Store heartbeats."),
            store_intervals: Sizes::default(),
            heartbeat_streams: registered(
                &registry,
                IntGauge::new("pd_hbstream_stores", "Stores with an open heartbeat stream."),
            ),
            planner_deaths: counter(
                "pd_planner_deaths_total",
                "Number of times that the planner panicked and was restarted.",
            ),
            token_requests: counter("pd_resource_manager_token_requests_total", "Requests for tokens."),
            dr_ticks: counter("pd_replication_dr_tick_total", "Checks of the state of DR Auto-Sync."),
            query_region: Arc::default(),
            looked_up: registered(&registry, IntCounter::with_opts(looked_up.const_label("type", "all"))),
            stores: CountsByStore::default(),
            operators: Operators::new(&registry),
            obstacles: Obstacles::new(&registry),
            registry,
            readers: RwLock::default(),
        };
        let query_region = Arc::clone(&metrics.query_region);
        metrics.register(move |out| {
            let help = "Time to respond to one batch of Region lookups.";
            out.histogram("pd_server_query_region_duration_seconds", help, &query_region.tally(), 1e-9);
        });
        metrics
    }
}

impl Metrics {
    /// Registers a collector: at each scrape `read` exports the counters of one owner. It must not wait.
    pub fn register(&self, read: impl Fn(&mut Families) + Send + Sync + 'static) {
        self.readers.write().push(Box::new(read));
    }

    /// Reads everything that is registered.
    pub fn gather(&self) -> Families {
        let mut families = Families::of(&self.registry);
        self.readers.read().iter().for_each(|read| read(&mut families));
        families
    }

    /// A leader's term is over. Its operators and heartbeat streams ended with it.
    pub(crate) fn session_over(&self) {
        self.operators.forget_running();
        self.obstacles.reset();
        self.heartbeat_streams.set(0);
    }
}

/// The message for `expect`. Registration cannot fail, because all names are constants.
const NAMED: &str = "each metric has a valid name and is registered once";

fn registered<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    let metric = metric.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric));
    metric.expect(NAMED)
}

fn counters(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    registered(registry, IntCounterVec::new(Opts::new(name, help), labels))
}
