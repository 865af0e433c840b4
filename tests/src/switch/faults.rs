//! An operator who does not follow the manual, one mistake at a time. Each test takes the program of tikv/pd,
//! or uses the one of [`crate::tikv_pd`].

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pd_client::Client;
use pd_client::old_group::{OldGroup, Timestamps};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest};
use proto::memberpb::OldFilesRequest;
use proto::memberpb::old_files_client::OldFilesClient;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::mvccpb::KeyValue;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    AdvanceTxnSafePointRequest, GetMembersRequest, GlobalConfigItem, RequestHeader, StoreGlobalConfigRequest,
};
use serde_json::json;
use testkit::cluster::{Cluster, Process, Setup, TIMEOUT, binaries, eventually, http};

use super::{Sites, allow, ctl, finished, hand_back, read, run_until, timestamps, write_after_fence};
use crate::timestamp_clients::TimestampClients;

/// Three members, of which the first `replaced` run our server.
async fn switched(program: Option<PathBuf>, replaced: usize) -> Result<Sites> {
    let mut sites = Sites::start(3, 0, program).await?;
    sites.bootstrap().await?;
    allow(&sites.url(2)).await?;
    for index in 0..replaced {
        sites.replace(index, &[]).await?;
        if index == 0 {
            serves(&sites.url(0)).await?;
        }
    }
    Ok(sites)
}

/// A member passes tiup's check a moment before it serves.
async fn serves(url: &str) -> Result<()> {
    eventually("a timestamp", TIMEOUT, async || {
        ensure!(matches!(timestamps(url).await?, Timestamps::Given(_)));
        Ok(())
    })
    .await
}

pub async fn a_replaced_member_cannot_revive_the_old_etcd(program: Option<PathBuf>) -> Result<()> {
    let mut sites = switched(program, 1).await?;
    let (data, copy) = (sites.cluster.members()[1].data().to_owned(), sites.cluster.directory().join("copy"));
    sites.stop_old(1).await?;
    copy_directory(&data, &copy)?;
    sites.start_ours(1)?;
    write_after_fence(&sites.url(0), "/owner", Some("new")).await?;
    sites.wait_for_ping(1).await?;
    sites.stop(1)?;
    let said = sites.refusal_of_old(1)?;
    ensure!(said.contains("start-the-new-pd-server-here"), "{said}");

    // A copy from before the switch has no seal, so the running members turn it away.
    let listed = http::get_json(&format!("{}/members", sites.cluster.members()[0].peer_url())).await?;
    ensure!(
        listed.as_array().is_some_and(|members| members.iter().any(|it| it["name"] == "pd-2")),
        "{listed}"
    );
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(copy, &data)?;
    if sites.is_real() {
        let said = sites.refusal_of_old(1)?;
        ensure!(said.contains("cluster ID mismatch"), "{said}");
    }
    // Nothing can do so while they are down.
    sites.stop(0)?;
    sites.start_old(1)?;
    write_after_fence(&sites.url(2), "/owner", Some("old")).await?;
    sites.start_ours(0)?;
    eventually("the alarm", TIMEOUT, async || ctl(&sites.url(0), &["status"], 2, "TWO_ETCDS")).await?;
    sites.cluster.passed()
}

pub async fn members_that_are_killed_together_lose_no_write_and_no_lease(
    program: Option<PathBuf>,
) -> Result<()> {
    let mut sites = switched(program, 0).await?;
    let (ours, old) = (sites.url(0), sites.url(2));
    write_after_fence(&old, "/changefeed/old", Some("running")).await?;
    sites.replace(0, &[]).await?;
    serves(&sites.url(0)).await?;
    write_after_fence(&old, "/changefeed/old", None).await?;
    let owner = put_with_lease(&old, "/owner", "tidb-1").await?;
    sites.kill_old(&[1, 2]).await?;
    // The first member restarts too, and must learn from their files that the fence stands.
    sites.stop(0)?;
    (0..3).try_for_each(|index| sites.start_ours(index))?;
    let is_kept = async |url: &str| {
        let found = eventually("the owner", TIMEOUT, async || get(url, "/owner").await).await?;
        ensure!(
            KeyValue { mod_revision: owner.mod_revision, ..found.clone() } == owner,
            "{found:?} was {owner:?}"
        );
        let lease = LeaseTimeToLiveRequest { id: owner.lease, keys: false };
        let lease = eventually("the lease", TIMEOUT, async || {
            Ok(LeaseClient::connect(url.to_owned()).await?.lease_time_to_live(lease).await?.into_inner())
        });
        ensure!(lease.await?.granted_ttl == 3_600 && read(url, "/changefeed/old").await?.is_none());
        Ok(())
    };
    is_kept(&ours).await?;

    // They also survive the way back, without a moment in which tikv/pd has the old keys.
    write_after_fence(&ours, "/changefeed/new", Some("running")).await?;
    for index in 0..3 {
        sites.wait_for_ping(index).await?;
    }
    let urls = sites.cluster.endpoints().join(",");
    eventually("the check", TIMEOUT, async || ctl(&urls, &["hand-back", "--in-place", "--check"], 0, ""))
        .await?;
    let mut command = super::command(sites.cluster.directory(), &["adopt", "--abandon", &ours])?;
    run_until(&mut command, false, |command| Ok(command.log_text()?.contains("Now restart all members")))
        .await?;
    command.kill()?;
    (0..3).try_for_each(|index| sites.stop(index))?;
    (0..3).try_for_each(|index| sites.start_old(index))?;
    is_kept(&old).await?;
    ensure!(read(&old, "/changefeed/new").await?.is_some(), "tikv/pd has started with the old keys");
    sites.cluster.wait_for_pd_leader().await?;
    sites.cluster.passed()
}

