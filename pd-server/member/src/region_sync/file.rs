//! The file in which a member keeps its Regions over a restart. `docs/internals/regions.md` describes it.
//!
//! The file only makes a start faster, because stores report their Regions anyway. So changes are written
//! without a sync, and a damaged part is left out.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use disk::{Cipher, FrameWriter};
use scheduler::{
    Refusal, RegionCursor, RegionId, RegionIndex, RegionLoader, RegionReader, RegionRef, RegionReport, Time,
};
use tracing::warn;

use super::codec::{Encoder, decode};

const FILE: &str = "regions";
const DRAFT: &str = "regions.draft";
/// The first bytes of the file: its type, and the version of its format.
const HEAD: [u8; 8] = *b"PDREG\0\0\x01";
/// An empty block. It follows the part that was written as a whole and in key order.
const END_OF_WHOLE: [u8; 8] = [0; 8];
/// Size at which a block of records is closed, in bytes.
const BLOCK_BYTES: usize = 64 << 10;
/// Bytes of a block before its records.
const BLOCK_HEAD_BYTES: usize = 8;
/// Largest block that is read, in bytes. One record has two keys and at most 64 peers.
const BLOCK_BYTES_MAX: u32 = 64 << 20;
/// Approximate size of one record, in bytes.
const RECORD_BYTES: u64 = 40;
/// Limit for the number of Regions for which memory is allocated in advance.
const REGIONS_EXPECTED_MAX: u64 = 1 << 24;
/// The whole file is written again once more bytes are appended than this, and than one in `APPENDED_SHARE`
/// of the whole. Appended Regions are not in key order, and the next start takes three times as long to read
/// such a Region.
const APPENDED_BYTES_MIN: u64 = 1 << 20;
const APPENDED_SHARE: u64 = 8;

#[derive(Debug)]
pub struct RegionFile {
    directory: PathBuf,
    cipher: Cipher,
    /// None if nothing can be appended: before the file is read or written, and after that has failed.
    open: Option<OpenRegionFile>,
}

#[derive(Debug)]
struct OpenRegionFile {
    file: FrameWriter<File>,
    /// Size of the part that was written as a whole.
    whole_bytes: u64,
    appended_bytes: u64,
}

impl RegionFile {
    pub fn new(directory: &Path, cipher: &Cipher) -> RegionFile {
        RegionFile { directory: directory.to_path_buf(), cipher: cipher.clone(), open: None }
    }

    /// Reads the file. None if there is none. If it is not damaged, changes can be appended to it.
    pub fn read(&mut self) -> Option<FileContent> {
        self.open = None;
        let path = self.directory.join(FILE);
        let read = File::options().read(true).write(true).open(&path).and_then(|mut file| {
            let mut bytes = Vec::new();
            let damage = match self.cipher.reader(&mut file).read_to_end(&mut bytes) {
                Err(error) if !self.cipher.is_on() => return Err(error),
                read => read.err().map(|_| "an encrypted block is incomplete or damaged"),
            };
            let content = FileContent::new(bytes.into());
            Ok((file, FileContent { damage: damage.or(content.damage), ..content }))
        });
        let (mut file, content) = match read {
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => {
                warn!(file = %path.display(), %error, "the Regions cannot be read; stores will report them");
                return None;
            }
        };
        // Changes are appended after the data that was read.
        let damage = content.damage.map_or(Ok(()), |what| Err(io::Error::other(what)));
        match damage.and_then(|()| file.seek(SeekFrom::End(0))) {
            Ok(_) => {
                let whole_bytes = content.whole().last().map_or(0, |block| block.end as u64);
                let appended_bytes = content.bytes.len() as u64 - whole_bytes;
                self.open =
                    Some(OpenRegionFile { file: self.cipher.writer(file), whole_bytes, appended_bytes });
            }
            Err(error) => {
                warn!(file = %path.display(), %error, "some Regions in the file are lost; stores will report them");
            }
        }
        Some(content)
    }

    /// Whether changes can be appended.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Whether the next write should be [`RegionFile::write_all`] instead of appending so many Regions.
    pub fn wants_all(&self, regions: usize) -> bool {
        self.open.as_ref().is_none_or(|open| {
            open.appended_bytes + regions as u64 * RECORD_BYTES
                > (open.whole_bytes / APPENDED_SHARE).max(APPENDED_BYTES_MIN)
        })
    }

    /// Writes the whole file again.
    ///
    /// # Errors
    /// The disk cannot be written. The former file is still there.
    pub fn write_all(&mut self, reader: &RegionReader) -> io::Result<()> {
        self.open = None;
        let draft = self.directory.join(DRAFT);
        let written = self.write_draft(&draft, reader);
        if written.is_err() {
            let _ = fs::remove_file(&draft);
        }
        let (file, whole_bytes) = written?;
        self.open = Some(OpenRegionFile { file, whole_bytes, appended_bytes: 0 });
        Ok(())
    }

