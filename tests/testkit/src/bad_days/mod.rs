//! Faults of a cloud for real processes, which tests and benchmarks share. They work on tikv/pd too.

mod name_server;
mod pauses;
mod relay;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::join_all;
use proto::pdpb::GetMembersRequest;
use proto::pdpb::pd_client::PdClient;
use tokio::net::TcpStream;
use tokio::time::timeout;

pub use self::name_server::NameServer;
pub use self::pauses::PauseMeter;
use self::pauses::TimestampStream;
pub use self::relay::Relay;
use crate::cluster::{Cluster, Member, TIMEOUT};
use crate::target::BenchedServer;

/// Call it before the first start of the group.
pub fn advertise_peer_url(cluster: &mut Cluster, member: usize, url: &str) {
    let (name, own) = (cluster.members()[member].name().to_owned(), cluster.members()[member].peer_url());
    for index in 0..cluster.members().len() {
        for word in &mut cluster.member(index).process_mut().start_mut().arguments {
            *word = word.replace(&format!("{name}={own}"), &format!("{name}={url}"));
        }
    }
    cluster.member(member).process_mut().start_mut().arguments.push(format!("--advertise-peer-urls={url}"));
}

/// Connects `count` clients to a frozen member. Returns how many of them get no connection within `patience`.
pub async fn connect_together(member: &Member, count: usize, patience: Duration) -> Result<usize> {
    crate::usage::take_descriptors()?;
    let address: SocketAddr = tls::without_scheme(&member.client_url()).parse()?;
    member.process().pause()?;
    let connections = join_all((0..count).map(|_| timeout(patience, TcpStream::connect(address)))).await;
    member.process().resume()?;
    Ok(connections.iter().filter(|connection| !matches!(connection, Ok(Ok(_)))).count())
}

/// Cancels `count` calls to a frozen leader. Returns whether a stream of timestamps on the same connection
/// survives.
pub async fn cancel_calls(leader: &Member, count: usize) -> Result<bool> {
    let server = BenchedServer::of(leader).await?;
    let channel = server.channel().await?;
    let mut stream =
        TimestampStream::open(channel.clone(), server.tso_request()).await.context("no timestamps")?;
    leader.process().pause()?;
    for _ in 0..count {
        let mut client = PdClient::new(channel.clone());
        let _ = timeout(Duration::from_millis(3), client.get_members(GetMembersRequest::default())).await;
    }
    leader.process().resume()?;
    // The first response may overtake the end of the connection.
    let survives = async { stream.next().await.is_some() && stream.next().await.is_some() };
    timeout(TIMEOUT, survives).await.context("the stream neither responds nor ends")
}
