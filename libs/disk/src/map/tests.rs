use std::collections::BTreeMap;

use proptest::prelude::{any, prop, proptest};
use proptest::{collection, option};

use super::*;

const CACHE_BYTES: usize = 1 << 20;

fn open(directory: &Path) -> Map {
    Map::open(directory, CACHE_BYTES, Check::AtOpen, &Arc::default()).unwrap()
}

fn keys(map: &Map, start: &[u8], end: &[u8]) -> Vec<Vec<u8>> {
    map.view().unwrap().range(start, end).unwrap().map(|entry| entry.unwrap().key().to_vec()).collect()
}

fn files(directory: &Path) -> Vec<std::ffi::OsString> {
    let mut names: Vec<_> = fs::read_dir(directory).unwrap().map(|file| file.unwrap().file_name()).collect();
    names.sort_unstable();
    names
}

fn put(map: &Map, key: &str, value: &str) {
    let mut batch = Batch::default();
    batch.put(key, value.to_owned().into());
    map.write(batch).unwrap();
}

#[test]
fn a_batch_is_there_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let map = open(dir.path());
    let mut batch = Batch::default();
    batch.put("a", "1".into());
    batch.put("b", "2".into());
    batch.put("a", "3".into());
    batch.delete("b");
    map.write(batch).unwrap();
    map.sync().unwrap();
    drop(map);
    let map = open(dir.path());
    assert_eq!(map.get(b"a").unwrap().unwrap(), "3", "the last write of a key counts");
    assert_eq!(map.get(b"b").unwrap(), None);
}

#[test]
fn ranges_go_both_ways_and_keep_their_bounds() {
    let dir = tempfile::tempdir().unwrap();
    let map = open(dir.path());
    for key in ["a", "b", "c", "d"] {
        put(&map, key, "");
    }
    assert_eq!(keys(&map, b"b", b"d"), [b"b", b"c"]);
    assert!(keys(&map, b"d", b"b").is_empty());
    let last = map.view().unwrap().range_backwards(b"a", b"d").unwrap().next().unwrap().unwrap();
    assert_eq!(last.key(), b"c");
}

#[test]
fn a_view_does_not_change() {
    let dir = tempfile::tempdir().unwrap();
    let map = open(dir.path());
    put(&map, "a", "old");
    let view = map.view().unwrap();
    put(&map, "a", "new");
    assert_eq!(view.get(b"a").unwrap().unwrap(), "old");
    assert_eq!(map.get(b"a").unwrap().unwrap(), "new");
}

#[test]
fn a_copy_has_the_recent_writes_beyond_the_last_key_of_the_table() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (map, copy) = (open(from.path()), open(to.path()));
    put(&map, "a", "1");
    map.sync().unwrap();
    put(&map, "b", "2");
    map.copy_into(&copy).unwrap();
    assert_eq!(keys(&copy, b"", b"z"), [b"a", b"b"]);
}

#[test]
fn writes_and_reads_go_on_while_a_sync_waits() {
    let dir = tempfile::tempdir().unwrap();
    let map = Arc::new(open(dir.path()));
    // An open transaction holds up the sync's commit, as a slow disk does.
    let slow_disk = map.db.begin_write().unwrap();
    map.unsynced_bytes.store(1, Ordering::Relaxed);
    let syncing = std::thread::spawn({
        let map = map.clone();
        move || map.sync().unwrap()
    });
    while map.unsynced_bytes.load(Ordering::Relaxed) > 0 {
        std::thread::yield_now();
    }

    let (written, is_written) = std::sync::mpsc::channel();
    let writing = std::thread::spawn({
        let (map, value) = (map.clone(), "v".repeat(RECENT_BYTES_MAX.usual as usize));
        move || {
            ["a", "b", "c"].into_iter().for_each(|key| put(&map, key, &value));
            written.send(keys(&map, b"", b"z").len()).unwrap();
        }
    });
    assert_eq!(is_written.recv_timeout(std::time::Duration::from_secs(60)), Ok(3));
    assert!(!syncing.is_finished());

    drop(slow_disk);
    [syncing, writing].into_iter().for_each(|thread| thread.join().unwrap());
    drop(map);
    assert_eq!(keys(&open(dir.path()), b"", b"z"), [b"a", b"b", b"c"]);
}

