//! Invalid starts of the programs. They must end at once, name the error and a solution, and leave the data
//! directory unchanged.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use pd_client::Client;
use rustix::process::{Pid, Signal, kill_process};
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, binaries, eventually, http, ports};

/// Exit code if a data directory is refused for good.
const EXIT_NO_RESTART: i32 = 78;
/// A directory that nobody can create, not even root.
const READ_ONLY: &str = "/sys/read-only";

#[test]
fn pd_refuses_a_wrong_start() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = |name: &str, text: &str| -> Result<String> {
        let path = directory.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path.to_string_lossy().into_owned())
    };
    let malformed = file("malformed.toml", "name = \n")?;
    let unknown = file("unknown.toml", "[security.role]\nread = ['a']\n")?;
    let wrong = file("wrong.toml", "[schedule]\nmax-store-down-time = \"soon\"\n")?;
    let missing = directory.path().join("missing.toml").to_string_lossy().into_owned();
    let cases: [(&[&str], &[&str]); 8] = [
        (&["--config", &malformed], &["malformed.toml"]),
        (&["--config", &unknown], &["security.role ", "security.roles?"]),
        (&["--config", &wrong], &["max-store-down-time", "soon"]),
        (&["--config", &missing], &["missing.toml"]),
        (&["--client-urls", "127.0.0.1:2379"], &["client-urls", "127.0.0.1:2379"]),
        (&["--peer-urls", "http://127.0.0.1"], &["peer-urls", "port"]),
        (&["--join", "http://127.0.0.1:2379"], &["join", "this member's own"]),
        (&["--no-such-flag"], &["--no-such-flag"]),
    ];
    for (arguments, words) in cases {
        let data = directory.path().join("pd");
        let own = ["--name", "pd1", "--data-dir", &data.to_string_lossy()].map(str::to_string);
        let arguments: Vec<String> =
            own.into_iter().chain(arguments.iter().map(ToString::to_string)).collect();
        refuses(&binaries::pd_server()?, &arguments, directory.path(), words)?;
        ensure!(!data.exists(), "{arguments:?} left a data directory behind");
    }
    Ok(())
}

#[test]
fn the_store_refuses_a_wrong_start() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = |name: &str, text: &str| -> Result<String> {
        let path = directory.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path.to_string_lossy().into_owned())
    };
    let malformed = file("malformed.toml", "[coprocessor\n")?;
    let unknown = file("unknown.toml", "[coprocessor]\nregion-spilt-size = \"1MB\"\n")?;
    let cases: [(&[&str], &[&str]); 5] = [
        (&["--config", &malformed], &["malformed.toml"]),
        (&["--config", &unknown], &["region-spilt-size"]),
        (&["--addr", "127.0.0.1"], &["127.0.0.1", "is not an address"]),
        (&["--addr", "0.0.0.0:0"], &["advertise-addr", "0.0.0.0:0"]),
        (&["--no-such-flag"], &["--no-such-flag"]),
    ];
    for (arguments, words) in cases {
        let data = directory.path().join("store");
        let own = ["--pd", "http://127.0.0.1:1", "--data-dir", &data.to_string_lossy()].map(str::to_string);
        let arguments: Vec<String> =
            own.into_iter().chain(arguments.iter().map(ToString::to_string)).collect();
        refuses(&binaries::store()?, &arguments, directory.path(), words)?;
        ensure!(!data.exists(), "{arguments:?} left a data directory behind");
    }
    Ok(())
}

