//! Changes keyspaces. Each change is one transaction that fails if the records were changed concurrently.

use std::collections::BTreeMap;

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Compare, Kv, Op, Txn, Writer};
use tracing::info;

use super::{KEYSPACE_ID_MAX, Keyspace, KeyspaceError, KeyspaceState, broken, by_id, by_name, id_of, list};

/// Limit for all settings of a keyspace together. A response with all keyspaces contains them.
const CONFIG_BYTES_MAX: usize = 2 << 10;
/// tikv/pd v8.5 accepts names of any length, such as UUIDs, although v9 allows only 20 bytes.
const NAME_BYTES_MAX: usize = 256;
/// Number of attempts to write while others change the same records.
const TRIES_MAX: usize = 16;

/// Reads and changes keyspaces as leader. It is cheap to clone.
#[derive(Clone)]
pub struct Keyspaces {
    pub writer: Writer,
    pub keys: Keys,
}

/// How a request names a keyspace.
#[derive(Clone, Debug)]
pub enum KeyspaceRef {
    Id(u32),
    Name(String),
}

impl KeyspaceRef {
    pub fn find(&self, kv: &Kv, keys: &Keys) -> Result<Keyspace, KeyspaceError> {
        match self {
            Self::Id(id) => by_id(kv, keys, *id),
            Self::Name(name) => by_name(kv, keys, name),
        }
    }
}

impl Keyspaces {
    pub async fn find(&self, keyspace: KeyspaceRef) -> Result<Keyspace, KeyspaceError> {
        self.read(move |kv, keys| keyspace.find(kv, keys)).await
    }

    /// Up to `limit` keyspaces by ID, from `start` on.
    pub async fn list(&self, start: u32, limit: usize) -> Result<Vec<Keyspace>, KeyspaceError> {
        self.read(move |kv, keys| list(kv, keys, start, limit)).await
    }

    /// Stores a new keyspace under the chosen ID, or else under the next one. PD itself gives each ID once.
    pub async fn create(
        &self,
        chosen_id: Option<u32>,
        name: &str,
        state: KeyspaceState,
        config: BTreeMap<String, String>,
        now_s: i64,
    ) -> Result<Keyspace, KeyspaceError> {
        check_name(name)?;
        check_config(&config)?;
        if let Some(id) = chosen_id.filter(|id| *id > KEYSPACE_ID_MAX) {
            return Err(KeyspaceError::BadId(id));
        }
        for _ in 0..TRIES_MAX {
            let (last, id) = self.free_id(chosen_id, name).await?;
            let (name, config) = (name.to_owned(), config.clone());
            let keyspace =
                Keyspace { id, name, state, created_at_s: now_s, state_changed_at_s: now_s, config };
            let [meta, by_name] = self.records(&keyspace);
            let mut ops = vec![
                Op::put(meta.clone(), keyspace.encode()),
                Op::put(by_name.clone(), keys::encode_decimal(id.into())),
            ];
            if chosen_id.is_none() {
                ops.push(Op::put(self.keys.keyspace_alloc_id(), keys::encode_be(id.into())));
            }
            let txn = Txn::of(ops)
                .when(Compare::unchanged(self.keys.keyspace_alloc_id(), last))
                .when(Compare::absent(meta))
                .when(Compare::absent(by_name));
            if self.writer.txn(txn).await?.succeeded {
                info!(id, name = keyspace.name, "keyspace created");
                return Ok(keyspace);
            }
        }
        Err(KeyspaceError::Contended)
    }

    /// Changes a keyspace. `edit` may run more than once.
    pub async fn change(
        &self,
        keyspace: KeyspaceRef,
        edit: impl Fn(&mut Keyspace) -> Result<(), KeyspaceError>,
    ) -> Result<Keyspace, KeyspaceError> {
        for _ in 0..TRIES_MAX {
            let (record, found) = self.stored(keyspace.clone()).await?;
            let mut changed = found.clone();
            edit(&mut changed)?;
            if changed == found {
                return Ok(found);
            }
            check_config(&changed.config)?;
            let [meta, _] = self.records(&found);
            let put = Op::put(meta.clone(), changed.encode());
            let txn = Txn::of(vec![put]).when(Compare::value(meta, record));
            if self.writer.txn(txn).await?.succeeded {
                info!(id = changed.id, name = changed.name, state = %changed.state, "keyspace changed");
                return Ok(changed);
            }
        }
        Err(KeyspaceError::Contended)
    }

