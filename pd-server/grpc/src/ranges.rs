//! Reads of keys for clients. An answer is always complete, however many keys it has, because stores and Go clients
//! would assume that missing keys do not exist.
//!
//! An answer that fits into one page is read and sent at once. A longer one is measured first, and then encoded in
//! parts while its client reads it.

use std::ops::ControlFlow;

use bytes::Bytes;
use futures::stream;
use pd_kv::state::{KeyRange, KeyValue, Kv, KvError, PageLimit, RangeResult, Revision};
use pd_limits::connection::is_low_thread;
use pd_limits::{ANSWER_BYTES_MAX, AnswerMemory, LONG_READS, Memory, SMALL_ANSWER_BYTES, SORTED_BYTES_MAX};
use prost::Message;
use tonic::{Response, Status};

use super::access::check_read;
use super::call::Call;
use super::long_answer::LongAnswer;
use super::unread::UNREAD;

/// Most keys that are read at once. [`ANSWER_BYTES_MAX`] limits their bytes.
const PAGE_KEYS_MAX: usize = 10_000;
/// Longest answer, in bytes. Go clients accept no longer message, whatever their options.
const WHOLE_BYTES_MAX: usize = i32::MAX as usize;

/// Reads keys for clients. Cheap to clone.
#[derive(Clone)]
pub struct Ranges {
    kv: Kv,
}

/// The keys that a client requests.
#[derive(Clone, Debug)]
pub struct RangeQuery {
    pub range: KeyRange,
    /// Most keys to return.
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

/// Why a read failed.
#[derive(Debug)]
pub enum ReadError {
    /// The state does not have the revision, or no longer. Each service has its own error text for that.
    State(KvError),
    /// There is no memory for the answer, or it would be too long.
    Refused(Status),
}

/// The result of a read. [`RangeAnswer::answer`] turns it into a response.
pub struct RangeAnswer {
    /// The newest revision at the time of the read.
    pub revision: Revision,
    /// Number of keys in the whole range.
    pub count: u64,
    /// The range has more keys than were requested.
    pub more: bool,
    keys: AnswerKeys,
}

enum AnswerKeys {
    /// At most one small key, which needs no reserved memory.
    Cached(Vec<KeyValue>),
    Read {
        kvs: Vec<KeyValue>,
        memory: Memory,
    },
    ToRead(Rest),
}

/// The part of a long answer that is still to be read.
struct Rest {
    ranges: Ranges,
    call: Call,
    memory: AnswerMemory,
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
        Self::Refused(status)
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

impl Ranges {
    pub fn new(kv: Kv) -> Self {
        Self { kv }
    }

    /// Reads keys in order, for an answer of type `A`.
    pub async fn read<A: CarriesKeys>(&self, wanted: RangeQuery) -> Result<RangeAnswer, ReadError> {
        let page = PageLimit { keys: wanted.limit.min(PAGE_KEYS_MAX), bytes: ANSWER_BYTES_MAX };
        let (range, revision) = (wanted.range.clone(), wanted.revision);
        let call = Call::current();
        check_read(&call, &range)?;
        if let Some(RangeResult { revision, mut kvs, count, more }) = self.kv.cached(&range, revision) {
            kvs.iter_mut().for_each(|kv| strip(kv, wanted.keys_only));
            return Ok(RangeAnswer { revision, count, more, keys: AnswerKeys::Cached(kvs) });
        }
        let measured = range.clone();
        let measure = async {
            Ok::<_, ReadError>(self.kv.off_thread(move |kv| kv.page_bytes(&measured, page, revision)).await?)
        };
        let memory = UNREAD.reserve_up_to(&call, page.bytes, measure).await?;
        // Writes in the meantime can make the page shorter, but not longer than the reserved memory.
        let page = PageLimit { bytes: memory.bytes(), ..page };
        let mut read = self.kv.off_thread(move |kv| kv.page(&range, page, revision)).await?;
        let is_whole = !read.more || read.kvs.len() >= wanted.limit;
        let keys = if is_whole {
            read.kvs.iter_mut().for_each(|kv| strip(kv, wanted.keys_only));
            AnswerKeys::Read { kvs: read.kvs, memory }
        } else {
            // Starts again from the beginning and encodes in parts, so that it does not wait for memory that large
            // answers use.
            drop((read.kvs, memory));
            AnswerKeys::ToRead(
                self.measure::<A>(wanted.clone(), revision.unwrap_or(read.revision), call).await?,
            )
        };
        let more = read.count > u64::try_from(wanted.limit).unwrap_or(u64::MAX);
        Ok(RangeAnswer { revision: read.revision, count: read.count, more, keys })
    }

