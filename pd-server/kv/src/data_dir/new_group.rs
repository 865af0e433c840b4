//! What happens to a data directory when a new group takes the place of a lost one.

use std::{fs, io};

use tracing::error;

use super::{AgreedMember, Agreement, DataDir, DataDirError, FORCED, MemberRecord, SUPERSEDED, draw};

const FORCED_NOTE: &str = "While this file exists, --force-new-cluster is ignored.\n";

impl DataDir {
    /// Durably saves that this member leaves its group to continue alone.
    pub fn begin_to_force(&self) -> io::Result<()> {
        self.keep(|record| record.forcing = true)
    }

    /// Returns the end that the log had before this member began to change it. The first call saves `now`.
    pub fn keep_log_end(&self, now: String) -> io::Result<String> {
        let path = self.path.join(FORCED);
        match fs::read_to_string(&path).unwrap_or_default().strip_prefix(FORCED_NOTE) {
            Some(kept) if !kept.is_empty() => Ok(kept.to_owned()),
            Some(_) | None => disk::replace(&path, [FORCED_NOTE, &now].concat().as_bytes()).map(|()| now),
        }
    }

    /// Deletes the log and the state, and makes this the only member of a group that has yet to begin. It
    /// gets a new ID, so that no old member takes it for one of its own. This can be repeated after a crash.
    pub fn start_over(&self, peer_urls: Vec<String>, client_urls: Vec<String>) -> io::Result<()> {
        [self.raft(), self.state()].iter().filter(|it| it.exists()).try_for_each(fs::remove_dir_all)?;
        self.note_force_flag(true)?;
        disk::sync_existing_directory(&self.path)?;
        self.keep(|record| {
            let new = draw(&record.name);
            let (name, incarnation) = (new.name.clone(), new.incarnation.clone());
            let own = AgreedMember { name, member_id: new.member_id, incarnation, peer_urls, client_urls };
            let group = Some(Agreement { members: vec![own], started: false });
            *record = MemberRecord { group, encryption: record.encryption.take(), ..new };
        })
    }

    /// `--force-new-cluster` counts only once, until the member has been started without it.
    pub fn note_force_flag(&self, is_set: bool) -> io::Result<()> {
        let path = self.path.join(FORCED);
        match (is_set, path.exists()) {
            (true, false) => disk::replace(&path, FORCED_NOTE.as_bytes()),
            (false, true) => fs::remove_file(path),
            (true, true) | (false, false) => Ok(()),
        }
    }

    /// The error for the start of a member whose group has given way to another.
    pub fn superseded(&self) -> Option<DataDirError> {
        let path = self.path.join(SUPERSEDED);
        Some(DataDirError::Superseded { reason: fs::read_to_string(&path).ok()?, path })
    }

    /// Keeps this member from starting again, and returns the error that those starts will get.
    pub fn mark_superseded(&self, reason: String) -> DataDirError {
        let path = self.path.join(SUPERSEDED);
        if let Err(error) = disk::replace(&path, reason.as_bytes()) {
            error!(%error, "the data directory cannot record that its group was replaced");
        }
        DataDirError::Superseded { path, reason }
    }
}