    fn write_draft(&self, draft: &Path, reader: &RegionReader) -> io::Result<(FrameWriter<File>, u64)> {
        let mut blocks =
            Blocks::new(BufWriter::with_capacity(1 << 20, self.cipher.writer(File::create(draft)?)));
        blocks.out.write_all(&HEAD)?;
        for batch in RegionCursor::new(b"", b"").batches(reader) {
            batch.regions().try_for_each(|region| blocks.push(&region))?;
        }
        let (mut out, bytes) = blocks.finish()?;
        out.write_all(&END_OF_WHOLE)?;
        let file = out.into_inner().map_err(io::IntoInnerError::into_error)?;
        // The draft must be on the disk before it replaces a good file.
        file.inner.sync_all()?;
        fs::rename(draft, self.directory.join(FILE))?;
        Ok((file, bytes))
    }

    /// Appends the Regions with these IDs, which are new or have changed. Those that are gone are left out.
    ///
    /// # Errors
    /// The disk cannot be written, or the whole file has to be written first.
    pub fn append(&mut self, reader: &RegionReader, ids: &[RegionId]) -> io::Result<()> {
        let Some(OpenRegionFile { file, whole_bytes, appended_bytes }) = self.open.take() else {
            return Err(io::Error::other("the file is not open"));
        };
        let mut blocks = Blocks::new(file);
        let mut result = Ok(());
        reader.region_refs_by_id(ids, |region| {
            if result.is_ok() {
                result = blocks.push(region);
            }
        });
        result?;
        let (file, bytes) = blocks.finish()?;
        self.open = Some(OpenRegionFile { file, whole_bytes, appended_bytes: appended_bytes + bytes });
        Ok(())
    }
}

/// Writes records in blocks. Each block has a checksum.
struct Blocks<W> {
    out: W,
    encoder: Encoder,
    bytes: u64,
}

impl<W: Write> Blocks<W> {
    fn new(out: W) -> Self {
        Blocks { out, encoder: Encoder::default(), bytes: 0 }
    }

    fn push(&mut self, region: &RegionRef<'_>) -> io::Result<()> {
        self.encoder.push(region);
        if self.encoder.records().len() >= BLOCK_BYTES { self.close() } else { Ok(()) }
    }

    fn close(&mut self) -> io::Result<()> {
        let records = self.encoder.records();
        if records.is_empty() {
            return Ok(());
        }
        let len = u32::try_from(records.len()).map_err(io::Error::other)?;
        let mut block = Vec::with_capacity(records.len() + 8);
        block.extend_from_slice(&len.to_le_bytes());
        block.extend_from_slice(&crc32fast::hash(records).to_le_bytes());
        block.extend_from_slice(records);
        self.encoder.clear();
        self.bytes += block.len() as u64;
        self.out.write_all(&block)
    }

    fn finish(mut self) -> io::Result<(W, u64)> {
        self.close()?;
        Ok((self.out, self.bytes))
    }
}

/// The content of a file, up to the first block that is damaged.
#[derive(Debug)]
pub struct FileContent {
    pub bytes: Bytes,
    /// Places of the records.
    blocks: Vec<Range<usize>>,
    /// Number of blocks that were written as a whole and in key order. The others were appended.
    whole: usize,
    damage: Option<&'static str>,
}

impl FileContent {
    fn new(bytes: Bytes) -> FileContent {
        let mut content = FileContent { bytes, blocks: Vec::new(), whole: 0, damage: None };
        let mut at = HEAD.len();
        if !content.bytes.starts_with(&HEAD) {
            content.damage = Some("its format belongs to another version");
            return content;
        }
        while let Some(head) = content.bytes.get(at..).filter(|rest| !rest.is_empty()) {
            match block(head) {
                Ok(0) => {
                    // Zeros at the end of the file are left over from a power cut.
                    if content.whole == 0 {
                        content.whole = content.blocks.len();
                    }
                    at += END_OF_WHOLE.len();
                }
                Ok(len) => {
                    let records = at + BLOCK_HEAD_BYTES;
                    at = records + len;
                    content.blocks.push(records..at);
                }
                Err(damage) => {
                    content.damage = Some(damage);
                    break;
                }
            }
        }
        content
    }

    /// The blocks that are in key order.
    pub fn whole(&self) -> &[Range<usize>] {
        &self.blocks[..self.whole]
    }

    /// The blocks that were appended, the oldest first.
    pub fn appended(&self) -> &[Range<usize>] {
        &self.blocks[self.whole..]
    }

    pub fn load(&self, now: Time) -> RegionIndex {
        let regions = (self.bytes.len() as u64 / RECORD_BYTES).min(REGIONS_EXPECTED_MAX);
        let mut loader = RegionLoader::new(now, regions as usize);
        self.read(self.whole(), |region| loader.push(region));
        let mut index = loader.finish();
        // Each record is newer than those before it. After an unsafe recovery, its epoch can be older.
        self.read(self.appended(), |region| index.replace(now, region));
        index
    }

