//! The wire protocol, byte-compatible with the TiKV ecosystem. The code is generated from the files under
//! `protos/`.
//!
//! Messages get new fields with time, so create them with `..Default::default()`.
//!
//! This crate does not know what any message means. Bytes fields are [`bytes::Bytes`]. Streaming methods of
//! the generated server traits return `tonic::codegen::BoxStream`, and a server implements only the methods
//! it has: the others respond `Unimplemented`.

#![allow(missing_docs, clippy::all, clippy::pedantic, reason = "generated code has its own style")]

pub mod codec;
mod headers;
pub mod methods;

pub use headers::{RequestWithHeader, ResponseWithHeader};

include!(concat!(env!("OUT_DIR"), "/mod.rs"));

/// The compiled descriptors of every file (a serialised `google.protobuf.FileDescriptorSet`).
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The record that allows the members of a tikv/pd to be replaced, below the root of the cluster.
pub const PERMIT_PATH: &str = "switch/permit";
