//! The table of limits in `docs/limits.md`, which `make generate` writes.

use std::fmt;
use std::time::Duration;

use self::Amount::{Any, Bytes, Count, PerCpu, Rate, Time, Total};
use super::*;

/// The end of the table's header, by which the table is found.
const HEADER_END: &str = "| `queue` |\n|---|---|---|---|---|---|\n";

#[derive(Clone, Copy)]
enum Amount<'a> {
    Any,
    Bytes(usize),
    Count(usize),
    Time(Duration),
    PerCpu(usize),
    Rate(usize, Duration),
    Total(&'a Budget),
}

/// What is limited, the limit per connection, the limit in total, and what happens beyond it.
#[rustfmt::skip]
fn rows(limits: &Limits) -> Vec<(&str, Amount<'_>, Amount<'_>, &str)> {
    let exhausted = "`RESOURCE_EXHAUSTED`";
    let too_many = "429, `RESOURCE_EXHAUSTED`";
    let retry = "503 with `Retry-After: 5`";

    vec![
        ("client connections", Any, Total(&limits.connections), "wait; role `read`: 429, `RESOURCE_EXHAUSTED`, closed"),
        ("connections per client address", Any, Count(CONNECTIONS_PER_ADDRESS_MAX), "closed"),
        ("requests per second per client address", Any, Count(REQUESTS_PER_SECOND_MAX), "wait"),
        ("requests per second with the role `read`", Any, PerCpu(READ_REQUESTS_PER_CPU_MAX), "wait"),
        ("wait for these rate limits", Time(RATE_WAIT_MAX), Any, too_many),
        ("concurrent requests with the role `read`", Any, Total(&limits.read_requests), too_many),
        ("member connections per peer URL", Any, Count(MEMBER_CONNECTIONS_MAX), "wait"),
        ("unidentified connections per peer URL", Any, Count(OPENING_CONNECTIONS_MAX), "the oldest is closed"),

        ("timeout for the first request and each HTTP/1 header", Time(HEADER_WITHIN), Any, "closed"),
        ("receive timeout for a body or message", Time(RECEIVED_WITHIN), Any, "408, `DEADLINE_EXCEEDED`"),
        ("minimum read rate of a client", Rate(READ_BYTES_MIN, READ_WITHIN), Any, "closed"),
        ("gRPC send timeout", Time(READ_WITHIN), Any, "the call is cancelled"),

        ("HTTP request body", Bytes(BODY_BYTES_MAX), Total(&limits.bodies), "413; in total 429"),
        ("body with rules or key ranges", Bytes(RULES_BODY_BYTES_MAX), Total(&limits.rule_bodies), "413; in total 429"),
        ("length of a CPU profile", Time(PROFILE_MAX), Any, "400"),

        ("gRPC message", Bytes(MESSAGE_BYTES_MAX), Any, "rejected"),
        ("`BatchScanRegions`; `StoreHeartbeat` during unsafe recovery", Bytes(LIST_MESSAGE_BYTES_MAX), Any, "rejected"),
        ("incomplete messages", Bytes(INCOMPLETE_BYTES_MAX), Total(&limits.incomplete_messages), exhausted),
        ("concurrent gRPC calls", Count(CALLS_MAX as usize), Any, "wait in the client"),
        ("calls being forwarded to the leader", Any, Total(&limits.forwarded_calls), exhausted),

        ("watches", Any, Total(&limits.watches), exhausted),
        ("watches per client address", Any, Count(WATCHES_PER_ADDRESS_MAX), exhausted),
        ("watches per etcd stream", Count(WATCHES_PER_CALL_MAX), Any, "cancelled with a reason"),

        ("unread gRPC responses over 64 KiB", Bytes(UNREAD_BYTES_MAX), Total(&limits.large_responses), "wait"),
        ("smaller unread gRPC responses", Bytes(UNREAD_BYTES_MAX), Total(&limits.small_responses), "wait"),
        ("scans of over 100,000 Regions, dumps of over 10,000 rules", Any, Total(&limits.huge_responses), "wait; a dump gets 503"),
        ("responses with hot Region history", Any, Total(&limits.history_responses), "wait"),
        ("wait for response memory", Time(MEMORY_WITHIN), Any, exhausted),
        ("large responses under `/pd/api/v1`", Any, Total(&limits.v1_responses), retry),
        ("large responses under `/pd/api/v2`", Any, Total(&limits.v2_responses), retry),
        ("large responses of the web page", Any, Total(&limits.page_responses), retry),

        ("requests for the web page's files, lists and streams", Any, Total(&limits.page_requests), "wait until they time out"),
        ("other requests under `/pd/api/v2` and `/dashboard`", Any, Total(&limits.v2_requests), "wait until they time out"),
        ("duration of a read under `/pd/api/v2`, except forecasts, `ok-to-stop`, `rules` and `tables`", Any, Time(QUICK_REQUEST_MAX), "`BUSY`"),
        ("duration of a write under `/pd/api/v2`", Any, Time(SLOW_REQUEST_MAX), "`BUSY`"),

        ("reads of long key ranges", Any, Total(&limits.long_reads), "wait"),
        ("passes over many Regions or rules", Any, Total(&limits.region_passes), "wait"),
        ("requests for `why`, `loss` and `map`", Any, Total(&limits.questions), "`BUSY`"),
        ("forecasts", Any, Total(&limits.forecasts), "`BUSY`"),
        ("planning time of a forecast", Any, Time(FORECAST_PLANNING_MAX), "it shows the first moves"),
        ("etcd snapshots", Any, Total(&limits.snapshots), exhausted),
        ("log searches and reads of system information", Any, Total(&limits.diagnostics), exhausted),

        ("passwords being hashed", Any, Total(&limits.passwords), "wait"),
        ("queued passwords per client address", Any, Count(PASSWORDS_PER_ADDRESS_MAX), "wait behind other addresses"),

        ("state reads for the web page, metrics and health", Any, Count(DISPLAY_READS_MAX), "the value is omitted"),
        ("unapplied etcd and MetaStorage transactions", Any, Total(&limits.transactions), "wait"),
        ("keys and values in a sorted read", Bytes(SORTED_BYTES_MAX), Any, exhausted),
        ("one revision on a watch with previous values", Bytes(REVISION_BYTES_MAX), Any, "`compacted`: read the keys again"),
        ("bucket reports", Any, Bytes(BUCKETS_BYTES_MAX), "new reports are ignored"),
    ]
}

