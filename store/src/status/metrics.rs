//! Metrics of one store. Each request builds them anew from the counters of the store's parts.

use std::sync::atomic::Ordering;

use axum::extract::State;
use prometheus::{
    Registry, TextEncoder, register_int_counter_with_registry, register_int_gauge_with_registry,
};

use super::Pages;
use crate::StoreCore;

/// The message for `expect`. Registration cannot fail, because all names are constants.
const NAMED: &str = "each metric has a valid name and is registered once";

pub async fn page(State(pages): State<Pages>) -> String {
    text(&pages.core)
}

pub fn text(core: &StoreCore) -> String {
    let registry = Registry::new();
    let count = |name: &str, help: &str, value: u64| {
        register_int_counter_with_registry!(name, help, registry).expect(NAMED).inc_by(value);
    };
    let gauge = |name: &str, help: &str, value: u64| {
        register_int_gauge_with_registry!(name, help, registry).expect(NAMED).set(value as i64);
    };
    let mut led = 0;
    let peers = core.regions.all();
    if let Some(handle) = core.handle() {
        led = peers.iter().filter(|peer| peer.leads(handle)).count();
        let c = handle.counters();
        let counters = [
            ("store_raft_log_syncs_total", "Syncs of the Raft log.", &c.log_syncs),
            ("store_raft_log_sync_nanoseconds_total", "Nanoseconds spent in them.", &c.log_sync_ns),
            ("store_raft_entries_appended_total", "Entries appended to the Raft log.", &c.entries_appended),
            ("store_snapshots_received_total", "Snapshots received and installed.", &c.snapshots_received),
            ("store_snapshots_made_total", "Snapshots made for others.", &c.snapshots_made),
            (
                "store_raft_messages_dropped_total",
                "Messages dropped because a queue was full.",
                &c.messages_dropped,
            ),
        ];
        for (name, help, value) in counters {
            count(name, help, value.load(Ordering::Relaxed));
        }
    }
    gauge("store_id", "The store's id.", core.id.0);
    gauge("store_regions", "Peers here.", peers.len() as u64);
    gauge("store_leaders", "Peers here that lead.", led as u64);
    // TiKV has the same name for it, and `pd-ctl recover` reads it from both.
    gauge(
        "tikv_concurrency_manager_max_ts",
        "The highest timestamp of PD that a client has sent.",
        core.newest_timestamp(),
    );
    let disk = core.engine.bytes_on_disk().unwrap_or(0);
    gauge("store_engine_bytes", "Bytes that the engine's files take.", disk);
    TextEncoder.encode_to_string(&registry.gather()).expect("each metric has a name and a value")
}
