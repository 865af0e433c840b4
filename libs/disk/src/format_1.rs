//! Maps of format 1, which were sled databases.
//!
//! sled does not sync its files below `blobs/`, which hold large values. It also moves old data and writes
//! over the former place before the new place is synced. So a power cut could lose acknowledged data.
//!
//! sled writes even to a database that is only read. So the old files are copied first. Otherwise, a power
//! cut could damage them before the new map is durable.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use bytes::Bytes;
use rustix::fs::statvfs;

use crate::space::{Free, ROOM_FROM};
use crate::{Batch, Map};

/// Names in the directory of a sled database. Other files of sled have names that begin with `snap.`.
const FILES: [&str; 3] = ["db", "conf", "blobs"];
/// Directory for a copy of these files. sled opens only this copy.
const COPY: &str = "format-1.copy";
/// Cache of sled, in bytes. Its own default is 1 GB.
const CACHE_BYTES: u64 = 128 << 20;
/// Size of a batch of entries that are copied into the new map, in bytes.
const BATCH_BYTES: usize = 4 << 20;
/// Free bytes that are needed for each byte of the old files: one for their copy, and two for the new map,
/// whose pages can be half empty.
const BYTES_PER_OLD_BYTE: u64 = 3;

pub(crate) fn is_in(directory: &Path) -> bool {
    directory.join("db").exists()
}

/// Checks that there is room to copy the sled database in `directory`, if there is one.
pub(crate) fn check_room(directory: &Path) -> io::Result<()> {
    if !is_in(directory) {
        return Ok(());
    }
    let needed = size_of_files(directory)?.saturating_mul(BYTES_PER_OLD_BYTE).saturating_add(ROOM_FROM.bytes);
    let free = Free::of(&statvfs(directory)?).bytes;
    if free >= needed {
        return Ok(());
    }
    let (directory, needed_mib, free_mib) = (directory.display(), needed.div_ceil(1 << 20), free >> 20);
    let reason = format!(
        "the data in {directory} has an older format. Copying it into the current one needs {needed_mib} MiB of \
         free disk space, but only {free_mib} MiB are free. Nothing was changed, so make room on the disk \
         and restart"
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, reason))
}

fn size_of_files(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !is_of_sled(&entry.file_name().to_string_lossy()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            for blob in fs::read_dir(entry.path())? {
                bytes += blob?.metadata()?.len();
            }
        } else {
            bytes += entry.metadata()?.len();
        }
    }
    Ok(bytes)
}

/// Copies the entries of the sled database in `directory` into `map`, if there is one.
pub(crate) fn copy(directory: &Path, map: &Map) -> io::Result<()> {
    if !is_in(directory) {
        return Ok(());
    }
    tracing::info!(directory = %directory.display(), "copying data of an older format into the current one");
    let aside = directory.join(COPY);
    remove_copy(&aside)?;
    let copied = copy_files(directory, &aside).and_then(|()| copy_entries(&aside, map));
    // The files are removed after an error, too, because the next start needs the room.
    let removed = remove_copy(&aside);
    let keys = copied?;
    removed?;
    tracing::info!(directory = %directory.display(), keys, "copied the data into the current format");
    Ok(())
}

/// Returns the number of entries.
fn copy_entries(aside: &Path, map: &Map) -> io::Result<u64> {
    let old = sled::Config::new().path(aside).cache_capacity(CACHE_BYTES).flush_every_ms(None).open()?;
    let (mut batch, mut bytes, mut keys) = (Batch::default(), 0, 0_u64);
    for entry in &*old {
        let (key, value) = entry?;
        bytes += key.len() + value.len();
        keys += 1;
        batch.put(key.to_vec(), Bytes::copy_from_slice(&value));
        if bytes >= BATCH_BYTES {
            map.write(std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    map.write(batch)?;
    Ok(keys)
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (name, path) = (entry.file_name(), to.join(entry.file_name()));
        if !is_of_sled(&name.to_string_lossy()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::create_dir(&path)?;
            for blob in fs::read_dir(entry.path())? {
                let blob = blob?;
                copy_file(&blob.path(), &path.join(blob.file_name()))?;
            }
        } else {
            copy_file(&entry.path(), &path)?;
        }
    }
    Ok(())
}

/// Uses plain reads and writes, which the tests of power cuts can record.
fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let (mut from, mut to) = (File::open(from)?, File::create_new(to)?);
    let mut buffer = vec![0; 1 << 20];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            read => to.write_all(&buffer[..read])?,
        }
    }
}

fn remove_copy(aside: &Path) -> io::Result<()> {
    match fs::remove_dir_all(aside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn is_of_sled(name: &str) -> bool {
    FILES.contains(&name) || name.starts_with("snap.")
}

/// Removes the files that [`copy`] has read. Called once the new map is durable.
pub(crate) fn remove(directory: &Path) -> io::Result<()> {
    if !is_in(directory) {
        return Ok(());
    }
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        // `db` is removed last, because it shows that there is something left to remove.
        if name == "db" || !(is_of_sled(&name) || name == COPY) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_file(directory.join("db"))
}
