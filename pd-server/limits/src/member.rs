//! The limits that all clients of a member share.

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::runtime::Handle;

use crate::client::Addresses;
use crate::low_priority::LowPriority;
use crate::rate_limiter::RateLimiter;
use crate::{
    BODY_BYTES_MAX, Budget, CALLS_MAX, ClientLimited, INCOMPLETE_BYTES_MAX, Passes, RATE_WAIT_MAX,
    READ_REQUESTS_PER_CPU_MAX, RESPONSE_BYTES_MAX, RULES_BODY_BYTES_MAX, UNREAD_BYTES_MAX, permits,
};

/// How long readers may exceed their rate. Many programs together send larger bursts than one address does.
const READ_BURST: Duration = Duration::from_millis(100);
/// Concurrent long HTTP responses. Each uses at most a few MiB, for the beginning of a streamed list or for a
/// whole list of 10,240 Regions.
const LONG_RESPONSES_MAX: usize = 64;

/// Declares each budget once, with its field and its size.
macro_rules! limits {
    ($($(#[$doc:meta])* $field:ident: $budget:expr,)*) => {
        /// The budgets and rate limiters of one member.
        ///
        /// *Readers* are clients that may only read, so there are none while access is open. Their requests
        /// use the view [`Self::of_readers`], which leaves room for stores, operators and timestamps.
        pub struct Limits {
            $($(#[$doc])* pub $field: Budget,)*
            pub(crate) addresses: Addresses,
            low_priority: Arc<LowPriority>,
            view: View,
        }

        impl Limits {
            pub fn new() -> Arc<Self> {
                $(let $field = $budget;)*
                let (addresses, low_priority) = (Addresses::default(), Arc::<LowPriority>::default());
                let readers = Self {
                    $($field: $field.of_readers(),)*
                    addresses: addresses.clone(),
                    low_priority: Arc::clone(&low_priority),
                    view: View::of_readers(),
                };
                Arc::new(Self { $($field,)* addresses, low_priority, view: View::All { readers: Box::new(readers) } })
            }

            pub fn budgets(&self) -> impl Iterator<Item = &Budget> {
                [$(&self.$field),*].into_iter()
            }
        }
    };
}

limits! {
    /// The server lowers this to half of its file descriptors, because files and other members need the rest.
    /// Further connections wait in the kernel's backlog.
    connections: Budget::of_permits("connections", 16_384),
    /// Requests and streams of readers, except for timestamps. This is four per connection, and each needs a
    /// few KB.
    read_requests: Budget::only_of_readers("read-requests", 48 * CALLS_MAX as usize),
    /// Bodies that are being received.
    bodies: Budget::of_bytes("bodies", 64 * BODY_BYTES_MAX),
    /// Bodies with rules that are being received or handled.
    rule_bodies: Budget::of_bytes("rule-bodies", 2 * RULES_BODY_BYTES_MAX),
    incomplete_messages: Budget::of_bytes("incomplete-messages", 8 * INCOMPLETE_BYTES_MAX),
    /// Further callers can ask the leader directly.
    forwarded_calls: Budget::of_permits("forwarded-calls", 4 * CALLS_MAX as usize),
    /// A cluster with a thousand stores and as many TiDB servers has about 22,000 watches, which need a few
    /// KB each.
    watches: Budget::of_permits("watches", 48 * CALLS_MAX as usize),
    /// Unread gRPC responses. While a response is being encoded, it is in memory twice.
    large_responses: Budget::of_bytes("large-answers", 32 * RESPONSE_BYTES_MAX),
    small_responses: Budget::of_bytes("small-answers", 4 * UNREAD_BYTES_MAX),
    /// Responses that can need hundreds of MiB until they are read. Their clients cannot ask for parts.
    huge_responses: Budget::of_permits("huge-answers", 1),
    /// The same for the hot Region history, so that its small queries do not hold up a scan.
    history_responses: Budget::of_permits("history-answers", 1),
    v1_responses: Budget::of_permits("v1-answers", LONG_RESPONSES_MAX),
    v2_responses: Budget::of_permits("v2-answers", LONG_RESPONSES_MAX),
    page_responses: Budget::of_permits("page-answers", LONG_RESPONSES_MAX),
    /// Requests for the files, lists and streams of the web page, which share one thread.
    page_requests: Budget::of_permits("page-requests", 8),
    /// The other routes on that thread mostly wait, and a request for the health status must get a permit
    /// meanwhile.
    v2_requests: Budget::of_permits("v2-requests", 64),
    /// Threads that read long ranges. A thousand stores may ask concurrently, and timestamps need the CPUs
    /// too.
    long_reads: Budget::of_permits("long-reads", 4),
    /// Passes over many Regions or rules. Streamed lists have a budget of their own.
    region_passes: Budget::of_permits("region-passes", 4),
    /// Questions to the planner: enough for a few people, and too few to delay heartbeats.
    questions: Budget::of_permits("questions", 8),
    /// Each forecast needs as much memory as all Regions, and a CPU for up to 10 s.
    forecasts: Budget::of_permits("forecasts", 1),
    /// Each snapshot over etcd's API reads the whole state.
    snapshots: Budget::of_permits("snapshots", 1),
    /// Searches of the log and reads of system information. Each blocks a thread, and a search can use a
    /// whole CPU.
    diagnostics: Budget::of_permits("diagnostics", 8),
    /// Hashing a password needs 19 MiB and a CPU.
    passwords: Budget::of_permits("passwords", 1),
    /// Transactions of clients that are not applied yet.
    transactions: Budget::of_bytes("transactions", 64 << 20),
}

enum View {
    All { readers: Box<Limits> },
    Readers { requests_per_second: usize, rate: RateLimiter },
}

impl View {
    fn of_readers() -> Self {
        let requests_per_second = READ_REQUESTS_PER_CPU_MAX * available_parallelism().map_or(1, NonZero::get);
        let interval = Duration::from_secs(1) / permits(requests_per_second);
        Self::Readers { requests_per_second, rate: RateLimiter::new(interval, READ_BURST, RATE_WAIT_MAX) }
    }
}

impl Limits {
    /// The same limits for a reader, whose permits also count against the readers' share of each budget.
    pub fn of_readers(&self) -> &Self {
        match &self.view {
            View::All { readers } => readers,
            View::Readers { .. } => self,
        }
    }

    pub fn is_of_readers(&self) -> bool {
        matches!(self.view, View::Readers { .. })
    }

    /// The runtime for bulk work, or the current one if it could not be started. Tasks that are spawned from
    /// it stay on it.
    pub fn low_priority(&self) -> Handle {
        self.low_priority.handle()
    }

    /// Runs the passes of one request.
    pub fn passes(&self) -> Passes {
        Passes::new(self.region_passes.clone(), self.low_priority())
    }

    /// Waits until `requests` more requests are within the rate of all readers. Other clients do not wait.
    pub async fn throttle(&self, requests: usize) -> Result<(), ClientLimited> {
        match &self.view {
            View::Readers { requests_per_second, rate } if !rate.acquire(requests).await => {
                Err(ClientLimited::ReadRate(*requests_per_second))
            }
            View::Readers { .. } | View::All { .. } => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_rate_of_readers_limits_neither_other_clients_nor_other_members() {
        let limits = Limits::new();
        assert_eq!(limits.of_readers().throttle(1_000_000_000).await, Ok(()));
        assert!(matches!(limits.of_readers().throttle(1).await, Err(ClientLimited::ReadRate(_))));
        assert_eq!(limits.throttle(1).await, Ok(()));
        assert_eq!(Limits::new().of_readers().throttle(1).await, Ok(()));
    }
}
