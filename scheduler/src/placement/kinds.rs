//! The ways in which a Region does not satisfy its rule. Several can apply at once.

/// A set of problems, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProblemKinds(u8);

impl ProblemKinds {
    /// Fewer voters than the rule requires, dead or alive.
    pub const MISSING: ProblemKinds = ProblemKinds(1);
    /// A peer is lost.
    pub const DOWN: ProblemKinds = ProblemKinds(2);
    /// A peer is far behind.
    pub const PENDING: ProblemKinds = ProblemKinds(4);
    /// The store of a peer is being removed.
    pub const OFFLINE: ProblemKinds = ProblemKinds(8);
    /// There is a learner, a surplus or misplaced voter, or a joint state.
    pub const UNPLACED: ProblemKinds = ProblemKinds(16);
    /// The majority of the voters is lost, so the Region can be neither read nor written.
    pub const UNAVAILABLE: ProblemKinds = ProblemKinds(32);
    /// Fewer peers than the rule requires, including learners. This is `miss-peer` in tikv/pd.
    pub const MISS_PEER: ProblemKinds = ProblemKinds(64);
    /// More peers than the rule requires, including learners. This is `extra-peer` in tikv/pd.
    pub const EXTRA_PEER: ProblemKinds = ProblemKinds(128);

    /// True when the set contains all of `other`.
    #[must_use]
    pub const fn has(self, other: ProblemKinds) -> bool {
        self.0 & other.0 == other.0
    }

    /// True when the Region satisfies its rule.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn add_if(&mut self, is_so: bool, kind: ProblemKinds) {
        if is_so {
            self.0 |= kind.0;
        }
    }
}
