//! TLS, with the roles that `docs/security.md` gives to TiKV and TiDB.

use anyhow::Result;
use tests::certificates::{Authority, VALID, sections};
use tests::real::Scenario;

const ROLES: &str =
    "[security.roles]\nmember = ['pd']\nstore = ['tikv']\noperate = ['tidb']\nadmin = ['ops']";

#[tokio::test]
#[ignore = "needs real programs"]
async fn tikv_and_tidb_work_with_tls_and_the_documented_roles() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let authority = Authority::new(directory.path(), "cluster")?;
    let issue = |name| authority.issue(name, name, VALID);
    let mut options = Scenario::options(3, 3)?;
    [options.setup.pd_toml, _] = sections(&issue("pd")?, if options.tikv_pd { "" } else { ROLES });
    [_, options.setup.store_toml] = sections(&issue("tikv")?, "");
    let tidb = issue("tidb")?;
    let (ca, cert, key) = (tidb.ca.display(), tidb.cert.display(), tidb.key.display());
    options.tidb_toml = format!(
        "[security]\ncluster-ssl-ca = '{ca}'\ncluster-ssl-cert = '{cert}'\ncluster-ssl-key = '{key}'"
    );
    options.tls = Some(issue("ops")?);

    let mut scenario = Scenario::start_with(options).await?;
    let statements = "CREATE PLACEMENT POLICY three FOLLOWERS = 2; ALTER TABLE accounts PLACEMENT POLICY = three; \
                      ALTER TABLE accounts ATTRIBUTES = 'merge_option=deny'; CREATE RESOURCE GROUP tenant RU_PER_SEC = 100; \
                      SELECT * FROM information_schema.tikv_store_status";
    scenario.sql().run(statements).await?;
    scenario.fail_over().await?;
    scenario.finish().await
}
