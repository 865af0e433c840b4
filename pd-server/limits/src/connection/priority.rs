//! Moves connections that cause much load to threads of low priority, so that they do not delay timestamps and heartbeats.
//!
//! Such a connection either is one of many new ones, or gets many answers to reads. These threads have their own queues,
//! and the kernel prefers the others. They still get all CPU time that is left.
//!
//! A connection is *mixed* if it carries more than reads, for example timestamps. These wait with their connection, so
//! only its own reads can lower its priority. For other connections, those of the whole client address count. The connection
//! of a store keeps the normal priority.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::thread::available_parallelism;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::give_way::give_way;
use crate::{
    NORMAL_CONNECTIONS_PER_SECOND_MAX, NORMAL_MIXED_BYTES_PER_SECOND_MAX, Pace, WRITE_COUNTS_AS_BYTES,
    permits,
};

/// A thread with this priority gets a quarter of a CPU beside a busy one. With 19 it is 1.5 %. Long answers then time out on
/// a busy machine, and Raft waits for the locks that these threads hold.
const NICE: i32 = 5;
/// Time for which new connections may come faster.
const CONNECTIONS_BURST: Duration = Duration::from_millis(300);
/// Longest time for which new connections have a low priority after many have come.
const CONNECTIONS_CALM_WITHIN: Duration = Duration::from_secs(1);
/// Time for which a mixed connection may get answers faster. A scan of 20,000 Regions fits into it.
const MIXED_BURST: Duration = Duration::from_secs(1);

thread_local! {
    static IS_LOW_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// One thread less than there are CPUs, so that a thread of normal priority never waits until the kernel takes a CPU from
/// one of them. `None` if they cannot be started. Then all connections have the normal priority.
static LOW_THREADS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let lower = || {
        IS_LOW_THREAD.set(true);
        // On Linux, this changes only the calling thread. If the system refuses it, the threads still have their own queues.
        let _ = rustix::process::setpriority_process(None, NICE);
    };
    let threads = available_parallelism().map_or(1, |cpus| (cpus.get() - 1).max(1));
    let mut builder = Builder::new_multi_thread();
    let built = builder
        .worker_threads(threads)
        .thread_name("low-priority")
        .on_thread_start(lower)
        .enable_all()
        .build();
    built.inspect_err(|error| warn!(%error, "threads of low priority cannot be started")).ok()
});

static NEW_CONNECTIONS: LazyLock<Pace> = LazyLock::new(|| {
    let interval = Duration::from_secs(1) / permits(NORMAL_CONNECTIONS_PER_SECOND_MAX);
    Pace::new(interval, CONNECTIONS_BURST, CONNECTIONS_CALM_WITHIN)
});

pub fn is_low_thread() -> bool {
    IS_LOW_THREAD.get()
}

/// The priority of one connection and of all its calls. Cheap to clone.
#[derive(Clone)]
pub struct Priority(Arc<PriorityState>);

struct PriorityState {
    is_low: AtomicBool,
    is_mixed: AtomicBool,
    is_of_store: AtomicBool,
    /// Whether the newest request is a call of gRPC that only reads.
    newest_call_reads: AtomicBool,
    /// The bytes that the client's address gets on connections that are not mixed.
    address_answers: Arc<Pace>,
    /// The bytes of answers to reads, once this connection is mixed.
    own_answers: Pace,
    normal_threads: Handle,
}

impl Priority {
    /// Counts a new connection. The caller runs on the threads of normal priority.
    pub fn of_new_connection(address_answers: Arc<Pace>) -> Self {
        let priority =
            Self::new(address_answers, Pace::of_answers(NORMAL_MIXED_BYTES_PER_SECOND_MAX, MIXED_BURST));
        priority.set_low(NEW_CONNECTIONS.is_exceeded_with(Instant::now(), 1));
        priority
    }

    fn new(address_answers: Arc<Pace>, own_answers: Pace) -> Self {
        Self(Arc::new(PriorityState {
            is_low: AtomicBool::new(false),
            is_mixed: AtomicBool::new(false),
            is_of_store: AtomicBool::new(false),
            newest_call_reads: AtomicBool::new(false),
            address_answers,
            own_answers,
            normal_threads: Handle::current(),
        }))
    }

    /// Notes a call of gRPC. After a call that does more than read, the connection stays mixed, because that call can be a
    /// stream.
    pub fn begin_call(&self, only_reads: bool) {
        self.0.newest_call_reads.store(only_reads, Relaxed);
        self.begin_request(only_reads && !self.is_mixed());
    }

