//! The processes of a recording, which start again after each power cut.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use models::disk::Image;
use serde::{Deserialize, Serialize};
use testkit::cluster::{Member, Process, Start, Store};

use super::image;

/// One process with its data directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Machine {
    pub name: String,
    pub role: ProcessRole,
    pub start: Start,
    pub data: PathBuf,
}

/// The kind of process, and its URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessRole {
    /// A PD member with its client URL.
    Member(String),
    /// A store with the URL of its status pages.
    Store(String),
}

impl Machine {
    /// Describes a member that was not started yet.
    pub fn of_member(member: &mut Member) -> Machine {
        let role = ProcessRole::Member(member.client_url());
        let (name, data) = (member.name().to_string(), member.data().to_path_buf());
        Machine { name, role, start: member.process_mut().start_mut().clone(), data }
    }

    /// Describes a store that was not started yet.
    pub fn of_store(store: &mut Store) -> Machine {
        let role = ProcessRole::Store(store.status_url());
        let (name, data) = (store.name().to_string(), store.data().to_path_buf());
        Machine { name, role, start: store.process_mut().start_mut().clone(), data }
    }

    /// The parent of the data directory.
    pub fn root(&self) -> Result<&Path> {
        self.data.parent().context("the data directory is the root")
    }

    /// Reads the data directory. Paths in the image begin with the name of that directory.
    pub fn image(&self) -> Result<Image> {
        image::read(self.root()?, Path::new(self.data.file_name().context("the data directory has no name")?))
    }

    /// Replaces the data directory with an image, and removes the log.
    pub fn restore(&self, image: &Image) -> Result<()> {
        for path in [&self.data, &self.start.log] {
            let removed =
                if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
            match removed {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(error).with_context(|| path.display().to_string());
                }
                _ => {}
            }
        }
        image::write(self.root()?, image)
    }

    pub fn start(&self) -> Result<Process> {
        let mut process = Process::new(&self.name, self.start.clone());
        process.start()?;
        Ok(process)
    }
}
