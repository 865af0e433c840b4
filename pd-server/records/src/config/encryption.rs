//! Reads `[security.encryption]`, which has the keys of tikv/pd.

use std::path::{Path, PathBuf};

use pd_kv::encryption::Encryption;

use super::{ConfigError, Stated, absolute, member_config, wrong};

pub(super) const METHOD: &str = "security.encryption.data-encryption-method";

/// `mistakes` are those of the file. Ignoring one about the master key could leave the data unprotected.
pub(super) fn read(
    own: &member_config::Encryption,
    stated: &Stated,
    mistakes: &mut Vec<String>,
) -> Result<Encryption, ConfigError> {
    let (key, is_on) = (&own.master_key, own.data_encryption_method != "plaintext");
    let has_file = key.r#type == "file" && !key.path.is_empty();
    let encryption = Encryption {
        is_wanted: stated.contains_key(METHOD).then_some(is_on),
        master_key: has_file.then(|| PathBuf::from(absolute(Path::new(&key.path)))),
        rotation_period: Some(own.data_key_rotation_period.0)
            .filter(|period| !period.is_zero())
            .unwrap_or_else(|| member_config::Encryption::default().data_key_rotation_period.0),
    };
    let lacks_method = encryption.is_wanted.is_none() && has_file;
    let is_about_it = |mistake: &&String| mistake.contains("encryption") || mistake.contains("master-key");
    if let Some(mistake) = mistakes.iter().find(is_about_it).filter(|_| is_on || lacks_method) {
        return Err(ConfigError(mistake.clone()));
    }
    if lacks_method {
        mistakes.push(format!("security.encryption.master-key: nothing is encrypted without {METHOD}"));
    } else if is_on && !has_file {
        mistakes.push(format!("{METHOD}: it protects nothing without a master key, because the data keys are stored in plain text"));
    }
    if !is_on {
        return Ok(encryption);
    }
    let (kind, path) = ("security.encryption.master-key.type", "security.encryption.master-key.path");
    match (key.r#type.as_str(), key.path.is_empty()) {
        ("kms", _) => Err(wrong(
            kind,
            "kms is not supported; let your secret manager provide the key as a file, and use \"file\"",
        )),
        ("file", true) => Err(wrong(path, "is missing; name a file that `openssl rand -hex 32` has written")),
        ("plaintext", false) => {
            Err(wrong(kind, "must be \"file\", or the master key in `path` would not be used"))
        }
        _ => encryption
            .check_master_key()
            .map(|()| encryption.clone())
            .map_err(|error| wrong(path, error.to_string())),
    }
}
