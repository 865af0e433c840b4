//! The file that `etcdserverpb.Maintenance/Snapshot` sends, and from which a new PD group starts.
//!
//! | part | content |
//! |---|---|
//! | head | `PDSTATE` and a line feed, the version (4 bytes), cluster ID and revision (8 bytes each) |
//! | each record | length of the key and of the value (4 bytes each), key, value |
//! | end | a length of 0, the number of records (8 bytes), zeros up to a multiple of 512 bytes |
//! | checksum | SHA-256 of all bytes before it |
//!
//! Numbers are big-endian. The last two parts are as in a snapshot of etcd, so that `etcdctl snapshot save`
//! accepts it.

use std::io::{self, Read};

use sha2::{Digest, Sha256};

/// Name of the file in the empty data directory of a member that starts a group from it.
pub const RESTORED_FILE: &str = "restore.snapshot";

const MAGIC: &[u8; 8] = b"PDSTATE\n";
const VERSION: u32 = 1;
/// In this version, the first record holds what is needed to decrypt the values of the others.
const ENCRYPTED_VERSION: u32 = 2;
/// Most bytes of a key or a value. No transaction of PD is longer.
const PART_BYTES_MAX: u32 = 16 << 20;
const SECTOR: usize = 512;

/// The head of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotHead {
    pub cluster_id: u64,
    /// Revision of the state that was written.
    pub revision: u64,
}

/// Writes a snapshot piece by piece.
pub struct SnapshotEncoder {
    hash: Sha256,
    bytes: usize,
    records: u64,
    piece: Vec<u8>,
}

impl SnapshotEncoder {
    #[must_use]
    pub fn new(head: SnapshotHead) -> Self {
        Self::of_version(head, VERSION)
    }

    /// For a caller that adds its keys as the first record, and encrypts the values of the others.
    #[must_use]
    pub fn encrypted(head: SnapshotHead) -> Self {
        Self::of_version(head, ENCRYPTED_VERSION)
    }

    fn of_version(head: SnapshotHead, version: u32) -> Self {
        let mut encoder = Self { hash: Sha256::new(), bytes: 0, records: 0, piece: Vec::new() };
        encoder.put(MAGIC);
        encoder.put(&version.to_be_bytes());
        encoder.put(&head.cluster_id.to_be_bytes());
        encoder.put(&head.revision.to_be_bytes());
        encoder
    }

    /// Adds a record.
    ///
    /// # Errors
    /// If the key is empty, or one of them is longer than any transaction.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let length = |part: &[u8]| u32::try_from(part.len()).ok().filter(|length| *length <= PART_BYTES_MAX);
        let (Some(key_bytes), Some(value_bytes)) = (length(key).filter(|length| *length > 0), length(value))
        else {
            return Err(invalid(format!("a record of {} and {} bytes", key.len(), value.len())));
        };
        self.put(&key_bytes.to_be_bytes());
        self.put(&value_bytes.to_be_bytes());
        self.put(key);
        self.put(value);
        self.records += 1;
        Ok(())
    }

    /// Takes the bytes that were written since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.piece)
    }

    /// Ends the snapshot and returns its last bytes.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        let records = self.records;
        self.put(&0u32.to_be_bytes());
        self.put(&records.to_be_bytes());
        let padding = self.bytes.next_multiple_of(SECTOR) - self.bytes;
        self.put(&vec![0; padding]);
        let checksum = self.hash.finalize();
        self.piece.extend_from_slice(&checksum);
        self.piece
    }

    fn put(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.bytes += bytes.len();
        self.piece.extend_from_slice(bytes);
    }
}

/// Reads a snapshot record by record. Nothing is certain before [`SnapshotReader::next_record`] has returned
/// `None`, because the checksum comes last. So read a file once to check it, and once more to use it.
pub struct SnapshotReader<R> {
    input: R,
    hash: Sha256,
    bytes: usize,
    records: u64,
    head: SnapshotHead,
    is_encrypted: bool,
    has_ended: bool,
}

impl<R: Read> SnapshotReader<R> {
    /// Reads the head.
    pub fn open(input: R) -> io::Result<Self> {
        let head = SnapshotHead { cluster_id: 0, revision: 0 };
        let mut reader = Self {
            input,
            hash: Sha256::new(),
            bytes: 0,
            records: 0,
            head,
            is_encrypted: false,
            has_ended: false,
        };
        if reader.array::<8>()? != *MAGIC {
            return Err(invalid("it is not a PD snapshot".to_owned()));
        }
        let version = u32::from_be_bytes(reader.array()?);
        reader.is_encrypted = version == ENCRYPTED_VERSION;
        if version != VERSION && !reader.is_encrypted {
            return Err(invalid(format!(
                "its version is {version}, this program knows {VERSION} and {ENCRYPTED_VERSION}"
            )));
        }
        reader.head.cluster_id = u64::from_be_bytes(reader.array()?);
        reader.head.revision = u64::from_be_bytes(reader.array()?);
        Ok(reader)
    }

