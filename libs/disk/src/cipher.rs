//! Encrypts records with AES-256-GCM.
//!
//! | part of a record | bytes |
//! |---|---|
//! | number of its [`Secret`] | 1 |
//! | start of the period of its data key, in seconds since 1970 (big-endian) | 4 |
//! | nonce | 12 |
//! | ciphertext | as many as the plain text |
//! | tag | 16 |
//!
//! The data key of a period is derived from the secret with HKDF-SHA256. So keys rotate without being stored,
//! and a wrong clock cannot lose one.

mod frames;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use parking_lot::RwLock;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};

pub use frames::{FrameReader, FrameWriter};

/// The number of a secret and the start of a period.
type KeyName = [u8; 5];

const HEAD_BYTES: usize = size_of::<KeyName>() + NONCE_LEN;
const TAG_BYTES: usize = 16;
/// Most data keys in memory. When there are more, all are dropped.
const KEYS_MAX: usize = 1_024;

/// What data keys are derived from.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    /// Tells the secrets of one cipher apart.
    pub number: u8,
    pub bytes: [u8; 32],
}

/// The default neither encrypts nor decrypts. Cheap to clone.
#[derive(Clone, Default)]
pub struct Cipher {
    keys: Option<Arc<Keys>>,
    is_on: bool,
}

struct Keys {
    /// New records use the last one.
    secrets: Vec<Secret>,
    period_s: u64,
    derived: RwLock<BTreeMap<KeyName, Arc<LessSafeKey>>>,
    /// A nonce is these random bytes plus a counter, so that none repeats in a process, and hardly ever in
    /// two.
    first_nonce: u128,
    used_nonces: AtomicU64,
}

impl Secret {
    /// # Errors
    /// The system has no source of randomness.
    pub fn random(number: u8) -> io::Result<Self> {
        Ok(Self { number, bytes: random()? })
    }
}

impl Cipher {
    /// Encrypts with the last secret and a new data key in each `period`, and decrypts with any of the
    /// secrets.
    ///
    /// # Errors
    /// The system has no source of randomness.
    pub fn new(secrets: Vec<Secret>, period: Duration) -> io::Result<Self> {
        let is_on = !secrets.is_empty();
        let keys = Keys {
            secrets,
            period_s: period.as_secs().max(1),
            derived: RwLock::default(),
            first_nonce: u128::from_be_bytes(random()?),
            used_nonces: AtomicU64::default(),
        };
        Ok(Self { keys: is_on.then(|| Arc::new(keys)), is_on })
    }

    /// The same cipher, but new records stay plain.
    #[must_use]
    pub fn only_decrypting(self) -> Self {
        Self { is_on: false, ..self }
    }

    /// Whether new records are encrypted.
    #[must_use]
    pub const fn is_on(&self) -> bool {
        self.is_on
    }

    #[must_use]
    pub const fn can_decrypt(&self) -> bool {
        self.keys.is_some()
    }

    /// The record as it is to be stored. `place` says where, such as its key, and is needed again to decrypt
    /// it.
    #[must_use]
    pub fn encrypt<'a>(&self, place: &[u8], plain: &'a [u8]) -> Cow<'a, [u8]> {
        match self.keys.as_ref().filter(|_| self.is_on) {
            Some(keys) => keys.encrypt(place, plain, SystemTime::now()).into(),
            None => plain.into(),
        }
    }

    /// # Errors
    /// The record has changed or moved, or this cipher lacks its secret.
    pub fn decrypt(&self, place: &[u8], record: &[u8]) -> io::Result<Vec<u8>> {
        let plain = self.keys.as_ref().and_then(|keys| keys.decrypt(place, record));
        plain.ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, "an encrypted record is damaged, or needs another key")
        })
    }
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cipher").field("is_on", &self.is_on).finish_non_exhaustive()
    }
}

