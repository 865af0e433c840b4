//! Starts a new group from a snapshot of another one. `pd-ctl snapshot restore` puts the file into the empty
//! data directory of the first member, and its first leader writes the records into the new state.
//!
//! The old group went on after the snapshot. So IDs and revisions continue far above those of the snapshot,
//! and scheduling is halted until somebody has compared the stores and the configuration with the cluster.
//! `--force-new-cluster` takes the same path with a snapshot of the survivor, but halts only if that is outdated.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use disk::Cipher;
use formats::{IDS_SKIPPED, RESTORED_FILE, SnapshotReader, continue_above};
use prost::Message;
use proto::mvccpb;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tracing::{info, warn};

use crate::encryption::Encryption;
use crate::keys::{self, Keys};
use crate::state::{BOUND_AHEAD_NS, KvError, Op, Revision, StateView, TXN_BYTES_MAX, TXN_OPERATIONS_MAX};
use crate::wall_clock;

/// Number of revisions to skip if the clock is of no use, so that clients do not wait for a revision of the
/// old group.
const REVISIONS_SKIPPED: u64 = 1_000_000_000;
/// Highest revision of a snapshot. etcd's API has signed revisions, and the new group needs room above it.
const REVISION_MAX: u64 = 1 << 62;

/// A survivor's state counts as an outdated snapshot after a day, because few outages last that long.
const SURVIVOR_AGE_NS_MAX: u64 = 24 * 3_600 * 1_000_000_000;

/// The record of a group that has taken the place of a lost one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// In ms since 1970.
    pub at_ms: u64,
    /// The records came from a recent survivor, so their GC safe points and barriers count as current.
    pub trusts_barriers: bool,
    /// The old group still had a leader.
    pub is_rehearsal: bool,
    /// It began with `--force-new-cluster`. Version 1.1 does not record that.
    #[serde(default)]
    pub is_of_survivor: bool,
}

impl Recovery {
    /// Returns the record with its revision, which no copied record exceeds.
    pub fn read(view: &StateView, keys: &Keys) -> Result<Option<(Self, Revision)>, KvError> {
        let found = view.get(&keys.recovery())?;
        Ok(found.and_then(|it| Some((serde_json::from_slice(&it.value).ok()?, it.mod_revision))))
    }

    pub fn now() -> Self {
        Self { at_ms: wall_clock::now_ms(), ..Self::default() }
    }

    pub fn encode(self) -> Bytes {
        json!(self).to_string().into()
    }
}

/// A snapshot in the data directory of a new group.
#[derive(Debug)]
pub struct RestoredSnapshot {
    path: PathBuf,
    pub cluster_id: u64,
    pub revision: Revision,
    pub records: u64,
    /// The bound of timestamps, in nanoseconds of wall time.
    pub bound_ns: u64,
    pub is_of_survivor: bool,
    pub halts_scheduling: bool,
    /// The records of the old group's members. Files of version 1.0 and of `pd-ctl recover` have none.
    pub members: Vec<Bytes>,
    cipher: Cipher,
    /// Records with other values than in the file.
    adapted: BTreeMap<Bytes, Bytes>,
}

/// The records of a snapshot, in parts that each fit into one log entry.
pub struct Parts {
    reader: SnapshotReader<BufReader<File>>,
    cipher: Cipher,
    leased_keys: Bytes,
    /// The last part. These records are left out when the file is read.
    adapted: BTreeMap<Bytes, Bytes>,
    has_ended: bool,
    /// A record that did not fit into the last part.
    next: Option<(Bytes, Bytes)>,
}

impl RestoredSnapshot {
    /// Finds the snapshot in a data directory and reads all of it, because the checksum comes last.
    pub fn find(data_dir: &Path, encryption: &Encryption) -> io::Result<Option<Self>> {
        let path = data_dir.join(RESTORED_FILE);
        let about = |error: &io::Error, advice: &str| {
            io::Error::new(error.kind(), format!("{}: {error}; {advice}", path.display()))
        };
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(about(&error, "this server must be able to read and remove it")),
        };

