//! tikv/pd's configuration `service-middleware`: limits for single calls and routes, and whether there is an
//! audit log. It is a record of its own in the state, in tikv/pd's form. Each member applies it to the
//! requests that it gets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyValue, Kv, KvError, Op, Relation, Target, Txn, Writer};
use pd_limits::{CallLimit, CallLimited, CallLimits, CallPermit};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::audit::AuditLog;
use crate::config::Flag;

/// Attempts to write when another change comes first, which is rare.
const ATTEMPTS_MAX: usize = 8;
/// Pause after a failed read of the state.
const RETRY: Duration = Duration::from_millis(200);

/// The record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct MiddlewareConfig {
    audit: AuditSection,
    rate_limit: RateLimitSection,
    grpc_rate_limit: GrpcRateLimitSection,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct AuditSection {
    enable_audit: Flag,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct RateLimitSection {
    enable_rate_limit: Flag,
    limiter_config: BTreeMap<String, CallLimit>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct GrpcRateLimitSection {
    enable_grpc_rate_limit: Flag,
    grpc_limiter_config: BTreeMap<String, CallLimit>,
}

impl Default for AuditSection {
    fn default() -> Self {
        Self { enable_audit: Flag(true) }
    }
}

impl Default for RateLimitSection {
    fn default() -> Self {
        Self { enable_rate_limit: Flag(true), limiter_config: BTreeMap::new() }
    }
}

impl Default for GrpcRateLimitSection {
    fn default() -> Self {
        Self { enable_grpc_rate_limit: Flag(true), grpc_limiter_config: BTreeMap::new() }
    }
}

/// Something that can have a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LimitTarget {
    /// The name of a gRPC call, such as `GetRegion`. Calls of other services have their path.
    Call(String),
    /// The method and the route of an HTTP request, such as `GET /pd/api/v1/store/{id}`.
    Route(String),
}

impl MiddlewareConfig {
    /// The switch with this name, with or without its section.
    pub fn switch(&mut self, name: &str) -> Option<&mut Flag> {
        match &*input::plain(name) {
            "audit.enable-audit" | "enable-audit" => Some(&mut self.audit.enable_audit),
            "rate-limit.enable-rate-limit" | "enable-rate-limit" => {
                Some(&mut self.rate_limit.enable_rate_limit)
            }
            "grpc-rate-limit.enable-grpc-rate-limit" | "enable-grpc-rate-limit" => {
                Some(&mut self.grpc_rate_limit.enable_grpc_rate_limit)
            }
            _ => None,
        }
    }

    /// Changes a limit. One without any number is removed.
    pub fn set_limit(&mut self, target: &LimitTarget, edit: impl FnOnce(&mut CallLimit)) {
        let (limits, name) = match target {
            LimitTarget::Call(name) => (&mut self.grpc_rate_limit.grpc_limiter_config, name),
            LimitTarget::Route(name) => (&mut self.rate_limit.limiter_config, name),
        };
        let mut limit = limits.get(name).copied().unwrap_or_default();
        edit(&mut limit);
        if limit == CallLimit::default() {
            limits.remove(name);
        } else {
            limits.insert(name.clone(), limit);
        }
    }

    /// The limits that are switched on. Names of calls and routes never collide, so one map holds both.
    fn limits(&self) -> CallLimits {
        let (http, grpc) = (&self.rate_limit, &self.grpc_rate_limit);
        let of_http = http.enable_rate_limit.0.then_some(&http.limiter_config);
        let of_grpc = grpc.enable_grpc_rate_limit.0.then_some(&grpc.grpc_limiter_config);
        let all = of_http.into_iter().chain(of_grpc).flatten();
        CallLimits::new(all.map(|(name, limit)| (name.clone(), *limit)))
    }
}

/// Applies the record, and changes it. Cheap to clone.
#[derive(Clone)]
pub struct ServiceMiddleware(Arc<MiddlewareState>);

struct MiddlewareState {
    kv: Kv,
    audit: AuditLog,
    applied: ArcSwap<AppliedMiddleware>,
    /// Held while the record is read and applied, so that an older one never replaces a newer one.
    reading: Mutex<()>,
}

#[derive(Default)]
struct AppliedMiddleware {
    config: MiddlewareConfig,
    limits: CallLimits,
}

/// Why the record was not changed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MiddlewareError {
    #[error("cannot write the service-middleware configuration: {0}")]
    Write(#[from] KvError),
    #[error("the service-middleware configuration is being changed by others; try again")]
    Contended,
}

impl ServiceMiddleware {
    /// Reads the record that this member has applied. Blocks on the disk.
    pub fn new(kv: Kv, audit: AuditLog) -> Self {
        let (applied, reading) = (ArcSwap::default(), Mutex::default());
        let middleware = Self(Arc::new(MiddlewareState { kv, audit, applied, reading }));
        if let Err(error) = middleware.refresh() {
            warn!(%error, "the service-middleware configuration cannot be read yet");
        }
        middleware
    }

    /// Follows changes of the record until `stop` is cancelled.
    pub async fn follow(self, stop: CancellationToken) {
        let mut written = self.0.kv.config_changed();
        let follow = async {
            loop {
                written.borrow_and_update();
                let read = self.reload().await;
                if let Err(error) = &read {
                    warn!(%error, "the service-middleware configuration cannot be read; the last one stays in force");
                }
                tokio::select! {
                    changed = written.changed() => if changed.is_err() { return },
                    () = sleep(RETRY), if read.is_err() => {}
                }
            }
        };
        stop.run_until_cancelled(follow).await;
    }

    /// The record that is in force on this member.
    pub fn config(&self) -> MiddlewareConfig {
        self.0.applied.load().config.clone()
    }

    /// Lets a request pass if it is within the limits of its call or route.
    pub fn admit(&self, name: &str) -> Result<CallPermit, CallLimited> {
        self.0.applied.load().limits.admit(name)
    }

    /// Changes the record as the leader. `edit` runs again if another change came first. Returns once the
    /// change is in force on this member.
    pub async fn change(
        &self,
        writer: &Writer,
        edit: impl Fn(&mut MiddlewareConfig),
    ) -> Result<(), MiddlewareError> {
        for _ in 0..ATTEMPTS_MAX {
            let (key, found) = self.0.kv.off_thread(stored).await?;
            let before = decode(found.as_ref())?;
            let mut config = before.clone();
            edit(&mut config);
            if config == before {
                return Ok(());
            }
            let unchanged = match found {
                Some(kv) => {
                    let target = Target::Mod(kv.mod_revision);
                    Compare { key: key.clone(), relation: Relation::Equal, target }
                }
                None => Compare::absent(key.clone()),
            };
            let value = serde_json::to_vec(&config).map_err(|error| KvError::Storage(error.to_string()))?;
            let put = Txn::of(vec![Op::put(key, value)]).when(unchanged);
            if writer.txn(put).await?.succeeded {
                return Ok(self.reload().await?);
            }
        }
        Err(MiddlewareError::Contended)
    }

    async fn reload(&self) -> Result<(), KvError> {
        let middleware = self.clone();
        self.0.kv.off_thread(move |_| middleware.refresh()).await
    }

    /// Reads the record and applies it. Blocks on the disk.
    fn refresh(&self) -> Result<(), KvError> {
        let _reading = self.0.reading.lock();
        if self.0.kv.cluster_id().is_none() {
            return Ok(());
        }
        let config = decode(stored(&self.0.kv)?.1.as_ref())?;
        // Other changes of the configuration must not reset the counters.
        if self.0.applied.load().config != config {
            self.0.audit.switch(config.audit.enable_audit.0);
            let limits = config.limits();
            self.0.applied.store(Arc::new(AppliedMiddleware { config, limits }));
        }
        Ok(())
    }
}

/// The key of the record, and its current value.
fn stored(kv: &Kv) -> Result<(Bytes, Option<KeyValue>), KvError> {
    let unknown = || KvError::Storage("the cluster's id is not known yet".to_owned());
    let key = Keys::new(kv.cluster_id().ok_or_else(unknown)?).service_middleware();
    let found = kv.get(&key)?;
    Ok((key, found))
}

fn decode(found: Option<&KeyValue>) -> Result<MiddlewareConfig, KvError> {
    let Some(found) = found else { return Ok(MiddlewareConfig::default()) };
    serde_json::from_slice(&found.value).map_err(|error| KvError::Storage(error.to_string()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_record_has_the_form_of_tikv_pd() {
        let mut config = MiddlewareConfig::default();
        *config.switch("enable-audit").unwrap() = Flag(false);
        let call = LimitTarget::Call("GetRegion".into());
        config.set_limit(&call, |limit| *limit = CallLimit { qps: 100.0, burst: 100, concurrency: 0 });
        let record = json!({
            "audit": {"enable-audit": "false"},
            "rate-limit": {"enable-rate-limit": "true", "limiter-config": {}},
            "grpc-rate-limit": {
                "enable-grpc-rate-limit": "true",
                "grpc-limiter-config": {"GetRegion": {"QPS": 100, "QPSBurst": 100, "ConcurrencyLimit": 0}},
            },
        });
        assert_eq!(serde_json::to_value(&config).unwrap(), record);
        assert_eq!(serde_json::from_value::<MiddlewareConfig>(record).unwrap(), config);
        config.set_limit(&call, |limit| *limit = CallLimit::default());
        assert!(config.grpc_rate_limit.grpc_limiter_config.is_empty());
    }
}