pub async fn keys_stay_closed_until_an_operator_accepts_their_loss(program: Option<PathBuf>) -> Result<()> {
    let mut sites = switched(program, 0).await?;
    let ours = sites.url(0);
    write_after_fence(&sites.url(2), "/before", Some("1")).await?;
    sites.replace(0, &[]).await?;
    serves(&sites.url(0)).await?;
    ctl(&ours, &["adopt", "--accept-loss"], 1, "does not wait")?;
    // A survivor without a quorum still has everything that was written since the first step.
    sites.kill_old(&[1]).await?;
    eventually("the alarm", TIMEOUT, async || ctl(&ours, &["status"], 2, "directories of pd-3\n")).await?;
    ctl(&ours, &["adopt", "--accept-loss"], 1, "still runs on pd-3")?;
    sites.kill_old(&[2]).await?;
    eventually("the last resort", TIMEOUT, async || ctl(&ours, &["status"], 2, "--accept-loss")).await?;
    ensure!(
        tokio::time::timeout(Duration::from_secs(1), read(&ours, "/before")).await.is_err(),
        "a copy is served"
    );
    Client::connect([&ours]).await?.get_timestamp().await?;
    ctl(&ours, &["adopt", "--accept-loss"], 0, "goes on")?;
    ensure!(read(&ours, "/before").await?.is_some());
    for name in ["pd-2", "pd-3"] {
        ctl(&ours, &["member", "delete", "name", name], 0, "")?;
    }
    ensure!(listed(&ours, "health").await? == ["pd-1"]);
    sites.cluster.passed()
}

pub async fn the_first_member_of_an_abandoned_switch_never_leads_again(
    program: Option<PathBuf>,
) -> Result<()> {
    let mut sites = switched(program, 1).await?;
    let (ours, old) = (sites.url(0), sites.url(2));
    sites.stop(0)?;
    let fence = OldGroup::connect(&old).await?.leader_key();
    write_after_fence(&old, &fence, None).await?;
    sites.kill_old(&[1, 2]).await?;
    sites.start_ours(0)?;
    eventually("the wait", TIMEOUT, async || ctl(&ours, &["status"], 2, "SWITCH_BLOCKED")).await?;
    ensure!(timestamps(&ours).await? == Timestamps::Refused, "silence is taken for consent");
    (1..3).try_for_each(|index| sites.start_old(index))?;
    eventually("the end", TIMEOUT, async || ctl(&ours, &["status"], 2, "tikv/pd has the cluster again"))
        .await?;
    ensure!(timestamps(&ours).await? == Timestamps::Refused, "it leads from its outdated copy");
    sites.cluster.passed()
}

