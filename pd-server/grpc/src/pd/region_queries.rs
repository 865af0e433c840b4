//! Lookups of many Regions together: the stream of batched queries, and scans of several ranges.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{StreamExt, stream};
use pd_cluster::{Cluster, LeaderSession};
use pd_front::{Policy, ResponseGuards};
use pd_kv::redaction;
use pd_limits::QUERIES_PER_REQUEST;
use prost::encoding::{DecodeContext, decode_key, message, skip_field};
use prost::{DecodeError, Message};
use proto::codec::Received;
use proto::methods::{Method, pd as method};
use proto::pdpb::ErrorType;
use proto::{RequestWithHeader, metapb, pdpb as wire};
use scheduler::model::PeerId;
use scheduler::{KeyRange, RegionId, RegionReader, RegionRef, RegionView};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::conversions::{epoch_to_wire, peer_to_wire, region_to_wire};
use super::encoded::{Encoded, RegionEncoder};
use super::regions::{
    REGION_BYTES, REGIONS_PER_TURN, RegionSource, ScanPermit, limit, look_up, pause, response_bytes,
};
use crate::dispatch::call::Call;
use crate::dispatch::header::{self, PdError, PdResult};
use crate::dispatch::response_memory::guarded_stream;
use crate::dispatch::rpcs::{RpcResult, Rpcs, Special};
use crate::dispatch::words::{NamedLeader, Never, Normal, Read};

/// Maximum number of ranges per call. TiDB up to v8.5.2 sends all ranges of a statement, but its keys are so
/// long that fewer than these fit into a message.
const RANGES_MAX: usize = 3_000_000;
/// Maximum number of keys and IDs per message of the stream. Each may add a Region to the response.
const QUERIES_MAX: usize = 65_536;
/// Number of lookups after which a message lets other calls of the thread run. There are few, because
/// timestamps wait meanwhile.
const LOOKUPS_IN_A_ROW: usize = 256;

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.bidi_stream(method::QueryRegion, Policy::new(Read, NamedLeader, Never, Normal), query_region).with(Special::RegionLookup);
    rpcs.unary(Method::new(method::BatchScanRegions.path), Policy::new(Read, NamedLeader, Never, Normal), batch_scan_regions).with(Special::RangeLookup);
}

/// Responds to each message with the Regions that it asks for, in the order of the messages, until the client
/// closes the stream or this member loses leadership.
async fn query_region(
    call: Call,
    request: Request<Streaming<wire::QueryRegionRequest>>,
) -> RpcResult<BoxStream<wire::QueryRegionResponse>> {
    let (session, memory) = (call.leader().open_stream().await?, ResponseGuards::default());
    let queries = QueryStream { session, requests: request.into_inner(), call, memory: memory.clone() };
    Ok(guarded_stream(stream::unfold(Some(queries), async |queries| queries?.next().await), memory))
}

/// A client's stream of queries.
struct QueryStream {
    session: Arc<LeaderSession>,
    requests: Streaming<wire::QueryRegionRequest>,
    call: Call,
    memory: ResponseGuards,
}

impl QueryStream {
    async fn next(mut self) -> Option<(Result<wire::QueryRegionResponse, Status>, Option<Self>)> {
        let session = Arc::clone(&self.session);
        let response = session.during(async {
            match self.requests.next().await {
                Some(request) => self.respond(request?).await.map(Some),
                None => Ok(None),
            }
        });
        let response = response.await.unwrap_or_else(|lost| Err(lost.into())).transpose()?;
        let should_continue = response.is_ok().then_some(self);
        Some((response, should_continue))
    }

    async fn respond(
        &mut self,
        request: wire::QueryRegionRequest,
    ) -> Result<wire::QueryRegionResponse, Status> {
        let asked = request.keys.len() + request.prev_keys.len() + request.ids.len();
        self.call.throttle(1 + asked.min(QUERIES_MAX) / QUERIES_PER_REQUEST).await?;
        let bytes = asked.min(QUERIES_MAX) * REGION_BYTES;
        let memory = self.call.memory().reserve(bytes).await?;
        let began = Instant::now();
        let response = respond_to_query(&self.call, &self.session, request).await?;
        let metrics = &self.call.services().metrics;
        metrics.query_region.record_time(began.elapsed(), 1);
        metrics.looked_up.inc_by(asked as u64);
        self.memory.keep(memory.shrink_to(response.encoded_len()));
        Ok(response)
    }
}

