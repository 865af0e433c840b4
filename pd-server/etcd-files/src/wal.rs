//! etcd's Raft log: files of records, each with its length and with a checksum that continues over all of
//! them.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;

use crate::{Log, damaged};

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;
/// The kind of entry that is no change of members.
const NORMAL: i32 = 0;
/// Most bytes of a record. tikv/pd accepts requests of 150 MiB.
const RECORD_BYTES_MAX: u64 = 512 << 20;
/// An interrupted write leaves whole sectors of this size empty.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member_id: u64,
    #[prost(uint64, tag = "2")]
    cluster_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct HardState {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotMark {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(message, optional, tag = "3")]
    voters: Option<Voters>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Voters {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    pub ids: Vec<u64>,
}

/// The end of a log.
#[derive(Default)]
pub(crate) struct Tail {
    pub log: Log,
    /// The data of each entry after those that the database has. It is empty for a change of members.
    pub entries: Vec<Bytes>,
}

/// Reads the entries after `applied`. `None` if there is no log.
pub(crate) fn read(directory: &Path, applied: u64) -> io::Result<Option<Tail>> {
    let files = files(directory)?;
    // One more file than the entries need, because a new file may have none, and the last entry must be
    // known.
    let first = files.iter().rposition(|(_, index, _)| *index <= applied).unwrap_or(0).saturating_sub(1);
    let (mut tail, mut checksum) = (Tail::default(), 0);
    for (position, (.., path)) in files.iter().enumerate().skip(first) {
        let mut reader = Reader { file: BufReader::new(File::open(path)?), offset: 0, checksum };
        loop {
            match reader.next() {
                Ok(Some(record)) => tail.add(&record, applied)?,
                Ok(None) => break,
                // etcd has acknowledged nothing of an unfinished write.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof && position + 1 == files.len() => {
                    break;
                }
                Err(error) => {
                    return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())));
                }
            }
        }
        checksum = reader.checksum;
    }
    if tail.log.index > applied.saturating_add(tail.entries.len() as u64) {
        return Err(gap());
    }
    Ok((!files.is_empty()).then_some(tail))
}

/// The files of the log in order, each with its number and its first index.
pub(crate) fn files(directory: &Path) -> io::Result<Vec<(u64, u64, PathBuf)>> {
    let numbers = |path: &Path| {
        let (number, index) = path.file_name()?.to_str()?.strip_suffix(".wal")?.split_once('-')?;
        u64::from_str_radix(number, 16).ok().zip(u64::from_str_radix(index, 16).ok())
    };
    let mut files = Vec::new();
    for entry in match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(files),
        entries => entries?,
    } {
        let path = entry?.path();
        files.extend(numbers(&path).map(|(number, index)| (number, index, path)));
    }
    files.sort();
    Ok(files)
}

impl Tail {
    fn add(&mut self, record: &Record, applied: u64) -> io::Result<()> {
        let (log, data) = (&mut self.log, record.data.clone());
        match record.kind {
            METADATA => {
                let Metadata { member_id, cluster_id } = Metadata::decode(data).map_err(damaged)?;
                (log.member_id, log.cluster_id) = (member_id, cluster_id);
            }
            ENTRY => {
                let Entry { kind, term, index, data } = Entry::decode(data).map_err(damaged)?;
                (log.term, log.index) = (term, index);
                // A new leader replaces entries that were not committed.
                let before =
                    usize::try_from(index.saturating_sub(applied).saturating_sub(1)).map_err(damaged)?;
                if before > self.entries.len() {
                    return Err(gap());
                }
                self.entries.truncate(before);
                if index > applied {
                    self.entries.push(if kind == NORMAL { data } else { Bytes::new() });
                }
            }
            SNAPSHOT => {
                let SnapshotMark { index, term, .. } = SnapshotMark::decode(data).map_err(damaged)?;
                // A snapshot from the leader replaces the log, whereas the member's own ones lie within it.
                if index > log.index || term > log.term {
                    (log.term, log.index) = (term, index);
                    self.entries.clear();
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn gap() -> io::Error {
    io::Error::other(
        "its database is older than its log, because it was stopped while it received a snapshot",
    )
}

struct Reader {
    file: BufReader<File>,
    offset: usize,
    checksum: u32,
}

impl Reader {
    /// The next record of the file. An unfinished write is reported as an unexpected end.
    fn next(&mut self) -> io::Result<Option<Record>> {
        let mut length = [0; 8];
        let length = match self.file.read_exact(&mut length) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => 0,
            read => read.map(|()| u64::from_le_bytes(length))?,
        };
        // The rest of a file is filled with zeros.
        if length == 0 {
            return Ok(None);
        }
        // The highest byte has the padding to a multiple of 8 bytes.
        let (length, padding) = (length & (u64::MAX >> 8), (length >> 56) & 7);
        if length > RECORD_BYTES_MAX {
            return Err(damaged("a log record is too long"));
        }
        let mut bytes = vec![0; (length + padding) as usize];
        self.file.read_exact(&mut bytes)?;
        let (bytes, start) = (Bytes::from(bytes), self.offset + 8);
        self.offset = start + bytes.len();
        let record = Record::decode(bytes.slice(..length as usize)).ok().filter(|record| {
            record.kind == CHECKSUM || record.checksum == crc32c::crc32c_append(self.checksum, &record.data)
        });
        let Some(record) = record else {
            let (first, rest) = bytes.split_at((SECTOR_BYTES - start % SECTOR_BYTES).min(bytes.len()));
            let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR_BYTES));
            return Err(match sectors.any(|sector| sector.iter().all(|byte| *byte == 0)) {
                true => ErrorKind::UnexpectedEof.into(),
                false => damaged("a log record has a wrong checksum"),
            });
        };
        self.checksum = record.checksum;
        Ok(Some(record))
    }
}

/// A log that begins with a snapshot at its last entry.
pub(crate) fn encode(log: &Log, voters: &Voters) -> Vec<u8> {
    let Log { cluster_id, member_id, term, index } = *log;
    let records = [
        (CHECKSUM, Vec::new()),
        (METADATA, Metadata { member_id, cluster_id }.encode_to_vec()),
        (SNAPSHOT, SnapshotMark::default().encode_to_vec()),
        (SNAPSHOT, SnapshotMark { index, term, voters: Some(voters.clone()) }.encode_to_vec()),
        (HARD_STATE, HardState { term, commit: index }.encode_to_vec()),
    ];
    let (mut file, mut checksum) = (Vec::new(), 0);
    for (kind, data) in records {
        checksum = crc32c::crc32c_append(checksum, &data);
        let record = Record { kind, checksum, data: data.into() }.encode_to_vec();
        let padding = record.len().next_multiple_of(8) - record.len();
        let padding_byte = if padding == 0 { 0 } else { 0x80 | padding as u64 };
        file.extend((record.len() as u64 | padding_byte << 56).to_le_bytes());
        file.extend(record);
        file.resize(file.len() + padding, 0);
    }
    file
}
