//! ReadIndex requests. They wait until leadership is confirmed, and then until the state machine has caught
//! up.

use crate::inbox::Done;
use crate::{Busy, ProposeError};

/// Limit for waiting reads per group. Further ones are refused.
const MAX_WAITING: usize = 65_536;

pub(super) struct PendingReads {
    /// Reads that are not requested from raft-rs yet.
    incoming: Vec<Done>,
    /// In the order of the requests to raft-rs.
    requested: Vec<Request>,
    requested_count: usize,
    /// Starts at a random number. So no request takes the response to a request of an earlier process.
    next_context: u64,
}

struct Request {
    context: u64,
    /// Commit index that must be applied before the response. Known once leadership is confirmed.
    index: Option<u64>,
    reads: Vec<Done>,
}

impl PendingReads {
    pub fn new() -> Self {
        Self { incoming: Vec::new(), requested: Vec::new(), requested_count: 0, next_context: rand::random() }
    }

    /// Queues a read, or refuses it if too many wait.
    pub fn push(&mut self, done: Done) {
        if self.incoming.len() + self.requested_count >= MAX_WAITING {
            let _ = done.send(Err(ProposeError::Busy(Busy::ReadsFull)));
        } else {
            self.incoming.push(done);
        }
    }

    /// Whether some reads are not requested from Raft yet.
    pub fn has_incoming(&self) -> bool {
        !self.incoming.is_empty()
    }

    /// Whether some reads wait for their confirmation or for the state machine.
    pub fn has_requested(&self) -> bool {
        !self.requested.is_empty()
    }

    /// Puts all incoming reads into one request. Returns its context for Raft.
    pub fn request(&mut self) -> Vec<u8> {
        let reads = std::mem::take(&mut self.incoming);
        let context = self.next_context;
        self.next_context = self.next_context.wrapping_add(1);
        self.requested_count += reads.len();
        self.requested.push(Request { context, index: None, reads });
        context.to_be_bytes().to_vec()
    }

    /// Raft has confirmed leadership for this context. Its reads wait until `index` is applied.
    pub fn confirmed(&mut self, context: &[u8], index: u64) {
        let Ok(context) = context.try_into().map(u64::from_be_bytes) else { return };
        if let Some(request) = self.requested.iter_mut().find(|request| request.context == context) {
            request.index = Some(index);
        }
    }

    /// Responds to the reads whose index the state machine has applied.
    pub fn applied(&mut self, applied: u64) {
        let is_ready = |request: &mut Request| request.index.is_some_and(|index| index <= applied);
        for request in self.requested.extract_if(.., is_ready) {
            self.requested_count -= request.reads.len();
            for read in request.reads {
                let _ = read.send(Ok(()));
            }
        }
    }

    /// Fails all reads, because leadership is lost or the group ends.
    pub fn fail(&mut self, error: &ProposeError) {
        self.requested_count = 0;
        for read in self.incoming.drain(..).chain(self.requested.drain(..).flat_map(|r| r.reads)) {
            let _ = read.send(Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::{self, Receiver};

    type Outcome = Receiver<Result<(), ProposeError>>;

    fn push(reads: &mut PendingReads) -> Outcome {
        let (done, outcome) = oneshot::channel();
        reads.push(done);
        outcome
    }

    #[test]
    fn a_read_is_served_once_it_is_confirmed_and_its_index_is_applied() {
        let mut reads = PendingReads::new();
        let mut first = push(&mut reads);
        let first_context = reads.request();
        let mut second = push(&mut reads);
        let second_context = reads.request();
        assert!(!reads.has_incoming());
        reads.applied(9);
        assert!(first.try_recv().is_err(), "leadership is not confirmed");
        reads.confirmed(&first_context, 10);
        reads.applied(9);
        assert!(first.try_recv().is_err(), "entry 10 is not applied");
        reads.applied(10);
        assert_eq!(first.try_recv(), Ok(Ok(())));
        assert!(second.try_recv().is_err(), "only the first request was confirmed");
        reads.confirmed(&second_context, 10);
        reads.applied(10);
        assert_eq!(second.try_recv(), Ok(Ok(())));
    }

    #[test]
    fn reads_beyond_the_limit_are_refused_until_others_are_served() {
        let mut reads = PendingReads::new();
        let _waiting: Vec<Outcome> = (0..MAX_WAITING).map(|_| push(&mut reads)).collect();
        let context = reads.request();
        let full = Err(ProposeError::Busy(Busy::ReadsFull));
        assert_eq!(push(&mut reads).try_recv(), Ok(full));
        reads.confirmed(&context, 1);
        reads.applied(1);
        assert!(push(&mut reads).try_recv().is_err(), "it waits");
    }

    #[test]
    fn all_reads_fail_when_leadership_is_lost() {
        let mut reads = PendingReads::new();
        let mut requested = push(&mut reads);
        reads.request();
        let mut incoming = push(&mut reads);
        let error = ProposeError::NotLeader { leader: 2 };
        reads.fail(&error);
        assert_eq!([requested.try_recv(), incoming.try_recv()], [Ok(Err(error.clone())), Ok(Err(error))]);
    }
}
