//! Tests of `make package`. The Debian package is installed into an empty root, and a cluster runs from
//! there. The tarball has the same programs. Only the tests that run on request compile programs: the
//! portable ones, and those of `cargo install`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};
use testkit::cluster::{Cluster, Process, Setup, TIMEOUT, binaries, eventually, http};
use testkit::external;

const NAME: &str = "pd-rs";
const FORMER_NAME: &str = "placement-driver";
const PROGRAMS: [&str; 3] = ["pd-server", "pd-ctl", "store"];

/// One test makes all checks, because building the packages takes longer than any of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_packages_install_and_run() -> Result<()> {
    for (tool, package) in [("dpkg", "dpkg"), ("readelf", "binutils"), ("systemd-analyze", "systemd")] {
        if !external::has(&[tool, "--version"], package)? {
            return Ok(());
        }
    }
    let directory = tempfile::tempdir()?;
    // Without their symbols the programs are a third smaller, and packing and installing them is as much
    // faster.
    let programs = directory.path();
    for (name, built) in
        PROGRAMS.iter().zip([binaries::pd_server()?, binaries::pd_ctl()?, binaries::store()?])
    {
        run(Command::new("strip").arg("-o").arg(programs.join(name)).arg(built))?;
    }
    let package = Package::build(programs, directory.path())?;
    let depends = package.depends()?;
    ensure!(depends.contains("libssl3"), "programs that use the system's OpenSSL need only {depends}");
    let listed = run(Command::new("tar").arg("-tzf").arg(&package.component))?;
    ensure!(listed.lines().any(|entry| entry == "pd-server"), "tiup would not find the program: {listed}");
    the_tarball_has_the_files_of_the_debian_package(&package).context("the tarball")?;
    installed_units_and_manual_pages_are_valid(&package).context("units and manual pages")?;
    an_upgrade_keeps_changed_configuration_and_a_purge_keeps_data(&package).context("upgrade and purge")?;
    a_package_with_the_former_name_upgrades(&package).context("the former name")?;
    a_second_build_gives_the_same_bytes(programs, &package).context("the second build")?;
    let (mut cluster, root) = install_cluster(&package)?;
    becomes_healthy(&mut cluster, &root).await.context("the installed cluster")?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "compiles the portable programs"]
async fn the_portable_programs_run_in_a_root_without_openssl() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let package = Package::make(&mut Command::new("make"), directory.path())?;
    let depends = package.depends()?;
    ensure!(depends.starts_with("libc6 (>= 2.17), libgcc-s1 | libgcc1, systemd"), "{depends}");

    let (mut cluster, root) = install_cluster(&package)?;
    let bare = directory.path().join("bare");
    std::fs::create_dir_all(bare.join("tmp"))?;
    let linked = run(Command::new("ldd").arg(root.path("/usr/bin/pd-server")))?;
    ensure!(!linked.contains("libssl") && !linked.contains("libcrypto"), "{linked}");
    let libraries = linked.split_whitespace().filter(|word| word.starts_with('/'));
    // Without its cache, the loader would miss the libraries of a compiler outside of /usr/lib.
    run(Command::new("cp").args(["--parents", "-t"]).arg(&bare).args(libraries).arg("/etc/ld.so.cache"))?;
    let shared = cluster.directory().to_owned();
    for index in 0..3 {
        change_root(cluster.member(index).process_mut(), &bare, &shared);
    }
    for store in cluster.stores_mut() {
        change_root(store.process_mut(), &bare, &shared);
    }
    becomes_healthy(&mut cluster, &root).await?;
    a_busy_member_profiles_itself(&cluster.endpoints()[0]).await?;
    cluster.passed()
}

