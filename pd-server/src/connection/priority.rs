//! Moves connections that cause much load to threads of low priority, so that they do not delay timestamps and heartbeats.
//!
//! Such a connection either is one of many new ones, or only reads while its client address gets many answers. These
//! threads have their own queues, and the kernel prefers the others. They still get all CPU time that is left.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::thread::available_parallelism;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use crate::limits::{NORMAL_CONNECTIONS_PER_SECOND_MAX, Pace, WRITE_COUNTS_AS_BYTES, permits};

/// A thread with this priority gets a quarter of a CPU beside a busy one. With 19 it is 1.5 %. Long answers then time out on
/// a busy machine, and Raft waits for the locks that these threads hold.
const NICE: i32 = 5;
/// Time for which new connections may come faster.
const CONNECTIONS_BURST: Duration = Duration::from_millis(300);
/// Longest time for which new connections have a low priority after many have come.
const CONNECTIONS_CALM_WITHIN: Duration = Duration::from_secs(1);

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

/// Only the task of the connection changes the flags.
struct PriorityState {
    is_low: AtomicBool,
    /// Whether the priority stays normal under any load.
    is_fixed: AtomicBool,
    /// The bytes that the client's address gets on connections that only read.
    answers: Arc<Pace>,
    normal_threads: Handle,
}

impl Priority {
    /// Counts a new connection. The caller runs on the threads of normal priority.
    pub fn of_new_connection(answers: Arc<Pace>) -> Self {
        let priority = Self(Arc::new(PriorityState {
            is_low: AtomicBool::new(false),
            is_fixed: AtomicBool::new(false),
            answers,
            normal_threads: Handle::current(),
        }));
        priority.set_low(NEW_CONNECTIONS.is_exceeded_with(Instant::now(), 1));
        priority
    }

    /// Notes a call of gRPC. After a call that does more than read, the priority stays normal, because a stream of timestamps
    /// or heartbeats would wait with its connection.
    pub fn begin_call(&self, only_reads: impl FnOnce() -> bool) {
        if !self.is_fixed() {
            self.begin_request(only_reads());
        }
    }

    /// Notes a request of HTTP/1. It is the only one of its connection, so earlier ones do not matter.
    pub fn begin_request(&self, only_reads: bool) {
        self.0.is_fixed.store(!only_reads, Relaxed);
        if self.is_low() && !(only_reads && self.0.answers.is_exceeded_with(Instant::now(), 0)) {
            self.set_low(false);
        }
    }

    /// Counts one write to the connection.
    pub(super) fn count_write(&self, bytes: usize) {
        if !self.is_fixed() {
            self.set_low(self.0.answers.is_exceeded_with(Instant::now(), WRITE_COUNTS_AS_BYTES + bytes));
        }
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

    /// The threads for new calls, if they can never have to move.
    pub fn fixed_threads(&self) -> Option<&Handle> {
        self.is_fixed().then_some(&self.0.normal_threads)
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
        let must_move = poll_fn(|context| match self.must_move() {
            true => Poll::Ready(true),
            false => work.as_mut().poll(context).map(|()| false),
        });
        must_move.await.then_some(work)
    }

    fn must_move(&self) -> bool {
        self.is_low() != is_low_thread()
    }

    fn is_low(&self) -> bool {
        self.0.is_low.load(Relaxed)
    }

    fn is_fixed(&self) -> bool {
        self.0.is_fixed.load(Relaxed)
    }

    fn set_low(&self, is_low: bool) {
        self.0.is_low.store(is_low && LOW_THREADS.is_some(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use rustix::process::getpriority_process;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::super::PrioritizedStream;
    use super::*;

    /// A priority that is low after a write of more than 60 KB, for longer than any test takes.
    fn priority() -> Priority {
        let answers =
            Pace::new(Duration::from_secs(1), Duration::from_secs(60_000), Duration::from_secs(60_000));
        let priority = Priority::of_new_connection(Arc::new(answers));
        priority.set_low(false);
        priority
    }

    #[tokio::test]
    async fn only_connections_that_just_read_get_a_low_priority() {
        let (grpc, http) = (priority(), priority());
        grpc.begin_call(|| true);
        grpc.count_write(100);
        assert!(!grpc.is_low());
        grpc.count_write(100_000);
        grpc.begin_call(|| true);
        assert!(grpc.is_low() && grpc.fixed_threads().is_none());
        grpc.begin_call(|| false);
        grpc.begin_call(|| true);
        grpc.count_write(100_000);
        assert!(!grpc.is_low() && grpc.fixed_threads().is_some());

        http.begin_request(false);
        http.count_write(100_000);
        assert!(!http.is_low());
        http.begin_request(true);
        http.count_write(100_000);
        assert!(http.is_low());
    }

    #[tokio::test]
    async fn a_connection_goes_on_after_it_has_moved_to_other_threads_and_back() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (priority, normal) = (priority(), getpriority_process(None).unwrap());
        let stream = tls::Stream::Plain(listener.accept().await.unwrap().0);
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