pub async fn one_command_abandons_a_switch_at_any_step(program: Option<PathBuf>) -> Result<()> {
    let mut sites = switched(program, 0).await?;
    let (ours, old) = (sites.url(0), sites.url(2));
    ctl(&old, &["adopt", "--abandon", &old], 0, "no switch is allowed")?;
    ensure!(OldGroup::connect(&old).await?.permit().await?.is_none());

    allow(&old).await?;
    sites.replace(0, &[]).await?;
    serves(&sites.url(0)).await?;
    let first = Client::connect([&ours]).await?.alloc_id().await?;
    if sites.is_real() {
        eventually("the new group's list from an old member", TIMEOUT, async || {
            let listed =
                PdClient::connect(old.clone()).await?.get_members(GetMembersRequest::default()).await?;
            (listed.into_inner().members.len() == 1).then_some(()).context("it lists the old group")
        })
        .await?;
        for _ in 0..20 {
            ensure!(OldGroup::connect(&old).await?.members().len() == 3);
        }
    }
    if sites.is_real() {
        write_after_fence(&old, "/too-large-for-us", Some(&"x".repeat(1_400_000))).await?;
    }
    let mut command = super::command(sites.cluster.directory(), &["adopt", "--abandon", &old])?;
    command.start()?;
    finished(&mut command)?;
    write_after_fence(&old, "/too-large-for-us", None).await?;
    // Until its restart, the replaced member still passes etcd's calls on.
    write_after_fence(&ours, "/after", Some("1")).await?;
    ensure!(
        read(&old, "/after").await?.is_some() && Client::connect([&old]).await?.alloc_id().await? > first
    );
    sites.stop(0)?;
    sites.start_old(0)?;

    // The operator tries to undo the replacement, and then gives the new group up.
    allow(&old).await?;
    sites.replace(0, &[]).await?;
    serves(&sites.url(0)).await?;
    let client = Client::connect([&ours]).await?;
    let (id, timestamp) = (client.alloc_id().await?, client.get_timestamp().await?);
    sites.stop(0)?;
    let said = sites.refusal_of_old(0)?;
    ensure!(said.contains("start-the-new-pd-server-here") && said.contains("--abandon"), "{said}");
    eventually("the refusal", TIMEOUT, async || ctl(&old, &["adopt", "--abandon", &old], 1, "--accept-loss"))
        .await?;
    ctl(&old, &["adopt", "--abandon", &old, "--accept-loss"], 0, "remove the empty directory")?;
    etcd_files::unseal(sites.cluster.members()[0].data())?;
    sites.start_old(0)?;
    let client = Client::connect([&old]).await?;
    ensure!(
        client.alloc_id().await? > id + 1_000
            && client.get_timestamp().await?.version() > timestamp.version()
    );

    // The last old member has no quorum, but knows where the others are.
    if sites.is_real() {
        allow(&old).await?;
        sites.replace(0, &[]).await?;
        serves(&sites.url(0)).await?;
        sites.replace(1, &[]).await?;
        read(&ours, "/after").await?;
        run_until(&mut command, false, |command| Ok(command.log_text()?.contains("Now restart all members")))
            .await?;
    }
    sites.cluster.passed()
}

pub async fn every_path_to_the_keys_leads_to_the_old_etcd_until_they_move(
    program: Option<PathBuf>,
) -> Result<()> {
    let mut sites = switched(program, 0).await?;
    let (ours, old) = (sites.url(0), sites.url(2));
    put_with_lease(&old, "/tidb/server/minstartts/tidb-1", "500").await?;
    sites.replace(0, &[]).await?;
    serves(&sites.url(0)).await?;
    let header =
        Some(RequestHeader { cluster_id: OldGroup::connect(&old).await?.cluster_id(), ..Default::default() });
    let mut pd = PdClient::connect(ours.clone()).await?;
    let advance = AdvanceTxnSafePointRequest { header, target: 1_000, ..Default::default() };
    ensure!(pd.advance_txn_safe_point(advance.clone()).await?.into_inner().new_txn_safe_point == 0);

    write_after_fence(&ours, "/by/etcd", Some("1")).await?;
    let mut meta = MetaStorageClient::connect(ours.clone()).await?;
    meta.put(proto::meta_storagepb::PutRequest {
        key: "/by/meta".into(),
        value: "1".into(),
        ..Default::default()
    })
    .await?;
    let gateway = json!({"key": "L2J5L2dhdGV3YXk=", "value": "MQ=="}).to_string();
    http::expect("POST", &format!("{ours}/v3/kv/put"), &gateway, 200, "").await?;
    let changes = vec![GlobalConfigItem { name: "by".into(), value: "1".into(), ..Default::default() }];
    pd.store_global_config(StoreGlobalConfigRequest { changes, ..Default::default() }).await?;
    let keys = ["/by/etcd", "/by/meta", "/by/gateway", "/global/config/by"];
    for key in keys {
        ensure!(read(&old, key).await?.as_deref() == Some("1"), "{key} is not in the old etcd");
        write_after_fence(&old, key, Some("2")).await?;
    }
    let get = proto::meta_storagepb::GetRequest { key: "/by/meta".into(), ..Default::default() };
    ensure!(meta.get(get).await?.into_inner().kvs[0].value == "2", "MetaStorage reads a copy");
    let watch = proto::meta_storagepb::WatchRequest {
        key: "/watched".into(),
        start_revision: 1,
        ..Default::default()
    };
    let mut events = if sites.is_real() { Some(meta.watch(watch).await?.into_inner()) } else { None };
    if let Some(events) = &mut events {
        write_after_fence(&old, "/watched", Some("1")).await?;
        ensure!(events.message().await?.context("the watch has ended")?.events.len() == 1);
    }

    sites.replace(1, &[]).await?;
    for key in keys {
        ensure!(
            eventually(key, TIMEOUT, async || read(&ours, key).await).await?.as_deref() == Some("2"),
            "{key}"
        );
    }
    if let Some(events) = &mut events {
        ensure!(events.message().await.is_err(), "the watch stays with the old etcd");
    }
    ensure!(pd.advance_txn_safe_point(advance).await?.into_inner().new_txn_safe_point == 500);
    sites.cluster.passed()
}

