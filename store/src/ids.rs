//! IDs as separate types, so that they cannot be mixed up. PD allocates all of them, and never allocates one
//! twice.

use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id!(StoreId);
id!(
    /// Identifies a Region and its Raft group.
    RegionId
);
id!(
    /// Identifies a peer of a Region, also in Raft. A newer peer of the same Region on the same store has a
    /// higher ID.
    PeerId
);
