//! Timestamps strictly increase over any failover, and none is given twice. They stay below the stored bound,
//! from which the next leader starts. Each member has a client that keeps asking it, as one would that has
//! not heard of a new leader.

use std::time::Duration;

use models::TimestampChecker;
use pd_client::{Timestamp, TimestampRange};
use pd_kv::keys::Keys;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{TsoRequest, TsoResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use crate::chance::{millis, percent};
use crate::node::Node;
use crate::report::{self, check};
use crate::world::World;

/// The mean pause of a client whose member does not lead.
const REJECTED_PAUSE: Duration = Duration::from_millis(200);

type Stream = (mpsc::UnboundedSender<TsoRequest>, Streaming<TsoResponse>);

pub async fn check(world: &'static World) {
    let (checker, pace): (&'static TimestampChecker, _) = (Box::leak(Box::default()), millis(10, 100));
    world.at_each_member(|node| client(world, node, checker, pace)).await;
    let question = checker.ask();
    let last = world.repeat(async |node| world.attempt(ask(world, node, &mut None, 100_000)).await?).await;
    check!(checker.respond(&question, last) == 0, "{question:?} got {last:?}");
}

async fn client(world: &World, node: &Node, checker: &TimestampChecker, pace: Duration) {
    let (mut stream, mut bound_ns) = (None, 0);
    while world.think(if stream.is_some() { pace } else { REJECTED_PAUSE }).await && !node.is_gone() {
        // Large counts exhaust a millisecond, which moves timestamps ahead of the clock and towards their
        // bound.
        let count =
            if percent(10) { rand::random_range(100_000..1 << 18) } else { rand::random_range(1..10) };
        let question = checker.ask();
        match world.attempt(ask(world, node, &mut stream, count)).await.flatten() {
            Some(range) => {
                check!(
                    checker.respond(&question, range) == 0,
                    "{} gave {range:?} to {question:?}",
                    node.name
                );
                let given_ns = range.last.physical_ms.cast_unsigned() * 1_000_000;
                if given_ns >= bound_ns
                    && let Some(stored) = world.stored(node, Keys::timestamp).await
                {
                    check!(given_ns < stored, "{} gave {range:?} beyond the bound {stored} ns", node.name);
                    bound_ns = stored;
                }
                report::checked("timestamps", 1);
            }
            None => checker.no_response(&question),
        }
    }
}

/// Uses the stream, or opens one. It is only put back after a response.
pub async fn ask(
    world: &World,
    node: &Node,
    stream: &mut Option<Stream>,
    count: u32,
) -> Option<TimestampRange> {
    let request = TsoRequest { header: Some(world.header_from(node).await?), count, ..TsoRequest::default() };
    let (requests, mut responses) = match stream.take() {
        Some(open) => open.0.send(request).ok().map(|()| open)?,
        None => {
            let (requests, sent) = mpsc::unbounded_channel();
            requests.send(request).ok()?;
            let opened = PdClient::new(node.channel.clone()).tso(UnboundedReceiverStream::new(sent)).await;
            (requests, opened.ok()?.into_inner())
        }
    };
    let last = responses.message().await.ok()??.timestamp?;
    *stream = Some((requests, responses));
    Some(TimestampRange { last: Timestamp { physical_ms: last.physical, logical: last.logical }, count })
}