pub async fn old_members_are_listed_until_they_are_replaced(program: Option<PathBuf>) -> Result<()> {
    let mut sites = switched(program, 0).await?;
    let ours = sites.url(0);
    let old_members = OldGroup::connect(&ours).await?.members().to_vec();
    sites.replace(0, &[]).await?;
    serves(&ours).await?;
    ctl(&ours, &["member", "delete", "name", "pd-3"], 1, "replace most members first")?;
    let old_id = old_members.iter().find(|old| old.name == "pd-1").context("no pd-1")?.member_id.to_string();
    ctl(&ours, &["member", "delete", "id", &old_id], 1, "only voting member")?;
    let said = binaries::printed(&binaries::run_pd_ctl(&["-u", &ours, "member", "delete", "name", "pd-1"])?);
    ensure!(said.contains("to repeat this safely") && !said.contains(&old_id), "{said}");
    for replaced in 1..=3 {
        for route in ["members", "health"] {
            ensure!(listed(&ours, route).await? == ["pd-1", "pd-2", "pd-3"], "{route} after {replaced}");
        }
        eventually("the health of all members", TIMEOUT, async || {
            let health = http::get_json(&format!("{ours}/pd/api/v1/health")).await?;
            ensure!(health.as_array().into_iter().flatten().all(|it| it["health"] == true), "{health}");
            Ok(())
        })
        .await?;
        let forwarded =
            hyper::Request::get(format!("{ours}/pd/api/v1/members")).header("PD-Redirector", "pd-3");
        let response = http::exchange(forwarded.body(Vec::new())?).await?;
        let closes = response.version() == hyper::Version::HTTP_10
            && response.headers().get("connection").is_some_and(|it| it == "close");
        ensure!(closes == (replaced < 3), "only tikv/pd must drop its clients: {response:?}");
        for route in ["members", "health", "leader"] {
            let shown = http::get_json(&format!("{ours}/pd/api/v1/{route}")).await?.to_string();
            let kept =
                old_members.iter().filter(|old| shown.contains(&format!("\"member_id\":{},", old.member_id)));
            let expected = if replaced == 3 {
                0
            } else if route == "leader" {
                1
            } else {
                3
            };
            ensure!(kept.count() == expected, "the IDs after {replaced}: {shown}");
        }
        if replaced < 3 {
            eventually("the status", TIMEOUT, async || {
                let status = binaries::printed(&binaries::run_pd_ctl(&["-u", &ours, "status"])?);
                ensure!(status.contains("SWITCH_UNFINISHED") && status.contains("pd-3"), "{status}");
                Ok(())
            })
            .await?;
            sites.replace(replaced, &[]).await?;
        }
    }
    sites.cluster.passed()
}

pub async fn a_copy_of_a_directory_takes_nothing_over(program: Option<PathBuf>) -> Result<()> {
    let mut sites = switched(program, 0).await?;
    let mut elsewhere = Cluster::prepare(Setup::of_a_test(1, 0))?;
    sites.stop_old(0).await?;
    copy_directory(sites.cluster.members()[0].data(), elsewhere.members()[0].data())?;
    sites.start_old(0)?;
    let (url, peer_url) = (sites.url(0), sites.cluster.members()[0].peer_url());
    eventually("the original", TIMEOUT, async || Ok(OldGroup::connect(&url).await?)).await?;
    let copy = elsewhere.member(0).process_mut();
    let own = copy.start_mut().arguments[..8].to_vec();
    for (flags, expected) in [
        (vec![], "has the --advertise-peer-urls"),
        (vec!["--name", "rehearsal"], "is not one of the members"),
        (vec!["--advertise-client-urls", &url, "--advertise-peer-urls", &peer_url], "another PD still runs"),
    ] {
        let kept = own.iter().skip(if flags.contains(&"--name") { 2 } else { 0 }).map(String::as_str);
        copy.start_mut().arguments = kept.chain(flags).map(str::to_owned).collect();
        let said = refusal(copy)?;
        ensure!(said.contains(expected), "{said}");
    }
    ensure!(OldGroup::connect(&url).await?.fence_revision().await?.is_none(), "the group is fenced");
    sites.cluster.passed().and(elsewhere.passed())
}

pub async fn the_only_voter_is_not_replaced_by_its_copy(program: Option<PathBuf>) -> Result<()> {
    let (mut sites, mut elsewhere) = (switched(program, 2).await?, Cluster::prepare(Setup::of_a_test(1, 0))?);
    let (url, learner) = (sites.url(0), sites.url(1));
    eventually("the move of the keys", TIMEOUT, async || {
        let status = binaries::printed(&binaries::run_pd_ctl(&["-u", &url, "status"])?);
        status.contains("replace the rest now").then_some(()).context(status)
    })
    .await?;
    // The state is synced only by an orderly stop.
    for is_killed in [true, false] {
        if is_killed {
            sites.cluster.member(0).kill()?;
        } else {
            sites.stop(0)?;
        }
        copy_directory(sites.cluster.members()[0].data(), elsewhere.members()[0].data())?;
        let copy = elsewhere.member(0).process_mut();
        copy.start_mut().arguments.truncate(8);
        let said = refusal(copy)?;
        ensure!(said.contains("keep them until the switch is finished"), "{said}");
        std::fs::remove_dir_all(elsewhere.members()[0].data())?;
        if is_killed {
            eventually("the advice", TIMEOUT, async || ctl(&learner, &["status"], 2, "pd-ctl snapshot save"))
                .await?;
            ctl(&learner, &["adopt", "--abandon", &learner], 1, " status` ")?;
            sites.start_ours(0)?;
            write_after_fence(&url, "/after", Some("1")).await?;
        }
    }
    sites.cluster.passed().and(elsewhere.passed())
}

