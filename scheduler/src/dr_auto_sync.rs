//! Decides how Regions replicate between two data centres (DR Auto-Sync). It is a value of its own, apart
//! from the planner: what the leader sees goes in, and the next state comes out.
//!
//! ```text
//!          DR is lost                all available stores know it
//! sync <---------------> async_wait ------------------------------> async
//!   ^      DR is back                                                 | ^
//!   |                                                      DR is back | | DR is lost
//!   |        all Regions are in both data centres                     v |
//!   +-------------------------------------------------------- sync_recover
//! ```

use std::collections::BTreeSet;

use crate::model::StoreId;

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

/// The replicas and stores of one data centre.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataCentre {
    /// Replicas that each Region has here.
    pub replicas: usize,
    /// The stores with voters that send heartbeats.
    pub up: BTreeSet<StoreId>,
    /// Number of stores with voters that send none.
    pub down: usize,
    /// The stores that send heartbeats and have no voter, such as TiFlash or a new TiKV. They lead no Region,
    /// so a change of the state does not wait for their confirmation.
    pub up_without_voters: BTreeSet<StoreId>,
}

/// What the leader sees when it decides.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrView {
    pub primary: DataCentre,
    pub dr: DataCentre,
    /// The stores that the current state lists as available.
    pub available: BTreeSet<StoreId>,
    /// The stores that have confirmed the current state.
    pub confirmed: BTreeSet<StoreId>,
    /// True once DR has been lost for so long that it may become synchronous again.
    pub may_recover: bool,
    /// True if all Regions have reported in the current state that their data is in both data centres.
    pub is_recovered: bool,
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

    /// The state that follows, or `None` if nothing changes. The same state can follow with other available
    /// stores.
    #[must_use]
    pub fn next(self, view: &DrView) -> Option<DrState> {
        let DrView { primary, dr, .. } = view;
        let is_whole = primary.has_each_region() && dr.has_each_region();
        // Without a majority, writes wait in each state.
        let has_majority =
            (primary.replicas_left() + dr.replicas_left()) * 2 > primary.replicas + dr.replicas;
        let must_go_alone = !is_whole && has_majority && !primary.up.is_empty();
        let has_other_stores = view.available != primary.live();
        let is_known = !primary.up.is_empty() && primary.up.is_subset(&view.confirmed);
        match self {
            DrState::Sync => must_go_alone.then_some(DrState::AsyncWait),
            DrState::AsyncWait if is_whole => Some(DrState::Sync),
            DrState::AsyncWait if has_other_stores => Some(DrState::AsyncWait),
            DrState::AsyncWait => is_known.then_some(DrState::Async),
            DrState::Async if is_whole && view.may_recover => Some(DrState::SyncRecover),
            DrState::Async => (has_other_stores && is_known).then_some(DrState::Async),
            DrState::SyncRecover if must_go_alone => Some(DrState::Async),
            DrState::SyncRecover => (is_whole && view.is_recovered).then_some(DrState::Sync),
        }
    }
}

impl DataCentre {
    /// All stores that send heartbeats. While the primary replicates alone, these are its available stores.
    /// TiKV drops Raft messages to all others, so stores without voters must be listed too.
    #[must_use]
    pub fn live(&self) -> BTreeSet<StoreId> {
        &self.up | &self.up_without_voters
    }

    /// Replicas that a Region has here at least, if each silent store had one.
    fn replicas_left(&self) -> usize {
        self.replicas.saturating_sub(self.down)
    }

    /// True if each Region has a replica here that is up.
    fn has_each_region(&self) -> bool {
        self.replicas_left() > 0 && !self.up.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stores(ids: &[u64]) -> BTreeSet<StoreId> {
        ids.iter().copied().map(StoreId).collect()
    }

    /// Two replicas on the stores 1 and 2, and one on store 3 in DR.
    fn view(primary: &[u64], dr: &[u64]) -> DrView {
        let centre = |replicas: usize, up: &[u64]| DataCentre {
            replicas,
            up: stores(up),
            down: replicas - up.len(),
            ..DataCentre::default()
        };
        DrView { primary: centre(2, primary), dr: centre(1, dr), ..DrView::default() }
    }

    #[test]
    fn a_lost_data_centre_survives_behind_and_caught_up_with() {
        let (whole, lost) = (view(&[1, 2], &[3]), view(&[1, 2], &[]));
        assert_eq!(DrState::Sync.next(&whole), None);
        assert_eq!(DrState::Sync.next(&lost), Some(DrState::AsyncWait));

        let mut waiting = DrView { available: stores(&[1, 2]), confirmed: stores(&[1]), ..lost.clone() };
        assert_eq!(DrState::AsyncWait.next(&waiting), None, "store 2 does not know it yet");
        waiting.confirmed = stores(&[1, 2]);
        assert_eq!(DrState::AsyncWait.next(&waiting), Some(DrState::Async));
        assert_eq!(DrState::AsyncWait.next(&whole), Some(DrState::Sync), "it was back in time");
        assert_eq!(DrState::Async.next(&waiting), None);

        let back = DrView { available: stores(&[1, 2]), ..whole.clone() };
        assert_eq!(DrState::Async.next(&back), None, "wait-recover-timeout is not over");
        let back = DrView { may_recover: true, ..back };
        assert_eq!(DrState::Async.next(&back), Some(DrState::SyncRecover));
        assert_eq!(DrState::SyncRecover.next(&whole), None);
        assert_eq!(DrState::SyncRecover.next(&lost), Some(DrState::Async));
        let recovered = DrView { is_recovered: true, ..whole };
        assert_eq!(DrState::SyncRecover.next(&recovered), Some(DrState::Sync));
    }

    #[test]
    fn other_available_stores_must_know_the_state_again() {
        let one = DrView { available: stores(&[1, 2]), confirmed: stores(&[1, 2]), ..view(&[1], &[]) };
        assert_eq!(DrState::AsyncWait.next(&one), Some(DrState::AsyncWait));
        assert_eq!(DrState::Async.next(&one), Some(DrState::Async));
        let unknown = DrView { confirmed: BTreeSet::new(), ..one };
        assert_eq!(DrState::Async.next(&unknown), None);
    }

    #[test]
    fn a_store_without_voters_becomes_available_and_need_not_confirm() {
        let mut lost =
            DrView { available: stores(&[1, 2]), confirmed: stores(&[1, 2]), ..view(&[1, 2], &[]) };
        lost.primary.up_without_voters = stores(&[4]);
        assert_eq!(DrState::AsyncWait.next(&lost), Some(DrState::AsyncWait));
        assert_eq!(DrState::Async.next(&lost), Some(DrState::Async));
        lost.available = stores(&[1, 2, 4]);
        assert_eq!(DrState::AsyncWait.next(&lost), Some(DrState::Async));
        assert_eq!(DrState::Async.next(&lost), None);
    }

    #[test]
    fn without_a_majority_or_a_primary_nothing_goes_on_alone() {
        for lost in [view(&[1], &[]), view(&[], &[3]), view(&[], &[])] {
            assert_eq!(DrState::Sync.next(&lost), None);
            assert_eq!(DrState::SyncRecover.next(&lost), None);
        }
        assert_eq!(DrState::AsyncWait.next(&view(&[], &[])), None, "no store is there to know it");
    }
}
