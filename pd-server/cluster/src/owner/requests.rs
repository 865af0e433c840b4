//! Requests to the cluster owner, and results of its background tasks.

use pd_kv::state::KvError;
use pd_records::ids::IdError;
use proto::metapb;
use scheduler::{
    IdRange, OperatorId, OperatorRequest, Planner, RegionEpoch, RegionId, RegionReport, SplitGrant,
    StoreSummary, Time,
};
use tokio::sync::{mpsc, oneshot};

use crate::operators::OperatorRecord;
use crate::operators::log::OperatorLogView;
use crate::owner::streams::Outbox;
use crate::stores::StoreHeartbeat;
use crate::stores::changes::StoreChange;
use crate::stores::min_resolved::MinResolvedView;
use crate::stores::refusal::StoreRefusal;

/// Region heartbeats of one stream, in order.
pub struct HeartbeatBatch {
    /// Refusals are sent here.
    pub outbox: Outbox,
    pub reports: Vec<RegionReport>,
    /// Receives a message once the heartbeats are handled and the refusals are on their way.
    pub handled: Option<oneshot::Sender<()>>,
}

/// Sends the response to the caller. It is no error if the caller no longer waits.
pub type ReplySender<T> = oneshot::Sender<Result<T, CallError>>;

/// Why the owner did not carry out a request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    #[error(transparent)]
    Store(#[from] StoreRefusal),
    #[error(transparent)]
    Planner(#[from] scheduler::Refusal),
    #[error("cannot write: {0}")]
    Write(#[from] KvError),
    #[error("cannot reserve IDs: {0}")]
    Ids(#[from] IdError),
    #[error("busy: {0} requests are already waiting")]
    Busy(usize),
    /// This member's leader term is over.
    #[error("not leader")]
    Over,
}

#[derive(Clone, Debug)]
pub struct StoreResponse {
    pub cluster_version: String,
    /// The state that PD decided for the store.
    pub state: metapb::NodeState,
    /// Stores that may hang. The store wakes the Regions that it shares with them.
    pub hanging_stores: Vec<u64>,
}

/// Work on the planner that runs on the owner's thread.
pub type PlannerWork = Box<dyn FnOnce(&mut Planner, Time) + Send>;

/// Everything that the owner can be asked to do.
pub enum Request {
    Store(Box<StoreChange>),
    StoreHeartbeat {
        stats: Box<StoreHeartbeat>,
        reply: ReplySender<StoreResponse>,
    },
    /// Heartbeats that a shadow has read from tikv/pd, each with its time in nanoseconds since 1970.
    CopiedHeartbeats(Vec<(i64, StoreHeartbeat)>),
    /// A store reports its smallest resolved timestamp.
    MinResolvedTs {
        store: u64,
        ts: u64,
        /// The owner responds immediately. The timestamp is written later.
        reply: ReplySender<()>,
    },
    /// The smallest resolved timestamps of the cluster and of these stores.
    MinResolved {
        stores: Vec<u64>,
        reply: oneshot::Sender<MinResolvedView>,
    },
    /// A heartbeat stream belongs to this store from now on.
    StreamBound {
        store: u64,
        /// Messages to the store are sent here.
        outbox: Outbox,
        /// Whether the store has sent a heartbeat on this stream. Otherwise it is a guess.
        is_certain: bool,
    },
    StreamClosed {
        store: u64,
        outbox: Outbox,
    },
    /// A Region leader needs IDs for a split.
    AskSplit(AskSplit),
    AddOperator(AddOperatorCall),
    Operators(oneshot::Sender<Vec<OperatorRecord>>),
    /// The running operator of a Region, or else the last one that ended recently.
    OperatorOf {
        region: RegionId,
        reply: oneshot::Sender<Option<OperatorRecord>>,
    },
    /// The last operator of each Region that ended recently, newest first.
    OperatorRecords(oneshot::Sender<Vec<OperatorRecord>>),
    /// The configuration has changed. The response is sent once the owner uses it.
    Reconfigure(Option<oneshot::Sender<()>>),
    /// Work on the planner that runs between two events.
    Plan(PlannerWork),
    /// The planner's data about all stores.
    Summaries(oneshot::Sender<Vec<StoreSummary>>),
    /// The newest lines of the operator log, oldest first.
    OperatorLog(oneshot::Sender<OperatorLogView>),
    /// Result of a background task: the record is written. `false` means that the configuration changed
    /// meanwhile.
    StoreWritten(Result<bool, KvError>),
    /// Result of a background task that wrote the minimum of the resolved timestamps.
    MinResolvedWritten {
        ts: u64,
        result: Result<(), KvError>,
    },
    /// Result of a background task that reserved IDs.
    IdsReserved(Result<IdRange, IdError>),
    /// Result of a background task that compared a reported ID with the allocated ones.
    IdsChecked {
        highest: u64,
        raised: Result<Option<u64>, IdError>,
    },
}

/// Sends the owner a request and waits for its response.
pub async fn ask<T>(
    requests: &mpsc::Sender<Request>,
    request: impl FnOnce(oneshot::Sender<T>) -> Request,
) -> Result<T, CallError> {
    let (reply, response) = oneshot::channel();
    requests.send(request(reply)).await.map_err(|_| CallError::Over)?;
    response.await.map_err(|_| CallError::Over)
}

/// Runs `work` on the owner's thread, between two events.
pub async fn plan<T: Send + 'static>(
    requests: &mpsc::Sender<Request>,
    work: impl FnOnce(&mut Planner, Time) -> T + Send + 'static,
) -> Result<T, CallError> {
    ask(requests, |reply| {
        Request::Plan(Box::new(move |planner, now| {
            // The caller may have given up.
            let _ = reply.send(work(planner, now));
        }))
    })
    .await
}

pub struct AddOperatorCall {
    pub request: OperatorRequest,
    /// The owner responds once the operator has started.
    pub reply: ReplySender<OperatorId>,
}

pub struct AskSplit {
    pub region: RegionId,
    /// The epoch that the Region's leader knows.
    pub epoch: RegionEpoch,
    pub count: u64,
    pub reply: ReplySender<SplitGrant>,
}
