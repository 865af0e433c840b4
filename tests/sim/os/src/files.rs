//! Calls on files, with the time that they take and the faults that they meet.

use std::path::{Path, PathBuf};
use std::time::Duration;

use models::disk::{FileChange, Inode};
use rand::RngExt;

use crate::descriptors::{Fd, Object};
use crate::disk::{Node, Storage};
use crate::host::{End, end_own_process};
use crate::kernel::{self, Errno, Kernel};
use crate::threads;

/// How often a hung call checks whether the disk works again.
const HANG_STEP: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct OpenFile {
    pub inode: Inode,
    pub path: PathBuf,
    pub position: u64,
    appends: bool,
}

impl Kernel {
    pub fn file(&mut self, fd: Fd) -> Result<&mut OpenFile, Errno> {
        let Object::File(file) = self.descriptors.get(fd)? else { return Err(libc::EINVAL) };
        Ok(file)
    }
}

pub fn storage<T>(work: impl FnOnce(&mut Storage) -> T) -> T {
    kernel::with(|kernel| work(&mut kernel.machine().storage))
}

pub fn file(fd: Fd) -> Result<OpenFile, Errno> {
    kernel::with(|kernel| kernel.file(fd).cloned())
}

/// Makes a change at `path`, unless the disk hangs or the host crashes first.
pub fn change<T>(path: &Path, work: impl FnOnce(&mut Storage) -> T) -> T {
    threads::maybe_preempt();
    while storage(|storage| storage.faults.hung.is_some_and(|hung| path.to_string_lossy().starts_with(hung)))
    {
        threads::wait(Some(HANG_STEP));
    }
    let crash = storage(|storage| {
        let trap = storage.faults.trap.as_mut().filter(|trap| !trap.waits_for_name)?;
        let Some(after) = trap.after.checked_sub(1) else { return storage.faults.trap.take() };
        trap.after = after;
        None
    });
    if let Some(trap) = crash {
        storage(|storage| storage.faults.has_trapped = true);
        end_own_process(End::Crashed(trap.crash));
    }
    storage(work)
}

pub fn open(path: &Path, flags: i32) -> Result<Fd, Errno> {
    let has = |flag| flags & flag == flag;
    let inode = match storage(|storage| storage.find(path)) {
        Err(libc::ENOENT) if has(libc::O_CREAT) => {
            change(path, |storage| storage.find(path).or_else(|_| storage.create(path, false)))?
        }
        Ok(_) if has(libc::O_CREAT | libc::O_EXCL) => return Err(libc::EEXIST),
        Ok(inode) if has(libc::O_TRUNC) => {
            change(path, |storage| storage.change(inode, FileChange::SetLength(0))).map(|()| inode)?
        }
        found => found?,
    };
    if has(libc::O_DIRECTORY) && length(inode).is_some() {
        return Err(libc::ENOTDIR);
    }
    let file = OpenFile { inode, path: path.to_owned(), position: 0, appends: has(libc::O_APPEND) };
    Ok(kernel::with(|kernel| kernel.open(Object::File(file))))
}

/// The length of a file. `None` for a directory.
pub fn length(inode: Inode) -> Option<u64> {
    storage(|storage| match storage.node(inode) {
        Node::File { content, .. } => Some(content.length()),
        Node::Directory(_) => None,
    })
}

/// Reads at `offset`, or else at the file's position, which then advances.
pub fn read(fd: Fd, buffer: &mut [u8], offset: Option<u64>) -> Result<usize, Errno> {
    let OpenFile { inode, position, .. } = file(fd)?;
    let count = storage(|storage| match storage.node(inode) {
        Node::File { content, .. } => Ok(content.read(offset.unwrap_or(position), buffer)),
        Node::Directory(_) => Err(libc::EISDIR),
    })?;
    if offset.is_none() {
        seek(fd, position + count as u64)?;
    }
    Ok(count)
}

/// Writes at `offset`, or else at the file's position, which then advances.
pub fn write(fd: Fd, data: &[u8], offset: Option<u64>) -> Result<usize, Errno> {
    let OpenFile { inode, path, position, appends } = file(fd)?;
    let at = offset.or(length(inode).filter(|_| appends)).unwrap_or(position);
    let count = change(&path, |storage| storage.write(inode, at, data))?;
    if offset.is_none() {
        seek(fd, at + count as u64)?;
    }
    Ok(count)
}

pub fn seek(fd: Fd, position: u64) -> Result<(), Errno> {
    kernel::with(|kernel| kernel.file(fd).map(|file| file.position = position))
}

pub fn sync(fd: Fd) -> Result<(), Errno> {
    let OpenFile { inode, path, .. } = file(fd)?;
    let sync = change(&path, |storage| storage.begin_sync(inode));
    threads::wait(Some(kernel::with(|kernel| {
        let storage = &kernel.machine().storage;
        let (longest, slowness, shortest) =
            (storage.sync_micros, storage.faults.slowness, storage.faults.shortest_sync);
        shortest + kernel.micros(longest / 4..=longest) + slowness.mul_f64(kernel.random.random())
    })));
    kernel::with(|kernel| {
        let host = kernel.host();
        let storage = &mut kernel.machines[host.0].storage;
        if std::mem::take(&mut storage.faults.fails_sync) {
            storage.fail_sync(inode, &mut kernel.random);
            storage.faults.has_failed_sync = true;
            return Err(libc::EIO);
        }
        storage.end_sync(sync);
        Ok(())
    })
}
