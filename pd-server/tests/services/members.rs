//! Tests with several members in one process, over real sockets and files. They cover how a group starts,
//! serves, loses members and takes them back.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use pd_cluster::LeaderSessions;
use pd_cluster::metrics::Metrics;
use pd_grpc::{ConfirmedSessions, PdError};
use pd_kv::PD_GROUP;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyRange, KvError, Op, Revision, Txn};
use pd_kv::term::Term;
use pd_member::StartError;
use pd_member::leadership::NotLeader;
use pd_member::pd::Pd;
use pd_records::config::schedulers::{self, LeaderStores};
use pd_records::config::{Config, Flags};
use pd_records::mirror::Mirror;
use pd_records::region_labels::StoredLabels;
use pd_records::tso::{Timestamp, TsoError};
use prost::Message as _;
use proto::{metapb, pdpb};
use scheduler::{SchedulerName, StoreId};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::boot::first_store;
use crate::server::{Deadline, TIMEOUT, until};
use crate::skewed_group::{first_members, free_url, start_member};

/// Error of a wrong clock.
const HOUR_MS: i64 = 3_600_000;

pub struct TestGroup {
    dir: TempDir,
    configs: Vec<Flags>,
}

impl TestGroup {
    pub fn new(size: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { configs: first_members(dir.path(), size), dir }
    }

    async fn start(&self, i: usize) -> Result<Pd, StartError> {
        start_member(&self.configs[i], 0).await
    }

    pub async fn start_all(&self) -> Vec<Pd> {
        let members = futures::future::join_all((0..self.configs.len()).map(|i| self.start(i))).await;
        members.into_iter().map(Result::unwrap).collect()
    }

    /// Starts a new member that joins the running `members`. It has a directory and URLs of its own, even if
    /// it reuses a name.
    async fn join(&mut self, name: &str, members: &[Pd]) -> Pd {
        let i = self.configs.len();
        let urls: Vec<_> = members.iter().map(|member| member.members.own().peer_urls[0].as_str()).collect();
        self.configs.push(Flags {
            name: Some(name.to_owned()),
            data_dir: Some(self.dir.path().join(format!("joined-{i}"))),
            peer_urls: Some(free_url()),
            client_urls: Some(free_url()),
            join: Some(urls.join(",")),
            ..Flags::default()
        });
        self.start(i).await.unwrap()
    }

    /// Gives a member another peer URL from its next start on, and no `initial-cluster` that could name the
    /// others.
    fn move_member(&mut self, i: usize) {
        self.configs[i].peer_urls = Some(free_url());
        self.configs[i].initial_cluster = None;
    }
}

/// Stops the members with these names, and takes them out of the list.
async fn stop_named(members: &mut Vec<Pd>, names: &[&str]) {
    let is_named = |member: &mut Pd| names.contains(&member.members.own().name.as_str());
    for member in members.extract_if(.., is_named).collect::<Vec<_>>() {
        member.stop().await;
    }
}

/// Waits until each of the members has applied a membership of `count` voters in which all of them vote.
async fn until_voters(members: &[Pd], count: usize) {
    until("all members vote", || {
        members.iter().all(|member| {
            let conf = member.raft.status(PD_GROUP).unwrap().borrow().conf_state.clone();
            let votes = |other: &Pd| conf.voters.contains(&other.members.own().id.0);
            conf.voters.len() == count && conf.voters_outgoing.is_empty() && members.iter().all(votes)
        })
    })
    .await;
}

/// Writes a key through whichever member leads, and waits until all members have it.
async fn write_to_all(members: &[Pd], key: &'static str) {
    loop {
        let (leading, term) = leader(members).await;
        if members[leading].kv.writer(term).put(key, "written").await.is_ok() {
            break;
        }
    }
    let has_key = |member: &Pd| member.kv.get(key.as_bytes()).unwrap().is_some();
    until("all members have the write", || members.iter().all(has_key)).await;
}

