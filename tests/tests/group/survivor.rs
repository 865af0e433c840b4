//! A group that has lost its majority continues from a survivor or a snapshot, and shuts out the old members.

use anyhow::{Context, Result, ensure};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetMembersRequest, RequestHeader, UpdateServiceGcSafePointRequest};
use testkit::cluster::binaries::{printed, run_pd_ctl};
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, eventually, http};

pub const FORCE: &str = "--force-new-cluster";
const MINUTE: u64 = 60_000 << 18;

/// Repeats a command until it prints this text.
pub async fn until(member: &Member, command: &str, text: &str) -> Result<()> {
    let line = format!("-u {} {command}", member.client_url());
    eventually(command, TIMEOUT, async || {
        let output = printed(&run_pd_ctl(&Vec::from_iter(line.split(' ')))?);
        ensure!(output.contains(text), "{output}");
        Ok(())
    })
    .await
}

pub fn exits_for_good(member: &mut Member, text: &str) -> Result<()> {
    let code = member.process_mut().wait_end(TIMEOUT)?.code();
    let log = member.process().log_tail();
    ensure!(code == Some(78) && log.contains(text), "{code:?}: {log}");
    Ok(())
}

pub fn flag_is_rejected(member: &mut Member, text: &str) -> Result<()> {
    member.process_mut().start_mut().arguments.push(FORCE.into());
    member.start()?;
    member.process_mut().start_mut().arguments.pop();
    exits_for_good(member, text)?;
    std::fs::remove_file(member.data().join("FORCED")).context("a rejected flag is used up")
}

pub async fn recovery_is_final(member: &Member) -> Result<()> {
    eventually("a store reports", TIMEOUT, async || {
        member.process().log_text()?.find("its recovery is final").map(drop).context("it is provisional")
    })
    .await
}

pub fn start_at(member: &mut Member, old_url: &str, new_url: &str) -> Result<()> {
    let arguments = member.process_mut().start_mut().arguments.iter_mut();
    arguments.for_each(|it| *it = it.replace(old_url, new_url));
    member.start()
}

