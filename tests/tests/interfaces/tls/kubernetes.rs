//! Certificates as tidb-operator gives them to a member: a secret of cert-manager, which Kubernetes mounts
//! and renews.

use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::Result;
use testkit::external;
use tls::{Settings, Tls};

use super::{all_respond, like_tiup, prepare};

const NAMES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

/// Writes a secret with a new authority as Kubernetes does: the files are in a directory of their own, and
/// the link `..data` is replaced at once. Returns the files in that directory. Like tiup, cert-manager writes
/// RSA keys in PKCS#1.
fn mount(secret: &Path, version: &str) -> Result<Settings> {
    let directory = secret.join(version);
    std::fs::create_dir(&directory)?;
    let files = like_tiup(&directory)?;
    std::fs::copy(&files.cert, directory.join(NAMES[1]))?;
    std::fs::copy(&files.key, directory.join(NAMES[2]))?;
    symlink(version, secret.join("..data_tmp"))?;
    std::fs::rename(secret.join("..data_tmp"), secret.join("..data"))?;
    Ok(files)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_uses_a_mounted_secret_and_follows_its_renewal() -> Result<()> {
    if !external::has(&["openssl", "version"], "openssl")? {
        return Ok(());
    }
    let secret = tempfile::tempdir()?;
    let first = mount(secret.path(), "..1")?;
    for name in NAMES {
        symlink(Path::new("..data").join(name), secret.path().join(name))?;
    }
    let [ca, cert, key] = NAMES.map(|name| secret.path().join(name));
    let mut cluster = prepare(1, 0, &Settings { ca, cert, key, ..Settings::default() }, "")?;
    cluster.start_members()?;
    all_respond(&cluster, &Tls::client(first)?).await?;
    // This client trusts only the new authority, and only a member with the new files accepts it.
    all_respond(&cluster, &Tls::client(mount(secret.path(), "..2")?)?).await?;
    cluster.passed()
}
