//! The server's CPU time for single calls that tools and TiDB make on a large cluster. One client sends one
//! request at a time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hyper::Method;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::pdpb::{
    AllocIdRequest, GetAllStoresRequest, GetMembersRequest, ScanRegionsRequest,
    UpdateServiceGcSafePointRequest, pd_client::PdClient,
};
use serde_json::json;
use testkit::target::{BenchedServer, check};
use testkit::usage::{ThreadTimes, cpu_s_once_idle};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::api_client::ApiClient;
use super::heartbeats::STORE_HEARTBEAT;
use super::report::{Figure, FigureTarget as Goal, Results};
use super::{BenchPlan, loaded_member};

/// A call is repeated for this long or this often, whichever ends first.
const LENGTH: Duration = Duration::from_secs(1);
const REQUESTS_MAX: u32 = 400;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Time in which the server finishes its work on store heartbeats.
const AFTER_HEARTBEATS: Duration = Duration::from_millis(300);
/// Keys in the range of which [`Call::EtcdRange`] reads the first 100.
const RANGE_KEYS: u64 = 400;

#[derive(Clone, Copy)]
enum Call {
    Get(&'static str),
    GetAllStores,
    GetMembers,
    ScanRegions,
    AllocId,
    ServiceSafePoint,
    EtcdPut,
    EtcdRange,
    CreateResourceGroup,
}

/// The name of each figure, its call, and its target as a multiple of tikv/pd's CPU time.
const CALLS: &[(&str, Call, f64)] = &[
    ("call_stores_ms", Call::Get("/pd/api/v1/stores"), 1.0),
    ("call_store_ms", Call::Get("/pd/api/v1/store/1"), 1.0),
    ("call_regions_of_store_ms", Call::Get("/pd/api/v1/regions/store/1"), 0.5),
    ("call_regions_by_key_ms", Call::Get("/pd/api/v1/regions/key?limit=1000"), 1.0),
    ("call_region_count_ms", Call::Get("/pd/api/v1/stats/region?count=true"), 1.0),
    ("call_miss_peer_ms", Call::Get("/pd/api/v1/regions/check/miss-peer"), 1.0),
    ("call_pending_peer_ms", Call::Get("/pd/api/v1/regions/check/pending-peer"), 1.0),
    ("call_top_write_flow_ms", Call::Get("/pd/api/v1/regions/writeflow?limit=16"), 1.0),
    ("call_top_size_ms", Call::Get("/pd/api/v1/regions/size?limit=16"), 1.0),
    ("call_range_holes_ms", Call::Get("/pd/api/v1/regions/range-holes"), 1.0),
    ("call_hot_writes_ms", Call::Get("/pd/api/v1/hotspot/regions/write"), 1.0),
    ("call_min_resolved_ts_ms", Call::Get("/pd/api/v1/min-resolved-ts"), 1.0),
    ("call_config_ms", Call::Get("/pd/api/v1/config"), 1.0),
    ("call_members_ms", Call::Get("/pd/api/v1/members"), 1.0),
    ("call_health_ms", Call::Get("/pd/api/v1/health"), 1.0),
    ("call_replicated_ms", Call::Get("/pd/api/v1/regions/replicated?startKey=&endKey="), 1.0),
    ("call_metrics_ms", Call::Get("/metrics"), 1.0),
    ("call_get_all_stores_ms", Call::GetAllStores, 0.5),
    ("call_get_members_ms", Call::GetMembers, 1.0),
    ("call_scan_regions_ms", Call::ScanRegions, 0.5),
    ("call_alloc_id_ms", Call::AllocId, 1.0),
    ("call_service_safe_point_ms", Call::ServiceSafePoint, 1.0),
    ("call_etcd_put_ms", Call::EtcdPut, 1.0),
    ("call_etcd_range_ms", Call::EtcdRange, 0.5),
    ("call_create_resource_group_ms", Call::CreateResourceGroup, 1.0),
    // This comes last, because tikv/pd works on it for minutes after the client has given up.
    ("call_region_stats_ms", Call::Get("/pd/api/v1/stats/region?start_key=&end_key="), 1.0),
];

pub async fn measure(plan: &BenchPlan, results: &mut Results) -> Result<()> {
    let calls: Vec<_> = CALLS.iter().filter(|(name, ..)| plan.wants(name)).collect();
    if calls.is_empty() {
        return Ok(());
    }
    println!("calls: CPU time of single requests");
    let (_cluster, server, mut streams) = plan.in_time(loaded_member(plan)).await?;
    let mut caller = plan.in_time(Caller::connect(&server)).await?;
    let (mut stores_due, mut has_failed) = (Instant::now(), false);
    for &(name, call, times) in calls {
        if has_failed {
            cpu_s_once_idle(server.pid).await;
        }
        // The heartbeats of all stores cost more than all requests of a cheap call, so they come between two
        // calls.
        if Instant::now() >= stores_due {
            plan.in_time(streams.report_stores()).await?;
            stores_due = Instant::now() + STORE_HEARTBEAT;
            sleep(AFTER_HEARTBEATS).await;
        }
        let (unit, target) = ("ms of server CPU", Goal::TimesTikvPd(times));
        let cpu_ms = caller.cpu_ms(call).await;
        has_failed = cpu_ms.is_err();
        results.add(name, cpu_ms.map(|value| [Figure { name, value, unit, target }]));
    }
    Ok(())
}

struct Caller {
    server: BenchedServer,
    http: ApiClient,
    pd: PdClient<Channel>,
    kv: KvClient<Channel>,
    /// Number of requests so far, which makes each write a new one.
    sent: u64,
}

impl Caller {
    async fn connect(server: &BenchedServer) -> Result<Caller> {
        let channel = server.channel().await?;
        let (pd, mut kv) = (PdClient::new(channel.clone()), KvClient::new(channel));
        for number in 0..RANGE_KEYS {
            kv.put(put("/r/", number)).await?;
        }
        Ok(Caller { server: server.clone(), http: ApiClient::new(&server.address), pd, kv, sent: 0 })
    }

