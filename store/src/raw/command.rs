//! Executes one command of a `BatchCommands` stream. The response is the same as for a separate call. For a
//! command that is not supported, it has an error where clients look for one.

use std::time::Duration;

use proto::kvrpcpb as kv;
use proto::tikvpb::BatchCommandsEmptyResponse;
use proto::tikvpb::batch_commands_request::{Request, request::Cmd as Command};
use proto::tikvpb::batch_commands_response::{Response, response::Cmd as Reply};
use proto::tikvpb::tikv_server::Tikv;
use proto::{coprocessor, errorpb};

use super::RawService;

/// An `Empty` command with a shorter delay, in ms, is served at once, as TiKV does.
const MIN_DELAY_MS: u64 = 10;

pub async fn carry_out(service: &RawService, request: Request) -> Response {
    // Calls whose responses have no field `error` can end with a gRPC status instead. It goes into
    // `region_error` here.
    macro_rules! served {
        ($method:ident, $ask:ident, $response:ident) => {
            match service.$method(tonic::Request::new($ask)).await {
                Ok(reply) => reply.into_inner(),
                Err(status) => kv::$response {
                    region_error: Some(refusal(status.message().to_owned())),
                    ..kv::$response::default()
                },
            }
        };
    }

    let reply = match request.cmd {
        Some(Command::RawGet(ask)) => Reply::RawGet(served!(raw_get, ask, RawGetResponse)),
        Some(Command::RawBatchGet(ask)) => {
            Reply::RawBatchGet(served!(raw_batch_get, ask, RawBatchGetResponse))
        }
        Some(Command::RawPut(ask)) => Reply::RawPut(served!(raw_put, ask, RawPutResponse)),
        Some(Command::RawBatchPut(ask)) => {
            Reply::RawBatchPut(served!(raw_batch_put, ask, RawBatchPutResponse))
        }
        Some(Command::RawDelete(ask)) => Reply::RawDelete(served!(raw_delete, ask, RawDeleteResponse)),
        Some(Command::RawBatchDelete(ask)) => {
            Reply::RawBatchDelete(served!(raw_batch_delete, ask, RawBatchDeleteResponse))
        }
        Some(Command::RawScan(ask)) => Reply::RawScan(served!(raw_scan, ask, RawScanResponse)),
        Some(Command::ScanLock(ask)) => Reply::ScanLock(served!(kv_scan_lock, ask, ScanLockResponse)),
        Some(Command::Empty(ask)) => {
            if ask.delay_time >= MIN_DELAY_MS {
                tokio::time::sleep(Duration::from_millis(ask.delay_time)).await;
            }
            Reply::Empty(BatchCommandsEmptyResponse { test_id: ask.test_id })
        }

        // Transactions are not supported, and these responses have key errors to say so.
        Some(Command::Get(_)) => Reply::Get(kv::GetResponse { error: Some(abort("Get")) }),
        Some(Command::Scan(_)) => Reply::Scan(kv::ScanResponse { error: Some(abort("Scan")) }),
        Some(Command::Commit(_)) => Reply::Commit(kv::CommitResponse { error: Some(abort("Commit")) }),
        Some(Command::Cleanup(_)) => Reply::Cleanup(kv::CleanupResponse { error: Some(abort("Cleanup")) }),
        Some(Command::BatchGet(_)) => {
            Reply::BatchGet(kv::BatchGetResponse { error: Some(abort("BatchGet")) })
        }
        Some(Command::BatchRollback(_)) => {
            Reply::BatchRollback(kv::BatchRollbackResponse { error: Some(abort("BatchRollback")) })
        }
        Some(Command::ResolveLock(_)) => {
            Reply::ResolveLock(kv::ResolveLockResponse { error: Some(abort("ResolveLock")) })
        }
        Some(Command::Gc(_)) => Reply::Gc(kv::GcResponse { error: Some(abort("Gc")) }),
        Some(Command::CheckTxnStatus(_)) => {
            Reply::CheckTxnStatus(kv::CheckTxnStatusResponse { error: Some(abort("CheckTxnStatus")) })
        }
        Some(Command::TxnHeartBeat(_)) => {
            Reply::TxnHeartBeat(kv::TxnHeartBeatResponse { error: Some(abort("TxnHeartBeat")) })
        }
        Some(Command::CheckSecondaryLocks(_)) => {
            Reply::CheckSecondaryLocks(kv::CheckSecondaryLocksResponse {
                error: Some(abort("CheckSecondaryLocks")),
            })
        }
        Some(Command::BufferBatchGet(_)) => {
            Reply::BufferBatchGet(kv::BufferBatchGetResponse { error: Some(abort("BufferBatchGet")) })
        }
        Some(Command::Prewrite(_)) => {
            Reply::Prewrite(kv::PrewriteResponse { errors: vec![abort("Prewrite")] })
        }
        Some(Command::PessimisticLock(_)) => {
            Reply::PessimisticLock(kv::PessimisticLockResponse { errors: vec![abort("PessimisticLock")] })
        }
        Some(Command::PessimisticRollback(_)) => {
            Reply::PessimisticRollback(kv::PessimisticRollbackResponse {
                errors: vec![abort("PessimisticRollback")],
            })
        }
        Some(Command::Flush(_)) => Reply::Flush(kv::FlushResponse { errors: vec![abort("Flush")] }),

        // The other unsupported commands get a text or a Region error.
        Some(Command::Import(_)) => Reply::Import(kv::ImportResponse { error: not_served("Import") }),
        Some(Command::DeleteRange(_)) => {
            Reply::DeleteRange(kv::DeleteRangeResponse { error: not_served("DeleteRange") })
        }
        Some(Command::RawDeleteRange(_)) => {
            Reply::RawDeleteRange(kv::RawDeleteRangeResponse { error: not_served("RawDeleteRange") })
        }
        Some(Command::RawCoprocessor(_)) => {
            Reply::RawCoprocessor(kv::RawCoprocessorResponse { error: not_served("RawCoprocessor") })
        }
        Some(Command::FlashbackToVersion(_)) => Reply::FlashbackToVersion(kv::FlashbackToVersionResponse {
            error: not_served("FlashbackToVersion"),
        }),
        Some(Command::PrepareFlashbackToVersion(_)) => {
            Reply::PrepareFlashbackToVersion(kv::PrepareFlashbackToVersionResponse {
                error: not_served("PrepareFlashbackToVersion"),
            })
        }
        Some(Command::RawBatchScan(_)) => Reply::RawBatchScan(kv::RawBatchScanResponse {
            region_error: Some(refusal(not_served("RawBatchScan"))),
        }),
        Some(Command::GetHealthFeedback(_)) => Reply::GetHealthFeedback(kv::GetHealthFeedbackResponse {
            region_error: Some(refusal(not_served("GetHealthFeedback"))),
        }),
        Some(Command::Coprocessor(_)) => {
            Reply::Coprocessor(coprocessor::Response { other_error: not_served("Coprocessor") })
        }

        // The client does not wait for an effect, and this store has no transactions that need the
        // information.
        Some(Command::BroadcastTxnStatus(_)) => Reply::BroadcastTxnStatus(kv::BroadcastTxnStatusResponse {}),
        // For an unknown command, the type of the response is unknown too.
        None => return Response::default(),
    };
    Response { cmd: Some(reply) }
}

fn not_served(command: &str) -> String {
    format!("{command} is not served by this store, which keeps raw data only")
}

/// Clients return this error to their caller at once. They would retry after other errors.
fn abort(command: &str) -> kv::KeyError {
    kv::KeyError { abort: not_served(command), ..kv::KeyError::default() }
}

fn refusal(message: String) -> errorpb::Error {
    errorpb::Error { message, ..errorpb::Error::default() }
}
