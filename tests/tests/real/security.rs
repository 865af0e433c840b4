//! TLS, with the roles that `docs/security.md` gives to TiKV and TiDB.

use std::path::Path;

use anyhow::Result;
use testkit::certificates::{Authority, VALID, sections};
use testkit::real::{Options, Scenario};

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