    /// Returns the mean CPU time of a request. The first one is not counted.
    async fn cpu_ms(&mut self, call: Call) -> Result<f64> {
        self.send_in_time(call).await?;
        let (before, began, mut requests) = (ThreadTimes::of(self.server.pid)?, Instant::now(), 0);
        while began.elapsed() < LENGTH && requests < REQUESTS_MAX {
            self.send_in_time(call).await?;
            requests += 1;
        }
        Ok(ThreadTimes::of(self.server.pid)?.ms_since(&before) / f64::from(requests))
    }

    async fn send_in_time(&mut self, call: Call) -> Result<()> {
        let outcome = timeout(REQUEST_TIMEOUT, self.send(call)).await;
        outcome.ok().with_context(|| format!("no response in {REQUEST_TIMEOUT:?}"))?
    }

    async fn send(&mut self, call: Call) -> Result<()> {
        self.sent += 1;
        let (header, number) = (self.server.header(), self.sent);
        let header = match call {
            Call::Get(path) => return self.http.send(Method::GET, path, String::new()).await,
            Call::CreateResourceGroup => {
                let settings = json!({"r_u": {"settings": {"fill_rate": 5}}});
                let group = json!({"name": format!("g{number}"), "mode": 1, "r_u_settings": settings});
                let path = "/resource-manager/api/v1/config/group";
                return self.http.send(Method::POST, path, group.to_string()).await;
            }
            Call::EtcdPut => return Ok(self.kv.put(put("/k/", number)).await.map(drop)?),
            Call::EtcdRange => {
                let (key, range_end) = ("/r/".into(), "/r0".into());
                let request = RangeRequest { key, range_end, limit: 100, ..Default::default() };
                ensure!(self.kv.range(request).await?.into_inner().kvs.len() == 100, "keys are missing");
                return Ok(());
            }
            Call::GetAllStores => {
                let request = GetAllStoresRequest { header, ..Default::default() };
                self.pd.get_all_stores(request).await?.into_inner().header
            }
            Call::GetMembers => self.pd.get_members(GetMembersRequest::default()).await?.into_inner().header,
            Call::ScanRegions => {
                let request = ScanRegionsRequest { header, limit: 1_000, ..Default::default() };
                self.pd.scan_regions(request).await?.into_inner().header
            }
            Call::AllocId => self.pd.alloc_id(AllocIdRequest { header, count: 0 }).await?.into_inner().header,
            Call::ServiceSafePoint => {
                let service_id = format!("s{}", number % 100).into();
                let request =
                    UpdateServiceGcSafePointRequest { header, service_id, ttl: 600, safe_point: number };
                self.pd.update_service_gc_safe_point(request).await?.into_inner().header
            }
        };
        check("the response", header.as_ref())
    }
}

fn put(prefix: &str, number: u64) -> PutRequest {
    PutRequest {
        key: format!("{prefix}{number:06}").into(),
        value: vec![b'x'; 256].into(),
        ..Default::default()
    }
}
