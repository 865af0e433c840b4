//! Parses PD's commands for a Region from the responses on a heartbeat stream.

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::line;
use super::region::{Epoch, Peer, Role};

/// A command for a Region. It is addressed to the leader at a certain epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    pub region_id: u64,
    /// The epoch that PD knows.
    pub epoch: Epoch,
    /// Peer ID of the leader that PD knows.
    pub target: u64,
    pub action: Action,
}

/// The commands that occur in a replay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// One change: change this peer. Several changes: enter a joint state. No change: leave it.
    ChangePeers(Vec<PeerChange>),
    /// Transfer leadership to one of these peers, by peer ID.
    TransferLeader(Vec<u64>),
    /// Split at these keys.
    Split(Vec<Vec<u8>>),
}

/// One change of membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerChange {
    pub kind: ChangeKind,
    /// The peer as it should be after the change.
    pub peer: Peer,
}

/// Kinds of changes, named as in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// The peer becomes a voter.
    AddNode,
    /// The peer is removed.
    RemoveNode,
    /// The peer becomes a learner.
    AddLearnerNode,
}

impl Action {
    /// Name of the protobuf field.
    #[must_use]
    pub fn field(&self) -> &'static str {
        match self {
            Action::ChangePeers(_) => "change_peer_v2",
            Action::TransferLeader(_) => "transfer_leader",
            Action::Split(_) => "split_region",
        }
    }
}

/// Parses a response of the heartbeat stream. Returns `None` for a keepalive or a report that was overtaken.
///
/// # Errors
///
/// If the response has an error, lacks a part of a command, or has a command that the simulated stores do not
/// support.
pub fn read(response: &Value) -> Result<Option<Command>> {
    // Each store has its own stream, so the first report of a new leader can overtake the last one of the old
    // leader.
    if response["header"]["error"]["message"].as_str().is_some_and(|error| error.contains("is stale: term")) {
        return Ok(None);
    }
    ensure!(response["header"].get("error").is_none(), "an error on the heartbeat stream: {response}");
    let known = ["change_peer", "change_peer_v2", "transfer_leader", "split_region"];
    let fields = response.as_object().context("a response")?;
    let actions: Vec<&str> = known.into_iter().filter(|name| fields.contains_key(*name)).collect();
    let action = match actions.as_slice() {
        [] if fields.keys().all(|name| name == "header") => return Ok(None),
        [] => bail!("a command without an action: {response}"),
        ["change_peer"] => Action::ChangePeers(vec![change(&response["change_peer"])?]),
        ["change_peer_v2"] => {
            let changes = response["change_peer_v2"]["changes"].as_array().into_iter().flatten();
            Action::ChangePeers(changes.map(change).collect::<Result<_>>()?)
        }
        ["transfer_leader"] => {
            let transfer = &response["transfer_leader"];
            let many = transfer["peers"].as_array().into_iter().flatten();
            let candidates: Result<Vec<u64>> =
                std::iter::once(&transfer["peer"]).chain(many).map(|p| number(&p["id"])).collect();
            Action::TransferLeader(candidates?)
        }
        ["split_region"] => {
            let split = &response["split_region"];
            ensure!(split["policy"] == "USEKEY", "a split of an unknown policy: {response}");
            let keys = split["keys"].as_array().into_iter().flatten().map(line::key);
            Action::Split(keys.collect::<Result<_>>()?)
        }
        several => bail!("a store carries out one action only, here are {several:?}: {response}"),
    };
    Ok(Some(Command {
        region_id: number(&response["region_id"]).with_context(|| response.to_string())?,
        epoch: epoch(&response["region_epoch"]),
        target: number(&response["target_peer"]["id"]).with_context(|| response.to_string())?,
        action,
    }))
}

/// Parses an epoch from JSON. Missing numbers are zero.
#[must_use]
pub fn epoch(value: &Value) -> Epoch {
    let part = |name: &str| number(&value[name]).unwrap_or(0);
    Epoch { conf_ver: part("conf_ver"), version: part("version") }
}

fn change(value: &Value) -> Result<PeerChange> {
    let kind = match value["change_type"].as_str() {
        None | Some("AddNode") => ChangeKind::AddNode,
        Some("RemoveNode") => ChangeKind::RemoveNode,
        Some("AddLearnerNode") => ChangeKind::AddLearnerNode,
        Some(other) => bail!("change type {other}"),
    };
    let peer = &value["peer"];
    let role = match peer["role"].as_str() {
        None | Some("Voter") => Role::Voter,
        Some("Learner") => Role::Learner,
        Some(other) => bail!("a change to the role {other}"),
    };
    Ok(PeerChange {
        kind,
        peer: Peer { id: number(&peer["id"])?, store_id: number(&peer["store_id"])?, role },
    })
}

/// Parses a 64-bit number, which protobuf JSON writes as a string.
pub fn number(value: &Value) -> Result<u64> {
    value.as_str().and_then(|digits| digits.parse().ok()).with_context(|| format!("a number, not {value}"))
}

#[cfg(test)]
mod tests {
    use super::{Action, ChangeKind, read};
    use crate::replay::tikv::line::{TikvDirection, lines};
    use serde_json::json;

    #[test]
    fn every_recorded_command_is_understood() {
        let responses = lines()
            .unwrap()
            .into_iter()
            .filter(|l| l.rpc == "pdpb.PD/RegionHeartbeat" && l.dir == TikvDirection::ToStore);
        let commands: Vec<_> = responses.map(|line| read(&line.msg).unwrap()).collect();
        assert_eq!(commands.iter().filter(|c| c.is_none()).count(), 4, "keepalives");
        let kinds = |field| commands.iter().flatten().filter(|c| c.action.field() == field).count();
        assert_eq!((kinds("change_peer_v2"), kinds("transfer_leader"), kinds("split_region")), (15, 6, 1));
    }

    #[test]
    fn a_command_must_be_complete() {
        let whole = json!({"region_id": "2", "region_epoch": {"conf_ver": "1"}, "target_peer": {"id": "3"},
            "change_peer_v2": {"changes": [{"peer": {"id": "9", "store_id": "8"}, "change_type": "RemoveNode"}]}});
        let command = read(&whole).unwrap().unwrap();
        let Action::ChangePeers(changes) = command.action else { panic!("{:?}", command.action) };
        assert_eq!(changes[0].kind, ChangeKind::RemoveNode);
        for part in ["region_id", "target_peer", "change_peer_v2"] {
            let mut cut = whole.clone();
            cut.as_object_mut().unwrap().remove(part);
            assert!(read(&cut).is_err(), "without {part}");
        }
        assert!(read(&json!({"header": {"error": {"type": "UNKNOWN"}}})).is_err());
        assert!(read(&json!({"header": {}})).unwrap().is_none());
    }
}
