//! Clusters with the real TiKV and TiDB on loopback, for `make test-real` and the playground.
//!
//! [`RealCluster`] starts and stops the processes. A test uses a [`Scenario`], which adds a load and watches
//! the health status.

mod alarms;
mod pd_ctl;
mod programs;
mod scenario;
mod server;
mod sql;
mod transfers;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use tokio::net::TcpStream;

pub use alarms::ANY_CODE;
pub use pd_ctl::{PdCtl, Peer, Region};
pub use programs::{Program, Programs};
pub use scenario::{FAILOVER, STORE_AWAY, Scenario};
pub use server::{Server, TIDB_TOML, TIKV_TOML};
pub use sql::Sql;
pub use transfers::{Tally, Transfers};

use crate::cluster::{Cluster, Process, Setup, binaries, eventually, ports};

/// The deadline of every wait. It allows for programs that were built without optimisation.
pub const DEADLINE: Duration = Duration::from_secs(600);
/// The pause between two checks of a wait, most of which start a process.
const POLL_PAUSE: Duration = Duration::from_millis(500);
const USUAL_SQL_PORT: u16 = 4000;

#[derive(Debug, Clone)]
pub struct Options {
    pub programs: Programs,
    /// The members are tikv/pd instead of our server.
    pub tikv_pd: bool,
    /// The stores of this setup are TiKV.
    pub setup: Setup,
    /// Further settings of the first TiKV, the second one, and so on.
    pub tikv_tomls: Vec<&'static str>,
    pub tidb_toml: String,
    /// The certificate of `pd-ctl`. If it is set, the members serve TLS.
    pub tls: Option<tls::Settings>,
}

impl Options {
    pub fn new(programs: Programs, setup: Setup) -> Options {
        let setup = Setup { store_toml: String::new(), ..setup };
        Options {
            programs,
            tikv_pd: false,
            setup,
            tikv_tomls: Vec::new(),
            tidb_toml: String::new(),
            tls: None,
        }
    }
}

/// Dropping the cluster kills every process.
#[derive(Debug)]
pub struct RealCluster {
    pub options: Options,
    pub tikv: Vec<Server>,
    pub tidb: Vec<Server>,
    /// Tools that must keep running, such as TiCDC.
    pub tools: Vec<Process>,
    pub pd: PdCtl,
    /// The PD members. It owns the directory, so it is dropped last.
    pub group: Cluster,
}

/// Sends SIGTERM, and SIGKILL after the grace period of Kubernetes. tikv/pd does not exit while a client has
/// a connection on which it has never sent anything, and connection pools can keep one.
pub fn stop_tikv_pd(process: &mut Process) -> Result<()> {
    process.stop(Duration::from_secs(30)).map(drop).or_else(|_| process.kill())
}

fn pd_ctl_of(group: &Cluster, tls: Option<&tls::Settings>) -> Result<PdCtl> {
    let (mut url, mut tls_flags) = (group.endpoints().join(","), Vec::new());
    if let Some(tls) = tls {
        url = url.replace("http://", "https://");
        for (flag, file) in [("--cacert", &tls.ca), ("--cert", &tls.cert), ("--key", &tls.key)] {
            tls_flags.extend([flag.to_owned(), file.display().to_string()]);
        }
    }
    Ok(PdCtl { url, tls_flags, directory: std::path::absolute(group.directory())? })
}

impl RealCluster {
    /// Checks that the programs exist and defines the PD members, without starting them.
    pub fn prepare(options: Options) -> Result<RealCluster> {
        options.programs.path(Program::Tikv)?;
        options.programs.path(Program::Tidb)?;
        let group = Cluster::prepare(Setup { stores: 0, ..options.setup.clone() })?;
        let pd = pd_ctl_of(&group, options.tls.as_ref())?;
        let mut cluster =
            RealCluster { options, tikv: Vec::new(), tidb: Vec::new(), tools: Vec::new(), pd, group };
        (0..cluster.options.setup.members).try_for_each(|index| cluster.adapt_member(index))?;
        Ok(cluster)
    }

    /// Gives a member the program and the URL scheme that the options ask for.
    fn adapt_member(&mut self, index: usize) -> Result<()> {
        let process = self.group.member(index).process_mut();
        process.set_scheme(if self.options.tls.is_some() { "https" } else { "http" });
        process.start_mut().program = if self.options.tikv_pd {
            self.options.programs.path(Program::TikvPd)?
        } else {
            binaries::pd_server()?
        };
        Ok(())
    }

