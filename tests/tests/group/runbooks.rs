//! Runs the commands of the runbooks as the manual prints them, with only paths, addresses and IDs replaced.

use anyhow::{Context, Result, bail, ensure};
use testkit::cluster::{Cluster, Setup, Store, TIMEOUT, eventually};

use crate::survivor::{FORCE, until};

const RECOVERY: &str = include_str!("../../../docs/recovery.md");
const TWO_SITES: &str = include_str!("../../../docs/two-data-centres.md");

/// The lines of all shell blocks between a heading and the next.
fn commands(page: &str, heading: &str, replacements: &[(&str, &str)]) -> Result<Vec<String>> {
    let section = page.split("\n#").find(|it| it.trim_start_matches(['#', ' ']).starts_with(heading));
    let section = section.context("no such heading")?.to_owned();
    let section = replacements.iter().fold(section, |text, (old, new)| text.replace(old, new));
    let blocks = section.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let lines = blocks.flat_map(|block| block.trim().lines()).filter_map(|line| line.split('#').next());
    let commands: Vec<String> = lines.map(|line| line.trim().to_owned()).collect();
    ensure!(!commands.is_empty(), "no commands below {heading}");
    Ok(commands)
}

/// Runs the commands on the machine of the first member.
async fn follow(cluster: &mut Cluster, commands: Vec<String>) -> Result<()> {
    let member = cluster.member(0);
    for command in commands {
        match Vec::from_iter(command.split(' '))[..] {
            ["systemctl", "stop", "pd-server"] if !member.process().is_running() => {}
            ["systemctl", "stop", "pd-server"] => member.kill()?,
            ["systemctl", "start", "pd-server"] | ["systemctl", "enable", "--now", "pd-server"] => {
                member.start()?;
            }
            ["systemctl", "edit", ..] => member.process_mut().start_mut().arguments.push(FORCE.into()),
            ["mv", from, to] => std::fs::rename(from, to)?,
            ["chown", ..] => {}
            ["pd-ctl", ref words @ ..] => {
                let expected = match words {
                    ["status"] => "leader pd-1",
                    ["loss", ..] => "would lose quorum",
                    ["recover", ..] => "next: pd-ctl snapshot restore",
                    ["snapshot", ..] => "pd-server",
                    ["plan", ..] => "no replica moves",
                    ["unsafe", .., "show"] => "Unsafe recovery finished",
                    _ => "Success",
                };
                until(member, &words.join(" "), expected).await?;
            }
            _ => bail!("teach this test to run: {command}"),
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_group_is_restored_from_its_stores() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let client = cluster.client().await?;
    let id = client.alloc_id().await?;
    let file = cluster.directory().join("saved").display().to_string();
    let data = cluster.member(0).data().display().to_string();
    let stores = Vec::from_iter(cluster.stores().iter().map(Store::address)).join(",");
    let own = [
        ("pd-recovered", file.as_str()),
        ("/var/backups/pd/FILE.snap", &file),
        ("/var/lib/pd", &data),
        ("10.0.0.11:20160,10.0.0.12:20160,10.0.0.13:20160", &stores),
    ];

    cluster.member(0).kill()?;
    follow(&mut cluster, commands(RECOVERY, "Recover from the stores", &own)?).await?;
    follow(&mut cluster, commands(RECOVERY, "Restore a snapshot", &own)?).await?;
    ensure!(client.alloc_id().await? > id);
    cluster.wait_for_stores_up(1).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_other_site_continues_after_the_primary_is_lost() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    cluster.wait_for_voters(3).await?;
    let (in_dr, mut lost) = (cluster.store(0).address(), Vec::new());
    for store in cluster.client().await?.get_all_stores(false).await? {
        let site = if store.address == in_dr { "west" } else { "east" };
        until(cluster.member(0), &format!("store label {} dc={site}", store.id), "Success").await?;
        lost.extend((site == "east").then(|| store.id.to_string()));
    }
    let lost = lost.join(",");
    follow(&mut cluster, commands(TWO_SITES, "Turn it on", &[])?).await?;
    follow(&mut cluster, commands(TWO_SITES, "Swap the roles", &[])?).await?;
    follow(&mut cluster, commands(TWO_SITES, "Turn it on", &[])?).await?;
    let file = cluster.member(0).data().join("DR_STATE");
    eventually("DR_STATE", TIMEOUT, async || Ok(std::fs::read(&file)?)).await?;

    (1..3).try_for_each(|store| cluster.store(store).kill())?;
    (1..3).try_for_each(|member| cluster.member(member).kill())?;
    follow(&mut cluster, commands(RECOVERY, "Continue from a survivor", &[])?).await?;
    let steps = commands(TWO_SITES, "When the primary is lost", &[("1,2", &lost)])?;
    ensure!(steps.ends_with(&commands(RECOVERY, "A Region lost its majority", &[("4,5", &lost)])?));
    follow(&mut cluster, steps).await?;

    let regions = cluster.store(0).held_regions().await?;
    ensure!(!regions.is_empty() && regions.iter().all(|it| it.role.eq_ignore_ascii_case("leader")));
    cluster.passed()
}
