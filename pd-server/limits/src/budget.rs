//! What all clients together may use of something, such as memory.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::Amount;
use super::readers::is_reader;

/// A limit for all clients together. Clients that may only read can take three quarters of it, so that they leave room for
/// all others. Each part that is taken is a [`BudgetPart`], which gives it back when it is dropped.
pub struct Budget {
    /// The label `queue` of `pd_queue_waiting` and `pd_queue_limit`.
    pub queue: &'static str,
    amount: fn(usize) -> Amount,
    all: Permits,
    of_readers: Permits,
}

/// A part of a [`Budget`].
pub struct BudgetPart {
    in_total: SemaphorePermit<'static>,
    /// The same amount of what readers may take. `None` for other clients.
    of_readers: Option<SemaphorePermit<'static>>,
}

/// A [`Budget`] has too little left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverBudget {
    /// The limit that is reached.
    pub max: usize,
    /// Whether it is the limit of clients that may only read. Others still find room.
    pub of_readers: bool,
}

/// What clients that may only read can take of a [`Budget`].
pub struct Share {
    /// The limit with its unit.
    pub amount: Amount,
    pub max: usize,
    pub used: usize,
}

struct Permits {
    max: AtomicUsize,
    free: Semaphore,
}

impl Budget {
    pub const fn of_bytes(queue: &'static str, max: usize) -> Self {
        Self::new(queue, Amount::Bytes, max, share_of_readers(max))
    }

    /// A budget of connections, calls or answers.
    pub const fn of_places(queue: &'static str, max: usize) -> Self {
        Self::new(queue, Amount::Count, max, share_of_readers(max))
    }

    /// A budget of places that only clients use that may only read. So they can take all of it.
    pub const fn of_readers(queue: &'static str, max: usize) -> Self {
        Self::new(queue, Amount::Count, max, max)
    }

    const fn new(queue: &'static str, amount: fn(usize) -> Amount, max: usize, of_readers: usize) -> Self {
        Self { queue, amount, all: Permits::new(max), of_readers: Permits::new(of_readers) }
    }

    pub fn max(&self) -> usize {
        self.all.max()
    }

    pub fn used(&self) -> usize {
        self.all.used()
    }

    /// The limit with its unit.
    pub fn amount(&self) -> Amount {
        (self.amount)(self.max())
    }

    /// What clients that may only read can take. `None` if they can take all.
    pub fn share(&self) -> Option<Share> {
        let (max, used) = (self.of_readers.max(), self.of_readers.used());
        (max < self.max()).then(|| Share { amount: (self.amount)(max), max, used })
    }

    /// Lowers the limit to `max`, if it is higher.
    pub fn lower_to(&self, max: usize) {
        self.all.lower_to(max);
        self.of_readers.lower_to(share_of_readers(max));
    }

    /// Takes a part at once, without waiting for others.
    ///
    /// # Errors
    /// Less is left.
    pub fn try_take(&'static self, amount: usize) -> Result<BudgetPart, OverBudget> {
        let of_readers = if is_reader() { Some(self.try_take_share(amount)?) } else { None };
        let in_total = self.all.free.try_acquire_many(permits(amount));
        let in_total = in_total.map_err(|_| OverBudget { max: self.max(), of_readers: false })?;
        Ok(BudgetPart { in_total, of_readers })
    }

    /// Takes a part only of what readers may use. The same amount was taken from the whole before the client was known.
    ///
    /// # Errors
    /// Less is left.
    pub fn try_take_share(&'static self, amount: usize) -> Result<SemaphorePermit<'static>, OverBudget> {
        let taken = self.of_readers.free.try_acquire_many(permits(amount));
        taken.map_err(|_| OverBudget { max: self.of_readers.max(), of_readers: true })
    }

    /// Waits for a part. Those who wait are served in order. Readers first wait for each other.
    pub async fn take(&'static self, amount: usize) -> BudgetPart {
        self.take_for(is_reader(), amount).await
    }

    /// Like [`Self::take`], but it counts as a reader whatever the role of the client.
    pub async fn take_as_reader(&'static self, amount: usize) -> BudgetPart {
        self.take_for(true, amount).await
    }

    async fn take_for(&'static self, is_reader: bool, amount: usize) -> BudgetPart {
        let of_readers = if is_reader { Some(self.of_readers.take(amount).await) } else { None };
        BudgetPart { in_total: self.all.take(amount).await, of_readers }
    }

    /// The limit for which this task waits if it does not get `amount`.
    pub fn over(&self, amount: usize) -> OverBudget {
        let of_readers = is_reader() && self.of_readers.free.available_permits() < amount;
        let limit = if of_readers { &self.of_readers } else { &self.all };
        OverBudget { max: limit.max(), of_readers }
    }
}

/// What clients that may only read can take of a limit. A limit below 4 leaves no room for others.
const fn share_of_readers(max: usize) -> usize {
    max - max / 4
}

impl BudgetPart {
    pub fn amount(&self) -> usize {
        self.in_total.num_permits()
    }

