//! A cluster of real processes on loopback. Tests can start, stop, kill and restart its PD members and
//! stores.
//!
//! ```no_run
//! # async fn example() -> anyhow::Result<()> {
//! use testkit::cluster::{Cluster, Setup};
//! let mut cluster = Cluster::start(Setup::new(3, 3)).await?;
//! let leader = cluster.pd_leader().await?;
//! cluster.member(leader).kill()?;
//! cluster.wait_for_pd_leader().await?;
//! # Ok(())
//! # }
//! ```
//!
//! All data and logs are in one directory. It is removed at the end, unless [`Setup::keep`] is set or the
//! program panics. With [`Setup::of_a_test`] it is removed only if the test calls [`Cluster::passed`].
//! Dropping the cluster kills every process. [`binaries`] finds the programs.

pub mod binaries;
pub mod http;
mod member;
pub mod ports;
mod process;
pub mod socket;
mod store;
mod wait;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use pd_client::Client;
use proto::metapb::PeerRole;

use crate::disk_image::DiskImage;
pub use member::{Member, Origin, encryption_toml};
pub use process::{Process, Start};
pub use store::{HeldPeer, HeldRegion, Store};
pub use wait::{TIMEOUT, eventually};

/// Enough for a member of tikv/pd, too.
const OWN_DISK_BYTES: u64 = 1 << 30;
/// Interval at which a stopping process is checked.
const STOP_LOOK_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, Clone)]
pub struct Setup {
    pub members: usize,
    /// Number of stores. Each has its own process.
    pub stores: usize,
    /// Directory for data and logs. Without it, a new directory for temporary files.
    pub directory: Option<PathBuf>,
    /// Keep the directory at the end.
    pub keep: bool,
    /// Keep the directory unless [`Cluster::passed`] is called. A test that fails with an error drops its
    /// cluster without a panic, and its logs are needed to find the cause.
    pub of_a_test: bool,
    /// Configuration of every PD member, in TOML.
    pub pd_toml: String,
    /// Configuration of every store, in TOML.
    pub store_toml: String,
    pub log_level: String,
    /// Each of the first members has its own [`DiskImage`], which needs root.
    pub has_own_disks: bool,
    /// Ports to use if they are free. Without it, or if one is busy, a random free port is used.
    pub preferred: Option<PreferredPorts>,
}

/// Fixed ports, so that people know the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PreferredPorts {
    /// Client port of the first member. Each further member uses a port two higher. Peer ports are one above
    /// client ports.
    pub pd: u16,
    /// Port of the first store. Each further store uses the next port.
    pub store: u16,
    /// Status port of the first store. Each further store uses the next port.
    pub status: u16,
}

impl Setup {
    /// `members` PD members and `stores` stores. Regions split at 64 KiB, and stores send heartbeats every
    /// second.
    pub fn new(members: usize, stores: usize) -> Setup {
        Setup {
            members,
            stores,
            directory: None,
            keep: false,
            of_a_test: false,
            pd_toml: String::new(),
            store_toml: store::QUICK_TOML.to_string(),
            log_level: "info".to_string(),
            has_own_disks: false,
            preferred: None,
        }
    }

    /// The same for a test. Data and logs are kept unless the test calls [`Cluster::passed`].
    pub fn of_a_test(members: usize, stores: usize) -> Setup {
        Setup { of_a_test: true, ..Setup::new(members, stores) }
    }
}

#[derive(Debug)]
pub struct Cluster {
    setup: Setup,
    members: Vec<Member>,
    stores: Vec<Store>,
    /// Messages for people about preferred ports that were busy.
    replaced: Vec<String>,
    disks: Vec<DiskImage>,
    // The last field, so that the processes are killed before their files are removed.
    directory: ClusterDirectory,
}

