//! What clients can do and get to know when the members change.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{MemberListRequest, MemberRemoveRequest};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetMembersRequest, RequestHeader, TsoRequest, TsoResponse};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, ports};
use tokio::time::timeout;
use tonic::{Code, Streaming};

use crate::survivor::until;

/// Behaves like an idle TiKV, which reads the members only when its timestamp stream ends.
struct IdleStore {
    leader: String,
    members: Vec<String>,
    timestamps: Streaming<TsoResponse>,
}

impl IdleStore {
    async fn connect(leader: &str) -> Result<Self> {
        let mut pd = PdClient::connect(leader.to_owned()).await?;
        let listed = pd.get_members(GetMembersRequest::default()).await?.into_inner();
        let cluster_id = listed.header.context("no header")?.cluster_id;
        let header = Some(RequestHeader { cluster_id, ..Default::default() });
        let requests = stream::iter([TsoRequest { header, count: 1, ..Default::default() }]);
        let mut timestamps = pd.tso(requests.chain(stream::pending())).await?.into_inner();
        timestamps.message().await?.context("no timestamp")?;
        let members = listed.members.into_iter().flat_map(|member| member.client_urls).collect();
        Ok(Self { leader: leader.to_owned(), members, timestamps })
    }

    async fn learns(&mut self, what: &str, is_known: impl Fn(&[String]) -> bool) -> Result<()> {
        while !is_known(&self.members) {
            let end = timeout(TIMEOUT, self.timestamps.message()).await.with_context(|| what.to_owned())?;
            let status = end.err().context("the stream has ended without an error")?;
            ensure!(status.code() == Code::Unavailable && status.message().contains("members"), "{status}");
            *self = Self::connect(&self.leader).await?;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_store_learns_of_members_that_join_move_and_leave() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let (first, client) = (cluster.endpoints(), cluster.client().await?);
    let (mut store, before) = (IdleStore::connect(&first[0]).await?, client.get_timestamp().await?);
    let new = cluster.prepare_joining_member("new", &first)?;
    cluster.member(new).start()?;
    let url = cluster.member(new).client_url();
    store.learns("a new member", |known| known.contains(&url)).await?;
    ensure!(client.get_timestamp().await? > before);

    until(cluster.member(new), "member", "new").await?;
    cluster.member(new).kill()?;
    cluster.member(new).start()?;
    until(cluster.member(new), "member", "new").await?;
    let end = timeout(Duration::from_secs(3), store.timestamps.message()).await;
    ensure!(end.is_err(), "a mere restart has disturbed the clients: {end:?}");

    cluster.member(new).kill()?;
    let moved = format!("http://127.0.0.1:{}", ports::free()?);
    let arguments = cluster.member(new).process_mut().start_mut().arguments.iter_mut();
    arguments.for_each(|it| *it = it.replace(&url, &moved));
    cluster.member(new).start()?;
    store.learns("a new URL", |known| known.contains(&moved)).await?;

    cluster.member(new).kill()?;
    until(cluster.member(0), "member delete name new", "Success").await?;
    store.learns("a removal", |known| known == first).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forwards_a_join_and_the_removal_of_the_leader() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let follower = cluster.member((leader + 1) % 3).client_url();
    let new = cluster.prepare_joining_member("new", std::slice::from_ref(&follower))?;
    cluster.member(new).start()?;
    until(cluster.member(new), "member", "new").await?;

    let mut etcd = ClusterClient::connect(follower).await?;
    let members = etcd.member_list(MemberListRequest::default()).await?.into_inner().members;
    let id_of = |name: &str| members.iter().find(|it| it.name == name).map(|it| it.id).context("not listed");
    cluster.member(new).kill()?;
    etcd.member_remove(MemberRemoveRequest { id: id_of("new")? }).await?;
    until(cluster.member(leader), "audit", "MemberRemove").await?;

    let id = id_of(cluster.member(leader).name())?;
    etcd.member_remove(MemberRemoveRequest { id }).await?;
    eventually("two members", TIMEOUT, async || {
        let left = etcd.member_list(MemberListRequest::default()).await?.into_inner().members;
        ensure!(left.len() == 2 && left.iter().all(|it| it.id != id), "{left:?}");
        Ok(())
    })
    .await?;
    ensure!(cluster.member(leader).process_mut().wait_end(TIMEOUT)?.success());
    cluster.passed()
}
