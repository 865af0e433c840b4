//! The move to TLS and the roles of TiKV and TiDB, as `docs/security.md` describes them.

use std::path::Path;

use anyhow::{Result, ensure};
use testkit::certificates::{Authority, VALID, sections};
use testkit::real::{ANY_CODE, DEADLINE, Options, Scenario};

const ROLES: &str =
    "[security.roles]\nmember = ['pd']\nstore = ['tikv']\noperate = ['tidb']\nadmin = ['ops']";

#[tokio::test]
#[ignore = "needs real programs"]
async fn tikv_and_tidb_work_with_tls_and_the_documented_roles() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut options = Scenario::options(3, 3)?;
    let roles = if options.tikv_pd { "" } else { ROLES };
    use_tls(&mut options, directory.path(), roles)?;

    let mut scenario = Scenario::start_with(options).await?;
    scenario.sql().create_tenant().await?;
    let statements = "CREATE PLACEMENT POLICY three FOLLOWERS = 2; ALTER TABLE accounts PLACEMENT POLICY = three; \
                      ALTER TABLE accounts ATTRIBUTES = 'merge_option=deny'; \
                      SELECT * FROM information_schema.tikv_store_status";
    scenario.sql().run(statements).await?;
    scenario.fail_over().await?;
    scenario.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_running_cluster_moves_to_tls_and_back_with_its_data() -> Result<()> {
    let directory = tempfile::tempdir()?;
    // tikv/pd would also need its peer URLs changed in etcd.
    let mut plain = Options { tikv_pd: false, ..Scenario::options(3, 3)? };
    let mut secure = plain.clone();
    use_tls(&mut secure, directory.path(), "")?;
    // The settings of TiKV and TiDB are merged into their files, so only empty paths remove the certificates.
    plain.setup.store_toml = "[security]\nca-path = ''\ncert-path = ''\nkey-path = ''".to_owned();
    plain.tidb_toml =
        "[security]\ncluster-ssl-ca = ''\ncluster-ssl-cert = ''\ncluster-ssl-key = ''".to_owned();

    let mut scenario = Scenario::start_with(plain.clone()).await?;
    for (options, scheme) in [(&secure, "https://"), (&plain, "http://")] {
        scenario.stop_load().await?;
        let accounts = "SELECT id, a, b FROM accounts ORDER BY id";
        let before: Vec<(i64, i64, i64)> = scenario.sql().rows(accounts).await?;
        let former_client = scenario.pd.clone();

        restart_all(&mut scenario, options).await?;
        let after: Vec<(i64, i64, i64)> = scenario.sql().rows(accounts).await?;
        ensure!(after == before, "the accounts changed from {before:?} to {after:?}");
        ensure!(former_client.run("store").await.is_err(), "PD serves more than {scheme}");
        scenario
            .until("the new URLs in the list of members", async || {
                let members = scenario.pd.json("member").await?["members"].to_string();
                ensure!(members.matches(scheme).count() == members.matches("://").count(), "{members}");
                ensure!(members.contains(scheme), "{members}");
                Ok(())
            })
            .await?;
        // A schema change also needs TiDB's etcd client.
        scenario.sql().run("CREATE TABLE moved (id INT); DROP TABLE moved").await?;
        scenario.start_load().await?;
        scenario.healthy().await?;
    }
    scenario.finish().await
}

/// Stops TiDB, TiKV and PD, and starts them in the opposite order with the settings of `options`.
async fn restart_all(scenario: &mut Scenario, options: &Options) -> Result<()> {
    scenario.expect(&[ANY_CODE]);
    scenario.tidb[0].process.stop(DEADLINE)?;
    for tikv in &scenario.tikv {
        tikv.process.request_stop()?;
    }
    for tikv in &mut scenario.tikv {
        tikv.process.wait_end(DEADLINE)?;
    }
    for index in 0..options.setup.members {
        scenario.stop_member(index)?;
    }

    scenario.set_tls(options.tls.clone())?;
    for index in 0..options.setup.members {
        scenario.group.member(index).configure(&options.setup.pd_toml)?;
        scenario.start_member(index)?;
    }
    scenario.pd_leader().await?;
    for index in 0..options.setup.stores {
        scenario.tikv[index].configure(&options.setup.store_toml)?;
        scenario.start_tikv(index).await?;
    }
    scenario.tidb[0].configure(&options.tidb_toml)?;
    scenario.tidb[0].process.start()?;
    let sql = scenario.sql();
    scenario.until("TiDB to serve", async || sql.run("SELECT 1").await).await
}

/// Gives each program its own certificate, whose files are in `directory`.
pub fn use_tls(options: &mut Options, directory: &Path, roles: &str) -> Result<()> {
    let authority = Authority::new(directory, "cluster")?;
    let issue = |name| authority.issue(name, name, VALID);
    [options.setup.pd_toml, _] = sections(&issue("pd")?, roles);
    [_, options.setup.store_toml] = sections(&issue("tikv")?, "");
    let tidb = issue("tidb")?;
    let (ca, cert, key) = (tidb.ca.display(), tidb.cert.display(), tidb.key.display());
    options.tidb_toml = format!(
        "[security]\ncluster-ssl-ca = '{ca}'\ncluster-ssl-cert = '{cert}'\ncluster-ssl-key = '{key}'"
    );
    options.tls = Some(issue("ops")?);
    Ok(())
}
