//! Messages that raft-rs must not see, and situations that a member must survive. Each test has one fact of
//! the rules.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::wire::kind;
use crate::cluster::{Cluster, GROUP, Ledger, change, eventually, pd};
use parking_lot::Mutex;
use proto::eraftpb::{ConfChangeType, Entry, Message, MessageType};
use proto::raftcore::Envelope;
use raft_core::{Error, GroupConfig, Role, Runtime, RuntimeConfig, Start};

fn envelope(message: Message) -> Envelope {
    Envelope { group_id: GROUP, message: Some(message), ..Envelope::default() }
}

fn follower_of(leader: u64) -> u64 {
    (1..=3).find(|id| *id != leader).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_4_proposals_from_the_network_are_dropped() {
    let cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let term = cluster.status(leader).term;
    let entries = vec![Entry { data: "forwarded".into(), ..Entry::default() }];
    for term in [0, term] {
        let msg_type = MessageType::MsgPropose as i32;
        let from = follower_of(leader);
        let message =
            Message { msg_type, from, to: leader, term, entries: entries.clone(), ..Message::default() };
        cluster.wire.deliver(envelope(message));
    }
    cluster.write("own").await;
    cluster.holds(leader, &["own"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_5_a_machine_ahead_of_the_synced_commit_starts() {
    let mut cluster = Cluster::bootstrapped(1, pd).await;
    for n in 0..20 {
        cluster.write(&n.to_string()).await;
    }
    // The commit of the last entries is in no synced write yet. The state machine already has them durably.
    cluster.member(1).book.save().unwrap();
    cluster.kill(1);
    cluster.restart(1).await;
    cluster.write("more").await;
    assert_eq!(cluster.member(1).book.records().len(), 21);
    assert!(!cluster.member(1).book.applied_twice());
}

fn log_file(cluster: &Cluster, id: u64) -> std::path::PathBuf {
    let directory = std::fs::read_dir(cluster.member(id).dir.path().join("raft/log")).unwrap();
    let files = directory.map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|e| e == "raftlog")).max().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_3_a_torn_write_is_cut_and_a_damaged_record_stops_the_member() {
    let mut cluster = Cluster::bootstrapped(3, pd).await;
    let all: Vec<String> = (0..20).map(|n| n.to_string()).collect();
    for record in &all {
        cluster.write(record).await;
    }
    let member = follower_of(cluster.leader().await);
    cluster.kill(member);
    let file = log_file(&cluster, member);
    let good = std::fs::read(&file).unwrap();
    for at in [good.len() / 2, good.len() - 1] {
        let mut bad = good.clone();
        bad[at] ^= 1;
        std::fs::write(&file, &bad).unwrap();
        let config = RuntimeConfig::pd(cluster.member(member).dir.path().join("raft"));
        let refused = Runtime::start(config, cluster.wire.clone(), Box::new(|_| {})).err().unwrap();
        assert!(matches!(refused, Error::Damaged { .. }), "{refused}");
        assert_eq!(std::fs::read(&file).unwrap(), bad);
    }
    // The kill interrupted a write, which left the beginning of one more record. Nothing that was
    // acknowledged may be cut.
    std::fs::write(&file, [&good[..], &[0, 0, 0, 0, 0, 1, 2]].concat()).unwrap();
    cluster.restart(member).await;
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    cluster.holds(member, &all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_3_a_log_cannot_be_used_under_the_id_of_another_member() {
    let mut cluster = Cluster::bootstrapped(1, pd).await;
    cluster.write("a").await;
    // The log of this member begins again with a snapshot.
    cluster.add(2);
    cluster.begin(2, Start::Empty).await;
    cluster.change(change(&[(ConfChangeType::AddLearnerNode, 2)])).await.unwrap();
    cluster.holds(2, &["a"]).await;

    for (owner, other) in [(2, 1), (1, 2)] {
        cluster.kill(owner);
        cluster.up(owner);
        let ledger = Box::new(Ledger::new(cluster.member(owner).book.clone()));
        let error = cluster.handle(owner).create(GROUP, pd(other), Start::Restart, ledger).await.unwrap_err();
        assert!(error.to_string().contains(&format!("belongs to member {owner}, not to {other}")), "{error}");
        cluster.begin(owner, Start::Restart).await;
    }
    cluster.write("b").await;
    cluster.holds(2, &["a", "b"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_3_a_commit_beyond_the_log_silences_and_is_no_reason_to_panic() {
    let cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let behind = follower_of(leader);
    cluster.write("0").await;
    cluster.holds(behind, &["0"]).await;
    assert!(!cluster.status(behind).lost_entries);
    let msg_type = MessageType::MsgHeartbeat as i32;
    let term = cluster.status(leader).term;
    let message = Message { msg_type, from: leader, to: behind, term, commit: 1 << 40, ..Message::default() };
    cluster.wire.deliver(envelope(Message { from: 0, ..message.clone() }));
    cluster.write("a").await;
    cluster.holds(behind, &["0", "a"]).await;
    assert!(!cluster.status(behind).lost_entries, "nobody's word counts for nothing");
    cluster.wire.deliver(envelope(message));
    eventually("the loss is reported", || cluster.status(behind).lost_entries.then_some(())).await;
    cluster.write("b").await;
    let silent = eventually("the leader hears nothing of it", || {
        let progress = cluster.status(leader).progress.into_iter().find(|p| p.id == behind).unwrap();
        (progress.heard_ms > 500).then_some(progress)
    })
    .await;
    assert!(silent.matched < cluster.status(leader).last, "it acknowledges nothing");
    assert_eq!(cluster.status(behind).leader, 0);
    cluster.holds(behind, &["0", "a"]).await;
}

fn copy_directory(from: &std::path::Path, to: &std::path::Path) {
    let _ = std::fs::remove_dir_all(to);
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// An old copy of a voter comes back. As soon as it knows of its loss, its leader is cut off. The only member
/// that then asks for its vote lacks an acknowledged entry.
#[tokio::test(flavor = "multi_thread")]
async fn rule_3_a_member_that_lost_entries_neither_votes_nor_leads() {
    let mut cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let copied = follower_of(leader);
    let third = (1..=3).find(|id| *id != leader && *id != copied).unwrap();
    cluster.write("old").await;
    cluster.holds(copied, &["old"]).await;
    cluster.holds(third, &["old"]).await;
    let copy = tempfile::tempdir().unwrap();
    // The third member gets heartbeats from its leader, but no entries.
    cluster
        .wire
        .watch(move |e| !(kind(e) == MessageType::MsgAppend && e.message.as_ref().unwrap().to == third));
    cluster.kill(copied);
    copy_directory(cluster.member(copied).dir.path(), copy.path());
    cluster.restart(copied).await;
    let acknowledged = cluster.write("new").await;
    cluster.holds(copied, &["old", "new"]).await;
    cluster.kill(copied);
    copy_directory(copy.path(), cluster.member(copied).dir.path());
    cluster.restart(copied).await;
    eventually("the loss is reported", || cluster.status(copied).lost_entries.then_some(())).await;
    assert_eq!(cluster.status(leader).term, acknowledged.term, "the leader has led all the time");

    for restarted in [false, true] {
        if restarted {
            cluster.kill(copied);
            cluster.restart(copied).await;
            assert!(cluster.status(copied).lost_entries, "it remembers");
        }
        cluster.wire.isolate(leader, &[copied, third]);
        let asked = Arc::new(Mutex::new((0, Vec::new())));
        let seen = asked.clone();
        cluster.wire.watch(move |envelope| {
            let message = envelope.message.as_ref().unwrap();
            let mut seen = seen.lock();
            if message.to == copied && kind(envelope) == MessageType::MsgRequestPreVote {
                seen.0 += 1;
            }
            if message.from == copied {
                seen.1.push(kind(envelope));
            }
            true
        });
        eventually("it was asked for its vote", || (asked.lock().0 >= 4).then_some(())).await;
        let order = Message {
            msg_type: MessageType::MsgTimeoutNow as i32,
            from: third,
            to: copied,
            term: cluster.status(third).term,
            ..Message::default()
        };
        cluster.wire.deliver(envelope(order));
        eventually("it was asked again", || (asked.lock().0 >= 6).then_some(())).await;
        assert_eq!(asked.lock().1, [], "it says nothing");
        assert_ne!(cluster.status(third).role, Role::Leader);
        assert_eq!(cluster.status(copied).role, Role::Follower);
        cluster.wire.unwatch();
        cluster.wire.heal();
        // The members that lost nothing go on, and have all acknowledged entries.
        cluster.leader_among(&[leader, third]).await;
    }
    cluster.write("more").await;
    cluster.holds(leader, &["old", "new", "more"]).await;
    cluster.holds(third, &["old", "new", "more"]).await;
}

/// A member comes back and receives nothing from its leader, which is alive and leads the third member. The
/// tests in `group/listening.rs` check when the member stops listening, because they control the clock.
#[tokio::test(flavor = "multi_thread")]
async fn rule_3_a_member_that_has_just_started_only_listens_until_a_leader_sends_a_message() {
    let mut cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let back = follower_of(leader);
    let third = (1..=3).find(|id| *id != leader && *id != back).unwrap();
    cluster.write("a").await;
    cluster.holds(third, &["a"]).await;
    cluster.kill(back);
    let term = cluster.status(leader).term;
    let said = Arc::new(Mutex::new((0, Vec::new())));
    let seen = said.clone();
    cluster.wire.watch(move |envelope| {
        let message = envelope.message.as_ref().unwrap();
        let mut seen = seen.lock();
        if message.from == back && envelope.ping_ns == 0 && envelope.pong_ns == 0 {
            match envelope.started_ns {
                0 => seen.1.push(kind(envelope)),
                _ => seen.0 += 1,
            }
        }
        !(message.from == leader && message.to == back)
    });
    // The member listens for at least 3 s and at most 12 s. That is far longer than a busy machine needs for
    // the next steps.
    cluster.config = |id| GroupConfig { election_tick: 300, ..pd(id) };
    cluster.restart(back).await;
    let ask = |msg_type: MessageType, term| {
        let message =
            Message { msg_type: msg_type as i32, from: third, to: back, term, ..Message::default() };
        envelope(Message { log_term: term, index: 1 << 40, ..message })
    };
    eventually("it says hello", || (said.lock().0 > 0).then_some(())).await;
    // These messages were sent before the restart.
    cluster.wire.deliver(ask(MessageType::MsgTimeoutNow, term));
    cluster.wire.deliver(ask(MessageType::MsgRequestPreVote, term + 1));
    let so_far = said.lock().0;
    eventually("it goes on", || (said.lock().0 > so_far + 2).then_some(())).await;
    assert_eq!(said.lock().1, [], "it votes for nobody, itself neither");
    cluster.wire.unwatch();
    cluster.write("b").await;
    cluster.holds(back, &["a", "b"]).await;
    assert_eq!(cluster.status(leader).term, term, "the leader has led all the time");
}

/// The lost entry was acknowledged and is not committed yet. Two of five members have it, and no other can
/// get it.
#[tokio::test(flavor = "multi_thread")]
async fn rule_3_what_is_acknowledged_and_not_committed_is_missed_as_well() {
    let mut cluster = Cluster::bootstrapped(5, pd).await;
    let leader = cluster.leader().await;
    let copied = follower_of(leader);
    let old = cluster.write("old").await;
    for id in 1..=5 {
        cluster.holds(id, &["old"]).await;
    }
    let copy = tempfile::tempdir().unwrap();
    cluster.kill(copied);
    copy_directory(cluster.member(copied).dir.path(), copy.path());
    cluster.restart(copied).await;
    let acknowledged = |cluster: &Cluster| {
        let progress = cluster.status(leader).progress;
        progress.into_iter().find(|p| p.id == copied).map_or(0, |p| p.matched)
    };
    eventually("it is back", || {
        (acknowledged(&cluster) >= old.index && cluster.status(copied).leader == leader).then_some(())
    })
    .await;
    // From now on, the others get only heartbeats from their leader.
    cluster
        .wire
        .watch(move |e| kind(e) != MessageType::MsgAppend || e.message.as_ref().unwrap().to == copied);
    let writer = cluster.handle(leader);
    let write = tokio::spawn(async move { writer.propose(GROUP, None, "new".into()).await });
    eventually("it holds what nobody else does", || {
        let status = cluster.status(leader);
        (acknowledged(&cluster) == status.last && status.last > status.committed).then_some(())
    })
    .await;
    cluster.kill(copied);
    copy_directory(copy.path(), cluster.member(copied).dir.path());
    cluster.restart(copied).await;
    eventually("the loss is reported", || cluster.status(copied).lost_entries.then_some(())).await;
    cluster.wire.unwatch();
    write.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_3_an_old_rejection_is_no_loss() {
    let cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let member = follower_of(leader);
    for n in 0..10 {
        cluster.write(&n.to_string()).await;
    }
    let of = || cluster.status(leader).progress.into_iter().find(|p| p.id == member).unwrap();
    eventually("all is matched", || (of().matched == cluster.status(leader).last).then_some(())).await;
    let rejection = Message {
        msg_type: MessageType::MsgAppendResponse as i32,
        from: member,
        to: leader,
        term: cluster.status(leader).term,
        index: 9,
        reject: true,
        reject_hint: 3,
        log_term: 1,
        ..Message::default()
    };
    // This rejection was delayed. It responds to an earlier message than the last acknowledgement did.
    cluster.wire.deliver(Envelope { echo_ns: 1, ..envelope(rejection.clone()) });
    cluster.write("after").await;
    assert!(!of().lost_entries);
    // This rejection responds to a later message.
    cluster
        .wire
        .deliver(Envelope { echo_ns: raft_core::BootTime::now().0 + (1 << 40), ..envelope(rejection) });
    eventually("its leader knows", || of().lost_entries.then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_reports_members_that_respond_and_do_not_follow() {
    let cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let stuck = follower_of(leader);
    cluster.write("a").await;
    cluster.holds(stuck, &["a"]).await;
    cluster
        .wire
        .watch(move |e| !(kind(e) == MessageType::MsgAppend && e.message.as_ref().unwrap().to == stuck));
    cluster.write("b").await;
    let of = |id| cluster.status(leader).progress.into_iter().find(|p| p.id == id).unwrap();
    let other = (1..=3).find(|id| *id != leader && *id != stuck).unwrap();
    eventually("it takes nothing", || (of(stuck).stuck_ms > 1_000).then_some(())).await;
    let (silent, follows) = (of(stuck).heard_ms, of(other).stuck_ms);
    assert!(silent < 1_000 && follows < 1_000, "{silent} {follows}");
    cluster.wire.unwatch();
    // The leader now probes the member, and finds out which entries it lacks.
    cluster.handle(leader).report_unreachable(GROUP, stuck);
    cluster.write("c").await;
    cluster.holds(stuck, &["a", "b", "c"]).await;
    eventually("it follows again", || (of(stuck).stuck_ms < 1_000).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_13_a_rejection_below_what_is_matched_does_not_set_a_probe_back() {
    let cluster = Cluster::bootstrapped(3, pd).await;
    for n in 0..10 {
        cluster.write(&n.to_string()).await;
    }
    let leader = cluster.leader().await;
    let member = follower_of(leader);
    let matched = eventually("all is matched", || {
        let status = cluster.status(leader);
        let found = status.progress.iter().find(|p| p.id == member).map(|p| p.matched);
        found.filter(|m| *m == status.last)
    })
    .await;
    let lowest: Arc<Mutex<u64>> = Arc::new(Mutex::new(u64::MAX));
    let seen = lowest.clone();
    cluster.wire.watch(move |envelope| {
        let message = envelope.message.as_ref().unwrap();
        if kind(envelope) == MessageType::MsgAppend && message.to == member {
            let mut lowest = seen.lock();
            *lowest = message.index.min(*lowest);
        }
        true
    });
    // The leader probes an unreachable member. Then old rejections arrive.
    cluster.handle(leader).report_unreachable(GROUP, member);
    for index in matched..matched + 4 {
        let message = Message {
            msg_type: MessageType::MsgAppendResponse as i32,
            from: member,
            to: leader,
            term: cluster.status(leader).term,
            index,
            reject: true,
            reject_hint: matched - 5,
            log_term: 1,
            ..Message::default()
        };
        cluster.wire.deliver(envelope(message));
    }
    cluster.write("after").await;
    eventually("it has it", || {
        let has = cluster.member(member).book.records().last().is_some_and(|r| r == "after");
        has.then_some(())
    })
    .await;
    assert!(*lowest.lock() >= matched, "appended from {} though {matched} is matched", *lowest.lock());
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_13_a_member_with_much_unapplied_does_not_campaign() {
    let cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let busy = follower_of(leader);
    let other = (1..=3).find(|id| *id != leader && *id != busy).unwrap();
    cluster.member(busy).book.stall();
    let handle = cluster.handle(leader);
    let writes = (0..5_000).map(|n: u32| {
        let handle = handle.clone();
        async move { handle.propose(GROUP, None, n.to_string().into()).await }
    });
    for result in futures::future::join_all(writes).await {
        result.unwrap();
    }
    eventually("it knows of them", || {
        let status = cluster.status(busy);
        (status.committed > status.applied + 4_500).then_some(())
    })
    .await;
    for id in 1..=3 {
        cluster.wire.isolate(id, &[1, 2, 3]);
    }
    eventually("the other one campaigns", || {
        (cluster.status(other).role == Role::PreCandidate).then_some(())
    })
    .await;
    // Longer than any election timeout of this group, which is below 600 ms.
    tokio::time::sleep(Duration::from_millis(700)).await;
    assert_eq!(cluster.status(busy).role, Role::Follower);
    cluster.member(busy).book.release();
    eventually("then it does", || (cluster.status(busy).role == Role::PreCandidate).then_some(())).await;
    cluster.wire.heal();
    cluster.write("after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nonsense_from_the_network_is_dropped() {
    let cluster = Cluster::bootstrapped(3, pd).await;
    let leader = cluster.leader().await;
    let member = follower_of(leader);
    let term = cluster.status(leader).term;
    let entry = |index, term| Entry { index, term, data: "x".into(), ..Entry::default() };
    let append = |index, entries| Message {
        msg_type: MessageType::MsgAppend as i32,
        from: leader,
        to: member,
        term,
        index,
        log_term: 1,
        entries,
        ..Message::default()
    };
    let nonsense = [
        Message { msg_type: 77, from: leader, to: member, term, ..Message::default() },
        // Gaps, an entry of a later term, no term, a snapshot without its file, and messages that no other
        // member may send.
        append(1, vec![entry(5, term)]),
        append(1, vec![entry(2, term), entry(4, term)]),
        append(1, vec![entry(2, term + 5)]),
        Message { term: 0, ..append(1, vec![entry(2, term)]) },
        Message { msg_type: MessageType::MsgSnapshot as i32, ..append(1, Vec::new()) },
        Message { msg_type: MessageType::MsgHup as i32, ..append(1, Vec::new()) },
        Message { msg_type: MessageType::MsgReadIndex as i32, ..append(1, Vec::new()) },
        Message { msg_type: MessageType::MsgTransferLeader as i32, ..append(1, Vec::new()) },
        Message { from: 0, ..append(1, Vec::new()) },
    ];
    for message in nonsense {
        cluster.wire.deliver(envelope(message));
    }
    cluster.handle(member).step(Envelope { group_id: GROUP, ..Envelope::default() });
    cluster.write("sense").await;
    cluster.holds(member, &["sense"]).await;
}
