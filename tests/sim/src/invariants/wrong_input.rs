//! Wrong input gets a clear error and changes nothing, not even the part of a request that is right.

use std::time::Duration;

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use serde_json::{Value, json};
use tonic::Code;

use super::linearizable::client_of;
use crate::chance::percent;
use crate::node::Node;
use crate::report::{self, check, violation};
use crate::world::World;

/// Only wrong requests write this key and this setting.
const KEY: &str = "rejected";
const SETTING: &str = "leader-schedule-limit";
const VALUE: u64 = 77;

pub async fn check(world: &'static World) {
    while world.think(Duration::from_secs(2)).await {
        let node = world.any_member();
        if percent(50) {
            write(world, node).await
        } else {
            configure(world, node).await
        };
    }
    // During faults, a request may fail for other reasons, but now each must get its own error.
    world.repeat(async |node| write(world, node).await).await;
    world.repeat(async |node| configure(world, node).await).await;

    let read = RangeRequest { key: KEY.into(), ..Default::default() };
    let found =
        world.repeat(async |node| world.call(client_of(node).kv().range(read.clone())).await.ok()).await;
    check!(found.kvs.is_empty(), "a rejected transaction has written {:?}", found.kvs);
    let schedule = world.repeat(async |node| {
        let (status, body) = world.exchange(node, "GET /pd/api/v1/config/schedule", "").await?;
        serde_json::from_str::<Value>(&body).ok().filter(|_| status == 200)
    });
    let value = schedule.await[SETTING].as_u64();
    check!(value.is_some_and(|value| value != VALUE), "{SETTING} is {value:?} after a rejected change");
}

/// Sends a transaction whose second write is wrong. Returns something if the error says so.
async fn write(world: &World, node: &Node) -> Option<()> {
    let right = PutRequest { key: KEY.into(), ..Default::default() };
    let missing = PutRequest { key: "missing".into(), ..Default::default() };
    let (wrong, text) = match rand::random_range(0..3) {
        0 => (right.clone(), "duplicate key"),
        1 => (PutRequest { ignore_value: true, ..missing }, "key not found"),
        _ => (PutRequest { lease: i64::MAX, ..missing }, "lease not found"),
    };
    let success = [right, wrong].map(|put| RequestOp { request: Some(Request::RequestPut(put)) }).into();
    let Err(error) = world.call(client_of(node).kv().txn(TxnRequest { success, ..Default::default() })).await
    else {
        violation!("{} accepted a transaction instead of reporting {text:?}", node.name);
    };
    matches!(error.code(), Code::InvalidArgument | Code::NotFound).then(|| {
        check!(error.message().contains(text), "{} reported {error} instead of {text:?}", node.name);
        report::checked("wrong requests", 1);
    })
}

/// Changes two settings, of which one is wrong. Returns something if the error says so.
async fn configure(world: &World, node: &Node) -> Option<()> {
    let change = json!({ SETTING: VALUE, "max-replicas": "many" }).to_string();
    let (status, text) = world.exchange(node, "POST /pd/api/v1/config", &change).await?;
    check!(status >= 400, "{} accepted {change}", node.name);
    (status == 400).then(|| {
        check!(text.contains("max-replicas"), "{} rejected {change} with {text}", node.name);
        report::checked("wrong requests", 1);
    })
}
