//! A watch misses and repeats no event, and its progress never goes back. If it requires a leader, it does
//! not stay open on a member that no longer gets the changes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use models::etcd::{Random, Watched};
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest};
use proto::mvccpb::Event;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::linearizable::Keys;
use crate::chance::{millis, percent};
use crate::report::{self, check, violation};
use crate::world::World;

/// How long a member may report the same old revision. It ends the stream after 3 s without a leader, and
/// needs 1 s more to notice that its state hangs.
const STUCK_MAX: Duration = Duration::from_secs(6);
/// A client moves to another member after this many requests for progress without a response.
const OUTSTANDING_MAX: usize = 20;

/// A watch that is resumed as etcd's client does it.
pub struct Watcher {
    request: WatchCreateRequest,
    is_compacted: bool,
}

pub async fn check(world: &'static World, keys: &'static Keys) {
    let client = async || {
        let asked = loop {
            let asked = WatchCreateRequest { start_revision: 1, ..Random::of(rand::random()).watch() };
            if !asked.key.is_empty() && (asked.range_end.len() <= 1 || asked.key < asked.range_end) {
                break asked;
            }
        };
        let (mut watcher, returned) = (Watcher::new(asked.clone()), RefCell::default());
        let mut last = i64::MAX;
        while watcher.request.start_revision <= last && !watcher.is_compacted {
            tokio::select! {
                _ = Box::pin(watcher.follow(world, keys, &returned)) => {}
                revision = keys.completed(), if last == i64::MAX => last = revision,
            }
        }
        let end = last.min(watcher.request.start_revision - 1);
        keys.completed().await;
        let up_to_end = |events: &[Event]| -> Vec<Event> {
            events
                .iter()
                .filter(|event| event.kv.as_ref().is_some_and(|kv| kv.mod_revision <= end))
                .cloned()
                .collect()
        };
        let (all, returned) = (up_to_end(&keys.events.borrow()), up_to_end(&returned.borrow()));
        if let Err(error) = (Watched { id: 0, asked, start: 1 }).check(&all, &returned) {
            violation!("{error:#}");
        }
        report::checked("watch events", returned.len());
    };
    tokio::join!(Box::pin(client()), Box::pin(client()));
}

impl Watcher {
    pub fn new(request: WatchCreateRequest) -> Self {
        Self { request, is_compacted: false }
    }

    /// Watches at one member for a while, and adds the events to `returned`.
    pub async fn follow(&mut self, world: &World, keys: &Keys, returned: &RefCell<Vec<Event>>) -> Option<()> {
        sleep(millis(10, 300)).await;
        let (node, (requests, sent)) = (world.any_member(), mpsc::unbounded_channel());
        let send = |request| requests.send(WatchRequest { request_union: Some(request) }).ok();
        send(RequestUnion::CreateRequest(self.request.clone()))?;
        let (mut request, requires_leader) = (Request::new(UnboundedReceiverStream::new(sent)), percent(80));
        if requires_leader {
            request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        }
        let mut responses = world.call(WatchClient::new(node.channel.clone()).watch(request)).await.ok()?;
        let (leaves_at, patience) = (sim_os::now() + millis(2_000, 40_000), millis(100, 500));
        // For each request for progress, its time and the newest revision that any client had seen.
        let (mut asked, mut behind_since) = (VecDeque::new(), None);
        while sim_os::now() < leaves_at && asked.len() < OUTSTANDING_MAX {
            let Ok(response) = timeout(patience, responses.message()).await else {
                asked.push_back((sim_os::now(), keys.recorder.newest()));
                send(RequestUnion::ProgressRequest(WatchProgressRequest {}))?;
                continue;
            };
            let mut response = response.ok()??;
            let (next, revision) = (self.request.start_revision, response.header?.revision);
            if response.canceled {
                self.is_compacted = response.compact_revision > next;
                return None;
            } else if let Some((first, last)) = response.events.first().zip(response.events.last()) {
                let first = first.kv.as_ref()?.mod_revision;
                check!(first >= next, "{} returned revision {first} to a watch that is at {next}", node.name);
                self.request.start_revision = last.kv.as_ref()?.mod_revision + 1;
                returned.borrow_mut().append(&mut response.events);
                behind_since = None;
            } else if !response.created {
                check!(
                    revision >= next - 1,
                    "{} reported progress {revision} to a watch that is at {next}",
                    node.name
                );
                self.request.start_revision = revision + 1;
                report::checked("watch progress", 1);
                // A member may skip requests, so this one was sent no later than the one that it responds to.
                let (at, newest) = asked.pop_front()?;
                behind_since = behind_since.filter(|_| revision < next).or((revision < newest).then_some(at));
                let stuck = behind_since.map_or(Duration::ZERO, |since| at.saturating_sub(since));
                check!(
                    !requires_leader || stuck < STUCK_MAX,
                    "{} has kept a watch at revision {revision} for {stuck:?}, while others are at {newest}",
                    node.name
                );
                if keys.is_completed() {
                    break;
                }
            }
        }
        Some(())
    }
}