async fn grants_barrier(url: &str, cluster_id: u64, service: &'static str, safe_point: u64) -> Result<bool> {
    let header = Some(RequestHeader { cluster_id, ..Default::default() });
    let request =
        UpdateServiceGcSafePointRequest { header, service_id: service.into(), ttl: 3_600, safe_point };
    let response = PdClient::connect(url.to_owned()).await?.update_service_gc_safe_point(request).await?;
    Ok(response.into_inner().min_safe_point <= safe_point)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_continues_once_with_its_state_and_stops_the_old_members() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    cluster.member(0).kill()?;
    cluster.wait_for_pd_leader().await?;
    flag_is_rejected(cluster.member(0), "start without the flag")?;

    // With two members left, the survivor's log has each acknowledged write.
    let client = cluster.client().await?;
    let (id, timestamp) = (client.alloc_id().await?, client.get_timestamp().await?);
    let barrier = (timestamp.physical_ms.cast_unsigned() << 18) - 60 * MINUTE;
    let leader = cluster.pd_leader().await?;
    ensure!(grants_barrier(&cluster.member(leader).client_url(), client.cluster_id(), "cdc", barrier).await?);
    until(cluster.member(2), "config set max-store-down-time 77m", "Success").await?;
    cluster.member(1).kill()?;
    until(cluster.member(2), "status", FORCE).await?;
    cluster.member(2).kill()?;
    cluster.member(2).process_mut().start_mut().arguments.push(FORCE.into());
    cluster.member(2).start()?;
    until(cluster.member(2), "config show", "1h17m").await?;
    let schedule =
        http::get_json(&format!("{}/pd/api/v1/config/schedule", cluster.member(2).client_url())).await?;
    ensure!(!schedule["halt-scheduling"].to_string().contains("true"), "{schedule}");
    ensure!(client.alloc_id().await? > id && client.get_timestamp().await? > timestamp);
    ensure!(client.update_gc_safe_point(barrier + MINUTE).await? == barrier, "the barrier is lost");

    recovery_is_final(cluster.member(2)).await?;
    flag_is_rejected(cluster.member(0), "has already been continued")?;
    (0..2).try_for_each(|old| cluster.member(old).start())?;
    (0..2).try_for_each(|old| exits_for_good(cluster.member(old), "was recovered at"))?;

    let url = [cluster.member(2).client_url()];
    let joined =
        [cluster.prepare_joining_member("new-1", &url)?, cluster.prepare_joining_member("new-2", &url)?];
    joined.iter().try_for_each(|new| cluster.member(*new).start())?;
    eventually("three voters", TIMEOUT, async || {
        cluster.members()[2].process().log_text()?.find("vote from now on").context("no promotion")
    })
    .await?;
    [2, joined[0], joined[1]].iter().try_for_each(|member| cluster.member(*member).kill())?;
    // The old members remember, and the flag that is still set does not split the new group.
    cluster.member(0).start()?;
    exits_for_good(cluster.member(0), "SUPERSEDED")?;
    cluster.member(2).start()?;
    until(cluster.member(2), "status", "NO_LEADER").await?;
    joined.iter().try_for_each(|new| cluster.member(*new).start())?;
    until(cluster.member(2), "member", "new-2").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rehearsal_reports_the_real_group_and_grants_no_barrier_that_it_cannot_keep() -> Result<()> {
    let mut real = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let (client, leader) = (real.client().await?, real.pd_leader().await?);
    let (cluster_id, now) =
        (client.cluster_id(), client.get_timestamp().await?.physical_ms.cast_unsigned() << 18);
    ensure!(grants_barrier(&real.member(leader).client_url(), cluster_id, "cdc", now - 5 * MINUTE).await?);
    let file = real.directory().join("saved").display().to_string();
    until(real.member(leader), &format!("snapshot save {file}"), &file).await?;

    let mut copy = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let restore = format!("snapshot restore {file} --data-dir {}", copy.member(0).data().display());
    until(copy.member(0), &restore, "pd-server").await?;
    let (follower, late) = ((leader + 1) % 3, real.prepare_joining_member("late", &real.endpoints())?);
    real.member(late).start()?;
    until(real.member(late), "member", "late").await?;
    [follower, late].iter().try_for_each(|member| real.member(*member).kill())?;
    let (own, taken) = (copy.member(0).peer_url(), real.member(follower).peer_url());
    start_at(copy.member(0), &own, &taken)?;
    exits_for_good(copy.member(0), "For a rehearsal, use other URLs")?;

    // The snapshot does not know this URL, but the real group does.
    start_at(copy.member(0), &taken, &real.member(late).peer_url())?;
    until(copy.member(0), "status --all", "SECOND_GROUP").await?;
    let url = copy.member(0).client_url();
    ensure!(grants_barrier(&url, cluster_id, "cdc", now - 4 * MINUTE).await?);
    ensure!(!grants_barrier(&url, cluster_id, "br", now - 30 * MINUTE).await?);

    until(real.member(leader), "status --all", "SECOND_GROUP").await?;
    // Members greet each other every 10 s.
    tokio::time::sleep(std::time::Duration::from_secs(11)).await;
    client.alloc_id().await.context("the real group")?;
    copy.passed().and(real.passed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_member_that_clients_know_names_the_leader_after_its_removal() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let (url, name) = (cluster.endpoints(), cluster.member(0).name().to_owned());
    let new = cluster.prepare_joining_member("new", &url)?;
    cluster.member(new).start()?;
    until(cluster.member(new), &format!("member delete name {name}"), "Success").await?;

    // By then it has heard from no leader for several election timeouts.
    tokio::time::sleep(std::time::Duration::from_secs(4)).await;
    let members = PdClient::connect(url[0].clone()).await?.get_members(GetMembersRequest::default()).await?;
    ensure!(members.get_ref().leader.as_ref().is_some_and(|it| it.name == "new"), "{members:?}");
    cluster.member(0).kill()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_flag_on_all_members_starts_at_most_one_group() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    for member in 0..3 {
        cluster.member(member).kill()?;
        cluster.member(member).process_mut().start_mut().arguments.push(FORCE.into());
    }
    cluster.start_members()?;
    eventually("two members give up", TIMEOUT, async || {
        let is_rejected = |it: &&Member| it.process().log_tail().contains(&format!("pd-server: {FORCE}"));
        ensure!(cluster.members().iter().filter(is_rejected).count() >= 2);
        Ok(())
    })
    .await?;
    (0..3).try_for_each(|member| cluster.member(member).kill())?;
    cluster.passed()
}
