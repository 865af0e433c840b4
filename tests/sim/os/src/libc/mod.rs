//! The functions of the C library that this crate replaces. The linker prefers these definitions to the
//! library's.
//!
//! They only translate between C and the simulation, and their callers must keep the contracts in the manual
//! pages. A function that is missing here reaches the real system. It fails on a simulated descriptor, but
//! not on a path.

mod descriptors;
#[expect(invalid_runtime_symbol_definitions, reason = "on x86-64, a variadic `open` gets its mode like ours")]
mod files;
mod names;
#[expect(suspicious_runtime_symbol_definitions, reason = "`exit` has a result type, but never returns")]
mod process;

use std::ffi::{CStr, c_void};
use std::sync::atomic::{AtomicPtr, Ordering};

use crate::descriptors::{Fd, INERT};
use crate::kernel::{self, Errno};
use crate::threads;

/// In place of an error number, passes the call on to the real library.
const NOT_SIMULATED: Errno = 0;

/// The real function of this name and type.
macro_rules! real {
    ($name:ident: fn($($argument:ty),*) -> $result:ty) => {{
        static FOUND: std::sync::atomic::AtomicPtr<std::ffi::c_void> =
            std::sync::atomic::AtomicPtr::new(std::ptr::null_mut());
        let address = $crate::libc::find(concat!(stringify!($name), "\0"), &FOUND);
        // SAFETY: the function has this type. On x86-64, variadic functions take integers as other functions
        // do.
        unsafe { std::mem::transmute::<*mut std::ffi::c_void, unsafe extern "C" fn($($argument),*) -> $result>(address) }
    }};
}

/// Defines functions, some under two names. A body returns the result or the number for `errno`.
macro_rules! replace {
    ($(fn $name:ident $arguments:tt $(or $alias:ident)? -> $result:ty $body:block)*) => {
        $(
            $crate::libc::replace!(@one $name $arguments $result $body);
            $($crate::libc::replace!(@one $alias $arguments $result $body);)?
        )*
    };
    (@one $name:ident ($($argument:ident: $type:ty),*) $result:ty $body:block) => {
        #[unsafe(no_mangle)]
        #[allow(unused_unsafe, unreachable_code, reason = "the bodies differ")]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            // SAFETY: the caller keeps the function's contract.
            let simulate = || -> Result<$result, $crate::kernel::Errno> { unsafe { $body } };
            match $crate::libc::simulated(simulate) {
                Some(result) => result,
                None => {
                    let real = $crate::libc::real!($name: fn($($type),*) -> $result);
                    // SAFETY: as above.
                    unsafe { real($($argument),*) }
                }
            }
        }
    };
}

pub(crate) use real;
use replace;

/// What a function returns when it fails.
trait Failure {
    const FAILURE: Self;
}

impl Failure for i32 {
    const FAILURE: Self = -1;
}

impl Failure for i64 {
    const FAILURE: Self = -1;
}

impl Failure for isize {
    const FAILURE: Self = -1;
}

impl<T> Failure for *mut T {
    const FAILURE: Self = std::ptr::null_mut();
}

/// Returns `None` if the call is one for the real library.
fn simulated<T: Failure>(call: impl FnOnce() -> Result<T, Errno>) -> Option<T> {
    threads::current().filter(|_| !kernel::is_busy())?;
    match call() {
        Ok(result) => Some(result),
        Err(NOT_SIMULATED) => None,
        Err(errno) => {
            // SAFETY: the location belongs to the calling thread.
            unsafe { *libc::__errno_location() = errno };
            Some(T::FAILURE)
        }
    }
}

pub(crate) fn find(name: &str, found: &AtomicPtr<c_void>) -> *mut c_void {
    if found.load(Ordering::Relaxed).is_null() {
        let name = CStr::from_bytes_with_nul(name.as_bytes()).unwrap_or_default();
        // SAFETY: the name ends with a zero.
        found.store(unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) }, Ordering::Relaxed);
    }
    found.load(Ordering::Relaxed)
}

/// Real descriptors, such as standard error, stay real.
fn simulated_fd(fd: Fd) -> Result<Fd, Errno> {
    if fd >= INERT { Ok(fd) } else { Err(NOT_SIMULATED) }
}

/// C allows a null pointer for an empty buffer, whereas Rust does not.
unsafe fn bytes<'a>(start: *const c_void, length: usize) -> &'a [u8] {
    // SAFETY: the caller passes a valid buffer.
    if length == 0 { &[] } else { unsafe { std::slice::from_raw_parts(start.cast(), length) } }
}

unsafe fn buffer<'a>(start: *mut c_void, length: usize) -> &'a mut [u8] {
    // SAFETY: the caller passes a valid buffer.
    if length == 0 { &mut [] } else { unsafe { std::slice::from_raw_parts_mut(start.cast(), length) } }
}
