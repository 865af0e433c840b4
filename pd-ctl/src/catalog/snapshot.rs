//! `snapshot`: saves the state of PD in a file, and starts a new group from it. Also dumps a cluster for the
//! simulator.

use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::{RESTORED_FILE, check_snapshot};
use pd_client::Credentials;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{SnapshotRequest, StatusRequest};
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

use super::draft::{Draft, failed, refuse_existing};
use crate::client::{Http, nobody};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::ApiRequest;
use crate::session::Session;

/// Longest wait for a connection, and for each part of the snapshot.
const SILENCE: Duration = Duration::from_secs(30);
/// The files of a dump, each with its route. The stores come after the Regions, so that no store of a Region
/// is missing.
pub(super) const DUMPED: [(&str, &str); 3] = [
    ("planner.json", "/pd/api/v2/planner"),
    ("regions.json", "/pd/api/v1/regions"),
    ("stores.json", "/pd/api/v1/stores"),
];

pub fn command() -> Command {
    Command::group(
        "snapshot",
        "back up PD's state to a file, or restore it",
        vec![
            Command::new(
                "save",
                "<file>",
                "save PD's state to a file",
                Work::Flow(|session, args| Box::pin(save(session, args))),
            ),
            Command::new("check", "<file>", "verify a snapshot file", Work::Local(check)),
            Command::new(
                "restore",
                "<file> --data-dir <directory>",
                "restore a snapshot into the data directory of a new group's first member",
                Work::Local(restore),
            )
            .flag(Flag::text(
                "data-dir",
                None,
                "the data directory, which must be empty or not exist",
            )),
            Command::new(
                "dump",
                "<directory>",
                "save stores, regions, placement rules and scheduling settings for the simulator",
                Work::Flow(|session, args| Box::pin(dump(session, args))),
            ),
        ],
    )
}

async fn save(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [path] = args.exactly()?;
    let path = PathBuf::from(path);
    refuse_existing(&path)?;
    let (mut reached, mut unreached) = (Vec::new(), Vec::new());
    for endpoint in session.http.endpoints() {
        match Source::connect(&session.http, endpoint).await {
            Ok(source) => reached.push(source),
            Err(why) => unreached.push(format!("{endpoint}: {why}")),
        }
    }
    // The leader comes first, because other members can lack the newest changes.
    reached.sort_by_key(|source| !source.leads);
    for mut source in reached {
        let mut draft = Draft::new(&path)?;
        match source.receive(&mut draft.file).await {
            Ok(()) => {
                let text = describe(&draft.path).map_err(|error| failed(&path, &error))?;
                draft.keep(&path).map_err(|error| failed(&path, &error))?;
                let note = match source.leads {
                    true => "",
                    false => "\nnote: no leader was asked, so the most recent changes may be missing",
                };
                return Ok(CommandOutput::words(format!("{}: {text}{note}\n", path.display())));
            }
            Err(Interrupted::Here(error)) => return Err(failed(&path, &error)),
            Err(Interrupted::There(why)) => unreached.push(format!("{}: {why}", source.endpoint)),
        }
    }
    Err(nobody(&unreached))
}

async fn dump(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [directory] = args.exactly()?;
    let directory = PathBuf::from(directory);
    refuse_existing(&directory)?;
    // The directory is created only when all responses have arrived.
    let mut files = Vec::new();
    for (name, route) in DUMPED {
        files.push((directory.join(name), ApiRequest::get(route).send(&session).await?.text));
    }
    // Only a new directory is used, so no file is replaced.
    let created =
        directory.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::create_dir(&directory));
    created.map_err(|error| failed(&directory, &error))?;
    let written = files.into_iter().try_for_each(|(path, text)| {
        let mut draft = Draft::new(&path)?;
        let written = draft.file.write_all(text.as_bytes()).and_then(|()| draft.keep(&path));
        written.map_err(|error| failed(&path, &error))
    });
    // Half a dump would block the next attempt.
    written.inspect_err(|_| drop(fs::remove_dir_all(&directory)))?;
    let directory = directory.display();
    let next = api::Step::command(
        format!("make simulate CASE=live ARGS=\"--cluster {directory}\""),
        "run the planner on this copy",
    );
    Ok(CommandOutput::words(format!("{directory}: dumped\n{next}\n")))
}

/// Saves the snapshot of one member, in the place of an older file.
pub(super) async fn save_from(http: &Http, endpoint: &str, path: &Path) -> Result<(), Failure> {
    let there = |why| nobody(&[format!("{endpoint}: {why}")]);
    // An interrupted attempt may have left it.
    let _ = fs::remove_file(Draft::path(path)?);
    let mut draft = Draft::new(path)?;
    match Source::connect(http, endpoint).await.map_err(there)?.receive(&mut draft.file).await {
        Ok(()) => describe(&draft.path).and_then(|_| draft.keep(path)).map_err(|error| failed(path, &error)),
        Err(Interrupted::Here(error)) => Err(failed(path, &error)),
        Err(Interrupted::There(why)) => Err(there(why)),
    }
}

/// A member that can send a snapshot.
struct Source {
    endpoint: String,
    client: MaintenanceClient<InterceptedService<Channel, Credentials>>,
    leads: bool,
}

/// Why a snapshot did not arrive.
enum Interrupted {
    Here(io::Error),
    There(String),
}

