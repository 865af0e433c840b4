//! Converts writes of etcd's API to transactions, and their results to responses.

use bytes::Bytes;
use pd_kv::etcd::{
    BranchResult, Condition, Operation, OperationResult, Put, RangeRead, Transaction, TransactionResult,
};
use pd_kv::state::{Compare, KeyRange, KeyValue, OpResult, Relation, Revision, Target};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::{request_op, response_op};
use tonic::Status;

use super::errors;
use super::range::RangeOptions;
use crate::ranges::{self, signed};

pub fn transaction(asked: &wire::TxnRequest) -> Result<Transaction, Status> {
    Ok(Transaction {
        conditions: asked.compare.iter().map(condition).collect::<Result<_, _>>()?,
        then: asked.success.iter().map(operation).collect::<Result<_, _>>()?,
        otherwise: asked.failure.iter().map(operation).collect::<Result<_, _>>()?,
    })
}

fn operation(asked: &wire::RequestOp) -> Result<Operation, Status> {
    match asked.request.as_ref().ok_or_else(errors::key_not_found)? {
        request_op::Request::RequestPut(asked) => put(asked),
        request_op::Request::RequestDeleteRange(asked) => delete(asked),
        request_op::Request::RequestRange(asked) => range(asked),
        request_op::Request::RequestTxn(asked) => Ok(Operation::Txn(transaction(asked)?)),
    }
}

pub fn put(asked: &wire::PutRequest) -> Result<Operation, Status> {
    if asked.key.is_empty() {
        return Err(errors::empty_key());
    }
    if asked.ignore_value && !asked.value.is_empty() {
        return Err(Status::invalid_argument("etcdserver: value is provided"));
    }
    if asked.ignore_lease && asked.lease != 0 {
        return Err(Status::invalid_argument("etcdserver: lease is provided"));
    }
    Ok(Operation::Put(Put {
        key: asked.key.clone(),
        value: (!asked.ignore_value).then(|| asked.value.clone()),
        lease: (!asked.ignore_lease).then_some(asked.lease.cast_unsigned()),
        prev_kv: asked.prev_kv,
    }))
}

pub fn delete(asked: &wire::DeleteRangeRequest) -> Result<Operation, Status> {
    if asked.key.is_empty() {
        return Err(errors::empty_key());
    }
    let range = KeyRange::from_etcd(asked.key.clone(), asked.range_end.clone());
    Ok(Operation::Delete { range, prev_kv: asked.prev_kv })
}

fn range(asked: &wire::RangeRequest) -> Result<Operation, Status> {
    if asked.key.is_empty() {
        return Err(errors::empty_key());
    }
    // If the request sorts or filters, the limit applies afterwards. So all keys must be read.
    let is_in_order = RangeOptions::of(asked)?.is_everything_in_order();
    Ok(Operation::Range(RangeRead {
        range: KeyRange::from_etcd(asked.key.clone(), asked.range_end.clone()),
        limit: if is_in_order { u64::try_from(asked.limit).unwrap_or_default() } else { 0 },
        revision: ranges::revision(asked.revision),
    }))
}

