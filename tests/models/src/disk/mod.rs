//! A model of a disk that loses power. It receives the changes and syncs of a process, and shows what a power
//! cut leaves.
//!
//! Synced data always survives. Unsynced data may survive, be lost, or survive in part. `file.rs` and
//! `directory.rs` describe how. Two models differ in how file names become durable, see [`NameSyncs`].

mod content;
mod directory;
mod file;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};

pub use content::FileContent;
use directory::Directory;
pub use directory::NameChange;
use file::File;
pub use file::FileChange;

/// Identifies a file or directory independently of its names.
pub type Inode = u64;

/// The root directory of the disk.
pub const ROOT: Inode = 0;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskEvent {
    /// A new file, empty and without a name.
    NewFile(Inode),
    /// A new directory, empty and without a name.
    NewDirectory(Inode),
    /// The content or length of a file has changed.
    File(Inode, FileChange),
    /// The names in a directory have changed.
    Names(Inode, NameChange),
    /// A sync of this file or directory begins. The first number identifies the sync.
    SyncBegins(u64, Inode),
    /// The sync with this number has returned.
    SyncEnds(u64),
}

/// How file names become durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NameSyncs {
    /// By a sync of their directory, as POSIX and the Linux manual say
    #[default]
    Strict,
    /// By any sync: ext4 and xfs write one journal, which has the synced change and all changes before it
    Journal,
}

/// The outcome of unsynced changes in a power cut.
#[derive(Debug)]
pub enum Fate {
    /// All of them are lost.
    Lost,
    /// All of them survive, as if only the process had ended.
    Kept,
    /// Each one survives or not at random.
    Random(Box<StdRng>),
}

impl Fate {
    #[must_use]
    pub fn random(seed: u64) -> Fate {
        Fate::Random(Box::new(StdRng::seed_from_u64(seed)))
    }
}

/// Files and directories by path, relative to the root. `None` is a directory.
pub type Image = BTreeMap<PathBuf, Option<FileContent>>;

#[derive(Debug)]
pub struct Disk {
    names: NameSyncs,
    nodes: BTreeMap<Inode, Node>,
    /// Syncs in progress: the files and directories that each covers, with the number of covered changes.
    syncs: BTreeMap<u64, Vec<(Inode, u64)>>,
}

#[derive(Debug)]
enum Node {
    File(File),
    Directory(Directory),
}

impl Disk {
    #[must_use]
    pub fn new(names: NameSyncs) -> Disk {
        Disk { names, nodes: [(ROOT, Node::Directory(Directory::default()))].into(), syncs: BTreeMap::new() }
    }

    /// Applies an event.
    ///
    /// # Errors
    ///
    /// If the event contradicts earlier ones.
    pub fn handle(&mut self, event: DiskEvent) -> Result<()> {
        match event {
            DiskEvent::NewFile(inode) => {
                self.nodes.insert(inode, Node::File(File::default()));
            }
            DiskEvent::NewDirectory(inode) => {
                self.nodes.insert(inode, Node::Directory(Directory::default()));
            }
            DiskEvent::File(inode, change) => match self.nodes.get_mut(&inode) {
                Some(Node::File(file)) => file.change(change),
                other => bail!("{change:?} of {other:?}"),
            },
            DiskEvent::Names(inode, change) => match self.nodes.get_mut(&inode) {
                Some(Node::Directory(directory)) => directory.change(change),
                other => bail!("{change:?} of {other:?}"),
            },
            DiskEvent::SyncBegins(sync, inode) => {
                ensure!(self.nodes.contains_key(&inode), "sync of an unknown file");
                let covered = self.nodes.iter().filter_map(|(of, node)| match node {
                    Node::File(file) => (*of == inode).then(|| (*of, file.changes())),
                    Node::Directory(directory) => {
                        (*of == inode || self.names == NameSyncs::Journal).then(|| (*of, directory.changes()))
                    }
                });
                self.syncs.insert(sync, covered.collect());
            }
            DiskEvent::SyncEnds(sync) => {
                for (inode, changes) in self.syncs.remove(&sync).context("end of an unknown sync")? {
                    match self.nodes.get_mut(&inode) {
                        Some(Node::File(file)) => file.sync(changes),
                        Some(Node::Directory(directory)) => directory.sync(changes),
                        None => {}
                    }
                }
            }
        }
        Ok(())
    }

