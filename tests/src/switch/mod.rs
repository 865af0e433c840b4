//! Tests of the switch from tikv/pd and of the way back. CI runs them with the tikv/pd of [`crate::tikv_pd`],
//! and `make test-real` with the real program.

mod clients;
pub mod faults;
mod sites;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pd_client::old_group::{OldGroup, Timestamps};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{Member, RequestHeader, UpdateServiceGcSafePointRequest};
use serde_json::json;

pub use self::clients::Clients;
pub use self::sites::Sites;
use crate::timestamp_clients::TimestampClients;
use crate::web_page;
use crate::writes::{WritePlan, Writers};
use testkit::cluster::{Cluster, Process, Setup, Start, TIMEOUT, binaries, eventually, http};

const LOAD: WritePlan = WritePlan { writers: 2, keys_each: 200, value_size: 256 };
/// What the first replaced member logs on its way, and what a later one logs.
const TAKEOVER: [&str; 5] = [
    "member starts",
    "Regions of the old group read",
    "the old group is fenced",
    "its records are read",
    "cluster ID chosen",
];
const JOIN: [&str; 2] = ["member starts", "accepted this member"];

/// Switches a cluster under load in place and hands it back, twice. The second time, the programs are killed
/// at each step.
pub async fn there_and_back_in_place(program: Option<PathBuf>) -> Result<()> {
    let mut sites = Sites::start(3, 3, program).await?;
    let urls = sites.cluster.endpoints();
    sites.stop_old(2).await?;
    sites.start_ours(2)?;
    let refused = sites.process(2).wait_end(TIMEOUT)?;
    let log = sites.process(2).log_tail();
    ensure!(refused.code() == Some(78) && log.contains("pd-ctl adopt --allow"), "{refused}: {log}");
    sites.start_old(2)?;

    let (writers, mut numbers) =
        (Writers::start(&urls, LOAD).await?, TimestampClients::start_for_tikv_pd(&urls).await?.paced());
    writers.slow_down(Duration::from_millis(20));
    // With equal priorities, leadership stays where the steps below expect it.
    for key in priority_keys(&urls[0]).await? {
        write_after_fence(&urls[0], &key, Some("3")).await?;
    }
    abort(&mut sites).await?;
    for round in 0..2 {
        allow(&urls[0]).await?;
        numbers.further(50).await?;
        numbers.take_longest_wait();
        switch(&mut sites, round).await?;
        numbers.further(50).await?;
        eprintln!("round {round}: the longest wait during the switch was {:?}", numbers.take_longest_wait());
        let store = sites.cluster.prepare_store()?;
        sites.cluster.store(store).start()?;
        sites.cluster.wait_for_stores_up(store + 1).await?;
        check_priorities(&urls[0]).await?;
        change(&urls[0], round).await?;
        writers.go_on(20).await?;

        go_back(&mut sites, round == 1).await?;
        numbers.further(50).await?;
        eprintln!("round {round}: the longest wait on the way back was {:?}", numbers.take_longest_wait());
        sites.cluster.wait_for_stores_up(store + 1).await?;
        if sites.is_real() {
            // A scheduler that tikv/pd has accepted only in part is gone under its next leader.
            check_changes(&urls[0], round, true).await?;
            let (leader, resign) =
                (sites.cluster.wait_for_pd_leader().await?, format!("{}/pd/api/v1/leader/resign", urls[0]));
            http::expect("POST", &resign, "", 200, "").await?;
            eventually("another leader", TIMEOUT, async || {
                ensure!(sites.cluster.wait_for_pd_leader().await? != leader);
                Ok(())
            })
            .await?;
        }
        check_priorities(&urls[0]).await?;
        for earlier in 0..=round {
            check_changes(&urls[0], earlier, sites.is_real()).await?;
        }
        writers.go_on(20).await?;
    }
    numbers.judge().await?;
    writers.stop().await?.check_through_client(&urls).await?;
    // The permit has ended with the hand-back.
    eventually("its end at each member", TIMEOUT, async || read(&urls[2], "/").await).await?;
    sites.stop_old(2).await?;
    sites.start_ours(2)?;
    let (refused, log) = (sites.process(2).wait_end(TIMEOUT)?, sites.process(2).log_tail());
    ensure!(!refused.success() && log.contains("it has no permit"), "{refused}: {log}");
    sites.cluster.passed()
}

