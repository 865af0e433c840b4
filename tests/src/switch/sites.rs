//! The machines of a PD group, each of which runs either tikv/pd or our server with the same flags and
//! directory.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use testkit::cluster::{Cluster, Process, Setup, TIMEOUT, binaries, eventually, http, ports};

use crate::tikv_pd::TikvPd;

pub struct Sites {
    pub cluster: Cluster,
    old: Old,
}

enum Old {
    Real(PathBuf),
    Mock(Box<TikvPd>),
}

fn listed(cluster: &Cluster) -> Vec<(&str, String, String)> {
    cluster.members().iter().map(|it| (it.name(), it.client_url(), it.peer_url())).collect()
}

impl Sites {
    /// Starts tikv/pd on all of them, and the stores. Without a program, that is the one of
    /// [`crate::tikv_pd`].
    pub async fn start(members: usize, stores: usize, program: Option<PathBuf>) -> Result<Sites> {
        let cluster = Cluster::prepare(Setup::of_a_test(members, stores))?;
        let old = program.map_or_else(
            || TikvPd::prepare(&listed(&cluster)).map(Box::new).map(Old::Mock),
            |program| Ok(Old::Real(program)),
        )?;
        let mut sites = Sites { cluster, old };
        (0..members).try_for_each(|index| sites.start_old(index))?;
        sites.cluster.wait_for_pd_leader().await?;
        for index in 0..members {
            let config = format!("{}/pd/api/v1/config", sites.url(index));
            eventually("a member to know its leader", TIMEOUT, async || http::get(&config).await).await?;
        }

        for index in 0..stores {
            // tikv/pd rejects a concurrent bootstrap with an error that our store does not retry.
            sites.cluster.store(index).start()?;
            sites.cluster.wait_for_stores_up(index + 1).await?;
        }
        Ok(sites)
    }

    pub fn is_real(&self) -> bool {
        matches!(self.old, Old::Real(_))
    }

    pub fn url(&self, index: usize) -> String {
        self.cluster.members()[index].client_url()
    }

    pub fn process(&mut self, index: usize) -> &mut Process {
        self.cluster.member(index).process_mut()
    }

    pub fn start_old(&mut self, index: usize) -> Result<()> {
        match &mut self.old {
            Old::Mock(old) => old.start_member_on(index, self.cluster.members()[index].data()),
            Old::Real(program) => {
                self.cluster.member(index).process_mut().start_mut().program = program.clone();
                self.process(index).start()
            }
        }
    }

    pub async fn stop_old(&mut self, index: usize) -> Result<()> {
        match &mut self.old {
            Old::Mock(old) => old.stop_member(index, self.cluster.members()[index].data()).await,
            Old::Real(_) => testkit::real::stop_tikv_pd(self.process(index)),
        }
    }

    /// Starts a tikv/pd that must fail, and returns its error.
    pub fn refusal_of_old(&mut self, index: usize) -> Result<String> {
        let Old::Real(program) = &self.old else {
            return self.start_old(index).err().map(|error| error.to_string()).context("it has started");
        };
        self.cluster.member(index).process_mut().start_mut().program = program.clone();
        super::faults::refusal(self.process(index))
    }

    /// Kills these members of tikv/pd at the same moment.
    pub async fn kill_old(&mut self, members: &[usize]) -> Result<()> {
        if self.is_real() {
            members.iter().try_for_each(|index| self.process(*index).pause())?;
            return members.iter().try_for_each(|index| self.process(*index).kill());
        }
        for index in members {
            self.stop_old(*index).await?;
        }
        Ok(())
    }

    /// Starts a tikv/pd of one member again with an empty directory.
    pub async fn lose_old_group(&mut self) -> Result<()> {
        self.stop_old(0).await?;
        std::fs::remove_dir_all(self.cluster.members()[0].data())?;
        if let Old::Mock(old) = &mut self.old {
            **old = TikvPd::prepare_cluster(&listed(&self.cluster), rand::random::<u64>() >> 1)?;
        }
        self.start_old(0)?;
        self.cluster.wait_for_pd_leader().await.map(drop)
    }

    /// Registers a store that does not run, because only a cluster with a store is complete.
    pub async fn bootstrap(&self) -> Result<()> {
        let client = self.cluster.client().await?;
        let (store_id, id, peer) =
            (client.alloc_id().await?, client.alloc_id().await?, client.alloc_id().await?);
        let store = Store {
            id: store_id,
            address: ports::store_address(1)?,
            version: "8.5.0".into(),
            ..Store::default()
        };
        let peers = vec![Peer { id: peer, store_id, ..Peer::default() }];
        let region = Region {
            id,
            peers,
            region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
            ..Region::default()
        };
        client.bootstrap(store, region).await?;
        Ok(())
    }

    pub fn start_ours(&mut self, index: usize) -> Result<()> {
        self.process(index).start_mut().program = binaries::pd_server()?;
        self.process(index).start()
    }

    pub fn stop(&mut self, index: usize) -> Result<()> {
        self.process(index).stop(TIMEOUT).map(drop)
    }

    /// Replaces a member as tiup does. The new process is killed and started again as soon as it logs each of
    /// the `steps`.
    pub async fn replace(&mut self, index: usize, steps: &[&str]) -> Result<()> {
        self.stop_old(index).await?;
        let earlier = self.process(index).log_text().unwrap_or_default().len();
        self.start_ours(index)?;
        for step in steps {
            let (process, began) = (self.process(index), Instant::now());
            while !process.log_text()?[earlier..].contains(step) {
                ensure!(
                    began.elapsed() < TIMEOUT && process.is_running(),
                    "waiting for {step:?}: {}",
                    process.log_tail()
                );
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            process.kill()?;
            process.start()?;
        }
        self.wait_for_ping(index).await
    }

    /// The two checks of tiup after a restart.
    pub async fn wait_for_ping(&self, index: usize) -> Result<()> {
        self.wait_for_route(index, "pd/ping").await?;
        self.wait_for_route(index, "pd/api/v2/ready").await
    }

    pub async fn wait_for_route(&self, index: usize, route: &str) -> Result<()> {
        let url = format!("{}/{route}", self.url(index));
        let passed = eventually(route, TIMEOUT, async || http::get(&url).await.map(drop)).await;
        passed.map_err(|error| error.context(self.cluster.members()[index].process().log_tail()))
    }
}
