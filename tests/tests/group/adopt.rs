//! Takes over the cluster of a running tikv/pd (`pd-server --adopt`). The old group is the one of
//! `tests::tikv_pd`.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pd_client::Client;
use pd_client::old_group::{Holder, OldGroup, Permit};
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AlarmRequest, RangeRequest};
use proto::keyspacepb::{KeyspaceMeta, keyspace_meta};
use proto::metapb::Store;
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use proto::resource_manager::{GroupMode, ResourceGroup};
use serde_json::{Value, json};
use testkit::cluster::{
    Cluster, Process, Setup, Start, TIMEOUT, binaries, eventually, http, ports, stores_up,
};
use testkit::etcd::EtcdClient;
use tests::tikv_pd::TikvPd;
use tests::timestamp_clients::TimestampClients;
use tests::web_page;
use tests::writes::{WritePlan, Writers};

const STORES: usize = 4;
const LOAD: WritePlan = WritePlan { writers: 4, keys_each: 400, value_size: 512 };
/// Regions before the takeover. The load creates more.
const REGIONS: usize = 4;
const CLIENTS: usize = 4;

/// A new member that will take over the cluster of `old`.
fn new_member(setup: Setup, old: &TikvPd) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(setup)?;
    let adopt = ["--adopt".to_owned(), old.url.clone()];
    cluster.member(0).process_mut().start_mut().arguments.extend(adopt);
    Ok(cluster)
}

/// A member with the client URL `url` that joins the group of `cluster`.
fn joining_member_at(url: &str, cluster: &Cluster) -> Result<Process> {
    let (data, peer) = (cluster.directory().join("second"), format!("http://127.0.0.1:{}", ports::free()?));
    let join = cluster.endpoints().remove(0);
    let arguments = [
        ["--name", "second"],
        ["--data-dir", &data.to_string_lossy()],
        ["--client-urls", url],
        ["--peer-urls", &peer],
        ["--join", &join],
    ];
    let start = Start {
        program: binaries::pd_server()?,
        arguments: arguments.concat().into_iter().map(str::to_owned).collect(),
        log: cluster.directory().join("second.log"),
        directory: cluster.directory().to_path_buf(),
    };
    Ok(Process::new("second", start))
}

