//! Metrics of each store for Grafana dashboards: the store's own reports, the planner's counts, and its
//! heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use pd_cluster::metrics::{Families, Metrics, StoreCounts};
use pd_cluster::{Cluster, KnownStore, Scores, StoreHeartbeat, StoreTable, records};
use proto::metapb::NodeState;
use raft_core::Durations;
use scheduler::StoreSummary;

use super::census::Counts;
use super::planned::PlannerMetrics;
use crate::store::progress::{self, ProgressView};

/// A value of the label `type`, and its number.
type TypedNumber = (&'static str, f64);

/// Writes the stores that are not removed.
pub fn write(
    out: &mut Families,
    cluster: &Cluster,
    planned: &BTreeMap<u64, KnownStore>,
    census: Option<&Counts>,
) {
    let stores = cluster.stores();
    let present = || {
        let present = stores.table.values().filter(|record| record.meta.node_state() != NodeState::Removed);
        present.filter_map(|record| Some((record, planned.get(&record.meta.id)?)))
    };
    let help = "Numbers of a store: sizes of Regions in MiB, space and rates in bytes.";
    let mut family = out.gauges("pd_scheduler_store_status", help);
    for (record, known) in present() {
        let id = record.meta.id.to_string();
        let stats = record.stats.clone().unwrap_or_default();
        let witnesses = census.map(|census| census.witnesses.get(&record.meta.id).copied().unwrap_or(0));
        let witnesses = witnesses.map(|count| ("witness_count", count as f64));
        for (kind, value) in
            counted(&stats, &known.summary).into_iter().chain(reported(&stats)).chain(witnesses)
        {
            family.put(&[("address", &record.meta.address), ("store", &id), ("type", kind)], value);
        }
    }
    let help =
        "Seconds until a store's disk is full, for the stores that grow steadily apart from moved replicas.";
    let mut family = out.gauges("pd_store_full_in_seconds", help);
    for (record, seconds) in present().filter_map(|(record, _)| Some((record, cluster.full_in_s(record)?))) {
        family.put(&[("store", &record.meta.id.to_string())], seconds as f64);
    }
    let help = "How often an operator had to wait for a store limit, since this member became leader.";
    let mut family = out.counters("pd_store_limit_refusals_total", help);
    for (record, known) in present() {
        for limit in &known.limits {
            let store = record.meta.id.to_string();
            family.put(&[("store", &store), ("type", limit.kind.name())], limit.refused as f64);
        }
    }
}

/// Writes the progress of the stores that are being drained or filled.
pub fn write_progress(out: &mut Families, table: &StoreTable, planned: &PlannerMetrics) {
    let views = progress::views(&planned.progress, planned.stores.values().map(|known| &known.summary));
    let mut gauges = |name: &str, help: &str, value: fn(&ProgressView) -> f64| {
        let mut family = out.gauges(name, help);
        for view in &views {
            let Some(store) = view.store_id.and_then(|id| table.get(&id)).map(|record| &record.meta) else {
                continue;
            };
            family.put(
                &[("address", &store.address), ("store", &store.id.to_string()), ("action", &view.action)],
                value(view),
            );
        }
    };
    gauges("pd_cluster_progress", "Part of a store's drain or filling that is done.", |view| view.progress);
    gauges("pd_cluster_speed", "Speed of a store's drain or filling, in MiB/s.", |view| view.current_speed);
    gauges("pd_cluster_eta", "Seconds that a store's drain or filling still needs.", |view| {
        view.left_seconds
    });
}

/// The counts of a store, with the values of its labels.
struct CountedStore<'a> {
    id: String,
    address: &'a str,
    counts: Arc<StoreCounts>,
}

/// Writes what this process has counted for each store of the table.
pub fn write_counts(out: &mut Families, metrics: &Metrics, table: &StoreTable) {
    let stores: Vec<_> = table
        .iter()
        .map(|(id, record)| CountedStore {
            id: id.to_string(),
            address: record.meta.address.as_str(),
            counts: metrics.stores.of(*id),
        })
        .collect();
    write_counters(out, &stores);
    write_histograms(out, &stores);

    let help = "Seconds that a store heartbeat covers.";
    out.histogram("pd_scheduler_store_heartbeat_interval_hist", help, &metrics.store_intervals.tally(), 1.0);
}

