//! Converts system calls with paths and descriptors to disk events. It tracks which file each call changes,
//! and at which offset.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use super::call::{SystemCall, buffers, descriptor, string};
use crate::power_cut::Micros;
use models::disk::{DiskEvent, FileChange, Image, Inode, NameChange, ROOT};

/// A disk event and its time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimedEvent {
    pub at: Micros,
    pub event: DiskEvent,
    /// The file or directory that is synced, if a sync begins.
    pub synced: Option<Synced>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synced {
    /// Relative to the root.
    pub path: PathBuf,
    pub is_directory: bool,
}

impl Synced {
    /// The path. A directory's path ends with `/`, and the root is `./`.
    #[must_use]
    pub fn name(&self) -> String {
        let path = self.path.display();
        match (self.is_directory, self.path.as_os_str().is_empty()) {
            (true, true) => "./".to_string(),
            (true, false) => format!("{path}/"),
            (false, _) => path.to_string(),
        }
    }
}

/// The state of one process's files while its record is read.
#[derive(Debug)]
pub struct Files {
    /// The root directory of the simulated disk. Only its entry `data` matters.
    root: PathBuf,
    data: PathBuf,
    /// The file or directory that each path below the root refers to now.
    paths: HashMap<PathBuf, Inode>,
    directories: HashSet<Inode>,
    lengths: HashMap<Inode, u64>,
    /// Offset of the next `write` to each descriptor.
    positions: HashMap<u32, Position>,
    /// The files of calls that have begun and not returned, by thread. A file is the one that the descriptor
    /// referred to when the call began.
    begun: HashMap<u32, Option<Inode>>,
    inodes: Inode,
    syncs: u64,
    /// Syncs in progress, by thread.
    syncing: HashMap<u32, u64>,
    events: Vec<TimedEvent>,
    now: Micros,
}

#[derive(Debug, Clone, Copy)]
enum Position {
    At(u64),
    Append,
}

impl Files {
    /// Starts with the data directory as it was before the process started. All of it counts as synced.
    pub fn new(data: &Path, before: &Image) -> Result<Files> {
        let root = data.parent().context("the data directory is the root")?.to_path_buf();
        let mut files = Files {
            data: data.to_path_buf(),
            paths: [(root.clone(), ROOT)].into(),
            root,
            directories: [ROOT].into(),
            lengths: HashMap::new(),
            positions: HashMap::new(),
            begun: HashMap::new(),
            inodes: ROOT,
            syncs: 0,
            syncing: HashMap::new(),
            events: Vec::new(),
            now: 0,
        };
        for (path, content) in before {
            let path = files.root.join(path);
            let inode = files.add(&path, content.is_none())?;
            if let Some(content) = content {
                for (offset, part) in content.parts() {
                    files.change(inode, FileChange::Write(offset, part.to_vec()));
                }
                files.change(inode, FileChange::SetLength(content.length()));
            }
        }
        let mut all: Vec<Inode> = files.paths.values().copied().collect();
        all.sort_unstable();
        for inode in all {
            files.sync_begins(0, inode, None);
            files.sync_ends(0);
        }
        Ok(files)
    }

    pub fn into_events(self) -> Vec<TimedEvent> {
        self.events
    }

    /// Returns the files and directories of calls that have begun and not returned, relative to the root.
    pub fn in_doubt(&self) -> BTreeSet<PathBuf> {
        let inodes: HashSet<Inode> = self.begun.values().copied().flatten().collect();
        let paths = self.paths.iter().filter(|(_, inode)| inodes.contains(inode));
        paths.filter_map(|(path, _)| path.strip_prefix(&self.root).ok().map(Path::to_path_buf)).collect()
    }

    /// Handles the beginning of a call, its end, or both at once.
    ///
    /// # Errors
    ///
    /// If the call changes files below the root in a way that is not modelled.
    pub fn handle(&mut self, call: &SystemCall) -> Result<()> {
        let target = match self.begun.remove(&call.thread) {
            // Uses the file that the descriptor referred to when the call began, because the file may have a
            // different name now.
            Some(target) => target,
            None => {
                self.now = call.began;
                let target = self.target(call)?;
                if let Some(inode) = target
                    && matches!(call.name.as_str(), "fsync" | "fdatasync")
                {
                    let path = descriptor(call.arguments.first().context("no argument")?)?.path;
                    self.sync_begins(call.thread, inode, path.as_deref());
                }
                target
            }
        };
        match call.returned {
            None => {
                self.begun.insert(call.thread, target);
            }
            Some((at, result)) => {
                self.now = at;
                self.returned(call, target, result)?;
            }
        }
        Ok(())
    }

