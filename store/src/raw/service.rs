//! The gRPC service `tikvpb.Tikv`. Errors of a Region go into `region_error`. Errors that a retry cannot
//! solve go into `error`.

use std::sync::Arc;

use proto::kvrpcpb::{
    KvPair, RawBatchDeleteRequest, RawBatchDeleteResponse, RawBatchGetRequest, RawBatchGetResponse,
    RawBatchPutRequest, RawBatchPutResponse, RawDeleteRequest, RawDeleteResponse, RawGetRequest,
    RawGetResponse, RawPutRequest, RawPutResponse, RawScanRequest, RawScanResponse, ReadIndexRequest,
    ReadIndexResponse, ScanLockRequest, ScanLockResponse,
};
use proto::tikvpb::tikv_server::Tikv;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::request::{Admitted, check_cf};
use super::scan::MAX_LIMIT;
use super::{batch, read, scan, write};
use crate::StoreCore;
use crate::region::Mutation;
use crate::region_error::RegionError;

/// Most keys in a batch request. A larger request is refused and changes nothing.
const MAX_BATCH: usize = 16_384;

#[derive(Clone)]
pub struct RawService {
    core: Arc<StoreCore>,
}

impl RawService {
    pub fn new(core: Arc<StoreCore>) -> Self {
        Self { core }
    }

    async fn mutate(
        &self,
        context: Option<&proto::kvrpcpb::Context>,
        mutations: Vec<Mutation>,
    ) -> Option<RegionError> {
        let admitted = match Admitted::new(&self.core, context) {
            Ok(admitted) => admitted,
            Err(error) => return Some(error),
        };
        write::write(&self.core, &admitted, mutations).await.err()
    }

    async fn get(
        &self,
        context: Option<&proto::kvrpcpb::Context>,
        keys: &[bytes::Bytes],
    ) -> Result<Vec<Option<bytes::Bytes>>, RegionError> {
        let admitted = Admitted::new(&self.core, context)?;
        read::get(&self.core, &admitted, keys).await
    }

    async fn applied_index(&self, context: Option<&proto::kvrpcpb::Context>) -> Result<u64, RegionError> {
        let admitted = Admitted::new(&self.core, context)?;
        read::applied_index(&self.core, &admitted.peer).await
    }
}

/// Refuses writes that are not supported: those with a time to live, and those that compare first.
fn check_write(cf: &str, ttl: bool, for_cas: bool) -> Result<(), String> {
    check_cf(cf)?;
    if ttl {
        return Err("TTL is not supported; ttl must be 0".into());
    }
    if for_cas {
        return Err("compare-and-swap is not supported; for_cas must be false".into());
    }
    Ok(())
}

fn check_count(count: usize) -> Result<(), String> {
    if count > MAX_BATCH {
        Err(format!("{count} keys in one request; at most {MAX_BATCH} are allowed"))
    } else {
        Ok(())
    }
}

#[tonic::async_trait]
impl Tikv for RawService {
    /// Returns the keys that transactions have locked. There are none, because this store serves only raw
    /// writes. Garbage collection asks each Region for its locks first.
    async fn kv_scan_lock(
        &self,
        request: Request<ScanLockRequest>,
    ) -> Result<Response<ScanLockResponse>, Status> {
        let ask = request.into_inner();
        self.core.saw_timestamp(ask.max_version);
        let confirmed = match Admitted::new(&self.core, ask.context.as_ref()) {
            Ok(admitted) => read::confirm(&self.core, &admitted.peer).await,
            Err(error) => Err(error),
        };
        let region_error = confirmed.err().map(|error| *error);
        Ok(Response::new(ScanLockResponse { region_error, ..ScanLockResponse::default() }))
    }

    async fn raw_get(&self, request: Request<RawGetRequest>) -> Result<Response<RawGetResponse>, Status> {
        let ask = request.into_inner();
        let mut response = RawGetResponse::default();
        if let Err(text) = check_cf(&ask.cf) {
            response.error = text;
            return Ok(Response::new(response));
        }
        match self.get(ask.context.as_ref(), &[ask.key]).await {
            Ok(values) => match values.into_iter().next().flatten() {
                Some(value) => response.value = value,
                None => response.not_found = true,
            },
            Err(error) => response.region_error = Some(*error),
        }
        Ok(Response::new(response))
    }

    async fn raw_batch_get(
        &self,
        request: Request<RawBatchGetRequest>,
    ) -> Result<Response<RawBatchGetResponse>, Status> {
        let ask = request.into_inner();
        // The response has no field `error`.
        check_cf(&ask.cf).and_then(|()| check_count(ask.keys.len())).map_err(Status::invalid_argument)?;
        let mut response = RawBatchGetResponse::default();
        match self.get(ask.context.as_ref(), &ask.keys).await {
            Ok(values) => {
                let found = ask.keys.into_iter().zip(values);
                let pair = |(key, value): (_, Option<_>)| {
                    value.map(|value| KvPair { key, value, ..KvPair::default() })
                };
                response.pairs = found.filter_map(pair).collect();
            }
            Err(error) => response.region_error = Some(*error),
        }
        Ok(Response::new(response))
    }

