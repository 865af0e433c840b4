//! A line of the recording of TiKV stores: one message in one direction.

use std::collections::{HashMap, HashSet};

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Deserialize;
use serde_json::Value;

use crate::replay::record;

/// A message between a store and PD.
#[derive(Debug, Clone, Deserialize)]
pub struct RecordedMessage {
    /// Number of the line.
    pub n: u32,
    /// Name of the store, or of a short connection from it.
    pub who: String,
    /// Number of the call that the message belongs to.
    pub call: u64,
    /// `package.Service/Method`.
    pub rpc: String,
    pub dir: TikvDirection,
    /// The message in protobuf JSON. `null` if the line only opens a call.
    #[serde(default)]
    pub msg: Value,
}

/// Direction of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum TikvDirection {
    /// A stream was opened.
    #[serde(rename = "open")]
    Open,
    /// From the store to PD.
    #[serde(rename = ">")]
    ToPd,
    /// From PD to the store.
    #[serde(rename = "<")]
    ToStore,
}

/// Reads the recording. Its 519 lines cover the start of three stores, and a load that makes them request 19
/// splits.
pub fn lines() -> Result<Vec<RecordedMessage>> {
    let mut lines = record::lines("tikv.jsonl")?;
    join_trimmed_polls(&mut lines);
    Ok(lines)
}

/// Repairs calls that lost a message when repeated polls were removed from the recording. In one place, only
/// the request of one call and the response of the next call remained. Such a response now belongs to the
/// last open call of the same store and RPC.
fn join_trimmed_polls(lines: &mut [RecordedMessage]) {
    let mut open: Vec<(u64, String, String)> = Vec::new();
    let mut streams = HashSet::new();
    for line in lines {
        let is_same = |it: &&(u64, String, String)| it.1 == line.who && it.2 == line.rpc;
        match line.dir {
            TikvDirection::Open => {
                streams.insert(line.call);
            }
            TikvDirection::ToPd if !streams.contains(&line.call) => {
                open.push((line.call, line.who.clone(), line.rpc.clone()));
            }
            TikvDirection::ToStore if !streams.contains(&line.call) => {
                if !open.iter().any(|(call, _, _)| *call == line.call)
                    && let Some((call, _, _)) = open.iter().rfind(is_same)
                {
                    line.call = *call;
                }
                open.retain(|(call, _, _)| *call != line.call);
            }
            TikvDirection::ToPd | TikvDirection::ToStore => {}
        }
    }
}

/// Returns the keys at which Regions were split, in ascending order, for the line number of each request for
/// a split.
///
/// # Errors
///
/// The recording has no report of a requested split.
pub fn split_keys(lines: &[RecordedMessage]) -> Result<HashMap<u32, Vec<Vec<u8>>>> {
    let is = |line: &&RecordedMessage, rpc: &str| line.rpc == rpc && line.dir == TikvDirection::ToPd;
    let requests = lines.iter().filter(|line| is(line, "pdpb.PD/AskBatchSplit"));
    let keys = requests.map(|request| {
        let parent = &request.msg["region"]["id"];
        let mut reports =
            lines.iter().filter(|line| line.n > request.n && is(line, "pdpb.PD/ReportBatchSplit"));
        let report = reports.find(|report| {
            report.msg["regions"].as_array().and_then(|r| r.last()).is_some_and(|r| r["id"] == *parent)
        });
        let regions = report.and_then(|report| report.msg["regions"].as_array());
        let regions =
            regions.with_context(|| format!("n {}: no report of the requested split", request.n))?;
        let keys: Result<Vec<_>> = regions.iter().skip(1).map(|region| key(&region["start_key"])).collect();
        Ok((request.n, keys?))
    });
    keys.collect()
}

/// Decodes a key from base64. A missing key is empty.
pub fn key(value: &Value) -> Result<Vec<u8>> {
    BASE64.decode(value.as_str().unwrap_or_default()).with_context(|| format!("key {value}"))
}

#[cfg(test)]
mod tests {
    use super::{TikvDirection, lines, split_keys};

    #[test]
    fn the_record_is_whole_and_in_order() {
        let lines = lines().unwrap();
        assert_eq!(lines.len(), 519);
        assert!(lines.iter().zip(1..).all(|(line, n)| line.n == n));
        let opened = lines.iter().filter(|line| line.dir == TikvDirection::Open).count();
        assert_eq!(opened, 21);
    }

    #[test]
    fn every_response_has_a_request() {
        let mut open = std::collections::HashSet::new();
        for line in lines().unwrap() {
            let fits = match line.dir {
                TikvDirection::Open | TikvDirection::ToPd => {
                    open.insert(line.call) || line.dir == TikvDirection::ToPd
                }
                TikvDirection::ToStore => open.contains(&line.call),
            };
            assert!(fits, "n {}", line.n);
        }
    }

    #[test]
    fn every_recorded_split_has_its_keys() {
        let lines = lines().unwrap();
        let keys = split_keys(&lines).unwrap();
        assert_eq!(keys.len(), 19);
        assert_eq!(keys[&234], vec![b"key40471497".to_vec()]);
        assert_eq!(keys[&277], vec![b"key12436349".to_vec(), b"key23959610".to_vec()]);
    }
}
