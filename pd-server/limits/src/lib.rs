//! Limits on what clients may use of a member. Fixed limits are constants, and whatever all clients share is
//! a [`Budget`] in the member's [`Limits`]. `table.rs` lists both for `docs/limits.md`.

mod budget;
mod bursts;
mod call_limits;
mod client;
pub mod connection;
mod long_text;
mod low_priority;
mod member;
mod passes;
mod rate_limiter;
mod side_runtime;
#[cfg(test)]
mod table;

use std::time::Duration;

pub use self::budget::{Budget, Memory, OverBudget, Permit, permits};
pub use self::bursts::Bursts;
pub use self::call_limits::{CallLimit, CallLimited, CallLimits, CallPermit};
pub use self::client::{ClientConnection, ClientLimited};
pub use self::long_text::cut;
pub use self::member::Limits;
pub use self::passes::{Pass, Passes, SharedPasses};
pub use self::side_runtime::SideRuntime;

/// Keeps one client from using up all connections. It is generous because a proxy puts many clients on one
/// address.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 12 * 1_024;
/// Requests per second from one client address, where a stream of timestamps or heartbeats counts as one
/// request. Many TiDB servers can share an address, so this is far above what clients need.
const REQUESTS_PER_SECOND_MAX: usize = 1_000_000;
/// Requests per second and CPU of all readers together. This many single lookups take a quarter of the CPU
/// time, and `QueryRegion` or HTTP takes half of it. TiDB is not affected, because it has the role `operate`.
const READ_REQUESTS_PER_CPU_MAX: usize = 20_000;
/// A reader's HTTP request counts as several requests, because it takes more CPU time than a gRPC call.
pub const READ_REQUESTS_PER_HTTP: usize = 4;
/// How long a request waits for these rate limits before it is rejected.
const RATE_WAIT_MAX: Duration = Duration::from_secs(5);
/// Number of keys and IDs in a `QueryRegion` message that count as one request.
pub const QUERIES_PER_REQUEST: usize = 16;
/// Connections of other members per peer URL: 16 for each of nine members. A member holds one or two, and
/// opens more for handshakes and snapshots. Further connections wait in the kernel's backlog.
pub const MEMBER_CONNECTIONS_MAX: usize = 144;
/// Connections per peer URL that have not proved yet that they belong to a member, which takes milliseconds.
pub const OPENING_CONNECTIONS_MAX: usize = 64;
/// Timeout for a client to show which protocol it uses, and to complete the header of each HTTP/1 request.
pub const HEADER_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for a body or a message to arrive. The largest message therefore needs about 550 KiB per second.
pub const RECEIVED_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for a client to read `READ_BYTES_MIN` of the data that waits for it, or the next part of a gRPC
/// response. A stalled network can recover in this time.
pub const READ_WITHIN: Duration = Duration::from_secs(60);
/// About 1 KiB per second, which is slower than any network.
const READ_BYTES_MIN: usize = 64 << 10;

/// Concurrent calls per connection. Further calls wait in the client. The budgets for all clients are several
/// times as large, so that one connection cannot use them up.
pub const CALLS_MAX: u32 = 1_024;
/// HTTP/2 flow-control window of a stream, which holds over a thousand heartbeats. A leader that falls behind
/// buffers this much for every store.
pub const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// The window of all streams of a connection together.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Bytes of a forwarded call that the client may leave unread. The connection's window has this much room for
/// each call, so that an unread call does not block the others.
pub const FORWARD_WINDOW_BYTES: u32 = 64 << 10;
/// Keeps one client from using up all watches.
pub const WATCHES_PER_ADDRESS_MAX: usize = 36 * CALLS_MAX as usize;
/// The same for one stream of etcd's API.
pub const WATCHES_PER_CALL_MAX: usize = 12 * CALLS_MAX as usize;

