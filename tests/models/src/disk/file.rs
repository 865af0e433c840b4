//! A file on the simulated disk: its synced bytes, and the changes that a power cut may lose.

use std::collections::{BTreeMap, VecDeque};

use rand::RngExt;
use rand::rngs::StdRng;

use super::Fate;
use super::content::FileContent;

/// The disk writes a sector completely or not at all.
const SECTOR_BYTES: u64 = 512;
/// Probabilities that an unsynced write survives. One of them is chosen for each file and cut, because the
/// kernel writes dirty pages back file by file.
const SURVIVAL: [f64; 5] = [0.0, 0.1, 0.5, 0.9, 1.0];

#[derive(Debug, Default)]
pub struct File {
    synced: FileContent,
    /// Changes since the last sync, in order.
    unsynced: VecDeque<FileChange>,
    /// Number of synced changes.
    synced_changes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileChange {
    /// Offset and bytes of a write.
    Write(u64, Vec<u8>),
    /// The file was truncated or extended to this length.
    SetLength(u64),
}

impl File {
    /// Adds an unsynced change.
    pub fn change(&mut self, change: FileChange) {
        self.unsynced.push_back(change);
    }

    /// Returns the number of changes so far. A sync that begins now covers exactly these.
    pub fn changes(&self) -> u64 {
        self.synced_changes + self.unsynced.len() as u64
    }

    /// Records that a sync has returned which covers the first `changes` changes.
    pub fn sync(&mut self, changes: u64) {
        while self.synced_changes < changes
            && let Some(change) = self.unsynced.pop_front()
        {
            apply(&mut self.synced, &change);
            self.synced_changes += 1;
        }
    }

    /// Records that a sync has failed. Linux does not write the data again, but the length goes through the
    /// journal.
    pub fn fail_sync(&mut self, fate: &mut Fate) {
        let length = self.after_cut(&mut Fate::Kept).length();
        self.synced = match fate {
            Fate::Random(random) => self.survivors(self.unsynced.len(), random),
            Fate::Lost | Fate::Kept => self.after_cut(fate),
        };
        self.synced.set_length(length);
        self.synced_changes = self.changes();
        self.unsynced.clear();
    }

    /// Returns the content of the file after a power cut.
    pub fn after_cut(&self, fate: &mut Fate) -> FileContent {
        match fate {
            Fate::Random(random) if !self.unsynced.is_empty() => {
                self.survivors(random.random_range(0..=self.unsynced.len()), random)
            }
            Fate::Lost | Fate::Random(_) => self.synced.clone(),
            Fate::Kept => {
                let mut content = self.synced.clone();
                self.unsynced.iter().for_each(|change| apply(&mut content, change));
                content
            }
        }
    }

    /// Applies a random selection of the unsynced changes, of which the first `journaled` have reached the
    /// journal.
    ///
    /// - The length is metadata and goes through the journal of the file system in order. So the file has the
    ///   length after one of its changes. Data within the new length may be missing and then reads as zeros.
    /// - Each sector of each write survives or not, in any order. But all writes to one sector change the
    ///   same page in memory, and the kernel writes that page. So a sector with a later write also has the
    ///   earlier ones.
    /// - If a truncation did not reach the journal, the old blocks still belong to the file. Later writes
    ///   beyond that length went to other blocks, and are lost with the truncation.
    fn survivors(&self, journaled: usize, random: &mut StdRng) -> FileContent {
        let mut content = self.synced.clone();
        let newest = self.newest_survivors(random);
        let mut length = content.length();
        let mut reach = u64::MAX;
        for (number, change) in self.unsynced.iter().enumerate() {
            match change {
                FileChange::SetLength(to) if number < journaled => {
                    content.set_length(*to);
                    length = *to;
                }
                FileChange::SetLength(to) => reach = reach.min(*to),
                FileChange::Write(offset, data) => {
                    for (sector, from, part) in sectors(*offset, data) {
                        if newest.get(&sector).is_some_and(|newest| number <= *newest) && from < reach {
                            content.write(from, part);
                        }
                    }
                    if number < journaled {
                        length = length.max(offset + data.len() as u64);
                    }
                }
            }
        }
        content.set_length(length);
        content
    }

