//! HTTP pages on a store's status address, for people, Prometheus and tests. PD reads `/config`.
//!
//! | path | response |
//! |---|---|
//! | `/ready` | 200 once the store has caught up since its start, else 503: see `readiness.rs` |
//! | `/status` | version, ids, addresses, counts |
//! | `/metrics` | Prometheus text |
//! | `/regions` | the peers here, with the status of their Raft groups |
//! | `/config` | the configuration, in the form that PD expects from TiKV |
//! | `/kv?key=HEX` | for debugging: a key in this store's engine; a local read that may be outdated |
//! | `/kv?start=HEX&end=HEX&limit=N` | for debugging: the keys in this store's engine, of all peers |
//!
//! `/kv` exists only with the flag `--status-data`. If the configuration gives roles, it needs the role
//! `read`. Clients that may not read it get `?` for the keys in `/regions`.

mod kv;
pub mod metrics;
mod regions;

use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router, middleware};
use http::StatusCode;
use serde_json::{Value, json};

use crate::readiness::Readiness;
use crate::roles::check_reader;
use crate::{STORE_VERSION, StoreCore};

#[derive(Clone)]
pub struct Pages {
    pub core: Arc<StoreCore>,
    pub readiness: Arc<Readiness>,
    pub address: String,
    pub data_dir: String,
}

pub fn router(pages: Pages) -> Router {
    let mut router = Router::new()
        .route("/ready", get(ready))
        .route("/status", get(status))
        .route("/metrics", get(metrics::page))
        .route("/regions", get(regions::page))
        .route("/config", get(config));
    if pages.core.tuning.shows_data {
        let for_readers = middleware::from_fn_with_state(Arc::clone(&pages.core.tuning.roles), check_reader);
        router = router.route("/kv", get(kv::page).layer(for_readers));
    }
    router.with_state(pages)
}

async fn ready(State(pages): State<Pages>) -> (StatusCode, Json<Value>) {
    let behind = pages.readiness.behind();
    let status = if behind == 0 { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(json!({ "ready": behind == 0, "regions_behind": behind })))
}

async fn status(State(pages): State<Pages>) -> Json<Value> {
    let core = &pages.core;
    Json(json!({
        "version": STORE_VERSION,
        "cluster_id": core.cluster_id,
        "store_id": core.id.0,
        "address": pages.address,
        "data_dir": pages.data_dir,
        "regions": core.regions.len(),
    }))
}

async fn config(State(pages): State<Pages>) -> Json<Value> {
    let tuning = &pages.core.tuning;
    let t = &tuning.thresholds;
    let time = |time: std::time::Duration| humantime::format_duration(time).to_string().replace(' ', "");
    Json(json!({
        "coprocessor": {
            "region-max-size": size(t.max_bytes),
            "region-split-size": size(t.split_bytes),
            "region-max-keys": t.max_keys,
            "region-split-keys": t.split_keys,
            "enable-region-bucket": tuning.bucket_bytes.is_some(),
        },
        "storage": { "engine": "raft-kv", "data-dir": pages.data_dir },
        "server": { "advertise-addr": pages.address },
        "raftstore": {
            "pd-heartbeat-tick-interval": time(tuning.region_heartbeat),
            "hibernate-regions": tuning.hibernate_regions,
            "pd-store-heartbeat-tick-interval": time(tuning.store_heartbeat),
            "max-peer-down-duration": time(tuning.max_peer_down),
            "peer-stale-state-check-interval": time(tuning.stale_peer),
            "raft-base-tick-interval": time(tuning.tick),
            "raft-heartbeat-ticks": tuning.heartbeat_ticks,
            "raft-election-timeout-ticks": tuning.election_ticks,
            "raft-log-gc-count-limit": tuning.log_keep,
        },
    }))
}

