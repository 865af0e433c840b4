//! Decides how Regions replicate between two data centres (DR Auto-Sync): what the leader sees goes in, and
//! the next state comes out.
//!
//! ```text
//!          DR is lost                all available stores know it
//! sync <---------------> async_wait ------------------------------> async
//!   ^      DR is back                                                 | ^
//!   |                                                      DR is back | | DR is lost
//!   |        all Regions are in both data centres                     v |
//!   +-------------------------------------------------------- sync_recover
//! ```
//!
//! `async_wait` exists to *freeze* DR: it lists only the other stores as available, so that DR keeps the data
//! of one moment instead of some later writes. That also stops DR's votes and repairs. If those are needed,
//! or if writes must not pause because of a hold, `async` lists no stores and can follow `sync` directly.
//!
//! The state is the one that protects the most data, and is not itself a promise. In `sync_recover`, every new
//! Region leader commits without DR until it has checked its Region, so a Region that can never be in both
//! data centres must not keep the others there. What DR has is decided by [`DrOrder::leaves_dr_partial`].

use std::collections::BTreeSet;

use crate::model::StoreId;
use crate::serving::SiteCensus;

/// How Regions replicate. The names are those of tikv/pd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrState {
    /// A write needs both data centres.
    Sync,
    /// DR is lost. Writes wait until all available stores know that they go on without it.
    AsyncWait,
    /// A write needs a majority of the replicas.
    Async,
    /// DR is back, and Regions change to writes that need both data centres, one after the other.
    SyncRecover,
}

/// What the stores are told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrOrder {
    pub state: DrState,
    /// Empty unless DR is frozen.
    pub available: BTreeSet<StoreId>,
}

/// What the leader sees when it decides.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrView {
    pub census: SiteCensus,
    /// The stores that have confirmed the current state.
    pub confirmed: BTreeSet<StoreId>,
    /// True once DR has been lost for so long that it may become synchronous again.
    pub may_recover: bool,
    /// True if all Regions with voters in both data centres have reported in the current state that their
    /// data is in both.
    pub is_recovered: bool,
}

impl DrView {
    /// TiKV reports a Region as caught up while it lacks a few entries, even if their store has died since.
    /// And a store that still follows an earlier state could become a leader. The stores' confirmations show
    /// that neither is the case.
    fn has_caught_up(&self) -> bool {
        self.is_recovered && self.census.unproven == 0 && self.census.voting.is_subset(&self.confirmed)
    }
}

impl DrState {
    pub const ALL: [DrState; 4] = [DrState::Sync, DrState::AsyncWait, DrState::Async, DrState::SyncRecover];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            DrState::Sync => "sync",
            DrState::AsyncWait => "async_wait",
            DrState::Async => "async",
            DrState::SyncRecover => "sync_recover",
        }
    }
}

impl DrOrder {
    /// All stores may talk to each other.
    #[must_use]
    pub const fn open(state: DrState) -> DrOrder {
        DrOrder { state, available: BTreeSet::new() }
    }

    /// The order that follows, which is mostly the same one.
    #[must_use]
    pub fn next(&self, view: &DrView) -> DrOrder {
        use DrState::{Async, AsyncWait, Sync, SyncRecover};

        let census = &view.census;
        let frozen = |state| DrOrder { state, available: census.primary.clone() };
        let must_leave = census.blocked > 0 || census.held > 0;
        let is_whole = census.unproven == 0;
        // Once all stores are back, only a thaw can show whether their replicas work.
        let may_freeze =
            census.held == 0 && census.needing_dr == 0 && (census.silent > 0 || !view.may_recover);
        let is_known =
            self.available == census.primary && (&census.primary & &census.voting).is_subset(&view.confirmed);

        match self.state {
            Sync if must_leave && may_freeze => frozen(AsyncWait),
            AsyncWait if may_freeze && !is_whole => frozen(if is_known { Async } else { AsyncWait }),
            Sync | AsyncWait | SyncRecover if must_leave => DrOrder::open(Async),
            Sync | AsyncWait => DrOrder::open(Sync),
            Async if is_whole && view.may_recover => DrOrder::open(SyncRecover),
            Async if may_freeze && !self.available.is_empty() => frozen(Async),
            SyncRecover if view.has_caught_up() => DrOrder::open(Sync),
            Async | SyncRecover => DrOrder::open(self.state),
        }
    }

    /// Whether DR may have only parts of transactions once `next` has followed this order. Regions without a
    /// voter in DR are left out of this question.
    #[must_use]
    pub fn leaves_dr_partial(&self, next: &DrOrder, is_partial: bool, view: &DrView) -> bool {
        match next.state {
            // Until its store learns of `sync`, a new leader commits alone, so all must confirm `sync` too.
            DrState::Sync => is_partial && !(self == next && view.has_caught_up()),
            DrState::AsyncWait => is_partial,
            DrState::Async => is_partial || next.available.is_empty(),
            DrState::SyncRecover => true,
        }
    }
}
