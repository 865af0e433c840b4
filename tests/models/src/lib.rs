//! Models that say what may happen: what a power cut leaves on a disk, and which timestamps, IDs and
//! responses of etcd's API are right. Tests with real processes and the simulation judge by the same models.

pub mod disk;
pub mod etcd;
mod ids;
mod timestamps;

pub use ids::IdChecker;
pub use timestamps::TimestampChecker;
