//! Reads the files again when they change. New connections then use the new ones. Open connections stay while
//! their certificate is trusted ([`Tls::distrust`](crate::Tls::distrust)).

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tracing::{info, warn};

use crate::State;
use crate::configs::Configs;
use crate::settings::{Settings, SettingsError, TlsFile};

const PAUSE: Duration = Duration::from_secs(1);

/// Tells versions of the files apart without reading them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FileStamps([Option<FileStamp>; 3]);

/// Tells versions of one file apart without reading them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FileStamp {
    device: u64,
    inode: u64,
    changed_s: i64,
    changed_ns: i64,
}

impl FileStamps {
    pub fn of(settings: &Settings) -> Self {
        Self([&settings.ca, &settings.cert, &settings.key].map(|path| FileStamp::of(path)))
    }
}

impl FileStamp {
    /// `None` if there is no such file. A link counts as the file that it leads to.
    pub fn of(path: &Path) -> Option<Self> {
        let found = fs::metadata(path).ok()?;
        Some(Self {
            device: found.dev(),
            inode: found.ino(),
            changed_s: found.ctime(),
            changed_ns: found.ctime_nsec(),
        })
    }
}

/// Starts a thread that follows the files until the last user of `state` is gone. `used` are the files in
/// use. A thread is simpler than a task, because a process can have several runtimes, and files may be on a
/// disk that hangs.
pub fn start(state: &Arc<State>, used: FileStamps) -> io::Result<()> {
    let state = Arc::downgrade(state);
    let follow = move || {
        let (mut read, mut seen) = (used, used);
        loop {
            thread::sleep(PAUSE);
            let Some(state) = state.upgrade() else { return };
            let found = FileStamps::of(&state.settings);
            // The files are replaced one after another. Until that is over, they do not belong together.
            let is_settled = std::mem::replace(&mut seen, found) == found;
            // Files that cannot be used may become usable without a change, such as a certificate that is not
            // valid yet.
            if is_settled && (found != read || state.problem.lock().is_some()) {
                read = found;
                state.read_again();
            }
        }
    };
    thread::Builder::new().name("tls-files".to_owned()).spawn(follow).map(drop)
}

impl State {
    fn check_own_name(&self, read: Configs) -> Result<Configs, SettingsError> {
        let own = read.own_name().unwrap_or_default();
        match self.own_names.get() {
            Some((setting, names)) if !names.contains(&own) => Err(self
                .settings
                .unusable(TlsFile::Cert, format!("its common name {own:?} is not in {setting}"))),
            Some(_) | None => Ok(read),
        }
    }

    /// Files that cannot be used are reported, and the former ones stay in use.
    fn read_again(&self) {
        let Some(configs) = &self.configs else { return };
        let read = Configs::read(&self.settings, self.is_server).and_then(|read| self.check_own_name(read));
        let mut former = self.problem.lock();
        *former = match read {
            Ok(read) => {
                configs.store(Arc::new(read));
                info!("reloaded the TLS files");
                None
            }
            Err(error) => {
                let problem = format!("{error} (the previous files stay in use)");
                if former.as_ref() != Some(&problem) {
                    warn!(problem, "cannot reload the TLS files");
                }
                Some(problem)
            }
        };
    }
}
