//! Logs denied requests, so that operators notice a program that lacks its role, or somebody guessing
//! passwords.

use std::net::IpAddr;
use std::sync::LazyLock;

use tls::LogThrottle;
use tracing::warn;

use super::AccessError;

const MESSAGE: &str = "access denied";

static THROTTLE: LazyLock<LogThrottle> = LazyLock::new(LogThrottle::default);

/// Logs once a minute for each address and reason. The name that came with a wrong password is left out,
/// because people type their password there by mistake.
pub fn log_refusal(client: Option<IpAddr>, request: &str, error: &AccessError) {
    let (client, reason) = (client.map(|client| client.to_string()).unwrap_or_default(), error.to_string());
    if THROTTLE.is_due(MESSAGE, &format!("{client} {reason}")) {
        warn!(client, request, reason, "{MESSAGE}");
    }
}