impl Source {
    async fn connect(http: &Http, endpoint: &str) -> Result<Source, String> {
        let words = |error: tonic::transport::Error| error.to_string();
        let address = http.tls().endpoint(endpoint).map_err(words)?;
        let channel = http.tls().channel(&address.connect_timeout(SILENCE)).await.map_err(words)?;
        let mut client = MaintenanceClient::with_interceptor(channel, http.credentials().clone());
        let status = timeout(SILENCE, client.status(StatusRequest::default())).await.map_err(late)?;
        let status = status.map_err(|status| status.message().to_owned())?.into_inner();
        let leads = status.header.is_some_and(|header| header.member_id == status.leader);
        Ok(Source { endpoint: endpoint.to_owned(), client, leads })
    }

    async fn receive(&mut self, file: &mut File) -> Result<(), Interrupted> {
        let there = |status: Status| Interrupted::There(status.message().to_owned());
        let late = |elapsed| Interrupted::There(late(elapsed));
        let opened = timeout(SILENCE, self.client.snapshot(SnapshotRequest::default())).await;
        let mut parts = opened.map_err(late)?.map_err(there)?.into_inner();
        while let Some(part) = timeout(SILENCE, parts.message()).await.map_err(late)?.map_err(there)? {
            file.write_all(&part.blob).map_err(Interrupted::Here)?;
        }
        file.sync_all().map_err(Interrupted::Here)
    }
}

fn late(_: Elapsed) -> String {
    format!("no response for {} s", SILENCE.as_secs())
}

fn check(args: &Args) -> Result<CommandOutput, Failure> {
    let [path] = args.exactly()?;
    let text = describe(Path::new(path)).map_err(|error| failed(Path::new(path), &error))?;
    Ok(CommandOutput::words(format!("{path}: {text}\n")))
}

fn restore(args: &Args) -> Result<CommandOutput, Failure> {
    let [path] = args.exactly()?;
    let path = Path::new(path);
    let directory = args.flag("data-dir").filter(|directory| !directory.is_empty()).map(PathBuf::from);
    let directory = directory.ok_or_else(|| Failure::typed("--data-dir is missing\n"))?;
    let text = describe(path).map_err(|error| failed(path, &error))?;
    fs::create_dir_all(&directory).map_err(|error| failed(&directory, &error))?;
    let target = directory.join(RESTORED_FILE);
    // A copy that was interrupted.
    match fs::remove_file(Draft::path(&target)?) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(&directory, &error)),
        Ok(()) | Err(_) => {}
    }
    if let Some(found) = content(&directory).map_err(|error| failed(&directory, &error))? {
        let words = format!("{} is not empty: it contains {found}\n", directory.display());
        return Err(Failure::typed(words)
            .advise("choose a new directory, because an existing member cannot be rolled back"));
    }
    let mut draft = Draft::new(&target)?;
    let copied = File::open(path).and_then(|mut saved| io::copy(&mut saved, &mut draft.file));
    let copied = copied.and_then(|_| draft.file.sync_all());
    copied.and_then(|()| draft.keep(&target)).map_err(|error| failed(&directory, &error))?;
    Ok(CommandOutput::words(format!(
        "{}: {text}\nnext: to form the new group, start one pd-server with --data-dir {} and without --join, and let the others join it\n",
        directory.display(),
        directory.display()
    )))
}

/// The name of a file in the directory. `lost+found` exists in the root directory of some file systems.
fn content(directory: &Path) -> io::Result<Option<String>> {
    for found in fs::read_dir(directory)? {
        let name = found?.file_name();
        if name != "lost+found" {
            return Ok(Some(name.display().to_string()));
        }
    }
    Ok(None)
}

fn describe(path: &Path) -> io::Result<String> {
    let (head, records) = check_snapshot(BufReader::new(File::open(path)?))?;
    Ok(format!("cluster {}, revision {}, {records} records", head.cluster_id, head.revision))
}

#[cfg(test)]
mod tests {
    use api::{SnapshotEncoder, SnapshotHead};

    use super::*;

    fn args(file: &Path, directory: &Path) -> Args {
        let flags = [("data-dir".to_owned(), directory.display().to_string())].into();
        Args { words: vec![file.display().to_string()], flags }
    }

    #[test]
    fn only_a_whole_snapshot_gets_into_an_empty_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (file, directory) = (dir.path().join("saved"), dir.path().join("a/pd"));
        let bytes = SnapshotEncoder::new(SnapshotHead { cluster_id: 7, revision: 9 }).finish();
        fs::write(&file, &bytes[..bytes.len() - 1]).unwrap();
        let refused = restore(&args(&file, &directory)).unwrap_err();
        assert!(refused.words.contains("it is incomplete") && !directory.exists(), "{refused:?}");
        fs::write(&file, &bytes).unwrap();
        // Neither `lost+found` nor an interrupted copy prevents the restore.
        fs::create_dir_all(directory.join("lost+found")).unwrap();
        fs::write(directory.join("restore.snapshot.part"), "half").unwrap();
        let done = restore(&args(&file, &directory)).unwrap().text;
        assert!(done.contains("cluster 7, revision 9, 0 records"), "{done}");
        assert_eq!(fs::read(directory.join(RESTORED_FILE)).unwrap(), bytes);
        let refused = restore(&args(&file, &directory)).unwrap_err();
        assert!(refused.words.contains("is not empty"), "{refused:?}");
    }
}