impl Cluster {
    /// Starts all processes. Waits until a PD leader serves, every member has started and every store is Up.
    pub async fn start(setup: Setup) -> Result<Cluster> {
        let mut cluster = Cluster::prepare(setup)?;
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        cluster.start_stores()?;
        // A majority can elect a leader before the last member has started.
        for url in cluster.endpoints() {
            eventually("the start of a member", TIMEOUT, async || http::get(&format!("{url}/pd/ping")).await)
                .await?;
        }
        // Without stores, PD is not bootstrapped and knows no store.
        if !cluster.stores.is_empty() {
            cluster.wait_for_stores_up(cluster.stores.len()).await?;
        }
        Ok(cluster)
    }

    /// Chooses ports and directories without starting any process.
    pub fn prepare(setup: Setup) -> Result<Cluster> {
        let directory = ClusterDirectory::open(&setup)?;
        let mut cluster = Cluster {
            members: Vec::new(),
            stores: Vec::new(),
            replaced: Vec::new(),
            disks: Vec::new(),
            setup,
            directory,
        };
        let mut addresses = Vec::new();
        for index in 0..cluster.setup.members {
            let wanted =
                cluster.setup.preferred.map(|ports| ports.pd + 2 * u16::try_from(index).unwrap_or(0));
            let client = cluster.port("PD", wanted)?;
            let peer = cluster.port("PD peers", wanted.map(|port| port + 1))?;
            addresses.push((format!("pd-{}", index + 1), client, peer));
        }
        let initial: Vec<String> =
            addresses.iter().map(|(name, _, peer)| format!("{name}=http://127.0.0.1:{peer}")).collect();
        for (name, client, peer) in addresses {
            let member = Member::new(
                cluster.directory.path(),
                &name,
                client,
                peer,
                &Origin::Begins(initial.join(",")),
                &cluster.setup.pd_toml,
                &cluster.setup.log_level,
            )?;
            if cluster.setup.has_own_disks {
                cluster.disks.push(DiskImage::mount(member.data(), OWN_DISK_BYTES)?);
            }
            cluster.members.push(member);
        }
        for _ in 0..cluster.setup.stores {
            cluster.prepare_store()?;
        }
        Ok(cluster)
    }

    /// Adds a store without starting it. Returns its index.
    pub fn prepare_store(&mut self) -> Result<usize> {
        let index = self.stores.len();
        let step = u16::try_from(index).context("too many stores")?;
        let port = self.port("store", self.setup.preferred.map(|ports| ports.store + step))?;
        let status = self.port("store status", self.setup.preferred.map(|ports| ports.status + step))?;
        let name = format!("store-{}", index + 1);
        let pd = self.endpoints().join(",");
        let store = Store::new(
            self.directory.path(),
            &name,
            &pd,
            port,
            status,
            &self.setup.store_toml,
            &self.setup.log_level,
        )?;
        self.stores.push(store);
        Ok(index)
    }

    /// Adds a member that will join the group, without starting it. Returns its index. `name` may be that of
    /// a removed member, because the new member has a separate directory.
    pub fn prepare_joining_member(&mut self, name: &str, urls: &[String]) -> Result<usize> {
        let index = self.members.len();
        let (client, peer) = (self.port("PD", None)?, self.port("PD peers", None)?);
        let directory = self.directory.path().join(format!("joining-{}", index + 1));
        std::fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
        let member = Member::new(
            &directory,
            name,
            client,
            peer,
            &Origin::Joins(urls.join(",")),
            &self.setup.pd_toml,
            &self.setup.log_level,
        )?;
        self.members.push(member);
        Ok(index)
    }

    /// Starts the members that are not running.
    pub fn start_members(&mut self) -> Result<()> {
        self.members.iter_mut().filter(|member| !member.process().is_running()).try_for_each(Member::start)
    }

    /// Starts the stores that are not running.
    pub fn start_stores(&mut self) -> Result<()> {
        self.stores.iter_mut().filter(|store| !store.process().is_running()).try_for_each(Store::start)
    }

