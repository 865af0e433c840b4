//! `hand-back`: moves the cluster to a tikv/pd.
//!
//! The tikv/pd stays fenced, this group stops for good, its last records go into a file and from there to the
//! tikv/pd, and the fence is removed. Each step follows from the state of the two groups and the file, so the
//! command can be repeated after any interruption. In place, the members write the records into tikv/pd's
//! files themselves, and the file is only a fallback.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::{
    ClusterKeys, HandBack, HandBackRequest, HandedBack, IDS_SKIPPED, KEYSPACES_MAX, NamedMember,
    SnapshotHead, SnapshotReader, continue_above,
};
use bytes::Bytes;
use futures::future::join_all;
use http::{Method, StatusCode};
use pd_client::old_group::{Holder, OldGroup, Recipient, Timestamps};
use proto::pdpb::Member;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::draft::{Draft, failed};
use super::snapshot;
use crate::client::{self, Http};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::{FAILED, Failure, FailureKind};
use crate::request::ApiRequest;
use crate::session::Session;
use crate::{units, why};

const ROUTE: &str = "/pd/api/v2/hand-back";
pub const FILE: &str = "hand-back.snapshot";
/// The name in the fence of a tikv/pd that was still empty after this group had stopped.
const LATE_OWNER: &str = "hand-back";
const PAUSE: Duration = Duration::from_millis(50);
const RESTART_PAUSE: Duration = Duration::from_millis(250);
const REPORT_PAUSE: Duration = Duration::from_secs(10);
/// Longest wait for the last leader to confirm that it has stopped. It has timestamps for only 3 s, and gets
/// no more.
const LEADER_MAX: Duration = Duration::from_secs(10);
/// Longest wait for a step that needs no person.
const STEP_MAX: Duration = Duration::from_secs(60);
const AGAIN: &str = "the cluster has no PD until the switch back is complete, so run the same command again";
const RESTARTS: &str = "Restart every TiDB, TiProxy and TiCDC now, and then one TiKV at a time: etcd's revisions have fallen, so their \
                        watches would miss changes.\n";
const RESTART_IN_PLACE: &str = "Now restart all members together as tikv/pd, on the same data directories.\n  \
    tiup: cluster stop -R pd, cluster patch --offline --overwrite -R pd, cluster start -R pd\n  \
    tidb-operator: set the old image and delete the pods; 1.x must first be forced (docs/kubernetes.md, Switch back)\n";
/// No member can remove that directory itself, because it runs from there until it is restarted.
pub const LEFTOVER: &str = "Once all members run tikv/pd, delete `switch-*` in their data directories, where pd-rs kept its files.\n";
pub const SEE_ITS_LOG: &str =
    "see its log, and if that says `corrupt cluster`, run `pd-ctl adopt --abandon URL`";
const NO_OLD_GROUP: &str = "most members must have replaced a tikv/pd in place and still have its data; otherwise pass the URL of a \
                            running tikv/pd";

pub fn command() -> Command {
    Command::new(
        "hand-back",
        "<url>|--in-place",
        "switch back to the old tikv/pd or to a new one, which stops this group for good",
        Work::Flow(|session, args| Box::pin(run(session, args))),
    )
    .flag(Flag::switch("in-place", None, "switch back to the tikv/pd whose members this group has replaced"))
    .flag(Flag::switch("check", None, "only show whether it is possible"))
    .flag(Flag::text("file", Some(FILE), "where the records are kept until tikv/pd has them"))
}

async fn run(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let urls = match args.is_set("in-place") {
        true => args.exactly::<0>().map(|_| None)?,
        false => Some(client::endpoints(args.exactly::<1>()?[0])?),
    };
    if args.is_set("check") {
        return check(&session.http, &state(&session).await?, urls.as_deref()).await;
    }
    execute(&session, urls, Path::new(args.flag("file").unwrap_or(FILE))).await
}

async fn state(session: &Session) -> Result<HandBack, Failure> {
    why::read_response(session, &ApiRequest::get(ROUTE)).await.map(|(_, state)| state)
}