pub async fn a_sealed_learner_brings_back_the_cluster_of_a_lost_voter(
    program: Option<PathBuf>,
) -> Result<()> {
    let mut sites = switched(program, 1).await?;
    let (url, learner) = (sites.url(0), sites.url(1));
    let data = [0, 1].map(|index| sites.cluster.members()[index].data().to_owned());
    // Without the old files of the first member, the keys cannot move.
    std::fs::remove_dir_all(data[0].join("member"))?;
    sites.replace(1, &[]).await?;
    let client = Client::connect([&url]).await?;
    let (store, id) = (super::first_store(&url).await?, client.alloc_id().await?);
    sites.cluster.member(0).kill()?;
    std::fs::remove_dir_all(&data[0])?;
    let abandon = ["adopt", "--abandon", &learner];
    eventually("the way back", TIMEOUT, async || ctl(&learner, &["status"], 2, "adopt --abandon")).await?;
    ensure!(ctl(&learner, &["status"], 2, "snapshot").is_err(), "a restore could run beside the old etcd");
    ctl(&learner, &abandon, 1, "must run tikv/pd")?;

    // The last request of a leader that died while it moved the keys.
    let seal = OldFilesRequest { cluster_id: client.cluster_id(), seal: true, with_keys: false };
    OldFilesClient::connect(sites.cluster.members()[1].peer_url()).await?.get_old_files(seal).await?;
    ctl(&learner, &abandon, 1, "says what the switch is waiting for")?;
    sites.stop(1)?;
    sites.start_ours(1)?;
    eventually("the advice", TIMEOUT, async || ctl(&learner, &["status"], 2, "pd-ctl snapshot save")).await?;
    ctl(&learner, &["status"], 2, "since the switch began is then lost")?;
    ensure!(ctl(&learner, &["status"], 2, "adopt --abandon").is_err(), "the advice leads in a circle");

    let mut restored = Cluster::prepare(Setup::of_a_test(1, 0))?;
    let [file, empty] = [&restored.directory().join("pd.snap"), restored.members()[0].data()]
        .map(|path| path.display().to_string());
    sites.kill_old(&[2]).await?;
    ctl(&learner, &["snapshot", "save", &file], 0, "")?;
    sites.stop(1)?;
    ctl(&learner, &["snapshot", "restore", &file, "--data-dir", &empty], 0, "")?;
    restored.start_members()?;
    restored.wait_for_pd_leader().await?;
    let url = restored.endpoints().remove(0);
    ensure!(super::first_store(&url).await? == store);
    ensure!(restored.client().await?.alloc_id().await? > id, "IDs repeat");
    super::write(&url, "/after", Some("1")).await?;
    sites.cluster.passed().and(restored.passed())
}

pub async fn a_learner_notices_that_its_switch_was_abandoned(program: Option<PathBuf>) -> Result<()> {
    let mut sites = Sites::start(5, 0, program).await?;
    let (learner, old) = (sites.url(1), sites.url(4));
    sites.bootstrap().await?;
    allow(&old).await?;
    for index in 0..2 {
        sites.replace(index, &[]).await?;
    }
    sites.cluster.member(0).kill()?;
    let abandon = ["adopt", "--abandon", &old, "--accept-loss"];
    eventually("the way back", TIMEOUT, async || ctl(&old, &abandon, 0, "tikv/pd")).await?;
    eventually("the end", TIMEOUT, async || ctl(&learner, &["status"], 2, "tikv/pd has the cluster again"))
        .await?;
    sites.cluster.passed()
}

pub async fn a_wrong_flag_or_a_busy_peer_port_leaves_tikv_pd_alone(program: Option<PathBuf>) -> Result<()> {
    let (old, mut ours) = (Sites::start(1, 0, program).await?, Cluster::prepare(Setup::of_a_test(1, 0))?);
    let _busy = std::net::TcpListener::bind(ours.members()[0].peer_url().trim_start_matches("http://"))?;
    let process = ours.member(0).process_mut();
    let usual = process.start_mut().arguments.clone();
    // The first eight arguments are the name, the directory and the URLs.
    for (kept, flag, expected) in
        [(8, "--join", "that is a tikv/pd"), (usual.len(), "--adopt", "cannot listen on peer URL")]
    {
        process.start_mut().arguments = [&usual[..kept], &[flag.to_owned(), old.url(0)][..]].concat();
        let said = refusal(process)?;
        ensure!(said.contains(expected), "{said}");
    }
    ensure!(OldGroup::connect(&old.url(0)).await?.fence_revision().await?.is_none(), "the group is fenced");
    old.cluster.passed().and(ours.passed())
}

