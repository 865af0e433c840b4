use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::{Check, Map, Space};

use super::{Batch, Engine, MAX_BATCH_KEYS, Order, Visit};

const CACHE_BYTES: usize = 128 << 20;

/// One map holds all data of a store.
pub struct MapEngine(Map);

impl MapEngine {
    /// As [`MapEngine::open_on`], without another store on the same disk.
    #[cfg(test)]
    pub fn open(dir: &Path) -> io::Result<Self> {
        Self::open_on(dir, &Arc::default())
    }

    /// Opens or creates the data in `dir`. Fails if another process has it open.
    pub fn open_on(dir: &Path, space: &Arc<Space>) -> io::Result<Self> {
        Map::open(dir, CACHE_BYTES, Check::OnRead, space).map(Self)
    }
}

impl Engine for MapEngine {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.0.get(key)
    }

    fn write(&self, batch: Batch) -> io::Result<()> {
        if batch.len() > MAX_BATCH_KEYS {
            let text = format!("a batch of {} keys; at most {MAX_BATCH_KEYS} are allowed", batch.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        self.0.write(batch)
    }

    fn scan(&self, start: &[u8], end: &[u8], order: Order, visit: &mut Visit<'_>) -> io::Result<()> {
        let entries = match order {
            Order::Ascending => self.0.view()?.range(start, end)?,
            Order::Descending => self.0.view()?.range_backwards(start, end)?,
        };
        for entry in entries {
            let entry = entry?;
            if visit(entry.key(), entry.value()).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }

    fn bytes_on_disk(&self) -> io::Result<u64> {
        self.0.bytes_on_disk()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::super::clear;
    use super::*;

    fn collect(engine: &MapEngine, start: &[u8], end: &[u8], order: Order) -> Vec<String> {
        let mut keys = Vec::new();
        engine
            .scan(start, end, order, &mut |key, _| {
                keys.push(String::from_utf8_lossy(key).into_owned());
                ControlFlow::Continue(())
            })
            .unwrap();
        keys
    }

    #[test]
    fn a_batch_above_the_bound_is_refused_and_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let engine = MapEngine::open(dir.path()).unwrap();
        let mut batch = Batch::default();
        for n in 0..=MAX_BATCH_KEYS {
            batch.put(n.to_be_bytes(), Bytes::new());
        }
        assert_eq!(engine.write(batch).unwrap_err().kind(), io::ErrorKind::InvalidInput);
        assert_eq!(engine.get(&0usize.to_be_bytes()).unwrap(), None);
    }

    #[test]
    fn scans_go_both_ways_and_clear_stays_in_its_bounds() {
        let dir = tempfile::tempdir().unwrap();
        let engine = MapEngine::open(dir.path()).unwrap();
        for n in 0..1_200 {
            let mut batch = Batch::default();
            batch.put(format!("k{n:04}"), Bytes::new());
            engine.write(batch).unwrap();
        }
        assert_eq!(collect(&engine, b"k0003", b"k0006", Order::Ascending), ["k0003", "k0004", "k0005"]);
        assert_eq!(collect(&engine, b"k0003", b"k0006", Order::Descending), ["k0005", "k0004", "k0003"]);
        assert!(collect(&engine, b"k0006", b"k0003", Order::Ascending).is_empty());
        clear(&engine, b"k0001", b"k1199").unwrap();
        assert_eq!(collect(&engine, b"k", b"l", Order::Ascending), ["k0000", "k1199"]);
    }
}
