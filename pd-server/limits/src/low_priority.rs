//! Threads for bulk work such as lists, scans and TLS handshakes, which must not delay timestamps and heartbeats. They
//! have their own queues and the kernel prefers other threads, but they still get all CPU time that is left.

use std::sync::LazyLock;
use std::thread::available_parallelism;

use tokio::runtime::{Builder, Handle, Runtime};
use tracing::warn;

/// A thread with this nice value gets a quarter of a CPU beside a busy one. With 19 it would get 1.5 %, so long
/// responses would time out on a busy machine, and Raft would wait for the locks that these threads hold.
const NICE: i32 = 5;

/// It belongs to the process, as the CPUs do. One CPU stays free, so that a thread of normal priority never has to wait
/// until the kernel preempts one of these.
static RUNTIME: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let built = Builder::new_multi_thread()
        .worker_threads(available_parallelism().map_or(1, |cpus| (cpus.get() - 1).max(1)))
        .thread_name("low-priority")
        .on_thread_start(|| {
            // On Linux, this changes only the calling thread. If it fails, the threads still have their own queues.
            let _ = rustix::process::setpriority_process(None, NICE);
        })
        .enable_all()
        .build();
    built.inspect_err(|error| warn!(%error, "cannot start the low-priority threads")).ok()
});

/// The low-priority runtime, or the current one if it could not be started. Tasks that are spawned from it stay on it.
pub fn low_priority() -> Handle {
    RUNTIME.as_ref().map_or_else(Handle::current, |runtime| runtime.handle().clone())
}
