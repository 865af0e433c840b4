//! Replays recorded TiKV stores on this project's server.
//!
//! - [`mod@line`] reads the recording.
//! - [`region`] models what stores do with commands.
//! - [`command`] parses the commands of the server.
//! - [`shape`] compares responses.
//! - [`translation`] replaces recorded IDs, and [`voices`] has the connections.
//! - [`player`] runs the replay.
//!
//! The model splits a Region or changes its peers only after the server has commanded it, or has allocated
//! the IDs for it. The recorded messages are templates for the messages of the stores.

pub mod command;
pub mod line;
pub mod player;
pub mod region;
pub mod shape;
pub mod translation;
pub mod voices;