    /// Returns a member by index, from 0.
    pub fn member(&mut self, index: usize) -> &mut Member {
        &mut self.members[index]
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns a store by index, from 0. This is not the store ID.
    pub fn store(&mut self, index: usize) -> &mut Store {
        &mut self.stores[index]
    }

    pub fn stores(&self) -> &[Store] {
        &self.stores
    }

    pub fn stores_mut(&mut self) -> &mut [Store] {
        &mut self.stores
    }

    /// Stalls the disks of these members together, and returns when they work again. Needs
    /// [`Setup::has_own_disks`].
    pub async fn stall_disks(&self, members: &[usize], length: Duration) -> Result<()> {
        futures::future::try_join_all(members.iter().map(|member| self.disks[*member].stall(length)))
            .await
            .map(drop)
    }

    /// The directory with all data and logs.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Keeps data and logs at the end.
    pub fn keep_files(&mut self) {
        self.directory.keep = true;
    }

    /// Returns one message for each preferred port that was busy.
    pub fn replaced_ports(&self) -> &[String] {
        &self.replaced
    }

    /// The members' client URLs.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(Member::client_url).collect()
    }

    pub async fn client(&self) -> Result<Client> {
        let options = pd_client::Options { call_timeout: TIMEOUT, ..pd_client::Options::default() };
        Client::connect_with(self.endpoints(), options).await.context("connecting to PD")
    }

    /// Returns the index of the current leader, as the members report it.
    pub async fn pd_leader(&self) -> Result<usize> {
        let options =
            pd_client::Options { call_timeout: Duration::from_secs(3), ..pd_client::Options::default() };
        let client = Client::connect_with(self.endpoints(), options).await?;
        let leader = client.leader().context("no leader")?;
        self.index_of_member(&leader.name)
    }

    pub fn index_of_member(&self, name: &str) -> Result<usize> {
        let found = self.members.iter().position(|member| member.name() == name);
        found.with_context(|| format!("PD names {name}, which is no member of this cluster"))
    }

    /// Waits until a leader serves timestamps. Returns its index.
    pub async fn wait_for_pd_leader(&mut self) -> Result<usize> {
        let mut broken = None;
        let leader = eventually("a leader of PD that gives timestamps", TIMEOUT, async || {
            // A member that has ended can never lead, so waiting on is useless.
            if let Some(text) = self.members.iter().find_map(|member| member.process().premature_end()) {
                broken = Some(text);
                return Ok(usize::MAX);
            }
            let options =
                pd_client::Options { call_timeout: Duration::from_secs(2), ..pd_client::Options::default() };
            let client = Client::connect_with(self.endpoints(), options).await?;
            client.get_timestamp().await?;
            self.index_of_member(&client.leader().context("no leader")?.name)
        })
        .await?;
        match broken {
            Some(text) => bail!("{text}"),
            None => Ok(leader),
        }
    }

    /// Waits until PD reports `count` stores as Up that have sent a heartbeat.
    pub async fn wait_for_stores_up(&mut self, count: usize) -> Result<()> {
        let client = self.client().await?;
        let mut broken = None;
        eventually(&format!("{count} stores Up"), TIMEOUT, async || {
            if let Some(text) = self.stores.iter().find_map(|store| store.process().premature_end()) {
                broken = Some(text);
                return Ok(());
            }
            let up = stores_up(&client).await?;
            if up == count { Ok(()) } else { bail!("{up} stores are Up") }
        })
        .await?;
        broken.map_or(Ok(()), |text| bail!("{text}"))
    }

    /// Waits until PD reports for every Region exactly `count` peers, all of them voters and none pending.
    pub async fn wait_for_voters(&self, count: usize) -> Result<()> {
        let client = self.client().await?;
        eventually(&format!("{count} voters of every Region"), TIMEOUT, async || {
            let routes = client.scan_regions("", "", 0).await?;
            ensure!(!routes.is_empty(), "no Region yet");
            for route in routes {
                let peers = &route.region.peers;
                let voters = peers.iter().filter(|peer| peer.role() == PeerRole::Voter).count();
                let is_whole = voters == count && peers.len() == count && route.pending_peers.is_empty();
                ensure!(is_whole, "Region {} has {voters} voters of {} peers", route.region.id, peers.len());
            }
            Ok(())
        })
        .await
    }