/// The profiler depends on the unwinder that was linked, and on the names of functions.
async fn a_busy_member_profiles_itself(url: &str) -> Result<()> {
    let load = async { while http::get(&format!("{url}/metrics")).await.is_ok() {} };
    let mut record = tokio::process::Command::new("bash");
    record.args(["-o", "pipefail", "-c", r#"curl -fsS "$0/debug/pprof/profile?seconds=10" | gunzip"#, url]);
    let profile = tokio::select! {
        profile = record.kill_on_drop(true).output() => binaries::printed(&profile?),
        () = load => return Err(anyhow!("the member has stopped responding")),
    };
    ensure!(profile.contains("pd_http::"), "the profile names no function: {profile}");
    Ok(())
}

/// Makes a process see only `root`, the kernel's file systems and the directory `shared`.
fn change_root(process: &mut Process, root: &Path, shared: &Path) {
    let script = r#"for path in /proc /dev "$1"; do mkdir -p "$0$path"; mount --rbind "$path" "$0$path"; done
        shift; exec unshare --root "$0" "$@""#;
    let start = process.start_mut();
    let program = std::mem::replace(&mut start.program, "unshare".into());
    let words = ["--map-root-user", "--mount", "sh", "-ec", script].map(str::to_owned);
    let paths = [root, shared, &program].map(|path| path.display().to_string());
    start.arguments.splice(..0, words.into_iter().chain(paths));
}

/// Prepares a cluster that runs the package's programs with the package's units and configuration.
fn install_cluster(package: &Package) -> Result<(Cluster, Root)> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 3))?;
    let root = Root::new(cluster.directory().join("root"))?;
    root.dpkg(&["--install"], Some(&package.debian))?;

    let members = cluster.members().iter();
    let initial: Vec<_> = members.map(|one| format!("{}={}", one.name(), one.peer_url())).collect();
    let initial = quoted(&initial.join(","));
    for index in 0..3 {
        let member = cluster.member(index);
        let (client, peer) = (quoted(&member.client_url()), quoted(&member.peer_url()));
        let name = member.name().to_owned();
        let settings = [
            ("name", quoted(&name)),
            ("data-dir", quoted(&root.path(&format!("/var/lib/{name}")).display().to_string())),
            ("client-urls", client.clone()),
            ("peer-urls", peer.clone()),
            ("advertise-client-urls", client),
            ("advertise-peer-urls", peer),
            ("initial-cluster", initial.clone()),
        ];
        root.replace_command(member.process_mut(), "pd-server", &settings)?;
    }
    let endpoints = cluster.endpoints();
    let addresses: Vec<&str> = endpoints.iter().map(|url| url.trim_start_matches("http://")).collect();
    for store in cluster.stores_mut() {
        let name = store.name().to_owned();
        let settings = [
            ("endpoints", format!("{addresses:?}")),
            ("addr", quoted(&store.address())),
            ("advertise-addr", quoted(&store.address())),
            ("status-addr", quoted(store.status_url().trim_start_matches("http://"))),
            ("host", quoted(&name)),
            ("data-dir", quoted(&root.path(&format!("/var/lib/{name}")).display().to_string())),
        ];
        root.replace_command(store.process_mut(), "store", &settings)?;
    }
    Ok((cluster, root))
}

async fn becomes_healthy(cluster: &mut Cluster, root: &Root) -> Result<()> {
    let endpoints = cluster.endpoints();
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    cluster.start_stores()?;
    cluster.wait_for_stores_up(3).await?;
    eventually("the status ok", TIMEOUT.saturating_mul(2), async || {
        let mut tool = Command::new(root.path("/usr/bin/pd-ctl"));
        tool.args(["-u", &endpoints.join(","), "-o", "json", "status"]).env_remove("PD_ADDR");
        let health: serde_json::Value = serde_json::from_slice(&tool.output()?.stdout)?;
        ensure!(health["verdict"] == "ok", "{health}");
        Ok(())
    })
    .await
}

fn the_tarball_has_the_files_of_the_debian_package(package: &Package) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (debian, tarball) = (directory.path().join("debian"), directory.path().join("tarball"));
    std::fs::create_dir(&tarball)?;
    run(Command::new("dpkg-deb").arg("--extract").args([&package.debian, &debian]))?;
    let mut tar = Command::new("tar");
    run(tar.arg("-xzf").arg(&package.tarball).arg("-C").arg(&tarball).arg("--strip-components=1"))?;

    let mut files = vec!["etc/pd/pd.toml".to_owned(), "etc/pd/store.toml".to_owned()];
    for program in PROGRAMS {
        files.push(format!("bin/{program}"));
        files.push(format!("share/man/man1/{program}.1.gz"));
        files.push(format!("share/bash-completion/completions/{program}"));
        files.push(format!("share/fish/vendor_completions.d/{program}.fish"));
    }
    for file in files {
        let installed =
            if file.starts_with("etc/") { debian.join(&file) } else { debian.join("usr").join(&file) };
        let same = read(&installed)? == read(&tarball.join(&file))?;
        ensure!(same, "{file} differs");
    }
    for unit in ["pd-server", "store"] {
        let file = format!("lib/systemd/system/{unit}.service");
        let text = String::from_utf8(read(&tarball.join(&file))?)?;
        ensure!(text.contains(&format!("\nExecStart=/usr/local/bin/{unit} ")), "{file}: {text}");
    }
    Ok(())
}

