//! The file with the shell's history. It is in the user's state directory, and only the user can read it.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Most lines that are kept. 2,000 lines are weeks of work and need very little disk space.
pub const LINES_MAX: usize = 2_000;

/// Returns the history file. It is created with mode 0600 in a directory with mode 0700. If others can read
/// an existing file, its mode is changed to 0600.
///
/// Fails if neither `XDG_STATE_HOME` nor `HOME` is set, or if the file cannot be created.
pub fn file() -> io::Result<PathBuf> {
    let home = || std::env::var_os("HOME").map(|home| Path::new(&home).join(".local/state"));
    let state =
        std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute()).or_else(home);
    let state = state.ok_or_else(|| io::Error::other("neither XDG_STATE_HOME nor HOME is set"))?;
    in_directory(&state.join("pd-ctl"))
}

fn in_directory(directory: &Path) -> io::Result<PathBuf> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let path = directory.join("history");
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&path)?;
    let mut permissions = file.metadata()?.permissions();
    if permissions.mode() & 0o077 != 0 {
        permissions.set_mode(0o600);
        file.set_permissions(permissions)?;
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::in_directory;

    #[test]
    fn only_the_user_may_read_it_even_if_it_was_open() {
        let directory = tempfile::tempdir().unwrap();
        let path = in_directory(&directory.path().join("a/pd-ctl")).unwrap();
        let mode = |path: &std::path::Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert_eq!(in_directory(&directory.path().join("a/pd-ctl")).unwrap(), path);
        assert_eq!(mode(&path), 0o600);
    }
}