#[test]
fn a_map_that_is_closed_keeps_its_recent_writes() {
    let dir = tempfile::tempdir().unwrap();
    put(&open(dir.path()), "a", "1");
    assert_eq!(open(dir.path()).get(b"a").unwrap().unwrap(), "1");
}

#[test]
fn a_reader_sees_whole_batches_while_they_move_into_the_table() {
    let dir = tempfile::tempdir().unwrap();
    let map = open(dir.path());
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 0..400_u32 {
                // Each seventh batch is too large for the recent writes.
                let bytes = if round % 7 == 0 { RECENT_BYTES_MAX.usual } else { RECENT_BYTES_MAX.usual / 4 };
                let mut batch = Batch::default();
                batch.put("filler", vec![0; bytes as usize].into());
                batch.put("last", round.to_be_bytes().to_vec().into());
                batch.put(round.to_be_bytes(), Bytes::new());
                map.write(batch).unwrap();
            }
        });
        while !writer.is_finished() {
            let view = map.view().unwrap();
            let newest = view.range_backwards(b"", b"a").unwrap().next().transpose().unwrap();
            assert_eq!(view.get(b"last").unwrap().as_deref(), newest.as_ref().map(Entry::key));
        }
    });
}

#[test]
fn a_second_opener_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let _map = open(dir.path());
    assert!(Map::open(dir.path(), CACHE_BYTES, Check::OnRead, &Arc::default()).is_err());
}

#[test]
fn damage_is_reported_and_not_read() {
    let dir = tempfile::tempdir().unwrap();
    let map = open(dir.path());
    put(&map, "a", "a value that is easy to find");
    put(&map, "b", "whole");
    map.sync().unwrap();
    drop(map);
    let path = dir.path().join(FILE);
    let mut bytes = std::fs::read(&path).unwrap();
    let found: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"a value that")).collect();
    assert!(!found.is_empty());
    for at in found {
        bytes[at] = b'A';
    }
    std::fs::write(&path, bytes).unwrap();
    let whole = Map::open(dir.path(), CACHE_BYTES, Check::AtOpen, &Arc::default());
    assert!(whole.is_err());
    let map = Map::open(dir.path(), CACHE_BYTES, Check::OnRead, &Arc::default()).unwrap();
    let refused = map.get(b"a").unwrap_err();
    assert_eq!(refused.to_string(), "the value of key a is damaged");
    assert!(map.view().unwrap().range(b"a", b"b").unwrap().next().unwrap().is_err());
    assert_eq!(map.get(b"b").unwrap().unwrap(), "whole");
}

#[test]
fn a_map_of_format_1_is_copied_completely_and_its_files_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let large = vec![7; 300_000];
    let old = sled::Config::new().path(dir.path()).open().unwrap();
    for n in 0..100_u32 {
        old.insert(n.to_be_bytes(), &*large).unwrap();
    }
    old.flush().unwrap();
    drop(old);
    // A process that ended during the copy leaves a draft.
    std::fs::write(dir.path().join(DRAFT), "half").unwrap();
    let map = open(dir.path());
    assert_eq!(keys(&map, b"", b"\xff").len(), 100);
    assert_eq!(map.get(&99_u32.to_be_bytes()).unwrap().unwrap(), large);
    assert_eq!(files(dir.path()), [FILE]);
}

/// The copied files would fill the disk, and the next start needs the room for another try.
#[test]
fn a_copy_of_format_1_that_fails_leaves_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let old = sled::Config::new().path(dir.path()).open().unwrap();
    old.insert("key", "value").unwrap();
    old.flush().unwrap();
    drop(old);
    // sled has no directories in this place, and the copy fails on one.
    let odd = dir.path().join("blobs/odd");
    fs::create_dir_all(&odd).unwrap();
    let before = files(dir.path());
    assert!(Map::open(dir.path(), CACHE_BYTES, Check::AtOpen, &Arc::default()).is_err());
    assert_eq!(files(dir.path()), before);
    fs::remove_dir(&odd).unwrap();
    assert_eq!(open(dir.path()).get(b"key").unwrap().unwrap(), "value");
}