async fn respond_to_query(
    call: &Call,
    session: &Arc<LeaderSession>,
    request: wire::QueryRegionRequest,
) -> Result<wire::QueryRegionResponse, Status> {
    session.check_cluster_id(request.cluster_id()).map_err(header::wrong_cluster)?;
    let result = match session
        .cluster()
        .map_err(PdError::from)
        .and_then(|cluster| check_query(&request).map(|()| cluster))
    {
        Ok(cluster) => Ok(query(session, &cluster, request).await),
        Err(refusal) => Err(refusal),
    };
    header::respond(call, session.cluster_id, session.confirm(result).await?).map(Response::into_inner)
}

fn check_query(request: &wire::QueryRegionRequest) -> PdResult<()> {
    let asked = request.keys.len() + request.prev_keys.len() + request.ids.len();
    if asked > QUERIES_MAX {
        return Err(PdError::unknown(format!("{asked} keys and ids, at most {QUERIES_MAX} in one message")));
    }
    Ok(())
}

async fn query(
    session: &LeaderSession,
    cluster: &Cluster,
    request: wire::QueryRegionRequest,
) -> wire::QueryRegionResponse {
    // `reported` has the Regions that sent heartbeats. `routes` also has the bootstrapped one until it sends
    // its first.
    let (routes, reported) = (cluster.regions(), cluster.regions().reported());
    let asked = request.keys.len() + request.prev_keys.len() + request.ids.len();
    let mut found =
        FoundRegions { session, need_buckets: request.need_buckets, regions: HashMap::with_capacity(asked) };
    // In the two maps of the response, ID 0 means that no Region was found.
    let mut looked_up = 0;
    let mut key_id_map = Vec::with_capacity(request.keys.len());
    for key in preloaded(reported, &request.keys) {
        // Right after a split, the index may know only one half. For a key in the other half, it returns the
        // Region as it was before the split, under the same ID. If the response already has the smaller
        // Region with this ID, the key is not in it.
        let id = reported.region_ref(key, |region| {
            if holds(found.add_from_index(region), key) { region.id().0 } else { 0 }
        });
        key_id_map.push(id.or_else(|| Some(found.add_copy(&routes.get(key)?))).unwrap_or_default());
        pause(&mut looked_up, LOOKUPS_IN_A_ROW).await;
    }
    let mut prev_key_id_map = Vec::with_capacity(request.prev_keys.len());
    for key in preloaded(reported, &request.prev_keys) {
        let id = reported.region_ref_before(key, |region| {
            found.add_from_index(region);
            region.id().0
        });
        prev_key_id_map.push(id.or_else(|| Some(found.add_copy(&routes.get_prev(key)?))).unwrap_or_default());
        pause(&mut looked_up, LOOKUPS_IN_A_ROW).await;
    }
    for id in request.ids.iter().map(|id| RegionId(*id)) {
        let in_index = reported.region_ref_by_id(id, |region| {
            found.add_from_index(region);
        });
        if let (None, Some(view)) = (in_index, routes.get_by_id(id)) {
            found.add_copy(&view);
        }
        pause(&mut looked_up, LOOKUPS_IN_A_ROW).await;
    }
    wire::QueryRegionResponse { header: None, key_id_map, prev_key_id_map, regions_by_id: found.regions }
}

/// Returns the keys in their order, and prepares the lookups of the next ones.
fn preloaded<'a>(reader: &'a RegionReader, keys: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + Send {
    keys.chunks(RegionReader::PRELOADED_KEYS).inspect(|keys| reader.preload(keys)).flatten()
}

/// The Regions of one response, each of them once.
struct FoundRegions<'a> {
    session: &'a LeaderSession,
    need_buckets: bool,
    regions: HashMap<u64, wire::RegionResponse>,
}

