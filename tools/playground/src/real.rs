//! The playground with the real TiKV and TiDB: a cluster under a load of SQL transfers, to which people can
//! connect.

use std::time::Duration;

use anyhow::{Context, Result};
use testkit::cluster::{Setup, TIMEOUT};
use testkit::real::{Options, Programs, RealCluster, Transfers};
use tokio::time::timeout;

use super::arguments::Arguments;
use super::screen::{Screen, UserInput, stopped};
use super::start;

pub async fn play(screen: &Screen, arguments: &Arguments, source: &str, input: UserInput) -> Result<()> {
    // As in a test, the files are kept if something fails.
    let setup = Setup { of_a_test: true, ..start::setup(arguments) };
    let mut cluster = RealCluster::prepare(Options::new(Programs::at(source)?, setup))?;
    start::announce(screen, &cluster.group);
    let started = screen.stage("PD, TiKV and TiDB", async |_| {
        Box::pin(cluster.start()).await?;
        Transfers::create_accounts(cluster.sql()).await?;
        Transfers::start(cluster.sql()).await
    });
    let transfers = tokio::select! {
        transfers = Box::pin(started) => transfers?,
        () = stopped(input.stops(), 1) => return cluster.passed(),
    };
    screen.print(&format!("connect:   mysql -h 127.0.0.1 -P {} -u root test", cluster.tidb[0].port));
    screen.print(&format!("dashboard: {}/dashboard/", cluster.group.members()[0].client_url()));
    screen.print("A load transfers money in the table `accounts`. Press q or Ctrl-C to check it and stop.");
    tokio::select! {
        () = tokio::time::sleep(arguments.seconds.map_or(Duration::MAX, Duration::from_secs)) => {}
        () = stopped(input.stops(), 1) => {}
    }
    cluster.ensure_no_crash()?;
    let tally = timeout(TIMEOUT, transfers.finish()).await.context("the load makes no progress")??;
    screen.print(&tally.to_string());
    cluster.passed()
}