    /// Records that a sync of a file has failed, so that its unsynced data has the given fate.
    pub fn fail_sync(&mut self, inode: Inode, fate: &mut Fate) {
        if let Some(Node::File(file)) = self.nodes.get_mut(&inode) {
            file.fail_sync(fate);
        }
    }

    /// Returns what the disk will hold of a file once everything is written back.
    pub fn written_back(&self, inode: Inode) -> Option<FileContent> {
        match self.nodes.get(&inode)? {
            Node::File(file) => Some(file.after_cut(&mut Fate::Kept)),
            Node::Directory(_) => None,
        }
    }

    /// Returns the content of the disk if the power is cut now.
    pub fn after_cut(&self, fate: &mut Fate) -> Image {
        let mut image = Image::new();
        self.add_directory(&mut image, ROOT, Path::new(""), fate);
        image
    }

    fn add_directory(&self, image: &mut Image, inode: Inode, path: &Path, fate: &mut Fate) {
        let Some(Node::Directory(directory)) = self.nodes.get(&inode) else { return };
        for (name, inode) in directory.after_cut(fate) {
            let path = path.join(name);
            match self.nodes.get(&inode) {
                Some(Node::File(file)) => {
                    image.insert(path, Some(file.after_cut(fate)));
                }
                Some(Node::Directory(_)) => {
                    image.insert(path.clone(), None);
                    self.add_directory(image, inode, &path, fate);
                }
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(events: impl IntoIterator<Item = DiskEvent>) -> Disk {
        disk_with(NameSyncs::Strict, events)
    }

    fn disk_with(names: NameSyncs, events: impl IntoIterator<Item = DiskEvent>) -> Disk {
        let mut disk = Disk::new(names);
        events.into_iter().for_each(|event| disk.handle(event).unwrap());
        disk
    }

    fn paths(image: &Image) -> Vec<String> {
        image.keys().map(|path| path.display().to_string()).collect()
    }

    fn new_file_with_data() -> Vec<DiskEvent> {
        vec![
            DiskEvent::NewDirectory(1),
            DiskEvent::Names(ROOT, NameChange::Add("folder".into(), 1)),
            DiskEvent::SyncBegins(0, ROOT),
            DiskEvent::SyncEnds(0),
            DiskEvent::NewFile(2),
            DiskEvent::Names(1, NameChange::Add("file".into(), 2)),
            DiskEvent::File(2, FileChange::Write(0, b"data".to_vec())),
        ]
    }

    #[test]
    fn the_sync_of_a_new_file_does_not_sync_its_name() {
        let mut events = new_file_with_data();
        events.extend([DiskEvent::SyncBegins(1, 2), DiskEvent::SyncEnds(1)]);
        let mut disk = disk(events);
        assert_eq!(paths(&disk.after_cut(&mut Fate::Lost)), ["folder"]);
        disk.handle(DiskEvent::SyncBegins(2, 1)).unwrap();
        assert_eq!(paths(&disk.after_cut(&mut Fate::Lost)), ["folder"], "it has not returned");
        disk.handle(DiskEvent::SyncEnds(2)).unwrap();
        let image = disk.after_cut(&mut Fate::Lost);
        assert_eq!(image[Path::new("folder/file")], Some(FileContent::from(&b"data"[..])));
    }

    #[test]
    fn with_one_journal_it_does() {
        let mut events = new_file_with_data();
        events.extend([DiskEvent::SyncBegins(1, 2), DiskEvent::SyncEnds(1)]);
        let disk = disk_with(NameSyncs::Journal, events);
        assert_eq!(paths(&disk.after_cut(&mut Fate::Lost)), ["folder", "folder/file"]);
    }

    #[test]
    fn the_sync_of_a_directory_leaves_new_files_empty() {
        let mut events = new_file_with_data();
        events.extend([DiskEvent::SyncBegins(1, 1), DiskEvent::SyncEnds(1)]);
        let disk = disk(events);
        assert_eq!(disk.after_cut(&mut Fate::Lost)[Path::new("folder/file")], Some(FileContent::default()));
        let kept = disk.after_cut(&mut Fate::Kept);
        assert_eq!(kept[Path::new("folder/file")], Some(FileContent::from(&b"data"[..])));
    }

    #[test]
    fn one_seed_gives_one_image() {
        let disk = disk(new_file_with_data());
        let image = |seed| disk.after_cut(&mut Fate::random(seed));
        assert!((0..20).all(|seed| image(seed) == image(seed)));
        assert!((0..20).any(|seed| image(seed) != image(0)));
    }
}
