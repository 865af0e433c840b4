//! Recovery from disasters: the loss of a majority of replicas, or of a whole data centre.

pub(crate) mod dr_auto_sync;
pub(crate) mod dr_state_file;
pub(crate) mod unsafe_recovery;
