//! The common limits of connections, requests and answers, in one table ([`TABLE`]). `docs/limits.md` shows it.
//!
//! A limit for all clients together is a [`Budget`]. `GET /metrics` shows how much of each is in use. With roles, clients that
//! may only read get a part of each budget (`readers.rs`).

mod answer_body;
mod budget;
mod call_limits;
mod client;
pub mod connection;
mod long_text;
mod pace;
#[cfg(test)]
mod page;
mod readers;

use std::time::Duration;

use self::Amount::{Any, Bytes, Count, PerCpu, Rate, Time, Total};
pub use self::answer_body::{AnswerBody, AnswerMemory};
pub use self::budget::{Budget, BudgetPart, Memory, OverBudget, permits};
pub use self::call_limits::{CallLimit, CallLimited, CallLimits, CallPlace};
pub use self::client::{ClientConnection, ClientLimited};
pub use self::long_text::cut;
pub use self::pace::Pace;
pub use self::readers::{ReaderBody, admit_reader, as_reader, is_reader};

/// Most connections at the same time. It is also at most half of the file descriptors of the process, because files and
/// other members need the rest. A store uses one connection, and a client a few. Further connections wait in the
/// kernel's backlog until one ends.
pub static CONNECTIONS: Budget = Budget::of_places("connections", 16_384);
/// Most connections from one client address, so that one client cannot use them up. It is also at most three quarters of
/// [`CONNECTIONS`], which can be fewer. Proxies put many clients on one address.
pub const CONNECTIONS_PER_ADDRESS_MAX: usize = 12 * 1_024;
/// Most requests per second from one client address. Streams of timestamps and heartbeats count as one request each,
/// however much they carry. Many TiDB servers can share an address, so this is far above what clients need: 12 CPUs of a
/// member answer as many look-ups at the target of `make bench`.
pub const REQUESTS_PER_SECOND_MAX: usize = 1_000_000;
/// Most requests per second and CPU of all clients that may only read. At the targets of `make bench`, they need a quarter of
/// the CPU time for single look-ups, and half of it for `QueryRegion` and HTTP. TiDB has the role `operate`, and monitoring
/// sends a few requests per second.
pub const READ_REQUESTS_PER_CPU_MAX: usize = 20_000;
/// A request over HTTP counts as several requests of such a client, because it needs more CPU time than a call of gRPC.
pub const READ_REQUESTS_PER_HTTP: usize = 4;
/// Most requests and streams at the same time of all clients that may only read, without streams of timestamps. This is four
/// per connection. Each needs some KB.
pub static READ_REQUESTS: Budget = Budget::of_readers("read-requests", 48 * CALLS_MAX as usize);
/// How long a request waits for these rates before it is refused.
pub const TURN_WITHIN: Duration = Duration::from_secs(5);
/// Most bytes per second that one client address gets at normal priority on connections that only read. These are about 4,000
/// Regions or 500 small answers, which need a few percent of one CPU.
pub const NORMAL_READ_BYTES_PER_SECOND_MAX: usize = 1 << 20;
/// The same for the answers to reads on one connection that also carries timestamps or changes. It is higher,
/// because these get the low priority, too.
pub const NORMAL_MIXED_BYTES_PER_SECOND_MAX: usize = 4 << 20;
/// Each write to a connection counts for these rates like further bytes, because a small answer costs more than its bytes.
pub const WRITE_COUNTS_AS_BYTES: usize = 2 << 10;
/// Most new connections per second that are opened at normal priority. With TLS, they need a few percent of one CPU.
pub const NORMAL_CONNECTIONS_PER_SECOND_MAX: usize = 100;
/// Keys and IDs of a message of `QueryRegion` that count as one request.
pub const QUERIES_PER_REQUEST: usize = 16;
/// Most connections of other members per peer URL: 16 for each of nine. A member holds one or two, and uses more for
/// handshakes and snapshots. Further connections wait in the kernel's backlog.
pub const MEMBER_CONNECTIONS_MAX: usize = 144;
/// Most connections per peer URL whose other side has not shown yet that it is a member. A member needs milliseconds
/// for that.
pub const OPENING_CONNECTIONS_MAX: usize = 64;
/// Longest time until a client has shown which protocol it uses, and until the header of a request in HTTP/1 is
/// complete.
pub const HEADER_WITHIN: Duration = Duration::from_secs(30);
/// Longest time for a body or a message to arrive. The largest message needs about 550 KiB per second.
pub const RECEIVED_WITHIN: Duration = Duration::from_secs(30);
/// Time in which a client must take [`READ_BYTES_MIN`] bytes of what waits for it, or the next part of an answer of
/// gRPC. A stalled network can recover in this time.
pub const READ_WITHIN: Duration = Duration::from_secs(60);
/// This is about 1 KiB/s, slower than any line.
pub const READ_BYTES_MIN: usize = 64 << 10;

