//! The data directory, which gives a process its identity as a member of its group.
//!
//! ```text
//! LOCK         held by the process that uses the directory; contains its process ID
//! member.json  the identity of this member, and the members with which it agreed to begin the group
//! reserve      space that is freed when the disk is full
//! regions      the Regions as this member last knew them
//! raft/        the Raft log
//! state/       the replicated state
//! DR_STATE     the state of two data centres, for people
//! FORCED       `--force-new-cluster` has been followed or rejected, and is now ignored
//! SUPERSEDED   why this member must not start: its group has given way to another
//! member/wal/  a seal that keeps tikv/pd out; start scripts of deployment tools look for the directory
//! ```
//! The member's Raft ID is chosen at random when the directory is created, together with the directory's
//! incarnation. No other directory ever gets the same ID. A member that lost its directory therefore comes
//! back with a new ID, and cannot cast a second vote in place of its old one (rule 3).

mod conversion;
mod new_group;

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Map, Space};
use parking_lot::Mutex;
use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use crate::encryption::{Encryption, KeyError, StoredSecrets};

pub const HOT_HISTORY: &str = "hot-regions.log";
/// For most requests, and for frequent ones.
pub const AUDIT_LOGS: [&str; 2] = ["audit.log", "audit_keys.log"];

pub const FORCED: &str = "FORCED";
const SUPERSEDED: &str = "SUPERSEDED";
const LOCK: &str = "LOCK";
const RECORD: &str = "member.json";
const RECORD_DRAFT: &str = "member.json.draft";
/// tikv/pd shows this part of the seal's name when it fails to start.
const SEAL_NOTE: &str = "not-for-tikv-pd.start-the-new-pd-server-here";
const REGIONS: &str = "regions";
const RAFT: &str = "raft";
const STATE: &str = "state";
/// The format of the data directory. In format 1, the replicated state was a sled database.
const FORMAT: u32 = 2;

/// A member's Raft ID. It is chosen at random when the data directory is created, is never 0, and is never
/// used again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MemberId(pub u64);

/// Why a data directory cannot be used. Its data is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error("data directory {}: {reason}; the process needs a directory that it can write to", path.display())]
    Unusable { path: PathBuf, reason: String },
    #[error("data directory {} is in use by process {holder}; stop that process, or choose another --data-dir", path.display())]
    InUse { path: PathBuf, holder: String },
    #[error("data directory {}: {error}", path.display())]
    Upgrade { path: PathBuf, error: io::Error },
    #[error("data directory {}: {error}", path.display())]
    Key { path: PathBuf, error: KeyError },
    #[error(
        "cannot convert data directory {} to the settings in security.encryption: {error}",
        path.display()
    )]
    Conversion { path: PathBuf, error: io::Error },
    #[error("data directory {} contains {found} but no {RECORD}, so it does not belong to this program; choose an \
         empty --data-dir", path.display())]
    Foreign { path: PathBuf, found: String },
    #[error(
        "data directory {} belongs to tikv/pd and was left unchanged. To replace its members one at a time, start \
         tikv/pd on it again and run `pd-ctl adopt --allow URL` first. If that group cannot run any more, stop all its \
         members, start this member with an empty --data-dir and --take-over {}, and let the other members join \
         it. An empty --data-dir alone would create a new cluster, which the existing stores reject",
        .0.display(),
        .0.display()
    )]
    OfTikvPd(PathBuf),
    #[error(
        "{} is broken: {reason}; restore it from a copy, or replace this member: run `pd-ctl member delete name \
         NAME` on a healthy member, then start it with an empty --data-dir and --join",
        path.display()
    )]
    Broken { path: PathBuf, reason: String },
    #[error(
        "data directory {} belongs to member {owner}, which cannot become {asked}, because {reason}; start with \
         --name {owner}, or choose another --data-dir",
        path.display()
    )]
    OtherName { path: PathBuf, owner: String, asked: String, reason: &'static str },
    #[error(
        "data directory {} belongs to member {name}, which was removed from its group for good; to add a member \
         again, start it with an empty --data-dir and --join",
        path.display()
    )]
    Removed { path: PathBuf, name: String },
    #[error(
        "member {name} with id {} has acknowledged entries that are missing from its log, so its data directory \
         {} is an old copy or has lost files. If it voted, the group could lose acknowledged writes. Replace it: \
         run `pd-ctl member delete name {name}` on a healthy member, then start it with an empty --data-dir and \
         --join",
        id.0,
        path.display()
    )]
    EntriesLost { path: PathBuf, name: String, id: MemberId },
    #[error(
        "data directory {} belongs to member {name}, which had begun to join a group; start it with --join again, \
         or choose another --data-dir",
        path.display()
    )]
    HalfJoined { path: PathBuf, name: String },
    #[error(
        "the Raft log in {} is gone, but member {name} has voted in its group, so starting without the log could \
         undo acknowledged writes. Replace it: run `pd-ctl member delete name {name}` on a healthy member, then \
         start it with an empty --data-dir and --join",
        path.display()
    )]
    LogLost { path: PathBuf, name: String },
    #[error(
        "{reason}, so this member must not serve. To add it to that group, start it with an empty --data-dir and \
         --join. If this member should continue instead, stop that group and delete {}",
        path.display()
    )]
    Superseded { path: PathBuf, reason: String },
}

