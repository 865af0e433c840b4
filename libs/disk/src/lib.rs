//! Durable storage for `raft-core`, `pd-server` and `store`, independent of what their files contain.
//!
//! - [`sync`] and [`sync_directory`] make files durable. The process exits if a sync fails, because Linux
//!   drops the data that it could not write and reports success next time. [`drop_page_cache`] keeps the next
//!   start from trusting such data.
//! - [`Space`] keeps a process alive on a full disk by making writes wait for free space.
//! - `Map` is an ordered map of bytes that stays consistent after a power cut. It needs the feature `map`.
//! - [`Cipher`] encrypts records and files.

mod cipher;
mod failure;
mod file;
#[cfg(feature = "map")]
mod format_1;
#[cfg(feature = "map")]
mod map;
mod space;
mod threshold;

pub use cipher::{Cipher, FrameReader, FrameWriter, Secret};
pub use failure::{before_exit, end_process, lacks_descriptors};
pub use file::{
    create_directory, drop_page_cache, make_private, replace, sync, sync_directory, sync_existing_directory,
};
#[cfg(feature = "map")]
pub use map::{Batch, Check, Entries, Entry, Map, View};
pub use space::{Free, Full, Space};
pub use threshold::Threshold;