impl FoundRegions<'_> {
    /// Adds a Region directly from the index. Copying everything that is known about it would cost as much
    /// again as the lookup.
    fn add_from_index(&mut self, region: &RegionRef<'_>) -> &wire::RegionResponse {
        let id = region.id();
        let (session, need_buckets) = (self.session, self.need_buckets);
        self.regions.entry(id.0).or_insert_with(|| {
            let mut response = region_ref_to_wire(region);
            response.buckets = buckets(session, id, need_buckets);
            response
        })
    }

    /// Adds a Region that is not in the index. Returns its ID.
    fn add_copy(&mut self, view: &RegionView) -> u64 {
        let id = view.meta.id;
        let wire::Region { region, leader, down_peers, pending_peers, .. } = region_to_wire(view);
        let buckets = buckets(self.session, id, self.need_buckets);
        let response = wire::RegionResponse { region, leader, down_peers, pending_peers, buckets };
        self.regions.insert(id.0, response);
        id.0
    }
}

fn holds(found: &wire::RegionResponse, key: &[u8]) -> bool {
    found.region.as_ref().is_some_and(|region| {
        *region.start_key <= *key && (region.end_key.is_empty() || *key < *region.end_key)
    })
}

fn region_ref_to_wire(region: &RegionRef<'_>) -> wire::RegionResponse {
    let peers: Vec<metapb::Peer> = region.peers().map(|peer| peer_to_wire(&peer)).collect();
    let leader = region.leader();
    let (down, pending) = region.unhealthy_peers().unwrap_or_default();
    let peer = |id: PeerId| peers.iter().find(|peer| peer.id == id.0).copied();
    wire::RegionResponse {
        leader: (leader.id != PeerId(0)).then(|| peer_to_wire(&leader)),
        down_peers: down
            .iter()
            .filter_map(|down| {
                Some(wire::PeerStats { peer: Some(peer(down.peer)?), down_seconds: down.seconds })
            })
            .collect(),
        pending_peers: pending.into_iter().filter_map(peer).collect(),
        region: Some(metapb::Region {
            id: region.id().0,
            start_key: region.start_key(),
            end_key: region.end_key(),
            region_epoch: Some(epoch_to_wire(region.epoch())),
            peers,
            ..Default::default()
        }),
        buckets: None,
    }
}

/// The buckets that the Region's leader last reported, if the caller wants them.
pub fn buckets(session: &LeaderSession, region: RegionId, wanted: bool) -> Option<metapb::Buckets> {
    let kept = wanted.then(|| session.buckets.get(region)).flatten()?;
    Some(kept.as_ref().clone())
}

/// A request whose ranges stay encoded, because an empty range takes 2 bytes in the message and 64 in memory.
struct EncodedScan {
    request: wire::BatchScanRegionsRequest,
    ranges: EncodedRanges,
}

/// Decodes one range after the other from the rest of a request.
#[derive(Clone)]
struct EncodedRanges(Bytes);

/// The field `ranges` of the request.
const RANGES_TAG: u32 = 3;

impl Received for EncodedScan {
    fn from_bytes(mut bytes: Bytes) -> Result<Self, DecodeError> {
        let (mut request, ranges) = (wire::BatchScanRegionsRequest::default(), EncodedRanges(bytes.clone()));
        let mut count = 0;
        while !bytes.is_empty() && count <= RANGES_MAX {
            let (tag, wire_type) = decode_key(&mut bytes)?;
            if tag == RANGES_TAG {
                skip_field(wire_type, tag, &mut bytes, DecodeContext::default())?;
                count += 1;
            } else {
                request.merge_field(tag, wire_type, &mut bytes, DecodeContext::default())?;
            }
        }
        Ok(Self { request, ranges })
    }
}

impl EncodedRanges {
    fn next_range(&mut self) -> PdResult<Option<wire::KeyRange>> {
        self.decode_next().map_err(|error| PdError::unknown(format!("invalid key range, {error}")))
    }

