//! Startup of a store, in the same order as TiKV: it gets an ID, creates the cluster's first Region if there
//! is none, registers with PD, and learns of the other stores.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pd_client::Client;
use prost::Message;
use proto::metapb::{self, Region, RegionEpoch};
use proto::pdpb::ErrorType;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::engine::{Batch, Engine};
use crate::ident::{DataDir, DirectoryError};
use crate::region::{RegionState, RegionStates, new_region_state, region_id};
use crate::{Ident, PeerId, RegionId, StoreId};

/// Key of the first Region until PD has accepted it.
const PREPARED: &[u8] = b"p";

/// Longest wait for PD to name a Region of a bootstrapped cluster. Stores report their Regions to a new PD
/// leader within 60 s, so this is longer.
const FIRST_REGION_WAIT: Duration = Duration::from_secs(90);

/// Pause before PD is asked again.
const FIRST_REGION_PAUSE: Duration = Duration::from_millis(200);

/// Pause before a step is repeated that PD did not respond to.
const PD_PAUSE: Duration = Duration::from_millis(300);

#[derive(Debug, thiserror::Error)]
pub enum BootError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Pd(#[from] pd_client::Error),
    /// PD reports that the cluster is bootstrapped, but names no Region.
    #[error(
        "the cluster is bootstrapped, but the placement driver names no region. Region {0}, prepared here, may be the first \
         one, so it is kept. Start this store again once another store of the cluster runs"
    )]
    NoFirstRegion(RegionId),
    #[error("store data: {0}")]
    Engine(#[from] io::Error),
}

/// Repeats a step of the startup for as long as PD does not respond. An exit would not help, because the next
/// start needs PD too.
pub async fn until_pd_responds<T, E, F>(step: impl Fn() -> F) -> Result<T, BootError>
where
    F: Future<Output = Result<T, E>>,
    E: Into<BootError>,
{
    loop {
        match step().await.map_err(Into::into) {
            Err(BootError::Pd(error @ pd_client::Error::Deadline { .. })) => {
                warn!(%error, "PD cannot be reached yet; retrying");
            }
            result => return result,
        }
        sleep(PD_PAUSE).await;
    }
}

/// Returns the ident of the directory. For a new directory, PD allocates the store ID.
pub async fn ident(dir: &DataDir, pd: &Client) -> Result<Ident, BootError> {
    let cluster_id = pd.cluster_id();
    if let Some(ident) = dir.ident(cluster_id)? {
        info!(store = ident.store_id, dir = %dir.path().display(), "found an existing store in the data directory");
        return Ok(ident);
    }
    let ident = Ident { cluster_id, store_id: pd.alloc_id().await? };
    dir.write_ident(ident)?;
    info!(store = ident.store_id, dir = %dir.path().display(), "new store");
    Ok(ident)
}

/// Registers this store with PD. If PD responds that the store is a tombstone, the directory is marked as
/// removed.
pub async fn announce(dir: &DataDir, pd: &Client, store: metapb::Store) -> Result<(), BootError> {
    let id = StoreId(store.id);
    match pd.put_store(store).await {
        Err(error) if is_removal(&error) => {
            dir.mark_removed(id)?;
            Err(DirectoryError::Removed { dir: dir.path().display().to_string(), store: id }.into())
        }
        other => Ok(other?),
    }
}

/// Whether PD refused the request because the store is a tombstone.
pub fn is_removal(error: &pd_client::Error) -> bool {
    error.header_kind() == Some(ErrorType::StoreTombstone)
}

/// Creates the cluster's first Region here if the cluster has none.
///
/// The store saves the Region before it asks PD. If PD's response is lost, the store offers the same Region
/// again. If PD already has this Region, it belongs to this store.
pub async fn bootstrap(
    engine: &Arc<dyn Engine>,
    pd: &Client,
    store: &metapb::Store,
) -> Result<(), BootError> {
    let states = RegionStates::new(engine.clone());
    let prepared = engine.get(PREPARED)?.map(RegionState::decode).transpose().map_err(io::Error::other)?;
    if pd.is_bootstrapped().await? {
        // An earlier run may have lost PD's response, or ended before it created the Region.
        if let Some(state) = prepared {
            settle(engine, pd, state).await?;
        }
        return Ok(());
    }
    if !states.all()?.is_empty() {
        // PD will refuse to register the store, and its error says why.
        warn!(store = store.id, "PD is not bootstrapped, but the data directory contains regions");
        return Ok(());
    }
    let state = match prepared {
        Some(state) => state,
        None => prepare(engine, pd, StoreId(store.id)).await?,
    };
    match pd.bootstrap(store.clone(), state.region.clone().unwrap_or_default()).await {
        Ok(()) => {
            keep(engine, &state)?;
            info!(store = store.id, region = region_id(&state).0, "cluster bootstrapped");
            Ok(())
        }
        Err(error) if error.header_kind() == Some(ErrorType::AlreadyBootstrapped) => {
            settle(engine, pd, state).await
        }
        Err(error) => Err(error.into()),
    }
}