fn installed_units_and_manual_pages_are_valid(package: &Package) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let root = Root::new(directory.path().join("root"))?;
    root.dpkg(&["--install"], Some(&package.debian))?;

    // The units refer to targets of systemd, which is not installed in the root.
    let units = root.path("/usr/lib/systemd/system");
    for entry in std::fs::read_dir("/usr/lib/systemd/system")? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|kind| kind == "target") {
            std::fs::copy(entry.path(), units.join(entry.file_name()))?;
        }
    }
    let verify = |root: &Root| {
        let mut analyze = Command::new("systemd-analyze");
        analyze.arg("verify").arg(format!("--root={}", root.directory.display()));
        run(analyze.args(["pd-server.service", "store.service"]))
    };
    let said = verify(&root)?;
    ensure!(said.trim().is_empty(), "systemd-analyze verify: {said}");
    std::fs::remove_file(root.path("/usr/bin/store"))?;
    ensure!(verify(&root).is_err(), "a unit without its program is taken for valid");

    if !external::has(&["man", "--version"], "man-db")? {
        return Ok(());
    }
    for (program, word) in
        [("pd-server", "--client-urls"), ("pd-ctl", "pd-ctl store delete"), ("store", "--data-dir")]
    {
        let page = root.path(&format!("/usr/share/man/man1/{program}.1.gz"));
        let mut man = Command::new("man");
        man.args(["--warnings", "--local-file"]).arg(&page).env("LC_ALL", "C.UTF-8").env("MANWIDTH", "200");
        let done = man.output()?;
        let shown = String::from_utf8_lossy(&done.stdout);
        let is_clean = done.status.success() && done.stderr.is_empty();
        ensure!(
            is_clean && shown.contains(word),
            "{program}: {}{shown}",
            String::from_utf8_lossy(&done.stderr)
        );
    }
    Ok(())
}

fn an_upgrade_keeps_changed_configuration_and_a_purge_keeps_data(package: &Package) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let root = Root::new(directory.path().join("root"))?;
    root.dpkg(&["--install"], Some(&package.debian))?;
    ensure!(!root.path("/etc/systemd").exists(), "a service is enabled before anybody has configured it");
    let users = String::from_utf8(read(&root.path("/etc/passwd"))?)?;
    ensure!(users.contains("pd:") && users.contains("pd-store:"), "{users}");
    let (changed, untouched) = (root.path("/etc/pd/pd.toml"), root.path("/etc/pd/store.toml"));
    let own = [&read(&changed)?[..], b"# changed here\n"].concat();
    std::fs::write(&changed, &own)?;

    // The next version has another configuration for stores.
    let next = directory.path().join("next");
    run(Command::new("dpkg-deb").arg("--raw-extract").args([&package.debian, &next]))?;
    for (file, from, to) in [
        ("DEBIAN/control", "\nArchitecture:", "+next\nArchitecture:"),
        ("etc/pd/store.toml", "# Client addresses", "# New: client addresses"),
    ] {
        let text = String::from_utf8(read(&next.join(file))?)?;
        ensure!(text.contains(from), "{file}: {text}");
        std::fs::write(next.join(file), text.replacen(from, to, 1))?;
    }
    let upgrade = directory.path().join("next.deb");
    let mut build = Command::new("dpkg-deb");
    run(build.args(["--root-owner-group", "-Znone", "--build"]).args([&next, &upgrade]))?;
    root.dpkg(&["--install"], Some(&upgrade))?;
    ensure!(read(&changed)? == own, "the upgrade has replaced a changed file");
    ensure!(read(&untouched)? == read(&next.join("etc/pd/store.toml"))?, "an untouched file is not upgraded");

    let data = root.path("/var/lib/pd");
    std::fs::create_dir(&data)?;
    root.dpkg(&["--remove", NAME], None)?;
    ensure!(read(&changed)? == own, "the removal has deleted the configuration");
    let said = root.dpkg(&["--purge", NAME], None)?;
    ensure!(!changed.exists() && data.exists(), "a purge deletes the configuration and no data");
    ensure!(said.contains("/var/lib/pd still has the data"), "{said}");
    Ok(())
}

