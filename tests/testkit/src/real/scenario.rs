//! The frame of every test: a cluster under a load of transfers, whose health status is sampled throughout.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::alarms::{self, Alarms};
use super::{Options, Programs, RealCluster, Transfers};
use crate::cluster::Setup;

/// The health codes that are right while one store is away.
pub const STORE_AWAY: &[&str] = &["STORE_DISCONNECTED", "REGION_SHORT", "PEER_DOWN"];
/// The health codes that are right while the members elect a leader, and one of them is away.
pub const FAILOVER: &[&str] =
    &["MEMBER_UNREACHABLE", "MEMBER_LAGGING", "NO_LEADER", "NO_TIMESTAMPS", "ONE_MEMBERS_VIEW", "LEARNING"];

#[derive(Debug)]
pub struct Scenario {
    transfers: Option<Transfers>,
    alarms: Alarms,
    cluster: RealCluster,
}

impl Scenario {
    /// The options of a test. The environment variables `REAL` and `PD` choose the programs.
    pub fn options(members: usize, stores: usize) -> Result<Options> {
        let programs = Programs::at(&std::env::var("REAL").unwrap_or_default())
            .context("name the programs: make test-real REAL=DIR or REAL=VERSION")?;
        let tikv_pd = match std::env::var("PD").unwrap_or_default().as_str() {
            "" => false,
            "tikv-pd" => true,
            other => bail!("PD={other} is unknown. Use PD=tikv-pd, or leave it out to test this server"),
        };
        Ok(Options { tikv_pd, ..Options::new(programs, Setup::of_a_test(members, stores)) })
    }

    pub async fn start(members: usize, stores: usize) -> Result<Scenario> {
        Scenario::start_with(Scenario::options(members, stores)?).await
    }

    /// Returns once the cluster is healthy and the load runs. With fewer than three stores, each has every
    /// Region.
    pub async fn start_with(options: Options) -> Result<Scenario> {
        let replicas = options.setup.stores.min(3);
        let mut cluster = RealCluster::prepare(options)?;
        eprintln!("\nfiles and logs: {}", cluster.directory().display());
        Box::pin(cluster.start()).await?;
        cluster.pd.run(&format!("config set max-replicas {replicas}")).await?;
        cluster.pd.run("store limit all 200").await?;
        cluster.settled(replicas).await?;
        Transfers::create_accounts(cluster.sql()).await?;
        cluster.settled(replicas).await?;
        let mut scenario = Scenario { transfers: None, alarms: Alarms::default(), cluster };
        scenario.healthy().await?;
        scenario.watch();
        scenario.start_load().await?;
        Ok(scenario)
    }

    /// Whether the members are our server. tikv/pd has no health status.
    pub fn is_ours(&self) -> bool {
        !self.options.tikv_pd
    }

    fn watch(&mut self) {
        if self.is_ours() {
            self.alarms.watch(self.cluster.pd.clone());
        }
    }

    /// Notes that our server has replaced tikv/pd, and samples its health status once that is healthy.
    pub async fn adopted(&mut self) -> Result<()> {
        self.options.tikv_pd = false;
        self.healthy().await?;
        self.watch();
        Ok(())
    }

    /// Notes that tikv/pd is about to replace our server, and stops sampling the health status.
    pub fn handed_back(&mut self) {
        self.options.tikv_pd = true;
        self.alarms.pause();
    }

    /// Sets or removes the certificate of `pd-ctl`. Members that start from now on get URLs to match.
    pub fn set_tls(&mut self, tls: Option<tls::Settings>) -> Result<()> {
        self.cluster.pd = super::pd_ctl_of(&self.cluster.group, tls.as_ref())?;
        self.cluster.options.tls = tls;
        self.watch();
        Ok(())
    }

    /// Lets a new member join, and returns its index. From then on, `pd-ctl` uses only this member.
    pub async fn join_member(&mut self, name: &str) -> Result<usize> {
        let urls = self.group.endpoints();
        let index = self.group.prepare_joining_member(name, &urls)?;
        self.start_member(index)?;
        self.cluster.pd.url = self.member_url(index);
        self.pd_leader().await?;
        self.watch();
        Ok(index)
    }

    /// Allows these health codes until the next call of [`Scenario::healthy`].
    pub fn expect(&self, codes: &[&'static str]) {
        self.alarms.expect(codes);
    }

    /// Waits until the health status has this code.
    pub async fn reports(&self, code: &str) -> Result<()> {
        self.status(code, |codes| codes.contains(&code)).await
    }

    /// Waits until the health status has no problem. From then on, every code is a false alarm again.
    pub async fn healthy(&self) -> Result<()> {
        self.status("a healthy status", |codes| codes.is_empty()).await?;
        self.alarms.expect_none();
        Ok(())
    }

    async fn status(&self, what: &str, is_reached: impl Fn(&[&str]) -> bool) -> Result<()> {
        if !self.is_ours() {
            return Ok(());
        }
        self.until(what, async || {
            let checks = alarms::checks(&self.pd).await;
            let codes: Vec<&str> = checks
                .iter()
                .flat_map(alarms::Check::codes)
                .filter(|code| !self.alarms.is_past(code))
                .collect();
            ensure!(is_reached(&codes), "{checks:?}");
            Ok(())
        })
        .await
    }

    /// Kills the PD leader, and starts it again once SQL works without it.
    pub async fn fail_over(&mut self) -> Result<()> {
        self.expect(FAILOVER);
        let leader = self.pd_leader().await?;
        self.group.member(leader).kill()?;
        self.progress().await?;
        self.group.member(leader).start()?;
        self.healthy().await
    }

    /// Waits until the load has made progress.
    pub async fn progress(&self) -> Result<()> {
        self.transfers.as_ref().context("the load is stopped")?.progress().await
    }

    /// The longest time between two transfers since the last call.
    pub fn take_longest_pause(&self) -> Result<Duration> {
        Ok(self.transfers.as_ref().context("the load is stopped")?.take_longest_pause())
    }

    /// Stops the load, checks its data and prints its figures.
    pub async fn stop_load(&mut self) -> Result<()> {
        if let Some(transfers) = self.transfers.take() {
            eprintln!("{}", transfers.finish().await?);
        }
        Ok(())
    }

    pub async fn start_load(&mut self) -> Result<()> {
        self.transfers = Some(Transfers::start(self.sql()).await?);
        self.progress().await
    }

    /// Fails if the load saw wrong data, the health status raised a false alarm, or a server crashed.
    pub async fn finish(mut self) -> Result<()> {
        self.stop_load().await?;
        eprintln!("{} samples of the health status", self.alarms.finish()?);
        self.cluster.passed()
    }
}

impl Deref for Scenario {
    type Target = RealCluster;

    fn deref(&self) -> &RealCluster {
        &self.cluster
    }
}

impl DerefMut for Scenario {
    fn deref_mut(&mut self) -> &mut RealCluster {
        &mut self.cluster
    }
}
