//! New members, and members that lag behind, get a snapshot once the log is cut.

use std::sync::atomic::Ordering;

use crate::cluster::{Cluster, GROUP, change, eventually};
use proto::eraftpb::ConfChangeType;
use raft_core::{GroupConfig, Start};

/// Cuts the log early.
fn short(id: u64) -> GroupConfig {
    GroupConfig { log_keep: 10, ..GroupConfig::pd(id) }
}

async fn write_many(cluster: &Cluster, range: std::ops::Range<u32>) {
    for n in range {
        cluster.write(&n.to_string()).await;
    }
}

async fn received(cluster: &Cluster, id: u64, snapshots: u64) {
    let counters = cluster.handle(id).counters().clone();
    let count = || counters.snapshots_received.load(Ordering::Relaxed);
    eventually("snapshots are counted", || (count() == snapshots).then_some(())).await;
}

async fn log_is_cut(cluster: &Cluster, above: u64) {
    let leader = cluster.leader().await;
    eventually("the log is cut", || (cluster.status(leader).first > above).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_laggard_whose_entries_were_cut_catches_up_by_snapshot_and_survives_a_kill() {
    let mut cluster = Cluster::bootstrapped(3, short).await;
    write_many(&cluster, 0..5).await;
    let leader = cluster.leader().await;
    let behind = (1..=3).find(|id| *id != leader).unwrap();
    let last = cluster.status(behind).last;
    cluster.kill(behind);
    write_many(&cluster, 5..105).await;
    log_is_cut(&cluster, last + 1).await;
    // The snapshot arrives while the state machine is still busy with earlier entries.
    cluster.up(behind);
    cluster.member(behind).book.stall();
    cluster.begin(behind, Start::Restart).await;
    eventually("the log takes the snapshot", || (cluster.status(behind).first > last + 1).then_some(()))
        .await;
    cluster.member(behind).book.release();
    let all: Vec<String> = (0..105).map(|n| n.to_string()).collect();
    let holds_all = |c: &Cluster, id| (c.member(id).book.records() == all).then_some(());
    eventually("it has all", || holds_all(&cluster, behind)).await;
    received(&cluster, behind, 1).await;
    // The log begins after the snapshot, and is still consistent after a kill.
    cluster.kill(behind);
    cluster.restart(behind).await;
    cluster.write("more").await;
    eventually("it goes on", || (cluster.member(behind).book.records().len() == 106).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_behind_its_log_after_a_crash_installs_the_snapshot_again() {
    // A kill can come after the log has stored a snapshot and before the state machine has installed it.
    let mut cluster = Cluster::bootstrapped(3, short).await;
    let leader = cluster.leader().await;
    let behind = (1..=3).find(|id| *id != leader).unwrap();
    cluster.write("first").await;
    cluster.holds(behind, &["first"]).await;
    cluster.kill(behind);
    let others: Vec<u64> = (1..=3).filter(|id| *id != behind).collect();
    write_many(&cluster, 0..100).await;
    cluster.leader_among(&others).await;
    log_is_cut(&cluster, 10).await;
    cluster.up(behind);
    // While the book is stalled, nothing is applied, not even the entries before the snapshot.
    cluster.member(behind).book.stall();
    cluster.begin(behind, Start::Restart).await;
    let first = eventually("the log takes the snapshot", || {
        let first = cluster.status(behind).first;
        (first > 10).then_some(first)
    })
    .await;
    assert!(cluster.member(behind).book.mark().index < first - 1);
    cluster.wire.unplug(behind);
    let book = cluster.member(behind).book.clone();
    let directory = cluster.handle(behind).snapshot_dir();
    let kept = |directory: &std::path::Path| {
        let names = std::fs::read_dir(directory).unwrap().map(|e| e.unwrap().file_name());
        names.filter(|n| n.to_string_lossy().ends_with(".taken")).count()
    };
    assert_eq!(kept(&directory), 1);
    // A copy of the directory, as a crash would leave it now. The member restarts with this copy.
    let crashed = cluster.member(behind).dir.path().join("crashed");
    copy(&cluster.member(behind).dir.path().join("raft"), &crashed);
    book.release();
    cluster.kill(behind);
    let live = cluster.member(behind).dir.path().join("raft");
    std::fs::remove_dir_all(&live).unwrap();
    std::fs::rename(&crashed, &live).unwrap();
    let _ = std::fs::remove_file(cluster.member(behind).dir.path().join("book"));
    // The state machine has lost everything, even its first record. The origin record in the log brings the
    // state back.
    let member = cluster.members.iter_mut().find(|m| m.id == behind).unwrap();
    member.book = crate::cluster::Book::open(member.dir.path().join("book"));
    assert_eq!(member.book.mark().index, 0);
    cluster.restart(behind).await;
    eventually("it has all", || (cluster.member(behind).book.records().len() == 101).then_some(())).await;
    eventually("the file goes", || (kept(&directory) == 0).then_some(())).await;
}

/// The process was killed after the state machine had installed the snapshot, and before the file was
/// removed.
#[tokio::test(flavor = "multi_thread")]
async fn the_file_of_an_installed_snapshot_goes_after_a_restart() {
    let mut cluster = Cluster::bootstrapped(1, short).await;
    cluster.write("a").await;
    cluster.add(2);
    cluster.begin(2, Start::Empty).await;
    // A hard link keeps the content of the file when the member removes it.
    let directory = cluster.handle(2).snapshot_dir();
    let second = cluster.member(2).dir.path().join("second");
    let (from, to) = (directory.clone(), second.clone());
    let book = cluster.member(2).book.clone();
    book.on_install(move || {
        let name = std::fs::read_dir(&from).unwrap().next().unwrap().unwrap().file_name();
        std::fs::create_dir(&to).unwrap();
        std::fs::hard_link(from.join(&name), to.join(&name)).unwrap();
    });
    cluster.change(change(&[(ConfChangeType::AddLearnerNode, 2)])).await.unwrap();
    cluster.holds(2, &["a"]).await;
    received(&cluster, 2, 1).await;
    cluster.kill(2);
    copy(&second, &directory);
    cluster.restart(2).await;
    let files = || std::fs::read_dir(&directory).unwrap().count();
    eventually("the file goes", || (files() == 0).then_some(())).await;
    cluster.write("b").await;
    cluster.holds(2, &["a", "b"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newcomer_needs_a_snapshot_even_while_the_log_is_whole() {
    let mut cluster = Cluster::bootstrapped(1, crate::cluster::pd).await;
    cluster.write("a").await;
    cluster.add(2);
    cluster.begin(2, Start::Empty).await;
    cluster.change(change(&[(ConfChangeType::AddLearnerNode, 2)])).await.unwrap();
    cluster.holds(2, &["a"]).await;
    // The log alone would lack the first membership.
    received(&cluster, 2, 1).await;
    assert_eq!(cluster.member(2).book.mark().conf_state.learners, [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_says_that_it_installs_and_skips_to_the_newest_waiting_snapshot() {
    let mut cluster = Cluster::bootstrapped(1, short).await;
    cluster.add(2);
    cluster.begin(2, Start::Empty).await;
    let (release, held) = std::sync::mpsc::channel::<()>();
    let (begin, begun) = tokio::sync::oneshot::channel();
    cluster.member(2).book.on_install(move || {
        begin.send(()).unwrap();
        let _ = held.recv();
    });
    cluster.change(change(&[(ConfChangeType::AddLearnerNode, 2)])).await.unwrap();
    begun.await.unwrap();

    // While the first snapshot is being installed, two more arrive, each with entries behind it.
    for round in 0..3 {
        let index = cluster.write("between").await.index;
        eventually("its log has all", || (cluster.status(2).committed >= index).then_some(())).await;
        let is_level = || cluster.status(1).progress[0].matched >= cluster.status(1).committed;
        eventually("the leader knows", || is_level().then_some(())).await;
        if round == 2 {
            break;
        }
        eventually("it says so", || cluster.handle(2).installs_snapshot().then_some(())).await;
        cluster.wire.isolate(2, &[1]);
        write_many(&cluster, 0..50).await;
        log_is_cut(&cluster, index + 20).await;
        cluster.wire.heal();
        eventually("a snapshot", || (cluster.status(2).first > index + 20).then_some(())).await;
    }
    assert_eq!(cluster.handle(1).members_in_snapshot(GROUP), [2]);

    drop(release);
    let records = cluster.member(1).book.records();
    eventually("it has all", || (cluster.member(2).book.records() == records).then_some(())).await;
    let is_over =
        || !cluster.handle(2).installs_snapshot() && cluster.handle(1).members_in_snapshot(GROUP).is_empty();
    eventually("the installation ends", || is_over().then_some(())).await;
    received(&cluster, 2, 2).await;
    assert!(!cluster.member(2).book.applied_twice());
    assert_eq!(std::fs::read_dir(cluster.handle(2).snapshot_dir()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_applied_during_a_slow_flush_and_the_log_is_cut_only_after_it() {
    let cluster = Cluster::bootstrapped(1, short).await;
    let (release, held) = std::sync::mpsc::channel::<()>();
    cluster.member(1).book.on_flush(move || held.recv().unwrap_or_default());
    write_many(&cluster, 0..50).await;
    assert_eq!(cluster.status(1).first, 2);
    drop(release);
    log_is_cut(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_is_not_installed_and_comes_again() {
    let mut cluster = Cluster::bootstrapped(1, short).await;
    write_many(&cluster, 0..50).await;
    cluster.add(2);
    cluster.begin(2, Start::Empty).await;
    cluster.wire.spoil_next_file();
    cluster.change(change(&[(ConfChangeType::AddLearnerNode, 2)])).await.unwrap();
    eventually("one was spoilt", || cluster.wire.spoilt().then_some(())).await;
    eventually("another came", || (cluster.member(2).book.records().len() == 50).then_some(())).await;
    received(&cluster, 2, 1).await;
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}