/// Waits until one of the members can serve. Returns its index and term.
pub async fn leader(members: &[impl Borrow<Pd>]) -> (usize, Term) {
    let deadline = Deadline::start();
    loop {
        for (i, member) in members.iter().enumerate() {
            if let Ok(term) = member.borrow().leadership.check() {
                return (i, term);
            }
        }
        deadline.pause("no leader").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_catches_up_with_changes_that_a_compaction_has_removed_from_the_history() {
    let group = TestGroup::new(1);
    let pd = group.start(0).await.unwrap();
    let (_, term) = leader(std::slice::from_ref(&pd)).await;
    let (keys, writer) = (Keys::new(pd.cluster_id()), pd.kv.writer(term));
    let mirror = Mirror::<StoredLabels>::new(pd.kv.clone());
    writer.put(keys.keyspace_meta(7), "").await.unwrap();
    assert!(mirror.read(&keys).await.unwrap().keyspaces().contains(&7));

    writer.run(vec![Op::delete(keys.keyspace_meta(7))]).await.unwrap();
    writer.put(keys.keyspace_meta(8), "").await.unwrap();
    let last = writer.put(keys.keyspace_meta(9), "").await.unwrap().revision;
    assert_eq!(writer.compact(last).await, Ok(last));
    let read = mirror.read(&keys).await.unwrap();
    assert_eq!([7, 8, 9].map(|id| read.keyspaces().contains(&id)), [false, true, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_member_comes_back_with_all_it_gave_out() {
    let group = TestGroup::new(1);
    let pd = group.start(0).await.unwrap();
    let (_, term) = leader(std::slice::from_ref(&pd)).await;
    let (cluster_id, member_id) = (pd.cluster_id(), pd.members.own().id);
    assert_ne!(cluster_id, 0);
    assert_eq!(pd.leadership.wait_for_leader().await.unwrap().id, member_id);

    // IDs start at 1 and are consecutive, also across the end of a window.
    assert_eq!(pd.ids.alloc(term, 1).await, Ok(1));
    assert_eq!(pd.ids.alloc(term, 5).await, Ok(6));
    assert_eq!(pd.ids.alloc(term, 0).await, Ok(7));
    assert_eq!(pd.ids.alloc(term, 2_000).await, Ok(2_007));

    // The replicated state: history from the start, conditions and watches.
    let before = pd.kv.revision();
    let mut watch = pd.kv.watch(KeyRange::prefix("test/"), Some(Revision(1))).unwrap();
    let txn =
        Txn::of(vec![Op::put("test/a", "1")]).when(Compare::absent("test/a")).otherwise(Op::get("test/a"));
    let done = pd.kv.writer(term).txn(txn.clone()).await.unwrap();
    assert!(done.succeeded && done.revision > before);
    assert!(!pd.kv.writer(term).txn(txn).await.unwrap().succeeded);
    let seen = watch.next().await.unwrap();
    assert_eq!((seen.events.len(), seen.events[0].kv.key.as_ref()), (1, &b"test/a"[..]));
    let stale = pd.kv.writer(Term(term.0 - 1)).put("test/b", "2").await.unwrap_err();
    assert!(matches!(stale, KvError::Propose(_)), "{stale}");

    let last = pd.tso.request(10).await.unwrap().timestamp;
    pd.leadership.resign().await;
    pd.stop().await;
    assert_eq!(pd.leadership.check(), Err(NotLeader));
    drop((pd, watch));

    let pd = group.start(0).await.unwrap();
    let (_, next_term) = leader(std::slice::from_ref(&pd)).await;
    assert!(next_term > term);
    assert_eq!((pd.cluster_id(), pd.members.own().id), (cluster_id, member_id));
    assert_eq!(pd.kv.get(b"test/a").unwrap().unwrap().value, "1");
    assert_eq!(pd.ids.alloc(next_term, 1).await, Ok(2_008), "behind all that was reserved");
    assert!(pd.tso.request(1).await.unwrap().timestamp > last);
    pd.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_voted_does_not_start_without_its_raft_log() {
    let group = TestGroup::new(1);
    let mut members = group.start_all().await;
    leader(&members).await;
    stop_named(&mut members, &["pd1"]).await;
    std::fs::remove_dir_all(group.dir.path().join("pd1/raft")).unwrap();
    let error = group.start(0).await.err().unwrap().to_string();
    assert!(error.contains("the Raft log in") && error.contains("has voted"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_find_each_other_and_outlive_their_leader() {
    let group = TestGroup::new(3);
    let mut members = group.start_all().await;
    let (first, term) = leader(&members).await;
    let leader_id = members[first].members.own().id;
    let ids: BTreeSet<_> = members.iter().map(|member| member.members.own().id).collect();
    assert_eq!(ids.len(), 3);

    // All members name the same leader, and only that one serves.
    for (i, member) in members.iter().enumerate() {
        assert_eq!(member.leadership.wait_for_leader().await.unwrap().id, leader_id);
        assert_eq!(member.cluster_id(), members[first].cluster_id());
        let listed: Vec<_> = member.members.list().into_iter().map(|member| member.id).collect();
        assert_eq!(listed, ids.iter().copied().collect::<Vec<_>>());
        if i != first {
            assert_eq!(member.leadership.serve().await, Err(NotLeader));
            assert_eq!(member.tso.request(1).await, Err(TsoError::NotLeader));
            assert!(member.kv.writer(term).put("k", "v").await.is_err());
            assert_eq!(members[first].members.healthy(member.members.own().id), Some(true));
        }
    }
    let leader_record = format!("/pd/{}/leader", members[first].cluster_id());
    until("records are replicated", || {
        members.iter().all(|member| {
            member.kv.get(leader_record.as_bytes()).unwrap().is_some()
                && member.members.list().iter().all(|member| !member.binary_version.is_empty())
        })
    })
    .await;
    let first_id = members[first].ids.alloc(term, 1).await.unwrap();
    let first_timestamp = members[first].tso.request(1).await.unwrap().timestamp;
    assert!(first_timestamp > Timestamp::default());

    // The leader transfers leadership and stops. The next leader continues above all timestamps and IDs that
    // it allocated.
    let lost = members[first].leadership.lost(term);
    members[first].leadership.resign().await;
    lost.await;
    assert_eq!(members[first].tso.request(1).await, Err(TsoError::NotLeader));
    let stopped = members.remove(first);
    stopped.stop().await;
    drop(stopped);
    let (second, next_term) = leader(&members).await;
    assert!(next_term > term);
    assert!(members[second].tso.request(1).await.unwrap().timestamp > first_timestamp);
    assert!(members[second].ids.alloc(next_term, 1).await.unwrap() > first_id);
    assert!(members[second].kv.writer(term).put("k", "v").await.is_err(), "of the former term");

    // The member starts again and catches up.
    members[second].kv.writer(next_term).put("written/meanwhile", "yes").await.unwrap();
    let back = group.start(first).await.unwrap();
    until("the member catches up", || back.kv.get(b"written/meanwhile").unwrap().is_some()).await;

    // With an empty directory it would be a different member with the same name.
    back.stop().await;
    drop(back);
    let wiped = group.dir.path().join("wiped");
    let flags = Flags { data_dir: Some(wiped), ..group.configs[first].clone() };
    let refused = start_member(&flags, 0).await.err().unwrap().to_string();
    assert!(refused.contains("its data directory was lost or replaced"), "{refused}");
    for member in &members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_mean_different_groups_do_not_begin() {
    let group = TestGroup::new(2);
    let mut other = group.configs[1].clone();
    other.initial_cluster = Some(format!("{},pd3={}", other.initial_cluster.unwrap(), free_url()));
    // The member that asks first is rejected and ends. The other one continues to wait for it.
    let error = tokio::select! {
        ended = Pd::start(Config::load(&group.configs[0]).unwrap()) => ended.err().unwrap(),
        ended = Pd::start(Config::load(&other).unwrap()) => ended.err().unwrap(),
    };
    assert!(error.to_string().contains("all initial members need the same"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_for_long_gets_a_snapshot() {
    let group = TestGroup::new(3);
    let mut members = group.start_all().await;
    let (leading, _) = leader(&members).await;
    let away = (leading + 1) % 3;
    let gone = members.remove(away);
    gone.stop().await;
    drop(gone);
    let status = |leading: usize| members[leading].raft.status(PD_GROUP).unwrap().borrow().clone();
    let missing = status(leader(&members).await.0).last + 1;
    // Write until the log no longer contains the entries that the member lacks. On a busy machine, the leader
    // may change meanwhile.
    let kv = loop {
        let (leading, term) = leader(&members).await;
        let kv = &members[leading].kv;
        if status(leading).first > missing {
            break kv;
        }
        futures::stream::iter(0..2_000u32)
            .for_each_concurrent(512, |i| async move {
                // A write that failed because the leader changed is missing on all members.
                let _ = kv.writer(term).put(format!("many/{}", i % 500), i.to_string()).await;
            })
            .await;
    };
    let back = group.start(away).await.unwrap();
    let all = KeyRange::prefix("many/");
    let expected = kv.range(&all, 0, None).unwrap().kvs;
    until("the member has all", || back.kv.range(&all, 0, None).unwrap().kvs == expected).await;
    // The counter rises when the installation has ended, which is shortly after readers see the data.
    until("it came by snapshot", || back.raft.counters().snapshots_received.load(Ordering::Relaxed) == 1)
        .await;
    // The history is the same, too.
    let old = Revision(kv.revision().0 - 5_000);
    assert_eq!(back.kv.range(&all, 0, Some(old)).unwrap().kvs, kv.range(&all, 0, Some(old)).unwrap().kvs);
    for member in members.iter().chain([&back]) {
        member.stop().await;
    }
}

/// A group of five in which only pd4 and pd5 run. They joined after pd3 had stopped, so pd3 knows no member
/// that could bring it up to date.
async fn group_that_grew_without_pd3() -> (TestGroup, Vec<Pd>) {
    let mut group = TestGroup::new(3);
    let mut members = group.start_all().await;
    write_to_all(&members, "before").await;
    stop_named(&mut members, &["pd3"]).await;
    for name in ["pd4", "pd5"] {
        let joined = group.join(name, &members).await;
        members.push(joined);
    }
    until_voters(&members, 5).await;
    stop_named(&mut members, &["pd1", "pd2"]).await;
    (group, members)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_forms_a_majority_with_members_that_joined_while_it_was_away() {
    let (group, mut members) = group_that_grew_without_pd3().await;
    members.push(group.start(2).await.unwrap());
    write_to_all(&members, "after").await;
    stop_named(&mut members, &["pd3", "pd4", "pd5"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_returns_at_another_address_finds_new_members_in_initial_cluster() {
    let (mut group, mut members) = group_that_grew_without_pd3().await;
    group.move_member(2);
    let entry =
        |flags: &Flags| format!("{}={}", flags.name.as_ref().unwrap(), flags.peer_urls.as_ref().unwrap());
    group.configs[2].initial_cluster =
        Some(group.configs[2..].iter().map(entry).collect::<Vec<_>>().join(","));
    members.push(group.start(2).await.unwrap());
    write_to_all(&members, "after").await;
    stop_named(&mut members, &["pd3", "pd4", "pd5"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_forms_a_majority_with_members_that_were_replaced_while_it_was_away() {
    let mut group = TestGroup::new(5);
    let mut members = group.start_all().await;
    write_to_all(&members, "before").await;
    stop_named(&mut members, &["pd3"]).await;
    for name in ["pd1", "pd2"] {
        let former =
            members.iter().map(|member| member.members.own()).find(|own| own.name == name).unwrap().id;
        stop_named(&mut members, &[name]).await;
        let begun = Instant::now();
        while let Err(error) = members[leader(&members).await.0].membership.remove(former).await {
            assert!(begun.elapsed() < TIMEOUT, "{name} is not removed: {error}");
        }
        let replacement = group.join(name, &members).await;
        members.push(replacement);
        until_voters(&members, 5).await;
    }

    stop_named(&mut members, &["pd4", "pd5"]).await;
    members.push(group.start(2).await.unwrap());
    write_to_all(&members, "after").await;
    stop_named(&mut members, &["pd1", "pd2", "pd3"]).await;
}

/// Neither of the two has the other's address, so the member must learn the leader's address from a follower.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_returns_at_another_address_finds_a_leader_that_has_moved() {
    let mut group = TestGroup::new(3);
    let mut members = group.start_all().await;
    write_to_all(&members, "before").await;
    stop_named(&mut members, &["pd1", "pd3"]).await;
    group.move_member(0);
    members.push(group.start(0).await.unwrap());
    let (stayed, moved) = (&members[0], &members[1]);
    let own = moved.members.own();
    until("the new address is recorded", || stayed.members.list().contains(own)).await;
    let begun = Instant::now();
    while moved.leadership.check().is_err() {
        assert!(begun.elapsed() < TIMEOUT, "pd1 does not lead");
        // The request fails while pd2 does not lead or pd1 lags behind.
        let _ = stayed.raft.transfer_leader(PD_GROUP, own.id.0).await;
        sleep(Duration::from_millis(20)).await;
    }

    group.move_member(2);
    members.push(group.start(2).await.unwrap());
    write_to_all(&members, "after").await;
    // It saw the leader before it had the new record. Forwarding and the dashboard use these URLs.
    until("pd3 has the present URLs of its leader", || {
        let leader = members[2].leadership.state().leader;
        leader.is_some_and(|leader| members.iter().any(|it| it.members.own().peer_urls == leader.peer_urls))
    })
    .await;
    stop_named(&mut members, &["pd1", "pd2", "pd3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_far_ahead_gets_into_no_timestamp() {
    let group = TestGroup::new(3);
    let members = group.start_all().await;
    let (first, _) = leader(&members).await;
    let given = members[first].tso.request(1).await.unwrap().timestamp.physical_ms;
    for member in &members {
        member.stop().await;
    }
    drop(members);

    // All members start again except the third, whose address accepts connections and never responds. The
    // clock of the first one is an hour ahead.
    let address = group.configs[2].peer_urls.as_deref().unwrap().strip_prefix("http://").unwrap().to_owned();
    let begun = Instant::now();
    let _silent = loop {
        match std::net::TcpListener::bind(&address) {
            Ok(listener) => break listener,
            Err(error) => assert!(begun.elapsed() < TIMEOUT, "{error}"),
        }
        sleep(Duration::from_millis(20)).await;
    };
    let (wrong, right) = tokio::join!(start_member(&group.configs[0], HOUR_MS), group.start(1));
    let members = [wrong.unwrap(), right.unwrap()];
    // The test ends only after the member with the wrong clock has led, whichever leads first.
    let mut led = false;
    while !led {
        let (leading, _) = leader(&members).await;
        let now = members[leading].tso.request(1).await.map(|reply| reply.timestamp.physical_ms);
        if let Ok(now) = now {
            let after = now - given;
            assert!((0..HOUR_MS / 2).contains(&after), "member {leading} is {after} ms on");
            led = leading == 0;
        }
        if !led {
            members[leading].leadership.resign().await;
        }
        assert!(begun.elapsed() < TIMEOUT, "the first member does not lead");
    }
    for member in &members {
        member.stop().await;
    }
}

/// The next leader reads the stored time of a store's last heartbeat, and counts the store's silence from
/// there.
#[tokio::test(flavor = "multi_thread")]
async fn the_times_of_heartbeats_are_of_the_clock_that_timestamps_follow() {
    let group = TestGroup::new(1);
    let begun = Instant::now();
    for first in [true, false] {
        // The clock of this member differs from the system's clock. The reason does not matter here.
        let pd = Arc::new(start_member(&group.configs[0], -HOUR_MS).await.unwrap());
        leader(std::slice::from_ref(&pd)).await;
        let metrics = Arc::new(Metrics::default());
        let stop = CancellationToken::new();
        let sessions = LeaderSessions::start(Arc::clone(&pd), metrics, stop.clone());
        let session = sessions.serve().await.unwrap();
        if first {
            let (store, region) = first_store();
            assert!(session.bootstrap(Some(store), Some(region)).await.is_ok());
            let cluster = session.cluster().unwrap();
            cluster.store_heartbeat(pdpb::StoreStats { store_id: 1, ..Default::default() }).await.unwrap();
            let key = Keys::new(pd.cluster_id()).store(1);
            let kept = loop {
                let record = pd.kv.get(&key).unwrap().unwrap();
                let meta = metapb::Store::decode(record.value).unwrap();
                if meta.last_heartbeat > 0 {
                    break meta.last_heartbeat / 1_000_000;
                }
                assert!(begun.elapsed() < TIMEOUT, "it is not kept");
                sleep(Duration::from_millis(10)).await;
            };
            assert!((pd.clock.now_ms() - kept).abs() < HOUR_MS / 2, "{kept}");
        } else {
            let cluster = session.cluster().unwrap();
            assert!((pd.clock.now_ms() - cluster.now_ns() / 1_000_000).abs() < HOUR_MS / 2);
            let silent_ms = cluster.plan(|planner, now| {
                let standing = planner.survey_store(now, StoreId(1)).unwrap();
                now.ms_since(standing.status.silent_since)
            });
            let silent_ms = silent_ms.await.unwrap();
            assert!(silent_ms < HOUR_MS.unsigned_abs() / 2, "{silent_ms}");
        }
        stop.cancel();
        pd.stop().await;
    }
}

/// The first release kept the stores of `evict-leader-scheduler` in the configuration, and the settings of
/// all other schedulers in records of their own.
#[tokio::test(flavor = "multi_thread")]
async fn schedulers_of_the_first_release_keep_their_settings() {
    let group = TestGroup::new(1);
    let old = [
        json!({"type": "balance-region", "args": null, "disable": true, "args-payload": ""}),
        json!({"type": "balance-leader", "args": null, "disable": false, "args-payload": ""}),
        // The first release did not know this scheduler, and did not check it.
        json!({"type": "scatter-range", "args": ["a"], "disable": false, "args-payload": ""}),
        json!({
            "type": "evict-leader", "args": null, "disable": false,
            "args-payload": r#"{"store-id-ranges":{"2":[{"end-key":"","start-key":""}]},"batch":5}"#,
        }),
    ];
    for is_old in [true, false] {
        let pd = Arc::new(group.start(0).await.unwrap());
        let (_, term) = leader(std::slice::from_ref(&pd)).await;
        let stop = CancellationToken::new();
        let sessions = LeaderSessions::start(Arc::clone(&pd), Arc::default(), stop.clone());
        sessions.serve().await.unwrap();
        let keys = Keys::new(pd.cluster_id());
        if is_old {
            let config = pd.kv.get(&keys.config()).unwrap().unwrap().value;
            let mut config: Value = serde_json::from_slice(&config).unwrap();
            config["schedule"]["schedulers-v2"] = json!(old);
            let leader = r#"{"ranges":[{"end-key":"","start-key":""}],"batch":9}"#;
            // A takeover from tikv/pd left this record, and nothing has changed it since.
            let evict = r#"{"store-id-ranges":{"7":[]},"batch":3}"#;
            let records = vec![
                Op::put(keys.config(), config.to_string()),
                Op::put(keys.scheduler_config("balance-leader-scheduler"), leader),
                Op::put(keys.scheduler_config("evict-leader-scheduler"), evict),
            ];
            pd.kv.writer(term).txn(Txn::of(records)).await.unwrap();
        } else {
            let settings = pd.replicated_config.now();
            let entries = &settings.schedule.schedulers_v2;
            assert_eq!(schedulers::shown(entries, SchedulerName::BalanceLeader, &[])["batch"], 9);
            let evicted = LeaderStores::of(entries, SchedulerName::EvictLeader);
            assert_eq!(
                (evicted.store_id_ranges.keys().collect::<Vec<_>>(), evicted.batch),
                (vec![&2], Some(5))
            );
            let runs = settings.planner_config().schedulers;
            assert!(runs.iter().eq([&SchedulerName::BalanceLeader, &SchedulerName::EvictLeader]), "{runs:?}");
        }
        stop.cancel();
        pd.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_leaves_only_from_a_leader() {
    let group = TestGroup::new(1);
    let pd = Arc::new(group.start(0).await.unwrap());
    leader(std::slice::from_ref(&pd)).await;
    let sessions = LeaderSessions::start(Arc::clone(&pd), Arc::default(), CancellationToken::new());
    let session = sessions.serve().await.unwrap();
    let context = pd_front::RequestContext::for_test(&pd.limits);
    let calls = ConfirmedSessions::new(&sessions, &context);
    // This call has read the state before leadership is lost, and responds after that.
    let late = calls.of_etcd().respond(|session| async move {
        session.ended().await;
        Err::<tonic::Response<pdpb::GetStoreResponse>, _>(tonic::Status::not_found("key not found"))
    });
    let mut late = std::pin::pin!(late);
    assert!(futures::poll!(late.as_mut()).is_pending());
    for ends in [false, true] {
        let header = Some(pdpb::RequestHeader { cluster_id: pd.cluster_id(), ..Default::default() });
        let request = tonic::Request::new(pdpb::GetStoreRequest { header, store_id: 7 });
        let pd = Arc::clone(&pd);
        let work = |_, request: pdpb::GetStoreRequest| async move {
            // Leadership is lost between the read of the state and the response.
            if ends {
                pd.stop().await;
            }
            Err::<pdpb::GetStoreResponse, _>(PdError::unknown(format!(
                "store {} not found",
                request.store_id
            )))
        };
        let response = calls.lead(request, work).await;
        if ends {
            let status = response.unwrap_err();
            assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
        } else {
            let error = response.unwrap().into_inner().header.unwrap().error.unwrap();
            assert_eq!(error.message, "store 7 not found");
        }
    }
    let status = tokio::time::timeout(TIMEOUT, late).await.expect("it waits on").unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: leader changed"));
    // A call that still waits for something gets the same error.
    let waits = session.during(std::future::pending::<()>());
    assert_eq!(tokio::time::timeout(TIMEOUT, waits).await.expect("it waits on"), Err(NotLeader));
}

/// Transfers leadership from whichever member leads, until the last member leads and the former leader is a
/// learner.
async fn swap_with_last(members: &[Pd], is_named: bool) {
    let (begun, last) = (Instant::now(), members.len() - 1);
    let to = is_named.then(|| members[last].members.own().id);
    loop {
        let (leading, _) = leader(members).await;
        if leading == last {
            break;
        }
        // On a busy machine, the learner may respond too late.
        let result = members[leading].membership.transfer(to).await;
        assert!(begun.elapsed() < TIMEOUT, "{result:?}");
    }
    until("one of the other members is a learner", || {
        members.iter().all(|member| {
            let conf = member.raft.status(PD_GROUP).unwrap().borrow().conf_state.clone();
            (conf.voters.len(), conf.learners.len()) == (last, 1)
                && conf.voters.contains(&members[last].members.own().id.0)
        })
    })
    .await;
}

/// These are the steps of a rolling update of two members, and then those of moving a single member to
/// another machine.
#[tokio::test(flavor = "multi_thread")]
async fn the_second_member_can_take_over_and_replace_the_first() {
    let mut group = TestGroup::new(1);
    let mut members = group.start_all().await;
    leader(&members).await;
    members.push(group.join("pd2", &members).await);
    swap_with_last(&members, false).await;
    stop_named(&mut members, &["pd1"]).await;
    write_to_all(&members, "test/without the former leader").await;

    members.push(group.start(0).await.unwrap());
    let (begun, only_voter) = (Instant::now(), members[0].members.own().id);
    while let Err(error) = members[leader(&members).await.0].membership.remove(only_voter).await {
        assert!(begun.elapsed() < TIMEOUT, "{error}");
    }
    until_voters(&members[1..], 1).await;
    stop_named(&mut members, &["pd2"]).await;
    write_to_all(&members, "test/without the removed member").await;
    stop_named(&mut members, &["pd1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fourth_member_swaps_places_with_the_leader() {
    let mut group = TestGroup::new(3);
    let mut members = group.start_all().await;
    leader(&members).await;
    members.push(group.join("pd4", &members).await);
    swap_with_last(&members, true).await;
    write_to_all(&members, "test/after the swap").await;
    stop_named(&mut members, &["pd1", "pd2", "pd3", "pd4"]).await;
}
