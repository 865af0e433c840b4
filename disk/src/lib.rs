//! Safe use of disks for `raft-core`, `pd-server` and `store`, with each rule in one place.
//!
//! - [`sync`] and [`sync_folder`] make files durable. A failed sync ends the process, because Linux drops the data that
//!   it could not write and reports success next time. [`drop_page_cache`] keeps the next start from trusting such data.
//! - [`Space`] keeps a process alive on a full disk: a write that finds no room waits for room.
//! - [`Map`] is an ordered map of bytes that survives a power cut whole.
//!
//! This crate does not know what the files hold.

mod failure;
mod file;
mod format_1;
mod map;
mod space;

pub use failure::end_process;
pub use file::{
    create_folder, drop_page_cache, make_private, replace, sync, sync_existing_folder, sync_folder,
};
pub use map::{Batch, Check, Entries, Entry, Map, View};
pub use space::{Free, Full, Space};
