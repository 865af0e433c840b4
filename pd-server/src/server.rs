//! Puts the gRPC services and the HTTP API behind the client port. This crate is compiled again after every
//! edit of a handler, so it uses only trait objects and boxed futures of the crates below.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use pd_app::AppState;
use pd_front::{Front, Gate};
use pd_limits::Limits;
use pd_member::Waiting;
use pd_member::pd::Pd;
use pd_records::config::ServerUrl;
use tls::Tls;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// How long a stopping member waits for the last lines of its audit log to be written.
const FLUSH_LIMIT: Duration = Duration::from_millis(400);

/// The sockets of the client URLs. They are bound before anything else starts, so that the process exits
/// early if a port is in use. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Listeners {
    sockets: Vec<Arc<TcpListener>>,
    tls: Tls,
}

impl Listeners {
    /// Binds every URL. An error names the URL.
    pub async fn bind(urls: &[ServerUrl], tls: &Tls) -> io::Result<Self> {
        let bound = pd_member::bind(urls, "client").await?;
        let sockets = bound.into_iter().map(|(_, socket)| Arc::new(socket)).collect();
        Ok(Self { sockets, tls: tls.clone() })
    }
}

/// Starts the member's background work, and serves clients until `stop` is cancelled.
pub async fn run(pd: Arc<Pd>, listeners: Listeners, stop: CancellationToken) -> io::Result<()> {
    let app = AppState::start(pd, &stop);
    if app.pd.config.is_open() && app.pd.shadow.is_none() {
        warn!(
            "anyone who can connect to this member has full access; to restrict it, assign roles in security.roles"
        );
    }
    let grpc = pd_grpc::api(&app);
    let http = pd_http::api(&app, Arc::clone(&grpc), &stop)?;
    let gate = Gate {
        access: app.access.clone(),
        middleware: app.middleware.clone(),
        audit: app.audit.clone(),
        failed_calls: app.failed_calls.clone(),
    };
    for socket in &listeners.sockets {
        info!(address = %socket.local_addr()?, "serving clients");
    }
    let front = Front { grpc, http, limits: Arc::clone(&app.pd.limits), gate: Some(gate) };
    front.serve(listeners.sockets, listeners.tls, stop).await;
    // The process does not wait for other threads when it exits.
    let flushed = tokio::task::spawn_blocking(move || app.audit.flush());
    if tokio::time::timeout(FLUSH_LIMIT, flushed).await.is_err() {
        warn!("the last lines of the audit log may be missing, because the disk is slow");
    }
    Ok(())
}

/// Serves until `stop` is cancelled, while the member has not joined its group yet. Probes learn that it is
/// alive and what it waits for, and other clients learn that it has not started.
pub async fn run_before_start(listeners: Listeners, waiting: Waiting, stop: CancellationToken) {
    let (grpc, http) = (pd_grpc::api_before_start(waiting.clone()), pd_http::api_before_start(waiting));
    Front { grpc, http, limits: Limits::new(), gate: None }
        .serve(listeners.sockets, listeners.tls, stop)
        .await;
}
