//! Key ranges whose Regions the planner checks before all others. Tools ask for this after they have changed
//! rules.

use std::fmt::Write;

use axum::body::Body;
use bytes::Bytes;
use http::Response;
use pd_front::Need::Operate;
use pd_front::Responder::Leader;
use pd_kv::redaction::user_data;
use scheduler::KeyRange;
use serde::Deserialize;

use crate::HttpResult;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, Session, not_leader};

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::post("/pd/api/v1/regions/accelerate-schedule", Operate, Leader, check_one).label("AccelerateRegionsScheduleInRange"),
        Route::post("/pd/api/v1/regions/accelerate-schedule/batch", Operate, Leader, check_several).large_body().label("AccelerateRegionsScheduleInRanges"),
    ]
}

/// The first key and the end of a range, in hex.
#[derive(Deserialize)]
struct RangeInput {
    start_key: String,
    end_key: String,
}

impl RangeInput {
    fn range(&self) -> Result<KeyRange, String> {
        let key = |name: &str, text: &str| {
            query::hex_key(text.as_bytes()).map_err(|error| format!("{name}: {error}"))
        };
        let (start, end) = (key("start_key", &self.start_key)?, key("end_key", &self.end_key)?);
        if !end.is_empty() && start >= end {
            return Err("end_key should be greater than start_key".to_owned());
        }
        Ok(KeyRange { start_key: start.into(), end_key: end.into() })
    }

    /// The range in the response, which people read.
    fn text(&self) -> String {
        format!("[{},{})", user_data(&self.start_key), user_data(&self.end_key))
    }
}

async fn check_one(session: Session, query: Query, body: Bytes) -> HttpResult {
    let input: RangeInput =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    check(&session, &query, vec![input.range().map_err(json::bad_request)?]).await?;
    Ok(json::text(format!("Accelerate regions scheduling in a given range {}", input.text())))
}

async fn check_several(session: Session, query: Query, body: Bytes) -> HttpResult {
    let inputs: Vec<RangeInput> =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let ranges: Result<Vec<KeyRange>, String> = inputs.iter().map(RangeInput::range).collect();
    check(&session, &query, ranges.map_err(json::bad_request)?).await?;
    let mut text = "Accelerate regions scheduling in given ranges: ".to_owned();
    for input in &inputs {
        // Writing to a string cannot fail.
        let _ = write!(text, "{}, ", input.text());
    }
    Ok(json::text(text))
}

async fn check(session: &Session, query: &Query, ranges: Vec<KeyRange>) -> Result<(), Response<Body>> {
    // The planner checks whole ranges, so `limit` only has to be a number.
    query.integer("limit", 0).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let asked = cluster.plan(move |planner, now| planner.check_soon(now, ranges)).await;
    asked.map_err(|_| not_leader())
}

#[cfg(test)]
mod tests {
    use pd_kv::redaction::in_test;

    use super::RangeInput;

    #[test]
    fn the_keys_in_the_response_can_be_hidden() {
        let input = RangeInput { start_key: "61".into(), end_key: "62".into() };
        assert_eq!(input.text(), "[61,62)");
        assert_eq!(in_test::hidden(|| input.text()), "[?,?)");
    }
}