/// Hands the cluster back to the tikv/pd at `urls`, or else in place.
pub async fn execute(
    session: &Session,
    urls: Option<Vec<String>>,
    file: &Path,
) -> Result<CommandOutput, Failure> {
    let http = &session.http;
    let targets = urls.as_deref().unwrap_or(http.endpoints());
    match state(session).await {
        Ok(HandBack { handed_back: Some(HandedBack { abandoned: true, .. }), .. }) => {
            return Err(Failure::local(
                "this group has stopped because its fence was removed, so its records are outdated\n",
            )
            .advise("tikv/pd has the cluster; start it in the place of these members"));
        }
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
            retire(session, &state, urls.as_deref(), file).await?;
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

/// Two tikv/pds with the same records would give out the same IDs, so a group that has stopped keeps its
/// target.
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
        let stopped = stopped.ok_or_else(|| {
            io::Error::other("its group was still serving, so it is not from a switch back")
        })?;
        let stopped = serde_json::from_slice(stopped)?;
        Ok(LastRecords { head, records, stopped })
    }
}

/// Whether the member at these URLs knows a leader.
pub async fn has_leader(http: &Http, urls: &[String]) -> bool {
    let groups = join_all(urls.iter().map(|url| OldGroup::connect_with_tls(url, http.tls().clone()))).await;
    groups.iter().flatten().any(|group| group.leader_url().is_some())
}

async fn check(http: &Http, state: &HandBack, urls: Option<&[String]>) -> Result<CommandOutput, Failure> {
    let mut obstacles = state.obstacles.clone();
    if state.handed_back.is_some() {
        obstacles.push(
            "this group has already stopped; `pd-ctl status` shows how to complete the switch back"
                .to_owned(),
        );
    }

    let mut restarts = "";
    match urls {
        None if state.has_old_group => {
            obstacles.extend(obstacles_in_place(http, state).await);
            restarts =
                "All members must be restarted as tikv/pd on the way, and timestamps pause meanwhile.\n";
        }
        None => obstacles.push(NO_OLD_GROUP.to_owned()),
        Some(urls) => match recipient(http, urls, cluster_id(state)?).await {
            Ok((old, recipient)) => match recipient_obstacle(state, &old, recipient) {
                Some(obstacle) => obstacles.push(obstacle.to_owned()),
                None if recipient == Recipient::Fenced => {}
                None => restarts = "The members of the new tikv/pd must be restarted once on the way.\n",
            },
            Err(error) => obstacles.push(error),
        },
    }

    Ok(check_output(state, &obstacles, restarts))
}

/// One obstacle for each other member that cannot make its directory usable for tikv/pd.
async fn obstacles_in_place(http: &Http, state: &HandBack) -> Vec<String> {
    let mut obstacles = Vec::new();
    for member in &state.others {
        if state_at(http, &member.client_urls).await.is_some_and(|found| found.state.has_old_group) {
            continue;
        }

        let name = &member.name;
        let remedy = match has_leader(http, &state.member.client_urls).await {
            true => format!(
                "run `pd-ctl member delete name {name}`, after which you may need a new, empty tikv/pd"
            ),
            false => format!("see `pd-ctl status` at {}, because the group has no leader", state.member.name),
        };
        obstacles.push(format!(
            "member {name} does not respond, or has lost its old data; start the new pd-server on it. Only if it is lost, {remedy}"
        ));
    }
    obstacles
}

/// Why this tikv/pd cannot receive the cluster.
fn recipient_obstacle(state: &HandBack, old: &OldGroup, recipient: Recipient) -> Option<&'static str> {
    let is_this_group = old.members().iter().any(|member| member.member_id.to_string() == state.member.id);
    match recipient {
        Recipient::Taken => Some("that tikv/pd has another cluster with stores"),
        Recipient::Serving { .. } => Some("that tikv/pd already elects a leader for this cluster"),
        _ if is_this_group => {
            Some("that URL belongs to this group; pass that of a tikv/pd, or use --in-place")
        }
        Recipient::Empty | Recipient::NeedsRestart if state.keeps_etcd => {
            Some("the old etcd still has the keys of other programs, so use `pd-ctl adopt --abandon`")
        }
        Recipient::Empty | Recipient::NeedsRestart | Recipient::Fenced => None,
    }
}