#[test]
fn generated_table_of_limits_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/limits.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (before, rest) = page.split_once(HEADER_END).unwrap();
    let after = rest.find("\n\n").map_or("", |end| &rest[end + 1..]);
    let limits = Limits::new();
    let row = |(what, per_connection, in_total, beyond)| {
        let (share, queue) = match in_total {
            Total(budget) => {
                (budget.share().map_or(Any, |share| amount(budget, share.max)), format!("`{}`", budget.queue))
            }
            _ => (Any, "-".to_owned()),
        };
        format!("| {what} | {per_connection} | {in_total} | {share} | {beyond} | {queue} |\n")
    };
    let table: String = rows(&limits).into_iter().map(row).collect();
    assert!(limits.budgets().all(|budget| table.contains(&format!("`{}` |", budget.queue))));
    let made = format!("{before}{HEADER_END}{table}{after}");
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(path, &made).unwrap();
    }
    let differs = made.lines().zip(page.lines()).find(|(made, written)| made != written);
    assert!(made == page, "docs/limits.md is outdated, run `make generate`: {differs:?}");
}

fn amount(budget: &Budget, number: usize) -> Amount<'static> {
    if budget.counts_bytes { Bytes(number) } else { Count(number) }
}

impl fmt::Display for Amount<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Any => write!(f, "-"),
            Bytes(bytes) if *bytes >= 1 << 20 => write!(f, "{} MiB", bytes >> 20),
            Bytes(bytes) => write!(f, "{} KiB", bytes >> 10),
            Count(count) if *count >= 1_000_000 => {
                write!(f, "{},{:03},{:03}", count / 1_000_000, count / 1_000 % 1_000, count % 1_000)
            }
            Count(count) if *count >= 1_000 => write!(f, "{},{:03}", count / 1_000, count % 1_000),
            Count(count) => write!(f, "{count}"),
            PerCpu(count) => write!(f, "{} per CPU", Count(*count)),
            Time(time) => write!(f, "{} s", time.as_secs()),
            Rate(bytes, time) => write!(f, "{} per {}", Bytes(*bytes), Time(*time)),
            Total(budget) => amount(budget, budget.max()).fmt(f),
        }
    }
}
