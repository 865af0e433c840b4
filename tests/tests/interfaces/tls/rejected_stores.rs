//! Roles are turned on, but omit the common name of the stores.

use anyhow::{Result, ensure};
use testkit::certificates::{Authority, VALID, cluster_with, sections};
use testkit::cluster::{TIMEOUT, eventually, stores_up};
use tls::Tls;

use super::{ROLES, connect, get};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_blames_the_roles_for_stores_that_it_rejects() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let authority = Authority::new(directory.path(), "authority")?;
    let (member, store) = (authority.issue("pd", "member", VALID)?, authority.issue("kv", "kv", VALID)?);
    let ([open, _], [_, of_store]) = (sections(&member, ""), sections(&store, ""));
    let mut cluster = cluster_with(1, 1, &[open, of_store])?;
    cluster.start_members()?;
    cluster.start_stores()?;
    let tls = Tls::client(member.clone())?;
    let client = connect(&cluster, &tls).await?;
    eventually("the store is up", TIMEOUT, async || {
        ensure!(stores_up(&client).await? == 1);
        Ok(())
    })
    .await?;

    cluster.member(0).kill()?;
    cluster.member(0).configure(&sections(&member, ROLES)[0])?;
    cluster.member(0).start()?;
    let url = format!("{}/pd/api/v2/health", cluster.endpoints()[0]);
    eventually("the rejections come first", 2 * TIMEOUT, async || {
        let health: api::Health = serde_json::from_str(&get(&tls, &url).await?)?;
        let is_cause =
            |it: &api::Check| it.severity < api::Severity::Attention && it.code == api::Code::ClientsRejected;
        ensure!(health.checks.first().is_some_and(is_cause), "{health:?}");
        ensure!(health.checks[0].next[0].starts_with("add \"kv\" to the role store"), "{health:?}");
        Ok(())
    })
    .await?;
    cluster.passed()
}
