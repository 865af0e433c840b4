//! The TiDB servers, from the keys under which they register. Any client can write these keys, so their
//! content is not trusted.

use std::time::Duration;

use api::TidbServer;
use pd_kv::state::{KeyRange, Kv, PageLimit};
use serde::Deserialize;

/// Longest wait of the web page for the disk.
const DISK_TIMEOUT: Duration = Duration::from_millis(500);
const SHOWN_MAX: usize = 500;
/// Most characters of an address or a version, because the list is sent to each open page every second.
const TEXT_MAX: usize = 300;

/// Each server has the key `ADDRESS/info`, and `ADDRESS/ttl` with a lease while it runs.
struct Registered {
    address: String,
    is_running: bool,
    info: Info,
}

#[derive(Deserialize)]
struct Info {
    ip: String,
    status_port: u16,
    #[serde(default)]
    version: String,
    /// In seconds since 1970.
    #[serde(default)]
    start_timestamp: u64,
}

impl Registered {
    fn row(&self) -> TidbServer {
        let short = |text: &str| text.chars().take(TEXT_MAX).collect::<String>();
        TidbServer {
            address: short(&self.address),
            running: self.is_running,
            started_ms: self.info.start_timestamp.saturating_mul(1_000),
            version: short(&self.info.version),
        }
    }

    fn status_address(&self) -> Option<String> {
        let Info { ip, status_port, .. } = &self.info;
        let host = if ip.contains(':') { format!("[{ip}]") } else { ip.clone() };
        let host = url::Host::parse(&host).ok().filter(|_| self.is_running)?;
        Some(format!("{host}:{status_port}"))
    }
}

/// The servers without a keyspace, for the web page.
pub async fn rows(kv: &Kv) -> Vec<TidbServer> {
    read(kv, None, DISK_TIMEOUT).await.iter().take(SHOWN_MAX).map(Registered::row).collect()
}

/// The status ports of the running servers, as `host:port`.
pub(crate) async fn status_addresses(kv: &Kv, keyspace: Option<u32>, max_wait: Duration) -> Vec<String> {
    read(kv, keyspace, max_wait).await.iter().filter_map(Registered::status_address).collect()
}

/// Reads what this member has applied. The list is empty if the disk does not respond in time.
async fn read(kv: &Kv, keyspace: Option<u32>, max_wait: Duration) -> Vec<Registered> {
    let root = keyspace.map(|id| format!("/keyspaces/tidb/{id}")).unwrap_or_default();
    let prefix = format!("{root}/topology/tidb/");
    let range = KeyRange::prefix(prefix.clone());
    let first = move |kv: &Kv| kv.first(&range, PageLimit { keys: 2_000, bytes: 1 << 20 }, kv.revision());
    let records = kv.read_for_display(max_wait, first).await.unwrap_or_default();
    list(&prefix, records.iter().map(|record| (&record.key[..], &record.value[..])))
}

/// `records` are keys with their values, in the order of the keys.
fn list<'a>(prefix: &str, records: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Vec<Registered> {
    let mut servers: Vec<Registered> = Vec::new();
    for (key, value) in records {
        let key = String::from_utf8_lossy(key);
        let Some((address, name)) = key.strip_prefix(prefix).and_then(|rest| rest.rsplit_once('/')) else {
            continue;
        };
        if name == "info"
            && let Ok(info) = serde_json::from_slice::<Info>(value)
        {
            servers.push(Registered { address: address.to_owned(), is_running: false, info });
        } else if name == "ttl"
            && let Some(server) = servers.last_mut().filter(|server| server.address == address)
        {
            server.is_running = true;
        }
    }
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
        let records = records.into_iter().map(|(key, value)| (key.as_bytes(), value.as_bytes()));
        let listed = list("/topology/tidb/", records);
        let rows: Vec<_> = listed.iter().map(Registered::row).collect();
        assert_eq!(rows, [server("a:4000", true), server("b:4000", false)]);
        let addresses: Vec<_> = listed.iter().filter_map(Registered::status_address).collect();
        assert_eq!(addresses, ["a:10080"]);
    }
}