    fn decode_next(&mut self) -> Result<Option<wire::KeyRange>, DecodeError> {
        while !self.0.is_empty() {
            let (tag, wire_type) = decode_key(&mut self.0)?;
            if tag == RANGES_TAG {
                let mut range = wire::KeyRange::default();
                message::merge(wire_type, &mut range, &mut self.0, DecodeContext::default())?;
                return Ok(Some(range));
            }
            skip_field(wire_type, tag, &mut self.0, DecodeContext::default())?;
        }
        Ok(None)
    }
}

async fn batch_scan_regions(
    call: Call,
    request: Request<EncodedScan>,
) -> RpcResult<Encoded<wire::BatchScanRegionsResponse>> {
    let ranges = request.get_ref().ranges.clone();
    let request = request.map(|scan| scan.request);
    let (bytes, mut permit) = (response_bytes(request.get_ref().limit), ScanPermit::new(&call));
    let response =
        look_up(&call, bytes, request, |known, request| scan_ranges(known, request, ranges, &mut permit));
    let response = response.await?;
    Ok(permit.attach_to(response))
}

/// Returns the Regions of several ranges, which must be sorted and must not overlap. A Region that covers
/// parts of two ranges comes only once.
async fn scan_ranges(
    known: RegionSource,
    request: wire::BatchScanRegionsRequest,
    mut ranges: EncodedRanges,
    permit: &mut ScanPermit<'_>,
) -> PdResult<Encoded<wire::BatchScanRegionsResponse>> {
    let has_keys = check_ranges(ranges.clone()).await?;
    if let Some(first) = known.routes().unreported() {
        let mut region = region_to_wire(first);
        // Clients consider a response without a leader damaged.
        region.leader.get_or_insert_default();
        region.buckets = known.buckets(first.meta.id, request.need_buckets);
        let regions = Vec::from_iter(has_keys.then_some(region));
        return Ok(wire::BatchScanRegionsResponse { header: None, regions }.into());
    }
    let limit = limit(request.limit);
    let (mut regions, mut encoder, mut count) = (Vec::new(), RegionEncoder::default(), 0);
    let (mut last, mut scans) = (None::<(RegionId, Bytes)>, 0);
    while let Some(range) = ranges.next_range()? {
        let left = limit - count;
        if left == 0 {
            break;
        }
        // The last Region can reach into this range, too. It does not count again.
        let again =
            last.as_ref().filter(|(_, end)| end.is_empty() || *end > range.start_key).map(|(id, _)| *id);
        let asked = left + usize::from(again.is_some());
        let found = known.routes().reported().scan_refs(&range.start_key, &range.end_key, asked);
        if request.contain_all_key_range
            && let Some(hole) = hole(found.covered(), &range, found.len() < asked)
        {
            let kind = ErrorType::RegionsNotContainAllKeyRange;
            let text = format!("no region is known at key {}", redaction::key(&hole));
            return Err(PdError::Header(kind, text));
        }
        permit.take_for(count + found.len()).await?;
        regions.reserve(found.len() * REGION_BYTES);
        let mut added = None;
        for region in found.iter() {
            if Some(region.id()) != again && count < limit {
                encoder.read(&region);
                encoder.put_region(
                    &mut regions,
                    2,
                    known.buckets(region.id(), request.need_buckets).as_ref(),
                );
                added = Some(region);
                pause(&mut count, REGIONS_PER_TURN).await;
            }
        }
        last = added.map(|region| (region.id(), region.end_key())).or(last);
        pause(&mut scans, LOOKUPS_IN_A_ROW).await;
    }
    Ok(Encoded::of_parts([regions]))
}

/// Returns whether any of the ranges has keys.
async fn check_ranges(mut ranges: EncodedRanges) -> PdResult<bool> {
    let (mut end, mut count, mut has_keys) = (None::<Bytes>, 0, false);
    while let Some(range) = ranges.next_range()? {
        if count == RANGES_MAX {
            return Err(PdError::unknown(format!("the call exceeds the limit of {RANGES_MAX} key ranges")));
        }
        if !range.end_key.is_empty() && range.start_key > range.end_key {
            return Err(PdError::unknown("invalid key range, start key > end key"));
        }
        // An empty end key is the end of the key space, so no range can follow.
        if end.is_some_and(|end| end.is_empty() || range.start_key < end) {
            return Err(PdError::unknown("invalid key range, ranges overlapped"));
        }

        has_keys |= range.end_key.is_empty() || range.start_key < range.end_key;
        end = Some(range.end_key);
        pause(&mut count, REGIONS_PER_TURN).await;
    }
    Ok(has_keys)
}

