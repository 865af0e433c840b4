//! A host on which the real tiup manages one cluster: a mirror in a directory, the local executor, and a
//! stand-in for systemd.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::cluster::{binaries, ports};
use testkit::real::{DEADLINE, PdCtl, Program, Programs, Scenario, TIDB_TOML, TIKV_TOML};
use tokio::process::Command;
use tokio::time::timeout;

use crate::deployment::package;

/// The mirror has the same programs under both versions.
pub const OLD: &str = "v8.5.7";
pub const NEW: &str = "v8.5.8";

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/real/tiup");
const CLUSTER: &str = ".tiup/storage/cluster/clusters/test";

/// Dropping it kills every process.
pub struct Host {
    home: PathBuf,
    programs: Programs,
    /// The file of our component, and its version.
    pub package: String,
    pub version: String,
}

impl Host {
    /// The mirror has our component, tikv/pd, TiKV and TiDB.
    pub async fn new() -> Result<Self> {
        let host = Self::with_our_component().await?;
        for (name, program) in [("pd", Program::TikvPd), ("tikv", Program::Tikv), ("tidb", Program::Tidb)] {
            host.publish(name, &format!("{name}-server"), &host.programs.path(program)?).await?;
        }
        Ok(host)
    }

    pub async fn with_our_component() -> Result<Self> {
        ensure!(rustix::process::getuid().is_root(), "run this test as root, because tiup would call sudo");
        let programs = Scenario::options(0, 0)?.programs;
        let home = tempfile::Builder::new().prefix("tiup-").tempdir()?.keep();
        eprintln!("\nfiles and logs: {}", home.display());
        for directory in [".tiup/bin", ".config/systemd/user", "groups"] {
            fs::create_dir_all(home.join(directory))?;
        }
        let package = package(&home).await?;
        let version = package.rsplit_once("/pd-rs-").and_then(|(_, rest)| rest.split_once("-linux-"));
        let host = Self { version: version.context("no version")?.0.to_owned(), home, programs, package };
        host.create_mirror().await?;
        Ok(host)
    }

    async fn create_mirror(&self) -> Result<()> {
        let path = self.home.join("mirror").display().to_string();
        for line in [&format!("init {path}"), &format!("set {path}"), "genkey", "grant tests"] {
            self.mirror(line).await?;
        }
        self.mirror(&format!("publish pd-rs {} {} pd-server", self.version, self.package)).await
    }

    async fn publish(&self, component: &str, file: &str, program: &Path) -> Result<()> {
        // tiup would otherwise pack and copy gigabytes.
        symlink(program, self.home.join(file))?;
        self.run(Path::new("tar"), &format!("czf {component}.tar.gz {file}")).await?;
        for version in [OLD, NEW] {
            self.mirror(&format!("publish {component} {version} {component}.tar.gz {file}")).await?;
        }
        Ok(())
    }

    async fn mirror(&self, line: &str) -> Result<()> {
        self.run(&self.programs.file("tiup")?, &format!("mirror {line}")).await.map(drop)
    }

    /// Adds TiDB Dashboard to the mirror, and installs the drop-in of `docs/dashboards.md` for the one at
    /// this port.
    pub async fn prepare_dashboard(&self, port: u16) -> Result<()> {
        self.publish("tidb-dashboard", "tidb-dashboard", &self.programs.file("tidb-dashboard")?).await?;
        let starter = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/tiup/run-tidb-dashboard");
        let deployed = self.home.join(format!("deploy/tidb-dashboard-{port}"));
        let drop_ins = self.home.join(format!(".config/systemd/user/tidb-dashboard-{port}.service.d"));
        fs::create_dir(&drop_ins)?;
        let text = format!("[Service]\nExecStart=\nExecStart={starter} {}\n", deployed.display());
        Ok(fs::write(drop_ins.join("override.conf"), text)?)
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("HOME", &self.home).env("TIUP_HOME", self.home.join(".tiup"));
        command.env("PATH", format!("{HERE}:{}", std::env::var("PATH").unwrap_or_default()));
        command.env("TIUP_TELEMETRY_STATUS", "disable").current_dir(&self.home).kill_on_drop(true);
        command
    }

    async fn run(&self, program: &Path, line: &str) -> Result<String> {
        // tiup asks one question despite `--yes`.
        let responses = self.home.join("answers");
        fs::write(&responses, "y\n")?;
        let mut command = self.command(program);
        command.args(line.split_whitespace()).stdin(fs::File::open(responses)?);
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let output =
            timeout(2 * DEADLINE, child.wait_with_output()).await.with_context(|| line.to_owned())??;
        ensure!(output.status.success(), "{line}: {}", binaries::printed(&output));
        Ok(binaries::printed(&output))
    }

    /// Runs `tiup cluster VERB NAME REST`.
    pub async fn cluster(&self, verb: &str, rest: &str) -> Result<String> {
        let (program, began) = (self.programs.file("tiup-cluster")?, Instant::now());
        // Concurrent tasks of tiup 1.16 rewrite one `ca.crt` while others copy it, so a copy can be empty.
        let flags = "--ssh=none --yes --wait-timeout=600 --concurrency=1";
        let said = self.run(&program, &format!("{flags} {verb} test {rest}")).await;
        eprintln!("{verb} {rest}: {:.0?}", began.elapsed());
        said
    }

