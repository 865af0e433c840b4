//! Simulated threads. Each is a coroutine with thread-local storage of its own, and they all run on one real
//! thread.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use libc::pthread_t;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::host::Host;
use crate::kernel::{self, Event, Kernel};
use crate::{lock_timers, thread_storage};

pub type ThreadId = usize;

thread_local! {
    static ROLE: Cell<Role> = const { Cell::new(Role::Outsider) };
}

#[derive(Clone, Copy)]
enum Role {
    Outsider,
    /// The real thread, between the turns of the simulated ones.
    Scheduler,
    Simulated(ThreadId, *const Yielder<(), ()>),
}

pub struct Threads {
    all: Vec<Thread>,
    /// The threads that wait at each address, as with Linux's futexes.
    queues: BTreeMap<usize, VecDeque<ThreadId>>,
    /// The chance that a thread loses its CPU when it wakes another or writes.
    preemption: f64,
}

struct Thread {
    host: Host,
    /// The address of its thread-local storage, which is also its `pthread_t`.
    handle: pthread_t,
    /// `None` while it runs, and once it has ended.
    coroutine: Option<Coroutine<(), (), ()>>,
    has_ended: bool,
    /// Counts its waits, so that the timeout of an earlier one has no effect.
    wait: u64,
    is_woken: bool,
    joiner: Option<ThreadId>,
}

impl Threads {
    pub fn new(random: &mut StdRng) -> Self {
        let preemption = *[0.0, 0.01, 0.1, 0.5].choose(random).unwrap_or(&0.0);
        Self { all: Vec::new(), queues: BTreeMap::new(), preemption }
    }
}

/// Marks the calling thread as the scheduler until the result is dropped.
pub fn enter_simulation() -> impl Drop {
    struct Inside;
    impl Drop for Inside {
        fn drop(&mut self) {
            ROLE.set(Role::Outsider);
        }
    }
    ROLE.set(Role::Scheduler);
    Inside
}

pub fn belongs_to_simulation() -> bool {
    !matches!(ROLE.get(), Role::Outsider)
}

/// The calling thread, if it is a simulated one.
pub fn current() -> Option<ThreadId> {
    match ROLE.get() {
        Role::Simulated(thread, _) => Some(thread),
        Role::Outsider | Role::Scheduler => None,
    }
}

/// Starts a thread in the process of `host`.
pub fn spawn(host: Host, stack_bytes: usize, work: impl FnOnce() + 'static) -> pthread_t {
    let handle = thread_storage::allocate();
    let stack = DefaultStack::new(stack_bytes).expect("memory for a stack");
    kernel::with(|kernel| {
        let id = kernel.threads.all.len();
        let coroutine = Coroutine::with_stack(stack, move |yielder, ()| {
            ROLE.set(Role::Simulated(id, yielder));
            lock_timers::stop();
            work();
        });
        let coroutine = Some(coroutine);
        let thread =
            Thread { host, handle, coroutine, has_ended: false, wait: 0, is_woken: false, joiner: None };
        kernel.threads.all.push(thread);
        kernel.wake(id);
    });
    handle
}

/// Lets a thread run until it waits again. Returns false if it was not its turn.
pub fn resume(id: ThreadId, wait: u64) -> bool {
    let turn = kernel::with(|kernel| {
        let thread = &mut kernel.threads.all[id];
        if thread.has_ended || thread.wait != wait {
            return None;
        }
        if let Some(deferred) = &mut kernel.machines[thread.host.0].paused {
            deferred.push(Event::Run(id, wait));
            return None;
        }
        thread.wait += 1;
        kernel.clock_reads = 0;
        Some((thread.coroutine.take()?, thread.handle))
    });
    let Some((mut coroutine, handle)) = turn else { return false };
    // SAFETY: on x86-64, a `pthread_t` is the thread's pointer to its storage. No real thread uses that of
    // `handle`, a coroutine always runs with the same one, and this function uses none between the two calls.
    let result = unsafe {
        let own = libc::pthread_self();
        thread_storage::switch_to(handle);
        let result = coroutine.resume(());
        thread_storage::switch_to(own);
        result
    };
    kernel::with(|kernel| match result {
        CoroutineResult::Yield(()) => kernel.threads.all[id].coroutine = Some(coroutine),
        CoroutineResult::Return(()) => {
            kernel.threads.all[id].has_ended = true;
            if let Some(joiner) = kernel.threads.all[id].joiner {
                kernel.wake(joiner);
            }
        }
    });
    true
}

