//! Watches of keys that clients keep open. No value is read before there is memory for it.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, stream};
use pd_front::ResponseGuards;
use pd_kv::state::{Event, KeyRange, KvError, Phase, Revision, WATCH_BYTES_MAX, Watch, WatchBatch};
use pd_limits::{Memory, Permit};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tonic::codegen::BoxStream;

use crate::dispatch::access::{check_read, confirm_caller};
use crate::dispatch::call::Call;
use crate::dispatch::header;
use crate::dispatch::response_memory::guarded_stream;
use crate::dispatch::rpcs::RpcResult;

/// A message that a service sends on its watches.
pub trait WatchMessage: Sized + Send + 'static {
    /// The message for the events of one or more revisions. `None` if the service does not report them.
    fn events(cluster_id: u64, batch: WatchBatch) -> Option<Self>;

    /// The message for a watch whose history was compacted. The watch ends after it, and the client reads all
    /// keys again.
    fn compacted(cluster_id: u64, error: &KvError, start: Revision) -> Self;
}

/// Watches a range from a revision on, or from now on, as long as this member gets the changes of any
/// leader. Ending it at a failover would be costly, because TiDB waits 30 s before it opens another.
///
/// # Errors
/// `RESOURCE_EXHAUSTED` if too many watches are open.
pub fn open<A: WatchMessage>(
    call: Call,
    range: KeyRange,
    from: Option<Revision>,
    prev_kv: bool,
) -> RpcResult<BoxStream<A>> {
    let permit = admit(&call, &range)?;
    let memory = ResponseGuards::default();
    let (cluster_id, outdated) = (call.pd().cluster_id(), outdated(&call));
    let state = match call.pd().kv.watch(range, from) {
        Ok(watch) => {
            let reader = EventReader::new(call, memory.clone());
            let watch = watch.with_prev_kv(prev_kv);
            Watching::Events { open: Box::new(WatchReader { watch, reader, _permit: permit }), outdated }
        }
        Err(error) => Watching::Failed { error },
    };
    Ok(guarded_stream(stream::unfold(state, move |state| state.next(cluster_id)), memory))
}

/// Resolves when this member has lost contact with the leader, or has handed the cluster back.
fn outdated(call: &Call) -> BoxFuture<'static, ()> {
    let (contact, mut phases) = (call.services().leader_contact.clone(), call.pd().kv.phases());
    async move {
        tokio::select! {
            () = contact.lost() => {}
            _ = phases.wait_for(|phase| matches!(phase, Phase::HandedBack(_))) => {}
        }
    }
    .boxed()
}

/// A permit for a watch, in total and among those of the client's address.
pub struct WatchPermit {
    _in_total: Permit,
    _of_address: OwnedSemaphorePermit,
}

/// Checks that the sender of `call` may read a range, and takes a permit for a watch, which it holds as long
/// as it is open. One with long keys takes a permit for each KiB, because the keys stay in memory.
///
/// # Errors
/// `PERMISSION_DENIED`, or `RESOURCE_EXHAUSTED` if too many watches are open.
pub fn admit(call: &Call, range: &KeyRange) -> Result<WatchPermit, Status> {
    check_read(call, range)?;
    let key_bytes = range.start.len() + range.end.as_ref().map_or(0, Bytes::len);
    let permits = 1 + key_bytes / 1_024;
    let full = |max: usize, whose: &str| {
        Status::resource_exhausted(format!(
            "{max} watches{whose} are already open: cancel some of them, then try again"
        ))
    };
    let of_address = call.connection().client.take_watches(permits);
    let of_address =
        of_address.ok_or_else(|| full(pd_limits::WATCHES_PER_ADDRESS_MAX, " of this client address"));
    let in_total = call.limits().watches.try_take(permits).map_err(|over| full(over.max, over.whose()))?;
    Ok(WatchPermit { _in_total: in_total, _of_address: of_address? })
}

/// Events, and the memory that is reserved for them.
pub type ReadEvents = (WatchBatch, Memory);

/// Reads events for one call, when there is memory for them.
pub struct EventReader {
    call: Call,
    memory: ResponseGuards,
}

