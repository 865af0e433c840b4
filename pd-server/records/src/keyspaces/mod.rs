//! Keyspaces divide the keys of a cluster among tenants. Each keyspace has a name, and an ID that begins its
//! keys.

mod bounds;
mod changes;
mod record;

use std::ops::ControlFlow;

pub use bounds::{KeyMode, range};
use bytes::Bytes;
pub use changes::{KeyspaceRef, Keyspaces};
pub use pd_kv::keys::KEYSPACES_MAX;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyRange, Kv, KvError};
pub(crate) use record::KEYSPACE_ID_MAX;
pub use record::{Keyspace, KeyspaceState};

/// The keyspace that always exists. It has the ID 0.
pub const DEFAULT_KEYSPACE: &str = "DEFAULT";
pub const DEFAULT_KEYSPACE_ID: u32 = 0;
/// Clients that use no keyspace send this ID.
pub const NO_KEYSPACE_ID: u32 = u32::MAX;

/// Why a keyspace cannot be read or changed. tikv/pd's errors have its texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyspaceError {
    #[error("[PD:keyspace:ErrKeyspaceNotFound]keyspace does not exist")]
    NotFound,
    #[error("[PD:keyspace:ErrKeyspaceExists]keyspace already exists")]
    Exists,
    #[error("illegal keyspace name {0}, should contain only alphanumerical and underline")]
    BadName(String),
    #[error("illegal keyspace name, should have at most {0} bytes")]
    LongName(usize),
    #[error("illegal keyspace id {0}, should have at most 24 bits")]
    BadId(u32),
    #[error("[PD:keyspace:ErrModifyDefaultKeyspace]cannot modify default keyspace's state")]
    Default,
    #[error("cannot change keyspace state from {from} to {to}")]
    State { from: KeyspaceState, to: KeyspaceState },
    #[error("cannot change config for keyspace with state {0}")]
    Frozen(KeyspaceState),
    #[error(
        "[PD:keyspace:ErrUnsupportedOperationInKeyspace]it's a unsupported operation: {0} cannot be changed"
    )]
    Fixed(&'static str),
    #[error("[PD:keyspace:ErrKeyspaceConfigPreconditionFailed]keyspace config precondition failed, {0}")]
    Precondition(String),
    #[error("the settings of a keyspace have {bytes} bytes, at most {max} are allowed")]
    LongConfig { bytes: usize, max: usize },
    #[error("there are {KEYSPACES_MAX} keyspaces, which is the limit")]
    TooMany,
    #[error("there are no keyspace IDs left")]
    NoIds,
    /// Others change the same records all the time.
    #[error("the keyspace was changed concurrently, try again")]
    Contended,
    /// The replicated state cannot be read or written.
    #[error(transparent)]
    Kv(#[from] KvError),
    /// The value of a record does not have the format of its key.
    #[error("{key}: {error}")]
    Broken { key: String, error: String },
}

pub fn by_name(kv: &Kv, keys: &Keys, name: &str) -> Result<Keyspace, KeyspaceError> {
    by_id(kv, keys, id_of(kv, keys, name)?)
}

fn id_of(kv: &Kv, keys: &Keys, name: &str) -> Result<u32, KeyspaceError> {
    let key = keys.keyspace_id(name);
    let found = kv.get(&key)?.ok_or(KeyspaceError::NotFound)?;
    let id = keys::decode_decimal(&found.value).map_err(|error| broken(&key, &error))?;
    u32::try_from(id).map_err(|error| broken(&key, &error))
}

pub fn by_id(kv: &Kv, keys: &Keys, id: u32) -> Result<Keyspace, KeyspaceError> {
    let key = keys.keyspace_meta(id);
    let found = kv.get(&key)?.ok_or(KeyspaceError::NotFound)?;
    Keyspace::decode(&found.value).map_err(|error| broken(&key, &error))
}

/// Up to `limit` keyspaces by ID, from `start` on.
pub fn list(kv: &Kv, keys: &Keys, start: u32, limit: usize) -> Result<Vec<Keyspace>, KeyspaceError> {
    let KeyRange { end, .. } = KeyRange::prefix(keys.keyspace_metas());
    let range = KeyRange { start: keys.keyspace_meta(start), end };
    let mut found = Vec::new();
    kv.visit(&range, kv.revision(), |record| {
        found.push(Keyspace::decode(&record.value).map_err(|error| broken(&record.key, &error)));
        if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    found.into_iter().collect()
}

fn broken(key: &Bytes, error: &impl ToString) -> KeyspaceError {
    KeyspaceError::Broken { key: String::from_utf8_lossy(key).into_owned(), error: error.to_string() }
}
