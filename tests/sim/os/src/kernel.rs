//! The state of the whole simulation, and the loop that runs its events in the order of time.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::descriptors::{Descriptors, Fd};
use crate::host::{Host, Machine};
use crate::network::Network;
use crate::threads::{self, ThreadId, Threads};

/// An error number of the C library.
pub type Errno = i32;

pub struct Kernel {
    pub now: Duration,
    /// How often the running thread has read a clock in this turn.
    pub clock_reads: u32,
    pub random: StdRng,
    pub machines: Vec<Machine>,
    pub threads: Threads,
    pub descriptors: Descriptors,
    pub network: Network,
    events: BinaryHeap<Reverse<(Duration, Event)>>,
    after_step: Option<Box<dyn FnMut()>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// The thread continues, unless it has left the wait with this number.
    Run(ThreadId, u64),
    /// The next packet of this socket arrives.
    Deliver(Fd),
}

struct Shared(RefCell<Option<Kernel>>);

// SAFETY: only the real thread that holds `RUNNING` uses the kernel, either itself or as one of the simulated
// threads.
unsafe impl Sync for Shared {}

static KERNEL: Shared = Shared(RefCell::new(None));
static RUNNING: Mutex<()> = Mutex::new(());

/// Calls `work` with the kernel. It must not wait, nor call a function that this crate replaces.
pub fn with<T>(work: impl FnOnce(&mut Kernel) -> T) -> T {
    assert!(threads::belongs_to_simulation(), "this thread is outside of the simulation");
    work(KERNEL.0.borrow_mut().as_mut().expect("a simulation runs"))
}

/// Whether the kernel is at work. It calls the C library only to report a panic of its own.
pub fn is_busy() -> bool {
    KERNEL.0.try_borrow().is_err()
}

/// Runs `main` on a host with an exact clock, and returns its result. Other threads are left where they are.
pub fn run<T: Send + 'static>(seed: u64, main: impl FnOnce() -> T + Send + 'static) -> T {
    let _alone = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    let _inside = threads::enter_simulation();
    let mut random = StdRng::seed_from_u64(seed);
    let kernel = Kernel {
        now: Duration::ZERO,
        clock_reads: 0,
        machines: Vec::new(),
        threads: Threads::new(&mut random),
        descriptors: Descriptors::default(),
        network: Network::new(&mut random),
        events: BinaryHeap::new(),
        after_step: None,
        random,
    };
    // The threads of an earlier simulation still point into its kernel.
    std::mem::forget(KERNEL.0.replace(Some(kernel)));
    let (sender, result) = mpsc::channel();
    let host = Host::new("clients", Ipv4Addr::new(127, 0, 3, 1), 0);
    host.start(move || sender.send(main()).map_err(|error| error.to_string()));
    while host.is_running() {
        match with(Kernel::next_event) {
            Event::Run(thread, wait) => {
                if threads::resume(thread, wait)
                    && let Some(mut check) = with(|kernel| kernel.after_step.take())
                {
                    check();
                    with(|kernel| kernel.after_step = Some(check));
                }
            }
            Event::Deliver(socket) => with(|kernel| kernel.deliver(socket)),
        }
    }
    result.try_recv().expect("`main` returned, instead of ending its process")
}

/// Calls `check` whenever a thread has run. It must not wait.
pub fn after_each_step(check: impl FnMut() + Send + 'static) {
    with(|kernel| kernel.after_step = Some(Box::new(check)));
}

impl Kernel {
    pub fn schedule(&mut self, delay: Duration, event: Event) {
        self.events.push(Reverse((self.now.saturating_add(delay), event)));
    }

    pub fn micros(&mut self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_nanos(self.random.random_range(range.start() * 1_000..=range.end() * 1_000))
    }

    fn next_event(&mut self) -> Event {
        let Reverse((at, event)) = self.events.pop().expect("some thread can still run");
        self.now = self.now.max(at);
        event
    }
}
