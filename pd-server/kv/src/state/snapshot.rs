//! A snapshot of the state: every version up to one revision. It is read while the machine applies further
//! entries.
//!
//! The file is a sequence of messages, each with its length in front: a header, the versions sorted by key,
//! and a trailer with their number. A file without the trailer is incomplete. The Raft core protects the
//! bytes by checksums.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::{Batch, Space, Threshold};
use prost::Message;
use raft_core::{Mark, SnapshotWriter};

use super::layout::{self, MarkRecord, Position};
use super::model::Revision;
use super::tables::Tables;

const FORMAT: u32 = 1;

/// Most keys per batch while a snapshot is installed.
const BATCH_KEYS_MAX: usize = 480;

/// Memory in which an installation sorts the history. It arrives in the order of the keys, so written as it
/// comes, each of millions of versions would rewrite a page of the map.
const HISTORY_BYTES_MAX: Threshold =
    Threshold { name: "sorted history bytes", usual: 64 << 20, smallest: 1 << 10 };

/// Longest message that is accepted, in bytes. This is far above the largest transaction.
const SNAPSHOT_MESSAGE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, PartialEq, Message)]
struct SnapshotHeader {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(uint64, tag = "2")]
    revision: u64,
    #[prost(uint64, tag = "3")]
    compacted: u64,
}

/// One version, or the end of the file if `trailer` is set.
#[derive(Clone, PartialEq, Message)]
struct SnapshotEntry {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(uint64, tag = "2")]
    revision: u64,
    #[prost(uint32, tag = "3")]
    sub: u32,
    #[prost(bytes = "bytes", tag = "4")]
    version: Bytes,
    /// Only in the last message: the number of versions before it.
    #[prost(uint64, optional, tag = "5")]
    trailer: Option<u64>,
}

/// Starts a snapshot of the current state.
pub(super) fn writer(tables: &Arc<Tables>, mark: Mark) -> io::Result<SnapshotWriter> {
    let (revision, compacted) = (tables.revision(), tables.compacted());
    let versions = tables.all_versions().map_err(io::Error::other)?;
    let tables = Arc::clone(tables);
    Ok(Box::new(move |out| {
        // The iterator needs its map, which a defragmentation may replace meanwhile.
        let _open = tables;
        let mut out = io::BufWriter::new(out);
        let header = SnapshotHeader { format: FORMAT, revision: revision.0, compacted: compacted.0 };
        out.write_all(&header.encode_length_delimited_to_vec())?;
        let mut written = 0;
        for entry in versions {
            let (key, at, version) = entry.map_err(io::Error::other)?;
            // Format 1 of the state could keep a half-written entry above its revision.
            if at.revision > revision {
                continue;
            }
            let entry = SnapshotEntry { key, revision: at.revision.0, sub: at.sub, version, trailer: None };
            out.write_all(&entry.encode_length_delimited_to_vec())?;
            written += 1;
        }
        let trailer = SnapshotEntry { trailer: Some(written), ..SnapshotEntry::default() };
        out.write_all(&trailer.encode_length_delimited_to_vec())?;
        out.flush()?;
        Ok(mark)
    }))
}

/// Writes a snapshot's state into a new map and syncs it.
pub(super) fn install(
    path: &Path,
    mark: &Mark,
    file: &mut dyn Read,
    space: &Arc<Space>,
) -> io::Result<Tables> {
    let mut input = io::BufReader::new(file);
    let header: SnapshotHeader = read_message(&mut input)?;
    if header.format != FORMAT {
        return Err(invalid(format!("format {} of the snapshot is unknown, not {FORMAT}", header.format)));
    }
    let tables = Tables::open(path, space)?;
    let mut batch = Batch::default();
    let mut read = 0u64;
    let (mut history, mut history_bytes) = (Vec::new(), 0);
    loop {
        let entry: SnapshotEntry = read_message(&mut input)?;
        if let Some(written) = entry.trailer {
            if written != read {
                return Err(invalid(format!("snapshot holds {read} versions, its trailer says {written}")));
            }
            break;
        }
        let at = Position { revision: Revision(entry.revision), sub: entry.sub };
        put(&tables, &mut batch, layout::data_key(&entry.key, at), entry.version)?;
        // Versions at or before the start of the history need this too, because compaction finds old versions
        // through it.
        history_bytes += (size_of::<(Position, Bytes)>() + entry.key.len()) as u64;
        history.push((at, entry.key));
        if history_bytes >= HISTORY_BYTES_MAX.get() {
            put_history(&tables, &mut batch, &mut history)?;
            history_bytes = 0;
        }
        read += 1;
    }
    put_history(&tables, &mut batch, &mut history)?;
    let record = MarkRecord::of(mark);
    batch.put(layout::REVISION, header.revision.to_be_bytes().to_vec().into());
    batch.put(layout::COMPACTED, header.compacted.to_be_bytes().to_vec().into());
    batch.put(layout::MARK, record.encode_to_vec().into());
    tables.write(batch)?;
    tables.publish(Revision(header.revision), Revision(header.compacted));
    tables.take_stock().map_err(io::Error::other)?;
    tables.sync()?;
    Ok(tables)
}

fn put_history(tables: &Tables, batch: &mut Batch, history: &mut Vec<(Position, Bytes)>) -> io::Result<()> {
    history.sort_unstable_by_key(|(at, _)| *at);
    history.drain(..).try_for_each(|(at, key)| put(tables, batch, layout::history_key(at), key))
}

/// Adds a key to the batch, and writes the batch once it is full.
fn put(tables: &Tables, batch: &mut Batch, key: impl Into<Vec<u8>>, value: Bytes) -> io::Result<()> {
    batch.put(key, value);
    if batch.len() < BATCH_KEYS_MAX { Ok(()) } else { tables.write(std::mem::take(batch)) }
}

fn read_message<M: Message + Default>(input: &mut impl Read) -> io::Result<M> {
    let length = read_length(input)?;
    if length > SNAPSHOT_MESSAGE_BYTES_MAX {
        return Err(invalid(format!("a message of {length} bytes in a snapshot")));
    }
    let mut buffer = vec![0; length];
    input.read_exact(&mut buffer)?;
    Ok(M::decode(buffer.as_slice())?)
}

fn read_length(input: &mut impl Read) -> io::Result<usize> {
    let mut length = 0u64;
    for shift in (0..=28).step_by(7) {
        let mut byte = [0];
        input.read_exact(&mut byte)?;
        length |= u64::from(byte[0] & 0x7f) << shift;
        if byte[0] & 0x80 == 0 {
            return usize::try_from(length).map_err(io::Error::other);
        }
    }
    Err(invalid("a broken length in a snapshot".into()))
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
