use scheduler::{RegionReport, RegionView};

use super::codec::tests::region;
use super::*;

fn report(view: RegionView) -> RegionReport {
    RegionReport { meta: view.meta, leader: view.leader, ..RegionReport::default() }
}

#[test]
fn regions_outlive_their_planner_and_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let space = Arc::default();
    let start = || Regions::start(dir.path(), &space).unwrap();
    let (regions, thread) = start();
    let (mut index, loan) = regions.lend();
    let lent = regions.known();
    index.put(regions.now(), &report(region(1, 0, 5))).unwrap();
    assert_eq!(regions.change(|_| ()), None, "a planner has the index");
    loan.give_back(index);
    assert!(regions.change(|index| index.put(Time(1), &report(region(2, 5, 0)))).unwrap().is_ok());
    assert_eq!((lent.reader.len(), regions.known().id), (2, lent.id));
    drop(thread);

    let (regions, _thread) = start();
    let (index, loan) = regions.lend();
    assert_eq!(index.reader().len(), 2);
    // The planner ends without giving the index back.
    drop((index, loan));
    let (index, _loan) = regions.lend();
    assert_eq!(index.reader().len(), 2);
    assert_eq!(regions.known().reader.len(), 2);
}

#[test]
fn many_changes_are_written_in_key_order() {
    let dir = tempfile::tempdir().unwrap();
    let mut index = RegionIndex::default();
    let known = KnownRegions::of(&index);
    let mut writer =
        Writer { file: RegionFile::new(dir.path(), &disk::Cipher::default()), index_id: known.id, mark: 0 };
    let mut put = |regions: std::ops::Range<u64>| {
        for n in regions.rev() {
            index.put(Time(1), &report(region(n + 1, n, n + 1))).unwrap();
        }
    };
    let path = dir.path().join("regions");
    let inode = || std::os::unix::fs::MetadataExt::ino(&std::fs::metadata(&path).unwrap());
    put(0..10);
    writer.write(&known, usize::MAX).unwrap();
    let first = inode();
    put(10..20);
    writer.write(&known, usize::MAX).unwrap();
    assert_eq!(inode(), first, "few changes are appended");
    put(20..40_000);
    writer.write(&known, usize::MAX).unwrap();
    assert_ne!(inode(), first);
    assert_eq!(
        RegionFile::new(dir.path(), &disk::Cipher::default()).read().unwrap().load(Time(1)).reader().len(),
        40_000
    );
}

/// Otherwise, a member that is killed then would start with older epochs than it has already returned.
#[test]
fn few_changes_are_written_immediately_even_if_the_whole_file_is_due() {
    let dir = tempfile::tempdir().unwrap();
    let mut index = RegionIndex::default();
    let known = KnownRegions::of(&index);
    let mut writer =
        Writer { file: RegionFile::new(dir.path(), &disk::Cipher::default()), index_id: known.id, mark: 0 };
    index.put(Time(1), &report(region(1, 0, 1))).unwrap();
    writer.write(&known, RESTING_REGIONS).unwrap();
    assert!(!writer.file.is_open(), "there is no file to append to");
    writer.write(&known, usize::MAX).unwrap();
    for n in 1..40_000 {
        index.put(Time(1), &report(region(n + 1, n, n + 1))).unwrap();
    }
    for _ in 0..40 {
        writer.write(&known, RESTING_REGIONS).unwrap();
    }
    assert!(writer.file.wants_all(0));
    assert_eq!(
        RegionFile::new(dir.path(), &disk::Cipher::default()).read().unwrap().load(Time(1)).reader().len(),
        40_000
    );
}
