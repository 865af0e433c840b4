//! Manages users and their roles with `etcdctl`, as `docs/security.md` describes it.

use std::process::Command;

use anyhow::{Result, ensure};
use proto::etcdserverpb::AuthStatusRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use testkit::certificates::{Authority, VALID};
use testkit::external;
use tls::Tls;

use super::{ROLES, channel, connect, prepare};

/// Each step has the name of a certificate, a command, and a part of its output. `stranger` has no role.
const STEPS: [(&str, &str, &str); 28] = [
    ("operate", "user add root:r00t-secret", "this needs the role admin"),
    ("admin", "user add root:r00t-secret", "User root created"),
    ("admin", "user grant-role root root", "is granted"),
    ("admin", "user add alice:first-secret", "User alice created"),
    ("admin", "user grant-role alice operate", "is granted"),
    ("admin", "endpoint status --cluster -w json", "\"dbSize\":"),
    ("admin", "auth enable", "Authentication Enabled"),
    ("stranger", "--user root:r00t-secret defrag", "Finished defragmenting"),
    ("stranger", "put /other/1 v", "has no role"),
    ("stranger", "--user alice:first-secret put /other/1 v", "OK"),
    ("stranger", "--user alice:first-secret user list", "this needs the role admin"),
    ("stranger", "--user root:r00t-secret user list", "alice"),
    ("admin", "role add app", "Role app created"),
    ("admin", "role grant-permission app --prefix readwrite /app/", "updated"),
    ("admin", "role get app", "/app/"),
    ("admin", "role list", "app"),
    ("admin", "user grant-role alice app", "is granted"),
    ("admin", "user revoke-role alice operate", "is revoked"),
    ("admin", "user get alice", "Roles: app"),
    ("stranger", "--user alice:first-secret put /app/1 v", "OK"),
    ("stranger", "--user alice:first-secret put /other/1 v", "permission denied"),
    ("admin", "role revoke-permission app --prefix /app/", "is revoked"),
    ("stranger", "--user alice:first-secret put /app/1 v", "permission denied"),
    ("admin", "role delete app", "Role app deleted"),
    // The new password comes from standard input.
    ("admin", "user passwd alice --interactive=false", "Password updated"),
    ("stranger", "--user alice:first-secret put /app/1 v", "invalid user ID or password"),
    ("admin", "user delete alice", "User alice deleted"),
    ("admin", "auth disable", "Authentication Disabled"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcdctl_manages_users_and_roles() -> Result<()> {
    if !external::has(&["etcdctl", "version"], "etcd-client")? {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let authority = Authority::new(directory.path(), "authority")?;
    let files = authority.issue("pd", "member", VALID)?;
    let mut cluster = prepare(1, 0, &files, ROLES)?;
    cluster.start_members()?;
    let tls = Tls::client(files)?;
    connect(&cluster, &tls).await?.get_timestamp().await?;
    let url = cluster.endpoints()[0].replace("http://", "https://");
    let input = directory.path().join("password");
    std::fs::write(&input, "second-secret\n")?;
    for (name, command, expected) in STEPS {
        let files = authority.issue(name, name, VALID)?;
        let mut tool = Command::new("etcdctl");
        tool.arg("--cacert").arg(files.ca).arg("--cert").arg(files.cert).arg("--key").arg(files.key);
        tool.args(["--endpoints", &url, "--dial-timeout=60s", "--command-timeout=60s"])
            .args(command.split(' '));
        let output = tool.env("ETCDCTL_API", "3").stdin(std::fs::File::open(&input)?).output()?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(said.contains(expected), "{name}: etcdctl {command}: {said}");
    }
    // Older versions of etcdctl have no command for this.
    let status =
        AuthClient::new(channel(&tls, &url).await?).auth_status(AuthStatusRequest::default()).await?;
    ensure!(!status.get_ref().enabled, "{status:?}");
    let member = &cluster.members()[0];
    for log in [
        member.process().log_text()?,
        std::fs::read_to_string(member.data().join("audit.log"))?,
        std::fs::read_to_string(member.data().join("audit_keys.log"))?,
    ] {
        ensure!(!log.contains("-secret") && !log.contains("argon"), "a password is in {log}");
    }
    cluster.passed()
}
