//! Writes a snapshot of this member's state into `backup.dir` at an interval, and deletes the oldest ones.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use pd_kv::data_dir::DataDir;
use pd_kv::keys::Keys;
use pd_kv::snapshot::Snapshot;
use pd_kv::state::{Kv, Phase};
use pd_process::utc;
use pd_records::config::BackupConfig;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::pd::Pd;

/// The time in the name of a file. It has no colons, which some file systems reject.
const TIME: &str = "%FT%H-%M-%S";
/// Longest pause between two looks at the directory.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The pause while this member has nothing worth saving.
const NOT_READY: Duration = Duration::from_secs(1);
/// An attempt that lasts this long is reported, because a network file system can hang instead of failing.
const HANGS_AFTER: Duration = Duration::from_secs(600);

/// Never returns if backups are configured.
pub async fn keep_backups(pd: Arc<Pd>) {
    let Some(config) = &pd.config.backup else { return };
    pd.caught_up.wait().await;
    loop {
        // Without a leader, the state may be old, and would get a name that says otherwise.
        let is_current = pd.leadership.has_leader() && !matches!(pd.kv.phase(), Phase::HandedBack(_));
        let Some(cluster_id) = pd.kv.cluster_id().filter(|_| is_current) else {
            sleep(NOT_READY).await;
            continue;
        };

        let pause = match update_backups(&pd, config, cluster_id).await {
            Ok(until_next) => {
                pd.members.directory().backup_problem.lock().clear();
                until_next
            }
            Err(error) => {
                report(&pd, format!("cannot write to {}: {error}", config.dir.display()));
                config.interval
            }
        };
        sleep(pause.min(PAUSE_MAX)).await;
    }
}

/// Writes a snapshot if one is due, and returns the time until the next.
async fn update_backups(pd: &Pd, config: &BackupConfig, cluster_id: u64) -> io::Result<Duration> {
    let backups = Backups::new(config, cluster_id, &pd.config.name);
    let kv = pd.kv.clone();
    let directory = Arc::clone(pd.members.directory());
    let now = UNIX_EPOCH + Duration::from_millis(pd.clock.record_ms());
    directory.last_backup.lock().get_or_insert(now);

    let mut attempt = pin!(pd.limits.low_priority().spawn_blocking(move || {
        let updated = backups.update(&kv, &directory.data_dir, now);
        if let Some((newest, _)) = backups.list(now).unwrap_or_default().pop().filter(|(at, _)| *at <= now) {
            *directory.last_backup.lock() = Some(newest);
        }
        updated
    }));

    let done = match timeout(HANGS_AFTER, &mut attempt).await {
        Ok(done) => done,
        Err(_elapsed) => {
            report(pd, format!("cannot write to {}, which does not respond", config.dir.display()));
            attempt.await
        }
    };
    done.map_err(io::Error::other)?
}

/// Shows a problem in the status, and logs it unless it is the same as before.
fn report(pd: &Pd, problem: String) {
    let mut reported = pd.members.directory().backup_problem.lock();
    if *reported != problem {
        warn!(problem, "the scheduled snapshot was not written");
    }
    *reported = problem;
}

/// The age of this member's newest scheduled snapshot, or the time for which it has tried to write its first.
pub fn backup_age(pd: &Pd) -> Option<Duration> {
    let last = (*pd.members.directory().last_backup.lock())?;
    Some((UNIX_EPOCH + Duration::from_millis(pd.clock.record_ms())).duration_since(last).unwrap_or_default())
}

/// The snapshots of one member. Their names hold the cluster and the member, so members can share a
/// directory, and one that has started a new cluster by accident deletes no snapshot of the old one.
struct Backups {
    config: BackupConfig,
    cluster_id: u64,
    prefix: String,
}

impl Backups {
    fn new(config: &BackupConfig, cluster_id: u64, member: &str) -> Self {
        let member: String = url::form_urlencoded::byte_serialize(member.as_bytes()).collect();
        Self { config: config.clone(), cluster_id, prefix: format!("{cluster_id}-{member}-") }
    }

    /// Writes a snapshot if one is due, and returns the time until the next. The files say when that is, so
    /// that a member which keeps restarting does not replace them all.
    fn update(&self, kv: &Kv, data_dir: &DataDir, now: SystemTime) -> io::Result<Duration> {
        // An unwritable directory is reported even before there is a cluster.
        DirBuilder::new().recursive(true).mode(0o700).create(&self.config.dir)?;
        if kv.get(&Keys::new(self.cluster_id).cluster()).map_err(io::Error::other)?.is_none() {
            return Ok(NOT_READY);
        }
        let old = self.list(now)?;
        let age = old.last().and_then(|(at, _)| now.duration_since(*at).ok());
        if let Some(left) =
            age.and_then(|age| self.config.interval.checked_sub(age)).filter(|left| !left.is_zero())
        {
            return Ok(left);
        }
        let (draft, path) = (self.config.dir.join(format!("{}next.part", self.prefix)), self.path(now));
        let written = self.write(kv, data_dir, &draft).and_then(|()| fs::rename(&draft, &path));
        written.inspect_err(|_| drop(fs::remove_file(&draft)))?;
        // Unlike `disk::sync_directory`, a failure here must not end the process.
        match File::open(&self.config.dir)?.sync_all() {
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => return Err(error),
            Ok(()) | Err(_) => info!(path = %path.display(), "snapshot saved"),
        }
        old.iter().rev().skip(self.config.keep - 1).try_for_each(|(_, path)| fs::remove_file(path))?;
        Ok(self.config.interval)
    }

    fn write(&self, kv: &Kv, data_dir: &DataDir, path: &Path) -> io::Result<()> {
        Snapshot::begin(kv, self.cluster_id, Some(data_dir)).map_err(io::Error::other)?.save(kv, path)
    }

    fn path(&self, at: SystemTime) -> PathBuf {
        let time = utc::format(TIME, at.duration_since(UNIX_EPOCH).unwrap_or_default());
        self.config.dir.join(format!("{}{time}Z.snap", self.prefix))
    }

    /// The files with their times, the oldest first. Those from the future, which a wrong clock has named,
    /// count as oldest.
    fn list(&self, now: SystemTime) -> io::Result<Vec<(SystemTime, PathBuf)>> {
        let time = |name: &str| {
            let time = name.strip_prefix(&self.prefix)?.strip_suffix("Z.snap")?;
            Some(UNIX_EPOCH + utc::parse(TIME, time)?)
        };
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.config.dir)? {
            let entry = entry?;
            found.extend(entry.file_name().to_str().and_then(time).map(|at| (at, entry.path())));
        }
        found.sort_by_key(|(at, _)| (*at <= now, *at));
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_this_member_and_cluster_count_and_none_from_the_future_is_the_newest() {
        let dir = tempfile::tempdir().unwrap();
        let config = BackupConfig { dir: dir.path().into(), interval: PAUSE_MAX, keep: 2 };
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let own = Backups::new(&config, 7, "pd");
        let others = [(7, "pd-1"), (8, "pd"), (7, "../pd")]
            .map(|(id, name)| Backups::new(&config, id, name).path(at(5)));
        let files = [100, 3, 9].map(|seconds| own.path(at(seconds)));
        for path in files.iter().chain(&others).chain([&dir.path().join("7-pd-before-upgrade.snap")]) {
            assert_eq!(path.parent(), Some(dir.path()));
            fs::write(path, "").unwrap();
        }
        let listed: Vec<PathBuf> = own.list(at(10)).unwrap().into_iter().map(|(_, path)| path).collect();
        assert_eq!(listed, files);
    }
}