/// The first key of a range that no Region covers. If the limit ended the scan (`complete` is false), the
/// rest of the range does not count.
fn hole(found: impl Iterator<Item = KeyRange>, range: &wire::KeyRange, complete: bool) -> Option<Bytes> {
    let mut covered = range.start_key.clone();
    for keys in found {
        if keys.start_key > covered {
            return Some(covered);
        }
        covered = keys.end_key;
        if covered.is_empty() {
            return None;
        }
    }
    let reached = !range.end_key.is_empty() && covered >= range.end_key;
    (complete && !reached).then_some(covered)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::pdpb::{BatchScanRegionsRequest, KeyRange, QueryRegionRequest};

    use super::{EncodedScan, QUERIES_MAX, Received, check_query, check_ranges};

    fn range(start: &str, end: &str) -> KeyRange {
        KeyRange { start_key: start.to_owned().into(), end_key: end.to_owned().into() }
    }

    fn view(start: &str, end: &str) -> scheduler::KeyRange {
        scheduler::KeyRange { start_key: start.to_owned().into(), end_key: end.to_owned().into() }
    }

    fn hole(found: &[scheduler::KeyRange], range: &KeyRange, complete: bool) -> Option<bytes::Bytes> {
        super::hole(found.iter().cloned(), range, complete)
    }

    #[test]
    fn a_message_has_one_limit_for_keys_and_ids() {
        let ids = |count| QueryRegionRequest { ids: vec![1; count], ..QueryRegionRequest::default() };
        let with_keys =
            |request| QueryRegionRequest { keys: vec!["k".into()], prev_keys: vec!["k".into()], ..request };
        assert!(check_query(&with_keys(ids(QUERIES_MAX - 2))).is_ok());
        assert!(check_query(&with_keys(ids(QUERIES_MAX - 1))).is_err());
    }

    async fn check(ranges: &[KeyRange]) -> Option<bool> {
        let request = BatchScanRegionsRequest { ranges: ranges.to_vec(), limit: 7, ..Default::default() };
        let scan = EncodedScan::from_bytes(request.encode_to_vec().into()).unwrap();
        assert_eq!((scan.request.limit, scan.request.ranges.len()), (7, 0), "no range is decoded in advance");
        check_ranges(scan.ranges).await.ok()
    }

    #[tokio::test]
    async fn ranges_are_in_order_and_apart() {
        assert_eq!(check(&[range("a", "b"), range("b", "c"), range("d", "")]).await, Some(true));
        assert_eq!(check(&[range("", "")]).await, Some(true));
        assert_eq!(check(&[range("a", "a")]).await, Some(false));
        for wrong in [
            vec![range("b", "a")],
            vec![range("a", "c"), range("b", "d")],
            vec![range("c", "d"), range("a", "b")],
            vec![range("a", ""), range("b", "c")],
        ] {
            assert_eq!(check(&wrong).await, None, "{wrong:?}");
        }
    }

    #[test]
    fn holes_are_found_and_the_limit_of_a_scan_is_no_hole() {
        let whole = [view("", "b"), view("b", "d"), view("d", "")];
        assert_eq!(hole(&whole, &range("a", "z"), true), None);
        assert_eq!(hole(&whole, &range("a", ""), true), None);
        assert_eq!(hole(&whole[..2], &range("a", "c"), true), None);
        assert_eq!(hole(&whole[..2], &range("a", "z"), true), Some("d".into()));
        assert_eq!(hole(&whole[..2], &range("a", "z"), false), None, "the limit cut it off");
        assert_eq!(hole(&[view("c", "d")], &range("a", "d"), true), Some("a".into()));
        assert_eq!(hole(&[view("a", "b"), view("c", "d")], &range("a", "d"), false), Some("b".into()));
        assert_eq!(hole(&[], &range("a", "b"), true), Some("a".into()));
    }
}
