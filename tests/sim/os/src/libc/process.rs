//! Threads, clocks, randomness and the end of a process.

use std::ffi::c_void;
use std::time::Duration;

use libc::{c_char, c_int, c_long, c_uint, clockid_t, pthread_attr_t, pthread_t, timespec};
use rand::Rng;

use super::{NOT_SIMULATED, buffer, replace};
use crate::host::{End, end_own_process};
use crate::kernel::{self, Errno};
use crate::{lock_timers, threads};

const CPUS: usize = 2;
/// After this many reads of a clock in one turn, each takes a microsecond, so that a loop that waits for a
/// time ends.
const FREE_CLOCK_READS: u32 = 10_000;

type Start = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

replace! {
    fn pthread_create(handle: *mut pthread_t, attributes: *const pthread_attr_t, start: Start, argument: *mut c_void) -> c_int {
        let mut stack_bytes = 0;
        libc::pthread_attr_getstacksize(attributes, &raw mut stack_bytes);
        *handle = threads::spawn(kernel::with(|kernel| kernel.host()), stack_bytes, move || {
            start(argument);
        });
        Ok(0)
    }
    fn pthread_join(handle: pthread_t, _result: *mut *mut c_void) -> c_int {
        threads::join(handle);
        Ok(0)
    }
    fn getpid() -> c_int { Ok(1) }
    // The real function asks the kernel about the donor thread, which may or may not have exited yet.
    fn pthread_getattr_np(_handle: pthread_t, _attributes: *mut pthread_attr_t) -> c_int { Ok(libc::ENOSYS) }
    fn pthread_detach(_handle: pthread_t) -> c_int { Ok(0) }
    fn pthread_setname_np(_handle: pthread_t, _name: *const c_char) -> c_int { Ok(0) }
    fn setpriority(_kind: c_uint, _id: c_uint, _priority: c_int) -> c_int { Ok(0) }
    fn sched_getaffinity(_process: c_int, length: usize, set: *mut c_void) -> c_int {
        buffer(set, length).fill(0);
        buffer(set, length)[0] = (1 << CPUS) - 1;
        Ok(0)
    }
    fn sched_yield() -> c_int {
        threads::wait(Some(Duration::ZERO));
        Ok(0)
    }
    fn syscall(number: c_long, first: usize, second: usize, third: usize, fourth: usize, _fifth: usize, _sixth: usize) -> c_long {
        match number {
            libc::SYS_futex => futex(first, second as c_int, third as u32, fourth as *const timespec),
            libc::SYS_getrandom => Ok(fill_randomly(buffer(first as *mut c_void, second)) as c_long),
            libc::SYS_fcntl => super::descriptors::control(first as c_int, second as c_int, third).map(c_long::from),
            _ => Err(NOT_SIMULATED),
        }
    }
    fn getrandom(start: *mut c_void, length: usize, _flags: c_uint) -> isize {
        Ok(fill_randomly(buffer(start, length)).cast_signed())
    }

    fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        let now = lock_timers::false_time().unwrap_or_else(|| read_clock(clock));
        *time = timespec { tv_sec: now.as_secs().cast_signed(), tv_nsec: now.subsec_nanos().into() };
        Ok(0)
    }
    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, _left: *mut timespec) -> c_int {
        threads::wait(Some(timeout(&*time, (flags & libc::TIMER_ABSTIME != 0).then_some(clock))));
        Ok(0)
    }
    fn nanosleep(time: *const timespec, _left: *mut timespec) -> c_int {
        threads::wait(Some(timeout(&*time, None)));
        Ok(0)
    }

    fn exit(_code: c_int) -> c_int { end_own_process(End::Exited) }
    // The standard library lets only one thread ever call `exit`, and makes the others pause for good.
    fn pause() -> c_int { end_own_process(End::Exited) }
    fn abort() -> c_int { end_own_process(End::Aborted) }
}

/// All locks, channels and condition variables of Rust wait and wake through this call.
unsafe fn futex(
    address: usize,
    operation: c_int,
    value: u32,
    time: *const timespec,
) -> Result<c_long, Errno> {
    let clock = if operation & libc::FUTEX_CLOCK_REALTIME == 0 {
        libc::CLOCK_MONOTONIC
    } else {
        libc::CLOCK_REALTIME
    };
    let deadline_by = match operation & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAKE => return Ok(threads::wake_at(address, value as usize) as c_long),
        libc::FUTEX_WAIT => None,
        libc::FUTEX_WAIT_BITSET => Some(clock),
        _ => return Err(libc::ENOSYS),
    };
    // SAFETY: to wait, the caller passes the address of an integer, and a time or null.
    let (found, time) = unsafe { ((address as *const u32).read_volatile(), time.as_ref()) };
    if found != value {
        return Err(libc::EAGAIN);
    }
    threads::wait_at(address, time.map(|time| timeout(time, deadline_by))).then_some(0).ok_or(libc::ETIMEDOUT)
}

fn fill_randomly(buffer: &mut [u8]) -> usize {
    kernel::with(|kernel| kernel.random.fill_bytes(buffer));
    buffer.len()
}

fn read_clock(clock: clockid_t) -> Duration {
    kernel::with(|kernel| {
        kernel.clock_reads += 1;
        kernel.now += Duration::from_micros((kernel.clock_reads > FREE_CLOCK_READS).into());
        let (now, own) = (kernel.now, &kernel.machine().clock);
        if clock == libc::CLOCK_REALTIME { own.wall(now) } else { own.monotonic(now) }
    })
}

/// The true time to wait. `time` is a span on the host's clock, or a deadline by the given clock.
fn timeout(time: &timespec, deadline_by: Option<clockid_t>) -> Duration {
    let time = Duration::new(time.tv_sec.cast_unsigned(), time.tv_nsec as u32);
    true_span(time.saturating_sub(deadline_by.map_or(Duration::ZERO, read_clock)))
}

pub(super) fn true_span(span: Duration) -> Duration {
    kernel::with(|kernel| kernel.machine().clock.true_span(span))
}