    /// Returns the file or directory below the root that the first argument refers to, if that is a
    /// descriptor.
    fn target(&self, call: &SystemCall) -> Result<Option<Inode>> {
        let Some(argument) = call.arguments.first() else { return Ok(None) };
        if !argument.starts_with(|first: char| first.is_ascii_digit()) || call.name == "mmap" {
            return Ok(None);
        }
        let Some(path) = descriptor(argument)?.path.filter(|path| self.concerns(path)) else {
            return Ok(None);
        };
        let inode = self.paths.get(&path).with_context(|| format!("{} is unknown", path.display()))?;
        Ok(Some(*inode))
    }

    fn returned(&mut self, call: &SystemCall, target: Option<Inode>, result: i64) -> Result<()> {
        let name = call.name.as_str();
        if result < 0 {
            // The call failed, so the model assumes no change. A failed sync covers nothing.
            self.syncing.remove(&call.thread);
            return Ok(());
        }
        let arguments: Vec<&str> = call.arguments.iter().map(String::as_str).collect();
        match (name, arguments.as_slice()) {
            ("open", [path, flags, ..]) => self.open(&self.absolute(None, path)?, flags, result),
            ("openat", [directory, path, flags, ..]) => {
                self.open(&self.absolute(Some(directory), path)?, flags, result)
            }
            ("mkdir", [path, ..]) => self.make_directory(&self.absolute(None, path)?),
            ("mkdirat", [directory, path, ..]) => self.make_directory(&self.absolute(Some(directory), path)?),
            ("unlink" | "rmdir", [path, ..]) => self.remove(&self.absolute(None, path)?),
            ("unlinkat", [directory, path, ..]) => self.remove(&self.absolute(Some(directory), path)?),
            ("rename", [from, to]) => self.rename(&self.absolute(None, from)?, &self.absolute(None, to)?),
            ("renameat", [from_directory, from, to_directory, to])
            | ("renameat2", [from_directory, from, to_directory, to, "0" | "RENAME_NOREPLACE"]) => {
                let (from, to) =
                    (self.absolute(Some(from_directory), from)?, self.absolute(Some(to_directory), to)?);
                self.rename(&from, &to)
            }
            ("link", [from, to]) => self.link(&self.absolute(None, from)?, &self.absolute(None, to)?),
            ("linkat", [from_directory, from, to_directory, to, ..]) => {
                let (from, to) =
                    (self.absolute(Some(from_directory), from)?, self.absolute(Some(to_directory), to)?);
                self.link(&from, &to)
            }
            ("mmap", [_, _, protection, flags, file, ..]) => {
                let writes = protection.contains("PROT_WRITE") && flags.contains("MAP_SHARED");
                let path = if writes { descriptor(file)?.path } else { None };
                ensure!(
                    !path.is_some_and(|path| self.concerns(&path)),
                    "writes through memory are not recorded"
                );
                Ok(())
            }
            ("truncate", [path, length]) => {
                let file = self.paths.get(&self.absolute(None, path)?).copied();
                file.map_or(Ok(()), |file| {
                    self.change(file, FileChange::SetLength(length.parse()?));
                    Ok(())
                })
            }
            ("symlink", [_, path]) => self.refuse(name, &self.absolute(None, path)?),
            ("symlinkat", [_, directory, path]) => self.refuse(name, &self.absolute(Some(directory), path)?),
            ("sync" | "io_uring_setup" | "io_submit" | "openat2" | "creat", _) => {
                bail!("{name} is not modelled")
            }
            _ => match target {
                Some(file) => self.on_descriptor(call, file, result),
                None => Ok(()),
            },
        }
    }