fn check_output(state: &HandBack, obstacles: &[String], restarts: &str) -> CommandOutput {
    let lines = |title: &str, all: &[String]| {
        all.iter().map(|line| format!("{title}{}.\n", units::plain(line))).collect::<String>()
    };
    let text = match obstacles.is_empty() {
        true => format!(
            "Cluster {} can be handed back.\n{restarts}{}",
            state.cluster_id,
            lines("Warning: ", &state.warnings)
        ),
        false => format!("Cluster {} cannot be handed back:\n{}", state.cluster_id, lines("  ", obstacles)),
    };

    let json = json!({"cluster_id": state.cluster_id, "obstacles": obstacles, "warnings": state.warnings});
    CommandOutput {
        code: if obstacles.is_empty() { 0 } else { FAILED },
        ..CommandOutput::with_json(text, json.to_string())
    }
}

/// Makes sure that the tikv/pd is fenced and that the file can be written, and then stops this group.
async fn retire(
    session: &Session,
    state: &HandBack,
    urls: Option<&[String]>,
    file: &Path,
) -> Result<(), Failure> {
    if file.exists() {
        let text = format!("{} is left from an earlier switch back\n", file.display());
        return Err(Failure::typed(text).advise("nothing was changed; delete or move it, and run this again"));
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
    let Err(failure) = ApiRequest::post(ROUTE, request).send(session).await else { return Ok(()) };
    // The response may be lost, or the request of an interrupted run may have arrived first.
    match self::state(session).await.map(|state| state.handed_back) {
        Ok(Some(stopped)) if !stopped.abandoned => check_target(&stopped, urls),
        _ => Err(failure.advise(
            "this group may have stopped nevertheless, which `pd-ctl status` shows; if so, run the same command again",
        )),
    }
}

/// Gives a new tikv/pd the ID of the cluster and a fence, and waits for its restart. This group still serves
/// meanwhile.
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
                    "The new tikv/pd has the ID of the cluster. Now restart its members, and the switch back continues."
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
    let (endpoint, others, record) =
        stopped.map_err(|_| Failure::local("no member confirms that the group has stopped\n"))?;
    // In place, a member confirms only once tikv/pd can start on its directory.
    let awaited = others.iter().filter(|member| record.to.is_empty() || member.id == record.leader.id);
    let _ =
        timeout(LEADER_MAX, join_all(awaited.map(|member| first_to_stop(http, &member.client_urls)))).await;
    snapshot::save_from(http, &endpoint, file).await
}

/// The first of these members that has stopped, with the other members and its record.
async fn first_to_stop(http: &Http, endpoints: &[String]) -> (String, Vec<NamedMember>, HandedBack) {
    loop {
        for endpoint in endpoints.chunks(1) {
            if let Some(MemberState { endpoint, state }) = state_at(http, endpoint).await
                && let Some(record) = state.handed_back
            {
                return (endpoint, state.others, record);
            }
        }
        sleep(PAUSE).await;
    }
}

/// The state of the hand-back, as the member at `endpoint` reports it.
pub struct MemberState {
    pub endpoint: String,
    pub state: HandBack,
}