impl DataDirError {
    /// Whether another start with the same directory and command must fail in the same way, whatever the
    /// other members do.
    pub fn is_final(&self) -> bool {
        match self {
            Self::Unusable { .. }
            | Self::InUse { .. }
            | Self::Upgrade { .. }
            | Self::Key { .. }
            | Self::Conversion { .. } => false,
            Self::Foreign { .. }
            | Self::OfTikvPd(_)
            | Self::Broken { .. }
            | Self::OtherName { .. }
            | Self::Removed { .. }
            | Self::EntriesLost { .. }
            | Self::HalfJoined { .. }
            | Self::Superseded { .. }
            | Self::LogLost { .. } => true,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberRecord {
    format: u32,
    pub name: String,
    pub member_id: MemberId,
    /// Random number in hexadecimal that identifies the data directory.
    pub incarnation: String,
    /// The members with which this one began or joined the group. `None` until they are known.
    pub group: Option<Agreement>,
    /// This member joins a running group instead of beginning one. Saved before it asks the group, so that an
    /// interrupted start can never begin a group of its own.
    #[serde(default, skip_serializing_if = "is_false")]
    pub joins: bool,
    /// The member was removed from its group and must never come back.
    #[serde(default, skip_serializing_if = "is_false")]
    pub removed: bool,
    /// The log lacks entries that this member had acknowledged, so it must never take part again (rule 3).
    #[serde(default, skip_serializing_if = "is_false")]
    pub entries_lost: bool,
    /// `--force-new-cluster` has begun to change the log, so this member cannot return to its group.
    #[serde(default, skip_serializing_if = "is_false")]
    pub forcing: bool,
    /// Versions without encryption reject a record with this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<StoredSecrets>,
    /// Some files may not be encrypted with the newest secret yet, or not be decrypted yet.
    #[serde(default, skip_serializing_if = "is_false")]
    converting: bool,
}

/// A flag that is false is left out, so that the record keeps the form of the first version.
fn is_false(flag: &bool) -> bool {
    !flag
}

/// The members when this one entered the group. All of them have agreed on this set, or the leader of a
/// running group has sent it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Agreement {
    /// Sorted by name.
    pub members: Vec<AgreedMember>,
    /// The group has begun on this member, so there is a Raft log.
    pub started: bool,
}

/// A member of an [`Agreement`]. The incarnation is empty if it is unknown, as for members that were there
/// before this one joined.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgreedMember {
    pub name: String,
    pub member_id: MemberId,
    pub incarnation: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
}

/// A data directory that this process uses.
pub struct DataDir {
    path: PathBuf,
    space: Arc<Space>,
    record: Mutex<MemberRecord>,
    /// The operating system releases the lock when the process ends, however it ends.
    _lock: File,
}

impl DataDir {
    /// Whether the directory has no member yet. Changes nothing on disk.
    pub fn is_new(path: &Path) -> bool {
        !path.join(RECORD).exists()
    }

    /// Opens the directory, or creates it for a member with this name.
    pub fn open(path: &Path, name: &str) -> Result<Self, DataDirError> {
        Self::open_with(path, name, &Encryption::default())
    }

