//! Distinguishes what a crash leaves at the end of a log file from damage (rule 3), before the engine opens
//! the file.
//!
//! By itself, the engine would cut a file at the first record that it cannot read. It would also cut
//! everything after it that this member has acknowledged, including votes. Each record is synced before the
//! next one is written (`Log::write`, `files`), so only the last record of a file can be unfinished. After a
//! power cut, any of its sectors can be missing. They read as zeros, or the file ends before them. So this
//! module cuts a record only if it is the last one and one of its sectors is missing. Any other record with a
//! bad checksum stops the member. After these checks, the engine is opened in a mode in which it cuts
//! nothing.
//!
//! Limit: damage to the last record looks like an unfinished write if the record itself contains a sector of
//! zeros.
//!
//! Format of the engine's files: a header (magic text, version 2, alignment 0), then the records. Each record
//! has three parts:
//!
//! - `len << 8 | compression`, and the offset of the footer (two big-endian u64, 16 bytes)
//! - the entries, with their crc32
//! - the footer, with its crc32, which is XORed with the file's number
//!
//! Both checksums are little-endian.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::{Error, Result};

pub(super) const MAGIC: &[u8] = b"RAFT-LOG-FILE-HEADER-9986AB3E47F320B394C8E84916EB0ED5";
const VERSION: u64 = 2;
const ALIGNMENT: u64 = 0;
/// Magic, version, alignment.
pub(super) const FILE_HEADER_BYTES: usize = MAGIC.len() + 16;
const RECORD_HEADER_BYTES: usize = 16;
const CRC_BYTES: usize = 4;
/// Smallest part of a file that reaches the disk as a whole. A write can be torn only between sectors.
const SECTOR_BYTES: usize = 512;
/// Suffixes of files with entries as they were written, and of files with entries copied out of old files.
const SUFFIXES: [&str; 2] = [".raftlog", ".rewrite"];
const NUMBER_DIGITS: usize = 16;

/// Checks the files in `dir`, and cuts what an unfinished write left at the end of the newest file of each
/// kind. Makes sure first that reads return what is on the disk.
pub(super) fn repair(dir: &Path) -> Result<()> {
    repair_files(dir).map_err(|error| match error {
        Error::Io(error) => Error::Folder { dir: dir.display().to_string(), reason: error.to_string() },
        error @ (Error::Folder { .. }
        | Error::Damaged { .. }
        | Error::GroupExists(_)
        | Error::NoGroup(_)
        | Error::Stopped
        | Error::Inconsistent { .. }) => error,
    })
}

fn repair_files(dir: &Path) -> Result<()> {
    // While another process has the directory open, its newest record may be half written. The engine reports
    // that case.
    let lock = OpenOptions::new().write(true).create(true).truncate(false).open(dir.join("LOCK"))?;
    if lock.try_lock().is_err() {
        return Ok(());
    }
    for suffix in SUFFIXES {
        let files = files(dir, suffix)?;
        let newest = files.last_key_value().map(|(number, _)| *number);
        for (number, path) in &files {
            // After a start, entries are acknowledged again without another sync. So they must be on the
            // disk, not only in the cache.
            disk::drop_page_cache(&File::open(path)?, path);
            repair_file(path, *number, Some(*number) == newest)?;
        }
    }
    Ok(())
}

fn files(dir: &Path, suffix: &str) -> Result<BTreeMap<u64, PathBuf>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        let number = name.strip_suffix(suffix).filter(|number| number.len() == NUMBER_DIGITS);
        if let Some(number) = number.and_then(|number| number.parse::<u64>().ok()) {
            files.insert(number, path);
        }
    }
    Ok(files)
}

fn repair_file(path: &Path, number: u64, is_newest: bool) -> Result<()> {
    let mut bytes = Vec::new();
    File::open(path)?.read_to_end(&mut bytes)?;
    match examine(&bytes, number) {
        Tail::Whole => Ok(()),
        Tail::Unfinished { offset } if is_newest => {
            let cut = bytes.len() - offset;
            let (file, is_room) = (path.display(), bytes[offset..].iter().all(|byte| *byte == 0));
            if is_room {
                tracing::debug!(%file, offset, cut, "the log file ends with space that was allocated ahead: cut");
            } else {
                tracing::warn!(%file, offset, cut, "the last record of the Raft log was never finished: cut");
            }
            if offset < FILE_HEADER_BYTES {
                // The engine refuses a file without a header.
                std::fs::remove_file(path)?;
                disk::sync_directory(path.parent().unwrap_or(Path::new(".")))?;
            } else {
                let file = OpenOptions::new().write(true).open(path)?;
                file.set_len(offset as u64)?;
                disk::sync(&file, path);
            }
            Ok(())
        }
        // Older files were finished and synced before the next one began.
        Tail::Unfinished { offset } | Tail::Damaged { offset } => {
            Err(Error::Damaged { file: path.display().to_string(), offset })
        }
    }
}

