//! Reads of keys for clients. A response is always complete, however many keys it has, because stores and Go
//! clients would assume that missing keys do not exist.
//!
//! A response that fits into one page is read and sent as a whole. A longer one is measured first, and then
//! encoded in parts while its client reads it.

use std::ops::ControlFlow;

use bytes::Bytes;
use futures::stream;
use pd_front::ResponseGuards;
use pd_kv::state::{KeyRange, KeyValue, Kv, KvError, PageLimit, RangeResult, Revision};
use pd_limits::{Budget, Memory, RESPONSE_BYTES_MAX, SMALL_RESPONSE_BYTES, SORTED_BYTES_MAX};
use prost::Message;
use tokio::runtime::Handle;
use tonic::{Response, Status};

use crate::dispatch::access::check_read;
use crate::dispatch::call::Call;
use crate::dispatch::long_response::LongResponse;
use crate::dispatch::rpcs::RpcResult;

/// Maximum number of keys that are read at a time. [`RESPONSE_BYTES_MAX`] limits their bytes.
const PAGE_KEYS_MAX: usize = 10_000;
/// Longest response, in bytes. Go clients accept no longer message, whatever their options.
const WHOLE_BYTES_MAX: usize = i32::MAX as usize;

/// The keys that a client requests.
#[derive(Clone, Debug)]
pub struct RangeQuery {
    pub range: KeyRange,
    /// Maximum number of keys to return.
    pub limit: usize,
    /// The revision to read at, or `None` for the newest.
    pub revision: Option<Revision>,
    /// Return the keys without their values.
    pub keys_only: bool,
}

/// A message with a list of keys.
pub trait CarriesKeys: Message + Default + 'static {
    fn carry(&mut self, kvs: Vec<KeyValue>);
}

#[derive(Debug)]
pub enum ReadError {
    /// The state does not have the revision, or no longer. Each service has its own error text for that.
    State(KvError),
    /// There is no memory for the response, or it would be too long.
    Rejected(Status),
}

/// The result of a read. [`FoundRange::into_response`] turns it into a response.
pub struct FoundRange {
    /// The newest revision at the time of the read.
    pub revision: Revision,
    /// Number of keys in the whole range.
    pub count: u64,
    /// The range has more keys than were requested.
    pub more: bool,
    keys: FoundKeys,
}

enum FoundKeys {
    /// At most one small key, which needs no reserved memory.
    Cached(Vec<KeyValue>),
    Read {
        kvs: Vec<KeyValue>,
        memory: Memory,
    },
    ToRead(Rest),
}

/// The part of a long response that is still to be read.
struct Rest {
    call: Call,
    memory: ResponseGuards,
    wanted: RangeQuery,
    revision: Revision,
    /// Total size of the keys in their encoded form.
    bytes: usize,
}

impl From<KvError> for ReadError {
    fn from(error: KvError) -> Self {
        Self::State(error)
    }
}

impl From<Status> for ReadError {
    fn from(status: Status) -> Self {
        Self::Rejected(status)
    }
}

