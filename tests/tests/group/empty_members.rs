//! Members lose their disks, and restart with empty data directories.

use anyhow::{Result, ensure};
use testkit::cluster::{Cluster, Setup, TIMEOUT, http};

use crate::survivor::{FORCE, until};

fn restart_empty(cluster: &mut Cluster, member: usize, survivor: usize) -> Result<()> {
    let join = ["--join".to_owned(), cluster.member(survivor).client_url()];
    std::fs::remove_dir_all(cluster.member(member).data())?;
    cluster.member(member).process_mut().start_mut().arguments.extend(join);
    cluster.member(member).start()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_members_are_not_healthy_and_the_events_name_only_the_recovery() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 1)).await?;
    let url = cluster.member(0).client_url();
    until(cluster.member(0), "mute STORE_SLOW --for 1h", "").await?;
    until(cluster.member(0), "events", "muted STORE_SLOW").await?;
    (1..3).try_for_each(|member| cluster.member(member).kill())?;
    until(cluster.member(0), "status", "start pd-server on").await?;
    (1..3).try_for_each(|member| restart_empty(&mut cluster, member, 0))?;

    until(cluster.member(0), "status", "have started with empty data directories").await?;
    until(cluster.member(0), "status", &format!("restart only pd-1 with {FORCE}  # only if")).await?;
    until(cluster.member(1), "status", "this member is empty").await?;
    let health = http::get_json(&format!("{url}/pd/api/v1/health")).await?;
    let list = http::get_json(&format!("{url}/pd/api/v2/members")).await?;
    for at in 0..3 {
        let is_empty = health[at]["reason"].to_string().contains("it is empty");
        ensure!(health[at]["health"] == false && is_empty == (health[at]["name"] != "pd-1"), "{health}");
        let row = &list["rows"][at];
        ensure!(row["healthy"] == (row["name"] == "pd-1"), "{list}");
        ensure!(row["name"] != "pd-1" || row["free_bytes"].as_u64() > Some(0), "{list}");
    }

    (0..3).try_for_each(|member| cluster.member(member).kill())?;
    cluster.member(0).process_mut().start_mut().arguments.push(FORCE.into());
    cluster.member(0).start()?;
    until(cluster.member(0), "events", "the former members pd-2, pd-3 are gone").await?;
    cluster.member(0).kill()?;
    cluster.member(0).start()?;
    until(cluster.member(0), "config set leader-schedule-limit 77", "Success").await?;
    until(cluster.member(0), "events", "-> 77").await?;
    let list: api::EventList =
        serde_json::from_value(http::get_json(&format!("{url}/pd/api/v2/events")).await?)?;
    let since =
        Vec::from_iter(list.events.iter().map(|it| &it.text).skip_while(|text| !text.contains(FORCE)));
    let is_false =
        |text: &&String| [FORCE, "joined", "was added", "muted"].iter().any(|it| text.contains(it));
    ensure!(!since[1..].iter().any(is_false), "{since:#?}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_remembers_that_it_has_rejected_an_empty_member() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let lost = (leader + 1) % 3;
    let name = cluster.member(lost).name().to_owned();
    cluster.member(lost).kill()?;
    until(cluster.member(leader), "status --all", &format!("start pd-server on {name}")).await?;
    restart_empty(&mut cluster, lost, leader)?;
    ensure!(!cluster.member(lost).process_mut().wait_end(TIMEOUT)?.success(), "it was not rejected");
    until(cluster.member(leader), "status --all", &format!("delete name {name}  # only if its former"))
        .await?;
    until(cluster.member(leader), "health", "it is empty").await?;
    cluster.passed()
}