    /// Like [`DataDir::open`]. It also converts the directory if its encryption differs from these settings.
    pub fn open_with(path: &Path, name: &str, encryption: &Encryption) -> Result<Self, DataDirError> {
        let unusable =
            |error: io::Error| DataDirError::Unusable { path: path.to_path_buf(), reason: error.to_string() };
        disk::create_directory(path).and_then(|()| disk::sync_existing_directory(path)).map_err(unusable)?;
        let lock = lock(path)?;
        let record = match fs::read(path.join(RECORD)) {
            Ok(bytes) => parse(&path.join(RECORD), &bytes)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if etcd_files::exists(path) {
                    return Err(DataDirError::OfTikvPd(path.to_path_buf()));
                }
                refuse_foreign(path)?;
                let record = draw(name);
                write(path, &record).map_err(unusable)?;
                record
            }
            Err(error) => return Err(unusable(error)),
        };
        if record.removed {
            return Err(DataDirError::Removed { path: path.to_path_buf(), name: record.name });
        }
        if record.entries_lost {
            return Err(DataDirError::EntriesLost {
                path: path.to_path_buf(),
                name: record.name,
                id: record.member_id,
            });
        }
        let mut record = record;
        if record.format < FORMAT {
            // If there is not enough disk space for the conversion, the older version must still be able to
            // use the directory.
            check_upgrade(&path.join(STATE))
                .map_err(|error| DataDirError::Upgrade { path: path.to_path_buf(), error })?;
            // The record comes before the state, so that an older version never opens a state that is partly
            // converted.
            record.format = FORMAT;
            write(path, &record).map_err(unusable)?;
        }
        if let Err(error) = disk::make_private(path) {
            info!(path = %path.display(), %error, "other users may be able to read the data directory");
        }
        let cipher = conversion::convert(path, &mut record, encryption)?;
        let space = Space::watch_with(path, cipher).map_err(unusable)?;
        Ok(Self { path: path.to_path_buf(), space, record: Mutex::new(record), _lock: lock })
    }

    pub fn record(&self) -> MemberRecord {
        self.record.lock().clone()
    }

    /// Saves an agreement durably.
    pub fn agree(&self, group: Agreement) -> io::Result<()> {
        self.keep(|record| record.group = Some(group))
    }

    /// Durably saves that this member joins a running group.
    pub fn begin_to_join(&self) -> io::Result<()> {
        self.keep(|record| record.joins = true)
    }

    pub fn rename(&self, name: &str) -> io::Result<()> {
        self.keep(|record| name.clone_into(&mut record.name))
    }

    /// Durably saves that this member was removed.
    pub fn mark_removed(&self) -> io::Result<()> {
        self.keep(|record| record.removed = true)
    }

    /// Durably saves that this member has lost entries.
    pub fn mark_entries_lost(&self) -> io::Result<()> {
        self.keep(|record| record.entries_lost = true)
    }

    /// Creates the directory by which start scripts of deployment tools recognize a member. They start such a
    /// member without `--join` and `--initial-cluster`, so it must be in its group by then. The seal in that
    /// directory keeps tikv/pd from starting an empty cluster here.
    pub fn add_sign_of_a_member(&self) {
        if let Err(error) = etcd_files::seal(&self.path, SEAL_NOTE) {
            // The member itself does not need the directory, and its next start tries again.
            warn!(%error, "data directory: cannot create member/wal, so start scripts may consider the directory empty");
        }
    }

    fn keep(&self, change: impl FnOnce(&mut MemberRecord)) -> io::Result<()> {
        let mut record = self.record.lock();
        let mut next = record.clone();
        change(&mut next);
        write(&self.path, &next)?;
        *record = next;
        Ok(())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn space(&self) -> &Arc<Space> {
        &self.space
    }

    pub fn raft(&self) -> PathBuf {
        self.path.join(RAFT)
    }

    pub fn state(&self) -> PathBuf {
        self.path.join(STATE)
    }
}

/// The record of the member whose directory this is, or `None` if it cannot be read.
pub fn record_in(path: &Path) -> Option<MemberRecord> {
    let record = path.join(RECORD);
    parse(&record, &fs::read(&record).ok()?).ok()
}

/// Whether a member has entered a group with this directory. One that has replaced a member of tikv/pd has its
/// record in a subdirectory, but leaves the sign of a member here.
pub fn has_member(path: &Path) -> bool {
    record_in(path).is_some_and(|record| record.group.is_some()) || etcd_files::seal_of(path).is_some()
}

pub fn name_in(path: &Path) -> Option<String> {
    record_in(path).map(|record| record.name)
}

fn lock(path: &Path) -> Result<File, DataDirError> {
    let unusable =
        |error: io::Error| DataDirError::Unusable { path: path.to_path_buf(), reason: error.to_string() };
    let mut options = File::options();
    let mut file = options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path.join(LOCK))
        .map_err(unusable)?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut holder = String::new();
            // The process ID only makes the error text more helpful, so a failed read does not matter.
            let _ = file.read_to_string(&mut holder);
            let holder = if holder.trim().is_empty() { "(unknown)" } else { holder.trim() };
            return Err(DataDirError::InUse { path: path.to_path_buf(), holder: holder.to_owned() });
        }
        Err(error) => return Err(unusable(error.into())),
    }
    file.set_len(0)
        .and_then(|()| file.rewind())
        .and_then(|()| writeln!(file, "{}", std::process::id()))
        .map_err(unusable)?;
    Ok(file)
}

