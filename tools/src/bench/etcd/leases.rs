//! CPU time for leases that a client keeps alive.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use testkit::etcd::EtcdClient;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep};
use tokio_stream::wrappers::ReceiverStream;

use super::server_group::ServerGroup;
use crate::bench::SETTLE;

const LEASES: usize = 10_000;
const TTL_S: i64 = 60;
/// etcd's Go client looks for due leases at this interval.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Leases that are due at each look. Each is due after a third of its time to live, which is 40 looks.
const DUE: usize = LEASES / 40;
const GRANTING: usize = 100;
/// Shortest measurement. CPU time has a resolution of 10 ms per process.
const LENGTH_MIN: Duration = Duration::from_secs(8);

/// Returns the CPU time that kept leases cost all members together, in percent of a core. The CPU time that
/// the members use without leases is subtracted.
pub async fn cpu_percent(group: &ServerGroup, length: Duration) -> Result<f64> {
    let length = length.max(LENGTH_MIN);
    sleep(SETTLE).await;
    let idle = percent_during(group, async {
        sleep(length).await;
        Ok(())
    })
    .await?;
    let leases = grant(group).await?;
    // Two of three clients reach a follower.
    let client = group.connect_to_follower().await?;
    let busy = percent_during(group, keep_alive(&client, &leases, length)).await;
    Ok(busy.with_context(|| format!("keep leases of {} alive", group.name))? - idle)
}

async fn percent_during(group: &ServerGroup, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let (began, cpu_before) = (Instant::now(), group.cpu_s());
    work.await?;
    Ok((group.cpu_s() - cpu_before) / began.elapsed().as_secs_f64() * 100.0)
}

async fn grant(group: &ServerGroup) -> Result<Vec<i64>> {
    let mut granting = JoinSet::new();
    for number in 0..GRANTING {
        let mut client = group.connect(number).await?.lease();
        granting.spawn(async move {
            let mut leases = Vec::new();
            for _ in 0..LEASES / GRANTING {
                let granted = client.lease_grant(LeaseGrantRequest { ttl: TTL_S, id: 0 }).await?;
                leases.push(granted.into_inner().id);
            }
            Ok::<_, anyhow::Error>(leases)
        });
    }
    let mut leases = Vec::new();
    while let Some(granted) = granting.join_next().await {
        leases.extend(granted??);
    }
    Ok(leases)
}

/// Renews the leases on one stream, as etcd's Go client does if it got them at different times.
async fn keep_alive(client: &EtcdClient, leases: &[i64], length: Duration) -> Result<()> {
    let (ask, asked) = mpsc::channel(DUE);
    // etcd sends the response headers only after the first request.
    ask.send(LeaseKeepAliveRequest { id: leases[0] }).await?;
    let mut responses = client.lease().lease_keep_alive(ReceiverStream::new(asked)).await?.into_inner();
    responses.message().await?.context("the stream of renewals ended")?;
    let end = Instant::now() + length;
    let mut looks = interval_at(Instant::now() + LOOK_INTERVAL, LOOK_INTERVAL);
    for due in leases.chunks(DUE).cycle() {
        for id in due {
            ask.send(LeaseKeepAliveRequest { id: *id }).await?;
        }
        for id in due {
            let renewed = responses.message().await?.context("the stream of renewals ended")?;
            ensure!(renewed.id == *id && renewed.ttl > 0, "lease {id} was not renewed: {renewed:?}");
        }
        looks.tick().await;
        if Instant::now() >= end {
            break;
        }
    }
    Ok(())
}
