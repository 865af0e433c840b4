//! The disk of a host: the files as programs see them, and beside them the model that knows what a power cut
//! leaves.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Component, Path};
use std::time::Duration;

use models::disk::{Disk, DiskEvent, Fate, FileChange, FileContent, Inode, NameChange, NameSyncs, ROOT};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::host::Crash;
use crate::kernel::Errno;

pub const CAPACITY_BYTES: u64 = 1 << 40;
/// Files get space in whole blocks, so a write that fills the disk ends between two sectors. This is ext4's
/// smallest size.
const BLOCK_BYTES: u64 = 1024;

#[derive(Clone, Debug, Default)]
pub struct DiskFaults {
    /// Writes and syncs wait while their path starts with this text.
    pub hung: Option<&'static str>,
    /// Each sync takes up to this much longer.
    pub slowness: Duration,
    /// Each sync takes at least this long.
    pub shortest_sync: Duration,
    /// The next sync fails.
    pub fails_sync: bool,
    pub has_failed_sync: bool,
    pub has_lacked_space: bool,
    pub trap: Option<Trap>,
    pub has_trapped: bool,
}

/// A crash just before a change or sync.
#[derive(Clone, Copy, Debug)]
pub struct Trap {
    pub crash: Crash,
    /// The number of operations that still succeed.
    pub after: u32,
    /// Counting begins when a file is created, renamed or removed, because the operations around that are
    /// rare.
    pub waits_for_name: bool,
}

pub struct Storage {
    pub faults: DiskFaults,
    /// The longest sync without a fault, in microseconds.
    pub sync_micros: u64,
    model: Disk,
    nodes: Vec<Node>,
    syncs: u64,
    /// The space that other data leaves.
    room: u64,
}

pub enum Node {
    File { content: FileContent, allocated: u64 },
    Directory(BTreeMap<OsString, Inode>),
}

impl Storage {
    pub fn new(random: &mut StdRng) -> Self {
        Self {
            faults: DiskFaults::default(),
            sync_micros: 200 << random.random_range(0..6),
            model: Disk::new(NameSyncs::Strict),
            nodes: vec![Node::Directory(BTreeMap::new())],
            syncs: 0,
            room: CAPACITY_BYTES,
        }
    }

    pub fn node(&self, inode: Inode) -> &Node {
        &self.nodes[inode as usize]
    }

    pub fn find(&self, path: &Path) -> Result<Inode, Errno> {
        let mut names =
            path.components().filter(|part| !matches!(part, Component::RootDir | Component::CurDir));
        names.try_fold(ROOT, |inode, name| match self.node(inode) {
            Node::Directory(names) => names.get(name.as_os_str()).copied().ok_or(libc::ENOENT),
            Node::File { .. } => Err(libc::ENOTDIR),
        })
    }

    pub fn create(&mut self, path: &Path, is_directory: bool) -> Result<Inode, Errno> {
        if self.find(path).is_ok() {
            return Err(libc::EEXIST);
        }
        if self.room < CAPACITY_BYTES && self.free_bytes() == 0 {
            self.faults.has_lacked_space = true;
            return Err(libc::ENOSPC);
        }
        let ((parent, name), inode) = (self.parent(path)?, self.nodes.len() as Inode);
        let (node, event) = match is_directory {
            true => (Node::Directory(BTreeMap::new()), DiskEvent::NewDirectory(inode)),
            false => {
                (Node::File { content: FileContent::default(), allocated: 0 }, DiskEvent::NewFile(inode))
            }
        };
        self.nodes.push(node);
        self.record(event);
        self.change_names(parent, NameChange::Add(name.into(), inode));
        Ok(inode)
    }

    pub fn remove(&mut self, path: &Path, is_directory: bool) -> Result<(), Errno> {
        let ((parent, name), inode) = (self.parent(path)?, self.find(path)?);
        match &mut self.nodes[inode as usize] {
            Node::Directory(_) if !is_directory => return Err(libc::EISDIR),
            Node::Directory(names) if !names.is_empty() => return Err(libc::ENOTEMPTY),
            Node::File { .. } if is_directory => return Err(libc::ENOTDIR),
            Node::File { allocated, .. } => *allocated = 0,
            Node::Directory(_) => {}
        }
        self.change_names(parent, NameChange::Remove(name.into()));
        Ok(())
    }

    pub fn rename(&mut self, from: &Path, to: &Path) -> Result<(), Errno> {
        let (inode, (source, old), (target, new)) = (self.find(from)?, self.parent(from)?, self.parent(to)?);
        if source == target {
            self.change_names(source, NameChange::Rename(old.into(), new.into()));
        } else {
            self.change_names(target, NameChange::Add(new.into(), inode));
            self.change_names(source, NameChange::Remove(old.into()));
        }
        Ok(())
    }

