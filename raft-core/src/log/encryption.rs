//! Encrypts the data of entries. An encrypted entry has the field `sync_log` set, which raft-rs does not use.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use disk::{Cipher, Space, sync_directory};
use raft::eraftpb::Entry;

use super::{Entries, Log, PROMISES, WriteBatch};
use crate::Result;

/// A copy reads about this many bytes of entries at a time.
const COPIED_BYTES_MAX: usize = 8 << 20;

/// The entries as they are to be stored.
pub(crate) fn encrypted<'a>(cipher: &Cipher, group: u64, entries: &'a [Entry]) -> Cow<'a, [Entry]> {
    if !cipher.is_on() {
        return entries.into();
    }
    let encrypt = |entry: &Entry| {
        let (place, mut entry) = (place(group, entry), entry.clone());
        for part in [&mut entry.data, &mut entry.context].into_iter().filter(|part| !part.is_empty()) {
            *part = cipher.encrypt(&place, part).into_owned().into();
        }
        Entry { sync_log: true, ..entry }
    };
    entries.iter().map(encrypt).collect()
}

pub(super) fn decrypt(cipher: &Cipher, group: u64, entry: &mut Entry) -> io::Result<()> {
    if entry.sync_log && cipher.can_decrypt() {
        let place = place(group, entry);
        for part in [&mut entry.data, &mut entry.context].into_iter().filter(|part| !part.is_empty()) {
            *part = cipher.decrypt(&place, part)?.into();
        }
        entry.sync_log = false;
    }
    Ok(())
}

fn place(group: u64, entry: &Entry) -> Vec<u8> {
    [group, entry.index, entry.term].map(u64::to_be_bytes).concat()
}

/// Replaces the log and the snapshots in the directory of a stopped runtime by copies that this cipher has
/// written. After an interruption, call it again before the runtime starts.
///
/// # Errors
/// The files are damaged, or the disk has no room for the copies.
pub fn rewrite(dir: &Path, cipher: &Cipher) -> Result<()> {
    let [log, draft, old, snapshots] = ["log", "log.draft", "log.old", "snap"].map(|name| dir.join(name));
    if old.exists() && !log.exists() {
        fs::rename(&old, &log)?;
    }
    if !log.exists() {
        return Ok(());
    }
    sync_directory(dir)?;
    for left in [&draft, &old].into_iter().filter(|left| left.exists()) {
        fs::remove_dir_all(left)?;
    }
    // The next attempt needs the room.
    copy_all(&log, &draft, &snapshots, cipher).inspect_err(|_| drop(fs::remove_dir_all(&draft)))?;
    for (from, to) in [(&log, &old), (&draft, &log)] {
        fs::rename(from, to)?;
        sync_directory(dir)?;
    }
    fs::remove_dir_all(&old)?;
    sync_directory(&snapshots)?;
    Ok(sync_directory(dir)?)
}

fn copy_all(log: &Path, draft: &Path, snapshots: &Path, cipher: &Cipher) -> Result<()> {
    disk::create_directory(draft)?;
    disk::create_directory(snapshots)?;
    let space = Space::for_a_copy(cipher);
    let (from, to) = (Log::open(log, &space, Arc::default())?, Log::open(draft, &space, Arc::default())?);
    let groups: BTreeSet<u64> = from.engine.raft_groups().into_iter().chain([PROMISES]).collect();
    groups.into_iter().try_for_each(|group| copy(&from, &to, group).map_err(io::Error::other))?;
    crate::driver::clear_snapshots(snapshots, &from)?;
    for file in fs::read_dir(snapshots)?.collect::<io::Result<Vec<_>>>()? {
        cipher.rewrite_file(&file.path())?;
    }
    Ok(())
}

fn copy(from: &Log, to: &Log, group: u64) -> raft_engine::Result<()> {
    let mut batch = WriteBatch::default();
    from.engine.scan_raw_messages(group, None, None, false, |key, value| {
        batch.put(group, key, value.to_vec());
        true
    })?;
    to.engine.write(&mut batch.engine, true)?;
    let Some((mut next, last)) = from.engine.first_index(group).zip(from.engine.last_index(group)) else {
        return Ok(());
    };
    while next <= last {
        let (mut entries, mut batch) = (Vec::new(), WriteBatch::default());
        next += from.engine.fetch_entries_to::<Entries>(
            group,
            next,
            last + 1,
            Some(COPIED_BYTES_MAX),
            &mut entries,
        )? as u64;
        entries.iter_mut().try_for_each(|entry| decrypt(&from.cipher, group, entry))?;
        batch.append(group, &encrypted(&to.cipher, group, &entries));
        to.engine.write(&mut batch.engine, true)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use disk::Secret;
    use proto::raftcore::{LogStart, Origin};
    use raft::eraftpb::{ConfState, HardState};

    use super::*;

    const MARK: &[u8] = b"a secret";

    fn has_mark(path: &Path) -> bool {
        match fs::read_dir(path) {
            Ok(entries) => entries.flatten().any(|entry| has_mark(&entry.path())),
            Err(_) => fs::read(path).unwrap().windows(MARK.len()).any(|part| part == MARK),
        }
    }

    #[test]
    fn a_rewritten_log_has_its_vote_its_promise_its_entries_and_its_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let [log, snapshots] = ["log", "snap"].map(|name| dir.path().join(name));
        let entry =
            |index| Entry { index, term: 4, data: MARK.into(), context: MARK.into(), ..Entry::default() };
        let (entries, promise) = (Vec::from_iter((2..9).map(entry)), Duration::from_millis(700));
        let open = |cipher: &Cipher| Log::open(&log, &Space::for_a_copy(cipher), Arc::default()).unwrap();
        let mut batch = WriteBatch::default();
        let hard_state = HardState { term: 4, vote: 2, commit: 5, ..HardState::default() };
        let origin = Origin { file: "3-1.taken".into(), ..Origin::default() };
        batch.begin(3, LogStart { index: 1, term: 1 }, &hard_state, Some(&origin));
        batch.append(3, &entries);
        batch.promise(3, promise);
        [&log, &snapshots].into_iter().try_for_each(fs::create_dir).unwrap();
        ["3-1.taken", "3-7.made"]
            .into_iter()
            .try_for_each(|name| fs::write(snapshots.join(name), MARK))
            .unwrap();
        open(&Cipher::default()).write(&mut batch);
        let found = open(&Cipher::default()).find(3).unwrap().unwrap();

        let on = Cipher::new(vec![Secret::random(1).unwrap()], Duration::MAX).unwrap();
        for cipher in [on.clone(), on.clone(), on.only_decrypting()] {
            // As an interruption between the two renames leaves it.
            fs::rename(&log, dir.path().join("log.old")).unwrap();
            rewrite(dir.path(), &cipher).unwrap();
            assert_eq!(has_mark(dir.path()), !cipher.is_on());
            let log = open(&cipher);
            assert_eq!((log.find(3).unwrap().as_ref(), log.promise(3)), (Some(&found), Some(promise)));
            assert_eq!(log.group(3, &found, ConfState::default()).read(2, 9, u64::MAX).unwrap(), entries);
            assert_eq!(cipher.intact(fs::read(snapshots.join("3-1.taken")).unwrap()), MARK);
        }
    }
}
