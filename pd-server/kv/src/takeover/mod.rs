//! Takes over a cluster of tikv/pd. The first leader of a new group starts with its records, instead of creating an ID
//! for a new cluster. They come from the data directory of a stopped member, or from a running group (module `adopt`). Paths
//! and encodings are the same, so records are copied unchanged.

mod adapt;
mod bolt;
mod in_place;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pd_client::old_group::{Kind, RECORD_BYTES_MAX, RECORDS_BYTES_MAX};
use prost::Message;
use proto::mvccpb::KeyValue;
use rustix::fs::FlockOperation;

pub use self::adapt::with_scheduler_args;
use self::bolt::Database;
pub use self::in_place::{late_changes, read_permit};
use crate::keys::{self, Keys};
use crate::redaction::user_data;
use crate::restore::{RestoredSnapshot, bound_ns, skip_ids};
use crate::state::{Op, Revision, TXN_BYTES_MAX, TXN_OPERATIONS_MAX};

/// Each record fits into a transaction together with its condition.
const _: () = assert!(RECORD_BYTES_MAX + keys::CLUSTER_ID.len() <= TXN_BYTES_MAX);

/// Where a member of tikv/pd keeps its state, below its data directory.
const DATABASE: &str = "member/snap/db";
/// The etcd bucket with all versions of all keys.
const BUCKET: &[u8] = b"key";
/// Size of a key in this bucket, in bytes. Such a key is a revision. A key with one more byte marks a deletion.
const REVISION_BYTES: usize = 17;

/// Where a new group gets its cluster.
#[derive(Clone, Debug)]
pub enum Origin {
    /// The group creates a new cluster, or already has one.
    Own,
    TakenOver(Arc<Inheritance>),
    /// A snapshot of a group that is lost.
    Snapshot(Arc<RestoredSnapshot>),
    /// The cluster to take over cannot be read now. An earlier start may have copied it already. The text is the reason.
    Unreadable(String),
}

/// The records that are copied from a cluster of tikv/pd.
#[derive(Debug)]
pub struct Inheritance {
    pub cluster_id: u64,
    /// The newest revision of a record.
    pub revision: Revision,
    /// The revision at which the leader's record was last written. After a fence, that is the fence.
    pub fenced: Revision,
    /// The bound of timestamps, in nanoseconds of wall time.
    pub bound_ns: u64,
    /// All records, except for members, Regions, and records with a lease.
    pub records: BTreeMap<Bytes, Bytes>,
}

pub fn is_of_tikv_pd(data_dir: &Path) -> bool {
    data_dir.join(DATABASE).is_file()
}

fn open_database(data_dir: &Path) -> io::Result<Database> {
    let file = File::open(data_dir.join(DATABASE))?;
    if rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared).is_err() {
        return Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            "tikv/pd is still running on it; stop it first",
        ));
    }
    Database::open(file)
}

impl Inheritance {
    /// Reads the data directory of a stopped tikv/pd member. Fails if there is none, if tikv/pd still runs, or if the file
    /// is damaged.
    pub fn read(data_dir: &Path) -> io::Result<Self> {
        let mut records = BTreeMap::new();
        let mut bytes = 0;
        let mut wrong = None;
        open_database(data_dir)?.each(BUCKET, &mut |revision, record| {
            let taken = take(&mut records, &mut bytes, revision, record);
            wrong = taken.err();
            if wrong.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if let Some(wrong) = wrong {
            return Err(io::Error::new(io::ErrorKind::InvalidData, wrong));
        }
        let mut inheritance = Self::of(records.into_values()).map_err(io::Error::other)?;
        // If tikv/pd was killed, its file lacks what it wrote in the last 0.1 s. The file of a follower may lack more.
        // An earlier takeover of the same file may have allocated IDs, too.
        let last_ids = skip_ids(&Keys::new(inheritance.cluster_id), &inheritance.records)?;
        inheritance.records.extend(last_ids);
        Ok(inheritance)
    }

    /// Selects the records that a takeover copies. Fails if there is no cluster ID.
    pub fn of(records: impl Iterator<Item = KeyValue>) -> Result<Self, String> {
        let mut records: BTreeMap<Bytes, KeyValue> =
            records.map(|record| (record.key.clone(), record)).collect();
        let cluster_id = records.remove(keys::CLUSTER_ID).ok_or("it contains no tikv/pd cluster")?;
        let cluster_id = keys::decode_be(&cluster_id.value).map_err(|error| error.to_string())?;
        let revision = records.values().map(|record| record.mod_revision.unsigned_abs()).max().unwrap_or(0);
        let keys = Keys::new(cluster_id);
        let fenced =
            Revision(records.get(&keys.leader()).map_or(0, |record| record.mod_revision.unsigned_abs()));
        records.retain(|_, record| Kind::of(cluster_id, record).left_out.is_none());
        let mut records = records.into_iter().map(|(key, record)| (key, record.value)).collect();
        adapt::adapt(&keys, &mut records);
        let bound_ns = bound_ns(&keys, &records).map_err(|error| error.to_string())?;
        Ok(Self { cluster_id, revision: Revision(revision), fenced, bound_ns, records })
    }

    /// The writes for all records, in parts that each fit into one transaction.
    pub fn parts(&self) -> Vec<Vec<Op>> {
        in_parts(self.records.iter().map(|(key, value)| (key, Some(value))))
    }
}

/// Turns changes into writes, in parts that each fit into one transaction. A key without a value is deleted.
pub fn in_parts<'a>(changes: impl Iterator<Item = (&'a Bytes, Option<&'a Bytes>)>) -> Vec<Vec<Op>> {
    let (mut parts, mut bytes) = (Vec::<Vec<Op>>::new(), 0);
    for (key, value) in changes {
        let size = key.len() + value.map_or(0, Bytes::len);
        let op = value.map_or_else(|| Op::delete(key.clone()), |value| Op::put(key.clone(), value.clone()));
        bytes += size;
        match parts.last_mut() {
            Some(part) if part.len() < TXN_OPERATIONS_MAX / 2 && bytes <= TXN_BYTES_MAX / 2 => part.push(op),
            Some(_) | None => {
                parts.push(vec![op]);
                bytes = size;
            }
        }
    }
    parts
}

/// The newest version of each record.
type Newest = BTreeMap<Bytes, KeyValue>;

fn take(records: &mut Newest, bytes: &mut usize, revision: &[u8], record: &[u8]) -> Result<(), String> {
    let record = KeyValue::decode(record).map_err(|error| format!("an etcd record is damaged: {error}"))?;
    // etcd keeps the older versions of a key for some time, but only the newest one counts.
    if let Some(older) = records.remove(&record.key) {
        *bytes -= older.key.len() + older.value.len();
    }
    if revision.len() > REVISION_BYTES {
        return Ok(());
    }
    // Regions are left out. Stores report them again, and there may be millions.
    if record.key.starts_with(b"/pd/") && record.key.windows(8).any(|part| part == b"/raft/r/") {
        return Ok(());
    }
    let size = record.key.len() + record.value.len();
    if size > RECORD_BYTES_MAX {
        let key = String::from_utf8_lossy(&record.key);
        return Err(format!("a record of {size} bytes: {}", user_data(&key)));
    }
    *bytes += size;
    if *bytes > RECORDS_BYTES_MAX {
        return Err(format!("more than {} MiB of records", RECORDS_BYTES_MAX >> 20));
    }
    records.insert(record.key.clone(), record);
    Ok(())
}

#[cfg(test)]
mod tests;
