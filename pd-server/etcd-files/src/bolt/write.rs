//! Encodes a new bbolt file.

use std::collections::BTreeMap;

use super::{BRANCH, BUCKET, ENTRY_BYTES, HEADER_BYTES, LEAF, MAGIC, VERSION, checksum};

const PAGE_BYTES: usize = 4_096;
const META: u16 = 0x04;
const FREE_LIST: u16 = 0x10;
/// The page after the two meta pages.
const FREE_LIST_PAGE: u64 = 2;
/// Most children of a branch.
const CHILDREN_MAX: usize = 64;

pub(crate) type Bucket = BTreeMap<Vec<u8>, Vec<u8>>;

/// The first key below a page, and the number of that page.
type Child<'a> = (&'a [u8], u64);

pub(crate) fn encode(buckets: &BTreeMap<&[u8], Bucket>) -> Vec<u8> {
    let mut file = Pages(vec![0; 2 * PAGE_BYTES]);
    file.add(FREE_LIST, 0, &[]);
    // The value of a bucket is its root page and a counter.
    let roots = buckets.iter().map(|(name, bucket)| (name.to_vec(), numbers(&[file.tree(bucket, 0), 0])));
    let roots = roots.collect();
    let root = file.tree(&roots, BUCKET);
    let end = file.next();
    for page in 0..2 {
        let words = [MAGIC, VERSION, PAGE_BYTES as u32, 0].map(u32::to_le_bytes).concat();
        // The last number is the transaction.
        let meta = [words, numbers(&[root, 0, FREE_LIST_PAGE, end, page])].concat();
        let meta = [header(page, META, 0, 0), meta.clone(), numbers(&[checksum(&meta)])].concat();
        file.0[page as usize * PAGE_BYTES..][..meta.len()].copy_from_slice(&meta);
    }
    file.0
}

struct Pages(Vec<u8>);

impl Pages {
    fn next(&self) -> u64 {
        (self.0.len() / PAGE_BYTES) as u64
    }

    /// Appends a page with as many overflow pages as it needs, and returns its number.
    fn add(&mut self, kind: u16, entries: usize, body: &[u8]) -> u64 {
        let (page, overflow) = (self.next(), (HEADER_BYTES + body.len()).div_ceil(PAGE_BYTES) - 1);
        self.0.extend(header(page, kind, entries, overflow));
        self.0.extend(body);
        self.0.resize(self.0.len().next_multiple_of(PAGE_BYTES), 0);
        page
    }

    /// Appends the pages of a tree, and returns its root.
    fn tree(&mut self, bucket: &Bucket, flags: u32) -> u64 {
        let (mut level, mut leaf, mut bytes) = (Vec::new(), Vec::new(), HEADER_BYTES);
        for (key, value) in bucket {
            let size = ENTRY_BYTES + key.len() + value.len();
            if bytes + size > PAGE_BYTES && !leaf.is_empty() {
                level.push(self.leaf(&std::mem::take(&mut leaf), flags));
                bytes = HEADER_BYTES;
            }
            leaf.push((key.as_slice(), value.as_slice()));
            bytes += size;
        }
        level.push(self.leaf(&leaf, flags));
        while level.len() > 1 {
            // The children are divided evenly, because bbolt fails at a branch with only one.
            let (branches, all) = (level.len().div_ceil(CHILDREN_MAX), level.len());
            let children = |branch: usize| &level[branch * all / branches..(branch + 1) * all / branches];
            level = (0..branches).map(|branch| self.branch(children(branch))).collect();
        }
        level[0].1
    }

    fn leaf<'a>(&mut self, entries: &[(&'a [u8], &[u8])], flags: u32) -> Child<'a> {
        let (mut heads, mut content) = (Vec::new(), Vec::new());
        for (index, (key, value)) in entries.iter().enumerate() {
            let distance = (entries.len() - index) * ENTRY_BYTES + content.len();
            heads.extend(
                [flags, distance as u32, key.len() as u32, value.len() as u32].map(u32::to_le_bytes).concat(),
            );
            content.extend([*key, *value].concat());
        }
        let first = entries.first().map_or(&[][..], |(key, _)| key);
        (first, self.add(LEAF, entries.len(), &[heads, content].concat()))
    }

    fn branch<'a>(&mut self, children: &[Child<'a>]) -> Child<'a> {
        let (mut heads, mut content) = (Vec::new(), Vec::new());
        for (index, (key, page)) in children.iter().enumerate() {
            let distance = (children.len() - index) * ENTRY_BYTES + content.len();
            heads.extend([distance as u32, key.len() as u32].map(u32::to_le_bytes).concat());
            heads.extend(page.to_le_bytes());
            content.extend_from_slice(key);
        }
        (children[0].0, self.add(BRANCH, children.len(), &[heads, content].concat()))
    }
}

fn header(page: u64, kind: u16, entries: usize, overflow: usize) -> Vec<u8> {
    let (entries, overflow) = ((entries as u16).to_le_bytes(), (overflow as u32).to_le_bytes());
    [&page.to_le_bytes()[..], &kind.to_le_bytes(), &entries, &overflow].concat()
}

fn numbers(numbers: &[u64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}
