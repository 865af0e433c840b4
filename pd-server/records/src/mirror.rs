//! Keeps a copy of some records in memory, and updates it from the history instead of reading them all again.

use std::ops::ControlFlow;

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{EventKind, KeyRange, KeyValue, Kv, KvError, Watch, compute_in_place};
use tokio::sync::Mutex;

/// Decoding this much takes less time than moving the other tasks to another thread.
const QUICK_BYTES_MAX: usize = 4 << 10;

/// Decoded records. A copy must be cheap.
pub trait Records: Clone + Default + Send + 'static {
    fn ranges(keys: &Keys) -> Vec<KeyRange>;

    /// Replaces the record with this key. `None` deletes it.
    fn apply(&mut self, keys: &Keys, key: &Bytes, record: Option<&KeyValue>);
}

pub struct Mirror<T> {
    kv: Kv,
    /// `None` before the first read, and after one that failed or was cancelled.
    followed: Mutex<Option<Followed<T>>>,
}

struct Followed<T> {
    /// They change if the group takes the ID of a lost cluster.
    ranges: Vec<KeyRange>,
    watches: Vec<Watch>,
    records: T,
}

impl<T: Records> Mirror<T> {
    pub fn new(kv: Kv) -> Self {
        Mirror { kv, followed: Mutex::new(None) }
    }

    /// The records, with all changes that this member has applied.
    pub async fn read(&self, keys: &Keys) -> Result<T, KvError> {
        let mut kept = self.followed.lock().await;
        loop {
            if let Some(records) = self.catch_up(&mut kept, keys).await? {
                return Ok(records);
            }
            let keys = keys.clone();
            match self.kv.off_thread(move |kv| Followed::read_all(kv, &keys)).await {
                Err(KvError::Compacted { .. }) => {}
                read => *kept = Some(read?),
            }
        }
    }

    /// Like [`Self::read`], but returns `None` instead of reading all records.
    pub async fn read_changes(&self, keys: &Keys) -> Result<Option<T>, KvError> {
        self.catch_up(&mut *self.followed.lock().await, keys).await
    }

    async fn catch_up(&self, kept: &mut Option<Followed<T>>, keys: &Keys) -> Result<Option<T>, KvError> {
        let Some(known) = kept.take().filter(|known| known.ranges == T::ranges(keys)) else {
            return Ok(None);
        };
        match known.catch_up(&self.kv, keys).await {
            Err(KvError::Compacted { .. }) => Ok(None),
            read => Ok(Some(kept.insert(read?).records.clone())),
        }
    }
}

impl<T: Records> Followed<T> {
    /// Blocks on the disk.
    fn read_all(kv: &Kv, keys: &Keys) -> Result<Self, KvError> {
        let (revision, ranges, mut records) = (kv.revision(), T::ranges(keys), T::default());
        let watch =
            |range: &KeyRange| Ok(kv.watch(range.clone(), Some(revision.next()))?.with_prev_kv(false));
        let watches = ranges.iter().map(watch).collect::<Result<_, KvError>>()?;
        for range in &ranges {
            kv.visit(range, revision, |record| {
                records.apply(keys, &record.key, Some(&record));
                ControlFlow::Continue(())
            })?;
        }
        Ok(Followed { ranges, watches, records })
    }

    async fn catch_up(mut self, kv: &Kv, keys: &Keys) -> Result<Self, KvError> {
        let revision = kv.revision();
        for watch in &mut self.watches {
            while let Some(batch) = watch.next_until(revision).await? {
                let mut apply = || {
                    for event in &batch.events {
                        let record = (event.kind == EventKind::Put).then_some(&event.kv);
                        self.records.apply(keys, &event.kv.key, record);
                    }
                };
                let bytes: usize =
                    batch.events.iter().map(|event| event.kv.key.len() + event.kv.value.len()).sum();
                if bytes <= QUICK_BYTES_MAX { apply() } else { compute_in_place(apply) }
            }
        }
        Ok(self)
    }
}