/// Converts a limit from a request, where 0 and negative numbers mean no limit.
pub fn limit(asked: i64) -> usize {
    usize::try_from(asked).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

/// Converts a revision from a request, where 0 and negative numbers mean the newest.
pub fn revision(asked: i64) -> Option<Revision> {
    u64::try_from(asked).ok().filter(|revision| *revision > 0).map(Revision)
}

/// Converts a revision or a count for the wire.
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Reads keys in order, for a response of type `A`.
pub async fn read<A: CarriesKeys>(call: &Call, wanted: RangeQuery) -> Result<FoundRange, ReadError> {
    let page = PageLimit { keys: wanted.limit.min(PAGE_KEYS_MAX), bytes: RESPONSE_BYTES_MAX };
    let (range, revision) = (wanted.range.clone(), wanted.revision);
    check_read(call, &range)?;
    if let Some(RangeResult { revision, mut kvs, count, more }) = call.pd().kv.cached(&range, revision) {
        kvs.iter_mut().for_each(|kv| strip(kv, wanted.keys_only));
        return Ok(FoundRange { revision, count, more, keys: FoundKeys::Cached(kvs) });
    }
    let measured = range.clone();
    let measure = async {
        Ok::<_, ReadError>(call.pd().kv.off_thread(move |kv| kv.page_bytes(&measured, page, revision)).await?)
    };
    let memory = call.memory().reserve_up_to(page.bytes, measure).await?;
    // Writes in the meantime can make the page shorter, but not longer than the reserved memory.
    let page = PageLimit { bytes: memory.bytes(), ..page };
    let mut read = match call.pd().kv.cached_page(&range, page, revision) {
        Some(read) => read,
        None => call.pd().kv.off_thread(move |kv| kv.page(&range, page, revision)).await?,
    };
    let is_whole = !read.more || read.kvs.len() >= wanted.limit;
    let keys = if is_whole {
        read.kvs.iter_mut().for_each(|kv| strip(kv, wanted.keys_only));
        FoundKeys::Read { kvs: read.kvs, memory }
    } else {
        // Starts again from the beginning and encodes in parts, so that it does not wait for memory that
        // large responses use.
        drop((read.kvs, memory));
        FoundKeys::ToRead(measure_rest::<A>(call, wanted.clone(), revision.unwrap_or(read.revision)).await?)
    };
    let more = read.count > u64::try_from(wanted.limit).unwrap_or(u64::MAX);
    Ok(FoundRange { revision: read.revision, count: read.count, more, keys })
}

/// Reads all keys of a range for which `is_wanted` holds. `choose` sorts them, removes those above the limit,
/// and returns whether it removed any.
pub async fn choose(
    call: &Call,
    range: KeyRange,
    revision: Option<Revision>,
    is_wanted: impl Fn(&KeyValue) -> bool + Send + 'static,
    choose: impl FnOnce(&mut Vec<KeyValue>) -> bool + Send + 'static,
) -> Result<FoundRange, ReadError> {
    check_read(call, &range)?;
    let newest = call.pd().kv.revision();
    let at = revision.unwrap_or(newest);
    let measured = range.clone();
    let page = PageLimit { bytes: SORTED_BYTES_MAX, ..PageLimit::WHOLE };
    let bytes = long_read(call, move |kv| kv.page_bytes(&measured, page, Some(at))).await?;
    let memory = call.memory().reserve(bytes).await?;
    let read = move |kv: &Kv| {
        let (mut kvs, mut count, mut bytes) = (Vec::new(), 0, 0);
        kv.visit(&range, at, |kv| {
            count += 1;
            if is_wanted(&kv) {
                bytes += kv.bytes();
                if bytes <= SORTED_BYTES_MAX {
                    kvs.push(kv);
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok((kvs, count, bytes))
    };
    let (mut kvs, count, bytes) = if bytes > SMALL_RESPONSE_BYTES {
        bulk_read(call, read).await?
    } else {
        long_read(call, read).await?
    };
    if bytes > SORTED_BYTES_MAX {
        let text = format!(
            "cannot sort or filter {bytes} bytes of keys and values, at most {SORTED_BYTES_MAX}: request a smaller \
             range, or all keys in ascending order"
        );
        return Err(Status::resource_exhausted(text).into());
    }
    let more = choose(&mut kvs);
    Ok(FoundRange { revision: newest, count, more, keys: FoundKeys::Read { kvs, memory } })
}

/// Reads single keys and returns them in the order of `keys`. Together they can have at most
/// [`RESPONSE_BYTES_MAX`] bytes.
pub async fn get_all(call: &Call, keys: Vec<Bytes>) -> Result<(Vec<Option<KeyValue>>, Memory), ReadError> {
    let at = call.pd().kv.revision();
    let ranges: Vec<KeyRange> = keys.into_iter().map(KeyRange::single).collect();
    let measured = ranges.clone();
    let measure = move |kv: &Kv| {
        measured.iter().try_fold(0, |sum, key| Ok(sum + kv.page_bytes(key, PageLimit::WHOLE, Some(at))?))
    };
    let bytes = long_read(call, measure).await?;
    if bytes > RESPONSE_BYTES_MAX {
        let text = format!(
            "the values have {bytes} bytes, which exceeds the limit of {RESPONSE_BYTES_MAX} bytes per call: request fewer"
        );
        return Err(Status::resource_exhausted(text).into());
    }
    let memory = call.memory().reserve(bytes).await?;
    let get =
        move |kv: &Kv| ranges.iter().map(|key| Ok(kv.first(key, PageLimit::WHOLE, at)?.pop())).collect();
    Ok((long_read(call, get).await?, memory.shrink_to(bytes)))
}

/// Reserves memory for all keys and values of several ranges, which together can have at most
/// [`SORTED_BYTES_MAX`] bytes.
pub async fn reserve(call: &Call, ranges: Vec<(KeyRange, Option<Revision>)>) -> Result<Memory, ReadError> {
    let are_keys = ranges.iter().all(|(range, _)| range.is_single());
    let measure = move |kv: &Kv| {
        let bytes = |range, revision| match kv.page_bytes(range, PageLimit::WHOLE, revision) {
            // Counts as 0, because a transaction that reads such a revision is rejected anyway.
            Err(KvError::Compacted { .. } | KvError::Future { .. }) => Ok(0),
            measured => measured,
        };
        ranges.iter().try_fold(0, |sum, (range, revision)| Ok(sum + bytes(range, *revision)?))
    };
    let bytes =
        if are_keys { call.pd().kv.off_thread(measure).await? } else { long_read(call, measure).await? };
    if bytes > SORTED_BYTES_MAX {
        let text = format!(
            "the keys and values of this transaction have {bytes} bytes, at most {SORTED_BYTES_MAX} are returned: read \
             them in smaller ranges"
        );
        return Err(Status::resource_exhausted(text).into());
    }
    Ok(call.memory().reserve(bytes).await?)
}

/// Measures the total size of the keys in their encoded form.
async fn measure_rest<A: CarriesKeys>(
    call: &Call,
    wanted: RangeQuery,
    revision: Revision,
) -> Result<Rest, ReadError> {
    let RangeQuery { range, limit, keys_only, .. } = wanted.clone();
    let measure = move |kv: &Kv| {
        let (mut keys, mut bytes) = (0, 0);
        kv.visit(&range, revision, |kv| {
            (keys, bytes) = (keys + 1, bytes + part::<A>(vec![kv], keys_only).encoded_len());
            if keys == limit || bytes > WHOLE_BYTES_MAX {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        Ok(bytes)
    };
    let bytes = bulk_read(call, measure).await?;
    Ok(Rest { call: call.clone(), memory: ResponseGuards::default(), wanted, revision, bytes })
}

/// Reads what may be much of the state. Only a few such reads run concurrently, and the others wait.
async fn long_read<T: Send + 'static>(
    call: &Call,
    read: impl FnOnce(&Kv) -> Result<T, KvError> + Send + 'static,
) -> Result<T, KvError> {
    read_on(Handle::current(), &call.limits().long_reads, &call.pd().kv, read).await
}

/// Reads much of the state at low priority. That can take long, so without roles such reads share the permits
/// of readers, which leaves one for others, such as the transactions of a lock. With roles, only readers wait
/// for readers.
pub async fn bulk_read<T: Send + 'static>(
    call: &Call,
    read: impl FnOnce(&Kv) -> Result<T, KvError> + Send + 'static,
) -> Result<T, KvError> {
    let limits = if call.pd().config.is_open() { call.limits().of_readers() } else { call.limits() };
    read_on(limits.low_priority(), &limits.long_reads, &call.pd().kv, read).await
}

async fn read_on<T: Send + 'static>(
    runtime: Handle,
    permits: &Budget,
    kv: &Kv,
    read: impl FnOnce(&Kv) -> Result<T, KvError> + Send + 'static,
) -> Result<T, KvError> {
    let (permit, kv) = (permits.take(1).await, kv.clone());
    let done = runtime.spawn_blocking(move || {
        // The read goes on if the client gives up, and keeps its permit.
        let _permit = permit;
        read(&kv)
    });
    done.await.unwrap_or_else(|error| Err(KvError::Storage(format!("a read ended early: {error}"))))
}

impl FoundRange {
    /// Creates the response. `head` has all fields except the keys.
    pub fn into_response<A: CarriesKeys>(self, mut head: A) -> RpcResult<A> {
        match self.keys {
            FoundKeys::Cached(kvs) => {
                head.carry(kvs);
                Ok(Response::new(head))
            }
            FoundKeys::Read { kvs, memory } => {
                let bytes = kvs.iter().map(KeyValue::bytes).sum();
                head.carry(kvs);
                let mut response = Response::new(head);
                response.extensions_mut().insert(ResponseGuards::from(memory.shrink_to(bytes)));
                Ok(response)
            }
            FoundKeys::ToRead(rest) => {
                let head = Bytes::from(head.encode_to_vec());
                let bytes = head.len() + rest.bytes;
                let bytes =
                    u32::try_from(bytes).ok().filter(|_| bytes <= WHOLE_BYTES_MAX).ok_or_else(|| {
                        let text = "the keys of this range have more than 2 GiB: read them with a limit";
                        Status::resource_exhausted(text)
                    })?;
                let mut response = Response::new(A::default());
                response.extensions_mut().insert(rest.memory.clone());
                let keys = stream::try_unfold(rest, Rest::next::<A>);
                let parts = stream::StreamExt::chain(stream::iter([Ok(head)]), keys);
                LongResponse { bytes, parts: Box::pin(parts) }.attach_to(&mut response);
                Ok(response)
            }
        }
    }
}

impl Rest {
    /// Reads and encodes the next part when there is memory for it.
    async fn next<A: CarriesKeys>(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        let failed =
            |error: KvError| Status::unavailable(format!("cannot read the rest of the response: {error}"));
        let RangeQuery { range, limit, keys_only, .. } = self.wanted.clone();
        if limit == 0 {
            return Ok(None);
        }
        let page = PageLimit { keys: limit, bytes: SMALL_RESPONSE_BYTES };
        let (revision, measured) = (Some(self.revision), range.clone());
        let bytes = bulk_read(&self.call, move |kv| kv.page_bytes(&measured, page, revision)).await;
        let memory = self.call.memory().reserve(bytes.map_err(failed)?).await?;
        let (page, revision) = (PageLimit { bytes: memory.bytes(), ..page }, self.revision);
        let encode = move |kv: &Kv| {
            let kvs = kv.first(&range, page, revision)?;
            let last = kvs.last().map(|last| last.key.clone());
            Ok((last, kvs.len(), Bytes::from(part::<A>(kvs, keys_only).encode_to_vec())))
        };
        let (last, count, part) = bulk_read(&self.call, encode).await.map_err(failed)?;
        let Some(last) = last else { return Ok(None) };
        self.wanted.range.start = KeyRange::single(last).end.unwrap_or_default();
        self.wanted.limit -= count;
        self.memory.keep(memory.shrink_to(part.len()));
        Ok(Some((part, self)))
    }
}

/// A message that has only these keys.
fn part<A: CarriesKeys>(mut kvs: Vec<KeyValue>, keys_only: bool) -> A {
    kvs.iter_mut().for_each(|kv| strip(kv, keys_only));
    let mut part = A::default();
    part.carry(kvs);
    part
}

fn strip(kv: &mut KeyValue, keys_only: bool) {
    if keys_only {
        kv.value = Bytes::new();
    }
}
