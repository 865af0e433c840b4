//! Labels of stores: all that exist, and the stores that have a certain one.

use std::collections::BTreeSet;

use pd_front::Need::Read;
use pd_front::Responder::Leader;
use regex::{Regex, RegexBuilder};
use serde::Serialize;

use super::stores::show;
use crate::HttpResult;
use crate::codec::json;
use crate::codec::query::Query;
use crate::routing::{Route, Session};

/// The maximum number of bytes of a compiled pattern. Labels are short words, and so are patterns for them.
const PATTERN_BYTES_MAX: usize = 256 << 10;

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/labels", Read, Leader, labels).label("GetLabels"),
        Route::get("/pd/api/v1/labels/stores", Read, Leader, stores).bulk().label("GetStoresByLabel"),
    ]
}

#[derive(Serialize)]
struct LabelView {
    key: String,
    value: String,
}

/// Each pair of key and value once, in the order of the stores.
async fn labels(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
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
async fn stores(session: Session, query: Query) -> HttpResult {
    let compile = |name: &str| {
        let refuse = |error| format!("[PD:regexp:ErrRegexpCompile]{name}: error parsing regexp: {error}");
        pattern(&query.text(name)).map_err(refuse)
    };
    let (key, value) = match (compile("name"), compile("value")) {
        (Ok(key), Ok(value)) => (key, value),
        (Err(text), _) | (_, Err(text)) => return Err(json::bad_request(&text)),
    };
    show(&session, |record, _| {
        record.meta.labels.iter().any(|label| key.is_match(&label.key) && value.is_match(&label.value))
    })
    .await
}

fn pattern(text: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(text).case_insensitive(true).size_limit(PATTERN_BYTES_MAX).build()
}
