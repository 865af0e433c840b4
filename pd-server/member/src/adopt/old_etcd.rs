//! Moves the clients of etcd over, when the members of a tikv/pd are replaced in place.
//!
//! TiDB and TiCDC spread their requests over all members. With two etcds behind these addresses, an election could have two
//! winners. So this group rejects etcd's API until so many members are replaced that the old etcd has lost its quorum. The leader
//! then copies what clients have written there meanwhile, and opens the API.

use std::time::Duration;

use futures::future::join_all;
use pd_client::old_group::{OldGroup, Permit};
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyRange, Kv, KvError, Op, Phase, Writer};
use pd_kv::takeover::{in_parts, late_changes};
use prost::Message;
use proto::pdpb::Member;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::{Members, Waiting};

const LOOK_PAUSE: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// If no old member can be read for this long, the API opens without their last writes.
const READ_MAX: Duration = Duration::from_secs(30);

/// The leader's task. It ends once this group serves etcd's API.
pub(crate) async fn succeed(writer: &Writer, members: &Members, keys: &Keys) {
    let mut due = None;
    while writer.phase() == Phase::OldEtcdServes {
        let step = async {
            if let Some(survivors) = survivors(writer, members, keys).await? {
                let is_last_try = due.get_or_insert_with(Instant::now).elapsed() >= READ_MAX;
                copy_and_open(writer, &survivors, is_last_try, keys).await?;
            }
            Ok::<_, KvError>(())
        };
        if let Err(error) = step.await {
            warn!(%error, "etcd's API is not taken over from tikv/pd yet");
        }
        sleep(if due.is_some() { RETRY_PAUSE } else { LOOK_PAUSE }).await;
    }
}

/// Waits until the step of the switch that this member has begun is complete. Deployment tools stop the next old member
/// afterwards, and the records are read from the old members.
pub(crate) async fn wait_for_copy(kv: &Kv, members: &Members, waiting: &Waiting) -> Result<(), KvError> {
    waiting.set("waiting for the records of tikv/pd to be copied", std::iter::empty());
    loop {
        if let Some(keys) = kv.cluster_id().map(Keys::new)
            && (kv.phase() != Phase::OldEtcdServes || survivors(kv, members, &keys).await?.is_none())
        {
            return Ok(());
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// The old members that are not replaced yet, once they are too few for a quorum.
async fn survivors(kv: &Kv, members: &Members, keys: &Keys) -> Result<Option<Vec<OldGroup>>, KvError> {
    let key = keys.switch_permit();
    let record = kv.off_thread(move |kv| kv.get(&key)).await?.map(|record| record.value).unwrap_or_default();
    let permit = Permit::decode(record).map_err(|error| KvError::Storage(format!("the permit: {error}")))?;
    // A member that has just joined does not have its own record yet.
    let names: Vec<String> =
        members.list().into_iter().chain([members.own().clone()]).map(|member| member.name).collect();
    let left: Vec<&Member> = permit.members.iter().filter(|old| !names.contains(&old.name)).collect();
    let connect = |old: &&Member| OldGroup::at(old, permit.cluster_id, members.directory().tls());
    Ok((left.len() <= permit.members.len() / 2).then(|| left.iter().filter_map(connect).collect()))
}

async fn copy_and_open(
    writer: &Writer,
    survivors: &[OldGroup],
    is_last_try: bool,
    keys: &Keys,
) -> Result<(), KvError> {
    let read = join_all(survivors.iter().map(OldGroup::last_records)).await;
    let error = read.iter().find_map(|result| result.as_ref().err()).map(ToString::to_string);
    match read.into_iter().flatten().max_by_key(|(revision, _)| *revision) {
        Some((_, old)) => {
            let old_etcd = keys.old_etcd();
            let parts = writer.off_thread(move |kv| {
                let own = kv.range(&KeyRange::prefix(""), 0, None)?.kvs;
                let find = |key: &[u8]| own.iter().find(|record| record.key == key);
                // The cluster ID was the last record of the first copy.
                let copied = find(keys::CLUSTER_ID).map(|record| record.mod_revision).unwrap_or_default();
                let fenced = find(&old_etcd).and_then(|record| keys::decode_decimal(&record.value).ok());
                let changes = late_changes((&own, copied), (&old, fenced.unwrap_or(0).cast_signed()));
                Ok(in_parts(changes.iter().map(|(key, value)| (key, value.as_ref()))))
            });
            for part in parts.await? {
                writer.run(part).await?;
            }
        }
        None if is_last_try || survivors.is_empty() => {
            warn!(
                error,
                "no member of tikv/pd can be read, so what clients wrote to its etcd during the switch is lost"
            );
        }
        None => {
            warn!(error, "the last writes to the etcd of tikv/pd cannot be read yet");
            return Ok(());
        }
    }
    writer.run(vec![Op::delete(keys.old_etcd())]).await?;
    info!("the old group has lost its quorum, so this group now serves etcd's API");
    Ok(())
}
