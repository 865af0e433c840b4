//! The health status as a member reports it (`GET /pd/api/v2/health`).

use std::time::Duration;

use api::{Health, ReportProgress};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::Method;
use tokio::time::{Instant, timeout_at};

use crate::client;
use crate::failure::{Failure, FailureKind};
use crate::request::ApiRequest;
use crate::session::Session;
use crate::units;

pub const PATH: &str = "/pd/api/v2/health";

/// Exit code if no member reports a health status.
const NO_HEALTH_STATUS: u8 = 3;

/// After the first response, wait this long for a member that can reach the leader.
const OTHERS_WITHIN: Duration = Duration::from_secs(2);

/// A health status, and where it comes from.
pub struct Reported {
    pub health: Health,
    /// The response as the member sent it.
    pub json: String,
    /// The endpoint that responded, if it was asked alone.
    pub endpoint: Option<String>,
}

/// Returns the health status. The leader's own status is preferred, from any member that can
/// reach the leader. All endpoints are asked at once, so that one that hangs delays nothing. Without a
/// leader, the result is the view of the first member that responded.
///
/// If there is no health status at all, the error has its own exit code.
pub async fn ask(session: &Session) -> Result<Reported, Failure> {
    let endpoints = session.http.endpoints();
    let mut asked: FuturesUnordered<_> =
        endpoints.iter().map(|endpoint| ask_one(session, endpoint)).collect();
    let (mut own_view, mut until, mut silent) = (None, None, Vec::new());
    loop {
        let response = match until {
            None => asked.next().await,
            Some(until) => timeout_at(until, asked.next()).await.unwrap_or_default(),
        };
        match response {
            Some(Ok(Some(reported))) if reported.health.by_leader => return Ok(reported),
            Some(Ok(Some(reported))) => {
                until.get_or_insert_with(|| Instant::now() + OTHERS_WITHIN);
                own_view.get_or_insert(reported);
            }
            Some(Ok(None)) => {}
            Some(Err(failure)) => silent.push(failure.words.trim_end().to_owned()),
            None => break,
        }
    }
    match own_view {
        Some(reported) => Ok(reported),
        None if silent.len() == endpoints.len() => {
            Err(Failure { code: NO_HEALTH_STATUS, ..client::nobody(&silent) })
        }
        // Some endpoint responds, but not with a health status. Its response is shown as for any other
        // command.
        None => ask_any(session).await,
    }
}

/// The health status from one endpoint. `None` if something else responds there.
async fn ask_one(session: &Session, endpoint: &str) -> Result<Option<Reported>, Failure> {
    let json = session.http.ask(endpoint, &Method::GET, PATH, None, false).await?.body;
    let health = serde_json::from_str(&json).ok();
    Ok(health.map(|health| Reported { health, json, endpoint: Some(endpoint.to_owned()) }))
}

async fn ask_any(session: &Session) -> Result<Reported, Failure> {
    let asked = ApiRequest::get(PATH).with_error_prefix("no health status: ").send(session).await;
    let response = asked.map_err(|failure| match failure.kind {
        FailureKind::Refused(status) if status.as_u16() == 404 => {
            failure.advise("this server reports no health status; `pd-ctl health` shows its members")
        }
        _ => failure,
    });
    let response = response.map_err(|failure| Failure { code: NO_HEALTH_STATUS, ..failure })?;
    match serde_json::from_str(&response.text) {
        Ok(health) => Ok(Reported { health, json: response.text, endpoint: None }),
        Err(error) => Err(Failure {
            code: NO_HEALTH_STATUS,
            ..Failure::local(format!("no health status: cannot parse the response: {error}\n"))
        }),
    }
}

/// Describes the heartbeats that the leader still lacks, or `None` if it lacks none. Alarms wait for them
/// only while the leader is learning.
pub fn missing_reports(health: &Health) -> Option<String> {
    let ReportProgress { regions_permille, stores, stores_expected } = health.heard?;
    if health.is_learning() {
        let share = units::percent(regions_permille.into());
        return Some(format!("learning: {share} of regions, {stores} of {stores_expected} stores reported"));
    }
    let missing = stores_expected.checked_sub(stores).filter(|missing| *missing > 0)?;
    Some(format!("{missing} of {stores_expected} stores without a heartbeat in this leader term"))
}

#[cfg(test)]
mod tests {
    use api::{Health, Severity};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::ask;
    use crate::client::Http;
    use crate::command_output::Form;
    use crate::session::Session;

    async fn member(verdict: Severity, name: &str, by_leader: bool) -> String {
        let health = Health { verdict, member: name.to_owned(), by_leader, ..Health::default() };
        let body = serde_json::to_string(&health).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                if stream.read(&mut request).await.is_ok_and(|length| length > 0) {
                    let length = body.len();
                    let head = format!(
                        "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\
                         connection: close\r\n\r\n"
                    );
                    let _ = stream.write_all((head + &body).as_bytes()).await;
                }
            }
        });
        endpoint
    }

    #[tokio::test]
    async fn the_leader_s_health_status_is_shown_when_another_endpoint_reaches_it() {
        let alone = member(Severity::Down, "pd-1", false).await;
        let well = member(Severity::Attention, "pd-2", true).await;
        let asked = async |endpoints: &[&String]| {
            let endpoints = endpoints.iter().map(|endpoint| (*endpoint).clone()).collect();
            ask(&Session { http: Http::new(endpoints).into(), form: Form::Usual }).await.unwrap()
        };
        let gone = "http://127.0.0.1:1".to_owned();
        let reported = asked(&[&alone, &gone, &well]).await;
        assert_eq!((reported.health.member.as_str(), reported.health.exit_code()), ("pd-2", 0));
        assert!(reported.json.contains("attention") && reported.endpoint == Some(well));
        let health = asked(&[&alone, &gone]).await.health;
        assert_eq!((health.member.as_str(), health.exit_code()), ("pd-1", 2));
    }
}
