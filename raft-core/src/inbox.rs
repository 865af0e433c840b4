//! The inbox of the Raft thread has two queues. Control calls and reports are never lost. Their number is
//! limited, because callers wait for the responses. Messages and requests are refused when their queue is
//! full.

use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use proto::eraftpb::ConfChangeV2;
use proto::raftcore::Envelope;
use tokio::sync::oneshot;

use crate::group::is_sign_of_life;
use crate::log::MadeSnapshot;
use crate::snapshots::ReceivedFile;
use crate::{Applied, GroupConfig, ProposeError, Result, Start, StateMachine, SurvivorState};

/// Limit for entries that wait in the inbox, in bytes. It limits the memory that a stalled Raft thread can
/// cost.
const MAX_WAITING_BYTES: usize = 256 << 20;

/// Responds to a proposal.
pub(crate) type Reply = oneshot::Sender<std::result::Result<Applied, ProposeError>>;
/// Responds to a request that has no output.
pub(crate) type Done = oneshot::Sender<std::result::Result<(), ProposeError>>;

/// Inputs that are dropped or refused when the inbox is full.
pub(crate) enum Input {
    Message(Box<Envelope>),
    Propose { group: u64, proposal: Proposal },
    ReadIndex { group: u64, done: Done },
    Unreachable { group: u64, to: u64 },
}

/// A proposal that is not in the log yet.
pub(crate) struct Proposal {
    /// Append only if this member leads in exactly this term.
    pub term: Option<u64>,
    pub payload: Payload,
    pub reply: Reply,
}

pub(crate) enum Payload {
    Data(Bytes),
    Change(ConfChangeV2),
}

/// Calls and reports that are never dropped.
pub(crate) enum Control {
    Create(Box<Create>),
    Destroy {
        group: u64,
        done: oneshot::Sender<Result<()>>,
    },
    Campaign {
        group: u64,
    },
    SetRemoved {
        group: u64,
        ids: Vec<u64>,
    },
    SetElectionTimeout {
        group: u64,
        minimum: Duration,
    },
    LeadWithout {
        group: u64,
        lost: Vec<u64>,
    },
    SurvivorState {
        group: u64,
        done: oneshot::Sender<SurvivorState>,
    },
    Transfer {
        group: u64,
        to: u64,
        done: Done,
    },
    /// A received snapshot, checked and synced.
    SnapshotTaken {
        envelope: Box<Envelope>,
        file: ReceivedFile,
    },
    /// A snapshot was sent to a member, or sending it failed.
    SnapshotSent {
        group: u64,
        to: u64,
        ok: bool,
    },
    /// A snapshot for other members is ready, or could not be made.
    SnapshotMade {
        group: u64,
        request: u64,
        made: Option<MadeSnapshot>,
    },
    Applied(AppliedReport),
    Installed {
        group: u64,
        index: u64,
        term: u64,
    },
    Flushed {
        group: u64,
        index: u64,
    },
    /// The state machine of a destroyed group is gone.
    Ended {
        group: u64,
    },
    /// Groups whose old entries keep the engine from deleting log files.
    Purged(Vec<u64>),
    Stop,
}

pub(crate) struct Create {
    pub group: u64,
    pub config: GroupConfig,
    pub start: Start,
    pub machine: Box<dyn StateMachine>,
    pub done: oneshot::Sender<Result<()>>,
}

/// The apply thread has applied entries up to this index.
pub(crate) struct AppliedReport {
    pub group: u64,
    pub index: u64,
    pub term: u64,
    pub bytes: usize,
    pub changes: Vec<ChangeOutcome>,
}

pub(crate) struct ChangeOutcome {
    pub index: u64,
    pub term: u64,
    /// The membership change, or `None` if the state machine refused it.
    pub accepted: Option<ConfChangeV2>,
    pub output: Bytes,
}

/// Why the inbox did not accept an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotTaken {
    Full,
    Stopped,
}

/// What is worth waking the Raft thread for, besides messages, reads and control calls. A wake-up costs more
/// than the round that follows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    /// Fewer proposals would only be held back.
    pub proposals: usize,
    /// Whether something waits for entries to be applied. Otherwise, the next round handles the report.
    pub applied: bool,
}

