//! A recorded TiDB starts, runs SQL and ends, with a group of three members and real stores of this project.
//! The recording is `tidb.jsonl`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::cluster::{Cluster, Setup};
use tests::replay::tidb::player::{TidbPlayer, TidbReport};

/// How often the leader is killed.
const KILLS: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recorded_tidb_starts_runs_and_ends() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    cluster.wait_for_voters(3).await?;
    let mut player = TidbPlayer::new(&cluster.endpoints()).await?;
    player.play(player.len()).await?;
    let report = player.finish()?;
    check(&report)?;
    ensure!(report.interruptions.is_empty(), "{}", report.interruptions.join("\n"));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recorded_tidb_runs_on_while_the_leader_is_killed() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    cluster.wait_for_voters(3).await?;
    let mut player = TidbPlayer::new(&cluster.endpoints()).await?;
    let (progress, part) = (player.progress(), player.len() / (KILLS + 1));
    for kill in 1..=KILLS {
        let leader = cluster.wait_for_pd_leader().await?;
        let in_the_middle = async {
            while progress.load(Ordering::SeqCst) < kill * part - part / 2 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            cluster.member(leader).kill()
        };
        tokio::try_join!(player.play(kill * part), in_the_middle)?;
        cluster.start_members()?;
    }
    player.play(player.len()).await?;
    let report = player.finish()?;
    check(&report)?;
    println!("{} calls were interrupted by {KILLS} kills", report.interruptions.len());
    cluster.passed()
}

fn check(report: &TidbReport) -> Result<()> {
    println!("{} lines played", report.played);
    ensure!(report.differences.is_empty(), "{}", report.differences.join("\n"));
    Ok(())
}