pub async fn an_adopted_etcd_accepts_no_more_writes(program: Option<PathBuf>) -> Result<()> {
    let (old, mut ours) = (Sites::start(1, 0, program).await?, Cluster::prepare(Setup::of_a_test(1, 0))?);
    let (old_url, url) = (old.url(0), ours.endpoints().remove(0));
    old.bootstrap().await?;
    let owner = put_with_lease(&old_url, "/owner", "tidb-1").await?;
    ours.member(0).process_mut().start_mut().arguments.extend(["--adopt".to_owned(), old_url.clone()]);
    ours.start_members()?;
    ours.wait_for_pd_leader().await?;
    ensure!(super::write(&old_url, "/owner", None).await.is_err(), "both etcds accept writes");
    let found = get(&url, "/owner").await?;
    ensure!((found.lease, found.create_revision) == (owner.lease, owner.create_revision), "{found:?}");
    eventually("the status", TIMEOUT, async || {
        let status = binaries::printed(&binaries::run_pd_ctl(&["-u", &url, "status"])?);
        ensure!(status.contains("where it rejects all writes"), "{status}");
        Ok(())
    })
    .await?;
    let mut command = super::command(ours.directory(), &["adopt", "--abandon", &url])?;
    command.start()?;
    finished(&mut command)?;
    super::write(&old_url, "/owner", None).await?;
    old.cluster.passed().and(ours.passed())
}

pub async fn members_of_an_adopted_etcd_may_stop_one_after_the_other(program: Option<PathBuf>) -> Result<()> {
    let (mut old, mut ours) = (Sites::start(3, 0, program).await?, Cluster::prepare(Setup::of_a_test(1, 0))?);
    let url = ours.endpoints().remove(0);
    old.bootstrap().await?;
    ours.member(0).process_mut().start_mut().arguments.extend(["--adopt".to_owned(), old.url(0)]);
    ours.start_members()?;
    ours.wait_for_pd_leader().await?;
    let status = || binaries::run_pd_ctl(&["-u", &url, "status", "--all"]).map(|it| binaries::printed(&it));

    old.kill_old(&[1, 2]).await?;
    eventually("the wait for the last member", TIMEOUT, async || {
        let status = status()?;
        status.contains("has not seen tikv/pd stop on pd-1, so").then_some(()).context(status)
    })
    .await?;
    // From now on, no moment comes in which all old addresses refuse connections.
    let _silent = std::net::TcpListener::bind(old.url(1).trim_start_matches("http://"))?;
    old.kill_old(&[0]).await?;
    eventually("the end of the switch", TIMEOUT, async || {
        let status = status()?;
        (!status.contains("SWITCH_")).then_some(()).context(status)
    })
    .await?;
    old.cluster.passed().and(ours.passed())
}

pub async fn an_adopted_cluster_goes_back_to_an_empty_tikv_pd_at_the_old_address(
    program: Option<PathBuf>,
) -> Result<()> {
    let (mut old, mut ours) = (Sites::start(1, 0, program).await?, Cluster::prepare(Setup::of_a_test(1, 0))?);
    old.bootstrap().await?;
    super::write(&old.url(0), "/kept", Some("1")).await?;
    ours.member(0).process_mut().start_mut().arguments.extend(["--adopt".to_owned(), old.url(0)]);
    ours.start_members()?;
    ours.wait_for_pd_leader().await?;
    old.lose_old_group().await?;
    let mut command = hand_back(ours.directory(), &ours.endpoints()[0], &old.url(0))?;
    run_until(&mut command, false, |command| Ok(command.log_text()?.contains("restart its members"))).await?;
    // The leader sees a fence that is not the one from which it has taken the cluster.
    let mut numbers = TimestampClients::start_for_tikv_pd(&ours.endpoints()).await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    numbers.further(10).await?;
    old.stop_old(0).await?;
    old.start_old(0)?;
    finished(&mut command)?;
    ensure!(read(&old.url(0), "/kept").await?.as_deref() == Some("1"));
    numbers.judge().await?;
    old.cluster.passed().and(ours.passed())
}

pub async fn an_adopting_group_stops_once_it_was_given_up_for_lost(program: Option<PathBuf>) -> Result<()> {
    let (mut old, mut ours) = (Sites::start(1, 0, program).await?, Cluster::prepare(Setup::of_a_test(1, 0))?);
    let (old_url, url) = (old.url(0), ours.endpoints().remove(0));
    old.bootstrap().await?;
    ours.member(0).process_mut().start_mut().arguments.extend(["--adopt".to_owned(), old_url.clone()]);
    ours.start_members()?;
    ours.wait_for_pd_leader().await?;
    ours.member(0).kill()?;
    ctl(&old_url, &["adopt", "--abandon", &old_url, "--accept-loss"], 0, "as it was before the switch")?;
    old.kill_old(&[0]).await?;
    ours.start_members()?;
    eventually("the wait", TIMEOUT, async || ctl(&url, &["status"], 2, "may have had the cluster back"))
        .await?;
    old.start_old(0)?;
    eventually("the end", TIMEOUT, async || ctl(&url, &["status"], 2, "tikv/pd has the cluster again"))
        .await?;
    ensure!(
        !ours.members()[0]
            .process()
            .log_text()?
            .rsplit("member starts")
            .next()
            .is_some_and(|log| log.contains("leader elected"))
    );
    old.cluster.passed().and(ours.passed())
}