async fn prepare(engine: &Arc<dyn Engine>, pd: &Client, store: StoreId) -> Result<RegionState, BootError> {
    let region_id = pd.alloc_id().await?;
    let peer = metapb::Peer { id: pd.alloc_id().await?, store_id: store.0, ..metapb::Peer::default() };
    let region = Region {
        id: region_id,
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
        peers: vec![peer],
        ..Region::default()
    };
    let state = new_region_state(region, PeerId(peer.id));
    let mut batch = Batch::default();
    batch.put(PREPARED.to_vec(), state.encode_to_vec().into());
    engine.write(batch)?;
    engine.sync()?;
    Ok(state)
}

/// Keeps or discards the prepared Region in a cluster that is bootstrapped.
///
/// If PD names the prepared Region as the first one, this store keeps it, because no other store has it. If
/// PD names another Region, this store discards its own. If PD names none, another store's Region exists but
/// has not been reported since PD's leader changed. (PD would name ours, because it saved it at the
/// bootstrap.) Then the store asks again, for at most [`FIRST_REGION_WAIT`].
async fn settle(engine: &Arc<dyn Engine>, pd: &Client, state: RegionState) -> Result<(), BootError> {
    let prepared = region_id(&state);
    let until = Instant::now() + FIRST_REGION_WAIT;
    let first = loop {
        match pd.get_region(Bytes::new()).await? {
            Some(route) => break RegionId(route.region.id),
            None if Instant::now() >= until => return Err(BootError::NoFirstRegion(prepared)),
            None => sleep(FIRST_REGION_PAUSE).await,
        }
    };
    if first == prepared {
        keep(engine, &state)?;
        info!(region = prepared.0, "this store had bootstrapped the cluster");
        return Ok(());
    }
    info!(region = first.0, "another store bootstrapped the cluster first");
    let mut batch = Batch::default();
    batch.delete(PREPARED.to_vec());
    engine.write(batch)?;
    engine.sync()?;
    Ok(())
}

fn keep(engine: &Arc<dyn Engine>, state: &RegionState) -> io::Result<()> {
    let mut batch = Batch::default();
    batch.delete(PREPARED.to_vec());
    state.put(&mut batch);
    engine.write(batch)?;
    engine.sync()
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::engine::MapEngine;
    use crate::fake_pd::{FakePd, store_config};
    use crate::store::Prepared;
    use crate::{Store, Tuning};

    fn engine() -> (TempDir, Arc<dyn Engine>) {
        let directory = tempfile::tempdir().unwrap();
        let engine = MapEngine::open(&directory.path().join("data")).unwrap();
        (directory, Arc::new(engine))
    }

    async fn store(pd: &Client) -> metapb::Store {
        let id = pd.alloc_id().await.unwrap();
        metapb::Store {
            id,
            address: format!("127.0.0.1:{id}"),
            version: crate::STORE_VERSION.into(),
            ..metapb::Store::default()
        }
    }

    fn regions(engine: &Arc<dyn Engine>) -> Vec<RegionId> {
        RegionStates::new(engine.clone()).all().unwrap().iter().map(region_id).collect()
    }

    #[tokio::test]
    async fn a_store_starts_although_pd_is_away_during_each_step() {
        let (pd, directory) = (FakePd::start().await, tempfile::tempdir().unwrap());
        let client = pd.client().await.with_deadline(Duration::from_millis(200));
        pd.be_away_at_each_first_call(Duration::from_millis(400));
        let prepared = Prepared::new(store_config(directory.path())).await.unwrap();
        let store = Store::start(prepared, Tuning::default(), client, tls::Tls::default()).await.unwrap();
        assert_eq!(store.core().regions.len(), 1);
        store.stop().await;
    }

    #[tokio::test]
    async fn a_lost_response_to_bootstrap_does_not_lose_the_first_region() {
        let pd = FakePd::start().await;
        let client = pd.client().await;
        let (_directory, engine) = engine();
        let store = store(&client).await;
        // PD accepts the Region, but the store does not receive the response.
        let prepared = prepare(&engine, &client, StoreId(store.id)).await.unwrap();
        client.bootstrap(store.clone(), prepared.region.clone().unwrap()).await.unwrap();
        assert_eq!(regions(&engine), []);
        for _ in 0..2 {
            bootstrap(&engine, &client, &store).await.unwrap();
            assert_eq!(regions(&engine), [region_id(&prepared)]);
            assert_eq!(engine.get(PREPARED).unwrap(), None);
        }
        // Another store that has prepared its own Region discards it.
        let (_other_directory, other_engine) = self::engine();
        let other = self::store(&client).await;
        prepare(&other_engine, &client, StoreId(other.id)).await.unwrap();
        bootstrap(&other_engine, &client, &other).await.unwrap();
        assert_eq!(regions(&other_engine), []);
        assert_eq!(other_engine.get(PREPARED).unwrap(), None);
    }
}