    /// Reads all keys of a range for which `is_wanted` holds. `choose` sorts them, removes those above the limit, and
    /// returns whether it removed any.
    pub async fn choose(
        &self,
        range: KeyRange,
        revision: Option<Revision>,
        is_wanted: impl Fn(&KeyValue) -> bool + Send + 'static,
        choose: impl FnOnce(&mut Vec<KeyValue>) -> bool + Send + 'static,
    ) -> Result<RangeAnswer, ReadError> {
        check_read(&Call::current(), &range)?;
        let newest = self.kv.revision();
        let at = revision.unwrap_or(newest);
        let measured = range.clone();
        let page = PageLimit { bytes: SORTED_BYTES_MAX, ..PageLimit::WHOLE };
        let bytes = self.long_read(move |kv| kv.page_bytes(&measured, page, Some(at))).await?;
        let memory = UNREAD.reserve(&Call::current(), bytes).await?;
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
        let (mut kvs, count, bytes) = self.long_read(read).await?;
        if bytes > SORTED_BYTES_MAX {
            let text = format!(
                "{bytes} bytes of keys and values are too many to be sorted or chosen by revision, at most \
                 {SORTED_BYTES_MAX}: ask for a smaller range, or for all keys in their order"
            );
            return Err(Status::resource_exhausted(text).into());
        }
        let more = choose(&mut kvs);
        Ok(RangeAnswer { revision: newest, count, more, keys: AnswerKeys::Read { kvs, memory } })
    }

    /// Reads single keys and returns them in the order of `keys`. Together they can have at most [`ANSWER_BYTES_MAX`]
    /// bytes.
    pub async fn get_all(&self, keys: Vec<Bytes>) -> Result<(Vec<Option<KeyValue>>, Memory), ReadError> {
        let at = self.kv.revision();
        let ranges: Vec<KeyRange> = keys.into_iter().map(KeyRange::single).collect();
        let measured = ranges.clone();
        let measure = move |kv: &Kv| {
            measured.iter().try_fold(0, |sum, key| Ok(sum + kv.page_bytes(key, PageLimit::WHOLE, Some(at))?))
        };
        let bytes = self.long_read(measure).await?;
        if bytes > ANSWER_BYTES_MAX {
            let text = format!(
                "the values have {bytes} bytes, at most {ANSWER_BYTES_MAX} are read at once: ask for fewer"
            );
            return Err(Status::resource_exhausted(text).into());
        }
        let memory = UNREAD.reserve(&Call::current(), bytes).await?;
        let get =
            move |kv: &Kv| ranges.iter().map(|key| Ok(kv.first(key, PageLimit::WHOLE, at)?.pop())).collect();
        Ok((self.long_read(get).await?, memory.shrink_to(bytes)))
    }

