//! Takes a tikv/pd with encryption at rest over in each way, and hands its cluster back.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use pd_client::old_group::{OldGroup, Recipient};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{RegionHeartbeatRequest, RequestHeader};
use testkit::cluster::{Cluster, Process, Setup, Start, TIMEOUT, binaries, eventually, http, ports};
use testkit::real::{PdCtl, Scenario};
use tests::switch::Sites;

use super::tikv_pd;
use crate::round_trip::{hand_back, replace, switch};

/// Part of a Region's key. It is short, because TiKV puts a byte of its own after every eight.
const MARK: &str = "Zq7Kx2";
const REJECTION: &str = "would store in plain text";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn an_encrypted_tikv_pd_is_replaced_under_load_and_decrypts_its_regions_afterwards() -> Result<()> {
    let (keys, mut options) = (tempfile::tempdir()?, Scenario::options(3, 1)?);
    options.tikv_pd = true;
    options.setup.pd_toml = encryption(keys.path())?;
    let mut scenario = Scenario::start_with(options).await?;
    // At its first start, a follower of tikv/pd can miss the new data key, and then stores Regions in plain text.
    let leader = scenario.pd_leader().await?;
    for follower in (0..3).filter(|index| *index != leader) {
        replace(&mut scenario, follower).await?;
    }
    let split = format!(
        "CREATE TABLE secrets (id VARCHAR(200) PRIMARY KEY CLUSTERED); SPLIT TABLE secrets BY ('{}')",
        MARK.repeat(20)
    );
    scenario.sql().run(&split).await?;
    shows_mark(&scenario.member_url(0)).await?;
    ensure!(file_with_mark(scenario.tikv[0].directory())?.is_some(), "the search misses the mark in TiKV");

    switch(&mut scenario).await?;
    shows_mark(&scenario.member_url(0)).await?;
    scenario.group.members().iter().try_for_each(|member| hides_mark(member.data()))?;
    hand_back(&mut scenario).await?;
    scenario.group.members().iter().try_for_each(|member| hides_mark(member.data()))?;

    // Without TiKV, the Regions can come only from tikv/pd's files.
    scenario.stop_load().await?;
    scenario.tikv[0].process.kill()?;
    (0..3).try_for_each(|index| scenario.stop_member(index))?;
    (0..3).try_for_each(|index| scenario.start_member(index))?;
    shows_mark(&scenario.member_url(0)).await?;
    scenario.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn an_encrypted_tikv_pd_is_shadowed_adopted_and_read_from_its_files() -> Result<()> {
    let mut old = encrypted_tikv_pd().await?;
    let old_url = old.url(0);
    old.bootstrap().await?;
    report_mark(&old_url).await?;
    shadow(&old).await?;

    let mut plain = member(&["--adopt", &old_url])?;
    plain.start_members()?;
    is_rejected(plain.member(0).process_mut())?;
    hides_mark(plain.members()[0].data())?;

    let mut adopter = member(&["--adopt", &old_url])?;
    start_encrypted(&mut adopter).await?;
    shows_mark(&adopter.endpoints()[0]).await?;
    let pd = pd_ctl(&adopter);
    eventually("the hand-back", TIMEOUT, async || pd.run(&format!("hand-back {old_url}")).await).await?;
    hides_mark(adopter.members()[0].data())?;
    restart_shows_mark(&mut old).await?;

    old.stop(0)?;
    let take_over = ["--take-over", &old.cluster.members()[0].data().to_string_lossy()];
    let mut plain = member(&take_over)?;
    plain.start_members()?;
    is_rejected(plain.member(0).process_mut())?;
    let mut heir = member(&take_over)?;
    start_encrypted(&mut heir).await?;
    report_mark(&heir.endpoints()[0]).await?;

    // This tikv/pd has other keys, and cannot open those that have come with the cluster.
    std::fs::remove_file(old.cluster.directory().join("master.key"))?;
    let mut new = encrypted_tikv_pd().await?;
    let (pd, new_url) = (pd_ctl(&heir), new.url(0));
    let cluster_id = heir.client().await?.cluster_id();
    let restart = async {
        eventually("the ID of the cluster", TIMEOUT, async || {
            ensure!(
                OldGroup::connect(&new_url).await?.as_recipient(cluster_id).await? == Recipient::NeedsRestart
            );
            Ok(())
        })
        .await?;
        new.stop(0)?;
        new.start_old(0)
    };
    let command = format!("hand-back {new_url}");
    tokio::try_join!(pd.run(&command), restart)?;
    hides_mark(heir.members()[0].data())?;
    report_mark(&new_url).await?;
    restart_shows_mark(&mut new).await?;
    [old.cluster, plain, adopter, heir, new.cluster].into_iter().try_for_each(Cluster::passed)
}

async fn shadow(old: &Sites) -> Result<()> {
    let (url, directory) =
        (format!("http://127.0.0.1:{}", ports::free()?), old.cluster.directory().to_owned());
    let arguments = ["--shadow", &old.url(0), "--client-urls", &url].map(str::to_owned).to_vec();
    let (log, config) = (directory.join("shadow.log"), directory.join("pd-1.toml").display().to_string());
    let mut shadow =
        Process::new("shadow", Start { program: binaries::pd_server()?, arguments, log, directory });
    shadow.start()?;
    is_rejected(&mut shadow)?;
    shadow.start_mut().arguments.extend(["--config".to_owned(), config]);
    shadow.start()?;
    shows_mark(&url).await?;
    let log = shadow.log_text()?;
    let (_, rest) = log.rsplit_once("data_dir=").context("the log names no directory")?;
    hides_mark(Path::new(rest.lines().next().unwrap_or_default()))?;
    shadow.stop(TIMEOUT).map(drop)
}

/// Creates a master key in `directory`, and returns the settings that use it.
fn encryption(directory: &Path) -> Result<String> {
    let path = directory.join("master.key");
    std::fs::write(&path, hex::encode(rand::random::<[u8; 32]>()) + "\n")?;
    Ok(format!(
        "[security.encryption]\ndata-encryption-method = 'aes256-ctr'\nmaster-key = {{ type = 'file', path = '{}' }}\n",
        path.display()
    ))
}

fn turn_encryption_on(group: &Cluster) -> Result<()> {
    Ok(std::fs::write(group.directory().join("pd-1.toml"), encryption(group.directory())?)?)
}

async fn encrypted_tikv_pd() -> Result<Sites> {
    let mut sites = Sites::start(1, 0, Some(tikv_pd()?)).await?;
    sites.stop(0)?;
    turn_encryption_on(&sites.cluster)?;
    sites.start_old(0)?;
    sites.cluster.wait_for_pd_leader().await?;
    Ok(sites)
}

/// Defines a group of one with these further arguments.
fn member(arguments: &[&str]) -> Result<Cluster> {
    let mut group = Cluster::prepare(Setup::of_a_test(1, 0))?;
    group.member(0).process_mut().start_mut().arguments.extend(arguments.iter().copied().map(str::to_owned));
    Ok(group)
}

async fn start_encrypted(group: &mut Cluster) -> Result<()> {
    turn_encryption_on(group)?;
    group.start_members()?;
    group.wait_for_pd_leader().await.map(drop)
}

fn pd_ctl(group: &Cluster) -> PdCtl {
    PdCtl { url: group.endpoints().join(","), tls_flags: Vec::new(), directory: group.directory().to_owned() }
}

fn is_rejected(process: &mut Process) -> Result<()> {
    let (status, log) = (process.wait_end(TIMEOUT)?, process.log_text()?);
    ensure!(!status.success() && log.contains(REJECTION), "{status}: {log}");
    Ok(())
}

/// Reports a Region that ends at the mark, in the name of the store of [`Sites::bootstrap`].
async fn report_mark(url: &str) -> Result<()> {
    let client = pd_client::Client::connect([url]).await?;
    let store_id = client.get_all_stores(false).await?.first().context("no store")?.id;
    let leader = Peer { id: 901, store_id, ..Default::default() };
    let region = Region {
        id: 900,
        end_key: MARK.into(),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 2 }),
        peers: vec![leader],
        ..Default::default()
    };
    let report = RegionHeartbeatRequest {
        header: Some(RequestHeader { cluster_id: client.cluster_id(), ..Default::default() }),
        region: Some(region),
        leader: Some(leader),
        ..Default::default()
    };
    let mut pd = PdClient::connect(url.to_owned()).await?;
    // tikv/pd does not even send headers until it has something to say.
    let sending = tokio::spawn(async move {
        let _open = pd.region_heartbeat(stream::iter([report]).chain(stream::pending())).await;
        std::future::pending::<()>().await;
    });
    let shown = shows_mark(url).await;
    sending.abort();
    shown
}

