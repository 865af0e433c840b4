//! `hand-back`: moves the cluster to a tikv/pd.
//!
//! The tikv/pd stays fenced, this group stops for good, its last records go into a file and from there to the tikv/pd, and the
//! fence is removed. Each step follows from the state of the two groups and the file, so the command can be repeated after any
//! interruption. The file is needed because in place, both groups never run at the same time.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;
use std::time::Duration;

use api::{ClusterKeys, HandBack, HandBackRequest, HandedBack, NamedMember, SnapshotHead, SnapshotReader};
use bytes::Bytes;
use http::{Method, StatusCode};
use pd_client::old_group::{OldGroup, Recipient, Timestamps};
use proto::pdpb::Member;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::draft::{Draft, failed};
use super::snapshot;
use crate::answer::Answer;
use crate::client::{self, Http};
use crate::command::{Args, Command, Flag, Work};
use crate::failure::{FAILED, Failure, FailureKind};
use crate::request::ApiRequest;
use crate::session::Session;
use crate::{units, why};

const ROUTE: &str = "/pd/api/v2/hand-back";
const PAUSE: Duration = Duration::from_millis(50);
const RESTART_PAUSE: Duration = Duration::from_millis(250);
const REPORT_PAUSE: Duration = Duration::from_secs(10);
/// Longest wait for the last leader to confirm that it has stopped. It has timestamps for only 3 s, and gets no more.
const LEADER_MAX: Duration = Duration::from_secs(10);
/// Longest wait for a step that needs no person.
const STEP_MAX: Duration = Duration::from_secs(60);
const AGAIN: &str = "the cluster has no PD until the hand-back is complete, so run the same command again";
const RESTARTS: &str = "Restart every TiDB, TiProxy and TiCDC now, and then one TiKV at a time: etcd's revisions have fallen, so their \
                        watches would miss changes.\n";
const RESTART_IN_PLACE: &str = "Now restart all members together as tikv/pd, with their old data directories.\n  \
    tiup: cluster stop -R pd, cluster patch --offline -R pd, cluster start -R pd\n  \
    tidb-operator: set the old image and the annotation tidb.pingcap.com/force-upgrade, and delete the pods\n";
const NO_OLD_GROUP: &str = "most members must have replaced a tikv/pd in place and still have its data; otherwise pass the URL of a \
                            running tikv/pd";

pub fn command() -> Command {
    Command::new(
        "hand-back",
        "<url>|--in-place",
        "stop this group for good, and move the cluster to the fenced old tikv/pd or to a new one",
        Work::Flow(|session, args| Box::pin(run(session, args))),
    )
    .flag(Flag::switch("in-place", None, "hand back to the tikv/pd whose members this group has replaced"))
    .flag(Flag::switch("check", None, "only show whether it is possible"))
    .flag(Flag::text(
        "file",
        Some("hand-back.snapshot"),
        "where the records are kept until tikv/pd has them",
    ))
}

