//! Five PD leaders in a row are killed under load. No timestamp may go back, and no ID may be given out
//! twice.

use anyhow::{Context, Result, bail, ensure};
use pd_client::{Client, Options};
use proto::pdpb;
use proto::pdpb::pd_client::PdClient;
use testkit::cluster::socket::WatchedConnection;
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http};
use tests::timestamp_clients::TimestampClients;
use tests::writes::without_scheme;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

const CLIENTS: usize = 8;
const LEADERS_KILLED: usize = 5;
/// Responses that the clients must receive under each leader before it is killed.
const RESPONSES_A_LEADER: u64 = 200;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_leaders_die_under_load() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    let mut clients = TimestampClients::start(&cluster, CLIENTS).await?;

    let mut killed = Vec::new();
    for _ in 0..LEADERS_KILLED {
        let leader = cluster.wait_for_pd_leader().await?;
        clients.further(RESPONSES_A_LEADER).await?;
        let pid = cluster.member(leader).process().pid().context("the leader runs")?;
        let name = cluster.member(leader).name().to_string();
        cluster.member(leader).kill()?;
        killed.push((name, pid));
        // The other two members elect the next leader first. Then the killed one starts again.
        cluster.wait_for_pd_leader().await?;
        cluster.start_members()?;
        // The next leader is killed only after this member is back, because the group needs two of three
        // members for an election.
        let ready = format!("{}/readyz", cluster.members()[leader].client_url());
        eventually("the dead one is back", TIMEOUT, async || http::get(&ready).await).await?;
    }
    cluster.wait_for_pd_leader().await?;
    clients.further(RESPONSES_A_LEADER).await?;

    clients.judge().await?;
    println!("killed {killed:?}");
    terms_rise(&mut cluster, &killed).await?;
    cluster.passed()
}

/// Each killed leader has logged its election with its process ID and member ID. Each term must be higher
/// than the one before.
async fn terms_rise(cluster: &mut Cluster, killed: &[(String, u32)]) -> Result<()> {
    let members = cluster.client().await?.get_members().await?.members;
    let mut terms = Vec::new();
    for (name, pid) in killed {
        let member = cluster.index_of_member(name)?;
        let id = members.iter().find(|member| member.name == *name).context("a member")?.member_id;
        let log = cluster.members()[member].process().log_text()?;
        let is_its_own = |line: &&str| field(line, "pid").is_ok_and(|found| found == u64::from(*pid));
        let mut elections = log.lines().filter(|line| line.contains("leader elected")).filter(is_its_own);
        let last = elections.next_back();
        let last = last.with_context(|| format!("{name} (pid {pid}) never logged `leader elected`"))?;
        ensure!(last.contains(&id.to_string()), "{name} is member {id}: {last}");
        terms.push(field(last, "term")?);
    }
    println!("terms of the killed leaders: {terms:?}");
    ensure!(
        terms.is_sorted_by(|a, b| a < b) && terms.len() == LEADERS_KILLED,
        "terms do not rise: {terms:?}"
    );
    Ok(())
}

/// Returns the number in `name=number` of a log line.
fn field(line: &str, name: &str) -> Result<u64> {
    let words = line.split([' ', '{', '}', ',']);
    let value = words.filter_map(|word| word.split_once('=')).find(|(key, _)| *key == name);
    let (_, digits) = value.with_context(|| format!("no {name}= in {line}"))?;
    digits.parse().with_context(|| format!("{name}={digits}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_leader_gives_no_timestamp_when_it_goes_on() -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::of_a_test(3, 0))?;
    cluster.start_members()?;
    let old = cluster.wait_for_pd_leader().await?;
    let question = pdpb::TsoRequest {
        header: Some(pdpb::RequestHeader {
            cluster_id: cluster.client().await?.cluster_id(),
            ..Default::default()
        }),
        count: 1,
        ..Default::default()
    };
    let connection = WatchedConnection::connect(without_scheme(&cluster.members()[old].client_url())).await?;
    let (ask, questions) = mpsc::channel(1);
    ask.send(question.clone()).await?;
    let mut pd = PdClient::new(connection.channel.clone());
    let mut responses =
        timeout(TIMEOUT, pd.tso(ReceiverStream::new(questions))).await?.context("the leader")?.into_inner();
    let first = timeout(TIMEOUT, responses.message()).await??;
    ensure!(first.is_some_and(|it| it.timestamp.is_some()), "the leader responds while it leads");

    cluster.member(old).process().pause()?;
    let others: Vec<String> = cluster
        .members()
        .iter()
        .enumerate()
        .filter(|(at, _)| *at != old)
        .map(|(_, member)| member.client_url())
        .collect();
    // Long enough for a slow election.
    let options = Options { call_timeout: TIMEOUT, ..Options::default() };
    let others = Client::connect_with(others, options).await?;
    eventually("a timestamp of another leader", TIMEOUT, async || {
        let timestamp = others.get_timestamp().await?;
        let leader = others.leader().context("no leader")?;
        ensure!(cluster.index_of_member(&leader.name)? != old, "the stopped member is still named");
        Ok(timestamp)
    })
    .await?;

    // The request waits in the socket of the paused member. So after it resumes, it may read the request
    // before it learns of the new leader.
    let before = connection.unread()?;
    ask.send(question).await?;
    connection.arrived(before).await?;
    cluster.member(old).process().resume()?;
    match timeout(TIMEOUT, responses.message()).await? {
        Err(status) => ensure!(status.message().contains("not leader"), "the stream ends with {status:?}"),
        Ok(response) => bail!("the old leader responds with {response:?}"),
    }
    cluster.passed()
}