/// Asks the first of these endpoints that responds.
pub async fn state_at(http: &Http, endpoints: &[String]) -> Option<MemberState> {
    for endpoint in endpoints {
        let reply = http.ask(endpoint, &Method::GET, ROUTE, None, true).await.ok();
        if let Some(state) = reply.and_then(|reply| serde_json::from_str(&reply.body).ok()) {
            return Some(MemberState { endpoint: endpoint.clone(), state });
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
async fn deliver(
    http: &Http,
    urls: &[String],
    last: LastRecords,
    file: &Path,
) -> Result<CommandOutput, Failure> {
    let LastRecords { head, records, stopped } = last;
    let Delivery { old, changed, keeps_etcd } =
        write_records(http, urls, head, records, stopped.keeps_etcd, file).await?;

    let way_out = format!(
        "{SEE_ITS_LOG}. If it still cannot lead, stop all its members, run `pd-ctl snapshot restore {} --data-dir DIR`, and start \
         the new pd-server on DIR",
        file.display()
    );
    wait_for_timestamps(&old, &way_out).await?;

    let mut text = format!("tikv/pd serves cluster {}", head.cluster_id);
    text += &changed
        .map_or(".\n".to_owned(), |changed| format!(", and {changed} of its records were updated.\n"));
    let members_wrote_records = stopped.etcd_log.is_some() && changed.is_none();
    if keeps_etcd {
        text += "Restart the replaced members as tikv/pd now.\n";
    } else if !members_wrote_records {
        text += RESTARTS;
    }
    if !keeps_etcd && urls != http.endpoints() {
        text += "This group sends stores and clients to tikv/pd. Once all have its addresses in their configuration, stop it.\n";
    }
    text += &restore_priorities(&old, &stopped.priorities).await;

    let stopped_in_place = stopped.urls.is_empty();
    if keeps_etcd || stopped_in_place {
        text += LEFTOVER;
    }
    if let Err(error) = fs::remove_file(file) {
        text += &format!("Delete {}, which is no longer needed: {error}\n", file.display());
    }
    Ok(CommandOutput::words(text))
}

/// A tikv/pd that has the last records.
struct Delivery {
    old: OldGroup,
    /// The number of records that this run has changed, or `None` if the tikv/pd already had them.
    changed: Option<usize>,
    /// Whether its etcd has kept the keys of other programs.
    keeps_etcd: bool,
}

/// Waits until the tikv/pd can receive the records, and writes them unless it already has them.
async fn write_records(
    http: &Http,
    urls: &[String],
    head: SnapshotHead,
    mut records: BTreeMap<Bytes, Bytes>,
    mut keeps_etcd: bool,
    file: &Path,
) -> Result<Delivery, Failure> {
    let mut reported = Instant::now();
    loop {
        let reason = match recipient(http, urls, head.cluster_id).await {
            Ok((old, Recipient::Fenced)) => {
                let holder = old.holder().await.map_err(local)?;
                if matches!(holder, Holder::NewGroup(owner) if owner.name == LATE_OWNER) {
                    eprintln!(
                        "Warning: that tikv/pd was empty. If it had the cluster before, what has changed since is lost."
                    );
                    skip_ids(head.cluster_id, &mut records);
                    keeps_etcd = false;
                }

                let changed = old.receive(records, head.revision, keeps_etcd).await.map_err(local)?;
                return Ok(Delivery { old, changed: Some(changed), keeps_etcd });
            }
            Ok((old, Recipient::Serving { returned })) if returned == Some(head.revision) => {
                return Ok(Delivery { old, changed: None, keeps_etcd });
            }
            Ok((_, Recipient::Serving { returned: Some(_) })) => {
                let text = format!(
                    "tikv/pd has got the cluster back in another way, so {} is outdated\n",
                    file.display()
                );
                return Err(Failure::local(text)
                    .advise("Restart the replaced members as tikv/pd, and delete that file"));
            }
            Ok((_, Recipient::Serving { .. })) if keeps_etcd => {
                return Err(Failure::local(
                    "the fence was removed, and tikv/pd has gone on without these records\n",
                )
                .advise("Restart the replaced members as tikv/pd"));
            }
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
                    name: LATE_OWNER.to_owned(),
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
            // The group has stopped before it had imported the keys, and may already have frozen them.
            Err(error) if keeps_etcd => format!(
                "most of its members must run tikv/pd ({error}). If they exit with `corrupt cluster`, start pd-server with an \
                 empty --data-dir and `--take-over OLD_DIR` instead"
            ),
            Err(error) => format!("most of its members must run tikv/pd ({error})"),
        };

        report_wait(&mut reported, &reason);
        sleep(RESTART_PAUSE).await;
    }
}

/// Returns a line for each priority that the operator must set.
async fn restore_priorities(old: &OldGroup, priorities: &BTreeMap<String, i32>) -> String {
    let has_failed = old.restore_priorities(priorities).await.is_err();
    let is_missing = |name: &str| has_failed || old.members().iter().all(|member| member.name != name);
    let line = |(name, priority): (&String, &i32)| {
        let name = units::plain(name);
        format!(
            "The leader priority {priority} of {name} was not carried over; use `pd-ctl member leader_priority`.\n"
        )
    };
    priorities.iter().filter(|(name, _)| is_missing(name)).map(line).collect()
}

pub async fn wait_for_timestamps(old: &OldGroup, advice: &str) -> Result<(), Failure> {
    let serves = async {
        while !matches!(old.timestamps().await, Timestamps::Given(_)) {
            sleep(PAUSE).await;
        }
    };
    let failed = |_| Failure::local("tikv/pd has the cluster, but gives out no timestamps\n").advise(advice);
    timeout(STEP_MAX, serves).await.map_err(failed)
}

/// Raises the last IDs in these records above all that another PD may have allocated from them. Returns their
/// timestamp bound.
pub fn skip_ids(cluster_id: u64, records: &mut BTreeMap<Bytes, Bytes>) -> u64 {
    let keys = ClusterKeys::new(cluster_id);
    let number = |key: String| {
        records
            .get(key.as_bytes())
            .and_then(|value| value.as_ref().try_into().ok())
            .map_or(0, u64::from_be_bytes)
    };
    let now_ns = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos() as u64);
    let bound_ns = number(keys.timestamp());
    let skipped = [
        (keys.alloc_id(), above_other_group(number(keys.alloc_id()), bound_ns, now_ns)),
        (keys.keyspace_alloc_id(), number(keys.keyspace_alloc_id()).saturating_add(KEYSPACES_MAX as u64)),
    ];
    records.extend(skipped.map(|(key, id)| (key.into(), id.to_be_bytes().to_vec().into())));
    bound_ns
}

/// A group that took these records over has skipped IDs itself, at about the time of their timestamp bound.
/// Repeating that step first keeps the result above its IDs, even if this machine's clock is far behind.
fn above_other_group(last_id: u64, bound_ns: u64, now_ns: u64) -> u64 {
    let its_first = continue_above(last_id, IDS_SKIPPED, bound_ns, bound_ns);
    continue_above(its_first, IDS_SKIPPED, bound_ns, now_ns)
}

/// The result if there is neither this group nor the file, but a tikv/pd.
async fn without_records(
    http: &Http,
    urls: &[String],
    file: &Path,
) -> Option<Result<CommandOutput, Failure>> {
    let old = OldGroup::connect_with_tls(urls.first()?, http.tls().clone()).await.ok()?;
    let cluster_id = old.cluster_id();
    match old.as_recipient(cluster_id).await.ok()? {
        Recipient::Serving { returned: Some(_) } => {
            Some(Ok(CommandOutput::words(format!("tikv/pd serves cluster {cluster_id}, which was handed back earlier.\n"))))
        }
        Recipient::Fenced => Some(Err(Failure::local(format!(
            "tikv/pd waits for the records, but this group does not respond, and {} does not exist\n",
            file.display()
        ))
        .advise("pass the file of the first run with --file, or start one member with pd-rs again and name it in -u"))),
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

pub fn local(error: pd_client::Error) -> Failure {
    Failure::local(format!("{error}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_continue_above_those_of_an_abandoned_group() {
        const MINUTE_NS: u64 = 60_000_000_000;
        let switched_ns = 30_000_000 * MINUTE_NS;
        let by_clock = continue_above(0, IDS_SKIPPED, switched_ns, switched_ns);
        // An earlier switch or a tool may have left the last ID ahead of the clock.
        for last_id in [3_000, by_clock + 1] {
            let its_first = continue_above(last_id, IDS_SKIPPED, switched_ns, switched_ns);
            for now_ns in [switched_ns - 60 * MINUTE_NS, switched_ns, switched_ns + MINUTE_NS] {
                let next = above_other_group(last_id, switched_ns, now_ns);
                assert!(next > its_first + 1_000_000, "{last_id} at {now_ns}: {next}");
            }
        }
    }
}
