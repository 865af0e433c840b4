//! The keys for encryption at rest. Each data directory has a random secret of its own, from which
//! `disk::Cipher` derives the data keys. The secret is stored with the data, encrypted with the master key.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::{Cipher, Secret};
use serde::{Deserialize, Serialize};

/// A file with a key has 64 digits and perhaps a line break.
const KEY_FILE_BYTES_MAX: u64 = 1_024;
const PLACE: &[u8] = b"secrets";

/// The settings of `[security.encryption]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encryption {
    /// `None` if the configuration names no method. An encrypted directory is then rejected instead of being
    /// decrypted.
    pub is_wanted: Option<bool>,
    /// The file with the master key. Without one, the secret is stored in plain text, as tikv/pd does it.
    pub master_key: Option<PathBuf>,
    pub rotation_period: Duration,
}

/// The secrets as they are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredSecrets {
    /// Where the master key was when they were stored. That finds the old key after a change.
    master_key: Option<PathBuf>,
    /// The number and the bytes of each secret, in hex.
    secrets: String,
}

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("cannot read the master key {}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{} is not a master key, which has 64 hexadecimal digits, as `openssl rand -hex 32` prints them", .0.display())]
    Malformed(PathBuf),
    #[error(
        "it was encrypted with the master key that was in {}, which is now {state}. Put that key back, or name its file in \
         security.encryption.master-key.path",
        path.display()
    )]
    OtherKey { path: PathBuf, state: String },
    #[error(
        "it is encrypted, but the configuration has no security.encryption.data-encryption-method. Add the section \
         [security.encryption] again, or set the method to \"plaintext\" to decrypt the data"
    )]
    NotConfigured,
    #[error(
        "it is protected by the master key {}, but the configuration names none. Add the section \
         [security.encryption.master-key] again",
        .0.display()
    )]
    NoMasterKey(PathBuf),
    #[error("its stored keys are damaged")]
    Damaged,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The secrets of a directory or a snapshot, the newest last.
pub(crate) struct Unlocked {
    pub secrets: Vec<Secret>,
    /// False if it took another master key than the configured one.
    pub has_configured_key: bool,
}

impl Encryption {
    pub fn is_on(&self) -> bool {
        self.is_wanted == Some(true)
    }

    /// Checks that the master key can be read.
    pub fn check_master_key(&self) -> Result<(), KeyError> {
        master_cipher(self.master_key.as_deref()).map(drop)
    }

    pub(crate) fn lock(&self, secrets: &[Secret]) -> Result<StoredSecrets, KeyError> {
        let plain: Vec<u8> =
            secrets.iter().flat_map(|secret| [secret.number].into_iter().chain(secret.bytes)).collect();
        let secrets = hex::encode(master_cipher(self.master_key.as_deref())?.encrypt(PLACE, &plain));
        Ok(StoredSecrets { master_key: self.master_key.clone(), secrets })
    }

    /// Tries the configured master key, and then the one in the recorded place. Settings that would weaken
    /// the protection only because something is missing from them are rejected.
    pub(crate) fn unlock(&self, stored: &StoredSecrets) -> Result<Unlocked, KeyError> {
        match (self.is_wanted, &self.master_key, &stored.master_key) {
            (None, ..) => return Err(KeyError::NotConfigured),
            (Some(true), None, Some(recorded)) => return Err(KeyError::NoMasterKey(recorded.clone())),
            _ => {}
        }
        let bytes = hex::decode(&stored.secrets).map_err(|_| KeyError::Damaged)?;
        let (plain, has_configured_key) = match &stored.master_key {
            None => (bytes, self.master_key.is_none()),
            Some(recorded) => {
                let with =
                    |path: &Path| Ok::<_, KeyError>(master_cipher(Some(path))?.decrypt(PLACE, &bytes).ok());
                let other_key = |state: String| KeyError::OtherKey { path: recorded.clone(), state };
                match self.master_key.as_deref().and_then(|path| with(path).ok()?) {
                    Some(plain) => (plain, true),
                    None => match with(recorded) {
                        Ok(Some(plain)) => (plain, false),
                        Err(KeyError::Unreadable { error, .. }) => {
                            return Err(other_key(format!("unreadable ({error})")));
                        }
                        Ok(None) | Err(_) => return Err(other_key("different".to_owned())),
                    },
                }
            }
        };
        let ([_, ..], []) = plain.as_chunks::<33>() else { return Err(KeyError::Damaged) };
        let secrets =
            plain.as_chunks::<33>().0.iter().map(|&[number, bytes @ ..]| Secret { number, bytes }).collect();
        Ok(Unlocked { secrets, has_configured_key })
    }

    pub(crate) fn is_recorded_in(&self, stored: &StoredSecrets) -> bool {
        stored.master_key == self.master_key
    }
}

/// Without a file, the cipher encrypts nothing.
fn master_cipher(path: Option<&Path>) -> Result<Cipher, KeyError> {
    let Some(path) = path else { return Ok(Cipher::default()) };
    let mut text = Vec::new();
    let read = File::open(path).and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut text));
    read.map_err(|error| KeyError::Unreadable { path: path.to_path_buf(), error })?;
    let mut bytes = [0; 32];
    let digits = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text).trim_ascii();
    hex::decode_to_slice(digits, &mut bytes).map_err(|_| KeyError::Malformed(path.to_path_buf()))?;
    Ok(Cipher::new(vec![Secret { number: 0, bytes }], Duration::MAX)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_is_read_as_editors_save_it_and_never_quoted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let settings =
            Encryption { is_wanted: Some(true), master_key: Some(path.clone()), ..Encryption::default() };
        let digits = "c7".repeat(32);
        std::fs::write(&path, &digits).unwrap();
        let stored = settings.lock(&[Secret::random(3).unwrap()]).unwrap();
        for text in [format!("{digits}\n"), format!("\u{feff} {}\r\n", digits.to_uppercase())] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(settings.unlock(&stored).unwrap().secrets[0].number, 3);
        }
        for text in ["", &digits[2..], &format!("{digits}00"), &digits.replace('7', "x")] {
            std::fs::write(&path, text).unwrap();
            let error = settings.check_master_key().unwrap_err().to_string();
            assert!(error.contains("64 hexadecimal digits") && !error.contains("c7c7"), "{error}");
        }
    }
}
