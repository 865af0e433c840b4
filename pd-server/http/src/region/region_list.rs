//! Streams lists of Regions. A part of the index is read once the client has taken the part before, so a list
//! of a million Regions needs no more memory than one of five thousand. The planner's owner is not asked.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::Response;
use pd_cluster::{Cluster, RegionFilter, RegionSearch, Routes};
use pd_limits::Budget;
use scheduler::{KeyRange, RegionRef, RegionView};

use super::region_view::{RegionWriter, write_list, write_region};
use crate::codec::json;

/// A range with up to this many Regions is not streamed, and has an exact count.
const UNSTREAMED_MAX: usize = 512;
/// A search writes this much, about 4,000 Regions, before it responds. It has to find further Regions twice,
/// because their count precedes the list.
const WRITTEN_AHEAD_BYTES: usize = 2 << 20;
/// Bytes of a streamed part: large enough to be efficient, small enough for a socket buffer.
const PART_BYTES: usize = 64 << 10;
const END: &[u8] = b"]}";

/// `{"count":N,"regions":[...]}` with at most `limit` selected Regions, in key order. The count of a long
/// list is from the start of the response and may be outdated.
pub async fn select(
    mut search: RegionSearch,
    passes: &Budget,
    limit: usize,
    select: RegionFilter,
) -> Response<Body> {
    let (mut items, mut parts) = (Items::new(select, limit), Vec::new());
    items.add_turn(&mut search);
    if items.is_complete(&search) {
        return items.respond(parts);
    }
    // This also limits the memory for what is written ahead.
    let _permit = passes.take(1).await;
    let write = |region: &RegionRef<'_>| {
        items.add(region);
        if items.out.len() >= PART_BYTES {
            parts.push(items.take());
        }
        items.count < limit && parts.len() * PART_BYTES < WRITTEN_AHEAD_BYTES
    };
    search.visit(write).await;
    let mut count = items.count;
    if count < limit {
        let add = |region: &RegionRef<'_>| {
            count += usize::from((items.select)(region));
            count < limit
        };
        search.clone().visit(add).await;
    }
    if count == items.count {
        return items.respond(parts);
    }
    parts.insert(0, (head(count.min(limit)) + "[").into());
    stream_list(parts, search, items)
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
    let search = RegionSearch::within(routes.reported(), [range]);
    stream_list(vec![(head(count) + "[").into()], search, Items::new(Arc::new(|_| true), usize::MAX))
}

/// Sends the parts that are `written`, and then the rest of the search.
fn stream_list(written: Vec<Bytes>, search: RegionSearch, items: Items) -> Response<Body> {
    let rest = stream::unfold(Some((search, items)), |listing| async move {
        let (mut search, mut items) = listing?;
        while items.out.len() < PART_BYTES {
            // A client that reads fast never makes its connection wait, so other tasks would otherwise get no
            // turn.
            tokio::task::yield_now().await;
            items.add_turn(&mut search);
            if items.is_complete(&search) {
                items.out.extend_from_slice(END);
                return Some((items.out.into(), None));
            }
        }
        Some((items.take(), Some((search, items))))
    });
    json::stream(Body::from_stream(stream::iter(written).chain(rest).map(Ok::<_, !>)))
}

/// Writes the selected Regions as the items of an array.
struct Items {
    select: RegionFilter,
    limit: usize,
    count: usize,
    writer: RegionWriter,
    out: Vec<u8>,
}

impl Items {
    fn new(select: RegionFilter, limit: usize) -> Self {
        Items { select, limit, count: 0, writer: RegionWriter::default(), out: Vec::new() }
    }

    fn add(&mut self, region: &RegionRef<'_>) {
        if self.count < self.limit && (self.select)(region) {
            if self.count > 0 {
                self.out.push(b',');
            }
            self.count += 1;
            self.writer.write(&mut self.out, region);
        }
    }

    /// Adds the Regions of one turn of the search, until a part is full.
    fn add_turn(&mut self, search: &mut RegionSearch) {
        search.turn(|region| {
            self.add(region);
            self.count < self.limit && self.out.len() < PART_BYTES
        });
    }

    fn is_complete(&self, search: &RegionSearch) -> bool {
        self.count == self.limit || search.is_over()
    }

    /// The whole list, of which `parts` were taken before.
    fn respond(self, mut parts: Vec<Bytes>) -> Response<Body> {
        parts.insert(0, (head(self.count) + "[").into());
        parts.extend([self.out.into(), Bytes::from_static(END)]);
        json::stream(Body::from(parts.concat()))
    }

    fn take(&mut self) -> Bytes {
        // A streamed part ends with a whole page of the index, so it has more than `PART_BYTES`.
        std::mem::replace(&mut self.out, Vec::with_capacity(2 * PART_BYTES)).into()
    }
}
