//! Replaces values of the recorded group with those that the group under test gave out.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;

/// Revisions in requests to etcd.
const REVISIONS: [&str; 5] =
    ["start_revision", "create_revision", "mod_revision", "max_create_revision", "revision"];
/// Keys in requests to etcd.
const KEYS: [&str; 2] = ["key", "range_end"];

/// New values by recorded value.
#[derive(Debug, Default)]
pub struct TidbTranslation {
    pub cluster_id: u64,
    /// The only recorded store.
    pub store_id: u64,
    /// A timestamp of the group under test.
    pub timestamp: u64,
    leases: HashMap<i64, i64>,
    revisions: BTreeMap<u64, u64>,
}

impl TidbTranslation {
    #[must_use]
    pub fn new(cluster_id: u64, store_id: u64) -> TidbTranslation {
        TidbTranslation { cluster_id, store_id, ..TidbTranslation::default() }
    }

    pub fn learn_lease(&mut self, recorded: i64, ours: i64) {
        self.leases.insert(recorded, ours);
    }

    pub fn learn_revision(&mut self, recorded: u64, ours: u64) {
        self.revisions.insert(recorded, ours);
    }

    pub fn lease(&self, recorded: i64) -> Result<i64> {
        self.leases.get(&recorded).copied().with_context(|| format!("lease {recorded} was never granted"))
    }

    /// The revision that was the newest one when the recorded one was. Clients also ask for the revision
    /// after that.
    fn revision(&self, recorded: u64) -> Result<u64> {
        if recorded == 0 {
            return Ok(0);
        }
        let (known, ours) = self.revisions.range(..=recorded).next_back().context("an earlier revision")?;
        Ok(ours + u64::from(recorded > *known))
    }

    /// Replaces IDs of leases in a key. Keys of elections end with the lease's ID in hexadecimal.
    #[must_use]
    pub fn key(&self, key: &[u8]) -> Vec<u8> {
        let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let id = std::str::from_utf8(name).ok().and_then(|id| i64::from_str_radix(id, 16).ok());
        match id.and_then(|id| self.leases.get(&id)) {
            Some(ours) => [&key[..key.len() - name.len()], format!("{ours:x}").as_bytes()].concat(),
            None => key.to_vec(),
        }
    }

    /// Translates a request to etcd.
    pub fn etcd(&self, request: &mut Value) -> Result<()> {
        match request {
            Value::Array(items) => items.iter_mut().try_for_each(|item| self.etcd(item)),
            Value::Object(fields) => {
                for (name, value) in fields.iter_mut() {
                    let name = name.as_str();
                    match value {
                        Value::String(text) if KEYS.contains(&name) => {
                            *text = BASE64.encode(self.key(&BASE64.decode(&*text)?));
                        }
                        Value::String(text) if REVISIONS.contains(&name) => {
                            *text = self.revision(text.parse()?)?.to_string();
                        }
                        Value::String(text) if ["ID", "lease"].contains(&name) => {
                            *text = self.lease(text.parse()?)?.to_string();
                        }
                        _ => self.etcd(value)?,
                    }
                }
                Ok(())
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
        }
    }

    /// Translates a request to PD.
    pub fn pd(&self, request: &mut Value) -> Result<()> {
        let fields = request.as_object_mut().context("a message")?;
        if let Some(id) = fields.get_mut("header").and_then(|header| header.get_mut("cluster_id")) {
            *id = self.cluster_id.to_string().into();
        }
        for (name, value) in fields {
            match name.as_str() {
                "store_id" => *value = self.store_id.to_string().into(),
                "safe_point" => *value = self.timestamp.to_string().into(),
                "start_revision" => {
                    let recorded = value.as_str().context("a revision")?.parse()?;
                    *value = self.revision(recorded)?.to_string().into();
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{BASE64, Engine, TidbTranslation};
    use serde_json::json;

    #[test]
    fn requests_name_what_the_group_gave_out() {
        let mut ours = TidbTranslation::default();
        ours.learn_lease(0x502b_a291_93f8_da71, 0xabc);
        ours.learn_revision(40, 100);
        ours.learn_revision(42, 107);
        let key = |key: &str| BASE64.encode(key);
        let mut request = json!({"compare": [{"key": key("/owner/502ba29193f8da71"), "create_revision": "0"}],
            "success": [{"request_put": {"key": key("/owner/info"), "lease": "5776889693169310321"}}],
            "start_revision": "41", "max_create_revision": "42"});
        ours.etcd(&mut request).unwrap();
        let expected = json!({"compare": [{"key": key("/owner/abc"), "create_revision": "0"}],
            "success": [{"request_put": {"key": key("/owner/info"), "lease": "2748"}}],
            "start_revision": "101", "max_create_revision": "107"});
        assert_eq!(request, expected);
        assert!(ours.etcd(&mut json!({"ID": "5"})).is_err());
    }
}
