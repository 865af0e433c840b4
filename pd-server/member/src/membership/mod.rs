//! The members of a running group: their records and handshakes, and how the leader adds, promotes and
//! removes them.

pub(crate) mod change_error;
pub(crate) mod changes;
pub(crate) mod discovery;
pub(crate) mod identity;
mod leader_duties;
pub(crate) mod member_directory;
pub(crate) mod member_records;
pub(crate) mod members;
pub(crate) mod membership_end;
mod newcomer;
pub(crate) mod other_group;
pub(crate) mod ping;
pub(crate) mod policy;
pub(crate) mod raft_directory;
#[cfg(test)]
mod released_tests;
pub(crate) mod service;
mod transfer;
pub(crate) mod url_check;