    /// Sends SIGTERM to the stores, waits for them, then does the same with the members. Kills processes that
    /// still run after `limit`, which applies to each of the two groups. Returns the names of killed
    /// processes.
    pub async fn stop(&mut self, limit: Duration) -> Result<Vec<String>> {
        let stores: Vec<&mut Process> = self.stores.iter_mut().map(Store::process_mut).collect();
        let mut killed = stop_all(stores, limit).await?;
        let members: Vec<&mut Process> = self.members.iter_mut().map(Member::process_mut).collect();
        killed.extend(stop_all(members, limit).await?);
        Ok(killed)
    }

    /// A test calls this at its end. Fails if a process panicked and keeps its log. Otherwise data and logs
    /// are removed.
    pub fn passed(mut self) -> Result<()> {
        let members = self.members.iter().map(Member::process);
        for process in members.chain(self.stores.iter().map(Store::process)) {
            process.ensure_no_panic()?;
        }
        self.directory.passed = true;
        Ok(())
    }

    fn port(&mut self, what: &str, wanted: Option<u16>) -> Result<u16> {
        let Some(wanted) = wanted else { return ports::free() };
        if ports::claim(wanted) {
            return Ok(wanted);
        }
        let port = ports::free()?;
        self.replaced.push(format!("port {wanted} ({what}) is busy, using {port}"));
        Ok(port)
    }
}

/// Stops all processes at the same time. Returns the names of those that had to be killed.
async fn stop_all(processes: Vec<&mut Process>, limit: Duration) -> Result<Vec<String>> {
    let deadline = Instant::now() + limit;
    processes.iter().try_for_each(|process| process.request_stop())?;
    let mut killed = Vec::new();
    for process in processes {
        while !process.has_stopped()? {
            if Instant::now() >= deadline {
                process.kill()?;
                killed.push(process.name().to_string());
                break;
            }
            tokio::time::sleep(STOP_LOOK_INTERVAL).await;
        }
    }
    Ok(killed)
}

/// Returns how many stores are Up and have sent a heartbeat to PD.
pub async fn stores_up(client: &Client) -> Result<usize> {
    let mut up = 0;
    for store in client.get_all_stores(false).await? {
        let (store, stats) = client.get_store(store.id).await?;
        let has_reported = stats.is_some_and(|stats| stats.store_id == store.id);
        up += usize::from(has_reported && store.state() == proto::metapb::StoreState::Up);
    }
    Ok(up)
}

/// The directory of a cluster. It is removed or kept when the cluster is dropped.
#[derive(Debug)]
struct ClusterDirectory {
    path: PathBuf,
    keep: bool,
    /// False while a test has not called [`Cluster::passed`].
    passed: bool,
}

impl ClusterDirectory {
    fn open(setup: &Setup) -> Result<ClusterDirectory> {
        let path = match &setup.directory {
            Some(path) => {
                std::fs::create_dir_all(path).with_context(|| format!("creating {}", path.display()))?;
                path.clone()
            }
            None => tempfile::Builder::new().prefix("cluster-").tempdir()?.keep(),
        };
        Ok(ClusterDirectory { path, keep: setup.keep, passed: !setup.of_a_test })
    }

    fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ClusterDirectory {
    fn drop(&mut self) {
        if self.keep {
            return;
        }
        if std::thread::panicking() || !self.passed {
            eprintln!("files and logs: {}", self.path.display());
        } else if let Err(error) = std::fs::remove_dir_all(&self.path) {
            eprintln!("{} is not removed: {error}", self.path.display());
        }
    }
}
