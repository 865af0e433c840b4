//! Files and directories. A simulated process sees only the disk of its host. Since it is alone there, locks
//! always succeed, and there are no owners, permissions, links or times.

use std::ffi::{CStr, OsStr, OsString, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use libc::{c_char, c_int, c_uint, dirent64, mode_t};
use models::disk::{FileChange, Inode};

use super::{buffer, bytes, replace, simulated_fd};
use crate::descriptors::Fd;
use crate::disk::{CAPACITY_BYTES, Node};
use crate::files::{self, OpenFile, change, storage};
use crate::kernel::{self, Errno};

/// What C calls a `DIR`.
struct Listing {
    fd: Fd,
    remaining: std::vec::IntoIter<(OsString, Inode)>,
    entry: dirent64,
}

replace! {
    fn open(path: *const c_char, flags: c_int, _mode: mode_t) or open64 -> c_int { files::open(&resolve(libc::AT_FDCWD, path)?, flags) }
    fn openat(base: Fd, path: *const c_char, flags: c_int, _mode: mode_t) or openat64 -> c_int { files::open(&resolve(base, path)?, flags) }
    fn pread(fd: Fd, start: *mut c_void, length: usize, offset: u64) or pread64 -> isize {
        files::read(simulated_fd(fd)?, buffer(start, length), Some(offset)).map(usize::cast_signed)
    }
    fn pwrite(fd: Fd, start: *const c_void, length: usize, offset: u64) or pwrite64 -> isize {
        files::write(simulated_fd(fd)?, bytes(start, length), Some(offset)).map(usize::cast_signed)
    }
    fn lseek(fd: Fd, offset: i64, from: c_int) or lseek64 -> i64 {
        let file = opened(fd)?;
        let base = match from {
            libc::SEEK_CUR => file.position,
            libc::SEEK_END => files::length(file.inode).unwrap_or(0),
            _ => 0,
        };
        let position = base.checked_add_signed(offset).ok_or(libc::EINVAL)?;
        files::seek(fd, position).map(|()| position.cast_signed())
    }
    fn ftruncate(fd: Fd, length: u64) or ftruncate64 -> c_int {
        let file = opened(fd)?;
        change(&file.path, |storage| storage.change(file.inode, FileChange::SetLength(length))).map(|()| 0)
    }
    fn fallocate(fd: Fd, mode: c_int, offset: u64, length: u64) or fallocate64 -> c_int {
        let (file, end) = (opened(fd)?, offset + length);
        change(&file.path, |storage| storage.allocate(file.inode, end))?;
        if mode & libc::FALLOC_FL_KEEP_SIZE == 0 && files::length(file.inode) < Some(end) {
            storage(|storage| storage.change(file.inode, FileChange::SetLength(end)))?;
        }
        Ok(0)
    }
    fn fsync(fd: Fd) or fdatasync -> c_int { files::sync(simulated_fd(fd)?).map(|()| 0) }
    fn posix_fadvise(fd: Fd, _offset: u64, _length: u64, advice: c_int) or posix_fadvise64 -> c_int {
        let file = opened(fd)?;
        if advice == libc::POSIX_FADV_DONTNEED {
            storage(|storage| storage.drop_cache(file.inode));
        }
        Ok(0)
    }
    fn flock(fd: Fd, _operation: c_int) -> c_int { opened(fd).map(|_| 0) }

    fn mkdir(path: *const c_char, _mode: mode_t) -> c_int {
        let path = resolve(libc::AT_FDCWD, path)?;
        change(&path, |storage| storage.create(&path, true)).map(|_| 0)
    }
    fn rename(from: *const c_char, to: *const c_char) -> c_int {
        let (from, to) = (resolve(libc::AT_FDCWD, from)?, resolve(libc::AT_FDCWD, to)?);
        change(&to, |storage| storage.rename(&from, &to)).map(|()| 0)
    }
    fn unlink(path: *const c_char) -> c_int { remove(&resolve(libc::AT_FDCWD, path)?, false) }
    fn rmdir(path: *const c_char) -> c_int { remove(&resolve(libc::AT_FDCWD, path)?, true) }
    fn unlinkat(base: Fd, path: *const c_char, flags: c_int) -> c_int {
        remove(&resolve(base, path)?, flags & libc::AT_REMOVEDIR != 0)
    }
    fn realpath(path: *const c_char, _resolved: *mut c_char) -> *mut c_char {
        find(&resolve(libc::AT_FDCWD, path)?).map(|_| libc::strdup(path))
    }

    fn statx(base: Fd, path: *const c_char, _flags: c_int, _mask: c_uint, found: *mut libc::statx) -> c_int {
        let is_of_base = !path.is_null() && *path == 0 && base != libc::AT_FDCWD;
        let inode = if is_of_base { opened(base)?.inode } else { find(&resolve(base, path)?)? };
        let length = files::length(inode);
        found.write_bytes(0, 1);
        (*found).stx_mask = libc::STATX_BASIC_STATS;
        (*found).stx_mode = (if length.is_some() { libc::S_IFREG } else { libc::S_IFDIR } | 0o700) as u16;
        ((*found).stx_ino, (*found).stx_nlink, (*found).stx_size) = (inode, 1, length.unwrap_or(0));
        Ok(0)
    }
    fn statvfs(_path: *const c_char, found: *mut libc::statvfs64) or statvfs64 -> c_int { describe_disk(found) }
    fn fstatvfs(_fd: Fd, found: *mut libc::statvfs64) or fstatvfs64 -> c_int { describe_disk(found) }

    fn opendir(path: *const c_char) -> *mut Listing { list(files::open(&resolve(libc::AT_FDCWD, path)?, libc::O_DIRECTORY)?) }
    fn fdopendir(fd: Fd) -> *mut Listing { list(fd) }
    fn dirfd(listing: *mut Listing) -> c_int { Ok((*listing).fd) }
    fn readdir64(listing: *mut Listing) -> *mut dirent64 {
        let Listing { remaining, entry, .. } = &mut *listing;
        let Some((name, inode)) = remaining.next() else { return Ok(std::ptr::null_mut()) };
        entry.d_type = if files::length(inode).is_some() { libc::DT_REG } else { libc::DT_DIR };
        entry.d_name.fill(0);
        entry.d_name.iter_mut().zip(name.as_bytes()).for_each(|(to, from)| *to = from.cast_signed());
        Ok(entry)
    }
    fn closedir(listing: *mut Listing) -> c_int {
        let fd = Box::from_raw(listing).fd;
        kernel::with(|kernel| kernel.close(fd));
        Ok(0)
    }
}

fn opened(fd: Fd) -> Result<OpenFile, Errno> {
    files::file(simulated_fd(fd)?)
}

/// The absolute form of a path that may be relative to an open directory. The working directory is the root.
unsafe fn resolve(base: Fd, path: *const c_char) -> Result<PathBuf, Errno> {
    if path.is_null() {
        return Err(libc::EFAULT);
    }
    let base = if base == libc::AT_FDCWD { "/".into() } else { opened(base)?.path };
    // SAFETY: the caller passes a C string.
    Ok(base.join(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes())))
}

