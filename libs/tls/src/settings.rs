//! The settings of a program for TLS, and why they are refused.

use std::path::{Path, PathBuf};

/// Files and options of a program. Without any file, TLS is off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The certificate authorities that are trusted, in one file.
    pub ca: PathBuf,
    /// The program's own certificate, followed by those between it and the authority.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// Common names of the clients that may connect. Without any, each client with a certificate of the
    /// authority may.
    pub allowed_names: Vec<String>,
    /// Accept plain text, too, and use it with servers that do not speak TLS. This is only for the move from
    /// plain text to TLS and back.
    pub allow_plain_text: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsFile {
    Ca,
    Cert,
    Key,
}

/// Why TLS cannot be used. The text does not name the setting, because each program has its own names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    #[error("it is missing, although another file for TLS is given")]
    Missing(TlsFile),
    #[error("{}: {reason}", path.display())]
    Unusable { file: TlsFile, path: PathBuf, reason: String },
}

impl SettingsError {
    pub fn file(&self) -> TlsFile {
        match self {
            Self::Missing(file) | Self::Unusable { file, .. } => *file,
        }
    }
}

impl Settings {
    pub(crate) fn is_off(&self) -> bool {
        [TlsFile::Ca, TlsFile::Cert, TlsFile::Key].iter().all(|file| !self.has(*file))
    }

    /// A server needs all files, and a client only the authority.
    pub(crate) fn check(&self, is_server: bool) -> Result<(), SettingsError> {
        let needs_identity = is_server || self.has(TlsFile::Cert) || self.has(TlsFile::Key);
        let needed = [(TlsFile::Ca, true), (TlsFile::Cert, needs_identity), (TlsFile::Key, needs_identity)];
        match needed.into_iter().find(|(file, is_needed)| *is_needed && !self.has(*file)) {
            Some((file, _)) => Err(SettingsError::Missing(file)),
            None => Ok(()),
        }
    }

    pub(crate) fn path(&self, file: TlsFile) -> &Path {
        match file {
            TlsFile::Ca => &self.ca,
            TlsFile::Cert => &self.cert,
            TlsFile::Key => &self.key,
        }
    }

    pub(crate) fn unusable(&self, file: TlsFile, reason: impl Into<String>) -> SettingsError {
        SettingsError::Unusable { file, path: self.path(file).to_path_buf(), reason: reason.into() }
    }

    fn has(&self, file: TlsFile) -> bool {
        !self.path(file).as_os_str().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_is_named() {
        let settings = |ca: &str, cert: &str, key: &str| Settings {
            ca: ca.into(),
            cert: cert.into(),
            key: key.into(),
            ..Settings::default()
        };
        assert!(settings("", "", "").is_off());
        for (given, server, client) in [
            (settings("a", "b", "c"), None, None),
            (settings("a", "", ""), Some(TlsFile::Cert), None),
            (settings("a", "b", ""), Some(TlsFile::Key), Some(TlsFile::Key)),
            (settings("a", "", "c"), Some(TlsFile::Cert), Some(TlsFile::Cert)),
            (settings("", "b", "c"), Some(TlsFile::Ca), Some(TlsFile::Ca)),
        ] {
            assert!(!given.is_off());
            let missing = |is_server| given.check(is_server).err().map(|error| error.file());
            assert_eq!((missing(true), missing(false)), (server, client), "{given:?}");
        }
    }
}