impl Keys {
    fn encrypt(&self, place: &[u8], plain: &[u8], now: SystemTime) -> Vec<u8> {
        let now_s = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let [a, b, c, d] = ((now_s - now_s % self.period_s) as u32).to_be_bytes();
        let name = [self.secrets.last().map_or(0, |secret| secret.number), a, b, c, d];
        let key = self.key(name).expect("a cipher with keys has a secret");
        let count = self.used_nonces.fetch_add(1, Ordering::Relaxed);
        let [_, _, _, _, nonce @ ..] = self.first_nonce.wrapping_add(count.into()).to_be_bytes();
        let mut record = Vec::with_capacity(HEAD_BYTES + plain.len() + TAG_BYTES);
        [&name[..], &nonce, plain].into_iter().for_each(|part| record.extend_from_slice(part));
        let tag = key.seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(place),
            &mut record[HEAD_BYTES..],
        );
        record.extend_from_slice(tag.expect("a record is far below the limit of 64 GiB").as_ref());
        record
    }

    fn decrypt(&self, place: &[u8], record: &[u8]) -> Option<Vec<u8>> {
        let (name, rest) = record.split_first_chunk()?;
        let (nonce, rest) = rest.split_first_chunk()?;
        let mut plain = rest.to_vec();
        let length = self
            .key(*name)?
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(place), &mut plain)
            .ok()?
            .len();
        plain.truncate(length);
        Some(plain)
    }

    fn key(&self, name: KeyName) -> Option<Arc<LessSafeKey>> {
        if let Some(known) = self.derived.read().get(&name) {
            return Some(Arc::clone(known));
        }
        let secret = self.secrets.iter().rfind(|secret| secret.number == name[0])?;
        let extracted = Salt::new(HKDF_SHA256, b"data key").extract(&secret.bytes);
        let key =
            Arc::new(LessSafeKey::new(UnboundKey::from(extracted.expand(&[&name], &AES_256_GCM).ok()?)));
        let mut derived = self.derived.write();
        if derived.len() >= KEYS_MAX {
            derived.clear();
        }
        derived.insert(name, Arc::clone(&key));
        Some(key)
    }
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| io::Error::other("the system gives no random numbers"))?;
    Ok(bytes)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn cipher(secrets: &[u8]) -> Cipher {
        let secrets = secrets.iter().map(|number| Secret { number: *number, bytes: [*number; 32] }).collect();
        Cipher::new(secrets, Duration::from_secs(100)).unwrap()
    }

    #[test]
    fn a_record_that_has_changed_or_moved_is_rejected() {
        let cipher = cipher(&[1]);
        let record = cipher.encrypt(b"here", b"text").into_owned();
        assert_eq!(cipher.decrypt(b"here", &record).unwrap(), b"text");
        assert!(cipher.decrypt(b"there", &record).is_err());
        for at in 0..record.len() {
            let mut changed = record.clone();
            changed[at] ^= 1;
            assert!(
                cipher.decrypt(b"here", &changed).is_err() && cipher.decrypt(b"here", &record[..at]).is_err(),
                "{at}"
            );
        }
    }

    #[test]
    fn no_nonce_repeats_and_each_period_has_its_own_key() {
        let keys = || cipher(&[1]).keys.unwrap();
        let (first, restarted) = (keys(), keys());
        let at = |keys: &Keys, seconds| keys.encrypt(b"", b"text", UNIX_EPOCH + Duration::from_secs(seconds));
        let records = [at(&first, 100), at(&first, 199), at(&restarted, 100), at(&first, 200)];
        assert_eq!(records.each_ref().map(|record| record[4]), [100, 100, 100, 200]);
        let nonces: std::collections::BTreeSet<_> =
            records.iter().map(|record| &record[5..HEAD_BYTES]).collect();
        assert_eq!(nonces.len(), 4);
        assert!(records.iter().all(|record| restarted.decrypt(b"", record).unwrap() == b"text"));
        let renamed = [&records[0][..5], &records[3][5..]].concat();
        assert_eq!(first.decrypt(b"", &renamed), None);
    }

    #[test]
    fn any_secret_decrypts_and_the_last_one_encrypts() {
        let (old, both, new) = (cipher(&[1]), cipher(&[1, 2]), cipher(&[2]));
        let record = old.encrypt(b"", b"text");
        assert!(both.decrypt(b"", &record).is_ok() && new.decrypt(b"", &record).is_err());
        assert!(new.decrypt(b"", &both.encrypt(b"", b"text")).is_ok());
        let leaving = old.only_decrypting();
        assert_eq!(
            (&*leaving.encrypt(b"", b"text"), leaving.decrypt(b"", &record).is_ok()),
            (&b"text"[..], true)
        );
    }

    /// Another implementation of HKDF and AES-GCM has made these bytes.
    #[test]
    fn a_stored_record_stays_readable() {
        let record = b"\x01\x00\x00\x00\x64\x00\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\
            \x05\xdf\xd5\xc2\xa5\xab\x5c\x7f\x22\xdd\xcb\x14\x51\x26\x48\xe7\x39\xf6\xe3\xc0";
        assert_eq!(cipher(&[1]).decrypt(b"here", record).unwrap(), b"text");
    }
}
