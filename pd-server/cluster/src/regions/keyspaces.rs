//! Creates keyspaces. Each gets Regions of its own, so that no Region contains keys of two keyspaces.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use pd_kv::state::run_to_completion;
use pd_records::keyspaces::{
    self, KEYSPACES_MAX, KeyMode, Keyspace, KeyspaceError, KeyspaceRef, KeyspaceState, Keyspaces,
};
use proto::metapb;
use scheduler::{OperatorRequest, Refusal, RegionId, SplitPolicy};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::{BootstrapError, CallError, Cluster, LeaderSession, NotBootstrapped};

#[derive(Clone, Debug, thiserror::Error)]
pub enum KeyspaceCreationError {
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    #[error(transparent)]
    NotBootstrapped(#[from] NotBootstrapped),
    #[error(transparent)]
    Call(#[from] CallError),
    /// No split is granted while scheduling is halted.
    #[error(
        "no keyspace was created, because no region can be split for it while scheduling is halted. To see what \
         would move, run: pd-ctl plan set halt-scheduling false; then run: pd-ctl config set halt-scheduling \
         false"
    )]
    Halted,
    #[error(
        "no keyspace was created, because no region can be split for it during an unsafe recovery. To see its \
         progress, run: pd-ctl unsafe remove-failed-stores show"
    )]
    Recovering,
    /// Stores did not split their Regions in time. The text is the planner's last refusal, if there was one.
    #[error("[PD:keyspace:ErrRegionSplitTimeout]region split timeout{0}")]
    SplitTimeout(String),
}

impl LeaderSession {
    pub fn keyspaces(&self) -> Keyspaces {
        Keyspaces { writer: self.writer.clone(), keys: self.keys.clone() }
    }

    /// Bootstraps the cluster and creates its first keyspaces. Both happen even if the caller gives up,
    /// because its retry would only be told that the cluster exists.
    pub async fn bootstrap_with_keyspaces(
        self: &Arc<Self>,
        store: Option<metapb::Store>,
        region: Option<metapb::Region>,
    ) -> Result<(), BootstrapError> {
        let session = Arc::clone(self);
        let bootstrap = async move {
            session.bootstrap(store, region).await?;
            session.create_first_keyspaces().await;
            Ok(())
        };
        run_to_completion(bootstrap).await.map_err(CallError::from)?
    }

    /// Creates the keyspaces that the configuration names. As in tikv/pd, this happens once, after the
    /// bootstrap. It does not wait for their Regions, because the store sends no heartbeats before the
    /// response to its request.
    async fn create_first_keyspaces(self: &Arc<Self>) {
        let names = self.pd.replicated_config.now().keyspace.pre_alloc.clone().unwrap_or_default();
        let (keyspaces, state) = (self.keyspaces(), KeyspaceState::Enabled);
        for name in names {
            match keyspaces.create(None, &name, state, BTreeMap::new(), self.now_s()).await {
                Ok(keyspace) => self.split_for(keyspace.id),
                Err(KeyspaceError::Exists) => {}
                Err(error) => warn!(name, %error, "cannot create a keyspace listed in `keyspace.pre-alloc`"),
            }
        }
    }

    /// Creates a keyspace, with the chosen ID if there is one. It stays disabled until it has its own
    /// Regions, and is removed if it does not get them in time. The creation goes on if the caller gives up.
    pub async fn create_keyspace(
        self: &Arc<Self>,
        chosen_id: Option<u32>,
        name: String,
        config: BTreeMap<String, String>,
    ) -> Result<Keyspace, KeyspaceCreationError> {
        let session = Arc::clone(self);
        let creation = async move { session.create(chosen_id, &name, config).await };
        tokio::spawn(creation).await.unwrap_or(Err(CallError::Over.into()))
    }

