//! Checkers: show their state, pause and resume them.

use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use scheduler::CheckerName;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, json_body};
use crate::routing::{Route, Session, not_leader};

/// Longest pause: one year.
const PAUSE_MAX_S: u64 = 365 * 24 * 3600;

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/checker/{name}", Read, Leader, state).label("GetCheckerStatus"),
        Route::post("/pd/api/v1/checker/{name}", Operate, Leader, pause).label("PauseOrResumeChecker"),
    ]
}

#[derive(Serialize)]
struct Paused {
    paused: bool,
}

async fn state(session: Session, Path(name): Path<String>) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let Some(checker) = CheckerName::of_name(&name) else { return Err(unknown(&name)) };
    let paused = move |planner: &mut scheduler::Planner, now| {
        planner.checkers(now).any(|(c, p)| c == checker && p.is_some())
    };
    let paused = cluster.plan(paused).await.map_err(|_| not_leader())?;
    Ok(json::ok(&Paused { paused }))
}

/// Pauses a checker for `delay` seconds. 0 resumes it.
async fn pause(session: Session, Path(name): Path<String>, body: Bytes) -> HttpResult {
    let delay = read_delay(&body).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let Some(checker) = CheckerName::of_name(&name) else { return Err(unknown(&name)) };
    Ok(match cluster.plan(move |planner, now| planner.pause_checker(now, checker, delay * 1_000)).await {
        Ok(()) if delay == 0 => json::ok(&"Resume the checker successfully."),
        Ok(()) => json::ok(&"Pause the checker successfully."),
        Err(_) => not_leader(),
    })
}

/// Reads the seconds from `{"delay": 30}`.
pub fn read_delay(body: &[u8]) -> Result<u64, String> {
    let input: Map<String, Value> = json_body::parse(body).map_err(|malformed| malformed.text)?;
    let delay = json_body::field(&input, "delay").and_then(Value::as_f64).ok_or("missing pause time")?;
    if delay < 0.0 {
        return Err("delay cannot be negative".to_owned());
    }
    // The cast drops fractions of a second, and saturates.
    let delay = delay as u64;
    if delay > PAUSE_MAX_S {
        return Err(format!("delay must be at most {PAUSE_MAX_S} seconds"));
    }
    Ok(delay)
}

fn unknown(name: &str) -> Response<Body> {
    let exist: Vec<&str> = CheckerName::ALL.iter().map(|checker| checker.name()).collect();
    let text = format!(
        "[PD:scheduler:ErrCheckerNotFound]checker not found: {name} does not exist here; those that exist: {}",
        exist.join(", ")
    );
    json::error(StatusCode::NOT_FOUND, &text)
}

#[cfg(test)]
mod tests {
    use super::{PAUSE_MAX_S, read_delay};

    #[test]
    fn a_delay_is_read_or_named_wrong() {
        assert_eq!(read_delay(b"{\"delay\": 30}"), Ok(30));
        assert_eq!(read_delay(b"{\"delay\": 0}"), Ok(0));
        assert_eq!(read_delay(b"{\"delay\": 30.0}"), Ok(30));
        assert_eq!(read_delay(b"{\"delay\": 1.5}"), Ok(1));
        for (body, text) in [
            ("{}", "missing pause time"),
            ("{\"delay\": \"30\"}", "missing pause time"),
            ("{\"delay\": -1}", "delay cannot be negative"),
            ("", "unexpected end of JSON input"),
        ] {
            assert_eq!(read_delay(body.as_bytes()), Err(text.to_owned()), "{body}");
        }
        assert!(read_delay(b"{\"delay\": 1e300}").unwrap_err().contains(&PAUSE_MAX_S.to_string()));
    }
}
