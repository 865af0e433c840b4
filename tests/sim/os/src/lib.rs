//! A simulated operating system, on which unmodified Rust code runs deterministically.
//!
//! A program that links this crate gets its own versions of the C library's functions for threads, clocks,
//! randomness, sockets and files (`libc/`). They serve threads that were started by [`run`] or
//! [`Host::start`], and pass all other callers on to the real library. So the standard library, tokio, hyper,
//! redb and raft-engine run as they are.
//!
//! All simulated threads take turns on one real thread. A thread runs until it waits, calls the disk or wakes
//! another, and computing takes no simulated time. One seed decides every order and delay, so it always gives
//! the same history.
//!
//! Simulated processes share the statics of the real one. Code that runs here must therefore keep threads,
//! descriptors and anything else that belongs to one process out of statics.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![allow(unsafe_code, reason = "this crate implements functions of the C library")]

mod clock;
mod descriptors;
mod disk;
mod files;
mod host;
mod kernel;
mod libc;
mod lock_timers;
mod network;
#[cfg(test)]
mod tests;
mod thread_storage;
mod threads;

use std::time::Duration;

pub use disk::{DiskFaults, Trap};
pub use host::{Crash, End, Host};
pub use kernel::{after_each_step, run};
pub use network::Link;

/// The true time since the start of the simulation.
pub fn now() -> Duration {
    kernel::with(|kernel| kernel.now)
}

/// Ends the real process. `std::process::exit` would end only a simulated one, and hangs if one has called it
/// before.
pub fn exit(code: i32) -> ! {
    // SAFETY: the call has no preconditions.
    unsafe { ::libc::_exit(code) }
}
