//! Files that survive a power cut.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::fs::{Advice, fadvise};
use rustix::process::geteuid;

use crate::end_process;

/// Makes a file's data and length durable, or ends the process. `path` names the file in the error.
pub fn sync(file: &File, path: &Path) {
    if let Err(error) = file.sync_data() {
        end_process(path, "sync", &error);
    }
}

/// Makes sure that later reads of a file return what the disk holds, or ends the process. Call this before
/// relying on a file that an earlier process wrote.
///
/// The page cache can hold data that the disk lacks: data that a process wrote just before it was killed, and
/// data that could not be written. After a failed sync, Linux does not try again, but still shows the data to
/// readers.
pub fn drop_page_cache(file: &File, path: &Path) {
    sync(file, path);
    // The kernel may ignore this. A file system in memory has no disk to read from.
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

/// Asks the kernel to read a whole file in order. That takes a fraction of the time that it would need to
/// fetch the same pages one by one.
#[cfg(feature = "map")]
pub(crate) fn read_ahead(file: &File) {
    // Linux reads no more than a device's read-ahead size per call, and this is its default.
    const STEP_BYTES: u32 = 128 << 10;
    let bytes = file.metadata().map_or(0, |metadata| metadata.len());
    for offset in (0..bytes).step_by(STEP_BYTES as usize) {
        let _ = fadvise(file, offset, std::num::NonZero::new(STEP_BYTES.into()), Advice::WillNeed);
    }
}

/// Makes the names in a directory durable: files that were created, renamed or removed. Ends the process if
/// that fails.
///
/// # Errors
/// The directory cannot be opened.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    match File::open(directory)?.sync_all() {
        Ok(()) => Ok(()),
        // Some network file systems cannot sync directories.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        Err(error) => end_process(directory, "sync", &error),
    }
}

/// Makes an existing directory and the names in it durable. Call this before relying on a directory from an
/// earlier process, because that process may have been killed between a change and its sync.
///
/// # Errors
/// The directory cannot be opened.
pub fn sync_existing_directory(path: &Path) -> io::Result<()> {
    sync_directory(path)?;
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        // Errors are ignored: the process may not be allowed to read the parent directory, or another disk
        // may have it.
        let _ = File::open(parent).and_then(|directory| directory.sync_all());
    }
    Ok(())
}

/// Creates a directory and its missing parents, so that they survive a power cut.
///
/// # Errors
/// One of the directories cannot be created.
pub fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    // The parent of a relative path with one name is the empty path.
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    create_directory(parent)?;
    match fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists || !path.is_dir() => Err(error),
        Ok(()) | Err(_) => sync_directory(parent),
    }
}

/// Lets only its owner use a directory. Call this only for a directory that certainly belongs to this
/// program.
///
/// # Errors
/// Another user owns the directory, as with some volumes of Kubernetes. The directory then stays as it is,
/// because this process may have access to it only through the permissions of its group or of all users.
pub fn make_private(path: &Path) -> io::Result<()> {
    let found = fs::metadata(path)?;
    let mut rights = found.permissions();
    if rights.mode() & 0o077 == 0 {
        return Ok(());
    }
    if found.uid() != geteuid().as_raw() {
        let text = format!("user {} owns it, but this process runs as a different user", found.uid());
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    rights.set_mode(rights.mode() & !0o077);
    fs::set_permissions(path, rights)
}

/// Replaces a small file. After a power cut, the file has either its old content or the new one.
///
/// # Errors
/// The new content cannot be written. The old content stays.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let draft = path.with_added_extension("draft");
    let mut file = File::create(&draft)?;
    file.write_all(content)?;
    sync(&file, &draft);
    fs::rename(&draft, path)?;
    sync_directory(path.parent().unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests {
    use std::io::IoSliceMut;

    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    use super::*;

    #[test]
    fn a_directory_is_created_with_those_above_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b/c");
        create_directory(&path).unwrap();
        create_directory(&path).unwrap();
        assert!(path.is_dir());
        fs::write(path.join("file"), "").unwrap();
        assert!(create_directory(&path.join("file/d")).is_err());
        assert!(create_directory(Path::new(".")).is_ok());
        assert!(
            sync_existing_directory(&path).is_ok() && sync_existing_directory(&path.join("none")).is_err()
        );
    }

    #[test]
    fn only_the_owner_uses_a_private_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        fs::create_dir(&path).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        for _ in 0..2 {
            make_private(&path).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        }
        assert!(make_private(&path.join("none")).is_err());
    }

    fn bytes_read_from_disks() -> Option<u64> {
        let counters = fs::read_to_string("/proc/thread-self/io").ok()?;
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: "))?.parse().ok()
    }

    #[test]
    fn a_file_outside_the_page_cache_is_read_from_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        fs::write(&path, [7; 64 << 10]).unwrap();
        let file = File::open(&path).unwrap();
        let read_without_waiting = || {
            let mut part = [0; 4 << 10];
            preadv2(&file, &mut [IoSliceMut::new(&mut part)], 0, ReadWriteFlags::NOWAIT)
        };
        if read_without_waiting() == Err(Errno::OPNOTSUPP) {
            return;
        }
        assert_eq!(read_without_waiting(), Ok(4 << 10));
        drop_page_cache(&file, &path);
        // The call also starts to read from the disk, and succeeds if the disk responds before the call ends.
        let before = bytes_read_from_disks();
        let result = read_without_waiting();
        assert!(result == Err(Errno::AGAIN) || bytes_read_from_disks() > before, "{result:?}");
        assert_eq!(fs::read(&path).unwrap(), [7; 64 << 10]);
    }

    #[test]
    fn a_replaced_file_has_the_new_content_and_leaves_no_draft() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("member.json");
        replace(&path, b"one").unwrap();
        replace(&path, b"two").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
