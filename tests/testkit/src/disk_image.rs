//! A small disk for one directory: an ext4 image, mounted by a loop device. Needs root.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// Size of the first writes of [`DiskImage::fill`], in bytes.
const FILL_BYTES: usize = 1 << 20;

/// A mounted disk. It is unmounted when dropped.
#[derive(Debug)]
pub struct DiskImage {
    directory: PathBuf,
}

impl DiskImage {
    /// Creates a disk of `bytes` and mounts it at `directory`, which is created.
    pub fn mount(directory: &Path, bytes: u64) -> Result<Self> {
        let image = directory.with_added_extension("image");
        File::create(&image)?.set_len(bytes)?;
        fs::create_dir_all(directory)?;
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image))?;
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(directory))?;
        Ok(Self { directory: directory.to_path_buf() })
    }

    /// Writes a file until the disk is full. A second call also takes the space that was freed meanwhile.
    pub fn fill(&self) -> Result<()> {
        let path = self.filler();
        let mut file = File::options().create(true).append(true).open(&path)?;
        let mut bytes = FILL_BYTES;
        while bytes > 0 {
            match file.write_all(&vec![7; bytes]) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => bytes /= 2,
                Err(error) => return Err(error).context(path.display().to_string()),
            }
        }
        Ok(())
    }

    /// Removes the file that [`DiskImage::fill`] has written.
    pub fn free(&self) -> Result<()> {
        fs::remove_file(self.filler()).context("removing the filler")
    }

    /// Blocks all writes and syncs for a while. A shell thaws the disk, so that it does not stay frozen if
    /// this process dies.
    pub async fn stall(&self, length: Duration) -> Result<()> {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"trap '' INT TERM; fsfreeze -f "$0" && sleep "$1"; fsfreeze -u "$0""#]);
        shell.arg(&self.directory).arg(length.as_secs_f64().to_string());
        tokio::task::spawn_blocking(move || run(&mut shell)).await?
    }

    fn filler(&self) -> PathBuf {
        self.directory.join("lost+found/filler")
    }
}

impl Drop for DiskImage {
    fn drop(&mut self) {
        // A lazy unmount, since a process of the test may still have open files there.
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.directory));
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