impl Default for Wanted {
    fn default() -> Self {
        Self { proposals: 1, applied: true }
    }
}

pub(crate) struct Inbox {
    queues: Mutex<Queues>,
    wake: Condvar,
    bound: usize,
}

#[derive(Default)]
struct Queues {
    control: Vec<Control>,
    inputs: Vec<Input>,
    bytes: usize,
    proposals: usize,
    /// Reports in `control` about applied entries without a membership change.
    applied: usize,
    wanted: Wanted,
    closed: bool,
}

impl Queues {
    fn has_work(&self) -> bool {
        self.control.len() > self.applied
            || self.applied > 0 && self.wanted.applied
            || self.inputs.len() > self.proposals
            || self.proposals >= self.wanted.proposals
    }
}

impl Inbox {
    /// Holds at most `bound` inputs.
    pub fn new(bound: usize) -> Self {
        Self { queues: Mutex::default(), wake: Condvar::new(), bound }
    }

    /// Number of waiting inputs, and the limit for it.
    pub fn depth(&self) -> (usize, usize) {
        (self.queues.lock().inputs.len(), self.bound)
    }

    /// Adds an input, unless the inbox is full or closed.
    pub fn push(&self, input: Input) -> std::result::Result<(), NotTaken> {
        let bytes = input.bytes();
        // The proposals that pile up during a stall of the disk must not cost the lease.
        let is_vital = input.sign_of_life().is_some();
        let (bound, bytes_max) =
            if is_vital { (2 * self.bound, usize::MAX) } else { (self.bound, MAX_WAITING_BYTES) };
        let mut queues = self.queues.lock();
        if queues.closed {
            return Err(NotTaken::Stopped);
        }
        if queues.inputs.len() >= bound || queues.bytes + bytes > bytes_max && queues.bytes > 0 {
            return Err(NotTaken::Full);
        }
        queues.bytes += bytes;
        queues.proposals += usize::from(matches!(input, Input::Propose { .. }));
        queues.inputs.push(input);
        let has_work = queues.has_work();
        drop(queues);
        if has_work {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Adds a control call. If the inbox is closed, the call is dropped, and its caller gets no response.
    pub fn push_control(&self, control: Control) {
        let mut queues = self.queues.lock();
        if queues.closed {
            // `control` is dropped outside the lock, because a state machine may do anything when it is
            // dropped.
            drop(queues);
            return;
        }
        queues.applied +=
            usize::from(matches!(&control, Control::Applied(report) if report.changes.is_empty()));
        queues.control.push(control);
        let has_work = queues.has_work();
        drop(queues);
        if has_work {
            self.wake.notify_one();
        }
    }

    /// Takes everything out. Before that, it waits until the deadline for what is wanted.
    pub fn take(&self, deadline: Instant, wanted: Wanted) -> (Vec<Control>, Vec<Input>) {
        let mut queues = self.queues.lock();
        // The other half of the inbox stays free for messages.
        queues.wanted = Wanted { proposals: wanted.proposals.min(self.bound / 2).max(1), ..wanted };
        while !queues.has_work() {
            if self.wake.wait_until(&mut queues, deadline).timed_out() {
                break;
            }
        }
        (queues.bytes, queues.proposals, queues.applied) = (0, 0, 0);
        (std::mem::take(&mut queues.control), std::mem::take(&mut queues.inputs))
    }

    /// Copies the signs of life after the first `seen` inputs, and counts all inputs as seen. Valid until the
    /// next [`Inbox::take`].
    pub fn signs_of_life(&self, seen: &mut usize) -> Vec<Envelope> {
        let queues = self.queues.lock();
        let new = queues.inputs.iter().skip(std::mem::replace(seen, queues.inputs.len()));
        new.filter_map(Input::sign_of_life).cloned().collect()
    }

    /// Drops what waits, and refuses everything from now on.
    pub fn close(&self) {
        let left = {
            let mut queues = self.queues.lock();
            queues.closed = true;
            (std::mem::take(&mut queues.control), std::mem::take(&mut queues.inputs))
        };
        drop(left);
    }
}

impl Input {
    fn sign_of_life(&self) -> Option<&Envelope> {
        match self {
            Input::Message(envelope) if is_sign_of_life(envelope) => Some(envelope),
            _ => None,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Input::Message(envelope) => {
                envelope.message.iter().flat_map(|m| &m.entries).map(|e| e.data.len()).sum()
            }
            Input::Propose { proposal, .. } => match &proposal.payload {
                Payload::Data(data) => data.len(),
                Payload::Change(change) => change.context.len(),
            },
            Input::ReadIndex { .. } | Input::Unreachable { .. } => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signs_of_life_pass_a_full_inbox_and_are_copied_once() {
        let (inbox, mut seen) = (Inbox::new(1), 0);
        inbox.push(Input::Unreachable { group: 1, to: 2 }).unwrap();
        let ping = Envelope { ping_ns: 1, ..Envelope::default() };
        inbox.push(Input::Message(Box::new(ping.clone()))).unwrap();
        assert_eq!([inbox.signs_of_life(&mut seen), inbox.signs_of_life(&mut seen)], [vec![ping], vec![]]);
        assert_eq!(inbox.take(Instant::now(), Wanted::default()).1.len(), 2);
    }

    #[test]
    fn full_for_inputs_but_never_for_control() {
        let inbox = Inbox::new(2);
        for _ in 0..2 {
            inbox.push(Input::Unreachable { group: 1, to: 2 }).unwrap();
        }
        assert_eq!(inbox.push(Input::Unreachable { group: 1, to: 2 }).unwrap_err(), NotTaken::Full);
        inbox.push_control(Control::Campaign { group: 1 });
        let (control, inputs) = inbox.take(Instant::now() + Duration::from_secs(5), Wanted::default());
        assert_eq!((control.len(), inputs.len()), (1, 2));
        inbox.push(Input::Unreachable { group: 1, to: 2 }).unwrap();
    }

    #[test]
    fn too_few_proposals_are_no_work_but_a_message_is() {
        let inbox = Inbox::new(8);
        let propose = || {
            let (payload, reply) = (Payload::Data(Bytes::new()), oneshot::channel().0);
            inbox
                .push(Input::Propose { group: 1, proposal: Proposal { term: None, payload, reply } })
                .unwrap();
            inbox.queues.lock().has_work()
        };
        let take = |proposals| inbox.take(Instant::now(), Wanted { proposals, ..Wanted::default() });
        take(2);
        assert_eq!([propose(), propose()], [false, true]);
        assert_eq!(take(usize::MAX).1.len(), 2);
        assert_eq!([propose(), propose(), propose(), propose()], [false, false, false, true]);
        take(3);
        assert!(!propose());
        inbox.push(Input::Message(Box::default())).unwrap();
        assert!(inbox.queues.lock().has_work());
    }

    #[test]
    fn applied_entries_are_work_only_if_they_are_awaited_or_change_the_membership() {
        let inbox = Inbox::new(8);
        let report = |changes| {
            inbox.push_control(Control::Applied(AppliedReport {
                group: 1,
                index: 2,
                term: 1,
                bytes: 0,
                changes,
            }));
            inbox.queues.lock().has_work()
        };
        let take = |applied| inbox.take(Instant::now(), Wanted { applied, ..Wanted::default() }).0.len();
        take(false);
        assert!(!report(Vec::new()));
        assert!(report(vec![ChangeOutcome { index: 2, term: 1, accepted: None, output: Bytes::new() }]));
        assert_eq!(take(true), 2);
        assert!(report(Vec::new()));
    }

    #[test]
    fn closed_it_takes_nothing_and_responds_to_no_one() {
        let inbox = Inbox::new(2);
        let (done, mut response) = oneshot::channel();
        inbox.push_control(Control::Destroy { group: 1, done });
        inbox.close();
        assert!(response.try_recv().is_err());
        assert_eq!(inbox.push(Input::Unreachable { group: 1, to: 2 }).unwrap_err(), NotTaken::Stopped);
    }
}