    async fn raw_put(&self, request: Request<RawPutRequest>) -> Result<Response<RawPutResponse>, Status> {
        let ask = request.into_inner();
        let mut response = RawPutResponse::default();
        if let Err(text) = check_write(&ask.cf, ask.ttl != 0, ask.for_cas) {
            response.error = text;
            return Ok(Response::new(response));
        }
        let mutation = Mutation { key: ask.key, value: Some(ask.value) };
        let failed = self.mutate(ask.context.as_ref(), vec![mutation]).await;
        response.region_error = failed.map(|error| *error);
        Ok(Response::new(response))
    }

    async fn raw_batch_put(
        &self,
        request: Request<RawBatchPutRequest>,
    ) -> Result<Response<RawBatchPutResponse>, Status> {
        let ask = request.into_inner();
        let mut response = RawBatchPutResponse::default();
        #[allow(deprecated, reason = "old clients still send `ttl`")]
        let ttl = ask.ttl != 0 || ask.ttls.iter().any(|ttl| *ttl != 0);
        if let Err(text) = check_write(&ask.cf, ttl, ask.for_cas).and_then(|()| check_count(ask.pairs.len()))
        {
            response.error = text;
            return Ok(Response::new(response));
        }
        let mutations = ask.pairs.into_iter().map(|pair| Mutation { key: pair.key, value: Some(pair.value) });
        let failed = self.mutate(ask.context.as_ref(), mutations.collect()).await;
        response.region_error = failed.map(|error| *error);
        Ok(Response::new(response))
    }

    async fn raw_delete(
        &self,
        request: Request<RawDeleteRequest>,
    ) -> Result<Response<RawDeleteResponse>, Status> {
        let ask = request.into_inner();
        let mut response = RawDeleteResponse::default();
        if let Err(text) = check_write(&ask.cf, false, ask.for_cas) {
            response.error = text;
            return Ok(Response::new(response));
        }
        let mutation = Mutation { key: ask.key, value: None };
        let failed = self.mutate(ask.context.as_ref(), vec![mutation]).await;
        response.region_error = failed.map(|error| *error);
        Ok(Response::new(response))
    }

    async fn raw_batch_delete(
        &self,
        request: Request<RawBatchDeleteRequest>,
    ) -> Result<Response<RawBatchDeleteResponse>, Status> {
        let ask = request.into_inner();
        let mut response = RawBatchDeleteResponse::default();
        if let Err(text) = check_write(&ask.cf, false, ask.for_cas).and_then(|()| check_count(ask.keys.len()))
        {
            response.error = text;
            return Ok(Response::new(response));
        }
        let mutations = ask.keys.into_iter().map(|key| Mutation { key, value: None });
        let failed = self.mutate(ask.context.as_ref(), mutations.collect()).await;
        response.region_error = failed.map(|error| *error);
        Ok(Response::new(response))
    }

    async fn raw_scan(&self, request: Request<RawScanRequest>) -> Result<Response<RawScanResponse>, Status> {
        let ask = request.into_inner();
        check_cf(&ask.cf).map_err(Status::invalid_argument)?;
        if ask.limit > MAX_LIMIT {
            return Err(Status::invalid_argument(format!("limit {} is above {MAX_LIMIT}", ask.limit)));
        }
        let mut response = RawScanResponse::default();
        let scanned = match Admitted::new(&self.core, ask.context.as_ref()) {
            Ok(admitted) => scan::scan(&self.core, &admitted, &ask).await,
            Err(error) => Err(error),
        };
        match scanned {
            Ok(kvs) => response.kvs = kvs,
            Err(error) => response.region_error = Some(*error),
        }
        Ok(Response::new(response))
    }

    /// Returns the index that a peer must have applied to have every write that was acknowledged before this
    /// call.
    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let mut response = ReadIndexResponse::default();
        match self.applied_index(request.into_inner().context.as_ref()).await {
            Ok(index) => response.read_index = index,
            Err(error) => response.region_error = Some(*error),
        }
        Ok(Response::new(response))
    }

    async fn batch_commands(
        &self,
        request: Request<Streaming<BatchCommandsRequest>>,
    ) -> Result<Response<BoxStream<BatchCommandsResponse>>, Status> {
        Ok(Response::new(Box::pin(batch::responses(self.clone(), request.into_inner()))))
    }
}