fn refusal(process: &mut Process) -> Result<String> {
    let before = process.log_text().unwrap_or_default().len();
    process.start()?;
    let status = process.wait_end(TIMEOUT)?;
    let said = process.log_text()?.split_off(before);
    ensure!(!status.success() && !said.contains("panicked"), "{status}: {said}");
    Ok(said)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_under_load_moves_from_tikv_pd() -> Result<()> {
    let old = TikvPd::start()?;
    let mut cluster = new_member(Setup::of_a_test(1, STORES), &old)?;
    let endpoints = vec![old.url.clone(), cluster.endpoints().remove(0)];
    for store in cluster.stores_mut() {
        let arguments = &mut store.process_mut().start_mut().arguments;
        let at = arguments.iter().position(|argument| argument == "--pd").context("--pd")?;
        arguments[at + 1] = endpoints.join(",");
    }
    cluster.start_stores()?;
    let client = Client::connect([&old.url]).await?;
    eventually("stores at the old group", TIMEOUT, async || {
        let up = stores_up(&client).await?;
        ensure!(up == STORES, "{up} stores");
        Ok(())
    })
    .await?;
    let writers = Writers::start(&endpoints, LOAD).await?;
    let mut numbers = TimestampClients::start_at(&endpoints, CLIENTS).await?.paced();
    numbers.further(100).await?;
    eventually("Regions split", TIMEOUT, async || {
        ensure!(old.regions() >= REGIONS, "{} Regions", old.regions());
        Ok(())
    })
    .await?;

    // The new member is killed as soon as the old group is fenced. The next start continues.
    cluster.member(0).start()?;
    eventually("the fence", TIMEOUT, async || {
        ensure!(old.is_fenced(), "{}", cluster.members()[0].process().log_tail());
        Ok(())
    })
    .await?;
    cluster.member(0).kill()?;
    cluster.member(0).start()?;
    cluster.wait_for_pd_leader().await?;
    ensure!(cluster.client().await?.cluster_id() == old.cluster_id(), "another cluster");
    cluster.wait_for_stores_up(STORES).await?;
    writers.go_on(200).await?;
    numbers.further(400).await?;

    // The old group ends. A new member at its address directs clients that know only this address to the new
    // group.
    let old_url = old.url.clone();
    drop(old);
    let mut second = joining_member_at(&old_url, &cluster)?;
    eventually("the old address", TIMEOUT, async || {
        if !second.is_running() {
            // The port may still be in use for a moment.
            second.start()?;
        }
        Ok(Client::connect([&old_url]).await?.get_timestamp().await?)
    })
    .await?;
    writers.go_on(200).await?;
    numbers.further(400).await?;
    numbers.judge().await?;
    let book = writers.stop().await?;
    cluster.wait_for_voters(3).await?;
    book.check_through_client(&cluster.endpoints()).await?;
    book.check_on_stores(cluster.stores(), TIMEOUT).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_goes_along_and_only_once() -> Result<()> {
    let old = TikvPd::start()?;
    old.fail_reads_after_its_stop(2);
    old.know_recorded_cluster()?;
    // More records than one response has.
    for n in 0..250 {
        old.put(&format!("/tidb/stats/{n}"), "kept", 0);
    }
    old.put("/topology/tidb/a/ttl", "1", 9);
    put_settings(&old)?;
    let old_client = Client::connect([&old.url]).await?;
    let (last_id, last_timestamp) = (old_client.alloc_id().await?, old_client.get_timestamp().await?);

    let (report, is_good) = check(&old)?;
    let count = |part: &str, kind: &str| {
        let rows = report[part].as_array().into_iter().flatten();
        rows.filter(|row| row["kind"] == kind).filter_map(|row| row["count"].as_u64()).sum::<u64>()
    };
    let (regions, stores) = (count("goes_along", "Regions"), count("goes_along", "stores"));
    ensure!(is_good && report["obstacle"].is_null(), "{report}");
    ensure!((regions, stores) == (old.regions() as u64, old.stores() as u64), "{report}");
    ensure!(count("goes_along", "keys of other programs") == 251, "{report}");
    ensure!(count("stays_behind", "records with a lease") == 1, "the leader's: {report}");
    let notes = report["notes"].to_string();
    ensure!(notes.contains("standalone") && notes.contains("publish-web-page"), "{report}");
    ensure!(!old.is_fenced(), "the check changes something");

    let mut cluster = new_member(Setup::of_a_test(1, 0), &old)?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let client = cluster.client().await?;
    // No store runs, so these Regions can only come from the old group.
    let regions = client.scan_regions("", "", 0).await?;
    ensure!(regions.len() == old.regions(), "{} of {} Regions", regions.len(), old.regions());
    ensure!(regions.iter().all(|route| route.leader.is_some()), "{regions:?}");
    ensure!(client.get_all_stores(true).await?.len() == old.stores(), "stores are missing");
    ensure!(client.alloc_id().await? > last_id + 1_000_000, "old volumes would repeat IDs");
    ensure!(client.get_timestamp().await?.version() > last_timestamp.version(), "timestamps went back");
    ensure!(
        old_client.with_deadline(Duration::from_secs(1)).get_timestamp().await.is_err(),
        "two groups serve"
    );

    let url = cluster.endpoints().remove(0);
    check_settings(&url).await?;
    web_page::is_closed(&url).await?;
    let mut etcd = EtcdClient::connect(&url).await?.kv();
    for (key, expected) in [("/tidb/stats/249", Some("kept")), ("/topology/tidb/a/ttl", Some("1"))] {
        let found = etcd.range(RangeRequest { key: key.into(), ..Default::default() }).await?.into_inner();
        let value = found.kvs.first().map(|record| record.value.as_ref());
        ensure!(value == expected.map(str::as_bytes), "{key}: {value:?}");
    }

    // The flag may stay, also when the old group is gone.
    let id = client.alloc_id().await?;
    cluster.member(0).kill()?;
    cluster.member(0).start()?;
    cluster.wait_for_pd_leader().await?;
    ensure!(cluster.client().await?.alloc_id().await? > id, "the old records came back");

    // Another member, or this one with an empty directory, must not begin a second group.
    let mut second = new_member(Setup::of_a_test(1, 0), &old)?;
    let said = refusal(second.member(0).process_mut())?;
    ensure!(said.contains(&format!("start this member with --join {url}")), "{said}");
    ensure!(!second.members()[0].data().exists(), "a refused start leaves a directory behind");
    second.passed()?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_between_two_pages_is_not_copied_in_part() -> Result<()> {
    let old = TikvPd::start()?;
    // These are records of PD, because the keys of other programs are copied again later.
    for n in 0..300 {
        old.put(&format!("/pd/other/{n:03}"), "before", 0);
    }
    let keys = ["/pd/other/000", "/pd/other/299"];
    old.put_between_pages(&keys, "after");
    let mut cluster = new_member(Setup::of_a_test(1, 0), &old)?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    ensure!(old.get(keys[1]).is_some_and(|record| record.value == "after"), "the transaction has not run");
    let mut etcd = EtcdClient::connect(&cluster.endpoints()[0]).await?.kv();
    let mut copied = Vec::new();
    for key in keys {
        let found = etcd.range(RangeRequest { key: key.into(), ..Default::default() }).await?.into_inner();
        copied.extend(found.kvs.into_iter().map(|record| record.value));
    }
    ensure!(copied == ["before", "before"], "{copied:?}");
    cluster.passed()
}

/// A group that finds its fence missing stops for good.
#[tokio::test]
async fn an_empty_tikv_pd_never_looks_unfenced_while_a_switch_back_reserves_it() -> Result<()> {
    let empty = TikvPd::start()?;
    let cluster_id = empty.cluster_id() + 1;
    let member = Member { client_urls: vec![empty.url.clone()], ..Member::default() };
    let group = OldGroup::at(&member, cluster_id, &tls::Tls::default()).context("a valid URL")?;
    let fence = format!("/pd/{cluster_id}/leader");
    empty.put_after_read(
        &fence,
        vec![
            (fence.clone(), member.encode_to_vec()),
            ("/pd/cluster_id".to_owned(), cluster_id.to_be_bytes().to_vec()),
        ],
    );

    let during = group.fence_revision().await;
    ensure!(during.as_ref().is_err_and(|it| it.to_string().contains("another cluster")), "{during:?}");
    let written = empty.get(&fence).context("the transaction has not run")?.mod_revision;
    ensure!(group.fence_revision().await? == Some(written));
    Ok(())
}

#[tokio::test]
async fn a_permit_that_changes_at_the_last_moment_allows_no_fence() -> Result<()> {
    let old = TikvPd::start()?;
    let group = OldGroup::connect(&old.url).await?;
    group.allow_replacement().await?;
    let first = group.permit().await?.context("a permit")?;
    let second = Permit { given_ms: first.given_ms + 1, ..first.clone() };
    let key = format!("/pd/{}/{}", old.cluster_id(), Permit::PATH);
    old.put_after_read(&key, vec![(key.clone(), second.encode_to_vec())]);

    let owner = Member { member_id: 1, ..Member::default() };
    ensure!(group.fence_with_permit(&owner, &first).await?.is_none());
    ensure!(group.holder().await? == Holder::Elected);
    ensure!(group.fence_with_permit(&owner, &second).await? == Some(owner));
    Ok(())
}

/// Writes one record of each kind that users set, at the path and in the form of tikv/pd.
fn put_settings(old: &TikvPd) -> Result<()> {
    let below = |path: &str| format!("/pd/{}/{path}", old.cluster_id());
    let mut config: Value =
        serde_json::from_slice(&old.get(&below("config")).context("a configuration")?.value)?;
    config["schedule"]["leader-schedule-limit"] = json!(17);
    let rule =
        json!({"group_id": "t", "id": "r", "start_key": "", "end_key": "", "role": "learner", "count": 2});
    let label = json!({
        "id": "kept", "labels": [{"key": "owner", "value": "shop"}], "rule_type": "key-range",
        "data": [{"start_key": "61", "end_key": "62"}],
    });
    let service = json!({"service_id": "ticdc-a", "expired_at": i64::MAX, "safe_point": 300});
    let id = Some(keyspace_meta::Keyspace::Id(7));
    let keyspace = KeyspaceMeta { name: "shop".into(), keyspace: id, ..Default::default() };
    let mode = GroupMode::RuMode.into();
    let group = ResourceGroup { name: "batch".into(), mode, priority: 3, ..Default::default() };
    for (key, value) in [
        (below("config"), config.to_string()),
        (below("scheduler_config/balance-leader-scheduler"), json!({"batch": 7}).to_string()),
        (below("rules/74-72"), rule.to_string()),
        (below("region_label/kept"), label.to_string()),
        (below("gc/safe_point"), "ff".to_owned()),
        (below("gc/safe_point/service/ticdc-a"), service.to_string()),
        (below("keyspaces/id/shop"), "7".to_owned()),
        // These messages have only bytes below 128, so they are valid UTF-8.
        (below("keyspaces/meta/00000007"), String::from_utf8(keyspace.encode_to_vec())?),
        ("resource_group/settings/batch".to_owned(), String::from_utf8(group.encode_to_vec())?),
    ] {
        old.put(&key, &value, 0);
    }
    Ok(())
}

/// Checks that the new group has understood the records of [`put_settings`].
async fn check_settings(url: &str) -> Result<()> {
    for (route, field, expected) in [
        ("pd/api/v1/config/schedule", "/leader-schedule-limit", json!(17)),
        ("pd/api/v1/scheduler-config/balance-leader-scheduler/list", "/batch", json!(7)),
        ("pd/api/v1/config/rule/t/r", "/count", json!(2)),
        ("pd/api/v1/config/region-label/rule/kept", "/labels/0/value", json!("shop")),
        ("pd/api/v1/gc/safepoint", "/gc_safe_point", json!(255)),
        ("pd/api/v2/keyspaces/shop", "/id", json!(7)),
        ("resource-manager/api/v1/config/group/batch", "/priority", json!(3)),
    ] {
        let response = http::get_json(&format!("{url}/{route}")).await?;
        ensure!(response.pointer(field) == Some(&expected), "{route}: {response}");
    }
    let safe_points = http::get_json(&format!("{url}/pd/api/v1/gc/safepoint")).await?;
    let mut services = safe_points["service_gc_safe_points"].as_array().into_iter().flatten();
    ensure!(services.any(|it| it["service_id"] == "ticdc-a" && it["safe_point"] == 300), "{safe_points}");
    Ok(())
}

/// Returns the output of `pd-ctl adopt --check`, and whether the cluster can be taken over.
fn check(old: &TikvPd) -> Result<(Value, bool)> {
    let asked =
        Command::new(binaries::pd_ctl()?).args(["adopt", "--check", &old.url, "-o", "json"]).output()?;
    let said = String::from_utf8_lossy(&asked.stdout);
    Ok((serde_json::from_str(&said).with_context(|| said.to_string())?, asked.status.success()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn before_the_fence_nothing_changes_and_after_it_one_can_go_back() -> Result<()> {
    let old = TikvPd::start()?;
    old.know_recorded_cluster()?;
    let mut cluster = new_member(Setup::of_a_test(1, 0), &old)?;
    let service = format!("/ms/{}/tso/registry/a", old.cluster_id());
    old.put(&service, "{}", 9);
    let said = refusal(cluster.member(0).process_mut())?;
    ensure!(said.contains("separate services") && !old.is_fenced(), "{said}");
    let (report, is_good) = check(&old)?;
    ensure!(!is_good && report["obstacle"].as_str().is_some_and(|why| said.contains(why)), "{report}");
    old.delete(&service);
    old.put("encryption_keys", "sealed", 0);
    let said = refusal(cluster.member(0).process_mut())?;
    ensure!(said.contains("would store in plain text") && !old.is_fenced(), "{said}");
    // Encryption has been turned off.
    old.put("encryption_keys", "", 0);
    let version = format!("/pd/{}/member/4711/binary_version", old.cluster_id());
    old.put(&version, "v10.0.0", 0);
    let said = refusal(cluster.member(0).process_mut())?;
    ensure!(said.contains("old-pd runs version v10.0.0") && !old.is_fenced(), "{said}");
    old.put(&version, "v8.5.0", 0);
    let unknown = format!("/pd/{}/new_feature/a", old.cluster_id());
    old.put(&unknown, "1", 0);
    let said = refusal(cluster.member(0).process_mut())?;
    ensure!(said.contains(&unknown) && !old.is_fenced(), "{said}");
    old.delete(&unknown);
    old.put("/tidb/large", &"x".repeat(5 << 18), 0);
    let said = refusal(cluster.member(0).process_mut())?;
    ensure!(said.contains("/tidb/large has 1310731 bytes") && !old.is_fenced(), "{said}");
    old.delete("/tidb/large");
    // A refused connection would look like a stopped leader.
    let closed = format!("http://127.0.0.1:{}", ports::free()?);
    old.advertise(&[&closed]);
    let said = refusal(cluster.member(0).process_mut())?;
    ensure!(said.contains("no member gives this machine a timestamp") && !old.is_fenced(), "{said}");
    ensure!(!check(&old)?.1, "pd-ctl has not noticed it");
    old.advertise(&[&closed, &old.url]);
    ensure!(check(&old)?.1, "pd-ctl has tried only the leader's first URL");
    old.advertise(&[]);

    cluster.start_members()?;
    eventually("the fence", TIMEOUT, async || {
        ensure!(old.is_fenced(), "{}", cluster.members()[0].process().log_tail());
        Ok(())
    })
    .await?;
    cluster.member(0).kill()?;
    let abandoned = binaries::run_pd_ctl(&["adopt", "--abandon", &old.url, "--accept-loss"])?;
    ensure!(abandoned.status.success(), "{}", binaries::printed(&abandoned));
    Client::connect([&old.url]).await?.get_timestamp().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_freeze_that_arrives_after_the_switch_back_is_undone() -> Result<()> {
    let old = TikvPd::start()?;
    let group = OldGroup::connect(&old.url).await?;
    let error = group.freeze().await.err().context("a serving tikv/pd was frozen")?;
    ensure!(error.to_string().contains("not fenced"), "{error}");
    group.allow_replacement().await.context("the first write")?;

    // The sender of this one does not live to see the response.
    let freeze = AlarmRequest { action: AlarmAction::Activate.into(), ..AlarmRequest::default() };
    MaintenanceClient::new(group.channel()).alarm(freeze).await?;
    ensure!(group.allow_replacement().await.is_err(), "it is not frozen");
    let abandoned = binaries::run_pd_ctl(&["adopt", "--abandon", &old.url])?;
    ensure!(abandoned.status.success(), "{}", binaries::printed(&abandoned));
    group.allow_replacement().await.context("the last write")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_far_ahead_of_the_old_timestamps_needs_consent() -> Result<()> {
    let old = TikvPd::start()?;
    old.set_clock_behind(Duration::from_secs(365 * 24 * 3_600));
    let mut cluster = new_member(Setup::of_a_test(1, 0), &old)?;
    let said = refusal(cluster.member(0).process_mut())?;
    ensure!(said.contains("ahead of its timestamps") && !old.is_fenced(), "{said}");
    cluster.member(0).process_mut().start_mut().arguments.push("--accept-clock".to_owned());
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    cluster.passed()
}

/// The expected values are the responses of tikv/pd v8.5.6 after an upgrade from the same records.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_from_v5_and_v6_mean_what_they_would_after_an_upgrade() -> Result<()> {
    let (mut cluster, mut contents) =
        (Cluster::prepare(Setup::of_a_test(1, 0))?, etcd_files::Contents::default());
    for (key, value) in
        include_str!("../../data/records-of-v6.5.tsv").lines().filter_map(|line| line.split_once('\t'))
    {
        let mut value = value.strip_prefix("hex:").map_or(Ok(value.into()), hex::decode)?;
        if key.contains("/raft/s/") {
            let store = Store::decode(value.as_slice())?;
            let port = store.address.rsplit(':').next().context("no port")?.parse()?;
            value = Store { address: ports::store_address(port)?, ..store }.encode_to_vec();
        }
        let record = KeyValue {
            key: key.into(),
            value: value.into(),
            mod_revision: 1,
            version: 1,
            ..Default::default()
        };
        contents.records.insert(record.key.clone(), record);
    }
    let old = cluster.directory().join("old");
    etcd_files::write(&old, &etcd_files::Log::default(), &[], &contents)?;
    cluster
        .member(0)
        .process_mut()
        .start_mut()
        .arguments
        .extend(["--take-over".into(), old.display().to_string()]);
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let url = cluster.endpoints().remove(0);
    for (route, field, expected) in [
        ("store/5", "/store/state_name", json!("Tombstone")),
        ("config/schedule", "/leader-schedule-limit", json!(8)),
        ("config/schedule", "/store-limit/2/add-peer", json!(40)),
        ("config/label-property", "/reject-leader/0/value", json!("z3")),
        ("store/2", "/status/leader_weight", json!(2)),
        ("scheduler-config/balance-leader-scheduler/list", "/batch", json!(6)),
        ("scheduler-config/evict-leader-scheduler/list", "/store-id-ranges/7/0/start-key", json!("")),
        ("scheduler-config/scatter-range-scheduler-two/list", "/start-key", json!(hex::encode_upper("n"))),
        ("config/rule/tiflash/table-45-r", "/role", json!("learner")),
        ("config/region-label/rule/with-ttl", "/labels/0/value", json!("deny")),
        ("gc/safepoint", "/gc_safe_point", json!(900)),
    ] {
        let response =
            eventually(route, TIMEOUT, async || http::get_json(&format!("{url}/pd/api/v1/{route}")).await)
                .await?;
        ensure!(response.pointer(field) == Some(&expected), "{route}: {response}");
    }
    let schedulers = http::get_json(&format!("{url}/pd/api/v1/schedulers")).await?.to_string();
    ensure!(
        schedulers.contains("evict-slow-store") && !schedulers.contains("balance-region"),
        "{schedulers}"
    );
    // Store 7 has the address of the tombstone, which v5 has left without `node_state`.
    let client = cluster.client().await?;
    client.put_store(client.get_store(7).await?.0).await?;
    page_stays_closed_after_a_restore(&mut cluster).await?;
    cluster.passed()
}

/// Expects a single member whose last two arguments are `--take-over` and its directory.
async fn page_stays_closed_after_a_restore(cluster: &mut Cluster) -> Result<()> {
    let url = cluster.endpoints().remove(0);
    web_page::is_closed(&url).await?;
    let file = cluster.directory().join("backup").display().to_string();
    let data = cluster.members()[0].data().display().to_string();
    let saved = binaries::run_pd_ctl(&["-u", &url, "snapshot", "save", &file])?;
    ensure!(saved.status.success(), "{}", binaries::printed(&saved));
    cluster.member(0).kill()?;
    std::fs::remove_dir_all(&data)?;
    let restored = binaries::run_pd_ctl(&["-u", &url, "snapshot", "restore", &file, "--data-dir", &data])?;
    ensure!(restored.status.success(), "{}", binaries::printed(&restored));
    let arguments = &mut cluster.member(0).process_mut().start_mut().arguments;
    arguments.truncate(arguments.len() - 2);
    cluster.start_members()?;
    web_page::is_closed(&url).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hand_back_leaves_tikv_pd_its_own_encryption_keys() -> Result<()> {
    for handed_back in [None, Some("those of another tikv/pd")] {
        let old = TikvPd::start()?;
        old.put("encryption_keys", "its own", 0);
        let group = OldGroup::connect(&old.url).await?;
        group.fence(&Member { member_id: 1, ..Member::default() }).await?;
        let stopped = async || (group.time_ms().await.is_none()).then_some(()).context("it still leads");
        eventually("the end of timestamps", TIMEOUT, stopped).await?;
        let records = group.records().await?.into_iter().map(|record| (record.key, record.value));
        let keys = handed_back.map(|keys| ("encryption_keys".into(), keys.into()));
        group
            .receive(records.filter(|(key, _)| key != "encryption_keys").chain(keys).collect(), 1, false)
            .await?;
        ensure!(old.get("encryption_keys").is_some_and(|keys| keys.value == "its own"), "{handed_back:?}");
    }
    Ok(())
}
