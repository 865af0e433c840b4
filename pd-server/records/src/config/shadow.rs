//! The configuration of a shadow (`--shadow`). It has the ID of a live cluster, so it must never become a
//! member of a group, or leave a directory from which one could start.

use std::path::PathBuf;

use super::{ConfigError, Flags, MemberConfig, ServerUrl, wrong};

pub(super) const NAME: &str = "shadow";

/// Returns the URL of the tikv/pd to watch, if there is one. Rejects the settings of a real member beside it.
pub(super) fn source(
    flags: &Flags,
    own: &MemberConfig,
    has_data_dir: bool,
) -> Result<Option<ServerUrl>, ConfigError> {
    let Some(url) = &flags.shadow else { return Ok(None) };
    let of_members = [
        ("data-dir", has_data_dir),
        ("initial-cluster", own.initial_cluster.is_some()),
        ("join", !own.join.is_empty()),
        ("--adopt", flags.adopt.is_some()),
        ("--take-over", flags.take_over.is_some()),
    ];
    if let Some((key, _)) = of_members.into_iter().find(|(_, is_set)| *is_set) {
        return Err(wrong(key, "a shadow keeps no data and belongs to no group; remove this, or --shadow"));
    }
    ServerUrl::parse(url).map(Some).map_err(|reason| wrong("--shadow", reason))
}

pub(super) fn temporary_directory() -> PathBuf {
    std::env::temp_dir().join(format!("pd-shadow-{:016x}", rand::random::<u64>()))
}
