//! A survivor continues with its state, even if it crashes while it starts over. Old members that return
//! exit, and the flag that stays set never splits the new group.

use std::time::Duration;

use bytes::Bytes;
use pd_kv::keys::Keys;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use sim_os::{Crash, Trap};
use tokio::time::{sleep, timeout};

use super::linearizable::client_of;
use crate::chance::{millis, percent};
use crate::node::{Kind, Node};
use crate::report::{self, check};
use crate::world::World;
use crate::{drills, operator};

const KEY: &str = "survives";
/// A service manager may wait 20 s before it starts a crashed process.
const STEP_WITHIN: Duration = Duration::from_secs(60);
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

pub async fn check(world: &'static World) {
    let survivor = world.any_member();
    let mut lost = world.nodes(Kind::Member);
    lost.retain(|node| node.host != survivor.host);
    until("the stores register", async || {
        operator::stores(world).await.is_some_and(|it| it.len() == world.plan.stores)
    })
    .await;
    world.repeat(async |node| world.attempt(client_of(node).put(KEY, "")).await?.ok()).await;
    until("the write arrives", async || has_key(world, survivor, true).await).await;
    sleep(millis(100, 4_000)).await;

    if percent(40) {
        report::fault("outdated survivor", &survivor.name);
        drills::cut(&[survivor.host], &Vec::from_iter(lost.iter().map(|it| it.host)), millis(500, 8_000))
            .await;
    }
    let off: Vec<_> = lost.iter().map(|node| node.keep_down(Some(Crash::PowerCut))).collect();
    force(world, survivor).await;

    // Until a store has reported, the survivor would give way to the old group.
    let provisional = Keys::new(world.header().await.map_or(0, |header| header.cluster_id)).provisional();
    until("the recovery is final", async || {
        count(world, survivor, provisional.clone(), false).await == Some(0)
    })
    .await;

    report::fault("return of old members", "");
    lost.iter().for_each(|node| node.state.lock().is_superseded = true);
    drop(off);
    until("the old members exit", async || lost.iter().all(|node| node.is_gone())).await;

    (0..2).for_each(|_| world.join(world.add(Kind::Member)));
    let has_three_voters = async || survivor.status().is_some_and(|it| it.conf_state.voters.len() == 3);
    until("new members vote", has_three_voters).await;
    let off: Vec<_> =
        world.nodes(Kind::Member).iter().map(|it| it.keep_down(Some(Crash::PowerCut))).collect();
    // The survivor boots first.
    let others = Vec::from_iter(off.into_iter().skip(1));
    sleep(millis(100, 6_000)).await;
    drop(others);
    until("the new group serves", async || has_key(world, survivor, false).await).await;
    check!(has_three_voters().await, "the flag has split the new group");
    report::checked("recoveries", 1);
}

/// Returns once the survivor serves alone.
async fn force(world: &World, survivor: &'static Node) {
    report::fault("forced new cluster", &survivor.name);
    survivor.state.lock().is_forced = true;
    survivor.kill_and_restart();

    let crash = if percent(70) { Crash::PowerCut } else { Crash::Kill };
    let trap = Trap { crash, after: rand::random_range(0..200), waits_for_name: percent(50) };
    survivor.host.change_disk(|disk| disk.trap = Some(trap));
    until("the survivor serves its state", async || has_key(world, survivor, false).await).await;
    survivor.host.change_disk(|disk| disk.trap = None);
    if survivor.host.change_disk(|disk| std::mem::take(&mut disk.has_trapped)) {
        report::count_fault("crash at disk call");
        until("the survivor serves again", async || has_key(world, survivor, false).await).await;
    }
}

async fn has_key(world: &World, node: &Node, serializable: bool) -> bool {
    count(world, node, KEY.into(), serializable).await == Some(1)
}

async fn count(world: &World, node: &Node, key: Bytes, serializable: bool) -> Option<i64> {
    let request = RangeRequest { key, serializable, ..Default::default() };
    Some(world.call(KvClient::new(node.channel.clone()).range(request)).await.ok()?.count)
}

async fn until(what: &str, is_done: impl AsyncFn() -> bool) {
    let wait = async {
        while !is_done().await {
            sleep(LOOK_INTERVAL).await;
        }
    };
    check!(timeout(STEP_WITHIN, Box::pin(wait)).await.is_ok(), "not within {STEP_WITHIN:?}: {what}");
}
