//! Serves lookups from the file while this member is still loading it, which takes seconds for a million
//! Regions. Otherwise clients would have to wait after all members have restarted together.

use std::ops::Range;

use bytes::Bytes;
use scheduler::{RegionIndex, RegionReader, RegionReport, RegionView, Time};

use super::codec::{decode, first_start_key};
use super::file::FileContent;

/// The Regions of a file that are not in the index yet. A lookup decodes the block that contains the key, and
/// keeps nothing.
#[derive(Debug)]
pub struct UnreadRegions {
    bytes: Bytes,
    /// The start key of the first Region of each block, and the place of its records. In key order.
    blocks: Vec<(Bytes, Range<usize>)>,
    /// Newer than those in the blocks.
    appended: RegionReader,
}

impl UnreadRegions {
    /// None if the file has no part in key order.
    pub(super) fn of(content: &FileContent, now: Time) -> Option<UnreadRegions> {
        let block = |records: &Range<usize>| {
            Some((first_start_key(&content.bytes[records.clone()]).ok()?, records.clone()))
        };
        let blocks: Vec<(Bytes, Range<usize>)> = content.whole().iter().map(block).collect::<Option<_>>()?;
        if blocks.is_empty() || !blocks.is_sorted_by(|one, next| one.0 < next.0) {
            return None;
        }
        let mut appended = RegionIndex::default();
        for records in content.appended() {
            let _ = decode(&content.bytes[records.clone()], |region| {
                // A damaged Region is left out, as in the index.
                let _ = appended.replace(now, region);
            });
        }
        Some(UnreadRegions { bytes: content.bytes.clone(), blocks, appended: appended.reader() })
    }

    /// The Region that contains `key`. None if the file does not have it.
    pub fn get(&self, key: &[u8]) -> Option<RegionView> {
        self.appended.get(key).or_else(|| {
            let at = self.blocks.partition_point(|(start_key, _)| **start_key <= *key).checked_sub(1)?;
            let mut found = None;
            let _ = decode(&self.bytes[self.blocks[at].1.clone()], |region| {
                let meta = &region.meta;
                if *meta.start_key <= *key && (meta.end_key.is_empty() || *key < *meta.end_key) {
                    found = Some(view(region));
                }
            });
            found
        })
    }
}

fn view(region: &RegionReport) -> RegionView {
    RegionView {
        meta: region.meta.clone(),
        leader: region.leader,
        term: region.term,
        size_bytes: region.size_bytes,
        keys: region.keys,
        ..RegionView::default()
    }
}

#[cfg(test)]
mod tests {
    use scheduler::RegionId;

    use super::*;
    use crate::region_sync::codec::tests::region;
    use crate::region_sync::file::RegionFile;
    use crate::region_sync::file::tests::report;

    #[test]
    fn the_unread_file_responds_like_the_index() {
        let dir = tempfile::tempdir().unwrap();
        let mut index = RegionIndex::default();
        for n in 0..20_000 {
            // The last Region reaches the end of the key space.
            index.put(Time(1), &report(region(n + 1, n, (n + 1) % 20_000))).unwrap();
        }
        let mut file = RegionFile::new(dir.path(), &disk::Cipher::default());
        file.write_all(&index.reader()).unwrap();
        // One Region has changed, and one covers several blocks after merges.
        let newer = [region(30_000, 77, 78), region(30_001, 500, 9_000)];
        newer.into_iter().for_each(|view| index.put(Time(1), &report(view)).unwrap());
        file.append(&index.reader(), &[RegionId(30_000), RegionId(30_001)]).unwrap();
        // Of two appended records of a Region, the last one counts.
        let mut newest = region(30_001, 500, 9_000);
        newest.meta.epoch.version += 1;
        index.put(Time(1), &report(newest)).unwrap();
        file.append(&index.reader(), &[RegionId(30_001)]).unwrap();

        let content = RegionFile::new(dir.path(), &disk::Cipher::default()).read().unwrap();
        let unread = UnreadRegions::of(&content, Time(1)).unwrap();
        assert!(unread.blocks.len() > 5, "{} blocks", unread.blocks.len());
        let whole = index.reader();
        let route = |view: RegionView| (view.meta, view.leader);
        for n in (0..20_000).step_by(97) {
            let key = if n == 0 { String::new() } else { format!("table/7/{n:08}x") };
            let found = unread.get(key.as_bytes()).map(route);
            assert!(found.is_some() && found == whole.get(key.as_bytes()).map(route), "{key}");
        }
    }
}
