//! Slowdown of timestamps by open dashboard pages.

use std::time::Duration;

use anyhow::Result;

use super::latency;
use super::target::BenchedServer;
use crate::pages::Pages;

const PAGES: usize = 50;
/// HTTP calls per second of all pages together.
const CALLS_PER_S: u64 = 200;
/// A round must contain the updates of the pages, which come once a second.
const ROUND: Duration = Duration::from_secs(2);

/// Returns the p99 latency of a timestamp with pages open, in ms.
pub async fn tso_p99_ms(server: &BenchedServer, length: Duration) -> Result<f64> {
    let url = format!("http://{}", server.address);
    let open = async || Pages::open(&url, PAGES, CALLS_PER_S).await;
    let close = async |pages: Pages| pages.close().await.map(drop);
    latency::tso_p99_ms(server, length, ROUND, "pages", open, close).await
}
