//! The commands in the Raft log and the results of applying them. Both are part of the on-disk format, so
//! fields may be added but never changed.

use bytes::Bytes;
use prost::Message;

use super::model::Revision;
use super::txn::{Txn, TxnResult};
use super::wire;

/// One entry of the log. The proposer has filled in all times and IDs, because applying must not depend on a
/// clock or on randomness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateCommand {
    /// The proposer's term. An entry that is committed in another term is rejected (rule 4).
    pub term: u64,
    pub action: StateAction,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StateAction {
    Txn(Txn),
    /// Raises the bound of timestamps that is stored at `key` (rule 6).
    Bound {
        key: Bytes,
        /// The proposer's wall clock, in nanoseconds since 1970.
        now_ns: u64,
    },
    /// Removes the history before a revision.
    Compact(Revision),
    /// Continues at a revision if it is higher than the present one. The history starts there.
    RaiseRevision(Revision),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommandResult {
    /// The entry was committed in another term than its proposer's, or after a hand-back. Nothing was
    /// changed.
    Fenced {
        asked: u64,
        /// The term in which the entry was committed.
        term: u64,
    },
    Txn(TxnResult),
    Bound(TimestampBound),
    /// The first revision that is still readable.
    Compacted(Revision),
}

/// A window for timestamps, in nanoseconds of wall time: from `start_ns` (inclusive) to `bound_ns`
/// (exclusive).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimestampBound {
    /// No earlier leader has given out a timestamp at or above this.
    pub start_ns: u64,
    /// The leader must not give out a timestamp at or above this.
    pub bound_ns: u64,
}

impl StateCommand {
    pub fn encode(&self) -> Bytes {
        let action = match &self.action {
            StateAction::Txn(txn) => wire::WireAction::Txn(wire::WireTxn::from(txn)),
            StateAction::Bound { key, now_ns } => {
                wire::WireAction::Bound(wire::WireRaiseBound { key: key.clone(), now_ns: *now_ns })
            }
            StateAction::Compact(revision) => wire::WireAction::Compact(revision.0),
            StateAction::RaiseRevision(revision) => wire::WireAction::RaiseRevision(revision.0),
        };
        wire::WireCommand { term: self.term, action: Some(action) }.encode_to_vec().into()
    }

    pub fn decode(data: &[u8]) -> Result<Self, String> {
        let command = wire::WireCommand::decode(data).map_err(|e| e.to_string())?;
        let action = match command.action.ok_or("a command without action")? {
            wire::WireAction::Txn(txn) => StateAction::Txn(txn.try_into()?),
            wire::WireAction::Bound(raise) => StateAction::Bound { key: raise.key, now_ns: raise.now_ns },
            wire::WireAction::Compact(revision) => StateAction::Compact(Revision(revision)),
            wire::WireAction::RaiseRevision(revision) => StateAction::RaiseRevision(Revision(revision)),
        };
        Ok(Self { term: command.term, action })
    }
}

impl CommandResult {
    pub fn encode(&self) -> Bytes {
        let kind = match self {
            Self::Fenced { asked, term } => {
                wire::WireResultKind::Fenced(wire::WireFenced { asked: *asked, term: *term })
            }
            Self::Txn(result) => wire::WireResultKind::Txn(wire::WireTxnResult::from(result)),
            Self::Bound(bound) => wire::WireResultKind::Bound(wire::WireBound {
                start_ns: bound.start_ns,
                bound_ns: bound.bound_ns,
            }),
            Self::Compacted(revision) => wire::WireResultKind::Compacted(revision.0),
        };
        wire::WireResult { kind: Some(kind) }.encode_to_vec().into()
    }

    pub fn decode(data: &[u8]) -> Result<Self, String> {
        let response = wire::WireResult::decode(data).map_err(|e| e.to_string())?;
        Ok(match response.kind.ok_or("an empty result")? {
            wire::WireResultKind::Fenced(fenced) => Self::Fenced { asked: fenced.asked, term: fenced.term },
            wire::WireResultKind::Txn(result) => Self::Txn(result.try_into()?),
            wire::WireResultKind::Bound(bound) => {
                Self::Bound(TimestampBound { start_ns: bound.start_ns, bound_ns: bound.bound_ns })
            }
            wire::WireResultKind::Compacted(revision) => Self::Compacted(Revision(revision)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Compare, KeyRange, KeyValue, Op, OpResult, RangeResult, Relation, Target};

    #[test]
    fn commands_survive_the_log() {
        let txn = Txn::of(vec![
            Op::Put { key: "a".into(), value: "1".into(), lease: 7, prev_kv: true },
            Op::Delete { range: KeyRange::prefix("b"), prev_kv: true },
            Op::Range { range: KeyRange { start: "c".into(), end: None }, limit: 3 },
            Op::Import(KeyValue { key: "i".into(), create_revision: Revision(4), ..KeyValue::default() }),
        ])
        .otherwise(Op::get("d"))
        .when(Compare::value("v", "x"))
        .when(Compare { key: "m".into(), relation: Relation::Less, target: Target::Mod(Revision(5)) })
        .when(Compare { key: "n".into(), relation: Relation::NotEqual, target: Target::Version(1) })
        .when(Compare { key: "l".into(), relation: Relation::Greater, target: Target::Lease(9) })
        .when(Compare::absent("z"));
        for action in [
            StateAction::Txn(txn),
            StateAction::Bound { key: "t".into(), now_ns: u64::MAX },
            StateAction::Compact(Revision(12)),
            StateAction::RaiseRevision(Revision(13)),
        ] {
            let command = StateCommand { term: 3, action };
            assert_eq!(StateCommand::decode(&command.encode()), Ok(command));
        }
    }

    #[test]
    fn results_survive_the_way_back() {
        let kv = KeyValue {
            key: "k".into(),
            value: "v".into(),
            create_revision: Revision(1),
            mod_revision: Revision(2),
            version: 2,
            lease: 4,
        };
        let range =
            RangeResult { revision: Revision(9), kvs: vec![kv.clone(), kv.clone()], count: 5, more: true };
        let results = vec![
            OpResult::Put { previous: None },
            OpResult::Put { previous: Some(kv.clone()) },
            OpResult::Delete { deleted: 1, previous: vec![kv] },
            OpResult::Range(range),
        ];
        for response in [
            CommandResult::Fenced { asked: 1, term: 2 },
            CommandResult::Txn(TxnResult { succeeded: true, revision: Revision(3), results }),
            CommandResult::Bound(TimestampBound { start_ns: 1, bound_ns: 2 }),
            CommandResult::Compacted(Revision(8)),
        ] {
            assert_eq!(CommandResult::decode(&response.encode()), Ok(response));
        }
    }

    #[test]
    fn nonsense_is_rejected() {
        assert!(StateCommand::decode(b"\xff\xff").is_err());
        assert!(StateCommand::decode(b"").is_err());
        let unknown = wire::WireCommand {
            term: 1,
            action: Some(wire::WireAction::Txn(wire::WireTxn {
                then: vec![wire::WireOp { kind: 99, ..wire::WireOp::default() }],
                ..wire::WireTxn::default()
            })),
        };
        assert_eq!(StateCommand::decode(&unknown.encode_to_vec()), Err("unknown operation 99".into()));
    }
}