    /// Chooses for each sector the number of the last write that survives.
    fn newest_survivors(&self, random: &mut StdRng) -> BTreeMap<u64, usize> {
        let survival = SURVIVAL[random.random_range(0..SURVIVAL.len())];
        let mut newest = BTreeMap::new();
        for (number, change) in self.unsynced.iter().enumerate() {
            let FileChange::Write(offset, data) = change else { continue };
            let torn = random.random_bool(0.5);
            let whole = random.random_bool(survival);
            for (sector, ..) in sectors(*offset, data) {
                if if torn { random.random_bool(survival) } else { whole } {
                    newest.insert(sector, number);
                }
            }
        }
        newest
    }
}

fn apply(content: &mut FileContent, change: &FileChange) {
    match change {
        FileChange::Write(offset, data) => content.write(*offset, data),
        FileChange::SetLength(length) => content.set_length(*length),
    }
}

/// Splits a write into sectors. Returns the number of the sector, the offset of the part and its bytes.
fn sectors(offset: u64, data: &[u8]) -> impl Iterator<Item = (u64, u64, &[u8])> {
    let (mut at, mut rest) = (offset, data);
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let left = usize::try_from(SECTOR_BYTES - at % SECTOR_BYTES).unwrap_or(usize::MAX);
        let (part, later) = rest.split_at(rest.len().min(left));
        let found = (at / SECTOR_BYTES, at, part);
        (at, rest) = (at + part.len() as u64, later);
        Some(found)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn bytes(content: &FileContent) -> Vec<u8> {
        let mut bytes = vec![0; usize::try_from(content.length()).unwrap()];
        for (offset, part) in content.parts() {
            let offset = usize::try_from(offset).unwrap();
            bytes[offset..offset + part.len()].copy_from_slice(part);
        }
        bytes
    }

    /// Returns all results of many random cuts. The file has the synced bytes "old!" and then these unsynced
    /// changes.
    fn outcomes(changes: &[FileChange]) -> BTreeSet<Vec<u8>> {
        let mut file = File::default();
        file.change(FileChange::Write(0, b"old!".to_vec()));
        file.sync(1);
        changes.iter().for_each(|change| file.change(change.clone()));
        (0..400).map(|seed| bytes(&file.after_cut(&mut Fate::random(seed)))).collect()
    }

    fn texts(texts: &[&str]) -> BTreeSet<Vec<u8>> {
        texts.iter().map(|text| text.as_bytes().to_vec()).collect()
    }

    #[test]
    fn a_failed_sync_keeps_the_new_length_and_whole_sectors() {
        let after_failure = |seed| {
            let mut file = File::default();
            file.change(FileChange::SetLength(2));
            file.sync(1);
            file.change(FileChange::Write(0, b"new!".to_vec()));
            file.fail_sync(&mut Fate::random(seed));
            bytes(&file.after_cut(&mut Fate::Lost))
        };
        assert_eq!((0..100).map(after_failure).collect::<BTreeSet<_>>(), texts(&["\0\0\0\0", "new!"]));
    }

    #[test]
    fn a_sync_covers_only_what_had_returned_when_it_began() {
        let mut file = File::default();
        file.change(FileChange::Write(0, b"ab".to_vec()));
        let covered = file.changes();
        file.change(FileChange::Write(2, b"cd".to_vec()));
        file.sync(covered);
        assert_eq!(bytes(&file.after_cut(&mut Fate::Lost)), b"ab");
        assert_eq!(bytes(&file.after_cut(&mut Fate::Kept)), b"abcd");
        file.sync(covered);
        assert_eq!(file.changes(), 2);
    }

    #[test]
    fn writes_to_one_sector_survive_in_order() {
        let changes = [FileChange::Write(0, b"1".to_vec()), FileChange::Write(1, b"2".to_vec())];
        assert_eq!(outcomes(&changes), texts(&["old!", "1ld!", "12d!"]));
    }

    #[test]
    fn sectors_of_one_write_survive_independently() {
        let found = outcomes(&[FileChange::Write(0, vec![b'n'; 1024])]);
        let firsts = |found: &[u8]| (found[0] == b'n', found.get(512).copied());
        let found: BTreeSet<_> = found.iter().map(|found| firsts(found)).collect();
        // The new length can also survive without the data, which then reads as zeros.
        let all = [(false, None), (true, None)];
        let long = [(false, Some(0)), (true, Some(0)), (false, Some(b'n')), (true, Some(b'n'))];
        assert_eq!(found, all.into_iter().chain(long).collect());
    }

    #[test]
    fn a_file_that_was_cut_and_written_anew_is_old_empty_zeros_or_new() {
        let changes = [FileChange::SetLength(0), FileChange::Write(0, b"new".to_vec())];
        assert_eq!(outcomes(&changes), texts(&["old!", "", "\0\0\0", "new"]));
    }
}
