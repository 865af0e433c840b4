//! Streams lists of Regions. A part of the index is read once the client has taken the part before, so a list of a
//! million Regions needs no more memory than one of a thousand. The planner's owner is not asked.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures::stream;
use http::Response;
use pd_cluster::{Cluster, RegionFilter, RegionSearch, Routes};
use pd_limits::Budget;
use scheduler::{KeyRange, RegionView};

use super::region_view::{RegionWriter, write_list, write_region};
use crate::codec::json;

/// A list of up to this many Regions is not streamed, and has an exact count.
const UNSTREAMED_MAX: usize = 512;
/// Bytes of a streamed part: large enough to be efficient, small enough for a socket buffer.
const PART_BYTES: usize = 64 << 10;

/// `{"count":N,"regions":[...]}` with at most `limit` selected Regions, in key order. The count of a long list is from
/// the start of the response and may be outdated.
pub async fn select(
    search: RegionSearch,
    passes: &Budget,
    limit: usize,
    select: RegionFilter,
) -> Response<Body> {
    let (mut count, mut first) = (0, Vec::new());
    search
        .clone()
        .visit_remaining(passes, |region| {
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
    stream_list(search, count.min(limit), limit, select)
}

/// All Regions that have keys from `start` up to `end`, in the same form as [`select`].
pub async fn range(cluster: &Cluster, start: &[u8], end: &[u8]) -> Response<Body> {
    let first = cluster.regions().scan(start, end, UNSTREAMED_MAX + 1);
    if first.len() <= UNSTREAMED_MAX {
        return whole(&first);
    }
    let count = usize::try_from(cluster.count_regions(start, end).await).unwrap_or(usize::MAX);
    let range = KeyRange { start_key: Bytes::copy_from_slice(start), end_key: Bytes::copy_from_slice(end) };
    stream_range(cluster.regions(), range, count)
}

pub fn all(routes: &Routes) -> Response<Body> {
    if routes.reported().is_empty() {
        // At most the bootstrapped Region, which has sent no heartbeat yet.
        return whole(&routes.scan(&[], &[], 1));
    }
    stream_range(routes, KeyRange::default(), routes.len())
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

fn stream_range(routes: &Routes, range: KeyRange, count: usize) -> Response<Body> {
    stream_list(RegionSearch::within(routes.reported(), [range]), count, usize::MAX, Arc::new(|_| true))
}

fn stream_list(search: RegionSearch, count: usize, limit: usize, select: RegionFilter) -> Response<Body> {
    let listing = Listing {
        search,
        select,
        head: Some(head(count) + "["),
        left: limit,
        is_first: true,
        is_over: false,
    };
    json::stream(Body::from_stream(stream::unfold(listing, |mut listing| async move {
        let part = listing.part().await?;
        Some((Ok::<_, std::convert::Infallible>(part), listing))
    })))
}

struct Listing {
    search: RegionSearch,
    select: RegionFilter,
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
        let (mut out, mut writer) = (Vec::with_capacity(2 * PART_BYTES), RegionWriter::default());
        out.extend_from_slice(self.head.take().unwrap_or_default().as_bytes());
        while out.len() < PART_BYTES && !self.is_over {
            // A client that reads fast never makes its connection wait, so other tasks would otherwise get no turn.
            tokio::task::yield_now().await;
            self.search.turn(|region| {
                if self.left > 0 && (self.select)(region) {
                    self.left -= 1;
                    if !std::mem::take(&mut self.is_first) {
                        out.push(b',');
                    }
                    writer.write(&mut out, region);
                }
                self.left > 0 && out.len() < PART_BYTES
            });
            self.is_over = self.left == 0 || self.search.is_over();
        }
        if self.is_over {
            out.extend_from_slice(b"]}");
        }
        Some(out.into())
    }
}
