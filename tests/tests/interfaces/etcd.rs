//! Clients that use PD as an etcd, while the leader is killed: sessions, elections and watches. They know one
//! member only. Also etcd's own tool, `etcdctl`, from the Debian package etcd-client.

use std::collections::BTreeSet;
use std::error::Error;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, CompactionRequest,
    HashKvRequest, HashRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, WatchCreateRequest,
};
use proto::mvccpb::Event;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest, ResignRequest};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually};
use testkit::etcd::{self, EtcdClient, History, Operation, Random, Recorder, Reply, Watched};
use testkit::external;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How often the leader is killed and started again.
const KILLS: usize = 3;
/// Shorter than the tests, so that a lease ends if it is not kept alive.
const TTL_S: i64 = 5;
const RENEW_PAUSE: Duration = Duration::from_millis(300);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const CANDIDATES: usize = 4;

/// Repeats an operation until it is done. Meanwhile, there may be no leader.
async fn done(client: &EtcdClient, operation: Operation) -> Reply {
    loop {
        match client.execute(operation.clone()).await {
            Reply::Refused(tonic::Code::Unavailable | tonic::Code::Cancelled | tonic::Code::Unknown, _) => {
                sleep(RETRY_PAUSE).await;
            }
            response => return response,
        }
    }
}

async fn grant(client: &EtcdClient) -> Result<i64> {
    match done(client, Operation::Grant(LeaseGrantRequest { ttl: TTL_S, id: 0 })).await {
        Reply::Grant(granted) => Ok(granted.id),
        other => bail!("{other:?}"),
    }
}

/// Keeps a lease alive until it is dropped.
fn keep_alive(client: &EtcdClient, id: i64) -> JoinSet<()> {
    let client = client.clone();
    JoinSet::from_iter([async move {
        loop {
            client.execute(Operation::KeepAlive(LeaseKeepAliveRequest { id })).await;
            sleep(RENEW_PAUSE).await;
        }
    }])
}

async fn count(client: &EtcdClient, key: &str) -> Result<i64> {
    let range = RangeRequest { key: key.to_owned().into(), ..Default::default() };
    match done(client, Operation::Range(range)).await {
        Reply::Range(found) => Ok(found.count),
        other => bail!("{other:?}"),
    }
}

/// Kills the leader and starts it again, several times.
async fn kill_leaders(cluster: &mut Cluster) -> Result<()> {
    for _ in 0..KILLS {
        let leader = cluster.wait_for_pd_leader().await?;
        cluster.member(leader).kill()?;
        cluster.wait_for_pd_leader().await?;
        cluster.start_members()?;
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_survives_the_leader_and_ends_with_its_client() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let clients = clients(&cluster).await?;
    let (kept, left) = (grant(&clients[0]).await?, grant(&clients[0]).await?);
    for (key, lease) in [("/kept", kept), ("/left", left)] {
        let put = PutRequest { key: key.into(), lease, ..Default::default() };
        let response = done(&clients[0], Operation::Put(put)).await;
        ensure!(matches!(response, Reply::Put(_)), "{response:?}");
    }
    // Each member renews it, because any of them may be killed.
    let renewals: Vec<_> = clients.iter().map(|client| keep_alive(client, kept)).collect();
    kill_leaders(&mut cluster).await?;
    eventually("the end of the lease that nobody keeps alive", TIMEOUT, async || {
        ensure!(count(&clients[1], "/left").await? == 0, "the key is there");
        Ok(())
    })
    .await?;
    ensure!(count(&clients[2], "/kept").await? == 1, "a lease ended while it was kept alive");
    drop(renewals);
    eventually("the end of the session", TIMEOUT, async || {
        ensure!(count(&clients[1], "/kept").await? == 0, "the key is there");
        Ok(())
    })
    .await?;
    cluster.passed()
}

/// TiCDC exits if a write fails with an error that it does not know.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_fail_only_with_etcds_own_errors_while_leaders_are_killed() -> Result<()> {
    const RETRIED: [&str; 4] = [
        "etcdserver: no leader",
        "etcdserver: server stopped",
        "etcdserver: leader changed",
        "etcdserver: request timed out, possibly due to previous leader failure",
    ];
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let errors = Arc::new(Mutex::new(BTreeSet::new()));
    let mut writers = JoinSet::new();
    for url in cluster.endpoints() {
        let (mut client, errors) = (KvClient::connect(url).await?, Arc::clone(&errors));
        writers.spawn(async move {
            loop {
                let written = client.put(PutRequest { key: "/key".into(), ..Default::default() }).await;
                // An error with a source comes from the connection to the killed member.
                if let Err(status) = written
                    && status.source().is_none()
                {
                    errors.lock().unwrap_or_else(PoisonError::into_inner).insert(status.message().to_owned());
                }
                sleep(RETRY_PAUSE).await;
            }
        });
    }
    kill_leaders(&mut cluster).await?;
    drop(writers);
    let errors = errors.lock().unwrap_or_else(PoisonError::into_inner).clone();
    ensure!(!errors.is_empty() && errors.iter().all(|text| RETRIED.contains(&text.as_str())), "{errors:?}");
    cluster.passed()
}

