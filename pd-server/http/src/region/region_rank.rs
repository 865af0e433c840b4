//! The largest Regions by one measure, and histograms of Regions. Each uses one pass, and only as much memory
//! as its response.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use pd_cluster::RegionScan;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use scheduler::{RegionId, RegionRef};
use serde::Serialize;

use super::region_list;
use crate::HttpResult;
use crate::codec::json;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::routing::{Route, Session, not_found};

/// Default number of Regions in a list.
const LIMIT_DEFAULT: i64 = 16;
/// The maximum number of Regions in a list.
pub const LIMIT_MAX: usize = 10_240;
/// The maximum number of bars in a histogram. Nobody could read more, so they are rejected.
const BARS_MAX: usize = 65_536;
/// Default width of a bar for sizes, in MiB.
const SIZE_BOUND: u64 = 1;
/// Default width of a bar for numbers of keys.
const KEYS_BOUND: u64 = 1_000;

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/regions/{rank}", Read, Leader, largest).bulk(),
        Route::get("/pd/api/v1/regions/check/hist-size", Read, Leader, sizes).bulk().label("GetSizeHistogram"),
        Route::get("/pd/api/v1/regions/check/hist-keys", Read, Leader, keys).bulk().label("GetKeysHistogram"),
    ]
}

/// The value by which Regions are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RankedValue {
    WriteFlow,
    ReadFlow,
    WriteQuery,
    ReadQuery,
    ConfVer,
    Version,
    Size,
    Keys,
    Cpu,
}

impl RankedValue {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "writeflow" => Self::WriteFlow,
            "readflow" => Self::ReadFlow,
            "writequery" => Self::WriteQuery,
            "readquery" => Self::ReadQuery,
            "confver" => Self::ConfVer,
            "version" => Self::Version,
            "size" => Self::Size,
            "keys" => Self::Keys,
            "cpu" => Self::Cpu,
            _ => return None,
        })
    }

    fn of(self, region: &RegionRef<'_>) -> u64 {
        match self {
            RankedValue::WriteFlow => region.flow().bytes_written,
            RankedValue::ReadFlow => region.flow().bytes_read,
            RankedValue::WriteQuery => region.queries().written,
            RankedValue::ReadQuery => region.queries().read,
            RankedValue::ConfVer => region.epoch().conf_ver,
            RankedValue::Version => region.epoch().version,
            RankedValue::Size => region.size_mib(),
            RankedValue::Keys => region.keys(),
            RankedValue::Cpu => region.cpu_percent(),
        }
    }
}

/// The maximum number of Regions in the list, from the query.
pub fn limit(query: &Query) -> Result<usize, String> {
    let limit = query.integer("limit", LIMIT_DEFAULT)?;
    Ok(usize::try_from(limit).unwrap_or(0).min(LIMIT_MAX))
}

/// The largest Regions first. Of equal ones, the one with the lowest ID comes first.
async fn largest(session: Session, Path(rank): Path<String>, query: Query) -> HttpResult {
    let measure = RankedValue::named(&rank).ok_or_else(not_found)?;
    let limit = limit(&query).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let routes = cluster.regions();
    // The smallest Region in the heap is on top.
    let mut kept: BinaryHeap<Reverse<(u64, Reverse<RegionId>)>> = BinaryHeap::new();
    if limit > 0 {
        let mut pass = RegionScan::new(&[], &[]);
        pass.visit_remaining(routes.reported(), &session.limits().region_passes, |region| {
            let score = (measure.of(region), Reverse(region.id()));
            if kept.len() < limit {
                kept.push(Reverse(score));
            } else if let Some(mut least) = kept.peek_mut()
                && score > least.0
            {
                *least = Reverse(score);
            }
            true
        })
        .await;
    }
    let ranked = kept.into_sorted_vec();
    let views: Vec<_> = ranked.iter().filter_map(|Reverse((_, Reverse(id)))| routes.get_by_id(*id)).collect();
    Ok(region_list::whole(&views))
}

#[derive(Serialize)]
struct Bar {
    start: u64,
    end: u64,
    count: u64,
}

/// Histogram of the sizes of Regions in MiB.
async fn sizes(session: Session, query: Query) -> HttpResult {
    histogram(session, query, SIZE_BOUND, RankedValue::Size).await
}

/// Histogram of the numbers of keys in Regions.
async fn keys(session: Session, query: Query) -> HttpResult {
    histogram(session, query, KEYS_BOUND, RankedValue::Keys).await
}

async fn histogram(session: Session, query: Query, bound_min: u64, measure: RankedValue) -> HttpResult {
    let bound = match query.integer("bound", 0) {
        Ok(bound) => u64::try_from(bound).unwrap_or(0).max(bound_min),
        Err(text) => return Err(json::bad_request(&text)),
    };
    let cluster = session.bootstrapped()?;
    let mut bars: BTreeMap<u64, u64> = BTreeMap::new();
    let mut pass = RegionScan::new(&[], &[]);
    pass.visit_remaining(cluster.regions().reported(), &session.limits().region_passes, |region| {
        *bars.entry(measure.of(region) / bound).or_default() += 1;
        bars.len() <= BARS_MAX
    })
    .await;
    if bars.len() > BARS_MAX {
        return Err(json::bad_request(format!(
            "bound: {bound} gives more than {BARS_MAX} bars; ask with a larger one"
        )));
    }
    let bar = |(place, count): (u64, u64)| {
        let start = place * bound;
        Bar { start, end: start.saturating_add(bound - 1), count }
    };
    Ok(json::ok(&bars.into_iter().map(bar).collect::<Vec<_>>()))
}
