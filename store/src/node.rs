//! One process with a connection to PD and one or more stores.

use pd_client::{Client, Options};
use tracing::{info, warn};

use crate::boot::until_pd_responds;
use crate::store::{Prepared, StoreError};
use crate::{ConfigError, NodeConfig, Store};

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub struct Node {
    stores: Vec<Store>,
}

impl Node {
    /// Runs the stores until `asked_to_stop` returns the name of a signal, or until PD has removed all of
    /// them.
    pub async fn serve(
        config: NodeConfig,
        asked_to_stop: impl Future<Output = &'static str>,
    ) -> Result<(), NodeError> {
        let mut asked_to_stop = std::pin::pin!(asked_to_stop);
        let mut node = tokio::select! {
            node = Self::start(config) => node?,
            _ = &mut asked_to_stop => return Ok(()),
        };
        tokio::select! {
            signal = asked_to_stop => info!("{signal}: transferring all leaderships"),
            () = node.removed() => info!("all stores of this process were removed from the cluster"),
        }
        node.stop().await;
        Ok(())
    }

    /// Locks the directories, binds the addresses, connects to PD and starts all stores. If one fails, those
    /// that already run are stopped again. A store that PD has removed permanently is left out.
    pub async fn start(config: NodeConfig) -> Result<Self, NodeError> {
        config.validate()?;
        let mut prepared = Vec::with_capacity(config.stores.len());
        for store in config.stores {
            prepared.push(Prepared::new(store).await?);
        }
        info!(endpoints = config.pd_endpoints.join(","), "connecting to PD");
        let connect =
            || Client::connect_with_tls(&config.pd_endpoints, Options::default(), config.tls.clone());
        let pd = until_pd_responds(connect).await.map_err(StoreError::from)?;
        let mut node = Self { stores: Vec::with_capacity(prepared.len()) };
        for store in prepared {
            match Store::start(store, config.tuning.clone(), pd.clone(), config.tls.clone()).await {
                Ok(store) => node.stores.push(store),
                // The other stores of this process still start.
                Err(error) if error.is_removal() => warn!("{error}"),
                Err(error) => {
                    node.stop().await;
                    return Err(error.into());
                }
            }
        }
        Ok(node)
    }

    /// The stores, in the order of the configuration.
    pub fn stores(&self) -> &[Store] {
        &self.stores
    }

    /// Waits until PD has removed all stores of this node permanently. Each store stops as soon as it is
    /// removed.
    async fn removed(&mut self) {
        while !self.stores.is_empty() {
            let waiting = self.stores.iter().map(|store| Box::pin(store.removed()));
            let ((), at, _) = futures::future::select_all(waiting).await;
            self.stores.remove(at).retire().await;
        }
    }

    /// Stops all stores at the same time.
    pub async fn stop(self) {
        futures::future::join_all(self.stores.into_iter().map(Store::stop)).await;
    }
}
