//! Thread-local storage for simulated threads.
//!
//! Only the C library can set up such storage, and only for a real thread. So a donor thread starts, and then
//! exits behind the library's back, which leaves its storage allocated and intact.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::{Mutex, PoisonError};

use libc::{c_int, c_long, c_ulong, pthread_attr_t, pthread_t};

use crate::libc::real;

/// The argument of `arch_prctl` that sets the pointer to the thread-local storage.
const ARCH_SET_FS: c_long = 0x1002;
const HWCAP2_FSGSBASE: c_ulong = 2;
/// A donor's stack only has to hold its thread-local storage.
const DONOR_STACK_BYTES: usize = 256 << 10;
/// Donors start together, because each wait for them can take milliseconds on a busy machine.
const DONORS: usize = 32;

/// Returns the address of unused storage, which is also a `pthread_t`.
pub fn allocate() -> pthread_t {
    static UNUSED: Mutex<Vec<pthread_t>> = Mutex::new(Vec::new());
    let mut unused = UNUSED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        match unused.pop() {
            Some(handle) => return handle,
            None => unused.extend(run_donors()),
        }
    }
}

fn run_donors() -> [pthread_t; DONORS] {
    type Start = unsafe extern "C" fn(*mut c_void) -> *mut c_void;
    unsafe extern "C" fn donate(started: *mut c_void) -> *mut c_void {
        let syscall = real!(syscall: fn(c_long, c_long) -> c_long);
        // SAFETY: `started` is an initialised semaphore that is never freed. The first call keeps the kernel
        // from clearing the thread ID in the storage, and after the second, this thread no longer touches the
        // storage.
        unsafe {
            syscall(libc::SYS_set_tid_address, 0);
            libc::sem_post(started.cast());
            syscall(libc::SYS_exit, 0);
        }
        ptr::null_mut()
    }
    let create =
        real!(pthread_create: fn(*mut pthread_t, *const pthread_attr_t, Start, *mut c_void) -> c_int);
    let started = Box::leak(Box::new(MaybeUninit::<libc::sem_t>::uninit())).as_mut_ptr();
    let (mut handles, mut attributes) = ([0; DONORS], MaybeUninit::uninit());
    // SAFETY: the semaphore and the attributes are initialised before they are used.
    unsafe {
        libc::sem_init(started, 0, 0);
        libc::pthread_attr_init(attributes.as_mut_ptr());
        libc::pthread_attr_setstacksize(attributes.as_mut_ptr(), DONOR_STACK_BYTES);
        for handle in &mut handles {
            assert_eq!(create(handle, attributes.as_ptr(), donate, started.cast()), 0, "no real thread");
        }
        for _ in handles {
            while libc::sem_wait(started) != 0 {}
        }
    }
    handles
}

/// Uses the CPU's own instruction if the kernel allows it, because system calls would take a tenth of a run.
pub unsafe fn switch_to(handle: pthread_t) {
    let syscall = real!(syscall: fn(c_long, c_long, pthread_t) -> c_long);
    // SAFETY: the caller passes the storage of a thread that does not run elsewhere.
    unsafe {
        if libc::getauxval(libc::AT_HWCAP2) & HWCAP2_FSGSBASE != 0 {
            std::arch::asm!("wrfsbase {}", in(reg) handle, options(nostack, preserves_flags));
        } else {
            syscall(libc::SYS_arch_prctl, ARCH_SET_FS, handle);
        }
    }
}
