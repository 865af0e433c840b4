//! The file of tokens. It is read again when it changes, so that a token can be revoked without a restart.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tls::FileStamp;
use tracing::{info, warn};

use super::CallerRole;

/// Most bytes of the file. Thousands of tokens fit.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Shortest token, so that nobody can guess one.
const TOKEN_BYTES_MIN: usize = 16;

/// Tokens with their roles. The texts of the tokens are not kept, only their hashes.
pub struct TokenFile {
    path: PathBuf,
    tokens: ArcSwap<Tokens>,
    versions: Mutex<Versions>,
}

pub(super) type TokenHash = Vec<u8>;

/// Name and role, by the hash of a token.
type Tokens = BTreeMap<TokenHash, (String, CallerRole)>;

struct Versions {
    /// The version that was read last.
    read: Option<FileStamp>,
    /// The version at the last check.
    seen: Option<FileStamp>,
}

impl TokenFile {
    /// Reads a file.
    ///
    /// # Errors
    /// The text names the file and the line, and never contains a token.
    pub fn open(path: &Path) -> Result<Self, String> {
        // This comes before the file is read, so that no change is missed.
        let found = FileStamp::of(path);
        let tokens = ArcSwap::from_pointee(read(path)?);
        let versions = Mutex::new(Versions { read: found, seen: found });
        Ok(Self { path: path.to_owned(), tokens, versions })
    }

    /// Reads the file again if it has changed, and two checks in a row have found the same version. At the
    /// first check, a process may still be writing it. If the file is invalid, the former tokens stay valid.
    /// Blocks on the disk.
    pub fn follow(&self) {
        let found = FileStamp::of(&self.path);
        let mut versions = self.versions.lock();
        let is_settled = std::mem::replace(&mut versions.seen, found) == found;
        if !is_settled || versions.read == found {
            return;
        }
        versions.read = found;
        match read(&self.path) {
            Ok(tokens) => {
                info!(tokens = tokens.len(), "the changed file of tokens is in use");
                self.tokens.store(tokens.into());
            }
            Err(reason) => {
                warn!(reason, "the changed file of tokens cannot be used; the former tokens stay valid");
            }
        }
    }

    /// The name and the role of a token.
    pub fn find(&self, token: &str) -> Option<(String, CallerRole)> {
        self.tokens.load().get(&hash(token)).cloned()
    }

    /// The current role of the token with this hash.
    pub(super) fn role_of(&self, hash: &[u8]) -> Option<CallerRole> {
        self.tokens.load().get(hash).map(|(_, role)| *role)
    }
}

/// Two are equal if they have the same path.
impl PartialEq for TokenFile {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Eq for TokenFile {}

/// Shows no tokens, and no hashes of them.
impl fmt::Debug for TokenFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TokenFile").field(&self.path).finish()
    }
}

fn read(path: &Path) -> Result<Tokens, String> {
    let wrong = |reason: String| format!("{}: {reason}", path.display());
    let mut text = String::new();
    let file = File::open(path).map_err(|error| wrong(error.to_string()))?;
    file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text).map_err(|error| wrong(error.to_string()))?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(wrong("it is too large for a file with tokens".to_owned()));
    }
    parse(&text).map_err(wrong)
}

/// Each line has a role, a name for the log, and the token. `#` begins a comment.
fn parse(text: &str) -> Result<Tokens, String> {
    let mut tokens = Tokens::new();
    for (at, line) in text.lines().enumerate() {
        let wrong = |reason: &str| Err(format!("line {}: {reason}", at + 1));
        let words: Vec<&str> = line.split_whitespace().collect();
        if words.first().is_none_or(|word| word.starts_with('#')) {
            continue;
        }
        let [role, name, token] = words[..] else {
            return wrong("a line has a role, a name and a token, with spaces between them");
        };
        let Some(role) = CallerRole::of_client(role) else {
            return wrong("the role of a token is read, operate or admin");
        };
        if token.len() < TOKEN_BYTES_MIN {
            return wrong("the token is too short: take 16 characters or more, chosen at random");
        }
        if tokens.insert(hash(token), (name.to_owned(), role)).is_some() {
            return wrong("another line has the same token");
        }
    }
    Ok(tokens)
}

pub(super) fn hash(token: &str) -> TokenHash {
    digest(&SHA256, token.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef";
    const NEW: &str = "fedcba9876543210";

    #[test]
    fn a_token_counts_until_its_line_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tokens");
        // A new file each time, because the clock of the file system may be coarse.
        let write = |text: String| {
            let new = directory.path().join("new");
            std::fs::write(&new, text).unwrap();
            std::fs::rename(&new, &path).unwrap();
        };
        write(format!("# of Prometheus\n\nread prometheus {OLD}\n#admin x y\n"));
        let file = TokenFile::open(&path).unwrap();
        assert_eq!(file.find(OLD), Some(("prometheus".to_owned(), CallerRole::Read)));
        assert!(!format!("{file:?}").contains(OLD));
        for (text, expected) in [
            (format!("read prometheus {NEW}"), [false, true]),
            ("nonsense".to_owned(), [false, true]),
            (format!("admin ops {OLD}"), [true, false]),
        ] {
            write(text);
            let before = file.find(NEW);
            file.follow();
            assert_eq!(file.find(NEW), before, "the file may be incomplete at the first look");
            file.follow();
            assert_eq!([OLD, NEW].map(|token| file.find(token).is_some()), expected);
        }
    }

    #[test]
    fn a_wrong_line_is_named_without_its_token() {
        for (text, reason) in [
            ("read\n", "line 1: a line has a role"),
            ("\nstore tikv SECRET-0123456789\n", "line 2: the role of a token"),
            ("read a SECRET\n", "too short"),
            ("read a SECRET-0123456789\nadmin b SECRET-0123456789", "line 2: another line"),
        ] {
            let rejected = parse(text).unwrap_err();
            assert!(rejected.contains(reason) && !rejected.contains("SECRET"), "{rejected}");
        }
    }
}