/// One client per member. They connect again by themselves.
async fn clients(cluster: &Cluster) -> Result<Vec<EtcdClient>> {
    let mut clients = Vec::new();
    for url in cluster.endpoints() {
        clients.push(EtcdClient::connect(&url).await?);
    }
    Ok(clients)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_election_has_one_winner_at_a_time_while_leaders_are_killed() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let clients = clients(&cluster).await?;
    let (elected, terms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let mut candidates = JoinSet::new();
    for number in 0..CANDIDATES {
        let (client, other) = (clients[number % 3].clone(), clients[(number + 1) % 3].clone());
        let (elected, terms) = (Arc::clone(&elected), Arc::clone(&terms));
        candidates.spawn(async move {
            let lease = grant(&client).await?;
            let _renewals = (keep_alive(&client, lease), keep_alive(&other, lease));
            loop {
                let campaign =
                    CampaignRequest { name: "/election".into(), lease, value: number.to_string().into() };
                let mut election = ElectionClient::new(client.channel.clone());
                // A campaign ends with its leader. The next one finds the place of this lease again.
                let Ok(won) = election.campaign(campaign).await else {
                    sleep(RETRY_PAUSE).await;
                    continue;
                };
                let leader = won.into_inner().leader.context("the winner's key")?;
                ensure!(elected.fetch_add(1, Ordering::SeqCst) == 0, "{number} was elected beside another");
                sleep(RETRY_PAUSE).await;
                elected.fetch_sub(1, Ordering::SeqCst);
                terms.fetch_add(1, Ordering::SeqCst);
                while election.resign(ResignRequest { leader: Some(leader.clone()) }).await.is_err() {
                    sleep(RETRY_PAUSE).await;
                }
            }
            #[allow(unreachable_code, reason = "gives the task its type")]
            Ok::<(), anyhow::Error>(())
        });
    }
    let killed = tokio::select! {
        killed = kill_leaders(&mut cluster) => killed,
        Some(ended) = candidates.join_next() => ended?,
    };
    killed?;
    let before = terms.load(Ordering::SeqCst);
    eventually("further winners", TIMEOUT, async || {
        ensure!(terms.load(Ordering::SeqCst) > before + CANDIDATES, "none");
        Ok(())
    })
    .await?;
    println!("{} elections", terms.load(Ordering::SeqCst));
    drop(candidates);
    let mut election = ElectionClient::new(clients[0].channel.clone());
    eventually("the end of the sessions", TIMEOUT, async || {
        let leader = election.leader(LeaderRequest { name: "/election".into() }).await;
        let text = leader.err().context("there is a winner")?.message().to_owned();
        ensure!(text == "election: no leader", "{text}");
        Ok(())
    })
    .await?;
    cluster.passed()
}

/// Watches with different events, from a revision on.
fn watches(start_revision: i64) -> [WatchCreateRequest; 4] {
    let all = WatchCreateRequest {
        key: "t/".into(),
        range_end: "t0".into(),
        prev_kv: true,
        start_revision,
        ..Default::default()
    };
    let without = |filter: FilterType| WatchCreateRequest { filters: vec![filter.into()], ..all.clone() };
    let one_key = WatchCreateRequest { key: "t/a".into(), range_end: "".into(), ..all.clone() };
    [without(FilterType::Noput), without(FilterType::Nodelete), one_key, all]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_and_events_fit_one_history_while_leaders_are_killed() -> Result<()> {
    let seed = etcd::seed(1)?;
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let clients = clients(&cluster).await?;
    for lease in etcd::leases() {
        let granted = done(&clients[0], Operation::Grant(lease)).await;
        ensure!(matches!(granted, Reply::Grant(_)), "{granted:?}");
    }
    let first = eventually("a revision", TIMEOUT, async || clients[0].revision().await).await? + 1;
    let (mut watching, mut watched) = (JoinSet::new(), Vec::new());
    let mut watch = |client: &EtcdClient, asked: WatchCreateRequest| {
        let seen = Arc::<Mutex<Vec<Event>>>::default();
        watching.spawn(etcd::follow(client.clone(), asked, Arc::clone(&seen)));
        seen
    };
    for client in &clients {
        for asked in watches(first) {
            let seen = watch(client, asked.clone());
            watched.push((Watched { id: 0, asked, start: first }, seen));
        }
    }

    let (recorder, is_over) = (Arc::new(Recorder::default()), Arc::new(AtomicBool::new(false)));
    let mut running = JoinSet::new();
    for (client, seed) in clients.iter().chain(&clients).cloned().zip(seed..) {
        let (recorder, is_over, mut random) = (Arc::clone(&recorder), Arc::clone(&is_over), Random::of(seed));
        running.spawn(async move {
            while !is_over.load(Ordering::SeqCst) {
                random.newest = recorder.newest().max(first);
                let response = recorder.execute(&client, random.key_operation()).await;
                if matches!(response, Reply::Refused(tonic::Code::Unavailable, _)) {
                    // Pauses, because the check is stricter if fewer operations have an unknown outcome.
                    sleep(10 * RETRY_PAUSE).await;
                }
            }
        });
    }
    kill_leaders(&mut cluster).await?;
    is_over.store(true, Ordering::SeqCst);
    timeout(TIMEOUT, running.join_all()).await?;

    // Written last, so that a watch of all keys shows when it has returned everything.
    let end = Operation::Put(PutRequest { key: "t/end".into(), ..Default::default() });
    let last = eventually("a last write", TIMEOUT, async || {
        let mut response = recorder.execute(&clients[0], end.clone()).await;
        Ok(response.header_mut().context("no response")?.revision)
    })
    .await?;
    let [.., all] = watches(first);
    let seen = watch(&clients[1], all);
    let events = eventually("the last event", TIMEOUT, async || {
        let events = seen.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let newest = events.last().and_then(|event| event.kv.as_ref()).map(|kv| kv.mod_revision);
        ensure!(newest >= Some(last), "the newest revision is {newest:?}");
        Ok(events)
    })
    .await?;
    let (history, operations) = (History::of(&events)?, recorder.operations());
    println!("{} operations, {} revisions", operations.len(), history.revisions());
    history.check(&operations)?;
    for (watched, seen) in &watched {
        eventually("the same events", TIMEOUT, async || {
            watched.check(&events, &seen.lock().unwrap_or_else(PoisonError::into_inner))
        })
        .await?;
    }
    if let Some(cancelled) = watching.try_join_next() {
        bail!("{}", cancelled?);
    }
    cluster.passed()
}

/// The follower is stopped while the leader changes something. It finds the read and the change together when
/// it goes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lags_responds_to_reads_as_the_leader_would() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let at = cluster.wait_for_pd_leader().await?;
    let clients = clients(&cluster).await?;
    let (leader, follower) = (&clients[at], &clients[(at + 1) % 3]);
    let process = cluster.members()[(at + 1) % 3].process();
    let resume_and_read = async |revision| {
        let range = Operation::Range(RangeRequest { key: "k".into(), revision, ..Default::default() });
        let resume = async {
            sleep(RETRY_PAUSE).await;
            process.resume()
        };
        let (response, resumed) = tokio::join!(done(follower, range), resume);
        resumed.map(|()| response)
    };
    let own_id = MaintenanceClient::new(follower.channel.clone()).hash(HashRequest {}).await?.into_inner();
    let own_id = own_id.header.context("a header")?.member_id;
    let (mut responded_itself, mut revision) = (0, 0);
    while responded_itself < 5 {
        process.pause()?;
        let Reply::Put(put) =
            done(leader, Operation::Put(PutRequest { key: "k".into(), ..Default::default() })).await
        else {
            bail!("the put was refused")
        };
        revision = put.header.context("a header")?.revision;
        let Reply::Range(found) = resume_and_read(0).await? else { bail!("the read was refused") };
        ensure!(
            found.kvs.iter().map(|kv| kv.mod_revision).eq([revision]),
            "{found:?} after revision {revision}"
        );
        responded_itself += usize::from(found.header.context("a header")?.member_id == own_id);
        ensure!(found.kvs[0].version < 200, "the follower forwards its reads");
    }

    process.pause()?;
    done(leader, Operation::Compact(CompactionRequest { revision, physical: false })).await;
    let response = resume_and_read(revision - 1).await?;
    ensure!(matches!(response, Reply::Refused(tonic::Code::OutOfRange, _)), "{response:?}");

    // The calls are repeated, because the leader can change on a busy machine.
    let (auth, root) = (|| AuthClient::new(leader.channel.clone()), || "root".to_owned());
    eventually("root is a user", TIMEOUT, async || {
        // These fail if an earlier attempt has added role and user.
        let _ = auth().role_add(AuthRoleAddRequest { name: root() }).await;
        let user = AuthUserAddRequest { name: root(), password: "secret".into(), ..Default::default() };
        let _ = auth().user_add(user).await;
        Ok(auth().user_grant_role(AuthUserGrantRoleRequest { user: root(), role: root() }).await?)
    })
    .await?;
    process.pause()?;
    eventually("users are checked", TIMEOUT, async || {
        match auth().auth_enable(AuthEnableRequest::default()).await {
            Err(status) if status.code() != tonic::Code::PermissionDenied => Err(status.into()),
            Ok(_) | Err(_) => Ok(()),
        }
    })
    .await?;
    let response = resume_and_read(0).await?;
    ensure!(matches!(response, Reply::Refused(tonic::Code::PermissionDenied, _)), "{response:?}");
    cluster.passed()
}

/// Runs `etcdctl` against one member and returns its output.
async fn etcdctl(url: &str, arguments: &[&str], input: &str) -> Result<String> {
    let mut tool = tool(url, arguments).spawn()?;
    let mut stdin = tool.stdin.take().context("its input")?;
    stdin.write_all(input.as_bytes()).await?;
    drop(stdin);
    let output = timeout(TIMEOUT, tool.wait_with_output()).await??;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    ensure!(output.status.success(), "etcdctl {arguments:?}: {}", text(&output.stderr));
    Ok(text(&output.stdout))
}

fn tool(url: &str, arguments: &[&str]) -> Command {
    let mut tool = Command::new("etcdctl");
    tool.args(["--endpoints", url]).args(arguments).env("ETCDCTL_API", "3");
    tool.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    tool
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcdctl_works_with_any_member() -> Result<()> {
    if !external::has(&["etcdctl", "version"], "etcd-client")? {
        return Ok(());
    }
    let mut cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let leader = cluster.wait_for_pd_leader().await?;
    let url = cluster.endpoints()[(leader + 1) % 3].clone();
    let run = async |line: &str, input: &str| {
        let arguments: Vec<&str> = line.split(' ').collect();
        etcdctl(&url, &arguments, input).await
    };
    for (line, input, output) in [
        ("put /c/a 1", "", "OK"),
        ("put /c/b 2 --prev-kv", "", "OK"),
        ("get /c/ --prefix", "", "/c/a\n1\n/c/b\n2"),
        ("get /c/a --print-value-only", "", "1"),
        (
            "txn",
            "value(\"/c/a\") = \"1\"\n\nput /c/c 3\nget /c/c\n\nget /c/a\n\n",
            "SUCCESS\n\nOK\n\n/c/c\n3",
        ),
        ("txn", "version(\"/c/a\") > \"5\"\n\n\nget /c/a\n\n", "FAILURE\n\n/c/a\n1"),
        ("del /c/ --prefix --prev-kv", "", "3\n/c/a\n1\n/c/b\n2\n/c/c\n3"),
        ("lock /c/lock echo held", "", "held"),
        ("alarm list", "", ""),
    ] {
        let found = run(line, input).await?;
        ensure!(found == output, "{line}: {found:?}");
    }

    let mut watch = tool(&url, &["watch", "/c/", "--prefix"]).spawn()?;
    let mut events = BufReader::new(watch.stdout.take().context("its output")?).lines();
    // The watch begins some time after its start, so it is repeated until it is seen.
    let first = eventually("an event", TIMEOUT, async || {
        run("put /c/watched 1", "").await?;
        Ok(timeout(Duration::from_secs(1), events.next_line()).await??)
    });
    ensure!(first.await?.as_deref() == Some("PUT"));

    let granted = run("lease grant 600", "").await?;
    let id = granted.split(' ').nth(1).context("an ID")?.to_owned();
    ensure!(granted == format!("lease {id} granted with TTL(600s)"), "{granted}");
    run(&format!("put /c/leased 1 --lease={id}"), "").await?;
    let renewed = run(&format!("lease keep-alive --once {id}"), "").await?;
    ensure!(renewed == format!("lease {id} keepalived with TTL(600)"), "{renewed}");
    ensure!(run("lease list", "").await?.contains(&id), "the lease is not in the list");
    let time = run(&format!("lease timetolive {id} --keys"), "").await?;
    ensure!(
        time.contains("granted with TTL(600s)") && time.ends_with("attached keys([/c/leased])"),
        "{time}"
    );
    run(&format!("lease revoke {id}"), "").await?;
    ensure!(run("get /c/leased", "").await?.is_empty(), "the key has outlived its lease");

    let mut elected = tool(&url, &["elect", "/c/election", "me"]).spawn()?;
    let mut lines = BufReader::new(elected.stdout.take().context("its output")?).lines();
    let won = [timeout(TIMEOUT, lines.next_line()).await??, timeout(TIMEOUT, lines.next_line()).await??];
    ensure!(won[0].as_ref().is_some_and(|key| key.starts_with("/c/election/")), "{won:?}");
    ensure!(won[1].as_deref() == Some("me"), "{won:?}");

    ensure!(run("endpoint hashkv", "").await?.contains(", "), "no hash");
    // For these commands, etcdctl 3.4 sends the URL of each member as `:authority`.
    for command in ["endpoint status", "endpoint hashkv", "defrag"] {
        let output = run(&format!("{command} --cluster"), "").await?;
        ensure!(cluster.endpoints().iter().all(|url| output.contains(url.as_str())), "{command}: {output}");
    }
    run("endpoint health --cluster", "").await?;
    etcdctl(&format!("{url}/"), &["defrag"], "").await?;
    let directory = tempfile::tempdir()?;
    let snapshot = directory.path().join("snapshot.db").display().to_string();
    etcdctl(&url, &["snapshot", "save", &snapshot], "").await?;
    let target = &cluster.members()[(leader + 1) % 3];
    let members = run("member list", "").await?;
    let line = members.lines().find(|line| line.contains(target.name())).context("the member")?;
    let id = line.split(',').next().context("its ID")?.to_owned();
    etcdctl(&cluster.endpoints().join(","), &["move-leader", &id], "").await?;
    ensure!(cluster.wait_for_pd_leader().await? == (leader + 1) % 3, "the leadership was not transferred");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_the_same_history_have_the_same_hash() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(3, 0)).await?;
    let clients = clients(&cluster).await?;
    let lease = grant(&clients[0]).await?;
    let revoked = done(&clients[1], Operation::Revoke(LeaseRevokeRequest { id: lease })).await;
    ensure!(matches!(revoked, Reply::Revoke(_)), "{revoked:?}");
    let revision = clients[2].put("/h", "1").await?;
    let mut hashes = Vec::new();
    for client in &clients {
        hashes.push(hash_at(client, revision).await?);
    }
    ensure!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    let newest = MaintenanceClient::new(clients[0].channel.clone()).hash(HashRequest {}).await?.into_inner();
    let revision = newest.header.context("a header")?.revision;
    let other = hash_at(&clients[1], revision).await?;
    ensure!(newest.hash == other, "at revision {revision}: {} and {other}", newest.hash);
    cluster.passed()
}

/// The hash of a member's history up to a revision, once the member has applied that.
async fn hash_at(client: &EtcdClient, revision: i64) -> Result<u32> {
    let mut maintenance = MaintenanceClient::new(client.channel.clone());
    eventually("the revision at each member", TIMEOUT, async || {
        Ok(maintenance.hash_kv(HashKvRequest { revision }).await?.into_inner().hash)
    })
    .await
}