/// The state of a watch's stream.
enum Watching {
    Events { open: Box<WatchReader>, outdated: BoxFuture<'static, ()> },
    Failed { error: KvError },
    Ending { status: Status },
    Over,
}

struct WatchReader {
    watch: Watch,
    reader: EventReader,
    _permit: WatchPermit,
}

impl WatchReader {
    /// Returns the next batch with its memory. A watch that gets no memory ends, and its error says at which
    /// revision to continue. A watch without events needs no memory.
    async fn next(&mut self) -> Result<Result<ReadEvents, KvError>, Status> {
        loop {
            let next_revision_bytes = match self.watch.ready().await {
                Ok(bytes) => bytes,
                Err(error) => return Ok(Err(error)),
            };
            match self.reader.read(&mut self.watch, next_revision_bytes).await? {
                Ok(None) => tokio::task::yield_now().await,
                Ok(Some(batch)) => return Ok(Ok(batch)),
                Err(error) => return Ok(Err(error)),
            }
        }
    }
}

impl EventReader {
    pub fn new(call: Call, memory: ResponseGuards) -> Self {
        Self { call, memory }
    }

    pub fn call(&self) -> &Call {
        &self.call
    }

    /// Reads the next events of a watch that is ready. `next_revision_bytes` is the size of the next
    /// revision.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if there is no memory in time, because clients do not read their responses.
    /// `UNAVAILABLE` if the permissions of the client have changed. Clients then open the watch again, and
    /// are checked again.
    pub async fn read(
        &self,
        watch: &mut Watch,
        next_revision_bytes: usize,
    ) -> Result<Result<Option<ReadEvents>, KvError>, Status> {
        let memory = self.reserve(next_revision_bytes).await.map_err(|full| {
            let from = watch.next_revision().0;
            Status::resource_exhausted(format!("{}; resume this watch at revision {from}", full.message()))
        })?;
        let batch = watch.read_batch(memory.bytes()).await;
        confirm_caller(&self.call).await?;
        let with_memory = |batch: WatchBatch| {
            let bytes = batch.events.iter().map(Event::bytes).sum();
            (batch, memory.shrink_to(bytes))
        };
        Ok(batch.map(|batch| batch.map(with_memory)))
    }

    /// Keeps the memory of events until the client has read the next message. Call it only if that message
    /// has them.
    pub fn keep(&self, memory: Memory) {
        self.memory.keep(memory);
    }

    /// Reserves memory for the largest batch, or at least for the next revision.
    async fn reserve(&self, next_revision_bytes: usize) -> Result<Memory, Status> {
        let most = WATCH_BYTES_MAX.max(next_revision_bytes);
        self.call.memory().reserve_up_to(most, async { Ok(next_revision_bytes) }).await
    }
}

impl Watching {
    async fn next<A: WatchMessage>(mut self, cluster_id: u64) -> Option<(Result<A, Status>, Self)> {
        loop {
            match self {
                Self::Events { mut open, mut outdated } => {
                    let next = tokio::select! {
                        next = open.next() => next,
                        () = &mut outdated => return Some((Err(header::not_leader()), Self::Over)),
                    };
                    match next {
                        Ok(Ok((batch, memory))) => match A::events(cluster_id, batch) {
                            Some(response) => {
                                open.reader.keep(memory);
                                return Some((Ok(response), Self::Events { open, outdated }));
                            }
                            None => self = Self::Events { open, outdated },
                        },
                        Ok(Err(error)) => return Some(failed(&error, cluster_id)),
                        Err(full) => return Some((Err(full), Self::Over)),
                    }
                }
                Self::Failed { error } => return Some(failed(&error, cluster_id)),
                Self::Ending { status } => return Some((Err(status), Self::Over)),
                Self::Over => return None,
            }
        }
    }
}

fn failed<A: WatchMessage>(error: &KvError, cluster_id: u64) -> (Result<A, Status>, Watching) {
    let status = Status::unknown(error.to_string());
    match error {
        KvError::Compacted { compacted, .. } => {
            (Ok(A::compacted(cluster_id, error, *compacted)), Watching::Ending { status })
        }
        _ => (Err(status), Watching::Over),
    }
}
