//! A line of the recording: one message between TiDB and PD.
//!
//! `tests/data/tidb.jsonl` was recorded between TiDB (master of February 2025), TiKV 9.0.0-beta.2 and
//! tikv/pd. Headers of etcd's responses are reduced to their revision, and the statistics of stores to the
//! store's ID.

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::replay::record;

/// A message between TiDB and PD.
#[derive(Debug, Clone, Deserialize)]
pub struct Line {
    /// Number of the line.
    pub n: u32,
    /// Number of the call that the message belongs to.
    pub call: u32,
    /// `package.Service/Method`, or method and path of an HTTP request.
    pub rpc: String,
    pub dir: TidbDirection,
    /// The message in protobuf JSON.
    #[serde(default = "empty")]
    pub msg: Value,
    /// The revision in the header of a response of etcd.
    pub revision: Option<u64>,
    /// The body of an HTTP request or response.
    #[serde(default)]
    pub text: String,
    /// The status of an HTTP response as text, unless it was 200. Streams end with a number.
    #[serde(default)]
    pub status: Value,
    /// The JSON in `text` was cut, so it lacks fields.
    #[serde(default)]
    pub cut: bool,
}

/// Direction of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum TidbDirection {
    #[serde(rename = ">")]
    ToPd,
    #[serde(rename = "<")]
    ToTidb,
    /// TiDB closed a stream, or a call was refused.
    #[serde(rename = "end")]
    End,
}

fn empty() -> Value {
    json!({})
}

impl Line {
    #[must_use]
    pub fn is_http(&self) -> bool {
        self.rpc.contains(' ')
    }

    #[must_use]
    pub fn is_watch(&self) -> bool {
        self.rpc.ends_with("/Watch")
    }

    /// The message with the header that a response of etcd had.
    #[must_use]
    pub fn whole(&self) -> Value {
        let mut msg = self.msg.clone();
        if let Some(revision) = self.revision {
            msg["header"] = json!({"cluster_id": "1", "member_id": "1", "revision": revision.to_string(),
                "raft_term": "1"});
        }
        msg
    }
}

/// Reads the recording.
pub fn lines() -> Result<Vec<Line>> {
    record::lines("tidb.jsonl")
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::{TidbDirection, lines};

    #[test]
    fn every_request_has_its_responses() {
        let mut waiting: HashMap<u32, i32> = HashMap::new();
        let lines = lines().unwrap();
        assert!(lines.is_sorted_by_key(|line| line.n));
        for line in lines.iter().filter(|line| !line.is_watch()) {
            let count = waiting.entry(line.call).or_default();
            match line.dir {
                TidbDirection::ToPd => *count += 1,
                TidbDirection::ToTidb => *count -= 1,
                // A Region that was just split was refused, because PD did not know it yet.
                TidbDirection::End if line.rpc == "pdpb.PD/ScatterRegion" => *count -= 1,
                TidbDirection::End => {}
            }
            assert!(*count >= 0, "n {}", line.n);
        }
        assert!(waiting.values().all(|count| *count == 0));
    }
}