        let advice = "remove it, and run `pd-ctl snapshot restore` again with an undamaged file";
        let damaged = |error: io::Error| about(&error, advice);
        let mut reader = SnapshotReader::open(BufReader::new(file)).map_err(damaged)?;
        let mut secrets = Vec::new();
        if reader.is_encrypted() {
            let (_, stored) = reader.next_record().map_err(damaged)?.unwrap_or_default();
            let stored = serde_json::from_slice(&stored).map_err(|error| damaged(error.into()))?;
            let unlocked = encryption.unlock(&stored);
            secrets =
                unlocked.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?.secrets;
        }
        let cipher = Cipher::new(secrets, encryption.rotation_period)?;
        Ok(Some(Self::read(path.clone(), reader, cipher).map_err(damaged)?))
    }

    fn read(path: PathBuf, mut reader: SnapshotReader<BufReader<File>>, cipher: Cipher) -> io::Result<Self> {
        let head = reader.head();
        if head.revision > REVISION_MAX {
            let text = format!("its revision {} exceeds the limit of {REVISION_MAX}", head.revision);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }

        let keys = Keys::new(head.cluster_id);
        let Scanned { found, members } = scan(&mut reader, &cipher, &keys)?;
        if !found.contains_key(&keys.cluster()) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "no store had registered yet, so there is no cluster to restore",
            ));
        }

        let mut adapted = BTreeMap::from(skip_ids(&keys, &found)?);
        let bound_ns = bound_ns(&keys, &found)?;
        // Version 1.0 copies the record of an earlier recovery into its snapshots, but that has a value.
        let is_of_survivor = found.get(&keys.recovery()).is_some_and(Bytes::is_empty);
        let is_current = is_of_survivor && now_ns().saturating_sub(bound_ns) < SURVIVOR_AGE_NS_MAX;

        let recovery = Recovery { trusts_barriers: is_current, is_of_survivor, ..Recovery::now() };
        adapted.insert(keys.recovery(), recovery.encode());
        adapted.insert(
            keys.provisional(),
            found.get(&keys.provisional()).filter(|_| is_of_survivor).cloned().unwrap_or_default(),
        );
        let dr_state = found.get(&keys.dr_auto_sync()).and_then(|state| no_longer_in_sync(state, bound_ns));
        adapted.extend(dr_state.map(|state| (keys.dr_auto_sync(), state)));
        if is_current {
            // The old leader may have served a moment ago, with a bound that this member has not received.
            adapted.insert(keys.timestamp(), keys::encode_be(bound_ns.max(now_ns() + BOUND_AHEAD_NS)));
        } else {
            adapted.insert(keys.config(), halted(found.get(&keys.config())));
        }

        Ok(Self {
            path,
            cluster_id: head.cluster_id,
            revision: Revision(head.revision),
            records: reader.records(),
            bound_ns,
            is_of_survivor,
            halts_scheduling: !is_current,
            members,
            cipher,
            adapted,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn mark_rehearsal(&mut self) {
        let recovery = Recovery { is_rehearsal: true, ..Recovery::now() };
        self.adapted.insert(Keys::new(self.cluster_id).recovery(), recovery.encode());
    }

    pub fn parts(&self) -> io::Result<Parts> {
        let mut reader = SnapshotReader::open(BufReader::new(File::open(&self.path)?))?;
        if reader.is_encrypted() {
            reader.next_record()?;
        }
        Ok(Parts {
            reader,
            cipher: self.cipher.clone(),
            leased_keys: Keys::new(self.cluster_id).leased_keys(),
            adapted: self.adapted.clone(),
            has_ended: false,
            next: None,
        })
    }

    /// Removes the file from the data directory of a member that has its cluster. After a power cut, it must
    /// not come back.
    pub fn remove_from(data_dir: &Path) {
        let path = data_dir.join(RESTORED_FILE);
        let removed = match std::fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            removed => removed,
        };
        match removed.and_then(|()| File::open(data_dir)?.sync_all()) {
            Ok(()) => {
                info!(path = %path.display(), "removed the snapshot, because this member already has a cluster");
            }
            Err(error) => {
                warn!(path = %path.display(), %error, "the snapshot is no longer needed, but cannot be removed");
            }
        }
    }
}

impl Parts {
    /// The next part, or `None` at the end. Reads the disk.
    pub fn next_part(&mut self) -> io::Result<Option<Vec<Op>>> {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while part.len() < TXN_OPERATIONS_MAX {
            let Some((key, value)) = self.next.take().map_or_else(|| self.read(), |next| Ok(Some(next)))?
            else {
                break;
            };
            bytes += key.len() + value.len();
            if !part.is_empty() && bytes > TXN_BYTES_MAX {
                self.next = Some((key, value));
                break;
            }
            part.push(match key.starts_with(&self.leased_keys) {
                true => Op::Import(mvccpb::KeyValue::decode(value)?.into()),
                false => Op::put(key, value),
            });
        }
        if part.is_empty() && !std::mem::replace(&mut self.has_ended, true) {
            part = self.adapted.iter().map(|(key, value)| Op::put(key.clone(), value.clone())).collect();
        }
        Ok((!part.is_empty()).then_some(part))
    }