fn parse(path: &Path, bytes: &[u8]) -> Result<MemberRecord, DataDirError> {
    let broken = |reason: String| DataDirError::Broken { path: path.to_path_buf(), reason };
    let record: MemberRecord = serde_json::from_slice(bytes).map_err(|error| broken(error.to_string()))?;
    if !(1..=FORMAT).contains(&record.format) {
        let newest = FORMAT;
        return Err(broken(format!(
            "its format is {}, but this program supports only 1 to {newest}",
            record.format
        )));
    }
    if record.member_id.0 == 0 {
        return Err(broken("member_id is 0".into()));
    }
    Ok(record)
}

/// Checks that the disk has room to convert each generation of the state.
fn check_upgrade(state: &Path) -> io::Result<()> {
    if !state.exists() {
        return Ok(());
    }
    for generation in fs::read_dir(state)? {
        Map::check_upgrade(&generation?.path())?;
    }
    Ok(())
}

/// Rejects a directory that has files but no record. Another program wrote them, or the record was lost.
fn refuse_foreign(path: &Path) -> Result<(), DataDirError> {
    let unusable =
        |error: io::Error| DataDirError::Unusable { path: path.to_path_buf(), reason: error.to_string() };
    for entry in fs::read_dir(path).map_err(unusable)? {
        let name = entry.map_err(unusable)?.file_name();
        // Some file systems put `lost+found` or hidden entries, such as `.snapshot`, into each new volume.
        let is_known =
            [LOCK, RECORD_DRAFT, formats::RESTORED_FILE, "lost+found"].iter().any(|known| name == *known);
        if !is_known && !name.as_encoded_bytes().starts_with(b".") {
            let found = name.to_string_lossy().into_owned();
            return Err(DataDirError::Foreign { path: path.to_path_buf(), found });
        }
    }
    Ok(())
}

fn draw(name: &str) -> MemberRecord {
    let member_id = MemberId(rand::random_range(1..=u64::MAX));
    let incarnation = format!("{:032x}", rand::random::<u128>());
    MemberRecord {
        format: FORMAT,
        name: name.to_owned(),
        member_id,
        incarnation,
        group: None,
        joins: false,
        removed: false,
        entries_lost: false,
        forcing: false,
        encryption: None,
        converting: false,
    }
}

