//! Shows what the sudden loss of some stores would mean.

use std::collections::BTreeSet;

use super::needs::is_copy;
use super::{Absence, NAMED_MAX, Purpose, Serving};
use crate::model::{RegionId, StoreId};

/// The Regions with a replica on some stores, and their state without these. A replica counts as healthy when
/// it votes, is within its leader's reach, and does not need a snapshot to catch up. If the stores are
/// already silent, this is the state if they never come back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreLoss {
    /// Regions with a replica on the stores.
    pub regions: u64,
    /// Regions that would have no healthy replica. Their newest data would be lost.
    pub lost: u64,
    /// Regions that would have exactly one healthy replica.
    pub on_one_replica: u64,
    /// Regions that would have no majority, with or without data loss. They could be neither read nor
    /// written.
    pub without_majority: u64,
    /// Some of the Regions that count in any of these three fields, at most 20. Those in `lost` come first.
    pub named: Vec<RegionId>,
    /// Regions that would lose their majority only once the held and evicted stores stop too.
    pub on_stopping_stores: u64,
    /// Regions with a majority whose writes would wait for DR Auto-Sync.
    pub blocked: u64,
    /// Regions that would lose the last learner of a rule.
    pub without_learners: u64,
    /// Regions that would keep working voters only in DR, which is not always up to date.
    pub only_in_dr: u64,
    /// None of the stores sends heartbeats.
    pub have_failed: bool,
    /// The other stores that send no heartbeats.
    pub also_silent: Vec<StoreId>,
}

impl Serving {
    /// Once `should_continue` returns false, the result is incomplete.
    pub fn loss_of(&self, stores: &BTreeSet<StoreId>, should_continue: impl FnMut() -> bool) -> StoreLoss {
        let (mut loss, mut others) = (StoreLoss::default(), Vec::new());
        self.visit(Some(stores), should_continue, |region| {
            let (needs, gone) = (self.needs(&region), region.that(|it| stores.contains(&it.peer.store)));
            let unreached = region.that(|it| it.absence() == Some(Absence::Unreached));
            let left = region.that(|it| !it.has_failed() && !it.is_unlisted) - unreached - gone;
            let healthy = (left & region.that(|it| is_copy(it.peer) && !it.is_pending)).len();
            let stopping = region.that(|it| matches!(it.absence(), Some(Absence::Held | Absence::Evicted)));
            let has_quorum = needs.are_met(Purpose::Quorum, left);
            let loses = |purpose| {
                needs
                    .iter()
                    .any(|it| it.purpose == purpose && it.spare(left) < 0 && !(it.among & gone).is_empty())
            };

            loss.regions += 1;
            loss.lost += u64::from(healthy == 0);
            loss.on_one_replica += u64::from(healthy == 1);
            loss.without_majority += u64::from(!has_quorum);
            loss.on_stopping_stores +=
                u64::from(has_quorum && !needs.are_met(Purpose::Quorum, left - stopping));
            loss.blocked += u64::from(has_quorum && self.writes_need_two_sites() && loses(Purpose::TwoSites));
            let in_dr = region.that(|it| self.sites.as_ref().is_some_and(|s| s.dr.contains(&it.peer.store)));
            let copies = left & region.that(|it| is_copy(it.peer));
            loss.only_in_dr += u64::from(!copies.is_empty() && (copies - in_dr).is_empty());
            loss.without_learners += u64::from(loses(Purpose::Learners) || loses(Purpose::OnlyLearner));

            let list = if healthy == 0 { &mut loss.named } else { &mut others };
            if (healthy <= 1 || !has_quorum) && list.len() < NAMED_MAX {
                list.push(region.id);
            }
        });

        loss.named.extend(others);
        loss.named.truncate(NAMED_MAX);
        let silent =
            self.stores.iter().filter(|(id, it)| it.status.health.is_silent() && !stores.contains(id));
        let has_failed = |id| self.stores.get(id).is_some_and(|it| it.status.health.is_silent());
        let have_failed = stores.iter().all(has_failed);
        StoreLoss { also_silent: silent.map(|(id, _)| *id).collect(), have_failed, ..loss }
    }
}
