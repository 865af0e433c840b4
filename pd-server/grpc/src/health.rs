//! `grpc.health.v1.Health`. A member is healthy as long as it responds, because clients treat anything else
//! as a broken network.

use std::sync::LazyLock;

use pd_front::Policy;
use proto::methods::Method;
use tonic_health::pb::health_server::Health;
use tonic_health::server::{HealthReporter, HealthService};

use crate::dispatch::rpcs::Rpcs;
use crate::dispatch::words::{Local, Never, Normal, Nothing};

/// A new reporter reports "serving" for the whole server, and nothing ever changes that.
static SERVING: LazyLock<HealthService> =
    LazyLock::new(|| HealthService::from_health_reporter(HealthReporter::new()));

pub fn register(rpcs: &mut Rpcs) {
    let policy = Policy::new(Nothing, Local, Never, Normal);
    rpcs.unary(Method::new("/grpc.health.v1.Health/Check"), policy, |_, request| SERVING.check(request));
    rpcs.server_stream(Method::new("/grpc.health.v1.Health/Watch"), policy, |_, request| {
        SERVING.watch(request)
    });
}
