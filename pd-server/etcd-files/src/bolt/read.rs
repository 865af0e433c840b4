//! Reads a bbolt file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::{BRANCH, BUCKET, ENTRY_BYTES, HEADER_BYTES, LEAF, MAGIC, VERSION, checksum};
use crate::damaged;

const META_BYTES: usize = 64;
/// Most levels of a tree. bbolt's trees have only a few.
const DEPTH_MAX: usize = 32;
/// Most bytes of a page with its overflow pages. A value in etcd has at most about 100 MiB.
const PAGE_BYTES_MAX: usize = 512 << 20;

pub(crate) struct Database {
    file: File,
    page_bytes: usize,
    root: u64,
}

/// Receives each key and value.
type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> io::Result<()> + 'a;
/// Receives each key and value, and whether the value is a bucket.
type VisitEntry<'a> = dyn FnMut(&[u8], &[u8], bool) -> io::Result<()> + 'a;

impl Database {
    /// Finds the newest state in the file. Fails if the file cannot be read or is not a bbolt database.
    pub(crate) fn open(file: File) -> io::Result<Self> {
        // Two meta pages are written in turn, and say where the tree starts. The second one follows the
        // first, whose size may be any power of 2.
        let places = std::iter::once(0).chain((9..=16).map(|power| 1_u64 << power));
        let metas = places.filter_map(|at| meta(&file, at));
        let newest = metas.max_by_key(|(transaction, ..)| *transaction);
        let (_, page_bytes, root) = newest.ok_or_else(|| damaged("no valid meta page"))?;
        Ok(Self { file, page_bytes, root })
    }

    /// Visits all keys of a bucket in order. A missing bucket has none.
    pub(crate) fn each(&self, bucket: &[u8], visit: &mut Visit<'_>) -> io::Result<()> {
        let mut plain = |key: &[u8], value: &[u8], _: bool| visit(key, value);
        self.walk(self.root, DEPTH_MAX, &mut |name, value, is_bucket| {
            if !is_bucket || name != bucket {
                return Ok(());
            }
            match number(value, 0)? {
                // A small bucket is stored inside its parent, as a page after the bucket's header.
                0 => entries(value.get(HEADER_BYTES..).unwrap_or_default(), &mut plain),
                root => self.walk(root, DEPTH_MAX, &mut plain),
            }
        })
    }

    fn walk(&self, page: u64, depth: usize, visit: &mut VisitEntry<'_>) -> io::Result<()> {
        let page = self.page(page)?;
        if short(&page, 8)? != BRANCH {
            return entries(&page, visit);
        }
        let depth = depth.checked_sub(1).ok_or_else(|| damaged("its tree is too deep"))?;
        for entry in 0..usize::from(short(&page, 10)?) {
            self.walk(number(&page, HEADER_BYTES + entry * ENTRY_BYTES + 8)?, depth, visit)?;
        }
        Ok(())
    }

    /// Reads a page with its overflow pages.
    fn page(&self, page: u64) -> io::Result<Vec<u8>> {
        let at = page.checked_mul(self.page_bytes as u64).ok_or_else(|| damaged("a page beyond its end"))?;
        let mut header = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut header, at)?;
        let more = usize::try_from(word(&header, 12)?).unwrap_or(usize::MAX);
        let bytes = more.saturating_add(1).saturating_mul(self.page_bytes);
        if bytes > PAGE_BYTES_MAX {
            return Err(damaged("a page that is too large"));
        }
        let mut whole = vec![0; bytes];
        self.file.read_exact_at(&mut whole, at)?;
        Ok(whole)
    }
}

/// Returns the transaction, the page size in bytes and the root, if there is a valid meta page at `at`.
fn meta(file: &File, at: u64) -> Option<(u64, usize, u64)> {
    let mut page = [0; HEADER_BYTES + META_BYTES];
    file.read_exact_at(&mut page, at).ok()?;
    let meta = &page[HEADER_BYTES..];
    let sum = checksum(&meta[..META_BYTES - 8]);
    let is_whole = word(meta, 0).ok()? == MAGIC && word(meta, 4).ok()? == VERSION;
    let page_bytes = usize::try_from(word(meta, 8).ok()?).ok().filter(|bytes| *bytes >= 512)?;
    (is_whole && number(meta, META_BYTES - 8).ok()? == sum).then_some(())?;
    Some((number(meta, 48).ok()?, page_bytes, number(meta, 16).ok()?))
}

fn entries(page: &[u8], visit: &mut VisitEntry<'_>) -> io::Result<()> {
    if short(page, 8)? != LEAF {
        return Err(damaged("a page of an unexpected kind"));
    }
    for entry in 0..usize::from(short(page, 10)?) {
        let at = HEADER_BYTES + entry * ENTRY_BYTES;
        let size = |offset| word(page, at + offset).map(|size| size as usize);
        let (key, key_bytes, value_bytes) = (at + size(4)?, size(8)?, size(12)?);
        let value = key + key_bytes;
        let part =
            |from: usize, to: usize| page.get(from..to).ok_or_else(|| damaged("a value beyond its page"));
        let (key, value) = (part(key, value)?, part(value, value + value_bytes)?);
        visit(key, value, word(page, at)? & BUCKET != 0)?;
    }
    Ok(())
}

fn bytes<const N: usize>(from: &[u8], at: usize) -> io::Result<[u8; N]> {
    let found = from.get(at..).and_then(|rest| rest.first_chunk());
    found.copied().ok_or_else(|| damaged("a page that ends too early"))
}

fn short(from: &[u8], at: usize) -> io::Result<u16> {
    bytes(from, at).map(u16::from_le_bytes)
}

fn word(from: &[u8], at: usize) -> io::Result<u32> {
    bytes(from, at).map(u32::from_le_bytes)
}

fn number(from: &[u8], at: usize) -> io::Result<u64> {
    bytes(from, at).map(u64::from_le_bytes)
}
