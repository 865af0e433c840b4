//! Connections between members that break without notice, as they do when a firewall forgets them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
use tokio::io::{AsyncReadExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::server::{Deadline, free_address, until};
use crate::skewed_group::{SkewedGroup, SkewedMember};

/// Relays connections to one address.
#[derive(Default)]
struct Firewall {
    /// Makes it forget all connections. It closes each one only when the client next sends something.
    forget: Notify,
    open: AtomicUsize,
}

impl Firewall {
    async fn relay(self: Arc<Self>, listener: TcpListener, to: String) {
        while let Ok((mut client, _)) = listener.accept().await {
            let Ok(mut server) = TcpStream::connect(&to).await else { continue };
            let firewall = Arc::clone(&self);
            tokio::spawn(async move {
                firewall.open.fetch_add(1, Relaxed);
                tokio::select! {
                    _ = copy_bidirectional(&mut client, &mut server) => {}
                    () = firewall.forget.notified() => drop(client.read_u8().await),
                }
                drop(client);
                firewall.open.fetch_sub(1, Relaxed);
            });
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_notices_that_its_idle_connection_to_the_leader_is_broken() {
    let (mut group, firewall, outside) =
        (SkewedGroup::new(&[0; 3]), Arc::<Firewall>::default(), free_address());
    group.members[0].flags.advertise_client_urls = Some(format!("http://{outside}"));
    let listener = TcpListener::bind(outside).await.unwrap();
    tokio::spawn(Arc::clone(&firewall).relay(listener, group.members[0].address.clone()));
    futures::future::join_all(group.members.iter_mut().map(SkewedMember::start)).await;
    group.lead(1).await;
    group.lead(0).await;
    let mut follower = KvClient::connect(format!("http://{}", group.members[1].address)).await.unwrap();
    let (put, deadline) = (PutRequest { key: "k".into(), ..Default::default() }, Deadline::start());
    while follower.put(put.clone()).await.is_err() || firewall.open.load(Relaxed) == 0 {
        deadline.pause("no write is forwarded").await;
        group.elect(0).await;
    }

    firewall.forget.notify_waiters();
    until("the follower notices the broken connection", || firewall.open.load(Relaxed) == 0).await;
    // On a busy machine, an election may have come in between.
    while let Err(status) = follower.put(put.clone()).await {
        deadline.pause(status.message()).await;
    }
    group.stop().await;
}
