//! Labels of stores: all that exist, and the stores that have a certain one.

use std::collections::BTreeSet;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use pd_cluster::LeaderSessions;
use regex::{Regex, RegexBuilder};
use serde::Serialize;

use super::stores::show;
use crate::codec::json;
use crate::codec::query::Query;
use crate::{AppRoutes, HttpResult, bootstrapped};

/// Most bytes of a compiled pattern. Labels are short words, and so are patterns for them.
const PATTERN_BYTES_MAX: usize = 256 << 10;

pub fn routes() -> AppRoutes {
    Router::new().route("/pd/api/v1/labels", get(labels)).route("/pd/api/v1/labels/stores", get(stores))
}

#[derive(Serialize)]
struct LabelView {
    key: String,
    value: String,
}

/// Each pair of key and value once, in the order of the stores.
async fn labels(State(sessions): State<LeaderSessions>) -> HttpResult {
    let (_, cluster) = bootstrapped(&sessions).await?;
    let stores = cluster.stores();
    let (mut seen, mut labels) = (BTreeSet::new(), Vec::new());
    for label in stores.table.values().flat_map(|record| &record.meta.labels) {
        if seen.insert((&label.key, &label.value)) {
            labels.push(LabelView { key: label.key.clone(), value: label.value.clone() });
        }
    }
    Ok(json::ok(&labels))
}

/// Stores with a label that matches the patterns `name` (for its key) and `value`. Case is ignored.
async fn stores(State(sessions): State<LeaderSessions>, query: Query) -> HttpResult {
    let compile = |name: &str| {
        let refuse = |error| format!("[PD:regexp:ErrRegexpCompile]{name}: error parsing regexp: {error}");
        pattern(&query.text(name)).map_err(refuse)
    };
    let (key, value) = match (compile("name"), compile("value")) {
        (Ok(key), Ok(value)) => (key, value),
        (Err(text), _) | (_, Err(text)) => return Err(json::bad_request(&text)),
    };
    show(&sessions, |record, _| {
        record.meta.labels.iter().any(|label| key.is_match(&label.key) && value.is_match(&label.value))
    })
    .await
}

fn pattern(text: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(text).case_insensitive(true).size_limit(PATTERN_BYTES_MAX).build()
}
