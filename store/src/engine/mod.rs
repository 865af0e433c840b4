//! The storage engine, behind a small trait so that another engine can replace it.

mod map;

use std::io;
use std::ops::ControlFlow;

use bytes::Bytes;

pub use self::map::MapEngine;
pub use disk::Batch;

/// Most keys in one batch. A larger batch would delay the writes of all other Regions, so the engine refuses
/// it. Callers must split their batches.
pub const MAX_BATCH_KEYS: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Ascending,
    Descending,
}

/// Receives a key and its value. `Break` ends the scan.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// An ordered map of bytes on disk. A scan sees the map as it was when the scan began.
pub trait Engine: Send + Sync + 'static {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>>;

    /// Applies a batch atomically. It is durable after the next [`Engine::sync`]. A batch with more than
    /// [`MAX_BATCH_KEYS`] keys is refused.
    fn write(&self, batch: Batch) -> io::Result<()>;

    /// Visits keys of `[start, end)` in order until the visitor breaks.
    fn scan(&self, start: &[u8], end: &[u8], order: Order, visit: &mut Visit<'_>) -> io::Result<()>;

    /// Makes all earlier writes durable, also against power loss.
    fn sync(&self) -> io::Result<()>;

    fn bytes_on_disk(&self) -> io::Result<u64>;
}

/// Removes all keys of `[start, end)` in several batches. This is not atomic, but can be repeated after a
/// failure.
pub fn clear(engine: &dyn Engine, start: &[u8], end: &[u8]) -> io::Result<()> {
    let mut from = start.to_vec();
    loop {
        let mut batch = Batch::default();
        engine.scan(&from, end, Order::Ascending, &mut |key, _| {
            batch.delete(key.to_vec());
            if batch.len() < MAX_BATCH_KEYS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let Some(last) = batch.last_key() else { return Ok(()) };
        from = last.to_vec();
        engine.write(batch)?;
    }
}