pub async fn a_hand_back_gives_tikv_pd_only_records_that_it_can_lead_from(
    program: Option<PathBuf>,
) -> Result<()> {
    let (mut new, ours) = (Sites::start(1, 0, program).await?, Cluster::start(Setup::of_a_test(1, 1)).await?);
    let url = ours.endpoints().remove(0);
    let label = format!("pd/api/v1/store/{}/label", super::first_store(&url).await?);
    let ssd = json!([{"key": "disk", "op": "in", "values": ["ssd"]}]);
    let ranges = json!([{"start_key": "6100000000000000f8", "end_key": "6200000000000000f8"}]);
    let denied = json!([{"key": "schedule", "value": "deny", "ttl": "5H"}]);
    for (route, body) in [
        (label.as_str(), json!({"disk": "ssd"})),
        (
            "pd/api/v1/config/rule",
            json!({"group_id": "pd", "id": "default", "role": "voter", "count": 1, "label_constraints": ssd}),
        ),
        (&label, json!({"disk": "nvme"})),
        (
            "pd/api/v1/service-middleware/config/rate-limit",
            json!({"type": "label", "label": "GetRegions", "qps": 1e19}),
        ),
        ("resource-manager/api/v1/config/group", json!({"name": "empty", "mode": 1})),
        ("pd/api/v1/config", json!({"hot-regions-write-interval": "0s"})),
        ("pd/api/v1/stores/limit", json!({"rate": 100})),
        (
            "pd/api/v1/config/region-label/rule",
            json!({"id": "a", "labels": denied, "rule_type": "key-range", "data": ranges}),
        ),
    ] {
        http::expect("POST", &format!("{url}/{route}"), &body.to_string(), 200, "").await?;
    }
    ctl(
        &url,
        &["hand-back", &new.url(0)],
        1,
        "would delete placement rule pd/default, because it matches no store",
    )?;
    http::expect("POST", &format!("{url}/{label}"), r#"{"disk": "ssd"}"#, 200, "").await?;
    hand_back_to_empty(&ours, &mut new).await?;
    let records = OldGroup::connect(&new.url(0)).await?.records().await?;
    let text: String = records.iter().map(|record| String::from_utf8_lossy(&record.value)).collect();
    for expected in
        [r#""QPSBurst":9223372036854775807"#, r#""hot-regions-write-interval":"1s""#, r#""ttl":"5h0m0s""#]
    {
        ensure!(text.contains(expected), "{expected} is not in {text}");
    }
    let group = get(&new.url(0), "resource_group/settings/empty").await?.value;
    let group: proto::resource_manager::ResourceGroup = prost::Message::decode(group)?;
    ensure!(
        group.r_u_settings.is_some_and(|settings| settings.r_u.is_some()),
        "the group would crash tikv/pd"
    );
    if new.is_real() {
        let limits = format!("{}/pd/api/v1/stores/limit", new.url(0));
        eventually("the limits", TIMEOUT, async || {
            http::expect("GET", &limits, "", 200, "\"add-peer\": 100").await
        })
        .await?;
    }
    new.cluster.passed().and(ours.passed())
}

pub async fn a_repeated_hand_back_repeats_no_id(program: Option<PathBuf>) -> Result<()> {
    let (mut new, ours) = (Sites::start(1, 0, program).await?, Cluster::start(Setup::of_a_test(1, 1)).await?);
    hand_back_to_empty(&ours, &mut new).await?;
    let first = Client::connect([new.url(0)]).await?.alloc_id().await?;
    new.lose_old_group().await?;
    let said = hand_back_to_empty(&ours, &mut new).await?;
    ensure!(said.contains("Warning: that tikv/pd was empty"), "{said}");
    ensure!(Client::connect([new.url(0)]).await?.alloc_id().await? > first + 1_000, "IDs repeat");
    new.cluster.passed().and(ours.passed())
}

/// The request of an interrupted run stops the group after the next run has found it serving.
pub async fn a_hand_back_continues_after_the_late_request_of_an_earlier_run(
    program: Option<PathBuf>,
) -> Result<()> {
    let (mut new, ours) = (Sites::start(1, 0, program).await?, Cluster::start(Setup::of_a_test(1, 1)).await?);
    let (url, new_url) = (ours.endpoints().remove(0), new.url(0));
    let mut command = hand_back(ours.directory(), &url, &new_url)?;
    run_until(&mut command, false, |command| Ok(command.log_text()?.contains("restart its members"))).await?;
    command.pause()?;
    new.stop_old(0).await?;
    new.start_old(0)?;
    let route = format!("{url}/pd/api/v2/hand-back");
    let request = serde_json::json!({
        "cluster_id": http::get_json(&route).await?["cluster_id"],
        "to": [{"name": "pd-1", "id": "1", "client_urls": [new_url]}],
        "urls": [new_url],
    });
    http::expect("POST", &route, &request.to_string(), 200, "").await?;
    eventually("the stop", TIMEOUT, async || ctl(&url, &["status"], 2, "HANDED_BACK")).await?;
    command.resume()?;
    finished(&mut command)?;
    new.cluster.passed().and(ours.passed())
}

/// Returns what the command has printed.
async fn hand_back_to_empty(ours: &Cluster, new: &mut Sites) -> Result<String> {
    let mut command = hand_back(ours.directory(), &ours.endpoints()[0], &new.url(0))?;
    run_until(&mut command, false, |command| Ok(command.log_text()?.contains("restart its members"))).await?;
    new.stop_old(0).await?;
    new.start_old(0)?;
    finished(&mut command)?;
    command.log_text()
}

/// Starts a process that must fail, and returns what it has logged.
pub(super) fn refusal(process: &mut Process) -> Result<String> {
    let before = process.log_text().unwrap_or_default().len();
    process.start()?;
    let (status, said) = (process.wait_end(TIMEOUT)?, process.log_text()?.split_off(before));
    ensure!(!status.success(), "{said}");
    Ok(said)
}

fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    ensure!(std::process::Command::new("cp").arg("-a").args([from, to]).status()?.success());
    Ok(())
}

/// The names in a list of members, in order.
async fn listed(url: &str, route: &str) -> Result<Vec<String>> {
    let list = http::get_json(&format!("{url}/pd/api/v1/{route}")).await?;
    let members = list.as_array().or(list["members"].as_array()).context("no list")?.iter();
    let mut names: Vec<String> =
        members.filter_map(|member| Some(member["name"].as_str()?.to_owned())).collect();
    names.sort();
    Ok(names)
}

async fn put_with_lease(url: &str, key: &'static str, value: &'static str) -> Result<KeyValue> {
    let lease = LeaseClient::connect(url.to_owned())
        .await?
        .lease_grant(LeaseGrantRequest { ttl: 3_600, id: 0 })
        .await?;
    let put = PutRequest {
        key: key.into(),
        value: value.into(),
        lease: lease.into_inner().id,
        ..Default::default()
    };
    KvClient::connect(url.to_owned()).await?.put(put).await?;
    get(url, key).await
}

async fn get(url: &str, key: &'static str) -> Result<KeyValue> {
    let found = KvClient::connect(url.to_owned())
        .await?
        .range(RangeRequest { key: key.into(), ..Default::default() })
        .await?;
    found.into_inner().kvs.pop().with_context(|| format!("{key} is missing"))
}

/// Defines a test for each mistake. `$program` is the `Option` of the program of tikv/pd, and the attributes
/// apply to each test.
#[macro_export]
macro_rules! tests_of_mistakes {
    ($program:expr $(, #[$attribute:meta])?) => {
        $crate::tests_of_mistakes!(@each $program, [$(#[$attribute])?],
            a_replaced_member_cannot_revive_the_old_etcd
            members_that_are_killed_together_lose_no_write_and_no_lease
            keys_stay_closed_until_an_operator_accepts_their_loss
            the_first_member_of_an_abandoned_switch_never_leads_again
            one_command_abandons_a_switch_at_any_step
            every_path_to_the_keys_leads_to_the_old_etcd_until_they_move
            old_members_are_listed_until_they_are_replaced
            a_copy_of_a_directory_takes_nothing_over
            the_only_voter_is_not_replaced_by_its_copy
            a_sealed_learner_brings_back_the_cluster_of_a_lost_voter
            a_learner_notices_that_its_switch_was_abandoned
            a_wrong_flag_or_a_busy_peer_port_leaves_tikv_pd_alone
            members_of_an_adopted_etcd_may_stop_one_after_the_other
            an_adopted_etcd_accepts_no_more_writes
            an_adopted_cluster_goes_back_to_an_empty_tikv_pd_at_the_old_address
            an_adopting_group_stops_once_it_was_given_up_for_lost
            a_hand_back_gives_tikv_pd_only_records_that_it_can_lead_from
            a_repeated_hand_back_repeats_no_id
            a_hand_back_continues_after_the_late_request_of_an_earlier_run
        );
    };
    (@each $program:expr, $attributes:tt, $($name:ident)*) => {
        $($crate::tests_of_mistakes!(@one $program, $attributes, $name);)*
    };
    (@one $program:expr, [$(#[$attribute:meta])?], $name:ident) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        $(#[$attribute])?
        async fn $name() -> anyhow::Result<()> {
            Box::pin($crate::switch::faults::$name($program)).await
        }
    };
}