    /// Removes a keyspace whose creation has failed. Returns false if it was changed since.
    pub async fn remove(&self, keyspace: &Keyspace) -> Result<bool, KeyspaceError> {
        let (record, found) = self.stored(KeyspaceRef::Id(keyspace.id)).await?;
        if found != *keyspace {
            return Ok(false);
        }
        let [meta, by_name] = self.records(keyspace);
        let txn = Txn::of(vec![Op::delete(meta.clone()), Op::delete(by_name)]);
        Ok(self.writer.txn(txn.when(Compare::value(meta, record))).await?.succeeded)
    }

    /// A keyspace with its record. The same keyspace can have records that differ, because maps have no
    /// order.
    async fn stored(&self, keyspace: KeyspaceRef) -> Result<(Bytes, Keyspace), KeyspaceError> {
        self.read(move |kv, keys| {
            let found = keyspace.find(kv, keys)?;
            let key = keys.keyspace_meta(found.id);
            let record = kv.get(&key)?.ok_or(KeyspaceError::NotFound)?.value;
            let found = Keyspace::decode(&record).map_err(|error| broken(&key, &error))?;
            Ok((record, found))
        })
        .await
    }

    /// The stored value of the last ID that PD gave to a keyspace, and the ID of a new one. Rejects a name or
    /// a chosen ID that is taken.
    async fn free_id(
        &self,
        chosen_id: Option<u32>,
        name: &str,
    ) -> Result<(Option<Bytes>, u32), KeyspaceError> {
        let name = name.to_owned();
        self.read(move |kv, keys| {
            match id_of(kv, keys, &name) {
                Ok(_) => return Err(KeyspaceError::Exists),
                Err(KeyspaceError::NotFound) => {}
                Err(error) => return Err(error),
            }
            let is_taken = |id| Ok::<_, KeyspaceError>(kv.get(&keys.keyspace_meta(id))?.is_some());
            let last = kv.get(&keys.keyspace_alloc_id())?.map(|found| found.value);
            if let Some(id) = chosen_id {
                return if is_taken(id)? { Err(KeyspaceError::Exists) } else { Ok((last, id)) };
            }
            let given = last.as_deref().map_or(Ok(0), keys::decode_be);
            let given = given.map_err(|error| broken(&keys.keyspace_alloc_id(), &error))?;
            // Other keyspaces can have chosen IDs.
            for id in u32::try_from(given).unwrap_or(u32::MAX).saturating_add(1)..=KEYSPACE_ID_MAX {
                if !is_taken(id)? {
                    return Ok((last, id));
                }
            }
            Err(KeyspaceError::NoIds)
        })
        .await
    }

    /// The keys of a keyspace's record and of its name.
    fn records(&self, keyspace: &Keyspace) -> [Bytes; 2] {
        [self.keys.keyspace_meta(keyspace.id), self.keys.keyspace_id(&keyspace.name)]
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Kv, &Keys) -> Result<T, KeyspaceError> + Send + 'static,
    ) -> Result<T, KeyspaceError> {
        let keys = self.keys.clone();
        self.writer.off_thread(move |kv| Ok(read(kv, &keys))).await?
    }
}

fn check_name(name: &str) -> Result<(), KeyspaceError> {
    let good = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if name.len() > NAME_BYTES_MAX {
        return Err(KeyspaceError::LongName(NAME_BYTES_MAX));
    }
    if !name.is_empty() && name.bytes().all(good) {
        return Ok(());
    }
    // Enough to recognise the name.
    Err(KeyspaceError::BadName(name.chars().take(40).collect()))
}

fn check_config(config: &BTreeMap<String, String>) -> Result<(), KeyspaceError> {
    let bytes: usize = config.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > CONFIG_BYTES_MAX {
        return Err(KeyspaceError::LongConfig { bytes, max: CONFIG_BYTES_MAX });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_tikv_pd() {
        for good in ["ks1", "a-b_C", "x", &"x".repeat(256)] {
            assert_eq!(check_name(good), Ok(()), "{good}");
        }
        for bad in ["", "bad name!", "é", "a/b"] {
            assert_eq!(check_name(bad), Err(KeyspaceError::BadName(bad.into())), "{bad}");
        }
        assert_eq!(check_name(&"x".repeat(257)), Err(KeyspaceError::LongName(256)));
    }
}