fn write_counters(out: &mut Families, stores: &[CountedStore<'_>]) {
    type Statuses<'a> = &'a [(&'a str, fn(&StoreCounts) -> &AtomicU64)];
    let mut counters = |name: &str, help: &str, kind: &str, statuses: Statuses<'_>| {
        let mut family = out.counters(name, help);
        for CountedStore { id: store, address, counts } in stores {
            for (status, count) in statuses {
                let labels = [("address", *address), ("store", store), ("type", kind), ("status", status)];
                family.put(&labels, count(counts).load(Relaxed) as f64);
            }
        }
    };

    counters(
        "pd_scheduler_region_heartbeat",
        "Region heartbeats that the planner accepted (ok) or rejected (err), and opened streams (bind).",
        "report",
        &[("ok", |c| &c.heartbeats_taken), ("err", |c| &c.heartbeats_refused), ("bind", |c| &c.binds)],
    );
    counters(
        "pd_hbstream_region_message",
        "Commands that were sent to stores (ok), or dropped because the stream was full or missing (err).",
        "push",
        &[("ok", |c| &c.commands_sent), ("err", |c| &c.commands_dropped)],
    );
    counters(
        "pd_server_bucket_report",
        "Reports of Region buckets.",
        "report",
        &[("ok", |c| &c.buckets_taken), ("err", |c| &c.buckets_refused)],
    );
}

fn write_histograms(out: &mut Families, stores: &[CountedStore<'_>]) {
    let mut times = |name: &str, help: &str, took: fn(&StoreCounts) -> &Durations| {
        let mut family = out.histograms(name, help);
        for CountedStore { id: store, address, counts } in stores {
            family.tally(&[("address", address), ("store", store)], &took(counts).tally(), 1e-9);
        }
    };

    times(
        "pd_scheduler_handle_region_heartbeat_duration_seconds",
        "Time that the planner needs for a Region heartbeat, as the mean of a batch.",
        |counts| &counts.region_heartbeats_took,
    );
    times(
        "pd_scheduler_region_heartbeat_latency_seconds",
        "Age of a Region heartbeat on arrival, in whole seconds. It includes the offset of the store's clock.",
        |counts| &counts.region_heartbeat_ages,
    );
    times(
        "pd_scheduler_handle_store_heartbeat_duration_seconds",
        "Time that the owner thread needs for a store heartbeat.",
        |counts| &counts.store_heartbeats_took,
    );

    let help = "Time that a report of Region buckets covers.";
    let mut family = out.histograms("pd_server_bucket_report_interval_seconds", help);
    for CountedStore { id: store, address, counts } in stores {
        let intervals = counts.bucket_intervals.tally();
        // Most clusters have no buckets.
        if intervals.count > 0 {
            family.tally(&[("address", address), ("store", store)], &intervals, 1.0);
        }
    }
}

fn counted(stats: &StoreHeartbeat, summary: &StoreSummary) -> Vec<TypedNumber> {
    let mib = |bytes: u64| bytes.div_ceil(1 << 20) as f64;
    let scores = Scores::of(stats, Some(summary));
    vec![
        ("region_count", summary.region_count as f64),
        ("region_size", mib(summary.region_size_bytes)),
        ("region_score", scores.region),
        ("region_weight", summary.region_weight.as_f64()),
        ("leader_count", summary.leader_count as f64),
        ("leader_size", mib(summary.leader_size_bytes)),
        ("leader_score", scores.leader),
        ("leader_weight", summary.leader_weight.as_f64()),
        ("learner_count", summary.learner_count as f64),
        ("pending_peer_count", summary.pending_count as f64),
    ]
}

/// Numbers from the store's last heartbeat.
fn reported(stats: &StoreHeartbeat) -> Vec<TypedNumber> {
    let seconds = stats.interval.as_ref().map_or(0, |i| i.end_timestamp.saturating_sub(i.start_timestamp));
    let rate = |count: u64| if seconds == 0 { 0.0 } else { count as f64 / seconds as f64 };
    let queries = records::queries(stats.query_stats.as_ref());
    let cpu = records::sum(stats.cpu_usages.iter().map(|thread| thread.value));
    vec![
        ("store_capacity", stats.capacity as f64),
        ("store_available", stats.available as f64),
        ("store_used", stats.used_size as f64),
        ("store_write_rate_bytes", rate(stats.bytes_written)),
        ("store_write_rate_keys", rate(stats.keys_written)),
        ("store_read_rate_bytes", rate(stats.bytes_read)),
        ("store_read_rate_keys", rate(stats.keys_read)),
        ("store_write_query_rate", rate(queries.written)),
        ("store_read_query_rate", rate(queries.read)),
        ("store_cpu_usage", cpu as f64),
        ("store_read_cpu_usage", records::read_cpu_percent(stats) as f64),
        ("store_slow_score", stats.slow_score as f64),
    ]
}