    /// Stops a member with SIGTERM.
    pub fn stop_member(&mut self, index: usize) -> Result<()> {
        let process = self.group.member(index).process_mut();
        if process.start_mut().program == binaries::pd_server()? {
            process.stop(DEADLINE).map(drop)
        } else {
            stop_tikv_pd(process)
        }
    }

    /// Starts a member that was stopped, as the program that the options ask for now.
    pub fn start_member(&mut self, index: usize) -> Result<()> {
        self.adapt_member(index)?;
        self.group.member(index).start()
    }

    /// The client URL of a member, with `https` if it serves TLS.
    pub fn member_url(&self, index: usize) -> String {
        let url = self.group.members()[index].client_url();
        if self.options.tls.is_some() { url.replace("http://", "https://") } else { url }
    }

    /// Starts the members, TiKV and one TiDB, and waits until all of them serve.
    pub async fn start(&mut self) -> Result<()> {
        self.group.start_members()?;
        self.pd_leader().await?;
        let mut tomls = self.options.tikv_tomls.clone();
        tomls.resize(self.options.setup.stores, "");
        // TiDB creates its system tables much faster while they have only one replica.
        let (first, others) = tomls.split_at_checked(1).context("a cluster needs at least one TiKV")?;
        self.add_tikv(first).await?;
        self.add_tidb().await?;
        self.add_tikv(others).await.map(drop)
    }

    /// The directory with all data and logs.
    pub fn directory(&self) -> &Path {
        &self.pd.directory
    }

    /// The client addresses of the members, separated by commas.
    pub fn pd_addresses(&self) -> String {
        self.group.endpoints().join(",").replace("http://", "")
    }

    /// A client of the first TiDB.
    pub fn sql(&self) -> Sql {
        self.tidb[0].sql()
    }

    /// Waits until the group has a leader, and returns its index.
    pub async fn pd_leader(&self) -> Result<usize> {
        self.until("a PD leader", async || {
            let leader = self.pd.json("member leader show").await?;
            self.group.index_of_member(leader["name"].as_str().context("no leader")?)
        })
        .await
    }

    /// Starts one TiKV for each of these additional configurations, and returns their store IDs.
    pub async fn add_tikv(&mut self, tomls: &[&str]) -> Result<Vec<u64>> {
        let (program, first) = (self.options.programs.path(Program::Tikv)?, self.tikv.len());
        for toml in tomls {
            let directory = self.directory().join(format!("tikv-{}", self.tikv.len() + 1));
            let mut tikv =
                Server::tikv(&program, &directory, &self.pd_addresses(), &self.options.setup.store_toml)?;
            tikv.configure(toml)?;
            tikv.process.start()?;
            self.tikv.push(tikv);
        }
        let mut ids = Vec::new();
        for index in first..self.tikv.len() {
            ids.push(self.serving(index).await?);
        }
        Ok(ids)
    }

    /// Starts a TiKV that was stopped, and waits until it serves and PD has received its first heartbeat.
    pub async fn start_tikv(&mut self, index: usize) -> Result<()> {
        self.tikv[index].process.start()?;
        let store = self.serving(index).await?;
        let last_heartbeat = async || {
            anyhow::Ok(self.pd.json(&format!("store {store}")).await?["status"]["last_heartbeat_ts"].take())
        };
        let old = last_heartbeat().await?;
        self.until(&format!("a heartbeat of store {store}"), async || {
            ensure!(last_heartbeat().await? != old, "the last one is from {old}");
            Ok(())
        })
        .await
    }

    /// Stops a TiKV with SIGTERM, and starts it again.
    pub async fn restart_tikv(&mut self, index: usize) -> Result<()> {
        let process = &mut self.tikv[index].process;
        process.request_stop()?;
        eventually("TiKV to exit", DEADLINE, async || {
            process.has_stopped()?.then_some(()).context("it still runs")
        })
        .await?;
        self.start_tikv(index).await
    }

    /// Returns the store ID of a TiKV.
    pub async fn store_id(&self, index: usize) -> Result<u64> {
        let (stores, address) = (self.pd.json("store").await?, self.tikv[index].address());
        let mut stores = stores["stores"].as_array().into_iter().flatten().map(|entry| &entry["store"]);
        let store = stores.find(|store| store["address"] == address.as_str());
        store.and_then(|store| store["id"].as_u64()).with_context(|| format!("PD has no store at {address}"))
    }