    /// Notes an accepted call that only stores send. The cluster depends on their heartbeats, so the priority stays normal.
    pub fn keep_normal(&self) {
        self.0.is_of_store.store(true, Relaxed);
    }

    /// Notes a request of HTTP/1. It is the only one of its connection, so earlier ones do not matter.
    pub fn begin_request(&self, only_reads: bool) {
        self.0.is_mixed.store(!only_reads, Relaxed);
        self.raise_if_calm();
    }

    /// Counts one write to the connection.
    pub(super) fn count_write(&self, bytes: usize) {
        if self.is_mixed() { self.raise_if_calm() } else { self.count(bytes) }
    }

    /// Counts one part of the answer to a read. The writes of a mixed connection do not show what they carry.
    pub fn count_read_answer(&self, bytes: usize) {
        if self.is_mixed() {
            self.count(bytes);
        }
    }

    fn count(&self, bytes: usize) {
        self.set_low(self.answers().is_exceeded_with(Instant::now(), WRITE_COUNTS_AS_BYTES + bytes));
    }

    fn raise_if_calm(&self) {
        if self.is_low() && !self.answers().is_exceeded_with(Instant::now(), 0) {
            self.set_low(false);
        }
    }

    /// The rate that decides the priority.
    fn answers(&self) -> &Pace {
        if self.is_mixed() { &self.0.own_answers } else { &self.0.address_answers }
    }

    /// Returns `work` as a task that moves to the threads of the connection's priority whenever that changes.
    pub async fn follow(self, mut work: BoxFuture<'static, ()>) {
        loop {
            let Some(rest) = self.clone().run_here(work).await else { return };
            // A task cannot leave its runtime, so a second task continues the work until the priority changes again.
            let threads = match LOW_THREADS.as_ref() {
                Some(low) if !is_low_thread() => low.handle(),
                _ => &self.0.normal_threads,
            };
            let moved = AbortOnDropHandle::new(threads.spawn(self.clone().run_here(rest)));
            let Ok(Some(rest)) = moved.await else { return };
            work = rest;
        }
    }

    /// Starts the task of the call that [`Self::begin_call`] has just noted. A call that does more than read stays on the
    /// threads of normal priority, because tasks that it starts would never leave the others.
    pub fn spawn_call(&self, call: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        // A connection can start many calls in one poll.
        if is_low_thread() {
            give_way();
        }
        if self.0.newest_call_reads.load(Relaxed) {
            tokio::spawn(self.clone().follow(Box::pin(call)))
        } else {
            self.0.normal_threads.spawn(call)
        }
    }

