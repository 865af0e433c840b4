//! Streams lists of Regions. A part of the index is read once the client has taken the part before, so a list of a
//! million Regions needs no more memory than one of a thousand. The planner's owner is not asked.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures::stream;
use http::Response;
use pd_cluster::{PAGES_PER_TURN, RegionFilter, RegionScan, Routes};
use pd_limits::Budget;
use scheduler::{RegionReader, RegionView};

use super::region_view::{write_list, write_region};
use crate::codec::json;

/// A list of up to this many Regions is not streamed, and has an exact count.
const UNSTREAMED_MAX: usize = 512;
/// Bytes of a streamed part: large enough to be efficient, small enough for a socket buffer.
const PART_BYTES: usize = 64 << 10;

/// `{"count":N,"regions":[...]}` with at most `limit` selected Regions, in key order. The count of a long list is from
/// the start of the response and may be outdated.
pub async fn select(routes: &Routes, passes: &Budget, limit: usize, select: RegionFilter) -> Response<Body> {
    let reader = routes.reported().clone();
    let (mut count, mut first) = (0, Vec::new());
    RegionScan::new(&[], &[])
        .visit_remaining(&reader, passes, |region| {
            if select(region) {
                count += 1;
                if first.len() < UNSTREAMED_MAX {
                    first.push(region.view());
                }
            }
            count < limit
        })
        .await;
    if count <= UNSTREAMED_MAX {
        return whole(&first);
    }
    stream_list(reader, RegionScan::new(&[], &[]), count.min(limit), limit, select)
}

/// All Regions that have keys from `start` up to `end`, in the same form as [`select`].
pub async fn range(routes: &Routes, passes: &Budget, start: &[u8], end: &[u8]) -> Response<Body> {
    let first = routes.scan(start, end, UNSTREAMED_MAX + 1);
    if first.len() <= UNSTREAMED_MAX {
        return whole(&first);
    }
    let (reader, mut count) = (routes.reported().clone(), 0);
    RegionScan::new(start, end)
        .visit_remaining(&reader, passes, |_| {
            count += 1;
            true
        })
        .await;
    stream_list(reader, RegionScan::new(start, end), count, usize::MAX, Arc::new(|_| true))
}

pub fn all(routes: &Routes) -> Response<Body> {
    if routes.reported().is_empty() {
        // At most the bootstrapped Region, which has sent no heartbeat yet.
        return whole(&routes.scan(&[], &[], 1));
    }
    stream_list(
        routes.reported().clone(),
        RegionScan::new(&[], &[]),
        routes.len(),
        usize::MAX,
        Arc::new(|_| true),
    )
}

/// A list that is already in memory.
pub fn whole(views: &[RegionView]) -> Response<Body> {
    let mut out = Vec::new();
    write_list(&mut out, &head(views.len()), views, write_region);
    out.push(b'}');
    json::stream(Body::from(out))
}

pub fn one(view: &RegionView) -> Response<Body> {
    let mut out = Vec::new();
    write_region(&mut out, view);
    json::stream(Body::from(out))
}

/// The text before the array of Regions.
fn head(count: usize) -> String {
    format!("{{\"count\":{count},\"regions\":")
}

fn stream_list(
    reader: RegionReader,
    pass: RegionScan,
    count: usize,
    limit: usize,
    select: RegionFilter,
) -> Response<Body> {
    let listing = Listing {
        reader,
        select,
        pass,
        head: Some(head(count) + "["),
        left: limit,
        is_first: true,
        is_over: false,
    };
    json::stream(Body::from_stream(stream::unfold(listing, |mut listing| async move {
        // A client that reads fast never makes its connection wait. Without this, other tasks would get no turn for many parts.
        tokio::task::yield_now().await;
        let part = listing.part().await?;
        Some((Ok::<_, std::convert::Infallible>(part), listing))
    })))
}

struct Listing {
    reader: RegionReader,
    select: RegionFilter,
    pass: RegionScan,
    head: Option<String>,
    left: usize,
    is_first: bool,
    is_over: bool,
}

impl Listing {
    /// The next part. `None` after the last one.
    async fn part(&mut self) -> Option<Bytes> {
        if self.is_over {
            return None;
        }
        // A part ends with a whole page of the index, so it has more than `PART_BYTES`.
        let mut out = Vec::with_capacity(2 * PART_BYTES);
        out.extend_from_slice(self.head.take().unwrap_or_default().as_bytes());
        let mut pages = 0_usize;
        while out.len() < PART_BYTES {
            let (select, left, is_first) = (&self.select, &mut self.left, &mut self.is_first);
            let more = self.pass.page(&self.reader, |region| {
                if *left == 0 || !select(region) {
                    return;
                }
                *left -= 1;
                if !std::mem::take(is_first) {
                    out.push(b',');
                }
                write_region(&mut out, &region.view());
            });
            if !more || self.left == 0 {
                out.extend_from_slice(b"]}");
                self.is_over = true;
                break;
            }
            pages += 1;
            if pages.is_multiple_of(PAGES_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
        Some(out.into())
    }
}
