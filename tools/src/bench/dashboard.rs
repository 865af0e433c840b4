//! Slowdown of timestamps by open dashboard pages.

use std::time::Duration;

use anyhow::Result;
use testkit::pages::Pages;

use super::report::Figure;
use super::{BenchPlan, group, latency};

const PAGES: usize = 50;
/// HTTP calls per second of all pages together.
const CALLS_PER_S: u64 = 200;
/// A round must contain the updates of the pages, which come once a second.
const ROUND: Duration = Duration::from_secs(2);

/// Measures the p99 latency of a timestamp with pages open.
pub async fn figure(plan: &BenchPlan) -> Result<Option<Figure>> {
    let name = "dashboard_tso_ms";
    if !plan.wants(name) {
        return Ok(None);
    }
    println!("pages: timestamps with {PAGES} pages open and {CALLS_PER_S} calls/s");
    let (_cluster, server) = group(plan, 1).await?;
    let url = format!("http://{}", server.address);
    let open = async || Pages::open(&url, PAGES, CALLS_PER_S).await;
    let close = async |pages: Pages| pages.close().await.map(drop);
    let ms = latency::tso_p99_ms(&server, plan.length, ROUND, "pages", open, close).await?;
    Ok(Some(Figure::tso_p99(name, ms)))
}
