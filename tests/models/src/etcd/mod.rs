//! Random operations of etcd's API, and the history of the keys against which their responses are checked.

mod execution;
mod history;
mod operation;
mod random;
mod recorder;
mod watched;

pub use history::History;
pub use operation::{EtcdClient, Operation, Reply};
pub use random::{Random, leases, seed};
pub use recorder::{Recorded, Recorder};
pub use watched::Watched;
