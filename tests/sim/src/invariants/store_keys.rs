//! The stores lose no acknowledged key and return no outdated value, through splits, merges and moving
//! replicas.

use std::collections::BTreeMap;

use pd_client::{Client, Route};
use proto::kvrpcpb::{Context, RawGetRequest, RawPutRequest};
use proto::tikvpb::tikv_client::TikvClient;
use tonic::transport::Channel;

use crate::chance::{millis, one_of, percent};
use crate::node::Kind;
use crate::report::{self, check};
use crate::world::World;

const WRITERS: usize = 4;
pub const KEYS_PER_WRITER: usize = 25;
/// The distance between two ranges in use. It has no divisor in common with the number of keys.
const JUMP: usize = 7;

/// The values that a key may have.
#[derive(Debug, Default)]
struct Written {
    /// The last one that was acknowledged or read. Empty if there is none.
    acknowledged: String,
    /// A write without a response may take effect at any later time.
    outstanding: Vec<String>,
}

/// A key of any writer, from the range that is in use now.
pub fn any_key(world: &World) -> String {
    key(world, rand::random_range(0..WRITERS))
}

/// Each writer has its own keys, which lie between those of the others. The range in use jumps, so that busy
/// Regions become idle.
fn key(world: &World, writer: usize) -> String {
    let jumps = sim_os::now().div_duration_f64(world.plan.hot_range_stay) as usize;
    let place = (jumps * JUMP + rand::random_range(0..world.plan.hot_keys)) % KEYS_PER_WRITER;
    format!("k{:03}", place * WRITERS + writer)
}

pub async fn check(world: &'static World) {
    // Like a store, the client needs the first member's address, because all others may change together.
    let founders: Vec<_> = world.nodes(Kind::Member).iter().map(|node| node.address()).collect();
    let pd = world.repeat(async |_| world.attempt(Client::connect(founders.clone())).await?.ok()).await;
    let pace = millis(50, 300);
    let writer = async |writer: usize| {
        let mut keys = BTreeMap::<_, Written>::new();
        while world.think(pace).await {
            let key = key(world, writer);
            let written = keys.entry(key.clone()).or_default();
            if percent(30) {
                read(world, &pd, &key, written).await;
            } else {
                write(world, &pd, &key, written).await;
            }
        }
        let last = key(world, writer);
        let written = keys.entry(last.clone()).or_default();
        world.repeat(async |_| write(world, &pd, &last, written).await).await;
        for (key, written) in &mut keys {
            world.repeat(async |_| read(world, &pd, key, written).await).await;
        }
    };
    futures::future::join_all((0..WRITERS).map(|number| Box::pin(writer(number)))).await;
}

async fn write(world: &World, pd: &Client, key: &str, written: &mut Written) -> Option<()> {
    let (mut store, context) = world.attempt(locate(world, pd, key)).await??;
    let value =
        format!("{:?}{}", sim_os::now(), " ".repeat(rand::random_range(0..world.plan.value_bytes_max)));
    let request = RawPutRequest {
        context,
        key: key.to_owned().into(),
        value: value.clone().into(),
        ..Default::default()
    };
    let response = world.call(store.raw_put(request)).await;
    if response.is_ok_and(|response| response.region_error.is_none() && response.error.is_empty()) {
        written.acknowledged = value.trim().to_owned();
        report::checked("store writes", 1);
        Some(())
    } else {
        written.outstanding.push(value.trim().to_owned());
        None
    }
}

async fn read(world: &World, pd: &Client, key: &str, written: &mut Written) -> Option<()> {
    let (mut store, context) = world.attempt(locate(world, pd, key)).await??;
    let request = RawGetRequest { context, key: key.to_owned().into(), ..Default::default() };
    let response = world.call(store.raw_get(request)).await.ok();
    let response =
        response.filter(|response| response.region_error.is_none() && response.error.is_empty())?;
    let value = String::from_utf8_lossy(&response.value).trim().to_owned();
    if let Some(late) = written.outstanding.iter().position(|outstanding| *outstanding == value) {
        written.acknowledged = written.outstanding.swap_remove(late);
    }
    check!(value == written.acknowledged, "{key} is {value:?} after {written:?}");
    report::checked("store reads", 1);
    Some(())
}

/// Mostly chooses the leader that PD names, and sometimes another peer, as a client with an old route would.
async fn locate(world: &World, pd: &Client, key: &str) -> Option<(TikvClient<Channel>, Option<Context>)> {
    let Route { region, leader, .. } = Box::pin(pd.get_region(key.to_owned())).await.ok()??;
    let peer = leader.filter(|_| percent(85)).or_else(|| one_of(region.peers))?;
    let (store, _) = Box::pin(pd.get_store(peer.store_id)).await.ok()?;
    let node = world.nodes(Kind::Store).into_iter().find(|node| node.address() == store.address)?;
    let context = Context {
        region_id: region.id,
        region_epoch: region.region_epoch,
        peer: Some(peer),
        ..Default::default()
    };
    Some((TikvClient::new(node.channel.clone()), Some(context)))
}