    /// Handles a call on a descriptor of a file or directory below the root.
    fn on_descriptor(&mut self, call: &SystemCall, file: Inode, result: i64) -> Result<()> {
        let arguments: Vec<&str> = call.arguments.iter().map(String::as_str).collect();
        let count = u64::try_from(result).context("a negative result")?;
        match (call.name.as_str(), arguments.as_slice()) {
            ("fsync" | "fdatasync", _) => self.sync_ends(call.thread),
            // This call guarantees nothing, because it flushes neither the file's metadata nor the disk's
            // cache.
            ("sync_file_range", _) => {}
            ("write" | "writev", [descriptor_, data, _]) => {
                let number = descriptor(descriptor_)?.number.context("no number")?;
                let offset = match self.positions.get(&number).context("a descriptor of unknown origin")? {
                    Position::At(offset) => *offset,
                    Position::Append => self.length(file),
                };
                if let Some(Position::At(offset)) = self.positions.get_mut(&number) {
                    *offset += count;
                }
                self.write(file, offset, buffers(data)?, count)?;
            }
            ("pwrite64" | "pwritev", [_, data, _, offset]) | ("pwritev2", [_, data, _, offset, "0"]) => {
                self.write(file, offset.parse()?, buffers(data)?, count)?;
            }
            ("lseek", [descriptor_, ..]) => {
                let number = descriptor(descriptor_)?.number.context("no number")?;
                if let Some(Position::At(offset)) = self.positions.get_mut(&number) {
                    *offset = count;
                }
            }
            ("ftruncate", [_, length]) => self.change(file, FileChange::SetLength(length.parse()?)),
            ("fallocate", [_, "0", offset, length]) => {
                let end = offset.parse::<u64>()? + length.parse::<u64>()?;
                if end > self.length(file) {
                    self.change(file, FileChange::SetLength(end));
                }
            }
            ("fallocate", [_, "FALLOC_FL_KEEP_SIZE", ..]) => {}
            (name, _) => bail!("{name} with these arguments is not modelled"),
        }
        Ok(())
    }

    fn open(&mut self, path: &Path, flags: &str, result: i64) -> Result<()> {
        let number = u32::try_from(result).context("a descriptor")?;
        if !self.concerns(path) {
            self.positions.remove(&number);
            return Ok(());
        }
        let has = |flag: &str| flags.split('|').any(|found| found == flag);
        ensure!(!has("O_SYNC") && !has("O_DSYNC") && !has("O_TMPFILE"), "{flags} is not modelled");
        let position = if has("O_APPEND") { Position::Append } else { Position::At(0) };
        self.positions.insert(number, position);
        match self.paths.get(path) {
            Some(file) if has("O_TRUNC") => self.change(*file, FileChange::SetLength(0)),
            Some(_) => {}
            None => {
                ensure!(has("O_CREAT"), "{} is unknown", path.display());
                self.add(path, false)?;
            }
        }
        Ok(())
    }

    fn make_directory(&mut self, path: &Path) -> Result<()> {
        if self.concerns(path) { self.add(path, true).map(|_| ()) } else { Ok(()) }
    }

    fn remove(&mut self, path: &Path) -> Result<()> {
        if self.concerns(path) {
            self.paths.remove(path).with_context(|| format!("{} is unknown", path.display()))?;
            let (directory, name) = self.place(path)?;
            self.push(DiskEvent::Names(directory, NameChange::Remove(name)));
        }
        Ok(())
    }

    fn rename(&mut self, from: &Path, to: &Path) -> Result<()> {
        if !self.concerns(from) && !self.concerns(to) {
            return Ok(());
        }
        let ((directory, old), (other, new)) = (self.place(from)?, self.place(to)?);
        ensure!(directory == other, "a change to another directory is not modelled");
        let moved: Vec<PathBuf> = self.paths.keys().filter(|path| path.starts_with(from)).cloned().collect();
        ensure!(!moved.is_empty(), "{} is unknown", from.display());
        for path in moved {
            let inode = self.paths.remove(&path).context("it was there")?;
            let below = path.strip_prefix(from)?;
            let path = if below.as_os_str().is_empty() { to.to_path_buf() } else { to.join(below) };
            self.paths.insert(path, inode);
        }
        self.push(DiskEvent::Names(directory, NameChange::Rename(old, new)));
        Ok(())
    }

    fn link(&mut self, from: &Path, to: &Path) -> Result<()> {
        if !self.concerns(from) && !self.concerns(to) {
            return Ok(());
        }
        let inode = *self.paths.get(from).with_context(|| format!("{} is unknown", from.display()))?;
        let (directory, name) = self.place(to)?;
        self.paths.insert(to.to_path_buf(), inode);
        self.push(DiskEvent::Names(directory, NameChange::Add(name, inode)));
        Ok(())
    }