fn a_package_with_the_former_name_upgrades(package: &Package) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let former = directory.path().join("former");
    let control = format!("Package: {FORMER_NAME}\nVersion: 0.1\nArchitecture: all\n");
    for (file, text) in [
        ("DEBIAN/control", control.as_str()),
        ("DEBIAN/conffiles", "/etc/pd/pd.toml\n"),
        // The real script stops the services when its package is removed.
        ("DEBIAN/prerm", "#!/bin/sh\ntest $1 != remove\n"),
        ("etc/pd/pd.toml", include_str!("../../../deploy/package/pd.toml")),
        ("usr/bin/pd-server", "old"),
    ] {
        let path = former.join(file);
        std::fs::create_dir_all(path.parent().context("no directory")?)?;
        std::fs::write(path, text)?;
    }
    run(Command::new("chmod").args(["-R", "755"]).arg(&former))?;
    let old = directory.path().join("former.deb");
    run(Command::new("dpkg-deb").args(["--root-owner-group", "--build"]).args([&former, &old]))?;

    let root = Root::new(directory.path().join("root"))?;
    root.dpkg(&["--install"], Some(&old))?;
    let config = root.path("/etc/pd/pd.toml");
    std::fs::write(&config, "# changed here\n")?;

    root.dpkg(&["--install"], Some(&package.debian))?;
    root.dpkg(&["--install"], Some(&package.transitional))?;
    root.dpkg(&["--purge", FORMER_NAME], None)?;
    ensure!(read(&config)? == b"# changed here\n", "the changed configuration is lost");
    run(Command::new(root.path("/usr/bin/pd-server")).arg("--version"))?;
    Ok(())
}

fn a_second_build_gives_the_same_bytes(programs: &Path, package: &Package) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let again = Package::build(programs, directory.path())?;
    ensure!(read(&again.debian)? == read(&package.debian)?, "the Debian packages differ");
    ensure!(read(&again.tarball)? == read(&package.tarball)?, "the tarballs differ");
    ensure!(read(&again.component)? == read(&package.component)?, "the components differ");
    Ok(())
}

/// Installs the commit that is checked out. Run it with
/// `make one T=cargo_installs_the_programs_from_a_clone ARGS=--ignored`.
#[test]
#[ignore = "compiles all dependencies anew"]
fn cargo_installs_the_programs_from_a_clone() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let clone = directory.path().join("clone");
    run(Command::new("git").args(["clone", "--quiet"]).arg(checkout()).arg(&clone))?;
    let installed = directory.path().join("installed");
    let mut cargo = Command::new("cargo");
    cargo.args(["install", "--locked", "--debug", "--git", &format!("file://{}", clone.display())]);
    // All three programs use this directory, and it is kept for the next run.
    cargo.env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("install"));
    run(cargo.arg("--root").arg(&installed).args(["pd-server", "pd-ctl", "store"]))?;
    for program in PROGRAMS {
        let said = run(Command::new(installed.join("bin").join(program)).arg("--version"))?;
        ensure!(said.contains(env!("CARGO_PKG_VERSION")), "{program}: {said}");
    }
    Ok(())
}

/// The files that `make package` creates.
struct Package {
    debian: PathBuf,
    transitional: PathBuf,
    tarball: PathBuf,
    component: PathBuf,
}

impl Package {
    fn build(programs: &Path, directory: &Path) -> Result<Package> {
        Package::make(Command::new("make").env("BIN_DIR", programs), directory)
    }

    fn depends(&self) -> Result<String> {
        run(Command::new("dpkg-deb").arg("--field").arg(&self.debian).arg("Depends"))
    }

