//! The clients whose latencies are measured. A latency includes the repetitions of a failed request.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use proto::pdpb::{GetRegionRequest, pd_client::PdClient};
use testkit::target::{BenchedServer, check};
use tokio::time::sleep;

use super::layout::{Layout, scattered};
use super::load::{Caller, Load, Running};
use super::progress::Progress;
use super::tables::Rule;
use crate::bench::api_client::ApiClient;
use crate::bench::latency::{Probe, percentile};
use crate::bench::report::FigureTarget as Goal;

// The timeouts are TiDB's.
const TIMESTAMPS: Caller = Caller::new("timestamps", 3);
const LOOKUPS: Caller = Caller::new("lookups", 3);
const DDL: Caller = Caller::new("rule changes", 30);
const MEMBERS_CHANGED: &str = "the PD members have changed";
/// Pauses between two requests of a client.
const READ_PAUSE: Duration = Duration::from_millis(1);
const DDL_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
enum Request {
    Timestamp,
    Lookup,
    Ddl(Rule),
}

/// The request of each client, the target of its p99, and its figures: the p99 of the steady phase, the p99
/// from the kill on, and the longest latency of both.
#[rustfmt::skip]
const CLIENTS: [(Request, Goal, [&str; 3]); 4] = [
    (Request::Timestamp, Goal::AtMost(10.0), ["large_tso_p99_ms", "large_tso_events_p99_ms", "large_tso_longest_ms"]),
    (Request::Lookup, Goal::Lowest, ["large_lookup_p99_ms", "large_lookup_events_p99_ms", "large_lookup_longest_ms"]),
    (Request::Ddl(Rule::Bundle), Goal::Lowest, ["large_bundle_p99_ms", "large_bundle_events_p99_ms", "large_bundle_longest_ms"]),
    (Request::Ddl(Rule::Label), Goal::Lowest, ["large_label_p99_ms", "large_label_events_p99_ms", "large_label_longest_ms"]),
];

/// The periods of a client's requests.
#[derive(Clone, Default)]
struct Latencies(Arc<Mutex<Vec<Range<Instant>>>>);

impl Latencies {
    async fn time(&self, request: impl Future<Output = Result<()>>) -> Result<()> {
        let began = Instant::now();
        request.await?;
        self.0.lock().push(began..Instant::now());
        Ok(())
    }

    fn ms_since(&self, start: Instant) -> Vec<f64> {
        let ms = |request: &Range<Instant>| (request.end - request.start).as_secs_f64() * 1e3;
        self.0.lock().iter().filter(|request| request.end > start).map(ms).collect()
    }
}

/// The [`CLIENTS`], which stop when this is dropped.
pub struct Clients([(Latencies, Running); 4]);

impl Clients {
    pub fn start(load: &Load, layout: Layout) -> Clients {
        Clients(CLIENTS.map(|(request, ..)| {
            let latencies = Latencies::default();
            let noted = latencies.clone();
            let running = load.spawn(move |load| async move {
                match request {
                    Request::Timestamp => timestamps(&load, &noted).await,
                    Request::Lookup => lookups(&load, layout, &noted).await,
                    Request::Ddl(rule) => ddl(&load, layout, rule, &noted).await,
                }
            });
            (latencies, running)
        }))
    }

    pub fn report_steady(&self, progress: &mut Progress<'_>, began: Instant) -> Result<()> {
        for ((latencies, _), (_, target, [name, ..])) in self.0.iter().zip(CLIENTS) {
            let mut times = latencies.ms_since(began);
            progress.figure(name, percentile(&mut times, 99).context(name)?, "ms", target);
            let (count, median) = (times.len(), percentile(&mut times, 50)?);
            let longest = times.into_iter().fold(0.0, f64::max);
            progress
                .say(format_args!("    of {count} requests; median {median:.2} ms, longest {longest:.1} ms"));
        }
        Ok(())
    }

    pub fn report_events(&self, progress: &mut Progress<'_>, began: Instant, killed: Instant) -> Result<()> {
        for ((latencies, _), (.., [_, p99, longest])) in self.0.iter().zip(CLIENTS) {
            let value = percentile(&mut latencies.ms_since(killed), 99).context(p99)?;
            progress.cost(p99, value, "ms, from the kill on");
            progress.cost(longest, latencies.ms_since(began).into_iter().fold(0.0, f64::max), "ms");
        }
        Ok(())
    }
}

async fn timestamps(load: &Load, latencies: &Latencies) -> Result<!> {
    let mut open: Option<Probe> = None;
    loop {
        let request = async |leader: &BenchedServer| {
            if let Some(mut probe) = open.take() {
                match probe.request().await {
                    Ok(_) => open = Some(probe),
                    // The leader ends the stream on purpose, so that its clients read the members.
                    Err(error) if error.to_string().contains(MEMBERS_CHANGED) => {}
                    Err(error) => return Err(error),
                }
            }
            if open.is_none() {
                // This also waits for a timestamp.
                open = Some(Box::pin(Probe::open(leader)).await?);
            }
            Ok(())
        };
        latencies.time(load.repeat(TIMESTAMPS, request)).await?;
        sleep(READ_PAUSE).await;
    }
}

async fn lookups(load: &Load, layout: Layout, latencies: &Latencies) -> Result<!> {
    let mut open = None;
    for wanted in scattered(layout.size.regions).map(|i| layout.region(i)) {
        let request = async |leader: &BenchedServer| {
            let mut client = match open.take() {
                Some(client) => client,
                None => PdClient::new(leader.channel().await?),
            };
            let (header, region_key) = (leader.header(), wanted.start_key.clone());
            let request = GetRegionRequest { header, region_key, ..Default::default() };
            let found = client.get_region(request).await?.into_inner();
            check("GetRegion", found.header.as_ref())?;
            let is_correct = found.region.as_ref().is_some_and(|region| region.id == wanted.id)
                && found.leader.as_ref() == wanted.peers.first();
            ensure!(is_correct, "instead of Region {}: {found:?}", wanted.id);
            open = Some(client);
            Ok(())
        };
        latencies.time(load.repeat(LOOKUPS, request)).await?;
        sleep(READ_PAUSE).await;
    }
    bail!("there are no Regions")
}

/// Changes the rule of one table after another, and changes it back, so that the cluster keeps its size.
async fn ddl(load: &Load, layout: Layout, rule: Rule, latencies: &Latencies) -> Result<!> {
    let client = ApiClient::new("");
    for table in scattered(layout.tables) {
        let has_rule = table < layout.with_rules;
        for sets in [!has_rule, has_rule] {
            let request = async |leader: &BenchedServer| {
                let client = client.at(&leader.address);
                if sets { rule.set(&client, table).await } else { rule.delete(&client, table).await }
            };
            latencies.time(load.repeat(DDL, request)).await?;
            sleep(DDL_PAUSE).await;
        }
    }
    bail!("there are no tables")
}
