//! Files that `pd-ctl` writes. A file gets its name once it is complete.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::failure::Failure;

/// Fails if the file exists, because no command may replace a file.
pub fn refuse_existing(path: &Path) -> Result<(), Failure> {
    if path.exists() {
        return Err(Failure::typed(format!("{} exists already\n", path.display()))
            .advise("choose a file that does not exist yet"));
    }
    Ok(())
}

/// Converts an I/O error into a failure that names the path.
pub fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::local(format!("{}: {error}\n", path.display())).advise("nothing was changed")
}

/// A file that is not complete yet. It is removed unless it is kept.
pub struct Draft {
    pub path: PathBuf,
    pub file: File,
}

impl Draft {
    /// Creates the file. Only its owner can read it, because it can contain secrets of clients.
    pub fn new(target: &Path) -> Result<Draft, Failure> {
        let path = Draft::path(target)?;
        let created = File::options().write(true).create_new(true).mode(0o600).open(&path);
        match created {
            Ok(file) => Ok(Draft { path, file }),
            Err(error) => Err(failed(&path, &error)),
        }
    }

    /// Where the file is until it is kept.
    pub fn path(target: &Path) -> Result<PathBuf, Failure> {
        let name = target
            .file_name()
            .ok_or_else(|| Failure::typed(format!("{} is not a file\n", target.display())))?;
        let mut name = name.to_owned();
        name.push(".part");
        Ok(target.with_file_name(name))
    }

    /// Gives the file its name.
    pub fn keep(self, target: &Path) -> io::Result<()> {
        fs::rename(&self.path, target)?;
        // The new name must survive a power cut, too.
        let directory =
            target.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(directory)?.sync_all()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // After `keep` there is no such file any more.
        let _ = fs::remove_file(&self.path);
    }
}
