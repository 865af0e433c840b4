//! The directory of the state machine. Each received snapshot is installed into a new generation. Then one
//! atomic step replaces the pointer to the current generation, so that a crash leaves the old state or the
//! new one, never a mixture.
//!
//! ```text
//! <directory>/current   number of the current generation, as text
//! <directory>/<number>  a map (crate `disk`)
//! ```

use std::path::PathBuf;
use std::{fs, io};

const POINTER: &str = "current";

#[derive(Clone, Debug)]
pub(super) struct Generations {
    directory: PathBuf,
}

impl Generations {
    /// Opens or creates the directory and returns the number of the current generation. Removes other
    /// generations that a crash left behind.
    pub(super) fn open(directory: PathBuf) -> io::Result<(Self, u64)> {
        disk::create_directory(&directory)?;
        let generations = Self { directory };
        let current = match fs::read_to_string(generations.directory.join(POINTER)) {
            Ok(text) => text.trim().parse().map_err(|_| generations.broken_pointer(&text))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                generations.set_current(1)?;
                1
            }
            Err(error) => return Err(error),
        };
        // The process may have been killed right after the pointer was replaced.
        disk::sync_directory(&generations.directory)?;
        generations.remove_others(current)?;
        Ok((generations, current))
    }

    pub(super) fn path(&self, generation: u64) -> PathBuf {
        self.directory.join(generation.to_string())
    }

    /// Makes a generation the current one. Its files must be synced before.
    pub(super) fn set_current(&self, generation: u64) -> io::Result<()> {
        disk::replace(&self.directory.join(POINTER), format!("{generation}\n").as_bytes())
    }

    /// Removes a generation that is not current. If that fails, the next start removes it.
    pub(super) fn remove(&self, generation: u64) -> io::Result<()> {
        match fs::remove_dir_all(self.path(generation)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn remove_others(&self, current: u64) -> io::Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let generation = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
            if generation.is_some_and(|generation| generation != current) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    }

    fn broken_pointer(&self, text: &str) -> io::Error {
        let path = self.directory.join(POINTER);
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{} must hold the number of a generation, not {text:?}", path.display()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_generation_in_force_survives_a_crash() {
        let dir = tempfile::tempdir().unwrap();
        let (generations, current) = Generations::open(dir.path().join("state")).unwrap();
        assert_eq!(current, 1);
        fs::create_dir(generations.path(1)).unwrap();
        fs::create_dir(generations.path(2)).unwrap();
        // A crash before the pointer was replaced.
        let (generations, current) = Generations::open(dir.path().join("state")).unwrap();
        assert_eq!((current, generations.path(1).exists(), generations.path(2).exists()), (1, true, false));
        // A crash after the pointer was replaced.
        fs::create_dir(generations.path(2)).unwrap();
        generations.set_current(2).unwrap();
        let (generations, current) = Generations::open(dir.path().join("state")).unwrap();
        assert_eq!((current, generations.path(1).exists(), generations.path(2).exists()), (2, false, true));
    }

    #[test]
    fn a_broken_pointer_is_named() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(POINTER), "zwei").unwrap();
        let error = Generations::open(dir.path().to_path_buf()).unwrap_err().to_string();
        assert!(error.contains("current") && error.contains("zwei"), "{error}");
    }
}
