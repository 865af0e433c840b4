//! The data directory of a store: its lock, and the file `ident` with the IDs of cluster and store.
//!
//! | in the directory | what it is |
//! |---|---|
//! | `LOCK` | locked by the process that uses the directory |
//! | `ident` | TOML: `cluster_id`, `store_id`, `format` |
//! | `removed` | exists once PD has removed the store permanently; no store can use the directory again |
//! | `reserve` | space that is freed when the disk is full |
//! | `data/` | the engine, with keys as in `keys.rs` |
//! | `raft/` | the Raft logs of all Regions, and snapshots in transit |

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Map, Space};
use serde::{Deserialize, Serialize};
use tracing::info;

use crate::StoreId;

/// The content of the file `ident`. It is written before the store registers with PD, and the IDs never
/// change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ident {
    pub cluster_id: u64,
    pub store_id: u64,
}

/// Format of the data directory. In format 1, the data was a sled database, and `ident` did not name the
/// format.
const FORMAT: u32 = 2;
const DATA: &str = "data";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct IdentFile {
    cluster_id: u64,
    store_id: u64,
    #[serde(default = "first_format")]
    format: u32,
}

fn first_format() -> u32 {
    1
}

impl Ident {
    pub fn store(&self) -> StoreId {
        StoreId(self.store_id)
    }
}

/// A data directory that is locked for this process as long as this value lives.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    space: Arc<Space>,
    _lock: File,
}

/// Why a directory cannot be used. The text names the directory.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error("data directory {dir}: {error}")]
    Io { dir: String, error: io::Error },
    #[error("data directory {0} is in use by another process")]
    InUse(String),
    #[error(
        "data directory {dir} belongs to cluster {theirs}, but PD serves cluster {ours}. If you need the \
         data, keep the directory and point the store at its own PD. If that PD was replaced, the new one \
         has to take over cluster {theirs} (pd-server --take-over). Start with an empty directory only if \
         the data may be discarded"
    )]
    OtherCluster { dir: String, theirs: u64, ours: u64 },
    #[error(
        "data directory {0} contains data but no file `ident`, so it is damaged or does not belong to a store"
    )]
    NoIdent(String),
    #[error(
        "data directory {dir} belongs to store {store}, which was permanently removed from the cluster. It \
         cannot be reused, so start a new store with an empty directory"
    )]
    Removed { dir: String, store: StoreId },
    #[error("data directory {dir}: file `ident` is damaged: {error}")]
    BrokenIdent { dir: String, error: String },
}

/// Whether the data has an older format. Once an upgrade has begun, this is false, because the new ident is
/// written first.
fn is_older(path: &Path) -> bool {
    let text = fs::read_to_string(path.join("ident")).unwrap_or_default();
    toml::from_str::<IdentFile>(&text).is_ok_and(|ident| ident.format < FORMAT)
}

fn make_private(path: &Path) {
    if let Err(error) = disk::make_private(path) {
        info!(path = %path.display(), %error, "other users may be able to read the data directory");
    }
}