/// Both programs store a priority under the ID of its member.
async fn priority_keys(url: &str) -> Result<Vec<String>> {
    let group = OldGroup::connect(url).await?;
    let key = |it: &Member| format!("/pd/{}/member/{}/leader_priority", group.cluster_id(), it.member_id);
    Ok(group.members().iter().map(key).collect())
}

async fn check_priorities(url: &str) -> Result<()> {
    eventually("the priorities", TIMEOUT, async || {
        for key in priority_keys(url).await? {
            ensure!(read(url, &key).await?.as_deref() == Some("3"), "{key} is lost");
        }
        Ok(())
    })
    .await
}

async fn allow(url: &str) -> Result<()> {
    eventually("the permit", TIMEOUT, async || {
        ctl(url, &["adopt", "--allow", url], 0, "The switch is allowed")
    })
    .await
}

/// Goes back after the first replaced member.
async fn abort(sites: &mut Sites) -> Result<()> {
    let (old, ours) = (sites.url(0), sites.url(2));
    allow(&old).await?;
    sites.replace(2, &[]).await?;
    write_after_fence(&old, "/meanwhile", Some("1")).await?;
    let mut command = hand_back(sites.cluster.directory(), &ours, &old)?;
    command.start()?;
    finished(&mut command)?;
    ensure!(read(&old, "/meanwhile").await?.is_some(), "a write to the old etcd is lost");
    // Clients that know only our member must get to the old ones, and not back to ours.
    let named = OldGroup::connect(&ours).await?;
    let urls: Vec<&String> = named.members().iter().flat_map(|member| &member.client_urls).collect();
    ensure!(named.leader_url().is_some() && urls.len() == 2 && !urls.contains(&&ours), "{named:?}");
    let mut numbers = TimestampClients::start_for_tikv_pd(&[ours]).await?;
    numbers.further(10).await?;
    numbers.judge().await?;
    sites.stop(2)?;
    sites.start_old(2)
}

async fn switch(sites: &mut Sites, round: usize) -> Result<()> {
    // Like both tools, this leaves the leader for last.
    let leader = sites.cluster.wait_for_pd_leader().await?;
    let [first, second, last] = [2, 1, 0].map(|step| (leader + step) % 3);
    let (late, gone) = (format!("/late/{round}"), format!("/gone/{round}"));
    write(&sites.url(last), &gone, Some("1")).await?;
    sites.replace(first, if round == 1 { &TAKEOVER } else { &[] }).await?;
    // In the second round, the choice from before the hand-back no longer counts.
    web_page::is_closed(&sites.url(first)).await?;
    let database = sites.cluster.members()[first].data().join("member/snap/db");
    let old_data = std::fs::read(&database)?;
    for index in [second, last] {
        ensure!(
            timestamps(&sites.url(index)).await? == Timestamps::Refused,
            "two groups give out timestamps"
        );
    }
    if sites.is_real() {
        // The tools may ask any member who leads and who is healthy.
        let name = sites.cluster.members()[first].name().to_owned();
        for (index, route) in [(last, "leader"), (second, "leader"), (last, "health")] {
            let url = format!("{}/pd/api/v1/{route}", sites.url(index));
            eventually(route, TIMEOUT, async || http::expect("GET", &url, "", 200, &name).await).await?;
        }
    }

    // There is only one etcd at a time, and no write to it is lost.
    write_after_fence(&sites.url(first), &gone, Some("2")).await?;
    ensure!(read(&sites.url(last), &gone).await?.as_deref() == Some("2"), "the call was not passed on");
    // The status is worse while new Regions still lack replicas.
    eventually("the status", TIMEOUT, async || ctl(&sites.url(first), &["status"], 1, "SWITCH_UNFINISHED"))
        .await?;
    ctl(&sites.url(first), &["hand-back", "--in-place"], 1, "pass the URL of a running tikv/pd")?;
    write_after_fence(&sites.url(last), &late, Some("1")).await?;
    write_after_fence(&sites.url(last), &gone, None).await?;
    sites.replace(second, if round == 1 { &JOIN } else { &[] }).await?;
    sites.replace(last, &[]).await?;
    web_page::is_closed(&sites.url(last)).await?;
    web_page::publish(&sites.url(first), "on").await?;
    web_page::is_open(&sites.url(last)).await?;
    let found = (read(&sites.url(first), &late).await?, read(&sites.url(first), &gone).await?);
    ensure!(found == (Some("1".to_owned()), None), "{found:?}");

    // tidb-operator moves leadership to a member that it has replaced.
    let transfer =
        format!("{}/pd/api/v1/leader/transfer/{}", sites.url(first), sites.cluster.members()[last].name());
    eventually("a transfer", TIMEOUT, async || http::expect("POST", &transfer, "", 200, "").await).await?;
    sites.stop(first)?;
    sites.start_ours(first)?;
    sites.wait_for_ping(first).await?;
    ensure!(std::fs::read(&database)? == old_data, "the old data has changed");
    Ok(())
}

