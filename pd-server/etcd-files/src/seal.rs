//! Keeps etcd from starting on a directory, without changing its files.
//!
//! The seal is a directory that etcd takes for the last file of its log. etcd fails to read it before it
//! votes or serves, and exits with an error that shows the name. So the name tells the operator what to do.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::WAL;

/// etcd parses only this much of the name, and checks the end.
const START: &str = "ffffffffffffffff-0000000000000000.wal.";
const END: &str = ".wal";

/// Seals a directory durably, unless it has a seal. `note` becomes part of a file name.
pub fn seal(data_dir: &Path, note: &str) -> io::Result<()> {
    match seal_of(data_dir) {
        Some(_) => Ok(()),
        None => disk::create_directory(&path(data_dir, note)),
    }
}

/// Like [`seal`], but gives an existing seal this note. The directory is sealed all the time.
pub fn reseal(data_dir: &Path, note: &str) -> io::Result<()> {
    let Some(before) = seal_of(data_dir).filter(|before| before != note) else { return seal(data_dir, note) };
    fs::rename(path(data_dir, &before), path(data_dir, note))?;
    disk::sync_directory(&data_dir.join(WAL))
}

/// The note of the seal, if the directory has one.
pub fn seal_of(data_dir: &Path) -> Option<String> {
    let mut entries = fs::read_dir(data_dir.join(WAL)).ok()?.flatten();
    entries.find_map(|entry| {
        Some(entry.file_name().to_str()?.strip_prefix(START)?.strip_suffix(END)?.to_owned())
    })
}

/// Removes the seal durably, if there is one.
pub fn unseal(data_dir: &Path) -> io::Result<()> {
    let Some(note) = seal_of(data_dir) else { return Ok(()) };
    fs::remove_dir(path(data_dir, &note))?;
    disk::sync_directory(&data_dir.join(WAL))
}

fn path(data_dir: &Path, note: &str) -> PathBuf {
    data_dir.join(WAL).join(format!("{START}{note}{END}"))
}
