//! Replays recorded requests to tikv/pd on this project's server, and compares the responses.
//!
//! The recordings (`tests/data`) are JSON. Compiled descriptors convert them to messages, which travel over a
//! real connection, and the responses are converted back to JSON. So one comparison works for every RPC.
//!
//! - [`record`] reads the recordings, and [`served`] says which rows are replayed.
//! - [`server`] starts the member under test, and [`feed`] puts the recorded cluster into it.
//! - [`dynamic`] sends gRPC requests.
//! - [`mask`], [`order`] and [`text`] remove what differs from run to run. [`ids`] finds and shifts IDs.
//! - [`tikv`] replays whole stores, and [`tidb`] a TiDB.

pub mod compare;
pub mod dynamic;
pub mod feed;
pub mod ids;
pub mod mask;
pub mod order;
pub mod record;
pub mod response;
pub mod served;
pub mod server;
pub mod text;
pub mod tidb;
pub mod tikv;
pub mod typed;
