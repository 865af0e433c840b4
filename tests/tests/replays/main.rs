//! Recorded conversations of tikv/pd, TiKV and TiDB, replayed against our programs.

mod grpc;
mod http;
mod pdctl;
mod pdctl_manuals;
mod tidb;
mod tikv;