fn find(path: &Path) -> Result<Inode, Errno> {
    storage(|storage| storage.find(path))
}

fn remove(path: &Path, is_directory: bool) -> Result<c_int, Errno> {
    change(path, |storage| storage.remove(path, is_directory)).map(|()| 0)
}

fn list(fd: Fd) -> Result<*mut Listing, Errno> {
    let inode = opened(fd)?.inode;
    let names: Vec<_> = storage(|storage| match storage.node(inode) {
        Node::Directory(names) => Ok(names.clone().into_iter().collect()),
        Node::File { .. } => Err(libc::ENOTDIR),
    })?;
    let entry = dirent64 { d_ino: 1, d_off: 0, d_reclen: 0, d_type: 0, d_name: [0; 256] };
    Ok(Box::into_raw(Box::new(Listing { fd, remaining: names.into_iter(), entry })))
}

/// Blocks have one byte, and the number of files has no limit.
unsafe fn describe_disk(found: *mut libc::statvfs64) -> Result<c_int, Errno> {
    let free = storage(|storage| storage.free_bytes());
    // SAFETY: the caller passes room for the structure, which consists of integers.
    let found = unsafe {
        found.write_bytes(0, 1);
        &mut *found
    };
    (found.f_bsize, found.f_frsize, found.f_blocks, found.f_bfree, found.f_bavail) =
        (1, 1, CAPACITY_BYTES, free, free);
    Ok(0)
}
