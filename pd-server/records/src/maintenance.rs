//! Maintenance tasks, with which programs such as Kubernetes operators exclude each other. At most one task
//! runs at a time, and it lasts until it is ended by name.

use pd_kv::keys::Keys;
use pd_kv::state::{Compare, Kv, KvError, Op, Txn, Writer};
use serde::{Deserialize, Serialize};

const NAME_BYTES_MAX: usize = 256;
const DESCRIPTION_BYTES_MAX: usize = 4_096;

/// A task, in the form in which it is stored and shown.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct MaintenanceTask {
    #[serde(rename = "type")]
    pub kind: String,
    pub id: String,
    /// In seconds since 1970.
    pub start_timestamp: i64,
    pub description: String,
}

#[derive(Debug)]
pub enum MaintenanceError {
    Invalid(String),
    /// The lock was not in the expected state, because another task or none is running.
    Conflict,
    Write(KvError),
}

/// The task that holds the lock.
pub async fn running(kv: &Kv, keys: &Keys) -> Result<Option<MaintenanceTask>, KvError> {
    let keys = keys.clone();
    kv.off_thread(move |kv| {
        let Some(lock) = kv.get(&keys.maintenance_lock())? else { return Ok(None) };
        let lock = String::from_utf8_lossy(&lock.value);
        let record = kv.get(&keys.maintenance_task(lock.split('/').next().unwrap_or_default()))?;
        Ok(record.and_then(|record| serde_json::from_slice(&record.value).ok()))
    })
    .await
}

pub async fn start(writer: &Writer, keys: &Keys, task: &MaintenanceTask) -> Result<(), MaintenanceError> {
    let MaintenanceTask { kind, id, description, .. } = task;
    let invalid = |text| Err(MaintenanceError::Invalid(text));
    for (name, text, bytes_max) in [
        ("task_type", kind, NAME_BYTES_MAX),
        ("task_id", id, NAME_BYTES_MAX),
        ("the description", description, DESCRIPTION_BYTES_MAX),
    ] {
        if text.len() > bytes_max {
            return invalid(format!("{name} has {} bytes, at most {bytes_max} are allowed", text.len()));
        }
    }
    if kind.is_empty() || id.is_empty() || kind.contains('/') {
        return invalid(
            "task_type and task_id must not be empty, and task_type must not contain a slash".to_owned(),
        );
    }
    let (lock, record) = (keys.maintenance_lock(), keys.maintenance_task(kind));
    if record == lock {
        return invalid(format!("task_type: {kind} is reserved"));
    }
    let stored = serde_json::to_string(task).map_err(|error| MaintenanceError::Invalid(error.to_string()))?;
    let txn = Txn::of(vec![Op::put(lock.clone(), format!("{kind}/{id}")), Op::put(record, stored)]);
    write(writer, txn.when(Compare::absent(lock))).await
}

pub async fn end(writer: &Writer, keys: &Keys, kind: &str, id: &str) -> Result<(), MaintenanceError> {
    let lock = keys.maintenance_lock();
    let txn = Txn::of(vec![Op::delete(lock.clone()), Op::delete(keys.maintenance_task(kind))]);
    write(writer, txn.when(Compare::unchanged(lock, Some(format!("{kind}/{id}").into())))).await
}

async fn write(writer: &Writer, txn: Txn) -> Result<(), MaintenanceError> {
    let written = writer.txn(txn).await.map_err(MaintenanceError::Write)?;
    if written.succeeded { Ok(()) } else { Err(MaintenanceError::Conflict) }
}
