//! A checksum of the history, with which administrators compare members.

use bytes::Bytes;
use prost::Message;

use super::KvError;
use super::layout::{self, Position, Presence};
use super::model::Revision;
use super::tables::{Tables, broken};

/// The checksum of the history from `compacted` to `revision`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    pub hash: u32,
    /// The first revision that is still readable.
    pub compacted: Revision,
    pub revision: Revision,
}

/// Computes the checksum. Members remove old versions at different times, so only those count that a reader
/// can see: the state at `compacted`, and each later write.
pub(super) fn of_history(tables: &Tables, compacted: Revision, revision: Revision) -> Result<u32, KvError> {
    let mut hasher = crc32fast::Hasher::new();
    // The last version of the current key that is not after `compacted`.
    let mut start: Option<(Bytes, Position, Bytes)> = None;
    for entry in tables.all_versions()? {
        let (key, at, version) = entry?;
        if start.as_ref().is_some_and(|(of, _, _)| *of != key) {
            add_start(&mut hasher, start.take())?;
        }
        if at.revision <= compacted {
            start = Some((key, at, version));
        } else if at.revision <= revision {
            add_start(&mut hasher, start.take())?;
            add(&mut hasher, &key, at, &version);
        }
    }
    add_start(&mut hasher, start)?;
    Ok(hasher.finalize())
}

fn add_start(hasher: &mut crc32fast::Hasher, start: Option<(Bytes, Position, Bytes)>) -> Result<(), KvError> {
    let Some((key, at, version)) = start else { return Ok(()) };
    let presence = Presence::decode(version.as_ref()).map_err(|_| broken("a value"))?;
    if presence.version > 0 {
        add(hasher, &key, at, &version);
    }
    Ok(())
}

fn add(hasher: &mut crc32fast::Hasher, key: &[u8], at: Position, version: &[u8]) {
    // The encoded key has an end, so that no byte can move from the key to the value.
    hasher.update(&layout::data_key(key, at));
    hasher.update(version);
}