impl DataDir {
    /// Creates the directory if it is missing, and locks it.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        let io = |error| DirectoryError::Io { dir: path.display().to_string(), error };
        disk::create_directory(path).and_then(|()| disk::sync_existing_directory(path)).map_err(io)?;
        // Without an ident, an existing directory may belong to somebody else.
        if path.join("ident").exists() {
            make_private(path);
        }
        let lock = File::create(path.join("LOCK")).map_err(io)?;
        match lock.try_lock() {
            Ok(()) => {
                if is_older(path) {
                    // This check comes before the reserve takes space. Without enough space for the upgrade,
                    // the older version must still be able to run.
                    Map::check_upgrade(&path.join(DATA)).map_err(io)?;
                }
                let space = Space::watch(path).map_err(io)?;
                Ok(Self { path: path.to_owned(), space, _lock: lock })
            }
            Err(TryLockError::WouldBlock) => Err(DirectoryError::InUse(path.display().to_string())),
            Err(TryLockError::Error(error)) => Err(io(error)),
        }
    }

    pub fn space(&self) -> &Arc<Space> {
        &self.space
    }

    pub fn engine(&self) -> PathBuf {
        self.path.join(DATA)
    }

    pub fn raft(&self) -> PathBuf {
        self.path.join("raft")
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the ident of a directory that a store has used, or `None` for a new directory. Fails if the
    /// directory belongs to another cluster, or if PD has removed its store permanently.
    pub fn ident(&self, cluster_id: u64) -> Result<Option<Ident>, DirectoryError> {
        let dir = self.path.display().to_string();
        let text = match fs::read_to_string(self.path.join("ident")) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let data = self.engine().exists() || self.raft().exists();
                return if data { Err(DirectoryError::NoIdent(dir)) } else { Ok(None) };
            }
            Err(error) => return Err(DirectoryError::Io { dir, error }),
        };
        let broken = |error: String| DirectoryError::BrokenIdent { dir: dir.clone(), error };
        let file: IdentFile = toml::from_str(&text).map_err(|error| broken(error.message().to_owned()))?;
        if !(1..=FORMAT).contains(&file.format) {
            return Err(broken(format!(
                "its format is {}, but this program supports 1 to {FORMAT}",
                file.format
            )));
        }
        let ident = Ident { cluster_id: file.cluster_id, store_id: file.store_id };
        if ident.cluster_id != cluster_id {
            return Err(DirectoryError::OtherCluster { dir, theirs: ident.cluster_id, ours: cluster_id });
        }
        if self.path.join("removed").exists() {
            return Err(DirectoryError::Removed { dir, store: ident.store() });
        }
        if file.format < FORMAT {
            // The ident is written before the data is converted, so that an older version never opens partly
            // converted data.
            self.write_ident(ident)?;
        }
        Ok(Some(ident))
    }

    /// Replaces the file atomically and durably. From now on, the directory belongs to this store.
    pub fn write_ident(&self, ident: Ident) -> Result<(), DirectoryError> {
        make_private(&self.path);
        let Ident { cluster_id, store_id } = ident;
        let text = toml::to_string(&IdentFile { cluster_id, store_id, format: FORMAT });
        let text = text.map_err(io::Error::other);
        let written = text.and_then(|text| self.write("ident", &text));
        written.map_err(|error| DirectoryError::Io { dir: self.path.display().to_string(), error })
    }

    /// Records durably that PD has removed this store permanently. PD itself forgets this once the store's
    /// tombstone is deleted. If the store could then register again with its old ID, it would bring back
    /// replicas that were replaced in the meantime.
    pub fn mark_removed(&self, store: StoreId) -> Result<(), DirectoryError> {
        let written =
            self.write("removed", &format!("store {store} was removed from its cluster for good\n"));
        written.map_err(|error| DirectoryError::Io { dir: self.path.display().to_string(), error })
    }

    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        disk::replace(&self.path.join(name), text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const IDENT: Ident = Ident { cluster_id: 7, store_id: 4 };

    #[test]
    fn a_directory_remembers_whose_it_is() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(&temp.path().join("new/deep")).unwrap();
        assert_eq!(dir.ident(7).unwrap(), None);
        dir.write_ident(IDENT).unwrap();
        assert_eq!(dir.ident(7).unwrap(), Some(IDENT));
        let text = dir.ident(8).unwrap_err().to_string();
        assert!(text.contains("cluster 7") && text.contains("cluster 8"), "{text}");
    }

    #[test]
    fn a_directory_is_private_once_it_belongs_to_the_store() {
        let temp = tempfile::tempdir().unwrap();
        let mode = || fs::metadata(temp.path()).unwrap().permissions().mode() & 0o777;
        fs::set_permissions(temp.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        assert_eq!(mode(), 0o755, "it may belong to somebody else");
        dir.write_ident(IDENT).unwrap();
        assert_eq!(mode(), 0o700);
    }

    #[test]
    fn a_removed_store_has_no_second_life() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        dir.write_ident(IDENT).unwrap();
        for _ in 0..2 {
            dir.mark_removed(IDENT.store()).unwrap();
            let text = dir.ident(7).unwrap_err().to_string();
            assert!(text.contains("store 4") && text.contains(temp.path().to_str().unwrap()), "{text}");
        }
    }

    #[test]
    fn an_ident_of_format_1_is_raised_and_a_newer_one_refused() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        fs::write(temp.path().join("ident"), "cluster_id = 7\nstore_id = 4\n").unwrap();
        assert_eq!(dir.ident(7).unwrap(), Some(IDENT));
        let text = fs::read_to_string(temp.path().join("ident")).unwrap();
        assert_eq!(text, "cluster_id = 7\nstore_id = 4\nformat = 2\n");
        fs::write(temp.path().join("ident"), text.replace("format = 2", "format = 3")).unwrap();
        assert!(dir.ident(7).unwrap_err().to_string().contains("its format is 3"));
    }

    #[test]
    fn without_room_for_the_upgrade_the_directory_stays_as_it_is() {
        let temp = tempfile::tempdir().unwrap();
        let format_1 = "cluster_id = 7\nstore_id = 4\n";
        fs::write(temp.path().join("ident"), format_1).unwrap();
        fs::create_dir(temp.path().join(DATA)).unwrap();
        // Larger than any disk here, but sparse, so it uses no space.
        File::create(temp.path().join(DATA).join("db")).unwrap().set_len(8 << 40).unwrap();
        let text = DataDir::open(temp.path()).unwrap_err().to_string();
        assert!(text.contains("make room"), "{text}");
        assert_eq!(fs::read_to_string(temp.path().join("ident")).unwrap(), format_1);
        assert!(!temp.path().join("reserve").exists(), "it would take room from the upgrade");
    }

    #[test]
    fn one_process_has_it() {
        let temp = tempfile::tempdir().unwrap();
        let first = DataDir::open(temp.path()).unwrap();
        let text = DataDir::open(temp.path()).unwrap_err().to_string();
        assert!(text.contains("in use") && text.contains(temp.path().to_str().unwrap()), "{text}");
        drop(first);
        DataDir::open(temp.path()).unwrap();
    }

    #[test]
    fn a_damaged_directory_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        fs::write(temp.path().join("ident"), "cluster_id = 7").unwrap();
        assert!(matches!(dir.ident(7), Err(DirectoryError::BrokenIdent { .. })));
        fs::remove_file(temp.path().join("ident")).unwrap();
        fs::create_dir(dir.engine()).unwrap();
        assert!(matches!(dir.ident(7), Err(DirectoryError::NoIdent(_))));
        let file = temp.path().join("file");
        fs::write(&file, "").unwrap();
        assert!(matches!(DataDir::open(&file), Err(DirectoryError::Io { .. })));
    }
}