    fn read(&mut self) -> io::Result<Option<(Bytes, Bytes)>> {
        while let Some((key, value)) = next_record(&mut self.reader, &self.cipher)? {
            if !self.adapted.contains_key(key.as_slice()) {
                return Ok(Some((key.into(), value.into())));
            }
        }
        Ok(None)
    }
}

/// The records that a restore needs before it copies a snapshot.
#[derive(Default)]
struct Scanned {
    /// Those that it checks or adapts, by key.
    found: BTreeMap<Bytes, Bytes>,
    members: Vec<Bytes>,
}

fn scan(reader: &mut SnapshotReader<BufReader<File>>, cipher: &Cipher, keys: &Keys) -> io::Result<Scanned> {
    let of_interest = [
        keys.cluster(),
        keys.timestamp(),
        keys.alloc_id(),
        keys.keyspace_alloc_id(),
        keys.config(),
        keys.recovery(),
        keys.provisional(),
        keys.dr_auto_sync(),
    ];
    let former_members = keys.former_members();

    let mut scanned = Scanned::default();
    while let Some((key, value)) = next_record(reader, cipher)? {
        if of_interest.iter().any(|known| *known == key) {
            scanned.found.insert(key.into(), value.into());
        } else if key.starts_with(&former_members) {
            scanned.members.push(value.into());
        }
    }
    Ok(scanned)
}

fn next_record(
    reader: &mut SnapshotReader<BufReader<File>>,
    cipher: &Cipher,
) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
    let Some((key, value)) = reader.next_record()? else { return Ok(None) };
    let value = if cipher.is_on() { cipher.decrypt(&key, &value)? } else { value };
    Ok(Some((key, value)))
}

/// The records of the last IDs, raised above all IDs that other groups may have allocated since `records`
/// were copied.
pub fn skip_ids(keys: &Keys, records: &BTreeMap<Bytes, Bytes>) -> io::Result<[(Bytes, Bytes); 2]> {
    let last_id =
        continue_above(number(records, &keys.alloc_id())?, IDS_SKIPPED, bound_ns(keys, records)?, now_ns());
    let last_keyspace_id =
        number(records, &keys.keyspace_alloc_id())?.saturating_add(keys::KEYSPACES_MAX as u64);
    Ok([
        (keys.alloc_id(), keys::encode_be(last_id)),
        (keys.keyspace_alloc_id(), keys::encode_be(last_keyspace_id)),
    ])
}

/// The revision at which a new group starts, if its records were copied at revision `old` and with this
/// timestamp bound, which is 0 if it is unknown.
pub fn first_revision(old: Revision, bound_ns: u64) -> Revision {
    Revision(continue_above(old.0, REVISIONS_SKIPPED, bound_ns, now_ns()))
}

/// The system's clock is enough, because the member that restores or takes over a cluster has no others to
/// compare it with.
fn now_ns() -> u64 {
    u64::try_from(wall_clock::now_ns()).unwrap_or(0)
}

/// The bound of timestamps in copied records, which tells when they were copied. 0 if there is none.
pub fn bound_ns(keys: &Keys, records: &BTreeMap<Bytes, Bytes>) -> io::Result<u64> {
    number(records, &keys.timestamp())
}

/// The number in a record, or 0 if there is none.
fn number(records: &BTreeMap<Bytes, Bytes>, key: &Bytes) -> io::Result<u64> {
    let number = records.get(key).map_or(Ok(0), |value| keys::decode_be(value));
    number.map_err(|error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{}: {error}", key.escape_ascii()))
    })
}

/// Withdraws what the state of DR Auto-Sync promises about DR, because the old group may have left it since.
fn no_longer_in_sync(record: &[u8], bound_ns: u64) -> Option<Bytes> {
    let mut state: Value = serde_json::from_slice(record).ok()?;
    if state["state"] == "sync" || state["state"] == "async_wait" {
        let copied = UNIX_EPOCH + Duration::from_nanos(bound_ns.saturating_sub(BOUND_AHEAD_NS).min(now_ns()));
        let last_sync = match state["partial"] == true {
            true => state["last_sync"].take(),
            false => humantime::format_rfc3339_millis(copied).to_string().into(),
        };
        state = json!({"state": "sync_recover", "state_id": state["state_id"], "last_sync": last_sync});
    }
    state.as_object_mut()?.insert("partial".to_owned(), true.into());
    Some(state.to_string().into())
}

