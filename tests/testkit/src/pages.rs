//! Simulates open dashboard pages. Each page reads a stream of events, and HTTP calls arrive at a constant
//! rate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::cluster::TIMEOUT;

/// HTTP requests of a page besides its stream. They are sent in turn.
const CALLS: [&str; 6] = [
    "/dashboard/",
    "/pd/api/v2/health",
    "/pd/api/v2/stats",
    "/pd/api/v2/stores",
    "/pd/api/v2/operators",
    "/pd/api/v2/members",
];

#[derive(Clone, Debug)]
pub struct PageEvent {
    /// A topic or `resync`.
    pub kind: String,
    pub id: Option<String>,
    pub data: Value,
}

#[derive(Debug)]
pub struct Events {
    body: Incoming,
    read: String,
    /// The last event of each kind, because a caller that waits for one kind skips the others.
    newest: BTreeMap<String, PageEvent>,
}

impl Events {
    /// Opens a stream at a member's client URL. With `last`, the stream continues after that event ID.
    pub async fn open(url: &str, topics: &str, last: Option<&str>) -> Result<Events> {
        let url = format!("{url}/pd/api/v2/stream?topics={topics}");
        let mut request = Request::get(&url);
        if let Some(last) = last {
            request = request.header("last-event-id", last);
        }
        let client: Client<HttpConnector, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build_http();
        let response = timeout(TIMEOUT, client.request(request.body(Empty::new())?)).await??;
        ensure!(response.status() == StatusCode::OK, "{url}: {}", response.status());
        Ok(Events { body: response.into_body(), read: String::new(), newest: BTreeMap::new() })
    }

    /// Returns the next event and skips comments.
    pub async fn next(&mut self) -> Result<PageEvent> {
        loop {
            if let Some((text, rest)) = self.read.split_once("\n\n") {
                let event = parse(text);
                self.read = rest.to_string();
                if let Some(event) = event? {
                    self.newest.insert(event.kind.clone(), event.clone());
                    return Ok(event);
                }
                continue;
            }
            let frame = timeout(TIMEOUT, self.body.frame()).await.context("the stream is silent")?;
            let frame = frame.context("the stream has ended")??;
            let bytes = frame.into_data().unwrap_or_default();
            self.read.push_str(std::str::from_utf8(&bytes)?);
        }
    }

    /// Returns the first event of this kind for which `wanted` holds. The last received event counts too,
    /// because PD does not repeat unchanged data.
    pub async fn wait_for(&mut self, kind: &str, wanted: impl Fn(&Value) -> bool) -> Result<PageEvent> {
        if let Some(reported) = self.newest.get(kind).filter(|event| wanted(&event.data)) {
            return Ok(reported.clone());
        }
        let waited = timeout(TIMEOUT, async {
            loop {
                let event = self.next().await?;
                if event.kind == kind && wanted(&event.data) {
                    return Ok(event);
                }
            }
        });
        waited.await.with_context(|| format!("no such {kind} event in {TIMEOUT:?}"))?
    }
}

/// Returns `None` for a comment.
fn parse(text: &str) -> Result<Option<PageEvent>> {
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let Some(kind) = field("event") else { return Ok(None) };
    let data = field("data").with_context(|| format!("{kind} without data"))?;
    let data = serde_json::from_str(data).with_context(|| format!("{kind}: {data}"))?;
    Ok(Some(PageEvent { kind: kind.to_string(), id: field("id").map(str::to_string), data }))
}

#[derive(Debug, Default)]
pub struct Count {
    pub events: AtomicU64,
    /// Calls served with status 200.
    pub responded: AtomicU64,
    /// Calls refused with status 503.
    pub shed: AtomicU64,
}

/// Pages that are open until [`Pages::close`].
#[derive(Debug)]
pub struct Pages {
    pub count: Arc<Count>,
    stop: Arc<AtomicBool>,
    tasks: JoinSet<Result<()>>,
}

impl Pages {
    /// Opens `pages` streams at the member and sends `calls_per_s` calls per second in total.
    pub async fn open(url: &str, pages: usize, calls_per_s: u64) -> Result<Pages> {
        let (count, stop) = (Arc::<Count>::default(), Arc::<AtomicBool>::default());
        let mut tasks = JoinSet::new();
        for _ in 0..pages {
            let mut events = Events::open(url, "health,stats,stores,operators,members", None).await?;
            let (count, stop) = (count.clone(), stop.clone());
            tasks.spawn(async move {
                while !stop.load(Relaxed) {
                    events.next().await?;
                    count.events.fetch_add(1, Relaxed);
                }
                Ok(())
            });
        }
        tasks.spawn(call(url.to_string(), calls_per_s, count.clone(), stop.clone()));
        Ok(Pages { count, stop, tasks })
    }

    /// Closes all pages.
    ///
    /// # Errors
    ///
    /// If a stream ended, or a call had another status than 200 or 503.
    pub async fn close(mut self) -> Result<Arc<Count>> {
        self.stop.store(true, Relaxed);
        while let Some(task) = self.tasks.join_next().await {
            task??;
        }
        Ok(self.count)
    }
}

async fn call(url: String, calls_per_s: u64, count: Arc<Count>, stop: Arc<AtomicBool>) -> Result<()> {
    let client: Client<HttpConnector, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build_http();
    let mut pace = interval(Duration::from_secs(1) / u32::try_from(calls_per_s.max(1))?);
    // Missed calls are not made up for in a burst, because that would be a different load.
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut calls = JoinSet::new();
    for path in CALLS.iter().cycle() {
        if stop.load(Relaxed) {
            break;
        }
        pace.tick().await;
        while let Some(done) = calls.try_join_next() {
            done??;
        }
        let (client, count) = (client.clone(), count.clone());
        let address = format!("{url}{path}").parse()?;
        calls.spawn(async move {
            let response = timeout(TIMEOUT, client.get(address)).await??;
            let status = response.status();
            timeout(TIMEOUT, response.into_body().collect()).await??;
            match status {
                StatusCode::OK => count.responded.fetch_add(1, Relaxed),
                StatusCode::SERVICE_UNAVAILABLE => count.shed.fetch_add(1, Relaxed),
                other => anyhow::bail!("{path}: {other}"),
            };
            Ok(())
        });
    }
    while let Some(done) = calls.join_next().await {
        done??;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn events_are_read_and_comments_are_not() {
        let event = parse("event: stores\ndata: {\"rows\":[]}\nid: a-1").unwrap().unwrap();
        assert_eq!((event.kind.as_str(), event.id.as_deref()), ("stores", Some("a-1")));
        assert!(parse(":").unwrap().is_none());
        assert!(parse("event: stores\ndata: {").is_err());
    }
}
