//! `v3lockpb.Lock`: locks that a client holds as long as its lease. Only the leader answers.

use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::LeaderSession;
use pd_kv::etcd::{Operation, Transaction};
use pd_kv::state::KeyRange;
use pd_member::rpcs;
use proto::v3lockpb::lock_server::Lock;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Request, Response, Status};

use super::{errors, header_of, queue};
use crate::confirmed_sessions::ConfirmedSessions;

pub struct LockService(pub ConfirmedSessions);

rpcs! { impl Lock for LockService;
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let asked = request.into_inner();
        let lock = |session: Arc<LeaderSession>| async move {
            let place = queue::lead(&session, &asked.name, asked.lease, Bytes::new()).await?;
            let header = Some(header_of(&session, session.kv().revision()));
            Ok(Response::new(LockResponse { header, key: place.key }))
        };
        self.0.answer(lock).await
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let key = request.into_inner().key;
        if key.is_empty() {
            return Err(errors::empty_key());
        }
        let delete = Operation::Delete { range: KeyRange::single(key), prev_kv: false };
        let unlock = |session: Arc<LeaderSession>| async move {
            let done = session.etcd.txn(Transaction::of(vec![delete])).await.map_err(errors::of_txn)?;
            Ok(Response::new(UnlockResponse { header: Some(header_of(&session, done.revision)) }))
        };
        self.0.answer(unlock).await
    }
}
