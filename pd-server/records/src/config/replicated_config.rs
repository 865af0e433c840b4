//! The replicated configuration at runtime. Each member follows its own copy of the state, and the leader
//! makes changes.
//!
//! The configuration is JSON under tikv/pd's key and in tikv/pd's form, so that tools can read it. A second
//! key of our own records who changed what and when. Both are written in one transaction, which fails if
//! either has changed since it was read.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyRange, KeyValue, Kv, KvError, Op, Relation, Revision, Target, Txn, Writer};
use serde_json::{Map, Value};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::draft::Draft;
use super::error::SettingError;
use super::record::{ConfigRecord, SettingChange};
use super::schedulers::records;
use super::settings::{Settings, Stated};
use super::{ClusterConfig, logged_setting};
use crate::tso::WallClock;

/// Attempts to write when another change comes first. This is rare, because only the leader writes, and
/// changes of one member wait for each other. It can happen when a store raises the cluster version, or when
/// the leader changes.
const ATTEMPTS_MAX: usize = 16;
/// Pause after a failed read of the state.
const RETRY: Duration = Duration::from_millis(200);

/// Returns what else must be checked and written when the configuration changes from the first to the second
/// one. Blocks on the disk.
type FollowChange = fn(&Kv, &Keys, &ClusterConfig, &ClusterConfig) -> Result<Txn, ConfigChangeError>;

/// Gives access to the replicated configuration. Cheap to clone.
#[derive(Clone)]
pub struct ReplicatedConfig {
    shared: Arc<ReplicatedConfigState>,
}

struct ReplicatedConfigState {
    kv: Kv,
    /// Makes the default placement rule follow.
    follow_change: FollowChange,
    /// The values of this member's file.
    stated: Stated,
    /// This member's name, which is recorded for values from its file.
    member: String,
    /// Decides when temporary values expire.
    clock: Arc<WallClock>,
    current: ArcSwap<Settings>,
    changed: watch::Sender<Revision>,
    /// Held while the state is read and published, so that an older state never replaces a newer one.
    reading: Mutex<()>,
    /// Allows one change at a time on this member.
    changing: tokio::sync::Mutex<()>,
}

