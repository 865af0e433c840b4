//! Dispatches calls. Each call is counted. Then it is forwarded to the leader if necessary, or answered by the service
//! in its path. There is no router with layers, because for the shortest calls it would cost more than the answer.

use std::sync::Arc;

use axum::body::Body;
use http::{Request, Response};
use pd_cluster::app_state::AppState;
use pd_limits::{MESSAGE_BYTES_MAX, REPORT_BYTES_MAX};
use pd_member::ClusterService;
use pd_records::access::Caller;
use pd_records::logging::AuditLog;
use proto::diagnosticspb::diagnostics_server::{self, DiagnosticsServer};
use proto::etcdserverpb::auth_server::{self, AuthServer};
use proto::etcdserverpb::cluster_server::{self, ClusterServer};
use proto::etcdserverpb::kv_server::{self, KvServer};
use proto::etcdserverpb::lease_server::{self, LeaseServer};
use proto::etcdserverpb::maintenance_server::{self, MaintenanceServer};
use proto::etcdserverpb::watch_server::{self, WatchServer};
use proto::keyspacepb::keyspace_server::{self, KeyspaceServer};
use proto::meta_storagepb::meta_storage_server::{self, MetaStorageServer};
use proto::pdpb::pd_server::{self, PdServer};
use proto::resource_manager::resource_manager_server::{self, ResourceManagerServer};
use proto::tsopb::tso_server::{self, TsoServer};
use proto::v3electionpb::election_server::{self, ElectionServer};
use proto::v3lockpb::lock_server::{self, LockServer};
use tonic::Status;
use tonic_health::pb::health_server::{self, HealthServer};
use tonic_health::server::{HealthReporter, HealthService};
use tower::Service as _;

use super::access::{check_messages, confirm_caller};
use super::audit::AuditedCall;
use super::call::{Call, CallBody};
use super::call_counts::CallCounts;
use super::confirmed_sessions::ConfirmedSessions;
use super::forward::Forwarder;
use super::incomplete_messages::IncompleteMessages;
use super::ranges::Ranges;
use super::{
    diagnostics, etcd, keyspace, long_answer, meta_storage, pd, resource_manager, served, tso_groups, unread,
};

/// All services of this member. Cheap to clone.
#[derive(Clone)]
pub struct Services(Arc<ServiceSet>);

struct ServiceSet {
    pd: PdServer<pd::PdService>,
    keyspace: KeyspaceServer<keyspace::KeyspaceService>,
    meta_storage: MetaStorageServer<meta_storage::MetaStorageService>,
    resource_manager: ResourceManagerServer<resource_manager::ResourceManagerService>,
    tso: TsoServer<tso_groups::TsoService>,
    cluster: ClusterServer<ClusterService>,
    diagnostics: DiagnosticsServer<diagnostics::DiagnosticsService>,
    etcd_auth: AuthServer<etcd::AuthService>,
    etcd_kv: KvServer<etcd::KvService>,
    etcd_lease: LeaseServer<etcd::LeaseService>,
    etcd_watch: WatchServer<etcd::WatchService>,
    lock: LockServer<etcd::LockService>,
    election: ElectionServer<etcd::ElectionService>,
    maintenance: MaintenanceServer<etcd::MaintenanceService>,
    health: HealthServer<HealthService>,
    follower_reads: etcd::FollowerReads,
    forwarder: Forwarder,
    sessions: ConfirmedSessions,
    calls: Arc<CallCounts>,
    audit: AuditLog,
}

impl Services {
    pub fn new(app: &AppState) -> Self {
        // A member is healthy as long as it answers, because clients treat anything else as a broken network. A new
        // reporter says "serving" for the whole server.
        let health = HealthService::from_health_reporter(HealthReporter::new());
        let ranges = Ranges::new(app.pd.kv.clone());
        let calls = Arc::new(CallCounts::default());
        let counted = Arc::clone(&calls);
        app.metrics.register(move |out| counted.write(out));
        let sessions = ConfirmedSessions::new(app.sessions.clone());
        let etcd_sessions = ConfirmedSessions::of_etcd(app.sessions.clone());
        let resource_manager = resource_manager::ResourceManagerService {
            sessions: sessions.clone(),
            metrics: Arc::clone(&app.metrics),
        };
        let meta_storage =
            meta_storage::MetaStorageService { sessions: sessions.clone(), ranges: ranges.clone() };
        let (members, leadership) = (app.pd.members.clone(), app.pd.leadership.clone());
        let forwarder = Forwarder::new(members.clone(), leadership.clone(), app.pd.config.tls.clone());
        let local = Arc::new(etcd::LocalState { kv: app.pd.kv.clone(), members, leadership });
        let follower_reads = etcd::FollowerReads::start(Arc::clone(&local), app.access.clone());
        let etcd_kv = etcd::KvService {
            follower_reads: follower_reads.clone(),
            local: Arc::clone(&local),
            sessions: etcd_sessions.clone(),
            ranges: ranges.clone(),
        };
        let etcd_auth = etcd::AuthService { sessions: etcd_sessions.clone(), access: app.access.clone() };
        let leader_contact = etcd::LeaderContact::start(app.pd.leadership.clone());
        let etcd_watch = etcd::WatchService { local: Arc::clone(&local), leader_contact };
        let maintenance = etcd::MaintenanceService {
            local,
            raft: app.pd.raft.clone(),
            membership: app.pd.membership.clone(),
            ranges: ranges.clone(),
        };
        let diagnostics = diagnostics::DiagnosticsService { log: app.pd.config.log.file.clone() };
        let pd_service = pd::PdService {
            pd: Arc::clone(&app.pd),
            sessions: sessions.clone(),
            metrics: Arc::clone(&app.metrics),
            ranges,
        };
        Self(Arc::new(ServiceSet {
            pd: PdServer::new(pd_service),
            keyspace: KeyspaceServer::new(keyspace::KeyspaceService { sessions: sessions.clone() })
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
            meta_storage: MetaStorageServer::new(meta_storage).max_decoding_message_size(MESSAGE_BYTES_MAX),
            resource_manager: ResourceManagerServer::new(resource_manager)
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
            tso: TsoServer::new(tso_groups::TsoService { sessions: sessions.clone() })
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
            cluster: app.pd.cluster_service.clone().server().max_decoding_message_size(MESSAGE_BYTES_MAX),
            diagnostics: DiagnosticsServer::new(diagnostics).max_decoding_message_size(MESSAGE_BYTES_MAX),
            etcd_auth: AuthServer::new(etcd_auth).max_decoding_message_size(MESSAGE_BYTES_MAX),
            etcd_kv: KvServer::new(etcd_kv).max_decoding_message_size(MESSAGE_BYTES_MAX),
            etcd_lease: LeaseServer::new(etcd::LeaseService(etcd_sessions.clone()))
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
            etcd_watch: WatchServer::new(etcd_watch).max_decoding_message_size(MESSAGE_BYTES_MAX),
            lock: LockServer::new(etcd::LockService(etcd_sessions.clone()))
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
            election: ElectionServer::new(etcd::ElectionService(etcd_sessions))
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
            maintenance: MaintenanceServer::new(maintenance).max_decoding_message_size(MESSAGE_BYTES_MAX),
            health: HealthServer::new(health),
            follower_reads,
            forwarder,
            sessions,
            calls,
            audit: app.audit.clone(),
        }))
    }