    /// Returns the store IDs of all TiKV, in the order in which they were added.
    pub async fn store_ids(&self) -> Result<Vec<u64>> {
        let mut ids = Vec::new();
        for index in 0..self.tikv.len() {
            ids.push(self.store_id(index).await?);
        }
        Ok(ids)
    }

    async fn serving(&self, index: usize) -> Result<u64> {
        let tikv = &self.tikv[index];
        self.until(&format!("{} to serve", tikv.process.name()), async || {
            // TiKV opens its status port last.
            TcpStream::connect(("127.0.0.1", tikv.status_port)).await?;
            self.store_id(index).await
        })
        .await
    }

    /// Starts one more TiDB, and waits until it serves.
    pub async fn add_tidb(&mut self) -> Result<Sql> {
        let (program, index) = (self.options.programs.path(Program::Tidb)?, self.tidb.len());
        let is_usual = self.options.setup.preferred.is_some() && ports::claim(USUAL_SQL_PORT);
        let port = if is_usual { USUAL_SQL_PORT } else { ports::free()? };
        let directory = self.directory().join(format!("tidb-{}", index + 1));
        self.tidb.push(Server::tidb(
            &program,
            &directory,
            &self.pd_addresses(),
            port,
            &self.options.tidb_toml,
        )?);
        self.tidb[index].process.start()?;
        let sql = self.tidb[index].sql();
        self.until("TiDB to serve", async || sql.run("SELECT 1").await).await?;
        Ok(sql)
    }

    /// Defines a process of a tool such as BR, which runs in the subdirectory `name`. The words of `line` are
    /// its arguments.
    pub fn tool(&self, program: Program, name: &str, line: &str) -> Result<Process> {
        server::process(&self.options.programs.path(program)?, &self.directory().join(name), line)
    }

    /// Repeats `check` until it succeeds. Fails immediately if a server has exited by itself.
    pub async fn until<T>(&self, what: &str, mut check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        let checked = eventually(what, DEADLINE, async || {
            if let Some(crash) = self.processes().find_map(Process::premature_end) {
                return Ok(Err(anyhow!("while waiting for {what}: {crash}")));
            }
            let outcome = check().await;
            if outcome.is_err() {
                tokio::time::sleep(POLL_PAUSE).await;
            }
            outcome.map(Ok)
        });
        Box::pin(checked).await?
    }

    /// Waits until every Region has `count` voters and no operator runs.
    pub async fn settled(&self, count: usize) -> Result<()> {
        self.until(&format!("{count} voters in every Region, and no operators"), async || {
            let regions = self.pd.regions().await?;
            let odd = regions.iter().find(|region| !region.has_voters(count));
            ensure!(!regions.is_empty() && odd.is_none(), "{odd:?}");
            let operators = self.pd.json("operator show").await?;
            ensure!(operators.as_array().is_none_or(Vec::is_empty), "{operators}");
            Ok(())
        })
        .await
    }

    /// Waits until `check` accepts the Region. Until then it repeats `pd-ctl operator add`, which PD may
    /// reject for a while.
    pub async fn operate(&self, operator: &str, region: u64, check: impl Fn(&Region) -> bool) -> Result<()> {
        self.until(operator, async || {
            let found = self.pd.region(region).await?;
            ensure!(check(&found), "{found:?}, {:?}", self.pd.run(&format!("operator add {operator}")).await);
            Ok(())
        })
        .await
    }

    pub async fn transfer_leader(&self, region: u64, store: u64) -> Result<()> {
        self.operate(&format!("transfer-leader {region} {store}"), region, |found| {
            found.leader.store_id == store
        })
        .await
    }

    pub async fn transfer_peer(&self, region: u64, from: u64, to: u64) -> Result<()> {
        let has_moved = |found: &Region| found.is_on(to) && !found.is_on(from);
        self.operate(&format!("transfer-peer {region} {from} {to}"), region, has_moved).await
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        let servers = self.tikv.iter().chain(&self.tidb).map(|server| &server.process);
        self.group.members().iter().map(crate::cluster::Member::process).chain(servers).chain(&self.tools)
    }

    /// Fails if a server has exited by itself.
    pub fn ensure_no_crash(&self) -> Result<()> {
        self.processes().find_map(Process::premature_end).map_or(Ok(()), |crash| Err(anyhow!(crash)))
    }

    /// Fails if a server has crashed. Otherwise it stops the cluster, and removes its files unless they are
    /// to be kept.
    pub fn passed(self) -> Result<()> {
        self.ensure_no_crash()?;
        drop((self.tools, self.tidb, self.tikv));
        self.group.passed()
    }
}