/// Most concurrent calls per connection. A client has a few streams, and one call per request in flight. Further calls
/// wait in the client. Limits for all clients together are several times as high, so that one connection cannot use
/// them up.
pub const CALLS_MAX: u32 = 1_024;
/// Flow-control window of a stream in HTTP/2. It is large enough that a burst of Region heartbeats or timestamps never
/// waits for an update.
pub const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// The same for all streams of a connection together.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Most calls and streams that are forwarded at the same time. Further callers can ask the leader directly.
pub static FORWARDED_CALLS: Budget = Budget::of_places("forwarded-calls", 4 * CALLS_MAX as usize);
/// Bytes of a forwarded call that the client may leave unread. The window for all calls of a client has room for each of
/// them, so that an unread call does not block the others.
pub const FORWARD_WINDOW_BYTES: u32 = 64 << 10;
/// Most open watches. A cluster with a thousand stores and as many TiDB servers has about 22,000. Each store watches
/// resource groups and log backups. Each TiDB server watches resource groups, schema versions, owners and notifications.
/// A watch without events needs a few KB.
pub static WATCHES: Budget = Budget::of_places("watches", 48 * CALLS_MAX as usize);
/// Most watches from one client address, so that one client cannot use them up.
pub const WATCHES_PER_ADDRESS_MAX: usize = 36 * CALLS_MAX as usize;
/// Most watches on one stream of etcd's API, so that one connection cannot use them up.
pub const WATCHES_PER_CALL_MAX: usize = 12 * CALLS_MAX as usize;

/// Largest body of a request, in bytes, unless it is a list of rules.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Bytes of bodies that are being received.
pub static BODIES: Budget = Budget::of_bytes("bodies", 64 * BODY_BYTES_MAX);
/// Largest body with placement rules, label rules, affinity groups or key ranges to check. TiDB sends all tables and partitions
/// that a statement affects in one request, with about 1 KiB for each.
pub const RULES_BODY_BYTES_MAX: usize = 256 << 20;
/// Bytes of such bodies that are being received or handled.
pub static RULES_BODIES: Budget = Budget::of_bytes("rule-bodies", 2 * RULES_BODY_BYTES_MAX);
/// Largest store heartbeat during an unsafe recovery, in bytes, because the store lists all its replicas in it. As in tikv/pd,
/// this is enough for about 300,000 of them.
pub const REPORT_BYTES_MAX: usize = 150 << 20;
/// Largest other message of gRPC, in bytes. The largest real ones have a few MiB, with 65,536 ranges for `BatchScanRegions`.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Smaller messages do not count while they arrive. The HTTP/2 window of the connection already limits their total size.
pub const LARGE_MESSAGE_BYTES: usize = 16 << 10;
/// Most bytes of incomplete messages per connection. Two messages of the largest size fit.
pub const INCOMPLETE_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;
/// The same for all connections. This is enough for eight connections, so that one cannot use it up.
pub static INCOMPLETE_MESSAGES: Budget = Budget::of_bytes("incomplete-messages", 8 * INCOMPLETE_BYTES_MAX);

/// Size in bytes that an answer of keys is assumed to have until it has been read.
pub const ANSWER_BYTES_MAX: usize = 2 << 20;
/// Answers and parts of answers up to this size do not count. The connection copies them into its buffer.
pub const UNCOUNTED_ANSWER_BYTES: usize = 4 << 10;
/// Answers up to this size fit into a socket buffer. They have separate memory, so that they do not wait behind large
/// ones. Settings that clients watch are an example.
pub const SMALL_ANSWER_BYTES: usize = 64 << 10;
/// Most bytes of unread answers of gRPC per connection. A client has only a few calls with large answers.
pub const UNREAD_BYTES_MAX: usize = 8 * ANSWER_BYTES_MAX;
/// Bytes of unread large answers. While an answer is encoded, it is in memory twice.
pub static LARGE_ANSWERS: Budget = Budget::of_bytes("large-answers", 32 * ANSWER_BYTES_MAX);
/// Bytes of unread small answers. This is enough for four connections, so that one cannot use it up.
pub static SMALL_ANSWERS: Budget = Budget::of_bytes("small-answers", 4 * UNREAD_BYTES_MAX);
/// How long an answer waits for memory before it is refused. A client that reads at all has freed some by then.
pub const MEMORY_WITHIN: Duration = Duration::from_secs(10);
/// Most bytes of an answer that a stream buffers before its client reads them. The rest waits where it is counted.
pub const SENT_AHEAD_BYTES: usize = 16 << 10;

