//! Notices a tikv/pd that a deployment tool has installed by accident. It cannot start, so the operator must
//! learn of it before further members restart.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::members::Members;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// tiup's units restart a failed process every 15 s.
const JOIN_REMEMBERED_FOR: Duration = Duration::from_secs(60);
/// Go's linker puts its note within this many bytes from the start of a program.
const HEAD_BYTES: u64 = 32 << 10;

#[derive(Default)]
pub(crate) struct StrayTikvPd {
    /// The path from which this process was started, while tikv/pd is there.
    program: Mutex<Option<PathBuf>>,
    /// The peer URL of the last one that asked to join, and when it did.
    joiner: Mutex<Option<(String, Instant)>>,
}

impl StrayTikvPd {
    pub fn note_joiner(&self, peer_url: &str) {
        let shown = pd_limits::cut(peer_url).escape_debug().to_string();
        *self.joiner.lock() = Some((shown, Instant::now()));
    }

    /// What this member has seen, as a sentence that lacks its name at the start.
    pub fn sign(&self) -> Option<String> {
        if let Some(path) = &*self.program.lock() {
            return Some(format!("cannot restart, because {} is now tikv/pd", path.display()));
        }
        let (url, at) = self.joiner.lock().clone()?;
        (at.elapsed() < JOIN_REMEMBERED_FOR)
            .then(|| format!("rejected a tikv/pd or etcd that tried to join from {url}"))
    }
}

/// Keeps checking the file from which this process was started, because tiup replaces it on all hosts before
/// it restarts the first member.
pub async fn watch_program(path: PathBuf, members: Members) {
    loop {
        let path = path.clone();
        let found = spawn_blocking(move || is_go_program(&path).then_some(path)).await;
        *members.directory().stray_tikv_pd.program.lock() = found.ok().flatten();
        sleep(CHECK_INTERVAL).await;
    }
}

/// Looks for the ELF note with Go's build ID, so that an unknown program need not be run.
fn is_go_program(path: &Path) -> bool {
    let mut head = Vec::new();
    // A file that is missing or half written is checked again soon.
    let _ = File::open(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head));
    // The length of the name, that of the content, the type and the name.
    head.windows(16).any(|note| matches!(note, [4, 0, 0, 0, _, _, 0, 0, 4, 0, 0, 0, b'G', b'o', 0, 0]))
}