/// Formats a size in the largest unit without a fraction.
fn size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.iter().find(|(shift, _)| bytes != 0 && bytes.trailing_zeros() >= *shift) {
        Some((shift, unit)) => format!("{}{unit}", bytes >> shift),
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use bytes::Bytes;
    use tower::ServiceExt;

    use super::*;
    use crate::engine::{Batch, MapEngine};
    use crate::roles::{ClientCertificate, Roles};
    use crate::{StoreId, Tuning, keys};

    async fn get_page(core: &Arc<StoreCore>, path: &str) -> (StatusCode, String) {
        get_page_as("nobody", core, path).await
    }

    /// Asks as a client with this name in its certificate.
    async fn get_page_as(name: &str, core: &Arc<StoreCore>, path: &str) -> (StatusCode, String) {
        let readiness = Readiness::of(core);
        let (address, data_dir) = ("127.0.0.1:1".into(), "d".into());
        let pages = Pages { core: core.clone(), readiness, address, data_dir };
        let client = ClientCertificate(name.into());
        let request = Request::get(path).extension(client).body(Body::empty()).unwrap();
        let response = router(pages).oneshot(request).await.unwrap();
        let status = response.status();
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        (status, String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test]
    async fn the_pages_tell_what_lies_here() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
        let tuning = Tuning { shows_data: true, ..Tuning::default() };
        let core = StoreCore::new(7, StoreId(4), engine, tuning);
        let mut batch = Batch::default();
        batch.put(keys::data_key(b"a"), Bytes::from_static(b"1"));
        batch.put(keys::data_key(b"b"), Bytes::from_static(b"2"));
        core.engine.write(batch).unwrap();
        let of = |path: &'static str| get_page(&core, path);
        assert!(of("/kv?key=61").await.1.contains(r#""value":"31""#));
        assert!(of("/kv?key=63").await.1.contains(r#""found":false"#));
        let (_, list) = of("/kv?start=61&end=&limit=1").await;
        assert!(list.contains(r#""more":true"#) && list.contains(r#""key":"61""#), "{list}");
        assert_eq!(of("/kv?key=xyz").await.0, StatusCode::BAD_REQUEST);
        assert_eq!(of("/kv?kay=61").await.0, StatusCode::BAD_REQUEST);
        assert!(of("/config").await.1.contains(r#""region-split-size":"256MiB""#));
        assert_eq!(of("/ready").await.0, StatusCode::OK, "it holds nothing that could be behind");
        assert!(of("/status").await.1.contains(r#""store_id":4"#));
        let (status, metrics) = of("/metrics").await;
        assert_eq!(status, StatusCode::OK);
        assert!(
            metrics
                .contains("# HELP store_regions Peers here.\n# TYPE store_regions gauge\nstore_regions 0\n"),
            "{metrics}"
        );
        assert_eq!(of("/regions").await.1, "[]");
    }

    #[tokio::test]
    async fn user_data_is_shown_only_if_a_flag_allows_it() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
        let core = StoreCore::new(7, StoreId(4), engine, Tuning::default());
        assert_eq!(get_page(&core, "/kv?key=61").await.0, StatusCode::NOT_FOUND);

        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
        let roles = Arc::new(Roles { read: vec!["ops".into()], store: vec!["store".into()] });
        let core =
            StoreCore::new(7, StoreId(4), engine, Tuning { shows_data: true, roles, ..Tuning::default() });
        for (name, status) in [("ops", StatusCode::OK), ("store", StatusCode::FORBIDDEN)] {
            assert_eq!(get_page_as(name, &core, "/kv?key=61").await.0, status, "{name}");
            assert_eq!(get_page_as(name, &core, "/status").await.0, StatusCode::OK, "{name}");
        }
    }

    #[test]
    fn sizes_are_read_back_as_they_were() {
        for (bytes, text) in [(256 << 20, "256MiB"), (96 << 10, "96KiB"), (100_000, "100000B"), (0, "0B")] {
            assert_eq!(size(bytes), text);
        }
    }
}
