//! Connects to PD, gets a timestamp and an ID, and finds the store that serves a key.
//!
//! Start a cluster with `make playground`, and pass the client URL of at least one member:
//! `cargo run -p pd-client --example quick_start -- http://127.0.0.1:2379`.

use pd_client::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The client finds the leader and follows it, so a failover only delays the calls below.
    let client = Client::connect(std::env::args().skip(1)).await?;
    println!("connected to cluster {}", client.cluster_id());

    // A timestamp is greater than every one that any client has received before, and an ID is never reused.
    println!("timestamp: {}", client.get_timestamp().await?);
    println!("unique ID: {}", client.alloc_id().await?);

    // Each key belongs to one Region, and requests for it go to the store that has the Region's leader.
    let route = client.get_region("hello").await?.ok_or("PD does not know the Region yet")?;
    let leader = route.leader.ok_or("the Region has no leader yet")?;
    let (store, _statistics) = client.get_store(leader.store_id).await?;
    println!("key \"hello\" is in Region {}, led by the store at {}", route.region.id, store.address);
    Ok(())
}
