//! The resources that all groups on the Raft thread share: clock, log, transport, and queues to other
//! threads.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use disk::Space;

use crate::apply::Job;
use crate::delays::Delays;
use crate::inbox::Inbox;
use crate::log::{Log, WriteBatch};
use crate::snapshots::FileJob;
use crate::stall::StallDetector;
use crate::{BootTime, Counters, Transport, fatal};

/// Belongs to the Raft thread, which lends it to one group at a time.
pub(crate) struct Env {
    /// The clock, read at the start of the round after the inbox was drained.
    pub now: BootTime,
    pub tick: Duration,
    pub log: Log,
    /// The writes of this round.
    pub batch: WriteBatch,
    pub transport: Arc<dyn Transport>,
    pub apply: Sender<Job>,
    pub stalls: StallDetector,
    pub delays: Arc<Delays>,
    pub files: Sender<FileJob>,
    /// The Raft thread's own inbox, for work that must wait until the current Ready is done.
    pub inbox: Arc<Inbox>,
    pub counters: Arc<Counters>,
    pub snapshot_dir: PathBuf,
    /// Free space for the log and the state machines.
    pub space: Arc<Space>,
}

impl Env {
    /// Sends a job to the apply thread. That thread ends only after this one, or after a fatal error.
    pub fn apply(&self, job: Job) {
        self.stalls.job_queued();
        if self.apply.send(job).is_err() {
            fatal::internal("the apply thread is gone");
        }
    }

    /// Sends a job to the threads that work on files.
    pub fn files(&self, job: FileJob) {
        if self.files.send(job).is_err() {
            fatal::internal("the snapshot threads are gone");
        }
    }
}
