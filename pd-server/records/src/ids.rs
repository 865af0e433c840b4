//! Allocates unique IDs. A leader reserves a window of 1,000 IDs through Raft, and then allocates them from
//! memory. So it writes to the log once per 1,000 IDs, and no ID is ever allocated twice.

use std::sync::Arc;

use bytes::Bytes;
use pd_kv::keys::{self, DecodeError, Keys};
use pd_kv::state::{Compare, Kv, KvError, Op, Txn, TxnResult};
use pd_kv::term::Term;
use tokio::sync::{Mutex, MutexGuard};

/// Number of IDs that are reserved at a time, as in tikv/pd.
pub(crate) const WINDOW: u64 = 1_000;

/// Number of attempts to reserve a window. An attempt fails if somebody else has moved the window, such as an
/// administrator. More than one failure in a row would mean that two leaders write, which the terms rule out.
const RESERVE_TRIES: usize = 3;

/// Highest value to which a tool can raise the last reserved ID. The IDs above it are enough for ever.
const RAISED_MAX: u64 = 1 << 62;

/// How far allocation continues above an ID that a store uses although it was never allocated. Other Regions
/// with such IDs may not have reported yet.
const UNKNOWN_MARGIN: u64 = 100_000_000;

/// Allocates IDs. It is cheap to clone, and works from any thread.
#[derive(Clone)]
pub struct Ids {
    kv: Kv,
    /// Locked during a reservation. Other callers wait for it instead of reserving again.
    window: Arc<Mutex<IdWindow>>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    #[error(transparent)]
    Reserve(#[from] KvError),
    #[error("IDs are exhausted: {0} more do not fit into 64 bits")]
    Exhausted(u64),
    /// The stored end of the window cannot be read.
    #[error("alloc_id: {0}")]
    Broken(#[from] DecodeError),
    /// Somebody else has moved the window again and again.
    #[error("alloc_id was changed concurrently")]
    Contended,
    /// A tool wants to allocate IDs again.
    #[error("alloc_id can only rise: IDs up to {last} are in use, so it cannot become {asked}")]
    NotAbove { last: u64, asked: u64 },
    /// A tool wants to raise the last reserved ID too far.
    #[error("alloc_id {0} would leave too few IDs, at most {RAISED_MAX} is accepted")]
    TooHigh(u64),
}

/// The rest of the reserved IDs: those above `last`, up to `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct IdWindow {
    term: Term,
    /// Where the end of the window is stored. It changes with the cluster ID.
    key: Bytes,
    /// The last ID that was allocated.
    last: u64,
    /// The last ID that is reserved.
    end: u64,
    /// The stored value. The next reservation succeeds only if it is unchanged.
    stored: Option<Bytes>,
}

impl Ids {
    pub fn new(kv: Kv) -> Self {
        Self { kv, window: Arc::default() }
    }

    /// Allocates `count` consecutive IDs (0 counts as 1), and returns the last one. This works only as leader
    /// of `term`.
    ///
    /// The first ID of a new cluster is 1. A new leader skips the rest of the former leader's window.
    pub async fn alloc(&self, term: Term, count: u32) -> Result<u64, IdError> {
        let count = u64::from(count.max(1));
        let mut window = self.window(term).await?;
        let key = window.key.clone();
        for _ in 0..RESERVE_TRIES {
            if let Some(last) = window.take(count) {
                return Ok(last);
            }
            let end = window.end_for(count)?;
            let value = keys::encode_be(end);
            let reserve = Txn::of(vec![Op::put(key.clone(), value.clone())])
                .when(Compare::unchanged(key.clone(), window.stored.clone()));
            if self.kv.writer(term).txn(reserve).await?.succeeded {
                window.end = end;
                window.stored = Some(value);
            } else {
                *window = self.load(term, key.clone()).await?;
            }
        }
        Err(IdError::Contended)
    }

