//! The state of garbage collection.

use proto::pdpb::{self, keyspace_scope::Keyspace};

use crate::{Client, Error, Result};

impl Client {
    /// Returns safe points and barriers of a keyspace. A keyspace that does not collect its own garbage has
    /// the state of `u32::MAX`, which means no keyspace.
    pub async fn get_gc_state(&self, keyspace_id: u32) -> Result<pdpb::GcState> {
        let call = "GetGCState";
        let keyspace_scope = Some(pdpb::KeyspaceScope { keyspace: Some(Keyspace::KeyspaceId(keyspace_id)) });
        let request = pdpb::GetGcStateRequest { header: self.header(), keyspace_scope, ..Default::default() };
        let response = self
            .call(call, request, |mut stub, request| async move { stub.get_gc_state(request).await })
            .await?;
        response.gc_state.ok_or_else(|| Error::Malformed { call, what: "it has no state".to_string() })
    }

    /// Returns safe points and barriers of all enabled keyspaces, and the barriers that count for all of
    /// them.
    pub async fn get_all_gc_states(&self) -> Result<(Vec<pdpb::GcState>, Vec<pdpb::GlobalGcBarrierInfo>)> {
        let request = pdpb::GetAllKeyspacesGcStatesRequest { header: self.header(), ..Default::default() };
        let response = self
            .call("GetAllKeyspacesGCStates", request, |mut stub, request| async move {
                stub.get_all_keyspaces_gc_states(request).await
            })
            .await?;
        Ok((response.gc_states, response.global_gc_barriers))
    }
}