    /// Runs a connection. At low priority, it lets the calls that are ready run first, so that their answers leave with one
    /// write. Otherwise tokio would run it after each of them.
    pub async fn batch_writes<F: Future>(&self, mut connection: Pin<&mut F>) -> F::Output {
        let mut has_yielded = false;
        poll_fn(|context| {
            has_yielded = !has_yielded && is_low_thread() && self.0.newest_call_reads.load(Relaxed);
            if has_yielded {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            connection.as_mut().poll(context)
        })
        .await
    }

    /// Waits until [`Self::follow`] has moved the current task to the threads of its priority.
    pub async fn until_moved(&self) {
        poll_fn(|context| {
            if !self.must_move() {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Runs `work` until it ends or must move. Returns the work that is left.
    async fn run_here(self, mut work: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        let must_move = poll_fn(|context| {
            if self.must_move() {
                return Poll::Ready(true);
            }
            if is_low_thread() {
                give_way();
            }
            work.as_mut().poll(context).map(|()| false)
        });
        must_move.await.then_some(work)
    }

    fn must_move(&self) -> bool {
        self.is_low() != is_low_thread()
    }

    fn is_low(&self) -> bool {
        self.0.is_low.load(Relaxed) && !self.0.is_of_store.load(Relaxed)
    }

    fn is_mixed(&self) -> bool {
        self.0.is_mixed.load(Relaxed)
    }

    fn set_low(&self, is_low: bool) {
        self.0.is_low.store(is_low && LOW_THREADS.is_some(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;
    use rustix::process::getpriority_process;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::{mpsc, oneshot};

    use super::super::PrioritizedStream;
    use super::*;

    /// A rate that is exceeded after 60 KB, for longer than any test takes.
    fn pace() -> Pace {
        Pace::new(Duration::from_secs(1), Duration::from_secs(60_000), Duration::from_secs(60_000))
    }

    fn priority() -> Priority {
        Priority::new(Arc::new(pace()), pace())
    }

    #[tokio::test]
    async fn the_reads_of_an_address_lower_its_connections_that_are_not_mixed() {
        let address = Arc::new(pace());
        let [grpc, http] = [(); 2].map(|()| Priority::new(Arc::clone(&address), pace()));
        grpc.begin_call(true);
        grpc.count_write(100);
        assert!(!grpc.is_low());
        grpc.count_write(100_000);
        grpc.begin_call(true);
        assert!(grpc.is_low());
        grpc.begin_call(false);
        grpc.begin_call(true);
        grpc.count_write(100_000);
        assert!(!grpc.is_low());

        http.begin_request(false);
        http.count_write(100_000);
        assert!(!http.is_low());
        http.begin_request(true);
        http.count_write(1);
        assert!(http.is_low());
    }

    #[tokio::test]
    async fn a_mixed_connection_is_low_only_while_its_own_reads_are_many() {
        let mixed = priority();
        mixed.begin_call(false);
        mixed.begin_call(true);
        mixed.count_read_answer(100);
        assert!(!mixed.is_low());
        mixed.count_read_answer(100_000);
        // Neither a further stream of timestamps nor its answers end this.
        mixed.begin_call(false);
        mixed.count_write(10);
        assert!(mixed.is_low());
        mixed.keep_normal();
        mixed.count_read_answer(100_000);
        assert!(!mixed.is_low(), "it is the connection of a store");

        // Its reads are within the rate again. The next answer of any kind shows that.
        let calm = priority();
        calm.begin_call(false);
        calm.set_low(true);
        calm.count_write(10);
        assert!(!calm.is_low());
    }

    #[tokio::test]
    async fn only_calls_that_read_run_on_the_threads_of_low_priority() {
        let low = priority();
        low.begin_call(false);
        low.count_read_answer(100_000);
        for only_reads in [true, false] {
            let (send, ran_low) = oneshot::channel();
            let own = low.clone();
            let connection = async move {
                own.begin_call(only_reads);
                own.spawn_call(async move { send.send(is_low_thread()).unwrap() });
            };
            low.clone().follow(connection.boxed()).await;
            assert_eq!(ran_low.await, Ok(only_reads));
        }
    }

    #[test]
    fn a_connection_of_low_priority_runs_once_for_all_calls_that_are_ready() {
        const CALLS: usize = 20;
        // One thread, because a second one could run the connection at any time.
        let mut threads = Builder::new_multi_thread();
        let threads = threads.worker_threads(1).on_thread_start(|| IS_LOW_THREAD.set(true)).build().unwrap();
        let serve = async {
            let (priority, (answer, mut answers)) = (priority(), mpsc::unbounded_channel());
            priority.begin_call(true);
            let connection = pin!(async {
                for answer in vec![answer; CALLS] {
                    tokio::spawn(async move { answer.send(()) });
                }
                answers.recv_many(&mut Vec::new(), CALLS).await
            });
            priority.batch_writes(connection).await
        };
        assert_eq!(threads.block_on(threads.spawn(serve)).unwrap(), CALLS);
    }

    #[tokio::test]
    async fn a_connection_goes_on_after_it_has_moved_to_other_threads_and_back() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (priority, normal) = (priority(), getpriority_process(None).unwrap());
        let stream = tls::Stream::Plain(tls::Socket(listener.accept().await.unwrap().0));
        let (mut stream, own) = (PrioritizedStream::new(stream, priority.clone()), priority.clone());
        // It answers each request with the nice value of its thread, and with many bytes.
        let serve = async move {
            while let Ok(only_reads) = stream.read_u8().await {
                own.begin_request(only_reads == 1);
                own.until_moved().await;
                stream.write_i32(getpriority_process(None).unwrap()).await.unwrap();
                stream.write_all(&vec![0; 100_000]).await.unwrap();
            }
        };
        let server = tokio::spawn(priority.follow(serve.boxed()));
        for (only_reads, nice) in [(1, normal), (1, NICE), (0, normal), (1, normal), (1, NICE)] {
            client.write_u8(only_reads).await.unwrap();
            assert_eq!(client.read_i32().await.unwrap(), nice);
            client.read_exact(&mut vec![0; 100_000]).await.unwrap();
        }
        server.abort();
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0, "the end of the task closes the connection");
    }
}