fn write(data_dir: &Path, record: &MemberRecord) -> io::Result<()> {
    let mut text = serde_json::to_string_pretty(record)?;
    text.push('\n');
    disk::replace(&data_dir.join(RECORD), text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreement(started: bool) -> Agreement {
        let member = AgreedMember {
            name: "pd1".into(),
            member_id: MemberId(u64::MAX),
            incarnation: "00ff".into(),
            peer_urls: vec!["http://127.0.0.1:2380".into()],
            client_urls: vec!["http://127.0.0.1:2379".into()],
        };
        Agreement { members: vec![member], started }
    }

    #[test]
    fn a_directory_keeps_its_identity() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        let first = DataDir::open(&path, "pd1").unwrap();
        let record = first.record();
        assert_ne!(record.member_id, MemberId(0));
        first.agree(agreement(true)).unwrap();
        drop(first);
        let again = DataDir::open(&path, "pd1").unwrap().record();
        assert_eq!(again, MemberRecord { group: Some(agreement(true)), ..record.clone() });
        let other = DataDir::open(&dir.path().join("c"), "pd1").unwrap().record();
        assert!(other.member_id != record.member_id && other.incarnation != record.incarnation);
    }

    #[test]
    fn a_directory_remembers_that_it_joins_and_that_it_was_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pd4");
        let data_dir = DataDir::open(&path, "pd4").unwrap();
        let text = || fs::read_to_string(path.join(RECORD)).unwrap();
        let marks = ["joins", "removed", "entries_lost"];
        assert!(!marks.iter().any(|mark| text().contains(mark)), "{}", text());
        data_dir.begin_to_join().unwrap();
        drop(data_dir);
        let data_dir = DataDir::open(&path, "pd4").unwrap();
        assert!(data_dir.record().joins && !data_dir.record().removed);
        data_dir.mark_removed().unwrap();
        drop(data_dir);
        let refused = DataDir::open(&path, "pd4").err().unwrap().to_string();
        assert!(refused.contains("was removed from its group") && refused.contains("--join"), "{refused}");
    }

    #[test]
    fn a_directory_that_lost_entries_is_rejected_with_what_to_do() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path(), "pd4").unwrap();
        let id = data_dir.record().member_id;
        data_dir.mark_entries_lost().unwrap();
        drop(data_dir);
        let refused = DataDir::open(dir.path(), "pd4").err().unwrap().to_string();
        let id = id.0.to_string();
        let words = [id.as_str(), "missing from its log", "pd-ctl member delete name pd4", "--join"];
        assert!(words.iter().all(|word| refused.contains(word)), "{refused}");
    }

    #[test]
    fn errors_say_why_a_directory_cannot_be_used() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pd1");
        let held = DataDir::open(&path, "pd1").unwrap();
        let refusal = |path: &Path, name: &str| DataDir::open(path, name).err().unwrap().to_string();
        let in_use = refusal(&path, "pd1");
        let pid = std::process::id().to_string();
        assert!(
            in_use.contains("in use by process") && in_use.contains(&pid) && in_use.contains("pd1"),
            "{in_use}"
        );
        drop(held);

        fs::write(path.join(RECORD), "{\"format\": 1, ").unwrap();
        let broken = refusal(&path, "pd1");
        assert!(broken.contains("member.json is broken"), "{broken}");
        fs::write(
            path.join(RECORD),
            r#"{"format":9,"name":"pd1","member_id":1,"incarnation":"","group":null}"#,
        )
        .unwrap();
        let newer = refusal(&path, "pd1");
        assert!(newer.contains("its format is 9"), "{newer}");

        let foreign = dir.path().join("foreign");
        fs::create_dir_all(foreign.join("member")).unwrap();
        let refused = refusal(&foreign, "pd1");
        assert!(refused.contains("contains member but no member.json"), "{refused}");

        fs::rename(foreign.join("member"), foreign.join(".snapshot")).unwrap();
        DataDir::open(&foreign, "pd1").unwrap();

        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        let unusable = refusal(&file.join("pd1"), "pd1");
        assert!(unusable.contains("file/pd1") && unusable.contains("can write to"), "{unusable}");
        let unwritable = refusal(Path::new("/proc/pd1"), "pd1");
        assert!(unwritable.contains("/proc/pd1"), "{unwritable}");
    }

    #[test]
    fn without_room_for_the_upgrade_the_directory_stays_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let format_1 = r#"{"format":1,"name":"pd1","member_id":1,"incarnation":"","group":null}"#;
        fs::write(dir.path().join(RECORD), format_1).unwrap();
        let state = dir.path().join("state/1");
        fs::create_dir_all(&state).unwrap();
        // Larger than any disk here. The file is sparse and takes no space.
        File::create(state.join("db")).unwrap().set_len(8 << 40).unwrap();
        let refused = DataDir::open(dir.path(), "pd1").err().unwrap();
        assert!(refused.to_string().contains("make room") && !refused.is_final(), "{refused}");
        assert_eq!(fs::read_to_string(dir.path().join(RECORD)).unwrap(), format_1);
        fs::remove_file(state.join("db")).unwrap();
        assert_eq!(DataDir::open(dir.path(), "pd1").unwrap().record().format, FORMAT);
    }

    #[test]
    fn the_record_of_the_first_version_is_read() {
        let text = include_bytes!("member-v1.json");
        let record = parse(Path::new("member.json"), text).unwrap();
        assert_eq!((record.name.as_str(), record.member_id), ("pd1", MemberId(17_012_345_678_901_234_567)));
        let agreed = record.group.unwrap();
        assert_eq!((agreed.members.len(), agreed.started), (3, true));
    }
}