    /// Adds another part of the same budget.
    pub fn merge(&mut self, other: Self) {
        self.in_total.merge(other.in_total);
        // All parts of one request have such a permit, or none has.
        if let (Some(own), Some(more)) = (&mut self.of_readers, other.of_readers) {
            own.merge(more);
        }
    }

    /// Gives a part of it back.
    fn give_back(&mut self, amount: usize) {
        drop(self.in_total.split(amount));
        drop(self.of_readers.as_mut().and_then(|part| part.split(amount)));
    }
}

impl OverBudget {
    /// Whose limit it is, for texts such as `12 watches{} are open already`. Nothing if it is the limit of all clients.
    pub fn whose(self) -> &'static str {
        if self.of_readers { " of clients with the role read" } else { "" }
    }
}

impl Permits {
    const fn new(max: usize) -> Self {
        Self { max: AtomicUsize::new(max), free: Semaphore::const_new(max) }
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

    async fn take(&'static self, amount: usize) -> SemaphorePermit<'static> {
        self.free.acquire_many(permits(amount)).await.expect("a budget is never closed")
    }
}

/// Memory for one message, taken from the limit of its connection and from a budget.
pub struct Memory {
    pub of_connection: OwnedSemaphorePermit,
    pub in_total: BudgetPart,
}

impl Memory {
    pub fn bytes(&self) -> usize {
        self.in_total.amount()
    }

    /// Gives back everything above `bytes`.
    #[must_use]
    pub fn shrink_to(mut self, bytes: usize) -> Self {
        let surplus = self.bytes().saturating_sub(bytes.max(1));
        drop(self.of_connection.split(surplus));
        self.in_total.give_back(surplus);
        self
    }
}

/// No limit is near 4 GiB.
pub fn permits(amount: usize) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures::FutureExt;

    use super::super::as_reader;
    use super::*;

    fn budget(max: usize) -> &'static Budget {
        Box::leak(Box::new(Budget::of_places("test", max)))
    }

    /// What readers use of a budget, and what they can use.
    fn share(budget: &Budget) -> Option<(usize, usize)> {
        budget.share().map(|share| (share.used, share.max))
    }

    #[tokio::test]
    async fn clients_that_only_read_leave_room_for_others() {
        let places = budget(8);
        let take = |is_reader| as_reader(is_reader, async move { places.try_take(1) });
        let mut taken = Vec::new();
        for _ in 0..6 {
            taken.push(take(true).await.unwrap());
        }
        let over = take(true).await.err().unwrap();
        assert_eq!((over.max, over.whose()), (6, " of clients with the role read"));
        assert_eq!((places.used(), share(places)), (6, Some((6, 6))));
        // The next reader waits for the others, and not for the two places that are left.
        let mut waiting = pin!(as_reader(true, places.take(1)));
        assert!(waiting.as_mut().now_or_never().is_none());
        taken.extend([take(false).await.unwrap(), take(false).await.unwrap()]);
        let over = take(false).await.err().unwrap();
        assert_eq!((over.max, over.whose()), (8, ""));
        taken.remove(0);
        drop(waiting.await);
        assert_eq!((places.used(), share(places)), (7, Some((5, 6))));
    }

    #[tokio::test]
    async fn a_reader_gives_back_what_it_took() {
        let (places, connection) = (budget(100), Arc::new(Semaphore::new(100)));
        let of_connection = Arc::clone(&connection).try_acquire_many_owned(50).unwrap();
        let take = |amount| as_reader(true, async move { places.try_take(amount) });
        let mut in_total = take(40).await.unwrap();
        in_total.merge(take(10).await.unwrap());
        assert_eq!((places.used(), share(places)), (50, Some((50, 75))));
        let memory = Memory { of_connection, in_total }.shrink_to(7);
        assert_eq!((places.used(), share(places)), (7, Some((7, 75))));
        drop(memory);
        assert_eq!((places.used(), share(places)), (0, Some((0, 75))));
    }

    #[test]
    fn a_lower_limit_is_lower_for_readers_too() {
        let places = budget(100);
        places.lower_to(8);
        assert_eq!((places.max(), share(places)), (8, Some((0, 6))));
        assert_eq!([share(budget(3)), share(&Budget::of_readers("test", 8))], [None, None]);
    }
}