    /// Makes sure that the file has space up to `end`.
    pub fn allocate(&mut self, inode: Inode, end: u64) -> Result<(), Errno> {
        let free = if self.room == CAPACITY_BYTES { u64::MAX } else { self.free_bytes() };
        let Node::File { allocated, .. } = &mut self.nodes[inode as usize] else { return Err(libc::EISDIR) };
        let end = end.next_multiple_of(BLOCK_BYTES);
        if end.saturating_sub(*allocated) > free {
            self.faults.has_lacked_space = true;
            return Err(libc::ENOSPC);
        }
        *allocated = end.max(*allocated);
        Ok(())
    }

    /// Writes as many bytes as fit, and returns their number.
    pub fn write(&mut self, inode: Inode, offset: u64, data: &[u8]) -> Result<usize, Errno> {
        let fitting = match self.node(inode) {
            Node::File { allocated, .. } if self.room < CAPACITY_BYTES => {
                (allocated + self.free_bytes()).saturating_sub(offset)
            }
            Node::File { .. } | Node::Directory(_) => u64::MAX,
        };
        let count = data.len().min(fitting.max(1) as usize);
        self.change(inode, FileChange::Write(offset, data[..count].to_vec())).map(|()| count)
    }

    pub fn change(&mut self, inode: Inode, change: FileChange) -> Result<(), Errno> {
        if let FileChange::Write(offset, data) = &change {
            self.allocate(inode, offset + data.len() as u64)?;
        }
        let Node::File { content, allocated } = &mut self.nodes[inode as usize] else {
            return Err(libc::EISDIR);
        };
        match &change {
            FileChange::Write(offset, data) => content.write(*offset, data),
            FileChange::SetLength(length) => {
                content.set_length(*length);
                *allocated = (*allocated).min(length.next_multiple_of(BLOCK_BYTES));
            }
        }
        self.record(DiskEvent::File(inode, change));
        Ok(())
    }

    /// Returns the number to pass to [`Storage::end_sync`].
    pub fn begin_sync(&mut self, inode: Inode) -> u64 {
        self.syncs += 1;
        self.record(DiskEvent::SyncBegins(self.syncs, inode));
        self.syncs
    }

    pub fn end_sync(&mut self, sync: u64) {
        self.record(DiskEvent::SyncEnds(sync));
    }

    /// Some unsynced data never reaches the disk, but readers see it until the cache is dropped.
    pub fn fail_sync(&mut self, inode: Inode, random: &mut StdRng) {
        self.model.fail_sync(inode, &mut Fate::random(random.random()));
    }

    pub fn drop_cache(&mut self, inode: Inode) {
        if let Node::File { content, .. } = &mut self.nodes[inode as usize] {
            *content = self.model.written_back(inode).unwrap_or_default();
        }
    }

    pub fn free_bytes(&self) -> u64 {
        self.room.saturating_sub(self.used_bytes())
    }

    pub fn fill(&mut self, free_bytes: Option<u64>) {
        self.room = free_bytes.map_or(CAPACITY_BYTES, |free| self.used_bytes() + free - free % BLOCK_BYTES);
    }

    pub fn cut_power(&mut self, random: &mut StdRng) {
        let mut fate = if random.random_ratio(1, 3) { Fate::Lost } else { Fate::random(random.random()) };
        let old = std::mem::replace(self, Self::new(random));
        for (path, content) in old.model.after_cut(&mut fate) {
            let inode =
                self.create(&path, content.is_none()).expect("an image lists a directory before its files");
            let Some(content) = content else { continue };
            let writes = content.parts().map(|(offset, data)| FileChange::Write(offset, data.to_vec()));
            for change in writes.chain([FileChange::SetLength(content.length())]) {
                self.change(inode, change).expect("an empty disk has room");
            }
            self.allocate(inode, content.length()).expect("an empty disk has room");
        }
        for inode in 0..self.nodes.len() {
            let sync = self.begin_sync(inode as Inode);
            self.end_sync(sync);
        }
        (self.faults, self.sync_micros, self.room) = (old.faults, old.sync_micros, old.room);
    }

    fn used_bytes(&self) -> u64 {
        self.nodes
            .iter()
            .map(|node| if let Node::File { allocated, .. } = node { *allocated } else { 0 })
            .sum()
    }

    fn parent<'a>(&self, path: &'a Path) -> Result<(Inode, &'a OsStr), Errno> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(libc::EINVAL)?;
        let parent = self.find(parent)?;
        matches!(self.node(parent), Node::Directory(_)).then_some((parent, name)).ok_or(libc::ENOTDIR)
    }

    fn change_names(&mut self, directory: Inode, change: NameChange) {
        if let Node::Directory(names) = &mut self.nodes[directory as usize] {
            change.apply(names);
        }
        if let Some(trap) = &mut self.faults.trap {
            trap.waits_for_name = false;
        }
        self.record(DiskEvent::Names(directory, change));
    }

    fn record(&mut self, event: DiskEvent) {
        self.model.handle(event).expect("the model has seen all earlier events");
    }
}
