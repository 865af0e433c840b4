//! Members write snapshots on a schedule, and a lost group starts from one of them.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use testkit::cluster::binaries::{printed, run_pd_ctl};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually};

/// The snapshots of a member, the oldest first.
fn snapshots(dir: &Path, member: &str) -> Result<Vec<PathBuf>> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(dir)?.flatten().map(|entry| entry.path()).collect();
    let is_its = |name: &str| name.contains(&format!("-{member}-"));
    files.retain(|path| {
        path.extension() == Some("snap".as_ref())
            && is_its(&path.file_name().unwrap_or_default().to_string_lossy())
    });
    files.sort();
    Ok(files)
}

fn pd_ctl(cluster: &Cluster, line: &str) -> Result<String> {
    let endpoints = cluster.endpoints().join(",");
    Ok(printed(&run_pd_ctl(&Vec::from_iter(["-u", &endpoints].into_iter().chain(line.split(' '))))?))
}

/// Waits until the member has `keep` snapshots, and all of them are newer than the ones that it has now.
async fn renewed(dir: &Path, member: &str, keep: usize) -> Result<Vec<PathBuf>> {
    let old = snapshots(dir, member).unwrap_or_default();
    eventually("new snapshots", TIMEOUT, async || {
        let files = snapshots(dir, member)?;
        ensure!(files.len() == keep && files.iter().all(|file| !old.contains(file)), "{files:?}");
        Ok(files)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_share_a_directory_and_the_status_says_while_they_cannot_write() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (blocker, dir) = (directory.path().join("disk"), directory.path().join("disk/pd"));
    std::fs::write(&blocker, "")?;
    let mut setup = Setup::of_a_test(3, 1);
    setup.pd_toml += &format!("\n[backup]\ndir = '{}'\ninterval = '1s'\nkeep = 2\n", dir.display());
    let cluster = Cluster::start(setup).await?;
    let status = async |text: &str, is_there: bool| {
        eventually(text, TIMEOUT, async || {
            let status = pd_ctl(&cluster, "status --all")?;
            ensure!(status.contains(", leader ") && status.contains(text) == is_there, "{status}");
            Ok(status)
        })
        .await
    };
    let failing = status("Backups are failing on 3 PD members", true).await?;
    ensure!(failing.contains(&format!("cannot write to {}: Not a directory", dir.display())), "{failing}");
    std::fs::remove_file(&blocker)?;
    status("BACKUP_FAILING", false).await?;
    for member in cluster.members() {
        renewed(&dir, member.name(), 2).await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lost_its_disk_keeps_its_snapshots_and_is_restored_from_one() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut setup = Setup::of_a_test(1, 1);
    setup.pd_toml += &format!("\n[backup]\ndir = '{}'\ninterval = '1s'\nkeep = 2\n", dir.path().display());
    let mut cluster = Cluster::start(setup).await?;
    let (name, data) = (cluster.members()[0].name().to_owned(), cluster.members()[0].data().to_owned());
    let cluster_id = cluster.client().await?.cluster_id();
    pd_ctl(&cluster, "config set leader-schedule-limit 77")?;
    renewed(dir.path(), &name, 2).await?;
    cluster.member(0).kill()?;
    let saved = snapshots(dir.path(), &name)?;

    // A service manager starts the member again before anybody has looked.
    std::fs::remove_dir_all(&data)?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    cluster.member(0).kill()?;
    ensure!(snapshots(dir.path(), &name)? == saved, "the empty group has changed the snapshots");

    std::fs::remove_dir_all(&data)?;
    let newest = saved.last().context("no snapshot")?;
    ensure!(newest.metadata()?.permissions().mode() & 0o077 == 0, "others can read the snapshot");
    let restored =
        pd_ctl(&cluster, &format!("snapshot restore {} --data-dir {}", newest.display(), data.display()))?;
    ensure!(restored.contains(&format!("cluster {cluster_id}")), "{restored}");
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let config = pd_ctl(&cluster, "config show")?;
    ensure!(config.contains("\"leader-schedule-limit\": 77"), "{config}");
    cluster.passed()
}