async fn run(session: Session, args: Args) -> Result<Answer, Failure> {
    let urls = match args.is_set("in-place") {
        true => args.exactly::<0>().map(|_| None)?,
        false => Some(client::endpoints(args.exactly::<1>()?[0])?),
    };
    let (http, file) = (&session.http, Path::new(args.flag("file").unwrap_or("hand-back.snapshot")));
    let state = why::read_answer::<HandBack>(&session, &ApiRequest::get(ROUTE)).await.map(|(_, state)| state);
    if args.is_set("check") {
        return check(http, &state?, urls.as_deref()).await;
    }
    let targets = urls.as_deref().unwrap_or(http.endpoints());
    match state {
        Ok(HandBack { handed_back: Some(stopped), .. }) => {
            check_target(&stopped, urls.as_deref())?;
            save(http, file).await.map_err(|failure| failure.advise(AGAIN))?;
        }
        Ok(state) => {
            let checked = check(http, &state, urls.as_deref()).await?;
            if checked.code != 0 {
                return Ok(checked);
            }
            state.warnings.iter().for_each(|warning| eprintln!("Warning: {}.", units::plain(warning)));
            retire(&session, &state, urls.as_deref(), file).await?;
            save(http, file).await.map_err(|failure| failure.advise(AGAIN))?;
        }
        Err(failure)
            if matches!(
                failure.kind,
                FailureKind::Refused(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
            ) =>
        {
            return Err(failure);
        }
        Err(failure) if !file.exists() => {
            return without_records(http, targets, file).await.unwrap_or(Err(failure));
        }
        // The members of this group have been stopped since an earlier run saved the file.
        Err(_) => {}
    }
    let last = LastRecords::read(file).map_err(|error| failed(file, &error))?;
    check_target(&last.stopped, urls.as_deref())?;
    if urls.is_none() {
        eprint!("This group has stopped. {RESTART_IN_PLACE}");
    }
    let again = |failure: Failure| if failure.advice.is_some() { failure } else { failure.advise(AGAIN) };
    deliver(http, targets, last, file).await.map_err(again)
}

/// Two tikv/pds with the same records would give out the same IDs, so a group that has stopped keeps its target.
fn check_target(stopped: &HandedBack, urls: Option<&[String]>) -> Result<(), Failure> {
    if urls.unwrap_or_default() == stopped.urls {
        return Ok(());
    }
    let target = units::plain(&stopped.target());
    Err(Failure::typed(format!("this group has already stopped, for `pd-ctl hand-back {target}`\n")).advise(
        "repeat that command. If that tikv/pd is lost for good, start a new group with `pd-ctl snapshot save` and `restore`",
    ))
}

/// The content of the file.
struct LastRecords {
    head: SnapshotHead,
    records: BTreeMap<Bytes, Bytes>,
    stopped: HandedBack,
}

impl LastRecords {
    fn read(file: &Path) -> io::Result<LastRecords> {
        let mut reader = SnapshotReader::open(BufReader::new(File::open(file)?))?;
        let (head, mut records) = (reader.head(), BTreeMap::<Bytes, Bytes>::new());
        while let Some((key, value)) = reader.next_record()? {
            records.insert(key.into(), value.into());
        }
        let stopped = records.get(ClusterKeys::new(head.cluster_id).stopped().as_bytes());
        let stopped = stopped
            .ok_or_else(|| io::Error::other("its group was still serving, so it is not from a hand-back"))?;
        let stopped = serde_json::from_slice(stopped)?;
        Ok(LastRecords { head, records, stopped })
    }
}

async fn check(http: &Http, state: &HandBack, urls: Option<&[String]>) -> Result<Answer, Failure> {
    let (mut obstacles, mut text) = (state.obstacles.clone(), String::new());
    if state.handed_back.is_some() {
        obstacles.push(
            "this group has already stopped; `pd-ctl status` shows the command that completes the hand-back"
                .to_owned(),
        );
    }
    match urls {
        None if state.has_old_group => {
            // The first replaced member's old data has no fence, so with the vote of an empty member it could lead.
            for member in &state.others {
                if !state_at(http, &member.client_urls).await.is_some_and(|(_, state)| state.has_old_group) {
                    obstacles
                        .push(format!("member {} does not respond, or has lost its old data", member.name));
                }
            }
            text += "All members must be restarted as tikv/pd on the way, and timestamps pause meanwhile.\n";
        }
        None => obstacles.push(NO_OLD_GROUP.to_owned()),
        Some(urls) => match recipient(http, urls, cluster_id(state)?).await {
            Ok((_, Recipient::Taken)) => {
                obstacles.push("that tikv/pd has another cluster with stores".to_owned());
            }
            Ok((_, Recipient::Serving { .. })) => {
                obstacles.push("that tikv/pd already elects a leader for this cluster".to_owned());
            }
            Ok((old, _))
                if old.members().iter().any(|member| member.member_id.to_string() == state.member.id) =>
            {
                obstacles.push(
                    "that URL belongs to this group; pass that of a tikv/pd, or use --in-place".to_owned(),
                );
            }
            Ok((_, Recipient::Empty | Recipient::NeedsRestart)) => {
                text += "The members of the new tikv/pd must be restarted once on the way.\n";
            }
            Ok((_, Recipient::Fenced)) => {}
            Err(error) => obstacles.push(error.to_string()),
        },
    }
    let lines = |title: &str, all: &[String]| {
        all.iter().map(|line| format!("{title}{}.\n", units::plain(line))).collect::<String>()
    };
    let text = match obstacles.is_empty() {
        true => format!(
            "Cluster {} can be handed back.\n{text}{}",
            state.cluster_id,
            lines("Warning: ", &state.warnings)
        ),
        false => format!("Cluster {} cannot be handed back:\n{}", state.cluster_id, lines("  ", &obstacles)),
    };
    let json = json!({"cluster_id": state.cluster_id, "obstacles": obstacles, "warnings": state.warnings});
    Ok(Answer {
        code: if obstacles.is_empty() { 0 } else { FAILED },
        ..Answer::with_json(text, json.to_string())
    })
}

/// Makes sure that the tikv/pd is fenced and that the file can be written, and then stops this group.
async fn retire(
    session: &Session,
    state: &HandBack,
    urls: Option<&[String]>,
    file: &Path,
) -> Result<(), Failure> {
    if file.exists() {
        let text = format!("{} is left from an earlier hand-back\n", file.display());
        return Err(Failure::typed(text).advise("nothing was changed; delete it, or choose another --file"));
    }
    let _ = fs::remove_file(Draft::path(file)?);
    drop(Draft::new(file)?);
    let (mut to, mut given) = (Vec::new(), Vec::new());
    if let Some(urls) = urls {
        let named = |it: &Member| NamedMember {
            name: it.name.clone(),
            id: it.member_id.to_string(),
            client_urls: it.client_urls.clone(),
        };
        to = fence(&session.http, state, urls).await?.members().iter().map(named).collect();
        given = urls.to_vec();
    }
    let request = json!(HandBackRequest { cluster_id: state.cluster_id.clone(), to, urls: given });
    ApiRequest::post(ROUTE, request).send(session).await.map(drop).map_err(|failure| {
        failure.advise("this group may have stopped nevertheless, which `pd-ctl status` shows; if so, run the same command again")
    })
}

/// Gives a new tikv/pd the ID of the cluster and a fence, and waits for its restart. This group still serves meanwhile.
async fn fence(http: &Http, state: &HandBack, urls: &[String]) -> Result<OldGroup, Failure> {
    let (cluster_id, mut is_announced, mut reported) = (cluster_id(state)?, false, Instant::now());
    loop {
        match recipient(http, urls, cluster_id).await {
            Ok((old, Recipient::Fenced)) => return Ok(old),
            Ok((old, Recipient::Empty)) => {
                let NamedMember { name, id, client_urls } = state.member.clone();
                let owner =
                    Member { name, member_id: id.parse().unwrap_or(0), client_urls, ..Member::default() };
                old.reserve_for(cluster_id, &owner).await.map_err(local)?;
            }
            Ok((_, Recipient::NeedsRestart)) if !std::mem::replace(&mut is_announced, true) => {
                eprintln!(
                    "The new tikv/pd has the ID of the cluster. Now restart its members, and the hand-back continues."
                );
            }
            Ok((_, Recipient::NeedsRestart)) => {}
            Err(reason) => report_wait(&mut reported, &reason),
            Ok((_, Recipient::Serving { .. } | Recipient::Taken)) => {
                return Err(Failure::local("that tikv/pd has begun to serve a cluster\n")
                    .advise("nothing was changed in this group"));
            }
        }
        sleep(RESTART_PAUSE).await;
    }
}

/// Waits until this group gives out no more timestamps, and saves its last records.
async fn save(http: &Http, file: &Path) -> Result<(), Failure> {
    let stopped = timeout(STEP_MAX, first_to_stop(http, http.endpoints())).await;
    let (endpoint, record) =
        stopped.map_err(|_| Failure::local("no member confirms that the group has stopped\n"))?;
    let _ = timeout(LEADER_MAX, first_to_stop(http, &record.leader.client_urls)).await;
    snapshot::save_from(http, &endpoint, file).await
}

async fn first_to_stop(http: &Http, endpoints: &[String]) -> (String, HandedBack) {
    loop {
        for endpoint in endpoints.chunks(1) {
            if let Some((endpoint, HandBack { handed_back: Some(record), .. })) =
                state_at(http, endpoint).await
            {
                return (endpoint, record);
            }
        }
        sleep(PAUSE).await;
    }
}

/// The first of these endpoints that responds, with its response.
async fn state_at(http: &Http, endpoints: &[String]) -> Option<(String, HandBack)> {
    for endpoint in endpoints {
        let reply = http.ask(endpoint, &Method::GET, ROUTE, None, true).await.ok();
        if let Some(state) = reply.and_then(|reply| serde_json::from_str(&reply.body).ok()) {
            return Some((endpoint.clone(), state));
        }
    }
    None
}

/// Says why a wait goes on, but not too often.
fn report_wait(reported: &mut Instant, reason: &str) {
    if reported.elapsed() >= REPORT_PAUSE {
        eprintln!("Waiting for tikv/pd: {}", units::plain(reason));
        *reported = Instant::now();
    }
}

/// Waits for the tikv/pd, gives it the records of the file, and waits until it serves.
async fn deliver(http: &Http, urls: &[String], last: LastRecords, file: &Path) -> Result<Answer, Failure> {
    let LastRecords { head, records, stopped: HandedBack { keeps_etcd, .. } } = last;
    let (mut reported, mut changed) = (Instant::now(), None);
    let old = loop {
        let reason = match recipient(http, urls, head.cluster_id).await {
            Ok((old, Recipient::Fenced)) => {
                changed = Some(old.receive(records, head.revision, keeps_etcd).await.map_err(local)?);
                break old;
            }
            Ok((old, Recipient::Serving { returned })) if returned == Some(head.revision) => break old,
            Ok((_, Recipient::Serving { .. } | Recipient::Taken)) => {
                let text = format!("that tikv/pd serves a cluster, but not from {}\n", file.display());
                return Err(Failure::local(text).advise(
                    "if it is this cluster, stop that tikv/pd immediately, because it repeats IDs. Stop TiKV too, which would crash at another \
                     cluster ID. Then empty the data directories of that tikv/pd, start it, and run the same command again. \
                     Start TiKV once the command has succeeded",
                ));
            }
            Ok((old, Recipient::Empty)) => {
                let owner = Member {
                    name: "hand-back".to_owned(),
                    member_id: 1,
                    client_urls: urls.to_vec(),
                    ..Member::default()
                };
                old.reserve_for(head.cluster_id, &owner).await.map_err(local)?;
                continue;
            }
            Ok((_, Recipient::NeedsRestart)) => {
                "it has been given the ID of the cluster, so restart its members".to_owned()
            }
            Err(error) => error.to_string(),
        };
        report_wait(&mut reported, &reason);
        sleep(RESTART_PAUSE).await;
    };
    let serves = async {
        while !matches!(old.timestamps().await, Timestamps::Given(_)) {
            sleep(PAUSE).await;
        }
    };
    timeout(STEP_MAX, serves)
        .await
        .map_err(|_| Failure::local("tikv/pd has the cluster, but gives out no timestamps; see its log\n"))?;
    let mut text = format!("tikv/pd serves cluster {}", head.cluster_id);
    text += &changed
        .map_or(".\n".to_owned(), |changed| format!(", and {changed} of its records were updated.\n"));
    text += if keeps_etcd { "Restart the replaced members as tikv/pd now.\n" } else { RESTARTS };
    if !keeps_etcd && urls != http.endpoints() {
        text += "This group sends stores and clients to tikv/pd. Once all have its addresses in their configuration, stop it.\n";
    }
    if let Err(error) = fs::remove_file(file) {
        text += &format!("Delete {}, which is no longer needed: {error}\n", file.display());
    }
    Ok(Answer::words(text))
}

/// The result if there is neither this group nor the file, but a tikv/pd.
async fn without_records(http: &Http, urls: &[String], file: &Path) -> Option<Result<Answer, Failure>> {
    let old = OldGroup::connect_with_tls(urls.first()?, http.tls().clone()).await.ok()?;
    let cluster_id = old.cluster_id();
    match old.as_recipient(cluster_id).await.ok()? {
        Recipient::Serving { returned: Some(_) } => {
            Some(Ok(Answer::words(format!("tikv/pd serves cluster {cluster_id}, which was handed back earlier.\n"))))
        }
        Recipient::Fenced => Some(Err(Failure::local(format!(
            "tikv/pd waits for the records, but this group does not respond, and {} does not exist\n",
            file.display()
        ))
        .advise("pass the file of the first run with --file, or start one member as this PD again and name it in -u"))),
        Recipient::Serving { returned: None } | Recipient::Empty | Recipient::NeedsRestart | Recipient::Taken => None,
    }
}

/// Asks the first of these members of a tikv/pd that responds.
async fn recipient(http: &Http, urls: &[String], cluster_id: u64) -> Result<(OldGroup, Recipient), String> {
    let mut errors = Vec::new();
    for url in urls {
        let asked = async {
            let old = OldGroup::connect_with_tls(url, http.tls().clone()).await?;
            old.as_recipient(cluster_id).await.map(|recipient| (old, recipient))
        };
        match asked.await {
            Ok(found) => return Ok(found),
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(errors.join("; "))
}

fn cluster_id(state: &HandBack) -> Result<u64, Failure> {
    state.cluster_id.parse().map_err(|_| Failure::local("the response has no cluster ID\n"))
}

fn local(error: pd_client::Error) -> Failure {
    Failure::local(format!("{error}\n"))
}