/// Why a change was not made. Nothing has changed, unless the error of the write says that its result is
/// unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConfigChangeError {
    /// The change is invalid.
    #[error(transparent)]
    Refused(#[from] SettingError),
    /// The change could not be written.
    #[error("cannot write the configuration: {0}")]
    Write(#[from] KvError),
    /// Other changes came first in every attempt.
    #[error("the configuration is being changed by others; try again")]
    Contended,
}

/// Both keys, read at the same revision.
#[derive(Default)]
struct StoredConfig {
    config: Option<KeyValue>,
    record: Option<KeyValue>,
}

/// A valid change that is not written yet.
struct Checked {
    before: Settings,
    settings: Settings,
    /// The names of the changed settings.
    touched: Vec<String>,
}

impl ReplicatedConfig {
    /// Reads the state that this member has applied.
    pub fn new(
        kv: Kv,
        clock: Arc<WallClock>,
        member: &str,
        stated: Stated,
        follow_change: FollowChange,
    ) -> Self {
        let first = Settings::first(&stated);
        let replicated_config = Self {
            shared: Arc::new(ReplicatedConfigState {
                kv,
                follow_change,
                stated,
                member: member.to_owned(),
                clock,
                current: ArcSwap::from_pointee(first),
                changed: watch::Sender::default(),
                reading: Mutex::default(),
                changing: tokio::sync::Mutex::default(),
            }),
        };
        // Nothing else runs yet. If this fails, `follow` tries again and reports errors.
        if let Err(error) = replicated_config.refresh() {
            warn!(%error, "the replicated configuration cannot be read yet");
        }
        replicated_config
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.shared.clock.now_ms()).unwrap_or(0)
    }

    /// The configuration that this member has applied.
    pub fn now(&self) -> Arc<Settings> {
        self.shared.current.load_full()
    }

    /// Returns once [`ReplicatedConfig::now`] includes everything that this member had applied at the time of
    /// the call. After [`ReplicatedConfig::change`] and [`ReplicatedConfig::seed`] this is not necessary.
    /// Returns false if the state cannot be read.
    pub async fn refreshed(&self) -> bool {
        let read = self.reload().await;
        if let Err(error) = &read {
            warn!(%error, "the replicated configuration cannot be read; the last readable one stays in force");
        }
        read.is_ok()
    }

    /// The values of this member's file, by their names in JSON.
    pub fn stated(&self) -> &Stated {
        &self.shared.stated
    }

    /// Notifies of each change. The end of a temporary value is a change, too.
    pub fn changes(&self) -> watch::Receiver<Revision> {
        self.shared.changed.subscribe()
    }

    /// Follows the state until `stop` is cancelled.
    pub async fn follow(self, stop: CancellationToken) {
        let mut written = self.shared.kv.config_changed();
        let follow = async {
            loop {
                written.borrow_and_update();
                let pause = if self.refreshed().await {
                    let expiry = self.now().next_expiry_ms();
                    expiry.map(|at| Duration::from_millis(at.saturating_sub(self.now_ms())))
                } else {
                    Some(RETRY)
                };
                tokio::select! {
                    changed = written.changed() => if changed.is_err() { return },
                    () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                }
            }
        };
        stop.run_until_cancelled(follow).await;
    }

    /// Changes the configuration. `edit` runs again if another change came first. Returns once
    /// the change is applied on this member. If `edit` changes nothing, nothing is written.
    ///
    /// # Errors
    /// `edit` rejects, the settings contradict each other, or the write fails.
    pub async fn change(
        &self,
        writer: &Writer,
        by: &str,
        edit: impl Fn(&mut Draft) -> Result<(), SettingError>,
    ) -> Result<Arc<Settings>, ConfigChangeError> {
        let shared = &*self.shared;
        let _one = shared.changing.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let (keys, found) = self.found().await?;
            let Checked { before, settings, touched } = self.check(&found, by, &edit)?;
            if touched.is_empty() {
                return Ok(self.now());
            }
            let (old, new) = (&before.schedule.schedulers_v2, &settings.schedule.schedulers_v2);
            let mut records = records::record_writes(&keys, old, new);
            if !settings.replication_mode.has_same_centres(&before.replication_mode) {
                // Deletes the DR Auto-Sync state, because it says nothing about the new data centres. The
                // leader starts a new one.
                records.push(Op::delete(keys.dr_auto_sync()));
            }
            let rule = self.default_rule(&keys, before, settings.clone()).await?;
            let txn = records.into_iter().fold(rule, Txn::then);
            if self.write(writer, &keys, &found, &settings, txn).await? {
                let shown = touched.iter().map(|name| match settings.record.temporary.get(name) {
                    Some(temporary) => {
                        format!("{name} = {} for some time", logged_setting(name, &temporary.value))
                    }
                    None => {
                        format!(
                            "{name} = {}",
                            logged_setting(name, settings.kept(name).unwrap_or(&Value::Null))
                        )
                    }
                });
                let items = shown.collect::<Vec<_>>().join(", ");
                info!(by, items, "configuration changed");
                self.reload().await?;
                return Ok(self.now());
            }
        }
        Err(ConfigChangeError::Contended)
    }

    /// The configuration as [`ReplicatedConfig::change`] would write it. Nothing is written.
    pub async fn try_out(
        &self,
        edit: impl Fn(&mut Draft) -> Result<(), SettingError>,
    ) -> Result<Settings, ConfigChangeError> {
        let (keys, found) = self.found().await?;
        let Checked { before, settings, .. } = self.check(&found, "", &edit)?;
        // This rejects values that the default placement rule cannot follow.
        self.default_rule(&keys, before, settings.clone()).await?;
        Ok(settings)
    }

    /// Writes the settings that the group's configuration lacks, from this member's file and the defaults.
    /// These are all settings at the first start, and later the settings of a new version.
    pub async fn seed(&self, writer: &Writer) -> Result<(), ConfigChangeError> {
        let shared = &*self.shared;
        let _one = shared.changing.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let (keys, found) = self.found().await?;
            let lacking = Settings::lacking(&found.document()?);
            if lacking.is_empty() {
                // Everything that earlier leaders wrote is applied here, so a new read includes it.
                return Ok(self.reload().await?);
            }
            let now_ms = self.now_ms();
            let mut settings = found.settings(&shared.stated, now_ms)?;
            for name in lacking.iter().filter(|name| shared.stated.contains_key(*name)) {
                let change = SettingChange { at_ms: now_ms, by: shared.member.clone(), from_file: true };
                settings.record.changed.insert((*name).to_owned(), change);
            }
            if self.write(writer, &keys, &found, &settings, Txn::default()).await? {
                info!(
                    items = lacking.len(),
                    "initialized the cluster configuration from the file and the defaults"
                );
                return Ok(self.reload().await?);
            }
        }
        Err(ConfigChangeError::Contended)
    }

    /// Takes over the settings of schedulers that the first release, or another program, has changed only in
    /// tikv/pd's records.
    pub async fn take_over_scheduler_records(&self, writer: &Writer) -> Result<(), ConfigChangeError> {
        let read = |kv: &Kv| kv.cluster_id().map_or(Ok(Vec::new()), |id| records::read(kv, &Keys::new(id)));
        let recorded = self.shared.kv.off_thread(read).await?;
        let mut entries = self.now().schedule.schedulers_v2.clone();
        if !records::copy_into_list(&mut entries, &recorded) {
            return Ok(());
        }
        let edit = |draft: &mut Draft| {
            let mut entries = draft.schedule.schedulers_v2.clone();
            records::copy_into_list(&mut entries, &recorded);
            draft.set_schedulers(&entries)
        };
        match self.change(writer, "scheduler_config", edit).await {
            Err(ConfigChangeError::Refused(error)) => {
                warn!(%error, "the records of schedulers have settings that cannot be used");
                Ok(())
            }
            changed => changed.map(|_| ()),
        }
    }

    /// Settings whose value in this member's file differs from the group's value: name, file's value, group's
    /// value.
    pub fn differences(&self) -> Vec<(&'static str, Value, Value)> {
        self.now().differences(&self.shared.stated)
    }

    /// Edits the stored configuration in memory, and checks the result.
    fn check(
        &self,
        found: &StoredConfig,
        by: &str,
        edit: &impl Fn(&mut Draft) -> Result<(), SettingError>,
    ) -> Result<Checked, ConfigChangeError> {
        let now_ms = self.now_ms();
        let before = found.settings(&self.shared.stated, now_ms)?;
        let mut draft = Draft::new(before.clone(), by, now_ms);
        edit(&mut draft)?;
        draft.check()?;
        let touched = draft.touched().map(str::to_owned).collect();
        Ok(Checked { before, settings: draft.into_settings(), touched })
    }

    /// Returns the conditions and writes that make the default placement rule follow a change of the
    /// configuration.
    async fn default_rule(
        &self,
        keys: &Keys,
        before: Settings,
        after: Settings,
    ) -> Result<Txn, ConfigChangeError> {
        let (keys, follow_change) = (keys.clone(), self.shared.follow_change);
        self.shared.kv.off_thread(move |kv| Ok(follow_change(kv, &keys, &before, &after))).await?
    }

    /// Writes the configuration together with the conditions and operations of `txn`. Returns false if
    /// another change came first.
    async fn write(
        &self,
        writer: &Writer,
        keys: &Keys,
        found: &StoredConfig,
        settings: &Settings,
        txn: Txn,
    ) -> Result<bool, KvError> {
        let (config, record) = (to_text(&settings.document)?, to_text(&settings.record)?);
        let unchanged = |key: Bytes, found: &Option<KeyValue>| match found {
            Some(found) => {
                Compare { key, relation: Relation::Equal, target: Target::Mod(found.mod_revision) }
            }
            None => Compare::absent(key),
        };
        let txn = txn
            .when(unchanged(keys.config(), &found.config))
            .when(unchanged(keys.config_record(), &found.record))
            .then(Op::put(keys.config(), config))
            .then(Op::put(keys.config_record(), record));
        Ok(writer.txn(txn).await?.succeeded)
    }

    /// The keys, and their current values.
    async fn found(&self) -> Result<(Keys, StoredConfig), KvError> {
        let read = |kv: &Kv| {
            let unknown = || KvError::Storage("the cluster's id is not known yet".to_owned());
            let keys = Keys::new(kv.cluster_id().ok_or_else(unknown)?);
            let found = StoredConfig::read(kv, &keys)?;
            Ok((keys, found))
        };
        self.shared.kv.off_thread(read).await
    }

    async fn reload(&self) -> Result<(), KvError> {
        let replicated_config = self.clone();
        self.shared.kv.off_thread(move |_| replicated_config.refresh()).await
    }

    /// Reads the applied state and publishes it. Blocks on the disk.
    fn refresh(&self) -> Result<(), KvError> {
        let shared = &*self.shared;
        let Some(id) = shared.kv.cluster_id() else { return Ok(()) };
        let _reading = shared.reading.lock();
        let found = StoredConfig::read(&shared.kv, &Keys::new(id))?;
        if found.config.is_none() {
            return Ok(());
        }
        let before = shared.current.load_full();
        let now_ms = self.now_ms();
        let settings = if found.revision() == before.revision {
            // Temporary values come from the stored record, because a clock that was ahead has dropped them
            // too early.
            let mut settings = Settings::clone(&before);
            settings.record = found.record()?;
            settings.as_of(now_ms)
        } else {
            found.settings(&shared.stated, now_ms)?
        };
        if settings == *before {
            return Ok(());
        }
        let revision = settings.revision;
        shared.current.store(Arc::new(settings));
        // Notifies even if the revision is the same, because the end of a temporary value is a change, too.
        shared.changed.send_replace(revision);
        Ok(())
    }

    /// Logs each setting whose value in this member's file differs from the group's. The file counts only for
    /// settings that the group lacks, which people may not expect. Call it once, after this member has caught
    /// up, because its values may be old before that.
    pub fn log_differences(&self) {
        for (setting, file, cluster) in self.differences() {
            let [file, cluster] = [file, cluster].map(|value| logged_setting(setting, &value));
            warn!(
                item = setting,
                %file,
                %cluster,
                "the configuration file differs from the cluster's configuration; the cluster's value wins"
            );
        }
    }
}