#[test]
fn a_map_of_format_1_needs_room_for_its_copy() {
    let dir = tempfile::tempdir().unwrap();
    Map::check_upgrade(dir.path()).unwrap();
    // The file is larger than any disk here, but takes no space.
    File::create(dir.path().join("db")).unwrap().set_len(8 << 40).unwrap();
    let refused = Map::check_upgrade(dir.path()).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
    let text = refused.to_string();
    let needed = format!("needs {} MiB of free disk space", (24 << 20) + 64);
    assert!(text.contains(&needed) && text.contains(dir.path().to_str().unwrap()), "{text}");
}

proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(16))]

    /// Compares the map with one of the standard library. After a batch, it may be synced or opened again, so
    /// that the table and the recent writes have the same keys.
    #[test]
    fn it_holds_what_was_written(
        batches in collection::vec(
            (collection::vec((prop::array::uniform2(0..4_u8), option::of(any::<u8>())), 0..20), 0..4_u8), 0..8),
        bounds in prop::array::uniform2(prop::array::uniform2(0..5_u8)),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let (mut map, mut expected) = (open(dir.path()), BTreeMap::new());
        for (batch, afterwards) in batches {
            let mut writes = Batch::default();
            for (key, value) in batch {
                match value {
                    Some(value) => {
                        writes.put(key, vec![value].into());
                        expected.insert(key.to_vec(), vec![value]);
                    }
                    None => {
                        writes.delete(key);
                        expected.remove(&key[..]);
                    }
                }
            }
            map.write(writes).unwrap();
            let view = map.view().unwrap();
            let read = |entries: io::Result<Entries>| -> Vec<_> {
                let entries = entries.unwrap().map(|entry| entry.unwrap());
                entries.map(|entry| (entry.key().to_vec(), entry.value().to_vec())).collect()
            };
            for (start, end) in [(&b""[..], &b"\xff"[..]), (&bounds[0], &bounds[1])] {
                let within = expected.clone().into_iter().filter(|(key, _)| (start..end).contains(&&key[..]));
                let mut within: Vec<_> = within.collect();
                assert_eq!(read(view.range(start, end)), within);
                within.reverse();
                assert_eq!(read(view.range_backwards(start, end)), within);
                assert_eq!(view.get(start).unwrap().as_deref(), expected.get(start).map(Vec::as_slice));
            }
            drop(view);
            if afterwards < 2 {
                map.sync().unwrap();
            }
            if afterwards == 0 {
                drop(map);
                map = open(dir.path());
            }
        }
    }
}

#[test]
fn a_rewritten_map_has_its_entries_and_nothing_of_its_former_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let open = |cipher: &Cipher| {
        Map::open(dir.path(), CACHE_BYTES, Check::AtOpen, &Space::for_a_copy(cipher)).unwrap()
    };
    let write = |cipher: &Cipher, key: &[u8]| {
        let mut batch = Batch::default();
        batch.put(key, "a secret".into());
        open(cipher).write(batch).unwrap();
    };
    let is_readable = || fs::read(dir.path().join(FILE)).unwrap().windows(8).any(|part| part == b"a secret");
    let cipher = crate::cipher::tests::cipher(&[1]);
    write(&Cipher::default(), b"");
    assert!(is_readable());
    Map::rewrite(dir.path(), &cipher).unwrap();
    write(&cipher, b"\xff\xff");
    assert!(!is_readable());
    assert_eq!(open(&cipher).get(b"").unwrap().unwrap(), "a secret");
    assert!(open(&Cipher::default()).get(b"").is_err());
    Map::rewrite(dir.path(), &cipher.only_decrypting()).unwrap();
    let entries = open(&Cipher::default());
    let values: Vec<_> = entries
        .view()
        .unwrap()
        .range(b"", b"\xff\xff\xff")
        .unwrap()
        .map(|it| it.unwrap().value().to_vec())
        .collect();
    assert_eq!(values, [b"a secret"; 2]);
}