    fn refuse(&self, name: &str, path: &Path) -> Result<()> {
        ensure!(!self.concerns(path), "{name} is not modelled");
        Ok(())
    }

    /// Adds a new file or directory.
    fn add(&mut self, path: &Path, is_directory: bool) -> Result<Inode> {
        let (directory, name) = self.place(path)?;
        self.inodes += 1;
        let inode = self.inodes;
        self.paths.insert(path.to_path_buf(), inode);
        if is_directory {
            self.directories.insert(inode);
        }
        self.push(if is_directory { DiskEvent::NewDirectory(inode) } else { DiskEvent::NewFile(inode) });
        self.push(DiskEvent::Names(directory, NameChange::Add(name, inode)));
        Ok(inode)
    }

    fn write(&mut self, file: Inode, offset: u64, mut data: Vec<u8>, count: u64) -> Result<()> {
        data.truncate(usize::try_from(count)?);
        ensure!(data.len() as u64 == count, "{count} bytes were written, {} are known", data.len());
        self.change(file, FileChange::Write(offset, data));
        Ok(())
    }

    fn change(&mut self, file: Inode, change: FileChange) {
        let length = match &change {
            FileChange::Write(offset, data) => self.length(file).max(offset + data.len() as u64),
            FileChange::SetLength(length) => *length,
        };
        self.lengths.insert(file, length);
        self.push(DiskEvent::File(file, change));
    }

    fn length(&self, file: Inode) -> u64 {
        self.lengths.get(&file).copied().unwrap_or(0)
    }

    fn sync_begins(&mut self, thread: u32, inode: Inode, path: Option<&Path>) {
        self.syncs += 1;
        self.syncing.insert(thread, self.syncs);
        let path = path.and_then(|path| path.strip_prefix(&self.root).ok());
        let synced = path
            .map(|path| Synced { path: path.to_path_buf(), is_directory: self.directories.contains(&inode) });
        let event = DiskEvent::SyncBegins(self.syncs, inode);
        self.events.push(TimedEvent { at: self.now, event, synced });
    }

    fn sync_ends(&mut self, thread: u32) {
        if let Some(sync) = self.syncing.remove(&thread) {
            self.push(DiskEvent::SyncEnds(sync));
        }
    }

    fn push(&mut self, event: DiskEvent) {
        self.events.push(TimedEvent { at: self.now, event, synced: None });
    }

    /// Whether changes of this path matter. They do for the root and everything in the data directory.
    fn concerns(&self, path: &Path) -> bool {
        path == self.root || path.starts_with(&self.data)
    }

    /// Returns the parent directory of a path, and its name in there.
    fn place(&self, path: &Path) -> Result<(Inode, std::ffi::OsString)> {
        let parent = path.parent().context("no parent")?;
        let directory = self.paths.get(parent).with_context(|| format!("{} is unknown", parent.display()))?;
        Ok((*directory, path.file_name().context("no name")?.to_owned()))
    }