    /// Raises the last reserved ID for a tool that has used IDs of its own choice, if the conditions hold.
    /// All later IDs are above it.
    pub async fn raise(&self, term: Term, to: u64, conditions: Vec<Compare>) -> Result<TxnResult, IdError> {
        check_last_id(to)?;
        // Only this leader can reserve IDs, and it cannot do so while the window is locked.
        let mut window = self.window(term).await?;
        let key = window.key.clone();
        if to <= window.last {
            return Err(IdError::NotAbove { last: window.last, asked: to });
        }
        let end = to.max(window.end);
        let value = keys::encode_be(end);
        let put = Txn::of(vec![Op::put(key.clone(), value.clone())]);
        let done = self.kv.writer(term).txn(Txn { compares: conditions, ..put }).await;
        match &done {
            Ok(done) if !done.succeeded => {}
            Ok(_) => *window = IdWindow { term, key, last: to, end, stored: Some(value) },
            // Whether it was written is not known. The next call reads it.
            Err(_) => *window = IdWindow::default(),
        }
        Ok(done?)
    }

    /// If this ID was never allocated, returns the last reserved ID that is safe from now on.
    pub async fn safe_above(&self, term: Term, used: u64) -> Result<Option<u64>, IdError> {
        let window = self.window(term).await?;
        Ok((used > window.last).then(|| used.saturating_add(UNKNOWN_MARGIN)))
    }

    /// Locks the window of this term.
    async fn window(&self, term: Term) -> Result<MutexGuard<'_, IdWindow>, IdError> {
        let mut window = self.window.lock().await;
        let key = self.key();
        if !window.is_of(term, &key) {
            *window = self.load(term, key).await?;
        }
        Ok(window)
    }

    /// An empty window after all IDs that were ever reserved.
    async fn load(&self, term: Term, key: Bytes) -> Result<IdWindow, IdError> {
        let asked = key.clone();
        let stored = self.kv.off_thread(move |kv| kv.get(&asked)).await?.map(|kv| kv.value);
        let end = stored.as_deref().map_or(Ok(0), keys::decode_be)?;
        Ok(IdWindow { term, key, last: end, end, stored })
    }

    fn key(&self) -> Bytes {
        Keys::new(self.kv.cluster_id().unwrap_or(0)).alloc_id()
    }
}

/// Checks a last reserved ID that a tool has chosen.
pub fn check_last_id(to: u64) -> Result<(), IdError> {
    if to > RAISED_MAX { Err(IdError::TooHigh(to)) } else { Ok(()) }
}

impl IdWindow {
    fn is_of(&self, term: Term, key: &Bytes) -> bool {
        self.term == term && self.key == *key
    }

    /// Takes consecutive IDs. `None` if too few are left.
    fn take(&mut self, count: u64) -> Option<u64> {
        if self.end - self.last < count {
            return None;
        }
        self.last += count;
        Some(self.last)
    }

    /// End of a window with room for `count` more IDs. It continues the present window, so that the IDs are
    /// consecutive.
    fn end_for(&self, count: u64) -> Result<u64, IdError> {
        let needed = count.saturating_sub(self.end - self.last).max(WINDOW);
        self.end.checked_add(needed).ok_or(IdError::Exhausted(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_adjoin_and_large_requests_fit() {
        let mut window = IdWindow::default();
        assert_eq!((window.take(1), window.end_for(1)), (None, Ok(1_000)));
        window.end = 1_000;
        assert_eq!((window.take(1), window.take(998)), (Some(1), Some(999)));
        assert_eq!((window.take(2), window.end_for(2)), (None, Ok(2_000)));
        window.end = 2_000;
        assert_eq!(window.take(2), Some(1_001), "in a row over the end of a window");
        assert_eq!(window.end_for(5_000), Ok(6_001));
        window.end = 6_001;
        assert_eq!((window.take(5_000), window.take(1)), (Some(6_001), None));
    }

    #[test]
    fn the_last_ids_are_not_given_twice() {
        let window = IdWindow { last: u64::MAX - 3, end: u64::MAX - 3, ..IdWindow::default() };
        assert_eq!(window.end_for(1), Err(IdError::Exhausted(1)));
    }
}
