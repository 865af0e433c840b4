//! The one harness for real processes, which the tests of all crates, the playground and the benchmarks
//! share. It starts members, stores, TiKV and TiDB on loopback, causes faults and watches the results. It
//! knows none of the server's code.

pub mod bad_days;
#[cfg(feature = "certificates")]
pub mod certificates;
pub mod cluster;
pub mod disk_image;
pub mod etcd;
pub mod external;
pub mod pages;
#[cfg(feature = "real")]
pub mod real;
pub mod target;
pub mod usage;
