//! Reads the state that a member would have after applying its whole log.

use std::fs::File;
use std::io;
use std::path::Path;

use prost::Message;
use proto::mvccpb::KeyValue;
use rustix::fs::FlockOperation;

use crate::bolt::Database;
use crate::{
    APPLIED_INDEX, COMPACTED, Contents, DATABASE, KEYS, LEASES, LeaseRecord, Log, META, WAL, damaged, wal,
};

/// Size of a revision in the database, in bytes. One more byte marks a deletion.
const REVISION_BYTES: usize = 17;

/// Reads the `wanted` keys and all leases, and the position of the log if there is one. Changes nothing.
///
/// The database of a killed member lacks its last writes, so the rest of the log is applied to it. That
/// includes entries which were never committed. Their clients got no response, and the member would commit
/// them if it were elected.
///
/// # Errors
/// etcd still runs on the directory, or its files are damaged.
pub fn read(data_dir: &Path, wanted: impl Fn(&[u8]) -> bool) -> io::Result<(Contents, Option<Log>)> {
    let (mut contents, applied) = read_database(data_dir, &wanted)?;
    let Some(tail) = wal::read(&data_dir.join(WAL), applied)? else { return Ok((contents, None)) };
    tail.entries.into_iter().for_each(|entry| contents.apply(entry));
    contents.records.retain(|key, _| wanted(key));
    Ok((contents, Some(tail.log)))
}

/// Like [`read`], but without the log. Returns the last entry that the database contains.
pub fn read_database(data_dir: &Path, wanted: impl Fn(&[u8]) -> bool) -> io::Result<(Contents, u64)> {
    let database = open(data_dir)?;
    // An etcd without any write is at revision 1.
    let (mut contents, mut applied) = (Contents { revision: 1, ..Contents::default() }, 0);
    // The versions of all keys come in the order in which they were written.
    database.each(KEYS, &mut |revision, record| {
        let record = KeyValue::decode(record).map_err(damaged)?;
        contents.revision = number(revision)?;
        if revision.len() > REVISION_BYTES {
            contents.records.remove(&record.key);
        } else if wanted(&record.key) {
            contents.records.insert(record.key.clone(), record);
        }
        Ok(())
    })?;
    database.each(LEASES, &mut |_, record| {
        let LeaseRecord { id, ttl_s } = LeaseRecord::decode(record).map_err(damaged)?;
        contents.leases.insert(id, ttl_s);
        Ok(())
    })?;
    database.each(META, &mut |name, value| {
        match name {
            APPLIED_INDEX => applied = number(value)?.cast_unsigned(),
            // A compaction removes the last revision if that was a deletion.
            COMPACTED => contents.revision = contents.revision.max(number(value)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok((contents, applied))
}

/// Opens the database, which etcd cannot do until it is dropped.
pub(crate) fn open(data_dir: &Path) -> io::Result<Database> {
    let file = File::open(data_dir.join(DATABASE))?;
    if rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared).is_err() {
        return Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            "tikv/pd is still running on it; stop it first",
        ));
    }
    Database::open(file)
}

fn number(bytes: &[u8]) -> io::Result<i64> {
    bytes.first_chunk().copied().map(i64::from_be_bytes).ok_or_else(|| damaged("a number is too short"))
}