    async fn create(
        self: Arc<Self>,
        chosen_id: Option<u32>,
        name: &str,
        config: BTreeMap<String, String>,
    ) -> Result<Keyspace, KeyspaceCreationError> {
        let cluster = self.cluster()?;
        if cluster.region_labels().keyspaces.len() >= KEYSPACES_MAX {
            return Err(KeyspaceError::TooMany.into());
        }
        let keyspaces = self.keyspaces();
        let waits = self.pd.replicated_config.now().keyspace.wait_region_split;
        if !waits {
            let keyspace = self.store_keyspace(chosen_id, name, KeyspaceState::Enabled, config).await?;
            self.split_for(keyspace.id);
            return Ok(keyspace);
        }
        if cluster.is_recovering() {
            return Err(KeyspaceCreationError::Recovering);
        }
        if cluster.halted() {
            return Err(KeyspaceCreationError::Halted);
        }
        let keyspace = self.store_keyspace(chosen_id, name, KeyspaceState::Disabled, config).await?;
        if let Err(error) = self.split(&cluster, keyspace.id).await {
            match keyspaces.remove(&keyspace).await {
                Ok(removed) => info!(id = keyspace.id, name, removed, %error, "keyspace not created"),
                Err(failed) => warn!(id = keyspace.id, name, %error, %failed, "keyspace stays disabled"),
            }
            cluster.follow_keyspaces().await;
            return Err(error);
        }
        let enabled = |keyspace: &mut Keyspace| {
            let created_at_s = keyspace.created_at_s;
            keyspace.move_to(KeyspaceState::Enabled, created_at_s)
        };
        Ok(keyspaces.change(KeyspaceRef::Id(keyspace.id), enabled).await?)
    }

    async fn store_keyspace(
        &self,
        chosen_id: Option<u32>,
        name: &str,
        state: KeyspaceState,
        config: BTreeMap<String, String>,
    ) -> Result<Keyspace, KeyspaceError> {
        let _alone = if chosen_id.is_none() { Some(self.numbering_keyspace.lock().await) } else { None };
        self.keyspaces().create(chosen_id, name, state, config, self.now_s()).await
    }

    /// Moves a keyspace to another state. One that is enabled gets its own Regions if it has none.
    pub async fn move_keyspace(
        self: &Arc<Self>,
        keyspace: KeyspaceRef,
        to: KeyspaceState,
    ) -> Result<Keyspace, KeyspaceError> {
        let now_s = self.now_s();
        let moved = self.keyspaces().change(keyspace, |keyspace| keyspace.move_to(to, now_s)).await?;
        if moved.state == KeyspaceState::Enabled {
            self.split_for(moved.id);
        }
        Ok(moved)
    }

    /// Splits Regions at the borders of a keyspace in the background, unless that is in progress.
    fn split_for(self: &Arc<Self>, keyspace_id: u32) {
        let Ok(cluster) = self.cluster() else { return };
        if !self.splitting_for.lock().insert(keyspace_id) {
            return;
        }
        let session = Arc::clone(self);
        tokio::spawn(async move {
            if let Err(error) = session.split(&cluster, keyspace_id).await {
                warn!(id = keyspace_id, %error, "keyspace shares Regions with its neighbours");
            }
            session.splitting_for.lock().remove(&keyspace_id);
        });
    }

    /// Splits Regions at the borders of a keyspace, and waits until that is done.
    async fn split(&self, cluster: &Cluster, keyspace_id: u32) -> Result<(), KeyspaceCreationError> {
        cluster.label_keyspace(keyspace_id).await;
        let settings = self.pd.replicated_config.now();
        let keys = keyspaces::range(KeyMode::of_key_type(&settings.pd_server.key_type), keyspace_id);
        let until = Instant::now() + settings.keyspace.wait_region_split_timeout.0;
        loop {
            let missing = missing_borders(cluster, [&keys.start, &keys.end]);
            if missing.is_empty() {
                return Ok(());
            }
            let mut refused = None;
            for (region, keys) in missing {
                let split = OperatorRequest::Split { region, policy: SplitPolicy::UseKey, keys };
                match cluster.add_operator(split).await {
                    // The store is about to split the Region.
                    Ok(_) | Err(CallError::Planner(Refusal::OperatorRuns(_))) => {}
                    Err(CallError::Over) => return Err(CallError::Over.into()),
                    Err(error) => refused = Some(error),
                }
            }
            if Instant::now() >= until {
                let why = refused.map_or(String::new(), |error| format!(": {error}"));
                return Err(KeyspaceCreationError::SplitTimeout(why));
            }
            sleep(settings.keyspace.check_region_split_interval.0).await;
        }
    }
}

/// The Regions that contain these keys, but do not start there.
pub(crate) fn missing_borders<'a>(
    cluster: &Cluster,
    borders: impl IntoIterator<Item = &'a Bytes>,
) -> BTreeMap<RegionId, Vec<Bytes>> {
    let mut missing: BTreeMap<RegionId, Vec<Bytes>> = BTreeMap::new();
    for key in borders {
        match cluster.regions().get(key) {
            Some(region) if region.meta.start_key == *key => {}
            Some(region) => missing.entry(region.meta.id).or_default().push(key.clone()),
            None => missing.entry(RegionId(0)).or_default().push(key.clone()),
        }
    }
    missing
}
