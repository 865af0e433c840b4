//! Wildcards, host names and IPv6 in the command lines of the programs. Each test runs in a network and mount
//! namespace of its own, so it can bind wildcards on fixed ports, change sysctls, and bring its own
//! `/etc/hosts`.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use testkit::cluster::{Process, Start, TIMEOUT, binaries, eventually, http};
use testkit::external;

/// This variable is set for the copy of a test that runs in the namespace.
const INSIDE: &str = "PD_TEST_IN_NAMESPACE";
const HOSTS: &str = "127.0.0.1 localhost\n::1 p0 p1 p2\n::1 both\n127.0.0.1 both\n127.0.2.3 all\n127.0.2.2 all\n127.0.2.1 all\n";

/// Returns true in the namespace. Outside, it runs the test `name` again in a new namespace, and returns
/// false.
fn is_in_namespace(name: &str) -> Result<bool> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(true);
    }
    if !external::has(&["ip", "-V"], "iproute2")?
        || !external::has(&["unshare", "-rnm", "true"], "util-linux")?
    {
        return Ok(false);
    }
    let hosts = tempfile::NamedTempFile::new()?;
    std::fs::write(hosts.path(), HOSTS)?;
    let output = Command::new("unshare")
        .args(["-rnm", "sh", "-c", r#"ip link set lo up && mount --bind "$0" /etc/hosts && exec "$@""#])
        .arg(hosts.path())
        .arg(std::env::current_exe()?)
        .args(["--exact", &format!("addresses::{name}")])
        .env(INSIDE, "1")
        .output()?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    ensure!(output.status.success() && printed.contains("1 passed"), "{printed}");
    Ok(false)
}

fn start(program: &Path, directory: &Path, name: &str, line: &str) -> Result<Process> {
    let arguments = line.split_whitespace().chain(["--data-dir", name]).map(str::to_owned).collect();
    let log = directory.join(format!("{name}.log"));
    let start = Start { program: program.to_owned(), arguments, log, directory: directory.to_owned() };
    let mut process = Process::new(name, start);
    process.start()?;
    Ok(process)
}

/// Waits until the response to `GET url` contains `expected`. `process` is the one whose log explains a
/// failure.
async fn wait_for(process: &Process, url: &str, expected: &str) -> Result<()> {
    let found = eventually(url, TIMEOUT, async || {
        let body = http::get_json(url).await?.to_string();
        ensure!(body.contains(expected), "{expected} is not in {body}");
        Ok(())
    });
    found.await.map_err(|error| error.context(process.log_tail()))
}

#[tokio::test]
async fn a_cluster_on_wildcards_serves_names_that_have_only_ipv6_addresses() -> Result<()> {
    if !is_in_namespace("a_cluster_on_wildcards_serves_names_that_have_only_ipv6_addresses")? {
        return Ok(());
    }
    std::fs::write("/proc/sys/net/ipv6/bindv6only", "1")?;
    let directory = tempfile::tempdir()?;
    let mut members = Vec::new();
    for (i, host) in ["0.0.0.0", "[::]", ""].into_iter().enumerate() {
        let line = format!(
            "--name p{i} --client-urls http://{host}:3260{i} --peer-urls http://{host}:3261{i} \
             --advertise-client-urls http://p{i}:3260{i} --advertise-peer-urls http://p{i}:3261{i} \
             --initial-cluster p0=http://p0:32610,p1=http://p1:32611,p2=http://p2:32612"
        );
        members.push(start(&binaries::pd_server()?, directory.path(), &format!("p{i}"), &line)?);
    }
    for (i, member) in members.iter().enumerate() {
        for host in ["127.0.0.1", "[::1]"] {
            wait_for(member, &format!("http://{host}:3260{i}/pd/api/v1/leader"), "client_urls").await?;
        }
    }

    let line = "--pd [::1]:32600 --addr 0.0.0.0:32620 --advertise-addr [::1]:32620 --status-addr :32621";
    let store = start(&binaries::store()?, directory.path(), "store", line)?;
    wait_for(&store, "http://p1:32601/pd/api/v1/stores", r#""status_address":"[::1]:32621""#).await?;
    for address in ["[::1]:32620", "127.0.0.1:32620", "[::1]:32621", "127.0.0.1:32621"] {
        std::net::TcpStream::connect(address)?;
    }
    for address in ["[::1]:32600", "http://p1:32601", ":32602"] {
        eventually(address, TIMEOUT, async || {
            let output = Command::new(binaries::pd_ctl()?).args(["-u", address, "store"]).output()?;
            ensure!(String::from_utf8_lossy(&output.stdout).contains("[::1]:32620"), "{output:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_group_of_one_starts_with_wildcards_in_all_its_urls() -> Result<()> {
    if !is_in_namespace("a_group_of_one_starts_with_wildcards_in_all_its_urls")? {
        return Ok(());
    }
    // A name with both families stands for its IPv4 address.
    ensure!(tls::listen("both:0").await?.local_addr()?.is_ipv4());

    std::fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1")?;
    let directory = tempfile::tempdir()?;
    let listening = "--name pd --client-urls http://0.0.0.0:32600 --peer-urls http://0.0.0.0:32601";
    for (name, more) in [
        ("a", "--advertise-client-urls=http://0.0.0.0:32600 --advertise-peer-urls=http://0.0.0.0:32601"),
        ("b", "--advertise-client-urls=http://127.0.0.1:32600 --initial-cluster=pd=http://0.0.0.0:32601"),
    ] {
        let mut member =
            start(&binaries::pd_server()?, directory.path(), name, &format!("{listening} {more}"))?;
        wait_for(&member, "http://127.0.0.1:32600/pd/api/v1/leader", "http://127.0.0.1:32600").await?;
        member.kill()?;
    }
    Ok(())
}

#[tokio::test]
async fn a_member_listens_on_an_address_and_on_a_name_for_it() -> Result<()> {
    if !is_in_namespace("a_member_listens_on_an_address_and_on_a_name_for_it")? {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let line = "--name pd --client-urls http://127.0.0.1:32600,http://localhost:32600,http://both:32600 \
                --peer-urls http://both:32601,http://127.0.0.1:32601";
    let member = start(&binaries::pd_server()?, directory.path(), "pd", line)?;
    for host in ["127.0.0.1", "[::1]"] {
        wait_for(&member, &format!("http://{host}:32600/pd/api/v1/leader"), "client_urls").await?;
    }
    Ok(())
}

/// As with a headless service, the name leads first to the members that have not joined yet.
#[tokio::test]
async fn members_join_through_a_name_that_also_resolves_to_themselves() -> Result<()> {
    if !is_in_namespace("members_join_through_a_name_that_also_resolves_to_themselves")? {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let mut members = Vec::new();
    for (i, join) in [(3, "--join http://all:2379"), (2, "--join http://all:2379"), (1, "")] {
        let line = format!(
            "--name p{i} --client-urls http://127.0.2.{i}:2379 --peer-urls http://127.0.2.{i}:2380 {join}"
        );
        members.push(start(&binaries::pd_server()?, directory.path(), &format!("p{i}"), &line)?);
    }
    for (member, i) in members.iter().zip([3, 2, 1]) {
        wait_for(member, &format!("http://127.0.2.{i}:2379/pd/api/v1/leader"), "client_urls").await?;
    }
    Ok(())
}