impl StoredConfig {
    fn read(kv: &Kv, keys: &Keys) -> Result<Self, KvError> {
        let mut found = Self::default();
        // One read, so that both have the same revision.
        for kv in kv.range(&range(keys), 0, None)?.kvs {
            if kv.key == keys.config() {
                found.config = Some(kv);
            } else if kv.key == keys.config_record() {
                found.record = Some(kv);
            }
        }
        Ok(found)
    }

    fn revision(&self) -> Revision {
        let of = |found: &Option<KeyValue>| found.as_ref().map_or(Revision(0), |kv| kv.mod_revision);
        of(&self.config).max(of(&self.record))
    }

    fn document(&self) -> Result<Map<String, Value>, KvError> {
        self.config.as_ref().map_or(Ok(Map::new()), parse)
    }

    fn record(&self) -> Result<ConfigRecord, KvError> {
        self.record.as_ref().map_or(Ok(ConfigRecord::default()), parse)
    }

    fn settings(&self, stated: &Stated, now_ms: u64) -> Result<Settings, KvError> {
        Ok(Settings::read(&self.document()?, self.record()?, self.revision(), stated, now_ms))
    }
}

/// The range contains the configuration and its record, and nothing else.
fn range(keys: &Keys) -> KeyRange {
    KeyRange::between(keys.config(), keys.config_end())
}

fn parse<T: serde::de::DeserializeOwned>(kv: &KeyValue) -> Result<T, KvError> {
    serde_json::from_slice(&kv.value)
        .map_err(|error| KvError::Storage(format!("{}: {error}", String::from_utf8_lossy(&kv.key))))
}

fn to_text(value: &impl serde::Serialize) -> Result<String, KvError> {
    serde_json::to_string(value).map_err(|error| KvError::Storage(format!("configuration: {error}")))
}
