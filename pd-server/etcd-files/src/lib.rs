//! The data directory of a stopped member of etcd 3.4 or 3.5, which tikv/pd embeds.
//!
//! ```text
//! member/snap/db      the keys and leases as of some log entry, in a bbolt file
//! member/snap/*.snap  the members as of a Raft snapshot
//! member/wal/*.wal    the Raft log
//! ```
//! This crate [`read`]s such a directory, [`write()`]s one, and [`seal`]s one against etcd. It does not know
//! what the keys mean.

mod apply;
mod bolt;
mod read;
mod seal;
mod wal;
mod write;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use proto::mvccpb::KeyValue;

pub use self::read::{read, read_database};
pub use self::seal::{reseal, seal, seal_of, unseal};
pub use self::write::write;

const SNAP: &str = "member/snap";
const DATABASE: &str = "member/snap/db";
const WAL: &str = "member/wal";

/// The bucket with all versions of all keys, by revision.
const KEYS: &[u8] = b"key";
const LEASES: &[u8] = b"lease";
const META: &[u8] = b"meta";
/// In [`META`]: the last log entry that the database contains.
const APPLIED_INDEX: &[u8] = b"consistent_index";
/// In [`META`]: the revision at which the history starts.
const COMPACTED: &[u8] = b"finishedCompactRev";

/// The newest state of an etcd.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Contents {
    pub revision: i64,
    pub records: BTreeMap<Bytes, KeyValue>,
    /// The granted time to live of each lease, in seconds.
    pub leases: BTreeMap<i64, i64>,
}

/// The owner of a Raft log, and its last entry. The IDs are etcd's own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Log {
    pub cluster_id: u64,
    pub member_id: u64,
    pub term: u64,
    pub index: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LeaseRecord {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl_s: i64,
}

/// Whether etcd has run on this directory.
pub fn exists(data_dir: &Path) -> bool {
    data_dir.join(DATABASE).is_file()
}

/// Fails if this process could not [`seal`] or [`write()`] the directory.
pub fn check_writable(data_dir: &Path) -> io::Result<()> {
    [WAL, SNAP].into_iter().try_for_each(|name| {
        rustix::fs::access(data_dir.join(name), rustix::fs::Access::WRITE_OK).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("cannot write to {name}: {error}; give this user that permission"),
            )
        })
    })
}

fn damaged(what: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("damaged, or not an etcd database: {what}"))
}
