//! Keys with many watches. A client puts its key, and waits until each watch has got the event.

use anyhow::Result;
use bytes::Bytes;
use testkit::etcd::EtcdClient;

use super::closed_loop::ClosedLoopClient;
use super::server_group::ServerGroup;
use super::watch_stream::BenchedWatches;

const KEYS: usize = 8;
/// Watches of each key. Each has a connection of its own. There are many, so that events cost more than puts.
const WATCHES: usize = 30;

pub struct WatchedKey {
    client: EtcdClient,
    key: String,
    watches: Vec<BenchedWatches>,
}

pub async fn clients(group: &ServerGroup) -> Result<Vec<WatchedKey>> {
    let mut clients = Vec::new();
    for number in 0..KEYS {
        let key = format!("bench/watched/{number}");
        let mut watches = Vec::new();
        for watch in 0..WATCHES {
            let client = group.connect(watch).await?;
            watches.push(BenchedWatches::open(client, vec![Bytes::from(key.clone())]).await?);
        }
        clients.push(WatchedKey { client: group.connect(number).await?, key, watches });
    }
    Ok(clients)
}

impl ClosedLoopClient for WatchedKey {
    async fn request(&mut self) -> Result<u64> {
        self.client.put(&self.key, "1").await?;
        let mut events = 0;
        for watch in &mut self.watches {
            events += watch.next().await?;
        }
        Ok(events)
    }
}
