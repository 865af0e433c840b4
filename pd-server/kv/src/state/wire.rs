//! The protobuf messages for commands and their results, and the conversions to and from the machine's types.

use bytes::Bytes;

use super::{model, txn};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireCommand {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(oneof = "WireAction", tags = "2, 3, 4, 5")]
    pub action: Option<WireAction>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum WireAction {
    #[prost(message, tag = "2")]
    Txn(WireTxn),
    #[prost(message, tag = "3")]
    Bound(WireRaiseBound),
    #[prost(uint64, tag = "4")]
    Compact(u64),
    #[prost(uint64, tag = "5")]
    RaiseRevision(u64),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireRaiseBound {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint64, tag = "2")]
    pub now_ns: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireTxn {
    #[prost(message, repeated, tag = "1")]
    pub compares: Vec<WireCompare>,
    #[prost(message, repeated, tag = "2")]
    pub then: Vec<WireOp>,
    #[prost(message, repeated, tag = "3")]
    pub otherwise: Vec<WireOp>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireCompare {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint32, tag = "2")]
    pub relation: u32,
    #[prost(uint32, tag = "3")]
    pub target: u32,
    #[prost(uint64, tag = "4")]
    pub number: u64,
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireOp {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub range_end: Option<Bytes>,
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
    #[prost(uint64, tag = "5")]
    pub lease: u64,
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    #[prost(uint64, tag = "7")]
    pub limit: u64,
    #[prost(message, optional, tag = "8")]
    pub imported: Option<WireKeyValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireKeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    #[prost(uint64, tag = "3")]
    pub create_revision: u64,
    #[prost(uint64, tag = "4")]
    pub mod_revision: u64,
    #[prost(uint64, tag = "5")]
    pub version: u64,
    #[prost(uint64, tag = "6")]
    pub lease: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireResult {
    #[prost(oneof = "WireResultKind", tags = "1, 2, 3, 4")]
    pub kind: Option<WireResultKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum WireResultKind {
    #[prost(message, tag = "1")]
    Fenced(WireFenced),
    #[prost(message, tag = "2")]
    Txn(WireTxnResult),
    #[prost(message, tag = "3")]
    Bound(WireBound),
    #[prost(uint64, tag = "4")]
    Compacted(u64),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireFenced {
    #[prost(uint64, tag = "1")]
    pub asked: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireBound {
    #[prost(uint64, tag = "1")]
    pub start_ns: u64,
    #[prost(uint64, tag = "2")]
    pub bound_ns: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireTxnResult {
    #[prost(bool, tag = "1")]
    pub succeeded: bool,
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    #[prost(message, repeated, tag = "3")]
    pub results: Vec<WireOpResult>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireOpResult {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<WireKeyValue>,
    #[prost(uint64, tag = "3")]
    pub count: u64,
    #[prost(bool, tag = "4")]
    pub more: bool,
    #[prost(uint64, tag = "5")]
    pub revision: u64,
}

pub(super) const PUT: u32 = 1;
pub(super) const DELETE: u32 = 2;
pub(super) const RANGE: u32 = 3;
const IMPORT: u32 = 4;

impl From<&txn::Txn> for WireTxn {
    fn from(txn: &txn::Txn) -> Self {
        Self {
            compares: txn.compares.iter().map(WireCompare::from).collect(),
            then: txn.then.iter().map(WireOp::from).collect(),
            otherwise: txn.otherwise.iter().map(WireOp::from).collect(),
        }
    }
}

impl TryFrom<WireTxn> for txn::Txn {
    type Error = String;

    fn try_from(txn: WireTxn) -> Result<Self, String> {
        Ok(Self {
            compares: txn.compares.into_iter().map(txn::Compare::try_from).collect::<Result<_, _>>()?,
            then: txn.then.into_iter().map(txn::Op::try_from).collect::<Result<_, _>>()?,
            otherwise: txn.otherwise.into_iter().map(txn::Op::try_from).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&txn::Compare> for WireCompare {
    fn from(compare: &txn::Compare) -> Self {
        let relation = match compare.relation {
            txn::Relation::Equal => 1,
            txn::Relation::NotEqual => 2,
            txn::Relation::Less => 3,
            txn::Relation::Greater => 4,
        };
        let (target, number, value) = match &compare.target {
            txn::Target::Value(value) => (1, 0, value.clone()),
            txn::Target::Create(revision) => (2, revision.0, Bytes::new()),
            txn::Target::Mod(revision) => (3, revision.0, Bytes::new()),
            txn::Target::Version(version) => (4, *version, Bytes::new()),
            txn::Target::Lease(lease) => (5, *lease, Bytes::new()),
        };
        Self { key: compare.key.clone(), relation, target, number, value }
    }
}

impl TryFrom<WireCompare> for txn::Compare {
    type Error = String;

    fn try_from(compare: WireCompare) -> Result<Self, String> {
        let relation = match compare.relation {
            1 => txn::Relation::Equal,
            2 => txn::Relation::NotEqual,
            3 => txn::Relation::Less,
            4 => txn::Relation::Greater,
            other => return Err(format!("unknown relation {other}")),
        };
        let target = match compare.target {
            1 => txn::Target::Value(compare.value),
            2 => txn::Target::Create(model::Revision(compare.number)),
            3 => txn::Target::Mod(model::Revision(compare.number)),
            4 => txn::Target::Version(compare.number),
            5 => txn::Target::Lease(compare.number),
            other => return Err(format!("unknown target {other}")),
        };
        Ok(Self { key: compare.key, relation, target })
    }
}

impl From<&txn::Op> for WireOp {
    fn from(op: &txn::Op) -> Self {
        match op.clone() {
            txn::Op::Put { key, value, lease, prev_kv } => {
                Self { kind: PUT, key, value, lease, prev_kv, ..Self::default() }
            }
            txn::Op::Delete { range, prev_kv } => {
                Self { kind: DELETE, key: range.start, range_end: range.end, prev_kv, ..Self::default() }
            }
            txn::Op::Range { range, limit } => {
                Self { kind: RANGE, key: range.start, range_end: range.end, limit, ..Self::default() }
            }
            txn::Op::Import(kv) => Self { kind: IMPORT, imported: Some((&kv).into()), ..Self::default() },
        }
    }
}

impl TryFrom<WireOp> for txn::Op {
    type Error = String;

    fn try_from(op: WireOp) -> Result<Self, String> {
        let range = model::KeyRange { start: op.key.clone(), end: op.range_end };
        match op.kind {
            PUT => Ok(Self::Put { key: op.key, value: op.value, lease: op.lease, prev_kv: op.prev_kv }),
            DELETE => Ok(Self::Delete { range, prev_kv: op.prev_kv }),
            RANGE => Ok(Self::Range { range, limit: op.limit }),
            IMPORT => Ok(Self::Import(op.imported.ok_or("an import without a key")?.into())),
            other => Err(format!("unknown operation {other}")),
        }
    }
}

impl From<&model::KeyValue> for WireKeyValue {
    fn from(kv: &model::KeyValue) -> Self {
        Self {
            key: kv.key.clone(),
            value: kv.value.clone(),
            create_revision: kv.create_revision.0,
            mod_revision: kv.mod_revision.0,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

impl From<WireKeyValue> for model::KeyValue {
    fn from(kv: WireKeyValue) -> Self {
        Self {
            key: kv.key,
            value: kv.value,
            create_revision: model::Revision(kv.create_revision),
            mod_revision: model::Revision(kv.mod_revision),
            version: kv.version,
            lease: kv.lease,
        }
    }
}

impl From<&txn::TxnResult> for WireTxnResult {
    fn from(result: &txn::TxnResult) -> Self {
        let results = result.results.iter().map(|result| match result {
            txn::OpResult::Put { previous } => WireOpResult {
                kind: PUT,
                kvs: previous.iter().map(WireKeyValue::from).collect(),
                ..WireOpResult::default()
            },
            txn::OpResult::Delete { deleted, previous } => WireOpResult {
                kind: DELETE,
                kvs: previous.iter().map(WireKeyValue::from).collect(),
                count: *deleted,
                ..WireOpResult::default()
            },
            txn::OpResult::Range(range) => WireOpResult {
                kind: RANGE,
                kvs: range.kvs.iter().map(WireKeyValue::from).collect(),
                count: range.count,
                more: range.more,
                revision: range.revision.0,
            },
        });
        Self { succeeded: result.succeeded, revision: result.revision.0, results: results.collect() }
    }
}

impl TryFrom<WireTxnResult> for txn::TxnResult {
    type Error = String;

    fn try_from(result: WireTxnResult) -> Result<Self, String> {
        let results = result.results.into_iter().map(|result| {
            let mut kvs = result.kvs.into_iter().map(model::KeyValue::from);
            match result.kind {
                PUT => Ok(txn::OpResult::Put { previous: kvs.next() }),
                DELETE => Ok(txn::OpResult::Delete { deleted: result.count, previous: kvs.collect() }),
                RANGE => Ok(txn::OpResult::Range(model::RangeResult {
                    revision: model::Revision(result.revision),
                    kvs: kvs.collect(),
                    count: result.count,
                    more: result.more,
                })),
                other => Err(format!("unknown result {other}")),
            }
        });
        Ok(Self {
            succeeded: result.succeeded,
            revision: model::Revision(result.revision),
            results: results.collect::<Result<_, _>>()?,
        })
    }
}