fn condition(asked: &wire::Compare) -> Result<Condition, Status> {
    let unknown = |_| Status::invalid_argument("etcdserver: unknown target or result of a comparison");
    if asked.key.is_empty() {
        return Err(errors::empty_key());
    }
    let union = asked.target_union.as_ref();
    let mut number = 0;
    let target = match CompareTarget::try_from(asked.target).map_err(unknown)? {
        CompareTarget::Value => Target::Value(match union {
            Some(TargetUnion::Value(value)) => value.clone(),
            _ => Bytes::new(),
        }),
        target => {
            number = match (target, union) {
                (CompareTarget::Version, Some(TargetUnion::Version(number)))
                | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
                | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
                | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => *number,
                _ => 0,
            };
            let unsigned = number.cast_unsigned();
            match target {
                CompareTarget::Create => Target::Create(Revision(unsigned)),
                CompareTarget::Mod => Target::Mod(Revision(unsigned)),
                CompareTarget::Lease => Target::Lease(unsigned),
                CompareTarget::Version | CompareTarget::Value => Target::Version(unsigned),
            }
        }
    };
    // The cast makes a negative number greater than all stored ones. Swapping less and greater corrects that.
    let (less, greater) = match number {
        ..0 => (Relation::Greater, Relation::Less),
        0.. => (Relation::Less, Relation::Greater),
    };
    let relation = match CompareResult::try_from(asked.result).map_err(unknown)? {
        CompareResult::Equal => Relation::Equal,
        CompareResult::NotEqual => Relation::NotEqual,
        CompareResult::Less => less,
        CompareResult::Greater => greater,
    };
    let range = || KeyRange::from_etcd(asked.key.clone(), asked.range_end.clone());
    Ok(Condition {
        compare: Compare { key: asked.key.clone(), relation, target },
        range: (!asked.range_end.is_empty()).then(range),
    })
}

/// The response to a transaction, without its header.
pub fn txn_response(asked: &wire::TxnRequest, result: TransactionResult) -> wire::TxnResponse {
    let revision = if result.branch.has_written() { result.revision.0 - 1 } else { result.revision.0 };
    Responses { revision: Revision(revision), after: result.revision }.txn(asked, result.branch)
}

/// Creates the responses to the operations of a transaction, in their order.
struct Responses {
    /// The revision that the next operation sees. The first write raises it.
    revision: Revision,
    /// The revision after the transaction.
    after: Revision,
}

impl Responses {
    fn txn(&mut self, asked: &wire::TxnRequest, branch: BranchResult) -> wire::TxnResponse {
        let operations = if branch.succeeded { &asked.success } else { &asked.failure };
        let responses = operations.iter().zip(branch.results).filter_map(|(asked, result)| {
            Some(wire::ResponseOp { response: Some(self.operation(asked.request.as_ref()?, result)?) })
        });
        let responses = responses.collect();
        wire::TxnResponse { header: None, succeeded: branch.succeeded, responses }
    }

    fn operation(
        &mut self,
        asked: &request_op::Request,
        result: OperationResult,
    ) -> Option<response_op::Response> {
        Some(match (asked, result) {
            (request_op::Request::RequestTxn(asked), OperationResult::Txn(branch)) => {
                let header = Some(wire::ResponseHeader::default());
                response_op::Response::ResponseTxn(wire::TxnResponse { header, ..self.txn(asked, branch) })
            }
            (request_op::Request::RequestRange(asked), OperationResult::Plain(OpResult::Range(found))) => {
                let response = RangeOptions::of(asked).ok()?.response(asked, found);
                response_op::Response::ResponseRange(wire::RangeResponse {
                    header: self.header(),
                    ..response
                })
            }
            (_, OperationResult::Plain(OpResult::Put { previous })) => {
                self.revision = self.after;
                response_op::Response::ResponsePut(put_response(previous, self.header()))
            }
            (_, OperationResult::Plain(OpResult::Delete { deleted, previous })) => {
                if deleted > 0 {
                    self.revision = self.after;
                }
                response_op::Response::ResponseDeleteRange(delete_response(deleted, previous, self.header()))
            }
            _ => return None,
        })
    }

    /// As in etcd, these headers have only a revision.
    fn header(&self) -> Option<wire::ResponseHeader> {
        Some(wire::ResponseHeader { revision: signed(self.revision.0), ..wire::ResponseHeader::default() })
    }
}

pub fn put_response(previous: Option<KeyValue>, header: Option<wire::ResponseHeader>) -> wire::PutResponse {
    wire::PutResponse { header, prev_kv: previous.map(Into::into) }
}

pub fn delete_response(
    deleted: u64,
    previous: Vec<KeyValue>,
    header: Option<wire::ResponseHeader>,
) -> wire::DeleteRangeResponse {
    wire::DeleteRangeResponse {
        header,
        deleted: signed(deleted),
        prev_kvs: previous.into_iter().map(Into::into).collect(),
    }
}