    fn make(make: &mut Command, directory: &Path) -> Result<Package> {
        make.args(["--silent", "--no-print-directory", "package"]).current_dir(checkout());
        make.env("PACKAGE_DIR", directory).env("COMPRESSION", "none").env("GZIP_LEVEL", "1");
        let made = run(make.env_remove("MAKEFLAGS"))?;
        let path = |start: &str, end: &str| {
            let line = made.lines().find(|line| line.contains(start) && line.ends_with(end));
            line.map(PathBuf::from).with_context(|| format!("no {start}*{end} is named: {made}"))
        };
        Ok(Package {
            debian: path(&format!("/{NAME}_"), ".deb")?,
            transitional: path(&format!("/{FORMER_NAME}_"), ".deb")?,
            tarball: path(&format!("/{NAME}_"), ".tar.gz")?,
            component: path(&format!("/{NAME}-v"), ".tar.gz")?,
        })
    }
}

/// A directory that dpkg uses as the root of a machine.
struct Root {
    directory: PathBuf,
}

impl Root {
    fn new(directory: PathBuf) -> Result<Root> {
        std::fs::create_dir_all(directory.join("var/lib/dpkg"))?;
        Ok(Root { directory })
    }

    /// Converts an absolute path on the installed machine to the path on this one.
    fn path(&self, absolute: &str) -> PathBuf {
        self.directory.join(absolute.trim_start_matches('/'))
    }

    /// Runs dpkg. The maintainer scripts run with `DPKG_ROOT` instead of a chroot, because the root has no
    /// shell.
    fn dpkg(&self, action: &[&str], package: Option<&Path>) -> Result<String> {
        let mut dpkg = if rustix::process::getuid().is_root() {
            Command::new("dpkg")
        } else {
            let mut unshare = Command::new("unshare");
            unshare.args(["--map-root-user", "dpkg"]);
            unshare
        };
        dpkg.arg(format!("--root={}", self.directory.display()));
        // `Depends` is ignored, because the packages of the test machine are used. `--path-include` is needed
        // if its dpkg is configured to skip documentation.
        dpkg.args(["--force-script-chrootless", "--force-depends", "--log=/dev/null", "--path-include=/*"]);
        // Nothing here has to survive a power cut.
        dpkg.arg("--force-unsafe-io");
        run(dpkg.args(action).args(package))
    }

    /// Makes a process run with the command line of the installed unit, and with the installed configuration
    /// after these changes.
    fn replace_command(&self, process: &mut Process, unit: &str, settings: &[(&str, String)]) -> Result<()> {
        let text = read(&self.path(&format!("/usr/lib/systemd/system/{unit}.service")))?;
        let text = String::from_utf8(text)?;
        let line = text.lines().find_map(|line| line.strip_prefix("ExecStart=")).context("ExecStart")?;
        let [program, "--config", config] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err(anyhow!("{unit}: unexpected command {line}"));
        };
        let own = self.path(&format!("/etc/pd/{}.toml", process.name()));
        let mut lines: Vec<String> =
            String::from_utf8(read(&self.path(config))?)?.lines().map(str::to_owned).collect();
        for (key, value) in settings {
            let start = format!("{key} = ");
            let mut found = lines.iter_mut().filter(|line| line.trim_start_matches('#').starts_with(&start));
            let line = found.next().with_context(|| format!("{config} does not name {key}"))?;
            *line = format!("{start}{value}");
            ensure!(found.next().is_none(), "{config} names {key} twice");
        }
        std::fs::write(&own, lines.join("\n"))?;
        let start = process.start_mut();
        start.program = self.path(program);
        start.arguments = vec!["--config".to_owned(), own.display().to_string()];
        Ok(())
    }
}

fn checkout() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// Returns the output of a command. Fails if the command fails.
fn run(command: &mut Command) -> Result<String> {
    let done = command.output().with_context(|| format!("{command:?}"))?;
    let said = String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{command:?}: {}: {said}", done.status);
    Ok(said)
}

fn read(file: &Path) -> Result<Vec<u8>> {
    std::fs::read(file).with_context(|| format!("reading {}", file.display()))
}

fn quoted(text: &str) -> String {
    format!("{text:?}")
}
