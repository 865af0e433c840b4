//! Hashes of passwords, and the tokens that users get for a password.

use std::collections::BTreeSet;

use argon2::Argon2;
use parking_lot::Mutex;
use pd_limits::{Budget, ClientConnection};
use ring::hmac;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

/// Most passwords that are remembered as correct.
const REMEMBERED_MAX: usize = 1_024;
/// Longest password, in bytes.
const PASSWORD_BYTES_MAX: usize = 1_024;
/// How long a token is valid. Clients of etcd get a new one by themselves.
const TOKEN_S: u64 = 3_600;

/// A password as it is stored. Both parts are hexadecimal.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PasswordHash {
    salt: String,
    hash: String,
}

impl PasswordHash {
    /// No password has this hash, but a check takes the usual time.
    pub fn of_nobody() -> Self {
        Self { salt: hex::encode([0; 16]), hash: String::new() }
    }
}

/// Checks passwords.
pub struct Passwords {
    /// Signs what is remembered, so that the memory has no passwords.
    key: hmac::Key,
    /// Correct passwords, each signed together with its hash. Otherwise, each request of a tool would take 20
    /// ms.
    remembered: Mutex<BTreeSet<Vec<u8>>>,
    hashing: Budget,
}

impl Passwords {
    pub fn new(hashing: Budget) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::<32>()),
            remembered: Mutex::default(),
            hashing,
        }
    }

    /// Checks a password that a client has sent. Other passwords of the same client may come first.
    pub async fn is_correct(&self, stored: &PasswordHash, password: &str, client: &ClientConnection) -> bool {
        let signed =
            hmac::sign(&self.key, format!("{}\0{password}", stored.hash).as_bytes()).as_ref().to_vec();
        let is_remembered = || self.remembered.lock().contains(&signed);
        if is_remembered() {
            return true;
        }
        let _permit = client.take_password().await;
        // Programs with the same user often start at the same time.
        if is_remembered() {
            return true;
        }
        let Ok(salt) = hex::decode(&stored.salt) else { return false };
        let Some(derived) = self.derive(password, salt).await else { return false };
        // This takes the same time wherever the two hashes differ.
        let expected = hmac::sign(&self.key, stored.hash.as_bytes());
        if hmac::verify(&self.key, derived.hash.as_bytes(), expected.as_ref()).is_err() {
            return false;
        }
        let mut remembered = self.remembered.lock();
        if remembered.len() >= REMEMBERED_MAX {
            remembered.clear();
        }
        remembered.insert(signed);
        true
    }

    /// Hashes a new password. `None` if it is too long or there is no memory for it.
    pub async fn hash(&self, password: &str) -> Option<PasswordHash> {
        self.derive(password, random::<16>().to_vec()).await
    }

    async fn derive(&self, password: &str, salt: Vec<u8>) -> Option<PasswordHash> {
        if password.len() > PASSWORD_BYTES_MAX {
            return None;
        }
        let permit = self.hashing.take(1).await;
        let password = password.to_owned();
        let derive = move || {
            // The work goes on if the client gives up, and keeps its permit.
            let _permit = permit;
            let mut hash = [0; 32];
            Argon2::default().hash_password_into(password.as_bytes(), &salt, &mut hash).ok()?;
            Some(PasswordHash { salt: hex::encode(salt), hash: hex::encode(hash) })
        };
        spawn_blocking(derive).await.ok().flatten()
    }
}

/// A key for [`sign`], in hexadecimal.
pub fn new_key() -> String {
    hex::encode(random::<32>())
}

/// A token for a user. It is valid until the time is over or the password changes, at all members that know
/// `key`.
pub fn issue(key: &str, user: &str, password: &PasswordHash, now_s: u64) -> String {
    let until_s = now_s + TOKEN_S;
    format!("{}.{until_s}.{}", hex::encode(user), hex::encode(sign(key, user, until_s, password)))
}

/// The user that a token names. It is not checked yet.
pub fn named_user(token: &str) -> Option<String> {
    String::from_utf8(hex::decode(token.split('.').next()?).ok()?).ok()
}

/// Whether a token of this user is genuine and still valid.
pub fn is_valid(key: &str, user: &str, password: &PasswordHash, token: &str, now_s: u64) -> bool {
    let mut parts = token.split('.').skip(1);
    let until_s = parts.next().and_then(|until_s| until_s.parse().ok());
    let signature = parts.next().and_then(|signature| hex::decode(signature).ok());
    let (Some(until_s), Some(signature)) = (until_s, signature) else { return false };
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    let is_genuine = hmac::verify(&key, &signed(user, until_s, password), &signature).is_ok();
    is_genuine && now_s < until_s
}

fn sign(key: &str, user: &str, until_s: u64, password: &PasswordHash) -> hmac::Tag {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    hmac::sign(&key, &signed(user, until_s, password))
}

fn signed(user: &str, until_s: u64, password: &PasswordHash) -> Vec<u8> {
    format!("{user}\0{until_s}\0{}", password.hash).into_bytes()
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    rand::fill(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use pd_limits::Limits;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn only_the_correct_password_is_accepted() {
        let limits = Limits::new();
        let client =
            ClientConnection::open(&limits, [127, 0, 0, 1].into(), &CancellationToken::new()).unwrap();
        let passwords = Passwords::new(limits.passwords.clone());
        let stored = passwords.hash("secret").await.unwrap();
        assert!(stored != passwords.hash("secret").await.unwrap(), "each has its own salt");
        for _ in 0..2 {
            assert!(passwords.is_correct(&stored, "secret", &client).await);
            assert!(!passwords.is_correct(&stored, "Secret", &client).await);
        }
        assert!(!passwords.is_correct(&PasswordHash::default(), "", &client).await);
        assert!(!passwords.is_correct(&PasswordHash::of_nobody(), "", &client).await);
        assert!(passwords.hash(&"x".repeat(PASSWORD_BYTES_MAX + 1)).await.is_none());
    }

    #[test]
    fn a_token_ends_with_its_time_and_with_the_password() {
        let (key, old, new) = (new_key(), PasswordHash::default(), "new".to_owned());
        let new = PasswordHash { hash: new, ..old.clone() };
        let token = issue(&key, "ops.1", &old, 1_000);
        assert_eq!(named_user(&token).as_deref(), Some("ops.1"));
        let is_valid = |user: &str, password: &PasswordHash, token: &str, now_s| {
            super::is_valid(&key, user, password, token, now_s)
        };
        assert!(is_valid("ops.1", &old, &token, 1_000));
        assert!(!is_valid("ops.1", &old, &token, 1_000 + TOKEN_S));
        assert!(!is_valid("ops.1", &new, &token, 1_000));
        assert!(!is_valid("root", &old, &token, 1_000));
        for end in 0..token.len() {
            assert!(!is_valid("ops.1", &old, &token[..end], 1_000), "{end}");
        }
    }
}
