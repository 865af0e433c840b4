//! A member takes a new name when it restarts, as tidb-operator expects.

use anyhow::{Context, Result, ensure};
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, eventually, http};

use super::newcomers::copy_directory;
use crate::survivor::{exits_for_good, until};

fn start_as(member: &mut Member, name: &str) -> Result<()> {
    let arguments = &mut member.process_mut().start_mut().arguments;
    let flag = arguments.iter().position(|it| it == "--name").context("no --name")?;
    name.clone_into(&mut arguments[flag + 1]);
    // tidb-operator leaves this flag out for a member that has data.
    if let Some(flag) = arguments.iter().position(|it| it == "--initial-cluster") {
        arguments.drain(flag..flag + 2);
    }
    member.start()
}

/// The members that this one lists, in the order of their IDs.
async fn listed(member: &Member, field: &str) -> Result<Vec<String>> {
    let response = http::get_json(&format!("{}/pd/api/v1/members", member.client_url())).await?;
    Ok(response["members"].as_array().context("no members")?.iter().map(|it| it[field].to_string()).collect())
}

async fn all_are_named(cluster: &Cluster, suffix: &str) -> Result<()> {
    eventually(suffix, TIMEOUT, async || {
        for member in cluster.members() {
            let names = listed(member, "name").await?;
            ensure!(names.len() == 3 && names.iter().all(|name| name.contains(suffix)), "{names:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_renamed_one_at_a_time_or_all_together() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let ids =
        eventually("members", TIMEOUT, async || listed(&cluster.members()[0], "member_id").await).await?;
    for place in 0..3 {
        cluster.member(place).kill()?;
        start_as(cluster.member(place), &format!("pd-{place}.svc"))?;
        until(cluster.member(place), "member", &format!("pd-{place}.svc")).await?;
    }
    all_are_named(&cluster, ".svc").await?;

    (0..3).try_for_each(|place| cluster.member(place).kill())?;
    (0..3).try_for_each(|place| start_as(cluster.member(place), &format!("pd-{place}.local")))?;
    all_are_named(&cluster, ".local").await?;
    ensure!(listed(cluster.member(0), "member_id").await? == ids);
    until(cluster.member(0), "member leader transfer pd-2.local", "Success").await?;

    // A former name is free again.
    let newcomer = cluster.prepare_joining_member("pd-0.svc", &cluster.endpoints())?;
    cluster.member(newcomer).start()?;
    until(cluster.member(newcomer), "member", "pd-0.svc").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_takes_no_name_of_another_member_and_a_copy_takes_none_at_all() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let (own, other) = (cluster.member(0).name().to_owned(), cluster.member(1).name().to_owned());
    until(cluster.member(0), "member", &other).await?;
    cluster.member(0).kill()?;
    start_as(cluster.member(0), &other)?;
    exits_for_good(cluster.member(0), "another member has that name")?;

    let copy = cluster.prepare_joining_member("copy", &cluster.endpoints())?;
    copy_directory(cluster.members()[0].data(), cluster.members()[copy].data())?;
    start_as(cluster.member(0), &own)?;
    until(cluster.member(0), "member", &other).await?;
    cluster.member(copy).start()?;
    exits_for_good(cluster.member(copy), "this directory is a copy")?;
    cluster.passed()
}
