//! Replays a recorded TiDB on a PD group of this project, with real stores.
//!
//! - [`mod@line`] reads the recording.
//! - [`translation`] replaces recorded IDs, leases and revisions with those that the group gave out.
//! - [`members`] sends a request to the member that a real client would choose, and repeats it after a
//!   failure.
//! - [`watch`] keeps watches open while members fail, as etcd's client does.
//! - [`regions`] lets the stores split their Regions where the recorded ones were split.
//! - [`sessions`] keeps leases alive, and lets a second candidate wait in each election.
//! - [`writes`] checks that each write is one event.
//! - [`player`] runs the replay.

pub mod line;
pub mod members;
pub mod player;
pub mod regions;
pub mod sessions;
pub mod translation;
pub mod watch;
pub mod writes;
