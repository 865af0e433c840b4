//! Stops the timers with which `parking_lot` decides to pass a lock on fairly. They are in a table that is
//! indexed by memory addresses, so a history would depend on the build and on the log level.
//!
//! The timers start from the clock when the table grows, which happens only when a thread first uses it. So
//! each thread uses it once at its start, while its clock shows a time that no simulation reaches.

use std::cell::Cell;
use std::time::Duration;

use parking_lot_core::{DEFAULT_PARK_TOKEN, park};

thread_local! {
    static FALSE_TIME: Cell<Option<Duration>> = const { Cell::new(None) };
}

pub fn stop() {
    FALSE_TIME.set(Some(Duration::from_secs(1 << 40)));
    // SAFETY: no lock has the address 0, and the closures do nothing. The first one keeps the thread from
    // waiting.
    unsafe { park(0, || false, || {}, |_, _| {}, DEFAULT_PARK_TOKEN, None) };
    FALSE_TIME.set(None);
}

pub fn false_time() -> Option<Duration> {
    FALSE_TIME.get()
}
