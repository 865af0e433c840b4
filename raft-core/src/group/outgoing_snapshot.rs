//! The snapshot for other members. It is made on request, kept for 60 s, and then removed. Its state is in
//! the group's log, because raft-rs requests snapshots there.

use std::path::PathBuf;
use std::time::Duration;

use crate::log::{GroupLog, MadeSnapshot, SnapshotSlot};
use crate::{BootTime, snapshots};

/// A snapshot is removed this long after it was made.
const KEPT: Duration = Duration::from_secs(60);
/// If a snapshot could not be made, mostly because the disk is full, the next attempt begins this long after
/// it.
const RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct OutgoingSnapshot {
    /// Number of the latest request to the apply thread. It is random, so that it differs from the requests
    /// of a destroyed group with the same ID.
    request: u64,
    /// No request is made before this time.
    retry_at: Option<BootTime>,
}

impl OutgoingSnapshot {
    /// If raft-rs wants a snapshot, returns the number of a new request to the apply thread.
    pub fn request(&mut self, log: &mut GroupLog, now: BootTime) -> Option<u64> {
        if self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        let by = log.with_snapshot(|slot| match slot {
            SnapshotSlot::Wanted { by } => Some(*by),
            SnapshotSlot::None | SnapshotSlot::Making { .. } | SnapshotSlot::Ready(_) => None,
        })?;
        self.request = rand::random();
        log.set_snapshot(SnapshotSlot::Making { by });
        Some(self.request)
    }

    /// The member for which a snapshot is being made.
    pub fn wanted_by(log: &GroupLog) -> Option<u64> {
        log.with_snapshot(|slot| match slot {
            SnapshotSlot::Wanted { by } | SnapshotSlot::Making { by } => Some(*by),
            SnapshotSlot::None | SnapshotSlot::Ready(_) => None,
        })
    }

    /// The snapshot for this request is ready, or could not be made. Returns the member that waits for it and
    /// can get it now.
    ///
    /// The response to an earlier request is refused. The writer may have read a state that a received
    /// snapshot was just replacing, or that was removed with a destroyed group.
    pub fn made(
        &mut self,
        log: &mut GroupLog,
        now: BootTime,
        request: u64,
        made: Option<MadeSnapshot>,
    ) -> Option<u64> {
        let is_made = made.is_some();
        let slot = made.map_or(SnapshotSlot::None, SnapshotSlot::Ready);
        let is_making = log.with_snapshot(|slot| matches!(slot, SnapshotSlot::Making { .. }));
        if request != self.request || !is_making {
            remove_file(&slot);
            return None;
        }
        self.retry_at = (!is_made).then(|| now + RETRY_AFTER);
        match log.set_snapshot(slot) {
            SnapshotSlot::Making { by } if is_made => Some(by),
            SnapshotSlot::Making { .. }
            | SnapshotSlot::None
            | SnapshotSlot::Wanted { .. }
            | SnapshotSlot::Ready(_) => None,
        }
    }

    /// File of the snapshot, if it is ready and has this index.
    pub fn file(log: &GroupLog, index: u64) -> Option<PathBuf> {
        log.with_snapshot(|slot| match slot {
            SnapshotSlot::Ready(made) if made.metadata.index == index => Some(made.file.clone()),
            SnapshotSlot::Ready(_)
            | SnapshotSlot::None
            | SnapshotSlot::Wanted { .. }
            | SnapshotSlot::Making { .. } => None,
        })
    }

    /// Removes the snapshot if it is too old.
    pub fn remove_old(log: &mut GroupLog, now: BootTime) {
        let is_old = log.with_snapshot(|slot| match slot {
            SnapshotSlot::Ready(made) => made.made_at + KEPT < now,
            SnapshotSlot::None | SnapshotSlot::Wanted { .. } | SnapshotSlot::Making { .. } => false,
        });
        if is_old {
            Self::remove(log);
        }
    }

    /// Removes the snapshot, whatever its state is.
    pub fn remove(log: &mut GroupLog) {
        remove_file(&log.set_snapshot(SnapshotSlot::None));
    }
}

