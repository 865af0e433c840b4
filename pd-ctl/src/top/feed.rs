//! The data for `top`. It comes from the event stream of one member. If that ends, another member is used.

use std::time::Duration;

use api::MemberList;
use http::Method;
use http_body_util::BodyExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::events::{Event, Events};
use crate::health;
use crate::session::Session;

/// Most events that wait for the screen. If the screen cannot take more, the stream waits.
pub const QUEUED_EVENTS_MAX: usize = 64;

/// Longest silence of a stream. The server sends something at least every 10 s.
const SILENCE: Duration = Duration::from_secs(12);

/// Pause before the members are tried again.
const RETRY: Duration = Duration::from_secs(1);

/// Pause after reading from a member that has reached its limit of streams.
const POLL: Duration = Duration::from_secs(10);

/// Interval between two requests for the key space, which changes slowly.
const MAP_EVERY: Duration = Duration::from_secs(5);

/// Number of cells in the key space. The widest screen has as many columns.
const CELLS: usize = 240;

const TOPICS: &str = "health,stores,operators,members";

#[derive(Debug)]
pub enum FeedEvent {
    Event(Event),
    /// No data arrives at the moment, for this reason.
    Broken(String),
}

/// The requests for the data of one frame: topic and path.
pub fn questions() -> [(&'static str, String); 5] {
    [
        ("health", health::PATH.to_owned()),
        ("stores", "/pd/api/v2/stores?limit=1000".to_owned()),
        ("operators", "/pd/api/v2/operators?state=running&limit=1000".to_owned()),
        ("members", "/pd/api/v2/members".to_owned()),
        ("map", map_path()),
    ]
}

fn map_path() -> String {
    format!("/pd/api/v2/map?cells={CELLS}")
}

/// Follows the cluster until the screen is closed.
pub async fn follow(session: Session, news: mpsc::Sender<FeedEvent>) {
    let mut endpoints = session.http.endpoints().to_vec();
    loop {
        let mut why = Vec::new();
        for endpoint in endpoints.clone() {
            let ended = listen(&session, &endpoint, &mut endpoints, &news).await;
            if news.is_closed() {
                return;
            }
            why.push(ended);
            if news.send(FeedEvent::Broken(why.join("; "))).await.is_err() {
                return;
            }
        }
        sleep(RETRY).await;
    }
}

/// Follows one member. Returns the reason why this ended.
async fn listen(
    session: &Session,
    endpoint: &str,
    endpoints: &mut Vec<String>,
    news: &mpsc::Sender<FeedEvent>,
) -> String {
    let opened = session.http.open(endpoint, &format!("/pd/api/v2/stream?topics={TOPICS}")).await;
    let mut body = match opened {
        Ok(response) if response.status().is_success() => response.into_body(),
        Ok(response) if response.status().as_u16() == 503 => return poll(session, endpoint, news).await,
        Ok(response) => return format!("{endpoint}: {}", response.status()),
        Err(failure) => return failure.words.trim().to_owned(),
    };
    let mut events = Events::default();
    // The key space is requested in a separate task, so that a slow response does not delay the stream. The
    // task ends with the stream.
    let mut beside = JoinSet::new();
    beside.spawn(maps(session.clone(), endpoint.to_owned(), news.clone()));
    loop {
        let piece = match timeout(SILENCE, body.frame()).await {
            Err(_) => return format!("{endpoint}: silent"),
            Ok(None) => return format!("{endpoint}: the stream ended"),
            Ok(Some(Err(error))) => return format!("{endpoint}: {error}"),
            Ok(Some(Ok(piece))) => piece,
        };
        let Ok(received) = events.take(piece.data_ref().map_or(&[][..], |data| data)) else {
            return format!("{endpoint}: an event is too long");
        };
        for event in received {
            learn(&event, endpoints);
            if news.send(FeedEvent::Event(event)).await.is_err() {
                return String::new();
            }
        }
    }
}

/// Requests the key space at regular intervals.
async fn maps(session: Session, endpoint: String, news: mpsc::Sender<FeedEvent>) {
    loop {
        ask(&session, &endpoint, "map", &map_path(), &news).await;
        sleep(MAP_EVERY).await;
    }
}

/// Reads all data once from a member that has reached its limit of streams, and then waits.
async fn poll(session: &Session, endpoint: &str, news: &mpsc::Sender<FeedEvent>) -> String {
    for (topic, path) in questions() {
        ask(session, endpoint, topic, &path, news).await;
    }
    sleep(POLL).await;
    format!("{endpoint}: too many streams, polling every {} s", POLL.as_secs())
}

async fn ask(session: &Session, endpoint: &str, topic: &str, path: &str, news: &mpsc::Sender<FeedEvent>) {
    let asked = session.http.ask(endpoint, &Method::GET, path, None, false).await;
    if let Ok(reply) = asked
        && reply.status.is_success()
    {
        // If the screen is closed, the next sender notices it.
        let _ = news.send(FeedEvent::Event(Event { topic: topic.to_owned(), data: reply.body })).await;
    }
}

/// Adds the members' own addresses to the given ones, so that `top` can continue if the given member fails.
fn learn(event: &Event, endpoints: &mut Vec<String>) {
    if event.topic != "members" {
        return;
    }
    let Ok(members) = serde_json::from_str::<MemberList>(&event.data) else { return };
    for url in members.rows.iter().flat_map(|member| &member.client_urls) {
        for found in crate::client::endpoints(url).into_iter().flatten() {
            // While a group moves to TLS, a member can announce another scheme than the one in use.
            let is_known = |known: &String| tls::without_scheme(known) == tls::without_scheme(&found);
            if !endpoints.iter().any(is_known) {
                endpoints.push(found);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use api::{MemberList, MemberRow};

    use super::{Event, learn};

    #[test]
    fn members_that_nobody_named_are_learnt_once() {
        let mut known = vec!["http://a:1".to_owned()];
        let row = |urls: &[&str]| {
            let client_urls = urls.iter().map(|url| (*url).to_owned()).collect();
            MemberRow { client_urls, ..MemberRow::default() }
        };
        let rows = vec![row(&["http://a:1"]), row(&["http://b:2", "https://c:3"])];
        let members = MemberList { rows, ..MemberList::default() };
        let event = Event { topic: "members".into(), data: serde_json::to_string(&members).unwrap() };
        learn(&event, &mut known);
        learn(&event, &mut known);
        assert_eq!(known, ["http://a:1", "http://b:2", "https://c:3"]);
    }
}
