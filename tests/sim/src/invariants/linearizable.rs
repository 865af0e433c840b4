//! Reads and writes of etcd's API are linearizable, no acknowledged change is lost, and wrong input changes
//! nothing.
//!
//! One watch collects the history of the keys. Revisions order all operations, so each response must be the
//! one that this history gives at its revision.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use models::etcd::{EtcdClient, History, Operation, Random, Recorder, Reply};
use proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, WatchCreateRequest};
use proto::mvccpb::Event;
use tokio::time::sleep;
use tonic::Code;

use super::watches::Watcher;
use crate::chance::{millis, percent};
use crate::node::Node;
use crate::report::{self, violation};
use crate::world::World;

const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// What the clients of the keys share with their watches.
#[derive(Default)]
pub struct Keys {
    pub recorder: Recorder,
    /// All events, as far as the watch has returned them.
    pub events: RefCell<Vec<Event>>,
    /// The revision of the last write, once the history has reached it.
    last: Cell<Option<i64>>,
}

impl Keys {
    pub fn new() -> &'static Self {
        Box::leak(Box::default())
    }

    /// Waits until the history is complete, and returns its last revision.
    pub async fn completed(&self) -> i64 {
        loop {
            match self.last.get() {
                Some(last) => return last,
                None => sleep(LOOK_INTERVAL).await,
            }
        }
    }

    pub fn is_completed(&self) -> bool {
        self.last.get().is_some()
    }

    fn watched_revision(&self) -> i64 {
        self.events.borrow().last().and_then(|event| event.kv.as_ref()).map_or(0, |kv| kv.mod_revision)
    }
}

pub async fn check(world: &'static World, keys: &'static Keys) {
    let all = WatchCreateRequest {
        key: "t/".into(),
        range_end: "\0".into(),
        start_revision: 1,
        prev_kv: true,
        ..Default::default()
    };
    let watching = async {
        let mut watcher = Watcher::new(all);
        loop {
            watcher.follow(world, keys, &keys.events).await;
        }
    };
    tokio::select! {
        () = Box::pin(watching) => {}
        () = Box::pin(operate(world, keys)) => {}
    }
    let operations = keys.recorder.operations();
    if let Err(error) = History::of(&keys.events.borrow()).and_then(|history| history.check(&operations)) {
        violation!("{error:#}");
    }
    report::checked("reads and writes", operations.len());
}

async fn operate(world: &World, keys: &Keys) {
    for lease in models::etcd::leases() {
        super::leases::grant(world, lease.id, lease.ttl).await;
    }
    let (pace, compacts) = (millis(40, 400), percent(40));
    let client = async || {
        let mut random = Random::of(rand::random());
        while world.think(pace).await {
            random.newest = keys.recorder.newest().max(1);
            let operation = random.key_operation();
            while execute(world, keys, world.any_member(), &operation).await.is_none() && percent(50) {
                report::count_fault("repeated call");
            }
            if compacts && percent(2) {
                compact(world, keys, world.any_member()).await;
            }
        }
    };
    tokio::join!(Box::pin(client()), Box::pin(client()), Box::pin(client()));

    let read_all =
        Operation::Range(RangeRequest { key: "t/".into(), range_end: "\0".into(), ..Default::default() });
    world.repeat(async |node| execute(world, keys, node, &read_all).await).await;
    let end = Operation::Put(PutRequest { key: "t/end".into(), ..Default::default() });
    let last = world.repeat(async |node| execute(world, keys, node, &end).await).await;
    while keys.watched_revision() < last {
        sleep(LOOK_INTERVAL).await;
    }
    keys.last.set(Some(keys.watched_revision()));
    if compacts {
        world.repeat(async |node| compact(world, keys, node).await).await;
    }
}

/// Compacts up to the revision that the history's watch has reached.
async fn compact(world: &World, keys: &Keys, node: &Node) -> Option<()> {
    let request = CompactionRequest { revision: keys.watched_revision(), physical: percent(50) };
    let response = world.attempt(client_of(node).execute(Operation::Compact(request))).await?;
    // The refusal means that an earlier attempt has succeeded.
    matches!(response, Reply::Compact(_) | Reply::Refused(Code::OutOfRange, _)).then_some(())
}

/// Returns the revision in the response, unless the operation has failed or its outcome is unknown.
async fn execute(world: &World, keys: &Keys, node: &Node, operation: &Operation) -> Option<i64> {
    let executed = async {
        let response = world.attempt(client_of(node).execute(operation.clone())).await;
        response.unwrap_or(Reply::Refused(Code::DeadlineExceeded, String::new()))
    };
    keys.recorder
        .record(operation.clone(), Box::pin(executed))
        .await
        .header_mut()
        .map(|header| header.revision)
}

pub fn client_of(node: &Node) -> EtcdClient {
    EtcdClient { channel: node.channel.clone() }
}