/// Removes the file of a snapshot. The transport has the file open, so it can go on sending it.
fn remove_file(slot: &SnapshotSlot) {
    match slot {
        SnapshotSlot::Ready(made) => snapshots::remove_file(&made.file),
        SnapshotSlot::None | SnapshotSlot::Wanted { .. } | SnapshotSlot::Making { .. } => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{Found, Log};
    use proto::raftcore::SnapshotDescriptor;
    use raft::Storage as _;
    use raft::eraftpb::SnapshotMetadata;
    use std::sync::Arc;
    use tempfile::TempDir;

    /// A log from which raft-rs wants a snapshot for member 2.
    fn wanted() -> (TempDir, GroupLog) {
        let dir = tempfile::tempdir().unwrap();
        let log = Log::open(dir.path(), &Arc::default(), Arc::default()).unwrap();
        let log = log.group(3, &Found::default(), raft::eraftpb::ConfState::default());
        assert!(log.snapshot(0, 2).is_err(), "it has to be made first");
        (dir, log)
    }

    fn made(dir: &TempDir, index: u64) -> MadeSnapshot {
        let file = dir.path().join(format!("{index}.made"));
        std::fs::write(&file, "state").unwrap();
        let metadata = SnapshotMetadata { index, ..SnapshotMetadata::default() };
        MadeSnapshot { metadata, descriptor: SnapshotDescriptor::default(), file, made_at: BootTime(0) }
    }

    #[test]
    fn a_wanted_snapshot_is_requested_once_and_goes_to_the_member_that_waits() {
        let (dir, mut log) = wanted();
        let mut outgoing = OutgoingSnapshot::default();
        let request = outgoing.request(&mut log, BootTime(0)).unwrap();
        assert_eq!(outgoing.request(&mut log, BootTime(0)), None);
        let made = made(&dir, 9);
        let file = made.file.clone();
        assert_eq!(outgoing.made(&mut log, BootTime(0), request, Some(made)), Some(2));
        assert_eq!(OutgoingSnapshot::file(&log, 9), Some(file));
        assert_eq!(OutgoingSnapshot::file(&log, 8), None);
    }

    #[test]
    fn the_response_to_another_request_is_refused_with_its_file() {
        let (dir, mut log) = wanted();
        let mut outgoing = OutgoingSnapshot::default();
        let request = outgoing.request(&mut log, BootTime(0)).unwrap();
        let other = made(&dir, 9);
        let file = other.file.clone();
        assert_eq!(outgoing.made(&mut log, BootTime(0), request.wrapping_add(1), Some(other)), None);
        assert!(!file.exists());
        assert_eq!(
            outgoing.made(&mut log, BootTime(0), request, Some(made(&dir, 9))),
            Some(2),
            "the right one is taken"
        );
    }

    #[test]
    fn after_a_failure_nobody_gets_it_and_raft_can_want_another() {
        let (_dir, mut log) = wanted();
        let mut outgoing = OutgoingSnapshot::default();
        let request = outgoing.request(&mut log, BootTime(0)).unwrap();
        assert_eq!(outgoing.made(&mut log, BootTime(0), request, None), None);
        assert!(log.snapshot(0, 2).is_err());
        assert_eq!(outgoing.request(&mut log, BootTime(0)), None, "a full disk would cause endless attempts");
        assert!(outgoing.request(&mut log, BootTime(0) + RETRY_AFTER).is_some());
    }

    #[test]
    fn an_old_snapshot_is_removed_with_its_file() {
        let (dir, mut log) = wanted();
        let mut outgoing = OutgoingSnapshot::default();
        let request = outgoing.request(&mut log, BootTime(0)).unwrap();
        outgoing.made(&mut log, BootTime(0), request, Some(made(&dir, 9)));
        let file = OutgoingSnapshot::file(&log, 9).unwrap();
        OutgoingSnapshot::remove_old(&mut log, BootTime(0) + KEPT);
        assert!(file.exists());
        OutgoingSnapshot::remove_old(&mut log, BootTime(1) + KEPT);
        assert!(!file.exists());
        assert_eq!(OutgoingSnapshot::file(&log, 9), None);
    }
}