/// Process supervisors rely on the exit code, so it must be right even if the disk for the output is full.
#[test]
fn an_error_that_cannot_be_printed_still_has_its_exit_code() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("pd");
    std::fs::create_dir(&data)?;
    std::fs::write(data.join("member.json"), "{")?;
    let (pd, store, tool) = (binaries::pd_server()?, binaries::store()?, binaries::pd_ctl()?);
    let refused = pd_arguments("pd1", &data)?;
    let check = vec!["--config-check".to_string()];
    let version = vec!["--version".to_string()];
    let missing =
        vec!["--config".to_string(), directory.path().join("missing.toml").to_string_lossy().into_owned()];
    for (program, arguments, code) in [
        (&pd, &refused, EXIT_NO_RESTART),
        (&pd, &check, 1),
        (&pd, &missing, 1),
        (&store, &check, 1),
        (&store, &missing, 1),
        (&tool, &version, 1),
    ] {
        let full = || std::fs::File::options().write(true).open("/dev/full");
        let mut command = Command::new(program);
        let ended =
            command.args(arguments).current_dir(directory.path()).stdout(full()?).stderr(full()?).status()?;
        ensure!(ended.code() == Some(code), "{} {arguments:?} ended with {ended}", program.display());
    }
    Ok(())
}

/// SIGHUP, as from a closed terminal, stops a member unless it was started to ignore the signal. A member
/// whose log is damaged in the middle refuses to start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_log_is_refused_for_good() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("pd");
    let arguments = pd_arguments("pd1", &data)?;
    let program = binaries::pd_server()?.to_string_lossy().into_owned();
    let ready = format!("{}/readyz", arguments[5]);
    // The signal that ends the member, and how it is started. `env` restores SIGHUP, because the tests
    // themselves may run under nohup.
    let listens = ["env", "--default-signal=HUP", &program];
    for (end, start) in [("SIGTERM", &["nohup", &program][..]), ("SIGHUP", &listens)] {
        let mut command = tokio::process::Command::new(start[0]);
        command.args(&start[1..]).args(&arguments).current_dir(directory.path()).kill_on_drop(true);
        let member = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        eventually("it is ready", TIMEOUT, async || http::get(&ready).await.map(|_| ())).await?;
        let id = member.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)).context("it has ended")?;
        kill_process(id, Signal::HUP)?;
        if end == "SIGTERM" {
            http::get(&ready).await?;
            kill_process(id, Signal::TERM)?;
        }
        let ended = member.wait_with_output().await?;
        let said = String::from_utf8_lossy(&ended.stderr);
        // A supervisor must restart it after SIGHUP.
        let code = Some(i32::from(end == "SIGHUP"));
        ensure!(ended.status.code() == code && said.contains(end), "{end}: {}: {said}", ended.status);
    }

    let log =
        files(&data.join("raft"))?.into_keys().find(|path| path.extension().is_some_and(|e| e == "raftlog"));
    let log = log.context("no file of the log")?;
    let mut bytes = std::fs::read(&log)?;
    let middle = bytes.len() / 2;
    bytes[middle..][..16].fill(0xa5);
    std::fs::write(&log, bytes)?;
    let output = finish(Command::new(&program).args(&arguments).current_dir(directory.path()))?;
    ensure!(output.status.code() == Some(EXIT_NO_RESTART), "ended with {}", output.status);
    refused(&output, &["damaged", "pd-ctl member delete", "--join"])
}

#[test]
fn a_directory_that_cannot_be_written_is_named() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let pd = pd_arguments("pd1", Path::new(READ_ONLY))?;
    refuses(&binaries::pd_server()?, &pd, directory.path(), &[READ_ONLY])?;
    let own = [
        "--pd".to_string(),
        "http://127.0.0.1:1".into(),
        "--addr".into(),
        format!("127.0.0.1:{}", ports::free()?),
        "--data-dir".into(),
        READ_ONLY.into(),
    ];
    refuses(&binaries::store()?, &own, directory.path(), &[READ_ONLY])
}

