//! Members with both `--join` and `--initial-cluster` in a command line that never changes. With it, a member
//! can start the group, return after its directory was lost, or extend the group. It never starts a second
//! group.

use anyhow::{Result, ensure};
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, eventually, http, ports};
use tests::membership::{ends, group_is, leader_url};

/// Returns the value of a flag in a member's command line.
fn argument(cluster: &mut Cluster, place: usize, flag: &str) -> Option<String> {
    let arguments = &cluster.member(place).process_mut().start_mut().arguments;
    let at = arguments.iter().position(|argument| argument == flag)?;
    arguments.get(at + 1).cloned()
}

/// Prepares three members that can start a group, and join it if it already runs.
fn three() -> Result<Cluster> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let peers: Vec<String> = cluster.members().iter().map(Member::peer_url).collect();
    for place in 0..3 {
        let others: Vec<&str> =
            peers.iter().enumerate().filter(|(at, _)| *at != place).map(|(_, url)| url.as_str()).collect();
        let join = ["--join".to_string(), others.join(",")];
        cluster.member(place).process_mut().start_mut().arguments.extend(join);
    }
    Ok(cluster)
}

/// Returns the cluster ID and the number of members, as one member reports them.
async fn group_at(url: &str) -> Result<(String, usize)> {
    let members = http::get_json(&format!("{url}/pd/api/v1/members")).await?;
    let count = members["members"].as_array().map_or(0, Vec::len);
    Ok((members["header"]["cluster_id"].to_string(), count))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_directory_was_lost_returns_by_the_same_command_line() -> Result<()> {
    let mut cluster = three()?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    let (id, _) = group_at(&leader_url(&cluster).await?).await?;

    // The first member, which had started the group, loses its directory.
    cluster.member(0).kill()?;
    std::fs::remove_dir_all(cluster.members()[0].data())?;
    for _ in 0..2 {
        cluster.member(0).start()?;
        ends(&mut cluster, 0, 1, &["its data directory was lost", "pd-ctl member delete name pd-1"])?;
    }
    let delete = async || {
        let url = format!("{}/pd/api/v1/members/name/pd-1", leader_url(&cluster).await?);
        http::delete(&url).await.map(|_| ())
    };
    eventually("it is removed", TIMEOUT, delete).await?;
    cluster.member(0).start()?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;

    // Two more members with the same command line, which are not in `--initial-cluster`.
    let first_members = argument(&mut cluster, 1, "--initial-cluster").unwrap_or_default();
    let urls: Vec<String> = cluster.members().iter().map(Member::peer_url).collect();
    for name in ["pd-4", "pd-5"] {
        let place = cluster.prepare_joining_member(name, &urls)?;
        let both = ["--initial-cluster".to_string(), first_members.clone()];
        cluster.member(place).process_mut().start_mut().arguments.extend(both);
        cluster.member(place).start()?;
    }
    group_is(&cluster, &["pd-1", "pd-2", "pd-3", "pd-4", "pd-5"], &[]).await?;
    for member in cluster.members() {
        // A new member learns that it belongs to the group shortly after the others.
        let known = async || group_at(&member.client_url()).await;
        let known = eventually("it responds for its group", TIMEOUT, known).await?;
        ensure!(known == (id.clone(), 5), "{} is elsewhere: {known:?}", member.name());
    }
    cluster.passed()
}

/// A member that reaches no other waits for all members of `--initial-cluster`. Members that already belong
/// to a group refuse to start another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_directory_that_reaches_nobody_begins_no_second_group() -> Result<()> {
    let mut cluster = three()?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    for place in 0..3 {
        cluster.member(place).kill()?;
    }
    std::fs::remove_dir_all(cluster.members()[2].data())?;
    cluster.member(2).start()?;
    eventually("it looks for the others", TIMEOUT, async || {
        let log = cluster.members()[2].process().log_text()?;
        ensure!(log.contains("first start: waiting for a member"), "{log}");
        Ok(())
    })
    .await?;
    for place in [0, 1] {
        cluster.member(place).start()?;
    }
    ends(&mut cluster, 2, 1, &["its data directory was lost", "pd-ctl member delete name pd-3"])?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    cluster.passed()
}

/// The member was killed while the group had no leader and so could not add it. Meanwhile, the URLs of
/// `--join` have become invalid.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_begun_to_join_asks_the_first_members_as_well() -> Result<()> {
    let mut cluster = three()?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    cluster.member(0).kill()?;
    std::fs::remove_dir_all(cluster.members()[0].data())?;
    let delete = async || {
        let url = format!("{}/pd/api/v1/members/name/pd-1", leader_url(&cluster).await?);
        http::delete(&url).await.map(|_| ())
    };
    eventually("it is removed", TIMEOUT, delete).await?;
    group_is(&cluster, &["pd-2", "pd-3"], &[]).await?;
    cluster.member(2).kill()?;
    cluster.member(0).start()?;
    eventually("it is not taken in", TIMEOUT, async || {
        let log = cluster.members()[0].process().log_text()?;
        ensure!(log.contains("the group has not accepted this member yet"), "{log}");
        Ok(())
    })
    .await?;
    cluster.member(0).kill()?;
    let arguments = &mut cluster.member(0).process_mut().start_mut().arguments;
    let join = arguments.iter().position(|argument| argument == "--join");
    if let Some(urls) = join.and_then(|at| arguments.get_mut(at + 1)) {
        // No process listens at this address.
        *urls = "http://127.0.0.1:9".to_string();
    }
    cluster.member(0).start()?;
    cluster.member(2).start()?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    cluster.passed()
}

/// After a move to another network, all addresses have changed at once. Only the command lines have the new
/// ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_have_all_moved_find_each_other_where_their_command_lines_say() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    group_is(&cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    let (id, _) = group_at(&leader_url(&cluster).await?).await?;
    let mut moves = Vec::new();
    for member in cluster.members() {
        for old in [member.client_url(), member.peer_url()] {
            moves.push((old, format!("http://127.0.0.1:{}", ports::free()?)));
        }
    }
    for place in 0..3 {
        cluster.member(place).kill()?;
        for argument in &mut cluster.member(place).process_mut().start_mut().arguments {
            for (old, new) in &moves {
                *argument = argument.replace(old, new);
            }
        }
    }
    cluster.start_members()?;
    for (_, client_url) in moves.iter().step_by(2) {
        let known = eventually("the group at the new addresses", TIMEOUT, async || {
            http::get(&format!("{client_url}/readyz")).await?;
            group_at(client_url).await
        });
        let known = known.await?;
        ensure!(known == (id.clone(), 3), "{client_url} is elsewhere: {known:?}");
    }
    // Every member lists the new addresses.
    eventually("the new addresses are on record", TIMEOUT, async || {
        let members = http::get_json(&format!("{}/pd/api/v1/members", moves[0].1)).await?.to_string();
        let missing: Vec<&String> =
            moves.iter().map(|(_, new)| new).filter(|new| !members.contains(*new)).collect();
        ensure!(missing.is_empty(), "{missing:?} are missing: {members}");
        Ok(())
    })
    .await?;
    cluster.passed()
}
