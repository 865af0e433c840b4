//! A limit on what all clients together may use of a resource, such as memory.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A limit for all clients together, of which readers can take three quarters. Cheap to clone.
#[derive(Clone)]
pub struct Budget {
    /// The label `queue` of `pd_queue_waiting` and `pd_queue_limit`.
    pub queue: &'static str,
    pub counts_bytes: bool,
    all: Arc<Pool>,
    readers: Arc<Pool>,
    /// Whether permits taken through this value also count against the readers' share.
    is_of_readers: bool,
}

/// A part of a [`Budget`], which is returned when the permit is dropped.
pub struct Permit {
    in_total: OwnedSemaphorePermit,
    of_readers: Option<OwnedSemaphorePermit>,
}

/// A [`Budget`] has too little left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverBudget {
    pub max: usize,
    /// Whether only the readers' share is used up.
    pub of_readers: bool,
}

/// The readers' share of a [`Budget`].
pub struct Share {
    pub max: usize,
    pub used: usize,
}

struct Pool {
    max: AtomicUsize,
    free: Arc<Semaphore>,
}

impl Budget {
    pub fn of_bytes(queue: &'static str, max: usize) -> Self {
        Self { counts_bytes: true, ..Self::of_permits(queue, max) }
    }

    /// A budget of connections, calls or responses.
    pub fn of_permits(queue: &'static str, max: usize) -> Self {
        let (all, readers) = (Pool::new(max), Pool::new(share_of_readers(max)));
        Self { queue, counts_bytes: false, all, readers, is_of_readers: false }
    }

    /// A budget that only readers use, so they can take all of it.
    pub(crate) fn only_of_readers(queue: &'static str, max: usize) -> Self {
        Self { readers: Pool::new(max), ..Self::of_permits(queue, max) }
    }

    /// The same budget for a reader.
    pub(crate) fn of_readers(&self) -> Self {
        Self { is_of_readers: true, ..self.clone() }
    }

    pub fn max(&self) -> usize {
        self.all.max()
    }

    pub fn used(&self) -> usize {
        self.all.used()
    }

    /// `None` if readers can take the whole budget.
    pub fn share(&self) -> Option<Share> {
        let (max, used) = (self.readers.max(), self.readers.used());
        (max < self.max()).then_some(Share { max, used })
    }

    /// Lowers the limit to `max`, if it is higher.
    pub fn lower_to(&self, max: usize) {
        self.all.lower_to(max);
        self.readers.lower_to(share_of_readers(max));
    }

    /// Takes a permit without waiting.
    pub fn try_take(&self, amount: usize) -> Result<Permit, OverBudget> {
        let of_readers = if self.is_of_readers { Some(self.try_take_share(amount)?) } else { None };
        let in_total = self.all.try_take(amount).ok_or(OverBudget { max: self.max(), of_readers: false })?;
        Ok(Permit { in_total, of_readers })
    }

    /// Takes only from the readers' share, for an amount that was taken from the whole before the client was
    /// known.
    pub(crate) fn try_take_share(&self, amount: usize) -> Result<OwnedSemaphorePermit, OverBudget> {
        self.readers.try_take(amount).ok_or(OverBudget { max: self.readers.max(), of_readers: true })
    }

    /// Waits for a permit. Waiters are served in order, but readers first wait for each other.
    pub async fn take(&self, amount: usize) -> Permit {
        let of_readers = if self.is_of_readers { Some(self.readers.take(amount).await) } else { None };
        Permit { in_total: self.all.take(amount).await, of_readers }
    }

    /// The limit that keeps a caller from getting `amount`.
    pub fn over(&self, amount: usize) -> OverBudget {
        let of_readers = self.is_of_readers && self.readers.free.available_permits() < amount;
        let limit = if of_readers { &self.readers } else { &self.all };
        OverBudget { max: limit.max(), of_readers }
    }
}

/// A limit below 4 leaves no room for other clients.
fn share_of_readers(max: usize) -> usize {
    max - max / 4
}

impl Permit {
    pub fn amount(&self) -> usize {
        self.in_total.num_permits()
    }

