//! Rule 2: a member whose state machine hangs must not keep the other members from serving.

use raft_core::{GroupConfig, ProposeError, Role, Start};

use crate::cluster::{Book, Cluster, GROUP, Ledger, eventually, pd, voters};

/// A group of three, with its leader and the two followers.
async fn three(config: fn(u64) -> GroupConfig) -> (Cluster, [u64; 3]) {
    let cluster = Cluster::bootstrapped(3, config).await;
    cluster.write("first").await;
    let leader = cluster.leader().await;
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

/// Makes the state machine of a member hang, and waits until the member has noticed it. The group must have a
/// lease, because its probe entries give the state machine something to hang on.
async fn stall(cluster: &Cluster, id: u64) {
    cluster.member(id).book.stall();
    eventually("the stall", || cluster.handle(id).is_stalled().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_2_a_stalled_leader_transfers_leadership() {
    let (cluster, [leader, second, third]) = three(pd).await;
    cluster.member(leader).book.stall();
    cluster.leader_among(&[second, third]).await;
    cluster.write("second").await;
    cluster.member(leader).book.release();
    cluster.holds(leader, &["first", "second"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_2_leadership_is_not_transferred_to_a_stalled_member() {
    let (cluster, [_, stalled, _]) = three(pd).await;
    stall(&cluster, stalled).await;
    let reported = |id: &u64| cluster.handle(*id).stalled_members(GROUP).contains(&stalled);
    let leader = eventually("the leader knows", || (1..=3).find(reported)).await;
    let refusal = ProposeError::Refused(format!("the state machine of {stalled} is stalled"));
    assert_eq!(cluster.handle(leader).transfer_leader(GROUP, stalled).await, Err(refusal));
    cluster.member(stalled).book.release();
    eventually("the stall is over", || (1..=3).all(|id| !reported(&id)).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_2_a_stalled_member_with_a_long_backlog_votes_for_the_next_leader() {
    // Without a lease there are no probe entries, so both followers end up with the same log.
    let (mut cluster, [leader, stalled, healthy]) = three(|id| GroupConfig { lease: false, ..pd(id) }).await;
    cluster.member(stalled).book.stall();
    let handle = cluster.handle(leader);
    let writes = (0..4_300).map(|n: u32| handle.propose(GROUP, None, n.to_string().into()));
    let last = futures::future::try_join_all(writes).await.unwrap().iter().map(|a| a.index).max().unwrap();
    let has_all = |id| cluster.status(id).committed >= last;
    eventually("both have all entries", || (has_all(stalled) && has_all(healthy)).then_some(())).await;
    cluster.kill(leader);
    cluster.leader_among(&[healthy]).await;
    cluster.write("more").await;
}

/// The healthy member cannot win an election, because it lacks an entry that the stalled member has.
#[tokio::test(flavor = "multi_thread")]
async fn rule_2_a_stalled_member_with_the_newest_entry_passes_it_on_with_its_leadership() {
    let (mut cluster, [leader, stalled, healthy]) = three(pd).await;
    stall(&cluster, stalled).await;
    cluster.wire.isolate(healthy, &[leader, stalled]);
    cluster.write("second").await;
    cluster.kill(leader);
    cluster.wire.heal();
    cluster.leader_among(&[healthy]).await;
    cluster.holds(healthy, &["first", "second"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_2_all_groups_that_share_a_stalled_apply_thread_get_another_leader() {
    const IDLE_GROUPS: std::ops::Range<u64> = 100..150;
    let (cluster, mut members) = three(pd).await;
    for member in &cluster.members {
        let created = IDLE_GROUPS.map(|group| {
            let ledger = Box::new(Ledger::new(Book::open(member.dir.path().join(group.to_string()))));
            let start = Start::Bootstrap(voters(&[1, 2, 3]));
            member.handle().create(group, GroupConfig::region(member.id), start, ledger)
        });
        futures::future::try_join_all(created).await.unwrap();
    }
    let leads = |id, group| cluster.handle(id).status(group).unwrap().borrow().role == Role::Leader;
    let all_led_by = |ids: &[u64]| {
        IDLE_GROUPS.into_iter().all(|group| ids.iter().any(|id| leads(*id, group))).then_some(())
    };
    eventually("each group has a leader", || all_led_by(&[1, 2, 3])).await;
    members.sort_by_cached_key(|id| IDLE_GROUPS.filter(|group| leads(*id, *group)).count());
    let [second, third, stalled] = members;
    cluster.member(stalled).book.stall();
    eventually("the healthy members lead all groups", || all_led_by(&[second, third])).await;
}