async fn go_back(sites: &mut Sites, kills: bool) -> Result<()> {
    let (urls, directory) = (sites.cluster.endpoints().join(","), sites.cluster.directory().to_owned());
    eventually("the check", TIMEOUT, async || {
        ctl(&urls, &["hand-back", "--in-place", "--check"], 0, "can be handed back")
    })
    .await?;
    let (old_data, moved) = (sites.cluster.members()[2].data().join("member/snap"), directory.join("moved"));
    std::fs::rename(&old_data, &moved)?;
    ctl(&urls, &["hand-back", "--in-place"], 1, "pd-3 does not respond, or has lost its old data")?;
    std::fs::rename(&moved, &old_data)?;
    let mut command = hand_back(&directory, &urls, "--in-place")?;
    let has_asked = |command: &mut Process| Ok(command.log_text()?.contains("Now restart all members"));
    run_until(&mut command, kills, has_asked).await?;
    for index in 0..3 {
        eventually("the end of timestamps", TIMEOUT, async || {
            ctl(&sites.url(index), &["status"], 2, "HANDED_BACK")
        })
        .await?;
    }
    // While our group responds, a file that cannot be replaced must not stand in for its records.
    let older = directory.join("older").display().to_string();
    std::fs::write(&older, "")?;
    std::fs::create_dir_all(format!("{older}.part"))?;
    ctl(&urls, &["hand-back", "--in-place", "--file", &older], 1, "older.part")?;
    if kills {
        command.kill()?;
    }
    (0..3).try_for_each(|index| sites.stop(index))?;
    (0..3).try_for_each(|index| sites.start_old(index))?;
    if kills {
        run_until(&mut command, true, |command| Ok(!command.is_running())).await?;
    }
    finished(&mut command)?;
    ensure!(!directory.join("hand-back.snapshot").exists(), "the file is left");
    ctl(&urls, &["hand-back", "--in-place"], 0, "handed back earlier")
}

