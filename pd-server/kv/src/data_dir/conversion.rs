//! Encrypts or decrypts a data directory at the start, if its settings have changed. Every file is copied,
//! because a database keeps old bytes in its free space. A new master key also gets a new secret, so that the
//! old key opens nothing any more.
//!
//! The record says that a conversion is under way, and has all secrets until it is complete. So the next
//! start repeats an interrupted one, with whatever settings it has.

use std::path::{Path, PathBuf};
use std::{fs, io};

use disk::{Cipher, Map, Secret};
use tracing::info;

use super::{AUDIT_LOGS, DataDirError, HOT_HISTORY, MemberRecord, RAFT, REGIONS, STATE, write};
use crate::encryption::{Encryption, KeyError};

/// Returns the cipher of the directory, once all its files are as the settings ask.
pub(super) fn convert(
    path: &Path,
    record: &mut MemberRecord,
    settings: &Encryption,
) -> Result<Cipher, DataDirError> {
    let of_keys = |error: KeyError| DataDirError::Key { path: path.to_path_buf(), error };
    let failed = |error: io::Error| DataDirError::Conversion { path: path.to_path_buf(), error };

    let unlocked =
        record.encryption.as_ref().map(|stored| settings.unlock(stored)).transpose().map_err(of_keys)?;
    let (mut secrets, has_key) =
        unlocked.map_or((Vec::new(), false), |it| (it.secrets, it.has_configured_key));
    let is_on = settings.is_on();
    if is_on && !has_key {
        secrets.push(
            Secret::random(secrets.last().map_or(1, |last| last.number.wrapping_add(1))).map_err(failed)?,
        );
        record.encryption = Some(settings.lock(&secrets).map_err(of_keys)?);
    }
    let cipher = |secrets: &[Secret]| Cipher::new(secrets.to_vec(), settings.rotation_period).map_err(failed);
    let converts = record.converting || if is_on { !has_key } else { !secrets.is_empty() };
    if converts {
        if !record.converting {
            check_room(path).map_err(failed)?;
        }
        info!(
            encrypted = is_on,
            "converting the data directory, because the settings of encryption have changed"
        );
        record.converting = true;
        write(path, record).map_err(failed)?;
        let all = cipher(&secrets)?;
        rewrite(path, &if is_on { all } else { all.only_decrypting() }).map_err(failed)?;
        secrets = secrets.pop().into_iter().filter(|_| is_on).collect();
    }
    if converts || record.encryption.as_ref().is_some_and(|stored| !settings.is_recorded_in(stored)) {
        record.encryption = is_on.then(|| settings.lock(&secrets)).transpose().map_err(of_keys)?;
        record.converting = false;
        write(path, record).map_err(failed)?;
    }
    cipher(&secrets)
}

