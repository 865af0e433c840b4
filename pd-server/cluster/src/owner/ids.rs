//! Requests that need IDs: new peers, and the new Regions of splits. They wait while IDs are reserved, and
//! are then tried again. Also keeps the allocator above the IDs that stores report.

use std::time::Duration;

use pd_kv::keys::Keys;
use pd_kv::state::{Compare, Writer};
use pd_records::ids::{IdError, Ids};
use pd_records::markers::Marker;
use scheduler::{IdRange, OperatorId, Refusal, SplitGrant, Time};
use tracing::warn;

use super::{Owner, TaskContext};
use crate::owner::requests::{AddOperatorCall, AskSplit, CallError, Request};

/// Most requests that wait for IDs. Further ones are rejected.
const WAITING_MAX: usize = 1_024;
/// Pause after a failed reservation of IDs.
const IDS_RETRY: Duration = Duration::from_millis(200);

pub(super) enum WaitingForIds {
    Split(AskSplit),
    Operator(AddOperatorCall),
}

impl Owner {
    pub(super) fn add_operator(&mut self, ask: AddOperatorCall) {
        let now = self.now();
        match self.planner.add_operator(now, ask.request.clone()) {
            Err(Refusal::IdsLacking { needed, .. }) if self.waiting.len() < WAITING_MAX => {
                self.waiting.push_back(WaitingForIds::Operator(ask));
                self.reserve_ids(needed);
            }
            Err(Refusal::IdsLacking { .. }) => {
                let _ = ask.reply.send(Err(CallError::Busy(WAITING_MAX)));
            }
            result => {
                let _ = ask.reply.send(result.map_err(CallError::from));
            }
        }
    }

    pub(super) fn ask_split(&mut self, ask: AskSplit) {
        let now = self.now();
        match self.planner.handle_split_request(now, ask.region, ask.epoch, ask.count) {
            Err(Refusal::IdsLacking { needed, .. }) if self.waiting.len() < WAITING_MAX => {
                self.waiting.push_back(WaitingForIds::Split(ask));
                self.reserve_ids(needed);
            }
            Err(Refusal::IdsLacking { .. }) => {
                let _ = ask.reply.send(Err(CallError::Busy(WAITING_MAX)));
            }
            result => {
                let _ = ask.reply.send(result.map_err(CallError::from));
            }
        }
    }

    pub(super) fn reserve_ids(&mut self, count: u64) {
        if self.ids_in_flight {
            return;
        }
        self.ids_in_flight = true;
        let (ids, term) = (self.tasks.ids.clone(), self.tasks.writer.term());
        let requests = self.tasks.requests.clone();
        let count = u32::try_from(count).unwrap_or(u32::MAX).max(1);
        self.tasks.runtime.spawn(async move {
            let reserved = ids
                .alloc(term, count)
                .await
                .map(|last| IdRange { first: last - u64::from(count - 1), count: u64::from(count) });
            if reserved.is_err() {
                tokio::time::sleep(IDS_RETRY).await;
            }
            let _ = requests.send(Request::IdsReserved(reserved)).await;
        });
    }

    pub(super) fn ids_reserved(&mut self, now: Time, result: Result<IdRange, IdError>) {
        self.ids_in_flight = false;
        let waiting = std::mem::take(&mut self.waiting);
        match result {
            Ok(range) => {
                self.planner.handle_ids(now, range);
                for waiting_request in waiting {
                    match waiting_request {
                        WaitingForIds::Split(ask) => self.ask_split(ask),
                        WaitingForIds::Operator(ask) => self.add_operator(ask),
                    }
                }
            }
            Err(error) => {
                warn!(%error, "cannot reserve IDs for the planner");
                for waiting_request in waiting {
                    let error = Err(error.clone().into());
                    let _ = match waiting_request {
                        WaitingForIds::Split(ask) => {
                            ask.reply.send(error.map(|()| SplitGrant::default())).is_ok()
                        }
                        WaitingForIds::Operator(ask) => ask.reply.send(error.map(|()| OperatorId(0))).is_ok(),
                    };
                }
            }
        }
    }

    /// Stores can use IDs that this group never allocated, for example after `pd-recover` with too low an ID.
    /// Rejecting them would lock the stores out, so allocation continues above them.
    pub(super) fn check_reported_ids(&mut self) {
        let highest = self.planner.highest_id();
        if self.is_checking_ids || highest <= self.checked_id || self.planner.is_shadow() {
            return;
        }
        self.is_checking_ids = true;
        let TaskContext { ids, writer, keys, requests, .. } = &self.tasks;
        let (ids, writer, keys, requests) = (ids.clone(), writer.clone(), keys.clone(), requests.clone());
        self.tasks.runtime.spawn(async move {
            let raised = raise_above(&ids, &writer, &keys, highest).await;
            if raised.is_err() {
                tokio::time::sleep(IDS_RETRY).await;
            }
            let _ = requests.send(Request::IdsChecked { highest, raised }).await;
        });
    }

    pub(super) fn ids_checked(&mut self, highest: u64, raised: Result<Option<u64>, IdError>) {
        self.is_checking_ids = false;
        let Ok(raised) = raised else { return };
        self.checked_id = highest;
        if let Some(last_id) = raised {
            warn!(
                id = highest,
                last_id, "a store uses an ID that was never allocated, so IDs continue far above it"
            );
            self.planner.use_ids_above(last_id);
        }
    }
}

/// Returns the last reserved ID if it had to be raised.
async fn raise_above(ids: &Ids, writer: &Writer, keys: &Keys, used: u64) -> Result<Option<u64>, IdError> {
    let Some(to) = ids.safe_above(writer.term(), used).await? else { return Ok(None) };
    // A tool that restores a backup sets the ID itself, and would fail if it were higher already.
    let unless_restoring = Compare::absent(Marker::SnapshotRecovering.key(keys));
    let done = ids.raise(writer.term(), to, vec![unless_restoring]).await?;
    if done.succeeded { Ok(Some(to)) } else { Err(IdError::Contended) }
}