    pub fn head(&self) -> SnapshotHead {
        self.head
    }

    pub fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// Number of records so far.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Reads the next key and value. `None` at the end, after the checksum was compared.
    pub fn next_record(&mut self) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        if self.has_ended {
            return Ok(None);
        }
        let key_bytes = u32::from_be_bytes(self.array()?);
        if key_bytes == 0 {
            return self.end().map(|()| None);
        }
        let value_bytes = u32::from_be_bytes(self.array()?);
        if key_bytes.max(value_bytes) > PART_BYTES_MAX {
            return Err(damaged());
        }
        let record = (self.vec(key_bytes)?, self.vec(value_bytes)?);
        self.records += 1;
        Ok(Some(record))
    }

    fn end(&mut self) -> io::Result<()> {
        let records = u64::from_be_bytes(self.array()?);
        let padding = self.bytes.next_multiple_of(SECTOR) - self.bytes;
        self.vec(u32::try_from(padding).unwrap_or_default())?;
        let mut checksum = [0; 32];
        self.input.read_exact(&mut checksum).map_err(cut)?;
        let is_whole = self.hash.clone().finalize().as_slice() == checksum && records == self.records;
        if !is_whole || self.input.read(&mut [0])? != 0 {
            return Err(damaged());
        }
        self.has_ended = true;
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes).map_err(cut)?;
        self.hash.update(bytes);
        self.bytes += N;
        Ok(bytes)
    }

    fn vec(&mut self, length: u32) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        // Grows with what arrives, because the length may be damaged.
        (&mut self.input).take(u64::from(length)).read_to_end(&mut bytes)?;
        if bytes.len() < length as usize {
            return Err(cut(io::ErrorKind::UnexpectedEof.into()));
        }
        self.hash.update(&bytes);
        self.bytes += bytes.len();
        Ok(bytes)
    }
}

/// Reads a whole snapshot and compares its checksum. Returns the head and the number of records.
pub fn check_snapshot(input: impl Read) -> io::Result<(SnapshotHead, u64)> {
    let mut reader = SnapshotReader::open(input)?;
    while reader.next_record()?.is_some() {}
    Ok((reader.head(), reader.records()))
}

fn cut(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof { invalid("it is incomplete".to_owned()) } else { error }
}

fn damaged() -> io::Error {
    invalid("it is damaged".to_owned())
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: SnapshotHead = SnapshotHead { cluster_id: 7, revision: 99 };

    fn file() -> Vec<u8> {
        let mut encoder = SnapshotEncoder::new(HEAD);
        encoder.add(b"a", b"").unwrap();
        let mut file = encoder.take();
        encoder.add(b"b", &[7; 600]).unwrap();
        file.extend(encoder.finish());
        file
    }

    #[test]
    fn a_snapshot_is_read_as_it_was_written() {
        let file = file();
        assert_eq!(file.len() % SECTOR, 32, "etcdctl expects this length");
        let mut reader = SnapshotReader::open(file.as_slice()).unwrap();
        assert_eq!(reader.head(), HEAD);
        assert_eq!(reader.next_record().unwrap(), Some((b"a".to_vec(), vec![])));
        assert_eq!(reader.next_record().unwrap(), Some((b"b".to_vec(), vec![7; 600])));
        assert_eq!((reader.next_record().unwrap(), reader.next_record().unwrap()), (None, None));
        assert_eq!(check_snapshot(file.as_slice()).unwrap(), (HEAD, 2));
    }

    #[test]
    fn a_cut_file_is_refused_at_every_length() {
        let file = file();
        for length in 0..file.len() {
            let error = check_snapshot(&file[..length]).unwrap_err().to_string();
            assert_eq!(error, "it is incomplete", "{length} bytes");
        }
        let longer = [file.as_slice(), &[0]].concat();
        assert_eq!(check_snapshot(longer.as_slice()).unwrap_err().to_string(), "it is damaged");
    }

    #[test]
    fn every_changed_byte_is_found() {
        let file = file();
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(check_snapshot(changed.as_slice()).is_err(), "byte {at}");
        }
        let mut newer = file;
        newer[11] = 3;
        let error = check_snapshot(newer.as_slice()).unwrap_err().to_string();
        assert_eq!(error, "its version is 3, this program knows 1 and 2");
    }

    #[test]
    fn a_record_has_a_key() {
        assert!(SnapshotEncoder::new(HEAD).add(b"", b"x").is_err());
    }
}
