//! The names in a directory of the simulated disk: the synced names, and the changes that a power cut may
//! lose.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;

use rand::RngExt;

use super::{Fate, Inode};

pub type DirectoryNames = BTreeMap<OsString, Inode>;

#[derive(Debug, Default)]
pub struct Directory {
    synced: DirectoryNames,
    /// Changes since the last sync, in order.
    unsynced: VecDeque<NameChange>,
    /// Number of synced changes.
    synced_changes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NameChange {
    /// A new file or directory, or a hard link to a file.
    Add(OsString, Inode),
    Remove(OsString),
    /// The old and the new name. The new name may have been in use.
    Rename(OsString, OsString),
}

impl Directory {
    /// Adds an unsynced change.
    pub fn change(&mut self, change: NameChange) {
        self.unsynced.push_back(change);
    }

    /// Returns the number of changes so far. A sync that begins now covers exactly these.
    pub fn changes(&self) -> u64 {
        self.synced_changes + self.unsynced.len() as u64
    }

    /// Records that a sync has returned which covers the first `changes` changes.
    pub fn sync(&mut self, changes: u64) {
        while self.synced_changes < changes
            && let Some(change) = self.unsynced.pop_front()
        {
            change.apply(&mut self.synced);
            self.synced_changes += 1;
        }
    }

    /// Returns the names after a power cut. Names go through the journal of the file system in order, so the
    /// directory looks as it did after one of its changes.
    pub fn after_cut(&self, fate: &mut Fate) -> DirectoryNames {
        let survivors = match fate {
            Fate::Lost => 0,
            Fate::Kept => self.unsynced.len(),
            Fate::Random(random) => random.random_range(0..=self.unsynced.len()),
        };
        let mut names = self.synced.clone();
        self.unsynced.iter().take(survivors).for_each(|change| change.apply(&mut names));
        names
    }
}

impl NameChange {
    pub fn apply(&self, names: &mut DirectoryNames) {
        match self {
            NameChange::Add(name, inode) => {
                names.insert(name.clone(), *inode);
            }
            NameChange::Remove(name) => {
                names.remove(name);
            }
            NameChange::Rename(from, to) => {
                if let Some(inode) = names.remove(from) {
                    names.insert(to.clone(), inode);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_survive_in_their_order() {
        let mut directory = Directory::default();
        directory.change(NameChange::Add("a".into(), 1));
        directory.sync(1);
        directory.change(NameChange::Add("b".into(), 2));
        directory.change(NameChange::Rename("b".into(), "a".into()));
        directory.change(NameChange::Remove("a".into()));
        let outcome = |seed| {
            let names = directory.after_cut(&mut Fate::random(seed));
            names.into_iter().map(|(name, inode)| format!("{}{inode}", name.display())).collect::<String>()
        };
        let found: BTreeSet<String> = (0..100).map(outcome).collect();
        assert_eq!(found, ["a1", "a1b2", "a2", ""].map(str::to_string).into());
        assert_eq!(directory.after_cut(&mut Fate::Lost).len(), 1);
        assert_eq!(directory.after_cut(&mut Fate::Kept).len(), 0);
    }
}
