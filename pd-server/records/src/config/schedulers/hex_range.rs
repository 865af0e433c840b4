//! A key range as text.

use bytes::Bytes;
use pd_kv::redaction::user_data;
use scheduler::KeyRange;
use serde::{Deserialize, Serialize};

/// A part of the key space, with keys in hex. An empty end key means the end of the key space.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct HexRange {
    /// First key after the range.
    #[serde(default)]
    pub end_key: String,
    /// First key of the range.
    #[serde(default)]
    pub start_key: String,
}

impl HexRange {
    /// The range for the planner. The error names the wrong key.
    pub fn planned(&self) -> Result<KeyRange, String> {
        let key = |text: &str| {
            hex::decode(text)
                .map(Bytes::from)
                .map_err(|_| format!("{:?} is not a hexadecimal key", user_data(text)))
        };
        let (start_key, end_key) = (key(&self.start_key)?, key(&self.end_key)?);
        if !end_key.is_empty() && start_key >= end_key {
            let [start, end] = [&self.start_key, &self.end_key].map(|key| user_data(key));
            return Err(format!("start key {start} does not lie before end key {end}"));
        }
        Ok(KeyRange { start_key, end_key })
    }
}
