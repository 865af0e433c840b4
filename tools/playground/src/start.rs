//! Starts the cluster and its load in stages.

use std::time::{Duration, Instant};

use anyhow::Result;
use input::number_text::grouped;
use pd_client::Client;
use testkit::cluster::{Cluster, Member, PreferredPorts, Setup};

use super::arguments::Arguments;
use super::cluster_view::ClusterPoller;
use super::load::{self, ClientLoad, RawClient};
use super::probes::Probes;
use super::screen::Screen;
use super::{REPLICAS, load::KEYS_EACH, load::WRITERS, zones};

/// The usual ports of PD and TiKV.
const PREFERRED: PreferredPorts = PreferredPorts { pd: 2379, store: 20_160, status: 20_180 };

/// The first keys make at least this many Regions.
const REGIONS_MIN: usize = 50;
/// An overloaded machine starts the load after this time, even if the Regions have not settled.
const SETTLING_MAX: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Everything that runs once all stages are done.
#[derive(Debug)]
pub struct Up {
    pub client: Client,
    pub probes: Probes,
    pub load: ClientLoad,
    pub poller: ClusterPoller,
}

pub fn setup(arguments: &Arguments) -> Setup {
    Setup {
        directory: arguments.directory.clone(),
        keep: arguments.keep,
        log_level: arguments.log_level.clone(),
        preferred: Some(PREFERRED),
        ..Setup::new(arguments.members, arguments.stores)
    }
}

/// Creates the cluster's directory and chooses ports.
pub fn prepare(screen: &Screen, arguments: &Arguments) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(Setup { pd_toml: zones::PD_TOML.to_owned(), ..setup(arguments) })?;
    (0..arguments.stores).for_each(|index| zones::label(&mut cluster, index));
    announce(screen, &cluster);
    Ok(cluster)
}

/// Prints which ports were busy, and where the files are.
pub fn announce(screen: &Screen, cluster: &Cluster) {
    cluster.replaced_ports().iter().for_each(|line| screen.print(line));
    screen.print(&format!("data and logs: {}", cluster.directory().display()));
}

pub async fn bring_up(screen: &Screen, arguments: &Arguments, cluster: &mut Cluster) -> Result<Up> {
    let names: Vec<&str> = cluster.members().iter().map(Member::name).collect();
    let members = names.join(" ");
    screen
        .stage(&members, async |stage| {
            cluster.start_members()?;
            stage.waits_for("a leader of PD", Some(cluster.members()[0].process().log()));
            let leader = cluster.wait_for_pd_leader().await?;
            stage.progress(format!("leader {}", cluster.members()[leader].name()));
            Ok(())
        })
        .await?;
    screen
        .stage("stores", async |stage| {
            cluster.start_stores()?;
            stage.progress(format!("0/{}", arguments.stores));
            stage.waits_for("the stores to join", Some(cluster.stores()[0].process().log()));
            cluster.wait_for_stores_up(arguments.stores).await?;
            stage.progress(format!("{}/{}", arguments.stores, arguments.stores));
            Ok(())
        })
        .await?;
    let client = cluster.client().await?;
    let poller = ClusterPoller::start(&client, REPLICAS);
    let raw = RawClient::new(&client);
    let ledgers = screen
        .stage("first keys", async |stage| {
            stage.waits_for("the stores to accept the first keys", Some(cluster.stores()[0].process().log()));
            let all = KEYS_EACH * WRITERS;
            load::fill(&raw, |done| {
                let regions = poller.view().regions;
                stage.progress(format!("{} of {}, {regions} regions", grouped(done), grouped(all)));
            })
            .await
        })
        .await?;
    screen
        .stage("regions", async |stage| {
            stage.waits_for("the regions to split and get their replicas", None);
            let deadline = Instant::now() + SETTLING_MAX;
            loop {
                let view = poller.view();
                stage.progress(format!("{} of {} complete", view.complete, view.regions));
                let is_replicated = view.complete == view.regions || arguments.stores < REPLICAS;
                if view.regions >= REGIONS_MIN && is_replicated || Instant::now() > deadline {
                    return Ok(());
                }
                tokio::time::sleep(POLL_PAUSE).await;
            }
        })
        .await?;
    let (probes, load) = screen
        .stage("load", async |stage| {
            stage.waits_for("the clients to connect", Some(cluster.members()[0].process().log()));
            let probes = Probes::start(cluster).await?;
            let load = ClientLoad::start(&raw, ledgers);
            stage.progress(format!("{WRITERS} writers, timestamps and ids"));
            Ok((probes, load))
        })
        .await?;
    Ok(Up { client, probes, load, poller })
}
