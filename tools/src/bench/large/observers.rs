//! A web page that is open at the leader, and a Prometheus that scrapes every member.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use parking_lot::Mutex;
use testkit::target::BenchedServer;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep};

use super::load::{Caller, Load, Running};
use crate::bench::api_client::ApiClient;
use crate::bench::latency::ms_since;
use crate::bench::regions::now_s;

const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// The timeout is Prometheus's default.
const SCRAPES: Caller = Caller::new("scrapes", 10);
pub const METRICS: &str = "/metrics";

// The page "Overview" makes these requests, with these times. See `dashboard/ui/`.
const PAGE: Caller = Caller { pause: Duration::from_secs(2), ..Caller::new("the page's requests", 25) };
const PAGE_STREAM: Caller = Caller { name: "the page's stream", timeout: Duration::MAX, ..PAGE };
const STREAM: &str = "/pd/api/v2/stream?topics=health,members,operators,stats,stores";
pub const TABLES: &str = "/pd/api/v2/tables";
const MEMBERS: &str = "/pd/api/v2/members";
const EVENTS: &str = "/pd/api/v2/events";
const EVENTS_SPAN_S: u64 = 24 * 3_600;
const MINUTE: Duration = Duration::from_secs(60);
const EVENTS_INTERVAL: Duration = Duration::from_secs(10);

/// A completed request.
#[derive(Clone, Copy)]
pub struct Fetched {
    pub ms: f64,
    pub bytes: u64,
}

/// The completed requests by URL, without the query.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<HashMap<String, Vec<Fetched>>>>);

impl Log {
    async fn fetch(&self, client: &ApiClient, member: &str, path: &str, query: &str) -> Result<()> {
        let began = Instant::now();
        let bytes = client.at(member).download(&format!("{path}{query}"), PAGE.timeout).await?;
        let fetched = Fetched { ms: ms_since(began), bytes };
        self.0.lock().entry(format!("{member}{path}")).or_default().push(fetched);
        Ok(())
    }
}

/// They stop when this is dropped.
pub struct Observers {
    load: Load,
    log: Log,
    /// By the member's client URL.
    scrapers: HashMap<String, Running>,
    _page: Running,
}

impl Observers {
    /// The scrapes are spread over their interval, and begin with the leader.
    pub fn start(load: &Load, mut members: Vec<String>, leader: usize) -> Observers {
        let log = Log::default();
        let noted = log.clone();
        let page = load.spawn(move |load| async move { page(&load, &noted).await });
        let mut observers = Observers { load: load.clone(), log, scrapers: HashMap::new(), _page: page };
        members.rotate_left(leader);
        let step = SCRAPE_INTERVAL.div_f64(members.len() as f64);
        for (place, member) in (0..).zip(members) {
            observers.scrape(member, step * place);
        }
        observers
    }

    /// Scrapes a member regularly, beginning after `delay`.
    pub fn scrape(&mut self, member: String, delay: Duration) {
        let (log, url) = (self.log.clone(), member.clone());
        let running = self.load.spawn(move |load| async move {
            sleep(delay).await;
            let (client, mut ticks) = (ApiClient::new(&url), ticks(SCRAPE_INTERVAL));
            loop {
                ticks.tick().await;
                if let Err(error) = SCRAPES.attempt(log.fetch(&client, &url, METRICS, "")).await {
                    load.failed(SCRAPES.name, &error);
                }
            }
        });
        self.scrapers.insert(member, running);
    }

    pub fn stop_scraping(&mut self, member: &str) {
        self.scrapers.remove(member);
    }

    /// The requests for `path` that a member has completed so far.
    pub fn fetched(&self, member: &str, path: &str) -> Vec<Fetched> {
        self.log.0.lock().get(&format!("{member}{path}")).cloned().unwrap_or_default()
    }
}

async fn page(load: &Load, log: &Log) -> Result<!> {
    let client = ApiClient::new("");
    let poll = async |path: &str, query: fn() -> String, period| -> Result<!> {
        let mut ticks = ticks(period);
        loop {
            ticks.tick().await;
            let fetch =
                async |leader: &BenchedServer| log.fetch(&client, &leader.address, path, &query()).await;
            // A page that shows an error asks again later, and `repeat` has counted the failures.
            let _ = load.repeat(PAGE, fetch).await;
        }
    };
    let stream = async {
        loop {
            let read = async |leader: &BenchedServer| -> Result<!> {
                client.at(&leader.address).download(STREAM, PAGE.timeout).await?;
                Err(anyhow!("the stream has ended"))
            };
            let _ = load.repeat(PAGE_STREAM, read).await;
        }
    };
    let since = || format!("?operators=0&since_ms={}", (now_s() - EVENTS_SPAN_S) * 1_000);
    tokio::select! {
        end = stream => end,
        end = poll(TABLES, String::new, MINUTE) => end,
        end = poll(MEMBERS, String::new, MINUTE) => end,
        end = poll(EVENTS, since, EVENTS_INTERVAL) => end,
    }
}

fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}