/// The directory exists and is readable, but not writable. Root can write everywhere, so root starts a copy
/// of the program as another user.
#[test]
fn a_directory_without_the_right_to_write_is_named() -> Result<()> {
    const NOBODY: u32 = 65_534;
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("read-only");
    std::fs::create_dir(&data)?;
    for path in [directory.path(), &data] {
        std::fs::set_permissions(path, Permissions::from_mode(0o555))?;
    }
    let programs = tempfile::tempdir()?;
    std::fs::set_permissions(programs.path(), Permissions::from_mode(0o755))?;
    let port = ports::free()?;
    let store = ["--pd", "http://127.0.0.1:1", "--addr", &format!("127.0.0.1:{port}"), "--data-dir"];
    let mut store: Vec<String> = store.map(str::to_string).to_vec();
    store.push(data.to_string_lossy().into_owned());
    for (program, arguments) in
        [(binaries::pd_server()?, pd_arguments("pd1", &data)?), (binaries::store()?, store)]
    {
        let copy = programs.path().join(program.file_name().context("a program")?);
        std::fs::copy(&program, &copy)?;
        let mut command = Command::new(&copy);
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.args(&arguments).current_dir(directory.path());
        let output = finish(&mut command)?;
        refused(&output, &[&data.to_string_lossy()]).with_context(|| copy.display().to_string())?;
        ensure!(files(&data)?.is_empty(), "{} was written to", data.display());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_in_use_or_of_others_are_refused() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 1)).await?;
    let directory = cluster.directory().to_path_buf();
    let pd_data = cluster.members()[0].data().to_path_buf();
    let store_data = cluster.stores()[0].data().to_path_buf();

    // Another process already uses the directory.
    let name = cluster.members()[0].name().to_string();
    let (pd, store) = (binaries::pd_server()?, binaries::store()?);
    refuses(&pd, &pd_arguments(&name, &pd_data)?, &directory, &[&pd_data.to_string_lossy(), "in use"])?;
    let endpoint = cluster.endpoints()[0].clone();
    refuses(
        &store,
        &store_arguments(&endpoint, &store_data)?,
        &directory,
        &[&store_data.to_string_lossy(), "in use"],
    )?;

    // A store of this cluster is started with another cluster's PD.
    let mut other = Cluster::prepare(Setup::of_a_test(1, 0))?;
    other.start_members()?;
    other.wait_for_pd_leader().await?;
    let (ours, theirs) = (cluster.client().await?.cluster_id(), other.client().await?.cluster_id());
    ensure!(ours != theirs, "two clusters drew the id {ours}");
    cluster.store(0).kill()?;
    let words = [ours.to_string(), theirs.to_string()];
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    refuses(&store, &store_arguments(&other.endpoints()[0], &store_data)?, &directory, &words)?;
    ensure!(
        !other.client().await?.is_bootstrapped().await?,
        "the refused store bootstrapped the other cluster"
    );

    // The refused starts have broken nothing.
    cluster.start_stores()?;
    eventually("the store serving again", TIMEOUT, async || {
        let held = cluster.stores()[0].held_regions().await?;
        ensure!(!held.is_empty(), "no Region yet");
        Ok(())
    })
    .await?;
    other.passed()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_the_directory_of_another_cluster_is_refused_by_the_others() -> Result<()> {
    const STRAY: usize = 0;
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    let mut other = Cluster::prepare(Setup::of_a_test(3, 0))?;
    for group in [&mut cluster, &mut other] {
        group.start_members()?;
        group.wait_for_pd_leader().await?;
    }
    let (ours, theirs) = (cluster.client().await?.cluster_id(), other.client().await?.cluster_id());
    let members = cluster.client().await?.get_members().await?.members;
    for index in 0..3 {
        other.member(index).kill()?;
    }

    // The member starts at its own addresses, but with the directory of the other group's member of the same
    // name.
    cluster.member(STRAY).kill()?;
    let own = cluster.members()[STRAY].data().to_string_lossy().into_owned();
    let foreign = other.members()[STRAY].data().to_string_lossy().into_owned();
    change_argument(&mut cluster, STRAY, &own, &foreign);
    cluster.start_members()?;
    let refusal = [format!("cluster {ours}"), format!("cluster {theirs}")];
    eventually("both clusters named where they met", TIMEOUT, async || {
        let reported = |member: &Member| {
            let log = member.process().log_text()?;
            Ok(log.lines().any(|line| refusal.iter().all(|word| line.contains(word))))
        };
        let reported: Vec<bool> = cluster.members().iter().map(reported).collect::<Result<_>>()?;
        ensure!(reported.contains(&true), "{refusal:?} stand in no log");
        Ok(())
    })
    .await?;
    let others = cluster.members()[STRAY + 1..].iter().map(Member::client_url);
    let client = Client::connect(others).await?;
    ensure!(client.cluster_id() == ours, "cluster {ours} became {}", client.cluster_id());
    ensure!(client.get_members().await?.members == members, "the stray one changed the members");
    client.get_timestamp().await?;
    let stray = Client::connect_with(
        vec![cluster.members()[STRAY].client_url()],
        pd_client::Options { call_timeout: Duration::from_secs(2), ..pd_client::Options::default() },
    );
    if let Ok(stray) = stray.await {
        let given = stray.get_timestamp().await;
        // The member may have forwarded the request to the leader. It must never respond for the other group.
        ensure!(stray.cluster_id() == ours || given.is_err(), "the stray member gives {given:?}");
    }

    // With its own directory, the member belongs to the group again. The group needs it for a majority when
    // another member is killed.
    cluster.member(STRAY).kill()?;
    change_argument(&mut cluster, STRAY, &foreign, &own);
    cluster.start_members()?;
    cluster.member(STRAY + 1).kill()?;
    cluster.wait_for_pd_leader().await?;
    other.passed()?;
    cluster.passed()
}