    /// Adds a permit that the same request took from the same budget.
    pub fn merge(&mut self, other: Self) {
        self.in_total.merge(other.in_total);
        if let (Some(own), Some(more)) = (&mut self.of_readers, other.of_readers) {
            own.merge(more);
        }
    }
}

impl OverBudget {
    /// Whose limit it is, for texts such as `12 watches{} are open already`. Empty for the limit of all
    /// clients.
    pub fn whose(self) -> &'static str {
        if self.of_readers { " of clients with the role read" } else { "" }
    }
}

impl Pool {
    fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max: AtomicUsize::new(max), free: Arc::new(Semaphore::new(max)) })
    }

    fn max(&self) -> usize {
        self.max.load(Relaxed)
    }

    fn used(&self) -> usize {
        self.max().saturating_sub(self.free.available_permits())
    }

    fn lower_to(&self, max: usize) {
        let surplus = self.max.fetch_min(max, Relaxed).saturating_sub(max);
        self.free.forget_permits(surplus);
    }

    fn try_take(&self, amount: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_many_owned(permits(amount)).ok()
    }

    async fn take(&self, amount: usize) -> OwnedSemaphorePermit {
        Arc::clone(&self.free).acquire_many_owned(permits(amount)).await.expect("a budget is never closed")
    }
}

/// Memory for one message, taken from the limit of its connection and from a budget.
pub struct Memory {
    pub of_connection: OwnedSemaphorePermit,
    pub in_total: Permit,
}

impl Memory {
    pub fn bytes(&self) -> usize {
        self.in_total.amount()
    }

    /// Returns everything above `bytes` to both limits.
    #[must_use]
    pub fn shrink_to(mut self, bytes: usize) -> Self {
        let surplus = self.bytes().saturating_sub(bytes.max(1));
        drop(self.of_connection.split(surplus));
        drop(self.in_total.in_total.split(surplus));
        drop(self.in_total.of_readers.as_mut().and_then(|share| share.split(surplus)));
        self
    }
}

/// Converts an amount for a semaphore. No limit is near 4 GiB.
pub fn permits(amount: usize) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    /// What readers use of a budget, and what they can use.
    fn share(budget: &Budget) -> Option<(usize, usize)> {
        budget.share().map(|share| (share.used, share.max))
    }

    #[tokio::test]
    async fn readers_leave_room_for_others() {
        let all = Budget::of_permits("test", 8);
        let readers = all.of_readers();
        let mut taken: Vec<_> = (0..6).map(|_| readers.try_take(1).unwrap()).collect();
        let over = readers.try_take(1).err().unwrap();
        assert_eq!((over.max, over.whose()), (6, " of clients with the role read"));
        assert_eq!((all.used(), share(&all)), (6, Some((6, 6))));
        // The next reader waits for the others, although two permits are left.
        let mut waiting = pin!(readers.take(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        taken.push(all.try_take(2).unwrap());
        let over = all.try_take(1).err().unwrap();
        assert_eq!((over.max, over.whose()), (8, ""));
        taken.remove(0);
        drop(waiting.await);
        assert_eq!((all.used(), share(&all)), (7, Some((5, 6))));
    }

    #[test]
    fn a_reader_returns_what_it_took() {
        let budget = Budget::of_bytes("test", 100).of_readers();
        let of_connection = Arc::new(Semaphore::new(100)).try_acquire_many_owned(50).unwrap();
        let mut in_total = budget.try_take(40).unwrap();
        in_total.merge(budget.try_take(10).unwrap());
        assert_eq!((budget.used(), share(&budget)), (50, Some((50, 75))));
        let memory = Memory { of_connection, in_total }.shrink_to(7);
        assert_eq!((budget.used(), share(&budget)), (7, Some((7, 75))));
        drop(memory);
        assert_eq!((budget.used(), share(&budget)), (0, Some((0, 75))));
    }

    #[test]
    fn a_lower_limit_is_lower_for_readers_too() {
        let budget = Budget::of_permits("test", 100);
        budget.lower_to(8);
        assert_eq!((budget.max(), share(&budget)), (8, Some((0, 6))));
        assert_eq!(share(&Budget::of_permits("test", 3)), None);
    }
}
