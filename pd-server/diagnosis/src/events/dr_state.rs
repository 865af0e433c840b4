//! Describes a change of the stored state of DR Auto-Sync.

use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    state: String,
    partial: bool,
    last_sync: Option<String>,
}

/// `None` if the record only has a new ID or other details.
pub fn change(before: Option<&[u8]>, after: Option<&[u8]>) -> Option<String> {
    let [before, after] = [before, after].map(|json| serde_json::from_slice::<Stored>(json?).ok());
    let (before, after) = (before.unwrap_or_default(), after?);
    let (old, new) = (before.state.as_str(), after.state.as_str());
    if old == new {
        let is_confirmed = new == "sync" && before.partial && !after.partial;
        return is_confirmed.then(|| "all regions have confirmed the state sync of DR Auto-Sync".to_owned());
    }
    let change = if old.is_empty() {
        format!("began in the state {new}")
    } else {
        format!("changed from {old} to {new}")
    };
    let effect = match new {
        "sync" => ", so writes need both data centres",
        "async_wait" => ", so writes wait until the stores have learned that DR is lost",
        "async" => ", so new writes may be in only one data centre",
        "sync_recover" => ", so the data centres are synchronizing",
        _ => "",
    };
    let lack = after.last_sync.map_or(String::new(), |time| format!("; DR may lack writes since {time}"));
    Some(format!("DR Auto-Sync {change}{effect}{lack}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_new_state_is_described_but_not_a_new_id() {
        let text = |before: &str, after: &str| change(Some(before.as_bytes()), Some(after.as_bytes()));
        assert_eq!(
            text(r#"{"state":"async_wait"}"#, r#"{"state":"async","last_sync":"T"}"#).unwrap(),
            "DR Auto-Sync changed from async_wait to async, so new writes may be in only one data centre; DR may lack writes since T"
        );
        assert_eq!(text(r#"{"state":"async","state_id":1}"#, r#"{"state":"async","state_id":2}"#), None);
        assert!(text(r#"{"state":"sync","partial":true}"#, r#"{"state":"sync"}"#).is_some());
    }
}
