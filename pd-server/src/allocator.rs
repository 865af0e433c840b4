//! The memory allocator of the program. It returns free memory to the system quickly.

#![allow(unsafe_code, reason = "the allocator's options and its collection have no safe way")]

use std::cell::Cell;
use std::time::{Duration, Instant};

use libmimalloc_sys::{mi_collect, mi_option_arena_purge_mult, mi_option_purge_delay, mi_option_set_default};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Time after which free memory returns to the system, in ms. Updates replace pages of the Region index all
/// the time. With a delay of 1 s, each of a million Regions takes about 50 bytes more
/// (`make bench`).
const PURGE_DELAY_MS: std::ffi::c_long = 10;
/// Shortest time between two collections of one thread.
const COLLECT_INTERVAL: Duration = Duration::from_millis(500);

/// Sets the delay, unless the environment does (`MIMALLOC_PURGE_DELAY`). Call it first, before any other
/// thread exists.
pub fn set_up() {
    // SAFETY: the options are numbers in a table of the allocator. Only a change by another thread at the
    // same time would be unsafe, and no other thread exists yet.
    unsafe {
        mi_option_set_default(mi_option_purge_delay, PURGE_DELAY_MS);
        mi_option_set_default(mi_option_arena_purge_mult, 1);
    }
}

/// Call it when a thread of the runtime has no more work. It returns the memory that this thread has
/// allocated and others have freed. The allocator only does that while the thread allocates. The planner's
/// thread frees the heartbeats that the runtime has decoded, so idle threads kept 28 MB after a million
/// heartbeats.
pub fn collect_when_idle() {
    thread_local!(static COLLECTED: Cell<Instant> = Cell::new(Instant::now()));
    if COLLECTED.get().elapsed() >= COLLECT_INTERVAL {
        COLLECTED.set(Instant::now());
        // SAFETY: any thread may call this at any time. It only touches memory that is free.
        unsafe { mi_collect(true) }
    }
}

/// Wakes the idle threads of the runtime regularly, so that they [collect](collect_when_idle). It must run
/// outside of these threads, because only tasks from outside are sure to wake one.
pub async fn wake_idle_threads() -> ! {
    let runtime = tokio::runtime::Handle::current();
    loop {
        tokio::time::sleep(2 * COLLECT_INTERVAL).await;
        for _ in 0..runtime.metrics().num_workers() {
            runtime.spawn(async {});
        }
    }
}