/// Waits until the calling thread is woken, or for `timeout` of true time. Returns whether it was woken. If
/// its process has ended, it never returns.
pub fn wait(timeout: Option<Duration>) -> bool {
    let Role::Simulated(id, yielder) = ROLE.get() else { unreachable!("only simulated threads wait") };
    kernel::with(|kernel| {
        let thread = &mut kernel.threads.all[id];
        thread.is_woken = false;
        let event = Event::Run(id, thread.wait);
        if let Some(timeout) = timeout {
            let late = kernel.micros(1..=50);
            kernel.schedule(timeout.saturating_add(late), event);
        }
    });
    // SAFETY: the yielder lives on the stack of the coroutine that is running.
    unsafe { (*yielder).suspend(()) };
    kernel::with(|kernel| kernel.threads.all[id].is_woken)
}

/// Sometimes lets other threads overtake the calling one, mostly for microseconds.
pub fn maybe_preempt() {
    let pause = kernel::with(|kernel| {
        let is_preempted = kernel.random.random_bool(kernel.threads.preemption);
        is_preempted.then(|| {
            let longest = if kernel.random.random_ratio(1, 50) { 3_000 } else { 100 };
            kernel.micros(0..=longest)
        })
    });
    if pause.is_some() {
        wait(pause);
    }
}

pub fn join(handle: pthread_t) {
    let is_running = kernel::with(|kernel| {
        let thread =
            kernel.threads.all.iter_mut().rfind(|thread| thread.handle == handle && !thread.has_ended);
        thread.map(|thread| thread.joiner = current()).is_some()
    });
    if is_running {
        wait(None);
    }
}

/// Waits for [`wake_at`] with the same address. Returns false after the timeout.
pub fn wait_at(address: usize, timeout: Option<Duration>) -> bool {
    let id = current();
    kernel::with(|kernel| kernel.threads.queues.entry(address).or_default().extend(id));
    let is_woken = wait(timeout);
    kernel::with(|kernel| {
        if let Some(queue) = kernel.threads.queues.get_mut(&address) {
            queue.retain(|waiting| Some(*waiting) != id);
            if queue.is_empty() {
                kernel.threads.queues.remove(&address);
            }
        }
    });
    is_woken
}

/// Wakes up to `most` threads that wait at an address, and returns their number.
pub fn wake_at(address: usize, most: usize) -> usize {
    let woken = kernel::with(|kernel| {
        let mut woken = 0;
        while woken < most
            && let Some(id) = kernel.threads.queues.get_mut(&address).and_then(VecDeque::pop_front)
        {
            woken += usize::from(!kernel.threads.all[id].has_ended);
            kernel.wake(id);
        }
        woken
    });
    maybe_preempt();
    woken
}

impl Kernel {
    /// Ends the wait of a thread.
    pub fn wake(&mut self, id: ThreadId) {
        let thread = &mut self.threads.all[id];
        thread.is_woken = true;
        let (event, latency) = (Event::Run(id, thread.wait), self.micros(1..=50));
        self.schedule(latency, event);
    }

    /// The host of the calling thread.
    pub fn host(&self) -> Host {
        self.threads.all[current().expect("a simulated thread")].host
    }

    /// The threads never run again. Their stacks are not unwound, because a killed process runs no
    /// destructors.
    pub fn end_threads(&mut self, host: Host) {
        self.threads
            .all
            .iter_mut()
            .filter(|thread| thread.host == host)
            .for_each(|thread| thread.has_ended = true);
    }
}