/// No store runs, so after a restart tikv/pd knows only the Regions that it can decrypt.
async fn restart_shows_mark(sites: &mut Sites) -> Result<()> {
    sites.stop(0)?;
    hides_mark(sites.cluster.members()[0].data())?;
    sites.start_old(0)?;
    shows_mark(&sites.url(0)).await
}

async fn shows_mark(url: &str) -> Result<()> {
    let (route, mark) = (format!("{url}/pd/api/v1/regions"), hex::encode_upper(MARK));
    eventually("the marked Region", TIMEOUT, async || http::expect("GET", &route, "", 200, &mark).await).await
}

fn hides_mark(directory: &Path) -> Result<()> {
    let found = file_with_mark(directory)?;
    ensure!(found.is_none(), "{found:?} has the key of a Region in plain text");
    Ok(())
}

fn file_with_mark(path: &Path) -> Result<Option<PathBuf>> {
    if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            if let Some(found) = file_with_mark(&entry?.path())? {
                return Ok(Some(found));
            }
        }
        return Ok(None);
    }
    // A running server may have removed the file meanwhile.
    let bytes = std::fs::read(path).unwrap_or_default();
    let (text, forms) = (String::from_utf8_lossy(&bytes), [hex::encode(MARK), hex::encode_upper(MARK)]);
    Ok((text.contains(MARK) || forms.iter().any(|form| text.contains(form))).then(|| path.to_owned()))
}
