//! The TiDB servers, from the keys under which they register. Any client can write these keys, so their
//! content is only text for display.

use std::time::Duration;

use api::TidbServer;
use pd_app::AppState;
use pd_kv::state::{KeyRange, Kv, PageLimit};
use serde::Deserialize;

/// Each server has the key `ADDRESS/info` below this prefix, and `ADDRESS/ttl` with a lease while it runs.
const PREFIX: &str = "/topology/tidb/";
/// Longest wait for the disk. The data is only for display.
const DISK_TIMEOUT: Duration = Duration::from_millis(500);
const SERVERS_MAX: usize = 500;
/// Most characters of an address or a version, because the list is sent to each open page every second.
const TEXT_MAX: usize = 300;

#[derive(Deserialize)]
struct Info {
    version: String,
    /// In seconds since 1970.
    start_timestamp: u64,
}

/// Reads what this member has applied. The list is empty if the disk does not respond in time.
pub async fn read(app: &AppState) -> Vec<TidbServer> {
    let read = |kv: &Kv| {
        kv.first(
            &KeyRange::prefix(PREFIX),
            PageLimit { keys: 2 * SERVERS_MAX, bytes: 1 << 20 },
            kv.revision(),
        )
    };
    let records = app.pd.kv.read_for_display(DISK_TIMEOUT, read).await.unwrap_or_default();
    list(records.iter().map(|record| (&record.key[..], &record.value[..])))
}

/// `records` are keys with their values, in the order of the keys.
fn list<'a>(records: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Vec<TidbServer> {
    let short = |text: &str| text.chars().take(TEXT_MAX).collect::<String>();
    let mut servers: Vec<TidbServer> = Vec::new();
    for (key, value) in records {
        let key = String::from_utf8_lossy(key);
        let Some((address, name)) = key.strip_prefix(PREFIX).and_then(|rest| rest.rsplit_once('/')) else {
            continue;
        };
        if name == "info"
            && let Ok(info) = serde_json::from_slice::<Info>(value)
        {
            servers.push(TidbServer {
                address: short(address),
                running: false,
                started_ms: info.start_timestamp.saturating_mul(1_000),
                version: short(&info.version),
            });
        } else if name == "ttl"
            && let Some(server) = servers.last_mut().filter(|server| server.address == address)
        {
            server.running = true;
        }
    }
    servers.truncate(SERVERS_MAX);
    servers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_runs_while_it_has_its_own_ttl_key() {
        let info = r#"{"version":"v8.5.3","ip":"a","status_port":10080,"start_timestamp":7}"#;
        let records = [
            ("/topology/tidb/a:4000/info", info),
            ("/topology/tidb/a:4000/ttl", "1"),
            ("/topology/tidb/b:4000/info", info),
            ("/topology/tidb/c:4000/info", "broken"),
            ("/topology/tidb/c:4000/ttl", "1"),
            ("/topology/tidb/stray", info),
        ];
        let server = |address: &str, running| TidbServer {
            address: address.into(),
            running,
            started_ms: 7_000,
            version: "v8.5.3".into(),
        };
        let listed = list(records.into_iter().map(|(key, value)| (key.as_bytes(), value.as_bytes())));
        assert_eq!(listed, [server("a:4000", true), server("b:4000", false)]);
    }
}