    /// Calls `put` for each Region in these blocks.
    fn read(&self, blocks: &[Range<usize>], mut put: impl FnMut(&RegionReport) -> Result<(), Refusal>) {
        for block in blocks {
            let decoded = decode(&self.bytes[block.clone()], |region| {
                if let Err(refusal) = put(region) {
                    warn!(%refusal, "skipped a Region in the file");
                }
            });
            if let Err(error) = decoded {
                warn!(%error, "some Regions are skipped; stores will report them");
            }
        }
    }
}

/// Checks the block at the start of `bytes`. Returns the number of bytes of its records.
fn block(bytes: &[u8]) -> Result<usize, &'static str> {
    let cut = "it ends within a block";
    let ([a, b, c, d, e, f, g, h], rest) = bytes.split_first_chunk().ok_or(cut)?;
    let (len, crc) = (u32::from_le_bytes([*a, *b, *c, *d]), u32::from_le_bytes([*e, *f, *g, *h]));
    if len > BLOCK_BYTES_MAX {
        return Err("a block has no length");
    }
    let records = rest.get(..len as usize).ok_or(cut)?;
    if crc32fast::hash(records) != crc {
        return Err("a block does not match its checksum");
    }
    Ok(records.len())
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;

    use scheduler::RegionView;

    use super::super::codec::tests::region;
    use super::*;

    pub fn report(view: RegionView) -> RegionReport {
        RegionReport {
            meta: view.meta,
            leader: view.leader,
            term: view.term,
            size_bytes: view.size_bytes,
            keys: view.keys,
            ..RegionReport::default()
        }
    }

    impl RegionFile {
        fn load(&mut self, now: Time) -> Option<RegionIndex> {
            Some(self.read()?.load(now))
        }
    }

    #[test]
    fn regions_are_read_up_to_the_first_damage() {
        let dir = tempfile::tempdir().unwrap();
        let mut index = RegionIndex::default();
        for n in 0..5_000 {
            index.put(Time(1), &report(region(n + 1, n, n + 1))).unwrap();
        }
        let mut file = RegionFile::new(dir.path(), &Cipher::default());
        assert!(file.load(Time(1)).is_none() && file.wants_all(0));
        assert!(file.append(&index.reader(), &[RegionId(1)]).is_err());
        file.write_all(&index.reader()).unwrap();
        let replace_last = |index: &mut RegionIndex, file: &mut RegionFile, id: u64| {
            index.put(Time(1), &report(region(id, 4_999, 5_000))).unwrap();
            file.append(&index.reader(), &[RegionId(id)]).unwrap();
        };
        // A newer Region replaces the last one, and then another one does.
        replace_last(&mut index, &mut file, 6_000);
        replace_last(&mut index, &mut file, 6_001);
        let all = |index: &RegionIndex| index.reader().scan(b"", b"", usize::MAX);
        let mut file = RegionFile::new(dir.path(), &Cipher::default());
        let loaded = file.load(Time(1)).unwrap();
        assert_eq!(loaded.reader().len(), 5_000);
        assert_eq!(all(&loaded)[..4_999], all(&index)[..4_999]);
        assert_eq!(all(&loaded)[4_999].meta.id, RegionId(6_001));
        // Changes are appended after the existing data.
        assert!(!file.wants_all(0));
        replace_last(&mut index, &mut file, 6_002);
        let loaded = file.load(Time(1)).unwrap();
        assert_eq!(all(&loaded)[4_999].meta.id, RegionId(6_002));

        let path = dir.path().join(FILE);
        let bytes = fs::read(&path).unwrap();
        let mut lengths = BTreeSet::new();
        for len in [0, 3, 8, 12, bytes.len() / 2, bytes.len() - 1] {
            fs::write(&path, &bytes[..len]).unwrap();
            lengths.insert(file.load(Time(1)).unwrap().reader().len());
        }
        assert!(lengths.first() == Some(&0) && lengths.last() == Some(&5_000), "{lengths:?}");
        let mut damaged = bytes;
        let middle = damaged.len() / 2;
        damaged[middle] ^= 1;
        fs::write(&path, &damaged).unwrap();
        let left = file.load(Time(1)).unwrap().reader().len();
        assert!(left > 0 && left < 5_000, "{left}");
        assert!(file.wants_all(0), "what follows damage is never read");
    }

    #[test]
    fn an_appended_region_replaces_a_newer_one_after_an_unsafe_recovery() {
        let dir = tempfile::tempdir().unwrap();
        let mut index = RegionIndex::default();
        let lost = report(region(9, 0, 0));
        index.put(Time(1), &lost).unwrap();
        let mut file = RegionFile::new(dir.path(), &Cipher::default());
        file.write_all(&index.reader()).unwrap();
        let mut recovered = lost;
        recovered.meta.epoch.version -= 1;
        index.replace(Time(1), &recovered).unwrap();
        file.append(&index.reader(), &[RegionId(9)]).unwrap();
        let loaded = RegionFile::new(dir.path(), &Cipher::default()).load(Time(1)).unwrap();
        assert_eq!(loaded.reader().get(b"a").unwrap().meta, recovered.meta);
    }
}
