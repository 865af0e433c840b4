//! The bytes of a file, stored in pages that copies share. A page that was never written reads as zeros.

use std::collections::BTreeMap;
use std::sync::Arc;

pub const PAGE_BYTES: u64 = 4096;
const PAGE_LENGTH: usize = 4096;

type Page = [u8; PAGE_LENGTH];

/// The bytes of a file. Cloning is cheap, because clones share the pages.
#[derive(Debug, Clone, Default)]
pub struct FileContent {
    length: u64,
    pages: BTreeMap<u64, Arc<Page>>,
}

impl FileContent {
    #[must_use]
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Fills `buffer` from `offset` on, up to the end of the file. Returns the number of bytes.
    pub fn read(&self, offset: u64, buffer: &mut [u8]) -> usize {
        let count =
            buffer.len().min(usize::try_from(self.length.saturating_sub(offset)).unwrap_or(usize::MAX));
        let (mut at, mut rest) = (offset, &mut buffer[..count]);
        while !rest.is_empty() {
            let start = usize::try_from(at % PAGE_BYTES).unwrap_or(0);
            let (now, later) = rest.split_at_mut(rest.len().min(PAGE_LENGTH - start));
            match self.pages.get(&(at / PAGE_BYTES)) {
                Some(page) => now.copy_from_slice(&page[start..start + now.len()]),
                None => now.fill(0),
            }
            (at, rest) = (at + now.len() as u64, later);
        }
        count
    }

    /// Writes `data` at `offset` and extends the file if necessary.
    pub fn write(&mut self, offset: u64, data: &[u8]) {
        let (mut at, mut rest) = (offset, data);
        while !rest.is_empty() {
            let start = usize::try_from(at % PAGE_BYTES).unwrap_or(0);
            let count = rest.len().min(PAGE_LENGTH - start);
            let (now, later) = rest.split_at(count);
            let page = self.pages.entry(at / PAGE_BYTES).or_insert_with(|| Arc::new([0; PAGE_LENGTH]));
            Arc::make_mut(page)[start..start + count].copy_from_slice(now);
            (at, rest) = (at + count as u64, later);
        }
        self.length = self.length.max(offset + data.len() as u64);
    }

    /// Truncates the file or extends it with zeros.
    pub fn set_length(&mut self, length: u64) {
        if length < self.length {
            self.pages.split_off(&length.div_ceil(PAGE_BYTES));
            let kept = usize::try_from(length % PAGE_BYTES).unwrap_or(0);
            if kept > 0
                && let Some(page) = self.pages.get_mut(&(length / PAGE_BYTES))
            {
                Arc::make_mut(page)[kept..].fill(0);
            }
        }
        self.length = length;
    }

    /// Returns the offset and bytes of each page that has not only zeros. No part goes beyond the end of the
    /// file.
    pub fn parts(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.pages.iter().filter(|(_, page)| page[..] != [0; PAGE_LENGTH]).map(|(number, page)| {
            let offset = number * PAGE_BYTES;
            let count = usize::try_from(self.length - offset).unwrap_or(PAGE_LENGTH).min(PAGE_LENGTH);
            (offset, &page[..count])
        })
    }
}

impl PartialEq for FileContent {
    fn eq(&self, other: &FileContent) -> bool {
        self.length == other.length && self.parts().eq(other.parts())
    }
}

impl From<&[u8]> for FileContent {
    fn from(bytes: &[u8]) -> FileContent {
        let mut content = FileContent::default();
        content.write(0, bytes);
        content
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_across_pages_are_read_back() {
        let mut content = FileContent::default();
        content.write(PAGE_BYTES - 2, b"abcd");
        assert_eq!(content.length(), PAGE_BYTES + 2);
        let parts: Vec<(u64, usize)> = content.parts().map(|(offset, part)| (offset, part.len())).collect();
        assert_eq!(parts, [(0, PAGE_LENGTH), (PAGE_BYTES, 2)]);
    }

    #[test]
    fn a_truncated_part_reads_as_zeros_after_the_file_has_grown() {
        let mut content = FileContent::from(&b"abcdef"[..]);
        content.set_length(2);
        content.set_length(6);
        assert_eq!(content, FileContent::from(&b"ab\0\0\0\0"[..]));
        content.set_length(2 * PAGE_BYTES);
        content.write(PAGE_BYTES, b"x");
        content.set_length(PAGE_BYTES);
        content.set_length(2 * PAGE_BYTES);
        assert_eq!(content.parts().count(), 1);
    }

    #[test]
    fn zeros_equal_a_hole_and_a_copy_keeps_its_bytes() {
        let mut written = FileContent::default();
        written.write(0, &[0; 10]);
        let mut hole = FileContent::default();
        hole.set_length(10);
        assert_eq!(written, hole);
        let copy = written.clone();
        written.write(3, b"x");
        assert_eq!(copy, hole);
        assert_ne!(copy, written);
    }
}
