//! Keeps the Regions of a tikv/pd that encrypts them from reaching this member's disk in plain text.
//!
//! tikv/pd's API returns Regions decrypted, so a takeover needs none of its keys. It only copies their record
//! for the way back.

use std::io;

use pd_client::old_group::{ENCRYPTION_KEYS, OldGroup};
use pd_records::config::Config;

use super::inheritance::Inheritance;
use super::old_http;

/// Fails if the old group encrypts its Regions and this member would not.
pub(super) async fn check(old: &OldGroup, config: &Config) -> Result<(), String> {
    if config.encryption.is_on() || !old.has_encryption_keys().await.map_err(|error| error.to_string())? {
        return Ok(());
    }
    // The keys stay when encryption is turned off.
    let settings = old_http::settings(&config.tls, old.url()).await?;
    let method = settings["security"]["encryption"]["data-encryption-method"].as_str();
    if method.is_none_or(|method| method.eq_ignore_ascii_case("plaintext")) {
        return Ok(());
    }
    Err("it encrypts the keys of Regions, which this server would store in plain text. Nothing was changed. Add a \
         [security.encryption] section to the file of --config"
        .to_owned())
}

/// The same for the files of a stopped tikv/pd. They only show that it has encrypted at some time, so the
/// configuration must say what is wanted.
pub(crate) fn check_files(inheritance: Inheritance, config: &Config) -> io::Result<Inheritance> {
    if config.encryption.is_wanted.is_some() || !inheritance.records.contains_key(ENCRYPTION_KEYS.as_bytes())
    {
        return Ok(inheritance);
    }
    Err(io::Error::other(
        "it has encrypted the keys of Regions, which this server would store in plain text. Nothing was changed. Add a \
         [security.encryption] section to the file of --config, with the method \"plaintext\" if that is what you want",
    ))
}