/// Adopts a cluster, changes it, and hands it back to the old group, which has run all the time.
pub async fn back_to_the_fenced_group(program: Option<PathBuf>) -> Result<()> {
    let old = Sites::start(1, 3, program).await?;
    let mut ours = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let (old_url, url) = (old.url(0), ours.endpoints().remove(0));
    ours.member(0).process_mut().start_mut().arguments.extend(["--adopt".to_owned(), old_url.clone()]);
    write(&old_url, "/gone/0", Some("1")).await?;
    ours.start_members()?;
    ours.wait_for_pd_leader().await?;
    write(&url, "/gone/0", None).await?;
    write(&url, "/late/0", Some("1")).await?;
    change(&url, 0).await?;
    ctl(&url, &["hand-back", "--in-place"], 1, "must have replaced a tikv/pd in place")?;
    ctl(&url, &["hand-back", &url], 1, "belongs to this group")?;
    ctl(&url, &["hand-back", &old_url, "--check"], 0, "can be handed back")?;
    let id = OldGroup::connect(&url).await?.cluster_id().to_string();
    for (body, field) in [
        (json!({"cluster_id": "1", "to": [], "urls": []}), "cluster_id"),
        (json!({"cluster_id": id, "to": [], "urls": ["a b"]}), "urls"),
        (json!({"cluster_id": id}), "body"),
    ] {
        let named = format!("\"field\":\"{field}\"");
        http::expect("POST", &format!("{url}/pd/api/v2/hand-back"), &body.to_string(), 400, &named).await?;
    }
    // An ordinary backup does not show that our group has stopped.
    let backup = ours.directory().join("backup").display().to_string();
    ctl(&url, &["snapshot", "save", &backup], 0, "")?;
    ctl(&old_url, &["hand-back", &old_url, "--file", &backup], 1, "is not from a switch back")?;
    // These clients know only our address.
    let mut numbers = TimestampClients::start_for_tikv_pd(&ours.endpoints()).await?;
    numbers.further(50).await?;

    let mut command = hand_back(ours.directory(), &url, &old_url)?;
    command.start()?;
    finished(&mut command)?;
    numbers.further(50).await?;
    eprintln!("the longest wait on the way back was {:?}", numbers.take_longest_wait());
    check_changes(&old_url, 0, old.is_real()).await?;

    ctl(
        &url,
        &["hand-back", "--in-place"],
        1,
        &format!("already stopped, for `pd-ctl hand-back {old_url}`"),
    )?;
    ctl(&url, &["hand-back", "http://127.0.0.1:1"], 1, "already stopped")?;

    // A repetition does not undo what has happened since, and a restart does not revive our group.
    write(&old_url, "/late/0", Some("2")).await?;
    ours.member(0).kill()?;
    ours.member(0).start()?;
    eventually("the restart", TIMEOUT, async || ctl(&url, &["status"], 2, "HANDED_BACK")).await?;
    ensure!(
        matches!(timestamps(&old_url).await?, Timestamps::Given(_)),
        "the restart has fenced tikv/pd again"
    );
    ensure!(timestamps(&url).await? == Timestamps::Refused && write(&url, "/late/0", None).await.is_err());
    command.start()?;
    finished(&mut command)?;
    ensure!(read(&old_url, "/late/0").await?.as_deref() == Some("2"));
    numbers.judge().await?;
    old.cluster.passed().and(ours.passed())
}

/// Hands a cluster that began with our server to an empty tikv/pd. The stores know only our address.
pub async fn to_a_new_group(program: PathBuf) -> Result<()> {
    let (mut new, ours) =
        (Sites::start(1, 0, Some(program)).await?, Cluster::start(Setup::of_a_test(1, 3)).await?);
    let url = ours.endpoints().remove(0);
    write(&url, "/late/0", Some("1")).await?;
    change(&url, 0).await?;
    let (writers, mut numbers) = (
        Writers::start(&ours.endpoints(), LOAD).await?,
        TimestampClients::start_for_tikv_pd(&ours.endpoints()).await?,
    );
    let mut command = hand_back(ours.directory(), &url, &new.url(0))?;
    run_until(&mut command, false, |command| Ok(command.log_text()?.contains("Now restart its members")))
        .await?;
    numbers.further(50).await?;
    new.stop_old(0).await?;
    new.start_old(0)?;
    finished(&mut command)?;
    numbers.further(50).await?;
    eprintln!("the longest wait was {:?}", numbers.take_longest_wait());
    new.cluster.wait_for_stores_up(3).await?;
    check_changes(&new.url(0), 0, true).await?;
    writers.go_on(100).await?;
    numbers.judge().await?;
    writers.stop().await?.check_through_client(&new.cluster.endpoints()).await?;
    new.cluster.passed().and(ours.passed())
}