/// Replaces the value of an argument of a member from its next start on.
fn change_argument(cluster: &mut Cluster, member: usize, from: &str, to: &str) {
    for argument in &mut cluster.member(member).process_mut().start_mut().arguments {
        if argument == from {
            to.clone_into(argument);
        }
    }
}

fn pd_arguments(name: &str, data: &Path) -> Result<Vec<String>> {
    let (client, peer) = (ports::free()?, ports::free()?);
    Ok(vec![
        "--name".into(),
        name.into(),
        "--data-dir".into(),
        data.to_string_lossy().into_owned(),
        "--client-urls".into(),
        format!("http://127.0.0.1:{client}"),
        "--peer-urls".into(),
        format!("http://127.0.0.1:{peer}"),
    ])
}

fn store_arguments(pd: &str, data: &Path) -> Result<Vec<String>> {
    Ok(vec![
        "--pd".into(),
        pd.into(),
        "--addr".into(),
        format!("127.0.0.1:{}", ports::free()?),
        "--data-dir".into(),
        data.to_string_lossy().into_owned(),
    ])
}

/// Checks that the program ends by itself with an error whose text has all of `words`.
fn refuses(program: &Path, arguments: &[String], directory: &Path, words: &[&str]) -> Result<()> {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(directory);
    let named = || format!("{} {arguments:?}", program.display());
    refused(&finish(&mut command).with_context(named)?, words).with_context(named)
}

/// Checks that the program has ended by itself with an error whose text has all of `words`.
fn refused(output: &Output, words: &[&str]) -> Result<()> {
    let said =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(!output.status.success(), "ended with success:\n{said}");
    ensure!(output.status.code().is_some(), "ended by a signal ({}):\n{said}", output.status);
    ensure!(!said.contains("panicked"), "panicked:\n{said}");
    for word in words {
        ensure!(said.contains(word), "does not say {word:?}:\n{said}");
    }
    Ok(())
}

/// Runs a program until it ends. Fails if that takes too long.
fn finish(command: &mut Command) -> Result<Output> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let deadline = Instant::now() + TIMEOUT;
    while child.try_wait()?.is_none() {
        if Instant::now() > deadline {
            child.kill()?;
            let output = child.wait_with_output()?;
            bail!("still runs after {TIMEOUT:?}:\n{}", String::from_utf8_lossy(&output.stderr));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(child.wait_with_output()?)
}

/// Lists all files below a directory with their lengths.
fn files(directory: &Path) -> Result<BTreeMap<PathBuf, u64>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path())?);
        } else if entry.file_name() != "LOCK" {
            // Each start writes its process ID to that file, and IDs differ in length.
            found.insert(entry.path(), entry.metadata()?.len());
        }
    }
    Ok(found)
}