/// How a file ends.
#[derive(Debug, PartialEq)]
pub(super) enum Tail {
    Whole,
    /// The write that begins at `offset` did not finish.
    Unfinished {
        offset: usize,
    },
    /// The record that begins at `offset` was written, and has changed since.
    Damaged {
        offset: usize,
    },
}

pub(super) fn examine(bytes: &[u8], number: u64) -> Tail {
    // End of the data: after the last byte that is not zero.
    let used = bytes.iter().rposition(|b| *b != 0).map_or(0, |last| last + 1);
    if bytes.len() < FILE_HEADER_BYTES || used == 0 {
        return Tail::Unfinished { offset: 0 };
    }
    let header = bytes.get(MAGIC.len()..).and_then(two_numbers);
    if !bytes.starts_with(MAGIC) || header != Some((VERSION, ALIGNMENT)) {
        return Tail::Damaged { offset: 0 };
    }
    // The engine's signature is the lower half of the file's number.
    let records = Records { bytes, used, signature: number as u32 };
    let mut offset = FILE_HEADER_BYTES;
    while offset < bytes.len() {
        match records.whole_at(offset) {
            Some(end) => offset = end,
            None if records.unfinished_at(offset) => return Tail::Unfinished { offset },
            None => return Tail::Damaged { offset },
        }
    }
    Tail::Whole
}

struct Records<'a> {
    bytes: &'a [u8],
    used: usize,
    signature: u32,
}

/// A decoded header of a record, with values that are possible in this log.
struct Header {
    /// Offsets in the file at which the footer begins and the record ends.
    footer: usize,
    end: usize,
}

impl Records<'_> {
    /// End of the record at `offset`, if the record is whole and its checksums match.
    fn whole_at(&self, offset: usize) -> Option<usize> {
        let header = self.header_at(offset)?;
        let entries = self.bytes.get(offset + RECORD_HEADER_BYTES..header.footer)?;
        let sound =
            self.footer_is_sound(header.footer, header.end) && (entries.is_empty() || is_sound(entries, 0));
        sound.then_some(header.end)
    }

    /// Whether an unfinished write can have left what follows `offset`, as the last record of its file.
    fn unfinished_at(&self, offset: usize) -> bool {
        if self.used <= offset || self.bytes.len() - offset < RECORD_HEADER_BYTES {
            return true;
        }
        // Nothing is written after an unfinished record.
        if (offset + 1..self.used).any(|later| self.whole_at(later).is_some()) {
            return false;
        }
        let Some(header) = self.header_at(offset) else {
            return self.lacks_sector(offset, self.used.max(offset + RECORD_HEADER_BYTES));
        };
        // If a sound footer ends where the data ends, and not where the header says, only the length is
        // wrong. That is damage. The checksum may end in zeros, so several ends are tried.
        let mut ends = self.used..=self.used + CRC_BYTES;
        if ends.any(|end| end != header.end && self.footer_is_sound(header.footer, end)) {
            return false;
        }
        header.end > self.bytes.len() || self.lacks_sector(offset, header.end)
    }

    /// Whether one of the sectors of a record has only zeros in the record's part. The record reaches from
    /// `offset` to `end`.
    fn lacks_sector(&self, offset: usize, end: usize) -> bool {
        let mut from = offset;
        while from < end {
            let to = end.min((from / SECTOR_BYTES + 1) * SECTOR_BYTES);
            if self.bytes.get(from..to).is_none_or(|part| part.iter().all(|byte| *byte == 0)) {
                return true;
            }
            from = to;
        }
        false
    }

    fn header_at(&self, offset: usize) -> Option<Header> {
        let (len_and_compression, footer) = two_numbers(self.bytes.get(offset..)?)?;
        // This log never compresses.
        if len_and_compression & 0xff != 0 {
            return None;
        }
        let len = usize::try_from(len_and_compression >> 8).ok()?;
        let footer = usize::try_from(footer).ok()?;
        (RECORD_HEADER_BYTES <= footer && footer < len)
            .then_some(Header { footer: offset.checked_add(footer)?, end: offset.checked_add(len)? })
    }

    fn footer_is_sound(&self, footer: usize, end: usize) -> bool {
        self.bytes.get(footer..end).is_some_and(|part| is_sound(part, self.signature))
    }
}

/// Whether `part` ends with its own checksum.
fn is_sound(part: &[u8], signature: u32) -> bool {
    match part.split_last_chunk::<CRC_BYTES>() {
        Some((data, crc)) if !data.is_empty() => {
            crc32fast::hash(data) == u32::from_le_bytes(*crc) ^ signature
        }
        Some(_) | None => false,
    }
}

fn two_numbers(bytes: &[u8]) -> Option<(u64, u64)> {
    let (first, rest) = bytes.split_first_chunk::<8>()?;
    let second = rest.first_chunk::<8>()?;
    Some((u64::from_be_bytes(*first), u64::from_be_bytes(*second)))
}

#[cfg(test)]
mod tests;
