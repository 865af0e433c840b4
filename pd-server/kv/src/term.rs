//! A term of the members' Raft group. A proposal of one term has no effect in the next.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term(pub u64);
