//! What this member knows about the others: their records, their handshakes and their addresses, and the calls
//! by which it asks them.

pub(crate) mod calls;
pub(crate) mod discovery;
pub(crate) mod identity;
pub(crate) mod member_directory;
pub(crate) mod member_records;
pub(crate) mod members;
pub(crate) mod membership_end;
pub(crate) mod ping;
pub(crate) mod raft_directory;
#[cfg(test)]
mod released_tests;
pub(crate) mod stray_tikv_pd;
pub(crate) mod succession;
pub(crate) mod wrong_url;