/// The server of an earlier release replaces the first members. Then each is upgraded, the switch is
/// finished, and the cluster goes back.
pub async fn after_an_upgrade(program: PathBuf, released: &Path, replaced: usize) -> Result<()> {
    let mut sites = Sites::start(3, 0, Some(program)).await?;
    sites.bootstrap().await?;
    // tikv/pd stores its configuration once a store runs, and only that shows where this cluster came from.
    let (config, change) = (format!("{}/pd/api/v1/config", sites.url(2)), r#"{"leader-schedule-limit": 5}"#);
    http::expect("POST", &config, change, 200, "").await?;
    allow(&sites.url(2)).await?;

    for index in 0..replaced {
        sites.stop_old(index).await?;
        sites.process(index).start_mut().program = released.to_owned();
        sites.process(index).start()?;
        // An earlier release may not be ready before a store reports, and this one never does.
        sites.wait_for_route(index, "pd/ping").await?;
    }
    // Until most members are replaced, an earlier release may reject etcd's API.
    write_after_fence(&sites.url(if replaced == 1 { 2 } else { 0 }), "/before", Some("1")).await?;
    for index in 0..3 {
        sites.replace(index, &[]).await?;
    }
    write_after_fence(&sites.url(2), "/after", Some("1")).await?;
    web_page::is_closed(&sites.url(0)).await?;
    go_back(&mut sites, false).await?;
    for key in ["/before", "/after"] {
        ensure!(read(&sites.url(0), key).await?.is_some(), "{key} is lost after {replaced} members");
    }
    sites.cluster.passed()
}

/// Changes records of many kinds, and more keys than fit into one transaction.
async fn change(url: &str, round: usize) -> Result<()> {
    let name = format!("round{round}");
    let rule = json!({"group_id": name, "id": "a", "start_key": "7a00000000000000f8", "end_key": "7b00000000000000f8", "role": "learner", "count": 1});
    let group = json!({"name": name, "mode": 1, "r_u_settings": {"r_u": {"settings": {"fill_rate": 777}}}});
    for (route, body) in [
        ("pd/api/v1/config/rule", rule),
        ("resource-manager/api/v1/config/group", group),
        ("pd/api/v1/config", json!({"keyspace.wait-region-split": false})),
        ("pd/api/v2/keyspaces", json!({"name": name})),
        ("pd/api/v1/config", json!({"leader-schedule-limit": 11 + round})),
        (
            "pd/api/v1/schedulers",
            json!({"name": "evict-leader-scheduler", "store_id": first_store(url).await?}),
        ),
    ] {
        let (route, body) = (format!("{url}/{route}"), body.to_string());
        eventually(&route, TIMEOUT, async || http::expect("POST", &route, &body, 200, "").await).await?;
    }
    let header =
        Some(RequestHeader { cluster_id: OldGroup::connect(url).await?.cluster_id(), ..Default::default() });
    let barrier =
        UpdateServiceGcSafePointRequest { header, service_id: name.into(), ttl: 3_600, safe_point: 1_000 };
    let leader = OldGroup::connect(url).await?.leader_url().context("no leader")?.to_owned();
    PdClient::connect(leader).await?.update_service_gc_safe_point(barrier).await?;
    for n in 0..150 {
        write(url, &format!("/many/{round}/{n}"), Some("1")).await?;
    }
    Ok(())
}

async fn first_store(url: &str) -> Result<u64> {
    let stores = http::get_json(&format!("{url}/pd/api/v1/stores")).await?;
    let ids = stores["stores"].as_array().into_iter().flatten().filter_map(|it| it["store"]["id"].as_u64());
    ids.min().context("no stores")
}

async fn check_changes(url: &str, round: usize, is_real: bool) -> Result<()> {
    let (old, name) = (OldGroup::connect(url).await?, format!("round{round}"));
    let keys: Vec<String> =
        old.records().await?.iter().map(|it| String::from_utf8_lossy(&it.key).into_owned()).collect();
    let has = |end: &str| keys.iter().any(|key| key.ends_with(end));
    let expected = [
        format!("/rules/{}-61", hex::encode(&name)),
        format!("resource_group/settings/{name}"),
        format!("/keyspaces/id/{name}"),
        format!("/gc/safe_point/service/{name}"),
        format!("/late/{round}"),
        format!("/many/{round}/149"),
    ];
    ensure!(expected.iter().all(|end| has(end)), "{keys:#?}");
    ensure!(
        ![&format!("/gone/{round}"), "/config/record", "/switch/permit"].into_iter().any(has),
        "{keys:#?}"
    );
    let id =
        read(url, &format!("/pd/{}/keyspaces/id/{name}", old.cluster_id())).await?.context("no keyspace")?;
    ensure!(has(&format!("/region_label/keyspaces/{id}")), "{keys:#?}");
    let shown = [
        (format!("pd/api/v1/config/rule/{name}/a"), "learner"),
        (format!("resource-manager/api/v1/config/group/{name}"), "777"),
        (format!("pd/api/v2/keyspaces/{name}"), "ENABLED"),
        (format!("pd/api/v1/config/region-label/rule/keyspaces%2F{id}"), "key-range"),
        ("pd/api/v1/gc/safepoint".to_owned(), &name),
        ("pd/api/v1/config/schedule".to_owned(), "\"leader-schedule-limit\": 1"),
        ("pd/api/v1/schedulers".to_owned(), "evict-leader-scheduler"),
    ];
    for (route, text) in shown.iter().filter(|_| is_real) {
        eventually(route, TIMEOUT, async || {
            http::expect("GET", &format!("{url}/{route}"), "", 200, text).await
        })
        .await?;
    }
    Ok(())
}

fn hand_back(directory: &Path, ours: &str, target: &str) -> Result<Process> {
    command(directory, &["-u", ours, "hand-back", target])
}

/// A `pd-ctl` that keeps its file in `directory`.
fn command(directory: &Path, arguments: &[&str]) -> Result<Process> {
    let arguments = arguments.iter().copied().map(str::to_owned).collect();
    let log = directory.join("hand-back.log");
    std::fs::write(&log, "")?;
    Ok(Process::new(
        "hand-back",
        Start { program: binaries::pd_ctl()?, arguments, log, directory: directory.to_owned() },
    ))
}

/// Starts a command and waits until it has come far enough. With `kills`, it is killed and started again,
/// each time a bit later.
async fn run_until(
    command: &mut Process,
    kills: bool,
    is_far: impl Fn(&mut Process) -> Result<bool>,
) -> Result<()> {
    let mut pause = Duration::from_millis(5);
    command.start()?;
    loop {
        tokio::time::sleep(pause).await;
        if is_far(command)? {
            return Ok(());
        }
        ensure!(pause < TIMEOUT && (command.is_running() || is_far(command)?), "{}", command.log_text()?);
        if kills {
            command.kill()?;
            command.start()?;
        }
        pause = pause.mul_f32(1.15);
    }
}

fn finished(command: &mut Process) -> Result<()> {
    let (status, log) = (command.wait_end(TIMEOUT)?, command.log_text()?);
    ensure!(status.success() && log.contains("tikv/pd serves cluster"), "{status}: {log}");
    Ok(())
}

fn ctl(url: &str, arguments: &[&str], code: i32, text: &str) -> Result<()> {
    let output = binaries::run_pd_ctl(&[&["-u", url], arguments].concat())?;
    let printed = binaries::printed(&output);
    ensure!(
        output.status.code() == Some(code) && printed.contains(text),
        "{arguments:?}: {}: {printed}",
        output.status
    );
    Ok(())
}

/// Asks only the member at this URL.
async fn timestamps(url: &str) -> Result<Timestamps> {
    let member = Member { client_urls: vec![url.to_owned()], ..Member::default() };
    let cluster_id = OldGroup::connect(url).await?.cluster_id();
    let asked = OldGroup::at(&member, cluster_id, &tls::Tls::default()).context("the URL")?;
    eventually("a clear response", TIMEOUT, async || match asked.timestamps().await {
        Timestamps::Unknown(reason) => anyhow::bail!(reason),
        clear => Ok(clear),
    })
    .await
}

async fn write(url: &str, key: &str, value: Option<&str>) -> Result<()> {
    let key = key.to_owned().into();
    let request = Some(match value {
        Some(value) => {
            Request::RequestPut(PutRequest { key, value: value.to_owned().into(), ..Default::default() })
        }
        None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
    });
    let txn = TxnRequest { success: vec![RequestOp { request }], ..Default::default() };
    Ok(KvClient::connect(url.to_owned()).await?.txn(txn).await.map(drop)?)
}

/// The old etcd drops writes while the fenced leader passes its leadership on.
async fn write_after_fence(url: &str, key: &str, value: Option<&str>) -> Result<()> {
    eventually("a write to the old etcd", TIMEOUT, async || write(url, key, value).await).await
}

/// Reads a key from the etcd at this URL.
pub async fn read(url: &str, key: &str) -> Result<Option<String>> {
    let request = RangeRequest { key: key.to_owned().into(), ..Default::default() };
    let found = KvClient::connect(url.to_owned()).await?.range(request).await?.into_inner().kvs;
    Ok(found.first().map(|record| String::from_utf8_lossy(&record.value).into_owned()))
}