    async fn with_topology(&self, verb: &str, rest: &str, topology: &Value) -> Result<()> {
        fs::write(self.home.join("topology.yml"), serde_yaml_ng::to_string(topology)?)?;
        self.cluster(verb, &format!("{rest} topology.yml")).await.map(drop)
    }

    /// Deploys and starts the servers of a topology, with settings that keep them small and on loopback.
    pub async fn deploy(&self, mut topology: Value) -> Result<()> {
        topology["global"] = json!({
            "user": "root", "systemd_mode": "user", "listen_host": "127.0.0.1",
            "enable_tls": topology["global"]["enable_tls"] == true,
            "deploy_dir": self.home.join("deploy"), "data_dir": self.home.join("data"),
        });
        topology["monitored"] =
            json!({"node_exporter_port": ports::free()?, "blackbox_exporter_port": ports::free()?});
        let temporary = self.home.join("tmp");
        let tidb = format!(
            "{TIDB_TOML}status.status-host = '127.0.0.1'\ntemp-dir = {temporary:?}\ntmp-storage-path = {temporary:?}"
        );
        topology["server_configs"] =
            json!({"tikv": TIKV_TOML.parse::<toml::Table>()?, "tidb": tidb.parse::<toml::Table>()?});
        self.with_topology("deploy", &format!("--skip-create-user --no-labels {OLD}"), &topology).await?;
        self.cluster("start", "").await.map(drop)
    }

    pub async fn scale_out(&self, topology: Value) -> Result<()> {
        self.with_topology("scale-out", "--skip-create-user --no-labels", &topology).await
    }

    /// The topology that tiup has saved.
    pub fn topology(&self) -> Result<Value> {
        let saved = fs::read(self.home.join(CLUSTER).join("meta.yaml"))?;
        Ok(serde_yaml_ng::from_slice::<Value>(&saved)?["topology"].take())
    }

    /// Makes a patched cluster use our component, with an upgrade to `version`.
    pub async fn use_component(&self, version: &str) -> Result<()> {
        let mut topology = self.topology()?;
        for member in topology["pd_servers"].as_array_mut().context("no members")? {
            member["source"] = "pd-rs".into();
        }
        self.with_topology("edit-config", "--topology-file", &topology).await?;
        // tiup exits with 0 even if it rejects the change.
        ensure!(self.topology()? == topology, "tiup has not saved the sources");
        self.cluster("upgrade", &format!("{version} --pd-version {}", self.version)).await.map(drop)
    }

    /// The client addresses of the members.
    pub fn members(&self) -> Result<Vec<String>> {
        let topology = self.topology()?;
        let members = topology["pd_servers"].as_array().context("no members")?;
        Ok(members.iter().map(|member| format!("127.0.0.1:{}", member["client_port"])).collect())
    }

    pub fn pd(&self) -> Result<PdCtl> {
        let has_tls = self.topology()?["global"]["enable_tls"] == true;
        let scheme = if has_tls { "https" } else { "http" };
        let urls: Vec<String> =
            self.members()?.iter().map(|address| format!("{scheme}://{address}")).collect();
        let files = [("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.pem")];
        let flags =
            files.iter().filter(|_| has_tls).map(|(flag, file)| format!("--{flag}={CLUSTER}/tls/{file}"));
        Ok(PdCtl { url: urls.join(","), tls_flags: flags.collect(), directory: self.home.clone() })
    }

    pub async fn destroy(self) -> Result<()> {
        self.cluster("destroy", "").await?;
        for directory in ["groups", "data"] {
            let left: Vec<_> = fs::read_dir(self.home.join(directory)).into_iter().flatten().collect();
            ensure!(left.is_empty(), "tiup has left {left:?}");
        }
        Ok(fs::remove_dir_all(&self.home)?)
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        for unit in fs::read_dir(self.home.join("groups")).into_iter().flatten().flatten() {
            let _ = self
                .command(&Path::new(HERE).join("systemctl"))
                .arg("kill")
                .arg(unit.file_name())
                .as_std_mut()
                .status();
        }
        // tiup creates this path whatever `HOME` is. Only empty directories are removed.
        let _ = Path::new("/home/root/.config/systemd/user").ancestors().take(4).try_for_each(fs::remove_dir);
    }
}

/// Entries of a topology with free ports. `source` names a component other than the usual one.
pub fn servers(count: usize, ports: [&str; 2], source: Option<&str>) -> Result<Vec<Value>> {
    let server = |_| {
        let mut server = json!({"host": "127.0.0.1", "ignore_exporter": true, ports[0]: ports::free()?, ports[1]: ports::free()?});
        if let Some(source) = source {
            server["source"] = source.into();
        }
        Ok(server)
    };
    (0..count).map(server).collect()
}