    pub async fn call(&self, mut request: Request<CallBody>) -> Response<Body> {
        // If the client disconnects before there is an answer, this future is dropped, and with it the watch.
        let Some(watch) = self.0.calls.begin(request.uri().path()) else {
            return served::unimplemented(request.uri().path());
        };
        if let Some(caller) = request.extensions().get::<Arc<Caller>>() {
            Call::current().set_caller(Arc::clone(caller));
        }
        let target = match self.0.follower_reads.revision_for(request.uri()).await {
            Some(revision) => {
                request.extensions_mut().insert(revision);
                Ok(None)
            }
            None => self.0.forwarder.target(request.uri().path(), request.headers()).await,
        };
        let response = match target {
            Ok(None) => {
                let audited = AuditedCall::begin(&self.0.audit, &request);
                let trail = audited.as_ref().map(AuditedCall::trail).unwrap_or_default();
                let answer = trail.follow(self.answer(request)).await;
                if let Some(audited) = audited {
                    audited.end(&answer);
                }
                unread::keep_memory(long_answer::put_in_place(answer))
            }
            // Boxed, so that other calls need no memory for it.
            Ok(Some(to)) => {
                Box::pin(self.0.forwarder.forward(request, to)).await.unwrap_or_else(Status::into_http)
            }
            Err(status) => status.into_http(),
        };
        watch.over(response)
    }

    /// Calls the service that the path names.
    async fn answer(&self, request: Request<CallBody>) -> Response<tonic::body::Body> {
        let services = &*self.0;
        let call = Call::current();
        let has_report =
            request.uri().path() == "/pdpb.PD/StoreHeartbeat" && services.sessions.is_recovering();
        let bytes_max = if has_report { REPORT_BYTES_MAX } else { MESSAGE_BYTES_MAX };
        let request = check_messages(&call, IncompleteMessages::up_to(bytes_max).limit(request));
        let path = request.uri().path();
        let service = path.split('/').nth(1).unwrap_or_default();
        let answered = match service {
            pd_server::SERVICE_NAME => {
                services.pd.clone().max_decoding_message_size(bytes_max).call(request).await
            }
            keyspace_server::SERVICE_NAME => services.keyspace.clone().call(request).await,
            meta_storage_server::SERVICE_NAME => services.meta_storage.clone().call(request).await,
            resource_manager_server::SERVICE_NAME => services.resource_manager.clone().call(request).await,
            tso_server::SERVICE_NAME => services.tso.clone().call(request).await,
            cluster_server::SERVICE_NAME => services.cluster.clone().call(request).await,
            diagnostics_server::SERVICE_NAME => services.diagnostics.clone().call(request).await,
            auth_server::SERVICE_NAME => services.etcd_auth.clone().call(request).await,
            kv_server::SERVICE_NAME => services.etcd_kv.clone().call(request).await,
            lease_server::SERVICE_NAME => services.etcd_lease.clone().call(request).await,
            watch_server::SERVICE_NAME => services.etcd_watch.clone().call(request).await,
            lock_server::SERVICE_NAME => services.lock.clone().call(request).await,
            election_server::SERVICE_NAME => services.election.clone().call(request).await,
            maintenance_server::SERVICE_NAME => services.maintenance.clone().call(request).await,
            health_server::SERVICE_NAME => services.health.clone().call(request).await,
            _ => Ok(served::unimplemented(path)),
        };
        // The write that enables users is readable a moment before calls are checked against it, and it contains the key that
        // signs tokens. Boxed, so that other calls need no memory for it.
        if call.reads_users()
            && let Err(status) = Box::pin(confirm_caller(&call)).await
        {
            return status.into_http();
        }
        match answered {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }
}
