//! The records with which a new group starts when it takes over a cluster of tikv/pd. They come from the data
//! directory of a stopped member, or from a running group. Paths and encodings are the same, so most records
//! are copied unchanged.

mod adapt;
mod adapt_config;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pd_client::old_group::{Kind, RECORD_BYTES_MAX, RECORDS_BYTES_MAX};
use pd_kv::keys::{self, Keys};
use pd_kv::redaction::user_data;
use pd_kv::restore::{RestoredSnapshot, bound_ns, skip_ids};
use pd_kv::state::{Op, Revision, TXN_BYTES_MAX, in_parts};
use proto::mvccpb::KeyValue;

use super::key_changes;

/// Each record fits into a transaction together with its condition.
const _: () = assert!(RECORD_BYTES_MAX + keys::CLUSTER_ID.len() <= TXN_BYTES_MAX);

type Records = BTreeMap<Bytes, Bytes>;

/// Where a new group gets its cluster.
#[derive(Clone, Debug)]
pub enum Origin {
    /// The group creates a new cluster, or already has one.
    Own,
    TakenOver(Arc<Inheritance>),
    /// A snapshot of a group that is lost.
    Snapshot(Arc<RestoredSnapshot>),
    /// The cluster to take over cannot be read now. An earlier start may have copied it already. The text is
    /// the reason.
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
    /// The writes for leases and their keys. A running group's ones move later.
    leased: Vec<Op>,
}

/// False for the records of Regions. Stores report them again, and there may be millions.
pub(super) fn is_copied(key: &[u8]) -> bool {
    !key.starts_with(b"/pd/") || !key.windows(8).any(|part| part == b"/raft/r/")
}

impl Inheritance {
    /// Reads the data directory of a stopped tikv/pd member. Fails if there is none, if tikv/pd still runs,
    /// or if its files are damaged.
    pub fn read(data_dir: &Path) -> io::Result<Self> {
        let (contents, _) = etcd_files::read(data_dir, is_copied)?;
        check_sizes(contents.records.values())
            .map_err(|wrong| io::Error::new(io::ErrorKind::InvalidData, wrong))?;
        let is_leased =
            |it: &&KeyValue| contents.leases.contains_key(&it.lease) && !keys::is_own_key(&it.key);
        let leased: Vec<_> = contents.records.values().filter(is_leased).map(key_changes::import).collect();
        let mut inheritance = Self::of(contents.records.into_values()).map_err(io::Error::other)?;
        let keys = Keys::new(inheritance.cluster_id);
        let leases = contents.leases.into_iter().map(|(id, ttl_s)| key_changes::lease(&keys, id, ttl_s));
        inheritance.leased = leases.chain(leased).collect();
        // The files of a follower may lack the last writes, and an earlier takeover of them may have
        // allocated IDs.
        let last_ids = skip_ids(&keys, &inheritance.records)?;
        inheritance.records.extend(last_ids);
        inheritance.start_at(pd_kv::wall_clock::now_ms());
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
        adapt_config::mark_origin(&keys, &mut records);
        let bound_ns = bound_ns(&keys, &records).map_err(|error| error.to_string())?;
        Ok(Self { cluster_id, revision: Revision(revision), fenced, bound_ns, records, leased: Vec::new() })
    }

    /// Skips IDs after a fence, so that a tikv/pd on volumes from before the switch repeats none of this group's.
    pub(super) fn leave_gap(&mut self) -> io::Result<()> {
        let keys = Keys::new(self.cluster_id);
        let [last_id, (keyspace_key, after_copy)] = skip_ids(&keys, &self.records)?;
        // `adopt --abandon --accept-loss` skips the whole number of keyspaces from the same record, and must land
        // above those of this group. Other IDs follow the clock.
        let last_keyspace =
            keys::decode_be(&after_copy).map_err(io::Error::other)? - keys::KEYSPACES_MAX as u64 / 2;
        self.records.extend([last_id, (keyspace_key, keys::encode_be(last_keyspace))]);
        Ok(())
    }

    /// Adapts what depends on the time of the takeover. A shadow leaves this out, because it compares one
    /// read with the next.
    pub(super) fn start_at(&mut self, now_ms: u64) {
        adapt::restart_local_labels(&Keys::new(self.cluster_id), &mut self.records, now_ms);
    }

    /// The writes for all records, in parts that each fit into one transaction.
    pub fn parts(&self) -> Vec<Vec<Op>> {
        let puts = self.records.iter().map(|(key, value)| Op::put(key.clone(), value.clone()));
        in_parts(puts.chain(self.leased.iter().cloned()))
    }
}

fn check_sizes<'a>(records: impl Iterator<Item = &'a KeyValue>) -> Result<(), String> {
    let mut bytes = 0;
    for record in records {
        let size = record.key.len() + record.value.len();
        if size > RECORD_BYTES_MAX {
            return Err(format!(
                "a record of {size} bytes: {}",
                user_data(&String::from_utf8_lossy(&record.key))
            ));
        }
        bytes += size;
    }
    match bytes > RECORDS_BYTES_MAX {
        true => Err(format!("more than {} MiB of records", RECORDS_BYTES_MAX >> 20)),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests;
