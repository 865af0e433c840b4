//! Reads, writes and seals the data directory of a real etcd.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use etcd_files::{Contents, Log};
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseLeasesRequest,
    LeaseRevokeRequest, MemberListRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::mvccpb::KeyValue;
use proto::pdpb::Member;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use testkit::cluster::{TIMEOUT, eventually};
use testkit::etcd::RealEtcd;
use testkit::external;

const TTL_S: i64 = 3_600;

async fn start(directory: &Path) -> Result<Option<(RealEtcd, PathBuf)>> {
    if !external::has(&["etcd", "--version"], "etcd-server")? {
        return Ok(None);
    }
    Ok(Some((RealEtcd::start(directory).await?, directory.join("etcd-1"))))
}

/// What etcd itself says that it has.
async fn contents(etcd: &RealEtcd) -> Result<Contents> {
    eventually("etcd", TIMEOUT, async || {
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let found = KvClient::connect(etcd.url.clone()).await?.range(all).await?.into_inner();
        let leases =
            LeaseClient::connect(etcd.url.clone()).await?.lease_leases(LeaseLeasesRequest {}).await?;
        Ok(Contents {
            revision: found.header.context("no header")?.revision,
            records: found.kvs.into_iter().map(|record| (record.key.clone(), record)).collect(),
            leases: leases.into_inner().leases.iter().map(|lease| (lease.id, TTL_S)).collect(),
        })
    })
    .await
}

fn random_operation(random: &mut StdRng, may_nest: bool) -> RequestOp {
    let [key, end] = [(); 2].map(|()| bytes::Bytes::from(vec![random.random_range(b'a'..b'i')]));
    let range_end = if random.random_ratio(1, 4) { end } else { Default::default() };
    let request = match random.random_range(0..10) {
        0..2 => Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false }),
        2..6 if may_nest => {
            let number = random.random_range(0..3);
            let (target, value) = match random.random_range(0..4) {
                0 => (CompareTarget::Version, TargetUnion::Version(number)),
                1 => (CompareTarget::Create, TargetUnion::CreateRevision(number * 50)),
                2 => (CompareTarget::Lease, TargetUnion::Lease(number)),
                _ => (CompareTarget::Value, TargetUnion::Value(number.to_string().into())),
            };
            let compare = Compare {
                result: random.random_range(0..4),
                target: target.into(),
                key,
                range_end,
                target_union: Some(value),
            };
            let [success, failure] = [(); 2].map(|()| vec![random_operation(random, false)]);
            Request::RequestTxn(TxnRequest { compare: vec![compare], success, failure })
        }
        2 => Request::RequestPut(PutRequest { key, ignore_value: true, ..Default::default() }),
        _ => {
            let (value, lease) = (random.random_range(0..3).to_string().into(), random.random_range(0..3));
            Request::RequestPut(PutRequest { key, value, lease, ..Default::default() })
        }
    };
    RequestOp { request: Some(request) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_that_only_the_log_has_are_read_as_etcd_applies_them() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let Some((mut etcd, data)) = start(directory.path()).await? else { return Ok(()) };
    let busy = etcd_files::read(&data, |_| true).err().context("a directory in use is read")?;
    ensure!(busy.to_string().contains("stop it first"), "{busy}");
    etcd.process.stop(TIMEOUT)?;
    let (database, mut random) = (data.join("member/snap/db"), StdRng::seed_from_u64(1));
    let empty = std::fs::read(&database)?;
    etcd.process.start()?;
    contents(&etcd).await?;
    let (mut kv, mut leases) =
        (KvClient::connect(etcd.url.clone()).await?, LeaseClient::connect(etcd.url.clone()).await?);
    for _ in 0..400 {
        let id = random.random_range(1..3);
        // Many requests fail, because their lease or key does not exist.
        let _ = match random.random_range(0..20) {
            0 => leases.lease_revoke(LeaseRevokeRequest { id }).await.map(drop),
            1..4 => leases.lease_grant(LeaseGrantRequest { id, ttl: TTL_S }).await.map(drop),
            _ => {
                let success = vec![random_operation(&mut random, true), random_operation(&mut random, true)];
                kv.txn(TxnRequest { success, ..Default::default() }).await.map(drop)
            }
        };
    }
    let expected = contents(&etcd).await?;
    ensure!(expected.revision > 100, "{expected:?}");
    etcd.process.kill()?;
    // etcd 3.4 does not advance its applied index when it grants a lease. After a crash, a write that had
    // failed for lack of that lease can therefore succeed, so we compare with the state that etcd recovers.
    let (found, _) = etcd_files::read(&data, |_| true)?;
    etcd.process.start()?;
    let recovered = contents(&etcd).await?;
    ensure!(found == recovered, "after a crash: {found:?} instead of {recovered:?}");
    etcd.process.kill()?;
    std::fs::write(database, empty)?;
    let (found, _) = etcd_files::read(&data, |_| true)?;
    ensure!(found == expected, "{found:?} instead of {expected:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_starts_on_written_files_unless_they_are_sealed() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let Some((mut etcd, data)) = start(directory.path()).await? else { return Ok(()) };
    let listed =
        ClusterClient::connect(etcd.url.clone()).await?.member_list(MemberListRequest::default()).await?;
    let own = listed.into_inner().members.pop().context("no member")?;
    let own = Member {
        name: own.name,
        member_id: own.id,
        peer_urls: own.peer_ur_ls,
        client_urls: own.client_ur_ls,
        ..Default::default()
    };
    etcd.process.stop(TIMEOUT)?;
    etcd_files::seal(&data, "read-me")?;
    // Enough keys for three levels of pages, and one that needs several pages.
    let record = |n: i64| {
        let (key, value) = (format!("key-{n}").into(), vec![b'v'; if n == 7 { 20_000 } else { 300 }].into());
        KeyValue { key, value, create_revision: 2, mod_revision: 5 + n / 3, version: 4, lease: n % 2 * 9 }
    };
    let records = (0..2_000).map(record).map(|record| (record.key.clone(), record)).collect();
    let written = Contents { revision: 1 << 44, records, leases: [(9, TTL_S)].into() };
    let log = Log { term: 1_000, index: 5_000, ..etcd_files::read(&data, |_| false)?.1.context("no log")? };
    etcd_files::write(&data, &log, &[own], &written)?;
    ensure!(etcd_files::read(&data, |_| true)? == (written.clone(), Some(log)));

    etcd.process.start()?;
    ensure!(
        !etcd.process.wait_end(TIMEOUT)?.success() && etcd.process.log_text()?.contains("read-me"),
        "{}",
        etcd.log_tail()
    );
    etcd_files::unseal(&data)?;
    etcd.process.start()?;
    ensure!(contents(&etcd).await? == written, "{}", etcd.log_tail());

    // etcd can change the tree, too.
    let (mut kv, all) = (KvClient::connect(etcd.url.clone()).await?, ("key-".into(), "key.".into()));
    let deleted =
        kv.delete_range(DeleteRangeRequest { key: all.0, range_end: all.1, prev_kv: false }).await?;
    let revision = deleted.into_inner().header.context("no header")?.revision;
    kv.compact(CompactionRequest { revision, physical: true }).await?;
    etcd.process.stop(TIMEOUT)?;
    ensure!(
        etcd_files::read(&data, |_| true)?.0
            == Contents { revision: (1 << 44) + 1, records: Default::default(), ..written }
    );
    Ok(())
}
