//! What a member makes of its settings for security: key exchanges, renewed certificates, and open access.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use testkit::certificates::{Authority, VALID};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use testkit::external;
use tls::{Tls, without_scheme};

use super::{all_respond, get, prepare, replace};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_client_without_a_cheaper_key_exchange_gets_p384() -> Result<()> {
    if !external::has(&["openssl", "version"], "openssl")? {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let files = Authority::new(directory.path(), "authority")?.issue("pd", "pd", VALID)?;
    let mut cluster = prepare(1, 0, &files, "")?;
    cluster.start_members()?;
    all_respond(&cluster, &Tls::client(files.clone())?).await?;
    let url = cluster.members()[0].client_url();
    for (offered, chosen) in [("X25519:P-384", "X25519"), ("P-384:X25519", "X25519"), ("P-384", "secp384r1")]
    {
        let mut client = Command::new("openssl");
        client.args(["s_client", "-brief", "-connect", without_scheme(&url), "-groups", offered]);
        let output =
            client.arg("-cert").arg(&files.cert).arg("-key").arg(&files.key).stdin(Stdio::null()).output()?;
        ensure!(String::from_utf8_lossy(&output.stderr).contains(chosen), "{offered}: {output:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewed_certificate_without_the_role_of_a_member_is_not_used() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let authority = Authority::new(directory.path(), "authority")?;
    let (files, renewed) = (authority.issue("pd", "pd", VALID)?, authority.issue("new", "other", VALID)?);
    let mut cluster = prepare(1, 0, &files, "[security.roles]\nmember = ['pd']\nread = ['ops']")?;
    cluster.start_members()?;
    let reader = Tls::client(authority.issue("ops", "ops", VALID)?)?;
    all_respond(&cluster, &reader).await?;
    replace(&files.cert, &std::fs::read(renewed.cert)?)?;
    replace(&files.key, &std::fs::read(renewed.key)?)?;
    let health = format!("{}/pd/api/v2/health", cluster.members()[0].client_url());
    eventually("the health status names the setting", TIMEOUT, async || {
        let reported = get(&reader, &health).await?;
        ensure!(reported.contains("is not in security.roles.member"), "{reported}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_roles_warns_if_other_machines_can_reach_it() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let url = cluster.members()[0].client_url();
    for (listens_at, is_open) in [(url.clone(), false), (url.replace("127.0.0.1", "0.0.0.0"), true)] {
        let arguments = &mut cluster.member(0).process_mut().start_mut().arguments;
        let at =
            arguments.iter().position(|argument| argument == "--client-urls").context("--client-urls")?;
        arguments[at + 1] = listens_at;
        cluster.start_members()?;
        cluster.wait_for_pd_leader().await?;
        let health = http::get_json(&format!("{url}/pd/api/v2/health")).await?.to_string();
        let log = cluster.members()[0].process().log_text()?;
        let warnings = [health.contains("OPEN_ACCESS"), log.contains("has full access")];
        ensure!(warnings == [is_open; 2], "{health} {log}");
        cluster.member(0).kill()?;
    }
    cluster.passed()
}
