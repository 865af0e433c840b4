//! Records for the replicated configuration: the author and time of each setting's last change, and temporary
//! values.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Longest stored name of a caller, in bytes. This is enough for a program and its address.
const CALLER_BYTES_MAX: usize = 128;

/// The record, which is JSON under its own key. Each map has at most one entry per setting and two per store,
/// which limits its size.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct ConfigRecord {
    /// The last change of each setting that was ever changed or set by a file.
    pub changed: BTreeMap<String, SettingChange>,
    /// Temporary values of settings, and temporary store limits.
    pub temporary: BTreeMap<String, Temporary>,
}

/// The last change of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct SettingChange {
    /// Time of the change, in ms since 1970.
    pub at_ms: u64,
    /// The name that the caller gave, or the member whose file set the value.
    pub by: String,
    /// True if the value came from a member's file when the group's configuration was first written.
    #[serde(default)]
    pub from_file: bool,
}

/// A value that applies for a limited time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Temporary {
    /// The value in its stored form.
    pub value: Value,
    /// End of its validity, in ms since 1970.
    pub until_ms: u64,
    pub by: String,
}

/// The stored form of a caller's name: printable and short.
pub fn caller(name: &str) -> String {
    let mut kept = String::new();
    for c in name.chars().filter(|c| !c.is_control()) {
        if kept.len() + c.len_utf8() > CALLER_BYTES_MAX {
            break;
        }
        kept.push(c);
    }
    kept
}