    /// Reserves memory for all keys and values of several ranges, which together can have at most [`SORTED_BYTES_MAX`]
    /// bytes.
    pub async fn reserve(&self, ranges: Vec<(KeyRange, Option<Revision>)>) -> Result<Memory, ReadError> {
        let are_keys = ranges.iter().all(|(range, _)| range.is_single());
        let measure = move |kv: &Kv| {
            let bytes = |range, revision| match kv.page_bytes(range, PageLimit::WHOLE, revision) {
                // Counts as 0, because a transaction that reads such a revision is refused anyway.
                Err(KvError::Compacted { .. } | KvError::Future { .. }) => Ok(0),
                measured => measured,
            };
            ranges.iter().try_fold(0, |sum, (range, revision)| Ok(sum + bytes(range, *revision)?))
        };
        let bytes =
            if are_keys { self.kv.off_thread(measure).await? } else { self.long_read(measure).await? };
        if bytes > SORTED_BYTES_MAX {
            let text = format!(
                "the keys and values of this transaction have {bytes} bytes, at most {SORTED_BYTES_MAX} are returned: read \
                 them in smaller ranges"
            );
            return Err(Status::resource_exhausted(text).into());
        }
        Ok(UNREAD.reserve(&Call::current(), bytes).await?)
    }

    /// Measures the total size of the keys in their encoded form.
    async fn measure<A: CarriesKeys>(
        &self,
        wanted: RangeQuery,
        revision: Revision,
        call: Call,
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
        let bytes = self.long_read(measure).await?;
        Ok(Rest { ranges: self.clone(), call, memory: AnswerMemory::default(), wanted, revision, bytes })
    }

    /// Reads much of the state. Only a few such reads run at the same time, and others wait.
    pub async fn long_read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Kv) -> Result<T, KvError> + Send + 'static,
    ) -> Result<T, KvError> {
        // Reads of low priority can take long. They leave a place for others, such as the transactions of a lock.
        let place =
            if is_low_thread() { LONG_READS.take_as_reader(1).await } else { LONG_READS.take(1).await };
        self.kv
            .off_thread(move |kv| {
                // The read goes on if the client gives up, and keeps its place.
                let _place = place;
                read(kv)
            })
            .await
    }
}

impl RangeAnswer {
    /// Creates the response. `head` has all fields except the keys.
    pub fn answer<A: CarriesKeys>(self, mut head: A) -> Result<Response<A>, Status> {
        match self.keys {
            AnswerKeys::Cached(kvs) => {
                head.carry(kvs);
                Ok(Response::new(head))
            }
            AnswerKeys::Read { kvs, memory } => {
                let bytes = kvs.iter().map(KeyValue::bytes).sum();
                head.carry(kvs);
                let mut response = Response::new(head);
                response.extensions_mut().insert(AnswerMemory::from(memory.shrink_to(bytes)));
                Ok(response)
            }
            AnswerKeys::ToRead(rest) => {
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
                LongAnswer { bytes, parts: Box::pin(parts) }.go_with(&mut response);
                Ok(response)
            }
        }
    }
}

impl Rest {
    /// Reads and encodes the next part when there is memory for it.
    async fn next<A: CarriesKeys>(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        let failed = |error: KvError| Status::unavailable(format!("the rest of the answer: {error}"));
        let RangeQuery { range, limit, keys_only, .. } = self.wanted.clone();
        if limit == 0 {
            return Ok(None);
        }
        let page = PageLimit { keys: limit, bytes: SMALL_ANSWER_BYTES };
        let (revision, measured) = (Some(self.revision), range.clone());
        let bytes = self.ranges.long_read(move |kv| kv.page_bytes(&measured, page, revision)).await;
        let memory = UNREAD.reserve(&self.call, bytes.map_err(failed)?).await?;
        let (page, revision) = (PageLimit { bytes: memory.bytes(), ..page }, self.revision);
        let kvs = self.ranges.long_read(move |kv| kv.first(&range, page, revision)).await.map_err(failed)?;
        let Some(last) = kvs.last() else { return Ok(None) };
        self.wanted.range.start = KeyRange::single(last.key.clone()).end.unwrap_or_default();
        self.wanted.limit -= kvs.len();
        let part = Bytes::from(part::<A>(kvs, keys_only).encode_to_vec());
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