/// Most long answers over HTTP at the same time. Tools and dashboards ask for fewer. A streamed list uses up to 512 KiB in
/// its connection. The largest answer that is built as a whole, with 10,240 Regions, uses some MiB.
const LONG_ANSWERS_MAX: usize = 64;
pub static V1_ANSWERS: Budget = Budget::of_places("v1-answers", LONG_ANSWERS_MAX);
pub static V2_ANSWERS: Budget = Budget::of_places("v2-answers", LONG_ANSWERS_MAX);
pub static PAGE_ANSWERS: Budget = Budget::of_places("page-answers", LONG_ANSWERS_MAX);
/// Requests for the files, lists and streams of the web page that are handled at the same time. They share one thread.
pub static PAGE_REQUESTS: Budget = Budget::of_places("page-requests", 8);
/// The same for the other routes on that thread. They mostly wait for other tasks and members, and a request for the health
/// status must find a place while others wait.
pub static V2_REQUESTS: Budget = Budget::of_places("v2-requests", 64);

/// Most requests that wait for the planner. Each is small and answered in microseconds.
pub const PLANNER_REQUESTS_MAX: usize = 4_096;
/// Most batches of Region heartbeats that wait for the planner. With up to 1,024 heartbeats each, these are 262,144
/// heartbeats, less than a second of work. When the queue is full, each stream keeps only the newest heartbeat of each
/// Region.
pub const HEARTBEAT_BATCHES_MAX: usize = 256;
/// Most Regions whose newest heartbeat a stream keeps while the planner is busy. That is about 1 MiB per stream. Above
/// this limit the stream is not read, and further heartbeats wait in the store's own queue.
pub const HEARTBEATS_KEPT_MAX: usize = 4_096;
/// Threads that read for long answers. A thousand stores may ask at once, and timestamps need the CPUs too.
pub static LONG_READS: Budget = Budget::of_places("long-reads", 4);
/// Passes over many Regions that count or rank them. There are few, because the same threads give out timestamps.
/// Streamed lists go at the pace of their reader, and have a limit of their own.
pub static REGION_PASSES: Budget = Budget::of_places("region-passes", 4);
/// Questions to the planner. This is enough for a few people, and too few to delay heartbeats.
pub static QUESTIONS: Budget = Budget::of_places("questions", 8);
/// Forecasts. Each needs as much memory as all Regions, and a CPU for up to 10 s.
pub static FORECASTS: Budget = Budget::of_places("forecasts", 1);
/// Snapshots of the state that are sent over etcd's API. Each reads the whole state.
pub static SNAPSHOTS: Budget = Budget::of_places("snapshots", 1);
/// Calls that search the log, or that read about the machine. People ask for both. Each blocks a thread until the disk
/// answers, and a search can use the time of one CPU, which timestamps need, too.
pub static DIAGNOSTICS: Budget = Budget::of_places("diagnostics", 8);
/// Passwords that are hashed. Each needs 19 MiB and the time of one CPU, which timestamps need, too.
pub static PASSWORDS: Budget = Budget::of_places("passwords", 1);
/// Most passwords from one client address that are hashed or wait for it, so that a client without an account cannot delay
/// the logins of all others. Right passwords are remembered, so most logins need no hash.
pub const PASSWORDS_PER_ADDRESS_MAX: usize = 4;
/// Most reads of the state for display at the same time. Each blocks a thread until the disk answers. Pages that poll
/// every second must not use up all threads while the disk hangs.
pub const DISPLAY_READS_MAX: usize = 16;
/// Bytes of transactions of clients that are not applied yet.
pub static TRANSACTIONS: Budget = Budget::of_bytes("transactions", 64 << 20);

/// Most bytes of keys and values that a read keeps in memory to sort them.
pub const SORTED_BYTES_MAX: usize = 8 << 20;
/// Most bytes of a revision's events on a watch with previous values. A revision can delete any number of keys, whose values
/// a client would get in one message. A larger answer would not count with its full size.
pub const REVISION_BYTES_MAX: usize = UNREAD_BYTES_MAX / 2;
/// Most bytes of bucket reports in memory. At this limit, buckets of Regions that no longer exist are dropped. If that is
/// not enough, new ones are refused. A client that asks for such a Region gets it without buckets, as if its leader had
/// not reported any.
pub const BUCKETS_BYTES_MAX: usize = 256 << 20;
/// Largest answer with changed Regions that a follower reads, in bytes. It has room for thousands of Regions whose keys
/// have several KB each. Usual answers have less than 1 MB.
pub const REGION_CHANGES_BYTES_MAX: usize = 256 << 20;

