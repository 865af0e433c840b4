//! Tests calls that are open while users change. They must not keep a permission that their client has lost.

use bytes::Bytes;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, AuthenticateRequest, LeaseKeepAliveRequest,
    RangeRequest, WatchCreateRequest,
};
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::meta_storagepb::{self};
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Streaming};

use crate::etcd::{grant, next, put, watch, watch_stream};
use crate::server::{Server, TIMEOUT};

const PASSWORD: &str = "a secret";

/// Adds a user who has one role.
async fn add_user(channel: &Channel, name: &str, role: &str) {
    let mut auth = AuthClient::new(channel.clone());
    let add = AuthUserAddRequest { name: name.into(), password: PASSWORD.into(), ..Default::default() };
    auth.user_add(add).await.unwrap();
    auth.user_grant_role(AuthUserGrantRoleRequest { user: name.into(), role: role.into() }).await.unwrap();
}

async fn enable(channel: &Channel) {
    AuthClient::new(channel.clone()).auth_enable(AuthEnableRequest {}).await.unwrap();
}

/// Returns the token of a user.
async fn log_in(channel: &Channel, name: &str) -> String {
    let login = AuthenticateRequest { name: name.into(), password: PASSWORD.into() };
    AuthClient::new(channel.clone()).authenticate(login).await.unwrap().into_inner().token
}

fn with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse().unwrap());
    request
}

/// The key with the password hashes and the key that signs tokens.
async fn users_key(server: &Server) -> Bytes {
    format!("/pd/{}/users", server.connect().await.cluster_id).into()
}

/// Checks that a stream fails before its next message, with a code after which clients open it again.
async fn assert_ends<T>(stream: &mut Streaming<T>, what: &str) {
    match timeout(TIMEOUT, stream.message()).await.unwrap() {
        Ok(_) => panic!("{what} goes on"),
        Err(status) => assert_eq!(status.code(), Code::Unavailable, "{what}: {status}"),
    }
}

#[tokio::test]
async fn streams_from_before_auth_enable_end_before_their_next_message() {
    let server = Server::start();
    let channel = server.channel().await;
    let of = |key: Bytes| WatchCreateRequest { key, ..Default::default() };
    let (requests, mut responses) = watch_stream(channel.clone(), of("/quiet".into())).await;
    let mut events = watch(channel.clone(), of("/app".into())).await;
    let id = grant(&channel, 600).await;
    let (renewals, sent) = mpsc::unbounded_channel();
    renewals.send(LeaseKeepAliveRequest { id }).unwrap();
    let renewed =
        LeaseClient::new(channel.clone()).lease_keep_alive(UnboundedReceiverStream::new(sent)).await;
    let mut renewed = renewed.unwrap().into_inner();
    renewed.message().await.unwrap();
    // Changes of users do not matter while access is open.
    add_user(&channel, "root", "root").await;
    let mut kv = KvClient::new(channel.clone());
    kv.put(put("/app", "open")).await.unwrap();
    next(&mut events).await;

    enable(&channel).await;
    let secrets = WatchCreateRequest { start_revision: 1, ..of(users_key(&server).await) };
    requests.send(RequestUnion::CreateRequest(secrets)).unwrap();
    assert_ends(&mut responses, "a stream that creates a watch").await;
    kv.put(with_token(&log_in(&channel, "root").await, put("/app", "protected"))).await.unwrap();
    assert_ends(&mut events, "a watch").await;
    renewals.send(LeaseKeepAliveRequest { id }).unwrap();
    assert_ends(&mut renewed, "a stream of keep-alives").await;
}