    /// Returns the absolute path of an argument. The programs run in the root.
    fn absolute(&self, directory: Option<&str>, path: &str) -> Result<PathBuf> {
        let path = PathBuf::from(string(path)?);
        let directory = directory.map(descriptor).transpose()?.and_then(|directory| directory.path);
        let joined = directory.as_deref().unwrap_or(&self.root).join(path);
        // `a/./b` and `a/b/` become `a/b`. The programs use no paths with `..`.
        Ok(joined.components().filter(|part| *part != Component::CurDir).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use models::disk::{Disk, Fate, FileContent, NameSyncs};

    /// Encodes the text in `"text"` or `3</path>` in hexadecimal, as strace does.
    fn argument(text: &str) -> String {
        let Some(begin) = text.find(['"', '<']) else { return text.to_string() };
        let end = text.rfind(['"', '>']).unwrap();
        let hex: String = text[begin + 1..end].bytes().map(|byte| format!("\\x{byte:02x}")).collect();
        format!("{}{hex}{}", &text[..=begin], &text[end..])
    }

    fn call(thread: u32, name: &str, arguments: &[&str], result: Option<i64>) -> SystemCall {
        let arguments = arguments.iter().map(|text| argument(text)).collect();
        SystemCall {
            thread,
            name: name.into(),
            arguments,
            began: 1,
            returned: result.map(|result| (2, result)),
        }
    }

    fn done(name: &str, arguments: &[&str], result: i64) -> SystemCall {
        call(1, name, arguments, Some(result))
    }

    /// Creates the file `/r/d/f` with descriptor 3.
    fn begin() -> Vec<SystemCall> {
        let open = ["AT_FDCWD</r>", "\"/r/d/f\"", "O_RDWR|O_CREAT", "0666"];
        vec![done("mkdir", &["\"/r/d\"", "0777"], 0), done("openat", &open, 3)]
    }

    fn handle(calls: &[SystemCall]) -> Result<Vec<TimedEvent>> {
        let mut files = Files::new(Path::new("/r/d"), &Image::new())?;
        calls.iter().try_for_each(|call| files.handle(call))?;
        Ok(files.into_events())
    }

    fn left_by(calls: &[SystemCall], mut fate: Fate) -> Vec<(String, FileContent)> {
        let mut disk = Disk::new(NameSyncs::Strict);
        handle(calls).unwrap().into_iter().for_each(|event| disk.handle(event.event).unwrap());
        let files = disk.after_cut(&mut fate).into_iter();
        files.filter_map(|(path, content)| Some((path.display().to_string(), content?))).collect()
    }

    fn file(name: &str, bytes: &[u8]) -> Vec<(String, FileContent)> {
        vec![(name.to_string(), FileContent::from(bytes))]
    }

    #[test]
    fn writes_go_where_the_descriptor_stands() {
        let mut calls = begin();
        calls.extend([
            done("write", &["3</r/d/f>", "\"abc\"", "3"], 3),
            done("write", &["3</r/d/f>", "\"def\"", "3"], 2),
            done("pwrite64", &["3</r/d/f>", "\"X\"", "1", "0"], 1),
            done("lseek", &["3</r/d/f>", "-1", "SEEK_CUR"], 4),
            done("write", &["3</r/d/f>", "\"Y\"", "1"], 1),
            done("write", &["1</elsewhere>", "\"log\"", "3"], 3),
            done("write", &["3</r/d/f>", "\"failed\"", "6"], -1),
        ]);
        assert_eq!(left_by(&calls, Fate::Kept), file("d/f", b"XbcdY"));
    }

    #[test]
    fn a_descriptor_keeps_its_file_when_names_change() {
        let mut calls = begin();
        calls.extend([
            call(2, "write", &["3</r/d/f>", "\"abc\"", "3"], None),
            done("rename", &["\"/r/d/f\"", "\"/r/d/g\""], 0),
            call(2, "write", &["3</r/d/f>", "\"abc\"", "3"], Some(3)),
        ]);
        assert_eq!(left_by(&calls, Fate::Kept), file("d/g", b"abc"));
        calls.extend([
            done("unlink", &["\"/r/d/g\""], 0),
            done("write", &["3</r/d/g>(deleted)", "\"abc\"", "3"], 3),
        ]);
        assert_eq!(left_by(&calls, Fate::Kept), []);
    }

    #[test]
    fn a_sync_that_others_interrupt_covers_what_was_written_before() {
        let mut calls = begin();
        calls.extend([
            done("pwrite64", &["3</r/d/f>", "\"a\"", "1", "0"], 1),
            call(2, "fdatasync", &["3</r/d/f>"], None),
            done("pwrite64", &["3</r/d/f>", "\"b\"", "1", "1"], 1),
            call(2, "fdatasync", &["3</r/d/f>"], Some(0)),
            done("fsync", &["4</r/d>"], 0),
            done("fsync", &["5</r>"], 0),
        ]);
        assert_eq!(left_by(&calls, Fate::Lost), file("d/f", b"a"));
    }

    #[test]
    fn unknown_system_calls_are_an_error() {
        let refused = |name: &str, arguments: &[&str]| {
            let mut calls = begin();
            calls.push(done(name, arguments, 0));
            handle(&calls).is_err()
        };
        assert!(refused("sendfile", &["3</r/d/f>", "4</x>", "NULL", "9"]));
        assert!(!refused("sendfile", &["5</x>", "4</x>", "NULL", "9"]));
        assert!(refused("mmap", &["NULL", "9", "PROT_READ|PROT_WRITE", "MAP_SHARED", "3</r/d/f>", "0"]));
        assert!(!refused("mmap", &["NULL", "9", "PROT_READ", "MAP_SHARED", "3</r/d/f>", "0"]));
        assert!(refused("io_uring_setup", &["8", "{}"]));
        assert!(refused("unlink", &["\"/r/d/other\""]));
    }
}
