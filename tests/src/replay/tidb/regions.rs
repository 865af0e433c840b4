//! Lets the real stores split their Regions where the recorded ones were split.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::Method;
use serde_json::{Value, json};
use testkit::cluster::{TIMEOUT, eventually};

use super::members::Members;

/// The borders of the recorded Regions, from the recorded responses so far.
#[derive(Debug, Default)]
pub struct Borders {
    keys: BTreeSet<Vec<u8>>,
    /// Start key of each recorded Region.
    starts: HashMap<u64, Vec<u8>>,
}

impl Borders {
    /// Splits the real Regions at the borders of all Regions in a recorded response.
    pub async fn follow(&mut self, members: &Arc<Members>, cluster_id: u64, response: &Value) -> Result<()> {
        let mut found = BTreeSet::new();
        self.collect(response, &mut found)?;
        let new: Vec<Vec<u8>> = found.into_iter().filter(|key| !self.keys.contains(key)).collect();
        if !new.is_empty() {
            split(members, cluster_id, &new).await?;
            self.keys.extend(new);
        }
        Ok(())
    }

    /// Returns the ID of the real Region that has the start key of the recorded one.
    pub async fn id(&self, members: &Arc<Members>, cluster_id: u64, recorded: u64) -> Result<u64> {
        let start = self
            .starts
            .get(&recorded)
            .with_context(|| format!("no response so far has Region {recorded}"))?;
        Ok(region_at(members, cluster_id, start).await?.0)
    }

    /// Collects the keys of Regions: base64 in messages, and hexadecimal in HTTP responses.
    fn collect(&mut self, response: &Value, found: &mut BTreeSet<Vec<u8>>) -> Result<()> {
        match response {
            Value::Array(items) => items.iter().try_for_each(|item| self.collect(item, found)),
            Value::Object(fields) => {
                let key = |name: &str, is_http: bool| match fields.get(name).and_then(Value::as_str) {
                    Some(text) if is_http => hex::decode(text).context("a key is not encoded as expected"),
                    Some(text) => BASE64.decode(text).context("a key is not encoded as expected"),
                    None => Ok(Vec::new()),
                };
                let is_http = fields.contains_key("epoch");
                if is_http || fields.contains_key("region_epoch") {
                    let (start, end) = (key("start_key", is_http)?, key("end_key", is_http)?);
                    let id = fields["id"].as_u64().or_else(|| fields["id"].as_str()?.parse().ok());
                    self.starts.insert(id.context("a Region without an ID")?, start.clone());
                    found.extend([start, end].into_iter().filter(|key| !key.is_empty()));
                }
                fields.values().try_for_each(|value| self.collect(value, found))
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
        }
    }
}

/// Asks PD to split at these keys, and waits until the stores have done so.
async fn split(members: &Arc<Members>, cluster_id: u64, keys: &[Vec<u8>]) -> Result<()> {
    eventually("the recorded Regions", TIMEOUT, async || {
        let mut missing: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for key in keys {
            let (id, start) = region_at(members, cluster_id, key).await?;
            if start != *key {
                missing.entry(id).or_default().push(hex::encode_upper(key));
            }
        }
        for (id, keys) in &missing {
            let split = json!({"name": "split-region", "region_id": id, "policy": "usekey", "keys": keys});
            // PD rejects this while another operator of the Region runs. Then the next round repeats it.
            members.http(&Method::POST, "/pd/api/v1/operators", &split.to_string()).await?;
        }
        ensure!(missing.is_empty(), "{missing:?}");
        Ok(())
    })
    .await
}

/// Returns ID and start key of the Region with this key.
async fn region_at(members: &Arc<Members>, cluster_id: u64, key: &[u8]) -> Result<(u64, Vec<u8>)> {
    let request = json!({"header": {"cluster_id": cluster_id.to_string()}, "region_key": BASE64.encode(key)});
    let response = members.ask("pdpb.PD/GetRegion", &request).await?;
    let region = &response["region"];
    let id = region["id"].as_str().with_context(|| format!("no Region: {response}"))?;
    Ok((id.parse()?, BASE64.decode(region["start_key"].as_str().unwrap_or_default())?))
}