/// The configuration with `halt-scheduling`. Otherwise the planner would immediately remove replicas, for
/// example because the snapshot is older than a higher `max-replicas` or than some stores. A damaged
/// configuration is reported where it is read.
pub fn halted(config: Option<&Bytes>) -> Bytes {
    let parsed = config.map_or_else(|| Ok(Map::new()), |bytes| serde_json::from_slice(bytes));
    let mut config = match (parsed, config) {
        (Ok(parsed), _) => parsed,
        (Err(_), damaged) => return damaged.cloned().unwrap_or_default(),
    };
    let schedule = config.entry("schedule").or_insert_with(|| json!({}));
    if let Some(schedule) = schedule.as_object_mut() {
        schedule.insert("halt-scheduling".to_owned(), json!("true"));
    }
    Value::Object(config).to_string().into()
}

#[cfg(test)]
mod tests {
    use formats::{SnapshotEncoder, SnapshotHead};

    use super::*;

    fn directory(records: &[(Bytes, Bytes)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let mut encoder = SnapshotEncoder::new(SnapshotHead { cluster_id: 7, revision: 12 });
        records.iter().for_each(|(key, value)| encoder.add(key, value).unwrap());
        std::fs::write(directory.path().join(RESTORED_FILE), encoder.finish()).unwrap();
        directory
    }

    #[test]
    fn the_new_group_continues_above_the_old_one_and_moves_nothing() {
        let keys = Keys::new(7);
        let large = Bytes::from(vec![1; TXN_BYTES_MAX - 100]);
        let config = r#"{"log":{"level":"warn"},"schedule":{}}"#;
        let records = [
            (keys.alloc_id(), keys::encode_be(5_000)),
            (keys.config(), config.into()),
            (keys.cluster(), "x".into()),
            ("a".into(), large.clone()),
            ("b".into(), large.clone()),
            ("c".into(), Bytes::new()),
            (keys.timestamp(), keys::encode_be(9)),
        ];
        let directory = directory(&records);
        let found = RestoredSnapshot::find(directory.path(), &Encryption::default()).unwrap().unwrap();
        assert_eq!((found.cluster_id, found.revision, found.records), (7, Revision(12), 7));
        assert_eq!(found.bound_ns, 9);
        let mut parts = found.parts().unwrap();
        let put = |key: &Bytes, value: &Bytes| Op::put(key.clone(), value.clone());
        assert_eq!(
            parts.next_part().unwrap(),
            Some(vec![put(&keys.cluster(), &"x".into()), Op::put("a", large.clone())])
        );
        let rest = vec![Op::put("b", large), Op::put("c", ""), put(&keys.timestamp(), &keys::encode_be(9))];
        assert_eq!(parts.next_part().unwrap(), Some(rest));
        let halted = r#"{"log":{"level":"warn"},"schedule":{"halt-scheduling":"true"}}"#;
        let last_id = &found.adapted[&keys.alloc_id()];
        assert!(keys::decode_be(last_id).unwrap() >= 100_005_000);
        let adapted = vec![
            put(&keys.alloc_id(), last_id),
            put(&keys.config(), &halted.into()),
            // No keyspace existed at the snapshot.
            put(&keys.keyspace_alloc_id(), &keys::encode_be(200_000)),
            put(&keys.provisional(), &Bytes::new()),
            put(&keys.recovery(), &found.adapted[&keys.recovery()]),
        ];
        let recovery: Recovery = serde_json::from_slice(&found.adapted[&keys.recovery()]).unwrap();
        assert!(!recovery.trusts_barriers, "the snapshot is old");
        assert_eq!(parts.next_part().unwrap(), Some(adapted));
        assert_eq!(parts.next_part().unwrap(), None);
        RestoredSnapshot::remove_from(directory.path());
        RestoredSnapshot::remove_from(directory.path());
        assert!(RestoredSnapshot::find(directory.path(), &Encryption::default()).unwrap().is_none());
    }

    #[test]
    fn the_record_of_an_earlier_recovery_does_not_make_a_snapshot_that_of_a_survivor() {
        let keys = Keys::new(7);
        for (record, halts) in [(Recovery::now().encode(), true), (Bytes::new(), false)] {
            let bound = (keys.timestamp(), keys::encode_be(now_ns()));
            let directory = directory(&[(keys.cluster(), "x".into()), (keys.recovery(), record), bound]);
            let found = RestoredSnapshot::find(directory.path(), &Encryption::default()).unwrap().unwrap();
            assert_eq!(found.halts_scheduling, halts);
        }
    }

    #[test]
    fn a_later_restore_continues_above_an_earlier_one() {
        const SECOND_NS: u64 = 1_000_000_000;
        let now = 1_800_000_000 * SECOND_NS;
        let (yesterday, tomorrow) = (now - 86_400 * SECOND_NS, now + 86_400 * SECOND_NS);
        let next_id = |old, bound_ns, now_ns| continue_above(old, IDS_SKIPPED, bound_ns, now_ns);
        let restored = next_id(5_000, yesterday, now - SECOND_NS);
        for (case, old, bound_ns) in [
            ("an old snapshot", 5_000, yesterday),
            ("timestamps ahead of the clock", 5_000, tomorrow),
            ("no timestamps", 1 << 40, 0),
            ("a snapshot of a restored group", restored + 1_000, now),
            ("IDs that a tool has raised", 1 << 50, yesterday),
            ("the same in a fresh snapshot", 1 << 50, now + 3 * SECOND_NS),
        ] {
            let [first, second] = [now, now + SECOND_NS].map(|now_ns| next_id(old, bound_ns, now_ns));
            assert!(first > old.max(restored) && second == first + 100_000, "{case}: {first}, {second}");
        }
        let from_new_snapshot = next_id(restored + 1_000, now, now);
        assert!(next_id(5_000, yesterday, now + SECOND_NS) > from_new_snapshot, "the old snapshot once more");
        assert_eq!(next_id(5_000, yesterday, 0), 5_000 + IDS_SKIPPED, "a clock that was never set");
        assert!(next_id(restored, now, u64::MAX) < 1 << 53, "the latest time of a clock");
        assert_eq!(next_id(u64::MAX, yesterday, now), u64::MAX);
    }

    #[test]
    fn a_file_that_cannot_be_restored_is_named_with_the_reason() {
        let keys = Keys::new(7);
        let refused = |directory: &tempfile::TempDir| {
            let error =
                RestoredSnapshot::find(directory.path(), &Encryption::default()).unwrap_err().to_string();
            assert!(error.contains(RESTORED_FILE), "{error}");
            error
        };
        assert!(refused(&directory(&[])).contains("no store had registered"));
        let unreadable = directory(&[(keys.cluster(), "x".into()), (keys.alloc_id(), "5".into())]);
        assert!(refused(&unreadable).contains("/pd/7/alloc_id"));
        let too_high = directory(&[]);
        let encoder = SnapshotEncoder::new(SnapshotHead { cluster_id: 7, revision: u64::MAX });
        std::fs::write(too_high.path().join(RESTORED_FILE), encoder.finish()).unwrap();
        assert!(refused(&too_high).contains("exceeds the limit"));
        let cut = directory(&[(keys.cluster(), "x".into())]);
        let path = cut.path().join(RESTORED_FILE);
        let mut bytes = std::fs::read(&path).unwrap();
        bytes.pop();
        std::fs::write(&path, bytes).unwrap();
        assert!(refused(&cut).contains("it is incomplete"));
    }

    #[test]
    fn a_copy_of_the_state_sync_holds_only_for_its_own_time() {
        let adapted = |record: Value| {
            let adapted = no_longer_in_sync(record.to_string().as_bytes(), 63_000_000_000).unwrap();
            serde_json::from_slice::<Value>(&adapted).unwrap()
        };
        let recovering = |since: &str| json!({"state": "sync_recover", "state_id": 7, "last_sync": since, "partial": true});
        assert_eq!(adapted(json!({"state": "sync", "state_id": 7})), recovering("1970-01-01T00:01:00.000Z"));
        let behind = json!({"state": "sync", "state_id": 7, "last_sync": "earlier", "partial": true});
        assert_eq!(adapted(behind), recovering("earlier"));
        assert_eq!(
            adapted(json!({"state": "async"})),
            json!({"state": "async", "partial": true}),
            "it may have thawed"
        );
    }
}
