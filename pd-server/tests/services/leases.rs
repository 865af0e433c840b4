//! Tests that the keys of a lease are deleted together, and that a lease which has lost keys never comes
//! back.

use std::collections::{BTreeMap, BTreeSet};

use pd_kv::keys::Keys;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseRevokeRequest, LeaseTimeToLiveRequest, RangeRequest, WatchCreateRequest};
use proto::mvccpb::event::EventType;
use tokio::time::timeout;
use tonic::Code;

use crate::etcd::{attach, grant, next, watch};
use crate::server::{Server, TIMEOUT};

#[tokio::test]
async fn leases_that_expire_together_lose_their_keys_in_one_revision_each() {
    let server = Server::start();
    let channel = server.channel().await;
    let asked = WatchCreateRequest { key: "/l/".into(), range_end: "/l0".into(), ..Default::default() };
    let mut changes = watch(channel.clone(), asked).await;
    // The keys of one lease fit into a log entry, but those of two leases do not.
    let (leases, keys_per_lease, padding) = (3, 4, "k".repeat(50_000));
    let mut attached = 0;
    while attached < leases {
        let lease = grant(&channel, 2).await;
        let keys = (0..keys_per_lease).map(|number| format!("/l/{attached}/{number}/{padding}"));
        match attach(&channel, lease, keys).await {
            Ok(()) => attached += 1,
            // On a busy machine, the lease can expire first.
            Err(status) => assert_eq!(status.code(), Code::NotFound),
        }
    }
    let (mut deleted, mut revisions) = (0, BTreeMap::<_, BTreeSet<_>>::new());
    while deleted < leases * keys_per_lease {
        for event in next(&mut changes).await.events {
            if event.r#type() == EventType::Delete {
                let kv = event.kv.unwrap();
                revisions.entry(kv.key.slice(..4)).or_default().insert(kv.mod_revision);
                deleted += 1;
            }
        }
    }
    assert!(revisions.values().all(|of_lease| of_lease.len() == 1), "a lease was divided: {revisions:?}");
}

#[tokio::test]
async fn the_next_leader_finishes_the_revocation_of_a_large_lease() {
    let mut server = Server::start();
    let before = server.channel().await;
    let id = grant(&before, 600).await;
    // Their deletion needs four log entries.
    attach(&before, id, (0..16_000).map(|number| format!("/l/{number:05}"))).await.unwrap();
    let mut first_key =
        watch(before.clone(), WatchCreateRequest { key: "/l/00000".into(), ..Default::default() }).await;
    let key = Keys::new(server.connect().await.cluster_id).lease(id);
    let mut record = watch(before.clone(), WatchCreateRequest { key, ..Default::default() }).await;
    tokio::spawn(async move { LeaseClient::new(before).lease_revoke(LeaseRevokeRequest { id }).await });
    let deleted = next(&mut first_key).await.events.remove(0).kv.unwrap();
    let marked = next(&mut record).await.events.remove(0).kv.unwrap();
    server.restart();
    // The kill can come after the last entry. This shows that the lease has ended with the first one in any
    // case.
    assert_eq!((marked.mod_revision, marked.value), (deleted.mod_revision, "0".into()));

    let after = server.channel().await;
    let asked = LeaseTimeToLiveRequest { id, keys: false };
    let time = LeaseClient::new(after.clone()).lease_time_to_live(asked).await.unwrap().into_inner();
    assert_eq!(time.ttl, -1, "the lease lives on without its first keys");
    let mut kv = KvClient::new(after);
    let last_key = RangeRequest { key: "/l/15999".into(), ..Default::default() };
    // On a busy machine, the deletions stall the member, and it rejects reads meanwhile.
    let deleted = async {
        while !kv.range(last_key.clone()).await.is_ok_and(|it| it.get_ref().count == 0) {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, deleted).await.expect("the remaining keys are deleted");
}

#[tokio::test]
async fn the_log_names_a_key_of_an_expired_lease() {
    let server = Server::with_log_file();
    let channel = server.channel().await;
    let key = "/topology/tidb/10.0.0.7:4000/ttl";
    // On a busy machine, the lease can expire before it has the key.
    while attach(&channel, grant(&channel, 2).await, [key.to_owned()].into_iter()).await.is_err() {}
    let log = server.data_dir().with_file_name("pd.log");
    let names_key = |line: &str| line.contains("leases have expired") && line.contains(key);
    let logged = async {
        while !std::fs::read_to_string(&log).unwrap().lines().any(names_key) {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, logged).await.expect("the log names the key");
}

/// After a restore or a takeover, TiDB goes on writing its server ID with a lease of the former group.
#[tokio::test]
async fn only_the_lease_of_a_tidb_server_id_is_restored() {
    let server = Server::start();
    let channel = server.channel().await;
    let put = async |lease, key: &str| attach(&channel, lease, [key.to_owned()].into_iter()).await;
    assert_eq!(put(71, "/tidb/ddl/fg/owner/47").await.unwrap_err().code(), Code::NotFound);
    for (id, key) in [(72, "/tidb/server_id/1290"), (73, "/keyspaces/tidb/5/tidb/server_id/8")] {
        put(id, key).await.unwrap();
        let asked = LeaseTimeToLiveRequest { id, keys: true };
        let lease = LeaseClient::new(channel.clone()).lease_time_to_live(asked).await.unwrap().into_inner();
        assert_eq!((lease.granted_ttl, lease.keys), (12 * 3_600, vec![key.into()]));
    }
}
