//! Keyspaces, which divide the keys of one cluster among applications.

use std::collections::HashMap;

use proto::keyspacepb::{self, KeyspaceState, keyspace_meta};
use proto::pdpb::ErrorType;

use crate::channel::keyspace_stub;
use crate::{Client, Error, Result};

const LOAD_KEYSPACE: &str = "LoadKeyspace";

/// A named part of the cluster's keys.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keyspace {
    /// The ID, which is part of the prefix of all its keys.
    pub id: u32,
    /// The name, which is unique in the cluster.
    pub name: String,
    /// Applications should use the keyspace only while it is enabled.
    pub state: KeyspaceState,
    /// When it was created, in seconds since 1970.
    pub created_at_s: i64,
    /// When its state last changed, in seconds since 1970.
    pub state_changed_at_s: i64,
    /// Its settings, such as `gc_management_type`.
    pub config: HashMap<String, String>,
}

impl Keyspace {
    fn of(response: keyspacepb::LoadKeyspaceResponse) -> Result<Keyspace> {
        let malformed = |what: &str| Error::Malformed { call: LOAD_KEYSPACE, what: what.to_string() };
        let meta = response.keyspace.ok_or_else(|| malformed("it has no keyspace"))?;

        let id = match meta.keyspace {
            Some(keyspace_meta::Keyspace::Id(id)) => id,
            Some(keyspace_meta::Keyspace::KeyspaceIdentity(_)) => {
                return Err(malformed("the keyspace is in a namespace, which this client does not support"));
            }
            // Older servers omit an ID of 0.
            None => 0,
        };
        // `meta.state()` would read a state of a newer PD as `Enabled`.
        let state = KeyspaceState::try_from(meta.state)
            .map_err(|_| malformed("the keyspace has an unknown state"))?;

        Ok(Keyspace {
            id,
            name: meta.name,
            state,
            created_at_s: meta.created_at,
            state_changed_at_s: meta.state_changed_at,
            config: meta.config,
        })
    }
}

impl Client {
    /// Returns the keyspace with this name, whatever its state, or `None` if it does not exist.
    pub async fn load_keyspace(&self, name: &str) -> Result<Option<Keyspace>> {
        let request = keyspacepb::LoadKeyspaceRequest {
            header: self.header(),
            name: name.to_string(),
            ..Default::default()
        };
        let outcome = self
            .call_service(LOAD_KEYSPACE, keyspace_stub, request, |mut stub, request| async move {
                stub.load_keyspace(request).await
            })
            .await;

        match outcome {
            Ok(response) => Keyspace::of(response).map(Some),
            Err(Error::Header { kind: ErrorType::EntryNotFound, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