/// What is limited, the limit of one connection, the limit in total, and what happens beyond it.
pub struct Limit(pub &'static str, pub Amount, pub Amount, pub &'static str);

#[derive(Clone, Copy)]
pub enum Amount {
    /// There is no limit of its own.
    Any,
    Bytes(usize),
    Count(usize),
    Time(Duration),
    PerCpu(usize),
    /// Fewest bytes in a time.
    Rate(usize, Duration),
    Total(&'static Budget),
}

#[rustfmt::skip]
pub static TABLE: &[Limit] = &[
    Limit("connections to a member", Any, Total(&CONNECTIONS), "They wait until one ends. With the role `read`: 429, `RESOURCE_EXHAUSTED`, and closed."),
    Limit("connections from one client address", Any, Count(CONNECTIONS_PER_ADDRESS_MAX), "closed"),
    Limit("requests per second from one client address", Any, Count(REQUESTS_PER_SECOND_MAX), "They wait."),
    Limit("requests per second of all clients with the role `read`", Any, PerCpu(READ_REQUESTS_PER_CPU_MAX), "They wait."),
    Limit("time that a request waits for these rates", Time(TURN_WITHIN), Any, "429, `RESOURCE_EXHAUSTED`"),
    Limit("answers to one client address on connections that only read", Any, Rate(NORMAL_READ_BYTES_PER_SECOND_MAX, Duration::from_secs(1)), "These connections get a [low priority](#priority-of-timestamps)."),
    Limit("answers to reads on a connection that also carries timestamps or changes", Rate(NORMAL_MIXED_BYTES_PER_SECOND_MAX, Duration::from_secs(1)), Any, "It gets a [low priority](#priority-of-timestamps)."),
    Limit("new connections per second", Any, Count(NORMAL_CONNECTIONS_PER_SECOND_MAX), "They are opened at a [low priority](#priority-of-timestamps)."),
    Limit("requests and streams of all clients with the role `read` at a time", Any, Total(&READ_REQUESTS), "429, `RESOURCE_EXHAUSTED`"),
    Limit("connections of other members per peer URL", Any, Count(MEMBER_CONNECTIONS_MAX), "They wait until one ends."),
    Limit("connections per peer URL that have not identified themselves yet", Any, Count(OPENING_CONNECTIONS_MAX), "The oldest one is closed."),
    Limit("time until the first request, and for the header of each in HTTP/1", Time(HEADER_WITHIN), Any, "closed"),
    Limit("time until a body or message is complete", Time(RECEIVED_WITHIN), Any, "408, `DEADLINE_EXCEEDED`"),
    Limit("speed at which a client must read", Rate(READ_BYTES_MIN, READ_WITHIN), Any, "closed"),
    Limit("time until a client takes the next part of an answer of gRPC", Time(READ_WITHIN), Any, "The call ends."),
    Limit("body of an HTTP request", Bytes(BODY_BYTES_MAX), Total(&BODIES), "413; in total 429"),
    Limit("body with [rules or key ranges](#large-changes-of-rules)", Bytes(RULES_BODY_BYTES_MAX), Total(&RULES_BODIES), "413; in total 429"),
    Limit("message of gRPC", Bytes(MESSAGE_BYTES_MAX), Any, "refused"),
    Limit("`StoreHeartbeat` during an unsafe recovery", Bytes(REPORT_BYTES_MAX), Any, "refused"),
    Limit("size from which an incomplete message counts", Bytes(LARGE_MESSAGE_BYTES), Any, "It counts with its full size."),
    Limit("incomplete messages", Bytes(INCOMPLETE_BYTES_MAX), Total(&INCOMPLETE_MESSAGES), "`RESOURCE_EXHAUSTED`"),
    Limit("received data of gRPC that waits", Bytes(CONNECTION_WINDOW_BYTES as usize), Any, "The client waits."),
    Limit("gRPC calls at a time", Count(CALLS_MAX as usize), Any, "They wait in the client."),
    Limit("calls that a follower forwards at a time", Any, Total(&FORWARDED_CALLS), "`RESOURCE_EXHAUSTED`: ask the leader"),
    Limit("watches", Any, Total(&WATCHES), "`RESOURCE_EXHAUSTED`"),
    Limit("watches from one client address", Any, Count(WATCHES_PER_ADDRESS_MAX), "`RESOURCE_EXHAUSTED`"),
    Limit("watches on one stream of etcd's API", Count(WATCHES_PER_CALL_MAX), Any, "cancelled with a reason"),
    Limit("size up to which an answer does not count", Bytes(UNCOUNTED_ANSWER_BYTES), Any, "It counts."),
    Limit("size up to which an answer is small", Bytes(SMALL_ANSWER_BYTES), Any, "It is large."),
    Limit("unread large answers of gRPC", Bytes(UNREAD_BYTES_MAX), Total(&LARGE_ANSWERS), "The next one waits."),
    Limit("unread small answers of gRPC", Bytes(UNREAD_BYTES_MAX), Total(&SMALL_ANSWERS), "The next one waits."),
    Limit("time that an answer waits for memory", Time(MEMORY_WITHIN), Any, "`RESOURCE_EXHAUSTED`"),
    Limit("large answers in progress under `/pd/api/v1`", Any, Total(&V1_ANSWERS), "503 with `Retry-After: 5`"),
    Limit("large answers in progress under `/pd/api/v2`", Any, Total(&V2_ANSWERS), "503 with `Retry-After: 5`"),
    Limit("large answers in progress of the web page", Any, Total(&PAGE_ANSWERS), "503 with `Retry-After: 5`"),
    Limit("requests for files, lists and streams of the web page at a time", Any, Total(&PAGE_REQUESTS), "They wait, at most for the [time of a request](#http)."),
    Limit("other requests under `/pd/api/v2` and `/dashboard` at a time", Any, Total(&V2_REQUESTS), "They wait, at most for the [time of a request](#http)."),
    Limit("requests that wait for the planner", Any, Count(PLANNER_REQUESTS_MAX), "Callers wait."),
    Limit("batches of Region heartbeats that wait for the planner", Any, Count(HEARTBEAT_BATCHES_MAX), "The streams wait."),
    Limit("Regions whose heartbeats wait for the planner", Count(HEARTBEATS_KEPT_MAX), Any, "The store waits."),
    Limit("reads of long ranges of keys, or of the history of hot Regions, at a time", Any, Total(&LONG_READS), "They wait."),
    Limit("passes over many Regions at a time", Any, Total(&REGION_PASSES), "They wait."),
    Limit("requests for `why`, `loss` and `map` at a time", Any, Total(&QUESTIONS), "`BUSY`: try again"),
    Limit("forecasts at a time", Any, Total(&FORECASTS), "`BUSY`: try again"),
    Limit("snapshots over etcd's API at a time", Any, Total(&SNAPSHOTS), "`RESOURCE_EXHAUSTED`: try again"),
    Limit("searches of the log, and reads of machine data, at a time", Any, Total(&DIAGNOSTICS), "`RESOURCE_EXHAUSTED`: try again"),
    Limit("passwords that are hashed at a time", Any, Total(&PASSWORDS), "They wait."),
    Limit("passwords from one client address that wait for this", Any, Count(PASSWORDS_PER_ADDRESS_MAX), "They wait longer than those of other addresses."),
    Limit("reads of the state for the web page, metrics and health at a time", Any, Count(DISPLAY_READS_MAX), "The value is missing."),
    Limit("transactions of etcd's API and MetaStorage that are not applied yet", Any, Total(&TRANSACTIONS), "They wait."),
    Limit("keys and values that a read sorts", Bytes(SORTED_BYTES_MAX), Any, "`RESOURCE_EXHAUSTED`"),
    Limit("events of one revision on a watch with previous values", Bytes(REVISION_BYTES_MAX), Any, "`compacted`: read the keys again"),
    Limit("bucket reports of Regions", Any, Bytes(BUCKETS_BYTES_MAX), "New reports are not kept. Clients get the Region without buckets."),
    Limit("changed Regions that a follower reads at a time", Bytes(REGION_CHANGES_BYTES_MAX), Any, "The follower asks again."),
];

/// The budgets in the table.
pub fn budgets() -> impl Iterator<Item = &'static Budget> {
    TABLE.iter().filter_map(|Limit(_, _, in_total, _)| match in_total {
        Total(budget) => Some(*budget),
        Any | Bytes(_) | Count(_) | PerCpu(_) | Time(_) | Rate(..) => None,
    })
}