/// Once a conversion has begun, even the way back needs a copy, so it must not begin without room for one.
fn check_room(path: &Path) -> io::Result<()> {
    let disk = rustix::fs::statvfs(path)?;
    let parts = entries(path)?.into_iter().filter(|part| !part.ends_with("reserve"));
    let largest = parts.map(|part| bytes(&part)).collect::<io::Result<Vec<_>>>()?.into_iter().max();
    // Encrypted data is longer, and redb grows its file in large steps.
    let [needed, free] = [2 * largest.unwrap_or(0), disk.f_bavail.saturating_mul(disk.f_frsize)];
    if free >= needed {
        return Ok(());
    }
    let text = format!(
        "{} MiB are free, but {} MiB are needed, so nothing was changed",
        free >> 20,
        needed.div_ceil(1 << 20)
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

/// A directory that cannot be listed, such as `lost+found`, has nothing to convert.
fn bytes(path: &Path) -> io::Result<u64> {
    let found = fs::symlink_metadata(path)?;
    if found.is_dir() {
        entries(path).unwrap_or_default().iter().map(|entry| bytes(entry)).sum()
    } else {
        Ok(found.len())
    }
}

fn rewrite(path: &Path, cipher: &Cipher) -> io::Result<()> {
    for generation in entries(&path.join(STATE))?.iter().filter(|entry| entry.is_dir()) {
        Map::rewrite(generation, cipher)?;
    }
    raft_core::rewrite(&path.join(RAFT), cipher).map_err(io::Error::other)?;
    let name = |file: &PathBuf| file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (drafts, files): (Vec<_>, Vec<_>) =
        entries(path)?.into_iter().partition(|file| file.extension() == Some("draft".as_ref()));
    drafts
        .iter()
        .filter(|draft| has_frames(name(draft).trim_end_matches(".draft")))
        .try_for_each(fs::remove_file)?;
    files.iter().filter(|file| has_frames(&name(file))).try_for_each(|file| cipher.rewrite_file(file))?;
    disk::sync_directory(path)
}

/// True for the files that are encrypted as a whole. A rotated log has a time before its extension.
fn has_frames(name: &str) -> bool {
    let is_part_of = |log: &str| {
        let rest = name.strip_prefix(log.trim_end_matches(".log")).and_then(|rest| rest.strip_suffix(".log"));
        rest.is_some_and(|time| time.is_empty() || time.starts_with('-'))
    };
    name == REGIONS || AUDIT_LOGS.into_iter().chain([HOT_HISTORY]).any(is_part_of)
}

fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    if !dir.exists() {
        return Ok(Vec::new());
    }
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{DataDir, RECORD};
    use super::*;

    const ROTATED: &str = "audit-2026-05-04T02-30-00.000.log";

    struct Scene(tempfile::TempDir);

    impl Scene {
        /// A plain directory with a rotated log, and two master keys.
        fn new() -> Scene {
            let scene = Scene(tempfile::tempdir().unwrap());
            scene.open(None, None).unwrap();
            for (name, text) in [("old", "01".repeat(32)), ("new", "02".repeat(32))] {
                fs::write(scene.0.path().join(name), text).unwrap();
            }
            fs::write(scene.file(ROTATED), "line").unwrap();
            scene
        }

        fn file(&self, name: &str) -> PathBuf {
            self.0.path().join("data").join(name)
        }

        /// Returns what the log holds.
        fn open(&self, is_wanted: Option<bool>, key: Option<&str>) -> Result<Vec<u8>, String> {
            let settings = Encryption {
                is_wanted,
                master_key: key.map(|key| self.0.path().join(key)),
                ..Encryption::default()
            };
            let opened =
                DataDir::open_with(&self.file(""), "pd", &settings).map_err(|error| error.to_string())?;
            let stored = fs::read(self.file(ROTATED)).unwrap_or_default();
            assert!(stored.is_empty() || (stored != b"line") == settings.is_on());
            Ok(opened.space().cipher().intact(stored))
        }

        fn record(&self) -> Vec<u8> {
            fs::read(self.file(RECORD)).unwrap()
        }
    }

    #[test]
    fn after_a_change_of_the_master_key_the_old_one_opens_nothing_and_turning_it_off_restores_the_format() {
        let scene = Scene::new();
        let plain = scene.record();
        assert_eq!(scene.open(Some(true), None).unwrap(), b"line");
        assert_eq!(scene.open(Some(true), Some("old")).unwrap(), b"line");
        let with_old = scene.record();
        assert_eq!(scene.open(Some(true), Some("new")).unwrap(), b"line");
        let with_new = scene.record();
        fs::write(scene.file(RECORD), with_old).unwrap();
        assert_eq!(scene.open(Some(true), Some("old")).unwrap(), b"");
        fs::write(scene.file(RECORD), with_new).unwrap();

        fs::rename(scene.0.path().join("new"), scene.0.path().join("moved")).unwrap();
        assert_eq!(scene.open(Some(true), Some("moved")).unwrap(), b"line");
        assert_eq!(scene.open(Some(false), None).unwrap(), b"line");
        assert_eq!(scene.record(), plain);
    }

    #[test]
    fn a_missing_or_wrong_key_and_a_lost_section_change_nothing() {
        let scene = Scene::new();
        scene.open(Some(true), Some("old")).unwrap();
        let files = || (scene.record(), fs::read(scene.file(ROTATED)).unwrap());
        let before = files();
        assert!(scene.open(None, None).unwrap_err().contains("Add the section"));
        assert!(scene.open(Some(true), None).unwrap_err().contains("the configuration names none"));
        assert!(scene.open(Some(true), Some("typo")).unwrap_err().contains("cannot read the master key"));
        fs::write(scene.0.path().join("old"), "03".repeat(32)).unwrap();
        assert!(scene.open(Some(true), Some("old")).unwrap_err().contains("old, which is now different"));
        fs::remove_file(scene.0.path().join("old")).unwrap();
        for is_wanted in [true, false] {
            assert!(
                scene
                    .open(Some(is_wanted), Some("new"))
                    .unwrap_err()
                    .contains("old, which is now unreadable")
            );
        }
        assert_eq!(files(), before);
    }

    #[test]
    fn a_conversion_does_not_begin_without_room() {
        let scene = Scene::new();
        let before = scene.record();
        fs::File::create(scene.file(REGIONS)).unwrap().set_len(8 << 40).unwrap();
        assert!(scene.open(Some(true), Some("old")).unwrap_err().contains("MiB are needed"));
        assert_eq!((scene.record(), scene.open(None, None).unwrap()), (before, b"line".to_vec()));
    }

    #[test]
    fn a_conversion_that_has_failed_halfway_can_be_finished_or_undone() {
        for (is_wanted, key) in [(true, "old"), (true, "new"), (false, "old")] {
            let scene = Scene::new();
            fs::create_dir(scene.file(HOT_HISTORY)).unwrap();
            assert!(scene.open(Some(true), Some("old")).unwrap_err().contains("cannot convert"));
            fs::remove_dir(scene.file(HOT_HISTORY)).unwrap();
            assert_eq!(scene.open(Some(is_wanted), Some(key)).unwrap(), b"line");
        }
    }
}
