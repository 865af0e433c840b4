//! The placement driver: serves the gRPC services and the HTTP API of a member on its client port. The crates
//! in the directories beside `src/` hold the parts, and ARCHITECTURE.md shows how they fit together.

pub mod lifecycle;
pub mod server;
