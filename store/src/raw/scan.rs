//! Scans a part of one Region. The client continues in the next Region itself.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use proto::kvrpcpb::{KvPair, RawScanRequest};

use super::read::{MAX_RESPONSE_BYTES, confirm, engine_failed, response_too_large};
use super::request::Admitted;
use crate::engine::Order;
use crate::region_error::{self, RegionError};
use crate::{KeyRange, StoreCore, keys};

/// Most pairs in one response. The standard client has the same limit.
pub const MAX_LIMIT: u32 = 10_240;

pub async fn scan(
    core: &Arc<StoreCore>,
    request: &Admitted,
    ask: &RawScanRequest,
) -> Result<Vec<KvPair>, RegionError> {
    let Some((range, order)) = bounds(&request.range, ask, || {
        region_error::key_not_in_region(&ask.start_key, &request.peer.region())
    })?
    else {
        return Ok(Vec::new());
    };
    confirm(core, &request.peer).await?;
    let (engine, limit, key_only) = (core.engine.clone(), ask.limit as usize, ask.key_only);
    let work = tokio::task::spawn_blocking(move || {
        let (start, end) = keys::data_bounds(&range);
        let mut pairs = Vec::new();
        let mut bytes = 0;
        engine.scan(&start, &end, order, &mut |key, value| {
            if pairs.len() == limit || bytes > MAX_RESPONSE_BYTES {
                return ControlFlow::Break(());
            }
            let key = Bytes::copy_from_slice(keys::user_key(key));
            let value = if key_only { Bytes::new() } else { Bytes::copy_from_slice(value) };
            bytes += key.len() + value.len();
            pairs.push(KvPair { key, value, ..KvPair::default() });
            ControlFlow::Continue(())
        })?;
        Ok::<_, std::io::Error>((pairs, bytes))
    });
    let done = work.await.map_err(region_error::other)?;
    let (pairs, bytes) = done.map_err(|failed| engine_failed(core, &failed))?;
    request.check_after(core)?;
    if bytes > MAX_RESPONSE_BYTES {
        return Err(response_too_large("a smaller limit"));
    }
    super::read::count(core, &request.peer, pairs.len(), bytes);
    if let Some(buckets) = request.peer.buckets.load_full() {
        for pair in &pairs {
            buckets.flow(&pair.key).read(1, (pair.key.len() + pair.value.len()) as u64);
        }
    }
    Ok(pairs)
}

/// The part of the Region to scan, and the direction. A forward scan covers `[start_key, end_key)`. In a
/// reverse scan, `start_key` is the excluded upper bound, and `end_key` the included lower one. An empty key
/// means no bound.
fn bounds(
    region: &KeyRange,
    ask: &RawScanRequest,
    elsewhere: impl FnOnce() -> RegionError,
) -> Result<Option<(KeyRange, Order)>, RegionError> {
    if ask.limit == 0 {
        return Ok(None);
    }
    if ask.reverse {
        let asked = KeyRange::new(ask.end_key.clone(), ask.start_key.clone());
        return Ok(region.intersect(&asked).map(|range| (range, Order::Descending)));
    }
    if !region.contains(&ask.start_key) {
        return Err(elsewhere());
    }
    let asked = KeyRange::new(ask.start_key.clone(), ask.end_key.clone());
    Ok(region.intersect(&asked).map(|range| (range, Order::Ascending)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(start: &'static str, end: &'static str, reverse: bool) -> RawScanRequest {
        RawScanRequest {
            start_key: start.into(),
            end_key: end.into(),
            limit: 10,
            reverse,
            ..RawScanRequest::default()
        }
    }

    fn of(ask: &RawScanRequest) -> Result<Option<(KeyRange, Order)>, RegionError> {
        bounds(&KeyRange::new("b", "m"), ask, RegionError::default)
    }

    #[test]
    fn a_scan_stays_in_its_region() {
        let forwards = |start, end| of(&ask(start, end, false)).map(|found| found.map(|(range, _)| range));
        assert_eq!(forwards("c", "f"), Ok(Some(KeyRange::new("c", "f"))));
        assert_eq!(forwards("c", ""), Ok(Some(KeyRange::new("c", "m"))));
        assert_eq!(forwards("f", "c"), Ok(None));
        assert!(forwards("a", "c").is_err() && forwards("m", "").is_err());
        let (range, order) = of(&ask("f", "c", true)).unwrap().unwrap();
        assert_eq!((range, order), (KeyRange::new("c", "f"), Order::Descending));
        let (range, _) = of(&ask("", "", true)).unwrap().unwrap();
        assert_eq!(range, KeyRange::new("b", "m"));
        let (range, _) = of(&ask("z", "f", true)).unwrap().unwrap();
        assert_eq!(range, KeyRange::new("f", "m"));
        let nothing = RawScanRequest { limit: 0, ..ask("c", "f", false) };
        assert_eq!(of(&nothing), Ok(None));
    }
}