/// A member applies the record of users a moment before it checks calls against it.
#[tokio::test]
async fn the_write_that_enables_users_is_hidden_from_clients_without_a_password() {
    let server = Server::start();
    let (channel, key) = (server.channel().await, users_key(&server).await);
    add_user(&channel, "root", "root").await;
    let mut of_etcd =
        watch(channel.clone(), WatchCreateRequest { key: key.clone(), ..Default::default() }).await;
    let asked = meta_storagepb::WatchRequest { key: key.clone(), ..Default::default() };
    let mut of_meta_storage =
        MetaStorageClient::new(channel.clone()).watch(asked).await.unwrap().into_inner();
    let read = async || {
        let (mut kv, asked) =
            (KvClient::new(channel.clone()), RangeRequest { key: key.clone(), ..Default::default() });
        while let Ok(found) = kv.range(asked.clone()).await {
            let users: serde_json::Value = serde_json::from_slice(&found.get_ref().kvs[0].value).unwrap();
            assert_eq!(users["enabled"], false, "a read has returned the new key");
        }
    };
    tokio::join!(futures::future::join_all((0..8).map(|_| read())), enable(&channel));
    assert_ends(&mut of_etcd, "a watch of etcd's API").await;
    assert_ends(&mut of_meta_storage, "a watch of MetaStorage").await;
}

#[tokio::test]
async fn calls_that_wait_fail_only_if_their_own_user_has_changed() {
    let server = Server::start();
    let channel = server.channel().await;
    for (name, role) in [("root", "root"), ("app", "operate")] {
        add_user(&channel, name, role).await;
    }
    let (of_root, of_app) = (grant(&channel, 600).await, grant(&channel, 600).await);
    enable(&channel).await;
    let (root, app) = (log_in(&channel, "root").await, log_in(&channel, "app").await);
    let (mut locks, mut election) = (LockClient::new(channel.clone()), ElectionClient::new(channel.clone()));
    let lock = |token: &str, lease| with_token(token, LockRequest { name: "/lock".into(), lease });
    let held = locks.lock(lock(&root, of_root)).await.unwrap().into_inner().key;
    let observe = |token: &str| with_token(token, LeaderRequest { name: "/election".into() });
    let mut seen_by_root = election.observe(observe(&root)).await.unwrap().into_inner();
    let mut seen_by_app = election.observe(observe(&app)).await.unwrap().into_inner();
    let (mut other, asked) = (locks.clone(), lock(&app, of_app));
    let waiting = tokio::spawn(async move { other.lock(asked).await });
    let place = RangeRequest { key: format!("/lock/{of_app:x}").into(), ..Default::default() };
    let mut kv = KvClient::new(channel.clone());
    let queued =
        async { while kv.range(with_token(&root, place.clone())).await.unwrap().get_ref().count == 0 {} };
    timeout(TIMEOUT, queued).await.unwrap();

    let mut auth = AuthClient::new(channel);
    let revoke = AuthUserRevokeRoleRequest { name: "app".into(), role: "operate".into() };
    auth.user_revoke_role(with_token(&root, revoke)).await.unwrap();
    locks.unlock(with_token(&root, UnlockRequest { key: held })).await.unwrap();
    let locked = timeout(TIMEOUT, waiting).await.unwrap().unwrap();
    assert!(locked.is_err(), "a user without a role has got the lock");
    timeout(TIMEOUT, locks.lock(lock(&root, of_root))).await.unwrap().unwrap();
    for value in ["first", "second"] {
        let campaign = CampaignRequest { name: "/election".into(), lease: of_root, value: value.into() };
        election.campaign(with_token(&root, campaign)).await.unwrap();
        let seen = timeout(TIMEOUT, seen_by_root.message()).await.unwrap().unwrap().unwrap();
        assert_eq!(seen.kv.unwrap().value, value);
        auth.role_add(with_token(&root, AuthRoleAddRequest { name: value.into() })).await.unwrap();
    }
    assert_ends(&mut seen_by_app, "an observer without a role").await;
}

#[tokio::test]
async fn a_hashed_password_is_rejected_and_the_old_password_stays_valid() {
    let server = Server::start();
    let channel = server.channel().await;
    add_user(&channel, "root", "root").await;
    let change = AuthUserChangePasswordRequest {
        name: "root".into(),
        hashed_password: "JDJhJDEwJA==".into(),
        ..Default::default()
    };
    let rejected = AuthClient::new(channel.clone()).user_change_password(change).await.unwrap_err();
    assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected}");
    enable(&channel).await;
    log_in(&channel, "root").await;
}