/// Largest request body, unless it is a list of rules.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Largest body with placement rules, label rules, affinity groups or key ranges. TiDB sends all tables and
/// partitions that a statement affects in one request, with about 1 KiB for each.
pub const RULES_BODY_BYTES_MAX: usize = 256 << 20;
/// Largest store heartbeat during an unsafe recovery, and largest `BatchScanRegions` request. As in tikv/pd,
/// this is enough for about 300,000 replicas, or for two million key ranges of a statement.
pub const LIST_MESSAGE_BYTES_MAX: usize = 150 << 20;
/// Largest other gRPC message. Real ones reach a few MiB.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Smaller messages do not count while they arrive, because the connection's window already limits their
/// total size.
pub const LARGE_MESSAGE_BYTES: usize = 16 << 10;
/// Bytes of incomplete messages per connection.
pub const INCOMPLETE_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;

/// The size that a response with keys is assumed to have until they have been read.
pub const RESPONSE_BYTES_MAX: usize = 2 << 20;
/// Responses and parts up to this size do not count, because the connection copies them into its buffer.
pub const UNCOUNTED_RESPONSE_BYTES: usize = 4 << 10;
/// Responses up to this size fit into a socket buffer. They have their own budget, so that watched settings,
/// for example, do not wait behind large responses.
pub const SMALL_RESPONSE_BYTES: usize = 64 << 10;
/// Bytes of unread gRPC responses per connection. A client has only a few calls with large responses.
pub const UNREAD_BYTES_MAX: usize = 8 * RESPONSE_BYTES_MAX;
/// How long a response waits for memory. A client that reads at all has freed some by then.
pub const MEMORY_WITHIN: Duration = Duration::from_secs(10);
/// Bytes of a response that an HTTP/2 stream buffers. The rest waits where it is counted.
pub const SENT_AHEAD_BYTES: usize = 16 << 10;

/// Requests that wait for the planner, which handles each in microseconds.
pub const PLANNER_REQUESTS_MAX: usize = 4_096;
/// Batches of Region heartbeats that wait for the planner, which is less than a second of work. When the
/// queue is full, each stream keeps only the newest heartbeat of each Region.
pub const HEARTBEAT_BATCHES_MAX: usize = 256;
/// Heartbeats in one batch, which need about 100 KiB. While a full batch waits for the planner, its stream is
/// not read, so further heartbeats wait in the store's own queue.
pub const HEARTBEATS_KEPT_MAX: usize = 256;
/// Passwords from one client address that are being hashed or wait for it, so that a client without an
/// account cannot delay all other logins. Correct passwords are remembered, so most logins need no hash.
const PASSWORDS_PER_ADDRESS_MAX: usize = 4;
/// Concurrent reads of the state for display. Each blocks a thread, and pages that poll every second must not
/// use up all threads while the disk hangs.
pub const DISPLAY_READS_MAX: usize = 16;

/// Bytes of keys and values that a read keeps in memory to sort them.
pub const SORTED_BYTES_MAX: usize = 8 << 20;
/// Bytes of one revision's events on a watch with previous values. A revision can delete any number of keys,
/// whose values a client would get in one message, and a larger response would not count with its full size.
pub const REVISION_BYTES_MAX: usize = UNREAD_BYTES_MAX / 2;
/// Bytes of bucket reports in memory. At this limit, the buckets of Regions that no longer exist are dropped.
/// If that is not enough, new reports are ignored, and clients get such a Region without buckets.
pub const BUCKETS_BYTES_MAX: usize = 256 << 20;
/// Largest response with changed Regions that a follower reads. It has room for thousands of Regions with
/// keys of several KB, although a usual response has less than 1 MB.
pub const REGION_CHANGES_BYTES_MAX: usize = 256 << 20;
/// Longest CPU profile. TiDB Dashboard offers up to 2 minutes.
pub const PROFILE_MAX: Duration = Duration::from_secs(300);

/// Timeout of a read under `/pd/api/v2` or the web page, including its wait for a permit.
pub const QUICK_REQUEST_MAX: Duration = Duration::from_secs(5);
/// The same for a write, and for a read that goes through all Regions. PD waits up to 30 s for the Regions of
/// a new keyspace.
pub const SLOW_REQUEST_MAX: Duration = Duration::from_secs(40);
/// Longest time for the planning of a forecast, without the copy of the Regions.
pub const FORECAST_PLANNING_MAX: Duration = Duration::from_secs(10);
